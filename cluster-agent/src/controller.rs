//! The controller for one member. Some of its tasks run in every process, and the rest only in the Lease holder.

pub mod queue;
pub mod reconcile;
mod watches;
mod worker;

use std::sync::Arc;
use std::time::Duration;

use crds::ProblemReason;
use kube::{Api, Client};
use mtls::Identity;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use self::reconcile::bundles::BundleStore;
use self::reconcile::pod_tracker::PodTracker;
use self::reconcile::slots::Slots;
use crate::analysis::QueryRunner;
use crate::analysis::prometheus::MemberPrometheus;
use crate::apply::Applier;
use crate::apply::change_log::UnsavedChanges;
use crate::apply::contention::DriftRepairs;
use crate::apply::drift_events::DriftEvents;
use crate::apply::policy::Policy;
use crate::apply::snapshot::config_map::StateStore;
use crate::cluster::assignment_cache::{AssignmentCache, Writer};
use crate::cluster::chunks::ChunkStore;
use crate::cluster::crd_install;
use crate::cluster::discovery::DiscoveryCache;
use crate::cluster::id::ClusterId;
use crate::cluster::lease::{LeaderElector, LeaseWatch};
use crate::cluster::limits;
use crate::cluster::permissions::PermissionCache;
use crate::cluster::response_cache::ResponseCache;
use crate::common::logging::with_causes;
use crate::common::metrics::{GaugeGuard, Metrics};
use crate::common::probes::HealthTracker;
use crate::common::problems::Problems;
use crate::controller::queue::WorkQueue;
use crate::controller::reconcile::Reconciler;
use crate::controller::reconcile::deadline::Deadlines;
use crate::controller::reconcile::reported::ReportedRollouts;
use crate::health::inspector::Inspector;
use crate::hub::accept::Acceptor;
use crate::hub::accept::fences::FenceStore;
use crate::hub::admission::Admission;
use crate::hub::identity::CertificateManager;
use crate::hub::outbox::Outbox;
use crate::hub::problems::ProblemReporter;
use crate::hub::resync::Resync;
use crate::hub::stream::AssignmentStream;
use crate::hub::{HubClient, heartbeat};
use crate::process::TaskExited;

/// The delay before the Lease holder's tasks restart after one of them exits unexpectedly.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// How long the Lease holder's tasks are kept after its Lease has expired. An overloaded API server delays renewals, and
/// new tasks would list, read and dry-run everything again. After a longer outage, the cluster may have been restored.
const MAX_SUSPENSION: Duration = Duration::from_mins(1);

/// The settings of a [`MemberController`], which the agent and the remote agent share.
#[derive(Clone, Debug)]
pub struct CommonSettings {
    /// The namespace in the member for the Lease and `ConfigMap`s.
    pub namespace: String,
    /// The name of this process (`--identity`), which it writes into Leases as the holder.
    pub process_name: String,
    /// The policy that limits what rollouts may change.
    pub policy: Policy,
    /// The number of log lines of a failed container to report to the hub.
    pub log_lines: u8,
}

/// The dependencies of a [`MemberController`].
pub struct MemberContext {
    /// The client for the member's API server.
    pub client: Client,
    /// The client for the hub's controller replicas.
    pub hub: HubClient,
    /// The member's local Prometheus, if configured.
    pub prometheus: Option<MemberPrometheus>,
    /// The metrics of this process.
    pub metrics: Arc<Metrics>,
}

/// Manages one member. It shares only the metrics and the hub connection with the controllers of other members.
pub struct MemberController {
    member: String,
    client: Client,
    /// The client for the hub's controller replicas.
    pub hub: Arc<HubClient>,
    /// The local assignments.
    pub cache: Arc<AssignmentCache>,
    queue: Arc<WorkQueue>,
    /// Accepts incoming assignments.
    pub acceptor: Arc<Acceptor>,
    /// Decides whether the agent may act on the cluster that it reaches.
    pub admission: Admission,
    /// Notified when the hub refuses the cluster or rebinds the member.
    pub unbound: Notify,
    /// Queues reports for the hub.
    pub outbox: Arc<Outbox>,
    leader_elector: Arc<LeaderElector>,
    /// Indicates whether this process holds the Lease.
    pub lease_watch: LeaseWatch,
    reconciler: Arc<Reconciler>,
    resync: Arc<Resync>,
    query_runner: Arc<QueryRunner>,
    /// The liveness and readiness state.
    pub health: Arc<HealthTracker>,
    /// The errors that block the member.
    pub problems: Arc<Problems>,
    metrics: Arc<Metrics>,
}

