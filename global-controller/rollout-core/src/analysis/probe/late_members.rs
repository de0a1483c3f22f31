//! Finds the members that get a revision too late for their stage's pauses, and takes their baselines (rule 35).

use super::preflight::{Preflight, VALID_FOR};
use super::request::DueMeasurements;
use crate::analysis::sources::missing_source_in_run;
use crate::common::MemberName;
use crate::model::{Inputs, MemberRecord, Outage, RolloutState, Run};
use crate::planning::untested::untested_content;
use crate::progress::category::Category;
use crate::progress::view::{RolloutView, RunView};
use crate::target::rejected_revision;

/// Returns whether an update would change a member after the last pause or soak of its stage has begun.
pub(crate) fn needs_own_verdict(run: &Run, name: &MemberName, state: &RolloutState, inputs: &Inputs) -> bool {
    let stage = inputs.stage_of(run, name, state.members.get(name));
    is_late_update(run, stage, name, state, inputs) && run.gate_of(stage).is_some()
}

/// Like [`needs_own_verdict`], whether or not the member's stage has a gate.
fn is_late_update(run: &Run, stage: usize, name: &MemberName, state: &RolloutState, inputs: &Inputs) -> bool {
    let Some(record) = state.members.get(name) else { return false };
    let is_late = if run.stage_at(stage).has_passed() {
        untested_content(run, name, state, inputs).is_none()
    } else {
        // The member has joined during the pause at 100%, and no soak follows.
        stage == run.stage_index && !run.measures_from(run.step) && run.stage_spec().ends_with_pause()
    };
    is_late && !inputs.has_run_content(run, name, record) && inputs.find_matching_observation(run, name).is_none()
}

/// Returns whether a member's stage has passed while the member was out of contact in the middle of its update.
pub(crate) fn has_missed_its_pauses(run: &Run, name: &MemberName, record: &MemberRecord, inputs: &Inputs) -> bool {
    let stage = inputs.stage_of(run, name, Some(record));
    let is_changed = record.is_unproven() && record.previous().is_some_and(|one| one.matched_revision.is_none());
    record.outage != Outage::None && is_changed && run.stage_at(stage).has_succeeded() && run.gate_of(stage).is_some()
}

/// Returns a test of whether a ready member of a stage that has succeeded must wait for its baseline. It builds the stage's gate once.
pub(crate) fn lacks_baseline(view: RunView<'_>, stage: usize) -> impl Fn(&MemberName) -> bool {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let gate = run.gate_of(stage).filter(|_| missing_source_in_run(run, &inputs.gates).is_none());
    move |name| {
        let Some(gate) = &gate else { return false };
        // The replacement of a rejected revision is a rollback, which nothing delays.
        if !is_late_update(run, stage, name, state, inputs) || rejected_revision(name, state, inputs).is_some() {
            return false;
        }
        let preflight = Preflight::for_baselines(run, gate, state, inputs);
        preflight.is_needed(name) && preflight.result(name).is_none_or(|last| inputs.now >= last.at + VALID_FOR)
    }
}

/// Returns the members that would catch up next if they had a baseline.
pub(crate) fn list_lacking_baselines(view: RunView<'_>) -> impl Iterator<Item = &MemberName> {
    list_open_stages(view).flat_map(move |stage| list_in_stage(view, stage))
}

/// Returns the indexes of the stages in which a member could catch up now.
fn list_open_stages(view: RunView<'_>) -> impl Iterator<Item = usize> {
    let run = view.run;
    let is_open = move |stage: &usize| run.stage_at(*stage).has_succeeded() && view.can_update(*stage);
    (0..run.stages.len()).filter(|_| !run.is_catch_up_held()).filter(is_open)
}

fn list_in_stage(view: RunView<'_>, stage: usize) -> impl Iterator<Item = &MemberName> {
    // One decision assigns no more members than this.
    let count = view.run.stage_at(stage).concurrency_limit().min(view.rollout.inputs.batch_size + 1);
    let lacks_baseline = lacks_baseline(view, stage);
    view.in_stage(stage, Category::Ready).take(count).filter(move |name| lacks_baseline(name))
}

/// Adds the preflights of the members that wait for their baseline.
pub(super) fn add_due(view: RunView<'_>, due: &mut DueMeasurements) {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    for stage in list_open_stages(view) {
        let Some(gate) = run.gate_of(stage) else { continue };
        for name in list_in_stage(view, stage) {
            due.requests.extend(Preflight::for_baselines(run, &gate, state, inputs).request(name));
            due.wake_at(inputs.now + VALID_FOR);
        }
    }
}
