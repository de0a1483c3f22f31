//! Wires everything up, runs it, and ends it in order.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use kube::Client;
use kube::client::ClientBuilder;
use mutual_tls::{Identity, Role, Routes};
use tokio::net::TcpListener;
use tokio::runtime::{self, Handle, Runtime};
use tokio::task::JoinSet;
use tokio_util::context::TokioContext;
use tokio_util::sync::CancellationToken;

use crate::board::Board;
use crate::budgets::Budgets;
use crate::certificates::{self, Own};
use crate::config::{Config, LoginAt};
use crate::driver::EpochKeeper;
use crate::http::login::Login;
use crate::http::readers::Readers;
use crate::leader::Tools;
use crate::metrics::ByListener;
use crate::remote::Secrets;
use crate::stateful_set::StatefulSet;
use crate::world::World;
use crate::{
    definitions, event_queue, fault, http, hub, leader, mirror, presence, publish, quorum, reload, skew, store,
};

/// Deadlines of requests to the hub that have none of their own.
const HUB_CONNECT_DEADLINE: Duration = Duration::from_secs(5);
/// A watch is silent for 15 s at most, so this never cuts a living one.
const HUB_READ_DEADLINE: Duration = Duration::from_secs(30);
/// The time that the tasks may take to end: a request to the hub has 10 s.
const TASKS_DEADLINE: Duration = Duration::from_secs(12);
/// The time that handing leadership over may take before the process ends anyway.
const CLOSE_DEADLINE: Duration = Duration::from_secs(3);

/// Threads for what must be answered at once; whatever takes long is done elsewhere.
const RESERVED_THREADS: usize = 2;

