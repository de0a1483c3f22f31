//! A live workload, reduced to what the agent looks at: the same view of all three kinds. No I/O, but for [`read`].

use std::collections::{BTreeMap, BTreeSet};

use crds::{AssignedWorkload, WorkloadKind, WorkloadObservation};
use k8s_openapi::api::apps::v1::{DaemonSet, DaemonSetUpdateStrategy, Deployment, DeploymentCondition, StatefulSet};
use k8s_openapi::api::core::v1::{Container, PodSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ManagedFieldsEntry, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client};

use super::causes::refusal;
use super::git::GitOwner;
use crate::cluster::{Error, call};

/// Pods that may be missing where all are listed at each change.
pub const FEW_PODS: i32 = 32;
/// Pods of an update that is under way start within this time, one after the other.
const STILL_MILLIS: i64 = 8_000;

/// The strategy by which pods are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    /// All pods are replaced, by the workload's controller.
    Rolling,
    /// The pods with this ordinal and above are replaced, by the workload's controller. `StatefulSet` only.
    Partition(i32),
    /// Each pod is replaced when somebody deletes it.
    OnDelete,
}

/// A live workload.
#[derive(Clone, Debug, PartialEq)]
pub struct Workload {
    /// The workload's kind.
    pub kind: WorkloadKind,
    /// The workload's metadata.uid.
    pub uid: String,
    /// The workload's metadata.resourceVersion.
    pub resource_version: String,
    /// The workload's metadata.generation.
    pub generation: i64,
    /// The workload's status.observedGeneration.
    pub observed_generation: i64,
    /// Images of its containers.
    pub containers: BTreeMap<String, String>,
    /// Images of its init containers.
    pub init_containers: BTreeMap<String, String>,
    /// The image that was asked for, by the container's name, where a policy of the member stores another one instead.
    pub rewritten: BTreeMap<String, String>,
    /// The places of the images in the object, by the container's name, as JSON pointers.
    pub places: BTreeMap<String, String>,
    /// The strategy by which pods are replaced.
    pub strategy: Strategy,
    /// Pods wanted.
    pub desired: i32,
    /// Pods there, old ones included.
    pub total: i32,
    /// Pods of the current template.
    pub updated: i32,
    /// Pods that are ready.
    pub ready: i32,
    /// Pods that have been ready for long enough.
    pub available: i32,
    /// The reason why its pods don't serve, as far as that is known, or why its controller does nothing.
    pub complaint: Option<String>,
    /// The message of its controller when it has waited for too long. `Deployment` only.
    pub overdue: Option<String>,
    /// The selector of its pods.
    pub selector: LabelSelector,
    /// Seconds that a pod must be ready before it is available. `DaemonSet` only.
    pub min_ready_seconds: i32,
    /// Nodes that are left out of all numbers, as they are not ready or not schedulable. `DaemonSet` only.
    pub left_out: i32,
    /// Nodes on which pods may be missing before no other one is updated. `DaemonSet` only; none where new pods start
    /// before old ones end.
    pub max_unavailable: Option<i32>,
    /// The obstacle to an update that only a person can remove, while all pods that can be there are.
    pub held: Option<String>,
    /// The revision that its pods shall have, as far as it is known.
    pub update_revision: Option<String>,
    /// Argo CD's or Flux's object that brings the workload back to what Git says, if there is one.
    pub git: Option<GitOwner>,
    managed_fields: Vec<ManagedFieldsEntry>,
}

impl Workload {
    /// Images of all containers, init containers included. Their names are unique among both.
    pub fn images(&self) -> BTreeMap<String, String> {
        self.containers.iter().chain(&self.init_containers).map(|(name, image)| (name.clone(), image.clone())).collect()
    }

    /// True if all these containers run these images, or what a policy of the member makes of them.
    pub fn runs(&self, images: &BTreeMap<String, String>) -> bool {
        let live = self.images();
        images.iter().all(|(name, image)| [&live, &self.rewritten].iter().any(|known| known.get(name) == Some(image)))
    }

