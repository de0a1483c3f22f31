//! Workloads on nodes that are down or kept out of use. The status of a `DaemonSet` counts these too, and would never be
//! complete. They are left out, so that its health is that of ready, schedulable nodes (rule 19). Where the pods on them
//! use up what may be unavailable, its controller updates no other node, and the member is held. So it is where another
//! workload waits for the end of a pod that nobody can end. No I/O, but for [`usable`].

use std::collections::{BTreeMap, BTreeSet};

use crds::WorkloadKind;
use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::api::core::v1::{Node, NodeCondition, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::core::Selector;
use kube::{Api, Client, ResourceExt as _};

use super::health::health;
use super::pods;
use super::workload::{FEW_PODS, Strategy, Workload};
use crate::cluster::{Error, call};

/// Nodes asked for in one look. Where more than these lag behind, the member is in no state to be judged leniently.
const MOST_NODES: i32 = FEW_PODS;

/// Nodes that a message names, of those that it counts.
const MOST_NAMED: usize = 3;

/// Conditions of a node that has run out of something.
const PRESSURE: [&str; 3] = ["DiskPressure", "MemoryPressure", "PIDPressure"];

/// The time that a pod may take beyond its grace period.
const END_MILLIS: i64 = 5_000;

/// A pod of a `DaemonSet`, reduced to what matters here.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DaemonPod {
    name: String,
    /// The node that the pod runs on, or is meant for.
    node: String,
    /// The time since which the pod is ready, in milliseconds since the Unix epoch; none while it isn't.
    ready_since: Option<i64>,
    /// True if the pod is being deleted.
    terminating: bool,
    /// Images of all its containers, init containers included.
    images: BTreeMap<String, String>,
    /// The revision of the template that the pod was made from.
    revision: Option<String>,
}

impl DaemonPod {
    /// The view of a pod that the workload of this uid owns.
    fn of(pod: &Pod, owner: &str) -> Option<Self> {
        let spec = pod.spec.as_ref().filter(|_| pods::is_owned(pod, owner))?;
        let since = |time: &k8s_openapi::apimachinery::pkg::apis::meta::v1::Time| time.0.as_millisecond();
        Some(Self {
            name: pod.name_any(),
            node: spec.node_name.clone().or_else(|| meant_for(pod))?,
            // One that doesn't say since when has been so for ever.
            ready_since: pods::ready(pod).map(|one| one.last_transition_time.as_ref().map_or(0, since)),
            terminating: pods::is_terminating(pod),
            images: pods::images(pod),
            revision: pod.labels().get(pods::REVISION).cloned(),
        })
    }

    /// True if the pod is of the present template and has been ready for long enough.
    fn is_done(&self, live: &Workload, now_millis: i64) -> bool {
        self.is_updated(live) && self.is_available(live, now_millis)
    }

    /// True if the pod has been ready for long enough, of whichever template.
    fn is_available(&self, live: &Workload, now_millis: i64) -> bool {
        let ripe = |since: i64| since + i64::from(live.min_ready_seconds) * 1000 <= now_millis;
        !self.terminating && self.ready_since.is_some_and(ripe)
    }

    /// True if the pod is of the present template. Where the revision of that is not known, its images have to tell.
    fn is_updated(&self, live: &Workload) -> bool {
        let runs = |(name, image): (&String, &String)| self.images.get(name) == Some(image);
        let is_latest = live.update_revision.is_none() || live.update_revision == self.revision;
        !self.terminating && is_latest && live.images().iter().all(runs)
    }
}

/// The node that the `DaemonSet`'s controller made a pod for that is not scheduled yet.
fn meant_for(pod: &Pod) -> Option<String> {
    let affinity = pod.spec.as_ref()?.affinity.as_ref()?.node_affinity.as_ref()?;
    let terms = &affinity.required_during_scheduling_ignored_during_execution.as_ref()?.node_selector_terms;
    let fields = terms.iter().flat_map(|term| term.match_fields.iter().flatten());
    fields.into_iter().find(|one| one.key == "metadata.name").and_then(|one| one.values.as_ref()?.first().cloned())
}

