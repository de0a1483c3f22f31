//! Handles workloads on nodes that are down or cordoned.
//!
//! A `DaemonSet`'s status counts such nodes and would never be complete, so they are excluded and its health covers
//! only ready, schedulable nodes (rule 19). If their pods exhaust `maxUnavailable`, the controller updates no other
//! node and the member is on hold. The same applies to any other workload that waits for a pod that cannot terminate.
//!
//! Only [`exclude_unusable`] does I/O.

use std::collections::{BTreeMap, BTreeSet};

use crds::WorkloadKind;
use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::api::core::v1::{Node, NodeCondition, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::core::Selector;
use kube::{Api, Client, ResourceExt as _};
use serde::Serialize;

use super::health;
use crate::cluster::list::{OnOversized, list_mapped};
use crate::cluster::pods;
use crate::cluster::workload::{MAX_MISSING_PODS_FOR_LISTING, Strategy, Workload};
use crate::cluster::{Error, call};

/// Maximum number of nodes to read per reconcile. If more nodes lack an available pod, none is excluded, because the
/// member is too unhealthy.
const MAX_NODES: i32 = MAX_MISSING_PODS_FOR_LISTING;

/// Maximum number of nodes that a message lists by name.
const MAX_LISTED: usize = 3;

/// Node conditions that indicate resource pressure.
const PRESSURE_CONDITIONS: [&str; 3] = ["DiskPressure", "MemoryPressure", "PIDPressure"];

/// Extra time for a pod to terminate after its grace period.
const TERMINATION_SLACK_MILLIS: i64 = 5_000;

/// The relevant fields of a `DaemonSet` pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct DaemonPod {
    name: String,
    /// The node that the pod runs on or was created for.
    node: String,
    /// When the pod became ready, in Unix milliseconds. `None` if it is not ready.
    ready_since: Option<i64>,
    /// True if the pod is being deleted.
    terminating: bool,
    /// Images of all containers, including init containers.
    images: BTreeMap<String, String>,
    /// The pod's template revision.
    revision: Option<String>,
}

impl DaemonPod {
    /// Summarizes a pod if the workload with this UID owns it.
    fn from_pod(pod: &Pod, owner: &str) -> Option<Self> {
        if !pods::is_owned(pod, owner) {
            return None;
        }
        let since = |time: &k8s_openapi::apimachinery::pkg::apis::meta::v1::Time| time.0.as_millisecond();
        Some(Self {
            name: pod.name_any(),
            node: pods::node_name(pod)?,
            // Without a transition time, assume that the pod has always been ready.
            ready_since: pods::ready_condition(pod).map(|item| item.last_transition_time.as_ref().map_or(0, since)),
            terminating: pods::is_terminating(pod),
            images: pods::images(pod),
            revision: pod.labels().get(pods::REVISION_LABEL).cloned(),
        })
    }

    /// Returns true if the pod is updated and available.
    fn is_updated_and_available(&self, live: &Workload, now_millis: i64) -> bool {
        self.is_updated(live) && self.is_available(live, now_millis)
    }

    /// Returns true if the pod has been ready for `minReadySeconds`, regardless of its template.
    fn is_available(&self, live: &Workload, now_millis: i64) -> bool {
        let is_old_enough = |since: i64| since + i64::from(live.min_ready_seconds) * 1000 <= now_millis;
        !self.terminating && self.ready_since.is_some_and(is_old_enough)
    }

    /// Returns true if the pod runs the current template. If the revision is unknown, only the images are compared.
    fn is_updated(&self, live: &Workload) -> bool {
        let runs = |(name, image): (&String, &String)| self.images.get(name) == Some(image);
        let is_latest = live.update_revision.is_none() || live.update_revision == self.revision;
        !self.terminating && is_latest && live.images().iter().all(runs)
    }
}

