//! Runs the real agent's applier, pod tracker and status logic on a modeled cluster.
//!
//! This file replaces only the agent's streams, watches and timers. The agent keeps nothing in memory between two
//! reconciles, as if it restarted each time.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_agent::apply::errors::Error;
use cluster_agent::apply::manifests::RolloutObjects;
use cluster_agent::apply::policy::Policy;
use cluster_agent::apply::snapshot::config_map::StateStore;
use cluster_agent::apply::state_machine::build_assessment;
use cluster_agent::apply::{Applier, SyncResult};
use cluster_agent::cluster::assignment::{Assignment, BundledObjects, apply_body};
use cluster_agent::cluster::assignment_cache::{AssignmentCache, object_id};
use cluster_agent::common::clock;
use cluster_agent::controller::reconcile::pod_tracker::PodTracker;
use cluster_agent::controller::reconcile::status::next_status;
use cluster_agent::health::footprint::Footprint;
use cluster_agent::health::inspector::Inspector;
use cluster_agent::hub::accept::fences::FenceStore;
use crds::permissions::ManifestRules;
use crds::{BundleRequest, Fence, Intent, ReportOutcome, RolloutAssignment, RolloutAssignmentStatus};
use kube::client::Body;
use kube::runtime::watcher;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::watch;

use crate::cluster::api_server::Request;
use crate::cluster::{Cluster, Key};

pub const AGENT_NAMESPACE: &str = "rollout-system";
/// The first delay before an unsettled assignment is reconciled again, in seconds. Unlike the real agent's, it grows.
const FIRST_RETRY: i64 = 5;
/// The longest such delay. After it, only a change starts another reconcile.
const LAST_RETRY: i64 = 320;

/// What an agent stores in its cluster, apart from `ConfigMap`s.
#[derive(Clone, Default)]
pub struct Agent {
    /// The assignments, by rollout name.
    pub assignments: BTreeMap<String, LocalAssignment>,
    /// The highest fence of each rollout name.
    fences: BTreeMap<String, Fence>,
    /// The serial number of the binding that all this belongs to.
    pub binding: u32,
    /// Set by a negative control.
    pub repairs_undos: bool,
}

#[derive(Clone)]
pub struct LocalAssignment {
    pub object: Arc<RolloutAssignment>,
    bundled: BundledObjects,
    /// The versions of the objects that the last reconcile read.
    watched: BTreeMap<Key, Value>,
    pub requeue_at: Option<i64>,
    retry: i64,
}

impl LocalAssignment {
    fn deadline(&self) -> Option<i64> {
        let status = self.object.status.as_ref().filter(|status| status.fence == self.object.spec.fence)?;
        Some(status.deadline.as_ref()?.until.as_ref()?.0.as_second())
    }

    pub fn is_due(&self, cluster: &Cluster) -> bool {
        self.requeue_at.is_some_and(|at| at <= cluster.now)
            || self.watched.iter().any(|(key, version)| cluster.version_of(key) != version)
    }
}

impl Agent {
    /// Returns true if the agent would store an assignment with this fence.
    pub fn accepts(&self, name: &str, fence: Fence) -> bool {
        self.fences.get(name).is_none_or(|seen| *seen < fence)
    }

    pub fn accept(&mut self, assignment: &RolloutAssignment, bundled: BundledObjects) {
        let name = &assignment.spec.rollout.name;
        let current = self.assignments.get(name).map(|local| &*local.object);
        let mut object: RolloutAssignment = serde_json::from_value(apply_body(assignment, current)).unwrap();
        object.status = current.and_then(|current| current.status.clone());
        let object = Arc::new(object);
        let local =
            LocalAssignment { object, bundled, watched: BTreeMap::new(), requeue_at: Some(0), retry: FIRST_RETRY };
        self.fences.insert(name.clone(), assignment.spec.fence);
        self.assignments.insert(name.clone(), local);
    }

    /// Reconciles everything again, as after a restart.
    pub fn restart(&mut self) {
        self.assignments.values_mut().for_each(|local| local.requeue_at = Some(0));
    }
}

