//! The provider for the member's own Prometheus, which the hub often cannot reach.

use std::time::Duration;

use analysis_provider::Provider;
use crds::{QueryResult, RequestOutcome};
use prometheus_query::{Address, QueryFailure, QueryOutput, QueryRequest, ServerHealth};
use server_client::{CredentialPurpose, Secrets, Server, ServerClient};
use tokio::time::Instant;

/// The maximum number of series per result, which matches the hub's limit.
const MAX_SERIES: usize = 1_000;
/// The maximum length of an error message that is sent to the hub, in characters.
const MAX_MESSAGE_CHARS: usize = 256;

/// The URL of Prometheus, and how to connect to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberPrometheus {
    /// The base URL of the query API.
    pub url: Address,
    /// The TLS settings, credentials and headers. Their files are reloaded within a minute of a change.
    pub server: Server,
}

/// What the hub wants to know of a query's series.
#[derive(Clone, Copy)]
pub(super) enum ResultKind {
    Values,
    /// The requests by outcome, which are added up.
    Requests,
    Labels,
}

/// An instant query.
pub(super) struct MetricQuery<'a> {
    pub text: &'a str,
    pub wanted: ResultKind,
    pub at_millis: i64,
    pub timeout: Duration,
}

/// Queries the member's Prometheus.
pub(super) struct PrometheusProvider {
    url: Address,
    client: ServerClient,
}

impl std::fmt::Debug for PrometheusProvider {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PrometheusProvider").field("url", &self.url).finish_non_exhaustive()
    }
}

impl<'q> Provider<MetricQuery<'q>> for PrometheusProvider {
    async fn start(&self, query: &MetricQuery<'q>) -> QueryResult {
        let response = match self.query(query).await {
            Ok(response) => response,
            Err(QueryFailure::Misconfigured(reason)) => {
                let reason = format!("the agent cannot query Prometheus: {reason}");
                return QueryResult::Failed(crds::shorten_message(&reason, MAX_MESSAGE_CHARS));
            }
            Err(failure) => QueryOutput::Failed(failure),
        };
        match (response, query.wanted) {
            (QueryOutput::Vector(series), ResultKind::Requests) => RequestOutcome::count_requests(&series),
            (QueryOutput::Scalar(_), ResultKind::Requests) => RequestOutcome::missing(),
            (QueryOutput::Vector(series), ResultKind::Labels) => {
                QueryResult::of_labels(series.into_iter().map(|(labels, _)| labels))
            }
            (response, _) => to_query_result(response),
        }
    }
}

impl PrometheusProvider {
    pub fn new(MemberPrometheus { url, server }: MemberPrometheus) -> Self {
        // An agent reads no Secret through the API. The chart mounts one as files.
        Self { url, client: ServerClient::new(&server, Secrets::none(), CredentialPurpose::Prometheus) }
    }

    /// Sends a query. Fails if the certificates or credentials cannot be loaded.
    async fn query(&self, query: &MetricQuery<'_>) -> Result<QueryOutput, QueryFailure> {
        let request = QueryRequest { query: query.text, at_millis: query.at_millis, range: None };
        let deadline = Instant::now() + query.timeout;
        let (response, health) = self.client.query(&self.url, request, query.timeout, deadline).await?;
        if health != ServerHealth::Healthy {
            tracing::warn!(query = query.text, ?response, "Prometheus query failed");
        }
        Ok(response)
    }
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
        QueryOutput::Failed(failure) if failure.is_outage() => {
            let reason = format!("the agent's Prometheus is unavailable: {failure}");
            QueryResult::Unavailable(crds::shorten_message(&reason, MAX_MESSAGE_CHARS))
        }
        QueryOutput::Failed(failure) => {
            QueryResult::Failed(crds::shorten_message(&failure.to_string(), MAX_MESSAGE_CHARS))
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::http::{HeaderMap, StatusCode};
    use axum::routing::post;
    use prometheus_query::Labels;
    use server_client::{Credentials, HeaderSource, Headers, ServerTls};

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
        let url = prometheus().await;
        let server = Server {
            address: url.to_string(),
            tls: ServerTls::default(),
            credentials: Credentials::BearerFile(token_file.clone()),
            headers: Headers([("x-scope-orgid".to_owned(), HeaderSource::Literal("shop".to_owned()))].into()),
        };
        let config = MemberPrometheus { url, server };
        let _ = rustls::crypto::ring::default_provider().install_default();
        let provider = PrometheusProvider::new(config.clone());
        let query = MetricQuery {
            text: "up",
            wanted: ResultKind::Values,
            at_millis: 1_700_000_000_250,
            timeout: Duration::from_secs(5),
        };
        let run = || provider.start(&query);
        let QueryResult::Failed(reason) = run().await else { unreachable!("the token is wrong") };
        assert!(reason.contains("HTTP 401"), "{reason}");
        std::fs::write(&token_file, "secret\n").unwrap();
        assert_eq!(format!("{:?}", run().await), "Values([0.5, NaN])");
        let by_outcome = provider.start(&MetricQuery { wanted: ResultKind::Requests, ..query }).await;
        assert!(matches!(by_outcome, QueryResult::Failed(_)), "the series have no outcome: {by_outcome:?}");
        let labels = provider.start(&MetricQuery { wanted: ResultKind::Labels, ..query }).await;
        assert_eq!(format!("{labels:?}"), r#"Labels([{}, {"a": "b"}])"#);
        std::fs::remove_file(&token_file).unwrap();
        let QueryResult::Failed(reason) = PrometheusProvider::new(config).start(&query).await else {
            unreachable!("the token file is missing")
        };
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
            QueryResult::Unavailable("the agent's Prometheus is unavailable: query timed out".to_owned())
        );
    }
}
