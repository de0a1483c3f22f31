//! Passes the rejections of a deleted rollout to the next rollout of the same objects and clusters (rule 51).
//!
//! The next rollout copies them before it starts a run. It takes its clusters out of the retained record only once it
//! has a run. Until then it has no plan, and could not pass them on if it were deleted in turn.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::Revision;

use super::draft::Draft;
use super::{failures, inherit};
use crate::common::MemberName;
use crate::model::failed_clusters::FailedCluster;
use crate::model::{Command, EventKind, Rejections, RevisionEvent, RevisionPhase, Rollout, targets};

/// The maximum number of objects that identify the rejections.
const MAX_TARGETS: usize = 200;
/// The maximum number of retained records that one decision rewrites. Each takes one operation of its transaction.
const MAX_REWRITES: usize = 4;

/// Retains what a deleted rollout has rejected, if anything.
pub(super) fn retain_rejections(draft: &mut Draft<'_>) {
    let state = &draft.state;
    let header = &state.header;
    let Some(latest) = state.run() else { return };
    let mut quarantined: Vec<Revision> = header.revisions.quarantined().cloned().collect();
    // A revision that was rolled back without a quarantine waits for `retry` too (rule 92).
    if state.needs_retry(&latest.revision) && !quarantined.contains(&latest.revision) {
        quarantined.push(latest.revision.clone());
    }
    if quarantined.is_empty() && header.failed_clusters.is_empty() {
        return;
    }
    let mut targets = inherit::retained_targets(&latest.payload);
    let failed = quarantined.iter().chain(state.accepted_revision());
    for payload in failed.rev().filter_map(|revision| state.history.payloads.get(revision)) {
        let room = MAX_TARGETS.saturating_sub(targets.len());
        targets.extend(inherit::retained_targets(payload).into_iter().take(room));
    }
    let failed_members = header.failed_clusters.iter().map(|failure| failure.name);
    let rejections = Rejections {
        since: draft.inputs.now,
        targets,
        members: state.plan.iter().chain(state.members.keys()).chain(failed_members).cloned().collect(),
        quarantined,
        failed_clusters: header.failed_clusters.clone(),
        rolled_back_images: header.rolled_back_images.clone(),
    };
    draft.push_command(Command::SetRejections { uid: header.uid.clone(), rejections: Some(Arc::new(rejections)) });
}

/// Copies the rejections that deleted rollouts have left on the spec's objects and clusters.
pub(super) fn inherit_rejections(draft: &mut Draft<'_>, rollout: &Rollout) {
    for (uid, rejections) in find_rejections(draft, rollout) {
        // Copying them again would undo a `retry`.
        if draft.state.header.inherited_from.insert(uid) {
            copy_rejections(draft, &rejections);
        }
    }
}

/// Takes the rollout's clusters or objects out of the rejections that it has copied, once it has a run.
///
/// A rollout that has received one object of a deleted rollout must leave the rest to the rollout that replaces it.
pub(super) fn take_over_clusters(draft: &mut Draft<'_>, rollout: &Rollout) {
    if draft.state.run().is_none() {
        return;
    }
    draft.state.header.inherited_from.clear();
    let inputs = draft.inputs;
    let mut rewrites = 0;
    for (uid, rejections) in find_rejections(draft, rollout) {
        let other_targets = &rejections.targets - &BTreeSet::from_iter(targets(rollout));
        let is_left = !other_targets.is_empty() && !rejections.members.iter().all(|one| inputs.is_selected_member(one));
        if is_left || rewrites >= MAX_REWRITES {
            draft.state.header.inherited_from.insert(uid);
            draft.has_more |= !is_left;
            continue;
        }
        rewrites += 1;
        let mut rest = Arc::unwrap_or_clone(rejections);
        if other_targets.is_empty() {
            rest.members.retain(|name| !inputs.is_selected_member(name));
            rest.failed_clusters.forget(|_, name| inputs.is_selected_member(name));
        } else {
            rest.targets = other_targets;
        }
        let rejections = (!rest.members.is_empty()).then(|| Arc::new(rest));
        draft.push_command(Command::SetRejections { uid, rejections });
    }
}

/// Returns the retained rejections that share an object and a cluster with the spec, each with its UID.
///
/// A rollout for staging and one for production can have the same objects and revisions. Neither inherits from the other.
fn find_rejections(draft: &Draft<'_>, rollout: &Rollout) -> Vec<(String, Arc<Rejections>)> {
    let inputs = draft.inputs;
    if inputs.claims.rejections.is_empty() {
        return Vec::new();
    }
    let retained = inputs.claims.rejections.for_targets(&targets(rollout));
    let found = retained.0.iter().filter(|(_, one)| one.members.iter().any(|name| inputs.is_selected_member(name)));
    found.map(|(uid, one)| (uid.clone(), Arc::clone(one))).collect()
}

fn copy_rejections(draft: &mut Draft<'_>, rejections: &Rejections) {
    let inputs = draft.inputs;
    let shared: BTreeSet<&MemberName> =
        rejections.members.iter().filter(|name| inputs.is_selected_member(name)).collect();
    let mut quarantined = BTreeSet::new();
    for revision in &rejections.quarantined {
        let is_live = draft.state.live_runs().any(|run| run.revision == *revision);
        if !is_live && draft.state.revision_phase(revision) == RevisionPhase::Submitted {
            draft.state.record_event(revision, RevisionEvent::Failed);
            draft.state.header.revisions.mark_inherited(revision);
            quarantined.insert(revision);
            continue;
        }
        // If this rollout has released v3 to other clusters, a quarantine would roll them back.
        for name in shared.iter().copied() {
            failures::remember(draft, FailedCluster { revision, name, cluster_id: failures::cluster_id(name, inputs) });
        }
    }
    draft.state.header.rolled_back_images.inherit(&rejections.rolled_back_images, &quarantined);
    let has_run = draft.state.run().is_some();
    for failure in rejections.failed_clusters.iter().filter(|failure| !has_run || shared.contains(failure.name)) {
        failures::remember(draft, failure);
    }
    draft.discard_tally();
    let message = "Rejections inherited from a deleted rollout of the same objects. A revision that has failed on these clusters needs a retry.";
    draft.emit_event(EventKind::Normal, "RejectionsInherited", message);
}
