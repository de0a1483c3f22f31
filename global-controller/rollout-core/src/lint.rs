//! Checks the invariants of a rollout's state and decisions, and describes each violation. The controller commits no decision
//! that has one.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{ActionKind, ActionOutcome, Intent, OnDrift, Revision, RolloutAssignmentSpec};

use crate::analysis::assess::report::GateReport;
use crate::analysis::assess::rollback::Rollback;
use crate::analysis::describe::hold::describe_hold;
use crate::analysis::describe::report::{
    describe_isolation, describe_outcome, describe_rejection, describe_step_delay,
};
use crate::analysis::describe::window::describe_window_problem;
use crate::common::{MemberName, format};
use crate::model::{
    Claims, Command, Decision, History, Inputs, MAX_PAST_RUNS, MemberPhase, MemberRecord, NoOpCheck, RolloutState, Run,
    RunPhase, UpdateStatus, targets_of,
};
use crate::planning::handover::listed_objects;
use crate::planning::policy::policy_block;
use crate::planning::promotion::MAX_ACTIVE_RUNS;
use crate::progress::category::Category;
use crate::progress::tally::Tally;
use crate::progress::view::{RolloutView, RunView};
use crate::recovery::hub::detect_hub_restore;
use crate::recovery::is_recovering;

/// The descriptions of violated invariants.
#[derive(Default)]
struct Violations(Vec<String>);

impl Violations {
    /// Records a violation unless the condition holds.
    fn require(&mut self, condition: bool, message: impl FnOnce() -> String) {
        if !condition {
            self.0.push(message());
        }
    }
}

/// Returns a description of every invariant that the state violates.
///
/// `inputs` may be older than the state, as is the case right after a decision.
pub fn lint(state: &RolloutState, inputs: &Inputs) -> Vec<String> {
    let mut violations = Violations::default();
    let distinct: BTreeSet<&MemberName> = state.plan.iter().collect();
    violations.require(distinct.len() == state.plan.len(), || "the plan lists a member twice".to_owned());
    lint_runs(state, &mut violations);
    // After a store loss, member records are rebuilt one at a time.
    if !is_recovering(state, inputs) {
        state.members.iter().for_each(|(name, record)| lint_member(name, record, state, &mut violations));
    }
    lint_history(state, &mut violations);
    lint_header(state, inputs, &mut violations);
    violations.0
}

/// Returns a description of every invariant that a decision violates. `before` and `inputs` are its arguments.
pub fn lint_decision(before: &RolloutState, decision: &Decision, inputs: &Inputs) -> Vec<String> {
    lint_with_tally(before, decision, inputs, None)
}

/// Like [`lint_decision`], but can reuse the `tally` after the decision.
///
/// With a tally, only the changed members are checked if no run has moved and the plan is unchanged. The cost then does
/// not grow with the fleet.
pub(crate) fn lint_with_tally(
    before: &RolloutState,
    decision: &Decision,
    inputs: &Inputs,
    tally: Option<&Tally>,
) -> Vec<String> {
    let state = &decision.state;
    let mut violations = Violations::default();
    if tally.is_some() && is_same_position(before, state) {
        for (name, record) in decision.changed_members.iter().filter_map(|name| state.members.get_key_value(name)) {
            lint_member(name, record, state, &mut violations);
        }
    } else {
        violations.0 = lint(state, inputs);
    }
    lint_assignments(decision, &inputs.not_before(state.header.decided_at), tally, &mut violations);
    // Restored records may list approvals that were given after the backup.
    if state.runs != before.runs && !is_recovering(before, inputs) {
        state.live_runs().for_each(|run| lint_approvals(run, before, state, inputs, &mut violations));
    }
    violations.0
}

/// Returns whether a decision has left the runs at their steps, and the plan and the rollout's holds as they were.
fn is_same_position(before: &RolloutState, state: &RolloutState) -> bool {
    let position = |state: &RolloutState| {
        let runs: Vec<_> = state.runs.iter().map(|run| (run.number, run.stage_index, run.step, run.phase)).collect();
        (runs, state.header.rebuilt_at, state.header.deleting, state.header.revisions.quarantined().count())
    };
    position(before) == position(state) && Arc::ptr_eq(&before.plan, &state.plan)
}

