//! Sends one query over HTTP.

use std::time::Duration;

use reqwest::header::{CONTENT_TYPE, HeaderMap};
use reqwest::{Client, RequestBuilder};

use crate::address::Address;
use crate::response::{
    AttemptResult, QueryFailure, QueryOutput, ServerHealth, parse_range_response, parse_response, truncate_message,
    with_causes,
};

/// Maximum response size. One series for each of 10,000 members takes a third of it.
const MAX_RESPONSE_BYTES: usize = 4 * 1024 * 1024;
/// The timeout sent to the server is shorter than the client's by this margin, so that the server reports a slow query
/// before the client gives up.
const SERVER_TIMEOUT_MARGIN: Duration = Duration::from_millis(200);

/// Parameters that Prometheus itself ignores.
///
/// The first two disable partial responses in Thanos and `VictoriaMetrics`, because partial data could hide a failing
/// series. Without `nocache`, `VictoriaMetrics` moves the evaluation time back by `-search.latencyOffset` (30s), and a
/// range that starts when the member became healthy would include the old revision.
const EXACT_RESULTS: [(&str, &str); 3] =
    [("partial_response", "false"), ("deny_partial_response", "1"), ("nocache", "1")];

/// A query and its evaluation time.
#[derive(Clone, Copy, Debug)]
pub struct QueryRequest<'a> {
    /// The query, in `PromQL`.
    pub query: &'a str,
    /// When to evaluate the query, in Unix milliseconds.
    pub at_millis: i64,
    /// Makes this a range query that ends at `at_millis`.
    pub range: Option<QueryRange>,
}

/// The evaluation times of a range query.
#[derive(Clone, Copy, Debug)]
pub struct QueryRange {
    /// The first one, in Unix milliseconds.
    pub start_millis: i64,
    /// The seconds between two of them, at least 1.
    pub step_seconds: i64,
}

/// Sends the query once. A server that does not respond within `time_limit` counts as unhealthy. `client` should not
/// follow redirects.
pub async fn send_query(
    client: Client,
    address: &Address,
    headers: HeaderMap,
    request: QueryRequest<'_>,
    time_limit: Duration,
) -> AttemptResult {
    let seconds = |millis: i64| format!("{}.{:03}", millis.div_euclid(1000), millis.rem_euclid(1000));
    let mut parameters = match request.range {
        None => vec![("time", seconds(request.at_millis))],
        Some(QueryRange { start_millis, step_seconds }) => {
            vec![
                ("start", seconds(start_millis)),
                ("end", seconds(request.at_millis)),
                ("step", step_seconds.to_string()),
            ]
        }
    };
    parameters.push(("query", request.query.to_owned()));
    parameters.push(("timeout", format!("{}ms", server_timeout_millis(time_limit))));
    let url = address.endpoint_url(if request.range.is_some() { "query_range" } else { "query" });
    let parse = if request.range.is_some() { parse_range_response } else { parse_response };
    let send = |parameters: &[(&str, String)]| {
        let mut form = url.clone();
        form.query_pairs_mut().clear().extend_pairs(parameters);
        let post = client.post(url.clone()).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let requests =
            [post.body(form.query().unwrap_or_default().to_owned()), client.get(url.clone()).query(parameters)];
        let [post, get] = requests.map(|request| request.headers(headers.clone()));
        execute(post, get, parse)
    };
    let mut extended = parameters.clone();
    extended.extend(EXACT_RESULTS.map(|(name, value)| (name, value.to_owned())));
    let attempt = async {
        let result = send(&extended).await;
        if rejects_extensions(&result.0) { send(&parameters).await } else { result }
    };
    let timed_out = (QueryOutput::Failed(QueryFailure::Timeout), ServerHealth::Unhealthy);
    tokio::time::timeout(time_limit, attempt).await.unwrap_or(timed_out)
}

/// Returns whether the server rejected a parameter of [`EXACT_RESULTS`] by name, as Google's managed Prometheus does.
fn rejects_extensions(response: &QueryOutput) -> bool {
    let QueryOutput::Failed(QueryFailure::Http { status: 400, message }) = response else {
        return false;
    };
    EXACT_RESULTS.iter().any(|(name, _)| message.contains(*name))
}

/// Returns the timeout to send to the server, in milliseconds.
fn server_timeout_millis(time_limit: Duration) -> i64 {
    i64::try_from(time_limit.checked_sub(SERVER_TIMEOUT_MARGIN).unwrap_or(time_limit).as_millis()).unwrap_or(i64::MAX)
}

/// Sends the query and reads the whole response. Uses POST, because queries may be long, and falls back to GET if the
/// server does not support it, or if an RBAC proxy forbids it as a write.
async fn execute(post: RequestBuilder, get: RequestBuilder, parse: fn(u16, &[u8]) -> AttemptResult) -> AttemptResult {
    let response = match post.send().await {
        Ok(rejected) if matches!(rejected.status().as_u16(), 403 | 405 | 501) => get.send().await,
        other => other,
    };
    let response = match response {
        Ok(response) => response,
        Err(error) => return from_transport_error(&error),
    };
    let status = response.status().as_u16();
    match read_body(response).await {
        Ok(Some(body)) => parse(status, &body),
        Ok(None) => (QueryOutput::Failed(QueryFailure::TooLarge { limit: MAX_RESPONSE_BYTES }), ServerHealth::Healthy),
        Err(error) => (QueryOutput::Failed(QueryFailure::Unreachable(format_causes(&error))), ServerHealth::Unhealthy),
    }
}

/// Reads the body. Returns `None` if it exceeds the size limit.
async fn read_body(mut response: reqwest::Response) -> Result<Option<Vec<u8>>, reqwest::Error> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
            return Ok(None);
        }
        body.extend_from_slice(&chunk);
    }
    Ok(Some(body))
}

fn from_transport_error(error: &reqwest::Error) -> AttemptResult {
    let failure =
        if error.is_timeout() { QueryFailure::Timeout } else { QueryFailure::Unreachable(format_causes(error)) };
    (QueryOutput::Failed(failure), ServerHealth::Unhealthy)
}

/// Formats the causes of an error without its own message, which contains the whole URL.
fn format_causes(error: &reqwest::Error) -> String {
    match std::error::Error::source(error) {
        Some(cause) => truncate_message(&with_causes(cause)),
        None => "connection lost".to_owned(),
    }
}
