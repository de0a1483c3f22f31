//! One decision as one transaction: state, assignments and the record of the decision, or nothing.

use crds::{DecisionRecord, Fence, FullPayload, Manifest, Manifests, Payload, Revision, RolloutAssignmentSpec};
use federated_store::{MAX_TXN_BYTES, Op, TermFence, TxnOutcome, When, WriteError};
use rollout_core::replay::{RecordedInputs, RecordingGap, digest};
use rollout_core::{Command, Decision, History, Millis, RolloutState};
use tracing::Instrument as _;

use super::announcer::Announcer;
use super::recorder::{BASE_EVERY, MAX_RECORDED_BYTES};
use crate::pictures::Pictures;
use crate::records::{HeaderRecord, HubRecord, PlanRecord, Replayable, put, read, record_of, unchanged};
use crate::world::World;
use crate::{fault, keys, past};

/// Decisions that are kept of a rollout; older ones go. The last 200 can be replayed: each builds on a base, which is
/// at most so many decisions older.
pub(crate) const KEPT_DECISIONS: u64 = 200 + BASE_EVERY;
/// Decisions that are moved to the journal with each new one, at most: there is one, but for what a crash left.
pub(crate) const MOVED_AT_ONCE: usize = 10;
/// Keys that one transaction removes, of the 100 operations that it bears.
const REMOVED_AT_ONCE: usize = 90;

/// Bytes of a transaction that are left to its conditions: 100 keys of at most a KiB, which stores are never near.
const CONDITIONS_BYTES: usize = 100 * 1024;

/// The reason why a decision was not committed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("failed to encode a record")]
    Encode(#[from] serde_json::Error),
    #[error("failed to write to the store")]
    Write(#[from] WriteError),
    #[error("failed to read from the store")]
    Read(#[from] federated_store::ReadError),
    #[error("the specification has changed since it was decided about")]
    Changed,
    #[error("another decision came first: the header is at {found:?}")]
    Conflict { found: Vec<(String, Option<u64>)> },
}

/// The state that was decided on.
pub(super) struct Before {
    pub(super) state: RolloutState,
    /// The revision of the stored header. `None`: nothing is stored yet.
    pub(super) header_revision: Option<u64>,
    /// The record that it takes to decide again; none if nothing was decided.
    pub(super) recorded: Option<RecordedInputs>,
    /// Revision that the hub asked for.
    pub(super) wanted: Option<Revision>,
    /// The time of the decision.
    pub(super) now: Millis,
}

/// The outcome of an attempt to commit a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommitOutcome {
    Nothing,
    /// The decision was committed as this revision.
    Committed {
        revision: u64,
    },
    Fenced,
}

/// The condition that the record of the hub's past is still as it was seen.
pub(super) fn hub_condition(pictures: &Pictures) -> When {
    unchanged(keys::HUB.to_owned(), pictures.mirror().hub_revision)
}

/// The rollout whose decision is committed, and the fence under which that happens.
pub(super) struct Commit<'a> {
    pub(super) world: &'a World,
    pub(super) fence: TermFence,
    pub(super) epoch: i64,
    pub(super) uid: &'a str,
}

