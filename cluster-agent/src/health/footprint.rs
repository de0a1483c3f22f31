//! Finds the pods and namespaces that an object deploys, directly or through Argo CD or Flux. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crds::{AssignedWorkload, MeasuredWorkload, WorkloadBaseline, WorkloadKind};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::ResourceExt as _;
use kube::core::Selector;
use serde::Deserialize as _;
use serde_json::Value;

use super::evidence::FailedPod;
use super::gitops::{PendingSync, Visibility, managed_objects, to_workload};
use super::progress::PodCounts;
use super::readiness::{is_status_stale, items_at, string_at};
use super::{has_outdated_pods, health};
use crate::cluster::gitops::is_for_other_cluster;
use crate::cluster::json_object::JsonObject as _;
use crate::cluster::pods;
use crate::cluster::workload::{Strategy, Workload};

/// Maximum number of namespaces in a report, as limited by the CRD schema.
const MAX_NAMESPACES: usize = 64;
/// Maximum number of workloads to read for the Argo CD and Flux objects of one rollout. Each costs a request.
pub const MAX_MANAGED_WORKLOADS: usize = 32;
/// Selects the pods and `ReplicaSet`s of all Argo Rollouts.
pub(crate) const ARGO_ROLLOUT_SELECTOR: &str = "rollouts-pod-template-hash";

/// What some objects deploy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// The pods of the objects themselves.
    pub pod_sets: Vec<PodSet>,
    /// The workloads that Argo CD or Flux deploys to this cluster.
    pub(super) managed: Vec<AssignedWorkload>,
    /// The Argo Rollouts that they deploy to this cluster, each as the Deployment that it stands for.
    pub(super) argo_rollouts: Vec<AssignedWorkload>,
    /// The progress of the workloads that Argo CD deploys to other clusters.
    pub remote_counts: Vec<PodCounts>,
    /// The Argo CD and Flux objects that are not ready.
    pub pending_syncs: Vec<PendingSync>,
    /// A hash of each consumer of a Flux source that is not suspended.
    pub active_consumers: BTreeSet<String>,
    /// The namespaces that Argo CD or Flux deploys to.
    namespaces: BTreeSet<String>,
    /// Whether a pod template has no readiness probe.
    pub lacks_readiness_probe: bool,
    /// Whether an object is not ready, other than because Argo CD, Flux or an operator waits for pods.
    pub has_unready_object: bool,
    /// Whether such an object has no pods.
    pub has_unready_non_workload: bool,
    /// The pod that explains why a Job, a Pod or a custom resource is not ready.
    pub failed_pod: Option<Box<FailedPod>>,
}

/// The pods of one workload.
#[allow(clippy::struct_excessive_bools)] // The flags are independent observations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodSet {
    /// The kind of an `apps/v1` workload.
    pub kind: Option<WorkloadKind>,
    /// The namespace of the workload.
    pub namespace: String,
    pub(super) selector: String,
    /// The name of the workload.
    pub name: String,
    pub(super) uid: String,
    /// The images in the pod template, by container.
    pub images: BTreeMap<String, String>,
    /// The hash of the pod template.
    pub(super) template: String,
    /// The counts in the workload's status, if they are current.
    pub counts: Option<PodCounts>,
    /// True if the workload's controller has not observed its latest spec.
    pub is_status_stale: bool,
    /// True for an `apps/v1` workload whose controller has yet to replace some pods by itself.
    pub is_rolling: bool,
    /// The nodes that the counts leave out, because they are down or cordoned (rule 19).
    pub(super) excluded_nodes: BTreeSet<String>,
    /// How such nodes keep the workload from completing, if nothing else does.
    pub node_fault: Option<String>,
    /// The fault from before the update despite which the workload is healthy.
    pub excused: Option<String>,
    /// True if the workload's status shows a pod that is not ready.
    pub(super) has_unready_pods: bool,
    /// The template hashes of the workload's pod canary.
    pub canary_templates: Vec<String>,
    /// The names of the pods that are left out of every list, because the revision is not to blame for them.
    pub(super) ignored_pods: BTreeSet<String>,
    /// False if Argo CD, Flux or an operator decides whether the workload is healthy.
    pub is_judged_by_agent: bool,
}

impl fmt::Display for PodSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

