//! Causes: what keeps the pods of a workload from serving, in one sentence that helps a person. What can't be found out is
//! left out, as no explanation is worth a failure.

use crds::LOG_HINT;
use k8s_openapi::api::core::v1::{
    ContainerState, ContainerStateTerminated, ContainerStatus, Event, PersistentVolumeClaim, Pod,
};
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, LogParams};
use kube::{Api, Client, ResourceExt as _};

use super::health::health;
use super::pods;
use super::workload::Workload;
use crate::cluster::{Error, call};

/// Labels in which controllers write the revision of the template that a pod was made from.
const TEMPLATE_LABELS: [&str; 3] = ["pod-template-hash", "controller-revision-hash", "rollouts-pod-template-hash"];
/// Events looked at for one object.
const MOST_EVENTS: u32 = 100;
/// Longest sentence, in characters: the kubelet and admission plugins may say a lot.
const MAX_CHARS: usize = 400;
/// Most characters of a log in a sentence: its end is kept.
const MAX_LOG_CHARS: usize = 200;
/// Most bytes of a log that are read.
const MAX_LOG_BYTES: i64 = 4096;

/// Reasons for which the controller of Jobs gives one up.
const ENDS_OF_JOBS: [&str; 5] =
    ["BackoffLimitExceeded", "DeadlineExceeded", "FailedIndexes", "MaxFailedIndexesExceeded", "PodFailurePolicy"];

/// Looks for causes in a member.
#[derive(Clone)]
pub struct Causes {
    /// The member's API server.
    pub client: Client,
    /// Lines of a failed container's log that are repeated; 0: none, as logs may hold what is not for everybody who sees
    /// the hub.
    pub log_lines: u8,
}

/// The owner of the pods that are looked at.
#[derive(Clone, Debug)]
pub struct Owner {
    /// Namespace of the owner and its pods.
    pub namespace: String,
    /// The owner's metadata.uid.
    pub uid: String,
    /// The selector of the owner's pods.
    pub selector: LabelSelector,
}

/// A pod that doesn't serve. The order is that of how much is known: what comes first says most.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Trouble {
    certainty: Certainty,
    pod: String,
    uid: String,
    text: String,
    log: Option<LogOf>,
}

/// The log that tells why a container has ended.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LogOf {
    container: String,
    /// True if the container has been started again since.
    previous: bool,
}

/// The certainty of a trouble: how much the pod's own status tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Certainty {
    /// A container can't start, or ends again and again.
    Container,
    /// No node takes the pod.
    Node,
    /// The pod is on its way, and only Events may tell why it takes long.
    Unknown,
}

/// A fault that keeps one pod from serving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    certainty: Certainty,
    /// The fault in words that go on after "it" or the pod's name.
    pub text: String,
    log: Option<LogOf>,
}

/// A pod, as far as causes go.
#[derive(Clone, Debug, Default)]
struct PodFacts {
    created: Option<Timestamp>,
    /// The revision of the template that the pod was made from; empty where its owner has one template for ever.
    template: String,
    /// True if the owner makes another pod in its place: this one has ended, and was to run for ever.
    is_replaced: bool,
    trouble: Option<Trouble>,
}

impl PodFacts {
    fn of(pod: &Pod) -> Self {
        let template = TEMPLATE_LABELS.iter().find_map(|label| pod.labels().get(*label));
        let is_to_last =
            pod.spec.as_ref().and_then(|spec| spec.restart_policy.as_deref()).is_none_or(|policy| policy == "Always");
        Self {
            created: pod.creation_timestamp().map(|time| time.0),
            template: template.cloned().unwrap_or_default(),
            is_replaced: is_to_last && phase(pod) == "Failed",
            trouble: trouble(pod),
        }
    }
}

/// The finding about pods that don't serve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodFinding {
    /// The finding in words, for people.
    pub text: String,
    /// True if the text says what is wrong, and not only that a pod is on its way.
    pub is_certain: bool,
}

