//! The decision loop, run by [`Driver`] on the leader. It handles one rollout at a time and commits each decision as
//! one transaction. The transaction carries the leader-term fence ([`TermFence`]), so the store rejects it once another
//! replica leads.
//!
//! "Member facts" are the [`MemberInfo`] of all members, which every decision takes as input.

pub(crate) mod binding;
mod commit;
pub(crate) mod consistency;
pub(crate) mod epoch;
mod events;
mod hub_marker;
mod hub_restore;
pub(crate) mod reachability;
mod recorder;
mod recovery;
pub(crate) mod revocation;
mod store_rewind;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crds::{Fence, Revision};

use rollout_core::replay::RecordedInputs;
use rollout_core::{Decider, Decision, InputChanges, Inputs, Map, MemberInfo, Millis, lint_decision};
use store::{Store, TermFence};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::cache::bus::{DirtySet, Subscription};
use crate::cache::mirror;
use crate::cache::{Caches, SharedHub, SharedMirror, Snapshot};
use crate::common::clock;
use crate::common::metrics::Metrics;
use crate::context::Context;
pub(crate) use commit::{ARCHIVE_BATCH_SIZE, RETAINED_DECISIONS};
pub(crate) use epoch::{HubEpochStore, is_plausible_epoch};
pub(crate) use recorder::Recorder;

use commit::{Commit, DecisionBasis};
use events::EventEmitter;
use hub_restore::MarkerChecks;

/// Retry delay after a failed commit. After a panic or an invariant violation, the rollout waits 100 times as long.
const RETRY_DELAY: Duration = Duration::from_millis(300);
/// Interval of the full resync, which recovers from lost notifications.
const RESYNC_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum age of the member facts within one pass over the rollouts.
const MAX_FACTS_AGE: Duration = Duration::from_millis(100);
/// How long a new leader waits for fresh lists from the hub.
const HUB_SYNC_TIMEOUT: Duration = Duration::from_secs(5);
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
}

async fn run_term(context: &Context, epoch_store: &HubEpochStore, term_fence: TermFence) {
    let mut changes = context.caches.bus.subscribe();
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

/// Decides on one rollout at a time, from snapshots of the caches.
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
    /// The next requeue time of each rollout, by UID.
    requeue_at: BTreeMap<String, Instant>,
    recorder: Recorder,
    emitter: EventEmitter<'a>,
    /// The latest decision for each rollout, by UID.
    latest_decisions: BTreeMap<String, LatestDecision>,
}

