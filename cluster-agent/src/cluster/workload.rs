//! A common view of live Deployments, `StatefulSet`s and `DaemonSet`s. Only [`read`] does I/O.

use std::collections::{BTreeMap, BTreeSet};

use crds::{AssignedWorkload, CanaryPods, IntOrPercent, WorkloadKind, WorkloadObservation};
use field_ownership::pod_canary::{ANNOTATION, BorrowedFields, HELD_MIN_READY_SECONDS};
use k8s_openapi::api::apps::v1::{DaemonSet, DaemonSetUpdateStrategy, Deployment, DeploymentCondition, StatefulSet};
use k8s_openapi::api::core::v1::{Container, PodSpec, PodTemplateSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ManagedFieldsEntry, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client};
use serde::Deserialize as _;
use serde_json::Value;

use crate::cluster::gitops::GitOpsOwner;
use crate::cluster::limits::parse_embedded;
use crate::cluster::pods::format_create_failure;
use crate::cluster::{Error, call, resource, watch_scopes};

/// Maximum number of missing pods for which the pods are listed on every change.
pub const MAX_MISSING_PODS_FOR_LISTING: i32 = 32;
/// An update counts as stalled after this long without a status change. In a progressing update, pods start more often
/// than that.
const STALL_MILLIS: i64 = 8_000;

/// The pod update strategy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    /// The controller replaces all pods.
    Rolling,
    /// The controller replaces pods with this ordinal and above. `StatefulSet` only.
    Partition(i32),
    /// A pod is replaced only when a user deletes it.
    OnDelete,
}

/// How far the replacement of a pod canary that has outgrown its limit has come. Among several workloads, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Recreation {
    /// The workload still has the canary's template.
    Needed,
    /// The excess pods are gone, and the canary's template can return.
    Due,
    /// The workload has the old template, and its controller is removing canary pods.
    Removing,
}

/// A live workload.
#[allow(clippy::struct_excessive_bools)] // The flags are independent observations.
#[derive(Clone, Debug, PartialEq)]
pub struct Workload {
    /// The workload's kind.
    pub kind: WorkloadKind,
    /// The workload's `metadata.uid`.
    pub uid: String,
    /// The workload's `metadata.resourceVersion`.
    pub resource_version: String,
    /// The workload's `metadata.generation`.
    pub generation: i64,
    /// The workload's `status.observedGeneration`.
    pub observed_generation: i64,
    /// Images by container name.
    pub containers: BTreeMap<String, String>,
    /// Images by init container name.
    pub init_containers: BTreeMap<String, String>,
    /// The requested image by container name, for containers whose image an admission policy rewrote.
    pub rewritten: BTreeMap<String, String>,
    /// The JSON pointer to each image, by container name.
    pub image_paths: BTreeMap<String, String>,
    /// The pod update strategy.
    pub strategy: Strategy,
    /// Number of desired pods.
    pub desired: i32,
    /// Number of existing pods, including old ones.
    pub total: i32,
    /// Number of pods that run the current template.
    pub updated: i32,
    /// Number of ready pods.
    pub ready: i32,
    /// Number of pods that have been ready for `minReadySeconds`.
    pub available: i32,
    /// The reason the pods are not ready or the controller is idle, if known.
    pub problem: Option<String>,
    /// The controller's message once its progress deadline is exceeded. `Deployment` only.
    pub deadline_message: Option<String>,
    /// Whether any container has a readiness probe.
    pub has_readiness_probe: bool,
    /// Whether the pod template says that containers exit with code 0 by design.
    pub allows_clean_exits: bool,
    /// Whether the workload is a paused Deployment.
    pub is_paused: bool,
    /// The pod selector.
    pub selector: LabelSelector,
    /// Seconds that a pod must be ready before it is available. `DaemonSet` only.
    pub min_ready_seconds: i32,
    /// The unready or unschedulable nodes that are excluded from all counts. `DaemonSet` only.
    pub excluded_nodes: BTreeSet<String>,
    /// The fault from before the update that is the only reason why the workload is incomplete (rule 86).
    pub excused: Option<String>,
    /// The hash of the pod template.
    pub template_hash: String,
    /// Number of nodes with unavailable pods at which the update stops. `DaemonSet` only; `None` if it uses `maxSurge`.
    pub max_unavailable: Option<i32>,
    /// The reason the update is blocked until a user intervenes, while all pods that can run are available.
    pub blocked_reason: Option<String>,
    /// The desired pod revision, if known.
    pub update_revision: Option<String>,
    /// The last template revision that all pods of a `StatefulSet` had.
    pub current_revision: Option<String>,
    /// The Argo CD or Flux object that syncs the workload from Git, if any.
    pub gitops_owner: Option<GitOpsOwner>,
    /// Whether a pod canary has fields of the workload to give back.
    pub has_borrowed_fields: bool,
    /// The reason why the annotation of that canary cannot be read.
    pub unreadable_canary: Option<crds::UnreadableRecord>,
    /// The limit at which those fields hold the update.
    pub pod_limit: Option<IntOrPercent>,
    /// The pods on both sides of the limit. If both are set, the counts of a Deployment cover only the new ones.
    pub canary: Option<CanaryPods>,
    /// The state of a canary that has outgrown its limit.
    pub recreation: Option<Recreation>,
    /// What is wrong with the canary's size or with the old pods beside it.
    pub canary_fault: Option<String>,
    /// The names of the old pods whose faults the workload had before the canary.
    pub ignored_pods: BTreeSet<String>,
    managed_fields: Vec<ManagedFieldsEntry>,
}

