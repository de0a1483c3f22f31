//! First step: the run is fitted to what the specification and the fleet are by now.
//!
//! A new payload starts a run, if nothing is in the way; else membership, limits, gate, pause and steps follow the
//! specification while the run is on its way.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use crds::{OnDrift, Previous, ReportOutcome};

use super::{
    advance::{begin_step, begin_step_with},
    claims::{self, Holdings},
    clock,
    draft::Draft,
    gate, missing,
};
use crate::campaign::Which;
use crate::catch_up::after_given_up;
use crate::decision::EventKind;
use crate::gates::missing_source;
use crate::plan::{Joiners, Order};
use crate::run::Trial;
use crate::waves::{budget, current_weight, flux_limit};
use crate::{
    Campaign, Clock, Gate, GateSettings, Gating, MemberStage, Millis, Payload, Rollout, Run, Stage, Step, Strategy,
    words,
};

/// Starts a run if the payload is new and nothing is in the way; else fits the latest one to the specification. A
/// rollback comes first, and a payload that was rolled back never again. Tells which members the rollout means and has
/// claimed.
pub(super) fn fit_latest(draft: &mut Draft<'_>, rollout: &Rollout, order: &Order) -> Holdings {
    let new = rollout.payload.as_ref().filter(|payload| is_new(draft, payload));
    let holdings = claims::take(draft, rollout, order, new.is_some());
    if let Some(payload) = new {
        // With more claims to take, those that are missing would be left out.
        let claimed = !holdings.members.is_empty() && !draft.more;
        let measurable = missing_source(rollout, &draft.inputs.gates).is_none();
        if order.missing.is_empty() && claimed && measurable && draft.inputs.hub_fresh {
            start(draft, rollout, payload, holdings.members.clone());
            return holdings;
        }
    }
    learn_payload(draft, rollout);
    follow_membership(draft, rollout, &kept_members(draft, order, &holdings));
    follow_specification(draft, rollout);
    holdings
}

/// Fits the latest run to the specification alone, whose members are what they were.
pub(super) fn follow_specification(draft: &mut Draft<'_>, rollout: &Rollout) {
    follow_limits(draft, Which::Latest, rollout);
    gate::follow(draft, rollout);
    follow_pause(draft, rollout.paused);
    clock::hold(draft, rollout.paused);
    follow_steps(draft, rollout);
}

/// Members that the plan may have: those that the rollout has, and planned ones of which another has a new object.
fn kept_members(draft: &Draft<'_>, order: &Order, holdings: &Holdings) -> Vec<String> {
    if holdings.contested.is_empty() {
        return holdings.members.clone();
    }
    let planned: BTreeSet<&String> = draft.state.planned().iter().collect();
    let contested = holdings.contested.iter().filter(|name| planned.contains(name));
    let kept: BTreeSet<&String> = holdings.members.iter().chain(contested).collect();
    order.members.iter().filter(|name| kept.contains(name)).cloned().collect()
}

/// Learns the payload of a run that was adopted: perhaps nobody knew more of it than what one member got.
fn learn_payload(draft: &mut Draft<'_>, rollout: &Rollout) {
    let (Some(run), Some(payload)) = (draft.run_mut(Which::Latest), &rollout.payload) else { return };
    if run.revision == payload.revision && !run.knows_payload() {
        run.payload.clone_from(&payload.content);
        draft.state.history.learn(&payload.revision, &payload.content);
    }
}

fn is_new(draft: &Draft<'_>, payload: &Payload) -> bool {
    let other = |run: &Run| {
        let wanted_anew = run.revision != payload.revision || run.gives_way();
        wanted_anew && run.stage != Stage::RollingBack
    };
    draft.state.run().is_none_or(other) && !draft.state.header.quarantine.contains(&payload.revision)
}