/// True if pods are expected to run and to be replaced on a node. One that had run out of something before the workload
/// was changed takes no new pods, whatever is in them.
fn is_usable(node: &Node, changed: Option<Timestamp>) -> bool {
    let cordoned = node.spec.as_ref().and_then(|spec| spec.unschedulable).unwrap_or(false);
    let conditions: Vec<&NodeCondition> =
        node.status.iter().flat_map(|status| status.conditions.iter().flatten()).collect();
    let is = |one: &NodeCondition, kind: &str| one.type_ == kind && one.status == "True";
    let was_full = |one: &&NodeCondition| {
        let since = one.last_transition_time.as_ref().map(|time| time.0);
        PRESSURE.iter().any(|kind| is(one, kind)) && since.zip(changed).is_some_and(|(since, changed)| since < changed)
    };
    !cordoned && conditions.iter().any(|one| is(one, "Ready")) && !conditions.iter().any(was_full)
}

/// Nodes on which the present template isn't up. Where these are many, only those without any pod that is available:
/// old pods that serve are a matter of their owner, or wait for their turn.
fn behind(live: &Workload, pods: &[DaemonPod], now_millis: i64) -> BTreeSet<String> {
    let not = |up: BTreeSet<&str>| -> BTreeSet<String> {
        nodes(pods, |_| true).difference(&up).map(|node| (*node).to_owned()).collect()
    };
    let behind = not(nodes(pods, |pod| pod.is_done(live, now_millis)));
    if are_few(&behind) { behind } else { not(nodes(pods, |pod| pod.is_available(live, now_millis))) }
}

fn are_few(nodes: &BTreeSet<String>) -> bool {
    i32::try_from(nodes.len()).is_ok_and(|count| count <= MOST_NODES)
}

fn nodes(pods: &[DaemonPod], is: impl Fn(&DaemonPod) -> bool) -> BTreeSet<&str> {
    pods.iter().filter(|pod| is(pod)).map(|pod| pod.node.as_str()).collect()
}

/// The workload without the nodes of `unusable`: its numbers are those of the others.
fn without(mut live: Workload, all: &[DaemonPod], unusable: &BTreeSet<String>, now_millis: i64) -> Workload {
    let pods: Vec<DaemonPod> = all.iter().filter(|pod| !unusable.contains(&pod.node)).cloned().collect();
    let count = |is: &dyn Fn(&DaemonPod) -> bool| i32::try_from(nodes(&pods, is).len()).unwrap_or(i32::MAX);
    live.left_out = i32::try_from(unusable.len()).unwrap_or(i32::MAX);
    live.desired = (live.desired - live.left_out).max(0);
    live.total = count(&|_| true);
    live.updated = count(&|pod| pod.is_updated(&live));
    live.ready = count(&|pod| pod.ready_since.is_some());
    live.available = match live.strategy {
        // One that its owner leaves as it is serves all the same.
        Strategy::OnDelete => count(&|pod| pod.is_available(&live, now_millis)),
        Strategy::Rolling | Strategy::Partition(_) => count(&|pod| pod.is_done(&live, now_millis)),
    };
    let all_up = count(&|pod| pod.is_available(&live, now_millis)) == live.desired;
    if all_up && live.updated < live.desired && live.strategy == Strategy::Rolling {
        live.held = held(&live, all, unusable, now_millis);
    }
    live
}

/// Says which nodes use up what may be unavailable, so that the controller updates no other one; none where they don't.
fn held(live: &Workload, pods: &[DaemonPod], unusable: &BTreeSet<String>, now_millis: i64) -> Option<String> {
    let most = live.max_unavailable?;
    let up = nodes(pods, |pod| pod.is_available(live, now_millis));
    let down: Vec<&String> = unusable.iter().filter(|node| !up.contains(node.as_str())).collect();
    if i32::try_from(down.len()).unwrap_or(i32::MAX) < most {
        return None;
    }
    let named = down.iter().take(MOST_NAMED).map(|node| {
        let pod = pods.iter().find(|pod| pod.node == **node).map_or("", |pod| &pod.name);
        format!("node '{node}' (pod '{pod}')")
    });
    let more = down.len().saturating_sub(MOST_NAMED);
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    Some(format!(
        "{}{more} can't be used, which uses up maxUnavailable ({most}), so no other node is updated: bring it back, or delete the \
         node or its pod for good",
        named.collect::<Vec<_>>().join(", ")
    ))
}

