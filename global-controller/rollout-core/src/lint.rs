//! Checks the invariants of a rollout's state and decisions, and describes each violation.
//!
//! A [`Campaign`] is the latest run or the catch-up, and its plan is its ordered member list. A [`Tally`] counts its
//! members by progress.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{
    ActionKind, ActionOutcome, FailureTolerance, Intent, OnDrift, Revision, RollbackMode, RolloutAssignmentSpec,
    StagePhase,
};

use crate::common::format;
use crate::model::claims::targets_of;
use crate::progress::tally::{MemberCategory, Tally};
use crate::{
    Campaign, Claims, Command, Decision, History, Inputs, MAX_PAST_RUNS, MemberPhase, MemberRecord, RolloutState, Run,
    RunPhase, Target, UpdateStatus, Weight, detect_hub_restore, is_recovering,
};

/// Returns a description of every invariant that the state violates.
///
/// `inputs` may be older than the state, as is the case right after a decision.
pub fn lint(state: &RolloutState, inputs: &Inputs) -> Vec<String> {
    let mut violations = Vec::new();
    lint_plans(state, &mut violations);
    if let Some(run) = state.run() {
        lint_run(state, run, &mut violations);
        // After a store loss, member records are rebuilt one at a time.
        if !is_recovering(state, inputs) {
            lint_members(state.members.iter(), run, inputs, &mut violations);
        }
    }
    // While the hub is restored from a backup, decisions ignore its spec, so the state may record a deletion that the
    // hub does not show.
    let is_hub_restored =
        inputs.hub.restored.is_some() || detect_hub_restore(&state.header, &inputs.desired, &inputs.hub).is_some();
    lint_history(state, &mut violations);
    lint_header(state, is_hub_restored || inputs.desired.is_deleted(), &mut violations);
    violations
}

/// Returns a description of every invariant that a decision violates.
///
/// If the run's position and membership are unchanged, only the changed members are checked, so the cost does not grow
/// with the fleet.
///
/// `tally` is that of the latest run after the decision, if the caller has it. Recovery leaves none.
pub(crate) fn lint_decision(
    before: &RolloutState,
    decision: &Decision,
    inputs: &Inputs,
    tally: Option<&Tally>,
) -> Vec<String> {
    let state = &decision.state;
    let mut violations = match state
        .run()
        .filter(|_| is_same_position(before, state) && (tally.is_some() || !is_recovering(state, inputs)))
    {
        Some(run) => {
            let changed = decision.changed_members.iter().filter_map(|name| state.members.get_key_value(name));
            let mut violations = Vec::new();
            lint_members(changed, run, inputs, &mut violations);
            violations
        }
        None => lint(state, inputs),
    };
    violations.extend(lint_assignments_with(decision, inputs, tally));
    violations.extend(lint_approvals(before, state, inputs));
    violations
}

/// Returns a description of every way in which the change from `before` to `state` bypasses an approval (rule 9).
///
/// Only an `Approve` action removes a pending approval. Until then, the started waves do not grow beyond its weight.
pub fn lint_approvals(before: &RolloutState, state: &RolloutState, inputs: &Inputs) -> Vec<String> {
    let mut violations = Vec::new();
    let Some(run) = state.run() else { return violations };
    if run.is_failed_or_aborted() {
        return violations;
    }
    let previous = before.run().filter(|previous| previous.number == run.number);
    let is_applied_now = |uid: &str| {
        let outcome = state.header.handled.get(uid).map(|handled| handled.outcome);
        outcome == Some(ActionOutcome::Applied) && before.header.handled.get(uid).is_none()
    };
    for (index, stage) in run.stages.iter().enumerate().filter(|(_, stage)| stage.phase != StagePhase::Skipped) {
        let old = previous.and_then(|run| Some((run, run.stages.iter().position(|old| old.name == stage.name)?)));
        let (pending, location) = (run.pending_approvals_of(index), format::in_stage(&stage.name));
        let mut required = old.map_or_else(|| pending.clone(), |(run, index)| run.pending_approvals_of(index));
        required.dedup();
        let approvals = inputs
            .actions
            .iter()
            .filter(|action| action.spec.action == ActionKind::Approve && action.spec.stage == stage.name);
        let approved_steps: BTreeSet<i32> =
            approvals.filter(|action| is_applied_now(&action.uid)).map(|action| action.spec.step).collect();
        for weight in required.into_iter().skip(approved_steps.len()) {
            let (percent, started) = (weight.percent(), stage.started);
            require(pending.contains(&weight), &mut violations, || {
                format!("the approval at {percent}%{location} is no longer pending, but was not given")
            });
            let allowed = weight.of(stage.members).max(old.map_or(0, |(run, index)| run.stage_at(index).started));
            // A member that was already started may have moved here from another stage.
            let is_new =
                |name: &String| state.stage_of(name, inputs) == stage.name && !before.started_members().contains(name);
            require(
                started <= allowed || (previous.is_some() && !state.started_members().iter().any(is_new)),
                &mut violations,
                || {
                    format!(
                        "{started} members are in started waves before the approval at {percent}%{location}, {allowed} allowed"
                    )
                },
            );
        }
    }
    // Restored records may list approvals that were given after the backup.
    violations.retain(|_| !is_recovering(before, inputs));
    violations
}

