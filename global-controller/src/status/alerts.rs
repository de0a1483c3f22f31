//! Sends alerts to Alertmanagers. Runs on the leader.
//!
//! ```text
//! store ─▶ mirror ─▶ AlertCache ─▶ AlertBatch ─▶ Receiver: Outbox ─POST─▶ Alertmanager
//! ```
//!
//! Alerts are derived from committed state, so every leader sends the same ones. A firing alert is resent
//! periodically. A resolved alert is sent until each receiver has accepted it, and once more by the next leader.
//! An alert from a former leader that is not resent expires on its own.

mod active;
mod endpoint;
mod outbox;
mod receiver;
mod test_alert;
mod wire;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rollout_core::Alert;
use store::Store;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use crate::common::metrics::AlertMetrics;
pub use receiver::Receiver;
pub(crate) use test_alert::send_test_alert;

use crate::cache::bus::{DirtySet, Notification};
use crate::cache::{Caches, mirror};
use crate::common::fault;
use crate::common::metrics::Metrics;
use crate::config::ReceiverConfig;
use active::AlertCache;
use server_client::Secrets;

/// Debounce interval, so that related changes are sent together.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// How long a new leader waits for the hub's initial lists. Without them, alerts are still sent but lack the details
/// that come from hub objects.
const HUB_SYNC_TIMEOUT: Duration = Duration::from_secs(5);
/// Poll interval while the hub's initial lists are incomplete.
const HUB_SYNC_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Delay before a panicked task restarts, so that a persistent fault does not cause a busy loop.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// The alerts to send to all receivers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlertBatch {
    /// Firing and recently resolved alerts.
    pub alerts: Vec<Alert>,
    /// The external URL of the dashboard.
    pub external_url: Option<String>,
    /// The interval at which firing alerts are resent.
    pub resend: Duration,
}

/// Sends alerts while this replica is the leader.
pub(crate) async fn run(
    caches: Arc<Caches>,
    store: Store,
    metrics: Arc<Metrics>,
    secrets: Secrets,
    stop: CancellationToken,
) {
    let (batch, _) = watch::channel(Arc::new(AlertBatch::default()));
    let cache = AlertCache::default();
    let alert_metrics = metrics.alerts.clone();
    let mut notifier =
        Notifier { caches, metrics, secrets, cache, batch, receivers: Vec::new(), tasks: JoinSet::new() };
    tokio::select! {
        () = stop.cancelled() => {}
        () = notifier.run(&store) => {}
    }
    // Clear the metrics, because only the leader knows the state of the Alertmanagers.
    notifier.tasks.shutdown().await;
    for (receiver, _) in &notifier.receivers {
        alert_metrics.remove_alertmanager(&receiver.server.address);
    }
    alert_metrics.set_firing(&[]);
}

struct Notifier {
    caches: Arc<Caches>,
    metrics: Arc<Metrics>,
    secrets: Secrets,
    cache: AlertCache,
    batch: watch::Sender<Arc<AlertBatch>>,
    /// The configured Alertmanagers, each with its own task.
    receivers: Vec<(ReceiverConfig, AbortHandle)>,
    tasks: JoinSet<()>,
}

impl Notifier {
    async fn run(&mut self, store: &Store) {
        let mut changes = self.caches.bus.subscribe(Notification::affects_rollouts);
        // Catch up first, so that an alert resolved under the previous leader is not sent as firing.
        mirror::catch_up(&self.caches.mirror, store).await;
        self.wait_for_hub_sync().await;
        let mut refresh_at = Instant::now();
        loop {
            let dirty = tokio::select! {
                dirty = changes.next(DEBOUNCE, Some(refresh_at)) => dirty,
                Some(result) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                    self.handle_task_exit(result).await;
                    DirtySet::default()
                }
            };
            let now = Instant::now();
            let refresh = refresh_at <= now;
            if refresh {
                refresh_at = now + self.caches.settings.get().alerts.resend;
            }
            self.sync_receivers();
            if self.cache.update(&self.caches, &dirty, refresh) || dirty.everything || dirty.policies || refresh {
                self.publish_batch();
            }
        }
    }

    async fn wait_for_hub_sync(&self) {
        let deadline = Instant::now() + HUB_SYNC_TIMEOUT;
        while !self.caches.hub.read().is_complete() && Instant::now() < deadline {
            tokio::time::sleep(HUB_SYNC_POLL_INTERVAL).await;
        }
    }

    /// Starts, restarts or stops the tasks of receivers that were added, changed or removed. Other receivers are
    /// unaffected.
    fn sync_receivers(&mut self) {
        let settings = self.caches.settings.get();
        let desired = &settings.alerts.alertmanagers;
        let alert_metrics = &self.metrics.alerts;
        let tasks = &mut self.tasks;
        self.receivers.retain(|(receiver, task)| {
            let keep = desired.contains(receiver) && !task.is_finished();
            if !keep {
                task.abort();
                alert_metrics.remove_alertmanager(&receiver.server.address);
            }
            keep
        });
        for receiver in desired {
            if self.receivers.iter().any(|(running, _)| running == receiver) {
                continue;
            }
            alert_metrics.add_alertmanager(&receiver.server.address);
            let secrets = self.secrets.clone();
            let batches = self.batch.subscribe();
            let task = tasks.spawn(Receiver::new(receiver, secrets, alert_metrics.clone()).run(batches));
            self.receivers.push((receiver.clone(), task));
        }
    }

    /// Handles the exit of a receiver task. A removed receiver was aborted on purpose. A panicked one restarts after a
    /// delay.
    async fn handle_task_exit(&self, result: Result<(), tokio::task::JoinError>) {
        if let Err(error) = result
            && error.is_panic()
        {
            tracing::error!(%error, "alert receiver task panicked; restarting");
            self.metrics.invariant_violations.inc();
            tokio::time::sleep(RESTART_DELAY).await;
        }
    }

    fn publish_batch(&self) {
        let settings = self.caches.settings.get();
        let batch = AlertBatch {
            alerts: self.cache.alerts(&self.caches.incidents.alerts(), &settings.alerts.labels),
            external_url: settings.alerts.external_url.clone(),
            resend: settings.alerts.resend,
        };
        let previous = Arc::clone(&self.batch.borrow());
        if *previous == batch {
            return;
        }
        self.metrics.alerts.set_firing(&batch.alerts);
        let key = |alert: &Alert| (alert.labels.clone(), alert.since, alert.until);
        let previous_keys: BTreeSet<_> = previous.alerts.iter().map(key).collect();
        if batch.alerts.iter().any(|alert| !previous_keys.contains(&key(alert))) {
            fault::crash_point(fault::Stage::Notify);
        }
        self.batch.send_replace(Arc::new(batch));
    }
}

#[cfg(test)]
#[path = "alerts/alerts_test.rs"]
mod tests;
