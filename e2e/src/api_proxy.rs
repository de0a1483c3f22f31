//! A proxy between a pod and its API server, with which tests inject faults and benchmarks count requests.

use anyhow::{Context as _, Result};
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};

use crate::control_plane::ControlPlane;
use crate::playground::Playground;

/// The API server behind a proxy.
#[derive(Clone)]
pub struct Upstream {
    client: reqwest::Client,
    url: String,
    token: String,
}

impl Upstream {
    /// Sends a request with the pod's token, and streams the response.
    pub async fn forward(&self, request: Request) -> Response {
        self.try_forward(request).await.unwrap_or_else(|_| StatusCode::BAD_GATEWAY.into_response())
    }

    async fn try_forward(&self, request: Request) -> Result<Response> {
        let (head, body) = request.into_parts();
        let request = self.client.request(head.method, format!("{}{}", self.url, head.uri)).headers(head.headers);
        let response = request.bearer_auth(&self.token).body(to_bytes(body, usize::MAX).await?).send().await?;
        Ok(Response::from(response).map(Body::new))
    }
}

/// Returns true if a request opens a watch.
pub fn is_watch(request: &Request) -> bool {
    request.uri().query().is_some_and(|query| query.contains("watch=true"))
}

/// Restarts the parts behind a proxy for their cluster's API server. They must share a service account, and run with
/// [`Isolation::Machine`](crate::node::Isolation::Machine).
pub async fn insert<F: Future<Output = Response> + Send + 'static>(
    playground: &Playground,
    plane: &ControlPlane,
    parts: &[String],
    respond: impl Fn(Upstream, Request) -> F + Clone + Send + Sync + 'static,
) -> Result<()> {
    let first = playground.slot(parts.first().context("there are no parts")?)?;
    let ca = reqwest::Certificate::from_pem(plane.server().ca.as_bytes())?;
    let upstream = Upstream {
        client: reqwest::Client::builder().no_proxy().http1_only().tls_certs_only([ca]).build()?,
        url: plane.server().url.clone(),
        token: std::fs::read_to_string(first.file("var/run/secrets/kubernetes.io/serviceaccount/token"))?,
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    let router = axum::Router::new().fallback(move |request: Request| respond(upstream.clone(), request));
    let listener = axum::serve::ListenerExt::tap_io(listener, |stream| drop(stream.set_nodelay(true)));
    tokio::spawn(axum::serve(listener, router).into_future());
    for part in parts {
        let path = playground.slot(part)?.file("kubeconfig");
        std::fs::write(&path, std::fs::read_to_string(&path)?.replace(&plane.server().url, &url))?;
        playground.stop_part(part).await?;
        playground.start_part(part).await?;
    }
    Ok(())
}