    /// Notes that it runs what was asked for wherever `made` has the same image: that is what the API server makes of
    /// it.
    pub fn note_rewritten(&mut self, asked: &BTreeMap<String, String>, made: &Self) {
        let (live, made) = (self.images(), made.images());
        let is_rewritten =
            |(name, image): &(&String, &String)| live.get(*name) != Some(*image) && live.get(*name) == made.get(*name);
        self.rewritten = asked.iter().filter(is_rewritten).map(|(name, image)| (name.clone(), image.clone())).collect();
    }

    /// Notes what a policy of the member has made of the images that were asked for, as it is known from before: a policy
    /// that has changed since counts for the next change alone.
    pub fn recall_rewritten(&mut self, known: &WorkloadObservation) {
        let live = self.images();
        let is_same = |(name, _): &(&String, &String)| live.get(*name) == known.images.get(*name);
        let same = known.rewritten.iter().filter(is_same);
        self.rewritten.extend(same.map(|(name, asked)| (name.clone(), asked.clone())));
    }

    /// Containers whose image this field manager has applied and still owns.
    pub fn owned_by(&self, manager: &str) -> BTreeSet<String> {
        let applied = |entry: &&ManagedFieldsEntry| {
            entry.manager.as_deref() == Some(manager) && entry.operation.as_deref() == Some("Apply")
        };
        self.managed_fields.iter().filter(applied).flat_map(owned_images).collect()
    }

    /// The field manager that set the image of a container last, of all but `ours`; none where none has set it.
    pub fn set_by(&self, container: &str, ours: &str) -> Option<&str> {
        let others = self.managed_fields.iter().filter(|entry| entry.manager.as_deref() != Some(ours));
        let owners = others.filter(|entry| owned_images(entry).iter().any(|name| name == container));
        owners.max_by_key(|entry| entry.time.clone()).and_then(|entry| entry.manager.as_deref())
    }

    /// True if so few pods are missing that they can be listed at each change.
    pub fn lacks_few(&self) -> bool {
        (self.desired - self.available).max(self.desired - self.updated) <= FEW_PODS
    }

    /// True if its controller has had nothing to say for a while, so that its pods may be listed however many they are.
    pub fn stands_still(&self, now_millis: i64) -> bool {
        let of_status = |entry: &&ManagedFieldsEntry| entry.subresource.as_deref() == Some("status");
        let said = self.managed_fields.iter().filter(of_status).filter_map(|entry| entry.time.as_ref()).max();
        said.is_some_and(|time| time.0.as_millisecond() + STILL_MILLIS <= now_millis)
    }

    /// The time when somebody last wrote what it is to be.
    pub fn written_at(&self) -> Option<Timestamp> {
        let of_spec = self.managed_fields.iter().filter(|entry| entry.subresource.is_none());
        of_spec.filter_map(|entry| entry.time.as_ref().map(|time| time.0)).max()
    }

    fn of(kind: WorkloadKind, metadata: &ObjectMeta, pods: Option<&PodSpec>) -> Self {
        let empty = Vec::new();
        Self {
            kind,
            uid: metadata.uid.clone().unwrap_or_default(),
            resource_version: metadata.resource_version.clone().unwrap_or_default(),
            generation: metadata.generation.unwrap_or(0),
            observed_generation: 0,
            containers: images(pods.map_or(&empty, |pods| &pods.containers)),
            init_containers: images(pods.and_then(|pods| pods.init_containers.as_ref()).unwrap_or(&empty)),
            rewritten: BTreeMap::new(),
            places: places(pods),
            strategy: Strategy::Rolling,
            desired: 0,
            total: 0,
            updated: 0,
            ready: 0,
            available: 0,
            complaint: None,
            overdue: None,
            selector: LabelSelector::default(),
            min_ready_seconds: 0,
            left_out: 0,
            max_unavailable: None,
            held: None,
            update_revision: None,
            git: GitOwner::of(metadata),
            managed_fields: metadata.managed_fields.clone().unwrap_or_default(),
        }
    }
}

