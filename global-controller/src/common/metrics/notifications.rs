//! Metrics for notifications and their receivers.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

type Labels<const N: usize> = [(&'static str, String); N];

/// Why a notification was not delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DropReason {
    Expired,
    Overflow,
    Rejected,
}

/// Notification delivery metrics.
#[derive(Debug, Default)]
pub(crate) struct NotificationMetrics {
    posts: Family<Labels<2>, Counter>,
    dropped: Family<Labels<2>, Counter>,
    pending: Family<Labels<1>, Gauge>,
}

impl NotificationMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("notification_posts", "Notification posts by receiver and result", self.posts.clone());
        let help = "Notifications that were never delivered, by receiver and reason: expired, overflow or rejected";
        registry.register("notifications_dropped", help, self.dropped.clone());
        registry.register(
            "notifications_pending",
            "Notifications that the leader has yet to deliver",
            self.pending.clone(),
        );
    }

    pub fn record_post(&self, receiver: &str, accepted: bool) {
        let result = if accepted { "ok" } else { "error" };
        self.posts.get_or_create(&[("receiver", receiver.to_owned()), ("result", result.to_owned())]).inc();
    }

    pub fn record_drops(&self, receiver: &str, reason: DropReason, count: u64) {
        let reason = match reason {
            DropReason::Expired => "expired",
            DropReason::Overflow => "overflow",
            DropReason::Rejected => "rejected",
        };
        self.dropped.get_or_create(&[("receiver", receiver.to_owned()), ("reason", reason.to_owned())]).inc_by(count);
    }

    /// Exports zeros for a receiver, because `increase` misses the first post or drop otherwise.
    pub fn add_receiver(&self, receiver: &str) {
        for reason in [DropReason::Expired, DropReason::Overflow, DropReason::Rejected] {
            self.record_drops(receiver, reason, 0);
        }
        for result in ["ok", "error"] {
            drop(self.posts.get_or_create(&[("receiver", receiver.to_owned()), ("result", result.to_owned())]));
        }
    }

    pub fn set_pending(&self, receiver: &str, count: usize) {
        self.pending.get_or_create(&[("receiver", receiver.to_owned())]).set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    pub fn remove_receiver(&self, receiver: &str) {
        self.pending.remove(&[("receiver", receiver.to_owned())]);
    }
}
