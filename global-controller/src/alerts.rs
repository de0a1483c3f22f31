//! Tells Alertmanagers what people are alerted of. The leader's job.
//!
//! ```text
//! store ─▶ mirror ─▶ Picture: rollout_core::alerts ─▶ Told ─▶ Receiver: Outbox ─POST─▶ Alertmanager
//! ```
//!
//! What is told follows from what the store has committed, so whoever leads tells the same: a fact that lasts is
//! repeated every now and then, one that is over is told until each has taken it, and by the next leader once more.
//! What a leader told that is gone, and nobody repeats, is over by itself after a while
//! ([ADR 17](../docs/adr/0017-alerts.md)).

mod endpoint;
mod figures;
mod outbox;
mod picture;
mod receiver;
mod wire;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use federated_store::Store;
use rollout_core::Alert;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use figures::Figures;
pub use receiver::Receiver;

use crate::bus::Dirty;
use crate::config::ReceiverConfig;
use crate::metrics::Metrics;
use crate::pictures::Pictures;
use crate::remote::Secrets;
use crate::{fault, mirror};
use picture::Picture;

/// Facts that come together are told together.
const GATHER: Duration = Duration::from_millis(100);
/// The longest time that a new leader waits for the hub's lists. Without them an alert says what is the matter, but not
/// why.
const LIST_PATIENCE: Duration = Duration::from_secs(5);
/// The pause between two looks at the hub's lists while they are not complete.
const INCOMPLETE_PAUSE: Duration = Duration::from_millis(100);

/// The pause before a task that panicked begins anew, so that a lasting fault doesn't spin.
const PANIC_PAUSE: Duration = Duration::from_secs(1);

/// The message for all receivers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlertBatch {
    /// The alerts that last, and those that ended lately.
    pub alerts: Vec<Alert>,
    /// The address at which people find the dashboard.
    pub external_url: Option<String>,
    /// The time after which alerts that last are told again.
    pub resend: Duration,
}

/// Tells Alertmanagers while this replica leads.
pub(crate) async fn run(
    pictures: Arc<Pictures>,
    store: Store,
    metrics: Arc<Metrics>,
    secrets: Secrets,
    stop: CancellationToken,
) {
    let (told, _) = watch::channel(Arc::new(AlertBatch::default()));
    let picture = Picture::default();
    let figures = metrics.alerts.clone();
    let mut teller = Teller { pictures, metrics, secrets, picture, told, listeners: Vec::new(), tasks: JoinSet::new() };
    tokio::select! {
        () = stop.cancelled() => {}
        () = teller.run(&store) => {}
    }
    // Only the leader knows how the Alertmanagers are.
    teller.tasks.shutdown().await;
    for (listener, _) in &teller.listeners {
        figures.forget(&listener.server.address);
    }
    figures.set_firing(&[]);
}

struct Teller {
    pictures: Arc<Pictures>,
    metrics: Arc<Metrics>,
    secrets: Secrets,
    picture: Picture,
    told: watch::Sender<Arc<AlertBatch>>,
    /// Alertmanagers that are told, each by a task of its own.
    listeners: Vec<(ReceiverConfig, AbortHandle)>,
    tasks: JoinSet<()>,
}

impl Teller {
    async fn run(&mut self, store: &Store) {
        let mut changes = self.pictures.bus.subscribe();
        // What was over for the leader before must not be told as if it lasted.
        mirror::catch_up(&self.pictures, store).await;
        self.await_hub().await;
        let mut refresh_at = Instant::now();
        loop {
            let dirty = tokio::select! {
                dirty = changes.next(GATHER, Some(refresh_at)) => dirty,
                Some(ended) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                    self.ended(ended).await;
                    Dirty::default()
                }
            };
            let now = Instant::now();
            let refresh = refresh_at <= now;
            if refresh {
                refresh_at = now + self.pictures.settings().alerts.resend;
            }
            self.follow_settings();
            if self.picture.update(&self.pictures, &dirty, refresh) || dirty.everything || refresh {
                self.tell();
            }
        }
    }

    async fn await_hub(&self) {
        let patience = Instant::now() + LIST_PATIENCE;
        while !self.pictures.hub().is_complete() && Instant::now() < patience {
            tokio::time::sleep(INCOMPLETE_PAUSE).await;
        }
    }

    /// Begins to tell receivers that are new in the configuration, or changed in it, and leaves the others alone.
    fn follow_settings(&mut self) {
        let settings = self.pictures.settings();
        let wanted = &settings.alerts.alertmanagers;
        let (figures, tasks) = (&self.metrics.alerts, &mut self.tasks);
        self.listeners.retain(|(listener, task)| {
            let stays = wanted.contains(listener) && !task.is_finished();
            if !stays {
                task.abort();
                figures.forget(&listener.server.address);
            }
            stays
        });
        for listener in wanted {
            if self.listeners.iter().any(|(known, _)| known == listener) {
                continue;
            }
            let (secrets, news) = (self.secrets.clone(), self.told.subscribe());
            let task = tasks.spawn(Receiver::new(listener, secrets, figures.clone()).run(news));
            self.listeners.push((listener.clone(), task));
        }
    }

    /// Deals with a receiver's task that ended: one that is no longer in the configuration was ended by us; one that
    /// panicked begins anew.
    async fn ended(&self, ended: Result<(), tokio::task::JoinError>) {
        if let Err(error) = ended
            && error.is_panic()
        {
            tracing::error!(%error, "telling somebody of alerts panicked; it begins anew");
            self.metrics.invariant_violations.inc();
            tokio::time::sleep(PANIC_PAUSE).await;
        }
    }

    fn tell(&self) {
        let settings = self.pictures.settings();
        let told = AlertBatch {
            alerts: self.picture.alerts(&self.pictures.incidents.alerts(), &settings.alerts.labels),
            external_url: settings.alerts.external_url.clone(),
            resend: settings.alerts.resend,
        };
        let before = Arc::clone(&self.told.borrow());
        if *before == told {
            return;
        }
        self.metrics.alerts.set_firing(&told.alerts);
        let fact = |alert: &Alert| (alert.labels.clone(), alert.since, alert.until);
        let known: BTreeSet<_> = before.alerts.iter().map(fact).collect();
        if told.alerts.iter().any(|alert| !known.contains(&fact(alert))) {
            fault::pass(fault::Stage::Tell);
        }
        self.told.send_replace(Arc::new(told));
    }
}

#[cfg(test)]
#[path = "alerts/alerts_test.rs"]
mod tests;
