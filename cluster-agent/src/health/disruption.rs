//! Distinguishes a disruption, such as scaling or a node drain, from failing pods (rule 28).
//!
//! This applies only to an object that was healthy at the revision and no longer is. The result is `None` whenever the
//! pods cannot be read or do not explain the object's status, and the hub then assumes a failure.

use std::collections::BTreeSet;

use crds::{AssignedWorkload, PodState};
use k8s_openapi::api::core::v1::{Event, Node, Pod, PodCondition};
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use serde::Serialize;
use serde_json::Value;

use super::causes::{event_time, has_container_fault, phase, restarts_always};
use super::footprint::{MAX_MANAGED_WORKLOADS, PodSet, find_selector};
use super::gitops::managed_workloads;
use super::health;
use super::live_objects::LiveObject;
use super::readiness::{Readiness, condition, integer_at, is_status_stale, string_at};
use crate::cluster::json_object::JsonObject as _;
use crate::cluster::list::{OnOversized, list_mapped};
use crate::cluster::pods::find_condition;
use crate::cluster::workload::{self, Workload};
use crate::cluster::{call, pods};
use crate::common::clock::now;

/// Maximum number of nodes to read. If that many nodes of unready pods are all down, the cause is an outage.
const MAX_NODES: usize = 32;
/// How long an eviction explains a missing pod: several resyncs. Evicted pods and their Events remain much longer.
const EVICTION_RECENCY_SECONDS: i64 = 60;
/// The reason with which the kubelet marks a pod that it evicted, and reports the eviction.
const EVICTED: &str = "Evicted";
/// API groups whose kinds are ready when they have enough ready pods, so that nothing but pods can be the cause.
const POD_COUNTING_GROUPS: [&str; 4] = ["apps", "apps.kruise.io", "argoproj.io", "policy"];

/// The fields of a pod that the classification needs. Times are in Unix seconds, the precision of the API.
#[derive(Debug, Serialize)]
struct PodSummary {
    /// The state that the pod indicates if its node is working. `None` if the pod is ready or has ended.
    state: Option<PodState>,
    is_ready: bool,
    node: String,
    is_daemon: bool,
    /// The prefix that the pod's name shares with the names of its predecessors.
    generate_name: String,
    created_at: i64,
    /// The time at which the `Ready` condition last changed.
    changed_at: Option<i64>,
    evicted_at: Option<i64>,
}

impl PodSummary {
    fn from_pod(pod: &Pod, healthy_at: Timestamp) -> Self {
        let changed_at = find_condition(pod, "Ready").and_then(transition_time);
        let has_ended = matches!(phase(pod), "Failed" | "Succeeded");
        let is_leaving = pods::is_terminating(pod)
            || find_condition(pod, "DisruptionTarget").is_some_and(|condition| condition.status == "True");
        let is_ready = pods::ready_condition(pod).is_some() && !has_ended && !is_leaving;
        let state = match () {
            () if is_ready || has_ended => None,
            () if is_leaving => Some(PodState::Disrupted),
            () if has_container_fault(pod) => Some(PodState::Crashing),
            () if was_ready(pod, changed_at, healthy_at) => Some(PodState::Unready),
            () => Some(PodState::Disrupted),
        };
        let is_evicted = pod.status.as_ref().is_some_and(|status| status.reason.as_deref() == Some(EVICTED));
        let written_at = pod.managed_fields().iter().filter_map(|entry| Some(entry.time.as_ref()?.0.as_second()));
        Self {
            state,
            is_ready,
            node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()).unwrap_or_default(),
            is_daemon: pod.owner_references().iter().any(|owner| owner.kind == "DaemonSet"),
            generate_name: pod.metadata.generate_name.clone().unwrap_or_default(),
            created_at: pod.creation_timestamp().map_or(0, |time| time.0.as_second()),
            changed_at,
            evicted_at: if is_evicted { written_at.chain(changed_at).max() } else { None },
        }
    }

    /// Returns true if the pod's node explains why the pod is not ready: the node is gone or down, came back after the
    /// pod stopped being ready, or is excluded from a `DaemonSet`'s health (rule 19).
    fn is_explained_by(&self, node: Option<&Node>) -> bool {
        let conditions = node.and_then(|node| node.status.as_ref()?.conditions.as_ref());
        let ready = conditions.into_iter().flatten().find(|item| item.type_ == "Ready" && item.status == "True");
        let Some(ready) = ready else { return true };
        let ready_since = ready.last_transition_time.as_ref().map(|time| time.0.as_second());
        let is_cordoned = node.and_then(|node| node.spec.as_ref()?.unschedulable).unwrap_or(false);
        (self.is_daemon && is_cordoned) || ready_since.zip(self.changed_at).is_some_and(|(node, pod)| node > pod)
    }
}

