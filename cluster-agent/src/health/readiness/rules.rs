//! The table of readiness rules for specific kinds. No I/O.
//!
//! The rules follow each project's own controllers, as kstatus, Flux and Argo CD interpret them. `apps/v1` workloads
//! are assessed separately.

mod argo;
pub(crate) mod builtin;

use serde_json::Value;

use super::{Readiness, argo_cd, condition, conditions, integer_at, string_at};
use crate::cluster::json_object::JsonObject as _;

/// The status that an object must report to be ready.
#[derive(Clone, Copy)]
enum Rule {
    /// At least one `ready` condition is present, and all that are present are true. A true `busy` condition means in
    /// progress, and a true `failed` condition means failed.
    Conditions { ready: &'static [&'static str], busy: &'static [&'static str], failed: &'static [&'static str] },
    /// The string at `path` equals `ready`. The value `failed` means failed.
    Phase { path: &'static str, ready: &'static str, failed: &'static str },
    /// Each status counter has reached its target.
    Counts(&'static [Count]),
    /// A custom function, for rules that the table cannot express.
    Custom(fn(&Value) -> Readiness),
}

/// A status counter and the target that it must reach.
#[derive(Clone, Copy)]
struct Count {
    /// Display name of the counter.
    label: &'static str,
    /// Path of the counter in the status.
    actual: &'static str,
    /// Path of the target. A missing value is 1 in the spec, like `replicas`, and 0 in the status, which omits zeros.
    target: &'static str,
    /// Path of a number to subtract from the target.
    offset: &'static str,
}

const fn count(label: &'static str, actual: &'static str, target: &'static str, offset: &'static str) -> Count {
    Count { label, actual, target, offset }
}

const fn require_conditions(ready: &'static [&'static str]) -> Rule {
    Rule::Conditions { ready, busy: &[], failed: &[] }
}

const READY_RULE: Rule = require_conditions(&["Ready"]);
/// Cluster API renames its conditions between versions, so check whichever are present.
const MACHINE_READY_CONDITIONS: &[&str] = &["Ready", "Available", "MachinesUpToDate", "UpToDate"];
/// Machines are ready unless they are being replaced, even while an autoscaler adds more.
const MACHINES_RULE: Rule = Rule::Conditions { ready: MACHINE_READY_CONDITIONS, busy: &["RollingOut"], failed: &[] };
/// A control plane reports `Available` as soon as its first machine runs, and no autoscaler resizes it, so scaling
/// counts as in progress.
const CONTROL_PLANE_RULE: Rule = Rule::Conditions {
    ready: MACHINE_READY_CONDITIONS,
    busy: &["RollingOut", "ScalingUp", "ScalingDown"],
    failed: &[],
};
const PARTITION_PATH: &str = "/spec/updateStrategy/rollingUpdate/partition";

/// The rules, by API group and kind.
const RULES: [(&str, &str, Rule); 41] = [
    ("", "Namespace", Rule::Custom(builtin::namespace_readiness)),
    ("", "PersistentVolumeClaim", Rule::Custom(builtin::pvc_readiness)),
    ("", "Pod", Rule::Custom(builtin::pod_readiness)),
    ("", "Service", Rule::Custom(builtin::service_readiness)),
    ("apps", "ReplicaSet", Rule::Custom(builtin::replica_set_readiness)),
    ("batch", "Job", Rule::Custom(builtin::job_readiness)),
    ("autoscaling", "HorizontalPodAutoscaler", Rule::Custom(builtin::hpa_readiness)),
    ("policy", "PodDisruptionBudget", Rule::Custom(builtin::pdb_readiness)),
    ("apiextensions.k8s.io", "CustomResourceDefinition", Rule::Custom(builtin::crd_readiness)),
    ("apiregistration.k8s.io", "APIService", require_conditions(&["Available"])),
    ("gateway.networking.k8s.io", "Gateway", require_conditions(&["Accepted", "Programmed"])),
    // Argo.
    ("argoproj.io", "Rollout", Rule::Custom(argo::rollout_readiness)),
    ("argoproj.io", "Application", Rule::Custom(argo_cd::readiness)),
    ("argoproj.io", "ApplicationSet", require_conditions(&["ResourcesUpToDate"])),
    // Flux. HelmRepository, Alert and Provider are omitted because some have no controller and no conditions.
    ("kustomize.toolkit.fluxcd.io", "Kustomization", READY_RULE),
    ("helm.toolkit.fluxcd.io", "HelmRelease", READY_RULE),
    ("source.toolkit.fluxcd.io", "GitRepository", READY_RULE),
    ("source.toolkit.fluxcd.io", "OCIRepository", READY_RULE),
    ("source.toolkit.fluxcd.io", "Bucket", READY_RULE),
    ("source.toolkit.fluxcd.io", "HelmChart", READY_RULE),
    ("image.toolkit.fluxcd.io", "ImageRepository", READY_RULE),
    ("image.toolkit.fluxcd.io", "ImagePolicy", READY_RULE),
    ("image.toolkit.fluxcd.io", "ImageUpdateAutomation", READY_RULE),
    ("notification.toolkit.fluxcd.io", "Receiver", READY_RULE),
    // cert-manager. A certificate is `Issuing` during renewal and stays valid.
    ("cert-manager.io", "Certificate", READY_RULE),
    ("cert-manager.io", "Issuer", READY_RULE),
    ("cert-manager.io", "ClusterIssuer", READY_RULE),
    (
        "cert-manager.io",
        "CertificateRequest",
        Rule::Conditions { ready: &["Ready"], busy: &[], failed: &["Denied", "InvalidRequest"] },
    ),
    // OpenKruise.
    (
        "apps.kruise.io",
        "CloneSet",
        Rule::Counts(&[
            count("updated", "/status/updatedReplicas", "/status/expectedUpdatedReplicas", ""),
            count("updated and ready", "/status/updatedReadyReplicas", "/status/expectedUpdatedReplicas", ""),
            count("available", "/status/availableReplicas", "/spec/replicas", ""),
        ]),
    ),
    (
        "apps.kruise.io",
        "StatefulSet",
        Rule::Counts(&[
            count("updated", "/status/updatedReplicas", "/spec/replicas", PARTITION_PATH),
            count("available", "/status/availableReplicas", "/spec/replicas", ""),
        ]),
    ),
    (
        "apps.kruise.io",
        "DaemonSet",
        Rule::Counts(&[
            count("updated", "/status/updatedNumberScheduled", "/status/desiredNumberScheduled", PARTITION_PATH),
            count("available", "/status/numberAvailable", "/status/desiredNumberScheduled", ""),
        ]),
    ),
    ("apps.kruise.io", "BroadcastJob", Rule::Phase { path: "/status/phase", ready: "completed", failed: "failed" }),
    // Cluster API.
    ("cluster.x-k8s.io", "Cluster", MACHINES_RULE),
    ("cluster.x-k8s.io", "Machine", MACHINES_RULE),
    ("cluster.x-k8s.io", "MachineDeployment", MACHINES_RULE),
    ("cluster.x-k8s.io", "MachineSet", MACHINES_RULE),
    ("cluster.x-k8s.io", "MachinePool", MACHINES_RULE),
    ("controlplane.cluster.x-k8s.io", "KubeadmControlPlane", CONTROL_PLANE_RULE),
    // Other common kinds.
    ("keda.sh", "ScaledObject", READY_RULE),
    ("external-secrets.io", "ExternalSecret", READY_RULE),
    ("serving.knative.dev", "Service", READY_RULE),
];

