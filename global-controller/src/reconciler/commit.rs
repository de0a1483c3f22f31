//! Commits a decision atomically: the state, the assignments and the decision record are one transaction. The
//! transaction carries the leader-term fence ([`TermFence`]), so the store rejects it once another replica leads.

use crds::{DecisionRecord, Fence, Payload, Revision, RolloutAssignmentSpec};
use rollout_core::{Command, Decision, History, RolloutState, Timestamp};
use serde::Serialize;
use serde_json::value::RawValue;
use store::{KeyValue, MAX_TXN_BYTES, Op, Precondition, Store, TermFence, TxnOutcome, WriteError};
use tracing::Instrument as _;

use crate::cache::{SharedHub, SharedMirror};
use crate::common::metrics::Metrics;
use crate::common::records::{
    ClaimsRecord, HeaderRecord, HubRecord, OutboxRecord, PlanRecord, decision_record, decode, op_size, put,
    put_compressed, unchanged,
};
use crate::common::{bundles, fault, keys};
use crate::status::history;

/// Number of decisions retained per rollout.
pub(crate) const RETAINED_DECISIONS: u64 = 250;
/// Number of decisions after which the oldest ones are moved to the journal.
pub(crate) const ARCHIVE_INTERVAL: u64 = 25;
/// Number of decisions that are retained whatever their size, so that the next leader finds their Events.
const MIN_RETAINED_DECISIONS: u64 = 4;
/// Decisions read per page when archiving: more than a rollout normally has.
pub(super) const ARCHIVE_PAGE_SIZE: usize = 500;
/// Keys deleted per transaction,  within the limit of every store backend.
pub(super) const DELETE_BATCH_SIZE: usize = 90;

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
    /// The store revision of the last change to any claim.
    pub(super) claims_version: Option<u64>,
    /// The stored record and its size in bytes, once the decision is committed.
    pub(super) record: Option<(DecisionRecord, usize)>,
    /// The payload revision that the spec on the hub requested.
    pub(super) desired_revision: Option<Revision>,
    /// The notifications to commit with the decision.
    pub(super) outbox: Option<OutboxRecord>,
    /// The time of the decision.
    pub(super) now: Timestamp,
}

/// The outcome of an attempt to commit a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommitOutcome {
    Unchanged,
    Committed,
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
    pub(super) uid: String,
    /// The bytes of the rollout's decision records that the store retains.
    pub(super) allowance: usize,
}

