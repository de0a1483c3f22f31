//! Runs the hub's queries against the member's local Prometheus, which the hub often cannot reach. The agent only
//! returns the results, and the hub evaluates them.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crds::{MemberQuery, MemberQueryResponse, QueryResult};
use futures::{StreamExt as _, stream};
use prometheus_query::{
    Address, EvalTimes, QueryFailure, QueryOutput, QueryRequest, ServerHealth, send_query, with_causes,
};
use reqwest::header::{HeaderMap, HeaderValue};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client};
use tokio::sync::{Mutex, Semaphore};

use crate::common::metrics::Metrics;
use crate::hub::HubClient;

/// The maximum number of concurrent queries, to limit the load on the cluster's Prometheus.
const MAX_CONCURRENT_QUERIES: usize = 8;
/// The timeout of one query, which is the hub's timeout minus the round trip.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// The time reserved for sending the results to the hub.
const RESPONSE_MARGIN: Duration = Duration::from_secs(1);
/// The connection timeout within the cluster.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of concurrent batches. Each rollout has at most one in flight.
const MAX_CONCURRENT_BATCHES: usize = 16;
/// The maximum number of queries per batch, which matches the hub's limit.
const MAX_QUERIES: usize = 64;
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
    /// The file that holds a bearer token. It is reread for each batch.
    pub token_file: Option<PathBuf>,
    /// The file that holds the CA certificates for verifying Prometheus. It is reread for each batch.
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
    #[error("failed to build the client")]
    Client(#[from] reqwest::Error),
}

/// Runs member queries from the hub.
#[derive(Debug)]
pub struct QueryRunner {
    member: String,
    hub: Arc<HubClient>,
    prometheus: Option<MemberPrometheus>,
    /// The cached client, and the CA certificates that it was built with.
    client: Mutex<Option<(Option<Vec<u8>>, Client)>>,
    permits: Arc<Semaphore>,
    metrics: Arc<Metrics>,
}

impl QueryRunner {
    /// Creates a runner for `prometheus`. If it is `None`, every query fails with a message that none is configured.
    pub fn new(member: &str, hub: Arc<HubClient>, prometheus: Option<MemberPrometheus>, metrics: Arc<Metrics>) -> Self {
        let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_BATCHES));
        Self { member: member.to_owned(), hub, prometheus, client: Mutex::default(), permits, metrics }
    }

    /// Returns true if a Prometheus is configured.
    pub fn has_prometheus(&self) -> bool {
        self.prometheus.is_some()
    }

    /// Runs a batch in a separate task so that it does not block the stream.
    ///
    /// If too many batches are in flight, the batch is dropped, and the hub repeats it at the next measurement.
    pub fn spawn_batch(self: &Arc<Self>, batch: MemberQuery) {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            self.metrics.record_member_query("dropped");
            return tracing::warn!(
                id = batch.id,
                "dropped a member query; {MAX_CONCURRENT_BATCHES} are already in flight"
            );
        };
        let runner = Arc::clone(self);
        tokio::spawn(async move {
            let _permit = permit;
            let MemberQuery { id, at_millis, timeout_millis, queries } = batch;
            let timeout = Duration::from_millis(timeout_millis);
            let limit = timeout.checked_sub(RESPONSE_MARGIN).unwrap_or(timeout).min(QUERY_TIMEOUT);
            let results = runner.run_queries(&queries, at_millis, limit).await;
            let response = MemberQueryResponse { member: runner.member.clone(), id, results };
            match runner.hub.post("/v1/samples", &response).await {
                Ok(()) => runner.metrics.record_member_query("sent"),
                Err(error) => {
                    runner.metrics.record_member_query("failed");
                    tracing::warn!(error = with_causes(&error), "failed to send query results to the hub");
                }
            }
        });
    }

    async fn run_queries(&self, queries: &[String], at_millis: i64, limit: Duration) -> Vec<QueryResult> {
        let fail_all = |reason: &str| queries.iter().map(|_| QueryResult::Failed(reason.to_owned())).collect();
        let Some(prometheus) = &self.prometheus else { return fail_all("the agent has no --prometheus-url") };
        if queries.len() > MAX_QUERIES {
            return fail_all("the agent accepts at most 64 queries");
        }
        let (client, token) = match self.client_and_token(prometheus).await {
            Ok(ready) => ready,
            Err(error) => {
                return fail_all(&crds::shorten_message(
                    &format!("the agent cannot query Prometheus: {}", with_causes(&error)),
                    MAX_MESSAGE_CHARS,
                ));
            }
        };
        let requests = queries.iter().map(|query| {
            let (client, token) = (client.clone(), token.clone());
            async move {
                let at = EvalTimes::At(at_millis);
                let request = QueryRequest { query, times: at };
                let (reply, health) = send_query(client, &prometheus.url, token, request, limit).await;
                // An instant query has exactly one result.
                let response = reply.split_by_time(at).pop().unwrap_or(QueryOutput::Failed(QueryFailure::Timeout));
                if health != ServerHealth::Healthy {
                    tracing::warn!(query, ?response, "Prometheus query failed");
                }
                to_query_result(response)
            }
        });
        stream::iter(requests.collect::<Vec<_>>()).buffered(MAX_CONCURRENT_QUERIES).collect().await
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
    // Do not follow redirects, which could leak the token.
    let mut builder = Client::builder().redirect(Policy::none()).connect_timeout(CONNECT_TIMEOUT);
    // Plain HTTP must work without a system trust store.
    let ca_bundle = ca_bundle.or((!prometheus.url.is_https()).then_some(&[]));
    if let Some(pem) = ca_bundle {
        builder = builder.tls_certs_only(Certificate::from_pem_bundle(pem)?);
    }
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
        QueryOutput::Vector(series) => QueryResult::from_values(series.into_iter().map(|(_, value)| value)),
        QueryOutput::Scalar(value) => QueryResult::from_values([value]),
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

    fn runner(prometheus: Option<MemberPrometheus>) -> QueryRunner {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let hub = Arc::new(HubClient::new(Client::new(), Vec::new()));
        QueryRunner::new("m1", hub, prometheus, Arc::default())
    }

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
        Address::parse(&format!("{address}/base/"), false).unwrap()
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
        let runner = runner(Some(config));
        let queries = ["up".to_owned()];
        let run = || runner.run_queries(&queries, 1_700_000_000_250, Duration::from_secs(5));
        let QueryResult::Failed(reason) = run().await.remove(0) else { unreachable!("the token is wrong") };
        assert!(reason.contains("HTTP 401"), "{reason}");
        std::fs::write(&token_file, "secret\n").unwrap();
        assert_eq!(run().await, [QueryResult::Values(vec!["0.5".to_owned(), "NaN".to_owned()])]);
        std::fs::remove_file(&token_file).unwrap();
        let QueryResult::Failed(reason) = run().await.remove(0) else { unreachable!("the token file is missing") };
        assert!(reason.starts_with("the agent cannot query Prometheus: failed to read"), "{reason}");
        std::fs::remove_dir_all(&dir).unwrap();
    }

    #[tokio::test]
    async fn rule_27_every_query_fails_without_prometheus() {
        let queries = ["a".to_owned(), "b".to_owned()];
        let results = runner(None).run_queries(&queries, 0, Duration::from_secs(1)).await;
        assert_eq!(results, vec![QueryResult::Failed("the agent has no --prometheus-url".to_owned()); 2]);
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
