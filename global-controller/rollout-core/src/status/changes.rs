//! Attributes a change that an agent reported to whoever caused it (rule 78).

use std::collections::BTreeSet;

use crds::{ActionKind, AppliedChange, Author, ChangeKind, ClusterChange, RunOutcome, truncate_middle};

use crate::common::{MemberName, RunNumber, Timestamp};
use crate::model::{Cause, RolloutState, Run, RunHistoryEntry};

/// Adds the author and the context to a change on `member`. `state` is that of the rollout with the change's UID. The
/// author is unknown if its history no longer has the run.
pub fn attribute_change(state: &RolloutState, member: &MemberName, applied: AppliedChange) -> ClusterChange {
    let AppliedChange { started_at, updated_at: _, mut kind, uid, run, revision, summary, outcome, message } = applied;
    let started_at = Timestamp::from_millis(started_at);
    let entry =
        state.history.runs.iter().find(|entry| entry.number == RunNumber::new(run) && entry.revision == revision);
    let (author, notes) = match (kind, entry) {
        (ChangeKind::AgentRollback | ChangeKind::DriftRepair, _) => (Author::Agent, Vec::new()),
        (_, None) => (Author::Unknown, Vec::new()),
        (ChangeKind::Rollback, Some(entry)) => attribute_rollback(state, member, entry),
        (ChangeKind::Update | ChangeKind::CatchUp, Some(entry)) => {
            if entry.outcome == Some(RunOutcome::Succeeded) && entry.finished_at.is_some_and(|end| end <= started_at) {
                kind = ChangeKind::CatchUp;
            }
            attribute_update(state, member, entry)
        }
    };
    let time = started_at.to_time();
    let rollout = state.header.name.to_string();
    ClusterChange { time, rollout, uid, run, revision, kind, summary, outcome, message, author, notes }
}

fn attribute_rollback(state: &RolloutState, member: &MemberName, entry: &RunHistoryEntry) -> (Author, Vec<String>) {
    let requester =
        entry.authors.rolled_back_by.clone().map(Author::User).or_else(|| entry.authors.reverted_by.clone());
    let run = state.runs.iter().find(|run| run.number == entry.number);
    // The history of an adopted run was lost with the store.
    let author = requester.unwrap_or_else(|| match run.and_then(Run::cause) {
        Some(Cause::User(user)) => Author::User(user.clone()),
        Some(Cause::Revert) => Author::Unknown,
        None if run.is_none() && entry.generation == 0 => Author::Unknown,
        _ => Author::Controller,
    });
    let cause = match run.map(Run::describe_failure) {
        Some(cause) if !cause.is_empty() => cause,
        None if !matches!(entry.outcome, Some(RunOutcome::Succeeded | RunOutcome::Superseded)) => entry.reason.clone(),
        _ => format!("cluster {member} failed"),
    };
    (author, vec![truncate_middle(&cause, AppliedChange::MAX_CHARS)])
}

fn attribute_update(state: &RolloutState, member: &MemberName, entry: &RunHistoryEntry) -> (Author, Vec<String>) {
    let authors = &entry.authors;
    let retried_at = state.members.get(member).and_then(|record| record.retried_at);
    // The retry of a catch-up is recorded with a later run.
    let runs = state.history.runs.iter().filter(|run| run.number >= entry.number);
    let member_retry = runs.flat_map(|run| &run.authors.actions).rfind(|action| {
        action.kind == ActionKind::Retry
            && action.revision == entry.revision
            && retried_at.is_some_and(|at| action.at <= at)
    });
    let retried_by = member_retry.map(|action| &action.user).or(authors.started_by.as_ref());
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
