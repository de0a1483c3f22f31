//! Everything that a replica shares between its tasks: its caches and its clients for the store, Prometheus and Events.
//!
//! The context is only for wiring. Constructors of tasks and routes pick the fields that they need from it.

use std::sync::Arc;

use store::{Store, TermFence};
use tokio::sync::watch;

use crate::analysis::alerts::Alertmanagers;
use crate::analysis::{Measurer, MemberQueries, Sources, WebSources};
use crate::cache::Caches;
use crate::cache::hub::artifacts::ArtifactPuller;
use crate::cache::incidents::Incidents;
use crate::common::clock;
use crate::common::event_queue::EventQueue;
use crate::common::metrics::Metrics;
use crate::config::Settings;
use crate::delivery::AssignmentSource;
use crate::delivery::manifests::PayloadCache;
use crate::delivery::stream::StreamService;
use crate::status::notifications::Dispatcher;
use server_client::Secrets;

/// The state shared by the controller's tasks.
pub(crate) struct Context {
    /// The ID of this replica.
    pub id: String,
    /// The caches of the hub, the store and member liveness.
    pub caches: Arc<Caches>,
    /// The replicated store.
    pub store: Store,
    /// The metrics of this process.
    pub metrics: Arc<Metrics>,
    /// The Prometheus servers that gates may query.
    pub sources: Arc<Sources>,
    /// The servers that web checks may call.
    pub web_sources: Arc<WebSources>,
    /// The Alertmanagers that alert gates read.
    pub alertmanagers: Arc<Alertmanagers>,
    /// Queries to the members' own Prometheus servers.
    pub member_queries: Arc<MemberQueries>,
    /// True if this replica has had no leader for a while.
    pub partitioned: watch::Sender<bool>,
    /// True if this replica's clock is skewed from the other replicas.
    pub clock_skewed: watch::Sender<bool>,
    /// The queue of Events for the hub.
    pub events: EventQueue,
    /// The stored payloads, for agents and the dashboard.
    pub payloads: Arc<PayloadCache>,
    /// Pulls artifacts from registries.
    pub artifacts: Arc<ArtifactPuller>,
    /// Reads the credentials of external servers.
    pub secrets: Secrets,
}

impl Context {
    pub fn new(
        id: String,
        hub_member: String,
        store: Store,
        settings: Settings,
        secrets: Secrets,
        events: EventQueue,
        metrics: Arc<Metrics>,
    ) -> Self {
        let sources = Sources::new(&settings.sources, secrets.clone(), metrics.queries.clone());
        sources.set_allowed_origins(&settings.gates.allowed_origins);
        let incidents = Incidents::new(&metrics, events.clone(), store.leadership());
        let caches = Arc::new(Caches::new(hub_member, settings, incidents));
        Self {
            web_sources: Arc::new(WebSources::new(Arc::clone(&caches.settings), secrets.clone())),
            alertmanagers: Arc::new(Alertmanagers::new(Arc::clone(&caches.settings), secrets.clone())),
            artifacts: Arc::new(ArtifactPuller::new(Arc::clone(&caches.settings), secrets.clone())),
            secrets,
            caches,
            sources: Arc::new(sources),
            member_queries: Arc::new(MemberQueries::new(format!("{id}-{}", clock::now().as_millis()))),
            payloads: Arc::new(PayloadCache::new(store.clone())),
            id,
            store,
            metrics,
            partitioned: watch::Sender::new(false),
            clock_skewed: watch::Sender::new(false),
            events,
        }
    }

    /// Returns the source of the assignments that streams and webhooks deliver.
    pub fn assignment_source(&self) -> AssignmentSource {
        AssignmentSource {
            hub: Arc::clone(&self.caches.hub),
            mirror: Arc::clone(&self.caches.mirror),
            store: self.store.clone(),
        }
    }

    /// Returns the service that opens assignment streams.
    pub fn stream_service(&self) -> Arc<StreamService> {
        Arc::new(StreamService {
            source: self.assignment_source(),
            wakers: Arc::clone(&self.caches.streams),
            member_queries: Arc::clone(&self.member_queries),
            partitioned: self.partitioned.subscribe(),
            open_streams: self.metrics.streams.clone(),
        })
    }

    /// Returns the task that delivers notifications during one term as leader.
    pub fn dispatcher(&self, secrets: Secrets, term_fence: TermFence) -> Dispatcher {
        let caches = Arc::clone(&self.caches);
        let metrics = Arc::clone(&self.metrics);
        Dispatcher { caches, store: self.store.clone(), metrics, secrets, term_fence }
    }

    /// Returns what the analysis scheduler needs to take measurements.
    pub fn measurer(&self) -> Arc<Measurer> {
        Arc::new(Measurer {
            caches: Arc::clone(&self.caches),
            store: self.store.clone(),
            metrics: Arc::clone(&self.metrics),
            sources: Arc::clone(&self.sources),
            web_sources: Arc::clone(&self.web_sources),
            member_queries: Arc::clone(&self.member_queries),
        })
    }
}