impl PodSet {
    pub(super) fn of_workload(namespace: &str, name: &str, live: &Workload) -> Option<Self> {
        Some(Self {
            kind: Some(live.kind),
            namespace: namespace.to_owned(),
            selector: Selector::try_from(live.selector.clone()).ok()?.to_string(),
            name: name.to_owned(),
            uid: live.uid.clone(),
            images: live.images(),
            template: live.template_hash.clone(),
            counts: PodCounts::of_workload(live),
            is_status_stale: live.observed_generation < live.generation,
            is_rolling: live.strategy != Strategy::OnDelete && !live.is_paused && has_outdated_pods(live),
            excluded_nodes: live.excluded_nodes.clone(),
            node_fault: describe_node_fault(live),
            excused: live.excused.clone(),
            has_unready_pods: live.ready < live.total,
            canary_templates: live.canary_templates(),
            ignored_pods: live.ignored_pods.clone(),
            is_judged_by_agent: true,
        })
    }

    /// Returns the number of desired pods, if it is known.
    pub fn desired(&self) -> Option<i32> {
        self.counts.as_ref().map(|counts| counts.desired)
    }

    /// Returns the workload's baseline, which is empty if the workload had no pods.
    pub fn find_baseline(&self, baselines: &[WorkloadBaseline]) -> WorkloadBaseline {
        let workload = format!("{self}/{}", self.uid);
        let found = baselines.iter().find(|baseline| baseline.workload == workload).cloned();
        WorkloadBaseline { workload, ..found.unwrap_or_default() }
    }

    /// The agent may not read the Rollout, but the names of its `ReplicaSet`s identify its pods.
    pub fn of_argo_rollout(AssignedWorkload { namespace, name, .. }: &AssignedWorkload) -> Self {
        let selector = ARGO_ROLLOUT_SELECTOR.to_owned();
        Self { namespace: namespace.clone(), selector, name: name.clone(), ..Self::default() }
    }

    fn of_object(object: &Value) -> Option<Self> {
        // A budget or a monitor has a selector, but no replicas. A Job has its own limit on failures.
        let owns_pods =
            ["/spec/template", "/spec/replicas", "/spec/workloadRef"].iter().any(|path| object.pointer(path).is_some());
        if !owns_pods || object.has_kind::<Job>() {
            return None;
        }
        let [namespace, name, uid] =
            ["namespace", "name", "uid"].map(|field| object["metadata"][field].as_str().map(str::to_owned));
        let selector = find_selector(object)?;
        let is_status_stale = is_status_stale(object);
        let counts = if is_status_stale { None } else { PodCounts::of_custom_resource(object) };
        let containers = items_at(object, "/spec/template/spec/containers")
            .chain(items_at(object, "/spec/template/spec/initContainers"));
        let to_entry =
            |container| (string_at(container, "/name").to_owned(), string_at(container, "/image").to_owned());
        Some(Self {
            images: containers.map(to_entry).collect(),
            template: crds::short_sha256(&object["spec"]["template"].to_string()),
            namespace: namespace?,
            selector,
            name: name?,
            uid: uid?,
            counts,
            is_status_stale,
            ..Self::default()
        })
    }

    /// Returns whether the workload owns a pod that matches its selector, directly or through a `ReplicaSet`.
    pub fn owns(&self, pod: &Pod) -> bool {
        if self.ignored_pods.contains(&pod.name_any()) {
            return false;
        }
        let replica_set = pods::template_hash(pod).map(|hash| format!("{}-{hash}", self.name));
        pod.owner_references().iter().any(|owner| owner.uid == self.uid || Some(&owner.name) == replica_set.as_ref())
    }
}

impl Footprint {
    /// Returns the footprint of an `apps/v1` workload.
    pub fn of_workload(namespace: &str, name: &str, live: &Workload) -> Self {
        let pod_sets = PodSet::of_workload(namespace, name, live).into_iter().collect();
        Self { pod_sets, lacks_readiness_probe: !live.has_readiness_probe, ..Self::default() }
    }

