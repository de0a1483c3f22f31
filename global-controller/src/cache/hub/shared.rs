//! Shares the hub cache between tasks and notifies them of changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::RolloutAssignmentSpec;
use parking_lot::{RwLock, RwLockReadGuard};
use rollout_core::Target;
use tokio::sync::watch;

use super::HubCache;
use crate::cache::StreamWakers;
use crate::cache::bus::{Bus, Notification, Subscription};

/// The hub cache behind its lock.
pub(crate) struct SharedHub {
    /// The name of the member that represents the hub.
    pub hub_member_name: String,
    /// A counter that is incremented to request a relist of the hub.
    pub relist: watch::Sender<u64>,
    /// Becomes true once the first list of the hub has succeeded or failed.
    pub has_tried_list: watch::Sender<bool>,
    cache: RwLock<HubCache>,
    bus: Bus,
    streams: Arc<StreamWakers>,
}

impl SharedHub {
    pub fn new(hub_member_name: String, bus: Bus, streams: Arc<StreamWakers>) -> Self {
        let has_tried_list = watch::Sender::new(false);
        Self { hub_member_name, relist: watch::Sender::new(0), has_tried_list, cache: RwLock::default(), bus, streams }
    }

    /// Locks the cache for reading.
    pub fn read(&self) -> RwLockReadGuard<'_, HubCache> {
        self.cache.read()
    }

    /// Updates the cache and sends the notifications that `change` returns.
    pub fn update(&self, change: impl FnOnce(&mut HubCache) -> Vec<Notification>) {
        let mut cache = self.cache.write();
        for notification in change(&mut cache) {
            self.streams.wake_affected(&notification);
            self.bus.send(notification);
        }
    }

    /// Subscribes to change notifications.
    pub fn subscribe(&self) -> Subscription {
        self.bus.subscribe(Notification::affects_rollouts)
    }

    /// Returns the member whose agent receives the assignment: the member itself, or the hub.
    pub fn recipient<'a>(&'a self, member: &'a str, assignment: &RolloutAssignmentSpec) -> &'a str {
        if assignment.on_behalf_of.is_some() { &self.hub_member_name } else { member }
    }

    /// Returns the UIDs of the rollouts on the hub that change any of the targets.
    pub fn rollouts_targeting(&self, targets: &BTreeSet<Target>) -> Vec<String> {
        self.rollouts_with_target(|target| targets.contains(target))
    }

    /// Returns the UIDs of the rollouts that claims on the targets may block, including through another name of an
    /// object on the hub.
    pub fn rollouts_overlapping(&self, targets: &BTreeSet<Target>) -> Vec<String> {
        if targets.is_empty() {
            return Vec::new();
        }
        let patterns: Vec<&Target> = targets.iter().filter(|target| target.is_pattern()).collect();
        self.rollouts_with_target(|target| {
            targets.contains(target)
                || patterns.iter().any(|pattern| pattern.may_overlap(target))
                || (target.is_pattern() && targets.iter().any(|other| other.may_overlap(target)))
        })
    }

    fn rollouts_with_target(&self, matches: impl Fn(&Target) -> bool) -> Vec<String> {
        let hub = self.read();
        let affected = hub.rollouts().filter(|(_, object)| object.targets().iter().any(&matches));
        affected.filter_map(|(_, object)| object.metadata.uid.clone()).collect()
    }
}