fn start(draft: &mut Draft<'_>, rollout: &Rollout, payload: &Payload, members: Vec<String>) {
    let number = draft.state.header.runs_started + 1;
    if let Some(old) = draft.active_run() {
        let message = format!(
            "run {} to revision {} is superseded by run {number} to revision {}",
            old.number, old.revision, payload.revision
        );
        draft.announce(EventKind::Normal, "Superseded", &message);
    }
    let total = words::members(members.len());
    draft.state.header.runs_started = number;
    draft.state.header.epoch = draft.inputs.recovery.as_ref().map_or(0, |recovery| recovery.epoch);
    let mut run = new_run(number, rollout, payload, &draft.inputs.gates, draft.inputs.now);
    run.begin_background(draft.inputs.now);
    draft.state.history.begin(&run, rollout.generation);
    draft.state.latest = Some(Campaign::new(run, members));
    draft.state.catch_up = None;
    let message = format!("run {number} brings {total} to revision {}", payload.revision);
    draft.announce(EventKind::Normal, "RunStarted", &message);
    begin_step(draft);
}

/// A run at its very beginning: no step of it has begun.
pub(crate) fn new_run(number: i64, rollout: &Rollout, payload: &Payload, gates: &GateSettings, now: Millis) -> Run {
    let gate_defaults = gates.defaults(rollout.analysis.as_ref());
    let gate = Gate::of(rollout.analysis.as_ref(), &payload.content, gate_defaults.as_ref());
    Run {
        strategy: Strategy::of(rollout),
        gating: Gating { defaults: gate_defaults, gate, trial: Trial::Due, ..Gating::default() },
        ..Run::new(number, payload.clone(), now)
    }
}

/// Lets members join and leave. When all those updated so far have left, the step is taken again with the next in
/// order, since what was learnt from them says nothing about the others.
fn follow_membership(draft: &mut Draft<'_>, rollout: &Rollout, wanted: &[String]) {
    let Some(latest) = &draft.state.latest else { return };
    let (forward, end_before) = (latest.run.goes_forward(), latest.wave_end);
    // Its revision is the accepted one, whatever is wanted by now and can't start yet.
    let welcome = (forward && !latest.run.in_last_step()) || latest.run.stage == Stage::Succeeded;
    let joiners = if welcome { Joiners::Welcome } else { Joiners::TooLate };
    let missing::MeantMembers { members, skipped } = missing::leave_out(draft, rollout, wanted, joiners);
    let members = with_late_leavers(draft, &members);
    let (records, Some(latest)) = (draft.state.members.clone(), draft.state.latest.as_mut()) else { return };
    let plan = latest.replanned(&members, joiners);
    // Those that failed and were given back are no evidence either.
    let begun = plan.0.get(..plan.1).unwrap_or_default();
    let evidence_left = plan.1 < end_before && begun.iter().all(|name| latest.stage_of(&records, name).is_given_back());
    if !forward || (plan.1 > 0 && !evidence_left) {
        latest.take_plan(plan);
        return missing::refill(draft, end_before, &skipped);
    }
    let at_least = plan.1 + 1;
    latest.take_plan(plan);
    let plan = latest.replanned(&members, Joiners::Welcome);
    latest.take_plan(plan);
    latest.run.stage = Stage::Updating;
    latest.run.step = if latest.run.in_last_step() { 0 } else { latest.run.step };
    let is_empty = latest.members.is_empty();
    missing::refill(draft, 0, &skipped);
    if !is_empty {
        begin_step_with(draft, at_least);
    }
    // The step may have become one that they can join.
    draft.more |= missing::has_joiner(draft, wanted);
}

/// The wanted members and, after them, those that left but whose withdrawal must wait for a later decision. They
/// keep their place until then: one that came back in between would else stand beyond its wave, and still be
/// under the assignment of an earlier one.
fn with_late_leavers(draft: &mut Draft<'_>, wanted: &[String]) -> Vec<String> {
    let still: BTreeSet<&str> = wanted.iter().map(String::as_str).collect();
    let told = |name: &String| !matches!(draft.state.stage_of(name), MemberStage::Planned | MemberStage::Withdrawing);
    let leaves = |name: &&String| !still.contains(name.as_str()) && told(name);
    let leavers: Vec<String> = draft.state.begun().iter().filter(leaves).cloned().collect();
    let late = leavers.into_iter().filter(|name| !draft.may_change(name));
    wanted.iter().cloned().chain(late).collect()
}