/// Only an `Approve` action removes a pending approval of a run. Until then, it admits no members beyond its weight (rule 9).
fn lint_approvals(
    run: &Run,
    before: &RolloutState,
    state: &RolloutState,
    inputs: &Inputs,
    violations: &mut Violations,
) {
    let previous = before.runs.iter().find(|previous| previous.number == run.number);
    let applied = inputs.actions.iter().filter(|action| {
        let outcome = state.header.handled.get(&action.uid).map(|handled| handled.outcome);
        action.spec.action == ActionKind::Approve
            && outcome == Some(ActionOutcome::Applied)
            && before.header.handled.get(&action.uid).is_none()
    });
    for (index, stage) in run.stages.iter().enumerate().filter(|(_, stage)| stage.members > 0) {
        let location = format::in_stage(&stage.name);
        let pending = run.pending_approvals(index);
        let given = applied.clone().filter(|action| stage.name == action.spec.stage).count();
        let required = previous.map_or(0, |previous| previous.pending_approvals(index).len());
        // A repeated stage may end without its approvals if it passes no content.
        let is_canceled = previous
            .is_some_and(|old| old.stage_at(index).is_repeated && old.contents.passed == run.contents.passed)
            && !stage.is_repeated;
        // A no-op needs no approval (rule 94).
        let is_no_op = run.was_no_op() && previous.is_some_and(|old| old.no_op_check != NoOpCheck::Off);
        let has_ended = is_canceled || is_no_op || (!run.is_progressing() && !stage.has_succeeded());
        violations.require(has_ended || pending.len() + given >= required, || {
            format!("an approval{location} is no longer pending, but was not given")
        });
        if index == run.stage_index
            && let Some(weight) = pending.first()
        {
            // If members leave the stage, 10% is fewer than before, but those already admitted stay.
            let kept = previous.filter(|previous| previous.stage_index == index).map_or(0, |one| one.admitted.len());
            // A member that has failed is replaced if the others leave.
            let mut allowed = weight
                .of(stage.members)
                .max(kept)
                .max(stage.failures + state.header.failed_clusters.count(&run.revision) + 1);
            // Each untested content gets a member, even beyond the weight (rule 80).
            if run.is_retesting() {
                allowed = allowed.max(run.contents.planned.union(&run.contents.late).count() + stage.failures);
            }
            violations.require(run.admitted.len() <= allowed, || {
                let count = run.admitted.len();
                format!(
                    "{count} members are admitted before the approval at {}%{location}, {allowed} allowed",
                    weight.percent()
                )
            });
        }
    }
}

/// Checks that the runs are in order, and that the fields of each agree with its phase.
fn lint_runs(state: &RolloutState, violations: &mut Violations) {
    let header = &state.header;
    violations.require(state.runs.is_sorted_by(|run, next| run.number < next.number), || {
        "the runs are out of order".to_owned()
    });
    violations.require(state.run().is_none_or(|run| run.number == header.runs_started), || {
        "the latest run is not the most recently started run".to_owned()
    });
    if let Some(revision) = header.revisions.find_outdated(&state.runs) {
        violations.0.push(format!("the phase of revision {} does not match the runs", revision.short()));
    }
    for run in &state.runs {
        let Run { number, phase, step, .. } = run;
        let steps = run.stage_spec().steps.len();
        let is_valid_step = match phase {
            RunPhase::Pausing(_) | RunPhase::AwaitingApproval => *step < steps,
            RunPhase::Soaking(_) | RunPhase::Succeeded => *step == steps,
            _ => *step <= steps,
        };
        violations.require(is_valid_step, || format!("phase {phase:?} is invalid in step {step} of {steps}"));
        violations.require(run.stages.len() == run.pipeline.stages.len(), || format!("run {number} has lost a stage"));
        violations.require(run.is_finished() == run.finished_at.is_some(), || {
            format!("run {number} must have a finish time if and only if it is finished")
        });
        violations.require(run.is_rolled_back() == run.failure.is_some(), || {
            format!("run {number} must have a cause if and only if it is rejected")
        });
        violations.require(!run.evaluates_members() || !header.revisions.is_quarantined(&run.revision), || {
            format!("run {number} is in progress or accepted, but its revision is quarantined")
        });
        // A run over its failure budget is rejected at once, unless a user decides, the store was lost, or it is
        // deleted.
        let is_automatic =
            run.rules.mode == crds::RollbackMode::Automatic && header.rebuilt_at.is_none() && !header.deleting;
        violations.require(!(run.is_candidate() && is_automatic && run.worst_stage().exceeds_budget()), || {
            format!("run {number} is progressing although {}", run.describe_member_failures())
        });
    }
}

