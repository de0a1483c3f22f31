//! Validates the metrics that are checks, and where they may run (rule 67).

use crds::{CheckSpec, JobCheck, JobMetric, Payload, ServiceUrl, WebCheck, WebMetric};

use super::Problems;
use crate::gate::with_example_values;
use crate::model::placeholders::has_namespace;
use crate::model::{FieldLimit, JsonSize, Pipeline};

/// The maximum size of a Job. The leader renders one copy for each member of a stage.
const MAX_JOB_SIZE: JsonSize = JsonSize::kibibytes(8, 384);
/// The maximum size of a web request, for the same reason.
const MAX_WEB_SIZE: JsonSize = MAX_JOB_SIZE;
/// The default timeout of a web request, and the longest for a Service, because the hub waits 15s for an agent.
const WEB_TIMEOUT_SECONDS: i64 = 10;
/// The longest timeout for a web source. The rollout's next measurements wait for the request.
const MAX_SOURCE_TIMEOUT_SECONDS: i64 = 30;

/// Returns the settings of the metric at `path`, if it is a check.
pub(super) fn check_provider(path: &str, metric: &crds::Metric, problems: &mut Problems) -> Option<CheckSpec> {
    match (&metric.job, &metric.web) {
        (Some(job), None) => Some(CheckSpec::Job(check_job(&format!("{path}.job"), job, problems))),
        (None, Some(web)) => {
            let condition = metric.success_condition.clone().unwrap_or_default();
            Some(CheckSpec::Web(check_web(&format!("{path}.web"), web, condition, problems)))
        }
        _ => None,
    }
}

/// The controller validates the condition, because the core cannot depend on the CEL library.
fn check_web(field: &str, web: &WebMetric, success_condition: String, problems: &mut Problems) -> WebCheck {
    let limit = FieldLimit { field, size: MAX_WEB_SIZE, fix: "shorten the body or the headers" };
    problems.check_size(limit, JsonSize::of_value(web));
    let WebMetric { url, source, method, headers, body, json_body, timeout } = web.clone();
    // A YAML block scalar ends with a line break.
    let url = url.trim().to_owned();
    let example = with_example_values(&url);
    let (needs_namespace, max_timeout) = match source {
        Some(_) => (crds::encode_web_path(&example).map(|_| false), MAX_SOURCE_TIMEOUT_SECONDS),
        None => (ServiceUrl::parse(&example).map(|url| url.namespace.is_none()), WEB_TIMEOUT_SECONDS),
    };
    if let Err(error) = needs_namespace {
        problems.add(&format!("{field}.url"), &url, &error.to_string());
    }
    for (index, header) in headers.iter().enumerate() {
        if let Err(error) = header.validate() {
            problems.add(&format!("{field}.headers[{index}]"), &header.key, &error.to_string());
        }
    }
    let timeout = timeout.map_or(WEB_TIMEOUT_SECONDS, |timeout| timeout.0);
    let message = format!("must be 1s to {max_timeout}s for this target; use a Job for a slower test");
    problems.require((1..=max_timeout).contains(&timeout), &format!("{field}.timeout"), &timeout.to_string(), &message);
    WebCheck {
        source,
        url,
        default_namespace: if needs_namespace == Ok(true) { "{{namespace}}".to_owned() } else { String::new() },
        method,
        headers,
        body: body.or_else(|| json_body.map(|json| json.to_string())).unwrap_or_default(),
        timeout_seconds: u32::try_from(timeout).unwrap_or_default(),
        success_condition,
    }
}

/// The member's API server validates the rest of the Job during the preflight.
fn check_job(field: &str, job: &JobMetric, problems: &mut Problems) -> JobCheck {
    let limit = FieldLimit { field, size: MAX_JOB_SIZE, fix: "move the script into the image or a ConfigMap" };
    let spec = if problems.check_size(limit, JsonSize::of_value(job)) { job.spec.to_string() } else { String::new() };
    let has_container = job.spec.pointer("/template/spec/containers/0").is_some();
    problems.require(has_container, &format!("{field}.spec.template.spec.containers"), "", "must have a container");
    let mut metadata = job.metadata.clone().unwrap_or_default();
    if metadata.namespace.is_empty() {
        metadata.namespace.push_str("{{namespace}}");
    }
    JobCheck { metadata, spec }
}

/// Rejects checks that could never run. A namespace with a placeholder is checked when it is resolved.
pub(super) fn check_placement(pipeline: &Pipeline, payload: &Payload, problems: &mut Problems) {
    for (path, analysis) in pipeline.analyses() {
        for (name, check) in analysis.checks() {
            let field = format!("{path}.metrics[{name}]");
            let Some(namespace) = check.namespace() else { continue };
            let is_on_hub =
                matches!(&payload.content, crds::Content::Fields(fields) if fields.location == crds::Location::Hub);
            let message = "cannot run in a cluster when workload.location is Hub";
            problems.require(!is_on_hub, &field, &check.describe(), message);
            let is_allowed = is_on_hub || namespace.contains("{{") || has_namespace(payload, namespace);
            let mut message =
                format!("must use a namespace of the payload, which has no object in namespace {namespace}");
            // A host such as example.com has the form of a Service in a namespace.
            if matches!(check, CheckSpec::Web(_)) {
                message.extend(["; ", crds::EXTERNAL_URL_HINT]);
            }
            problems.require(is_allowed, &field, &check.describe(), &message);
        }
    }
}
