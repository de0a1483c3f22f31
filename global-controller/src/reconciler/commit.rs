//! Commits a decision atomically: the state, the assignments and the decision record are one transaction. The
//! transaction carries the leader-term fence ([`TermFence`]), so the store rejects it once another replica leads.

use crds::{DecisionRecord, Fence, Payload, Revision, RolloutAssignmentSpec};
use rollout_core::replay::{RecordedInputs, RecordingGap, digest};
use rollout_core::{Command, Decision, History, Millis, RolloutState};
use serde::Serialize;
use serde_json::value::RawValue;
use store::{MAX_TXN_BYTES, Op, Precondition, Store, TermFence, TxnOutcome, WriteError};
use tracing::Instrument as _;

use super::events::EventEmitter;
use super::recorder::{BASE_INTERVAL, MAX_RECORDED_BYTES};
use crate::cache::{SharedHub, SharedMirror};
use crate::common::metrics::Metrics;
use crate::common::records::{
    HeaderRecord, HubRecord, PlanRecord, ReplayableDecision, decision_record, decode, put, unchanged,
};
use crate::common::{fault, keys};
use crate::status::history;

/// Number of decisions retained per rollout. The last 200 can be replayed, because each only needs the records since
/// the last one with full inputs, which is at most `BASE_INTERVAL` decisions older.
pub(crate) const RETAINED_DECISIONS: u64 = 200 + BASE_INTERVAL;
/// Maximum number of decisions moved to the journal per new decision. Normally there is one, unless a crash left more.
pub(crate) const ARCHIVE_BATCH_SIZE: usize = 10;
/// Keys deleted per transaction, within the store's limit of 100 operations.
const DELETE_BATCH_SIZE: usize = 90;

/// Transaction bytes reserved for conditions: 100 keys of at most 1 KiB. Real keys are much shorter.
const CONDITIONS_BYTES: usize = 100 * 1024;

/// A [`crds::FullPayload`] to write. The manifests stay JSON, so that the decision loop never parses them.
#[derive(Serialize)]
struct PayloadRecord<'a> {
    #[serde(flatten)]
    payload: &'a Payload,
    #[serde(skip_serializing_if = "Option::is_none")]
    manifests: Option<Box<RawValue>>,
}

/// The reason why a decision was not committed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("failed to encode a record")]
    Encode(#[from] serde_json::Error),
    #[error("failed to write to the store")]
    Write(#[from] WriteError),
    #[error("failed to read from the store")]
    Read(#[from] store::ReadError),
    #[error("the spec changed after the decision was computed")]
    SpecChanged,
    #[error("conflict with another write; current revisions: {found:?}")]
    Conflict { found: Vec<(String, Option<u64>)> },
}

/// The state that a decision was based on.
pub(super) struct DecisionBasis {
    pub(super) state: RolloutState,
    /// The revision of the stored header, or `None` if nothing is stored yet.
    pub(super) header_revision: Option<u64>,
    /// The inputs needed to replay the decision, or `None` if nothing changed.
    pub(super) recorded_inputs: Option<RecordedInputs>,
    /// The payload revision that the spec on the hub requested.
    pub(super) desired_revision: Option<Revision>,
    /// The time of the decision.
    pub(super) now: Millis,
}

/// The outcome of an attempt to commit a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommitOutcome {
    Unchanged,
    /// The decision was committed at this store revision.
    Committed {
        revision: u64,
    },
    Fenced,
}

/// Returns the condition that the hub record is unchanged since the mirror last saw it.
pub(super) fn hub_record_condition(mirror: &SharedMirror) -> Precondition {
    unchanged(keys::HUB.to_owned(), mirror.read().hub_record_revision)
}

/// Everything needed to commit a decision for one rollout.
pub(super) struct Commit<'a> {
    /// The ID of this replica.
    pub(super) replica_id: &'a str,
    pub(super) hub: &'a SharedHub,
    pub(super) mirror: &'a SharedMirror,
    pub(super) store: &'a Store,
    pub(super) metrics: &'a Metrics,
    pub(super) term_fence: TermFence,
    pub(super) epoch: i64,
    pub(super) uid: &'a str,
}

