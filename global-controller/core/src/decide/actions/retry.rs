//! Retry: a person has what failed tried again. After a rollback that is another run, or, when the accepted revision is
//! meant, those that failed to catch up with that; in a run that holds, and after a success, it is the failed members
//! alone.

use std::sync::Arc;

use crds::RollbackMode;

use super::{ActionVerdict, Refusal, Verdict, by, check_present, check_revision, fitting_run, hold_to_end};
use crate::campaign::Which;
use crate::decide::{assignment, draft::Draft, gate};
use crate::decision::EventKind;
use crate::tally::Place;
use crate::{ActionFacts, MemberRecord, Payload, Rollout, Run, Silence, Stage, words};

pub(super) fn judge(draft: &mut Draft<'_>, action: &ActionFacts) -> ActionVerdict {
    check_present(draft)?;
    let Some(rollout) = draft.inputs.desired.rollout().cloned() else {
        return Err(Refusal("the specification is invalid: fix it first".to_owned()));
    };
    let Some(payload) = &rollout.payload else {
        return Err(Refusal("there is nothing to roll out: set spec.workload or spec.manifests".to_owned()));
    };
    let run = fitting_run(draft, action)?.clone();
    if means_catch_up(draft, &run, action, payload) {
        return catch_up(draft, action);
    }
    check_revision(action, &payload.revision, "spec.workload")?;
    if hold_to_end(draft, action)?.is_some() && run.goes_forward() && run.revision == payload.revision {
        return Ok(from_first_step(draft, action, &run));
    }
    let follows = if draft.state.header.quarantine.contains(&payload.revision) {
        check_over(&run, payload)?;
        lift(draft, payload)
    } else {
        check_started(&run, payload)?;
        match run.stage {
            Stage::Succeeded => after_success(draft, Which::Latest)?,
            _ if run.goes_forward() => in_run(draft, &run)?,
            _ => return Err(Refusal(format!("run {} is not over: retry when it is", run.number))),
        }
    };
    draft.state.header.hold = None;
    let now = draft.inputs.now;
    if let Some(run) = draft.run_mut(Which::Latest).filter(|run| run.revision == payload.revision) {
        (run.retry, run.retry_since) = (true, now);
    }
    announce(draft, action, &run, &follows);
    Ok(Verdict::Applied(follows))
}

fn announce(draft: &mut Draft<'_>, action: &ActionFacts, run: &Run, follows: &str) {
    let message = format!("run {}: retried {}: {follows}", run.number, by(action));
    draft.announce(EventKind::Normal, "Retried", &message);
}

/// True if the retry means the members that catch up with what was accepted before the latest run, which was given up.
/// What the specification wants goes before that, and so does a hold.
fn means_catch_up(draft: &Draft<'_>, run: &Run, action: &ActionFacts, payload: &Payload) -> bool {
    let (header, meant) = (&draft.state.header, &action.spec.revision);
    let given_up = run.is_over() && run.is_refused() && header.hold.is_none();
    given_up && header.accepted_revision.as_ref() == Some(meant) && payload.revision != *meant
}

fn catch_up(draft: &mut Draft<'_>, action: &ActionFacts) -> ActionVerdict {
    let Some(run) = draft.run(Which::CatchUp).cloned() else {
        return Err(Refusal("no member catches up with the accepted revision: nothing is to be retried".to_owned()));
    };
    let follows = after_success(draft, Which::CatchUp)?;
    if let Some(run) = draft.run_mut(Which::CatchUp) {
        run.retry = true;
    }
    announce(draft, action, &run, &follows);
    Ok(Verdict::Applied(follows))
}

/// Lets a run begin anew whose records were lost: nobody knows what its steps have shown.
fn from_first_step(draft: &mut Draft<'_>, action: &ActionFacts, run: &Run) -> Verdict {
    draft.state.header.hold = None;
    if let Some(run) = draft.active_run_mut() {
        run.step = 0;
        run.stage = Stage::Updating;
    }
    let follows = "the run goes on from its first step";
    announce(draft, action, run, follows);
    Verdict::Applied(follows.to_owned())
}

fn check_over(run: &Run, payload: &Payload) -> Result<(), Refusal> {
    if run.revision != payload.revision || run.is_over() {
        return Ok(());
    }
    let what = if run.stage == Stage::RollingBack { "is rolling back" } else { "is about to end" };
    Err(Refusal(format!("run {} {what}: retry when that is over", run.number)))
}

fn check_started(run: &Run, payload: &Payload) -> Result<(), Refusal> {
    if run.revision == payload.revision && !run.gives_way() {
        return Ok(());
    }
    Err(Refusal(format!(
        "revision {} was not rolled back: its run starts by itself when nothing is in the way",
        payload.revision
    )))
}

fn lift(draft: &mut Draft<'_>, payload: &Payload) -> String {
    draft.state.header.quarantine.retain(|revision| *revision != payload.revision);
    let next = draft.state.header.runs_started + 1;
    format!(
        "revision {} may be rolled out again, and run {next} brings it when nothing is in the way",
        payload.revision
    )
}