/// The real agent, with a client whose requests go to the cluster that is being reconciled. Each thread has one.
pub struct AgentProcess {
    runtime: tokio::runtime::Runtime,
    applier: Applier,
    cluster: Arc<Mutex<Cluster>>,
    _lease: watch::Sender<Option<Instant>>,
}

/// The result of a reconcile.
#[derive(Default)]
pub struct Pass {
    /// The status, if it has changed.
    pub status: Option<RolloutAssignmentStatus>,
    pub error: Option<String>,
    requeue_at: Option<Instant>,
}

impl AgentProcess {
    #[allow(clippy::default_trait_access)] // The names of the applier's caches do not matter here.
    pub fn start() -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let cluster = Arc::<Mutex<Cluster>>::default();
        let served = Arc::clone(&cluster);
        let service = tower::service_fn(move |request| serve(Arc::clone(&served), request));
        let client = runtime.block_on(async { kube::Client::new(service, AGENT_NAMESPACE) });
        let (lease, held_until) = watch::channel(Some(Instant::now() + Duration::from_hours(24)));
        let manifests = ManifestRules { cluster_admin: true, ..ManifestRules::default() };
        let applier = Applier {
            inspector: Inspector::new(client.clone(), 0),
            cache: AssignmentCache::new().0,
            fences: FenceStore::new(client.clone(), AGENT_NAMESPACE),
            lease_watch: held_until.into(),
            state_store: StateStore::new(client.clone(), AGENT_NAMESPACE),
            policy: Policy { agent_namespace: AGENT_NAMESPACE.to_owned(), manifests, ..Policy::default() },
            client,
            resync: Default::default(),
            drift_repairs: Default::default(),
            drift_events: Default::default(),
            changes: Default::default(),
            kinds: Default::default(),
            permissions: Default::default(),
            metrics: Default::default(),
        };
        Self { runtime, applier, cluster, _lease: lease }
    }

    /// Reconciles one assignment, and stores its status.
    pub fn reconcile(&mut self, agent: &mut Agent, cluster: &mut Cluster, name: &str) -> Pass {
        self.applier.cache = fill_cache(agent);
        let local = agent.assignments.get_mut(name).unwrap();
        let now = cluster.now;
        let mut assignment = Assignment::from_object(&local.object);
        assignment.is_overdue = local.deadline().is_some_and(|until| until <= now);
        assignment.allows_undo &= !assignment.is_overdue && !agent.repairs_undos;
        if assignment.effective_intent() != Intent::Rollback {
            assignment.bundled = Arc::clone(&local.bundled);
        }
        cluster.reads.clear();
        std::mem::swap(cluster, &mut self.cluster.lock());
        let work = clock::with_time(crds::time_from_millis(now * 1000), Box::pin(sync(&self.applier, assignment)));
        let result = self.runtime.block_on(work);
        std::mem::swap(cluster, &mut self.cluster.lock());
        self.applier.drift_repairs.forget(name);
        self.applier.changes.forget(name);
        let pass = result.unwrap_or_else(|error| Pass { error: Some(format!("{error:?}")), ..Pass::default() });
        if let Some(status) = &pass.status {
            Arc::make_mut(&mut local.object).status = Some(status.clone());
            local.retry = FIRST_RETRY;
        }
        local.watched = std::mem::take(&mut cluster.reads);
        schedule(local, &pass, now);
        if pass.status.as_ref().is_some_and(|status| status.outcome == ReportOutcome::Withdrawn) {
            agent.assignments.remove(name);
        }
        pass
    }
}

fn schedule(local: &mut LocalAssignment, pass: &Pass, now: i64) {
    use ReportOutcome::{Drifted, Healthy, Observed, Reverted};
    let outcome = local.object.status.as_ref().map(|status| status.outcome);
    let is_settled = matches!(outcome, Some(Observed | Healthy | Drifted | Reverted))
        && pass.requeue_at.is_none()
        && pass.error.is_none();
    let retry_at = (!is_settled && local.retry <= LAST_RETRY).then_some(now + local.retry);
    local.retry = (local.retry * 4).min(LAST_RETRY + 1);
    let at_once = pass.requeue_at.filter(|at| *at <= Instant::now()).map(|_| now);
    local.requeue_at = [at_once, retry_at, local.deadline().filter(|until| *until > now)].into_iter().flatten().min();
}