impl Commit<'_> {
    /// Commits the decision and waits until the mirror shows it, so that the next decision builds on it.
    pub(super) async fn run(
        &self,
        basis: &mut DecisionBasis,
        decision: &Decision,
        emitter: &mut EventEmitter<'_>,
    ) -> Result<CommitOutcome, Error> {
        // Every decision that changes anything increments the counter.
        if decision.state.header.decisions == basis.state.header.decisions {
            return self.clean_up(&decision.state).await;
        }
        let span = telemetry::span("decide", self.uid, decision.state.header.runs_started);
        self.commit(basis, decision, emitter).instrument(span).await
    }

    async fn commit(
        &self,
        basis: &mut DecisionBasis,
        decision: &Decision,
        emitter: &mut EventEmitter<'_>,
    ) -> Result<CommitOutcome, Error> {
        let record = decision_record(decision, basis.now, (self.replica_id, self.term_fence.0));
        let mut operations = self.state_ops(basis, decision)?;
        operations.extend(self.history_ops(basis, &decision.state.history)?);
        operations.extend(history::record_finished_runs(&basis.state, &decision.state)?);
        operations.push(self.decision_record_op(&operations, basis, decision, &record)?);
        let mut conditions = vec![unchanged(keys::header(self.uid), basis.header_revision)];
        conditions.extend(self.claim_conditions(decision));
        if decision.commands.contains(&Command::AcceptHub) {
            conditions.push(hub_record_condition(self.mirror));
        }
        if decision.state.header.runs_started > basis.state.header.runs_started {
            fault::crash_point(fault::Stage::Plan);
        }
        fault::crash_point(fault::Stage::Decide);
        let outcome = self.write(conditions, operations).await?;
        if matches!(outcome, CommitOutcome::Committed { .. }) {
            history::end_traces(&basis.state, &decision.state);
            for event in &record.events {
                tracing::info!(
                    rollout = record.rollout,
                    reason = event.reason,
                    detail = event.message,
                    "committed decision"
                );
            }
            let number = record.number;
            emitter.emit_committed(self.uid, record);
            if let Err(error) = self.archive_old_decisions(number).await {
                // The decision is committed regardless. The next commit archives what is left.
                tracing::debug!(
                    uid = self.uid,
                    error = crate::common::logging::with_causes(&error),
                    "failed to move decisions to the journal"
                );
            }
        }
        Ok(outcome)
    }

    async fn write(&self, conditions: Vec<Precondition>, operations: Vec<Op>) -> Result<CommitOutcome, Error> {
        let started = std::time::Instant::now();
        let result = self.store.txn(Some(self.term_fence), conditions, operations).await;
        let label = match &result {
            Ok(TxnOutcome::Committed { .. }) => "ok",
            Ok(TxnOutcome::Conflict { .. }) => "conflict",
            Ok(TxnOutcome::Fenced) => "fenced",
            Err(_) => "error",
        };
        self.metrics.observe("commit", label, started);
        match result? {
            TxnOutcome::Committed { revision } => {
                self.mirror.wait_for(revision).await;
                Ok(CommitOutcome::Committed { revision })
            }
            TxnOutcome::Conflict { current } => Err(Error::Conflict { found: current }),
            TxnOutcome::Fenced => Ok(CommitOutcome::Fenced),
        }
    }

    /// Returns the conditions for claims: an acquired claim must be free, and a released claim must be unchanged.
    fn claim_conditions(&self, decision: &Decision) -> Vec<Precondition> {
        let mirror = self.mirror.read();
        let conditions = decision.commands.iter().filter_map(|command| match command {
            Command::Claim { member, target, .. } => Some(Precondition::Absent { key: keys::claim(member, target) }),
            Command::Release { member, target } => mirror
                .claims()
                .revision(member, target)
                .map(|revision| Precondition::AtRevision { key: keys::claim(member, target), revision }),
            _ => None,
        });
        conditions.collect()
    }

    /// Returns the operations that write a decision's state and execute its commands.
    ///
    /// The store allows 100 operations per transaction, including conditions. A decision uses at most 90 for members
    /// (three each for up to 30 removed members) and claims (two each, including the condition). The other 10 are the
    /// header, the plan, the decision record, up to six history operations and the header's condition.
    fn state_ops(&self, basis: &DecisionBasis, decision: &Decision) -> Result<Vec<Op>, Error> {
        let state = &decision.state;
        let mut operations = vec![put(keys::header(self.uid), &HeaderRecord::of(state))?];
        let plan = PlanRecord::of(state);
        if plan != PlanRecord::of(&basis.state) || basis.header_revision.is_none() {
            operations.push(put(keys::plan(self.uid), &plan)?);
        }
        for member in &decision.changed_members {
            let key = keys::member(self.uid, member);
            operations.push(match state.members.get(member) {
                Some(record) => put(key, record)?,
                None => Op::Delete { key },
            });
        }
        for command in &decision.commands {
            match command {
                Command::Assign { member, spec } => operations.push(self.assign_op(member, spec)?),
                Command::Forget { member } => operations.extend(self.delete_member_ops(member, &state.header.name)),
                Command::DeleteUpload { member } => {
                    operations.push(Op::Delete { key: keys::uploaded_assignment(member, &state.header.name) });
                }
                Command::Claim { member, target, claim } => {
                    operations.push(put(keys::claim(member, target), claim)?);
                }
                Command::Release { member, target } => {
                    operations.push(Op::Delete { key: keys::claim(member, target) });
                }
                Command::SetRetained { uid, member, state } => {
                    let key = keys::retained(uid, member);
                    operations.push(match state {
                        Some(state) => put(key, state)?,
                        None => Op::Delete { key },
                    });
                }
                Command::AcceptHub => {
                    let accepted = self.mirror.read().hub_record.accepted + 1;
                    operations.push(put(keys::HUB.to_owned(), &HubRecord { accepted, ..HubRecord::default() })?);
                }
                // Events are published after the commit. The finalizer release is recorded in the header.
                Command::EmitEvent { .. } | Command::ReleaseFinalizer => {}
            }
        }
        Ok(operations)
    }

    /// Returns the operations that update the run history and its payloads. There are at most five, and recording
    /// finished runs in the journal adds a sixth.
    fn history_ops(&self, basis: &DecisionBasis, after: &History) -> Result<Vec<Op>, Error> {
        let before = &basis.state.history;
        let mut operations = Vec::new();
        if after.runs != before.runs {
            operations.push(put(keys::history(self.uid), &after.runs)?);
        }
        for (revision, payload) in after.payloads.iter().filter(|(name, _)| !before.payloads.contains_key(*name)) {
            let manifests = self.manifests_from_hub(basis, revision, payload)?;
            let full = PayloadRecord { payload, manifests };
            operations.push(put(keys::payload(self.uid, revision), &full)?);
        }
        let deleted = before.payloads.keys().filter(|revision| !after.payloads.contains_key(*revision));
        operations.extend(deleted.map(|revision| Op::Delete { key: keys::payload(self.uid, revision) }));
        Ok(operations)
    }

    /// Returns the manifests of a payload from the hub, because decisions only know their hash. Manifests that were
    /// lost with the store and are not in a valid spec on the hub are returned as `None`.
    fn manifests_from_hub(
        &self,
        basis: &DecisionBasis,
        revision: &Revision,
        payload: &Payload,
    ) -> Result<Option<Box<RawValue>>, Error> {
        let Some(expected) = payload.manifests() else { return Ok(None) };
        let object = self.hub.read().rollout_by_uid(self.uid).cloned();
        match object.as_ref().and_then(|object| object.manifests(expected)) {
            Some(manifests) => Ok(Some(manifests.to_owned())),
            // The spec just changed, so the decision must be recomputed.
            None if basis.desired_revision.as_ref() == Some(revision) => Err(Error::SpecChanged),
            None => Ok(None),
        }
    }

    /// Returns the operation that writes the decision record. If the replay inputs do not fit in the transaction, the
    /// record omits them and is marked as not replayable.
    fn decision_record_op(
        &self,
        other_ops: &[Op],
        basis: &mut DecisionBasis,
        decision: &Decision,
        record: &DecisionRecord,
    ) -> Result<Op, Error> {
        let key = keys::decision(self.uid, record.number);
        let mut replayable = ReplayableDecision {
            decision: record.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            digest: digest(&basis.state, decision),
            replay: basis.recorded_inputs.take(),
        };
        let mut op = put(key.clone(), &replayable)?;
        let available = MAX_TXN_BYTES.saturating_sub(other_ops.iter().map(op_size).sum::<usize>() + CONDITIONS_BYTES);
        if op_size(&op) > available.min(MAX_RECORDED_BYTES) {
            replayable.replay = Some(RecordedInputs::NotReplayable { reason: RecordingGap::TooLarge });
            op = put(key, &replayable)?;
        }
        basis.recorded_inputs = replayable.replay;
        Ok(op)
    }

    fn assign_op(&self, member: &str, spec: &RolloutAssignmentSpec) -> Result<Op, Error> {
        // The generation of the assignment fence is the store revision of this transaction, filled in on read.
        let fence = Fence { epoch: self.epoch, generation: 0 };
        let spec = RolloutAssignmentSpec { fence, ..spec.clone() };
        Ok(put(keys::assignment(member, &spec.rollout.name), &spec)?)
    }

    /// Returns the operations that delete a member's assignment and report. Skips keys that a recreated rollout of the
    /// same name has taken over.
    fn delete_member_ops(&self, member: &str, rollout: &str) -> Vec<Op> {
        let mirror = self.mirror.read();
        let is_owned =
            mirror.assignment(member, rollout).is_some_and(|assignment| assignment.spec.rollout.uid == self.uid);
        // Also delete the report, even if it belongs to an earlier rollout of the same name. Nothing else would delete
        // it.
        let keys = [keys::assignment(member, rollout), keys::report(member, rollout)];
        if is_owned { keys.map(|key| Op::Delete { key }).into() } else { Vec::new() }
    }

    /// Moves decisions beyond the retention limit to the journal, including a few left over from a crash. Their replay
    /// inputs are dropped.
    async fn archive_old_decisions(&self, newest: u64) -> Result<(), Error> {
        match newest.checked_sub(RETAINED_DECISIONS) {
            Some(oldest) if oldest > 0 => self.archive_decisions_up_to(oldest).await.map(drop),
            _ => Ok(()),
        }
    }

    /// Moves one batch of the oldest decisions, up to number `last`, to the journal. Returns `None` if there are none.
    async fn archive_decisions_up_to(&self, last: u64) -> Result<Option<CommitOutcome>, Error> {
        let page = self.store.range(&keys::decisions_of(self.uid), None, ARCHIVE_BATCH_SIZE).await?;
        let mut operations = Vec::new();
        for item in page.items.into_iter().filter(|item| item.key <= keys::decision(self.uid, last)) {
            let record = decode::<DecisionRecord>(&item.key, &item.value);
            let moved: Vec<Op> =
                record.map(|record| history::record_decision(self.uid, &record)).transpose()?.into_iter().collect();
            // A single record always fits, because it was written in one transaction.
            if !operations.is_empty() && operations.iter().chain(&moved).map(op_size).sum::<usize>() > MAX_TXN_BYTES / 2
            {
                break;
            }
            operations.extend(moved);
            operations.push(Op::Delete { key: item.key });
        }
        if operations.is_empty() { Ok(None) } else { self.write(Vec::new(), operations).await.map(Some) }
    }

    /// Deletes the records of a rollout that is gone from the hub and from every member. The header is deleted last, so
    /// that the next leader can finish after a crash.
    async fn clean_up(&self, state: &RolloutState) -> Result<CommitOutcome, Error> {
        let is_finished = state.is_fully_deleted() && self.hub.read().rollout_by_uid(self.uid).is_none();
        if !is_finished {
            return Ok(CommitOutcome::Unchanged);
        }
        while let Some(outcome) = self.archive_decisions_up_to(u64::MAX).await? {
            if !matches!(outcome, CommitOutcome::Committed { .. }) {
                return Ok(outcome);
            }
        }
        for prefix in [keys::samples_of(self.uid), keys::payloads_of(self.uid)] {
            let outcome = self.delete_prefix(&prefix).await?;
            if outcome == CommitOutcome::Fenced {
                return Ok(outcome);
            }
        }
        let deleted = [keys::plan(self.uid), keys::history(self.uid), keys::header(self.uid)];
        let deleted = deleted.into_iter().map(|key| Op::Delete { key });
        self.write(Vec::new(), deleted.chain(history::record_abandoned_run(state)?).collect()).await
    }

    /// Deletes all keys with the prefix.
    async fn delete_prefix(&self, prefix: &str) -> Result<CommitOutcome, Error> {
        loop {
            let page = self.store.range(prefix, None, DELETE_BATCH_SIZE).await?;
            if page.items.is_empty() {
                return Ok(CommitOutcome::Unchanged);
            }
            let operations = page.items.into_iter().map(|item| Op::Delete { key: item.key }).collect();
            let outcome = self.write(Vec::new(), operations).await?;
            if !page.more || !matches!(outcome, CommitOutcome::Committed { .. }) {
                return Ok(outcome);
            }
        }
    }
}

/// Deletes the previous states that no rollout has inherited in time (rule 51). The next call retries after a failure.
pub(super) async fn delete_expired_states(store: &Store, mirror: &SharedMirror, term_fence: TermFence, now: Millis) {
    let retained = mirror.read().retained.clone();
    let expired: Vec<Op> =
        retained.expired(now).map(|(uid, member)| Op::Delete { key: keys::retained(uid, member) }).collect();
    for batch in expired.chunks(DELETE_BATCH_SIZE) {
        if !matches!(store.txn(Some(term_fence), Vec::new(), batch.to_vec()).await, Ok(TxnOutcome::Committed { .. })) {
            return;
        }
    }
}

fn op_size(op: &Op) -> usize {
    match op {
        Op::Put { key, value } => key.len() + value.len(),
        Op::Delete { key } => key.len(),
    }
}

#[cfg(test)]
#[path = "commit_test.rs"]
mod commit_test;
