//! Summarizes the pods of a rollout's workloads, as a Service sees them before and after a change.

use crds::pod_canary::bridge::{Labels, PodLabels, list_container_ports, template_labels};
use crds::{ObjectRef, WorkloadKind};
use serde_json::{Value, json};

use crate::apply::desired::{DesiredObject, DesiredObjects};
use crate::apply::snapshot::ManifestState;
use crate::cluster::workload::Workload;
use crate::health::live_objects::{LiveObject, LiveObjects};
use crate::health::readiness::items_at;

/// How far a workload has come toward its desired pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    /// The workload is missing, or has not been written yet.
    Pending,
    /// Fewer than half of the desired pods are available.
    Started,
    /// At least half of them are.
    Halfway,
    /// All pods are updated and ready.
    Complete,
}

/// The pods of one workload.
#[derive(Debug)]
pub(super) struct Pods {
    pub object: ObjectRef,
    /// The labels of the live template if there are pods, and those of the desired template if pods are desired.
    pub labels: PodLabels,
    /// The workload's own selector, which its pods match whatever their template.
    pub selector: Labels,
    /// The live workload, reduced to its container ports.
    pub old: Value,
    /// The desired workload, reduced to its container ports.
    pub next: Value,
    pub progress: Progress,
    /// True if some pods may have an earlier template than the live one.
    pub is_mixed: bool,
    /// True if a pod is ready.
    pub is_serving: bool,
}

/// Lists the desired workloads, and those of earlier revisions that still exist.
pub(super) fn list_pods(
    desired: &DesiredObjects,
    state: &ManifestState,
    live_objects: &LiveObjects,
    manager: &str,
) -> Vec<Pods> {
    let mut all = Vec::new();
    for target in desired.objects.iter().filter(|target| is_workload(&target.object) && !target.is_field_patch) {
        let live = live_objects.get(&target.object);
        let mut pods = Pods::read(&target.object, live);
        pods.set_desired(target, live);
        if let Some(live) = live.filter(|_| target.is_in_sync(state.entry(&target.object), live, manager)) {
            pods.progress = measure_progress(live, desired.is_rollback);
        }
        // A rollback cannot wait for a workload that was not ready before the update.
        if !target.must_be_ready {
            pods.progress = Progress::Complete;
        }
        all.push(pods);
    }
    for object in state.inventory.iter().map(|entry| &entry.object).filter(|object| is_workload(object)) {
        if !all.iter().any(|pods| pods.object.is_same(object)) {
            all.push(Pods::read(object, live_objects.get(object)));
        }
    }
    all
}

impl Pods {
    fn read(object: &ObjectRef, live: Option<&LiveObject>) -> Self {
        let value = live.filter(|live| !live.is_terminating).map(|live| live.value.unpack()).unwrap_or_default();
        let workload = Workload::from_json(&value).filter(|workload| workload.total > 0);
        let old_labels = if workload.is_some() { template_labels(&value) } else { Labels::new() };
        Self {
            object: object.clone(),
            labels: PodLabels { old: old_labels, next: Labels::new() },
            selector: value["spec"]["selector"]["matchLabels"].as_object().cloned().unwrap_or_default(),
            old: outline_ports(&value),
            next: Value::Null,
            progress: Progress::Pending,
            is_mixed: workload
                .as_ref()
                .is_some_and(|one| one.observed_generation < one.generation || one.total > one.updated),
            is_serving: workload.is_some_and(|workload| workload.ready > 0),
        }
    }

    fn set_desired(&mut self, target: &DesiredObject, live: Option<&LiveObject>) {
        let next = live.map_or_else(|| target.manifest.unpack(), |live| target.next_content(&live.value.unpack()));
        if next["spec"]["replicas"] != 0 {
            self.labels.next = template_labels(&next);
        }
        self.next = outline_ports(&next);
    }
}

fn is_workload(object: &ObjectRef) -> bool {
    object.group() == "apps" && WorkloadKind::from_name(&object.kind).is_some()
}

fn outline_ports(workload: &Value) -> Value {
    let ports: Vec<&Value> = list_container_ports(&workload["spec"]["template"]).collect();
    json!({"spec": {"template": {"spec": {"containers": [{"ports": ports}]}}}})
}

/// Measures a workload that has its desired content.
fn measure_progress(live: &LiveObject, is_rollback: bool) -> Progress {
    if live.has_borrowed_fields {
        return Progress::Started;
    }
    // The pods below a partition keep the template to which a rollback returns.
    if live.readiness.is_ready_or_unchecked() && (is_rollback || !live.is_partial) {
        return Progress::Complete;
    }
    let Some(workload) = Workload::from_json(&live.value.unpack()) else { return Progress::Started };
    let Workload { desired, total, updated, available, .. } = workload;
    let available_updated = available - (total - updated).max(0);
    if workload.observed_generation >= workload.generation && available_updated.saturating_mul(2) >= desired {
        Progress::Halfway
    } else {
        Progress::Started
    }
}

/// Returns true if the pods of a workload may hold something without which those of its successor cannot start.
pub(super) fn may_block_successor(workload: &Value) -> bool {
    let template = &workload["spec"]["template"];
    workload["spec"]["strategy"]["type"] == "Recreate"
        || items_at(template, "/spec/volumes").any(|volume| volume["persistentVolumeClaim"].is_object())
        || list_container_ports(template).any(|port| port["hostPort"].is_number())
}