impl Workload {
    /// Parses an `apps/v1` workload. Returns `None` for any other object.
    pub fn from_json(object: &Value) -> Option<Self> {
        match (object["apiVersion"].as_str()?, object["kind"].as_str()?) {
            ("apps/v1", "Deployment") => Deployment::deserialize(object).ok().map(|object| Self::from(&object)),
            ("apps/v1", "StatefulSet") => StatefulSet::deserialize(object).ok().map(|object| Self::from(&object)),
            ("apps/v1", "DaemonSet") => DaemonSet::deserialize(object).ok().map(|object| Self::from(&object)),
            _ => None,
        }
    }

    /// Returns the images of all containers and init containers, whose names are unique across both.
    pub fn images(&self) -> BTreeMap<String, String> {
        self.containers.iter().chain(&self.init_containers).map(|(name, image)| (name.clone(), image.clone())).collect()
    }

    /// Returns true if the containers run these images, or the images that an admission policy rewrote them to.
    pub fn runs_images(&self, images: &BTreeMap<String, String>) -> bool {
        let live = self.images();
        images
            .iter()
            .all(|(name, image)| [&live, &self.rewritten].iter().any(|observed| observed.get(name) == Some(image)))
    }

    /// Returns the JSON pointers to the images of the containers in `images`.
    pub fn paths_of(&self, images: &BTreeMap<String, String>) -> Vec<String> {
        images.keys().filter_map(|name| self.image_paths.get(name).cloned()).collect()
    }

    /// Records a requested image as rewritten if the live image equals the one in `admitted`, the API server's response
    /// to the request.
    pub fn record_rewritten(&mut self, requested: &BTreeMap<String, String>, admitted: &Self) {
        let live = self.images();
        let admitted = admitted.images();
        let is_rewritten = |(name, image): &(&String, &String)| {
            live.get(*name) != Some(*image) && live.get(*name) == admitted.get(*name)
        };
        self.rewritten =
            requested.iter().filter(is_rewritten).map(|(name, image)| (name.clone(), image.clone())).collect();
    }

    /// Restores rewritten images from an earlier observation. An admission policy that has changed since affects only
    /// the next change.
    pub fn restore_rewritten(&mut self, observed: &WorkloadObservation) {
        let live = self.images();
        let is_same = |(name, _): &(&String, &String)| live.get(*name) == observed.images.get(*name);
        let same = observed.rewritten.iter().filter(is_same);
        self.rewritten.extend(same.map(|(name, requested)| (name.clone(), requested.clone())));
    }

    /// Returns the containers whose image this field manager applied and still owns.
    pub fn containers_owned_by(&self, manager: &str) -> BTreeSet<String> {
        let applied = |entry: &&ManagedFieldsEntry| {
            entry.manager.as_deref() == Some(manager) && entry.operation.as_deref() == Some("Apply")
        };
        self.managed_fields.iter().filter(applied).flat_map(containers_with_owned_image).collect()
    }