/// Containers whose image a field manager owns.
fn owned_images(entry: &ManagedFieldsEntry) -> Vec<String> {
    let Some(fields) = &entry.fields_v1 else { return Vec::new() };
    let lists = ["f:containers", "f:initContainers"]
        .map(|list| fields.0.pointer(&format!("/f:spec/f:template/f:spec/{list}")).and_then(|list| list.as_object()));
    lists
        .into_iter()
        .flatten()
        .flatten()
        .filter(|(_, fields)| fields.get("f:image").is_some())
        // The key of a list item: `k:{"name":"app"}`.
        .filter_map(|(key, _)| serde_json::from_str::<serde_json::Value>(key.strip_prefix("k:")?).ok())
        .filter_map(|key| key.get("name")?.as_str().map(ToOwned::to_owned))
        .collect()
}

fn places(pods: Option<&PodSpec>) -> BTreeMap<String, String> {
    let lists =
        pods.map(|pods| [("containers", Some(&pods.containers)), ("initContainers", pods.init_containers.as_ref())]);
    let places = lists.into_iter().flatten().flat_map(|(list, containers)| {
        let place = move |(index, one): (usize, &Container)| {
            (one.name.clone(), format!("/spec/template/spec/{list}/{index}/image"))
        };
        containers.into_iter().flatten().enumerate().map(place)
    });
    places.collect()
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
        let refused = conditions().find(|one| is(one, "ReplicaFailure", "True"));
        let refused = refused.map(|one| refusal(one.message.as_deref().unwrap_or_default()));
        let stuck = conditions().find(|one| is(one, "Progressing", "False"));
        let stuck = stuck.map(|one| one.message.clone().unwrap_or_else(|| "ProgressDeadlineExceeded".to_owned()));
        Self {
            observed_generation: status.observed_generation.unwrap_or(0),
            desired: spec.replicas.unwrap_or(1),
            total: status.replicas.unwrap_or(0),
            updated: status.updated_replicas.unwrap_or(0),
            ready: status.ready_replicas.unwrap_or(0),
            available: status.available_replicas.unwrap_or(0),
            complaint: paused.or(refused),
            overdue: stuck,
            selector: spec.selector.clone(),
            ..Self::of(WorkloadKind::Deployment, &object.metadata, spec.template.spec.as_ref())
        }
    }
}

fn is(condition: &DeploymentCondition, kind: &str, status: &str) -> bool {
    condition.type_.as_deref() == Some(kind) && condition.status.as_deref() == Some(status)
}

/// The number of nodes on which pods may be missing, as the controller of `DaemonSet`s counts it: percentages round up.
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
            available: status.available_replicas.unwrap_or(0),
            ..Self::of(WorkloadKind::StatefulSet, &object.metadata, spec.template.spec.as_ref())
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
            ..Self::of(WorkloadKind::DaemonSet, &object.metadata, spec.template.spec.as_ref())
        }
    }
}

/// Reads a workload from a quorum; `None` when it does not exist. Client required.
pub async fn read(client: &Client, target: &AssignedWorkload) -> Result<Option<Workload>, Error> {
    let (namespace, name) = (&target.namespace, &target.name);
    let what = "read the workload";
    let client = client.clone();
    Ok(match target.kind {
        WorkloadKind::Deployment => {
            let object = call(what, Api::<Deployment>::namespaced(client, namespace).get_opt(name)).await?;
            object.as_ref().map(Workload::from)
        }
        WorkloadKind::StatefulSet => {
            let object = call(what, Api::<StatefulSet>::namespaced(client, namespace).get_opt(name)).await?;
            object.as_ref().map(Workload::from)
        }
        WorkloadKind::DaemonSet => {
            let object = call(what, Api::<DaemonSet>::namespaced(client, namespace).get_opt(name)).await?;
            object.as_ref().map(Workload::from)
        }
    })
}

