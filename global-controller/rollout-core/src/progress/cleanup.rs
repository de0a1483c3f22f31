//! Determines how far a member is with the deletions that its agent has deferred until the verdict (rule 97).

use crds::Intent;

use crate::common::{TimeDelta, Timestamp};
use crate::model::{MemberPhase, Run};
use crate::planning::policy::{next_policy_edge, policy_block};
use crate::target::Member;

/// Where a member stands with the deferred deletions of the accepted revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cleanup {
    /// The member is healthy, and has objects to delete.
    Due,
    /// The member was told to delete them, and has not passed its pause since.
    Started,
    /// The member has passed its pause without the objects.
    Done,
}

/// Returns the state of a member in `run`, and the time at which it changes without new input.
pub(super) fn assess_cleanup(member: &Member<'_>, run: &Run, stage: usize) -> (Option<Cleanup>, Option<Timestamp>) {
    let Member { name, inputs, .. } = *member;
    let record = member.record.filter(|record| run.is_accepted() && run.phase_of(record).is_assigned());
    let assignment = inputs.assignments.get(name).filter(|spec| spec.intent == Intent::Apply && run.has_issued(spec));
    let Some((record, manifests)) = record.zip(assignment.and_then(|spec| spec.manifests.as_ref())) else {
        return (None, None);
    };
    let MemberPhase::Healthy { since } = record.phase else {
        return ((record.deletes_deferred || manifests.delete_deferred).then_some(Cleanup::Started), None);
    };
    let has_passed = !run.measures_catch_up(record);
    // After a store loss, only the assignment has the permission.
    if record.deletes_deferred || manifests.delete_deferred {
        let ends_at = since + TimeDelta::from_secs(run.pipeline.stage_at(stage).catch_up_seconds().into());
        // The deletion may be what has cut the member off. Without a gate, only its reports show that it works.
        let is_known = inputs.is_reachable(name) || run.gate_of(stage).is_some();
        let state = if has_passed && is_known && ends_at <= inputs.now { Cleanup::Done } else { Cleanup::Started };
        return (Some(state), Some(ends_at));
    }
    let observed = inputs.report(name).and_then(|(_, report)| report.workload.as_ref());
    // A member that has sent a new leader no heartbeat yet keeps its place.
    let is_left_out = inputs.is_unreachable(name) || inputs.is_cordoned(name);
    if !has_passed || is_left_out || !observed.is_some_and(|observed| observed.has_deferred_deletions) {
        return (None, None);
    }
    // A deletion is a new change, although the member already has the revision.
    (policy_block(run, name, None, inputs).is_none().then_some(Cleanup::Due), next_policy_edge(run, name, inputs))
}
