//! Keeps the record of the clusters on which a revision has failed (rule 33).

use std::collections::BTreeMap;

use crds::{ReportOutcome, Revision};

use super::draft::Draft;
use crate::common::{MemberName, RunId};
use crate::model::failed_clusters::FailedCluster;
use crate::model::{Inputs, Run};
use crate::progress::reports::current_report;

/// Records that the revision of a run has failed on a member.
pub(super) fn remember_failure(draft: &mut Draft<'_>, id: RunId, name: &MemberName) {
    let Some(revision) = draft.state.find_run(id).map(|run| run.revision.clone()) else { return };
    let cluster_id = cluster_id(name, draft.inputs);
    remember(draft, FailedCluster { revision: &revision, name, cluster_id });
}

/// Records a failure, unless the quarantine of its revision covers it.
pub(super) fn remember(draft: &mut Draft<'_>, failure: FailedCluster<'_>) {
    if draft.state.header.revisions.is_quarantined(failure.revision) {
        return;
    }
    let accepted = draft.state.accepted_revision().cloned();
    if draft.state.header.failed_clusters.insert(failure, accepted.as_ref()) {
        draft.discard_tally();
    }
}

/// Records the failures that only a member's record shows, before the member is released.
pub(super) fn remember_before_release(draft: &mut Draft<'_>, name: &MemberName) {
    let Some(record) = draft.state.members.get(name) else { return };
    // If a further stage of the accepted v2 fails its gate, its members roll back without a failure of their own.
    let has_failed_stage = |run: &Run| run.is_rolled_back() && run.phase_of(record).is_rollback_assigned();
    // No run judges a deselected member, but its agent still enforces the deadline.
    let has_reverted = |run: &Run| {
        current_report(run, name, record.phase, draft.inputs)
            .is_some_and(|(_, report)| matches!(report.outcome, ReportOutcome::Reverted | ReportOutcome::HookFailed))
    };
    let has_failed = |run: &&Run| run.has_given_up_on(record) || has_failed_stage(run) || has_reverted(run);
    let failed = draft.state.live_runs().filter(has_failed);
    for id in failed.map(|run| run.id).collect::<Vec<_>>() {
        remember_failure(draft, id, name);
    }
}

/// Lets all clusters get a revision again.
pub(super) fn forget_revision(draft: &mut Draft<'_>, revision: &Revision) {
    draft.state.header.failed_clusters.forget(|failed, _| failed == revision);
    draft.discard_tally();
}

/// Makes the failures follow the planned clusters that were renamed or rebuilt.
pub(super) fn follow_clusters(draft: &mut Draft<'_>) {
    let inputs = draft.inputs;
    let state = &mut draft.state;
    if state.header.failed_clusters.is_empty() {
        return;
    }
    let ids = state.plan.iter().map(|name| (name, cluster_id(name, inputs)));
    let bound: BTreeMap<_, _> = ids.filter(|(_, id)| !id.is_empty()).collect();
    state.header.failed_clusters.follow_clusters(&bound);
}

/// Returns the ID of the member's own cluster, even if its objects are on the hub. Empty if it is not bound.
pub(super) fn cluster_id<'a>(name: &MemberName, inputs: &'a Inputs) -> &'a str {
    inputs.members.get(name).map_or("", |info| &info.binding.cluster_id)
}
