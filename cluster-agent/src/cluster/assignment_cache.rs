//! A watch cache of the local assignments. They are the last known desired state and drive everything that the agent
//! does.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crds::{AssignedWorkload, Intent, ReportOutcome, RolloutAssignment, RolloutAssignmentSpec};
use kube::ResourceExt as _;
use kube::runtime::reflector::{self, ObjectRef, Store};
use tokio::sync::watch;

use crate::cluster::assignment::{Target, WorkloadTarget};

/// The cache of local assignments.
#[derive(Debug)]
pub struct AssignmentCache {
    store: Store<RolloutAssignment>,
    synced: AtomicBool,
    changes: watch::Sender<()>,
}

/// Writes watch events into the cache.
pub type Writer = reflector::store::Writer<RolloutAssignment>;

impl AssignmentCache {
    /// Creates an empty cache and its writer.
    pub fn new() -> (Arc<Self>, Writer) {
        let (store, writer) = reflector::store();
        let cache = Self { store, synced: AtomicBool::new(false), changes: watch::Sender::new(()) };
        (Arc::new(cache), writer)
    }

    /// Records that the initial list is complete.
    pub fn mark_synced(&self) {
        self.synced.store(true, Ordering::Relaxed);
    }

    /// Notifies the subscribers of a change.
    pub fn notify_subscribers(&self) {
        self.changes.send_replace(());
    }

    /// Returns true once the initial list is complete.
    pub fn has_synced(&self) -> bool {
        self.synced.load(Ordering::Relaxed)
    }

    /// Returns all assignments.
    pub fn all(&self) -> Vec<Arc<RolloutAssignment>> {
        self.store.state()
    }

    /// Returns the names of all assignments, which are the names of their rollouts.
    pub fn names(&self) -> Vec<String> {
        self.all().iter().map(|assignment| assignment.name_any()).collect()
    }

    /// Waits until the initial list is complete. Never completes if the writer has been dropped.
    pub async fn wait_for_sync(&self) {
        if self.store.wait_until_ready().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Returns the assignment of a rollout.
    pub fn get(&self, rollout: &str) -> Option<Arc<RolloutAssignment>> {
        self.store.get(&ObjectRef::new(rollout))
    }

    /// Returns true if the rollout is assigned a rollback that has no result yet.
    pub fn is_rolling_back(&self, rollout: &str) -> bool {
        self.get(rollout).is_some_and(|assignment| assignment.spec.intent == Intent::Rollback && is_active(&assignment))
    }

    /// Returns the targets of all assignments.
    pub fn targets(&self) -> BTreeSet<Target> {
        self.all().iter().map(|assignment| Target::from(&assignment.spec)).collect()
    }

    /// Returns the workloads that the assignments target and that match `include`.
    pub fn workloads(&self, include: impl Fn(&AssignedWorkload) -> bool) -> BTreeSet<WorkloadTarget> {
        let assignments = self.all();
        let workloads = assignments.iter().filter_map(|assignment| assignment.spec.workload.as_deref());
        workloads.filter(|workload| include(workload)).map(WorkloadTarget::from).collect()
    }

    /// Returns the rollouts whose assignments target the workload.
    pub fn rollouts_of(&self, target: &WorkloadTarget) -> Vec<String> {
        let targets_workload = |assignment: &RolloutAssignment| {
            assignment.spec.workload.as_deref().map(WorkloadTarget::from).as_ref() == Some(target)
        };
        let assignments = self.store.state_filter(targets_workload);
        assignments.iter().map(|assignment| assignment.name_any()).collect()
    }

    /// Returns true if the assignment of a rollout that has none of these UIDs includes the object.
    pub fn is_referenced_except_by(&self, uids: &[&String], object: &crds::ObjectRef) -> bool {
        let others = self.store.state_filter(|assignment| {
            !uids.contains(&&assignment.spec.rollout.uid) && references_object(&assignment.spec, object)
        });
        !others.is_empty()
    }

    /// Returns a receiver that is notified of every change.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }
}

/// Returns true if the assignment has no result yet.
pub fn is_active(assignment: &RolloutAssignment) -> bool {
    let status = assignment.status.as_ref().filter(|status| status.fence == assignment.spec.fence);
    status.is_none_or(|status| matches!(status.outcome, ReportOutcome::Accepted | ReportOutcome::Progressing))
}

/// Returns true if the assignment applies the object or sets its images.
fn references_object(spec: &RolloutAssignmentSpec, object: &crds::ObjectRef) -> bool {
    let workload = spec.workload.iter().map(|workload| crds::ObjectRef {
        api_version: "apps/v1".to_owned(),
        kind: workload.kind.to_string(),
        namespace: workload.namespace.clone(),
        name: workload.name.clone(),
    });
    let objects = spec.manifests.iter().flat_map(|manifests| manifests.references());
    spec.intent != Intent::Withdraw && workload.chain(objects).any(|reference| reference.is_same(object))
}
