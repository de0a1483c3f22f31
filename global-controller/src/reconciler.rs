//! The decision loop, run by [`Driver`] on the leader. It computes one decision at a time, and commits the decisions of
//! different rollouts concurrently, each as one transaction. The transaction carries the leader-term fence
//! ([`TermFence`]), so the store rejects it once another replica leads.
//!
//! "Member facts" are the [`MemberInfo`] of all members, which every decision takes as input.

pub(crate) mod binding;
mod commit;
pub(crate) mod consistency;
pub(crate) mod epoch;
mod events;
mod hub_marker;
mod hub_restore;
mod loop_state;
mod queue;
pub(crate) mod reachability;
mod rebuild;
mod recovery;
pub(crate) mod revocation;
mod store_rewind;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crds::Revision;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use rollout_core::{Command, Decider, Decision, Inputs, MIN_BATCH_SIZE, MemberInfo, MemberMap, Timestamp, WaitingOn};
use store::{Store, TermFence};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::cache::bus::{DirtySet, Notification, Subscription};
use crate::cache::changes::ChangeTracker;
use crate::cache::hub::HUB_SYNC_TIMEOUT;
use crate::cache::{Caches, SharedHub, SharedMirror, Snapshot, mirror};
use crate::common::clock;
use crate::common::logging::with_causes;
use crate::common::metrics::Metrics;
use crate::context::Context;
use crate::status::notifications;
pub(crate) use commit::{ARCHIVE_INTERVAL, RETAINED_DECISIONS};
pub(crate) use epoch::{HubEpochStore, is_plausible_epoch};

use commit::{Commit, CommitOutcome, DecisionBasis};
use events::EventEmitter;
use hub_restore::MarkerChecks;
use loop_state::{CheckedMembers, CommittingRollouts, HubFreshness};
use queue::{Priority, WorkQueue};

/// Retry delay after a failed commit. After a panic or an invariant violation, the rollout waits 100 times as long.
const RETRY_DELAY: Duration = Duration::from_millis(300);
/// The shortest period in which the resync decides on every rollout without cached results.
const RESYNC_INTERVAL: Duration = Duration::from_secs(30);
/// The resync waits this long per member of a rollout before it checks the next one, which limits it to 1% of a core.
const RESYNC_DELAY_PER_MEMBER: Duration = Duration::from_micros(500);
/// Maximum age of the check for a hub restore while rollouts are queued and no member changes. It reads every rollout.
const MAX_CHECK_AGE: Duration = Duration::from_millis(100);
/// Maximum number of commits in flight. They share an fsync. More would only queue in the store, where a rollback cannot
/// overtake them.
const MAX_COMMITS: usize = 6;
/// How many of those may update many members. The others are free for rollbacks and small rollouts.
const MAX_BULK_COMMITS: usize = 4;
/// The largest batch size. Such a decision takes a few milliseconds, for which the other rollouts wait.
const MAX_BATCH_SIZE: usize = 250;
/// A rollout without remaining work collects changes for this many times the duration of its last decision, so that a
/// stream of reports cannot keep the loop busy.
const DEBOUNCE_FACTOR: u32 = 8;
/// The limit of that delay.
const MAX_DEBOUNCE: Duration = Duration::from_millis(250);
/// The bytes of decision records that the store retains in memory: for all rollouts together, and at most for one.
const DECISION_BYTES: (usize, usize) = (16 * 1024 * 1024, 4 * 1024 * 1024);
/// Poll interval while the hub cache or the store mirror is incomplete.
const CACHE_SYNC_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the decision loop while this replica is the leader.
pub(crate) async fn run(
    context: Arc<Context>,
    epoch_store: HubEpochStore,
    term_fence: TermFence,
    stop: CancellationToken,
) {
    tokio::select! {
        () = stop.cancelled() => {}
        () = run_term(&context, &epoch_store, term_fence) => {}
    }
    context.caches.deciding_since.store(0, Ordering::Relaxed);
    context.metrics.rollouts_missing.set(0);
    context.metrics.queue_depth.set(0);
}

