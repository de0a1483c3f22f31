//! The provider for the member's own Prometheus, which the hub often cannot reach.

use std::path::PathBuf;

use std::time::Duration;

use analysis_provider::Provider;
use crds::{QueryResult, RequestOutcome};
use prometheus_query::{Address, QueryOutput, QueryRequest, ServerHealth, send_query, with_causes};
use reqwest::Client;
use reqwest::header::{HeaderMap, HeaderValue};
use tokio::sync::Mutex;

/// The connection timeout within the cluster.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of series per result, which matches the hub's limit.
const MAX_SERIES: usize = 1_000;
/// The maximum size of a token or CA file.
const MAX_FILE_BYTES: u64 = 1024 * 1024;
/// The maximum length of an error message that is sent to the hub, in characters.
const MAX_MESSAGE_CHARS: usize = 256;

/// The URL of Prometheus and the credential files for querying it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberPrometheus {
    /// The base URL of the query API.
    pub url: Address,
    /// The headers sent with each query, such as a tenant ID.
    pub headers: HeaderMap,
    /// The file that holds a bearer token. It is reread for each query.
    pub token_file: Option<PathBuf>,
    /// The file that holds the CA certificates for verifying Prometheus. It is reread for each query.
    pub ca_file: Option<PathBuf>,
}

/// An error while preparing the Prometheus client.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("failed to read '{path}'")]
    Read { path: PathBuf, source: std::io::Error },
    #[error("'{0}' is larger than {MAX_FILE_BYTES} bytes")]
    TooLarge(PathBuf),
    #[error("token in '{0}' is not a valid header value")]
    Token(PathBuf),
    #[error("failed to load the certificates")]
    Certificates(#[from] client_tls::Error),
    #[error("failed to build the client")]
    Client(#[from] reqwest::Error),
}

/// An instant query.
pub(super) struct MetricQuery<'a> {
    pub text: &'a str,
    /// Whether the query returns requests by outcome, which are added up.
    pub is_by_outcome: bool,
    pub at_millis: i64,
    pub timeout: Duration,
}

/// Queries the member's Prometheus.
#[derive(Debug)]
pub(super) struct PrometheusProvider {
    config: MemberPrometheus,
    /// The cached client, and the CA certificates that it was built with.
    client: Mutex<Option<(Option<Vec<u8>>, Client)>>,
}

impl<'q> Provider<MetricQuery<'q>> for PrometheusProvider {
    async fn start(&self, query: &MetricQuery<'q>) -> QueryResult {
        let (client, token) = match self.client_and_token(&self.config).await {
            Ok(ready) => ready,
            Err(error) => {
                let reason = format!("the agent cannot query Prometheus: {}", with_causes(&error));
                return QueryResult::Failed(crds::shorten_message(&reason, MAX_MESSAGE_CHARS));
            }
        };
        let request = QueryRequest { query: query.text, at_millis: query.at_millis, range: None };
        let headers = token.into_iter().map(|token| (reqwest::header::AUTHORIZATION, token)).collect();
        let (response, health) = send_query(client, &self.config.url, headers, request, query.timeout).await;
        if health != ServerHealth::Healthy {
            tracing::warn!(query = query.text, ?response, "Prometheus query failed");
        }
        match response {
            QueryOutput::Vector(series) if query.is_by_outcome => RequestOutcome::count_requests(&series),
            QueryOutput::Scalar(_) if query.is_by_outcome => RequestOutcome::missing(),
            _ => to_query_result(response),
        }
    }
}

impl PrometheusProvider {
    pub fn new(config: MemberPrometheus) -> Self {
        Self { config, client: Mutex::default() }
    }

    async fn client_and_token(&self, prometheus: &MemberPrometheus) -> Result<(Client, Option<HeaderValue>), Error> {
        let token = match &prometheus.token_file {
            Some(path) => Some(read_bearer_token(path).await?),
            None => None,
        };
        let ca_bundle = match &prometheus.ca_file {
            Some(path) => Some(read_bounded_file(path).await?),
            None => None,
        };
        let mut cached_client = self.client.lock().await;
        if let Some((_, client)) = cached_client.as_ref().filter(|(cached, _)| *cached == ca_bundle) {
            return Ok((client.clone(), token));
        }
        let client = build_client(prometheus, ca_bundle.as_deref())?;
        Ok((cached_client.insert((ca_bundle, client)).1.clone(), token))
    }
}

fn build_client(prometheus: &MemberPrometheus, ca_bundle: Option<&[u8]>) -> Result<Client, Error> {
    let builder =
        client_tls::server_client(prometheus.url.is_https(), ca_bundle, None)?.connect_timeout(CONNECT_TIMEOUT);
    Ok(builder.default_headers(prometheus.headers.clone()).build()?)
}

