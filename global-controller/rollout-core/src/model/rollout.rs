//! The parsed and validated rollout that decisions use.

use std::sync::Arc;

use crds::{ClusterSelector, OnDrift, OnNewRevision, Revision};
use serde::{Deserialize, Serialize};

use crate::model::hooks::HookSummary;
use crate::{FailureRules, Millis, Pipeline, TemplateReferences, strategy_key};

/// A validated rollout spec. Created only by [`crate::validate`], or deserialized from a record of one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rollout {
    /// The rollout's `metadata.name`.
    pub name: String,
    /// The rollout's `metadata.uid`.
    pub uid: String,
    /// The rollout's `metadata.generation`.
    pub generation: i64,
    /// The rollout's `metadata.creationTimestamp`, or 0 if it has none.
    pub created_at: Millis,
    /// The payload to deliver. Without one, the rollout waits with reason `NoPayload`.
    pub payload: Option<Payload>,
    /// The hooks among the manifests.
    #[serde(default, skip_serializing_if = "HookSummary::is_empty")]
    pub hooks: HookSummary,
    /// The members selected by name, in canary order and without duplicates.
    pub targets: Vec<String>,
    /// Selects additional members by label.
    pub selector: Option<ClusterSelector>,
    /// The stages and their analysis, with the current templates. A run that has started follows `pipeline_for`.
    pub pipeline: Arc<Pipeline>,
    /// The same with the templates that the latest run has pinned, if they are not the current ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned_pipeline: Option<Arc<Pipeline>>,
    /// The templates that [`crate::resolve_references`] has yet to resolve, if any.
    #[serde(skip)]
    pub references: Option<Arc<TemplateReferences>>,
    /// What happens when the payload changes during a run.
    pub on_new_revision: OnNewRevision,
    /// The revision of the spec while it is queued. `payload` and `pipeline` are then those of the current run (see
    /// [`crate::RolloutState::effective_inputs`]).
    #[serde(skip)]
    pub queued: Option<Revision>,
    /// The names of the rollouts that must succeed first. At most 16.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub depends_on: Vec<String>,
    /// The seconds for which the analysis continues after a success.
    pub window_seconds: u32,
    /// What counts as a failure, how many failures are tolerated, and how they are handled.
    pub failures: FailureRules,
    /// Whether a user has paused the rollout.
    pub paused: bool,
    /// How agents handle drift after a successful run.
    #[serde(default, skip_serializing_if = "OnDrift::is_repair")]
    pub on_drift: OnDrift,
    /// How agents handle manifest fields that another field manager owns.
    #[serde(default, skip_serializing_if = "OnConflict::is_reject")]
    pub on_conflict: OnConflict,
    /// The number of runs retained in addition to the latest, from 1 to 100.
    #[serde(default = "default_past_runs")]
    pub past_runs: usize,
}

/// Returns the default for `past_runs`.
fn default_past_runs() -> usize {
    DEFAULT_PAST_RUNS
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
    /// Returns the spec's pipeline for a run that has followed `followed` so far, with the templates that the run has
    /// pinned. If they cannot be resolved, the run keeps measuring what it did (rule 70). A run never takes
    /// another strategy than the one that it has pinned (rule 72).
    pub(crate) fn pipeline_for(&self, followed: &Arc<Pipeline>) -> Arc<Pipeline> {
        let is_current = self.pipeline.resolution.respects(&followed.resolution.pinned);
        let pipeline = self.pinned_pipeline.as_ref().filter(|_| !is_current).unwrap_or(&self.pipeline);
        let is_other_version = pipeline.resolution.strategy.as_ref().is_some_and(|strategy| {
            let pinned = followed.resolution.pinned.get(&strategy_key(&strategy.name));
            pinned.is_some_and(|pinned| pinned.hash != strategy.hash)
        });
        if is_other_version || self.has_other_strategy(followed) {
            return Arc::clone(followed);
        }
        match pipeline.resolution.problem {
            Some(_) => Arc::new(pipeline.with_analysis_of(followed)),
            None => Arc::clone(pipeline),
        }
    }

    /// Returns whether the current templates are usable, and differ from those that `followed` has pinned.
    pub(crate) fn has_newer_templates(&self, followed: &Pipeline) -> bool {
        let current = &self.pipeline.resolution;
        current.problem.is_none()
            && !current.respects(&followed.resolution.pinned)
            && !self.has_other_strategy(followed)
    }

    /// Returns whether `strategyRef` was set, changed or removed since `followed`. An adopted run may have no pipeline yet.
    pub(crate) fn has_other_strategy(&self, followed: &Pipeline) -> bool {
        !followed.stages.is_empty() && self.pipeline.strategy_name() != followed.strategy_name()
    }

    /// Returns the hash of the fields that select members.
    pub(crate) fn selection_hash(&self) -> String {
        crds::short_sha256(&serde_json::json!([self.targets, self.selector]).to_string())
    }

    /// Returns the revision of the spec, whether or not it is queued.
    pub(crate) fn newest_revision(&self) -> Option<&Revision> {
        self.queued.as_ref().or(self.payload.as_ref().map(|payload| &payload.revision))
    }

    /// Returns why no metric is ever checked, if the spec asks for that.
    pub(crate) fn describe_health_only(&self) -> Option<&'static str> {
        let pipeline = &self.pipeline;
        if pipeline.resolution.problem.is_some() {
            return None;
        }
        let mut pausing = pipeline.stages.iter().filter(|stage| stage.longest_pause() > 0).peekable();
        if pausing.peek().is_none() {
            return Some("Only health is checked during a run, because the rollout has no analysis, pause or soak");
        }
        pausing
            .all(|stage| pipeline.analysis_of(&stage.name).is_some_and(|analysis| analysis.timer_only))
            .then_some("Only health is checked during pauses, because analysis.timerOnly is set")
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

/// The default number of runs retained in addition to the latest.
pub(crate) const DEFAULT_PAST_RUNS: usize = 20;
