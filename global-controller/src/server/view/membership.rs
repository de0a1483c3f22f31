//! Which members the dashboard shows for a rollout, and the versions that they have.

use std::collections::BTreeSet;

use crds::{Intent, ReportOutcome, Revision};
use rollout_core::{ClusterContent, MemberName, MemberRecord};

use crate::cache::Snapshot;
use crate::cache::mirror::Mirror;
use crate::common::records::revision_info;

/// Returns the members that a rollout's latest run includes or that have an assignment.
pub(super) fn members_of(snapshot: &Snapshot) -> BTreeSet<&MemberName> {
    snapshot.state.plan.iter().chain(snapshot.inputs.assignments.keys()).collect()
}

/// Returns true if [`members_of`] would include the member. This needs no snapshot.
pub(super) fn has_member(mirror: &Mirror, uid: &str, member: &str) -> bool {
    mirror.assignments_by_rollout(uid).contains_key(member)
        || mirror.rollout(uid).is_some_and(|stored| stored.state.plan.iter().any(|one| one == member))
}

/// Returns the version of the revision that the agent reports as applied, or else of the last one that was healthy. Returns
/// `None` unless the member is assigned manifests or fields.
pub(super) fn manifests_version(snapshot: &Snapshot, member: &MemberName) -> Option<String> {
    let spec = snapshot.inputs.assignments.get(member).filter(|spec| spec.manifests.is_some())?;
    let outcome = snapshot.inputs.report(member).map(|(_, report)| report.outcome);
    let revision = match (spec.intent, outcome) {
        (
            _,
            Some(
                ReportOutcome::Drifted
                | ReportOutcome::Contended
                | ReportOutcome::Undone
                | ReportOutcome::WorkloadMissing,
            ),
        ) => {
            return None;
        }
        (Intent::Apply, Some(ReportOutcome::Healthy | ReportOutcome::Progressing | ReportOutcome::UpdateBlocked)) => {
            &spec.revision
        }
        _ => match &snapshot.state.members.get(member)?.content {
            ClusterContent::At { revision, .. } | ClusterContent::Changing { from: Some(revision), .. } => revision,
            _ => return None,
        },
    };
    Some(revision_version(snapshot, revision))
}

/// Returns the version of a revision, or else its abbreviated hash.
pub(super) fn revision_version(snapshot: &Snapshot, revision: &Revision) -> String {
    let version = revision_info(&snapshot.state, revision).map_or("", |info| &info.version);
    if version.is_empty() { revision.short() } else { version }.to_owned()
}

/// Returns true if a member may have pods from before its update, beside those that it reports.
pub(super) fn may_have_old_pods(record: &MemberRecord) -> bool {
    matches!(record.content, ClusterContent::Changing { .. })
        || record.phase.has_pending_rollback()
        || record.pod_canary.is_some()
        || record.partial
}
