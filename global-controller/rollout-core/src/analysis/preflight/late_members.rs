//! Finds the members that get a revision too late for their stage's pauses, and takes their baselines (rule 35).

use super::{Preflight, VALID_FOR};
use crate::analysis::missing_source_in_run;
use crate::analysis::request::DueMeasurements;
use crate::common::MemberName;
use crate::model::{Inputs, MemberRecord, Outage, RolloutState, Run};
use crate::planning::untested::untested_content;
use crate::progress::category::Category;
use crate::progress::view::{RolloutView, RunView};
use crate::target::rejected_revision;

/// Returns whether an update would change a member after the last pause or soak of its stage has begun.
pub(crate) fn needs_own_verdict(run: &Run, name: &MemberName, state: &RolloutState, inputs: &Inputs) -> bool {
    let Some(record) = state.members.get(name) else { return false };
    let stage = inputs.stage_of(run, name, Some(record));
    let is_late = if run.stage_at(stage).has_passed() {
        untested_content(run, name, state, inputs).is_none()
    } else {
        // The member has joined during the pause at 100%, and no soak follows.
        stage == run.stage_index && !run.measures_from(run.step) && run.stage_spec().ends_with_pause()
    };
    is_late
        && !inputs.has_run_content(run, name, record)
        && inputs.find_matching_observation(run, name).is_none()
        && run.gate_of(stage).is_some()
}

/// Returns whether a member's stage has passed while the member was out of contact in the middle of its update.
pub(crate) fn has_missed_its_pauses(run: &Run, name: &MemberName, record: &MemberRecord, inputs: &Inputs) -> bool {
    let stage = inputs.stage_of(run, name, Some(record));
    let is_changed = record.is_unproven() && record.previous().is_some_and(|one| one.matched_revision.is_none());
    record.outage != Outage::None && is_changed && run.stage_at(stage).has_succeeded() && run.gate_of(stage).is_some()
}

/// Returns whether a ready member of a stage that has succeeded must wait for its baseline.
pub(crate) fn lacks_baseline(view: RunView<'_>, stage: usize, name: &MemberName) -> bool {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    // The replacement of a rejected revision is a rollback, which nothing delays.
    if !needs_own_verdict(run, name, state, inputs)
        || rejected_revision(name, state, inputs).is_some()
        || missing_source_in_run(run, &inputs.gates).is_some()
    {
        return false;
    }
    let Some(gate) = run.gate_of(stage) else { return false };
    let preflight = Preflight::for_baselines(run, &gate, state, inputs);
    preflight.is_needed(name) && preflight.sample(name).is_none_or(|sample| inputs.now >= sample.at + VALID_FOR)
}

/// Returns the members that would catch up next if they had a baseline, each with the index of its stage.
pub(crate) fn list_lacking_baselines(view: RunView<'_>) -> impl Iterator<Item = (usize, &MemberName)> {
    let run = view.run;
    let is_open = move |stage: &usize| run.stage_at(*stage).has_succeeded() && view.can_update(*stage);
    let stages = (0..run.stages.len()).filter(|_| !run.is_catch_up_held()).filter(is_open);
    stages.flat_map(move |stage| {
        // One decision assigns no more members than this.
        let count = run.stage_at(stage).concurrency_limit().min(view.rollout.inputs.batch_size + 1);
        let next = view.in_stage(stage, Category::Ready).take(count);
        next.filter(move |name| lacks_baseline(view, stage, name)).map(move |name| (stage, name))
    })
}

/// Adds the preflights of the members that wait for their baseline.
pub(super) fn add_due(view: RunView<'_>, due: &mut DueMeasurements) {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    for (stage, name) in list_lacking_baselines(view) {
        let Some(gate) = run.gate_of(stage) else { continue };
        due.requests.extend(Preflight::for_baselines(run, &gate, state, inputs).request(name));
        due.wake_at(inputs.now + VALID_FOR);
    }
}