    /// Returns true if a rollout set the container's image and no one has changed it since. An image that was handed over
    /// has no owner until it changes.
    pub fn is_image_set_by_rollout(&self, container: &str) -> bool {
        let entries = self.managed_fields.iter();
        let owners = entries.filter(|entry| containers_with_owned_image(entry).iter().any(|name| name == container));
        let managers: Vec<&str> = owners.filter_map(|entry| entry.manager.as_deref()).collect();
        let is_handed_over = managers.is_empty() && !self.managed_fields.is_empty();
        is_handed_over || managers.iter().any(|manager| manager.starts_with(crds::WORKLOAD_MANAGER_PREFIX))
    }

    /// Returns true if `kubectl rollout undo` has set a container's image.
    pub fn is_image_set_by_undo(&self, container: &str) -> bool {
        let mut entries = self.managed_fields.iter().filter(|entry| {
            is_rollout_undo(
                entry.manager.as_deref().unwrap_or_default(),
                entry.operation.as_deref().unwrap_or_default(),
            )
        });
        entries.any(|entry| containers_with_owned_image(entry).iter().any(|name| name == container))
    }

    /// Returns the field manager other than `own_manager` that last set a container's image, if any.
    pub fn last_image_manager(&self, container: &str, own_manager: &str) -> Option<&str> {
        let others = self.managed_fields.iter().filter(|entry| entry.manager.as_deref() != Some(own_manager));
        let owners = others.filter(|entry| containers_with_owned_image(entry).iter().any(|name| name == container));
        owners.max_by_key(|entry| entry.time.clone()).and_then(|entry| entry.manager.as_deref())
    }

    /// Returns the template hashes of the canary pods.
    pub fn canary_templates(&self) -> Vec<String> {
        match &self.canary {
            Some(canary) if self.kind == WorkloadKind::Deployment => canary.new.ids.clone(),
            Some(_) if self.pod_limit.is_some() => self.update_revision.iter().cloned().collect(),
            _ => Vec::new(),
        }
    }

    /// Returns true for a Deployment whose counts cover its canary pods alone.
    pub fn is_narrowed(&self) -> bool {
        self.kind == WorkloadKind::Deployment && self.canary.is_some() && self.pod_limit.is_some()
    }

    /// Returns true if so few pods are missing that the pods can be listed on every change.
    pub fn has_few_missing_pods(&self) -> bool {
        (self.desired - self.available).max(self.desired - self.updated) <= MAX_MISSING_PODS_FOR_LISTING
    }

    /// Returns true if the status has not changed for a while, so that the pods may be listed regardless of their
    /// number.
    pub fn is_stalled(&self, now_millis: i64) -> bool {
        let is_status_entry = |entry: &&ManagedFieldsEntry| entry.subresource.as_deref() == Some("status");
        let last_update =
            self.managed_fields.iter().filter(is_status_entry).filter_map(|entry| entry.time.as_ref()).max();
        last_update.is_some_and(|time| time.0.as_millisecond() + STALL_MILLIS <= now_millis)
    }

    /// Returns the time of the last write to the spec or metadata.
    pub fn last_write_time(&self) -> Option<Timestamp> {
        let spec_entries = self.managed_fields.iter().filter(|entry| entry.subresource.is_none());
        spec_entries.filter_map(|entry| entry.time.as_ref().map(|time| time.0)).max()
    }

