//! The agent in a member: one pod of its `DaemonSet`, with the webhook and a certificate of its own.

use std::sync::Arc;
use std::time::Duration;

use mutual_tls::{Identity, Role};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::accept::webhook;
use crate::caretaker::{Caretaker, PartFailure, Surroundings};
use crate::hub::Hub;
use crate::metrics::Metrics;
use crate::operations::{self, Probes, Vitals};
use crate::options::Settings;
use crate::work::cache::Cache;
use crate::{cluster, identity};

/// The time for open requests at the end; with the release of the Lease (1 s) the whole shutdown takes less than 3 s.
const GRACE: Duration = Duration::from_millis(1_500);

/// The reason why the agent does not run.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// There is no certificate.
    #[error(transparent)]
    Identity(#[from] identity::Error),
    /// The client for the hub can't be made.
    #[error("failed to set up TLS")]
    Tls(#[from] mutual_tls::Error),
    /// The member's API server can't be used.
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
    /// A port can't be had.
    #[error("failed to listen on '{address}'")]
    Listen {
        /// The address.
        address: std::net::SocketAddr,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A part that runs for ever ended.
    #[error(transparent)]
    Ended(#[from] PartFailure),
}

/// Runs until `stop` fires.
pub async fn run(settings: Settings, stop: CancellationToken) -> Result<(), Error> {
    mutual_tls::raise_open_files();
    let identity = identity::begin(settings.tls_dir.as_deref(), Role::Member, &settings.member)?;
    let hub = Hub::new(mutual_tls::client_through(&identity, settings.proxy.as_deref())?, settings.hub.clone());
    let client = cluster::client(settings.kubeconfig.as_deref()).await?;
    let listeners = (listen(settings.listen).await?, listen(settings.operations).await?);
    let metrics = Arc::new(Metrics::default());
    metrics.watch_certificate(&identity);
    let (prometheus, figures) = (settings.prometheus.clone(), Arc::clone(&metrics));
    let surroundings = Surroundings { client: client.clone(), hub, prometheus, metrics: figures };
    let (caretaker, writer) = Caretaker::new(&settings.member, &settings.care, surroundings);
    tracing::info!(member = settings.member, identity = settings.care.identity, "the agent starts");

    let mut servers = serve(&caretaker, metrics, listeners, &identity, &stop);
    let certificate = identity::Keeper::new(&settings, &identity, &client, &caretaker.hub, &caretaker.held);
    let certificate = tokio::spawn(certificate.run());
    let mut care = std::pin::pin!(caretaker.run(writer, &identity, &stop));
    let ended = tokio::select! {
        ended = &mut care => ended,
        ended = servers.join_next() => {
            let is_told = stop.is_cancelled();
            stop.cancel();
            let last = care.await;
            if is_told { last } else { Err(PartFailure(ended.and_then(Result::ok).unwrap_or("a server that panicked"))) }
        }
    };
    stop.cancel();
    certificate.abort();
    let drain = async { while servers.join_next().await.is_some() {} };
    let _ = tokio::time::timeout(GRACE, drain).await;
    Ok(ended?)
}

pub(crate) async fn listen(address: std::net::SocketAddr) -> Result<TcpListener, Error> {
    TcpListener::bind(address).await.map_err(|source| Error::Listen { address, source })
}

/// Serves the webhook and the operations' routes until `stop` fires.
fn serve(
    caretaker: &Caretaker,
    metrics: Arc<Metrics>,
    (webhook, operations): (TcpListener, TcpListener),
    identity: &Arc<Identity>,
    stop: &CancellationToken,
) -> JoinSet<&'static str> {
    let mut servers = JoinSet::new();
    let (acceptor, outbox) = (Arc::clone(&caretaker.acceptor), Arc::clone(&caretaker.outbox));
    let router = webhook::router(acceptor, outbox, caretaker.held.clone());
    let (own, stopping) = (Arc::clone(identity), stop.clone());
    servers.spawn(async move {
        if let Err(error) = mutual_tls::serve(webhook, &own, router, stopping).await {
            tracing::error!(%error, "failed to serve the webhook");
        }
        "the webhook"
    });
    let (vitals, cache) = (Arc::clone(&caretaker.vitals), Arc::clone(&caretaker.cache));
    let probed = AgentProbes { vitals, cache, identity: Arc::clone(identity) };
    servers.spawn(operations::serve(operations, Arc::new(probed), metrics, stop.clone()));
    servers
}

/// The parts of the agent that probes look at.
struct AgentProbes {
    vitals: Arc<Vitals>,
    cache: Arc<Cache>,
    identity: Arc<Identity>,
}

impl Probes for AgentProbes {
    fn is_alive(&self) -> Result<(), &'static str> {
        if self.vitals.is_alive() { Ok(()) } else { Err("the main loop hangs") }
    }

    fn is_ready(&self) -> Result<(), &'static str> {
        if !self.vitals.is_connected() {
            return Err("the local API server does not answer");
        }
        if self.identity.credentials().is_none() {
            return Err("this cluster is not enrolled: the log says what to do");
        }
        if self.cache.is_listed() { Ok(()) } else { Err("the assignments are not listed yet") }
    }
}