/// Returns true if pods can run and be replaced on a node. `changed_at` is the time of the workload's last change. A
/// node that was already under resource pressure by then is unusable, because it admits no new pods regardless of their
/// spec.
fn is_usable(node: &Node, changed_at: Option<Timestamp>) -> bool {
    let cordoned = node.spec.as_ref().and_then(|spec| spec.unschedulable).unwrap_or(false);
    let conditions: Vec<&NodeCondition> =
        node.status.iter().flat_map(|status| status.conditions.iter().flatten()).collect();
    let is_true = |item: &NodeCondition, kind: &str| item.type_ == kind && item.status == "True";
    let had_pressure = |item: &&NodeCondition| {
        let since = item.last_transition_time.as_ref().map(|time| time.0);
        PRESSURE_CONDITIONS.iter().any(|kind| is_true(item, kind))
            && since.zip(changed_at).is_some_and(|(since, changed_at)| since < changed_at)
    };
    !cordoned && conditions.iter().any(|item| is_true(item, "Ready")) && !conditions.iter().any(had_pressure)
}

/// Returns the lagging nodes: those without an updated, available pod.
///
/// If there are more than [`MAX_NODES`], returns only those without any available pod. The others are waiting for their
/// turn or for manual deletion.
fn find_lagging_nodes(live: &Workload, pods: &[DaemonPod], now_millis: i64) -> BTreeSet<String> {
    let all_except = |up: BTreeSet<&str>| -> BTreeSet<String> {
        nodes_with_matching_pod(pods, |_| true).difference(&up).map(|node| (*node).to_owned()).collect()
    };
    let lagging_nodes = all_except(nodes_with_matching_pod(pods, |pod| pod.is_updated_and_available(live, now_millis)));
    if is_within_node_limit(&lagging_nodes) {
        lagging_nodes
    } else {
        all_except(nodes_with_matching_pod(pods, |pod| pod.is_available(live, now_millis)))
    }
}

fn is_within_node_limit(nodes: &BTreeSet<String>) -> bool {
    i32::try_from(nodes.len()).is_ok_and(|count| count <= MAX_NODES)
}

fn nodes_with_matching_pod(pods: &[DaemonPod], predicate: impl Fn(&DaemonPod) -> bool) -> BTreeSet<&str> {
    pods.iter().filter(|pod| predicate(pod)).map(|pod| pod.node.as_str()).collect()
}

/// Recomputes the workload's counts without the `unusable` nodes.
fn exclude_nodes(mut live: Workload, all_pods: &[DaemonPod], unusable: &BTreeSet<String>, now_millis: i64) -> Workload {
    let pods: Vec<DaemonPod> = all_pods.iter().filter(|pod| !unusable.contains(&pod.node)).cloned().collect();
    let count = |predicate: &dyn Fn(&DaemonPod) -> bool| {
        i32::try_from(nodes_with_matching_pod(&pods, predicate).len()).unwrap_or(i32::MAX)
    };
    live.excluded_nodes.clone_from(unusable);
    live.desired = (live.desired - i32::try_from(unusable.len()).unwrap_or(i32::MAX)).max(0);
    live.total = count(&|_| true);
    live.updated = count(&|pod| pod.is_updated(&live));
    live.ready = count(&|pod| pod.ready_since.is_some());
    live.available = match live.strategy {
        // An old pod that has not been deleted is still available.
        Strategy::OnDelete => count(&|pod| pod.is_available(&live, now_millis)),
        Strategy::Rolling | Strategy::Partition(_) => count(&|pod| pod.is_updated_and_available(&live, now_millis)),
    };
    let all_up = count(&|pod| pod.is_available(&live, now_millis)) == live.desired;
    if all_up && live.updated < live.desired && live.strategy == Strategy::Rolling {
        live.blocked_reason = blocked_message(&live, all_pods, unusable, now_millis);
    }
    live
}

