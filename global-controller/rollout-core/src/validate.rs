//! Parses a `ClusterScopeRollout` into a [`Rollout`] and reports all problems at once.
//!
//! The API server enforces the same rules through the schema. They are repeated here for objects that were stored
//! before a schema change.

mod analysis;
mod arguments;
mod checks;
mod manifests;
mod objects;
mod overrides;
mod pipeline;
pub(crate) mod strategy;
pub(crate) mod templates;
mod variables;
mod variants;
mod workload;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use crds::{
    ClusterScopeRollout, ClusterScopeRolloutSpec, ClusterSelector, Content, IntOrPercent, ManifestBundle, OnDrift,
    RevisionInfo, SelectorOperator, SelectorRequirement, is_dns_label, truncate_middle, version_of_workload,
};

use crate::common::{MemberName, RolloutName, Timestamp};
use crate::model::content::is_valid_image;
use crate::model::{
    FailureRules, FieldLimit, JsonSize, MAX_PAST_RUNS, OnConflict, Payload, Problem, ProblemScope, Rollout,
};

/// The maximum number of named targets. Larger fleets select by label.
const MAX_TARGETS: usize = 512;
/// The maximum number of dependencies.
const MAX_DEPENDENCIES: usize = 16;
/// The maximum number of container images in one payload.
const MAX_IMAGES: usize = 32;
/// The maximum number of `matchLabels`, and of `matchExpressions`, in a selector.
const MAX_REQUIREMENTS: usize = 32;
/// The maximum number of problems. They are kept in memory, and a status shows only four.
const MAX_PROBLEMS: usize = 64;
/// The maximum length of a problem's field, value and message, in characters. Each can quote the spec.
const MAX_PROBLEM_CHARS: usize = 512;

/// Validates a `ClusterScopeRollout`. On failure, returns up to 64 problems rather than only the first.
///
/// The payload of an artifact has no objects yet, so decisions need the result of [`validate_with_artifact`].
pub fn validate(object: &ClusterScopeRollout) -> Result<Rollout, Vec<Problem>> {
    validate_with_artifact(object, None)
}

/// Like [`validate`], and also validates `bundle` as the content of `spec.artifact`.
pub fn validate_with_artifact(
    object: &ClusterScopeRollout,
    bundle: Option<&ManifestBundle>,
) -> Result<Rollout, Vec<Problem>> {
    let mut problems = Problems::default();
    let spec = &object.spec;
    let name = object.metadata.name.clone().unwrap_or_default();
    problems.check_dns_label("metadata.name", &name);
    let uid = object.metadata.uid.clone().unwrap_or_default();
    problems.require(!uid.is_empty(), "metadata.uid", "", "must be set by the API server");
    let (targets, selectors) = check_selection(spec, &mut problems);
    let strategy::ParsedStrategy { pipeline, references, failures, on_new_revision } =
        strategy::check_spec(spec, &mut problems);
    check_concurrency("spec.rollback.maxConcurrency", spec.rollback.max_concurrency, &mut problems);
    let history_limit = i64::from(spec.revision_history_limit);
    let max = i64::try_from(MAX_PAST_RUNS).unwrap_or(i64::MAX);
    problems.check_range("spec.revisionHistoryLimit", history_limit, 1, max);
    variables::check_substitute(spec, &mut problems);
    if let Some(workload) = &spec.workload {
        workload::check_workload(workload, &mut problems);
    }

    let has_workload_and_manifests = spec.workload.is_some() && !spec.manifests.is_empty();
    problems.require(!has_workload_and_manifests, "spec.manifests", "and spec.workload", "are mutually exclusive");
    let is_exclusive = spec.artifact.is_none() || (spec.workload.is_none() && spec.manifests.is_empty());
    problems.require(is_exclusive, "spec.artifact", "and spec.workload or spec.manifests", "are mutually exclusive");
    let overrides = overrides::check_overrides(spec, &mut problems);
    variants::check_variants(spec, &mut problems);
    let summary = objects::check_objects(spec, bundle, overrides, &mut problems);
    let mut payload = crds::Payload::from_spec(spec);
    if let Some(payload) = &mut payload {
        payload.info = read_revision_info(object, payload, summary.version);
        if let Content::Manifests(manifests) = &mut payload.content {
            manifests.objects = summary.objects.into();
            manifests.omitted = summary.omitted;
            manifests.images = summary.images.into();
            manifests.image_tags = summary.image_tags;
            manifests.target_namespaces = summary.target_namespaces;
            manifests.has_hooks = summary.hooks.runs_any();
            if !summary.has_undeclared_workloads {
                manifests.declared_workloads = summary.declared_workloads;
            }
        }
    }
    if spec.strategy_ref.is_none()
        && (spec.artifact.is_none() || bundle.is_some())
        && let Some(payload) = payload.as_ref()
    {
        checks::check_placement(&pipeline, payload, &mut problems);
    }
    let window_seconds = problems.check_seconds("spec.rollback.window", spec.rollback.window.unwrap_or_default().0);
    let depends_on: Vec<String> = spec.depends_on.iter().map(|dependency| dependency.name.clone()).collect();
    problems.check_count("spec.dependsOn", depends_on.len(), 0..=MAX_DEPENDENCIES, "must list at most 16 rollouts");
    problems.into_result(Rollout {
        name: name.into(),
        uid,
        generation: object.metadata.generation.unwrap_or_default(),
        created_at: object.metadata.creation_timestamp.as_ref().map_or(Timestamp::EPOCH, Timestamp::from_time),
        payload: payload.map(Payload::new),
        hooks: summary.hooks,
        targets: targets.into_iter().map(MemberName::from).collect(),
        selectors,
        pipeline: pipeline.into(),
        references: (!references.analyses.is_empty() || references.strategy.is_some()).then(|| references.into()),
        on_new_revision,
        depends_on: depends_on.into_iter().map(RolloutName::from).collect(),
        window_seconds,
        failures: FailureRules {
            mode: spec.rollback.mode,
            retry: spec.rollback.retry.unwrap_or_default(),
            rollback_concurrency: spec.rollback.max_concurrency,
            ..failures
        },
        paused: spec.paused,
        on_drift: if spec.enforce { OnDrift::Repair } else { OnDrift::Report },
        on_conflict: if spec.force_conflicts { OnConflict::Force } else { OnConflict::Reject },
        past_runs: usize::try_from(spec.revision_history_limit).unwrap_or_default(),
    })
}

