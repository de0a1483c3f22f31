//! Rules for single kinds that take more than a line of the [table](super::rules). No I/O.

use k8s_openapi::api::core::v1::Pod;
use serde::Deserialize as _;
use serde_json::Value;

use super::super::causes;
use super::readiness::{Readiness, condition, list, number, text};
use super::suspension::BY_OTHERS;

pub(super) fn namespace(object: &Value) -> Readiness {
    when(text(object, "/status/phase") != "Terminating", || "it is being deleted".to_owned())
}

/// A claim that nobody uses yet may rightly be unbound, which depends on its storage class: see [`awaits_consumer`].
pub(super) fn claim(object: &Value) -> Readiness {
    let phase = text(object, "/status/phase");
    let [volume, class] = ["/spec/volumeName", "/spec/storageClassName"].map(|path| text(object, path));
    when(phase == "Bound", || match (volume, class) {
        ("", "") => format!("it is not bound: its phase is '{phase}', and it has no storage class"),
        ("", class) => format!("it is not bound: its phase is '{phase}', its storage class '{class}'"),
        (volume, _) => {
            format!("it is not bound: it wants the PersistentVolume '{volume}', which is missing or not free")
        }
    })
}

/// The storage class that says whether a claim waits for the first pod that uses it; none where it doesn't, such a pod is
/// there, or the claim names its volume.
pub(super) fn awaits_consumer(claim: &Value) -> Option<&str> {
    let is_claim = text(claim, "/apiVersion") == "v1" && text(claim, "/kind") == "PersistentVolumeClaim";
    let is_used = claim.pointer("/metadata/annotations/volume.kubernetes.io~1selected-node").is_some();
    let [volume, class] = ["/spec/volumeName", "/spec/storageClassName"].map(|path| text(claim, path));
    (is_claim && !is_used && volume.is_empty() && text(claim, "/status/phase") == "Pending" && !class.is_empty())
        .then_some(class)
}

/// A pod without an owner. One that has failed is not started again by anybody.
pub(super) fn pod(object: &Value) -> Readiness {
    let fault = Pod::deserialize(object).ok().and_then(|pod| causes::fault(&pod));
    let words = || fault.map_or_else(|| "it is not ready".to_owned(), |fault| format!("it {}", fault.text));
    let is_ready = condition(object, "Ready").is_some_and(|condition| condition.status == "True");
    match text(object, "/status/phase") {
        "Succeeded" => Readiness::Ready,
        "Running" if is_ready => Readiness::Ready,
        "Failed" => Readiness::Failed(words()),
        "Running" if is_crash_looping(object) => Readiness::Failed(words()),
        // kstatus calls one that is on no node failed after 15 seconds; but a node may come.
        "Running" | "Pending" => Readiness::InProgress(words()),
        "" => Readiness::InProgress("nobody has looked at it yet".to_owned()),
        phase => Readiness::InProgress(format!("its phase is '{phase}'")),
    }
}

fn is_crash_looping(pod: &Value) -> bool {
    list(pod, "/status/containerStatuses").any(|status| text(status, "/state/waiting/reason") == "CrashLoopBackOff")
}

/// A load balancer works when it has an address; one may also be given by hand.
pub(super) fn service(object: &Value) -> Readiness {
    let has_address = list(object, "/status/loadBalancer/ingress").chain(list(object, "/spec/externalIPs")).count() > 0;
    when(text(object, "/spec/type") != "LoadBalancer" || has_address, || "its load balancer has no address".to_owned())
}

pub(super) fn replica_set(object: &Value) -> Readiness {
    if let Some(failure) = condition(object, "ReplicaFailure").filter(|condition| condition.status == "True") {
        return Readiness::InProgress(failure.words());
    }
    let desired = number(object, "/spec/replicas", 1);
    let [total, labelled, available, ready] =
        ["replicas", "fullyLabeledReplicas", "availableReplicas", "readyReplicas"]
            .map(|name| number(object, &format!("/status/{name}"), 0));
    let is_complete = labelled.min(available).min(ready) >= desired && total <= desired;
    when(is_complete, || format!("{ready} of {desired} pods ready, {available} available, {total} there"))
}

/// A Job is ready when it is complete.
pub(super) fn job(object: &Value) -> Readiness {
    let is_true = |kind: &str| condition(object, kind).filter(|condition| condition.status == "True");
    if is_true("Complete").is_some() {
        return Readiness::Ready;
    }
    if let Some(failed) = is_true("Failed") {
        return Readiness::Failed(format!("it has failed: {}", failed.words()));
    }
    if object.pointer("/spec/suspend").and_then(Value::as_bool).unwrap_or(false) {
        return Readiness::InProgress(BY_OTHERS.to_owned());
    }
    if text(object, "/status/startTime").is_empty() {
        return Readiness::InProgress("it has not started".to_owned());
    }
    let [succeeded, failed] = ["succeeded", "failed"].map(|name| number(object, &format!("/status/{name}"), 0));
    let failed = if failed > 0 { format!(", {failed} failed") } else { String::new() };
    let wanted = number(object, "/spec/completions", 1);
    Readiness::InProgress(format!("{succeeded} of {wanted} pods have succeeded{failed}"))
}

/// An autoscaler that has said nothing yet keeps nobody waiting: its controller may not run here.
pub(super) fn autoscaler(object: &Value) -> Readiness {
    let is_off = |kind: &str| condition(object, kind).filter(|one| one.status == "False");
    let trouble = is_off("AbleToScale").or_else(|| {
        // A workload without pods is not scaled, on purpose.
        is_off("ScalingActive").filter(|one| one.reason != "ScalingDisabled")
    });
    match trouble {
        Some(trouble) => Readiness::InProgress(trouble.words()),
        None if condition(object, "AbleToScale").is_some() => Readiness::Ready,
        None => Readiness::Unchecked,
    }
}

/// A budget that allows no disruption works; one whose pods are not healthy, or can't be told, doesn't. Where there are
/// no pods, none has to be healthy.
pub(super) fn budget(object: &Value) -> Readiness {
    if number(object, "/status/observedGeneration", 0) == 0 {
        return Readiness::Unchecked;
    }
    let failed = condition(object, "DisruptionAllowed").filter(|one| one.reason == "SyncFailed");
    if let Some(failed) = failed {
        return Readiness::InProgress(failed.words());
    }
    let [have, want] = ["currentHealthy", "desiredHealthy"].map(|name| number(object, &format!("/status/{name}"), 0));
    let is_of_none = number(object, "/status/expectedPods", 1) == 0;
    when(is_of_none || have >= want, || format!("{have} of {want} pods are healthy"))
}

pub(super) fn definition(object: &Value) -> Readiness {
    let is_false = |kind: &str| condition(object, kind).filter(|condition| condition.status == "False");
    let failed = is_false("NamesAccepted")
        .or_else(|| is_false("Established").filter(|condition| condition.reason != "Installing"));
    match failed {
        Some(failed) => Readiness::Failed(failed.words()),
        None => {
            when(super::readiness::is_established(object), || "the API server does not serve its kind yet".to_owned())
        }
    }
}

fn when(is_ready: bool, missing: impl FnOnce() -> String) -> Readiness {
    if is_ready { Readiness::Ready } else { Readiness::InProgress(missing()) }
}
