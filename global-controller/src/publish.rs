//! Writes to the hub what the store has committed: status, finalizer and label, what became of actions, and Events for
//! people.

mod actions;
mod events;
mod figures;
mod members;
mod rollouts;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use federated_store::Store;
use futures::StreamExt as _;
use kube::{Client, ResourceExt as _};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(crate) use events::run as events;
pub(crate) use figures::Figures;

use crate::bus::Dirty;
use crate::hub::actions::is_settled;
use crate::metrics::Metrics;
use crate::mirror;
use crate::pictures::Pictures;

/// Changes that come together are written together: ten reports in a row make one patch.
const GATHER: Duration = Duration::from_millis(100);
/// Objects that are written at once.
const AT_ONCE: usize = 8;
/// Deadline of one request to the hub.
const DEADLINE: Duration = Duration::from_secs(10);
/// The pauses after a failure: the first, and the longest.
const PAUSES: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));
/// The time after which everything is compared, whatever was told.
const RESYNC_EVERY: Duration = Duration::from_mins(1);
/// The pause between two looks while the pictures of hub and store are not complete.
const INCOMPLETE_PAUSE: Duration = Duration::from_millis(100);

/// An object of the hub.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Object {
    /// A rollout, by uid.
    Rollout(String),
    /// A member, by name.
    Member(String),
    /// An action of a person on a run, by name.
    Action(String),
}

/// The objects that one publisher writes. When thousands of members join or fall silent, their statuses take minutes, and
/// no rollout's finalizer or status may wait behind them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lane {
    /// Rollouts and their actions.
    Rollouts,
    Members,
}

/// Publishes while this replica leads.
pub(crate) async fn run(
    pictures: Arc<Pictures>,
    store: Store,
    metrics: Arc<Metrics>,
    client: Client,
    stop: CancellationToken,
) {
    let publisher =
        || Publisher { pictures: &pictures, metrics: &metrics, client: client.clone(), retries: BTreeMap::new() };
    tokio::select! {
        () = stop.cancelled() => {}
        () = publisher().run(&store, Lane::Rollouts) => {}
        () = publisher().run(&store, Lane::Members) => {}
    }
    metrics.rollouts.end();
}

struct Publisher<'a> {
    pictures: &'a Pictures,
    metrics: &'a Metrics,
    client: Client,
    /// The time at which to try again what failed, and how long to wait after the next failure.
    retries: BTreeMap<Object, (Instant, Duration)>,
}

impl Publisher<'_> {
    async fn run(mut self, store: &Store, lane: Lane) {
        let mut changes = self.pictures.bus.subscribe();
        let mut resync_at = Instant::now();
        // An older state must not overwrite what the leader before has published.
        mirror::catch_up(self.pictures, store).await;
        loop {
            let next = self.retries.values().map(|(at, _)| *at).chain([resync_at]).min();
            let dirty = changes.next(GATHER, next).await;
            while !self.pictures.hub().is_complete() || !self.pictures.is_mirrored() {
                tokio::time::sleep(INCOMPLETE_PAUSE).await;
            }
            let now = Instant::now();
            let resync = resync_at <= now;
            if resync {
                resync_at = now + RESYNC_EVERY;
            }
            let objects = self.concerned(lane, dirty, resync, now);
            self.publish(objects).await;
            if resync && lane == Lane::Rollouts {
                self.metrics.rollouts.retain(&self.pictures.hub().rollouts().map(|(name, _)| name.clone()).collect());
                actions::retire(self.pictures, &self.client).await;
            }
        }
    }

    fn concerned(&self, lane: Lane, dirty: Dirty, resync: bool, now: Instant) -> BTreeSet<Object> {
        let Dirty { everything, rollouts, assignments: _, members, workloads: _, claims, alerts: _, leader } = dirty;
        let all = everything || resync || leader;
        let due = self.retries.iter().filter(|(_, (at, _))| *at <= now).map(|(object, _)| object.clone());
        let mut objects: BTreeSet<Object> = due.collect();
        if lane == Lane::Members {
            let hub = self.pictures.hub();
            let members = if all { hub.members().map(|(name, _)| name.clone()).collect() } else { members };
            objects.extend(members.into_iter().map(Object::Member));
            return objects;
        }
        let claimants = self.pictures.rollouts_on(&claims);
        let hub = self.pictures.hub();
        // Whether a member is heard shows in every rollout that has it.
        if all || !members.is_empty() {
            objects.extend(hub.uids().cloned().map(Object::Rollout));
        }
        let acted: Vec<String> = if all { hub.actions().rollouts().cloned().collect() } else { Vec::new() };
        for uid in rollouts.iter().chain(&acted) {
            let open = hub.actions().of(uid).filter(|action| !is_settled(action));
            objects.extend(open.map(|action| Object::Action(action.name_any())));
        }
        objects.extend(rollouts.into_iter().chain(claimants).map(Object::Rollout));
        objects
    }

    async fn publish(&mut self, objects: BTreeSet<Object>) {
        let (pictures, metrics, client) = (self.pictures, self.metrics, &self.client);
        // Only rollouts need them.
        let facts = &LazyLock::new(|| pictures.member_facts());
        let writes = objects.into_iter().map(|object| async move {
            let started = std::time::Instant::now();
            let write = async {
                match &object {
                    Object::Rollout(uid) => rollouts::publish(pictures, &metrics.rollouts, client, uid, facts).await,
                    Object::Member(name) => members::publish(pictures, client, name).await,
                    Object::Action(name) => actions::publish(pictures, client, name).await,
                }
            };
            let result = match tokio::time::timeout(DEADLINE, write).await {
                Ok(result) => result,
                Err(_) => Err(anyhow::anyhow!("the hub did not answer in time")),
            };
            if !matches!(result, Ok(false)) {
                metrics.observe("publish", if result.is_ok() { "ok" } else { "error" }, started);
            }
            (object, result)
        });
        let done: Vec<_> = futures::stream::iter(writes).buffer_unordered(AT_ONCE).collect().await;
        for (object, result) in done {
            match result {
                Ok(_) => drop(self.retries.remove(&object)),
                Err(error) => self.retry(object, &error),
            }
        }
    }

    fn retry(&mut self, object: Object, error: &anyhow::Error) {
        tracing::warn!(?object, error = format!("{error:#}"), "failed to write to the hub; trying again");
        let pause = self.retries.get(&object).map_or(PAUSES.0, |(_, pause)| *pause);
        self.retries.insert(object, (Instant::now() + pause, (pause * 2).min(PAUSES.1)));
    }
}

#[cfg(test)]
#[path = "publish/publish_test.rs"]
mod tests;

#[cfg(test)]
mod publisher_test;
