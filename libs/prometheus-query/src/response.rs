//! Parses Prometheus responses into results or typed failures.

use std::collections::BTreeMap;

use prometheus_http_query::error::{PrometheusError, PrometheusErrorType};
use prometheus_http_query::response::{Data, InstantVector, PromqlResult, RangeVector};
use serde::Deserialize;

/// Maximum length of a server message that is retained. Callers shorten it further for display.
const MAX_MESSAGE_BYTES: usize = 4096;

/// Number of bytes of an HTML page that are searched for its title.
const MAX_PAGE_BYTES: usize = 4096;

/// Prefix of informational notices that Prometheus before 3.0 and Thanos send as warnings.
const INFO_PREFIX: &str = "PromQL info";
/// Prefix of warnings about the query itself, such as a `histogram_quantile` without the label `le`.
const QUERY_WARNING_PREFIX: &str = "PromQL warning";

/// Labels of a series.
pub type Labels = BTreeMap<String, String>;

/// The labels of a series, and its points as (Unix seconds, value).
pub type RangeSeries = (Labels, Vec<(f64, f64)>);

/// The result of a query.
#[derive(Clone, Debug, PartialEq)]
pub enum QueryOutput {
    /// Zero or more series, sorted by labels. Values may be NaN or infinite.
    Vector(Vec<(Labels, f64)>),
    /// A single number without labels; may be NaN or infinite.
    Scalar(f64),
    /// The series of a range query. An instant query never has this result.
    Range(Vec<RangeSeries>),
    /// The query failed.
    Failed(QueryFailure),
}

/// The reason why a query failed. A failure says nothing about the health of the members.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryFailure {
    /// The request timed out.
    #[error("query timed out")]
    Timeout,
    /// The server returned an error status.
    #[error("server returned HTTP {status}{}", with_colon(.message))]
    Http {
        /// The HTTP status. Includes 3xx, because redirects are not followed.
        status: u16,
        /// The server's message. May be empty.
        message: String,
    },
    /// The connection could not be established or was lost.
    #[error("server unreachable: {0}")]
    Unreachable(String),
    /// The query is invalid, or its result type cannot be compared.
    #[error("invalid query: {0}")]
    BadQuery(String),
    /// The response exceeds the size limit.
    #[error("response exceeds {limit} bytes")]
    TooLarge {
        /// The size limit in bytes.
        limit: usize,
    },
    /// The response has warnings. These usually mean partial data, which could hide a failing series.
    #[error("server returned a warning: {0}")]
    Warning(String),
    /// The response is not in the Prometheus API format.
    #[error("invalid response: {0}")]
    InvalidResponse(String),
    /// The query was not sent, because earlier ones used up the source's concurrency limit without getting a response.
    #[error("the server has not responded to earlier queries")]
    Busy,
    /// The certificates or credentials are unusable.
    #[error("source is misconfigured: {0}")]
    Misconfigured(String),
    /// No source with this name is configured.
    #[error("source '{0}' is not configured")]
    UnknownSource(String),
}

fn with_colon(message: &str) -> String {
    if message.is_empty() { String::new() } else { format!(": {message}") }
}

impl QueryFailure {
    /// Returns whether the cause is an outage or overload of the server, and not the query or the configuration.
    pub fn is_outage(&self) -> bool {
        match self {
            Self::Timeout | Self::Unreachable(_) | Self::Warning(_) | Self::Busy => true,
            Self::Http { status, .. } => matches!(status, 408 | 429 | 500..),
            Self::BadQuery(_)
            | Self::TooLarge { .. }
            | Self::InvalidResponse(_)
            | Self::Misconfigured(_)
            | Self::UnknownSource(_) => false,
        }
    }

    /// Returns the failure as a metric label value.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Timeout => "timeout",
            Self::Http { .. } => "http",
            Self::Unreachable(_) => "unreachable",
            Self::BadQuery(_) => "bad_query",
            Self::TooLarge { .. } => "too_large",
            Self::Warning(_) => "warning",
            Self::InvalidResponse(_) => "invalid_response",
            Self::Busy => "busy",
            Self::Misconfigured(_) => "misconfigured",
            Self::UnknownSource(_) => "unknown_source",
        }
    }
}

/// What an attempt revealed about the server's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerHealth {
    /// The server is working, even if it rejected the query.
    Healthy,
    /// The server or the network failed. A retry may succeed, and repeated failures indicate an outage.
    Unhealthy,
}

/// A response and what it revealed about the server's health.
pub type AttemptResult = (QueryOutput, ServerHealth);

/// Parses a complete HTTP response to an instant query.
pub fn parse_response(status: u16, body: &[u8]) -> AttemptResult {
    parse_envelope(status, body, from_data)
}

