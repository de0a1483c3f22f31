//! Keeps content that no member has passed from bypassing the steps of a stage (rule 80).
//!
//! *Content* is a variant with a set of overrides. Suppose v2 has passed prod with the variant `amd64`, and a cluster
//! with `arm64` joins. No cluster has run that content, so prod repeats its steps for it instead of a catch-up.
//!
//! A run that changed nothing has tested no content at all (rule 94).

use std::collections::BTreeSet;

use crds::{Payload, WorkloadObservation, is_same_image};

use super::policy::is_protected;
use crate::common::MemberName;
use crate::model::content::MemberContent;
use crate::model::{ContentId, Inputs, RolloutState, Run};

/// Returns the content that a member was assigned or would be assigned now, unless that has passed.
pub(crate) fn untested_content(
    run: &Run,
    name: &MemberName,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<ContentId> {
    if !run.tracks_contents() {
        return None;
    }
    let record = state.members.get(name);
    if let Some(record) = record.filter(|record| run.phase_of(record).is_assigned()) {
        return run.untested_update(record);
    }
    let content = ContentId::of(&run.payload, name, inputs.labels_of(name))?;
    let index = inputs.stage_of(run, name, record);
    let is_tested = run.contents.has_passed(content, &run.stage_at(index).name)
        || record.is_some_and(|one| inputs.has_run_content(run, name, one))
        || (run.was_no_op() && may_skip_steps(run, name, index, state, inputs));
    (!is_tested).then_some(content)
}

/// Returns whether a member may catch up with the revision of a no-op in its stage, which has this index (rule 94).
fn may_skip_steps(run: &Run, name: &MemberName, index: usize, state: &RolloutState, inputs: &Inputs) -> bool {
    let record = state.members.get(name);
    let Some(report) = inputs.find_observe_report(run, name) else {
        // A member that joins is observed first. That changes nothing, and no `Apply` precedes the answer.
        let is_new = record.is_none_or(|one| one.assigned_at.is_none() && one.failed_in.is_none());
        let is_catch_up = !run.is_progressing() || run.stage_at(index).has_passed();
        return is_new && is_catch_up && !run.admitted.contains(name);
    };
    if inputs.find_matching_observation(run, name).is_some() {
        return true;
    }
    // A user can have any revision rejected. That must not get this one past an approval to a member that never ran it.
    let hashes = run.contents.released_hashes.get(name);
    let has_run_it = hashes.is_some_and(|hashes| hashes.contains(&inputs.content_for(&run.payload, name).hash()));
    let is_open = has_run_it || run.pipeline.stage_at(index).approvals().next().is_none();
    is_open && report.workload.as_ref().is_some_and(|observed| has_rejected_image(run, name, observed, state, inputs))
}

/// Returns whether a member runs an image that a rejected revision has, and the revision of `run` does not.
fn has_rejected_image(
    run: &Run,
    name: &MemberName,
    observed: &WorkloadObservation,
    state: &RolloutState,
    inputs: &Inputs,
) -> bool {
    let images_of = |payload: &Payload| match inputs.content_for(payload, name) {
        MemberContent::Workload(workload) => workload.images.into_values().collect(),
        MemberContent::Manifests(_) => payload.images(),
    };
    let is_live = |image: &String| {
        let mut live = observed.images.values().chain(observed.workloads.iter().flat_map(|one| &one.images));
        live.any(|other| is_same_image(image, other))
    };
    let mut rejected =
        state.history.payloads.iter().filter(|(revision, _)| state.revision_phase(revision).is_rejected());
    rejected.any(|(_, payload)| images_of(payload).difference(&images_of(&run.payload)).any(is_live))
}

/// Returns whether a member needs the steps of its stage, which has this index, for untested content.
pub(crate) fn needs_steps(run: &Run, name: &MemberName, index: usize, state: &RolloutState, inputs: &Inputs) -> bool {
    if untested_content(run, name, state, inputs).is_none() || state.is_ahead(run, name) {
        return false;
    }
    // If v2 has passed staging and v3 has started, v2 does not repeat staging for new content. That is left to v3.
    let has_succeeded = run.stage_at(index).has_succeeded();
    if run.number < state.header.runs_started && (has_succeeded || !run.is_progressing()) {
        return false;
    }
    let is_retried = run.is_accepted() && run.retry_requested_at.is_some();
    let has_failed = state.members.get(name).is_some_and(|record| record.failed_in == Some(run.id));
    if !is_retried && (has_failed || state.has_failed_before(run, name)) {
        // `maxFailures` covers such a member, but a repeat of the accepted revision fails with its canaries.
        return run.admitted.contains(name) && run.is_accepted() && run.stage_at(index).is_repeated;
    }
    // A stage that has succeeded is not repeated for a member that is unreachable or cordoned, and could not pass it.
    !has_succeeded || inputs.is_available(name)
}

/// Returns whether a member of the current stage has the content that the steps run for.
pub(crate) fn is_evidence(run: &Run, name: &MemberName, state: &RolloutState, inputs: &Inputs) -> bool {
    !run.is_retesting() || retested_content(run, name, state, inputs).is_some()
}

/// Returns the content of a member of the current stage, if the stage runs again for that content.
pub(crate) fn retested_content(
    run: &Run,
    name: &MemberName,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<ContentId> {
    let content = untested_content(run, name, state, inputs).filter(|one| run.retested_contents().contains(one))?;
    needs_steps(run, name, run.stage_index, state, inputs).then_some(content)
}

/// Returns the first available member in `names` for each retested content that has no admitted member left.
pub(crate) fn find_missing_canaries<'a>(
    run: &Run,
    names: impl Iterator<Item = &'a MemberName>,
    state: &RolloutState,
    inputs: &Inputs,
) -> Vec<&'a MemberName> {
    if !run.is_retesting() {
        return Vec::new();
    }
    let admitted =
        run.admitted.iter().filter(|name| state.members.get(*name).is_none_or(|one| one.failed_in != Some(run.id)));
    let mut covered: BTreeSet<_> = admitted.filter_map(|name| retested_content(run, name, state, inputs)).collect();
    // Each distinct content gets a canary. With one override per cluster, every cluster would be a canary and
    // bypass the approval of a required strategy, so protected members wait for that approval (rule 75).
    let is_approved = run.pending_approvals(run.stage_index).is_empty();
    let mut canaries = Vec::new();
    for name in names.filter(|name| !run.admitted.contains(*name) && inputs.is_available(name)) {
        let Some(content) = retested_content(run, name, state, inputs) else { continue };
        if (is_approved || !is_protected(run, name, inputs)) && covered.insert(content) {
            canaries.push(name);
        }
    }
    canaries
}

