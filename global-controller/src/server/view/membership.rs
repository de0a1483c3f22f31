//! Which members the dashboard shows for a rollout.

use std::collections::BTreeSet;

use rollout_core::MemberName;

use crate::cache::Snapshot;

/// Returns the members that a rollout's latest run includes or that have an assignment.
pub(super) fn members_of(snapshot: &Snapshot) -> BTreeSet<&MemberName> {
    snapshot.state.plan.iter().chain(snapshot.inputs.assignments.keys()).collect()
}

/// Returns true if [`members_of`] includes the member.
pub(super) fn has_member(snapshot: &Snapshot, member: &str) -> bool {
    snapshot.inputs.assignments.contains_key(member) || snapshot.state.plan.iter().any(|one| one == member)
}
