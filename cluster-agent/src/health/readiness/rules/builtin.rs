//! Readiness rules for built-in kinds that need more than an entry in the rule table. No I/O.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::core::v1::Pod;
use serde::Deserialize as _;
use serde_json::Value;

use crate::cluster::json_object::JsonObject as _;
use crate::health::causes;
use crate::health::readiness::{Readiness, condition, integer_at, is_established, items_at, string_at};
use crate::health::suspension::SUSPENDED_EXTERNALLY;

pub(super) fn namespace_readiness(object: &Value) -> Readiness {
    ready_if(string_at(object, "/status/phase") != "Terminating", || "being deleted".to_owned())
}

/// Assesses a PVC. An unused PVC can be legitimately unbound, depending on its storage class; see
/// [`class_if_awaiting_consumer`].
pub(super) fn pvc_readiness(object: &Value) -> Readiness {
    let phase = string_at(object, "/status/phase");
    let [volume, class] = ["/spec/volumeName", "/spec/storageClassName"].map(|path| string_at(object, path));
    ready_if(phase == "Bound", || match (volume, class) {
        ("", "") => format!(
            "not bound: phase is '{phase}' and no storage class is set; set storageClassName or create a matching PersistentVolume"
        ),
        ("", class) => format!(
            "not bound ({phase}): no volume of storage class '{class}' is available yet; check the claim's Events"
        ),
        (volume, _) => {
            format!("not bound: PersistentVolume '{volume}' is missing or unavailable")
        }
    })
}

/// Returns the storage class of a pending PVC that may be waiting for its first consumer. Returns `None` if a pod
/// already uses the PVC or it names a volume.
pub(crate) fn class_if_awaiting_consumer(pvc: &Value) -> Option<&str> {
    let is_claim = pvc.is::<PersistentVolumeClaim>();
    let is_used = pvc.pointer("/metadata/annotations/volume.kubernetes.io~1selected-node").is_some();
    let [volume, class] = ["/spec/volumeName", "/spec/storageClassName"].map(|path| string_at(pvc, path));
    (is_claim && !is_used && volume.is_empty() && string_at(pvc, "/status/phase") == "Pending" && !class.is_empty())
        .then_some(class)
}

/// Assesses a standalone Pod. Nothing restarts it once it has failed.
pub(super) fn pod_readiness(object: &Value) -> Readiness {
    let fault = Pod::deserialize(object).ok().and_then(|parsed| causes::pod_fault(&parsed));
    let message = || fault.map_or_else(|| "pod is not ready".to_owned(), |fault| format!("pod {}", fault.text));
    let is_ready = condition(object, "Ready").is_some_and(|condition| condition.status == "True");
    match string_at(object, "/status/phase") {
        "Succeeded" => Readiness::Ready,
        "Running" if is_ready => Readiness::Ready,
        "Failed" => Readiness::Failed(message()),
        "Running" if is_crash_looping(object) => Readiness::Failed(message()),
        // kstatus treats a Pod that is unscheduled for 15 seconds as failed, but a node may still be added.
        "Running" | "Pending" => Readiness::InProgress(message()),
        "" => Readiness::InProgress("pod has no status yet".to_owned()),
        phase => Readiness::InProgress(format!("phase is '{phase}'")),
    }
}

fn is_crash_looping(object: &Value) -> bool {
    items_at(object, "/status/containerStatuses")
        .any(|status| string_at(status, "/state/waiting/reason") == "CrashLoopBackOff")
}

/// Assesses a Service. A load balancer is ready once it has an ingress address or an external IP.
pub(super) fn service_readiness(object: &Value) -> Readiness {
    let has_address =
        items_at(object, "/status/loadBalancer/ingress").chain(items_at(object, "/spec/externalIPs")).count() > 0;
    ready_if(string_at(object, "/spec/type") != "LoadBalancer" || has_address, || {
        "load balancer has no address".to_owned()
    })
}

