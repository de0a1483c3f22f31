//! The durable facts about one member of a rollout.
//!
//! A new run touches none of these records: each carries the number of the run that it speaks of, and one that speaks
//! of another run counts as [`MemberStage::Planned`].

use std::collections::BTreeSet;

use crds::{OnDeadline, OnDrift, Previous, Revision, RolloutAssignmentSpec};
use serde::{Deserialize, Serialize};

use crate::{Millis, OnConflict, Run};

/// The durable facts about one member of a rollout.
// Each is a fact of its own, as it was last seen.
#[allow(clippy::struct_excessive_bools)]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberRecord {
    /// Number of the run that `stage` speaks of.
    pub run: i64,
    /// The stage of the member in that run.
    pub stage: MemberStage,
    /// The state of the member when it was first touched since this rollout last succeeded or was rolled back.
    /// Superseding never overwrites it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<Previous>,
    /// Tells if anything was applied since `previous` was observed.
    pub touched: TouchState,
    /// Containers whose images were to be set since `previous` was observed: those that a return sets back.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub containers: BTreeSet<String>,
    /// The silence of the member while it was in flux.
    #[serde(default)]
    pub silence: Silence,
    /// The time since which the member is healthy, while that does not count yet (`minReadySeconds`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_since: Option<Millis>,
    /// Number of the run in which the member last failed; 0 if in none. It gets the revision of that run no more, also
    /// when it leaves and comes back.
    #[serde(default)]
    pub failed_in: i64,
    /// The settings of the member's assignment beside the payload.
    #[serde(default)]
    pub standing: Standing,
    /// The time at which the member was first told to apply in the run that it was told in last; 0: never. What was the
    /// matter with it before is not the revision's doing.
    #[serde(default)]
    pub told_at: Millis,
    /// The time at which the member was last tried again because a person asked for that; 0: never.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub tried_at: Millis,
    /// True if the member's workload was last seen healthy with no pods wanted: that is healthy, and no evidence (rule
    /// 19).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub idle: bool,
    /// The revision at which the member was last healthy and from which it has not returned, whatever it runs by now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arrived_at: Option<Revision>,
    /// The revision at which the member was healthy before `arrived_at`, which counts again once it has returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arrived_before: Option<Revision>,
    /// True if the agent said last that somebody else has changed what it had set, and leaves that as it is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drifted: bool,
    /// True if the member's workload was last seen healthy with pods of an older template, which a partition keeps
    /// (rule 18).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
    /// True if the owner of the member's workload was last seen to have to delete old pods: until then no time counts
    /// against the member, and then all of it does again (rule 18).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_owner: bool,
}

/// The settings of a member's assignment beside the payload. They follow the specification while the assignment is out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Standing {
    /// Seconds until which the member must be healthy, or the agent returns by itself; none: it never does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returns_after: Option<i64>,
    /// The agent's policy when somebody else changes what it has set.
    #[serde(default, skip_serializing_if = "OnDrift::is_repair")]
    pub on_drift: OnDrift,
    /// The agent's policy about fields of whole objects that belong to somebody else.
    #[serde(default, skip_serializing_if = "OnConflict::is_refuse")]
    pub on_conflict: OnConflict,
}

/// The silence of a member in flux: its report may be old then.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "name")]
pub enum Silence {
    /// The member was heard all the time.
    #[default]
    None,
    /// The member is silent, or a new leader has not heard it yet.
    Lasting,
    /// The member is heard again.
    Ended {
        /// The time since which the member is heard again.
        at: Millis,
    },
}

/// Tells if this rollout has changed a member since the rollout last succeeded or was rolled back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TouchState {
    /// The rollout has certainly not changed the member: a newer observation replaces `previous`.
    #[default]
    No,
    /// The first `Apply` is out, and the agent may still answer that it applied nothing.
    Perhaps,
    /// The rollout has changed the member, or an unanswered `Apply` was superseded.
    Yes,
}

