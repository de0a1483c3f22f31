//! Names a revision after what it changes (rule 81).

use std::collections::BTreeSet;

use crds::{Payload, Revision, RevisionInfo, version_of_images};

use crate::model::{Inputs, RolloutState, Run};

/// Names a revision of a run, of the spec or in the history as the status does, such as "v2 (ccaf0e5)".
pub(crate) fn name_revision(revision: &Revision, state: &RolloutState, inputs: &Inputs) -> String {
    if let Some(run) = state.runs.iter().find(|run| run.revision == *revision) {
        return run.revision_name();
    }
    let desired = inputs.desired.rollout().and_then(|rollout| rollout.payload.as_ref());
    if let Some(payload) = desired.filter(|payload| payload.revision == *revision) {
        return revision.with_version(&describe_revision(revision, &payload.content, state).version);
    }
    revision.with_version(state.history.payloads.get(revision).map_or("", |payload| &payload.info.version))
}

/// Returns the description of a revision that has no run yet. Its version differs from those of all other known revisions.
pub(crate) fn describe_revision(revision: &Revision, payload: &Payload, state: &RolloutState) -> RevisionInfo {
    let mut info = payload.info.clone();
    let of_runs = state.runs.iter().rev().map(|run| (&run.revision, &run.payload));
    let known = of_runs.chain(&state.history.payloads).map(|(revision, payload)| (revision, &payload.info));
    let (own, others): (Vec<_>, Vec<_>) =
        known.filter(|(_, info)| !info.version.is_empty()).partition(|(other, _)| *other == revision);
    // A retry or an undo keeps the name that users know.
    if let Some((_, earlier)) = own.iter().find(|(_, earlier)| earlier.declared_version == info.declared_version) {
        info.version.clone_from(&earlier.version);
        return info;
    }
    let is_declared_again = others.iter().any(|(_, other)| other.declared_version == info.declared_version);
    if (info.declared_version.is_empty() || is_declared_again)
        && let Some(version) = name_change(revision, payload, state)
    {
        info.version = version;
    }
    if others.iter().any(|(other, known)| other.strip_from(&known.version) == info.version) {
        info.version = revision.append_to(&info.version);
    }
    info
}

/// Returns the tags of the images that the live runs lack, or else the version of the run that has the same images.
fn name_change(revision: &Revision, payload: &Payload, state: &RolloutState) -> Option<String> {
    let is_comparable = |run: &&Run| run.revision != *revision && state.has_payload(run);
    let mut earlier: Vec<&Run> = state.live_runs().filter(is_comparable).collect();
    // After a first release was rolled back, only that release shows which image its fix changes.
    if earlier.is_empty() {
        earlier.push(state.runs.iter().rfind(is_comparable)?);
    }
    let images = list_images(payload);
    let mut changed = images.clone();
    for run in earlier.iter().rev() {
        let before = list_images(&run.payload);
        if images.is_subset(&before) {
            return Some(run.revision.strip_from(&run.payload.info.version).to_owned()).filter(|name| !name.is_empty());
        }
        changed.retain(|image| !before.contains(image));
    }
    version_of_images(changed.iter().map(String::as_str))
}

/// Returns the images and bare tags. The overrides of an image rollout only adapt its images, so they never name it.
fn list_images(payload: &Payload) -> BTreeSet<String> {
    match payload.workload() {
        Some(workload) => workload.images.values().cloned().collect(),
        None => payload.images().into_iter().chain(payload.image_tags()).collect(),
    }
}