async fn run_term(context: &Context, epoch_store: &HubEpochStore, term_fence: TermFence) {
    let mut changes = context.caches.bus.subscribe(Notification::affects_rollouts);
    loop {
        let epoch =
            epoch::ensure_epoch(&context.caches, &context.store, &context.metrics, epoch_store, term_fence).await;
        tracing::info!(epoch, term = term_fence.0, "starting decision loop");
        let mut driver = Driver::new(context, epoch_store.clone(), term_fence, epoch);
        wait_for_cache_sync(&context.caches.hub, &context.caches.mirror, &context.store).await;
        let stop_reason = match driver.recover().await {
            Some(stop_reason) => stop_reason,
            None => driver.run(&mut changes).await,
        };
        match stop_reason {
            StopReason::Fenced => return,
            StopReason::StoreRewound => context.caches.deciding_since.store(0, Ordering::Relaxed),
        }
    }
}

/// Waits until the hub cache and the store mirror are complete and current for this term. An unreachable hub must not
/// block work that can continue without it, so the wait for fresh lists is bounded. The short wait avoids reporting a
/// hub as unreachable merely because it has not been listed yet.
async fn wait_for_cache_sync(hub: &SharedHub, mirror: &SharedMirror, store: &Store) {
    mirror::catch_up(mirror, store).await;
    let deadline = Instant::now() + HUB_SYNC_TIMEOUT;
    loop {
        let is_complete = hub.read().is_complete() && mirror.is_loaded();
        let is_fresh = hub.read().is_fresh(Instant::now());
        if is_complete && (is_fresh || Instant::now() > deadline) {
            return;
        }
        tokio::time::sleep(CACHE_SYNC_POLL_INTERVAL).await;
    }
}

enum ReconcileOutcome {
    /// More decisions are ready immediately.
    Requeue,
    Done,
    /// Another leader has taken over.
    Fenced,
}

/// The reason why the decision loop stopped.
enum StopReason {
    /// Another leader has taken over.
    Fenced,
    /// The store was rewound and needs a new epoch.
    StoreRewound,
}

/// Decides on rollouts from snapshots of the caches.
struct Driver<'a> {
    /// The ID of this replica.
    replica_id: &'a str,
    caches: &'a Caches,
    store: &'a Store,
    metrics: &'a Metrics,
    epoch_store: HubEpochStore,
    marker_checks: MarkerChecks,
    term_fence: TermFence,
    epoch: i64,
    queue: WorkQueue,
    tracker: ChangeTracker,
    emitter: EventEmitter<'a>,
    /// The state of each managed rollout, by UID.
    rollouts: BTreeMap<String, RolloutMemory>,
    /// The UIDs that the resync has yet to check in its current pass, and the time of its next check.
    resync: (BTreeSet<String>, Instant),
}

/// What the leader keeps in memory between the decisions for one rollout.
#[derive(Default)]
struct RolloutMemory {
    decider: Decider,
    /// The time until which changes are collected.
    debounce_until: Option<Instant>,
    /// Whether a decision with the full batch size exceeded the size of a transaction.
    needs_small_batches: bool,
    /// An upper bound on the bytes of this leader's decision records that are not archived yet.
    record_bytes: usize,
}

/// A decision on its way into the store.
struct PendingCommit<'a> {
    commit: Commit<'a>,
    basis: DecisionBasis,
    decision: Decision,
    archives: bool,
}

/// A decision, and the result of committing it.
struct FinishedCommit<'a> {
    pending: Box<PendingCommit<'a>>,
    result: Result<CommitOutcome, commit::Error>,
}

impl<'a> PendingCommit<'a> {
    async fn run(mut self: Box<Self>) -> FinishedCommit<'a> {
        let result = self.commit.run(&mut self.basis, &self.decision).await;
        if self.archives
            && result.is_ok()
            && let Err(error) = self.commit.archive_old_decisions(self.decision.state.header.decisions).await
        {
            // The decision is committed regardless. A later one archives what is left.
            tracing::debug!(uid = self.commit.uid, error = with_causes(&error), "failed to archive decisions");
        }
        FinishedCommit { pending: self, result }
    }
}