    /// Returns the footprint of any live object.
    pub fn of_object(object: &Value) -> Self {
        let pod_set = PodSet::of_object(object);
        let containers = || items_at(object, "/spec/template/spec/containers");
        let has_probe = containers().any(|container| container.get("readinessProbe").is_some());
        let lacks_readiness_probe = pod_set.is_some() && containers().next().is_some() && !has_probe;
        let declared = match object.kind() {
            "Application" => string_at(object, "/spec/destination/namespace"),
            "ApplicationSet" => string_at(object, "/spec/template/spec/destination/namespace"),
            "HelmRelease" if object.pointer("/spec/targetNamespace").is_none() => {
                string_at(object, "/metadata/namespace")
            }
            "HelmRelease" | "Kustomization" => string_at(object, "/spec/targetNamespace"),
            _ => "",
        };
        let namespaces = managed_objects(object).map(|[namespace, ..]| namespace).chain([declared]);
        let mut footprint = Self {
            pod_sets: pod_set.into_iter().collect(),
            namespaces: namespaces.filter(|name| (1..=63).contains(&name.len())).map(str::to_owned).collect(),
            lacks_readiness_probe,
            ..Self::default()
        };
        if is_for_other_cluster(object) {
            footprint
                .remote_counts
                .extend(items_at(object, "/status/resources").filter_map(PodCounts::of_remote_workload));
        } else {
            managed_objects(object).for_each(|managed| footprint.add_managed(managed));
        }
        footprint
    }

    fn add_managed(&mut self, [namespace, name, group, kind]: [&str; 4]) {
        let (list, workload) = match (group, kind) {
            ("argoproj.io", "Rollout") => {
                (&mut self.argo_rollouts, to_workload([namespace, name, "apps", "Deployment"]))
            }
            _ => (&mut self.managed, to_workload([namespace, name, group, kind])),
        };
        list.extend(workload.filter(|workload| list.len() < MAX_MANAGED_WORKLOADS && !list.contains(workload)));
    }

    /// Adds the footprint of another object.
    pub fn add(&mut self, other: &Self) {
        self.pod_sets.extend_from_slice(&other.pod_sets);
        self.managed.extend_from_slice(&other.managed);
        self.managed.truncate(MAX_MANAGED_WORKLOADS);
        self.argo_rollouts.extend_from_slice(&other.argo_rollouts);
        self.argo_rollouts.truncate(MAX_MANAGED_WORKLOADS);
        self.namespaces.extend(other.namespaces.iter().take(MAX_NAMESPACES + 1).cloned());
        self.failed_pod = self.failed_pod.take().or_else(|| other.failed_pod.clone());
        self.lacks_readiness_probe |= other.lacks_readiness_probe;
        self.has_unready_object |= other.has_unready_object;
        self.has_unready_non_workload |= other.has_unready_non_workload;
        self.remote_counts.extend_from_slice(&other.remote_counts);
        self.remote_counts.truncate(MAX_MANAGED_WORKLOADS);
        self.pending_syncs.extend_from_slice(&other.pending_syncs);
        self.active_consumers.extend(other.active_consumers.iter().cloned());
    }

    /// Replaces a workload that Flux deploys with its own footprint, because the agent has judged it.
    pub fn replace_managed(&mut self, object: &crds::ObjectRef, footprint: &Self) {
        self.managed.retain(|workload| workload.object() != *object);
        self.add(footprint);
    }

    /// Adds the workloads that a rollout lists, for Flux objects whose status names none. Other namespaces may belong to
    /// other tenants.
    #[must_use]
    pub fn with_listed<'a>(mut self, listed: impl Iterator<Item = &'a MeasuredWorkload>) -> Self {
        for MeasuredWorkload { kind, namespace, name } in listed {
            let is_judged = self.pod_sets.iter().any(|set| set.namespace == *namespace && set.name == *name);
            if self.namespaces.contains(namespace) && !is_judged {
                self.add_managed([namespace, name, if kind == "Rollout" { "argoproj.io" } else { "apps" }, kind]);
            }
        }
        self
    }

    /// Returns true if the objects have pods, or deploy objects that may have some.
    pub fn has_workloads(&self) -> bool {
        !self.pod_sets.is_empty() || !self.namespaces.is_empty()
    }

    /// Returns true if nothing is updating or unready. Otherwise, health also depends on nodes, Events and the time.
    pub fn is_steady(&self) -> bool {
        let is_changing = |set: &PodSet| {
            set.has_unready_pods || set.is_status_stale || set.is_rolling || !set.excluded_nodes.is_empty()
        };
        !self.has_unready_object && self.pending_syncs.is_empty() && !self.pod_sets.iter().any(is_changing)
    }

    /// Returns true if Argo CD or Flux deploys `apps/v1` workloads to this cluster.
    pub fn has_managed_workloads(&self) -> bool {
        !self.managed.is_empty()
    }

    /// Removes the workloads that an object's status names, but that the agent may not read.
    pub fn retain_readable(&mut self, may_read: impl Fn(&AssignedWorkload) -> bool) {
        self.managed.retain(&may_read);
        self.argo_rollouts.retain(&may_read);
        for sync in &mut self.pending_syncs {
            if !sync.workloads.iter().all(|workload| self.managed.contains(workload)) {
                sync.visibility = Visibility::Nothing;
            }
        }
    }

    /// Returns the namespaces that Argo CD or Flux deploys to, or `*` if there are too many to report.
    pub fn target_namespaces(&self) -> Vec<String> {
        if self.namespaces.len() > MAX_NAMESPACES {
            return vec!["*".to_owned()];
        }
        self.namespaces.iter().cloned().collect()
    }
}