impl Commit<'_> {
    /// Commits the decision and waits until the mirror shows it, so that the next decision builds on it.
    pub(super) async fn run(&self, basis: &mut DecisionBasis, decision: &Decision) -> Result<CommitOutcome, Error> {
        // Every decision that changes anything increments the counter.
        if decision.state.header.decisions == basis.state.header.decisions {
            return self.clean_up(&decision.state).await;
        }
        let span = telemetry::span("decide", &self.uid, decision.state.header.runs_started.get());
        self.commit(basis, decision).instrument(span).await
    }

    async fn commit(&self, basis: &mut DecisionBasis, decision: &Decision) -> Result<CommitOutcome, Error> {
        let unused_chunks = self.store_artifact(basis, &decision.state).await?;
        let record = decision_record(&basis.state, decision, basis.now, self.replica_id, self.term_fence.0);
        let mut operations = self.state_ops(basis, decision)?;
        operations.extend(self.history_ops(basis, &decision.state.history)?);
        operations.extend(history::record_finished_runs(&basis.state, &decision.state)?);
        if let Some(outbox) = &basis.outbox {
            operations.push(put_compressed(keys::outbox(&self.uid, record.number), outbox)?);
        }
        let record_op = put_compressed(keys::decision(&self.uid, record.number), &record)?;
        let record_bytes = op_size(&record_op);
        operations.push(record_op);
        let mut conditions = vec![unchanged(keys::header(&self.uid), basis.header_revision)];
        if decision.commands.iter().any(Command::changes_claim) {
            conditions.push(unchanged(keys::CLAIMS_VERSION.to_owned(), basis.claims_version));
        }
        if decision.commands.contains(&Command::AcceptHub) {
            conditions.push(hub_record_condition(self.mirror));
        }
        if decision.state.header.runs_started > basis.state.header.runs_started {
            fault::crash_point(fault::Stage::Plan);
        }
        fault::crash_point(fault::Stage::Decide);
        let outcome = self.write(conditions, operations).await?;
        if outcome == CommitOutcome::Committed {
            history::end_traces(&basis.state, &decision.state);
            self.metrics.rollouts.record_outcomes(
                &record.rollout,
                &basis.state.history.runs,
                &decision.state.history.runs,
            );
            for event in &record.events {
                tracing::info!(
                    rollout = record.rollout,
                    reason = event.reason.as_str(),
                    detail = event.message,
                    "committed decision"
                );
            }
            basis.record = Some((record, record_bytes));
            if !unused_chunks.is_empty() {
                // After a failure, the next decision deletes them.
                let _ = self.write(Vec::new(), unused_chunks).await;
            }
        }
        Ok(outcome)
    }

    /// Stores the artifact of the spec before any decision refers to it (rule 63). Returns the operations that delete the
    /// artifacts that are unused once `state` is committed. If a write is fenced, so is the decision.
    async fn store_artifact(&self, basis: &DecisionBasis, state: &RolloutState) -> Result<Vec<Op>, Error> {
        let object = self.hub.read().rollout_by_uid(&self.uid).cloned();
        let current = object.as_ref().and_then(|object| object.bundle());
        let stored = self.mirror.read().artifact_keys(&self.uid);
        let is_stored = |artifact: &crds::Artifact| stored.contains(&bundles::first_key(&self.uid, &artifact.hash()));
        let desired_run = state.run().filter(|run| Some(&run.revision) == basis.desired_revision.as_ref());
        if let Some(needed) = desired_run.and_then(|run| run.payload.artifact())
            && !is_stored(needed)
            && current.is_none_or(|(artifact, _)| artifact.digest != needed.digest)
        {
            return Err(Error::SpecChanged);
        }
        if let Some((artifact, bundle)) = current.filter(|(artifact, _)| !is_stored(artifact)) {
            for chunk in bundles::put_ops(&self.uid, &artifact.hash(), bundle) {
                self.write(Vec::new(), vec![chunk]).await?;
            }
        }
        // An invalid or unvalidated spec may still refer to a stored artifact.
        if stored.is_empty() || object.as_ref().is_none_or(|object| object.desired().rollout().is_none()) {
            return Ok(Vec::new());
        }
        let needed = state.needed_artifacts().chain(current.map(|(artifact, _)| artifact));
        let prefixes: Vec<String> = needed.map(|artifact| keys::artifact(&self.uid, &artifact.hash())).collect();
        let unused = stored.into_iter().filter(|key| !prefixes.iter().any(|prefix| key.starts_with(prefix)));
        Ok(unused.take(DELETE_BATCH_SIZE).map(|key| Op::Delete { key }).collect())
    }

    /// Writes a transaction, and waits until the mirror shows it.
    pub(super) async fn write(
        &self,
        conditions: Vec<Precondition>,
        operations: Vec<Op>,
    ) -> Result<CommitOutcome, Error> {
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
                Ok(CommitOutcome::Committed)
            }
            TxnOutcome::Conflict { current } => Err(Error::Conflict { found: current }),
            TxnOutcome::Fenced => Ok(CommitOutcome::Fenced),
        }
    }

    /// Returns the operations that rewrite the rollout's claims, if the commands change any.
    fn claim_ops(&self, commands: &[Command]) -> Result<Vec<Op>, Error> {
        if !commands.iter().any(Command::changes_claim) {
            return Ok(Vec::new());
        }
        let held = self.mirror.read().claims().held_by(&self.uid);
        let key = keys::claims(&self.uid);
        let claims = match ClaimsRecord::of(&held.after(commands)) {
            Some(record) => put_compressed(key, &record)?,
            None => Op::Delete { key },
        };
        Ok(vec![claims, put(keys::CLAIMS_VERSION.to_owned(), &())?])
    }

    /// Returns the operations that write a decision's state and execute its commands.
    ///
    /// Each member needs up to three. Including its conditions, the rest of the transaction has at most 20: the header (2),
    /// the plan, the claims (3), the hub record (2), the history (6), the rejections (4), the notifications and the decision
    /// record.
    fn state_ops(&self, basis: &DecisionBasis, decision: &Decision) -> Result<Vec<Op>, Error> {
        let state = &decision.state;
        let mut operations = vec![put_compressed(keys::header(&self.uid), &HeaderRecord::of(state))?];
        let plan = PlanRecord::of(state);
        if plan != PlanRecord::of(&basis.state) || basis.header_revision.is_none() {
            operations.push(put_compressed(keys::plan(&self.uid), &plan.compact(&basis.state.history))?);
        }
        for member in &decision.changed_members {
            let key = keys::member(&self.uid, member);
            operations.push(match state.members.get(member) {
                Some(record) => put_compressed(key, record)?,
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
                Command::SetRetained { uid, member, state } => {
                    let key = keys::retained(uid, member);
                    operations.push(match state {
                        Some(state) => put_compressed(key, state)?,
                        None => Op::Delete { key },
                    });
                }
                Command::SetRejections { uid, rejections } => {
                    let key = keys::rejections(uid);
                    operations.push(match rejections {
                        Some(rejections) => put_compressed(key, rejections)?,
                        None => Op::Delete { key },
                    });
                }
                Command::AcceptHub => {
                    let accepted = self.mirror.read().hub_record.accepted + 1;
                    operations.push(put(keys::HUB.to_owned(), &HubRecord { accepted, ..HubRecord::default() })?);
                }
                // Events are published after the commit. The finalizer release is recorded in the header.
                Command::EmitEvent { .. }
                | Command::ReleaseFinalizer
                | Command::Claim { .. }
                | Command::Release { .. } => {}
            }
        }
        operations.extend(self.claim_ops(&decision.commands)?);
        Ok(operations)
    }

    /// Returns the operations that update the run history and its payloads. There are at most five, and recording
    /// finished runs in the journal adds a sixth.
    fn history_ops(&self, basis: &DecisionBasis, after: &History) -> Result<Vec<Op>, Error> {
        let before = &basis.state.history;
        let mut operations = Vec::new();
        if after.runs != before.runs {
            operations.push(put(keys::history(&self.uid), &after.runs)?);
        }
        for (revision, payload) in after.payloads.iter().filter(|(name, _)| !before.payloads.contains_key(*name)) {
            let manifests = self.manifests_from_hub(basis, revision, payload)?;
            let full = PayloadRecord { payload, manifests };
            operations.push(put_compressed(keys::payload(&self.uid, revision), &full)?);
        }
        let deleted = before.payloads.keys().filter(|revision| !after.payloads.contains_key(*revision));
        operations.extend(deleted.map(|revision| Op::Delete { key: keys::payload(&self.uid, revision) }));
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
        let Some(expected) = payload.manifests().filter(|manifests| manifests.artifact.is_none()) else {
            return Ok(None);
        };
        let object = self.hub.read().rollout_by_uid(&self.uid).cloned();
        match object.as_ref().and_then(|object| object.manifests(expected)) {
            Some(manifests) => Ok(Some(manifests.to_owned())),
            // The spec just changed, so the decision must be recomputed.
            None if basis.desired_revision.as_ref() == Some(revision) => Err(Error::SpecChanged),
            None => Ok(None),
        }
    }

    fn assign_op(&self, member: &str, spec: &RolloutAssignmentSpec) -> Result<Op, Error> {
        // The generation of the assignment fence is the store revision of this transaction, filled in on read.
        let fence = Fence { epoch: self.epoch, generation: 0 };
        let spec = RolloutAssignmentSpec { fence, ..spec.clone() };
        Ok(put_compressed(keys::assignment(member, &spec.rollout.name), &spec)?)
    }

    /// Returns the operations that delete a member's assignment and report. Skips keys that a recreated rollout of the
    /// same name has taken over.
    fn delete_member_ops(&self, member: &str, rollout: &str) -> Vec<Op> {
        let mirror = self.mirror.read();
        let is_owned = mirror.assignment(member, rollout).is_some_and(|assignment| assignment.rollout.uid == self.uid);
        // Also delete the report, even if it belongs to an earlier rollout of the same name. Nothing else would delete
        // it.
        let keys = [keys::assignment(member, rollout), keys::report(member, rollout)];
        if is_owned { keys.map(|key| Op::Delete { key }).into() } else { Vec::new() }
    }

    /// Moves the decisions beyond the retained number and size to the journal.
    pub(super) async fn archive_old_decisions(&self, newest: u64) -> Result<(), Error> {
        let mut items = self.store.range(&keys::decisions_of(&self.uid), None, ARCHIVE_PAGE_SIZE).await?.items;
        let [last_expired, last_optional] = [RETAINED_DECISIONS, MIN_RETAINED_DECISIONS]
            .map(|count| keys::decision(&self.uid, newest.saturating_sub(count)));
        let mut bytes = 0;
        while let Some(kept) = items.pop_if(|item| {
            item.key > last_optional || (item.key > last_expired && bytes + item.value.len() <= self.allowance)
        }) {
            bytes += kept.value.len();
        }
        self.move_to_journal(items).await.map(drop)
    }

    async fn move_to_journal(&self, items: Vec<KeyValue>) -> Result<CommitOutcome, Error> {
        let mut operations = Vec::new();
        for item in items {
            let record = decode::<DecisionRecord>(&item.key, &item.value);
            let moved =
                record.map(|record| history::record_decision(&self.uid, &record)).transpose()?.unwrap_or_default();
            let is_full = operations.len() + moved.len() > DELETE_BATCH_SIZE
                || operations.iter().chain(&moved).map(op_size).sum::<usize>() > MAX_TXN_BYTES / 2;
            if is_full && !operations.is_empty() {
                self.write(Vec::new(), std::mem::take(&mut operations)).await?;
            }
            operations.extend(moved);
            operations.push(Op::Delete { key: item.key });
        }
        if operations.is_empty() { Ok(CommitOutcome::Unchanged) } else { self.write(Vec::new(), operations).await }
    }

    /// Deletes the records of a rollout that is gone from the hub and from every member. The header is deleted last, so
    /// that the next leader can finish after a crash.
    async fn clean_up(&self, state: &RolloutState) -> Result<CommitOutcome, Error> {
        let is_finished = state.is_fully_deleted() && self.hub.read().rollout_by_uid(&self.uid).is_none();
        if !is_finished {
            return Ok(CommitOutcome::Unchanged);
        }
        loop {
            let page = self.store.range(&keys::decisions_of(&self.uid), None, ARCHIVE_PAGE_SIZE).await?;
            match self.move_to_journal(page.items).await? {
                CommitOutcome::Committed => {}
                CommitOutcome::Unchanged => break,
                CommitOutcome::Fenced => return Ok(CommitOutcome::Fenced),
            }
        }
        // A write of facts that is in flight requires the plan to be unchanged, and no later one starts.
        let plan = put_compressed(keys::plan(&self.uid), &PlanRecord::of(state).compact(&state.history))?;
        if self.write(Vec::new(), vec![plan]).await? == CommitOutcome::Fenced {
            return Ok(CommitOutcome::Fenced);
        }
        for prefix in [keys::samples_of(&self.uid), keys::payloads_of(&self.uid), keys::artifacts_of(&self.uid)] {
            let outcome = self.delete_prefix(&prefix).await?;
            if outcome == CommitOutcome::Fenced {
                return Ok(outcome);
            }
        }
        let deleted = [keys::plan(&self.uid), keys::history(&self.uid), keys::header(&self.uid)];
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
            if !page.more || outcome != CommitOutcome::Committed {
                return Ok(outcome);
            }
        }
    }
}

/// Deletes the previous states that no rollout has inherited in time, and the surplus rejections (rule 51). The next call
/// retries after a failure.
pub(super) async fn delete_expired_states(store: &Store, mirror: &SharedMirror, term_fence: TermFence, now: Timestamp) {
    let retained = mirror.read().retained.clone();
    let rejections = mirror.read().rejections.clone();
    let states = retained.expired(now).map(|(uid, member)| keys::retained(uid, member));
    let surplus = rejections.surplus().into_iter().map(|uid| keys::rejections(uid));
    let expired: Vec<Op> = states.chain(surplus).map(|key| Op::Delete { key }).collect();
    for batch in expired.chunks(DELETE_BATCH_SIZE) {
        if !matches!(store.txn(Some(term_fence), Vec::new(), batch.to_vec()).await, Ok(TxnOutcome::Committed { .. })) {
            return;
        }
    }
}

#[cfg(test)]
#[path = "commit_test.rs"]
mod commit_test;