impl<'a> Driver<'a> {
    fn new(context: &'a Context, epoch_store: HubEpochStore, term_fence: TermFence, epoch: i64) -> Self {
        let Context { id, caches, store, metrics, events, .. } = context;
        Self {
            replica_id: id,
            caches,
            store,
            metrics,
            epoch_store,
            marker_checks: MarkerChecks::default(),
            term_fence,
            epoch,
            queue: WorkQueue::default(),
            tracker: ChangeTracker::default(),
            emitter: EventEmitter::new(events, &metrics.events_dropped),
            rollouts: BTreeMap::new(),
            resync: (BTreeSet::new(), Instant::now() + RESYNC_INTERVAL),
        }
    }

    async fn run(&mut self, changes: &mut Subscription) -> StopReason {
        self.caches.deciding_since.store(clock::now().as_millis(), Ordering::Relaxed);
        let mut commits = FuturesUnordered::new();
        let mut committing = CommittingRollouts::default();
        let mut dirty = DirtySet { everything: true, ..DirtySet::default() };
        let mut members = CheckedMembers::new(MemberMap::new());
        let mut hub_freshness = HubFreshness::Fresh;
        loop {
            // Each lock is released before the next is taken.
            let is_rewound = self.caches.mirror.read().needs_new_epoch();
            if is_rewound || self.caches.epoch_reported_by_members(self.epoch).is_some() {
                return StopReason::StoreRewound;
            }
            // No notification announces that the hub became unreachable, so it needs a timer.
            let fresh_until = self.caches.hub.read().fresh_until().filter(|at| *at > Instant::now());
            if hub_freshness.update(fresh_until) {
                dirty.everything = true;
            }
            self.resync_next().await;
            self.enqueue_affected(&dirty);
            let next = self.queue.pop(|uid, turn| committing.can_start(uid, turn));
            let is_missing = next.as_ref().is_some_and(|(uid, _)| self.caches.hub.read().rollout_by_uid(uid).is_none());
            members.has_unchecked_changes |= !dirty.is_empty();
            let is_last = self.queue.len() == 0 && members.has_unchecked_changes;
            if dirty.everything || is_missing || is_last || members.is_outdated(self.tracker.members()) {
                members = CheckedMembers::new(self.checked_member_facts().await);
            }

            let mut finished = Vec::new();
            if let Some((uid, turn)) = &next {
                // A deleted rollout shares the keys of its assignments with a new one of the same name.
                let name = self.name_of(uid);
                if committing.contains_name(&name) {
                    self.queue.wake_at(uid, Instant::now() + RETRY_DELAY / 10);
                } else if let Some(pending) = self.prepare_decision(uid, &members.facts).await {
                    // Any two changes to claims conflict, so the next decision must see this one.
                    if pending.decision.commands.iter().any(Command::changes_claim) {
                        finished.push(pending.run().await);
                    } else {
                        committing.insert(uid, name, turn);
                        commits.push(pending.run());
                    }
                }
            }
            let until = self.queue.next_timer().into_iter().chain(fresh_until).fold(self.resync.1, Instant::min);
            dirty = tokio::select! {
                biased;
                Some(commit) = commits.next() => {
                    finished.push(commit);
                    changes.take_dirty()
                }
                () = tokio::task::yield_now(), if next.is_some() => changes.take_dirty(),
                dirty = changes.next(Duration::ZERO, Some(until)), if next.is_none() => dirty,
            };
            for commit in finished {
                committing.remove(&commit.pending.commit.uid);
                // The commit comes back as a mirror change, which queues the rollout again.
                if matches!(self.finish_commit(commit), ReconcileOutcome::Fenced) {
                    return StopReason::Fenced;
                }
            }
        }
    }

