//! The rules that tell whether objects of a kind work: one table for all kinds that the agent knows more of than their
//! conditions. No I/O.
//!
//! The meaning is that of each project's own controllers, as kstatus, Flux and Argo CD read it too. Workloads of
//! apps/v1 are judged in [`super::super::health`].

use serde_json::Value;

use super::argo;
use super::kind_rules as own;
use super::readiness::{Readiness, condition, conditions, number, text};

/// The rule for what an object has to say of itself to be ready.
#[derive(Clone, Copy)]
pub(super) enum Rule {
    /// At least one of the `ready` conditions is there, and all that are there are True. One of `busy` that is True
    /// means that it is on its way, one of `failed` that it can't get there.
    Conditions { ready: &'static [&'static str], busy: &'static [&'static str], failed: &'static [&'static str] },
    /// The word at `path` is this one; `failed` means that it can't get there.
    Phase { path: &'static str, ready: &'static str, failed: &'static str },
    /// Each number of the status has reached another one.
    Counts(&'static [Count]),
    /// A function of its own, for what takes more than a table.
    Own(fn(&Value) -> Readiness),
}

/// A number that has to reach another one.
#[derive(Clone, Copy)]
pub(super) struct Count {
    /// The name of what is counted, for people.
    what: &'static str,
    /// The path of the number, in the status.
    have: &'static str,
    /// The path of the number that it has to reach. One that is missing is 1 in a specification, as the default of
    /// `replicas` is, and 0 in a status, where zeros are left out.
    want: &'static str,
    /// The path of a number by which less is enough.
    less: &'static str,
}

const fn count(what: &'static str, have: &'static str, want: &'static str, less: &'static str) -> Count {
    Count { what, have, want, less }
}

const fn says(ready: &'static [&'static str]) -> Rule {
    Rule::Conditions { ready, busy: &[], failed: &[] }
}

const READY: Rule = says(&["Ready"]);
/// Cluster API names its conditions anew from one version to the next: what is there counts.
const MACHINES_READY: &[&str] = &["Ready", "Available", "MachinesUpToDate", "UpToDate"];
/// Machines that are not replaced are ready, also while an autoscaler adds others.
const MACHINES: Rule = Rule::Conditions { ready: MACHINES_READY, busy: &["RollingOut"], failed: &[] };
/// A control plane is available with its first machine, and nobody but its owner changes their number.
const CONTROL_PLANE: Rule =
    Rule::Conditions { ready: MACHINES_READY, busy: &["RollingOut", "ScalingUp", "ScalingDown"], failed: &[] };
const PARTITION: &str = "/spec/updateStrategy/rollingUpdate/partition";

/// The rules, by API group and kind.
const RULES: [(&str, &str, Rule); 41] = [
    ("", "Namespace", Rule::Own(own::namespace)),
    ("", "PersistentVolumeClaim", Rule::Own(own::claim)),
    ("", "Pod", Rule::Own(own::pod)),
    ("", "Service", Rule::Own(own::service)),
    ("apps", "ReplicaSet", Rule::Own(own::replica_set)),
    ("batch", "Job", Rule::Own(own::job)),
    ("autoscaling", "HorizontalPodAutoscaler", Rule::Own(own::autoscaler)),
    ("policy", "PodDisruptionBudget", Rule::Own(own::budget)),
    ("apiextensions.k8s.io", "CustomResourceDefinition", Rule::Own(own::definition)),
    ("apiregistration.k8s.io", "APIService", says(&["Available"])),
    ("gateway.networking.k8s.io", "Gateway", says(&["Accepted", "Programmed"])),
    // Argo.
    ("argoproj.io", "Rollout", Rule::Own(argo::rollout)),
    ("argoproj.io", "Application", Rule::Own(argo::application)),
    ("argoproj.io", "ApplicationSet", says(&["ResourcesUpToDate"])),
    // Flux. Of HelmRepository, Alert and Provider some have no controller, and no conditions.
    ("kustomize.toolkit.fluxcd.io", "Kustomization", READY),
    ("helm.toolkit.fluxcd.io", "HelmRelease", READY),
    ("source.toolkit.fluxcd.io", "GitRepository", READY),
    ("source.toolkit.fluxcd.io", "OCIRepository", READY),
    ("source.toolkit.fluxcd.io", "Bucket", READY),
    ("source.toolkit.fluxcd.io", "HelmChart", READY),
    ("image.toolkit.fluxcd.io", "ImageRepository", READY),
    ("image.toolkit.fluxcd.io", "ImagePolicy", READY),
    ("image.toolkit.fluxcd.io", "ImageUpdateAutomation", READY),
    ("notification.toolkit.fluxcd.io", "Receiver", READY),
    // cert-manager. A certificate that is being renewed is `Issuing`, and valid all the while.
    ("cert-manager.io", "Certificate", READY),
    ("cert-manager.io", "Issuer", READY),
    ("cert-manager.io", "ClusterIssuer", READY),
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
            count("updated", "/status/updatedReplicas", "/spec/replicas", PARTITION),
            count("available", "/status/availableReplicas", "/spec/replicas", ""),
        ]),
    ),
    (
        "apps.kruise.io",
        "DaemonSet",
        Rule::Counts(&[
            count("updated", "/status/updatedNumberScheduled", "/status/desiredNumberScheduled", PARTITION),
            count("available", "/status/numberAvailable", "/status/desiredNumberScheduled", ""),
        ]),
    ),
    ("apps.kruise.io", "BroadcastJob", Rule::Phase { path: "/status/phase", ready: "completed", failed: "failed" }),
    // Cluster API.
    ("cluster.x-k8s.io", "Cluster", MACHINES),
    ("cluster.x-k8s.io", "Machine", MACHINES),
    ("cluster.x-k8s.io", "MachineDeployment", MACHINES),
    ("cluster.x-k8s.io", "MachineSet", MACHINES),
    ("cluster.x-k8s.io", "MachinePool", MACHINES),
    ("controlplane.cluster.x-k8s.io", "KubeadmControlPlane", CONTROL_PLANE),
    // Others that many clusters have.
    ("keda.sh", "ScaledObject", READY),
    ("external-secrets.io", "ExternalSecret", READY),
    ("serving.knative.dev", "Service", READY),
];

