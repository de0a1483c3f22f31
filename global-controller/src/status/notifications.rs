//! Delivers notifications to webhooks and Slack. Runs on the leader (rule 71).
//!
//! ```text
//! decision ─same txn─▶ outbox in the store ─▶ mirror ─▶ Schedule ─▶ Sender ─POST─▶ receiver
//!                             ▲                                        │
//!                             └───── delete once accepted or dropped ──┘
//! ```
//!
//! The outbox is the only durable state, so a new leader sends whatever it finds there.

mod outbox;
mod schedule;
mod sender;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, poll_fn};
use store::{Store, TermFence, TxnOutcome};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(crate) use outbox::build_record;

use crate::cache::bus::Notification;
use crate::cache::{Caches, mirror};
use crate::common::clock;
use crate::common::metrics::Metrics;
use crate::common::metrics::notifications::DropReason;
use crate::config::NotificationReceiver;
use crate::status::test_message::TestMessage;
use outbox::{Delivery, DeliveryId};
use schedule::Schedule;
use sender::{SendError, Sender};
use server_client::Secrets;

/// The interval at which retries, rate limits and expiry are checked while the outbox is not empty.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Debounce interval, so that a burst of decisions causes one scan of the outbox.
const DEBOUNCE: Duration = Duration::from_millis(50);

/// Sends the notifications in the outbox.
pub(crate) struct Dispatcher {
    pub caches: Arc<Caches>,
    pub store: Store,
    pub metrics: Arc<Metrics>,
    pub secrets: Secrets,
    pub term_fence: TermFence,
}

/// The result of a request, and the UID of the rollout that it was about.
struct Attempt {
    id: DeliveryId,
    uid: String,
    result: Result<(), SendError>,
}

/// A configured receiver. It has at most one request in flight, which dropping it cancels.
struct Receiver {
    sender: Arc<Sender>,
    schedule: Schedule,
    request: Option<BoxFuture<'static, Attempt>>,
}

type Receivers = BTreeMap<String, Receiver>;

impl Dispatcher {
    /// Runs until `stop` is canceled or another replica leads.
    pub async fn run(self, stop: CancellationToken) {
        let mut receivers = Receivers::new();
        stop.run_until_cancelled(self.dispatch(&mut receivers)).await;
        self.sync_receivers(&mut receivers, &[]);
    }