    /// Queues the rollouts that the changes affect, and those whose timer has expired.
    fn enqueue_affected(&mut self, dirty: &DirtySet) {
        let now = Instant::now();
        let mut uids = self.tracker.affected_rollouts(self.caches, dirty);
        uids.extend(self.queue.take_due(now));
        if !dirty.claims.is_empty() {
            // A new or changed rollout may replace a missing one.
            uids.extend(self.marker_checks.missing.keys().cloned());
        }
        for uid in uids {
            let memory = self.rollouts.get(&uid);
            if let Some(until) = memory.and_then(|memory| memory.debounce_until).filter(|until| *until > now) {
                self.queue.wake_at(&uid, until);
                continue;
            }
            let priority = if self.caches.is_rolling_back(&uid) { Priority::Rollback } else { Priority::Normal };
            self.queue.push(uid.clone(), priority, || expected_batch_size(self.caches, &uid, self.tracker.members()));
        }
        self.metrics.queue_depth.set(i64::try_from(self.queue.len()).unwrap_or(i64::MAX));
    }

    /// If its turn has come, queues the next rollout for a decision that uses no cached results.
    async fn resync_next(&mut self) {
        let (remaining, next_at) = &mut self.resync;
        let now = Instant::now();
        if now < *next_at {
            return;
        }
        if remaining.is_empty() {
            *remaining = self.caches.rollout_uids();
            remaining.extend(self.rollouts.keys().cloned());
            commit::delete_expired_states(self.store, &self.caches.mirror, self.term_fence, clock::now()).await;
        }
        let to_u32 = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        *next_at = now + RESYNC_INTERVAL / to_u32(self.rollouts.len().max(1));
        let Some(uid) = remaining.pop_first() else { return };
        let members = self.caches.mirror.read().rollout(&uid).map_or(0, |stored| stored.state.plan.len());
        *next_at = (now + RESYNC_DELAY_PER_MEMBER * to_u32(members)).max(*next_at);
        if let Some(memory) = self.rollouts.get_mut(&uid) {
            memory.decider = Decider::default();
            memory.needs_small_batches = false;
        }
        self.queue.wake_at(&uid, now);
    }

    fn name_of(&self, uid: &str) -> String {
        let on_hub = self.caches.hub.read().rollout_by_uid(uid).and_then(|object| object.metadata.name.clone());
        on_hub
            .or_else(|| Some(self.caches.mirror.read().rollout(uid)?.state.header.name.to_string()))
            .unwrap_or_default()
    }

    /// Makes one decision for a rollout and waits for its commit.
    async fn reconcile(&mut self, uid: &str, members: &MemberMap<MemberInfo>) -> ReconcileOutcome {
        match self.prepare_decision(uid, members).await {
            Some(pending) => {
                let finished = pending.run().await;
                self.finish_commit(finished)
            }
            None => ReconcileOutcome::Done,
        }
    }