/// Notes that a person paused or resumed the run.
fn follow_pause(draft: &mut Draft<'_>, paused: bool) {
    let Some(run) = draft.active_run_mut().filter(|run| run.strategy.paused != paused) else { return };
    run.strategy.paused = paused;
    let (reason, message) =
        if paused { ("Paused", "paused: no further member is touched") } else { ("Resumed", "resumed") };
    draft.announce(EventKind::Normal, reason, message);
}

/// Takes over limits, what counts as failure, and what is done about it or about drift. A change applies at once, also
/// to a rollback and to a catch-up.
fn follow_limits(draft: &mut Draft<'_>, which: Which, rollout: &Rollout) {
    let Some(Campaign { run, wave_end, .. }) = draft.state.campaign_mut(which) else { return };
    if run.is_over() && run.stage != Stage::Succeeded {
        return;
    }
    if run.strategy.failure_rules.max_failures != rollout.failures.max_failures {
        run.limits.failures = budget(rollout.failures.max_failures, *wave_end);
    }
    if run.strategy.failure_rules.max_unreachable != rollout.failures.max_unreachable {
        run.limits.unreachable = budget(rollout.failures.max_unreachable, *wave_end);
        run.limits.unreachable_most = run.limits.unreachable_most.max(run.limits.unreachable);
    }
    if run.strategy.max_concurrency != rollout.max_concurrency {
        run.strategy.max_concurrency = rollout.max_concurrency;
        run.limits.flux = flux_limit(rollout.max_concurrency, *wave_end);
    }
    run.strategy.failure_rules = rollout.failures;
    run.strategy.on_drift = rollout.on_drift;
    run.strategy.on_conflict = rollout.on_conflict;
}

/// Takes over steps and soak. They apply to the running run; waves that are done stay done.
fn follow_steps(draft: &mut Draft<'_>, rollout: &Rollout) {
    let Some(run) = draft.active_run_mut() else { return };
    if run.strategy.soak_seconds != rollout.soak_seconds {
        if let Stage::Soaking(clock) = &mut run.stage {
            shift(clock, i64::from(rollout.soak_seconds) - i64::from(run.strategy.soak_seconds));
        }
        run.strategy.soak_seconds = rollout.soak_seconds;
    }
    if run.strategy.steps != rollout.steps && move_to_steps(run, &rollout.steps).is_break() {
        begin_step(draft);
    }
}

/// Finds the run's place among changed steps: the step of the same weight, else the next higher, else the
/// last explicit one, which then adds nobody and still runs its pause. Breaks when that step is to begin.
fn move_to_steps(run: &mut Run, steps: &[Step]) -> ControlFlow<()> {
    let weight = current_weight(run);
    let last_before = run.in_last_step();
    let pause_before = run.strategy.steps.get(run.step).map_or(0, |step| step.pause_seconds);
    run.strategy.steps = steps.to_vec();
    if last_before {
        run.step = steps.len();
        return ControlFlow::Continue(());
    }
    let same_place = steps.get(run.step).is_some_and(|step| step.weight == weight);
    if !same_place {
        let next = steps.iter().position(|step| step.weight >= weight);
        run.step = next.unwrap_or(steps.len().saturating_sub(1));
    }
    match steps.get(run.step) {
        Some(step) if step.weight == weight => {
            if let Stage::Pausing(clock) = &mut run.stage {
                shift(clock, i64::from(step.pause_seconds) - i64::from(pause_before));
            }
            ControlFlow::Continue(())
        }
        _ => {
            run.stage = Stage::Updating;
            ControlFlow::Break(())
        }
    }
}