    async fn dispatch(&self, receivers: &mut Receivers) {
        let mut changes =
            self.caches.bus.subscribe(|change| matches!(change, Notification::Outbox | Notification::Everything));
        mirror::catch_up(&self.caches.mirror, &self.store).await;
        // The deliveries that were accepted or dropped, and are still in the store.
        let mut finished = BTreeSet::new();
        loop {
            self.sync_receivers(receivers, &self.caches.settings.get().notifications);
            let records = self.caches.mirror.read().outbox.clone();
            let mut pending = outbox::list_pending(&records, &mut finished);
            let is_wanted = |delivery: &Delivery<'_>| {
                receivers
                    .get(delivery.receiver)
                    .is_some_and(|receiver| receiver.sender.config.accepts(delivery.notification))
            };
            for (id, reason) in outbox::prune(&mut pending, is_wanted, clock::now()) {
                if let Some(reason) = reason {
                    self.record_drop(&id, reason);
                }
                finished.insert(id);
            }
            // Nothing more is sent until this is stored, so that the next leader repeats at most one request per receiver.
            if !finished.is_empty() {
                let operations = outbox::removal_ops(&records, &finished);
                match self.store.txn(Some(self.term_fence), Vec::new(), operations).await {
                    Ok(TxnOutcome::Committed { revision }) => self.caches.mirror.wait_for(revision).await,
                    Ok(TxnOutcome::Fenced) => return,
                    result => {
                        tracing::debug!(?result, "failed to update the notification outbox; retrying");
                        tokio::time::sleep(POLL_INTERVAL).await;
                    }
                }
                continue;
            }
            self.start_requests(receivers, pending);
            let until = (!records.is_empty()).then(|| Instant::now() + POLL_INTERVAL);
            tokio::select! {
                _ = changes.next(DEBOUNCE, until) => {}
                attempts = wait_for_responses(receivers) => {
                    finished.extend(attempts.into_iter().filter_map(|attempt| self.record_attempt(receivers, attempt)));
                }
            }
        }
    }

    /// Replaces the receivers whose configuration changed. Other receivers are unaffected.
    fn sync_receivers(&self, receivers: &mut Receivers, desired: &[NotificationReceiver]) {
        receivers.retain(|name, receiver| {
            let keep = desired.contains(&receiver.sender.config);
            if !keep {
                self.metrics.notifications.remove_receiver(name);
            }
            keep
        });
        for config in desired {
            receivers.entry(config.name.clone()).or_insert_with(|| {
                self.metrics.notifications.add_receiver(&config.name);
                let sender = Arc::new(Sender::new(config.clone(), self.secrets.clone()));
                Receiver { sender, schedule: Schedule::default(), request: None }
            });
        }
    }

    fn start_requests(&self, receivers: &mut Receivers, pending: Vec<Delivery<'_>>) {
        let mut queues: BTreeMap<&str, Vec<Delivery<'_>>> = BTreeMap::new();
        for delivery in pending {
            queues.entry(delivery.receiver).or_default().push(delivery);
        }
        for (name, receiver) in receivers {
            let queue = queues.remove(name.as_str()).unwrap_or_default();
            self.metrics.notifications.set_pending(name, queue.len());
            if receiver.request.is_none()
                && let Some(delivery) = receiver.schedule.take_next(&queue, Instant::now())
            {
                let sender = Arc::clone(&receiver.sender);
                let message = wire::render(&delivery, &receiver.sender.config);
                let id = delivery.id();
                let uid = delivery.record.uid.clone();
                receiver.request = Some(async move { Attempt { id, uid, result: sender.send(message).await } }.boxed());
            }
        }
    }

    /// Records the result of a request. Returns the delivery if it is finished.
    fn record_attempt(&self, receivers: &mut Receivers, Attempt { id, uid, result }: Attempt) -> Option<DeliveryId> {
        let schedule = &mut receivers.get_mut(&id.receiver)?.schedule;
        self.metrics.notifications.record_post(&id.receiver, result.is_ok());
        if let Err(error) = result {
            tracing::warn!(receiver = id.receiver, uid, %error, "failed to send a notification");
            if schedule.retry_later(&uid, &error, Instant::now()) {
                return None;
            }
            self.record_drop(&id, DropReason::Rejected);
        }
        schedule.finish(&uid);
        Some(id)
    }

    fn record_drop(&self, id: &DeliveryId, reason: DropReason) {
        tracing::warn!(receiver = id.receiver, key = id.key, ?reason, "dropping a notification");
        self.metrics.notifications.record_drops(&id.receiver, reason, 1);
    }
}

/// Sends a test in one attempt, past the outbox. The error is the reason why it was not accepted.
pub(crate) async fn send_test_notification(
    test: &TestMessage,
    receiver: &NotificationReceiver,
    secrets: Secrets,
) -> Result<(), String> {
    let message = wire::render_test(test, receiver);
    Sender::new(receiver.clone(), secrets).send(message).await.map_err(|error| error.to_string())
}

/// Drives all requests until at least one has ended. Canceling the call loses no result.
async fn wait_for_responses(receivers: &mut Receivers) -> Vec<Attempt> {
    use std::task::Poll;
    poll_fn(|context| {
        let mut attempts = Vec::new();
        for receiver in receivers.values_mut() {
            if let Some(Poll::Ready(attempt)) = receiver.request.as_mut().map(|request| request.poll_unpin(context)) {
                receiver.request = None;
                attempts.push(attempt);
            }
        }
        if attempts.is_empty() { Poll::Pending } else { Poll::Ready(attempts) }
    })
    .await
}

#[cfg(test)]
#[path = "notifications/notifications_test.rs"]
mod tests;
