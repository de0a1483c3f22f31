//! Rebuilds one rollout that has unreadable records, without a new epoch and so without affecting any other.
//!
//! The rollout's assignments become uploads, and its header asks for the adoption that follows a store loss (rule 42).
//! Each assignment carries its member's previous state. The agent uploads one that is itself unreadable.
//!
//! Each turn writes one transaction that follows from the mirror. The hold lasts until the last one, so another leader
//! can continue.

use std::collections::{BTreeMap, BTreeSet};

use crds::{ActionKind, ActionOutcome, RolloutAssignment, RolloutAssignmentSpec};
use rollout_core::{
    ActionInfo, Command, Decision, Event, EventKind, HandledAction, Inputs, MemberMap, MemberName, RolloutState,
    RunNumber, WaitingOn,
};
use store::{MAX_TXN_BYTES, Op};

use super::commit::{ARCHIVE_PAGE_SIZE, Commit, CommitOutcome, DELETE_BATCH_SIZE, Error};
use crate::cache::Snapshot;
use crate::cache::mirror::{Mirror, build_assignment};
use crate::cache::unreadable::find_name;
use crate::common::keys::{self, Key};
use crate::common::records::{HeaderRecord, PlanRecord, decision_record, op_size, put, put_compressed, unchanged};

/// What allows a rebuild, which discards the unreadable records.
#[derive(Clone, Copy)]
pub(super) enum Consent<'a> {
    Action(&'a ActionInfo),
    /// No user can act, because the rollout is deleted or its status has no run to name.
    Implied,
}

/// Returns what allows the rebuild of a rollout, or `None` if it stays on hold.
pub(super) fn find_consent(Snapshot { state, inputs, .. }: &Snapshot) -> Option<Consent<'_>> {
    if !inputs.hub_fresh {
        return None;
    }
    let asks_for_rebuild = |action: &&ActionInfo| {
        matches!(action.spec.action, ActionKind::Resume | ActionKind::Abort | ActionKind::Rollback)
            && state.header.handled.get(&action.uid).is_none()
    };
    if let Some(action) = inputs.actions.iter().find(asks_for_rebuild) {
        return Some(Consent::Action(action));
    }
    let is_implied = inputs.desired.is_deleted() || published_run(inputs) == RunNumber::NONE;
    (is_implied && inputs.hub.restored.is_none()).then_some(Consent::Implied)
}

/// Writes the next transaction of a rebuild.
pub(super) async fn write_next(
    commit: &Commit<'_>,
    inputs: &Inputs,
    hold: &WaitingOn,
    consent: Consent<'_>,
) -> Result<CommitOutcome, Error> {
    let uid = &commit.uid;
    let object = commit.hub.read().rollout_by_uid(uid).cloned();
    let name = find_name(object.as_deref(), &commit.mirror.read(), uid);
    let uploads = upload_ops(&commit.mirror.read(), uid, inputs)?;
    if !uploads.is_empty() {
        return commit.write(Vec::new(), uploads).await;
    }
    let discarded = list_discarded_keys(&commit.mirror.read(), uid, &name, inputs);
    let batch: BTreeSet<&String> = discarded.iter().take(DELETE_BATCH_SIZE).collect();
    let mut operations: Vec<Op> = batch.into_iter().map(|key| Op::Delete { key: key.clone() }).collect();
    if discarded.len() > DELETE_BATCH_SIZE {
        return commit.write(Vec::new(), operations).await;
    }

    let stored = commit.mirror.read().partial_rollout(uid).cloned();
    let condition = unchanged(keys::header(uid), stored.as_ref().map(|stored| stored.header_revision));
    if commit.mirror.read().rollout(uid).is_none() {
        // The plan comes before the header, so that the mirror never combines the new header with the old plan.
        operations.push(put_compressed(keys::plan(uid), &PlanRecord::default())?);
    }
    let mut before = stored.map_or_else(|| RolloutState::new(&name.as_str().into(), uid), |stored| stored.state);
    if commit.mirror.read().unreadable.get(&keys::header(uid)).is_some() {
        operations.extend(reset_header(commit, &mut before, &name, inputs).await?);
    }
    let decision = request_adoption(&before, inputs, hold, consent);
    let record = decision_record(&before, &decision, inputs.now, commit.replica_id, commit.term_fence.0);
    operations.push(put_compressed(keys::header(uid), &HeaderRecord::of(&decision.state))?);
    operations.push(put_compressed(keys::decision(uid, record.number), &record)?);
    commit.write(vec![condition], operations).await
}

fn published_run(inputs: &Inputs) -> RunNumber {
    inputs.recovery.as_ref().map_or(RunNumber::NONE, |recovery| RunNumber::new(recovery.status.run))
}

fn has_agent(inputs: &Inputs, member: &MemberName) -> bool {
    inputs.hub.member.is_some() || inputs.members.contains_key(member)
}

