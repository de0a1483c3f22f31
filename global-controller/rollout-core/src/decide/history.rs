//! Updates the history from the result of a decision, and prunes old runs (rules 6 and 48).

use std::collections::BTreeSet;

use crds::{Revision, RunOutcome};

use crate::common::{RunNumber, Timestamp, format};
use crate::model::history::MAX_PAYLOADS_PER_DECISION;
use crate::model::{Effect, History, MAX_PAST_RUNS, MemberPhase, RolloutState, Run, RunPhase};

/// The maximum length of a run's end reason. A hundred of them stay far below the transaction size limit.
const MAX_REASON_CHARS: usize = 256;

/// Updates the history from the result of a decision and prunes old runs. Returns whether more must be pruned than fits
/// in one decision.
///
/// `history_limit` is the number of runs to retain in addition to the latest. `None` retains the maximum.
pub(super) fn update_history(
    state: &mut RolloutState,
    before: &RolloutState,
    history_limit: Option<usize>,
    now: Timestamp,
) -> bool {
    let RolloutState { header, runs, history, .. } = state;
    for run in runs.iter().filter(|run| run.number == header.runs_started || run.is_progressing()) {
        let entry = history.runs.iter().rfind(|entry| entry.number == run.number);
        // A run that was adopted after a store loss has no entry, or one of another revision with its number. Without
        // an entry, its generation is unknown, which the history writes as 0.
        if entry.is_none_or(|entry| entry.revision != run.revision) {
            history.record_start(run, entry.map_or(0, |entry| entry.generation), None);
            history.runs.sort_by_key(|entry| entry.number);
        }
        let entry = history.runs.iter_mut().rfind(|entry| entry.number == run.number);
        if run.expedited_by.is_some()
            && let Some(entry) = entry
        {
            entry.expedited_by.clone_from(&run.expedited_by);
        }
    }
    close_superseded_runs(history, before.run(), runs, now);
    // The entry of a superseded run is closed above, with the run that replaced it. The latest run has no such run.
    let latest = state.header.runs_started;
    for run in state.runs.iter().filter(|run| run.phase != RunPhase::Superseded || run.number == latest) {
        let outcome = outcome_of(run);
        let changed =
            state.history.runs.iter().position(|entry| entry.number == run.number && entry.outcome != outcome);
        let Some(position) = changed else { continue };
        let reason = format::truncate_middle(&end_reason(state, run), MAX_REASON_CHARS);
        if let Some(entry) = state.history.runs.get_mut(position) {
            entry.outcome = outcome;
            entry.finished_at = run.finished_at;
            entry.reason = reason;
        }
    }
    prune_old_runs(state, before, history_limit.unwrap_or(MAX_PAST_RUNS))
}

/// Closes the entries without an outcome whose run was superseded or is no longer kept. `was_latest` is the latest run
/// before this decision.
fn close_superseded_runs(history: &mut History, was_latest: Option<&Run>, runs: &[Run], now: Timestamp) {
    for entry in history.runs.iter_mut().filter(|entry| entry.outcome.is_none()) {
        if runs.iter().any(|run| run.number == entry.number && run.phase != RunPhase::Superseded) {
            continue;
        }
        // If v2 and v3 are superseded at once, both entries name v4, which is still live.
        let mut later = runs.iter().filter(|run| run.number > entry.number);
        let Some(next) = later.clone().find(|run| run.evaluates_members()).or(later.next_back()) else { continue };
        // A rejected run that is dropped before its rollback has ended has still failed.
        let failed = was_latest.filter(|run| run.number == entry.number && run.is_rolled_back());
        entry.outcome = Some(if failed.is_some() { RunOutcome::Failed } else { RunOutcome::Superseded });
        entry.finished_at = Some(now);
        let prefix = failed.map(|failed| format!("{}; ", failed.describe_failure())).unwrap_or_default();
        let reason = format!("{prefix}superseded by run {} (revision {})", next.number, next.revision.short());
        entry.reason = format::truncate_middle(&reason, MAX_REASON_CHARS);
    }
}

