//! The world of a replica's tasks: its pictures, and its ways out to the store, to Prometheus and to people.
//!
//! Only what reads the store or asks somebody needs it. What computes takes [`Pictures`].

use std::sync::Arc;
use std::time::Duration;

use federated_store::{ReadError, Store};
use tokio::sync::watch;

use crate::act::objects::PayloadCache;
use crate::budgets::Budgets;
use crate::config::Settings;
use crate::incidents::Incidents;
use crate::measure::{Inquiries, Sources};
use crate::metrics::Metrics;
use crate::mirror::Mirror;
use crate::notices::Queue;
use crate::pictures::Pictures;
use crate::records::read;
use crate::remote::Secrets;
use crate::{clock, keys};

/// The pause before reading the store again after a failure.
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// The state that the tasks of the controller share.
pub(crate) struct World {
    /// Id of this replica.
    pub id: String,
    /// The pictures of hub, store and presence.
    pub pictures: Arc<Pictures>,
    /// The replicated store.
    pub store: Store,
    /// Figures about this process.
    pub metrics: Metrics,
    /// The Prometheus servers that gates may ask.
    pub sources: Sources,
    /// Questions to members' own Prometheus servers.
    pub inquiries: Inquiries,
    /// A name for this process that no other that ever ran has.
    pub unique: String,
    /// True if no leader was known for a while.
    pub cut_off: watch::Sender<bool>,
    /// True if this machine's clock is off those of the other replicas.
    pub clock_off: watch::Sender<bool>,
    /// The writes that members may still bring about.
    pub budgets: Budgets,
    /// Events that wait for the hub.
    pub events: Queue,
    /// Whole objects that were sent lately.
    pub kept: PayloadCache,
}

impl World {
    pub fn new(
        (id, hub_member): (String, String),
        store: Store,
        settings: Settings,
        secrets: Secrets,
        events: Queue,
    ) -> Self {
        let metrics = Metrics::new();
        let sources = Sources::new(&settings.sources, secrets, metrics.questions.clone());
        sources.allow(&settings.gates.allowed_origins);
        let incidents = Incidents::new(&metrics, events.clone(), store.leadership());
        Self {
            pictures: Arc::new(Pictures::new(hub_member, settings, incidents)),
            sources,
            inquiries: Inquiries::default(),
            unique: format!("{id}-{}", clock::now_millis()),
            id,
            store,
            metrics,
            cut_off: watch::Sender::new(false),
            clock_off: watch::Sender::new(false),
            budgets: Budgets::default(),
            events,
            kept: PayloadCache::default(),
        }
    }

    pub fn set_settings(&self, settings: Settings) {
        self.sources.replace(&settings.sources);
        self.sources.allow(&settings.gates.allowed_origins);
        self.pictures.set_settings(settings);
    }

    /// The epoch that assignments must have to be sent, as the mirror shows it. That of a restored replica may be above
    /// what the store says, until a leader has raised that.
    pub fn epoch(&self, mirror: &Mirror) -> i64 {
        mirror.epoch.unwrap_or(0).max(self.restored_epoch())
    }

    /// The epoch that assignments must have to be sent, by a linearizable read.
    pub async fn read_epoch(&self) -> Result<i64, ReadError> {
        let stored = self.store.get(keys::EPOCH).await?;
        let stored: Option<i64> = stored.and_then(|found| read(keys::EPOCH, &found.value));
        Ok(stored.unwrap_or(0).max(self.restored_epoch()))
    }

    fn restored_epoch(&self) -> i64 {
        let own = self.store.embedded().map_or(1, federated_store::Embedded::epoch);
        i64::try_from(own).unwrap_or(i64::MAX)
    }

    /// Waits until the mirror shows everything that was committed before the call. A new leader's may be far behind.
    pub async fn catch_up(&self) {
        loop {
            match self.store.range("", None, 1).await {
                Ok(page) => return self.pictures.await_mirror(page.revision).await,
                Err(error) => {
                    tracing::warn!(%error, "the store can't be read; trying again");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }
}