/// Returns the named members and the selectors. Without its own, a rollout has those of its inline stages (rule 54).
fn check_selection(spec: &ClusterScopeRolloutSpec, problems: &mut Problems) -> (Vec<String>, Vec<ClusterSelector>) {
    let stages = spec.rollout_strategy.as_ref().map_or(&[][..], |strategy| &strategy.stages);
    if stages.is_empty() || !spec.target_clusters.is_empty() || spec.cluster_selector.is_some() {
        check_targets("spec", &spec.target_clusters, spec.cluster_selector.as_ref(), problems);
        return (spec.target_clusters.clone(), spec.cluster_selector.iter().cloned().collect());
    }
    let mut targets = Vec::new();
    let mut selectors = Vec::new();
    let mut seen = BTreeSet::new();
    for stage in stages {
        selectors.extend(stage.cluster_selector.clone());
        // A run waits for a named member that does not exist, but not for an optional stage.
        if stage.optional && !stage.target_clusters.is_empty() {
            let key = crds::MEMBER_LABEL.to_owned();
            let named =
                SelectorRequirement { key, operator: SelectorOperator::In, values: stage.target_clusters.clone() };
            selectors.push(ClusterSelector { match_expressions: vec![named], ..ClusterSelector::default() });
        } else {
            targets.extend(stage.target_clusters.iter().filter(|name| seen.insert(*name)).cloned());
        }
    }
    (targets, selectors)
}

/// Returns the version, commit and source of a payload as a first revision. `of_objects` is the version that its manifests suggest.
fn read_revision_info(
    object: &ClusterScopeRollout,
    payload: &crds::Payload,
    of_objects: Option<String>,
) -> RevisionInfo {
    let mut info = object.metadata.annotations.as_ref().map(RevisionInfo::from_annotations).unwrap_or_default();
    // An annotation is easily left behind by a command that only sets the image.
    if payload.workload().is_some() || info.version.is_empty() {
        let of_images = object.spec.workload.as_ref().and_then(|one| version_of_workload(&one.name, one.images.iter()));
        info.version = of_images.or(of_objects).unwrap_or_default();
        info.declared_version.clear();
    }
    info
}

fn check_targets(parent: &str, targets: &[String], selector: Option<&ClusterSelector>, problems: &mut Problems) {
    let field = &format!("{parent}.targetClusters");
    problems.require(
        !targets.is_empty() || selector.is_some(),
        field,
        "",
        "must list at least one cluster unless clusterSelector is set",
    );
    problems.check_count(
        field,
        targets.len(),
        0..=MAX_TARGETS,
        "must list at most 512 clusters; use clusterSelector for larger fleets",
    );
    let mut seen = BTreeSet::new();
    for (index, target) in targets.iter().enumerate() {
        let field = format!("{field}[{index}]");
        problems.check_dns_label(&field, target);
        problems.require(seen.insert(target), &field, target, "must not be listed more than once");
    }
    if let Some(selector) = selector {
        check_selector(&format!("{parent}.clusterSelector"), selector, problems);
    }
}