/// The part of a decision that the next decision for the same rollout builds on.
struct LatestDecision {
    decider: Decider,
    inputs: Inputs,
    /// The store revision that the decision was based on.
    revision: u64,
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
            requeue_at: BTreeMap::new(),
            recorder: Recorder::default(),
            emitter: EventEmitter::new(&caches.hub, events, &metrics.events_dropped),
            latest_decisions: BTreeMap::new(),
        }
    }

    async fn run(&mut self, changes: &mut Subscription) -> StopReason {
        self.caches.deciding_since.store(clock::now_millis(), Ordering::Relaxed);
        let mut dirty_uids = BTreeSet::new();
        let mut resync_at = Instant::now();
        loop {
            dirty_uids.extend(self.next_batch(changes, &mut resync_at, dirty_uids.is_empty()).await);
            // Each lock is released before the next is taken.
            let is_rewound = self.caches.mirror.read().rewind_evidence.is_some();
            if is_rewound || self.caches.epoch_reported_by_members(self.epoch).is_some() {
                return StopReason::StoreRewound;
            }
            let (mut members, mut facts_read_at) = (self.checked_member_facts().await, Instant::now());
            for uid in std::mem::take(&mut dirty_uids) {
                // A pass commits decisions and can be slow, so refresh the facts to avoid deciding on stale members.
                if facts_read_at.elapsed() > MAX_FACTS_AGE {
                    (members, facts_read_at) = (self.checked_member_facts().await, Instant::now());
                }
                match self.reconcile(&uid, &members).await {
                    ReconcileOutcome::Requeue => drop(dirty_uids.insert(uid)),
                    ReconcileOutcome::Done => {}
                    ReconcileOutcome::Fenced => return StopReason::Fenced,
                }
            }
        }
    }

    /// Returns the rollouts to reconcile now. If `wait` is set, blocks until a change arrives or a timer expires.
    async fn next_batch(
        &mut self,
        changes: &mut Subscription,
        resync_at: &mut Instant,
        wait: bool,
    ) -> BTreeSet<String> {
        let now = Instant::now();
        // No notification announces that the hub became unreachable, so it needs a timer.
        let unreachable_at = self.caches.hub.read().fresh_until().filter(|at| *at > now);
        let next = self.requeue_at.values().copied().chain([*resync_at]).chain(unreachable_at).min();
        let until = if wait { next } else { Some(now) };
        let dirty = changes.next(Duration::ZERO, until).await;
        let now = Instant::now();
        let resync = *resync_at <= now || unreachable_at.is_some_and(|at| at <= now);
        if resync {
            *resync_at = now + RESYNC_INTERVAL;
            self.latest_decisions.clear();
            commit::delete_expired_states(self.store, &self.caches.mirror, self.term_fence, clock::now_millis()).await;
        }
        let mut uids = self.affected_rollouts(dirty, resync);
        uids.extend(self.requeue_at.iter().filter(|(_, at)| **at <= now).map(|(uid, _)| uid.clone()));
        uids
    }

    fn affected_rollouts(&self, dirty: DirtySet, resync: bool) -> BTreeSet<String> {
        let DirtySet {
            everything,
            mut rollouts,
            assignments: _,
            members,
            workloads: _,
            claims,
            dependencies,
            alerts,
            leader,
        } = dirty;
        rollouts.extend(self.caches.hub.rollouts_overlapping(&claims));
        rollouts.extend(self.caches.hub.read().dependents(&dependencies));
        if !claims.is_empty() {
            // A new or changed rollout may replace a missing one.
            rollouts.extend(self.marker_checks.missing.keys().cloned());
        }
        if alerts {
            rollouts.extend(self.caches.mirror.read().rollouts_watching_alerts().cloned());
        }
        if !everything && !leader && !resync && members.is_empty() {
            return rollouts;
        }
        // A member change may affect any rollout with a label selector, so reconcile them all. Reports do not cause
        // this, because they notify their own rollout.
        rollouts.into_iter().chain(self.caches.rollout_uids()).collect()
    }

    async fn reconcile(&mut self, uid: &str, members: &Map<MemberInfo>) -> ReconcileOutcome {
        self.requeue_at.remove(uid);
        let Some(rewind_evidence) = self.caches.catch_panic(uid, || self.detect_rewind(uid, members)) else {
            return self.requeue_with_backoff(uid);
        };
        if let Some(evidence) = rewind_evidence {
            // The mirror shows whether the write succeeded. If it did not, the next reconcile retries.
            let _ = store_rewind::record_hub_evidence(self.store, self.term_fence, evidence).await;
            return ReconcileOutcome::Done;
        }
        if !self.is_managed(uid) {
            self.recorder.forget(uid);
            self.emitter.forget(uid);
            self.latest_decisions.remove(uid);
            return ReconcileOutcome::Done;
        }
        self.emitter.catch_up(&self.caches.mirror, self.store, uid).await;
        let started = std::time::Instant::now();
        let Some(snapshot) = self.caches.catch_panic(uid, || self.caches.snapshot(uid, members)) else {
            return self.requeue_with_backoff(uid);
        };
        if let Some(until) = snapshot.postponed_until {
            self.requeue_at.insert(uid.to_owned(), until);
            return ReconcileOutcome::Done;
        }
        let Some((mut basis, decision)) = self.decide(uid, snapshot) else {
            self.metrics.observe("decide", "broken", started);
            return self.requeue_with_backoff(uid);
        };
        self.metrics.observe("decide", "ok", started);
        if let Some(at) = decision.wake_at {
            self.requeue_at.insert(uid.to_owned(), to_instant(at, basis.now));
        }
        let has_more = decision.has_more;
        match self.prepare_commit(uid).run(&mut basis, &decision, &mut self.emitter).await {
            Ok(commit::CommitOutcome::Committed { revision }) => {
                self.record_committed(basis, &decision, revision);
                // The commit comes back as a mirror change, which triggers another reconcile.
                if has_more { ReconcileOutcome::Requeue } else { ReconcileOutcome::Done }
            }
            Ok(commit::CommitOutcome::Unchanged) => ReconcileOutcome::Done,
            Ok(commit::CommitOutcome::Fenced) => ReconcileOutcome::Fenced,
            Err(error) => {
                let span = telemetry::log_span(uid, decision.state.header.runs_started);
                span.in_scope(|| {
                    tracing::warn!(
                        uid,
                        error = crate::common::logging::with_causes(&error),
                        "failed to commit decision"
                    );
                });
                // The commit may have succeeded despite the error.
                self.latest_decisions.remove(uid);
                self.requeue_at.insert(uid.to_owned(), Instant::now() + RETRY_DELAY);
                ReconcileOutcome::Done
            }
        }
    }

    fn prepare_commit<'u>(&self, uid: &'u str) -> Commit<'u>
    where
        'a: 'u,
    {
        let Self { replica_id: id, caches, store, metrics, term_fence, epoch, .. } = *self;
        Commit { replica_id: id, hub: &caches.hub, mirror: &caches.mirror, store, metrics, term_fence, epoch, uid }
    }

    /// Requeues a rollout after a long delay, because the controller cannot process it.
    fn requeue_with_backoff(&mut self, uid: &str) -> ReconcileOutcome {
        self.requeue_at.insert(uid.to_owned(), Instant::now() + RETRY_DELAY * 100);
        ReconcileOutcome::Done
    }

    /// Stores the inputs of a committed decision, so that the next decision record only needs the difference.
    fn record_committed(&mut self, basis: DecisionBasis, decision: &Decision, revision: u64) {
        let Some(recorded) = basis.recorded_inputs else { return };
        if matches!(recorded, RecordedInputs::NotReplayable { .. }) {
            self.metrics.decisions_not_replayable.inc();
        }
        let generation = i64::try_from(revision).unwrap_or(i64::MAX);
        self.recorder.mark_committed(recorded, decision, Fence { epoch: self.epoch, generation });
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
        let latest = self.latest_decisions.remove(uid);
        let (basis, decision, violations, latest) =
            self.caches.catch_panic(uid, || self.decide_and_lint(latest, uid, snapshot))?;
        if !violations.is_empty() {
            tracing::error!(uid, violations = violations.join("; "), "decision violates invariants; not committing");
            self.metrics.invariant_violations.inc();
            return None;
        }
        self.latest_decisions.insert(uid.to_owned(), latest);
        self.caches.incidents.clear_panic(&basis.state.header.name);
        Some((basis, decision))
    }

    /// Computes a decision, incrementally if possible. Returns the state that it was based on, the decision, the
    /// invariants that it violates, and what the next decision builds on.
    fn decide_and_lint(
        &self,
        latest: Option<LatestDecision>,
        uid: &str,
        snapshot: Snapshot,
    ) -> (DecisionBasis, Decision, Vec<String>, LatestDecision) {
        let Snapshot { state, header_revision, revision, inputs, .. } = snapshot;
        let reported_members = latest
            .as_ref()
            .filter(|before| inputs.has_only_report_changes(&before.inputs))
            .and_then(|before| self.caches.mirror.read().members_reported_since(uid, before.revision));
        let changes = reported_members.map_or(InputChanges::All, InputChanges::Reports);
        let mut decider = latest.map(|before| before.decider).unwrap_or_default();
        let decision = decider.decide(&state, &inputs, changes);
        let violations = lint_decision(&state, &decision, &inputs);
        let recorded = self.recorder.record(&state, &decision, &inputs);
        let before = DecisionBasis {
            state,
            header_revision,
            desired_revision: desired_revision(&inputs),
            now: inputs.now,
            recorded_inputs: recorded,
        };
        (before, decision, violations, LatestDecision { decider, inputs, revision })
    }
}

/// Returns the payload revision that the spec on the hub requests.
fn desired_revision(inputs: &Inputs) -> Option<Revision> {
    inputs.desired.rollout()?.payload.as_ref().map(|payload| payload.revision.clone())
}

/// Converts a wall-clock time to an `Instant`, rounding late rather than early.
fn to_instant(at: Millis, now: Millis) -> Instant {
    let remaining = u64::try_from(at.saturating_sub(now)).unwrap_or(0);
    Instant::now() + Duration::from_millis(remaining.saturating_add(1))
}

#[cfg(test)]
mod iteration_test;
#[cfg(test)]
#[path = "reconciler/reconciler_test.rs"]
mod tests;
