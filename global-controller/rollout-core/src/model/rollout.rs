//! The parsed and validated rollout that decisions use.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::{ClusterSelector, OnDrift, OnNewRevision, Revision};
use serde::{Deserialize, Serialize};

use super::hooks::HookSummary;
use crate::common::{MemberName, RolloutName, Timestamp};
use crate::model::{FailureRules, Pipeline, TemplateProblem, TemplateReferences};

/// A validated rollout spec. Created only by [`crate::validate`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rollout {
    /// The rollout's `metadata.name`.
    pub name: RolloutName,
    /// The rollout's `metadata.uid`.
    pub uid: String,
    /// The rollout's `metadata.generation`.
    pub generation: i64,
    /// The rollout's `metadata.creationTimestamp`, or the epoch if it has none.
    pub created_at: Timestamp,
    /// The payload to deliver. Without one, the rollout waits with reason `NoPayload`.
    pub payload: Option<Payload>,
    /// The hooks among the manifests.
    pub hooks: HookSummary,
    /// The members selected by name, in canary order and without duplicates.
    pub targets: Vec<MemberName>,
    /// Each selects additional members by label.
    pub selectors: Vec<ClusterSelector>,
    /// The stages and their analysis, with the current templates. A run keeps the pipeline that it started with.
    pub pipeline: Arc<Pipeline>,
    /// The templates that [`crate::resolve_references`] has yet to resolve, if any.
    pub references: Option<Arc<TemplateReferences>>,
    /// What happens when the payload changes during a run.
    pub on_new_revision: OnNewRevision,
    /// The names of the rollouts that must succeed first. At most 16.
    pub depends_on: Vec<RolloutName>,
    /// The seconds for which the analysis continues after a success.
    pub window_seconds: u32,
    /// What counts as a failure, how many failures are tolerated, and how they are handled.
    pub failures: FailureRules,
    /// Whether a user has paused the rollout.
    pub paused: bool,
    /// How agents handle drift after a successful run.
    pub on_drift: OnDrift,
    /// How agents handle manifest fields that another field manager owns.
    pub on_conflict: OnConflict,
    /// The number of runs retained in addition to the latest, from 1 to 100.
    pub past_runs: usize,
}

/// How agents handle manifest fields that another field manager owns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnConflict {
    /// The agent applies nothing and reports which field manager owns the fields.
    #[default]
    Reject,
    /// The agent takes ownership of the fields.
    Force,
}

impl OnConflict {
    #[allow(clippy::trivially_copy_pass_by_ref)] // Serde passes the value by reference.
    pub(crate) fn is_reject(&self) -> bool {
        *self == Self::Reject
    }
}

impl Rollout {
    /// Returns whether the spec is that of `followed`, and its templates or its strategy have a usable newer version.
    pub(crate) fn has_newer_templates(&self, followed: &Pipeline) -> bool {
        let current = &self.pipeline.resolution;
        self.pipeline.hash == followed.hash
            && current.problem.is_none()
            && !current.versions.keys().all(|name| current.has_same_version(name, &followed.resolution))
    }

    /// Returns whether the referenced strategy is missing or invalid, so that the stages and the limits are unknown.
    pub(crate) fn lacks_strategy(&self) -> bool {
        matches!(self.pipeline.resolution.problem, Some(TemplateProblem::Strategy(_)))
    }

    /// Returns the hash of the fields that select members.
    pub(crate) fn selection_hash(&self) -> String {
        crds::short_sha256(&serde_json::json!([self.targets, self.selectors]).to_string())
    }

    /// Returns whether any selector matches a member.
    pub(crate) fn matches(&self, member: &MemberName, labels: &BTreeMap<String, String>) -> bool {
        self.selectors.iter().any(|selector| selector.selects(member, labels))
    }

    /// Returns the revision of the spec.
    pub(crate) fn revision(&self) -> Option<&Revision> {
        self.payload.as_ref().map(|payload| &payload.revision)
    }

    /// Returns why no metric is ever checked, if the spec asks for that.
    pub(crate) fn describe_health_only(&self) -> Option<&'static str> {
        let pipeline = &self.pipeline;
        if pipeline.resolution.problem.is_some() {
            return None;
        }
        let is_timer = |index| pipeline.analysis_of(index).is_some_and(|analysis| analysis.timer_only);
        let mut written =
            (0..pipeline.stages.len()).filter(|index| pipeline.stage_at(*index).name != crds::IMPLICIT_STAGE);
        written.all(is_timer).then_some("Only health is checked, because the analysis turns all metrics off")
    }
}

/// An immutable payload and its revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Payload {
    /// The hash of the payload.
    pub revision: Revision,
    /// The workload images or manifests, and their per-member overrides.
    pub content: crds::Payload,
}

impl Payload {
    /// Creates a payload and computes its revision.
    pub fn new(content: crds::Payload) -> Self {
        Self { revision: Revision::of(&content), content }
    }
}