fn check_selector(field: &str, selector: &ClusterSelector, problems: &mut Problems) {
    let ClusterSelector { match_labels, match_expressions } = selector;
    problems.require(
        !match_labels.is_empty() || !match_expressions.is_empty(),
        field,
        "{}",
        "must not be empty; to select all clusters, use matchExpressions: [{key: rollout.example.com/member, operator: Exists}]",
    );
    let max = match_labels.len().max(match_expressions.len());
    problems.check_count(field, max, 0..=MAX_REQUIREMENTS, "must have at most 32 requirements");
    for (index, requirement) in match_expressions.iter().enumerate() {
        let takes_values = matches!(requirement.operator, SelectorOperator::In | SelectorOperator::NotIn);
        problems.require(
            takes_values != requirement.values.is_empty(),
            &format!("{field}.matchExpressions[{index}].values"),
            &requirement.values.join(","),
            "must be set for operators In and NotIn, and empty for Exists and DoesNotExist",
        );
    }
}

fn check_concurrency(field: &str, limit: IntOrPercent, problems: &mut Problems) {
    let is_valid = match limit {
        IntOrPercent::Count(count) => (1..=100_000).contains(&count),
        IntOrPercent::Percent(percent) => (1..=100).contains(&percent),
    };
    problems.require(is_valid, field, &limit.to_string(), "must be 1 to 100000, or \"1%\" to \"100%\"");
}

fn check_budget(field: &str, limit: IntOrPercent, problems: &mut Problems) {
    let is_valid = match limit {
        IntOrPercent::Count(count) => count <= 100_000,
        IntOrPercent::Percent(percent) => percent <= 100,
    };
    problems.require(is_valid, field, &limit.to_string(), "must be 0 to 100000, or \"0%\" to \"100%\"");
}

fn check_images(field: &str, images: &BTreeMap<String, String>, problems: &mut Problems) {
    problems.check_count(field, images.len(), 1..=MAX_IMAGES, "must name 1 to 32 containers");
    for (container, image) in images {
        problems.check_dns_label(&format!("{field} (key)"), container);
        problems.require(
            is_valid_image(image),
            &format!("{field}.{container}"),
            image,
            "must be an image of 1 to 512 characters without spaces",
        );
    }
}

#[derive(Default)]
struct Problems(Vec<Problem>);

impl Problems {
    fn require(&mut self, condition: bool, field: &str, value: &str, message: &str) {
        if !condition {
            self.add(field, value, message);
        }
    }

    fn add(&mut self, field: &str, value: &str, message: &str) {
        self.push(Problem {
            field: field.to_owned(),
            value: value.to_owned(),
            message: message.to_owned(),
            scope: ProblemScope::Field,
        });
    }

    fn push(&mut self, Problem { field, value, message, scope }: Problem) {
        if self.0.len() < MAX_PROBLEMS {
            let [field, value, message] = [field, value, message]
                .map(|text| truncate_middle(&crds::credentials::redact(&text), MAX_PROBLEM_CHARS));
            self.0.push(Problem { field, value, message, scope });
        }
    }

    /// Checks a size against its limit and returns whether it fits.
    fn check_size(&mut self, limit: FieldLimit<'_>, size: JsonSize) -> bool {
        limit.check(size).map(|problem| self.push(problem)).is_none()
    }

    /// Checks that the number of entries in a list or map is within `allowed`.
    fn check_count(&mut self, field: &str, count: usize, allowed: RangeInclusive<usize>, message: &str) {
        self.require(allowed.contains(&count), field, &count.to_string(), message);
    }

    fn check_dns_label(&mut self, field: &str, value: &str) {
        let is_valid = is_dns_label(value);
        self.require(is_valid, field, value, "must be a DNS label of 1 to 63 characters: a-z, 0-9 and -");
    }

    fn check_range(&mut self, field: &str, value: i64, min: i64, max: i64) {
        let message = format!("must be {min} to {max}");
        self.require((min..=max).contains(&value), field, &value.to_string(), &message);
    }

    fn check_seconds(&mut self, field: &str, value: i64) -> u32 {
        self.check_number(field, value, 0, crds::MAX_DURATION_SECONDS)
    }

    fn check_number(&mut self, field: &str, value: i64, min: i64, max: i64) -> u32 {
        self.check_range(field, value, min, max);
        // An out-of-range value was reported above, so the result is never used.
        u32::try_from(value).unwrap_or(0)
    }

    fn into_result<T>(self, value: T) -> Result<T, Vec<Problem>> {
        if self.0.is_empty() { Ok(value) } else { Err(self.0) }
    }
}