/// Returns the outcome of a run, or `None` while it is in progress.
fn outcome_of(run: &Run) -> Option<RunOutcome> {
    let aborted_or = |otherwise| if run.aborted_by().is_some() { RunOutcome::Aborted } else { otherwise };
    match run.phase {
        RunPhase::Succeeded => Some(RunOutcome::Succeeded),
        RunPhase::Superseded => Some(RunOutcome::Superseded),
        RunPhase::RolledBack if run.is_reverted() => Some(RunOutcome::Reverted),
        RunPhase::RolledBack => Some(aborted_or(RunOutcome::RolledBack)),
        RunPhase::Failed => Some(aborted_or(RunOutcome::Failed)),
        RunPhase::Updating
        | RunPhase::Pausing(_)
        | RunPhase::AwaitingApproval
        | RunPhase::Soaking(_)
        | RunPhase::RollingBack => None,
    }
}

/// Returns the reason for a run's outcome, or an empty string while it is in progress.
fn end_reason(state: &RolloutState, run: &Run) -> String {
    match run.phase {
        // The members confirm the revision after such a run has ended.
        RunPhase::Succeeded if run.had_nothing_to_repeat() => "the revision had already passed every stage".to_owned(),
        RunPhase::Succeeded if run.was_no_op() && !run.is_successor() => {
            format!("nothing to do: {} already ran the revision", format::clusters(state.plan.len()))
        }
        RunPhase::Succeeded => {
            let on_revision = state.members_in(run, MemberPhase::is_assigned).len();
            let tolerated = format::tolerated_suffix(&state.failed_members(run));
            let skipped = format::skipped_suffix(&state.skipped_members());
            let partial = format::partial_suffix(&state.partial_members(run));
            let pending = match state.members_in(run, MemberPhase::is_pending).len() {
                0 => String::new(),
                count => format!("; {count} deferred"),
            };
            let no_change_prefix =
                if run.effect == Effect::Changed || run.failures() > 0 { "" } else { "nothing to do: " };
            let healthy = format::clusters(on_revision);
            format!(
                "{no_change_prefix}{healthy} healthy{partial}{tolerated}{pending}{skipped}{}",
                run.unmeasured_suffix()
            )
        }
        RunPhase::RolledBack => run.describe_failure(),
        RunPhase::Failed => format!("{}; not all clusters could be rolled back", run.describe_failure()),
        _ => String::new(),
    }
}

/// Prunes the oldest runs and deletes the payloads that nothing refers to. Returns whether more runs remain to be
/// pruned.
///
/// One transaction can add or delete only [`MAX_PAYLOADS_PER_DECISION`] payloads, and each pruned run may delete one.
///
/// The last accepted run is retained regardless of age, because members may still need to catch up to it. So is the one
/// before it, while a rollback can make it the accepted run again, and every unfinished run.
fn prune_old_runs(state: &mut RolloutState, before: &RolloutState, history_limit: usize) -> bool {
    let RolloutState { history, runs, .. } = state;
    let stored_payloads = &before.history.payloads;
    let added_payloads = history.payloads.keys().filter(|revision| !stored_payloads.contains_key(*revision)).count();
    let capacity = MAX_PAYLOADS_PER_DECISION.saturating_sub(added_payloads);
    let surplus = history.runs.len().saturating_sub(history_limit.min(MAX_PAST_RUNS) + 1);
    let needed_runs: Vec<RunNumber> =
        runs.iter().filter(|run| run.is_accepted() || !run.is_finished()).map(|run| run.number).collect();
    let old_runs =
        history.runs.iter().take(surplus).map(|entry| entry.number).filter(|number| !needed_runs.contains(number));
    let old_runs: BTreeSet<RunNumber> = old_runs.collect();
    let pruned_runs: BTreeSet<RunNumber> = old_runs.iter().copied().take(capacity).collect();
    history.runs.retain(|entry| !pruned_runs.contains(&entry.number));
    let mut referenced_revisions: BTreeSet<Revision> =
        history.runs.iter().map(|entry| entry.revision.clone()).collect();
    referenced_revisions.extend(runs.iter().map(|run| run.revision.clone()));
    let unreferenced: Vec<Revision> =
        history.payloads.keys().filter(|revision| !referenced_revisions.contains(revision)).cloned().collect();
    for revision in unreferenced.iter().take(capacity) {
        history.payloads.remove(revision);
    }
    old_runs.len().max(unreferenced.len()) > capacity
}