/// Returns the next operations that store an assignment and its report as the upload of their member.
fn upload_ops(mirror: &Mirror, uid: &str, inputs: &Inputs) -> Result<Vec<Op>, Error> {
    let uploads = mirror.uploads(uid);
    // Only the agent knows whether an assignment from before a store loss is its latest.
    let needs_upload = |(member, spec): &(&MemberName, &RolloutAssignmentSpec)| {
        has_agent(inputs, member) && !uploads.contains_key(*member) && Some(spec.fence.epoch) == mirror.epoch
    };
    let mut operations = Vec::new();
    let mut bytes = 0;
    for (member, spec) in inputs.assignments.iter().filter(needs_upload).take(DELETE_BATCH_SIZE) {
        let upload = RolloutAssignment { status: inputs.reports.get(member).cloned(), ..build_assignment(spec) };
        let operation = put_compressed(keys::uploaded_assignment(member, &spec.rollout.name), &upload)?;
        bytes += op_size(&operation);
        operations.push(operation);
        if bytes > MAX_TXN_BYTES / 2 {
            break;
        }
    }
    Ok(operations)
}

/// Returns the keys to delete. The unreadable ones come last, so that the hold lasts until the last batch.
fn list_discarded_keys(mirror: &Mirror, uid: &str, name: &str, inputs: &Inputs) -> Vec<String> {
    let uploads = mirror.uploads(uid);
    let records = mirror.partial_rollout(uid).map_or_else(MemberMap::new, |stored| stored.state.members.clone());
    // No adoption would replace these records, and they may refer to a run that the checkpoint does not have.
    let unmatched = records.keys().filter(|member| !uploads.contains_key(*member));
    let mut discarded: Vec<String> = unmatched.map(|member| keys::member(uid, member)).collect();
    for member in inputs.assignments.keys().filter(|member| !has_agent(inputs, member)) {
        discarded.extend([keys::report(member, name), keys::assignment(member, name)]);
    }
    for key in mirror.unreadable.keys_holding(uid, name) {
        match Key::parse(key) {
            Some(Key::Header { .. } | Key::Plan { .. }) => continue,
            Some(Key::Assignment { member, .. } | Key::UploadedAssignment { member, .. })
                if !uploads.contains_key(member) =>
            {
                // Without this record, the agent is asked for its assignments.
                let agent = inputs.hub.member.as_ref().map_or(member, |hub| hub.name.as_str());
                discarded.extend([keys::report(member, name), keys::upload_complete(agent)]);
            }
            _ => {}
        }
        discarded.push(key.clone());
    }
    discarded
}

/// Replaces an unreadable header with one that fits the stored decisions. Returns the operation that removes the runs that
/// the checkpoint does not know from the history.
async fn reset_header(
    commit: &Commit<'_>,
    state: &mut RolloutState,
    name: &str,
    inputs: &Inputs,
) -> Result<Option<Op>, Error> {
    let uid = &commit.uid;
    let mut runs = std::mem::take(&mut state.history.runs);
    *state = RolloutState::new(&name.into(), uid);
    let decisions = commit.store.range(&keys::decisions_of(uid), None, ARCHIVE_PAGE_SIZE).await?;
    if let Some(Key::Decision { number, .. }) = decisions.items.last().and_then(|item| Key::parse(&item.key)) {
        state.header.decisions = number;
    }
    let count = runs.len();
    runs.retain(|run| run.number <= published_run(inputs));
    Ok((runs.len() < count).then(|| put(keys::history(uid), &runs)).transpose()?)
}

/// Returns the decision that ends the hold. An abort or a rollback stays pending, and is applied after the adoption.
fn request_adoption(before: &RolloutState, inputs: &Inputs, hold: &WaitingOn, consent: Consent<'_>) -> Decision {
    let mut state = before.clone();
    let header = &mut state.header;
    header.decisions += 1;
    header.decided_at = inputs.now.max(header.decided_at);
    let mut requested_at = inputs.now;
    let mut author = String::new();
    if let Consent::Action(action) = consent {
        requested_at = action.created_at;
        author = format!(" at the request of {}", action.spec.user);
        if action.spec.action == ActionKind::Resume {
            let message =
                "The records are rebuilt. A run that is not finished then waits for another resume, or an abort.";
            let outcome = ActionOutcome::Applied;
            let handled = HandledAction {
                uid: action.uid.clone(),
                outcome,
                message: message.to_owned(),
                at: inputs.now,
                rejection: None,
            };
            header.handled.push(handled, &inputs.actions);
        }
    }
    let has_runs = header.runs_started.max(published_run(inputs)) > RunNumber::NONE;
    header.rebuild_requested_at = has_runs.then_some(requested_at);
    let cause = hold.describe_problem().unwrap_or_default();
    let event = Event {
        kind: EventKind::Warning,
        reason: "RecordsDiscarded".into(),
        message: format!("Rebuilding the records from the status and the assignments{author}, because {cause}"),
        run: None,
        evidence: BTreeMap::new(),
    };
    let commands = vec![Command::EmitEvent { event }];
    Decision { state, commands, changed_members: BTreeSet::new(), has_more: true, wake_at: None }
}

#[cfg(test)]
#[path = "rebuild_test.rs"]
mod tests;