/// Returns whether both states are at the same point of the rollout: the same runs, steps, phases, waves, plan and
/// hold.
fn is_same_position(before: &RolloutState, state: &RolloutState) -> bool {
    let position = |state: &RolloutState| {
        let campaigns = [&state.latest, &state.catch_up].into_iter().flatten();
        let positions = campaigns.map(|campaign| {
            (
                campaign.run.number,
                campaign.run.stage_index,
                campaign.run.step,
                campaign.wave_end,
                campaign.run.phase.clone(),
            )
        });
        let header = &state.header;
        (positions.collect::<Vec<_>>(), header.hold, header.deleting, header.settled_run, header.quarantine.len())
    };
    let members = |state: &RolloutState| state.latest.as_ref().map(|latest| Arc::as_ptr(&latest.members));
    position(before) == position(state) && members(before) == members(state)
}

fn lint_plans(state: &RolloutState, violations: &mut Vec<String>) {
    for campaign in state.latest.iter().chain(&state.catch_up) {
        lint_plan(campaign, violations);
    }
    if let Some(catch_up) = &state.catch_up {
        let is_for_earlier_run = state.run().is_some_and(|run| catch_up.run.number < run.number);
        require(is_for_earlier_run, violations, || {
            format!("catch-up to run {} exists without a later run", catch_up.run.number)
        });
    }
    for name in state.latest.iter().flat_map(Campaign::unstarted_members) {
        let phase = state.phase_of(name);
        let is_unassigned =
            matches!(phase, MemberPhase::Planned | MemberPhase::Withdrawing) || phase.is_rollback_assigned();
        require(is_unassigned, violations, || format!("{name} is {phase:?}, but its wave has not started"));
    }
}

fn lint_plan(campaign: &Campaign, violations: &mut Vec<String>) {
    let (members, wave_end, number) = (&campaign.members, campaign.wave_end, campaign.run.number);
    let distinct: BTreeSet<&String> = members.iter().collect();
    require(distinct.len() == members.len(), violations, || format!("the plan of run {number} lists a member twice"));
    require(wave_end <= members.len(), violations, || {
        format!("run {number} has {wave_end} members in started waves, but only {} in its plan", members.len())
    });
}