pub(super) fn replica_set_readiness(object: &Value) -> Readiness {
    if let Some(failure) = condition(object, "ReplicaFailure").filter(|condition| condition.status == "True") {
        return Readiness::InProgress(failure.describe());
    }
    let desired = integer_at(object, "/spec/replicas", 1);
    let [total, labeled, available, ready] = ["replicas", "fullyLabeledReplicas", "availableReplicas", "readyReplicas"]
        .map(|name| integer_at(object, &format!("/status/{name}"), 0));
    let is_complete = labeled.min(available).min(ready) >= desired && total <= desired;
    ready_if(is_complete, || format!("{ready} of {desired} pods ready, {available} available, {total} total"))
}

/// Assesses a Job, which is ready once it is complete.
pub(super) fn job_readiness(object: &Value) -> Readiness {
    let true_condition = |kind: &str| condition(object, kind).filter(|condition| condition.status == "True");
    if true_condition("Complete").is_some() {
        return Readiness::Ready;
    }
    if let Some(failed) = true_condition("Failed") {
        return Readiness::Failed(format!("failed: {}", failed.describe()));
    }
    if object.pointer("/spec/suspend").and_then(Value::as_bool).unwrap_or(false) {
        return Readiness::InProgress(SUSPENDED_EXTERNALLY.to_owned());
    }
    if string_at(object, "/status/startTime").is_empty() {
        return Readiness::InProgress("not started".to_owned());
    }
    let [succeeded, failed] = ["succeeded", "failed"].map(|name| integer_at(object, &format!("/status/{name}"), 0));
    let failed = if failed > 0 { format!(", {failed} failed") } else { String::new() };
    let completions = integer_at(object, "/spec/completions", 1);
    Readiness::InProgress(format!("{succeeded} of {completions} pods succeeded{failed}"))
}

/// Assesses an HPA. One without conditions does not block, because its controller may not run in this cluster.
pub(super) fn hpa_readiness(object: &Value) -> Readiness {
    let false_condition = |kind: &str| condition(object, kind).filter(|found| found.status == "False");
    let problem = false_condition("AbleToScale").or_else(|| {
        // Scaling is intentionally disabled for a workload with zero replicas.
        false_condition("ScalingActive").filter(|found| found.reason != "ScalingDisabled")
    });
    match problem {
        Some(problem) => Readiness::InProgress(problem.describe()),
        None if condition(object, "AbleToScale").is_some() => Readiness::Ready,
        None => Readiness::Unchecked,
    }
}

/// Assesses a PDB.
///
/// A PDB that allows no disruptions is still ready. It is not ready if too few pods are healthy or they cannot be
/// counted. With no expected pods, none must be healthy.
pub(super) fn pdb_readiness(object: &Value) -> Readiness {
    if integer_at(object, "/status/observedGeneration", 0) == 0 {
        return Readiness::Unchecked;
    }
    let failed = condition(object, "DisruptionAllowed").filter(|found| found.reason == "SyncFailed");
    if let Some(failed) = failed {
        return Readiness::InProgress(failed.describe());
    }
    let [current_healthy, desired_healthy] =
        ["currentHealthy", "desiredHealthy"].map(|name| integer_at(object, &format!("/status/{name}"), 0));
    let expects_no_pods = integer_at(object, "/status/expectedPods", 1) == 0;
    ready_if(expects_no_pods || current_healthy >= desired_healthy, || {
        format!("{current_healthy} of {desired_healthy} pods healthy")
    })
}

pub(super) fn crd_readiness(object: &Value) -> Readiness {
    let false_condition = |kind: &str| condition(object, kind).filter(|condition| condition.status == "False");
    let failed = false_condition("NamesAccepted")
        .or_else(|| false_condition("Established").filter(|condition| condition.reason != "Installing"));
    match failed {
        Some(failed) => Readiness::Failed(failed.describe()),
        None => ready_if(is_established(object), || "not established yet".to_owned()),
    }
}

fn ready_if(is_ready: bool, describe_problem: impl FnOnce() -> String) -> Readiness {
    if is_ready { Readiness::Ready } else { Readiness::InProgress(describe_problem()) }
}