/// Checks the assignments that start to update a member. One that is only reissued or recalled updates no additional member.
fn lint_assignments(decision: &Decision, inputs: &Inputs, tally: Option<&Tally>, violations: &mut Violations) {
    let state = &decision.state;
    let assignments = decision.commands.iter().filter_map(|command| match command {
        Command::Assign { spec, .. } if starts_update(spec, inputs) => Some(spec),
        _ => None,
    });
    if assignments.clone().next().is_none() {
        return;
    }
    let tally = tally.map_or_else(|| Cow::Owned(Tally::of(state, inputs)), Cow::Borrowed);
    let claims = Claims { held: inputs.claims.held.after(&decision.commands), ..Claims::default() };
    // Most members have the same claims, so each distinct set is checked once per run.
    let mut claim_results = BTreeMap::new();
    let mut stages = BTreeSet::new();
    for spec in assignments {
        let RolloutAssignmentSpec { member, intent, .. } = &**spec;
        let member = &MemberName::from(member);
        let intent_name = intent.as_str();
        let Some(run) = state.live_runs().rfind(|run| run.has_issued(spec)) else {
            violations.0.push(format!("{member} is assigned {intent_name} for a run that is rejected or superseded"));
            continue;
        };
        let index = inputs.stage_of(run, member, state.members.get(member));
        let is_admitted = run.stage_at(index).has_passed()
            || (index == run.stage_index && run.admitted.contains(member))
            || (*intent == Intent::Observe && run.checks_for_no_op(member, &state.plan));
        violations.require(is_admitted, || format!("{member} is assigned {intent_name}, but no step has reached it"));
        let key = (run.id, claims.held.get(member), listed_objects(spec));
        let holds_claims = claim_results.entry(key).or_insert_with_key(|(.., handed_over)| {
            let mut targets = targets_of(&run.payload);
            targets.retain(|target| !handed_over.contains(target));
            claims.holds_all(&state.header.uid, member, &targets)
        });
        violations.require(*holds_claims, || format!("{member} is assigned {intent_name} without a claim"));
        if *intent == Intent::Apply {
            if let Some(block) = policy_block(run, member, state.members.get(member), inputs) {
                violations.0.push(format!("{member} is assigned Apply despite a policy ({})", block.reason()));
            }
            stages.insert((run.id, index));
        }
    }
    for (run, index) in stages.into_iter().filter_map(|(id, index)| Some((state.find_run(id)?, index))) {
        lint_limits(RolloutView::new(state, inputs, &tally).of(run), index, violations);
    }
}

/// Returns whether an assignment is an `Observe` or `Apply` that the member does not have yet.
fn starts_update(spec: &RolloutAssignmentSpec, inputs: &Inputs) -> bool {
    // After a store loss, only the agent's upload shows that the member already has the assignment.
    let uploaded = inputs.recovery.as_ref().and_then(|recovery| recovery.assignments.get(spec.member.as_str()));
    let mut existing =
        inputs.assignments.get(spec.member.as_str()).into_iter().chain(uploaded.map(|uploaded| &uploaded.spec));
    let is_repeated = existing.any(|existing| {
        let is_recall = existing.intent == Intent::Apply && spec.intent == Intent::Observe;
        (existing.intent == spec.intent || is_recall)
            && existing.revision == spec.revision
            && existing.rollout == spec.rollout
            && existing.pod_limit == spec.pod_limit
    });
    matches!(spec.intent, Intent::Apply | Intent::Observe) && !is_repeated
}

/// Checks the limits that must hold whenever a member of the stage `index` is assigned `Apply`.
fn lint_limits(view: RunView<'_>, index: usize, violations: &mut Violations) {
    let updating = view.stage(index).updating;
    let limit = view.run.stage_at(index).concurrency_limit();
    violations.require(updating <= limit, || format!("{updating} members updating, {limit} allowed"));
    let unreachable = view.count(Category::UnreachableAssigned);
    let limit = view.run.unreachable_limit();
    violations.require(!view.run.is_progressing() || unreachable <= limit, || {
        format!("the run is progressing with {unreachable} assigned members unreachable, {limit} allowed")
    });
}

