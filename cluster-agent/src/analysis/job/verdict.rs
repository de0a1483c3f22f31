//! Decides what a Job and its pods say about the revision. No I/O.
//!
//! Kubernetes counts an evicted pod as a failed one, and a killed container also has an exit code. A failed Job is
//! therefore evidence only if one of its own containers exited by itself.

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde::Serialize;
use serde_json::Value;

use super::manifest::DEFAULT_DEADLINE_SECONDS;
use crate::cluster::pods;
use crate::health::readiness::{integer_at, items_at, string_at};

/// How long after its deadline a Job may remain unfinished, which allows for clock skew. Kubernetes does not enforce the
/// deadline of a Job that a webhook has suspended or handed to another controller.
const DEADLINE_GRACE_SECONDS: i64 = 300;

/// A container that exited with an error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct FailedContainer {
    pub pod: String,
    pub container: String,
    pub exit_code: i32,
}

/// The state of a Job that has not passed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum JobState {
    /// No pod has started.
    Starting,
    Suspended,
    Running,
    Failed(FailedContainer),
    /// The Job exceeded its deadline, in seconds.
    TimedOut(i64),
    /// The Job ended without evidence, for this reason.
    Interrupted(String),
}

/// The state of one pod of a Job.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) enum PodState {
    Pending,
    /// The pod is running or has succeeded.
    Started,
    Failed(FailedContainer),
    Interrupted(String),
}

impl PodState {
    pub fn of(pod: &Pod, job: &Value) -> Self {
        let Some(status) = &pod.status else { return Self::Pending };
        let interrupted = |reason: Option<&String>, message: Option<&String>| {
            let parts: Vec<_> = reason.into_iter().chain(message).map(|text| crds::one_line(text)).collect();
            Self::Interrupted(format!("its pod was stopped: {}", parts.join(": ")))
        };
        let disruption =
            status.conditions.iter().flatten().find(|item| item.type_ == "DisruptionTarget" && item.status == "True");
        match (status.phase.as_deref(), disruption) {
            (Some("Failed"), _) if status.reason.is_some() => {
                return interrupted(status.reason.as_ref(), status.message.as_ref());
            }
            (_, Some(condition)) => return interrupted(condition.reason.as_ref(), condition.message.as_ref()),
            _ if pods::is_terminating(pod) => return Self::Interrupted("its pod was deleted".to_owned()),
            (Some("Failed"), _) => {}
            (None | Some("Pending"), _) => return Self::Pending,
            _ => return Self::Started,
        }
        let containers = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
        let errors = containers.filter_map(|container| {
            let exit = container.state.as_ref()?.terminated.as_ref().filter(|exit| exit.exit_code != 0)?;
            // The other reasons come from the node: StartError, ContainerStatusUnknown, OOMKilled and so on.
            Some((container, exit, exit.reason.as_deref().is_none_or(|reason| reason == "Error")))
        });
        match errors.min_by_key(|(container, _, has_exited)| (!is_test_container(container, job), *has_exited)) {
            Some((container, exit, true)) if is_test_container(container, job) => Self::Failed(FailedContainer {
                pod: pod.name_any(),
                container: container.name.clone(),
                exit_code: exit.exit_code,
            }),
            Some((container, _, true)) => Self::Interrupted(format!("sidecar '{}' failed", container.name)),
            Some((_, exit, false)) => interrupted(exit.reason.as_ref(), exit.message.as_ref()),
            None => Self::Interrupted("its pod failed without an exit code".to_owned()),
        }
    }
}

/// Returns false for an injected container, and for a sidecar, which the kubelet kills when the other containers end.
fn is_test_container(status: &ContainerStatus, job: &Value) -> bool {
    let init = items_at(job, "/spec/template/spec/initContainers").filter(|item| item["restartPolicy"] != "Always");
    init.chain(items_at(job, "/spec/template/spec/containers")).any(|container| container["name"] == *status.name)
}

/// Returns the reason of a true condition. The second type announces the first, which waits for all pods to terminate.
/// A pod on a lost node never does.
fn condition_reason<'a>(job: &'a Value, types: [&str; 2]) -> Option<&'a str> {
    items_at(job, "/status/conditions")
        .find(|item| item["status"] == "True" && types.contains(&string_at(item, "/type")))
        .map(|item| string_at(item, "/reason"))
}

/// Returns true if the Job is complete and a pod has succeeded.
pub(super) fn has_passed(job: &Value) -> bool {
    condition_reason(job, ["Complete", "SuccessCriteriaMet"]).is_some() && integer_at(job, "/status/succeeded", 0) > 0
}

/// Returns the reason for which Kubernetes failed the Job, if it has.
pub(super) fn failure_reason(job: &Value) -> Option<&str> {
    condition_reason(job, ["Failed", "FailureTarget"])
}

/// Returns the state of a Job that has not passed.
pub(super) fn assess(job: &Value, pods: &[PodState], now: Timestamp) -> JobState {
    let deadline = integer_at(job, "/spec/activeDeadlineSeconds", DEFAULT_DEADLINE_SECONDS);
    let Some(reason) = failure_reason(job) else {
        let created = string_at(job, "/metadata/creationTimestamp").parse().unwrap_or(now);
        return match () {
            () if now.as_second() - created.as_second() - DEADLINE_GRACE_SECONDS > deadline => {
                JobState::TimedOut(deadline)
            }
            () if job["spec"]["suspend"] == true => JobState::Suspended,
            () if pods.iter().all(|pod| *pod == PodState::Pending) => JobState::Starting,
            () => JobState::Running,
        };
    };
    // Interrupted pods must not use up the retries that the author allowed.
    let tolerated = match reason {
        "BackoffLimitExceeded" => integer_at(job, "/spec/backoffLimit", 0),
        _ => 0,
    };
    let mut failures =
        pods.iter().filter_map(|pod| if let PodState::Failed(failed) = pod { Some(failed) } else { None });
    if let Some(failed) = failures.nth(tolerated.try_into().unwrap_or(0)) {
        return JobState::Failed(failed.clone());
    }
    if reason == "DeadlineExceeded" {
        return JobState::TimedOut(deadline);
    }
    let cause =
        pods.iter().find_map(|pod| if let PodState::Interrupted(cause) = pod { Some(cause.as_str()) } else { None });
    JobState::Interrupted(cause.unwrap_or("its pod was evicted or deleted").to_owned())
}
