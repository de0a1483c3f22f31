//! Diagnoses why a workload's pods are not ready and summarizes the cause in one sentence.
//!
//! Diagnosis is best effort: a failed lookup is skipped and never fails the reconcile.

use std::cmp::Reverse;
use std::time::Duration;

use crds::{LOG_HINT, PodEvidence};
use k8s_openapi::api::core::v1::{
    ContainerState, ContainerStateTerminated, ContainerStatus, Event, PersistentVolumeClaim, Pod,
};
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, LogParams};
use kube::{Api, Client, ResourceExt as _};
use serde::Serialize;
use tokio::time::timeout;

use super::evidence::{FailedPod, container_statuses, waiting_reason};
use super::health;
use crate::cluster::pods::{self, format_create_failure};
use crate::cluster::workload::Workload;
use crate::cluster::{Error, call};

/// Labels in which controllers record a pod's template revision.
const TEMPLATE_LABELS: [&str; 3] = ["pod-template-hash", "controller-revision-hash", "rollouts-pod-template-hash"];
/// Maximum number of Events listed per object.
const MAX_EVENTS: u32 = 100;
/// Maximum message length, in characters. The kubelet and admission plugins can be verbose.
const MAX_CHARS: usize = 400;
/// Maximum number of log bytes to read. The kubelet cuts off the end, so this allows for long lines.
const MAX_LOG_BYTES: i64 = 64 * 1024;
/// The deadline of each request for evidence. An unreachable kubelet must not withhold a verdict.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum length of the runtime's explanation of a failed start, which ends with the cause.
const MAX_START_ERROR_CHARS: usize = 150;
/// The start of the error that the kubelet sends with status 200, in place of a log that it has deleted.
const MISSING_LOG: &str = "unable to retrieve container logs for ";

/// Event reasons with which the Job controller marks a Job as failed.
const JOB_FAILURE_REASONS: [&str; 5] =
    ["BackoffLimitExceeded", "DeadlineExceeded", "FailedIndexes", "MaxFailedIndexesExceeded", "PodFailurePolicy"];

/// Diagnoses unready pods and objects in a member cluster.
#[derive(Clone)]
pub struct CauseFinder {
    /// Client for the member's API server.
    pub client: Client,
    /// Number of log lines of a failed container to keep as evidence. 0 disables this, because logs can contain data
    /// that not every hub user should see.
    pub log_lines: u8,
}

/// The owner of the pods to diagnose.
#[derive(Clone, Debug)]
pub struct PodOwner {
    /// Namespace of the owner and its pods.
    pub namespace: String,
    /// The owner's `metadata.uid`.
    pub uid: String,
    /// The selector of the owner's pods.
    pub selector: LabelSelector,
}

/// A pod that is not ready. Sorts with the most informative problem first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct PodProblem {
    certainty: Certainty,
    pod: String,
    text: String,
    failed: Box<FailedPod>,
}

/// How much the pod's own status reveals about a problem, most specific first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
enum Certainty {
    /// A container cannot start or keeps terminating.
    Container,
    /// The pod cannot be scheduled.
    Node,
    /// The pod is still starting. Only Events can explain a delay.
    Unknown,
}

/// The reason one pod is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodFault {
    certainty: Certainty,
    /// A verb phrase that follows "pod" or the pod's name.
    pub text: String,
}

/// The pod fields that are relevant to diagnosis.
#[derive(Clone, Debug, Default, Serialize)]
struct PodSummary {
    // Summaries are serialized only to measure their heap memory.
    #[serde(skip)]
    created: Option<Timestamp>,
    /// The pod's template revision. Empty if the owner's template is immutable.
    template: String,
    /// True if the pod failed with `restartPolicy: Always`, so that its owner replaces it.
    is_replaced: bool,
    problem: Option<PodProblem>,
}

impl PodSummary {
    fn from_pod(pod: &Pod) -> Self {
        let template = TEMPLATE_LABELS.iter().find_map(|label| pod.labels().get(*label));
        Self {
            created: pod.creation_timestamp().map(|time| time.0),
            template: template.cloned().unwrap_or_default(),
            is_replaced: restarts_always(pod) && phase(pod) == "Failed",
            problem: pod_problem(pod),
        }
    }
}