fn fill_cache(agent: &Agent) -> Arc<AssignmentCache> {
    let (cache, mut writer) = AssignmentCache::new();
    for local in agent.assignments.values() {
        writer.apply_watcher_event(&watcher::Event::Apply((*local.object).clone()));
        if let Some(request) = BundleRequest::of(&local.object.spec) {
            cache.index_bundle(&request, local.bundled.iter().map(|(object, _)| object_id(object)).collect());
        }
    }
    cache
}

/// Makes the calls of `Reconciler::sync`.
async fn sync(applier: &Applier, mut assignment: Assignment) -> Result<Pass, Error> {
    if assignment.spec.intent == Intent::Withdraw {
        return withdraw(applier, &assignment).await;
    }
    let tracker = PodTracker::default();
    tracker.sync(&assignment);
    let (footprint, result) = if let Some(target) = &assignment.spec.workload {
        let live = applier.read_workload(&assignment, target).await?;
        let footprint = live.as_ref().map(|live| Footprint::of_workload(&target.namespace, &target.name, live));
        (footprint.unwrap_or_default(), Box::pin(applier.sync_images(&assignment, target, live)).await?)
    } else {
        let head = applier.state_store.read_head(&assignment.spec.rollout.name).await?;
        let mut objects = Box::pin(applier.read_objects(&assignment, head)).await?;
        assignment.finished_jobs = std::mem::take(&mut objects.finished_jobs);
        let listed = assignment.spec.manifests.iter().flat_map(|manifests| &manifests.workloads);
        let footprint = objects.footprint(&assignment).with_listed(listed);
        (footprint, Some(Box::pin(applier.sync_with_moves(&assignment, objects)).await?))
    };
    let Some(SyncResult { mut assessment, rollback_checked, requeue_at, error }) = result else {
        return Ok(Pass { requeue_at: Some(Instant::now()), ..Pass::default() });
    };
    let mut assignment = rollback_checked.map_or(assignment, |checked| *checked);
    let has_new_pin = Box::pin(tracker.assess(applier, &assignment, &footprint, &mut assessment)).await?;
    assignment.unsaved_changes = applier.changes.get(&assignment);
    Ok(Pass {
        requeue_at: (assessment.starts_rollback || has_new_pin).then(Instant::now).or(requeue_at),
        status: next_status(&assignment, assessment, clock::now()),
        error: error.map(|error| error.to_string()),
    })
}

async fn withdraw(applier: &Applier, assignment: &Assignment) -> Result<Pass, Error> {
    let spec = &assignment.spec;
    let mut objects = RolloutObjects::default();
    if spec.workload.is_none() {
        objects = applier.read_stored_state(applier.state_store.read_head(&spec.rollout.name).await?).await?;
        applier.retain_stored_state(spec, &mut objects).await?;
    }
    let error = Box::pin(applier.hand_over_all(assignment, objects.state())).await?;
    if spec.workload.is_none() {
        applier.delete_stored_state(spec, &objects).await;
    }
    let assessment = build_assessment(assignment, None, ReportOutcome::Withdrawn, String::new());
    Ok(Pass { status: next_status(assignment, assessment, clock::now()), error, requeue_at: None })
}

async fn serve(cluster: Arc<Mutex<Cluster>>, request: http::Request<Body>) -> Result<http::Response<Body>, Infallible> {
    let (head, body) = request.into_parts();
    let body = serde_json::from_slice(&body.collect_bytes().await.unwrap()).unwrap_or_default();
    let content_type = head.headers.get("content-type").map_or("", |value| value.to_str().unwrap()).to_owned();
    let request = Request { method: head.method.to_string(), uri: head.uri.to_string(), content_type, body };
    let (code, json) = match cluster.lock().handle(&request) {
        Ok(object) => (200, object.to_string()),
        Err(status) => (status["code"].as_u64().unwrap().try_into().unwrap(), status.to_string()),
    };
    Ok(http::Response::builder().status::<u16>(code).body(json.into_bytes().into()).unwrap())
}
