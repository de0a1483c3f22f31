//! Broadcasts change notifications to every task that derives something from the state.
//!
//! A notification only identifies what changed, and the subscriber reads the current state itself. Notifications may
//! therefore be merged, duplicated or lost. A subscriber that lags does a full resync.

use std::collections::BTreeSet;
use std::time::Duration;

use rollout_core::Target;
use tokio::sync::broadcast;
use tokio::time::Instant;

/// Number of notifications that a subscriber may lag before it needs a full resync. One wave of a large fleet fits.
const CAPACITY: usize = 4096;

/// Identifies something that changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Notification {
    /// A rollout's hub object, records, assignments or reports changed.
    Rollout {
        /// The rollout's `metadata.uid`.
        uid: String,
    },
    /// An assignment changed.
    Assignment {
        /// The member's name.
        member: String,
        /// The rollout's name.
        rollout: String,
    },
    /// A member's hub object, agent info or reachability changed. This may affect any rollout.
    Member {
        /// The member's name.
        name: String,
    },
    /// A member's reported workloads or nodes changed. Each affected rollout gets its own notification.
    Workloads {
        /// The member's name.
        member: String,
    },
    /// A claim (a rollout's exclusive right to change an object) was acquired or released, or a rollout of the object
    /// changed. Rollouts waiting for the object may be able to continue.
    Claims {
        /// The object, in any member.
        target: Target,
    },
    /// A rollout's spec, accepted revision or quarantine changed. This affects the rollouts that depend on it.
    Dependency {
        /// The rollout's name.
        name: String,
    },
    /// The alerts received from Alertmanagers changed. This affects rollouts with an alert gate.
    Alerts,
    /// The leader or its term changed.
    Leader,
    /// Anything may have changed.
    Everything,
}

/// The sending side of the bus.
#[derive(Clone, Debug)]
pub(crate) struct Bus(broadcast::Sender<Notification>);

impl Bus {
    pub fn new() -> Self {
        Self(broadcast::Sender::new(CAPACITY))
    }

    pub fn send(&self, notification: Notification) {
        // Sending only fails if there are no subscribers.
        let _ = self.0.send(notification);
    }

    pub fn subscribe(&self) -> Subscription {
        Subscription { receiver: self.0.subscribe(), dirty: DirtySet { everything: true, ..DirtySet::default() } }
    }
}

/// The changes that a subscriber has yet to process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DirtySet {
    /// True if a full resync is needed. The sets may then be incomplete.
    pub everything: bool,
    /// Rollouts, by UID.
    pub rollouts: BTreeSet<String>,
    /// Assignments, as (member, rollout name).
    pub assignments: BTreeSet<(String, String)>,
    /// Members.
    pub members: BTreeSet<String>,
    /// Members with new workload reports.
    pub workloads: BTreeSet<String>,
    /// Objects whose claims changed.
    pub claims: BTreeSet<Target>,
    /// Rollouts whose dependents are affected, by name.
    pub dependencies: BTreeSet<String>,
    /// True if the alerts received from Alertmanagers changed.
    pub alerts: bool,
    /// True if the leader may have changed.
    pub leader: bool,
}

impl DirtySet {
    fn add(&mut self, notification: Notification) {
        match notification {
            Notification::Rollout { uid } => drop(self.rollouts.insert(uid)),
            Notification::Assignment { member, rollout } => drop(self.assignments.insert((member, rollout))),
            Notification::Member { name } => drop(self.members.insert(name)),
            Notification::Workloads { member } => drop(self.workloads.insert(member)),
            Notification::Claims { target } => drop(self.claims.insert(target)),
            Notification::Dependency { name } => drop(self.dependencies.insert(name)),
            Notification::Alerts => self.alerts = true,
            Notification::Leader => self.leader = true,
            Notification::Everything => self.everything = true,
        }
    }

    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The receiving side of the bus. A new subscription starts with a full resync.
#[derive(Debug)]
pub(crate) struct Subscription {
    receiver: broadcast::Receiver<Notification>,
    dirty: DirtySet,
}

impl Subscription {
    /// Waits for a change or until `until`, collects further changes for `debounce`, and returns them all.
    pub async fn next(&mut self, debounce: Duration, until: Option<Instant>) -> DirtySet {
        self.drain();
        if self.dirty.is_empty() {
            tokio::select! {
                received = self.receiver.recv() => self.record(received.map_err(Into::into)),
                () = sleep_until(until) => return DirtySet::default(),
            }
        }
        if !debounce.is_zero() {
            tokio::time::sleep(debounce).await;
        }
        self.take_dirty()
    }

    /// Returns the pending changes without waiting.
    pub fn take_dirty(&mut self) -> DirtySet {
        self.drain();
        std::mem::take(&mut self.dirty)
    }

    fn drain(&mut self) {
        loop {
            match self.receiver.try_recv() {
                Ok(notification) => self.dirty.add(notification),
                Err(broadcast::error::TryRecvError::Lagged(_)) => self.dirty.everything = true,
                Err(broadcast::error::TryRecvError::Empty | broadcast::error::TryRecvError::Closed) => return,
            }
        }
    }

    fn record(&mut self, received: Result<Notification, MissedNotifications>) {
        match received {
            Ok(notification) => self.dirty.add(notification),
            Err(MissedNotifications) => self.dirty.everything = true,
        }
    }
}

struct MissedNotifications;

impl From<broadcast::error::RecvError> for MissedNotifications {
    fn from(_: broadcast::error::RecvError) -> Self {
        Self
    }
}

async fn sleep_until(until: Option<Instant>) {
    match until {
        Some(until) => tokio::time::sleep_until(until).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lagging_subscriber_gets_full_resync() {
        let bus = Bus::new();
        let mut subscription = bus.subscribe();
        assert!(
            subscription.next(Duration::ZERO, None).await.everything,
            "a new subscription starts with a full resync"
        );
        for number in 0..=CAPACITY {
            bus.send(Notification::Rollout { uid: number.to_string() });
        }
        assert!(subscription.next(Duration::ZERO, None).await.everything);
    }

    #[tokio::test]
    async fn notifications_are_merged() {
        let bus = Bus::new();
        let mut subscription = bus.subscribe();
        subscription.next(Duration::ZERO, None).await;
        for _ in 0..3 {
            bus.send(Notification::Rollout { uid: "a".to_owned() });
        }
        let dirty = subscription.next(Duration::ZERO, None).await;
        assert_eq!(dirty.rollouts.len(), 1);
        assert!(!dirty.everything);
    }
}