fn in_run(draft: &mut Draft<'_>, run: &Run) -> Result<String, Refusal> {
    let held = held(draft, run);
    if held.is_empty() && gate::has_failed(draft) {
        return Ok("the pause begins anew, and so does measuring".to_owned());
    }
    if held.is_empty() {
        return Err(Refusal(format!(
            "neither a member nor the gate has failed in run {}: nothing is to be retried",
            run.number
        )));
    }
    Ok(format!("{} given the whole deadline again: {}", words::members(held.len()), words::list(&held)))
}

fn after_success(draft: &Draft<'_>, which: Which) -> Result<String, Refusal> {
    let Some(campaign) = draft.state.campaign(which) else { return Ok(String::new()) };
    let (run, records) = (&campaign.run, &draft.state.members);
    let (back, given_back) = (campaign.returned(records), campaign.given_back(records));
    if !back.is_empty() {
        let (count, names) = (words::members(back.len()), words::list(&back));
        return Ok(format!("revision {} goes again to {count} that failed: {names}", run.revision));
    }
    if !given_back.is_empty() {
        let (count, names) = (words::members(given_back.len()), words::list(&given_back));
        return Err(Refusal(format!("{count} still going back: {names}: retry when they are back")));
    }
    if run.catches_up() {
        let why = format!("run {} has succeeded and no failed member is left: nothing is to be retried", run.number);
        return Err(Refusal(why));
    }
    Ok("failures of members that are gone count no more".to_owned())
}

/// Does what a retry has asked for: in the run, after its success, or in the catch-up.
pub(in crate::decide) fn try_again(draft: &mut Draft<'_>, which: Which, rollout: &Rollout) {
    let wanted = rollout.payload.as_ref().map(|payload| &payload.revision);
    let held = draft.more || rollout.paused || !draft.inputs.hub_fresh;
    let is_meant = |run: &&Run| run.retry && !held && (which == Which::CatchUp || Some(&run.revision) == wanted);
    let Some(run) = draft.run(which).filter(is_meant).cloned() else { return };
    match run.stage {
        Stage::Succeeded => take_again(draft, which),
        _ if run.goes_forward() => start_again(draft, &run),
        // The next run does it.
        _ => return,
    }
    let done = !draft.more;
    if let Some(run) = draft.run_mut(which).filter(|_| done) {
        run.retry = false;
    }
}

/// Members that stay as they are until a person has them tried again: what Git has set back, and where nothing returns by
/// itself also those that have failed.
fn held(draft: &mut Draft<'_>, run: &Run) -> Vec<String> {
    let Some(tally) = draft.tally(Which::Latest) else { return Vec::new() };
    let places = match run.strategy.failure_rules.mode {
        RollbackMode::Manual => &[Place::OwnedByGit, Place::Overdue, Place::Sick][..],
        RollbackMode::Automatic => &[Place::OwnedByGit],
    };
    places.iter().flat_map(|place| tally.roster.names(*place)).collect()
}

/// Gives held members their assignment under a new fence, and all their time.
fn start_again(draft: &mut Draft<'_>, run: &Run) {
    if gate::has_failed(draft) {
        gate::restart(draft, "GateRestarted", "the pause begins anew, and so does measuring");
    }
    let since = draft.inputs.now;
    for name in held(draft, run) {
        // One that Git has set back again was tried.
        if draft.state.members.get(&name).is_some_and(|record| record.tried_at >= run.retry_since) {
            continue;
        }
        if !draft.may_change(&name) {
            return;
        }
        draft.change_record(Which::Latest, &name, |record| {
            record.stage = record.stage.counted_from(since);
            record.silence = Silence::None;
            record.tried_at = since;
        });
        let standing = draft.state.members.get(&name).map(|record| record.standing).unwrap_or_default();
        assignment::repeat(draft, &name, standing);
    }
}

/// Makes failed members that are back as if they had never been told: they stand at the end of the plan and catch up
/// like those who join.
fn take_again(draft: &mut Draft<'_>, which: Which) {
    let Some(campaign) = draft.state.campaign(which) else { return };
    let (number, returned) = (campaign.run.number, campaign.returned(&draft.state.members));
    for name in returned.into_iter().map(str::to_owned).collect::<Vec<_>>() {
        if !draft.may_change(&name) {
            return;
        }
        draft.set_record(&name, MemberRecord::new(number));
        let Some(campaign) = draft.state.campaign_mut(which) else { return };
        let begun = campaign.begun().contains(&name);
        campaign.wave_end -= usize::from(begun);
        let members = Arc::make_mut(&mut campaign.members);
        members.retain(|member| *member != name);
        members.push(name);
    }
    let records = draft.state.members.clone();
    if let Some(campaign) = draft.state.campaign_mut(which) {
        campaign.run.failures = campaign.given_back(&records).len();
    }
}
