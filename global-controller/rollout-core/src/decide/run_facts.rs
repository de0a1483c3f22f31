//! Records the facts about each run that the report on releases counts (rule 101).

use crds::{Revision, RunFacts, RunKind, RunOutcome, RunStop, StopCause};

use crate::common::{RunId, Timestamp};
use crate::model::{Cause, Effect, RolloutState, Run, RunHistoryEntry, RunPhase};

/// Returns the facts with which a run starts. `state` does not have the run yet.
pub(super) fn initial_facts(run: &Run, state: &RolloutState) -> RunFacts {
    let last_attempt = state.history.runs.iter().rfind(|entry| entry.revision == run.revision);
    if run.is_successor() {
        RunFacts { kind: RunKind::Successor, ..RunFacts::default() }
    } else if last_attempt.is_some_and(has_failed) {
        RunFacts { kind: RunKind::Retry, ..RunFacts::default() }
    } else {
        RunFacts { undoes: find_undone_revision(run, state), ..RunFacts::default() }
    }
}

/// Returns whether the revision of a run runs again only after a retry.
fn has_failed(entry: &RunHistoryEntry) -> bool {
    match &entry.facts {
        Some(facts) => facts.stop.as_ref().is_some_and(|stop| stop.cause != StopCause::Revert),
        None => matches!(entry.outcome, Some(RunOutcome::RolledBack | RunOutcome::Failed | RunOutcome::Aborted)),
    }
}

/// Returns the accepted revision if a new run returns to the one that was accepted before.
fn find_undone_revision(run: &Run, state: &RolloutState) -> Option<Revision> {
    let accepted = state.accepted_run()?;
    let entry = state.history.runs.iter().find(|entry| entry.number == accepted.id.first_number());
    // If v2 was undone by a return to v1, the next return to v2 releases v2 again.
    if entry.and_then(|entry| entry.facts.as_ref()).is_some_and(|facts| facts.undoes.is_some()) {
        return None;
    }
    let is_return =
        state.runs.iter().any(|other| other.is_accepted() && other.id != accepted.id && other.revision == run.revision);
    is_return.then(|| accepted.revision.clone())
}

/// Records what the runs have done, and ends the holds of those that are no longer progressing.
pub(super) fn record_progress(state: &mut RolloutState, now: Timestamp) {
    let RolloutState { runs, history, .. } = state;
    for entry in &mut history.runs {
        let run = runs.iter().find(|run| run.number == entry.number);
        let Some(facts) = &mut entry.facts else { continue };
        if !run.is_some_and(Run::is_progressing) {
            end_hold(facts, now);
        }
        let Some(run) = run else { continue };
        if facts.succeeded_at.is_none() {
            facts.has_changed = run.effect == Effect::Changed;
            facts.succeeded_at = run.finished_at.filter(|_| run.phase == RunPhase::Succeeded).map(Timestamp::as_millis);
        }
        if facts.stop.is_none() {
            facts.stop = find_stop(run);
        }
    }
}

/// Returns the rejection of a run's revision. A revision that stays accepted has none (rule 55).
fn find_stop(run: &Run) -> Option<RunStop> {
    let failure = run.failure.as_ref().filter(|_| !run.is_accepted())?;
    let cause = match failure.cause {
        Cause::Analysis(_) | Cause::Unattributed(_) => StopCause::Gate,
        Cause::Members => StopCause::Members,
        Cause::User(_) => StopCause::User,
        Cause::Revert => StopCause::Revert,
    };
    Some(RunStop { cause, stage: run.stage_name().as_str().to_owned(), after_success: failure.after_success })
}

/// Starts the hold of each progressing run that is in `held`, and ends those of the others.
pub(super) fn record_holds(state: &mut RolloutState, held: &[RunId], now: Timestamp) {
    let RolloutState { runs, history, .. } = state;
    for run in runs.iter().filter(|run| run.is_progressing()) {
        let entry = history.runs.iter_mut().rfind(|entry| entry.number == run.number);
        let Some(facts) = entry.and_then(|entry| entry.facts.as_mut()) else { continue };
        if held.contains(&run.id) {
            facts.held_since = facts.held_since.or(Some(now.as_millis()));
        } else {
            end_hold(facts, now);
        }
    }
}

fn end_hold(facts: &mut RunFacts, now: Timestamp) {
    facts.held_millis = facts.held_millis_at(now.as_millis());
    facts.held_since = None;
}