pub(crate) fn parse_range_response(status: u16, body: &[u8]) -> AttemptResult {
    parse_envelope(status, body, |result| match result.into_inner().0 {
        Data::Matrix(series) => QueryOutput::Range(series.into_iter().map(from_range_series).collect()),
        Data::Vector(_) | Data::Scalar(_) => {
            QueryOutput::Failed(QueryFailure::InvalidResponse("the result of a range query is no matrix".to_owned()))
        }
    })
}

fn parse_envelope(status: u16, body: &[u8], read_data: fn(PromqlResult) -> QueryOutput) -> AttemptResult {
    let parsed = serde_json::from_slice::<Envelope>(body);
    if let Some(reason) = parsed.as_ref().err().and_then(|_| rejection(status, body)) {
        return (QueryOutput::Failed(QueryFailure::BadQuery(reason)), ServerHealth::Healthy);
    }
    match parsed {
        Ok(Envelope::Success { data, warnings }) if (200..300).contains(&status) => {
            let response = warnings.failure().map_or_else(|| read_data(data), QueryOutput::Failed);
            (response, ServerHealth::Healthy)
        }
        Ok(Envelope::Error(error)) => from_error(status, &error),
        Ok(Envelope::Success { .. }) => from_status(status, String::new()),
        Err(_) if !(200..300).contains(&status) => from_status(status, message(body)),
        Err(error) => {
            let message = message(body);
            let text =
                if message.is_empty() { error.to_string() } else { format!("not a Prometheus response: {message}") };
            (QueryOutput::Failed(QueryFailure::InvalidResponse(truncate_message(&text))), ServerHealth::Healthy)
        }
    }
}

/// Returns what is wrong with the query, if a response that is not an [`Envelope`] blames it or has no numbers.
fn rejection(status: u16, body: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Response {
        status: String,
        data: Option<Series>,
    }
    #[derive(Deserialize)]
    struct Series {
        result: Vec<Values>,
    }
    #[derive(Deserialize)]
    struct Values {
        #[serde(alias = "histograms")]
        histogram: Option<serde::de::IgnoredAny>,
    }
    let response: Response = serde_json::from_slice(body).ok()?;
    if response.data.is_some_and(|data| data.result.iter().any(|values| values.histogram.is_some())) {
        return Some("the result is a native histogram; apply histogram_quantile or histogram_fraction".to_owned());
    }
    // VictoriaMetrics has its own values for `errorType`.
    (response.status == "error" && matches!(status, 400 | 422)).then(|| message(body))
}