    fn from_template(kind: WorkloadKind, metadata: &ObjectMeta, template: &PodTemplateSpec) -> Self {
        let pods = template.spec.as_ref();
        let empty = Vec::new();
        let borrowed = metadata.annotations.as_ref().and_then(|annotations| annotations.get(ANNOTATION));
        let (fields, unreadable_canary) = match borrowed.map(|text| BorrowedFields::parse(text)).transpose() {
            Ok(fields) => (fields.unwrap_or_default(), None),
            Err(reason) => (BorrowedFields::default(), Some(reason)),
        };
        Self {
            kind,
            uid: metadata.uid.clone().unwrap_or_default(),
            resource_version: metadata.resource_version.clone().unwrap_or_default(),
            generation: metadata.generation.unwrap_or(0),
            observed_generation: 0,
            containers: images(pods.map_or(&empty, |pods| &pods.containers)),
            init_containers: images(pods.and_then(|pods| pods.init_containers.as_ref()).unwrap_or(&empty)),
            rewritten: BTreeMap::new(),
            image_paths: image_paths(pods),
            strategy: Strategy::Rolling,
            desired: 0,
            total: 0,
            updated: 0,
            ready: 0,
            available: 0,
            problem: None,
            deadline_message: None,
            has_readiness_probe: pods
                .is_some_and(|pods| pods.containers.iter().any(|one| one.readiness_probe.is_some())),
            is_paused: false,
            allows_clean_exits: template.metadata.as_ref().is_some_and(super::pods::allows_clean_exits),
            selector: LabelSelector::default(),
            min_ready_seconds: 0,
            excluded_nodes: BTreeSet::new(),
            excused: None,
            template_hash: crds::short_sha256(&serde_json::to_string(template).unwrap_or_default()),
            max_unavailable: None,
            blocked_reason: None,
            update_revision: None,
            current_revision: None,
            gitops_owner: GitOpsOwner::from_metadata(metadata),
            has_borrowed_fields: borrowed.is_some(),
            unreadable_canary,
            pod_limit: fields.pods,
            canary: None,
            recreation: fields.is_recreating.then_some(Recreation::Removing),
            canary_fault: None,
            ignored_pods: BTreeSet::new(),
            managed_fields: metadata.managed_fields.clone().unwrap_or_default(),
        }
    }
}

/// Returns true if a managed fields entry for a pod template is that of `kubectl rollout undo`. Every other command that
/// updates a template names its own field manager, such as `kubectl-set`, and a server-side apply has another operation.
pub fn is_rollout_undo(manager: &str, operation: &str) -> bool {
    matches!(manager, "kubectl" | "kubectl.exe") && operation == "Update"
}

/// Returns the containers whose image a managed fields entry owns.
fn containers_with_owned_image(entry: &ManagedFieldsEntry) -> Vec<String> {
    let Some(fields) = &entry.fields_v1 else { return Vec::new() };
    let lists = ["f:containers", "f:initContainers"]
        .map(|list| fields.0.pointer(&format!("/f:spec/f:template/f:spec/{list}")).and_then(|list| list.as_object()));
    lists
        .into_iter()
        .flatten()
        .flatten()
        .filter(|(_, fields)| fields.get("f:image").is_some())
        // The key of a list item: `k:{"name":"app"}`.
        .filter_map(|(key, _)| parse_embedded::<Value>(key.strip_prefix("k:")?).ok())
        .filter_map(|key| key.get("name")?.as_str().map(ToOwned::to_owned))
        .collect()
}

fn image_paths(pods: Option<&PodSpec>) -> BTreeMap<String, String> {
    let lists =
        pods.map(|pods| [("containers", Some(&pods.containers)), ("initContainers", pods.init_containers.as_ref())]);
    let image_paths = lists.into_iter().flatten().flat_map(|(list, containers)| {
        let to_path = move |(index, item): (usize, &Container)| {
            (item.name.clone(), format!("/spec/template/spec/{list}/{index}/image"))
        };
        containers.into_iter().flatten().enumerate().map(to_path)
    });
    image_paths.collect()
}

fn images(containers: &[Container]) -> BTreeMap<String, String> {
    let image = |container: &Container| (container.name.clone(), container.image.clone().unwrap_or_default());
    containers.iter().map(image).collect()
}

impl From<&Deployment> for Workload {
    fn from(object: &Deployment) -> Self {
        let spec = &object.spec;
        let status = object.status.clone().unwrap_or_default();
        let conditions = || status.conditions.iter().flatten();
        let paused = spec.paused.unwrap_or(false).then(|| "the Deployment is paused".to_owned());
        let create_failure = conditions().find(|item| condition_is(item, "ReplicaFailure", "True"));
        let create_failure =
            create_failure.map(|item| format_create_failure(item.message.as_deref().unwrap_or_default()));
        let stuck = conditions().find(|item| condition_is(item, "Progressing", "False"));
        let stuck = stuck.map(|item| item.message.clone().unwrap_or_else(|| "ProgressDeadlineExceeded".to_owned()));
        let common = Self::from_template(WorkloadKind::Deployment, &object.metadata, &spec.template);
        let is_held = spec.min_ready_seconds == Some(HELD_MIN_READY_SECONDS);
        Self {
            has_borrowed_fields: common.has_borrowed_fields || is_held,
            // `kubectl rollout undo` can copy the annotation of an earlier recreation back.
            recreation: if is_held { None } else { common.recreation },
            observed_generation: status.observed_generation.unwrap_or(0),
            desired: spec.replicas.unwrap_or(1),
            total: status.replicas.unwrap_or(0),
            updated: status.updated_replicas.unwrap_or(0),
            ready: status.ready_replicas.unwrap_or(0),
            available: status.available_replicas.unwrap_or(0),
            is_paused: paused.is_some(),
            problem: paused.or(create_failure),
            deadline_message: stuck,
            selector: spec.selector.clone(),
            ..common
        }
    }
}