/// Returns the members that [need the steps](needs_steps) of a stage, each with its content.
pub(super) fn untested_members<'a>(
    run: &Run,
    index: usize,
    state: &'a RolloutState,
    inputs: &Inputs,
) -> Vec<(&'a MemberName, ContentId)> {
    let members = state.plan.iter().filter(|name| {
        needs_steps(run, name, index, state, inputs) && inputs.stage_of(run, name, state.members.get(*name)) == index
    });
    members.filter_map(|name| Some((name, untested_content(run, name, state, inputs)?))).collect()
}

/// Records the untested content of the current stage. Returns whether its steps must restart, because they have not covered it.
pub(crate) fn plan_contents(run: &mut Run, state: &RolloutState, inputs: &Inputs) -> bool {
    let mut members = untested_members(run, run.stage_index, state, inputs);
    let has_begun = run.step > 0 || !run.admitted.is_empty();
    // If a member with a new variant joins in the second step, the steps restart only once it is available.
    if has_begun || run.is_retesting() {
        members.retain(|(name, content)| run.contents.planned.contains(content) || inputs.is_available(name));
    }
    let contents = &mut run.contents;
    let before = std::mem::replace(&mut contents.planned, members.iter().map(|(_, content)| *content).collect());
    let late = if has_begun { &contents.planned - &before } else { BTreeSet::new() };
    contents.late.retain(|one| contents.planned.contains(one));
    contents.late.extend(&late);
    // The steps also restart if their member for some content has failed or left, and another one can replace it.
    let has_evidence = run.admitted.iter().any(|name| is_evidence(run, name, state, inputs));
    let missing = find_missing_canaries(run, members.iter().map(|(name, _)| *name), state, inputs);
    let is_covered = members.is_empty() || run.admitted.is_empty() || (has_evidence && missing.is_empty());
    !late.is_empty() || !is_covered
}

/// Makes the stage restart if a relabeled member of its steps gets content that none of them runs.
pub(crate) fn unplan_content(run: &mut Run, name: &MemberName, state: &RolloutState, inputs: &Inputs) {
    let Some(content) = untested_content(run, name, state, inputs) else { return };
    let mut records = run.admitted.iter().filter_map(|name| state.members.get(name));
    if run.contents.planned.contains(&content) && records.all(|record| run.untested_update(record) != Some(content)) {
        run.contents.planned.remove(&content);
    }
}

/// Explains why the stage with this index runs again.
pub(crate) fn describe_untested(run: &Run, index: usize, state: &RolloutState, inputs: &Inputs) -> Option<String> {
    let members = untested_members(run, index, state, inputs);
    let (name, content) = members.into_iter().find(|(name, _)| is_evidence(run, name, state, inputs))?;
    if run.was_no_op() {
        return Some(format!("cluster {name} does not run the revision, which was accepted without a test"));
    }
    Some(format!("cluster {name} now gets {}, which no cluster has passed", content.describe(&run.payload)))
}
