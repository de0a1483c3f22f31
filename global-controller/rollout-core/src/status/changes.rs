//! Attributes a change that an agent reported to whoever caused it (rule 78).

use std::collections::BTreeSet;

use crds::{ActionKind, AppliedChange, Author, ChangeKind, ClusterChange, RunOutcome, truncate_middle};

use crate::common::run_id::UNKNOWN_GENERATION;
use crate::common::{MemberName, RunNumber, Timestamp};
use crate::model::{Cause, RolloutState, Run, RunHistoryEntry};

/// Adds the author and the context to a change on `member`. `state` is that of the rollout with the change's UID. The
/// author is unknown if its history no longer has the run.
pub fn attribute_change(state: &RolloutState, member: &MemberName, applied: AppliedChange) -> ClusterChange {
    let entry = find_history_entry(state, &applied);
    let AppliedChange { started_at, updated_at: _, mut kind, uid, run, revision, summary, outcome, message } = applied;
    let started_at = Timestamp::from_millis(started_at);
    let (author, notes) = match (kind, entry) {
        (ChangeKind::AgentRollback | ChangeKind::DriftRepair, _) => (Author::Agent, Vec::new()),
        (_, None) => (Author::Unknown, Vec::new()),
        (ChangeKind::Rollback, Some(entry)) => attribute_rollback(state, member, entry),
        (ChangeKind::Update | ChangeKind::CatchUp, Some(entry)) => {
            // If v2 succeeded on Monday, a cluster that gets v2 on Tuesday has caught up (rule 35).
            if entry.outcome == Some(RunOutcome::Succeeded) && entry.finished_at.is_some_and(|end| end <= started_at) {
                kind = ChangeKind::CatchUp;
            }
            attribute_update(state, member, entry)
        }
    };
    let time = started_at.to_time();
    let rollout = state.header.name.to_string();
    let scopes = state.scopes_of(&revision);
    ClusterChange { time, rollout, uid, run, revision, scopes, kind, summary, outcome, message, author, notes }
}

/// Returns the entry of the run that made a change. After a store loss, another revision may have the same run number.
fn find_history_entry<'a>(state: &'a RolloutState, change: &AppliedChange) -> Option<&'a RunHistoryEntry> {
    let number = RunNumber::new(change.run);
    state.history.runs.iter().find(|entry| entry.number == number && entry.revision == change.revision)
}

/// Returns the author of a rollback, and its cause as the only note.
fn attribute_rollback(state: &RolloutState, member: &MemberName, entry: &RunHistoryEntry) -> (Author, Vec<String>) {
    // The history outlasts the run, so an old change has only its entry.
    let run = state.runs.iter().find(|run| run.number == entry.number);
    let cause = match run.map(Run::describe_failure) {
        Some(cause) if !cause.is_empty() => cause,
        None if !matches!(entry.outcome, Some(RunOutcome::Succeeded | RunOutcome::Superseded)) => entry.reason.clone(),
        // The run was not rejected, so the member rolled back alone, as within `maxFailures` (rule 28).
        _ => format!("cluster {member} failed"),
    };
    (find_rollback_author(entry, run), vec![truncate_middle(&cause, AppliedChange::MAX_CHARS)])
}

/// Returns the user who asked for a rollback, or else the controller. `run` is that of `entry`, if it is still kept.
fn find_rollback_author(entry: &RunHistoryEntry, run: Option<&Run>) -> Author {
    if let Some(user) = &entry.authors.rolled_back_by {
        return Author::User(user.clone());
    }
    if let Some(author) = &entry.authors.reverted_by {
        return author.clone();
    }
    // If alice aborted v2 and the store was then lost, only the adopted run still names her. Once that run is gone too,
    // the rollback must not be attributed to the controller.
    match run.map(Run::cause) {
        Some(Some(Cause::User(user))) => Author::User(user.clone()),
        Some(Some(Cause::Revert)) => Author::Unknown,
        None if entry.generation == UNKNOWN_GENERATION => Author::Unknown,
        _ => Author::Controller,
    }
}

/// Returns the author of an update, and notes on who else was involved. If bob retries a revision by alice, the change
/// is bob's, and a note names alice.
fn attribute_update(state: &RolloutState, member: &MemberName, entry: &RunHistoryEntry) -> (Author, Vec<String>) {
    let authors = &entry.authors;
    let retried_by = find_member_retry(state, member, entry).or(authors.started_by.as_ref());
    let approvals = authors.actions.iter().filter(|action| action.kind == ActionKind::Approve);
    let approvers: BTreeSet<String> = approvals.map(|action| format!("approved by {}", action.user)).collect();
    let notes = [
        retried_by.map(|_| format!("retry of a revision by {}", authors.provenance.author)),
        entry.expedited_by.as_ref().map(|user| format!("expedited by {user}")),
        // The quotes keep the rollout's own text from passing for another note.
        authors.provenance.change_cause.as_ref().map(|cause| format!("change cause: {cause:?}")),
    ];
    let author = retried_by.cloned().map_or_else(|| authors.provenance.author.clone(), Author::User);
    (author, approvers.into_iter().chain(notes.into_iter().flatten()).collect())
}

/// Returns the user who last retried the revision of `entry` on this member.
fn find_member_retry<'a>(state: &'a RolloutState, member: &MemberName, entry: &RunHistoryEntry) -> Option<&'a String> {
    let retried_at = state.members.get(member)?.retried_at?;
    // If the catch-up to v2 is retried after v3 has started, the action is recorded with the run of v3.
    let entries = state.history.runs.iter().filter(|later| later.number >= entry.number);
    let mut retries = entries.flat_map(|later| &later.authors.actions).filter(|one| one.kind == ActionKind::Retry);
    let retry = retries.rfind(|retry| retry.revision == entry.revision && retry.at <= retried_at)?;
    Some(&retry.user)
}