/// Returns a message if unusable nodes exhaust `maxUnavailable`, which stops the controller from updating other nodes.
fn blocked_message(
    live: &Workload,
    pods: &[DaemonPod],
    unusable: &BTreeSet<String>,
    now_millis: i64,
) -> Option<String> {
    let max_unavailable = live.max_unavailable?;
    let up = nodes_with_matching_pod(pods, |pod| pod.is_available(live, now_millis));
    let down: Vec<&String> = unusable.iter().filter(|node| !up.contains(node.as_str())).collect();
    if i32::try_from(down.len()).unwrap_or(i32::MAX) < max_unavailable {
        return None;
    }
    let named = down.iter().take(MAX_LISTED).map(|node| {
        let pod = pods.iter().find(|pod| pod.node == **node).map_or("", |pod| &pod.name);
        format!("node '{node}' (pod '{pod}')")
    });
    let more = down.len().saturating_sub(MAX_LISTED);
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    Some(format!(
        "update blocked: maxUnavailable ({max_unavailable}) is exhausted by unusable {}{more}; restore the node, or delete the node or force-delete its pod",
        named.collect::<Vec<_>>().join(", ")
    ))
}

/// Returns true if a `DaemonSet` lacks so few pods that unusable nodes could be the only cause.
///
/// A large `DaemonSet` can have thousands of pods, so they are listed only when its update has stalled.
fn should_inspect_nodes(live: &Workload, now_millis: i64) -> bool {
    let is_observed = live.observed_generation >= live.generation;
    let few_down = (1..=MAX_NODES).contains(&(live.desired - live.available));
    let has_few_lagging = match live.strategy {
        Strategy::OnDelete => live.has_few_missing_pods() || few_down,
        Strategy::Rolling | Strategy::Partition(_) => {
            live.has_few_missing_pods() || (few_down && live.is_stalled(now_millis))
        }
    };
    live.kind == WorkloadKind::DaemonSet && is_observed && has_few_lagging && !health(live).is_healthy()
}

/// Excludes unready or unschedulable nodes from an incomplete `DaemonSet`. For other workloads, detects pods that are
/// stuck on a lost node.
pub async fn exclude_unusable(
    client: &Client,
    namespace: &str,
    mut live: Workload,
    now_millis: i64,
) -> Result<Workload, Error> {
    if live.kind != WorkloadKind::DaemonSet {
        live.blocked_reason = find_pod_on_lost_node(client, namespace, &live, now_millis).await;
        return Ok(live);
    }
    if !should_inspect_nodes(&live, now_millis) {
        return Ok(live);
    }
    live.update_revision = latest_revision(client, namespace, &live).await?;
    match find_unusable_nodes(client, namespace, &live, now_millis).await {
        Ok((_, unusable)) if unusable.is_empty() => Ok(live),
        Ok((pods, unusable)) => Ok(exclude_nodes(live, &pods, &unusable, now_millis)),
        Err(error) if error.rejection().is_some() && !error.is_not_found() => {
            live.problem = Some(format!(
                "unready and unschedulable nodes are counted because the agent is not allowed to list pods in '{namespace}' ({error})"
            ));
            Ok(live)
        }
        Err(error) => Err(error),
    }
}

/// Returns the revision of a `DaemonSet`'s current template, which its status omits. Returns `None` if the agent may
/// not list revisions.
async fn latest_revision(client: &Client, namespace: &str, live: &Workload) -> Result<Option<String>, Error> {
    let Ok(selector) = Selector::try_from(live.selector.clone()) else { return Ok(None) };
    let api: Api<ControllerRevision> = Api::namespaced(client.clone(), namespace);
    let summarize = |item: ControllerRevision| {
        pods::is_owned(&item, &live.uid).then(|| (item.revision, item.labels().get(pods::REVISION_LABEL).cloned()))
    };
    let parameters = ListParams::default().labels_from(&selector);
    match list_mapped("list ControllerRevisions", &api, parameters, OnOversized::Fail, summarize).await {
        Err(error) if error.is_forbidden() => Ok(None),
        revisions => Ok(revisions?.into_iter().max().and_then(|(_, label)| label)),
    }
}