/// The diagnosis of an owner's unready pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodFinding {
    /// Human-readable description.
    pub text: String,
    /// True if the text names a fault and does not merely say that a pod is starting.
    pub is_certain: bool,
    /// The pod that the text is about.
    pub pod: Option<Box<FailedPod>>,
}

impl CauseFinder {
    /// Adds a pod diagnosis to an unhealthy workload whose controller has not reported a cause.
    ///
    /// The pods of a large workload are not listed while its update is making progress.
    pub async fn diagnose_workload(&self, namespace: &str, mut live: Workload, now_millis: i64) -> Workload {
        let is_observed = live.observed_generation >= live.generation;
        let workload_health = health(&live);
        let is_explained =
            workload_health.is_healthy() || workload_health.awaits_pod_deletion || live.problem.is_some();
        let is_stalled = live.is_stalled(now_millis);
        if is_explained || !is_observed || !(live.has_few_missing_pods() || is_stalled) {
            return live;
        }
        let selector = live.selector.clone();
        let owner = PodOwner { namespace: namespace.to_owned(), uid: live.uid.clone(), selector };
        let finding = self.diagnose_pods(&owner).await.filter(|finding| finding.is_certain || is_stalled);
        live.problem = finding.map(|finding| finding.text);
        live
    }

    /// Returns the reason the owner's pods are not ready, if one can be found.
    pub async fn diagnose_pods(&self, owner: &PodOwner) -> Option<PodFinding> {
        let certain_finding =
            |text: &str, pod| Some(PodFinding { text: crds::shorten_message(text, MAX_CHARS), is_certain: true, pod });
        let summarize = |pod: &Pod| Some(PodSummary::from_pod(pod));
        let pods = pods::list_mapped(&self.client, &owner.namespace, &owner.selector, summarize).await.ok()?;
        let newest_pod_time = pods.iter().filter_map(|pod| pod.created).max();
        let primary = primary_problem(pods);
        if let Some(problem) = primary.as_ref().filter(|problem| problem.certainty != Certainty::Unknown) {
            let claim = if problem.text.contains("PersistentVolumeClaim") {
                self.describe_unbound_pvc(&owner.namespace, problem).await
            } else {
                None
            };
            return certain_finding(
                &format!("{}{}", problem.text, claim.unwrap_or_default()),
                Some(problem.failed.clone()),
            );
        }
        // A `FailedCreate` Event is the only trace of a pod that could not be created.
        let failed_creates = self.list_warnings(&owner.namespace, &owner.uid).await;
        let failed_creates = failed_creates.iter().filter(|event| event.reason.as_deref() == Some("FailedCreate"));
        let failed_creates =
            failed_creates.filter(|event| event_time(event) >= newest_pod_time).max_by_key(|event| event_time(event));
        if let Some(message) = failed_creates.and_then(|event| event.message.as_deref()) {
            return certain_finding(&format_create_failure(message), None);
        }
        let PodProblem { pod, text, failed, .. } = primary?;
        let pod_warnings = self.list_warnings(&owner.namespace, &failed.uid).await;
        let Some(event) = pod_warnings.iter().max_by_key(|event| event_time(event)) else {
            return Some(PodFinding { text, is_certain: false, pod: Some(failed) });
        };
        certain_finding(&format!("pod '{pod}': {}", format_event(event)), Some(failed))
    }