fn lint_run(state: &RolloutState, run: &Run, violations: &mut Vec<String>) {
    let phase = &run.phase;
    require(run.step <= run.strategy.steps.len(), violations, || {
        format!("step {} is out of range for {} steps", run.step, run.strategy.steps.len())
    });
    require(run.number == state.header.runs_started, violations, || {
        "the run is not the most recently started run".to_owned()
    });
    require(run.is_finished() == run.finished_at.is_some(), violations, || {
        "a run must have a finish time if and only if it is finished".to_owned()
    });
    let is_valid_phase = match phase {
        RunPhase::Updating
        | RunPhase::Finishing
        | RunPhase::Halted
        | RunPhase::RollingBack
        | RunPhase::RolledBack
        | RunPhase::Failed => true,
        RunPhase::Pausing(_) | RunPhase::AwaitingApproval => !run.is_past_steps(),
        RunPhase::Soaking(_) | RunPhase::Succeeded => run.is_past_steps(),
    };
    require(is_valid_phase, violations, || {
        format!("phase {phase:?} is invalid in step {} of {}", run.step, run.strategy.steps.len())
    });
    let weights: Vec<Weight> = run.strategy.steps.iter().map(|step| step.weight).collect();
    require(weights.is_sorted(), violations, || "step weights decrease".to_owned());
    // A deletion withdraws assignments in any phase of the run.
    let is_wave_complete =
        matches!(phase, RunPhase::Pausing(_) | RunPhase::AwaitingApproval | RunPhase::Soaking(_) | RunPhase::Succeeded);
    if is_wave_complete && !state.header.deleting {
        lint_left_behind(state, run, violations);
    }
    let has_failed = run.is_failed_or_aborted() && !run.awaits_rerun() && !run.failure.reverted;
    require(has_failed == state.header.quarantine.contains(&run.revision), violations, || {
        "a revision must be quarantined if and only if its run failed and is not being retried".to_owned()
    });
    require(
        !run.retry || run.awaits_rerun() || run.phase == RunPhase::Succeeded || run.is_progressing(),
        violations,
        || format!("retry requested for a run that is {phase:?}"),
    );
    let on_hold = state.header.hold.is_some();
    require(!run.is_progressing() || !run.exceeds_budget() || is_manual(run) || on_hold, violations, || {
        format!(
            "the run is progressing with {} failures, {} allowed",
            run.worst_stage().failures,
            run.worst_stage().failure_limit
        )
    });
    if *phase == RunPhase::Succeeded {
        require(state.header.accepted_revision.as_ref() == Some(&run.revision), violations, || {
            "the run succeeded, but its revision is not accepted".to_owned()
        });
    }
}

/// Checks how many members a step left behind. The limit is `maxUnreachable`, plus cordoned members, plus members that
/// are catching up after the run.
fn lint_left_behind(state: &RolloutState, run: &Run, violations: &mut Vec<String>) {
    let is_done = |phase: MemberPhase| {
        matches!(phase, MemberPhase::Healthy { .. } | MemberPhase::Unhealthy { .. }) || phase.is_rollback_assigned()
    };
    let members_left_behind: Vec<&String> =
        state.started_members().iter().filter(|name| !is_done(state.phase_of(name))).collect();
    let allowed = run.limits.unreachable_peak + run.caught_up + run.cordoned_peak;
    require(members_left_behind.len() <= allowed, violations, || {
        let phases: Vec<String> =
            members_left_behind.iter().map(|name| format!("{name} is {:?}", state.phase_of(name))).collect();
        format!("{} after the wave was healthy, {allowed} allowed", format::list(&phases))
    });
}

/// Returns a description of every invariant that the assignments of a decision violate.
pub fn lint_assignments(decision: &Decision, inputs: &Inputs) -> Vec<String> {
    lint_assignments_with(decision, inputs, None)
}