/// Returns a message if the workload is blocked by a pod that cannot terminate because its node is lost.
///
/// A `StatefulSet` runs one pod per name, and a Deployment may require all old pods to terminate first. Returns `None`
/// if something else is wrong too.
async fn find_pod_on_lost_node(client: &Client, namespace: &str, live: &Workload, now_millis: i64) -> Option<String> {
    let may_be_blocked = match live.kind {
        WorkloadKind::Deployment => live.updated == 0 && live.desired > 0 && live.problem.is_none(),
        _ => true,
    };
    let is_observed = live.observed_generation >= live.generation;
    if !may_be_blocked || !is_observed || !live.is_stalled(now_millis) || health(live).is_healthy() {
        return None;
    }
    let summarize = |pod: &Pod| {
        Some((
            pod.name_any(),
            pod.spec.as_ref()?.node_name.clone(),
            termination_deadline(pod),
            pods::ready_condition(pod).is_some(),
        ))
    };
    let pods = pods::list_mapped(client, namespace, &live.selector, summarize).await.ok()?;
    if pods.iter().any(|(_, _, termination_deadline, is_ready)| termination_deadline.is_none() && !is_ready) {
        return None;
    }
    let nodes: Api<Node> = Api::all(client.clone());
    for (pod, node, termination_deadline, _) in pods {
        let (Some(node), Some(_)) =
            (node, termination_deadline.filter(|at| at + TERMINATION_SLACK_MILLIS <= now_millis))
        else {
            continue;
        };
        let found = call("read a node", nodes.get_opt(&node)).await.ok()?;
        if !found.as_ref().is_some_and(|node| is_usable(node, None)) {
            return Some(format!(
                "pod '{pod}' is stuck terminating on unusable node '{node}' and cannot be replaced; restore the node, or force-delete the pod: {}",
                crds::command!("kubectl delete pod -n {namespace} {pod} --force", namespace, pod)
            ));
        }
    }
    None
}

/// Returns the time by which a terminating pod should be gone, in Unix milliseconds.
fn termination_deadline(pod: &Pod) -> Option<i64> {
    pod.metadata.deletion_timestamp.as_ref().map(|time| time.0.as_millisecond())
}

