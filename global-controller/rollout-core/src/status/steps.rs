//! The steps of a run with the members of each, for display.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::common::MemberName;
use crate::model::{Inputs, RolloutState, Run, Step, Weight};
use crate::progress::rollback::RollbackCategory;
use crate::progress::tally::Tally;
use crate::progress::view::RolloutView;

/// Where a step is, relative to its run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum StepPosition {
    /// The run has completed the step.
    Done,
    /// The run is in the step, or has failed in it.
    Current,
    /// The run has not reached the step.
    Next,
}

/// What a step does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum StepKind {
    /// It waits for the stage's `approvalBefore`.
    Approval,
    /// It updates members or pods.
    Update,
    /// It only waits for the soak, because the last step of the spec has updated everything.
    Soak,
}

/// Why a run has not waited for the pause of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum StepBypass {
    /// The run needed no steps, as after a revert.
    Skipped,
    /// The stage is expedited.
    Expedited,
}

/// One step of a stage.
#[derive(Debug)]
pub struct StepSummary<'a> {
    /// The step. The pause of the implicit last one is the soak.
    pub step: Step,
    /// What it does.
    pub kind: StepKind,
    /// Whether the run has reached it.
    pub position: StepPosition,
    /// Set if the step is no evidence for the run.
    pub bypass: Option<StepBypass>,
    /// The members that the step changes. The members of a pod canary are also in the step that promotes them.
    pub members: Vec<&'a MemberName>,
}

/// Returns the steps of each stage of a run, in the order of `run.stages`. The members follow from the current plan.
pub fn list_steps<'a>(run: &Run, state: &'a RolloutState, inputs: &Inputs) -> Vec<Vec<StepSummary<'a>>> {
    let mut by_stage = vec![Vec::new(); run.stages.len()];
    for name in state.plan.iter() {
        if let Some(members) = by_stage.get_mut(inputs.stage_of(run, name, state.members.get(name))) {
            members.push(name);
        }
    }
    by_stage.into_iter().enumerate().map(|(index, members)| list_stage_steps(run, index, members)).collect()
}

/// Returns the members that may still run a rejected revision, although no rollback is in progress on them (rule 30).
pub fn list_remaining_rollbacks(state: &RolloutState, inputs: &Inputs) -> BTreeSet<MemberName> {
    let tally = Tally::of(state, inputs);
    let view = RolloutView::new(state, inputs, &tally);
    view.rollbacks(&RollbackCategory::REMAINING).map(|(_, name)| name.clone()).collect()
}

fn list_stage_steps<'a>(run: &Run, index: usize, mut members: Vec<&'a MemberName>) -> Vec<StepSummary<'a>> {
    members.sort_by_key(|name| !run.admitted.contains(*name));
    let stage = run.pipeline.stage_at(index);
    let mut steps = stage.steps.clone();
    if stage.has_implicit_step() || stage.soak_seconds > 0 {
        let pause_seconds = stage.soak_seconds;
        steps.push(Step { weight: Weight::FULL, pods: None, pause_seconds, approval: None, is_added: false });
    }
    let current = run.step.min(steps.len().saturating_sub(1));
    let bypass = if run.had_nothing_to_repeat() || (run.was_no_op() && !run.is_successor()) {
        Some(StepBypass::Skipped)
    } else {
        run.stage_at(index).is_expedited.then_some(StepBypass::Expedited)
    };
    let mut fully_updated = 0;
    let mut summaries = Vec::new();
    for (number, step) in steps.into_iter().enumerate() {
        let position = match number {
            _ if run.stage_at(index).has_succeeded() => StepPosition::Done,
            _ if index != run.stage_index || number > current => StepPosition::Next,
            _ if number == current => StepPosition::Current,
            _ => StepPosition::Done,
        };
        let kind = if step.weight == Weight::ZERO {
            StepKind::Approval
        } else if number == stage.steps.len() && !stage.has_implicit_step() {
            StepKind::Soak
        } else {
            StepKind::Update
        };
        let size = step.weight.of(members.len());
        let changed = members.get(fully_updated..size).unwrap_or_default().to_vec();
        if step.pods.is_none() {
            fully_updated = size;
        }
        summaries.push(StepSummary { step, kind, position, bypass, members: changed });
    }
    summaries
}