fn transition_time(condition: &PodCondition) -> Option<i64> {
    condition.last_transition_time.as_ref().map(|time| time.0.as_second())
}

/// Returns true if a running pod has been ready before: its containers were running while the workload was healthy, or
/// its `Ready` condition changed after they started. For a starting pod, the condition has been false from the outset.
fn was_ready(pod: &Pod, changed_at: Option<i64>, healthy_at: Timestamp) -> bool {
    let containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let started = containers.filter_map(|container| container.state.as_ref()?.running.as_ref()?.started_at.as_ref());
    let started_at = started.map(|time| time.0.as_second()).max();
    started_at.is_some_and(|at| at <= healthy_at.as_second() || changed_at.is_some_and(|changed_at| changed_at > at))
}

/// Classifies the pods of objects that were last seen to become healthy at `healthy_at`.
pub struct PodClassifier<'a> {
    /// Client for the member's API server.
    pub client: &'a Client,
    /// The time at which the member last became healthy at the revision.
    pub healthy_at: Timestamp,
}

impl PodClassifier<'_> {
    /// Returns the state of the pods of an `apps/v1` workload. Pods of other owners that match its selector are ignored.
    pub async fn classify_workload(&self, namespace: &str, name: &str, live: &Workload) -> Option<PodState> {
        self.classify_set(&PodSet::of_workload(namespace, name, live)?).await
    }

    async fn classify_set(&self, set: &PodSet) -> Option<PodState> {
        let namespace = &set.namespace;
        self.classify_pods(namespace, &self.list_pods(namespace, &set.selector, |pod| set.owns(pod)).await?).await
    }

    /// Returns the most severe state of the pods of the objects that are not ready.
    ///
    /// An object whose pods explain nothing, such as an `APIService`, is assumed to depend on the other objects.
    /// `may_read` limits the workloads that an object's status can make the agent read.
    pub async fn classify_objects(
        &self,
        unready: Vec<&LiveObject>,
        may_read: impl Fn(&AssignedWorkload) -> bool,
    ) -> Option<PodState> {
        let mut managed = Vec::new();
        for live in &unready {
            let object = live.value.unpack();
            if object.kind() != "Application" || is_synced_application(&object) {
                managed.extend(managed_workloads(&object));
            }
        }
        managed.retain(may_read);
        managed.truncate(MAX_MANAGED_WORKLOADS);
        let mut worst = None;
        for target in &managed {
            worst = worst.max(self.classify_managed(target).await);
        }
        for live in &unready {
            worst = worst.max(match live.footprint.pod_sets.first() {
                Some(set) if live.has_borrowed_fields => self.classify_set(set).await,
                _ => self.classify_object(&live.value.unpack()).await,
            });
        }
        worst.filter(|state| *state > PodState::Evicted || !unready.iter().any(|live| has_failed(live)))
    }

    async fn classify_managed(&self, target: &AssignedWorkload) -> Option<PodState> {
        let live = workload::read(self.client, target).await.ok()?.filter(|live| !health(live).is_healthy())?;
        self.classify_workload(&target.namespace, &target.name, &live).await
    }

    async fn classify_object(&self, object: &Value) -> Option<PodState> {
        let [namespace, name] = ["/metadata/namespace", "/metadata/name"].map(|path| string_at(object, path));
        if let Some(workload) = Workload::from_json(object) {
            return self.classify_workload(namespace, name, &workload).await;
        }
        let group = string_at(object, "/apiVersion").split_once('/').map_or("", |(group, _)| group);
        // An autoscaler has no metrics for new pods, and gets them only some time after the pods are ready.
        if group == "autoscaling" {
            return Some(PodState::Disrupted);
        }
        if namespace.is_empty() || group == "batch" {
            return None;
        }
        let selector = find_selector(object)?;
        let pods = self.list_pods(namespace, &selector, restarts_always).await?;
        let ready = i64::try_from(pods.iter().filter(|pod| pod.is_ready).count()).ok()?;
        let is_about_pods = POD_COUNTING_GROUPS.contains(&group)
            || is_status_stale(object)
            || ready < integer_at(object, "/spec/replicas", 0)
            || pods.iter().any(|pod| pod.state.is_some());
        if is_about_pods { self.classify_pods(namespace, &pods).await } else { None }
    }

    async fn list_pods(
        &self,
        namespace: &str,
        selector: &str,
        is_relevant: impl Fn(&Pod) -> bool,
    ) -> Option<Vec<PodSummary>> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let summarize = |pod: Pod| is_relevant(&pod).then(|| PodSummary::from_pod(&pod, self.healthy_at));
        list_mapped("list pods", &api, ListParams::default().labels(selector), OnOversized::Fail, summarize).await.ok()
    }

    async fn classify_pods(&self, namespace: &str, pods: &[PodSummary]) -> Option<PodState> {
        let mut suspects: Vec<&PodSummary> = pods.iter().filter(|pod| pod.state > Some(PodState::Evicted)).collect();
        suspects.sort_by_key(|pod| std::cmp::Reverse(pod.state));
        let nodes: Api<Node> = Api::all(self.client.clone());
        let mut read_nodes = BTreeSet::new();
        for pod in suspects {
            if read_nodes.len() < MAX_NODES && read_nodes.insert(&pod.node) {
                let node = call("read a node", nodes.get_opt(&pod.node)).await.ok()?;
                let on_node = pods.iter().filter(|other| other.node == pod.node);
                let worst = on_node.filter(|other| !other.is_explained_by(node.as_ref())).filter_map(|pod| pod.state);
                if let Some(state) = worst.max().filter(|state| *state > PodState::Evicted) {
                    return Some(state);
                }
            }
        }
        Some(if self.has_new_eviction(namespace, pods).await { PodState::Evicted } else { PodState::Disrupted })
    }

    /// Returns true if a kubelet has just evicted a pod whose replacement is not ready yet.
    ///
    /// A `StatefulSet` or `DaemonSet` deletes an evicted pod at once, so only the kubelet's Event remains.
    async fn has_new_eviction(&self, namespace: &str, pods: &[PodSummary]) -> bool {
        let prefixes: BTreeSet<&str> = pods.iter().map(|pod| pod.generate_name.as_str()).collect();
        let time_if_own = |event: Event| {
            let name = event.involved_object.name.as_deref()?;
            prefixes.contains(name.get(..=name.rfind('-')?)?).then_some(event_time(&event)?.as_second())
        };
        let api: Api<Event> = Api::namespaced(self.client.clone(), namespace);
        let parameters = ListParams::default().fields(&format!("type=Warning,reason={EVICTED}"));
        let events = list_mapped("list events", &api, parameters, OnOversized::Skip, time_if_own).await;
        let latest = events.unwrap_or_default().into_iter().chain(pods.iter().filter_map(|pod| pod.evicted_at)).max();
        latest.is_some_and(|at| {
            at + EVICTION_RECENCY_SECONDS > now().0.as_second()
                && !pods.iter().any(|pod| pod.is_ready && pod.created_at >= at)
        })
    }
}

/// Returns true if an object's controller reports a failure. The object's own progress deadline does not count, because
/// that condition can be stale, and the rollout's deadline applies instead.
fn has_failed(live: &LiveObject) -> bool {
    let object = live.value.unpack();
    let timed_out = condition(&object, "Progressing").is_some_and(|item| item.reason == "ProgressDeadlineExceeded");
    // Argo CD reports `Degraded` for a workload's own deadline, and while an autoscaler has no metrics for new pods.
    let is_inconclusive = timed_out || is_synced_application(&object);
    live.is_terminating || (matches!(live.readiness, Readiness::Failed(_)) && !is_inconclusive)
}

fn is_synced_application(object: &Value) -> bool {
    object.kind() == "Application" && string_at(object, "/status/sync/status") == "Synced"
}

#[cfg(test)]
#[path = "disruption_test.rs"]
mod tests;