async fn read_bearer_token(path: &PathBuf) -> Result<HeaderValue, Error> {
    let bytes = read_bounded_file(path).await?;
    let invalid = || Error::Token(path.clone());
    let text = std::str::from_utf8(&bytes).map_err(|_| invalid())?.trim();
    let mut value = HeaderValue::try_from(format!("Bearer {text}")).map_err(|_| invalid())?;
    value.set_sensitive(true);
    Ok(value)
}

async fn read_bounded_file(path: &PathBuf) -> Result<Vec<u8>, Error> {
    let failed = |source| Error::Read { path: path.clone(), source };
    if tokio::fs::metadata(path).await.map_err(failed)?.len() > MAX_FILE_BYTES {
        return Err(Error::TooLarge(path.clone()));
    }
    tokio::fs::read(path).await.map_err(failed)
}

/// Converts a Prometheus response to the result that is sent to the hub. Series labels are dropped.
fn to_query_result(response: QueryOutput) -> QueryResult {
    match response {
        QueryOutput::Vector(series) if series.len() > MAX_SERIES => {
            QueryResult::Failed(format!("{} series, maximum {MAX_SERIES}; aggregate the query", series.len()))
        }
        QueryOutput::Vector(series) => QueryResult::Values(series.into_iter().map(|(_, value)| value).collect()),
        QueryOutput::Scalar(value) => QueryResult::Values(vec![value]),
        QueryOutput::Range(_) => QueryResult::Failed("the result is a range".to_owned()),
        QueryOutput::Failed(failure) => {
            let reason = crds::shorten_message(&failure.to_string(), MAX_MESSAGE_CHARS);
            if failure.is_outage() { QueryResult::Unavailable(reason) } else { QueryResult::Failed(reason) }
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::http::StatusCode;
    use axum::routing::post;
    use prometheus_query::{Labels, QueryFailure};

    use super::*;

    const VECTOR: &str = r#"{"status":"success","data":{"resultType":"vector","result":[{"metric":{},"value":[1,"0.5"]},{"metric":{"a":"b"},"value":[1,"NaN"]}]}}"#;

    /// Starts a fake Prometheus that succeeds only for the expected token and evaluation time.
    async fn prometheus() -> Address {
        async fn query(headers: HeaderMap, form: String) -> (StatusCode, String) {
            let is_authorized = headers.get("authorization").is_some_and(|value| value == "Bearer secret")
                && headers.contains_key("x-scope-orgid");
            match (is_authorized, form.contains("time=1700000000.250")) {
                (false, _) => (StatusCode::UNAUTHORIZED, "no".to_owned()),
                (true, true) => (StatusCode::OK, VECTOR.to_owned()),
                (true, false) => (StatusCode::BAD_REQUEST, "unexpected time".to_owned()),
            }
        }
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router = Router::new().route("/base/api/v1/query", post(query));
        tokio::spawn(async move { axum::serve(listener, router).await });
        Address::parse(&format!("{address}/base/")).unwrap()
    }

    #[tokio::test]
    async fn query_uses_requested_time_and_current_token() {
        let dir = std::env::temp_dir().join(format!("cluster-agent-prometheus-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let token_file = dir.join("token");
        std::fs::write(&token_file, "wrong\n").unwrap();
        let headers = HeaderMap::from_iter([("x-scope-orgid".parse().unwrap(), HeaderValue::from_static("shop"))]);
        let config =
            MemberPrometheus { url: prometheus().await, headers, token_file: Some(token_file.clone()), ca_file: None };
        let _ = rustls::crypto::ring::default_provider().install_default();
        let provider = PrometheusProvider::new(config);
        let query = MetricQuery {
            text: "up",
            is_by_outcome: false,
            at_millis: 1_700_000_000_250,
            timeout: Duration::from_secs(5),
        };
        let run = || provider.start(&query);
        let QueryResult::Failed(reason) = run().await else { unreachable!("the token is wrong") };
        assert!(reason.contains("HTTP 401"), "{reason}");
        std::fs::write(&token_file, "secret\n").unwrap();
        assert_eq!(format!("{:?}", run().await), "Values([0.5, NaN])");
        let by_outcome = provider.start(&MetricQuery { is_by_outcome: true, ..query }).await;
        assert!(matches!(by_outcome, QueryResult::Failed(_)), "the series have no outcome: {by_outcome:?}");
        std::fs::remove_file(&token_file).unwrap();
        let QueryResult::Failed(reason) = run().await else { unreachable!("the token file is missing") };
        assert!(reason.starts_with("the agent cannot query Prometheus: failed to read"), "{reason}");
        std::fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn too_many_series_fail_the_query() {
        let many = (0..=MAX_SERIES).map(|number| (Labels::from([("n".to_owned(), number.to_string())]), 1.0));
        assert!(
            matches!(to_query_result(QueryOutput::Vector(many.collect())), QueryResult::Failed(reason) if reason.starts_with("1001 series"))
        );
        assert_eq!(
            to_query_result(QueryOutput::Failed(QueryFailure::Timeout)),
            QueryResult::Unavailable("query timed out".to_owned())
        );
    }
}
