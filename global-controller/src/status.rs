//! Publishes committed state to the hub: statuses, finalizers, labels, action outcomes and Events.

mod actions;
pub mod alerts;
mod events;
pub(crate) mod history;
mod member_finalizer;
mod members;
pub(crate) mod notifications;
mod pacing;
mod rollouts;
mod slots;
pub(crate) mod test_message;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use kube::{Client, ResourceExt as _};
use store::Store;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(crate) use events::run as events;

use crate::cache::bus::{DirtySet, Notification};
use crate::cache::changes::ChangeTracker;
use crate::cache::hub::ObjectSize;
use crate::cache::hub::actions::has_outcome;
use crate::cache::{Caches, mirror};
use crate::common::backoff::Backoff;
use crate::common::metrics::Metrics;
use member_finalizer::FinalizerTracker;
use pacing::Pacer;
use slots::{TimedOut, WriteSlots};

/// Debounce interval, so that a burst of reports results in one patch.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// Initial and maximum retry backoff.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));
/// How long a small object is not written after a timeout. The API server abandons the request within this time. The
/// delay does not grow, because the usual cause is an outage of the hub, and statuses must be current soon after it.
const TIMEOUT_DELAY: Duration = Duration::from_secs(30);
/// How long a large object is not written after a timeout, or an oversized one after any failure: at first and at most.
const LARGE_FAILURE_DELAY: (Duration, Duration) = (Duration::from_mins(1), Duration::from_mins(8));
/// Interval of the full resync, regardless of notifications.
const RESYNC_INTERVAL: Duration = Duration::from_mins(1);
/// Poll interval while the hub cache or the store mirror is incomplete.
const CACHE_SYNC_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Identifies an object on the hub.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ObjectKey {
    /// A rollout, by UID.
    Rollout(String),
    /// A member, by name.
    Member(String),
    /// A user action, by name.
    Action(String),
}

/// The set of objects that one publisher writes. Updating thousands of member statuses takes minutes, and rollout
/// finalizers and statuses must not wait behind them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lane {
    /// Rollouts and their actions.
    Rollouts,
    Members,
}

/// Publishes while this replica is the leader.
pub(crate) async fn run(
    caches: Arc<Caches>,
    store: Store,
    metrics: Arc<Metrics>,
    client: Client,
    stop: CancellationToken,
) {
    let publisher = || Publisher::new(&caches, &metrics, client.clone());
    tokio::select! {
        () = stop.cancelled() => {}
        () = publisher().run(&store, Lane::Rollouts) => {}
        () = publisher().run(&store, Lane::Members) => {}
        () = delete_expired_actions(&caches, &client) => {}
    }
    metrics.rollouts.clear_statuses();
}

async fn delete_expired_actions(caches: &Caches, client: &Client) {
    loop {
        wait_for_cache_sync(caches).await;
        actions::delete_expired(&caches.hub, client).await;
        tokio::time::sleep(RESYNC_INTERVAL).await;
    }
}

async fn wait_for_cache_sync(caches: &Caches) {
    while !caches.hub.read().is_complete() || !caches.mirror.is_loaded() {
        tokio::time::sleep(CACHE_SYNC_POLL_INTERVAL).await;
    }
}

/// Returns whether a rollout is on the hub without the finalizer, for which its first decision waits.
fn lacks_finalizer(caches: &Caches, uid: &str) -> bool {
    caches.hub.read().rollout_by_uid(uid).is_some_and(|rollout| !rollout.has_finalizer())
}

/// A finished write: the object, its size, and whether anything was written.
type WriteResult = (ObjectKey, ObjectSize, anyhow::Result<bool>);

/// Writes objects independently of each other, with at most one write per object at a time.
struct Publisher<'a> {
    caches: &'a Caches,
    metrics: &'a Metrics,
    client: Client,
    slots: Arc<WriteSlots>,
    /// Separate slots for adding the finalizer to small rollouts, because their first decision waits for it.
    finalizer_slots: Arc<WriteSlots>,
    /// Separate slots for the outcomes of small actions, because a user waits for each.
    action_slots: Arc<WriteSlots>,
    tracker: ChangeTracker,
    pacer: Pacer,
    member_finalizers: FinalizerTracker,
    writes: FuturesUnordered<BoxFuture<'a, WriteResult>>,
    /// The objects in `writes`, and whether each has changed again since its write was started.
    in_flight: BTreeMap<ObjectKey, bool>,
    /// The next retry time of each failed object, and the backoff after the next failure.
    retries: BTreeMap<ObjectKey, (Instant, Backoff)>,
    /// The failed objects that not even a change causes to be written before their retry time, unless they shrink. Each
    /// has its size and its latest delay.
    suspended: BTreeMap<ObjectKey, (ObjectSize, Duration)>,
}