/// The reason why the controller can't run.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// This replica has no certificate.
    #[error(transparent)]
    Certificate(#[from] certificates::Error),
    /// The TLS client can't be built.
    #[error("failed to set up TLS")]
    Tls(#[source] mutual_tls::Error),
    /// The kubeconfig can't be used.
    #[error("failed to load the hub's kubeconfig")]
    Kubeconfig(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The store can't be opened.
    #[error("failed to set up the store")]
    Store(#[from] store::Error),
    /// An address is taken or not ours.
    #[error("failed to listen on {what} address {address}")]
    Listen {
        /// The users of the address: "the agents'", "the people's" or "the operations'".
        what: &'static str,
        /// The address.
        address: std::net::SocketAddr,
        /// The reason for the failure.
        source: std::io::Error,
    },
    /// The system gives no more threads.
    #[error("failed to start threads")]
    Threads(#[source] std::io::Error),
    /// A server ended by itself.
    #[error("a server ended")]
    Server(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Runs the controller until `told_to_stop` fires, then hands leadership over and ends. `config_path` is read again when it
/// changes.
pub async fn serve(config: Config, config_path: PathBuf, told_to_stop: CancellationToken) -> Result<(), Error> {
    mutual_tls::raise_open_files();
    let client = hub_client(&config).await?;
    let own = tokio::select! {
        own = Own::obtain(&config) => own?,
        () = told_to_stop.cancelled() => return Ok(()),
    };
    let client_of_replicas = || mutual_tls::client(&own.identity, Role::Replica).map_err(Error::Tls);
    let replicas = client_of_replicas()?;
    let listeners = Listeners::bind(&config).await?;
    let reserved = ReservedThreads::start()?;
    // A client of its own, since requests of others would take its connections to their threads.
    let opening = store::open(&config, client_of_replicas()?);
    let (store, raft) = TokioContext::new(opening, reserved.handle.clone()).await?;
    fault::arm(&store);
    let (events, queued) = event_queue::queue();
    let secrets = Secrets::of(client.clone(), &config.hub.namespace);
    let names = (config.id.clone(), config.hub.member.clone());
    let world = World::new(names, store.clone(), config.settings.clone(), secrets.clone(), events);
    let world = Arc::new(world);
    let World { pictures, metrics, sources, .. } = world.as_ref();
    metrics.watch_certificate(&own.identity);
    let board = Board::new(Arc::clone(pictures), store.leadership(), config.store.cluster.clone());

    let pods = StatefulSet::of(&config, &store, &client);

    let stop = CancellationToken::new();
    let mut tasks = JoinSet::new();
    let mut servers = JoinSet::new();
    // The store's routes must outlive the tasks: leadership is handed over through them.
    let serving = CancellationToken::new();
    let login = Login::new(hub_config(&config).await?, config.login_required());
    let people = http::people::router(&world, Arc::clone(&board), secrets.clone(), login, config.is_for_this_host());
    let login = Login::new(hub_config(&config).await?, config.login != LoginAt::Proxy);
    let exposed = http::people::router(&world, Arc::clone(&board), secrets.clone(), login, false);
    let readers = if config.operations_login { Some(Readers::new(hub_config(&config).await?)) } else { None };
    let operations = http::operations::router(Arc::clone(&world), secrets.clone(), readers);
    let (known, strangers) = routes(&world, &own, replicas.clone(), raft, &client);
    let agents = Routes { known, strangers, of_replicas: Some(reserved.handle.clone()) };
    let routers = Routers { agents, people, exposed, operations, reserved: reserved.handle.clone() };
    listeners.serve(&mut servers, &own.identity, routers, &metrics.refusals, &serving);
    let epoch = EpochKeeper { client: client.clone(), namespace: config.hub.namespace.clone() };
    let identity = Arc::clone(&own.identity);
    let agents = Arc::new(move |member: &str| mutual_tls::client_of_member(&identity, member));
    let tools = Tools { hub: client.clone(), epoch, agents, secrets };
    tasks.spawn(own.source.run(own.identity, stop.clone()));
    tasks.spawn(until_stopped(definitions::apply(client.clone()), stop.clone()));
    tasks.spawn(until_stopped(mirror::follow(Arc::clone(pictures), store.clone()), stop.clone()));
    let watching = hub::follow(Arc::clone(pictures), client.clone(), metrics.hub_watch_failures.clone());
    tasks.spawn(until_stopped(watching, stop.clone()));
    tasks.spawn(until_stopped(quorum::run(store.leadership(), world.cut_off.clone()), stop.clone()));
    tasks.spawn(skew::run(Arc::clone(&world), replicas.clone(), stop.clone()));
    tasks.spawn(presence::forward(Arc::clone(&world), replicas, stop.clone()));
    tasks.spawn(publish::events(world.id.clone(), client, queued, stop.clone()));
    tasks.spawn(Arc::clone(&board).run(stop.clone()));
    let failures = metrics.config_reload_failures.clone();
    tasks.spawn(reload::run(Arc::clone(pictures), Arc::clone(sources), failures, config_path, config, stop.clone()));
    tasks.spawn(leader::run(Arc::clone(&world), tools, stop.clone()));

    let failure = tokio::select! {
        () = until_the_end(pods, &told_to_stop) => None,
        Some(ended) = servers.join_next() => Some(Error::Server(ended_early(ended))),
        Some(panicked) = panicked(&mut tasks) => Some(Error::Server(Box::new(panicked))),
    };
    stop.cancel();
    // One that hangs must not keep a half-dead process alive.
    if tokio::time::timeout(TASKS_DEADLINE, async { while tasks.join_next().await.is_some() {} }).await.is_err() {
        tracing::error!("a task didn't end in time; the process ends without it");
        tasks.abort_all();
    }
    if tokio::time::timeout(CLOSE_DEADLINE, store.close()).await.is_err() {
        tracing::warn!("the store did not close in time; what was acknowledged is on disk");
    }
    serving.cancel();
    while servers.join_next().await.is_some() {}
    failure.map_or(Ok(()), Err)
}

/// Returns when this replica may end: it was told to and the store can do without it, or it is a pod that was removed.
async fn until_the_end(pods: Option<StatefulSet>, told_to_stop: &CancellationToken) {
    let Some(pods) = pods else { return told_to_stop.cancelled().await };
    let leave = async {
        told_to_stop.cancelled().await;
        pods.leave().await;
    };
    tokio::select! {
        () = leave => {}
        () = pods.follow() => {}
    }
}

/// The panic of a task; none once all have ended in order, as some do early.
async fn panicked(tasks: &mut JoinSet<()>) -> Option<tokio::task::JoinError> {
    while let Some(ended) = tasks.join_next().await {
        if let Err(panicked) = ended {
            return Some(panicked);
        }
    }
    None
}

/// Does some work, unless told to stop.
async fn until_stopped(work: impl Future<Output = ()>, stop: CancellationToken) {
    tokio::select! {
        () = stop.cancelled() => {}
        () = work => {}
    }
}

type ServerResult = Result<Result<(), Box<dyn std::error::Error + Send + Sync>>, tokio::task::JoinError>;

fn ended_early(ended: ServerResult) -> Box<dyn std::error::Error + Send + Sync> {
    match ended {
        Ok(Ok(())) => "it ended without being told to".into(),
        Ok(Err(error)) => error,
        Err(panicked) => Box::new(panicked),
    }
}

/// A client with this replica's rights on the hub.
pub(crate) async fn hub_client(config: &Config) -> Result<Client, Error> {
    let builder =
        ClientBuilder::try_from(hub_config(config).await?).map_err(|error| Error::Kubeconfig(error.into()))?;
    Ok(builder.with_layer(&telemetry::carry()).build())
}

/// The hub's address, this replica's credentials, and deadlines.
async fn hub_config(config: &Config) -> Result<kube::Config, Error> {
    let unusable = |error: Box<dyn std::error::Error + Send + Sync>| Error::Kubeconfig(error);
    let mut hub = match &config.hub.kubeconfig {
        Some(path) => {
            let kubeconfig = kube::config::Kubeconfig::read_from(path).map_err(|error| unusable(error.into()))?;
            kube::Config::from_custom_kubeconfig(kubeconfig, &kube::config::KubeConfigOptions::default())
                .await
                .map_err(|error| unusable(error.into()))?
        }
        None => kube::Config::incluster().map_err(|error| unusable(error.into()))?,
    };
    hub.connect_timeout = Some(HUB_CONNECT_DEADLINE);
    hub.read_timeout = Some(HUB_READ_DEADLINE);
    hub.write_timeout = Some(HUB_READ_DEADLINE);
    // Otherwise the idle time of a pooled connection counts against the next answer.
    hub.reset_reader_on_write = true;
    Ok(hub)
}

/// The threads for what replicas tell each other, and for probes. A leader that isn't heard for a fraction of a second is
/// replaced, and a pod that doesn't answer is killed, so none of that may wait behind members and people.
struct ReservedThreads {
    handle: Handle,
    /// Taken at the end.
    runtime: Option<Runtime>,
}

impl ReservedThreads {
    fn start() -> Result<Self, Error> {
        let mut builder = runtime::Builder::new_multi_thread();
        let builder = builder.worker_threads(RESERVED_THREADS).thread_name("reserved").enable_all();
        let runtime = builder.build().map_err(Error::Threads)?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }
}

impl Drop for ReservedThreads {
    fn drop(&mut self) {
        // It may not wait for its threads here, and nothing is left for them to do.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

struct Listeners {
    agents: TcpListener,
    people: TcpListener,
    exposed: Option<TcpListener>,
    operations: TcpListener,
}

impl Listeners {
    async fn bind(config: &Config) -> Result<Self, Error> {
        let bind = |what, address| async move {
            TcpListener::bind(address).await.map_err(|source| Error::Listen { what, address, source })
        };
        Ok(Self {
            agents: bind("the agents'", config.listen.agents).await?,
            people: bind("the people's", config.listen.people).await?,
            exposed: match config.listen.exposed {
                Some(address) => Some(bind("the people's", address).await?),
                None => None,
            },
            operations: bind("the operations'", config.listen.operations).await?,
        })
    }

    fn serve(
        self,
        servers: &mut JoinSet<Result<(), Box<dyn std::error::Error + Send + Sync>>>,
        identity: &Arc<Identity>,
        routers: Routers,
        refusals: &ByListener,
        stop: &CancellationToken,
    ) {
        let Routers { agents: routes, people, exposed, operations, reserved } = routers;
        let ByListener { agents, people: of_people, operations: of_operations } = refusals.clone();
        let (identity, token) = (Arc::clone(identity), stop.clone());
        servers.spawn(async move { Ok(mutual_tls::serve_all(self.agents, &identity, routes, agents, token).await?) });
        for (listener, routes) in [(self.people, people)].into_iter().chain(self.exposed.zip(Some(exposed))) {
            let (refusals, token) = (Arc::clone(&of_people), stop.clone());
            servers.spawn(async move { Ok(mutual_tls::serve_plain(listener, routes, refusals, token).await?) });
        }
        let token = stop.clone();
        let serving = async move {
            // The runtime that makes a listener is the one that watches it.
            let listener = TcpListener::from_std(self.operations.into_std()?)?;
            Ok(mutual_tls::serve_plain(listener, operations, of_operations, token).await?)
        };
        servers.spawn_on(serving, &reserved);
    }
}

/// The routes of all listeners.
struct Routers {
    agents: Routes,
    people: Router,
    exposed: Router,
    operations: Router,
    /// The threads that answer for operations.
    reserved: Handle,
}

/// The routes of the listener for agents and other replicas. Strangers are members that want a certificate, if the
/// controller signs them itself.
fn routes(
    world: &Arc<World>,
    own: &Own,
    replicas: reqwest::Client,
    raft: Router,
    hub: &Client,
) -> (Router, Option<Router>) {
    let World { pictures, store, metrics, .. } = world.as_ref();
    let mut agents = http::agents::router(Arc::clone(world), Arc::new(Budgets::default()), replicas);
    let mut strangers = None;
    if let Some(registrar) = own.source.registrar() {
        agents = agents.merge(http::enrolment::members(Arc::clone(registrar)));
        strangers =
            Some(http::enrolment::strangers(Arc::clone(pictures), store.clone(), Arc::clone(registrar), hub.clone()));
    }
    (http::agents::checked(Arc::clone(pictures), Arc::clone(metrics), agents.merge(raft)), strangers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_is_noticed_after_another_task_has_ended_in_order() {
        let mut tasks = JoinSet::new();
        tasks.spawn(async {});
        let (ended, first) = tokio::sync::oneshot::channel::<()>();
        tasks.spawn(async move {
            let _ = first.await;
            panic!("a fault of a task");
        });
        tokio::task::yield_now().await;
        drop(ended);
        assert!(panicked(&mut tasks).await.unwrap().is_panic());
        assert!(panicked(&mut tasks).await.is_none());
    }
}
