//! Which members the dashboard shows for a rollout, and the version of their manifests.

use std::collections::BTreeSet;

use crds::{Intent, ReportOutcome};
use rollout_core::{ClusterContent, MemberName};

use crate::cache::Snapshot;
use crate::common::records::revision_info;

/// Returns the members that a rollout's latest run includes or that have an assignment.
pub(super) fn members_of(snapshot: &Snapshot) -> BTreeSet<&MemberName> {
    snapshot.state.plan.iter().chain(snapshot.inputs.assignments.keys()).collect()
}

/// Returns true if [`members_of`] includes the member.
pub(super) fn has_member(snapshot: &Snapshot, member: &str) -> bool {
    snapshot.inputs.assignments.contains_key(member) || snapshot.state.plan.iter().any(|one| one == member)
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
    let version = revision_info(&snapshot.state, revision).map_or("", |info| &info.version);
    Some(if version.is_empty() { revision.short() } else { version }.to_owned())
}
