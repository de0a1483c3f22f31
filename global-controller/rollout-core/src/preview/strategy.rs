//! Previews what a changed `RolloutStrategy` means for one rollout that references it (rule 72).

use std::sync::Arc;

use crds::{PlanResponse, PlannedStep, StrategyChange, WaitingOnStatus};

use super::{describe_stages, plan_waves, with_rollout};
use crate::analysis::sources::missing_source;
use crate::common::{StageName, format};
use crate::model::{Inputs, Rollout, RolloutState};
use crate::planning::approvals::order_canaries_first;
use crate::planning::next_run::{NextRun, next_run};
use crate::planning::policy::previous_namespaces;
use crate::planning::selection::select_members;
use crate::waiting::WaitingOn;

/// What a strategy makes of a rollout's next run.
#[derive(Default)]
struct Outline {
    lines: Vec<String>,
    /// The hold that the strategy causes.
    hold: Option<WaitingOnStatus>,
}

/// Compares a rollout that is resolved with the `old` strategy and with the `new` one.
pub fn preview_strategy(
    state: &RolloutState,
    old: &Arc<Rollout>,
    new: &Arc<Rollout>,
    inputs: &Inputs,
) -> StrategyChange {
    let before = Outline::of(state, old, &with_rollout(inputs, old));
    let after = Outline::of(state, new, &with_rollout(inputs, new));
    StrategyChange {
        name: new.name.to_string(),
        effect: describe_effect(state, old, new, inputs),
        hold: after.hold.filter(|hold| before.hold.as_ref() != Some(hold)),
        before: before.lines,
        after: after.lines,
    }
}

impl Outline {
    fn of(state: &RolloutState, rollout: &Rollout, inputs: &Inputs) -> Self {
        let mut plan = PlanResponse { name: rollout.name.to_string(), ..PlanResponse::default() };
        if let Some(source) = missing_source(rollout, &inputs.gates) {
            WaitingOn::SourceMissing { source }.block_start(&mut plan, inputs);
        }
        let mut lines = Vec::new();
        let selected = select_members(rollout, &inputs.members).members;
        let members = order_canaries_first(state, &rollout.pipeline, selected, inputs);
        if let Some(payload) = &rollout.payload
            && !rollout.lacks_strategy()
            && !members.is_empty()
        {
            let waves = plan_waves(rollout, payload, &members, previous_namespaces(state, inputs), inputs);
            if let Some(first) = waves.first() {
                describe_stages(&first.run, &members, inputs, &mut plan);
                lines.push(format!("onNewRevision: {:?}", first.run.on_new_revision(rollout)));
                lines.push(format!(
                    "progress deadline: {}",
                    format::duration(rollout.failures.progress_deadline_seconds)
                ));
            }
            lines.extend(waves.iter().flat_map(|wave| describe_step(&wave.planned_step(inputs))));
        }
        lines.extend(plan.notes);
        Self { lines, hold: plan.waiting_on }
    }
}

/// Returns a line for the members and waits of a step, one for its limits, and one for each metric of its gate.
fn describe_step(step: &PlannedStep) -> Vec<String> {
    let title = format!("step {}{}", step.number, format::in_stage(&StageName::from(step.stage.as_str())));
    let mut parts = Vec::new();
    if !step.promotes.is_empty() {
        parts.push(format!("promotes {}", format::named_clusters(&step.promotes)));
    }
    if !step.adds.is_empty() {
        parts.push(format!("updates {}", format::named_clusters(&step.adds)));
    }
    parts.extend(step.pods.map(|pods| format!("pods {pods}")));
    for (name, seconds) in [("pause", step.pause_seconds), ("soak", step.soak_seconds)] {
        if seconds > 0 {
            parts.push(format!("{name} {}", format::duration(seconds.into())));
        }
    }
    parts.extend(step.approval.map(|_| "approval required".to_owned()));
    let mut lines = vec![format!("{title}: {}", if parts.is_empty() { "empty".to_owned() } else { parts.join("; ") })];
    // An `approvalBefore` updates no member, so no limit applies to it.
    if step.number > 0 {
        lines.push(format!(
            "{title}: maxConcurrency {}, maxFailures {}, maxUnreachable {}",
            step.max_concurrency, step.max_failures, step.max_unreachable
        ));
    }
    for metric in step.gate.iter().flat_map(|gate| &gate.metrics) {
        lines.push(format!("{title}: {}: {} ({})", metric.name, metric.condition, metric.schedule));
    }
    lines
}

/// Says when the new strategy takes effect, from the rule that will decide that.
fn describe_effect(state: &RolloutState, old: &Arc<Rollout>, new: &Arc<Rollout>, inputs: &Inputs) -> String {
    let continued_run = |rollout: &Arc<Rollout>| match next_run(state, rollout, &with_rollout(inputs, rollout)) {
        Some(NextRun::Successor(run)) => Some(run.number),
        _ => None,
    };
    if let Some(number) = continued_run(new).filter(|_| continued_run(old).is_none()) {
        return format!("A new run replaces run {number} at once, and follows the new strategy");
    }
    if state.active_runs().next().is_some() {
        return "The run in progress keeps its strategy unless it is retried. The next run follows the new one"
            .to_owned();
    }
    "The next run follows the new strategy".to_owned()
}