    /// Makes one decision for a rollout. Returns `None` if there is nothing to write.
    async fn prepare_decision(&mut self, uid: &str, members: &MemberMap<MemberInfo>) -> Option<Box<PendingCommit<'a>>> {
        if let Some(hold) = self.caches.unreadable_hold(uid) {
            self.rebuild_if_requested(uid, members, &hold).await;
            return None;
        }
        if let Some(evidence) = self
            .caches
            .catch_panic(uid, || self.detect_rewind(uid, members))
            .or_else(|| self.requeue_with_backoff(uid))?
        {
            // The mirror shows whether the write succeeded. If it did not, the next reconcile retries.
            let _ = store_rewind::record_hub_evidence(self.store, self.term_fence, evidence).await;
            return None;
        }
        if !self.is_managed(uid) {
            self.emitter.forget(uid);
            self.queue.forget(uid);
            self.rollouts.remove(uid);
            return None;
        }
        // The pages of a reloaded mirror are from different revisions.
        if !self.caches.mirror.read().is_consistent() {
            self.queue.wake_at(uid, Instant::now() + CACHE_SYNC_POLL_INTERVAL);
            return None;
        }
        self.emitter.catch_up(&self.caches.mirror, self.store, uid).await;
        let started = std::time::Instant::now();
        let cpu_before = clock::thread_cpu_time();
        let snapshot = self
            .caches
            .catch_panic(uid, || self.caches.snapshot(uid, members))
            .or_else(|| self.requeue_with_backoff(uid))?;
        if let Some(until) = snapshot.postponed_until {
            self.queue.wake_at(uid, until);
            return None;
        }
        let decided = self.decide(uid, snapshot);
        self.metrics.observe("decide", if decided.is_some() { "ok" } else { "broken" }, started);
        let (basis, decision) = decided.or_else(|| self.requeue_with_backoff(uid))?;
        if let Some(at) = decision.wake_at {
            self.queue.wake_at(uid, to_instant(at, basis.now));
        }
        let commit = self.prepare_commit(uid);
        let memory = self.rollouts.get_mut(uid)?;
        let cost = clock::thread_cpu_time().saturating_sub(cpu_before);
        self.queue.charge(uid, cost, decision.changed_members.len());
        memory.debounce_until = (!decision.has_more).then(|| Instant::now() + MAX_DEBOUNCE.min(cost * DEBOUNCE_FACTOR));
        let number = decision.state.header.decisions;
        // Every decision that changes anything increments the counter.
        let is_changed = number != basis.state.header.decisions;
        let archives =
            (is_changed && number.is_multiple_of(ARCHIVE_INTERVAL)) || memory.record_bytes > commit.allowance / 4 * 5;
        if archives {
            memory.record_bytes = memory.record_bytes.min(commit.allowance);
        }
        (is_changed || archives || decision.state.is_fully_deleted())
            .then(|| Box::new(PendingCommit { commit, basis, decision, archives }))
    }

    /// Writes the next transaction that rebuilds a rollout with unreadable records, if a user has asked for that.
    async fn rebuild_if_requested(&mut self, uid: &str, members: &MemberMap<MemberInfo>, hold: &WaitingOn) {
        self.rollouts.remove(uid);
        if !self.caches.mirror.read().is_consistent() {
            return self.queue.wake_at(uid, Instant::now() + CACHE_SYNC_POLL_INTERVAL);
        }
        let Some(snapshot) = self.caches.catch_panic(uid, || self.caches.snapshot(uid, members)) else { return };
        let Some(consent) = rebuild::find_consent(&snapshot) else { return };
        let delay = match rebuild::write_next(&self.prepare_commit(uid), &snapshot.inputs, hold, consent).await {
            Ok(CommitOutcome::Fenced) => return,
            Ok(CommitOutcome::Committed | CommitOutcome::Unchanged) => Duration::ZERO,
            Err(error) => {
                tracing::warn!(uid, error = with_causes(&error), "failed to rebuild unreadable records");
                RETRY_DELAY
            }
        };
        self.queue.wake_at(uid, Instant::now() + delay);
    }

    fn finish_commit(&mut self, FinishedCommit { pending, result }: FinishedCommit<'_>) -> ReconcileOutcome {
        let PendingCommit { commit: Commit { uid, .. }, basis, decision, .. } = *pending;
        match result {
            Ok(CommitOutcome::Committed) => {
                self.record_committed(&uid, basis);
                if decision.has_more { ReconcileOutcome::Requeue } else { ReconcileOutcome::Done }
            }
            Ok(CommitOutcome::Unchanged) => ReconcileOutcome::Done,
            Ok(CommitOutcome::Fenced) => ReconcileOutcome::Fenced,
            Err(error) => {
                let span = telemetry::log_span(&uid, decision.state.header.runs_started.get());
                span.in_scope(|| tracing::warn!(uid, error = with_causes(&error), "failed to commit decision"));
                self.queue.wake_at(&uid, Instant::now() + RETRY_DELAY);
                // The commit may have succeeded despite the error.
                let memory = self.rollouts.entry(uid).or_default();
                memory.decider = Decider::default();
                memory.needs_small_batches |= matches!(error, commit::Error::Write(store::WriteError::Invalid { .. }));
                ReconcileOutcome::Done
            }
        }
    }

    fn prepare_commit(&self, uid: &str) -> Commit<'a> {
        let Self { replica_id, caches, store, metrics, term_fence, epoch, .. } = *self;
        let uid = uid.to_owned();
        let allowance = self.record_allowance();
        Commit {
            replica_id,
            hub: &caches.hub,
            mirror: &caches.mirror,
            store,
            metrics,
            term_fence,
            epoch,
            uid,
            allowance,
        }
    }

    /// Returns the bytes of decision records that the store retains per rollout.
    fn record_allowance(&self) -> usize {
        DECISION_BYTES.1.min(DECISION_BYTES.0 / self.rollouts.len().max(1))
    }

    /// Requeues a rollout after a long delay, because the controller cannot process it. Returns `None`.
    fn requeue_with_backoff<T>(&mut self, uid: &str) -> Option<T> {
        self.queue.wake_at(uid, Instant::now() + RETRY_DELAY * 100);
        None
    }

    /// Emits the Events of a committed decision, and counts the size of its record.
    fn record_committed(&mut self, uid: &str, basis: DecisionBasis) {
        let Some((record, bytes)) = basis.record else { return };
        self.emitter.emit_committed(uid, record);
        self.rollouts.entry(uid.to_owned()).or_default().record_bytes += bytes;
    }

    /// Returns true if the driver may decide on a rollout: it has the finalizer, is being deleted, or is gone from the
    /// hub but still in the store. Without the finalizer a rollout could be deleted unnoticed, so decisions wait for
    /// it.
    fn is_managed(&self, uid: &str) -> bool {
        let stored_runs = self.caches.mirror.read().runs_started(uid);
        let hub = self.caches.hub.read();
        match hub.rollout_by_uid(uid) {
            Some(object) => object.metadata.deletion_timestamp.is_some() || object.has_finalizer(),
            None => stored_runs.is_some(),
        }
    }

    /// Computes the next decision. A panic only affects this rollout, which is retried later.
    fn decide(&mut self, uid: &str, snapshot: Snapshot) -> Option<(DecisionBasis, Decision)> {
        let Snapshot { state, header_revision, claims_version, mut inputs, .. } = snapshot;
        let mut memory = self.rollouts.remove(uid).unwrap_or_default();
        if !memory.needs_small_batches {
            inputs.batch_size = (self.store.max_operations() / 4).clamp(MIN_BATCH_SIZE, MAX_BATCH_SIZE);
        }
        let (decision, violations, outbox) = self.caches.catch_panic(uid, || {
            let decision = memory.decider.decide(&state, &inputs);
            let violations = memory.decider.lint(&state, &decision, &inputs);
            let receivers = &self.caches.settings.get().notifications;
            let outbox = notifications::build_record(&state, &decision, receivers, &self.caches.hub);
            (decision, violations, outbox)
        })?;
        if !violations.is_empty() {
            tracing::error!(uid, violations = violations.join("; "), "decision violates invariants; not committing");
            self.metrics.invariant_violations.inc();
            return None;
        }
        self.rollouts.insert(uid.to_owned(), memory);
        self.caches.incidents.clear_panic(&state.header.name);
        let desired_revision = desired_revision(&inputs);
        let now = inputs.now;
        Some((
            DecisionBasis { state, header_revision, claims_version, record: None, desired_revision, outbox, now },
            decision,
        ))
    }
}

/// Returns the number of members that one decision for the rollout can change.
fn expected_batch_size(caches: &Caches, uid: &str, members: &MemberMap<MemberInfo>) -> usize {
    let planned = caches.mirror.read().rollout(uid).map(|stored| stored.state.plan.len());
    let selected = || {
        let object = caches.hub.read().rollout_by_uid(uid).cloned()?;
        Some(rollout_core::select_members(object.desired().rollout()?, members).members.len())
    };
    planned.or_else(selected).unwrap_or(0).min(MAX_BATCH_SIZE)
}

/// Returns the payload revision that the spec on the hub requests.
fn desired_revision(inputs: &Inputs) -> Option<Revision> {
    inputs.desired.rollout()?.payload.as_ref().map(|payload| payload.revision.clone())
}

/// Converts a wall-clock time to an `Instant`, rounding late rather than early.
fn to_instant(at: Timestamp, now: Timestamp) -> Instant {
    let remaining = at.saturating_since(now).to_duration().unwrap_or_default();
    Instant::now() + remaining + Duration::from_millis(1)
}

#[cfg(test)]
mod iteration_test;
#[cfg(test)]
#[path = "reconciler/reconciler_test.rs"]
mod tests;