impl<'a> Publisher<'a> {
    fn new(caches: &'a Caches, metrics: &'a Metrics, client: Client) -> Self {
        Self {
            caches,
            metrics,
            client,
            slots: Arc::default(),
            finalizer_slots: Arc::default(),
            action_slots: Arc::default(),
            tracker: ChangeTracker::default(),
            pacer: Pacer::default(),
            member_finalizers: FinalizerTracker::default(),
            writes: FuturesUnordered::new(),
            in_flight: BTreeMap::new(),
            retries: BTreeMap::new(),
            suspended: BTreeMap::new(),
        }
    }

    async fn run(mut self, store: &Store, lane: Lane) {
        let is_wanted = if lane == Lane::Members {
            member_finalizer::affects_member_objects
        } else {
            Notification::affects_rollouts
        };
        // As a stream, the subscription keeps its debounce timer when a write finishes first.
        let caches = self.caches;
        let changes = futures::stream::unfold(caches.bus.subscribe(is_wanted), |mut changes| async move {
            let is_urgent = |uid: &str| lane == Lane::Rollouts && lacks_finalizer(caches, uid);
            Some((changes.next_unless_urgent(DEBOUNCE, is_urgent).await, changes))
        });
        let mut changes = std::pin::pin!(changes);
        let mut resync_at = Instant::now();
        let mut is_first = true;
        // Catch up first, so that stale state does not overwrite what the previous leader published.
        mirror::catch_up(&self.caches.mirror, store).await;
        loop {
            let turns = self.pacer.next_turn().into_iter().chain(self.member_finalizers.next_poll());
            let next = self.waiting_retries().map(|(_, at)| at).chain(turns).fold(resync_at, Instant::min);
            let mut dirty = tokio::select! {
                Some(dirty) = changes.next() => dirty,
                () = tokio::time::sleep_until(next) => DirtySet::default(),
                Some((object, size, result)) = self.writes.next() => {
                    self.finish_write(object, size, result);
                    continue;
                }
            };
            wait_for_cache_sync(self.caches).await;
            let now = Instant::now();
            let resync = resync_at <= now;
            if resync {
                resync_at = now + RESYNC_INTERVAL;
            }
            dirty.everything |= std::mem::take(&mut is_first);
            for object in self.affected_objects(lane, dirty, resync, now) {
                self.start_write(object);
            }
            if resync && lane == Lane::Rollouts {
                self.metrics
                    .rollouts
                    .retain(&self.caches.hub.read().rollouts().map(|(name, _)| name.clone()).collect());
            }
        }
    }

    /// Returns the retries that have not been started, with their times.
    fn waiting_retries(&self) -> impl Iterator<Item = (&ObjectKey, Instant)> {
        let waiting = self.retries.iter().filter(|(object, _)| !self.in_flight.contains_key(object));
        waiting.map(|(object, (at, _))| (object, *at))
    }

    fn affected_objects(&mut self, lane: Lane, mut dirty: DirtySet, resync: bool, now: Instant) -> BTreeSet<ObjectKey> {
        dirty.everything |= dirty.leader;
        let includes_all = resync || dirty.everything;
        let due = self.waiting_retries().filter(|(_, at)| *at <= now).map(|(object, _)| object.clone());
        let mut objects: BTreeSet<ObjectKey> = due.collect();
        if lane == Lane::Members {
            let mut members = std::mem::take(&mut dirty.members);
            if includes_all {
                members.extend(self.caches.hub.read().members().map(|(name, _)| name.clone()));
            }
            self.member_finalizers.add_affected(self.caches, &dirty, &mut members, now);
            objects.extend(members.into_iter().map(ObjectKey::Member));
            return objects;
        }
        if resync {
            self.pacer.resync(self.caches.rollout_uids());
        }
        let mut rollouts = self.tracker.affected_rollouts(self.caches, &dirty);
        rollouts.retain(|uid| self.pacer.admit(self.caches, uid));
        objects.extend(rollouts.into_iter().chain(self.pacer.take_due(self.caches, now)).map(ObjectKey::Rollout));
        let hub = self.caches.hub.read();
        let with_actions: Vec<String> =
            if includes_all { hub.actions().rollout_uids().cloned().collect() } else { Vec::new() };
        for uid in dirty.rollouts.iter().chain(&with_actions) {
            let pending = hub.actions().for_rollout(uid).filter(|action| !has_outcome(action));
            objects.extend(pending.map(|action| ObjectKey::Action(action.name_any())));
        }
        objects
    }