/// True if a `DaemonSet` lacks so few pods that unusable nodes may be all that is wrong. In the middle of an update of
/// a large one its thousands of pods are not listed at each change, but only when it goes on no more.
fn is_worth_a_look(live: &Workload, now_millis: i64) -> bool {
    let seen = live.observed_generation >= live.generation;
    let few_down = (1..=MOST_NODES).contains(&(live.desired - live.available));
    let few = match live.strategy {
        Strategy::OnDelete => live.lacks_few() || few_down,
        Strategy::Rolling | Strategy::Partition(_) => live.lacks_few() || (few_down && live.stands_still(now_millis)),
    };
    live.kind == WorkloadKind::DaemonSet && seen && few && !health(live).is_healthy()
}

/// Leaves nodes out that are not ready or not schedulable, where a `DaemonSet` isn't complete with them. Client
/// required.
pub async fn usable(client: &Client, namespace: &str, mut live: Workload, now_millis: i64) -> Result<Workload, Error> {
    if live.kind != WorkloadKind::DaemonSet {
        live.held = lost(client, namespace, &live, now_millis).await;
        return Ok(live);
    }
    if !is_worth_a_look(&live, now_millis) {
        return Ok(live);
    }
    live.update_revision = latest_revision(client, namespace, &live).await?;
    match look(client, namespace, &live, now_millis).await {
        Ok((_, unusable)) if unusable.is_empty() => Ok(live),
        Ok((pods, unusable)) => Ok(without(live, &pods, &unusable, now_millis)),
        Err(error) if error.refusal().is_some() && !error.is_missing() => {
            live.complaint = Some(format!(
                "nodes that are down or unschedulable are counted, as the agent may not list pods in '{namespace}' ({error})"
            ));
            Ok(live)
        }
        Err(error) => Err(error),
    }
}

/// The revision of a `DaemonSet`'s present template, which its status doesn't name; none where the agent may not know.
async fn latest_revision(client: &Client, namespace: &str, live: &Workload) -> Result<Option<String>, Error> {
    let Ok(selector) = Selector::try_from(live.selector.clone()) else { return Ok(None) };
    let api: Api<ControllerRevision> = Api::namespaced(client.clone(), namespace);
    let revisions = match call("list revisions", api.list(&ListParams::default().labels_from(&selector))).await {
        Err(error) if error.is_forbidden() => return Ok(None),
        revisions => revisions?.items,
    };
    let own = revisions.iter().filter(|one| pods::is_owned(*one, &live.uid));
    Ok(own.max_by_key(|one| one.revision).and_then(|latest| latest.labels().get(pods::REVISION).cloned()))
}

/// Says which pod can't end, as its node is lost, while its workload waits for that: a `StatefulSet` has one pod of each
/// name, and a Deployment may want all old ones gone first. None where that is not so, or where something else is wrong.
async fn lost(client: &Client, namespace: &str, live: &Workload, now_millis: i64) -> Option<String> {
    let waits = match live.kind {
        WorkloadKind::Deployment => live.updated == 0 && live.desired > 0 && live.complaint.is_none(),
        _ => true,
    };
    let seen = live.observed_generation >= live.generation;
    if !waits || !seen || !live.stands_still(now_millis) || health(live).is_healthy() {
        return None;
    }
    let view = |pod: &Pod| {
        Some((pod.name_any(), pod.spec.as_ref()?.node_name.clone(), ended_at(pod), pods::ready(pod).is_some()))
    };
    let pods = pods::views(client, namespace, &live.selector, view).await.ok()?;
    if pods.iter().any(|(_, _, ended_at, is_ready)| ended_at.is_none() && !is_ready) {
        return None;
    }
    let nodes: Api<Node> = Api::all(client.clone());
    for (pod, node, ended_at, _) in pods {
        let (Some(node), Some(_)) = (node, ended_at.filter(|at| at + END_MILLIS <= now_millis)) else { continue };
        let found = call("read a node", nodes.get_opt(&node)).await.ok()?;
        if !found.as_ref().is_some_and(|node| is_usable(node, None)) {
            return Some(format!(
                "pod '{pod}' can't end, as its node '{node}' can't be used, and no other pod takes its place until then: bring \
                 the node back, or delete the pod for good: kubectl delete pod -n {namespace} {pod} --force"
            ));
        }
    }
    None
}

