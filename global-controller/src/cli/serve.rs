//! Starts the controller's servers and tasks and shuts them down gracefully.

mod crd_install;
mod listeners;
pub(crate) mod reload;

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use axum::{Router, middleware};
use kube::Client;

use mtls::{Role, Routes};
use tokio::net::TcpListener;
use tokio::runtime::{self, Handle, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio_util::context::TokioContext;
use tokio_util::sync::CancellationToken;

use crate::cache::{hub, mirror, resolution};
use crate::cli::open_store;
use crate::common::{event_queue, fault, logging};
use crate::config::{Config, KubeconfigError, hub_client, hub_config};
use crate::context::Context;
use crate::ha::leader_tasks::LeaderClients;
use crate::ha::stateful_set::StatefulSet;
use crate::ha::{clock_skew, format, heartbeats, leader_tasks, partition};
use crate::pki::{self, CaReporter, ReplicaCertificate};
use crate::reconciler::HubEpochStore;
use crate::server::agent::rate_limit::WriteBudgets;
use crate::server::auth::metrics::MetricsAuth;
use crate::server::view::DashboardView;
use crate::{server, status};
use listeners::{ListenError, Listeners, Routers};
use server_client::Secrets;

/// Time allowed for tasks to stop. A request to the hub can take 10s.
const TASK_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(12);
/// Time allowed for the leadership handover before the process exits regardless.
const STORE_CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Number of threads reserved for Raft traffic and health probes.
const RESERVED_THREADS: usize = 2;

/// An error that stops the controller.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// This replica could not obtain a certificate.
    #[error(transparent)]
    Certificate(#[from] pki::Error),
    /// The TLS client cannot be built.
    #[error("failed to set up TLS")]
    Tls(#[source] mtls::Error),
    /// The kubeconfig is unusable.
    #[error(transparent)]
    Kubeconfig(#[from] KubeconfigError),
    /// The store cannot be opened.
    #[error("failed to set up the store")]
    Store(#[from] open_store::Error),
    /// An address is in use or unavailable.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The operating system could not create threads.
    #[error("failed to start threads")]
    Threads(#[source] std::io::Error),
    /// A server or task exited unexpectedly.
    #[error("a server exited unexpectedly")]
    Server(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Arguments of `global-controller serve`.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Path to the YAML configuration file. The file is reloaded when it changes.
    #[arg(long)]
    config: PathBuf,
    /// ID of this replica, one of store.replicas. Overrides the configuration file.
    #[arg(long)]
    id: Option<String>,
    /// Use etcd as the store, as etcd://host:port[,host:port]... Overrides store.etcd.endpoints.
    #[arg(long)]
    store: Option<String>,
    /// IP address to listen on in place of 0.0.0.0 in the configuration, such as the pod IP.
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
    /// Memory limit of the container, to export as a metric. The controller does not enforce it.
    #[arg(long, env = "CONTROLLER_MEMORY_LIMIT", value_name = "BYTES")]
    memory_limit: Option<u64>,
}

/// Reads the configuration and runs a replica until SIGINT or SIGTERM.
///
/// # Errors
///
/// Fails if the configuration is invalid, the replica cannot start, or one of its servers exits.
pub async fn run(Arguments { config: path, id, store, address, memory_limit }: Arguments) -> anyhow::Result<()> {
    let config = Config::read(&path, id.as_deref(), store.as_deref())
        .with_context(|| format!("invalid configuration '{}'", path.display()))?
        .with_listen_address(address);
    let _traces = logging::init("global-controller", config.log_format);
    // The kube client uses the process-wide crypto provider, and several may be compiled in.
    let _ = rustls::crypto::ring::default_provider().install_default();
    Ok(serve(config, path, memory_limit, shutdown_on_signal()?).await?)
}

/// Returns a token that is canceled on SIGINT or SIGTERM.
fn shutdown_on_signal() -> anyhow::Result<CancellationToken> {
    let mut terminated = signal(SignalKind::terminate()).context("failed to listen for SIGTERM")?;
    let mut interrupted = signal(SignalKind::interrupt()).context("failed to listen for SIGINT")?;
    let shutdown = CancellationToken::new();
    let token = shutdown.clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = terminated.recv() => {}
            _ = interrupted.recv() => {}
        }
        tracing::info!("shutting down");
        token.cancel();
    });
    Ok(shutdown)
}

/// Runs the controller until `shutdown` is canceled, then hands over leadership and returns. `config_path` is reloaded
/// when it changes. `memory_limit` is in bytes.
pub async fn serve(
    config: Config,
    config_path: PathBuf,
    memory_limit: Option<u64>,
    shutdown: CancellationToken,
) -> Result<(), Error> {
    mtls::raise_open_files();
    let kube_client = hub_client(&config).await?;
    let (events, event_receiver) = event_queue::channel();
    let reporter = CaReporter::new(events);
    reporter.metrics.memory.limit.set(memory_limit.unwrap_or(0));
    let certificate = tokio::select! {
        certificate = ReplicaCertificate::obtain(&config, reporter.clone()) => certificate?,
        Err(error) = serve_while_ca_is_lost(&config, &reporter) => return Err(error),
        () = shutdown.cancelled() => return Ok(()),
    };
    let new_peer_client = || mtls::client(&certificate.identity, Role::Replica).map_err(Error::Tls);
    let peer_client = new_peer_client()?;
    let listeners = Listeners::bind(&config).await?;
    let runtimes = Runtimes::start()?;
    let watch_client = TokioContext::new(hub_client(&config), runtimes.hub_watch.handle.clone()).await?;
    // The store gets its own HTTP client. A connection is driven by the runtime that opened it, so a shared client
    // could put Raft traffic on connections that the main runtime drives.
    let open_future = open_store::open(&config, new_peer_client()?);
    let (store, raft_routes) = TokioContext::new(open_future, runtimes.reserved.handle.clone()).await?;
    fault::init(&store);
    let secrets = Secrets::new(kube_client.clone(), &config.hub.namespace);
    let context = Context::new(
        config.id.clone(),
        config.hub.member.clone(),
        store.clone(),
        config.settings.clone(),
        secrets.clone(),
        reporter.events,
        reporter.metrics,
    );
    let context = Arc::new(context);
    let Context { caches, metrics, sources, .. } = context.as_ref();
    metrics.watch_certificate(&certificate.identity);
    let dashboard_view = DashboardView::new(Arc::clone(caches), store.leadership(), config.store.cluster.clone());

    let stateful_set = StatefulSet::from_config(&config, &store, &kube_client);

    let stop = CancellationToken::new();
    // Canceled earlier if the store has a newer format.
    let work = stop.child_token();
    let mut tasks = JoinSet::new();
    let mut servers = JoinSet::new();
    // The servers have their own token and stop after the tasks, because the leadership handover uses the store's
    // routes.
    let serving = CancellationToken::new();
    let kube_config = hub_config(&config)?;
    let dashboard_router = |access| {
        let view = Arc::clone(&dashboard_view);
        server::api::router(&context, &certificate.identity, view, kube_config.clone(), access)
    };
    let dashboard = dashboard_router(config.login.dashboard_access(config.listen.dashboard));
    let exposed = dashboard_router(config.login.exposed_access());
    let metrics_auth = config.operations_login.then(|| MetricsAuth::new(kube_config));
    let operations = server::operations::router(&context, metrics_auth);
    let (authenticated, unauthenticated) =
        routes(&context, &certificate, peer_client.clone(), raft_routes, &kube_client);
    let agents =
        Routes { authenticated, anonymous: unauthenticated, replica_runtime: Some(runtimes.reserved.handle.clone()) };
    let routers = Routers { agents, dashboard, exposed, operations, reserved: runtimes.reserved.handle.clone() };
    listeners.serve(&mut servers, &certificate.identity, routers, &metrics.rejections, &caches.hub, &serving);
    let epoch_store = HubEpochStore { client: kube_client.clone(), namespace: config.hub.namespace.clone() };
    let identity = Arc::clone(&certificate.identity);
    let agents = Arc::new(move |member: &str, valid_from| mtls::member_webhook_client(&identity, member, valid_from));
    let leader_clients =
        LeaderClients { hub_client: kube_client.clone(), epoch_store, webhook_clients: agents, secrets };
    tasks.spawn(certificate.source.run(certificate.identity, stop.clone()));
    tasks.spawn(until_stopped(follow_format(Arc::clone(&context), kube_client.clone(), work.clone()), stop.clone()));
    tasks.spawn(until_stopped(mirror::follow(Arc::clone(&caches.mirror), store.clone()), stop.clone()));
    let hub_watch = hub::follow(
        Arc::clone(&caches.hub),
        Arc::clone(&caches.incidents),
        watch_client,
        metrics.hub_watch_failures.clone(),
    );
    tasks.spawn_on(until_stopped(hub_watch, stop.clone()), &runtimes.hub_watch.handle);
    let artifacts = hub::artifacts::run(Arc::clone(&caches.hub), store.clone(), Arc::clone(&context.artifacts));
    tasks.spawn(until_stopped(artifacts, work.clone()));
    tasks.spawn(until_stopped(resolution::run(Arc::clone(caches)), stop.clone()));
    tasks.spawn(until_stopped(partition::run(store.leadership(), context.partitioned.clone()), work.clone()));
    let id = context.id.clone();
    let skewed = context.clock_skewed.clone();
    tasks.spawn(clock_skew::run(id, store.clone(), Arc::clone(metrics), skewed, peer_client.clone(), work.clone()));
    let forwarder = heartbeats::Forwarder::new(&context, peer_client);
    tasks.spawn(forwarder.run(context.id.clone(), store.leadership(), work.clone()));
    tasks.spawn(status::events(context.id.clone(), kube_client, event_receiver, stop.clone()));
    let failures = metrics.config_reload_failures.clone();
    let settings = Arc::clone(&caches.settings);
    tasks.spawn(reload::run(settings, Arc::clone(sources), failures, config_path, config, stop.clone()));
    tasks.spawn(leader_tasks::run(Arc::clone(&context), leader_clients, work));

    let failure = tokio::select! {
        () = wait_for_exit(stateful_set, &shutdown) => None,
        Some(result) = servers.join_next() => Some(Error::Server(server_exit_error(result))),
        Some(join_error) = wait_for_panic(&mut tasks) => Some(Error::Server(Box::new(join_error))),
    };
    stop.cancel();
    join_tasks(&mut tasks).await;
    if tokio::time::timeout(STORE_CLOSE_TIMEOUT, store.close()).await.is_err() {
        tracing::warn!("timed out closing the store; acknowledged writes are on disk");
    }
    serving.cancel();
    while servers.join_next().await.is_some() {}
    failure.map_or(Ok(()), Err)
}

/// Installs the CRDs unless the store has a newer format, and cancels `work` once it has.
async fn follow_format(context: Arc<Context>, hub: Client, work: CancellationToken) {
    let Context { caches, store, partitioned, .. } = context.as_ref();
    let install_crds = async {
        if format::is_supported(&caches.mirror, store).await {
            crd_install::apply_crds(hub).await;
        }
    };
    tokio::join!(
        until_stopped(install_crds, work.clone()),
        format::stand_down_at_newer_format(caches, store, partitioned, &work)
    );
}

async fn join_tasks(tasks: &mut JoinSet<()>) {
    // A hung task must not keep a partially stopped process alive.
    if tokio::time::timeout(TASK_SHUTDOWN_TIMEOUT, async { while tasks.join_next().await.is_some() {} }).await.is_err()
    {
        tracing::error!("timed out waiting for tasks to stop; aborting them");
        tasks.abort_all();
    }
}

/// Serves probes and metrics once this replica has to wait for a lost CA, so that Prometheus can alert on the cause.
/// Runs until the future is dropped.
async fn serve_while_ca_is_lost(
    config: &Config,
    CaReporter { metrics, ca_lost, .. }: &CaReporter,
) -> Result<(), Error> {
    ca_lost.notified().await;
    let address = config.listen.operations;
    let listen_error = |source| Error::Listen(ListenError { listener: "operations", address, source });
    let listener = TcpListener::bind(address).await.map_err(listen_error)?;
    let metrics_auth = if config.operations_login { Some(MetricsAuth::new(hub_config(config)?)) } else { None };
    let routes = server::operations::lost_ca_router(Arc::clone(metrics), metrics_auth);
    // Open connections must close too, or they would keep reporting that the replica is not ready.
    let stop = CancellationToken::new();
    let _stop_on_drop = stop.clone().drop_guard();
    mtls::serve_plain(listener, routes, Arc::clone(&metrics.rejections.operations), stop).await.map_err(listen_error)
}

/// Returns when this replica may exit: either shutdown was requested and the store no longer needs it, or it was
/// removed from the store.
async fn wait_for_exit(stateful_set: Option<StatefulSet>, shutdown: &CancellationToken) {
    let Some(stateful_set) = stateful_set else { return shutdown.cancelled().await };
    let graceful_exit = async {
        shutdown.cancelled().await;
        stateful_set.wait_for_removal().await;
    };
    tokio::select! {
        () = graceful_exit => {}
        () = stateful_set.sync_membership() => {}
    }
}

/// Waits for a task to panic. Tasks that exit normally are ignored, because some finish early by design. Returns `None`
/// once no task is left.
async fn wait_for_panic(tasks: &mut JoinSet<()>) -> Option<tokio::task::JoinError> {
    while let Some(result) = tasks.join_next().await {
        if let Err(join_error) = result {
            return Some(join_error);
        }
    }
    None
}

/// Runs `work` until it completes or `stop` is canceled.
async fn until_stopped(work: impl Future<Output = ()>, stop: CancellationToken) {
    tokio::select! {
        () = stop.cancelled() => {}
        () = work => {}
    }
}

type ServerResult = Result<Result<(), Box<dyn std::error::Error + Send + Sync>>, tokio::task::JoinError>;

fn server_exit_error(result: ServerResult) -> Box<dyn std::error::Error + Send + Sync> {
    match result {
        Ok(Ok(())) => "the server stopped without a shutdown request".into(),
        Ok(Err(error)) => error,
        Err(join_error) => Box::new(join_error),
    }
}

/// The runtimes beside the main one. Tasks on one runtime take turns, however urgent they are.
struct Runtimes {
    /// For traffic between replicas and for health probes. A leader that is unresponsive for a fraction of a second is
    /// replaced, and a pod that fails its probes is killed, so neither may wait behind agents or users.
    reserved: ReservedThreads,
    /// A watch reads a few kilobytes per turn. On a busy runtime, it would fall behind the leader's own status updates,
    /// and an edit would wait behind those for many seconds.
    hub_watch: ReservedThreads,
}

impl Runtimes {
    fn start() -> Result<Self, Error> {
        Ok(Self {
            reserved: ReservedThreads::start("reserved", RESERVED_THREADS)?,
            hub_watch: ReservedThreads::start("hub-watch", 1)?,
        })
    }
}

/// A runtime that can be dropped on another one.
struct ReservedThreads {
    handle: Handle,
    /// Taken on drop.
    runtime: Option<Runtime>,
}

impl ReservedThreads {
    fn start(name: &str, threads: usize) -> Result<Self, Error> {
        let mut builder = runtime::Builder::new_multi_thread();
        let builder = builder.worker_threads(threads).thread_name(name).enable_all();
        let runtime = builder.build().map_err(Error::Threads)?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }
}

impl Drop for ReservedThreads {
    fn drop(&mut self) {
        // Blocking is not allowed here, and the threads have no work left.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Returns the authenticated and unauthenticated routes of the agent listener. The unauthenticated routes enroll
/// members and only exist if the controller issues certificates.
fn routes(
    context: &Context,
    certificate: &ReplicaCertificate,
    peer_client: reqwest::Client,
    raft_routes: Router,
    hub: &Client,
) -> (Router, Option<Router>) {
    let Context { caches, store, metrics, .. } = context;
    let mut agents = server::agent::router(context, Arc::new(WriteBudgets::default()), peer_client);
    let mut unauthenticated = None;
    if let Some(issuer) = certificate.source.issuer() {
        agents = agents.merge(server::agent::enrollment::renewal_routes(Arc::clone(issuer)));
        unauthenticated = Some(server::agent::enrollment::enrollment_routes(
            Arc::clone(&caches.hub),
            store.clone(),
            Arc::clone(issuer),
            hub.clone(),
            server::agent::problems::ProblemStore::new(context),
        ));
    }
    let hub = Arc::clone(&caches.hub);
    let mirror = Arc::clone(&caches.mirror);
    let format_guard = middleware::from_fn_with_state(Arc::clone(&mirror), server::guard::require_supported_format);
    let authenticated = agents.layer(format_guard.clone()).merge(raft_routes);
    let unauthenticated = unauthenticated.map(|routes| routes.layer(format_guard));
    (server::agent::with_authorization(hub, mirror, Arc::clone(metrics), authenticated), unauthenticated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn panic_is_detected_after_another_task_exits() {
        let mut tasks = JoinSet::new();
        tasks.spawn(async {});
        let (trigger, triggered) = tokio::sync::oneshot::channel::<()>();
        tasks.spawn(async move {
            let _ = triggered.await;
            panic!("simulated task panic");
        });
        tokio::task::yield_now().await;
        drop(trigger);
        assert!(wait_for_panic(&mut tasks).await.unwrap().is_panic());
        assert!(wait_for_panic(&mut tasks).await.is_none());
    }
}