/// Extracts a message from a non-Prometheus response: its JSON error field, its HTML title or the text itself.
fn message(body: &[u8]) -> String {
    #[derive(Deserialize)]
    struct ErrorBody {
        #[serde(alias = "message")]
        error: String,
    }
    if let Ok(parsed) = serde_json::from_slice::<ErrorBody>(body) {
        return truncate_message(&parsed.error);
    }
    let text = String::from_utf8_lossy(body.get(..MAX_PAGE_BYTES).unwrap_or(body));
    let title = text.split_once("<title>").and_then(|(_, rest)| rest.split_once("</title>")).map(|(title, _)| title);
    let is_html = text.trim_start().starts_with('<');
    let summary = title.unwrap_or(if is_html { "an HTML page" } else { &text });
    truncate_message(&summary.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// The envelope of every Prometheus API response.
#[derive(Deserialize)]
#[serde(tag = "status")]
enum Envelope {
    #[serde(rename = "success")]
    Success {
        data: PromqlResult,
        #[serde(flatten)]
        warnings: ResponseWarnings,
    },
    #[serde(rename = "error")]
    Error(PrometheusError),
}

/// The server's warnings about its data. `infos` are ignored, because they are only hints for query authors.
#[derive(Deserialize)]
struct ResponseWarnings {
    /// Warnings from Prometheus, Thanos, Mimir and Cortex.
    warnings: Option<Vec<String>>,
    /// Set by `VictoriaMetrics` if some storage nodes did not respond.
    #[serde(rename = "isPartial")]
    is_partial: Option<bool>,
}

impl ResponseWarnings {
    fn failure(&self) -> Option<QueryFailure> {
        let warnings = self.warnings.iter().flatten().map(String::as_str);
        let mut messages: Vec<&str> = warnings.filter(|warning| !warning.starts_with(INFO_PREFIX)).collect();
        if self.is_partial == Some(true) {
            messages.push("isPartial: some storage nodes did not respond");
        }
        let blames_query = messages.iter().all(|message| message.starts_with(QUERY_WARNING_PREFIX));
        let failure = if blames_query { QueryFailure::BadQuery } else { QueryFailure::Warning };
        (!messages.is_empty()).then(|| failure(truncate_message(&messages.join("; "))))
    }
}

fn from_data(result: PromqlResult) -> QueryOutput {
    match result.into_inner().0 {
        Data::Vector(series) => {
            let mut series: Vec<_> = series.into_iter().map(from_series).collect();
            series.sort_by(|(left, _), (right, _)| left.cmp(right));
            QueryOutput::Vector(series)
        }
        Data::Scalar(sample) => QueryOutput::Scalar(sample.value()),
        Data::Matrix(_) => QueryOutput::Failed(QueryFailure::BadQuery(
            "the result is a range vector, but one value per series is required".to_owned(),
        )),
    }
}

fn from_series(series: InstantVector) -> (Labels, f64) {
    let (labels, sample) = series.into_inner();
    (labels.into_iter().collect(), sample.value())
}

fn from_range_series(series: RangeVector) -> RangeSeries {
    let (labels, samples) = series.into_inner();
    (labels.into_iter().collect(), samples.iter().map(|sample| (sample.timestamp(), sample.value())).collect())
}

fn from_error(status: u16, error: &PrometheusError) -> AttemptResult {
    let message = || truncate_message(error.message());
    match error.error_type() {
        PrometheusErrorType::BadData | PrometheusErrorType::Execution => {
            (QueryOutput::Failed(QueryFailure::BadQuery(message())), ServerHealth::Healthy)
        }
        // The server enforced the timeout that was sent, so it is healthy and a retry would time out again.
        PrometheusErrorType::Timeout => (QueryOutput::Failed(QueryFailure::Timeout), ServerHealth::Healthy),
        _ => from_status(status, message()),
    }
}

fn from_status(status: u16, message: String) -> AttemptResult {
    let health = if status >= 500 { ServerHealth::Unhealthy } else { ServerHealth::Healthy };
    (QueryOutput::Failed(QueryFailure::Http { status, message }), health)
}

/// Truncates a server message to `MAX_MESSAGE_BYTES`.
pub(crate) fn truncate_message(text: &str) -> String {
    text.get(..text.floor_char_boundary(MAX_MESSAGE_BYTES)).unwrap_or(text).to_owned()
}

/// Formats an error and its causes on one line.
pub fn with_causes(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vector(series: &str) -> AttemptResult {
        let body = format!(r#"{{"status":"success","data":{{"resultType":"vector","result":[{series}]}}}}"#);
        parse_response(200, body.as_bytes())
    }

    fn failed(status: u16, body: &str) -> (QueryFailure, ServerHealth) {
        match parse_response(status, body.as_bytes()) {
            (QueryOutput::Failed(failure), health) => (failure, health),
            (response, _) => panic!("{response:?}"),
        }
    }

    #[test]
    fn series_are_sorted_by_labels() {
        let (result, health) =
            vector(r#"{"metric":{"cluster":"b"},"value":[1.5,"0.25"]},{"metric":{"cluster":"a"},"value":[1.5,"1"]}"#);
        let labels_of = |cluster: &str| Labels::from([("cluster".to_owned(), cluster.to_owned())]);
        assert_eq!(result, QueryOutput::Vector(vec![(labels_of("a"), 1.0), (labels_of("b"), 0.25)]));
        assert_eq!(health, ServerHealth::Healthy);
        assert_eq!(vector("").0, QueryOutput::Vector(Vec::new()));
    }

    #[test]
    fn range_vector_is_a_bad_query() {
        let body = r#"{"status":"success","data":{"resultType":"matrix","result":[{"metric":{},"values":[[1,"2"],[61,"3"]]}]}}"#;
        assert!(matches!(failed(200, body), (QueryFailure::BadQuery(_), ServerHealth::Healthy)));
    }

    #[test]
    fn rule_27_response_with_a_warning_is_a_failure() {
        let vector = r#""data":{"resultType":"vector","result":[{"metric":{},"value":[1,"0"]}]}"#;
        let matrix = r#""data":{"resultType":"matrix","result":[{"metric":{},"values":[[1,"0"]]}]}"#;
        let empty = r#""data":{"resultType":"vector","result":[]}"#;
        let rows = [
            (r#""warnings":["store a:10901 did not answer","and b"]"#, "store a:10901 did not answer; and b"),
            (r#""warnings":["PromQL info: no counter","Query result may contain partial data"]"#, "Query result may"),
            (r#""isPartial":true"#, "isPartial: some storage nodes did not respond"),
        ];
        for (data, (warnings, message)) in
            [vector, matrix, empty].into_iter().flat_map(|data| rows.map(|row| (data, row)))
        {
            for body in [
                format!(r#"{{"status":"success",{data},{warnings}}}"#),
                format!(r#"{{{warnings},{data},"status":"success"}}"#),
            ] {
                let (failure, health) = failed(200, &body);
                assert!(
                    matches!(&failure, QueryFailure::Warning(actual) if actual.starts_with(message)),
                    "{body}: {failure:?}"
                );
                assert_eq!(health, ServerHealth::Healthy);
            }
        }
    }

    #[test]
    fn rule_26_warning_about_the_query_is_not_an_outage() {
        let body = r#"{"status":"success","data":{"resultType":"vector","result":[]},
            "warnings":["PromQL warning: bucket label \"le\" is missing or has a malformed value"]}"#;
        assert!(!failed(200, body).0.is_outage());
    }

    #[test]
    fn infos_are_ignored() {
        let info = "PromQL info: metric might not be a counter, name does not end in _total/_sum/_count/_bucket";
        for more in [
            format!(r#""infos":["{info}"]"#),
            format!(r#""warnings":["{info}"]"#),
            r#""warnings":[],"infos":null"#.to_owned(),
            r#""warnings":null,"isPartial":false,"stats":{"seriesFetched":"1"}"#.to_owned(),
        ] {
            let body = format!(r#"{{"status":"success","data":{{"resultType":"scalar","result":[1,"2"]}},{more}}}"#);
            assert_eq!(parse_response(200, body.as_bytes()).0, QueryOutput::Scalar(2.0), "{body}");
        }
    }

    #[test]
    fn nan_and_infinity_are_preserved() {
        for (text, expected) in [("+Inf", f64::INFINITY), ("-Inf", f64::NEG_INFINITY)] {
            let (result, _) = vector(&format!(r#"{{"metric":{{}},"value":[1,"{text}"]}}"#));
            assert_eq!(result, QueryOutput::Vector(vec![(Labels::new(), expected)]));
        }
        let body = r#"{"status":"success","data":{"resultType":"scalar","result":[1,"NaN"]}}"#;
        assert!(matches!(parse_response(200, body.as_bytes()).0, QueryOutput::Scalar(value) if value.is_nan()));
    }

    #[test]
    fn query_errors_do_not_mark_the_server_unhealthy() {
        let body = r#"{"status":"error","errorType":"bad_data","error":"parse error: no"}"#;
        assert_eq!(failed(400, body), (QueryFailure::BadQuery("parse error: no".into()), ServerHealth::Healthy));
        let body = r#"{"status":"error","errorType":"execution","error":"many-to-many"}"#;
        assert_eq!(failed(422, body), (QueryFailure::BadQuery("many-to-many".into()), ServerHealth::Healthy));
        let body = r#"{"status":"error","errorType":"422","error":"unsupported function"}"#;
        assert_eq!(failed(422, body), (QueryFailure::BadQuery("unsupported function".into()), ServerHealth::Healthy));
        let (response, _) = vector(r#"{"metric":{},"value":[1,"0"]},{"metric":{},"histogram":[1,{"count":"1"}]}"#);
        assert!(matches!(response, QueryOutput::Failed(QueryFailure::BadQuery(_))));
        let body = r#"{"status":"error","errorType":"timeout","error":"query timed out"}"#;
        assert_eq!(failed(503, body), (QueryFailure::Timeout, ServerHealth::Healthy));
    }

    #[test]
    fn status_5xx_marks_the_server_unhealthy() {
        let http = |status, message: &str| QueryFailure::Http { status, message: message.into() };
        assert_eq!(failed(502, "<html>"), (http(502, "an HTML page"), ServerHealth::Unhealthy));
        assert_eq!(failed(401, "no org id\n"), (http(401, "no org id"), ServerHealth::Healthy));
        assert_eq!(failed(302, ""), (http(302, ""), ServerHealth::Healthy));
        let body = r#"{"status":"error","errorType":"too_many_requests","error":"too many outstanding requests"}"#;
        assert_eq!(failed(429, body), (http(429, "too many outstanding requests"), ServerHealth::Healthy));
        let body = r#"{"status":"error","errorType":"internal","error":"tsdb is not there"}"#;
        assert_eq!(failed(500, body), (http(500, "tsdb is not there"), ServerHealth::Unhealthy));
    }

    #[test]
    fn non_prometheus_response_is_invalid() {
        for body in ["<html>log in</html>", "{}", r#"{"status":"success","data":{"resultType":"vector","result":[1]}}"#]
        {
            assert!(matches!(failed(200, body), (QueryFailure::InvalidResponse(_), ServerHealth::Healthy)), "{body}");
        }
    }

    #[test]
    fn login_page_is_identified_by_its_title() {
        let (failure, _) = failed(200, "<!doctype html><html><head><title>Log in\n to Acme</title></head></html>");
        assert_eq!(failure.to_string(), "invalid response: not a Prometheus response: Log in to Acme");
    }
}
