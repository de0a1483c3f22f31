//! The state of a member that its next update is compared with, and the periods that measure only that state (rule 82).

use crds::Revision;

use crate::analysis::series::timing::{DRAIN, HEALTHY_SECONDS, SHORTEST_SECONDS, TWO_SCRAPES};
use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::gate::Baseline;
use crate::gate::baseline::{BASELINE_SECONDS, BaselinePeriod};
use crate::model::{ClusterContent, RolloutState};

/// The lengths that a baseline can have, in seconds. With few of them, members can share batched queries.
const PERIODS: [i64; 6] = [BASELINE_SECONDS, 480, 240, 120, 60, SHORTEST_SECONDS];
/// The same for the period that shows a workload's usual duration.
const USUAL_PERIODS: [i64; 3] = [3600, 1800, 1200];
/// The age at which a baseline no longer says anything about a workload.
const MAX_AGE: TimeDelta = TimeDelta::from_days(1);

/// The state of a member that its next update is compared with.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TrustedState {
    /// The revision, or `None` for what the member ran before the rollout.
    revision: Option<Revision>,
    /// The longest period until now in which the member ran only that state. `None` if it is too short.
    pub seconds: Option<i64>,
    /// The longest such period that begins after the earlier pods have drained. Only its errors can postpone the member.
    pub drained_seconds: Option<i64>,
    /// The longest such period that is much longer than a baseline.
    pub usual_seconds: Option<i64>,
    /// Whether the member has failed in its run, and has since run that state for [`HEALTHY_SECONDS`].
    pub is_due_for_retry: bool,
    /// Whether the member has failed in its run.
    pub has_failed: bool,
    /// Whether the state is measured as that of an unchanged cluster (rule 92), and not for an update.
    pub is_unchanged: bool,
}

impl TrustedState {
    /// Returns the state of a member that the rollout has never changed.
    fn untouched() -> Self {
        Self::settled_for(i64::MAX)
    }

    /// Returns the state of a cluster that is measured without the revision.
    pub fn unchanged() -> Self {
        Self { is_unchanged: true, ..Self::untouched() }
    }

    fn settled_for(seconds: i64) -> Self {
        Self {
            revision: None,
            seconds: PERIODS.into_iter().find(|one| *one <= seconds),
            drained_seconds: PERIODS.into_iter().find(|one| *one <= seconds - DRAIN.as_secs()),
            usual_seconds: USUAL_PERIODS.into_iter().find(|one| *one <= seconds),
            is_due_for_retry: false,
            has_failed: false,
            is_unchanged: false,
        }
    }

    /// Returns the state that a rollback of the member's next update would restore.
    pub fn of(member: &MemberName, state: &RolloutState, now: Timestamp) -> Self {
        let Some(record) = state.members.get(member) else { return Self::untouched() };
        // If v3 supersedes v2 on a cluster, a rollback restores v1. What the cluster serves now says nothing about v1.
        let is_rejected =
            record.content.revision().is_some_and(|revision| state.revision_phase(revision).is_rejected());
        if !record.is_at_previous() || is_rejected {
            let revision = record.previous().and_then(|previous| previous.revision.clone());
            return Self { revision, ..Self::settled_for(0) };
        }
        let settled_seconds = match record.content {
            ClusterContent::At { since, .. } | ClusterContent::Restored { since } => (now - since).as_secs(),
            ClusterContent::Changing { .. } => 0,
            ClusterContent::Untouched => i64::MAX,
        };
        Self {
            revision: record.content.revision().cloned(),
            is_due_for_retry: record.attempt.has_failed_once() && settled_seconds >= HEALTHY_SECONDS,
            has_failed: record.attempt.has_failed_once(),
            ..Self::settled_for(settled_seconds)
        }
    }

    /// Returns the length of the period that shows how the member is doing now, unless it has only just changed.
    pub fn current_seconds(&self) -> Option<i64> {
        if self.is_due_for_retry {
            Some(HEALTHY_SECONDS)
        } else {
            self.drained_seconds.map(|one| one.min(TWO_SCRAPES.as_secs()))
        }
    }

    /// Returns what remains valid of an earlier baseline.
    pub fn carry_over(&self, stored: &Baseline, now: Timestamp) -> Baseline {
        let is_valid = |period: &BaselinePeriod| stored.revision == self.revision && now < period.at + MAX_AGE;
        Baseline { discovery: stored.discovery, period: stored.period.filter(is_valid), ..self.empty_baseline() }
    }

    pub fn empty_baseline(&self) -> Baseline {
        Baseline { revision: self.revision.clone(), ..Baseline::default() }
    }
}

/// Returns whether the longest baseline of a member would measure only the state that its next update is compared with.
pub(crate) fn is_settled(member: &MemberName, state: &RolloutState, now: Timestamp) -> bool {
    TrustedState::of(member, state, now).drained_seconds == Some(BASELINE_SECONDS)
}