impl MemberController {
    /// Creates the controller for a member, and the writer that fills its assignment cache.
    pub fn new(member: &str, settings: &CommonSettings, context: MemberContext) -> (Self, Writer) {
        let MemberContext { client, hub, prometheus, metrics } = context;
        let CommonSettings { namespace, process_name, policy, log_lines } = settings;
        let cluster_id = ClusterId::new(client);
        let client = cluster_id.guarded_client();
        let health = Arc::<HealthTracker>::default();
        let problems = Arc::<Problems>::default();
        let (cache, writer) = AssignmentCache::new();
        let (leader_elector, lease_watch) =
            LeaderElector::new(client.clone(), namespace, process_name, Arc::clone(&health), Arc::clone(&problems));
        let fences = FenceStore::new(client.clone(), namespace);
        let outbox = Arc::new(Outbox::new(Arc::clone(&metrics)));
        let resync = Arc::new(Resync::default());
        let acceptor_cache = Arc::clone(&cache);
        let acceptor_metrics = Arc::clone(&metrics);
        let acceptor = Acceptor::new(
            member,
            Arc::clone(&cluster_id),
            client.clone(),
            fences.clone(),
            acceptor_cache,
            acceptor_metrics,
        );
        let applier = Applier {
            client: client.clone(),
            inspector: Inspector::new(client.clone(), *log_lines),
            cache: Arc::clone(&cache),
            fences,
            lease_watch: lease_watch.clone(),
            resync: Arc::clone(&resync),
            drift_repairs: DriftRepairs::default(),
            drift_events: DriftEvents::default(),
            changes: UnsavedChanges::default(),
            state_store: StateStore::new(client.clone(), namespace),
            kinds: DiscoveryCache::default(),
            permissions: PermissionCache::default(),
            policy: policy.clone(),
            metrics: Arc::clone(&metrics),
        };
        let hub = Arc::new(hub);
        let chunks = ChunkStore(Api::namespaced(client.clone(), namespace));
        let reconciler = Reconciler {
            bundles: BundleStore { chunks, hub: Arc::clone(&hub), cache: Arc::clone(&cache) },
            slots: Slots::default(),
            observations: parking_lot::Mutex::default(),
            applier,
            assignments: Api::all(client.clone()),
            cache: Arc::clone(&cache),
            outbox: Arc::clone(&outbox),
            lease_watch: lease_watch.clone(),
            resync: Arc::clone(&resync),
            reported_rollouts: ReportedRollouts::default(),
            deadlines: Deadlines::default(),
            pod_tracker: PodTracker::default(),
            watch_registry: Arc::default(),
            responses: ResponseCache::default(),
            problems: Arc::clone(&problems),
            metrics: Arc::clone(&metrics),
        };
        let admission = Admission {
            member: member.to_owned(),
            cluster_id,
            hub: Arc::clone(&hub),
            assignments: Api::all(client.clone()),
            fences: reconciler.applier.fences.clone(),
            is_refused: false.into(),
            problems: Arc::clone(&problems),
        };
        let query_runner = QueryRunner::new(member, Arc::clone(&hub), prometheus, &reconciler.applier);
        let controller = Self {
            member: member.to_owned(),
            client,
            hub,
            cache,
            queue: Arc::default(),
            acceptor: Arc::new(acceptor),
            admission,
            unbound: Notify::new(),
            outbox,
            leader_elector: Arc::new(leader_elector),
            lease_watch,
            reconciler: Arc::new(reconciler),
            resync,
            query_runner: Arc::new(query_runner),
            health,
            problems,
            metrics,
        };
        (controller, writer)
    }