impl Commit<'_> {
    /// Commits the decision and returns once the mirror shows it, so that the next one builds on it.
    pub(super) async fn run(
        &self,
        before: &mut Before,
        decision: &Decision,
        announcer: &mut Announcer,
    ) -> Result<CommitOutcome, Error> {
        // A decision that changes anything is counted.
        if decision.state.header.decisions == before.state.header.decisions {
            return self.clean_up(&decision.state).await;
        }
        let span = telemetry::span("decide", self.uid, decision.state.header.runs_started);
        self.commit(before, decision, announcer).instrument(span).await
    }

    async fn commit(
        &self,
        before: &mut Before,
        decision: &Decision,
        announcer: &mut Announcer,
    ) -> Result<CommitOutcome, Error> {
        let record = record_of(decision, before.now, (&self.world.id, self.fence.0));
        let mut operations = self.operations(before, decision)?;
        operations.extend(self.history(before, &decision.state.history)?);
        operations.extend(past::ended(&before.state, &decision.state)?);
        operations.push(self.put_record(&operations, before, decision, &record)?);
        let mut when = vec![unchanged(keys::header(self.uid), before.header_revision)];
        when.extend(self.claimed_on(decision));
        if decision.commands.contains(&Command::AcceptHub) {
            when.push(hub_condition(&self.world.pictures));
        }
        if decision.state.header.runs_started > before.state.header.runs_started {
            fault::pass(fault::Stage::Plan);
        }
        fault::pass(fault::Stage::Decide);
        let outcome = self.write(when, operations).await?;
        if matches!(outcome, CommitOutcome::Committed { .. }) {
            past::end_traces(&before.state, &decision.state);
            for event in &record.events {
                tracing::info!(rollout = record.rollout, reason = event.reason, detail = event.message, "decided");
            }
            let number = record.number;
            announcer.committed(self.world, self.uid, record);
            if let Err(error) = self.retire(number).await {
                // The decision stands; the next one moves what this one left.
                tracing::debug!(
                    uid = self.uid,
                    error = crate::logging::with_causes(&error),
                    "no decision was moved to the journal"
                );
            }
        }
        Ok(outcome)
    }

    async fn write(&self, when: Vec<When>, then: Vec<Op>) -> Result<CommitOutcome, Error> {
        let started = std::time::Instant::now();
        let result = self.world.store.txn(Some(self.fence), when, then).await;
        let word = match &result {
            Ok(TxnOutcome::Committed { .. }) => "ok",
            Ok(TxnOutcome::Conflict { .. }) => "conflict",
            Ok(TxnOutcome::Fenced) => "fenced",
            Err(_) => "error",
        };
        self.world.metrics.observe("commit", word, started);
        match result? {
            TxnOutcome::Committed { revision } => {
                self.world.pictures.await_mirror(revision).await;
                Ok(CommitOutcome::Committed { revision })
            }
            TxnOutcome::Conflict { current } => Err(Error::Conflict { found: current }),
            TxnOutcome::Fenced => Ok(CommitOutcome::Fenced),
        }
    }

    /// The conditions that claims make: what is claimed must be free, and what is released must be as it was seen.
    fn claimed_on(&self, decision: &Decision) -> Vec<When> {
        let mirror = self.world.pictures.mirror();
        let conditions = decision.commands.iter().filter_map(|command| match command {
            Command::Claim { member, target, .. } => Some(When::Absent { key: keys::claim(member, target) }),
            Command::Release { member, target } => mirror
                .claims()
                .revision(member, target)
                .map(|revision| When::At { key: keys::claim(member, target), revision }),
            _ => None,
        });
        conditions.collect()
    }

    /// The operations of a decision: at most 90 for members (three each for 30 that are forgotten) and claims (two
    /// each, with their condition), the header, the plan, the record and six for the history; with the header's
    /// condition that is the 100 which a transaction bears.
    fn operations(&self, before: &Before, decision: &Decision) -> Result<Vec<Op>, Error> {
        let state = &decision.state;
        let mut operations = vec![put(keys::header(self.uid), &HeaderRecord::of(state))?];
        let plan = PlanRecord::of(state);
        if plan != PlanRecord::of(&before.state) || before.header_revision.is_none() {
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
                Command::Assign { member, spec } => operations.push(self.assign(member, spec)?),
                Command::Forget { member } => operations.extend(self.forget(member, &state.header.name)),
                Command::TakeUp { member } => {
                    operations.push(Op::Delete { key: keys::uploaded_assignment(member, &state.header.name) });
                }
                Command::Claim { member, target, claim } => {
                    operations.push(put(keys::claim(member, target), claim)?);
                }
                Command::Release { member, target } => {
                    operations.push(Op::Delete { key: keys::claim(member, target) });
                }
                Command::AcceptHub => {
                    let accepted = self.world.pictures.mirror().hub.accepted + 1;
                    operations.push(put(keys::HUB.to_owned(), &HubRecord { accepted, rewound: None })?);
                }
                // Events are published after the commit; the finalizer's release is in the header.
                Command::Announce { .. } | Command::ReleaseFinalizer => {}
            }
        }
        Ok(operations)
    }

    /// The changes of the past runs and their payloads: five operations at most, and one for the journal.
    fn history(&self, decided_on: &Before, after: &History) -> Result<Vec<Op>, Error> {
        let before = &decided_on.state.history;
        let mut operations = Vec::new();
        if after.runs != before.runs {
            operations.push(put(keys::history(self.uid), &after.runs)?);
        }
        for (revision, payload) in after.payloads.iter().filter(|(name, _)| !before.payloads.contains_key(*name)) {
            let manifests = self.manifests(decided_on, revision, payload)?;
            let full = FullPayload { payload: payload.clone(), manifests };
            operations.push(put(keys::payload(self.uid, revision), &full)?);
        }
        let gone = before.payloads.keys().filter(|revision| !after.payloads.contains_key(*revision));
        operations.extend(gone.map(|revision| Op::Delete { key: keys::payload(self.uid, revision) }));
        Ok(operations)
    }

    /// The objects of a payload, which decisions know by their hash, from the hub. What a lost store knew and the hub
    /// does not is gone.
    fn manifests(&self, decided_on: &Before, revision: &Revision, payload: &Payload) -> Result<Vec<Manifest>, Error> {
        let Some(wanted) = payload.manifests() else { return Ok(Vec::new()) };
        let on_hub = self
            .world
            .pictures
            .hub()
            .rollout_by_uid(self.uid)
            .and_then(|object| Some(object.spec()?.manifests.clone()));
        match on_hub.filter(|found| Manifests::of(found) == *wanted) {
            Some(found) => Ok(found),
            // It was changed a moment ago, and is decided about afresh.
            None if decided_on.wanted.as_ref() == Some(revision) => Err(Error::Changed),
            None => Ok(Vec::new()),
        }
    }

    /// The record of the decision. What makes it too large for the transaction is left out, and the record says so.
    fn put_record(
        &self,
        others: &[Op],
        before: &mut Before,
        decision: &Decision,
        record: &DecisionRecord,
    ) -> Result<Op, Error> {
        let key = keys::decision(self.uid, record.number);
        let mut replayable = Replayable {
            decision: record.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            digest: digest(&before.state, decision),
            replay: before.recorded.take(),
        };
        let mut op = put(key.clone(), &replayable)?;
        let room = MAX_TXN_BYTES.saturating_sub(others.iter().map(bytes).sum::<usize>() + CONDITIONS_BYTES);
        if bytes(&op) > room.min(MAX_RECORDED_BYTES) {
            replayable.replay = Some(RecordedInputs::NotReplayable { why: RecordingGap::TooLarge });
            op = put(key, &replayable)?;
        }
        before.recorded = replayable.replay;
        Ok(op)
    }

    fn assign(&self, member: &str, spec: &RolloutAssignmentSpec) -> Result<Op, Error> {
        // The generation is the revision that this very transaction gets.
        let fence = Fence { epoch: self.epoch, generation: 0 };
        let spec = RolloutAssignmentSpec { fence, ..spec.clone() };
        Ok(put(keys::assignment(member, &spec.rollout.name), &spec)?)
    }

    /// The operations that remove a member's assignment and report. A recreated rollout of the same name may have taken
    /// the keys over; those are not ours to remove.
    fn forget(&self, member: &str, rollout: &str) -> Vec<Op> {
        let mirror = self.world.pictures.mirror();
        let ours = mirror.assignment(member, rollout).is_some_and(|one| one.spec.rollout.uid == self.uid);
        // The report too, also one that still is about a rollout of the same name before: nobody else would remove it.
        let keys = [keys::assignment(member, rollout), keys::report(member, rollout)];
        if ours { keys.map(|key| Op::Delete { key }).into() } else { Vec::new() }
    }

    /// Moves the decisions that are too old to the journal, each time one is added, and those that a crash left of the
    /// last few. What it takes to replay them goes.
    async fn retire(&self, newest: u64) -> Result<(), Error> {
        match newest.checked_sub(KEPT_DECISIONS) {
            Some(oldest) if oldest > 0 => self.retire_upto(oldest).await.map(drop),
            _ => Ok(()),
        }
    }

    /// Moves the oldest decisions up to a number to the journal, some at a time; none when there are none.
    async fn retire_upto(&self, last: u64) -> Result<Option<CommitOutcome>, Error> {
        let page = self.world.store.range(&keys::decisions_of(self.uid), None, MOVED_AT_ONCE).await?;
        let mut then = Vec::new();
        for item in page.items.into_iter().filter(|item| item.key <= keys::decision(self.uid, last)) {
            let record = read::<DecisionRecord>(&item.key, &item.value);
            let moved: Vec<Op> =
                record.map(|record| past::decided(self.uid, &record)).transpose()?.into_iter().collect();
            // One alone fits a transaction: it came in one.
            if !then.is_empty() && then.iter().chain(&moved).map(bytes).sum::<usize>() > MAX_TXN_BYTES / 2 {
                break;
            }
            then.extend(moved);
            then.push(Op::Delete { key: item.key });
        }
        if then.is_empty() { Ok(None) } else { self.write(Vec::new(), then).await.map(Some) }
    }

    /// Removes the records of a rollout that is gone from the hub and from every member. The header goes last, so
    /// that a crash in between is finished by the next leader.
    async fn clean_up(&self, state: &RolloutState) -> Result<CommitOutcome, Error> {
        let spent = state.is_spent() && self.world.pictures.hub().rollout_by_uid(self.uid).is_none();
        if !spent {
            return Ok(CommitOutcome::Nothing);
        }
        while let Some(outcome) = self.retire_upto(u64::MAX).await? {
            if !matches!(outcome, CommitOutcome::Committed { .. }) {
                return Ok(outcome);
            }
        }
        for prefix in [keys::samples_of(self.uid), keys::payloads_of(self.uid)] {
            let outcome = self.remove_all(&prefix).await?;
            if outcome == CommitOutcome::Fenced {
                return Ok(outcome);
            }
        }
        let gone = [keys::plan(self.uid), keys::history(self.uid), keys::header(self.uid)];
        let gone = gone.into_iter().map(|key| Op::Delete { key });
        self.write(Vec::new(), gone.chain(past::abandoned(state)?).collect()).await
    }

    /// Removes everything below a prefix.
    async fn remove_all(&self, prefix: &str) -> Result<CommitOutcome, Error> {
        loop {
            let page = self.world.store.range(prefix, None, REMOVED_AT_ONCE).await?;
            if page.items.is_empty() {
                return Ok(CommitOutcome::Nothing);
            }
            let then = page.items.into_iter().map(|item| Op::Delete { key: item.key }).collect();
            let outcome = self.write(Vec::new(), then).await?;
            if !page.more || !matches!(outcome, CommitOutcome::Committed { .. }) {
                return Ok(outcome);
            }
        }
    }
}

fn bytes(op: &Op) -> usize {
    match op {
        Op::Put { key, value } => key.len() + value.len(),
        Op::Delete { key } => key.len(),
    }
}

#[cfg(test)]
#[path = "commit_test.rs"]
mod commit_test;