fn lint_assignments_with(decision: &Decision, inputs: &Inputs, latest_tally: Option<&Tally>) -> Vec<String> {
    let mut violations = Vec::new();
    let state = &decision.state;
    let Some(latest) = &state.latest else { return violations };
    let catch_up = state.catch_up.as_ref();
    let mut new_applies = Vec::new();
    let claims = Claims { held: inputs.claims.held.after(&decision.commands), ..Claims::default() };
    let mut results = BTreeMap::new();
    let mut is_claimed = |spec: &RolloutAssignmentSpec| {
        let key = (spec.rollout.run, claims.held.get(&spec.member), spec.workload.as_deref().map(Target::of_assigned));
        *results
            .entry(key)
            .or_insert_with(|| claims.holds_all(&state.header.uid, &spec.member, &objects_of(state, spec)))
    };
    for command in &decision.commands {
        let Command::Assign { member, spec } = command else { continue };
        let is_apply_or_observe = matches!(spec.intent, Intent::Apply | Intent::Observe);
        // Reissuing an assignment with a new assignment fence does not update an additional member, so it is exempt
        // from these checks.
        let uploaded = inputs.recovery.as_ref().and_then(|recovery| recovery.assignments.get(member));
        let existing = inputs.assignments.get(member).into_iter().chain(uploaded.map(|uploaded| &uploaded.spec));
        let is_reissue = existing.into_iter().any(|existing| is_same_assignment(existing, spec));
        require(
            !is_apply_or_observe || is_reissue || !state.header.quarantine.contains(&spec.revision),
            &mut violations,
            || format!("{member} is assigned {} for a quarantined revision", spec.intent.as_str()),
        );
        let is_started = || {
            latest_tally.map_or_else(
                || latest.started_members().contains(member),
                |tally| tally.groups.position(member).is_some(),
            ) || catch_up.is_some_and(|campaign| campaign.started_members().contains(member))
        };
        require(!is_apply_or_observe || is_reissue || is_started(), &mut violations, || {
            format!("{member} is assigned {}, but its wave has not started", spec.intent.as_str())
        });
        if spec.intent == Intent::Apply && !is_reissue {
            new_applies.push((spec.rollout.run, member));
        }
        require(!is_apply_or_observe || is_reissue || is_claimed(spec), &mut violations, || {
            format!("{member} is assigned {} without a claim", spec.intent.as_str())
        });
    }
    // Each run's limits apply only to its own assignments. A catch-up continues regardless of the members of the failed
    // run.
    let inputs = state.effective_inputs(inputs);
    for campaign in [Some(latest), catch_up].into_iter().flatten() {
        let run = &campaign.run;
        let members = new_applies.iter().filter(|(number, _)| *number == run.number);
        for (_, name) in members.clone() {
            let block = inputs.policy_block(run, name, state.members.get(*name));
            violations
                .extend(block.map(|block| format!("{name} is assigned Apply despite a policy ({})", block.reason())));
        }
        let stages: BTreeSet<usize> =
            members.map(|(_, name)| inputs.stage_of(run, name, state.members.get(*name))).collect();
        for stage in stages {
            let cached = latest_tally.filter(|tally| tally.is_valid_for(campaign, &inputs));
            let tally = cached.map_or_else(|| Cow::Owned(Tally::of(campaign, &state.members, &inputs)), Cow::Borrowed);
            lint_limits(&tally, run, stage, &mut violations);
        }
    }
    violations
}

/// Returns whether two assignments have the same revision and run, and `spec` keeps the intent or recalls an update.
fn is_same_assignment(existing: &RolloutAssignmentSpec, spec: &RolloutAssignmentSpec) -> bool {
    let is_recall = (existing.intent, spec.intent) == (Intent::Apply, Intent::Observe);
    (existing.intent == spec.intent || is_recall)
        && existing.revision == spec.revision
        && existing.rollout == spec.rollout
}

/// Returns the objects of an assignment. An assignment of manifests does not list them itself.
fn objects_of(state: &RolloutState, spec: &RolloutAssignmentSpec) -> Vec<Target> {
    if let Some(workload) = &spec.workload {
        return vec![Target::of_assigned(workload)];
    }
    let runs = state.latest.iter().chain(&state.catch_up).map(|campaign| &campaign.run);
    runs.filter(|run| run.number == spec.rollout.run).flat_map(|run| targets_of(&run.payload)).collect()
}

/// Checks the limits that must hold whenever a member of the stage `index` is assigned `Apply`.
fn lint_limits(tally: &Tally, run: &Run, index: usize, violations: &mut Vec<String>) {
    let (stage, counts) = (run.stage_at(index), tally.stage(index));
    let is_reached = stage.has_succeeded() || (run.is_progressing() && index == run.stage_index);
    require(is_reached || run.restoring, violations, || {
        format!("stage {} is updated before it is reached", stage.name)
    });
    require(counts.updating <= stage.concurrency_limit || run.restoring, violations, || {
        format!("{} members updating, {} allowed", counts.updating, stage.concurrency_limit)
    });
    let possibly_failed = stage.failures + counts.updating + counts.unreachable_updating;
    let is_strict = run.strategy.failure_rules.tolerance == FailureTolerance::Strict;
    require(!is_strict || possibly_failed <= stage.failure_limit + 1, violations, || {
        format!(
            "{possibly_failed} members may have failed, {} allowed, and the tolerance is Strict",
            stage.failure_limit
        )
    });
    let unreachable = tally.count(MemberCategory::UnreachableAssigned);
    require(!run.is_progressing() || unreachable <= run.limits.unreachable, violations, || {
        format!(
            "the run is progressing with {unreachable} assigned members unreachable, {} allowed",
            run.limits.unreachable
        )
    });
}

