//! Fourth step: a campaign goes on as far as the evidence carries: from wave to wave, through pauses and the soak, to
//! success, and to members that catch up after it.

use std::collections::BTreeSet;

use crds::GateMode;

use super::{actions, clock, draft::Draft};
use crate::campaign::Which;
use crate::decision::EventKind;
use crate::gates::{Judgement, missing_source};
use crate::plan::Order;
use crate::tally::{Place, Tally};
use crate::waves::{current_weight, flux_limit, raise_limits, wave_end};
use crate::{Clock, Rollout, Run, Stage, words};

/// Takes steps as far as the evidence carries: each turn ends a stage, so the turns are bounded by the steps.
pub(super) fn take_steps(draft: &mut Draft<'_>, rollout: &Rollout, order: &Order) {
    let ran = draft.active_run().is_some();
    while may_proceed(draft, rollout) && turn(draft) {}
    if ran && draft.active_run().is_none() && has_joiners(draft, order) {
        // They catch up, which begins in a decision of its own.
        draft.more = true;
    }
}

/// True if members have joined that the plan doesn't have, because its last step had begun.
fn has_joiners(draft: &Draft<'_>, order: &Order) -> bool {
    let planned: BTreeSet<&String> = draft.state.planned().iter().collect();
    order.members.iter().any(|name| !planned.contains(name))
}

fn may_proceed(draft: &Draft<'_>, rollout: &Rollout) -> bool {
    let measurable = missing_source(rollout, &draft.inputs.gates).is_none();
    let blocked = draft.more || rollout.paused || !measurable || !draft.inputs.hub_fresh;
    let wanted = rollout.payload.as_ref().map(|payload| &payload.revision);
    !blocked && draft.active_run().is_some_and(|run| Some(&run.revision) == wanted)
}

/// Ends the current stage if it may end: everybody is healthy but for failures within budget, which are no longer on
/// their way back, for silent ones within a budget of their own, and for those that a person keeps out.
fn turn(draft: &mut Draft<'_>) -> bool {
    let begun = draft.state.begun().len();
    let Some(tally) = draft.tally(Which::Latest) else { return false };
    let (healthy, silent, cordoned) = (tally.count(Place::Evident), tally.silent(), tally.count(Place::Cordoned));
    let accounted = healthy + tally.given_back() + silent + cordoned;
    if healthy == 0 || accounted < begun || tally.count(Place::Returning) > 0 {
        return false;
    }
    let settings = &draft.inputs.gates;
    let Some(run) = draft.active_run_mut().filter(|run| silent <= run.limits.unreachable) else { return false };
    let is_timer = settings.without_gate(run) == GateMode::TimerOnly;
    run.passed_over = run.passed_over.max(cordoned);
    let (last, pause_seconds, stage) = (run.in_last_step(), run.pause_seconds(), run.stage.clone());
    let gate = Judgement::of(&draft.state, draft.inputs);
    if gate.as_ref().is_some_and(|gate| gate.failure().is_some()) {
        return false;
    }
    match stage {
        Stage::Updating if pause_seconds > 0 => clock::start(draft, last, pause_seconds, healthy),
        Stage::Updating => end_pause(draft, last, healthy),
        Stage::Pausing(clock) | Stage::Soaking(clock) if clock::is_over(clock, draft.inputs.now) => match gate {
            Some(gate) if gate.passes() => {
                draft.announce(EventKind::Normal, "GatePassed", &gate.text);
                if let Some(run) = draft.active_run_mut() {
                    run.gating.passed_on = gate.text;
                }
                end_pause(draft, last, healthy);
            }
            None if is_timer => end_pause(draft, last, healthy),
            _ => return false,
        },
        Stage::AwaitingApproval if gate.is_none_or(|gate| gate.passes()) && is_approved(draft) => {
            finish_step(draft, last, healthy);
        }
        _ => return false,
    }
    true
}

/// Ends a pause. A person may have to let the step go on; one that has done so already has not been too early.
fn end_pause(draft: &mut Draft<'_>, last: bool, healthy: usize) {
    if is_approved(draft) {
        finish_step(draft, last, healthy);
        return;
    }
    if let Some(run) = draft.active_run_mut()
        && let Stage::Pausing(Clock::Running { ends_at }) = run.stage
    {
        run.gating.ended_at = ends_at;
    }
    actions::ask(draft);
}

fn is_approved(draft: &mut Draft<'_>) -> bool {
    let needed = draft.active_run().is_some_and(Run::needs_approval);
    !needed || actions::approve_step(draft)
}

fn finish_step(draft: &mut Draft<'_>, last: bool, healthy: usize) {
    if last {
        return succeed(draft, healthy);
    }
    if let Some(run) = draft.active_run_mut() {
        run.step += 1;
        run.stage = Stage::Updating;
    }
    begin_step(draft);
}