    /// Returns a message suffix that names the pod's first unbound PVC and its storage class.
    async fn describe_unbound_pvc(&self, namespace: &str, problem: &PodProblem) -> Option<String> {
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let pod = call("read a pod", pods.get(&problem.pod)).await.ok()?;
        let volumes = pod.spec?.volumes.unwrap_or_default();
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), namespace);
        for name in
            volumes.into_iter().filter_map(|volume| volume.persistent_volume_claim).map(|claim| claim.claim_name)
        {
            let Some(claim) = call("read a PersistentVolumeClaim", claims.get_opt(&name)).await.ok()? else {
                return Some(format!("; PersistentVolumeClaim '{name}' not found"));
            };
            if claim.status.is_some_and(|status| status.phase.as_deref() == Some("Bound")) {
                continue;
            }
            let class = claim.spec.and_then(|spec| spec.storage_class_name).unwrap_or_default();
            let classes: Api<StorageClass> = Api::all(self.client.clone());
            let detail = match class.as_str() {
                "" => "no storage class is set".to_owned(),
                class if call("read a storage class", classes.get_opt(class)).await.ok()?.is_none() => {
                    format!("storage class '{class}' not found")
                }
                class => format!("no volume of storage class '{class}' is available yet; check the claim's Events"),
            };
            return Some(format!("; PersistentVolumeClaim '{name}' is not bound: {detail}"));
        }
        None
    }

    /// Returns the latest warning Event for an object, ignoring Events before `since`. Many controllers report problems
    /// only through Events.
    pub async fn latest_warning(&self, namespace: &str, uid: &str, since: Option<Timestamp>) -> Option<String> {
        // Events for cluster-scoped objects are in the `default` namespace.
        let namespace = if namespace.is_empty() { "default" } else { namespace };
        let pod_warnings = self.list_warnings(namespace, uid).await;
        let latest =
            pod_warnings.iter().filter(|event| event_time(event) >= since).max_by_key(|event| event_time(event))?;
        Some(crds::shorten_message(&format_event(latest), MAX_CHARS))
    }

    /// Determines how a Job finished from its Events, which are retained for an hour.
    ///
    /// Returns `Some(None)` if the Job completed and `Some(Some(reason))` if it failed. Returns `None` if it has not
    /// finished or the agent may not read Events.
    pub async fn find_job_result(&self, namespace: &str, uid: &str) -> Result<Option<Option<String>>, Error> {
        // Query each reason separately: a Job with many pods has more Events than the list limit.
        for reason in ["Completed"].iter().chain(&JOB_FAILURE_REASONS) {
            let matching = match self.list_events(namespace, &format!("{uid},reason={reason}")).await {
                Err(error) if error.is_forbidden() => return Ok(None),
                events => events?,
            };
            if let Some(event) = matching.first() {
                return Ok(Some((*reason != "Completed").then(|| format_event(event))));
            }
        }
        Ok(None)
    }

    /// Reads the warning Events and, if enabled, the log of a failed pod. Leaves out what the agent cannot read.
    pub async fn collect_evidence(&self, pod: Option<&FailedPod>) -> Option<Box<PodEvidence>> {
        let pod = pod?;
        let warnings = Box::pin(timeout(EVIDENCE_TIMEOUT, self.list_warnings(&pod.evidence.namespace, &pod.uid)));
        let mut warnings = warnings.await.unwrap_or_default();
        warnings.sort_by_key(|event| Reverse(event_time(event)));
        let events: Vec<String> = warnings.iter().map(format_event).collect();
        let mut log = None;
        if self.log_lines > 0 && pod.evidence.exit_code.is_some() {
            log = Some(Box::pin(timeout(EVIDENCE_TIMEOUT, self.read_log_tail(pod))).await.unwrap_or_default());
        }
        pod.to_evidence(&events, log)
    }

    async fn read_log_tail(&self, pod: &FailedPod) -> Vec<String> {
        let parameters = LogParams {
            container: pod.evidence.container.clone(),
            previous: pod.has_restarted,
            tail_lines: Some(self.log_lines.into()),
            limit_bytes: Some(MAX_LOG_BYTES),
            ..LogParams::default()
        };
        let api: Api<Pod> = Api::namespaced(self.client.clone(), &pod.evidence.namespace);
        let log = call("read a container log", api.logs(&pod.evidence.pod, &parameters)).await.unwrap_or_default();
        let lines = log.lines().filter(|line| !line.trim().is_empty() && !line.starts_with(MISSING_LOG));
        lines.take(self.log_lines.into()).map(str::to_owned).collect()
    }

    /// Returns the warning Events for an object, or an empty list if they cannot be read.
    async fn list_warnings(&self, namespace: &str, uid: &str) -> Vec<Event> {
        self.list_events(namespace, &format!("{uid},type=Warning")).await.unwrap_or_default()
    }

    async fn list_events(&self, namespace: &str, uid_and_filter: &str) -> Result<Vec<Event>, Error> {
        let api: Api<Event> = Api::namespaced(self.client.clone(), namespace);
        let parameters =
            ListParams::default().fields(&format!("involvedObject.uid={uid_and_filter}")).limit(MAX_EVENTS);
        Ok(call("list events", api.list(&parameters)).await?.items)
    }
}

