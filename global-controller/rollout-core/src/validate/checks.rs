//! Validates the metrics that are checks, and where they may run (rule 67).

use crds::{CheckSpec, JobCheck, JobMetric, Payload};

use super::Problems;
use crate::model::placeholders::has_namespace;
use crate::{FieldLimit, JsonSize, Pipeline};

/// The maximum size of a Job. The leader renders one copy for each member of a stage.
const MAX_JOB_SIZE: JsonSize = JsonSize::kibibytes(8, 384);

/// Returns the settings of the metric at `path`, if it is a check.
pub(super) fn check_provider(path: &str, metric: &crds::Metric, problems: &mut Problems) -> Option<CheckSpec> {
    metric.job.as_ref().map(|job| CheckSpec::Job(check_job(&format!("{path}.job"), job, problems)))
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
        let mut stages = pipeline.stages.iter().filter(|stage| pipeline.analysis_of(&stage.name) == Some(analysis));
        let has_pause = stages.any(|stage| stage.longest_pause() > 0);
        for (name, check) in analysis.checks() {
            let field = format!("{path}.metrics[{name}]");
            let message = "would never run; add a pause or a soak to a stage that uses this analysis";
            problems.require(has_pause || !check.runs_once(), &field, &check.describe(), message);
            let Some(namespace) = check.namespace() else { continue };
            let is_on_hub =
                matches!(&payload.content, crds::Content::Fields(fields) if fields.location == crds::Location::Hub);
            let message = "cannot run in a cluster when workload.location is Hub";
            problems.require(!is_on_hub, &field, &check.describe(), message);
            let is_allowed = is_on_hub || namespace.contains("{{") || has_namespace(payload, namespace);
            let message = format!("must use a namespace of the payload, which has no object in namespace {namespace}");
            problems.require(is_allowed, &field, &check.describe(), &message);
        }
    }
}