    /// Starts a write, unless the object is being written or is suspended.
    fn start_write(&mut self, object: ObjectKey) {
        if let Some(has_changed) = self.in_flight.get_mut(&object) {
            *has_changed = true;
            return;
        }
        let size = self.size_of(&object);
        let is_due = self.retries.get(&object).is_none_or(|(at, _)| *at <= Instant::now());
        if !is_due && self.suspended.get(&object).is_some_and(|(failed_size, _)| size >= *failed_size) {
            return;
        }
        self.in_flight.insert(object.clone(), false);
        let slots = match (&object, size) {
            (ObjectKey::Rollout(uid), ObjectSize::Small) if lacks_finalizer(self.caches, uid) => &self.finalizer_slots,
            (ObjectKey::Action(_), ObjectSize::Small) => &self.action_slots,
            _ => &self.slots,
        };
        let caches = self.caches;
        let metrics = self.metrics;
        let client = self.client.clone();
        let slots = Arc::clone(slots);
        let write = async move {
            let mut started = std::time::Instant::now();
            let write = async {
                started = std::time::Instant::now();
                // Boxed, because thousands of writes can be waiting for a slot.
                Box::pin(write_object(caches, metrics, &client, &object)).await
            };
            let result = slots.run(size, write).await;
            if !matches!(result, Ok(false)) {
                metrics.observe("publish", if result.is_ok() { "ok" } else { "error" }, started);
                // Let the watch deliver this write, because the next one is computed from the cached object.
                tokio::time::sleep(DEBOUNCE).await;
            }
            (object, size, result)
        };
        self.writes.push(write.boxed());
    }

    fn size_of(&self, object: &ObjectKey) -> ObjectSize {
        let hub = self.caches.hub.read();
        let uid = match object {
            ObjectKey::Rollout(uid) => Some(uid),
            ObjectKey::Member(name) => hub.member(name).and_then(|member| member.metadata.uid.as_ref()),
            ObjectKey::Action(name) => hub.actions().get(name).and_then(|action| action.metadata.uid.as_ref()),
        };
        uid.map(|uid| hub.object_size(uid)).unwrap_or_default()
    }

    fn finish_write(&mut self, object: ObjectKey, size: ObjectSize, result: anyhow::Result<bool>) {
        let has_changed = self.in_flight.remove(&object) == Some(true);
        if let Err(error) = result {
            return self.schedule_retry(object, size, &error);
        }
        self.retries.remove(&object);
        self.suspended.remove(&object);
        if has_changed {
            self.start_write(object);
        }
    }

    fn schedule_retry(&mut self, object: ObjectKey, size: ObjectSize, error: &anyhow::Error) {
        let mut backoff =
            self.retries.remove(&object).map_or_else(|| Backoff::new(BACKOFF.0, BACKOFF.1), |(_, backoff)| backoff);
        let previous_delay = self.suspended.remove(&object).map(|(_, delay)| delay).unwrap_or_default();
        let suspension = match size {
            ObjectSize::Small => error.is::<TimedOut>().then_some(TIMEOUT_DELAY),
            // Valid rollouts can be large, and an abort needs their current status soon after an outage of the hub.
            ObjectSize::Large if !error.is::<TimedOut>() => None,
            ObjectSize::Large | ObjectSize::Oversized => {
                Some((previous_delay * 2).clamp(LARGE_FAILURE_DELAY.0, LARGE_FAILURE_DELAY.1))
            }
        };
        self.suspended.extend(suspension.map(|delay| (object.clone(), (size, delay))));
        let delay = suspension.unwrap_or_else(|| backoff.next_delay());
        tracing::warn!(?object, ?delay, error = format!("{error:#}"), "failed to write to the hub; retrying");
        self.retries.insert(object, (Instant::now() + delay, backoff));
    }
}

/// Brings one object on the hub up to date. Returns false if it already was.
async fn write_object(caches: &Caches, metrics: &Metrics, client: &Client, object: &ObjectKey) -> anyhow::Result<bool> {
    match object {
        ObjectKey::Rollout(uid) => {
            rollouts::publish(caches, &metrics.rollouts, client, uid, &caches.member_facts()).await
        }
        ObjectKey::Member(name) => match member_finalizer::find_patch(caches, name) {
            Some(patch) => write::patch_metadata::<crds::MemberCluster>(client, name, patch).await,
            None => members::publish(&caches.hub, &caches.mirror, client, name).await,
        },
        ObjectKey::Action(name) => actions::publish(&caches.hub, &caches.mirror, client, name).await,
    }
}

#[cfg(test)]
#[path = "status/status_test.rs"]
mod tests;

#[cfg(test)]
mod publisher_test;
