//! Chooses the next notification for one receiver: in order per rollout, in turns among tenants, and with backoff.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::outbox::Delivery;
use super::sender::SendError;
use crate::common::backoff::Backoff;

/// Initial and maximum retry backoff. The maximum is short so that a recovered receiver gets notifications quickly.
const BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// The longest `Retry-After` that is honored, so that one wrong response cannot silence a receiver for a day.
const MAX_RETRY_AFTER: Duration = Duration::from_hours(1);
/// The number of rejections after which a notification is dropped. The retries cover a rotated Secret.
const MAX_REJECTIONS: u32 = 3;
/// The sustained interval between the requests for one tenant. It uses half of Slack's limit of one message per second.
const TENANT_INTERVAL: Duration = Duration::from_secs(2);
/// The number of requests that a tenant gets without delay, enough for ten rollouts with two stages.
pub(super) const TENANT_BURST: u32 = 60;

/// The retry and rate limit state of one receiver.
#[derive(Default)]
pub(super) struct Schedule {
    /// The time of the next attempt, while the receiver is failing.
    retry: Option<(Instant, Backoff)>,
    /// The time at which each tenant has its whole burst again.
    refilled_at: BTreeMap<String, Instant>,
    /// The time of the last failure and the number of rejections of a rollout's oldest notification, by UID.
    failures: BTreeMap<String, (Instant, u32)>,
}

impl Schedule {
    /// Returns the delivery to attempt now, and charges its tenant. `queue` must be in order and grouped by rollout.
    pub fn take_next<'a>(&mut self, queue: &[Delivery<'a>], now: Instant) -> Option<Delivery<'a>> {
        if self.retry.as_ref().is_some_and(|(at, _)| now < *at) {
            return None;
        }
        let rollouts = queue.chunk_by(|left, right| left.record.uid == right.record.uid);
        let oldest: BTreeMap<_, _> =
            rollouts.filter_map(<[_]>::first).map(|first| (&first.record.uid, *first)).collect();
        self.failures.retain(|uid, _| oldest.contains_key(uid));
        self.refilled_at.retain(|_, at| *at > now);
        let refilled_at =
            |delivery: &Delivery<'_>| self.refilled_at.get(&delivery.record.tenant).copied().unwrap_or(now);
        let limit = now + TENANT_INTERVAL * (TENANT_BURST - 1);
        // A notification that failed goes last, in case the receiver fails only on its content.
        let next = oldest.into_values().filter(|delivery| refilled_at(delivery) <= limit).min_by_key(|delivery| {
            (self.failures.get(&delivery.record.uid), refilled_at(delivery), delivery.record.at)
        })?;
        *self.refilled_at.entry(next.record.tenant.clone()).or_insert(now) += TENANT_INTERVAL;
        Some(next)
    }

    /// Records a failed attempt for a rollout. Returns false if the notification must be dropped.
    pub fn retry_later(&mut self, uid: &str, error: &SendError, now: Instant) -> bool {
        let (retry_at, backoff) = self.retry.get_or_insert_with(|| (now, Backoff::new(BACKOFF.0, BACKOFF.1)));
        *retry_at = now + backoff.next_delay().max(error.retry_after().min(MAX_RETRY_AFTER));
        let rejections = self.failures.get(uid).map_or(0, |(_, count)| *count) + u32::from(error.is_rejection());
        self.failures.insert(uid.to_owned(), (now, rejections));
        rejections < MAX_REJECTIONS
    }

    /// Records that the oldest notification of a rollout was accepted or dropped.
    pub fn finish(&mut self, uid: &str) {
        self.failures.remove(uid);
        self.retry = None;
    }
}
