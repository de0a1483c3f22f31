//! The parsed and validated rollout that decisions use.

use std::sync::Arc;

use crds::{
    ClusterSelector, FailureTolerance, IntOrPercent, OnDrift, OnNewRevision, Revision, RollbackMode, RollbackScope,
};
use serde::{Deserialize, Serialize};

use crate::model::hooks::HookSummary;
use crate::{Millis, Pipeline, TemplateReferences, strategy_key};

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

/// What counts as a failure, how many failures are tolerated, and how they are handled.
///
/// A run stores the last seen rules, so that a rollback can continue while the object is invalid or being deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailureRules {
    /// The seconds that a member has to become healthy after an assignment, or to finish a rollback. From 1 to 86400.
    pub progress_deadline_seconds: i64,
    /// The seconds after which a member that was healthy fails, unless it is only disrupted. From 1 to 86400.
    #[serde(default = "default_grace_period")]
    pub unhealthy_grace_period_seconds: i64,
    /// The seconds for which a member must be continuously healthy to count as healthy. Less than the deadline.
    #[serde(default)]
    pub min_ready_seconds: i64,
    /// With `Strict`, the number of updating members is limited to the remaining failure budget plus one.
    #[serde(default)]
    pub tolerance: FailureTolerance,
    /// The number of members that may be unreachable without putting the run on hold.
    #[serde(default = "zero_members")]
    pub max_unreachable: IntOrPercent,
    /// Whether failed members are rolled back automatically or manually.
    pub mode: RollbackMode,
    /// Which members roll back when the run fails.
    #[serde(default)]
    pub scope: RollbackScope,
    /// The maximum number of members rolling back at once.
    pub rollback_concurrency: IntOrPercent,
}

/// The rules for a spec that sets none of these fields.
impl Default for FailureRules {
    fn default() -> Self {
        Self {
            progress_deadline_seconds: 600,
            unhealthy_grace_period_seconds: default_grace_period(),
            min_ready_seconds: 0,

            tolerance: FailureTolerance::Soft,
            max_unreachable: zero_members(),
            mode: RollbackMode::Automatic,
            scope: RollbackScope::Fleet,
            rollback_concurrency: IntOrPercent::Percent(100),
        }
    }
}

fn default_grace_period() -> i64 {
    60
}

/// Returns a limit of zero members.
fn zero_members() -> IntOrPercent {
    IntOrPercent::Count(0)
}

impl FailureRules {
    /// Returns these limits of a strategy with the `spec.rollback` of `other`.
    pub(crate) fn with_rollback_of(self, other: Self) -> Self {
        Self { mode: other.mode, scope: other.scope, rollback_concurrency: other.rollback_concurrency, ..self }
    }

    /// Returns the progress deadline in milliseconds.
    pub(crate) fn deadline_millis(&self) -> i64 {
        self.progress_deadline_seconds * 1000
    }

    /// Returns the seconds after which an unhealthy member's agent rolls back on its own, mirroring the controller.
    /// `None` with manual rollback.
    pub(crate) fn rollback_after(&self) -> Option<i64> {
        (self.mode == RollbackMode::Automatic).then_some(self.progress_deadline_seconds)
    }

    /// Returns how long a member must be healthy to count as healthy, in milliseconds.
    pub(crate) fn min_ready_millis(&self) -> i64 {
        self.min_ready_seconds * 1000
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

    /// Returns whether the rollout can have a gate: its payload serves requests, or it defines an analysis.
    pub(crate) fn can_be_measured(&self) -> bool {
        self.pipeline.analyses().next().is_some()
            || self.payload.as_ref().is_none_or(|payload| payload.content.serves_requests())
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