#[cfg(test)]
pub(crate) mod fixtures {
    use super::*;

    /// A Deployment of three replicas, all of them up, with an init container and a sidecar.
    pub(crate) const DEPLOYMENT: &str = include_str!("fixtures/deployment.yaml");
    /// A `StatefulSet` of three replicas, all of them up.
    pub(crate) const STATEFUL_SET: &str = include_str!("fixtures/statefulset.yaml");
    /// A `DaemonSet` on two nodes, both up.
    pub(crate) const DAEMON_SET: &str = include_str!("fixtures/daemonset.yaml");

    /// Images by the names of their containers.
    pub(crate) fn images(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, image)| ((*name).to_owned(), (*image).to_owned())).collect()
    }

    /// The object of a manifest, with some texts in it replaced.
    pub(crate) fn fixture(manifest: &str, replacements: &[(&str, &str)]) -> serde_json::Value {
        let text = replacements.iter().fold(manifest.to_owned(), |text, (from, to)| {
            assert!(text.contains(from), "'{from}' is not in the fixture");
            text.replace(from, to)
        });
        crds::yaml::from_str(&text).unwrap()
    }

    /// The view of such an object.
    pub(crate) fn workload(manifest: &str, replacements: &[(&str, &str)]) -> Workload {
        crate::reconcile::manifests::readiness::workload(&fixture(manifest, replacements)).unwrap()
    }
}

#[cfg(test)]
mod tests {
    use super::fixtures::{DEPLOYMENT, workload};
    use super::*;

    #[test]
    fn images_are_those_of_init_containers_too() {
        let live = workload(DEPLOYMENT, &[]);
        let images: Vec<_> = live.images().into_iter().collect();
        let pair = |name: &str, image: &str| (name.to_owned(), image.to_owned());
        assert_eq!(images, [pair("app", "shop:v1"), pair("init", "init:v1"), pair("proxy", "proxy:v1")]);
        assert!(live.runs(&BTreeMap::from([pair("app", "shop:v1")])));
        assert!(!live.runs(&BTreeMap::from([pair("app", "shop:v2")])));
    }

    #[test]
    fn ownership_is_read_from_the_applied_fields_of_one_manager() {
        let live = workload(DEPLOYMENT, &[]);
        assert_eq!(live.owned_by("rollout.example.com:checkout"), BTreeSet::from(["proxy".to_owned()]));
        assert!(live.owned_by("rollout.example.com:check").is_empty());
        assert!(live.owned_by("kubectl-client-side-apply").is_empty());
    }

    #[test]
    fn semantics_22_who_has_set_an_image_is_its_latest_owner_beside_us() {
        let live = workload(DEPLOYMENT, &[]);
        let ours = "rollout.example.com:checkout";
        assert_eq!(live.set_by("app", ours), Some("kubectl-client-side-apply"));
        // An image that nobody else owns, and one that no entry is about.
        assert_eq!((live.set_by("proxy", ours), live.set_by("init", ours)), (None, None));
        // For another rollout of ours this one is somebody else.
        assert_eq!(live.set_by("proxy", "rollout.example.com:other"), Some(ours));
        let later = "    operation: Update\n    time: '2026-01-01T00:00:00Z'\n";
        let second = "manager: rollout.example.com:checkout\n    operation: Apply\n    time: '2026-01-01T00:00:01Z'\n";
        let both = [
            ("    operation: Update\n", later),
            ("manager: rollout.example.com:checkout\n    operation: Apply\n", second),
            ("k:{\"name\":\"proxy\"}", "k:{\"name\":\"app\"}"),
        ];
        assert_eq!(workload(DEPLOYMENT, &both).set_by("app", "rollout.example.com:other"), Some(ours));
    }
}