impl Causes {
    /// Adds what keeps a workload's pods from serving, where it isn't healthy and its controller has not said it. While a
    /// large one is being updated its many pods aren't listed at each change.
    pub async fn explained(&self, namespace: &str, mut live: Workload, now_millis: i64) -> Workload {
        let seen = live.observed_generation >= live.generation;
        let judged = health(&live);
        let is_clear = judged.is_healthy() || judged.awaits_owner || live.complaint.is_some();
        let stands_still = live.stands_still(now_millis);
        if is_clear || !seen || !(live.lacks_few() || stands_still) {
            return live;
        }
        let selector = live.selector.clone();
        let owner = Owner { namespace: namespace.to_owned(), uid: live.uid.clone(), selector };
        let found = self.find(&owner).await.filter(|found| found.is_certain || stands_still);
        live.complaint = found.map(|found| found.text);
        live
    }

    /// Finds what keeps an owner's pods from serving.
    pub async fn find(&self, owner: &Owner) -> Option<PodFinding> {
        let certain = |text: &str| Some(PodFinding { text: crds::shortened(text, MAX_CHARS), is_certain: true });
        let view = |pod: &Pod| Some(PodFacts::of(pod));
        let pods = pods::views(&self.client, &owner.namespace, &owner.selector, view).await.ok()?;
        let latest = pods.iter().filter_map(|pod| pod.created).max();
        let first = foremost(pods);
        if let Some(known) = first.as_ref().filter(|one| one.certainty != Certainty::Unknown) {
            let log = self.end_of_log(&owner.namespace, known).await;
            let claim = if known.text.contains("PersistentVolumeClaim") {
                self.unbound(&owner.namespace, known).await
            } else {
                None
            };
            return certain(&format!("{}{log}{}", known.text, claim.unwrap_or_default()));
        }
        // Pods that can't be made leave no trace but this.
        let refused = self.warnings(&owner.namespace, &owner.uid).await;
        let refused = refused.iter().filter(|event| event.reason.as_deref() == Some("FailedCreate"));
        let refused = refused.filter(|event| happened(event) >= latest).max_by_key(|event| happened(event));
        if let Some(message) = refused.and_then(|event| event.message.as_deref()) {
            return certain(&refusal(message));
        }
        let Trouble { pod, uid, text, .. } = first?;
        let warned = self.warnings(&owner.namespace, &uid).await;
        let Some(event) = warned.iter().max_by_key(|event| happened(event)) else {
            return Some(PodFinding { text, is_certain: false });
        };
        certain(&format!("pod '{pod}': {}", words(event)))
    }

