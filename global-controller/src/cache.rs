//! A replica's in-memory state: the hub cache, the store mirror and member liveness. Decisions, statuses and dashboard
//! views are computed from these caches without any I/O.
//!
//! Each cache is shared separately, and code takes only the ones that it reads. [`Caches`] combines them for code that
//! needs a [`Snapshot`] of all of them.
//!
//! A writer sends its notification on the bus before it releases the lock, so a reader that sees a change also finds
//! its notification. The lock order is member facts, hub cache, store mirror, liveness, alerts.

pub(crate) mod binding;
pub(crate) mod bus;
pub(crate) mod changes;
mod claims;
pub(crate) mod enrollment;
pub(crate) mod hub;
pub(crate) mod incidents;
pub(crate) mod liveness;
pub(crate) mod member_facts;
pub(crate) mod mirror;
mod recipients;
pub(crate) mod resolution;
pub(crate) mod settings;
pub(crate) mod snapshot;
pub(crate) mod store_loss;
pub(crate) mod streams;
pub(crate) mod unreadable;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use parking_lot::Mutex;
use rollout_core::AlertReadings;
use tokio::time::Instant;

pub(crate) use hub::SharedHub;
pub(crate) use liveness::Liveness;
pub(crate) use mirror::SharedMirror;
pub(crate) use settings::SharedSettings;
pub(crate) use snapshot::Snapshot;
pub(crate) use streams::StreamWakers;

use crate::config::Settings;
use bus::{Bus, Notification};
use incidents::Incidents;
use member_facts::FactsCache;

/// Number of members that must report assignments unknown to the store before that counts as a store rewind.
const REWIND_QUORUM: usize = 2;

/// A cache is empty or partly loaded, so a missing object or record means nothing.
#[derive(Debug, thiserror::Error)]
#[error("this controller replica is still loading {0}; try again shortly")]
pub(crate) struct NotSynced(&'static str);

/// All caches of a replica. Take this only to compute snapshots, or to wire up tasks and routes.
pub(crate) struct Caches {
    pub hub: Arc<SharedHub>,
    pub mirror: Arc<SharedMirror>,
    pub liveness: Arc<Liveness>,
    pub settings: Arc<SharedSettings>,
    /// What this replica has read from Alertmanager as the leader, by rollout UID.
    pub alerts: Mutex<BTreeMap<String, AlertReadings>>,
    /// Change notifications for tasks.
    pub bus: Bus,
    /// Change notifications for agent streams.
    pub streams: Arc<StreamWakers>,
    /// Hub objects that cannot be processed.
    pub incidents: Arc<Incidents>,
    /// The time at which this replica started making decisions, in milliseconds since the Unix epoch, or 0 if it is not
    /// making any.
    pub deciding_since: AtomicI64,
    facts: Mutex<FactsCache>,
}

impl Caches {
    /// Creates empty caches. `hub_member` is the name of the member that represents the hub.
    pub fn new(hub_member: String, settings: Settings, incidents: Incidents) -> Self {
        let bus = Bus::new();
        let streams = Arc::new(StreamWakers::default());
        Self {
            hub: Arc::new(SharedHub::new(hub_member.clone(), bus.clone(), Arc::clone(&streams))),
            mirror: Arc::new(SharedMirror::new(hub_member, bus.clone(), Arc::clone(&streams))),
            liveness: Arc::new(Liveness::new(bus.clone())),
            settings: Arc::new(SharedSettings::new(settings, bus.clone())),
            alerts: Mutex::default(),
            facts: Mutex::new(FactsCache::new(&bus)),
            bus,
            streams,
            incidents: Arc::new(incidents),
            deciding_since: AtomicI64::new(0),
        }
    }

    /// Checks that the hub was listed and that the mirror has the whole store.
    pub fn check_synced(&self) -> Result<(), NotSynced> {
        if !self.hub.read().is_complete() {
            return Err(NotSynced("the objects of the hub"));
        }
        if !self.mirror.is_loaded() || !self.mirror.read().is_consistent() {
            return Err(NotSynced("the store"));
        }
        Ok(())
    }

    /// Starts a term as leader. The hub cache may be stale, so the hub is relisted and rollouts do not advance until
    /// then (rule 38).
    pub fn begin_term(&self) {
        let now = Instant::now();
        self.hub.update(|hub| {
            hub.begin_term(now);
            self.liveness.lock().begin_term(now);
            vec![Notification::Everything]
        });
        self.hub.relist.send_modify(|count| *count += 1);
    }

    /// Returns the epoch from before a store rewind (the store reverting to older contents), if enough members report
    /// assignments that the store never issued during `epoch`.
    ///
    /// Two members are required, because one could stop all others with a false report. A single member suffices if it
    /// is the only one. The result is an epoch that each of them has reached.
    pub fn epoch_reported_by_members(&self, epoch: i64) -> Option<i64> {
        let hub = self.hub.read();
        let mirror = self.mirror.read();
        let members_ahead = mirror.members_ahead(epoch).filter(|(name, _)| hub.member(name).is_some());
        let mut epochs: Vec<i64> = members_ahead.map(|(_, ahead)| ahead.fence.epoch).collect();
        epochs.sort_unstable_by_key(|epoch| std::cmp::Reverse(*epoch));
        let quorum = hub.members().take(REWIND_QUORUM).count();
        epochs.get(quorum.checked_sub(1)?).copied()
    }

    /// Returns the UIDs of all rollouts on the hub or in the store. Takes one lock at a time.
    pub fn rollout_uids(&self) -> BTreeSet<String> {
        let mut uids: BTreeSet<_> = self.hub.read().rollout_uids().cloned().collect();
        uids.extend(self.mirror.read().rollout_uids().cloned());
        uids
    }
}

#[cfg(test)]
#[path = "cache/cache_test.rs"]
mod tests;
