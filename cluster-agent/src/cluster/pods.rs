//! Paginated pod listing and shared pod helpers.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Pod, PodCondition};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::core::Selector;
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::Serialize;

use crate::cluster::Error;
use crate::cluster::list::{self, OnOversized};

/// Lists the pods that match a selector and maps them through `summarize`, dropping those for which it returns `None`.
pub(crate) async fn list_mapped<T: Serialize>(
    client: &Client,
    namespace: &str,
    selector: &LabelSelector,
    summarize: impl Fn(&Pod) -> Option<T>,
) -> Result<Vec<T>, Error> {
    // An invalid selector matches nothing. The API server rejects it anyway.
    let Ok(selector) = Selector::try_from(selector.clone()) else { return Ok(Vec::new()) };
    let api: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let parameters = ListParams::default().labels_from(&selector);
    list::list_mapped("list pods", &api, parameters, OnOversized::Fail, |pod| summarize(&pod)).await
}

/// The label in which the `StatefulSet` and `DaemonSet` controllers record a pod's revision.
pub(crate) const REVISION_LABEL: &str = "controller-revision-hash";

/// Returns the hash of the template from which a workload controller created the pod.
pub(crate) fn template_hash(pod: &Pod) -> Option<&String> {
    ["pod-template-hash", "rollouts-pod-template-hash", REVISION_LABEL]
        .into_iter()
        .find_map(|key| pod.labels().get(key))
}

/// Returns true if the object's controller has the UID `owner`.
pub(crate) fn is_owned<K: Resource>(object: &K, owner: &str) -> bool {
    object.owner_references().iter().any(|item| item.uid == owner && item.controller == Some(true))
}

/// Returns the pod's `Ready` condition if it is true.
pub(crate) fn ready_condition(pod: &Pod) -> Option<&PodCondition> {
    find_condition(pod, "Ready").filter(|condition| condition.status == "True")
}

pub(crate) fn find_condition<'a>(pod: &'a Pod, kind: &str) -> Option<&'a PodCondition> {
    pod.status.as_ref()?.conditions.as_ref()?.iter().find(|condition| condition.type_ == kind)
}

/// Returns the pod's node, or the node for which the `DaemonSet` controller created a pod that is not scheduled yet.
pub(crate) fn node_name(pod: &Pod) -> Option<String> {
    let spec = pod.spec.as_ref()?;
    if spec.node_name.is_some() {
        return spec.node_name.clone();
    }
    let affinity = spec.affinity.as_ref()?.node_affinity.as_ref()?;
    let terms = &affinity.required_during_scheduling_ignored_during_execution.as_ref()?.node_selector_terms;
    let mut fields = terms.iter().flat_map(|term| term.match_fields.iter().flatten());
    fields.find(|item| item.key == "metadata.name")?.values.as_ref()?.first().cloned()
}

/// Returns the time at which the pod was created or a running container started, whichever is later.
pub(crate) fn last_start(pod: &Pod) -> Option<Timestamp> {
    let containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let started = containers.filter_map(|container| container.state.as_ref()?.running.as_ref()?.started_at.as_ref());
    started.chain(&pod.metadata.creation_timestamp).map(|time| time.0).max()
}

/// With the value `true`, this pod annotation says that containers exit with code 0 by design (rule 86).
pub(crate) const CLEAN_EXITS_ANNOTATION: &str = "rollout.example.com/allow-clean-exits";

/// Returns true if a pod or a pod template has [`CLEAN_EXITS_ANNOTATION`].
pub(crate) fn allows_clean_exits(metadata: &ObjectMeta) -> bool {
    metadata.annotations.as_ref().and_then(|all| all.get(CLEAN_EXITS_ANNOTATION)).is_some_and(|value| value == "true")
}

/// Returns true if the pod is being deleted.
pub(crate) fn is_terminating(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_some()
}

/// Returns the images of all containers, including init containers.
pub(crate) fn images(pod: &Pod) -> BTreeMap<String, String> {
    let containers =
        pod.spec.iter().flat_map(|spec| spec.containers.iter().chain(spec.init_containers.iter().flatten()));
    containers.map(|item| (item.name.clone(), item.image.clone().unwrap_or_default())).collect()
}

/// Formats a controller's pod creation error. The pod name is dropped because it changes with every attempt.
pub fn format_create_failure(message: &str) -> String {
    let detail = message.split_once(" is forbidden: ").map(|(_, detail)| detail);
    let detail = detail.or_else(|| message.split_once("Error creating: ").map(|(_, detail)| detail)).unwrap_or(message);
    format!("pod creation rejected: {}", crds::one_line(detail))
}
