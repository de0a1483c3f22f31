//! Reads how far Argo CD or Flux has come with an object that is not ready (rules 85 and 86). No I/O.

use serde_json::Value;

use super::flux;
use super::progress::PodCounts;
use super::readiness::rules::argo;
use super::readiness::{items_at, string_at};

/// An Application, a Kustomization or a `HelmRelease` that is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingSync {
    /// The object, as `KIND NAMESPACE/NAME`.
    pub object: String,
    /// True if the cluster may still have the manifests of another revision.
    pub is_behind: bool,
    /// What the tool says about the workloads.
    pub state: SyncState,
    /// What the agent can see of the workloads that the tool may be waiting for.
    pub visibility: Visibility,
}

/// What Argo CD or Flux says about the workloads of an unready object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncState {
    /// The tool waits for the workloads, and none has failed.
    Waiting,
    /// The tool has applied the workloads, and reports that one has failed.
    Degraded,
    /// The object is unready for another reason, such as a build error.
    Other,
}

/// How much the agent can see of a workload, from most to least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Visibility {
    /// The workload is in this cluster.
    Pods,
    /// The health message in the Application has pod counts.
    Counts,
    /// A slow update looks the same as a stuck one.
    Nothing,
}

impl PendingSync {
    /// Describes an unready object, or returns `None` for another kind. `has_attempted` is false if Flux has not begun with
    /// the current artifact of the object's source.
    pub(super) fn of(object: &Value, has_attempted: bool) -> Option<Self> {
        let [kind, namespace, name] =
            ["/kind", "/metadata/namespace", "/metadata/name"].map(|path| string_at(object, path));
        if !is_deployer(string_at(object, "/apiVersion").split('/').next()?, kind) {
            return None;
        }
        let (is_behind, state) = match kind {
            "Application" => (argo::is_behind(object), read_application_state(object)),
            _ => (flux::is_behind(object, has_attempted), read_flux_state(object)),
        };
        Some(Self {
            object: format!("{kind} {namespace}/{name}"),
            is_behind,
            state,
            visibility: find_visibility(object),
        })
    }
}

fn read_application_state(app: &Value) -> SyncState {
    // An Application is out of sync while one sync wave waits for the workloads of the one before.
    let is_syncing = string_at(app, "/status/operationState/message").starts_with("waiting for healthy state");
    let has_failed = matches!(string_at(app, "/status/operationState/phase"), "Failed" | "Error");
    let is_synced = app["status"]["sync"]["status"] == "Synced" && !argo::keeps_last_sync(app) && !has_failed;
    match string_at(app, "/status/health/status") {
        "Progressing" if is_synced => SyncState::Waiting,
        "Progressing" | "Missing" if is_syncing => SyncState::Waiting,
        "Degraded" if is_synced => SyncState::Degraded,
        _ => SyncState::Other,
    }
}

fn read_flux_state(object: &Value) -> SyncState {
    if flux::has_failed_workload(object) {
        SyncState::Degraded
    } else if flux::awaits_pods(object) {
        SyncState::Waiting
    } else {
        SyncState::Other
    }
}

fn find_visibility(object: &Value) -> Visibility {
    if object["kind"] == "HelmRelease" && object.pointer("/status/inventory").is_none() {
        return Visibility::Nothing;
    }
    let is_remote = is_for_other_cluster(object);
    let mut least = Visibility::Pods;
    for (index, [_, _, group, kind]) in managed_objects(object).enumerate() {
        let resource = &object["status"]["resources"][index];
        let is_workload = group == "apps" || (group, kind) == ("argoproj.io", "Rollout");
        let is_hidden = is_deployer(group, kind) || (is_remote && is_workload);
        if is_hidden && resource["health"]["status"] != "Healthy" {
            let has_counts = PodCounts::of_remote_workload(resource).is_some();
            least = least.max(if has_counts { Visibility::Counts } else { Visibility::Nothing });
        }
    }
    least
}

fn is_deployer(group: &str, kind: &str) -> bool {
    matches!(
        (group, kind),
        ("argoproj.io", "Application")
            | ("kustomize.toolkit.fluxcd.io", "Kustomization")
            | ("helm.toolkit.fluxcd.io", "HelmRelease")
    )
}

pub(super) fn is_for_other_cluster(object: &Value) -> bool {
    let is_local = string_at(object, "/spec/destination/server").starts_with("https://kubernetes.default.svc")
        || string_at(object, "/spec/destination/name") == "in-cluster";
    object.pointer("/spec/kubeConfig").is_some() || (object["kind"] == "Application" && !is_local)
}

/// Returns the namespace, name, group and kind of each object of an Argo CD `Application` or in a Flux inventory.
pub(super) fn managed_objects(object: &Value) -> impl Iterator<Item = [&str; 4]> {
    let argo_cd = items_at(object, "/status/resources")
        .filter(|_| object["kind"] == "Application")
        .map(|item| ["/namespace", "/name", "/group", "/kind"].map(|path| string_at(item, path)));
    let flux = items_at(object, "/status/inventory/entries")
        .filter_map(|item| <[&str; 4]>::try_from(string_at(item, "/id").split('_').collect::<Vec<_>>()).ok());
    argo_cd.chain(flux)
}

#[cfg(test)]
#[path = "gitops_test.rs"]
mod tests;
