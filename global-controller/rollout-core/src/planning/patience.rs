//! Determines how long a rollback may make no progress before something else goes ahead (rule 31).
//!
//! Nothing shows for certain that a rollback cannot finish, as when the old image is gone or the old pods crash. So whatever
//! waits for it waits only while it makes progress. The rollback itself continues.

use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::model::{Inputs, MemberPhase, MemberRecord, RolloutState};

/// How long a later revision waits for a rollback without progress. That revision may be the only way out of an outage.
pub(crate) const FIX_PATIENCE: TimeDelta = TimeDelta::from_secs(30);
/// How long the deletion of a rollout or a member waits for a rollback without progress. It covers pods that start slowly.
pub(crate) const DELETION_PATIENCE: TimeDelta = TimeDelta::from_secs(120);

/// Returns when the rollback of a reachable member is overdue. `patience` shortens the progress deadline.
///
/// An unreachable member gets its full deadline when it reconnects.
pub(crate) fn rollback_deadline(
    name: &MemberName,
    record: &MemberRecord,
    patience: Option<TimeDelta>,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<Timestamp> {
    let MemberPhase::RollingBack { since } = record.phase else { return None };
    let limit = state.run()?.rules.progress_deadline();
    let limit = patience.map_or(limit, |patience| patience.min(limit));
    // A new leader grants the full deadline again, because the member may have had no leader to report to.
    inputs.is_reachable(name).then_some(since.max(inputs.leading_since) + limit)
}

/// Returns whether the spec has a revision that may replace a rejected one without any action by a user.
pub(crate) fn has_fix(state: &RolloutState, inputs: &Inputs) -> bool {
    let Some(revision) = inputs.desired.rollout().and_then(|rollout| rollout.revision()) else { return false };
    let needs_user = state.needs_retry(revision) || state.header.revisions.held_by(revision).is_some();
    !needs_user && state.accepted_revision() != Some(revision)
}

/// Returns whether a rollback delays a later revision. After a revert to an earlier run of a pipeline, it does not.
pub(crate) fn is_fix_waiting(state: &RolloutState, inputs: &Inputs) -> bool {
    let Some(revision) = inputs.desired.rollout().and_then(|rollout| rollout.revision()) else { return false };
    let is_earlier = |id| state.runs.iter().any(|rejected| rejected.is_rolled_back() && rejected.id > id);
    has_fix(state, inputs) && !state.live_runs().any(|run| run.revision == *revision && is_earlier(run.id))
}