fn shift(clock: &mut Clock, seconds: i64) {
    match clock {
        Clock::Running { ends_at } => *ends_at += seconds * 1000,
        Clock::Stopped { remaining_millis } => *remaining_millis = (*remaining_millis + seconds * 1000).max(0),
    }
}

/// Goes on with the catch-up after a run that was given up, or begins it when somebody needs it. `ours` are the members
/// that the rollout means and has the claim on. False: nobody is told anything in it.
pub(super) fn fit_catch_up(draft: &mut Draft<'_>, rollout: &Rollout, ours: &[String]) -> bool {
    let Some(mut campaign) = after_given_up(&draft.state) else { return false };
    follow_late_membership(draft, &mut campaign, ours);
    // Failures of members that have left count on.
    if campaign.members.is_empty() && campaign.run.failures == 0 {
        draft.state.catch_up = None;
        return false;
    }
    draft.state.catch_up = Some(campaign);
    follow_limits(draft, Which::CatchUp, rollout);
    if let Some(run) = draft.run_mut(Which::CatchUp) {
        // The rollout stands as its latest run has left it: drift is only reported, once a member has arrived (rule
        // 22).
        run.strategy.on_drift = OnDrift::Report;
    }
    true
}

/// Lets members that need it join, and others leave. Those that were told something in it already have had their turn:
/// in the accepted run itself, or since the backup was made that the store was restored from.
fn follow_late_membership(draft: &Draft<'_>, campaign: &mut Campaign, ours: &[String]) {
    let known: BTreeSet<&String> = campaign.members.iter().collect();
    let belongs = |name: &&String| known.contains(name) || lacks(draft, &campaign.run, name);
    let wanted: Vec<String> = ours.iter().filter(belongs).cloned().collect();
    let plan = campaign.replanned(&wanted, Joiners::Welcome);
    campaign.take_plan(plan);
    let told = |name: &&String| {
        let stage = campaign.stage_of(&draft.state.members, name);
        stage.is_assigned() || stage == MemberStage::Observing
    };
    for name in campaign.beyond().iter().filter(told).cloned().collect::<Vec<_>>() {
        campaign.begin(&name);
    }
}

/// True if somebody needs the catch-up who is not in it. One that was withdrawn and has been forgotten since may be
/// needed again: the next decision takes it up.
pub(super) fn has_newcomers<'a>(draft: &Draft<'_>, ours: impl IntoIterator<Item = &'a String>) -> bool {
    let Some(campaign) = after_given_up(&draft.state) else { return false };
    let known: BTreeSet<&String> = campaign.members.iter().collect();
    ours.into_iter().any(|name| !known.contains(name) && lacks(draft, &campaign.run, name))
}

/// True if a member has not got the accepted revision, as far as anybody knows. One that had it once keeps what was
/// made of it since: a return may have gone where somebody else had put it. One that is still to go back does that
/// first, one that has failed at it gets it by a retry only, and one that kept what was given up keeps it.
fn lacks(draft: &Draft<'_>, accepted: &Run, name: &str) -> bool {
    let state = &draft.state;
    let (Some(record), Some(latest)) = (state.members.get(name), state.run()) else { return true };
    if record.failed_in == accepted.number || record.stage.owes_return() {
        return false;
    }
    let had_it = record.arrived_at.as_ref() == Some(&accepted.revision);
    match record.stage {
        // It was let go, and is meant again.
        MemberStage::Withdrawing => true,
        MemberStage::Skipped => {
            let reported = draft.inputs.report(name);
            reported.is_some_and(|(_, report)| report.outcome == ReportOutcome::Observed)
        }
        MemberStage::Applying { .. } => record.run < latest.number,
        _ if had_it => false,
        // Of a run before the accepted one: it was passed over since.
        MemberStage::Healthy { .. } | MemberStage::Unhealthy { .. } => record.run < accepted.number,
        // Whether it ran that when it was observed last.
        _ => {
            let runs_it = |previous: &Previous| draft.inputs.runs_it(accepted, name, &previous.images);
            !record.previous.as_ref().is_some_and(runs_it)
        }
    }
}