/// The time by which a pod that is being deleted should have ended, in milliseconds since the Unix epoch.
fn ended_at(pod: &Pod) -> Option<i64> {
    pod.metadata.deletion_timestamp.as_ref().map(|time| time.0.as_millisecond())
}

/// The pods of a `DaemonSet`, and of the nodes where it isn't up those that can't be used.
async fn look(
    client: &Client,
    namespace: &str,
    live: &Workload,
    now_millis: i64,
) -> Result<(Vec<DaemonPod>, BTreeSet<String>), Error> {
    let pods = pods::views(client, namespace, &live.selector, |pod| DaemonPod::of(pod, &live.uid)).await?;
    let behind = behind(live, &pods, now_millis);
    let mut unusable = BTreeSet::new();
    if are_few(&behind) {
        let api: Api<Node> = Api::all(client.clone());
        for node in behind {
            let found = call("read a node", api.get_opt(&node)).await?;
            if !found.as_ref().is_some_and(|node| is_usable(node, live.written_at())) {
                unusable.insert(node);
            }
        }
    }
    Ok((pods, unusable))
}

#[cfg(test)]
mod tests {
    use super::super::workload::fixtures::{DAEMON_SET, workload};
    use super::*;

    const NOW: i64 = 1_800_000_000_000;

    /// A pod of the present template, ready for a second, unless the image is another.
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

    fn judged(live: Workload, pods: &[DaemonPod], unusable: &[&str]) -> (bool, String) {
        let unusable = unusable.iter().map(|node| (*node).to_owned()).collect();
        let health = health(&without(live, pods, &unusable, NOW));
        (health.is_healthy(), health.message)
    }

    #[test]
    fn semantics_19_a_daemon_set_is_healthy_when_it_is_up_on_all_ready_schedulable_nodes() {
        let live = half_updated();
        let pods = [pod(&live, "n1", true), pod(&live, "n2", false)];
        assert_eq!(behind(&live, &pods, NOW), ["n2".to_owned()].into());
        let (healthy, message) = judged(live.clone(), &pods, &["n2"]);
        assert_eq!(
            (healthy, message.as_str()),
            (true, "1 of 1 pods updated, 1 available; 1 node left out that is not ready or not schedulable")
        );
        assert!(!judged(live, &pods, &[]).0);
    }

    #[test]
    fn semantics_19_a_pod_of_an_older_template_with_the_same_images_is_not_updated() {
        let mut live = half_updated();
        live.update_revision = Some("new".to_owned());
        let of = |revision: &str| DaemonPod { revision: Some(revision.to_owned()), ..pod(&live, "n1", true) };
        assert!(of("new").is_updated(&live) && !of("old").is_updated(&live));
    }

    #[test]
    fn semantics_19_a_node_that_was_full_before_the_change_is_left_out() {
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
        assert!(is_usable(&node("DiskPressure", "2026-12-20T10:30:00Z"), changed), "the change may have filled it");
        assert!(is_usable(&node("Other", "2026-12-20T09:00:00Z"), changed));
    }

    #[test]
    fn semantics_19_a_node_that_is_down_and_uses_up_max_unavailable_holds_the_member() {
        let mut live = workload(DAEMON_SET, &[("updatedNumberScheduled: 2", "updatedNumberScheduled: 0")]);
        live.desired = 3;
        let ending = DaemonPod { ready_since: None, terminating: true, ..pod(&live, "n2", false) };
        let pods = [pod(&live, "n1", false), ending, pod(&live, "n3", false)];
        let judge =
            |live: &Workload, pods: &[DaemonPod]| health(&without(live.clone(), pods, &["n2".to_owned()].into(), NOW));
        let held = judge(&live, &pods);
        assert!(held.awaits_owner && !held.is_healthy());
        let cause = held.cause.unwrap();
        assert!(
            cause.starts_with("node 'n2' (pod 'probe-n2') can't be used, which uses up maxUnavailable (1)"),
            "{cause}"
        );
        assert!(held.message.contains(&cause), "{}", held.message);
        // Another node may still be updated, or what is new doesn't work on one that is fine.
        let mut roomy = live.clone();
        roomy.max_unavailable = Some(2);
        assert!(!judge(&roomy, &pods).awaits_owner);
        let broken = DaemonPod { ready_since: None, ..pod(&live, "n1", true) };
        assert!(!judge(&live, &[broken, pods[1].clone(), pods[2].clone()]).awaits_owner);
        // On the node that can't be used the old pod still serves.
        assert!(!judge(&live, &[pods[0].clone(), pod(&live, "n2", false), pods[2].clone()]).awaits_owner);
    }