/// Checks that a member's record has what its phase needs, such as the previous state for a rollback.
fn lint_member(name: &MemberName, record: &MemberRecord, state: &RolloutState, violations: &mut Violations) {
    let latest = state.header.runs_started;
    violations.require(!record.run.started_after(latest), || {
        format!("{name} refers to run {}, but the latest run is {latest}", record.run.first_number())
    });
    if !record.phase.is_unassigned() {
        violations.require(record.restore_point.is_some(), || {
            format!("{name} was updated without a recorded previous state")
        });
        violations.require(record.updated() != UpdateStatus::No, || {
            format!("{name} was assigned Apply or Rollback, but is not marked as updated")
        });
    }
    let in_transition = matches!(record.phase, MemberPhase::Applying { .. }) || record.phase.has_pending_rollback();
    violations.require(!in_transition || record.policy.on_drift == OnDrift::Repair, || {
        format!("{name} is {:?}, but drift repair is off", record.phase)
    });
}

/// Checks the run numbers in the header, and that the finalizer is released only after the withdrawals (rule 34).
fn lint_header(state: &RolloutState, inputs: &Inputs, violations: &mut Violations) {
    let header = &state.header;
    violations.require(header.settled_run <= header.runs_started, || "the settled run never started".to_owned());
    if !header.finalizer_released {
        return;
    }
    // On a restored hub, decisions ignore the spec, so the state may record a deletion that the hub does not show.
    let is_hub_restored =
        inputs.hub.restored.is_some() || detect_hub_restore(header, &inputs.desired, &inputs.hub).is_some();
    violations.require(header.deleting && (is_hub_restored || inputs.desired.is_deleted()), || {
        "finalizer released for a rollout that still exists".to_owned()
    });
    // A rollback left over from a run is carried out first.
    let mut phases = state.members.values().map(|record| record.phase);
    violations.require(phases.all(|phase| phase == MemberPhase::Withdrawing || phase.is_rollback_assigned()), || {
        "finalizer released before all members were withdrawn".to_owned()
    });
}

/// Checks that the history's runs are ordered, that those that have ended have an outcome, and that each payload is keyed
/// by its hash.
fn lint_history(state: &RolloutState, violations: &mut Violations) {
    let History { runs, payloads } = &state.history;
    // The unfinished runs and the last two accepted runs are retained in addition to the limit.
    violations.require(runs.len() <= MAX_PAST_RUNS + MAX_ACTIVE_RUNS + 3, || {
        format!("the history has too many runs: {}", runs.len())
    });
    violations.require(runs.is_sorted_by(|entry, next| entry.number < next.number), || {
        "the history's runs are out of order".to_owned()
    });
    for entry in runs.iter().filter(|entry| entry.outcome.is_none() && !state.runs.is_empty()) {
        violations.require(state.runs.iter().any(|run| run.number == entry.number && !run.is_finished()), || {
            format!("run {} is finished, but has no outcome", entry.number)
        });
    }
    for (revision, payload) in payloads {
        violations
            .require(Revision::of(payload) == *revision, || format!("payload {revision} does not match its hash"));
    }
}

/// Checks that the shortcut of each gate's report changes none of its answers. The cost grows with the fleet.
pub fn lint_gates(state: &RolloutState, inputs: &Inputs) -> Vec<String> {
    let differences = state.measured_runs().filter_map(|run| {
        let answers = list_answers(&GateReport::of(run, state, inputs));
        let expected = list_answers(&GateReport::without_shortcut(run, state, inputs));
        (answers != expected)
            .then(|| format!("the gate of run {} reports {answers:?} instead of {expected:?}", run.number))
    });
    differences.collect()
}

fn list_answers(report: &GateReport<'_>) -> [Option<String>; 5] {
    let rollback = report.rollback().map(|rollback| match rollback {
        Rollback::Run(rejection) => describe_rejection(&rejection),
        Rollback::Members(retries) => describe_isolation(&retries),
    });
    [
        describe_outcome(report.outcome()),
        rollback,
        report.hold().as_ref().map(describe_hold),
        report.step_delay().as_ref().map(describe_step_delay),
        report.window_failure().map(|failure| describe_window_problem(&failure.problem)),
    ]
}