/// Conditions by which any other kind may say that it works; the first that is there counts.
const USUAL: [&str; 4] = ["Ready", "Available", "Healthy", "Synced"];

/// Judges an object by the rule for its kind; else by the usual conditions. One without either is applied, and nobody
/// can say more.
pub(super) fn judge(group: &str, object: &Value) -> Readiness {
    let kind = text(object, "/kind");
    match RULES.iter().find(|(of, named, _)| *of == group && *named == kind) {
        Some((_, _, rule)) => rule.judge(object),
        None => match USUAL.iter().find(|name| condition(object, name).is_some()) {
            Some(name) => by_conditions(object, &[name], &[], &[]),
            None => Readiness::Unchecked,
        },
    }
}

impl Rule {
    fn judge(self, object: &Value) -> Readiness {
        match self {
            Self::Conditions { ready, busy, failed } => by_conditions(object, ready, busy, failed),
            Self::Phase { path, ready, failed } => by_phase(object, path, (ready, failed)),
            Self::Counts(counts) => by_counts(object, counts),
            Self::Own(judge) => judge(object),
        }
    }
}

fn by_conditions(object: &Value, ready: &[&str], busy: &[&str], failed: &[&str]) -> Readiness {
    let is_true = |names: &[&str]| {
        conditions(object).find(|one| one.status == "True" && names.contains(&one.kind)).map(|one| one.words())
    };
    if let Some(words) = is_true(failed) {
        return Readiness::Failed(words);
    }
    if let Some(words) = is_true(busy) {
        return Readiness::InProgress(words);
    }
    let mut said = ready.iter().filter_map(|name| condition(object, name)).peekable();
    if said.peek().is_none() {
        return Readiness::InProgress("its controller has not said yet how it is".to_owned());
    }
    let generation = number(object, "/metadata/generation", 0);
    for one in said {
        if one.generation.is_some_and(|seen| seen < generation) {
            return Readiness::InProgress(format!("its condition {} is of before the change", one.kind));
        }
        if one.status != "True" {
            return Readiness::InProgress(one.words());
        }
    }
    Readiness::Ready
}

pub(super) fn by_phase(object: &Value, path: &str, (ready, failed): (&str, &str)) -> Readiness {
    let phase = text(object, path);
    let message = match text(object, "/status/message") {
        _ if phase.is_empty() => "its controller has not said yet how it is".to_owned(),
        "" => format!("it is {phase}"),
        message => format!("it is {phase}: {message}"),
    };
    match phase {
        _ if phase == ready => Readiness::Ready,
        _ if phase == failed => Readiness::Failed(message),
        _ => Readiness::InProgress(message),
    }
}

fn by_counts(object: &Value, counts: &[Count]) -> Readiness {
    if object.pointer("/status/observedGeneration").is_none() {
        return Readiness::InProgress("its controller has not said yet how it is".to_owned());
    }
    for one in counts {
        let default = i64::from(one.want.starts_with("/spec/"));
        let want =
            number(object, one.want, default) - if one.less.is_empty() { 0 } else { number(object, one.less, 0) };
        let have = number(object, one.have, 0);
        if have < want {
            return Readiness::InProgress(format!("{have} of {want} pods {}", one.what));
        }
    }
    Readiness::Ready
}