fn is_manual(run: &Run) -> bool {
    run.strategy.failure_rules.mode == RollbackMode::Manual
}

fn lint_members<'a>(
    members: impl Iterator<Item = (&'a String, &'a MemberRecord)>,
    run: &Run,
    inputs: &Inputs,
    violations: &mut Vec<String>,
) {
    for (name, record) in members {
        require(record.run <= run.number, violations, || {
            format!("{name} refers to run {}, but the latest run is {}", record.run, run.number)
        });
        let assigned = record.run == run.number && record.phase.is_assigned();
        let has_assignment = assigned || record.phase.is_rollback_assigned();
        if has_assignment {
            require(record.previous.is_some(), violations, || {
                format!("{name} was updated without a recorded previous state")
            });
            require(record.updated != UpdateStatus::No, violations, || {
                format!("{name} was assigned Apply or Rollback, but is not marked as updated")
            });
        }
        let in_transition = matches!(record.phase, MemberPhase::Applying { .. }) || record.phase.has_pending_rollback();
        let repairs_drift = record.policy.on_drift == OnDrift::Repair;
        require(record.run != run.number || !in_transition || repairs_drift, violations, || {
            format!("{name} is {:?}, but drift repair is off", record.phase)
        });
        require(!(assigned && run.is_finished() && run.is_rolled_back()), violations, || {
            format!("{name} is {:?} after the rollback", record.phase)
        });
        let assignment = inputs.assignments.get(name).filter(|assignment| {
            let spec = assignment;
            let is_expected = if assigned { spec.intent == Intent::Apply } else { spec.intent == Intent::Rollback };
            has_assignment && is_expected && spec.rollout.run == run.number && record.run == run.number
        });
        if let Some(assignment) = assignment {
            let spec = assignment;
            require(spec.revision == run.revision, violations, || {
                format!("{name} is assigned a revision other than the run's")
            });
            // An outdated inherited state is replaced by reissuing the rollback.
            let is_replaced = !assigned && spec.inherited.is_some() && record.inherited.is_none();
            require(is_replaced || spec.previous == record.previous, violations, || {
                format!("{name}: the assignment and the record have different previous states")
            });
        }
    }
}

fn lint_header(state: &RolloutState, may_be_gone: bool, violations: &mut Vec<String>) {
    let header = &state.header;
    require(header.settled_run <= header.runs_started, violations, || "the settled run never started".to_owned());
    require(may_be_gone || !header.finalizer_released, violations, || {
        "finalizer released for a rollout that still exists".to_owned()
    });
    require(header.deleting || !header.finalizer_released, violations, || {
        "finalizer released without a deletion".to_owned()
    });
    // A rollback left over from a run is carried out first.
    let is_released = |phase: MemberPhase| phase == MemberPhase::Withdrawing || phase.is_rollback_assigned();
    let all_withdrawn = state.members.values().all(|record| is_released(record.phase));
    require(!header.finalizer_released || all_withdrawn, violations, || {
        "finalizer released before all members were withdrawn".to_owned()
    });
}

/// Checks that the history's runs are ordered, that all but the latest have an outcome, and that each payload is keyed
/// by its hash.
fn lint_history(state: &RolloutState, violations: &mut Vec<String>) {
    let History { runs, payloads } = &state.history;
    // The latest run and the last two accepted runs are retained in addition to the limit.
    require(runs.len() <= MAX_PAST_RUNS + 3, violations, || format!("the history has too many runs: {}", runs.len()));
    require(runs.is_sorted_by(|entry, next| entry.number < next.number), violations, || {
        "the history's runs are out of order".to_owned()
    });
    let latest = state.run().map(|run| (run.number, &run.revision));
    for entry in runs.iter().filter(|entry| latest != Some((entry.number, &entry.revision))) {
        require(entry.outcome.is_some() || latest.is_none(), violations, || {
            format!("run {} is finished, but has no outcome", entry.number)
        });
    }
    for (revision, payload) in payloads {
        require(Revision::of(payload) == *revision, violations, || {
            format!("payload {revision} does not match its hash")
        });
    }
}

fn require(condition: bool, violations: &mut Vec<String>, message: impl FnOnce() -> String) {
    if !condition {
        violations.push(message());
    }
}