    #[test]
    fn semantics_19_without_any_usable_node_no_pods_are_wanted() {
        let live = half_updated();
        let pods = [pod(&live, "n1", false), pod(&live, "n2", false)];
        let (healthy, message) = judged(live, &pods, &["n1", "n2"]);
        assert!(healthy && message.starts_with("no pods are wanted"), "{message}");
    }

    #[test]
    fn semantics_18_with_on_delete_an_old_pod_that_serves_is_no_reason_to_call_it_broken() {
        let live = on_delete("updatedNumberScheduled: 2", "updatedNumberScheduled: 0");
        let down = DaemonPod { ready_since: None, ..pod(&live, "n2", false) };
        let pods = [pod(&live, "n1", false), down];
        let unusable = ["n2".to_owned()].into();
        let health = health(&without(live.clone(), &pods, &unusable, NOW));
        assert!(health.awaits_owner, "{}", health.message);
        // Of many nodes with old pods only those matter on which nothing serves.
        let many: Vec<DaemonPod> = (0..=MOST_NODES).map(|number| pod(&live, &format!("m{number}"), false)).collect();
        let pods = [many.as_slice(), &pods].concat();
        assert_eq!(behind(&live, &pods, NOW), unusable);
        let mut large = live;
        (large.desired, large.available) = (1_000, 999);
        assert!(is_worth_a_look(&large, NOW), "one is down");
        large.available = 1_000;
        assert!(!is_worth_a_look(&large, NOW), "all wait for their owner");
    }

    #[test]
    fn pods_are_listed_only_where_few_are_missing() {
        assert!(is_worth_a_look(&half_updated(), NOW));
        assert!(!is_worth_a_look(&workload(DAEMON_SET, &[]), NOW), "it is complete");
        let mut far = half_updated();
        far.desired = 1_000;
        assert!(!is_worth_a_look(&far, NOW), "it is in the middle of an update");
        let mut unseen = half_updated();
        unseen.observed_generation = 0;
        assert!(!is_worth_a_look(&unseen, NOW), "its numbers are of before");
    }

    #[test]
    fn a_node_with_an_old_pod_that_serves_and_a_new_one_that_does_not_is_behind() {
        let live = half_updated();
        let surge = DaemonPod { ready_since: None, ..pod(&live, "n2", true) };
        let pods = [pod(&live, "n1", true), pod(&live, "n2", false), surge];
        assert_eq!(behind(&live, &pods, NOW), ["n2".to_owned()].into());
        assert!(!judged(live, &pods, &[]).0);
    }

    #[test]
    fn a_pod_counts_when_it_has_been_ready_for_min_ready_seconds() {
        let mut live = half_updated();
        let pods = [pod(&live, "n1", true)];
        live.min_ready_seconds = 2;
        assert_eq!(behind(&live, &pods, NOW), ["n1".to_owned()].into());
        assert!(behind(&live, &pods, NOW + 1_000).is_empty());
    }

    #[test]
    fn a_pod_that_is_not_scheduled_yet_belongs_to_the_node_it_is_meant_for() {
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
        let view = DaemonPod::of(&pod, "w3").unwrap();
        assert_eq!((view.node.as_str(), view.ready_since), ("n7", None));
        assert_eq!(DaemonPod::of(&pod, "w4"), None);
    }

    #[test]
    fn a_node_is_usable_when_it_is_ready_and_not_cordoned() {
        for (spec, ready, usable) in
            [("{}", "True", true), ("{unschedulable: true}", "True", false), ("{}", "Unknown", false)]
        {
            let text = format!("{{spec: {spec}, status: {{conditions: [{{type: Ready, status: '{ready}'}}]}}}}");
            assert_eq!(is_usable(&crds::yaml::from_str(&text).unwrap(), None), usable, "{text}");
        }
    }
}