/// Conditions that commonly signal readiness on other kinds. The first one present is used.
const COMMON_CONDITIONS: [&str; 4] = ["Ready", "Available", "Healthy", "Synced"];

/// Assesses an object by the rule for its kind, or else by the common conditions. An object with neither is
/// `Unchecked`.
pub(super) fn assess(group: &str, object: &Value) -> Readiness {
    let kind = object.kind();
    match RULES.iter().find(|(rule_group, rule_kind, _)| *rule_group == group && *rule_kind == kind) {
        Some((_, _, rule)) => rule.assess(object),
        None => match COMMON_CONDITIONS.iter().find(|name| condition(object, name).is_some()) {
            // Crossplane and the Prometheus operator keep an object ready when they cannot apply its new spec.
            Some(name) => check_conditions(object, &[*name, "Synced", "Reconciled"], &[], &[]),
            // Strimzi replaces `Ready` with `NotReady`.
            None => condition(object, "NotReady")
                .filter(|found| found.status == "True")
                .map_or(Readiness::Unchecked, |found| Readiness::InProgress(found.describe())),
        },
    }
}

impl Rule {
    fn assess(self, object: &Value) -> Readiness {
        match self {
            Self::Conditions { ready, busy, failed } => check_conditions(object, ready, busy, failed),
            Self::Phase { path, ready, failed } => check_phase(object, path, ready, failed),
            Self::Counts(counts) => check_counts(object, counts),
            Self::Custom(assess) => assess(object),
        }
    }
}

fn check_conditions(object: &Value, ready: &[&str], busy: &[&str], failed: &[&str]) -> Readiness {
    let describe_true_condition = |names: &[&str]| {
        conditions(object).find(|item| item.status == "True" && names.contains(&item.kind)).map(|item| item.describe())
    };
    if let Some(message) = describe_true_condition(failed) {
        return Readiness::Failed(message);
    }
    if let Some(message) = describe_true_condition(busy) {
        return Readiness::InProgress(message);
    }
    let mut present = ready.iter().filter_map(|name| condition(object, name)).peekable();
    if present.peek().is_none() {
        return Readiness::InProgress("the controller has not reported a status yet".to_owned());
    }
    let generation = integer_at(object, "/metadata/generation", 0);
    for item in present {
        if item.generation.is_some_and(|observed| observed < generation) {
            return Readiness::InProgress(format!("condition {} predates the change", item.kind));
        }
        if item.status != "True" {
            return Readiness::InProgress(item.describe());
        }
    }
    Readiness::Ready
}

fn check_phase(object: &Value, path: &str, ready: &str, failed: &str) -> Readiness {
    let phase = string_at(object, path);
    let message = match string_at(object, "/status/message") {
        _ if phase.is_empty() => "the controller has not reported a status yet".to_owned(),
        "" => format!("phase is {phase}"),
        message => format!("phase is {phase}: {message}"),
    };
    match phase {
        _ if phase == ready => Readiness::Ready,
        _ if phase == failed => Readiness::Failed(message),
        _ => Readiness::InProgress(message),
    }
}

fn check_counts(object: &Value, counts: &[Count]) -> Readiness {
    if object.pointer("/status/observedGeneration").is_none() {
        return Readiness::InProgress("the controller has not reported a status yet".to_owned());
    }
    for item in counts {
        let default = i64::from(item.target.starts_with("/spec/"));
        let target = integer_at(object, item.target, default)
            - if item.offset.is_empty() { 0 } else { integer_at(object, item.offset, 0) };
        let actual = integer_at(object, item.actual, 0);
        if actual < target {
            return Readiness::InProgress(format!("{actual} of {target} pods {}", item.label));
        }
    }
    Readiness::Ready
}