fn describe_node_fault(live: &Workload) -> Option<String> {
    match live.excluded_nodes.first() {
        Some(node) if health(live).is_healthy() => {
            Some(format!("node '{node}' is not ready or unschedulable; repair or delete the node"))
        }
        _ => live.blocked_reason.clone(),
    }
}

/// Returns the label selector of an object's pods, from its spec or from the status that an autoscaler reads.
pub(super) fn find_selector(object: &Value) -> Option<String> {
    let in_spec = pod_selector(object).and_then(|selector| Selector::try_from(selector).ok());
    let in_status = ["/status/selector", "/status/labelSelector"].map(|path| string_at(object, path).to_owned());
    in_spec.map(|selector| selector.to_string()).into_iter().chain(in_status).find(|selector| !selector.is_empty())
}

/// Returns an object's pod selector, if any. A Service's selector has a different form and selects pods that it does
/// not own.
pub fn pod_selector(object: &Value) -> Option<LabelSelector> {
    let selector = LabelSelector::deserialize(object.pointer("/spec/selector")?).ok()?;
    (selector.match_labels.is_some() || selector.match_expressions.is_some()).then_some(selector)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rule_28_listed_workloads_of_a_helm_release_are_followed_in_its_namespace() {
        let release = json!({"kind": "HelmRelease", "metadata": {"namespace": "shop"}});
        let listed = ["shop", "shop", "pay"].map(|namespace| MeasuredWorkload {
            kind: "Deployment".to_owned(),
            namespace: namespace.to_owned(),
            name: "web".to_owned(),
        });
        assert_eq!(Footprint::of_object(&release).with_listed(listed.iter()).managed.len(), 1);
    }

    #[test]
    fn rule_28_pods_of_an_argo_rollout_in_an_inventory_are_followed() {
        let entries = json!([{"id": "shop_web_argoproj.io_Rollout"}]);
        let found = Footprint::of_object(&json!({"status": {"inventory": {"entries": entries}}}));
        let owns = ["web-5f", "web-db-5f"].map(|owner| {
            let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": owner, "uid": "u"});
            let pod = json!({"metadata": {"labels": {"rollouts-pod-template-hash": "5f"}, "ownerReferences": [owner]}});
            PodSet::of_argo_rollout(&found.argo_rollouts[0]).owns(&serde_json::from_value(pod).unwrap())
        });
        assert_eq!(owns, [true, false]);
    }

    #[test]
    fn rule_29_argo_cd_and_flux_objects_name_the_namespaces_that_they_deploy_to() {
        let resources =
            json!({"resources": [{"group": "apps", "kind": "Deployment", "namespace": "cart", "name": "web"}]});
        let inventory =
            json!({"inventory": {"entries": [{"id": "cart_web_apps_Deployment"}, {"id": "_cart__Namespace"}]}});
        for (kind, spec, status, namespaces, workloads) in [
            (
                "Application",
                json!({"destination": {"name": "in-cluster", "namespace": "shop"}}),
                &resources,
                "cart shop",
                1,
            ),
            ("Application", json!({"destination": {"name": "east"}}), &resources, "cart", 0),
            ("Kustomization", json!({}), &inventory, "cart", 1),
            ("HelmRelease", json!({"targetNamespace": "shop"}), &Value::Null, "shop", 0),
            ("HelmRelease", json!({}), &Value::Null, "own", 0),
        ] {
            let found = Footprint::of_object(
                &json!({"kind": kind, "metadata": {"namespace": "own"}, "spec": spec, "status": status}),
            );
            assert_eq!((found.target_namespaces().join(" ").as_str(), found.managed.len()), (namespaces, workloads));
        }
    }
}