/// Begins the run's current step: resolves its weight and its limits against the members planned now.
pub(super) fn begin_step(draft: &mut Draft<'_>) {
    begin_step_with(draft, 1);
}

/// Begins the run's current step with at least so many members in the waves begun, if there are as many.
pub(super) fn begin_step_with(draft: &mut Draft<'_>, at_least: usize) {
    let Some(latest) = draft.state.latest.as_mut() else { return };
    let (weight, before, planned) = (current_weight(&latest.run), latest.wave_end, latest.members.len());
    latest.wave_end = wave_end(weight, planned, before).max(at_least.min(planned));
    raise_limits(&mut latest.run, latest.wave_end);
    let (run, end) = (&latest.run, latest.wave_end);
    let may = |limit: usize, what: &str| if limit == 0 { String::new() } else { format!(", {limit} may {what}") };
    let (fail, silent) = (may(run.limits.failures, "fail"), may(run.limits.unreachable, "be unreachable"));
    let approval = if run.needs_approval() { "; it waits for approval in the end" } else { "" };
    let message = format!(
        "step {} of {}: {}% are {end} of {}, {} new, at most {} in flux{fail}{silent}{approval}",
        run.step + 1,
        run.strategy.steps.len() + 1,
        weight.percent(),
        words::members(planned),
        end - before,
        run.limits.flux
    );
    draft.announce(EventKind::Normal, "StepStarted", &message);
}

fn succeed(draft: &mut Draft<'_>, healthy: usize) {
    let (now, total) = (draft.inputs.now, words::members(healthy));
    let skipped = words::skipped(&draft.state.skipped());
    let Some(latest) = &draft.state.latest else { return };
    let records = &draft.state.members;
    let tolerated = words::tolerated(&latest.given_back(records));
    let (silent, cordoned) = latest.owed(records, draft.inputs);
    let owed = words::owed((&silent, &cordoned));
    let partial = words::partial(&latest.partial(records));
    let Some(run) = draft.active_run_mut() else { return };
    run.stage = Stage::Succeeded;
    run.finished_at = Some(now);
    let (number, revision, changed) = (run.number, run.revision.clone(), run.changed_members || run.failures > 0);
    let (reason, message) = if changed {
        (
            "Succeeded",
            format!("run {number}: {total} healthy at revision {revision}{partial}{tolerated}{owed}{skipped}"),
        )
    } else {
        (
            "NothingToDo",
            format!("run {number}: {total} ran the images of revision {revision} already{partial}{owed}{skipped}"),
        )
    };
    draft.state.header.settled_run = number;
    draft.state.header.accepted_revision = Some(revision);
    draft.announce(EventKind::Normal, reason, &message);
}

/// True if members may catch up in a campaign now: its run has succeeded, and neither a pause, a silent hub nor its
/// failures hold it. Its revision is the accepted one; another that is wanted by now, and can't start yet, changes
/// nothing about that.
pub(super) fn may_catch_up(draft: &Draft<'_>, which: Which, rollout: &Rollout) -> bool {
    let held = draft.more || rollout.paused || !draft.inputs.hub_fresh;
    !held && draft.run(which).is_some_and(Run::catches_up)
}

/// Lets the next wave of members that catch up begin when nobody is on the way any more, and the one after it when all
/// of that are silent.
pub(super) fn take_along(draft: &mut Draft<'_>, which: Which, rollout: &Rollout) {
    while may_catch_up(draft, which, rollout) && begin_wave(draft, which) {}
}

/// Begins a wave of as many members as may be in flux at once; false when there is nobody left or somebody is on the
/// way.
fn begin_wave(draft: &mut Draft<'_>, which: Which) -> bool {
    let Some(campaign) = draft.state.campaign(which) else { return false };
    let (begun, planned) = (campaign.wave_end, campaign.members.len());
    if begun >= planned || !draft.tally(which).is_some_and(Tally::is_settled) {
        return false;
    }
    let Some(campaign) = draft.state.campaign_mut(which) else { return false };
    let limit = campaign.run.limits.flux.max(flux_limit(campaign.run.strategy.max_concurrency, planned));
    let end = planned.min(begun + limit);
    let names = words::list(campaign.members.get(begun..end).unwrap_or_default());
    campaign.wave_end = end;
    let run = &mut campaign.run;
    raise_limits(run, end);
    run.caught_up += end - begun;
    let message = format!(
        "run {}: {} left to get the accepted revision {}: {names}",
        run.number,
        words::members(end - begun),
        run.revision
    );
    draft.announce(EventKind::Normal, "CatchUpStarted", &message);
    true
}
