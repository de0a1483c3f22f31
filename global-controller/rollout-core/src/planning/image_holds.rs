//! Records which images a user has rolled back, and holds the revisions that still have one (rule 57).

use std::collections::BTreeSet;

use crds::Revision;

use crate::model::content::MemberContent;
use crate::model::rolled_back_images::Entry;
use crate::model::{Inputs, Payload, RolledBackImage, RolloutState, Run};

/// The images of a run, by whether a member had them before it. An image can be in both sets.
#[derive(Default)]
struct ObservedImages {
    changed: BTreeSet<String>,
    unchanged: BTreeSet<String>,
}

impl ObservedImages {
    /// Both sets are empty for manifests and fields, whose previous state only the agents have.
    fn of(run: &Run, state: &RolloutState, inputs: &Inputs) -> Self {
        let mut observed = Self::default();
        for (name, record) in state.members.iter().filter(|(_, record)| record.run == run.id) {
            let previous = record.previous().filter(|previous| previous.revision.as_ref() != Some(&run.revision));
            let Some(previous) = previous else { continue };
            let MemberContent::Workload(assigned) = inputs.content_for(&run.payload, name) else { break };
            for (container, image) in run.payload.images_for(name, inputs.labels_of(name)) {
                let is_unchanged = previous.images.get(&container) == assigned.images.get(&container);
                let images = if is_unchanged { &mut observed.unchanged } else { &mut observed.changed };
                images.insert(run.payload.expand_image(image));
            }
        }
        observed
    }
}

/// Records the images that a revision introduced, if a user's action has just quarantined it.
pub(crate) fn record_rolled_back_images(state: &mut RolloutState, revision: &Revision, inputs: &Inputs) {
    if !state.header.revisions.is_quarantined(revision) {
        return;
    }
    let run = state.runs.iter().rfind(|run| run.revision == *revision);
    let Some(payload) = run.map(|run| &run.payload).or(state.history.payloads.get(revision)) else { return };
    let observed = run.map(|run| ObservedImages::of(run, state, inputs)).unwrap_or_default();
    let earlier = state.live_runs().filter(|other| other.is_accepted() || run.is_some_and(|run| other.id < run.id));
    let earlier: Vec<&Run> = earlier.filter(|other| state.has_payload(other)).collect();
    let version = payload.info.version.clone();
    let mut entry = Entry { revision: revision.clone(), version, images: payload.images(), needs_all: false };
    if !earlier.is_empty() {
        // If v2 changed the app and kept the sidecar of v1, only the app's image is recorded.
        let mut kept = &observed.unchanged - &observed.changed;
        kept.extend(earlier.iter().flat_map(|other| other.payload.images()));
        entry.images.retain(|image| !kept.contains(image));
    } else if observed.changed.is_empty() && observed.unchanged.is_empty() {
        // It is unknown which image was new, so only a revision with all of them is held.
        entry.needs_all = true;
    } else {
        // There is no earlier revision, so what the members had before decides.
        entry.images = observed.changed;
    }
    state.header.rolled_back_images.push(entry);
    // In a pipeline, v3 may already be in progress with the image that was just rolled back in v2.
    let later = state.active_runs().map(|run| Payload { revision: run.revision.clone(), content: run.payload.clone() });
    for payload in later.collect::<Vec<_>>() {
        hold_for_rolled_back_image(state, &payload);
    }
}

/// Returns the most recently rolled-back image of a payload. The images of the accepted revision do not count.
pub(crate) fn find_rolled_back_image(state: &RolloutState, payload: &crds::Payload) -> Option<RolledBackImage> {
    state.header.rolled_back_images.find(payload, state.accepted_run().map(|run| &run.payload)).pop()
}

/// Returns the payloads of the revisions that wait for `resume`.
pub(crate) fn held_payloads<'a>(
    state: &'a RolloutState,
    inputs: &'a Inputs,
) -> impl Iterator<Item = &'a crds::Payload> {
    let submitted = inputs.desired.rollout().and_then(|rollout| rollout.payload.as_ref());
    let started = state.runs.iter().map(|run| (&run.revision, &run.payload));
    let all = started.chain(submitted.map(|payload| (&payload.revision, &payload.content)));
    all.filter(move |(revision, _)| state.header.revisions.held_by(revision).is_some()).map(|(_, payload)| payload)
}

/// Returns the rolled-back images of all held revisions, sorted. One `resume` allows them all.
pub(crate) fn held_images(state: &RolloutState, inputs: &Inputs) -> Vec<String> {
    let accepted = state.accepted_run().map(|run| &run.payload);
    let found = held_payloads(state, inputs).flat_map(|one| state.header.rolled_back_images.find(one, accepted));
    found.map(|found| found.image).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Returns the rolled-back image for which a revision must wait. A quarantined revision waits for `retry` instead.
pub(crate) fn find_blocking_image(state: &RolloutState, payload: &Payload) -> Option<RolledBackImage> {
    if state.header.revisions.is_quarantined(&payload.revision) {
        return None;
    }
    find_rolled_back_image(state, &payload.content).filter(|found| found.revision != payload.revision)
}

/// Makes a revision wait for `resume` if it has a rolled-back image.
pub(crate) fn hold_for_rolled_back_image(state: &mut RolloutState, payload: &Payload) {
    if let Some(found) = find_blocking_image(state, payload) {
        state.header.revisions.hold(&payload.revision, &found.revision);
    }
}
