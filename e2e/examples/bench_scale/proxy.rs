//! A proxy between the controller and a real Prometheus, with which a phase counts, delays or answers queries.

use anyhow::Result;
use axum::Router;
use axum::http::StatusCode;
use e2e::playground::Options;
use tokio::net::TcpListener;

use crate::fleet::Fleet;
use crate::options::Arguments;

/// An instant query.
#[derive(Clone)]
pub struct Query {
    /// The evaluation time, which identifies the round.
    pub time: String,
    pub text: String,
}

/// The status and the body of a response.
pub type HttpResponse = (StatusCode, String);

/// The real Prometheus.
#[derive(Clone)]
pub struct Upstream {
    url: String,
    client: reqwest::Client,
}

impl Upstream {
    pub async fn send(&self, query: &Query) -> HttpResponse {
        let request = self.client.get(&self.url).query(&[("query", &query.text), ("time", &query.time)]);
        let answer = async {
            let response = request.send().await?;
            reqwest::Result::Ok((response.status(), response.text().await?))
        };
        answer.await.unwrap_or_else(|error| (StatusCode::BAD_GATEWAY, error.to_string()))
    }
}

/// The address that the controller queries.
pub struct Proxy {
    listener: TcpListener,
    upstream: Upstream,
}

impl Proxy {
    /// Starts a fleet with Prometheus. Its queries get no answer until [`Self::serve`] is called.
    pub async fn start_fleet(arguments: Arguments) -> Result<(Fleet, Self)> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let prometheus_proxy = Some(format!("http://{}", listener.local_addr()?));
        let configure = |options| Options { prometheus_proxy, ..options }.with_prometheus();
        let fleet = Fleet::start(arguments, configure).await?;
        let url = format!("{}/api/v1/query", fleet.playground.prometheus()?.url());
        let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build()?;
        Ok((fleet, Self { listener, upstream: Upstream { url, client } }))
    }

    /// Answers each query with `respond`. Its future is dropped if the controller gives up.
    pub fn serve<F>(self, respond: impl Fn(Upstream, Query) -> F + Clone + Send + Sync + 'static)
    where
        F: Future<Output = HttpResponse> + Send + 'static,
    {
        let Self { listener, upstream } = self;
        let handler = move |form: String| {
            let url = reqwest::Url::parse(&format!("http://form/?{form}")).unwrap();
            let field = |wanted| url.query_pairs().find(|(name, _)| name == wanted).unwrap_or_default().1.into_owned();
            respond(upstream.clone(), Query { time: field("time"), text: field("query") })
        };
        tokio::spawn(axum::serve(listener, Router::new().fallback(handler)).into_future());
    }
}