/// Formats an Event's reason and message on one line.
fn format_event(event: &Event) -> String {
    let [reason, message] = [&event.reason, &event.message].map(|text| text.as_deref().unwrap_or_default().trim());
    format!("{reason}: {}", crds::one_line(message))
}

/// Returns the problem that best explains why the pods' owner is not ready.
///
/// Pods of the latest template take precedence. A replaced pod is ignored if a newer pod exists.
fn primary_problem(pods: Vec<PodSummary>) -> Option<PodProblem> {
    let latest = pods.iter().max_by_key(|pod| pod.created)?;
    let created = latest.created;
    let template = latest.template.clone();
    let relevant = pods.into_iter().filter(|pod| !pod.is_replaced || pod.created >= created);
    let problems = relevant.filter_map(|pod| Some((pod.template != template, pod.problem?)));
    problems.min().map(|(_, problem)| problem)
}

pub(super) fn event_time(event: &Event) -> Option<Timestamp> {
    let series = event.series.as_ref().and_then(|series| series.last_observed_time.as_ref().map(|time| time.0));
    let last = event.last_timestamp.as_ref().map(|time| time.0);
    series.or(last).or(event.event_time.as_ref().map(|time| time.0)).or(event.creation_timestamp().map(|time| time.0))
}

/// Returns true if the pod is meant to keep running, unlike the pod of a Job.
pub(super) fn restarts_always(pod: &Pod) -> bool {
    pod.spec.as_ref().and_then(|spec| spec.restart_policy.as_deref()).is_none_or(|policy| policy == "Always")
}

/// Returns true if a container of an unready pod cannot start or keeps terminating.
///
/// A failed first pull does not count. Registries and kubelets throttle pulls, most of all during a scale-up.
pub(super) fn has_container_fault(pod: &Pod) -> bool {
    let Some(status) = &pod.status else { return false };
    let mut all = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
    // A container that fails its liveness probe can exit with code 0.
    status.container_statuses.iter().flatten().any(|container| !container.ready && container.restart_count > 0)
        || all.any(|container| !awaits_first_pull(container) && container_fault(container, "", "").is_some())
}

pub(super) fn awaits_first_pull(container: &ContainerStatus) -> bool {
    matches!(waiting_reason(container), Some("ErrImagePull" | "ImagePullBackOff" | "RegistryUnavailable"))
        && container.last_state.as_ref().is_none_or(|state| state.terminated.is_none())
}

pub(super) fn phase(pod: &Pod) -> &str {
    pod.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or_default()
}

/// Returns the pod's fault, if any, labeled with the pod's name.
fn pod_problem(pod: &Pod) -> Option<PodProblem> {
    let PodFault { certainty, text } = pod_fault(pod)?;
    let name = pod.name_any();
    let text = format!("pod '{name}' {text}");
    let container = container_statuses(pod).find(|container| container_fault(container, "", "").is_some());
    let failed = FailedPod::new(pod, container.map(|container| container.name.as_str()));
    Some(PodProblem { certainty, pod: name, text, failed })
}

/// Describes a pod that is not ready. Returns `None` if it is ready, has succeeded, or is terminating.
pub fn describe_unready_pod(pod: &Pod) -> Option<Box<FailedPod>> {
    pod_problem(pod).map(|problem| problem.failed)
}

