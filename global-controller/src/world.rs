//! The world of a replica's tasks: its pictures, and its ways out to the store, to Prometheus and to people.
//!
//! It is for what wires tasks and routes, and for those that need more than three of its parts. All others take the
//! parts that they need.

use std::sync::Arc;

use federated_store::Store;
use tokio::sync::watch;

use crate::act::objects::Payloads;
use crate::clock;
use crate::config::Settings;
use crate::event_queue::Queue;
use crate::incidents::Incidents;
use crate::measure::{Inquiries, Sources};
use crate::metrics::Metrics;
use crate::pictures::Pictures;
use crate::remote::Secrets;

/// The state that the tasks of the controller share.
pub(crate) struct World {
    /// Id of this replica.
    pub id: String,
    /// The pictures of hub, store and presence.
    pub pictures: Arc<Pictures>,
    /// The replicated store.
    pub store: Store,
    /// Figures about this process.
    pub metrics: Arc<Metrics>,
    /// The Prometheus servers that gates may ask.
    pub sources: Arc<Sources>,
    /// Questions to members' own Prometheus servers.
    pub inquiries: Arc<Inquiries>,
    /// True if no leader was known for a while.
    pub cut_off: watch::Sender<bool>,
    /// True if this machine's clock is off those of the other replicas.
    pub clock_off: watch::Sender<bool>,
    /// Events that wait for the hub.
    pub events: Queue,
    /// The payloads in the store, for streams, webhooks and people.
    pub payloads: Arc<Payloads>,
}

impl World {
    pub fn new(
        (id, hub_member): (String, String),
        store: Store,
        settings: Settings,
        secrets: Secrets,
        events: Queue,
    ) -> Self {
        let metrics = Arc::new(Metrics::new());
        let sources = Sources::new(&settings.sources, secrets, metrics.questions.clone());
        sources.allow(&settings.gates.allowed_origins);
        let incidents = Incidents::new(&metrics, events.clone(), store.leadership());
        Self {
            pictures: Arc::new(Pictures::new(hub_member, settings, incidents)),
            sources: Arc::new(sources),
            inquiries: Arc::new(Inquiries::new(format!("{id}-{}", clock::now_millis()))),
            payloads: Arc::new(Payloads::new(store.clone())),
            id,
            store,
            metrics,
            cut_off: watch::Sender::new(false),
            clock_off: watch::Sender::new(false),
            events,
        }
    }
}
