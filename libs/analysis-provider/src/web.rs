//! What the web providers of the hub and the agent share: the request headers, and the verdict on a response (rule 69).

use std::time::Duration;

use cel_health::Reference;
use crds::{QueryResult, Verdict, WebCheck};
use http::header::{ACCEPT, CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use serde_json::{Value, json};

use crate::cel_pool::run_in_turn;

/// The variable that holds the JSON body.
const RESULT: &str = "result";
/// The variable that holds the HTTP status.
const STATUS_CODE: &str = "statusCode";
/// The maximum memory of a parsed body. A larger one would use up the cost limit of the condition.
const MAX_PARSED_BYTES: usize = 16 << 20;
/// The maximum length of one value in the evidence, in characters, so that several fit into a status message.
const MAX_VALUE_CHARS: usize = 100;
/// The maximum length of the evidence in characters, which is what the hub stores.
const MAX_DETAIL_CHARS: usize = 400;
/// The time to wait for an evaluation, which takes milliseconds unless other rollouts have costly expressions.
const EVALUATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Validates a `successCondition` without placeholders, and returns what it reads. The call blocks while it parses.
///
/// # Errors
///
/// Returns a message if the condition is invalid, uses an unknown variable, or does not depend on the response.
pub fn parse_condition(condition: &str) -> Result<Vec<Reference>, String> {
    let references = cel_health::find_references(condition).map_err(|error| error.to_string())?;
    match references.iter().find(|reference| ![RESULT, STATUS_CODE].contains(&reference.variable.as_str())) {
        Some(unknown) => Err(format!("unknown variable '{}'; use result or statusCode", unknown.variable)),
        None if references.is_empty() => Err("must use result or statusCode".to_owned()),
        None => Ok(references),
    }
}

/// Returns the headers of a check's request, with defaults.
///
/// # Errors
///
/// Returns [`QueryResult::Failed`] if a header is malformed or reserved.
pub fn request_headers(check: &WebCheck) -> Result<HeaderMap, QueryResult> {
    let mut headers = HeaderMap::new();
    for header in &check.headers {
        let invalid = |error: &dyn std::fmt::Display| QueryResult::Failed(format!("header {}: {error}", header.key));
        header.validate().map_err(|error| invalid(&error))?;
        let name = HeaderName::try_from(&header.key).map_err(|error| invalid(&error))?;
        headers.append(name, HeaderValue::try_from(&header.value).map_err(|error| invalid(&error))?);
    }
    // Some servers reject a request without a user agent, or one that does not accept their only media type.
    headers.entry(USER_AGENT).or_insert(HeaderValue::from_static("clusterrollout"));
    headers.entry(ACCEPT).or_insert(HeaderValue::from_static("application/json, */*;q=0.5"));
    if !check.body.is_empty() {
        headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static("application/json"));
    }
    Ok(headers)
}

/// Awaits a request. Returns [`QueryResult::Unavailable`] after `timeout`.
pub async fn with_timeout<T>(
    timeout: Duration,
    request: impl Future<Output = Result<T, QueryResult>>,
) -> Result<T, QueryResult> {
    let timed_out = |_| QueryResult::Unavailable(format!("the request timed out after {}s", timeout.as_secs()));
    tokio::time::timeout(timeout, request).await.map_err(timed_out)?
}

/// Validates the condition of a check after substitution, for a dry run.
pub async fn check_condition(rollout: &str, check: &WebCheck) -> QueryResult {
    run_condition(rollout, check, |_, _| QueryResult::DONE).await
}

/// Evaluates the condition of a check against a complete response from its server.
pub async fn evaluate_response(rollout: &str, check: &WebCheck, status: StatusCode, body: Vec<u8>) -> QueryResult {
    run_condition(rollout, check, move |condition, references| evaluate(condition, references, status, &body)).await
}

async fn run_condition(
    rollout: &str,
    check: &WebCheck,
    work: impl FnOnce(&str, &[Reference]) -> QueryResult + Send + 'static,
) -> QueryResult {
    let condition = check.success_condition.clone();
    let result = run_in_turn(rollout, move || match parse_condition(&condition) {
        Ok(references) => work(&condition, &references),
        Err(message) => QueryResult::Failed(format!("successCondition: {message}")),
    });
    let result = tokio::time::timeout(EVALUATION_TIMEOUT, result).await.ok().flatten();
    result.unwrap_or_else(|| QueryResult::Unavailable("timed out waiting to evaluate successCondition".to_owned()))
}

fn evaluate(condition: &str, references: &[Reference], status: StatusCode, body: &[u8]) -> QueryResult {
    let uses = |variable: &str| references.iter().any(|reference| reference.variable == variable);
    let finish = |verdict, parts: &[&str]| {
        let mut detail = format!("HTTP {}", status.as_u16());
        detail.extend(parts.iter().filter(|part| !part.is_empty()).flat_map(|part| ["; ", part]));
        QueryResult::Finished(verdict, crds::truncate_middle(&detail, MAX_DETAIL_CHARS))
    };
    if status.is_redirection() {
        return finish(Verdict::Inconclusive, &["redirects are not followed"]);
    }
    if !status.is_success() && !uses(STATUS_CODE) {
        return finish(Verdict::Inconclusive, &["to evaluate this response, use statusCode in successCondition"]);
    }
    let mut variables = json!({STATUS_CODE: status.as_u16()});
    // An unusable body leaves `result` undefined. That matters only if the status does not decide the condition.
    let parsed = if uses(RESULT) { parse_body(body).map(|result| variables[RESULT] = result) } else { Ok(()) };
    let values = describe_values(references, &variables);
    match (cel_health::evaluate_condition(condition, &variables), parsed) {
        (Ok(true), _) => finish(Verdict::Pass, &[&values]),
        (Ok(false), _) => finish(Verdict::Fail, &[&values, &format!("expected {}", crds::one_line(condition))]),
        (Err(_), Err((verdict, reason))) => finish(verdict, &[&reason]),
        (Err(error), Ok(())) => {
            let verdict = if error == cel_health::Error::EmptyRange { Verdict::NoData } else { Verdict::Inconclusive };
            finish(verdict, &[&values, &format!("successCondition: {error}")])
        }
    }
}

fn parse_body(body: &[u8]) -> Result<Value, (Verdict, String)> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body).trim_ascii();
    if crds::parsed_size(body) > MAX_PARSED_BYTES {
        return Err((Verdict::Inconclusive, "the body has too many values; request less data".to_owned()));
    }
    match if body.is_empty() { Ok(Value::Null) } else { serde_json::from_slice(body) } {
        Ok(value) if value.is_null() || value == json!({}) => Err((Verdict::NoData, "the body is empty".to_owned())),
        Ok(value) => Ok(value),
        Err(error) => Err((Verdict::Inconclusive, format!("the body is not JSON: {error}"))),
    }
}

/// Lists the parts of the body that the condition reads, such as `result.status = "ok"`.
fn describe_values(references: &[Reference], variables: &Value) -> String {
    let values = references.iter().filter(|reference| reference.variable == RESULT).filter_map(|reference| {
        let value = variables.pointer(&reference.pointer)?.to_string();
        Some(format!("{} = {}", reference.text, crds::truncate_middle(&value, MAX_VALUE_CHARS)))
    });
    values.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
#[path = "web_test.rs"]
mod tests;
