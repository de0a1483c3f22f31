//! The end of a run that was refused: every touched member returns to its own previous state, or with
//! `rollback.scope: Member` those in flux are waited for.

use super::{assignment, draft::Draft, membership};
use crate::campaign::Which;
use crate::decision::EventKind;
use crate::returns::Way;
use crate::tally::{Place, Tally};
use crate::{MemberStage, Run, Stage, words};

/// Goes on with what is under way. Neither a pause nor a silent hub keeps it, and it needs no valid object.
pub(super) fn proceed(draft: &mut Draft<'_>) {
    match draft.state.run().map(|run| &run.stage) {
        Some(Stage::RollingBack) => {
            if draft.news.is_none() {
                membership::forget_gone(draft);
            }
            give_back(draft);
            end_rollback(draft);
        }
        Some(Stage::Finishing) => {
            take_back_undelivered(draft);
            end_given_up(draft);
        }
        _ => {}
    }
}

/// Tells so many to return that no more are on their way than may be. The silent are on no way: they are told at once.
fn give_back(draft: &mut Draft<'_>) {
    let Some(run) = draft.state.rolling_back().cloned() else { return };
    let returns = draft.returns();
    let limit = run.strategy.failure_rules.return_concurrency.of_rounded_up(returns.total()).max(1);
    let mut room = limit.saturating_sub(returns.count(Way::Returning) + returns.count(Way::Unheard));
    let mut from = 0;
    loop {
        let ways: &[Way] = if room > 0 { &[Way::Untold, Way::UntoldSilent] } else { &[Way::UntoldSilent] };
        let Some((position, name)) = draft.returns().roster.next_in(ways, from) else { return };
        if !draft.may_change(&name) {
            return;
        }
        from = position + 1;
        let silent = draft.inputs.is_silent(&name);
        room -= usize::from(!silent);
        send_back(draft, &run, &name, silent);
    }
}

fn send_back(draft: &mut Draft<'_>, run: &Run, name: &str, silent: bool) {
    let since = draft.inputs.now;
    let stage = if silent { MemberStage::Owed } else { MemberStage::Returning { since } };
    assignment::give_back(draft, Which::Latest, run, name, stage);
}

/// Ends the run when nobody is on the way any more.
fn end_rollback(draft: &mut Draft<'_>) {
    let (more, returns) = (draft.more, draft.returns());
    if more || [Way::Untold, Way::UntoldSilent, Way::Returning, Way::Unheard].iter().any(|way| returns.count(*way) > 0)
    {
        return;
    }
    let (overdue, owed) = (returns.roster.names(Way::Overdue), returns.roster.names(Way::Owed));
    let returned = returns.count(Way::Returned);
    let now = draft.inputs.now;
    let Some(run) = draft.run_mut(Which::Latest) else { return };
    run.finished_at = Some(now);
    run.stage = if overdue.is_empty() { Stage::RolledBack } else { Stage::Failed };
    let number = run.number;
    let owed = owed_text(&owed);
    if overdue.is_empty() {
        draft.state.header.settled_run = number;
        let message = format!("run {number}: {} back to what they ran before{owed}", words::members(returned));
        draft.announce(EventKind::Warning, "RolledBack", &message);
    } else {
        let message = format!(
            "run {number}: {} not back to what they ran before within their deadline: {}; {returned} are back{owed}",
            words::members(overdue.len()),
            words::list(&overdue)
        );
        draft.announce(EventKind::Warning, "RollbackIncomplete", &message);
        draft.state.header.held_for = Some("RollbackIncomplete".to_owned());
    }
    // What waited for the end of the rollback is looked at in a decision of its own.
    draft.more = true;
}

fn owed_text(owed: &[String]) -> String {
    match owed.len() {
        0 => String::new(),
        count => format!("; {} unreachable and owed the return: {}", words::members(count), words::list(owed)),
    }
}

/// Takes members in flux back that are silent, or without the workload, and so may not have got the revision yet. It is
/// in quarantine, so their assignment is replaced by a return before it finds them.
fn take_back_undelivered(draft: &mut Draft<'_>) {
    let Some(run) = draft.state.run().cloned() else { return };
    let missing = draft.tally(Which::Latest).map(|tally| tally.roster.names(Place::Missing)).unwrap_or_default();
    let in_flux = |name: &&String| draft.state.stage_of(name).is_in_flux();
    for name in draft.state.begun().iter().filter(in_flux).cloned().collect::<Vec<_>>() {
        let silent = draft.inputs.is_silent(&name);
        if (silent || missing.contains(&name)) && draft.may_change(&name) {
            send_back(draft, &run, &name, silent);
        }
    }
}

fn end_given_up(draft: &mut Draft<'_>) {
    let under_way = |tally: &Tally| tally.in_flux > 0 || tally.count(Place::Returning) > 0;
    let Some(healthy) = draft.tally(Which::Latest).filter(|tally| !under_way(tally)).map(|tally| tally.assigned) else {
        return;
    };
    let now = draft.inputs.now;
    if draft.more {
        return;
    }
    let Some(run) = draft.run_mut(Which::Latest) else { return };
    run.stage = Stage::GivenUp;
    run.finished_at = Some(now);
    let message = format!(
        "run {}: {} failed, {} allowed; {} healthy and keep revision {}, which is not rolled out again",
        run.number,
        words::members(run.failures),
        run.limits.failures,
        words::members(healthy),
        run.revision
    );
    draft.announce(EventKind::Warning, "Failed", &message);
}
