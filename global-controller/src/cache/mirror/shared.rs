//! Shares the mirror between tasks and notifies them of changes.

use std::sync::Arc;

use parking_lot::{RwLock, RwLockReadGuard};
use store::KeyChange;
use tokio::sync::watch;

use super::Mirror;
use crate::cache::StreamWakers;
use crate::cache::bus::{Bus, Notification};

/// The mirror behind its lock.
pub(crate) struct SharedMirror {
    mirror: RwLock<Mirror>,
    /// The revision of the mirror, or 0 before the initial load.
    revision: watch::Sender<u64>,
    /// The name of the member whose agent receives the assignments for objects on the hub.
    hub_member: String,
    bus: Bus,
    streams: Arc<StreamWakers>,
}

impl SharedMirror {
    pub fn new(hub_member: String, bus: Bus, streams: Arc<StreamWakers>) -> Self {
        Self { mirror: RwLock::default(), revision: watch::Sender::new(0), hub_member, bus, streams }
    }

    /// Locks the mirror for reading. Hold the guard briefly and never across a wait.
    pub fn read(&self) -> RwLockReadGuard<'_, Mirror> {
        self.mirror.read()
    }

    /// Replaces the whole mirror and triggers a full resync.
    pub fn replace(&self, loaded: Mirror) {
        self.update(|mirror| {
            *mirror = loaded;
            self.streams.wake_all();
            vec![Notification::Everything]
        });
    }

    /// See [`Mirror::release_for_reload`].
    pub fn release_for_reload(&self) {
        self.mirror.write().release_for_reload();
    }

    /// Applies all changes of one revision atomically.
    pub fn apply(&self, changes: &[KeyChange], revision: u64) {
        self.update(|mirror| {
            let mut notifications: Vec<_> = changes.iter().flat_map(|change| mirror.apply(change, revision)).collect();
            notifications.sort_unstable();
            notifications.dedup();
            mirror.revision = revision;
            for notification in &notifications {
                if let Notification::Assignment { member, rollout } = notification
                    && mirror.is_on_hub(member, rollout)
                {
                    self.streams.wake(&self.hub_member);
                }
            }
            notifications
        });
    }

    /// Returns true if the mirror has been loaded.
    pub fn is_loaded(&self) -> bool {
        self.read().epoch.is_some() || *self.revision.borrow() > 0
    }

    /// Waits until the mirror reaches `revision`.
    pub async fn wait_for(&self, revision: u64) {
        let mut revisions = self.revision.subscribe();
        // The sender lives as long as `self`.
        let _ = revisions.wait_for(|reached| *reached >= revision).await;
    }

    /// Waits until a reload in progress has finished.
    pub async fn wait_until_consistent(&self) {
        while let Some(revision) = self.read_inconsistent_until() {
            self.wait_for(revision).await;
        }
    }

    fn read_inconsistent_until(&self) -> Option<u64> {
        let mirror = self.read();
        (!mirror.is_consistent()).then_some(mirror.consistent_from)
    }

    fn update(&self, change: impl FnOnce(&mut Mirror) -> Vec<Notification>) {
        let mut mirror = self.mirror.write();
        let notifications = change(&mut mirror);
        self.bus.send_all(&notifications);
        let revision = mirror.revision;
        let recovery = mirror.recovery;
        drop(mirror);
        for notification in &notifications {
            self.streams.wake_affected(notification);
        }
        self.streams.request_uploads(recovery.map_or(0, |recovery| recovery.epoch));
        self.revision.send_replace(revision);
    }
}