    /// Names the first claim of a pod that is not bound, to be added to a sentence, and its storage class if that is missing.
    async fn unbound(&self, namespace: &str, trouble: &Trouble) -> Option<String> {
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let pod = call("read a pod", pods.get(&trouble.pod)).await.ok()?;
        let volumes = pod.spec?.volumes.unwrap_or_default();
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), namespace);
        for name in
            volumes.into_iter().filter_map(|volume| volume.persistent_volume_claim).map(|claim| claim.claim_name)
        {
            let Some(claim) = call("read a claim", claims.get_opt(&name)).await.ok()? else {
                return Some(format!("; there is no PersistentVolumeClaim '{name}'"));
            };
            if claim.status.is_some_and(|status| status.phase.as_deref() == Some("Bound")) {
                continue;
            }
            let class = claim.spec.and_then(|spec| spec.storage_class_name).unwrap_or_default();
            let classes: Api<StorageClass> = Api::all(self.client.clone());
            let why = match class.as_str() {
                "" => "it has no storage class".to_owned(),
                class if call("read a storage class", classes.get_opt(class)).await.ok()?.is_none() => {
                    format!("there is no storage class '{class}'")
                }
                class => format!("its storage class is '{class}'"),
            };
            return Some(format!("; PersistentVolumeClaim '{name}' is not bound: {why}"));
        }
        None
    }

    /// The latest warning about an object itself since this time; none: since ever. Many controllers say what is wrong
    /// nowhere else.
    pub async fn warning(&self, namespace: &str, uid: &str, since: Option<Timestamp>) -> Option<String> {
        // Events about objects without a namespace are in this one.
        let namespace = if namespace.is_empty() { "default" } else { namespace };
        let warned = self.warnings(namespace, uid).await;
        let latest = warned.iter().filter(|event| happened(event) >= since).max_by_key(|event| happened(event))?;
        Some(crds::shortened(&words(latest), MAX_CHARS))
    }

    /// Tells how a Job has ended, as its controller has told, and as is known for an hour: complete, or failed for a reason.
    /// None: it has not, or the agent may not read Events.
    pub async fn end_of_job(&self, namespace: &str, uid: &str) -> Result<Option<Option<String>>, Error> {
        // Each by its reason: a Job with many pods has more Events than are listed.
        for reason in ["Completed"].iter().chain(&ENDS_OF_JOBS) {
            let told = match self.list_events(namespace, &format!("{uid},reason={reason}")).await {
                Err(error) if error.is_forbidden() => return Ok(None),
                events => events?,
            };
            if let Some(event) = told.first() {
                return Ok(Some((*reason != "Completed").then(|| words(event))));
            }
        }
        Ok(None)
    }

    /// The end of a failed container's log, to be added to a sentence; empty where it is not wanted or can't be read.
    async fn end_of_log(&self, namespace: &str, trouble: &Trouble) -> String {
        let Some(LogOf { container, previous }) = trouble.log.as_ref().filter(|_| self.log_lines > 0) else {
            return String::new();
        };
        let parameters = LogParams {
            container: Some(container.clone()),
            previous: *previous,
            tail_lines: Some(self.log_lines.into()),
            limit_bytes: Some(MAX_LOG_BYTES),
            ..LogParams::default()
        };
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let log = call("read a log", api.logs(&trouble.pod, &parameters)).await.unwrap_or_default();
        let lines: Vec<&str> = log.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        let text = lines.join(" / ");
        let skipped = text.chars().count().saturating_sub(MAX_LOG_CHARS);
        let end: String = text.chars().skip(skipped).collect();
        if end.is_empty() { end } else { format!("; it ends: {end}") }
    }

    /// Warnings about one object; none where they can't be read.
    async fn warnings(&self, namespace: &str, uid: &str) -> Vec<Event> {
        self.list_events(namespace, &format!("{uid},type=Warning")).await.unwrap_or_default()
    }

    async fn list_events(&self, namespace: &str, which: &str) -> Result<Vec<Event>, Error> {
        let api: Api<Event> = Api::namespaced(self.client.clone(), namespace);
        let parameters = ListParams::default().fields(&format!("involvedObject.uid={which}")).limit(MOST_EVENTS);
        Ok(call("list events", api.list(&parameters)).await?.items)
    }
}

/// An event's reason and message, on one line.
fn words(event: &Event) -> String {
    let [reason, message] = [&event.reason, &event.message].map(|text| text.as_deref().unwrap_or_default().trim());
    format!("{reason}: {}", crds::one_line(message))
}

/// The trouble that says most about why the owner of these pods waits. Pods of the latest template come first, and one
/// that was replaced says nothing while there is a later one.
fn foremost(pods: Vec<PodFacts>) -> Option<Trouble> {
    let latest = pods.iter().max_by_key(|pod| pod.created)?;
    let (created, template) = (latest.created, latest.template.clone());
    let counts = pods.into_iter().filter(|pod| !pod.is_replaced || pod.created >= created);
    let troubles = counts.filter_map(|pod| Some((pod.template != template, pod.trouble?)));
    troubles.min().map(|(_, trouble)| trouble)
}

fn happened(event: &Event) -> Option<Timestamp> {
    let series = event.series.as_ref().and_then(|series| series.last_observed_time.as_ref().map(|time| time.0));
    let last = event.last_timestamp.as_ref().map(|time| time.0);
    series.or(last).or(event.event_time.as_ref().map(|time| time.0)).or(event.creation_timestamp().map(|time| time.0))
}

/// The message of a controller about pods that it can't make, without their names: each try has another one.
pub fn refusal(message: &str) -> String {
    let said = message.split_once(" is forbidden: ").map(|(_, said)| said);
    let said = said.or_else(|| message.split_once("Error creating: ").map(|(_, said)| said)).unwrap_or(message);
    format!("its pods are refused: {}", crds::one_line(said))
}

fn phase(pod: &Pod) -> &str {
    pod.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or_default()
}