fn condition_is(condition: &DeploymentCondition, kind: &str, status: &str) -> bool {
    condition.type_.as_deref() == Some(kind) && condition.status.as_deref() == Some(status)
}

/// Resolves `maxUnavailable` to a node count as the `DaemonSet` controller does, rounding percentages up.
fn max_unavailable(update: Option<&DaemonSetUpdateStrategy>, desired: i32) -> Option<i32> {
    let rolling = update.and_then(|update| update.rolling_update.as_ref());
    let number = |value: &IntOrString| match value {
        IntOrString::Int(number) => *number,
        IntOrString::String(text) => {
            let percent: i32 = text.trim_end_matches('%').parse().unwrap_or(0);
            desired.saturating_mul(percent).saturating_add(99) / 100
        }
    };
    let surge = rolling.and_then(|rolling| rolling.max_surge.as_ref()).map_or(0, number);
    (surge == 0).then(|| rolling.and_then(|rolling| rolling.max_unavailable.as_ref()).map_or(1, number).max(1))
}

impl From<&StatefulSet> for Workload {
    fn from(object: &StatefulSet) -> Self {
        let spec = &object.spec;
        let status = object.status.clone().unwrap_or_default();
        let update = spec.update_strategy.as_ref();
        let partition = update.and_then(|update| update.rolling_update.as_ref()?.partition).unwrap_or(0);
        let strategy = match update.and_then(|update| update.type_.as_deref()) {
            Some("OnDelete") => Strategy::OnDelete,
            _ if partition > 0 => Strategy::Partition(partition),
            _ => Strategy::Rolling,
        };
        Self {
            observed_generation: status.observed_generation.unwrap_or(0),
            strategy,
            desired: spec.replicas.unwrap_or(1),
            total: status.replicas,
            updated: status.updated_replicas.unwrap_or(0),
            ready: status.ready_replicas.unwrap_or(0),
            selector: spec.selector.clone(),
            update_revision: status.update_revision.clone(),
            current_revision: status.current_revision.clone(),
            available: status.available_replicas.unwrap_or(0),
            ..Self::from_template(WorkloadKind::StatefulSet, &object.metadata, &spec.template)
        }
    }
}

impl From<&DaemonSet> for Workload {
    fn from(object: &DaemonSet) -> Self {
        let spec = &object.spec;
        let status = object.status.clone().unwrap_or_default();
        let update = spec.update_strategy.as_ref().and_then(|update| update.type_.as_deref());
        let desired = status.desired_number_scheduled;
        Self {
            max_unavailable: max_unavailable(spec.update_strategy.as_ref(), desired),
            observed_generation: status.observed_generation.unwrap_or(0),
            strategy: if update == Some("OnDelete") { Strategy::OnDelete } else { Strategy::Rolling },
            desired,
            total: status.current_number_scheduled,
            updated: status.updated_number_scheduled.unwrap_or(0),
            ready: status.number_ready,
            available: status.number_available.unwrap_or(0),
            selector: spec.selector.clone(),
            min_ready_seconds: spec.min_ready_seconds.unwrap_or(0),
            ..Self::from_template(WorkloadKind::DaemonSet, &object.metadata, &spec.template)
        }
    }
}

/// Reads a workload with a quorum read. Returns `None` if it does not exist.
pub async fn read(client: &Client, target: &AssignedWorkload) -> Result<Option<Workload>, Error> {
    let namespace = &target.namespace;
    let name = &target.name;
    let operation = "read the workload";
    let client = client.clone();
    let live = match target.kind {
        WorkloadKind::Deployment => {
            let object = call(operation, Api::<Deployment>::namespaced(client, namespace).get_opt(name)).await?;
            object.as_ref().map(Workload::from)
        }
        WorkloadKind::StatefulSet => {
            let object = call(operation, Api::<StatefulSet>::namespaced(client, namespace).get_opt(name)).await?;
            object.as_ref().map(Workload::from)
        }
        WorkloadKind::DaemonSet => {
            let object = call(operation, Api::<DaemonSet>::namespaced(client, namespace).get_opt(name)).await?;
            object.as_ref().map(Workload::from)
        }
    };
    let resource = resource("apps", "v1", target.kind.as_str(), target.kind.plural());
    watch_scopes::record_read(&resource, namespace, name, live.as_ref().map(|live| live.resource_version.as_str()));
    Ok(live)
}