/// Returns a `DaemonSet`'s pods, and the names of the lagging nodes that are unusable.
async fn find_unusable_nodes(
    client: &Client,
    namespace: &str,
    live: &Workload,
    now_millis: i64,
) -> Result<(Vec<DaemonPod>, BTreeSet<String>), Error> {
    let pods = pods::list_mapped(client, namespace, &live.selector, |pod| DaemonPod::from_pod(pod, &live.uid)).await?;
    let lagging_nodes = find_lagging_nodes(live, &pods, now_millis);
    let mut unusable = BTreeSet::new();
    if is_within_node_limit(&lagging_nodes) {
        let api: Api<Node> = Api::all(client.clone());
        for node in lagging_nodes {
            let found = call("read a node", api.get_opt(&node)).await?;
            if !found.as_ref().is_some_and(|node| is_usable(node, live.last_write_time())) {
                unusable.insert(node);
            }
        }
    }
    Ok((pods, unusable))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::workload::fixtures::{DAEMON_SET, workload};

    const NOW: i64 = 1_800_000_000_000;

    /// Returns a pod that has been ready for one second, with the current images if `needs_new_run` is set.
    fn pod(live: &Workload, node: &str, is_new: bool) -> DaemonPod {
        let mut images = live.images();
        if !is_new {
            for image in images.values_mut() {
                "old".clone_into(image);
            }
        }
        DaemonPod {
            name: format!("probe-{node}"),
            node: node.to_owned(),
            ready_since: Some(NOW - 1_000),
            terminating: false,
            images,
            revision: None,
        }
    }

    fn half_updated() -> Workload {
        workload(DAEMON_SET, &[("updatedNumberScheduled: 2", "updatedNumberScheduled: 1")])
    }

    fn on_delete(from: &str, to: &str) -> Workload {
        workload(DAEMON_SET, &[("type: RollingUpdate", "type: OnDelete"), (from, to)])
    }

    fn assess(live: Workload, pods: &[DaemonPod], unusable: &[&str]) -> (bool, String) {
        let unusable = unusable.iter().map(|node| (*node).to_owned()).collect();
        let health = health(&exclude_nodes(live, pods, &unusable, NOW));
        (health.is_healthy(), health.message)
    }

    #[test]
    fn rule_19_daemon_set_is_healthy_on_all_usable_nodes() {
        let live = half_updated();
        let pods = [pod(&live, "n1", true), pod(&live, "n2", false)];
        assert_eq!(find_lagging_nodes(&live, &pods, NOW), ["n2".to_owned()].into());
        let (healthy, message) = assess(live.clone(), &pods, &["n2"]);
        assert_eq!(
            (healthy, message.as_str()),
            (true, "1 of 1 pods updated, 1 available; 1 node excluded (not ready or unschedulable)")
        );
        assert!(!assess(live, &pods, &[]).0);
    }

    #[test]
    fn rule_19_old_revision_with_same_images_is_not_updated() {
        let mut live = half_updated();
        live.update_revision = Some("new".to_owned());
        let of = |revision: &str| DaemonPod { revision: Some(revision.to_owned()), ..pod(&live, "n1", true) };
        assert!(of("new").is_updated(&live) && !of("old").is_updated(&live));
    }

    #[test]
    fn rule_19_node_under_pressure_before_change_is_excluded() {
        let node = |kind: &str, since: &str| -> Node {
            let conditions = serde_json::json!([{"type": "Ready", "status": "True"},
                {"type": kind, "status": "True", "lastTransitionTime": since}]);
            serde_json::from_value(
                serde_json::json!({"metadata": {"name": "n1"}, "status": {"conditions": conditions}}),
            )
            .unwrap()
        };
        let changed = "2026-12-20T10:00:00Z".parse().ok();
        assert!(!is_usable(&node("DiskPressure", "2026-12-20T09:00:00Z"), changed));
        assert!(
            is_usable(&node("DiskPressure", "2026-12-20T10:30:00Z"), changed),
            "the change may have caused the pressure"
        );
        assert!(is_usable(&node("Other", "2026-12-20T09:00:00Z"), changed));
    }

    #[test]
    fn rule_19_down_node_exhausting_max_unavailable_holds_member() {
        let mut live = workload(DAEMON_SET, &[("updatedNumberScheduled: 2", "updatedNumberScheduled: 0")]);
        live.desired = 3;
        let terminating_pod = DaemonPod { ready_since: None, terminating: true, ..pod(&live, "n2", false) };
        let pods = [pod(&live, "n1", false), terminating_pod, pod(&live, "n3", false)];
        let health_of = |live: &Workload, pods: &[DaemonPod]| {
            health(&exclude_nodes(live.clone(), pods, &["n2".to_owned()].into(), NOW))
        };
        let blocked = health_of(&live, &pods);
        assert!(blocked.awaits_pod_deletion && !blocked.is_healthy());
        let cause = blocked.cause.unwrap();
        assert!(
            cause.starts_with("update blocked: maxUnavailable (1) is exhausted by unusable node 'n2' (pod 'probe-n2')"),
            "{cause}"
        );
        assert!(blocked.message.contains(&cause), "{}", blocked.message);
        // Not blocked if another node can still be updated, or if the new pod fails on a usable node.
        let mut tolerant = live.clone();
        tolerant.max_unavailable = Some(2);
        assert!(!health_of(&tolerant, &pods).awaits_pod_deletion);
        let broken = DaemonPod { ready_since: None, ..pod(&live, "n1", true) };
        assert!(!health_of(&live, &[broken, pods[1].clone(), pods[2].clone()]).awaits_pod_deletion);
        // The old pod on the unusable node is still available.
        assert!(!health_of(&live, &[pods[0].clone(), pod(&live, "n2", false), pods[2].clone()]).awaits_pod_deletion);
    }

    #[test]
    fn rule_19_no_usable_nodes_means_zero_desired() {
        let live = half_updated();
        let pods = [pod(&live, "n1", false), pod(&live, "n2", false)];
        let (healthy, message) = assess(live, &pods, &["n1", "n2"]);
        assert!(healthy && message.starts_with("0 pods desired"), "{message}");
    }

    #[test]
    fn rule_18_available_old_pod_with_on_delete_is_not_broken() {
        let live = on_delete("updatedNumberScheduled: 2", "updatedNumberScheduled: 0");
        let down = DaemonPod { ready_since: None, ..pod(&live, "n2", false) };
        let pods = [pod(&live, "n1", false), down];
        let unusable = ["n2".to_owned()].into();
        let health = health(&exclude_nodes(live.clone(), &pods, &unusable, NOW));
        assert!(health.awaits_pod_deletion, "{}", health.message);
        // When many nodes have old pods, only those without an available pod count.
        let many: Vec<DaemonPod> = (0..=MAX_NODES).map(|number| pod(&live, &format!("m{number}"), false)).collect();
        let pods = [many.as_slice(), &pods].concat();
        assert_eq!(find_lagging_nodes(&live, &pods, NOW), unusable);
        let mut large = live;
        large.desired = 1_000;
        large.available = 999;
        assert!(should_inspect_nodes(&large, NOW), "one pod is down");
        large.available = 1_000;
        assert!(!should_inspect_nodes(&large, NOW), "all pods await manual deletion");
    }

    #[test]
    fn pods_are_listed_only_when_few_are_missing() {
        assert!(should_inspect_nodes(&half_updated(), NOW));
        assert!(!should_inspect_nodes(&workload(DAEMON_SET, &[]), NOW), "the update is complete");
        let mut far = half_updated();
        far.desired = 1_000;
        assert!(!should_inspect_nodes(&far, NOW), "the update is in progress");
        let mut unobserved = half_updated();
        unobserved.observed_generation = 0;
        assert!(!should_inspect_nodes(&unobserved, NOW), "the status is stale");
    }

    #[test]
    fn node_with_unready_surge_pod_is_lagging() {
        let live = half_updated();
        let surge = DaemonPod { ready_since: None, ..pod(&live, "n2", true) };
        let pods = [pod(&live, "n1", true), pod(&live, "n2", false), surge];
        assert_eq!(find_lagging_nodes(&live, &pods, NOW), ["n2".to_owned()].into());
        assert!(!assess(live, &pods, &[]).0);
    }

    #[test]
    fn pod_is_available_after_min_ready_seconds() {
        let mut live = half_updated();
        let pods = [pod(&live, "n1", true)];
        live.min_ready_seconds = 2;
        assert_eq!(find_lagging_nodes(&live, &pods, NOW), ["n1".to_owned()].into());
        assert!(find_lagging_nodes(&live, &pods, NOW + 1_000).is_empty());
    }

    #[test]
    fn unscheduled_pod_belongs_to_its_target_node() {
        let text = "
metadata:
  name: agent-x
  ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: agent, uid: w3, controller: true}]
spec:
  containers: [{name: app, image: 'agent:v2'}]
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [n7]}]}]
";
        let pod: Pod = crds::yaml::from_str(text).unwrap();
        let view = DaemonPod::from_pod(&pod, "w3").unwrap();
        assert_eq!((view.node.as_str(), view.ready_since), ("n7", None));
        assert_eq!(DaemonPod::from_pod(&pod, "w4"), None);
    }

    #[test]
    fn node_is_usable_when_ready_and_not_cordoned() {
        for (spec, ready, expected) in
            [("{}", "True", true), ("{unschedulable: true}", "True", false), ("{}", "Unknown", false)]
        {
            let text = format!("{{spec: {spec}, status: {{conditions: [{{type: Ready, status: '{ready}'}}]}}}}");
            assert_eq!(is_usable(&crds::yaml::from_str(&text).unwrap(), None), expected, "{text}");
        }
    }
}