/// Returns the reason a pod is not ready, or `None` if it is ready, has succeeded, or is terminating.
pub fn pod_fault(pod: &Pod) -> Option<PodFault> {
    let status = pod.status.as_ref()?;
    let phase = phase(pod);
    if pods::is_terminating(pod) || pods::ready_condition(pod).is_some() || phase == "Succeeded" {
        return None;
    }
    let fault = |certainty, text: String| Some(PodFault { certainty, text });
    // The kubelet's reason for terminating the pod is more informative than the container states.
    if phase == "Failed"
        && let Some(reason) = status.reason.as_deref()
    {
        let message = status.message.as_deref().map_or_else(String::new, |message| format!(": {message}"));
        return fault(Certainty::Container, format!("failed: {reason}{message}"));
    }
    let name = pod.name_any();
    let namespace = pod.namespace().unwrap_or_default();
    if let Some(text) = container_statuses(pod).find_map(|item| container_fault(item, &namespace, &name)) {
        return fault(Certainty::Container, text);
    }
    let unscheduled =
        status.conditions.iter().flatten().find(|item| item.type_ == "PodScheduled" && item.status == "False");
    if let Some(unscheduled) = unscheduled {
        let message = unscheduled.message.as_deref().or(unscheduled.reason.as_deref()).unwrap_or_default();
        return fault(Certainty::Node, format!("cannot be scheduled: {message}"));
    }
    match phase {
        "Failed" => fault(Certainty::Container, "failed".to_owned()),
        "Running" => fault(Certainty::Unknown, "is running but not ready".to_owned()),
        _ => fault(Certainty::Unknown, "has not started yet".to_owned()),
    }
}

/// Formats a termination as "exit code 137 (`OOMKilled`)". Only the runtime's own message is included, because that of
/// a container can hold its log.
pub(super) fn format_exit(
    ContainerStateTerminated { exit_code, reason, message, .. }: &ContainerStateTerminated,
) -> String {
    match (reason.as_deref(), message) {
        (None | Some("Error" | "Completed"), _) => format!("exit code {exit_code}"),
        (Some(reason @ ("StartError" | "ContainerCannotRun")), Some(message)) => {
            format!(
                "exit code {exit_code} ({reason}: {})",
                crds::truncate_middle(&crds::one_line(message), MAX_START_ERROR_CHARS)
            )
        }
        (Some(reason), _) => format!("exit code {exit_code} ({reason})"),
    }
}

/// Describes a container that cannot start or terminated with an error.
fn container_fault(container: &ContainerStatus, namespace: &str, pod: &str) -> Option<String> {
    let state = container.state.clone().unwrap_or_default();
    let last_termination = container.last_state.as_ref().and_then(|state| state.terminated.as_ref());
    let name = &container.name;
    let describe_exit = |termination: &ContainerStateTerminated, prefix: &str, flag: &str| {
        let command = crds::command!("kubectl logs -n {namespace} {pod} -c {name}", namespace, pod, name) + flag;
        Some(format!("{prefix} with {}{LOG_HINT}{command}", format_exit(termination)))
    };
    let crash_loop = format!("has container '{name}' in CrashLoopBackOff, last terminated");
    match state {
        ContainerState { waiting: Some(waiting), .. } => {
            let reason = waiting.reason.unwrap_or_default();
            match (reason.as_str(), last_termination) {
                ("" | "ContainerCreating" | "PodInitializing", None) => None,
                ("" | "ContainerCreating" | "PodInitializing" | "CrashLoopBackOff", Some(last_termination)) => {
                    describe_exit(last_termination, &crash_loop, " --previous")
                }
                _ => {
                    let message = waiting.message.map_or_else(String::new, |message| format!(": {message}"));
                    Some(format!("has container '{name}' waiting: {reason}{message}"))
                }
            }
        }
        ContainerState { terminated: Some(terminated), .. } if terminated.exit_code != 0 => {
            describe_exit(&terminated, &format!("has container '{name}' terminated"), "")
        }
        // A crash-looping container is reported as running between crashes.
        ContainerState { running: Some(_), .. } if !container.ready => last_termination
            .filter(|last_termination| last_termination.exit_code != 0)
            .and_then(|last_termination| describe_exit(last_termination, &crash_loop, " --previous")),
        _ => None,
    }
}

#[cfg(test)]
#[path = "causes_test.rs"]
mod tests;