#[cfg(test)]
pub(crate) mod fixtures {
    use super::*;

    /// A healthy Deployment with three replicas, an init container and a sidecar.
    pub(crate) const DEPLOYMENT: &str = include_str!("../testing/fixtures/deployment.yaml");
    /// A healthy `StatefulSet` with three replicas.
    pub(crate) const STATEFUL_SET: &str = include_str!("../testing/fixtures/statefulset.yaml");
    /// A healthy `DaemonSet` on two nodes.
    pub(crate) const DAEMON_SET: &str = include_str!("../testing/fixtures/daemonset.yaml");

    /// Builds a map of images by container name.
    pub(crate) fn images(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, image)| ((*name).to_owned(), (*image).to_owned())).collect()
    }

    /// Parses a manifest after applying text replacements.
    pub(crate) fn fixture(manifest: &str, replacements: &[(&str, &str)]) -> serde_json::Value {
        let text = replacements.iter().fold(manifest.to_owned(), |text, (from, to)| {
            assert!(text.contains(from), "'{from}' is not in the fixture");
            text.replace(from, to)
        });
        crds::yaml::from_str(&text).unwrap()
    }

    /// Parses a manifest into a [`Workload`] after applying text replacements.
    pub(crate) fn workload(manifest: &str, replacements: &[(&str, &str)]) -> Workload {
        Workload::from_json(&fixture(manifest, replacements)).unwrap()
    }
}

#[cfg(test)]
mod tests {
    use super::fixtures::{DEPLOYMENT, workload};
    use super::*;

    #[test]
    fn images_include_init_containers() {
        let live = workload(DEPLOYMENT, &[]);
        let images: Vec<_> = live.images().into_iter().collect();
        let pair = |name: &str, image: &str| (name.to_owned(), image.to_owned());
        assert_eq!(images, [pair("app", "shop:v1"), pair("init", "init:v1"), pair("proxy", "proxy:v1")]);
        assert!(live.runs_images(&BTreeMap::from([pair("app", "shop:v1")])));
        assert!(!live.runs_images(&BTreeMap::from([pair("app", "shop:v2")])));
    }

    #[test]
    fn ownership_comes_from_applied_fields() {
        let live = workload(DEPLOYMENT, &[]);
        assert_eq!(live.containers_owned_by("rollout.example.com:checkout"), BTreeSet::from(["proxy".to_owned()]));
        assert!(live.containers_owned_by("rollout.example.com:check").is_empty());
        assert!(live.containers_owned_by("kubectl-client-side-apply").is_empty());
    }

    #[test]
    fn rule_22_image_manager_is_latest_other_owner() {
        let live = workload(DEPLOYMENT, &[]);
        let own_manager = "rollout.example.com:checkout";
        assert_eq!(live.last_image_manager("app", own_manager), Some("kubectl-client-side-apply"));
        // One image has no other owner, and the other appears in no entry.
        assert_eq!(
            (live.last_image_manager("proxy", own_manager), live.last_image_manager("init", own_manager)),
            (None, None)
        );
        // From another rollout's point of view, this rollout is a different manager.
        assert_eq!(live.last_image_manager("proxy", "rollout.example.com:other"), Some(own_manager));
        let later = "    operation: Update\n    time: '2026-01-01T00:00:00Z'\n";
        let second = "manager: rollout.example.com:checkout\n    operation: Apply\n    time: '2026-01-01T00:00:01Z'\n";
        let both = [
            ("    operation: Update\n", later),
            ("manager: rollout.example.com:checkout\n    operation: Apply\n", second),
            ("k:{\"name\":\"proxy\"}", "k:{\"name\":\"app\"}"),
        ];
        assert_eq!(
            workload(DEPLOYMENT, &both).last_image_manager("app", "rollout.example.com:other"),
            Some(own_manager)
        );
    }
}