    /// Runs until `stop` is canceled or a task fails, then releases the Lease so that another process can acquire it
    /// immediately. The Lease holder's tasks start only once a certificate for the hub is available.
    pub async fn run(&self, writer: Writer, identity: &Identity, stop: &CancellationToken) -> Result<(), TaskExited> {
        let mut tasks: JoinSet<&'static str> = JoinSet::new();
        let cache = Arc::clone(&self.cache);
        let queue = Arc::clone(&self.queue);
        let resync = Arc::clone(&self.resync);
        let metrics = Arc::clone(&self.metrics);
        let reconciler = Arc::clone(&self.reconciler);
        let forget = move |rollout: &str| reconciler.forget_rollout(rollout);
        let subscribers = watches::assignments::Subscribers {
            cache,
            queue,
            resync,
            metrics,
            problems: Arc::clone(&self.problems),
            forget: Box::new(forget),
        };
        let watch = watches::assignments::run(self.client.clone(), writer, subscribers);
        let watch = async move {
            watch.await;
            "assignment watch"
        };
        spawn(&mut tasks, watch);
        let leader_elector = Arc::clone(&self.leader_elector);
        let renewals = async move {
            leader_elector.run().await;
            "Lease renewal"
        };
        spawn(&mut tasks, renewals);
        let crd_install = crd_install::upgrade_crd_when_leader(self.client.clone(), self.lease_watch.clone());
        let crd_install = async move {
            crd_install.await;
            std::future::pending().await
        };
        spawn(&mut tasks, crd_install);
        let work = async {
            identity.wait_for_credentials().await;
            self.run_while_leader().await;
        };
        let result = tokio::select! {
            () = stop.cancelled() => Ok(()),
            () = work => Ok(()),
            () = self.admission.cluster_id.changed() => Err(TaskExited("connection to the cluster, whose ID has changed")),
            result = tasks.join_next() => Err(TaskExited(result.and_then(Result::ok).unwrap_or("panicked task"))),
        };
        // Stop the tasks first, or the renewal task would acquire the Lease again.
        tasks.shutdown().await;
        self.leader_elector.release().await;
        result
    }

    /// Reports the errors that block the member to the hub. `certificates` is `None` in a remote agent. Never returns.
    pub async fn report_problems<T>(&self, identity: &Identity, certificates: Option<Arc<CertificateManager>>) -> T {
        let Self { member, hub, problems, lease_watch, .. } = self;
        ProblemReporter { member, hub, problems, lease_watch, identity, certificates }.run().await
    }

    /// Runs the Lease holder's tasks whenever the Lease is held. Never returns.
    async fn run_while_leader(&self) {
        let mut lease_watch = self.lease_watch.clone();
        loop {
            lease_watch.acquired().await;
            let mut tasks = JoinSet::new();
            tokio::select! {
                () = self.wait_for_lease_loss() => tracing::warn!("lost the Lease; stopping reconciliation"),
                result = lease_watch.clone().suspend_unless_held(Box::pin(self.run_while_bound(&mut tasks))) => if let Err(error) = result {
                    // A new cluster does not serve the CRD yet, which the assignment watch logs.
                    if self.cache.has_synced() || !error.is_not_found() {
                        tracing::warn!(error = with_causes(&error), "failed to take over the cluster; retrying");
                    }
                    self.problems.fail(ProblemReason::BindingFailed, with_causes(&error));
                },
            }
            tasks.shutdown().await;
            tokio::time::sleep(RESTART_DELAY).await;
        }
    }

    /// Waits until another process has held the Lease, or renewals have failed for [`MAX_SUSPENSION`].
    async fn wait_for_lease_loss(&self) {
        let mut lease_watch = self.lease_watch.clone();
        loop {
            let lease_held = GaugeGuard::new(&self.metrics.lease_held);
            lease_watch.lost().await;
            drop(lease_held);
            if tokio::time::timeout(MAX_SUSPENSION, lease_watch.renewed()).await != Ok(true) {
                return;
            }
            tracing::warn!("renewed the Lease late; resuming reconciliation");
        }
    }

