//! Reads how far Argo CD or Flux has come with an object that is not ready (rules 85 and 86). No I/O.

use std::collections::BTreeMap;

use crds::{AssignedWorkload, WorkloadKind, WorkloadRecords, short_sha256};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::flux;
use super::progress::PodCounts;
use super::readiness::{argo_cd, condition, items_at, string_at};
use crate::cluster::gitops::is_for_other_cluster;
use crate::cluster::json_object::JsonObject as _;
use crate::common::clock::now;

/// How long an Application must be progressing to have a fault, and not just a scale-up.
const LASTING_SECONDS: i64 = 120;

/// An Application, a Kustomization or a `HelmRelease` that is not ready.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PendingSync {
    /// The object, as `KIND NAMESPACE/NAME`.
    pub object: String,
    /// True if the cluster may still have the manifests of another revision.
    pub is_behind: bool,
    /// What the tool says about the workloads.
    pub state: SyncState,
    /// What the agent can see of the workloads that the tool may be waiting for.
    pub visibility: Visibility,
    /// The `apps/v1` workloads that the object deploys to this cluster.
    pub workloads: Vec<AssignedWorkload>,
    /// True if the workloads have been unhealthy for a while.
    pub has_lasting_fault: bool,
    /// For a Flux object that cannot apply its revision, a hash of what it last applied, in full or in part.
    pub stuck_at: Option<String>,
    /// The command that retries a `HelmRelease` that has timed out.
    pub retry_command: Option<String>,
}

/// What Argo CD or Flux says about the workloads of an unready object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SyncState {
    /// The tool waits for the workloads, and none has failed.
    Waiting,
    /// The tool has applied the workloads, and reports that one has failed.
    Degraded,
    /// The object is unready for another reason, such as a build error.
    #[default]
    Other,
}

/// How much the agent can see of a workload, from most to least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Visibility {
    /// The workload is in this cluster.
    #[default]
    Pods,
    /// The health message in the Application has pod counts.
    Counts,
    /// A slow update looks the same as a stuck one.
    Nothing,
}

impl PendingSync {
    /// Describes an unready object, or returns `None` for another kind. The agent also reads the `followed` objects,
    /// which this one may contain.
    pub(super) fn of(object: &Value, artifact: flux::Artifact, followed: &[Value]) -> Option<Self> {
        let kind = object.kind();
        if !is_deployer(string_at(object, "/apiVersion").split('/').next()?, kind) {
            return None;
        }
        let (is_behind, state) = match kind {
            "Application" => (argo_cd::is_behind(object), read_application_state(object)),
            _ => (flux::is_behind(object, artifact), read_flux_state(object)),
        };
        let status = &object["status"];
        let is_stuck = (state == SyncState::Other || is_behind)
            && condition(object, "Ready").is_some_and(|ready| ready.status == "False");
        let applied = format!("{} {}", status["lastAppliedRevision"], status["history"][0]["digest"]);
        Some(Self {
            object: object.format_name(),
            is_behind,
            state,
            visibility: find_visibility(object, followed),
            has_lasting_fault: state != SyncState::Other && has_waited_long(object),
            workloads: if is_for_other_cluster(object) { Vec::new() } else { managed_workloads(object) },
            retry_command: flux::format_retry_command(object),
            stuck_at: is_stuck.then(|| short_sha256(&applied)),
        })
    }

    /// Returns the [`Self::stuck_at`] from before the update, if the object was stuck then and is now.
    pub fn find_stuck_record<'a>(&self, records: Option<&'a WorkloadRecords>) -> Option<&'a String> {
        self.stuck_at.as_ref()?;
        records?.stuck_syncs.get(&self.object)
    }
}

fn has_waited_long(object: &Value) -> bool {
    if object.kind() == "Application" {
        let since = string_at(object, "/status/health/lastTransitionTime").parse::<Timestamp>().ok();
        return object["status"]["health"]["status"] == "Degraded"
            || since.is_none_or(|since| since.as_second() + LASTING_SECONDS <= now().0.as_second());
    }
    condition(object, "Ready").is_some_and(|ready| ready.status == "False")
        || string_at(object, "/status/history/0/lastReconciledStatus") == "HealthCheckFailed"
}

fn read_application_state(app: &Value) -> SyncState {
    // An Application is out of sync while one sync wave waits for the workloads of the one before.
    let is_syncing = string_at(app, "/status/operationState/message").starts_with("waiting for healthy state");
    let has_deployed = app["status"]["sync"]["status"] == "Synced" || app["status"]["operationState"].is_object();
    let is_synced = has_deployed && !argo_cd::is_behind(app);
    match string_at(app, "/status/health/status") {
        "Progressing" | "Suspended" if is_synced => SyncState::Waiting,
        "Progressing" | "Missing" if is_syncing => SyncState::Waiting,
        "Degraded" if is_synced => SyncState::Degraded,
        _ => SyncState::Other,
    }
}

fn read_flux_state(object: &Value) -> SyncState {
    if !flux::awaits_pods(object) {
        SyncState::Other
    } else if flux::has_failed_workload(object) {
        SyncState::Degraded
    } else {
        SyncState::Waiting
    }
}

fn find_visibility(object: &Value, followed: &[Value]) -> Visibility {
    if object.kind() == "HelmRelease" && object.pointer("/status/inventory").is_none() {
        return Visibility::Nothing;
    }
    let is_remote = is_for_other_cluster(object);
    let mut least = Visibility::Pods;
    for (index, [namespace, name, group, kind]) in managed_objects(object).enumerate() {
        let resource = &object["status"]["resources"][index];
        let is_workload = group == "apps" || (group, kind) == ("argoproj.io", "Rollout");
        let is_same = |other: &Value| {
            other["kind"] == kind && other["metadata"]["namespace"] == namespace && other["metadata"]["name"] == name
        };
        let is_hidden = if is_deployer(group, kind) {
            is_remote || !followed.iter().any(is_same)
        } else {
            is_remote && is_workload
        };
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

/// Returns the namespace, name, group and kind of each object of an Argo CD `Application` or in a Flux inventory.
pub fn managed_objects(object: &Value) -> impl Iterator<Item = [&str; 4]> {
    let resources = if object.kind() == "Application" { object["status"]["resources"].as_array() } else { None };
    let argo_cd = resources
        .into_iter()
        .flatten()
        .map(|item| ["/namespace", "/name", "/group", "/kind"].map(|path| string_at(item, path)));
    let flux = items_at(object, "/status/inventory/entries")
        .filter_map(|item| <[&str; 4]>::try_from(string_at(item, "/id").split('_').collect::<Vec<_>>()).ok());
    argo_cd.chain(flux)
}

/// Returns the `apps/v1` workloads of an Argo CD `Application`, or in a Flux inventory.
pub fn managed_workloads(object: &Value) -> Vec<AssignedWorkload> {
    managed_objects(object).filter_map(to_workload).collect()
}

pub(super) fn to_workload([namespace, name, group, kind]: [&str; 4]) -> Option<AssignedWorkload> {
    if group != "apps" {
        return None;
    }
    let kind = serde_json::from_value::<WorkloadKind>(Value::from(kind)).ok()?;
    Some(AssignedWorkload { kind, namespace: namespace.to_owned(), name: name.to_owned(), images: BTreeMap::new() })
}

#[cfg(test)]
#[path = "gitops_test.rs"]
mod tests;