/// The trouble of a pod among others of its owner.
fn trouble(pod: &Pod) -> Option<Trouble> {
    let Fault { certainty, text, log } = fault(pod)?;
    let name = pod.name_any();
    let text = format!("pod '{name}' {text}");
    Some(Trouble { certainty, pod: name, uid: pod.uid().unwrap_or_default(), text, log })
}

/// The fault that keeps a pod from serving; none where it serves, has done its work, or is on its way out.
pub fn fault(pod: &Pod) -> Option<Fault> {
    let (status, phase) = (pod.status.as_ref()?, phase(pod));
    if pods::is_terminating(pod) || pods::ready(pod).is_some() || phase == "Succeeded" {
        return None;
    }
    let known = |certainty, text: String| Some(Fault { certainty, text, log: None });
    // Why the kubelet has ended a pod says more than how its containers took it.
    if let Some(reason) = status.reason.as_deref().filter(|_| phase == "Failed") {
        let message = status.message.as_deref().map_or_else(String::new, |message| format!(": {message}"));
        return known(Certainty::Container, format!("has failed: {reason}{message}"));
    }
    let (name, namespace) = (pod.name_any(), pod.namespace().unwrap_or_default());
    let mut containers =
        status.init_container_statuses.iter().flatten().chain(status.container_statuses.iter().flatten());
    if let Some((text, log)) = containers.find_map(|one| broken(one, &namespace, &name)) {
        return Some(Fault { certainty: Certainty::Container, text, log });
    }
    let unscheduled =
        status.conditions.iter().flatten().find(|one| one.type_ == "PodScheduled" && one.status == "False");
    if let Some(unscheduled) = unscheduled {
        let message = unscheduled.message.as_deref().or(unscheduled.reason.as_deref()).unwrap_or_default();
        return known(Certainty::Node, format!("is on no node: {message}"));
    }
    match phase {
        "Failed" => known(Certainty::Container, "has failed".to_owned()),
        "Running" => known(Certainty::Unknown, "runs, but is not ready".to_owned()),
        _ => known(Certainty::Unknown, "has not started yet".to_owned()),
    }
}

/// The fault of a container that can't start, or has ended badly, and the log that may tell more.
fn broken(container: &ContainerStatus, namespace: &str, pod: &str) -> Option<(String, Option<LogOf>)> {
    let state = container.state.clone().unwrap_or_default();
    let before = container.last_state.as_ref().and_then(|state| state.terminated.as_ref());
    let name = &container.name;
    let ended = |one: &ContainerStateTerminated, what: &str, previous: bool| {
        let reason = one.reason.as_deref().filter(|reason| !matches!(*reason, "Error" | "Completed"));
        let reason = reason.map_or_else(String::new, |reason| format!(" ({reason})"));
        let flag = if previous { " --previous" } else { "" };
        let command = format!("kubectl logs -n {namespace} {pod} -c {name}{flag}");
        let text = format!("{what} with exit code {}{reason}{LOG_HINT}{command}", one.exit_code);
        Some((text, Some(LogOf { container: name.clone(), previous })))
    };
    let crashes = format!("has a container '{name}' that crashes again and again (CrashLoopBackOff), last");
    match state {
        ContainerState { waiting: Some(waiting), .. } => {
            let reason = waiting.reason.unwrap_or_default();
            match (reason.as_str(), before) {
                ("" | "ContainerCreating" | "PodInitializing", None) => None,
                ("" | "ContainerCreating" | "PodInitializing" | "CrashLoopBackOff", Some(before)) => {
                    ended(before, &crashes, true)
                }
                _ => {
                    let message = waiting.message.map_or_else(String::new, |message| format!(": {message}"));
                    Some((format!("has a container '{name}' that waits: {reason}{message}"), None))
                }
            }
        }
        ContainerState { terminated: Some(now), .. } if now.exit_code != 0 => {
            ended(&now, &format!("has a container '{name}' that ended"), false)
        }
        // Between two crashes it runs.
        ContainerState { running: Some(_), .. } if !container.ready => {
            before.filter(|before| before.exit_code != 0).and_then(|before| ended(before, &crashes, true))
        }
        _ => None,
    }
}

#[cfg(test)]
#[path = "causes_test.rs"]
mod tests;