    /// Spawns a task that is suspended while the Lease has expired.
    fn spawn_as_holder(&self, tasks: &mut JoinSet<()>, task: impl Future<Output = ()> + Send + 'static) {
        spawn(tasks, self.lease_watch.clone().suspend_unless_held(Box::pin(task)));
    }

    /// Waits until the hub admits the cluster, then runs the Lease holder's `tasks` for as long as that binding lasts.
    async fn run_while_bound(&self, tasks: &mut JoinSet<()>) -> Result<(), crate::cluster::Error> {
        let binding = self.admission.wait().await?;
        let states = &self.reconciler.applier.state_store;
        let delete_state = move |rollout: String| async move {
            self.reconciler.bundles.delete(&rollout).await?;
            states.delete(&states.read(&rollout).await?).await
        };
        limits::hold_responses(self.admission.take_over(&binding, delete_state)).await?;
        self.problems.clear(ProblemReason::BindingFailed);
        *tasks = self.spawn_leader_tasks();
        tokio::select! {
            () = self.admission.hold(&binding) => self.unbound.notify_waiters(),
            result = tasks.join_next() => tracing::error!(?result, "a leader task exited; restarting all leader tasks"),
        }
        Ok(())
    }

    /// Spawns the Lease holder's tasks. They run until the set is dropped.
    fn spawn_leader_tasks(&self) -> JoinSet<()> {
        let connected = Arc::new(Notify::new());
        let stream = AssignmentStream {
            member: self.member.clone(),
            hub: Arc::clone(&self.hub),
            acceptor: Arc::clone(&self.acceptor),
            outbox: Arc::clone(&self.outbox),
            cache: Arc::clone(&self.cache),
            resync: Arc::clone(&self.resync),
            on_query: {
                let runner = Arc::clone(&self.query_runner);
                Arc::new(move |batch| runner.spawn_batch(batch))
            },
            connected: Arc::clone(&connected),
            logged_types: Arc::default(),
            problems: Arc::clone(&self.problems),
            metrics: Arc::clone(&self.metrics),
        };
        let mut tasks = JoinSet::new();
        self.spawn_as_holder(&mut tasks, stream.run());
        self.spawn_as_holder(&mut tasks, heartbeat::send_heartbeats(self.member.clone(), Arc::clone(&self.hub)));
        let client = self.client.clone();
        let hub = Arc::clone(&self.hub);
        let registration = heartbeat::register(
            self.member.clone(),
            client,
            hub,
            self.query_runner.has_prometheus(),
            self.reconciler.applier.policy.manifests.clone(),
            connected,
            Arc::clone(&self.problems),
        );
        self.spawn_as_holder(&mut tasks, registration);
        let outbox = Arc::clone(&self.outbox);
        let hub = Arc::clone(&self.hub);
        self.spawn_as_holder(&mut tasks, async move { outbox.run(&hub).await });
        let cache = Arc::clone(&self.cache);
        let queue = Arc::clone(&self.queue);
        let object_watches = watches::objects::ObjectWatches {
            client: self.client.clone(),
            registry: Arc::clone(&self.reconciler.watch_registry),
            cache: Arc::clone(&cache),
            queue: Arc::clone(&queue),
        };
        self.spawn_as_holder(&mut tasks, object_watches.run());
        self.spawn_as_holder(&mut tasks, self.reconciler.applier.state_store.clone().run_cleanup());
        self.spawn_as_holder(&mut tasks, Arc::clone(&self.query_runner).run_cleanup());
        self.spawn_as_holder(&mut tasks, worker::run(cache, queue, Arc::clone(&self.reconciler)));
        tasks
    }
}

/// Spawns a task that inherits the caller's span, so that every log line names the member, and its memory budget.
fn spawn<T: Send + 'static>(tasks: &mut JoinSet<T>, task: impl Future<Output = T> + Send + 'static) {
    tasks.spawn(limits::hold_buffers(task).in_current_span());
}