/// The stage of a member in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "name")]
pub enum MemberStage {
    /// The member was not told anything in this run.
    #[default]
    Planned,
    /// The member was told to report what it runs.
    Observing,
    /// The member was told to run the revision, and is not healthy yet.
    Applying {
        /// The time at which the member was told.
        since: Millis,
    },
    /// The member is healthy at the revision.
    Healthy {
        /// The time at which the member's report was seen.
        since: Millis,
    },
    /// The member is no longer healthy after having been so at the revision.
    Unhealthy {
        /// The time at which the member's report was seen.
        since: Millis,
    },
    /// The member was told to go back to its previous state.
    Returning {
        /// The time at which the member was told, or was heard again.
        since: Millis,
    },
    /// The member was told to go back, and its agent is silent. The assignment is in the store and finds it when it is
    /// heard again.
    Owed,
    /// The member is back in its previous state, and at least as healthy.
    Returned {
        /// The time at which the member's report was seen.
        since: Millis,
    },
    /// The member was told to forget the assignment.
    Withdrawing,
    /// The member was observed to lack the workload, and is left out of the plan until it has it (`ifMissing: Skip`).
    Skipped,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // As serde hands it over.
fn is_zero(time: &Millis) -> bool {
    *time == 0
}

impl MemberRecord {
    /// The record of a member that was never told anything.
    pub fn new(run: i64) -> Self {
        Self { run, ..Self::default() }
    }

    /// True if the member was told to apply in some run, and no report has said that it was ever healthy there.
    pub(crate) fn is_unproven(&self) -> bool {
        self.touched != TouchState::No && matches!(self.stage, MemberStage::Applying { .. })
    }

    /// Makes the record speak of a run. What an older run recorded as previous state stays, unless a run has succeeded
    /// or was rolled back since (`settled` is the last of these): then what the member runs now is where a failure
    /// would return to. One that has not gone back yet still has to go where it was to, and so has one that was never
    /// healthy since it was told.
    pub(crate) fn enter_run(&mut self, number: i64, settled: i64) {
        if self.run == number {
            return;
        }
        if self.run <= settled && !self.stage.owes_return() && !self.is_unproven() {
            self.previous = None;
            self.touched = TouchState::No;
            self.containers.clear();
        } else if self.touched == TouchState::Perhaps {
            self.touched = TouchState::Yes;
        }
        self.run = number;
        self.stage = MemberStage::Planned;
        self.ready_since = None;
        self.idle = false;
        self.partial = false;
        self.awaits_owner = false;
    }
}

impl MemberStage {
    /// True if the member was told to run the revision, whether healthy or not.
    pub fn is_assigned(self) -> bool {
        matches!(self, Self::Applying { .. } | Self::Healthy { .. } | Self::Unhealthy { .. })
    }

    /// True if the member was told to run the revision and is not, or no longer, healthy.
    pub fn is_in_flux(self) -> bool {
        matches!(self, Self::Applying { .. } | Self::Unhealthy { .. })
    }

    /// The stage with the time of a member in flux counting from `since`.
    pub(crate) fn counted_from(self, since: Millis) -> Self {
        match self {
            Self::Applying { .. } => Self::Applying { since },
            Self::Unhealthy { .. } => Self::Unhealthy { since },
            other => other,
        }
    }

    /// True if the member was told to return, and is not back yet.
    pub fn owes_return(self) -> bool {
        matches!(self, Self::Returning { .. } | Self::Owed)
    }

    /// True if the member was told to return, back or not.
    pub fn is_given_back(self) -> bool {
        self.owes_return() || matches!(self, Self::Returned { .. })
    }
}

impl Standing {
    /// The settings of an assignment to apply until the member has arrived.
    pub(crate) fn on_the_way(run: &Run) -> Self {
        let returns_after = run.strategy.failure_rules.returns_after();
        Self { returns_after, on_drift: OnDrift::Repair, on_conflict: run.strategy.on_conflict }
    }

    /// The settings of an assignment to report what is there, and what the API server would say to the revision.
    pub(crate) fn to_observe(run: &Run) -> Self {
        Self { on_conflict: run.strategy.on_conflict, ..Self::default() }
    }

    /// Writes these settings to an assignment.
    pub(crate) fn write_to(self, spec: &mut RolloutAssignmentSpec) {
        let Self { returns_after, on_drift, on_conflict } = self;
        if let Some(manifests) = &mut spec.manifests {
            manifests.force_conflicts = on_conflict == OnConflict::Force;
        }
        spec.on_drift = on_drift;
        match returns_after {
            Some(seconds) => (spec.on_deadline, spec.deadline_seconds) = (OnDeadline::Return, seconds),
            None => spec.on_deadline = OnDeadline::Hold,
        }
    }
}
