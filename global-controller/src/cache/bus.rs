//! Broadcasts change notifications to every task that derives something from the state.
//!
//! A notification only identifies what changed, and the subscriber reads the current state itself. Notifications may
//! therefore be merged or duplicated. A subscriber with too many pending changes does a full resync.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use rollout_core::Target;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Number of distinct pending changes above which a subscriber needs a full resync. Every member of a large fleet fits.
const CAPACITY: usize = 16_384;

/// Identifies something that changed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
    /// A member's hub object, agent info or reachability changed. A `ChangeTracker` finds the affected rollouts.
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
    /// A policy changed. A `ChangeTracker` finds the affected rollouts.
    Policies,
    /// The undelivered messages for webhooks and Slack changed.
    Outbox,
    /// The leader or its term changed.
    Leader,
    /// Anything may have changed.
    Everything,
}

impl Notification {
    /// Returns whether the notification can affect the decisions or the status of a rollout.
    pub fn affects_rollouts(&self) -> bool {
        !matches!(self, Self::Assignment { .. } | Self::Workloads { .. } | Self::Outbox)
    }

    /// Returns whether the notification can affect the facts or the status of a member.
    pub fn affects_members(&self) -> bool {
        matches!(self, Self::Member { .. } | Self::Leader | Self::Everything)
    }
}

/// The sending side of the bus.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bus(Arc<Mutex<Vec<Weak<Inbox>>>>);

/// The pending changes of one subscriber.
#[derive(Debug)]
struct Inbox {
    is_wanted: fn(&Notification) -> bool,
    dirty: Mutex<DirtySet>,
    changed: Notify,
}

impl Bus {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn send(&self, notification: Notification) {
        self.send_all(&[notification]);
    }

    pub fn send_all(&self, notifications: &[Notification]) {
        for inbox in self.0.lock().iter().filter_map(Weak::upgrade) {
            let mut dirty = inbox.dirty.lock();
            let was_empty = dirty.is_empty();
            notifications
                .iter()
                .filter(|notification| (inbox.is_wanted)(notification))
                .for_each(|wanted| dirty.add(wanted));
            if dirty.len() > CAPACITY {
                *dirty = DirtySet { everything: true, leader: dirty.leader, ..DirtySet::default() };
            }
            if was_empty && !dirty.is_empty() {
                inbox.changed.notify_one();
            }
        }
    }

    /// Subscribes to the notifications for which `is_wanted` returns true.
    pub fn subscribe(&self, is_wanted: fn(&Notification) -> bool) -> Subscription {
        let dirty = Mutex::new(DirtySet { everything: true, ..DirtySet::default() });
        let inbox = Arc::new(Inbox { is_wanted, dirty, changed: Notify::new() });
        let mut inboxes = self.0.lock();
        inboxes.retain(|inbox| inbox.strong_count() > 0);
        inboxes.push(Arc::downgrade(&inbox));
        Subscription(inbox)
    }
}

/// The changes that a subscriber has yet to process.
#[allow(clippy::struct_excessive_bools)] // The flags are independent.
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
    /// True if a policy changed.
    pub policies: bool,
    /// True if the undelivered messages for webhooks and Slack changed.
    pub outbox: bool,
    /// True if the leader may have changed.
    pub leader: bool,
}

impl DirtySet {
    fn add(&mut self, notification: &Notification) {
        match notification.clone() {
            Notification::Rollout { uid } => drop(self.rollouts.insert(uid)),
            Notification::Assignment { member, rollout } => drop(self.assignments.insert((member, rollout))),
            Notification::Member { name } => drop(self.members.insert(name)),
            Notification::Workloads { member } => drop(self.workloads.insert(member)),
            Notification::Claims { target } => drop(self.claims.insert(target)),
            Notification::Dependency { name } => drop(self.dependencies.insert(name)),
            Notification::Policies => self.policies = true,
            Notification::Outbox => self.outbox = true,
            Notification::Leader => self.leader = true,
            Notification::Everything => self.everything = true,
        }
    }

    fn len(&self) -> usize {
        self.rollouts.len()
            + self.assignments.len()
            + self.members.len()
            + self.workloads.len()
            + self.claims.len()
            + self.dependencies.len()
    }

    /// Returns whether nothing has changed.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The receiving side of the bus. A new subscription starts with a full resync.
#[derive(Debug)]
pub(crate) struct Subscription(Arc<Inbox>);

impl Subscription {
    /// Waits for a change or until `until`, collects further changes for `debounce`, and returns them all. Canceling the
    /// call loses no change.
    pub async fn next(&mut self, debounce: Duration, until: Option<Instant>) -> DirtySet {
        if !self.wait(until).await {
            return DirtySet::default();
        }
        if debounce.is_zero() {
            tokio::task::consume_budget().await;
        } else {
            tokio::time::sleep(debounce).await;
        }
        self.take_dirty()
    }

    /// Like [`Self::next`] without a time limit, but returns at once if a changed rollout `is_urgent`.
    pub async fn next_unless_urgent(&mut self, debounce: Duration, is_urgent: impl Fn(&str) -> bool) -> DirtySet {
        self.wait(None).await;
        // `is_urgent` may lock a cache, whose writers lock the inbox.
        let rollouts = self.0.dirty.lock().rollouts.clone();
        self.next(if rollouts.iter().any(|uid| is_urgent(uid)) { Duration::ZERO } else { debounce }, None).await
    }

    /// Waits for a change. Returns false if there is none by `until`.
    async fn wait(&self, until: Option<Instant>) -> bool {
        while self.0.dirty.lock().is_empty() {
            tokio::select! {
                () = self.0.changed.notified() => {}
                () = sleep_until(until) => return false,
            }
        }
        true
    }

    /// Returns the pending changes without waiting.
    pub fn take_dirty(&mut self) -> DirtySet {
        std::mem::take(&mut self.0.dirty.lock())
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
        let mut subscription = bus.subscribe(|_| true);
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
        let mut subscription = bus.subscribe(|_| true);
        subscription.next(Duration::ZERO, None).await;
        for _ in 0..3 {
            bus.send(Notification::Rollout { uid: "a".to_owned() });
        }
        let dirty = subscription.next(Duration::ZERO, None).await;
        assert_eq!(dirty.rollouts.len(), 1);
        assert!(!dirty.everything);
    }
}
