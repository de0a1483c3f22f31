//! Picks the container that explains a failed pod, and bounds what is reported about it. No I/O.

use crds::PodEvidence;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::ResourceExt as _;
use serde::Serialize;

/// The limits of the CRD schema.
const MAX_EVENTS: usize = 5;
const MAX_LINE_CHARS: usize = 300;
const MAX_REASON_CHARS: usize = 64;

/// What the status of a pod says about its failure.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct FailedPod {
    /// Has no Events and no output yet.
    pub(super) evidence: PodEvidence,
    pub(super) uid: String,
    /// True if the log of the termination is that of the previous container.
    pub(super) has_restarted: bool,
    termination_message: Option<String>,
}

impl FailedPod {
    /// Describes a pod, and the container that is to blame, if any.
    pub fn new(pod: &Pod, container: Option<&str>) -> Box<Self> {
        let status = container_statuses(pod).find(|status| Some(status.name.as_str()) == container);
        let state = status.and_then(|status| status.state.as_ref());
        let current_exit = state.and_then(|state| state.terminated.as_ref());
        let exit = current_exit.or_else(|| status?.last_state.as_ref()?.terminated.as_ref());
        let reason = pod.status.as_ref().and_then(|status| status.reason.as_ref());
        let reason = reason.or_else(|| exit?.reason.as_ref()).or_else(|| state?.waiting.as_ref()?.reason.as_ref());
        Box::new(Self {
            evidence: PodEvidence {
                namespace: pod.namespace().unwrap_or_default(),
                pod: pod.name_any(),
                container: container.map(str::to_owned),
                exit_code: exit.map(|exit| exit.exit_code),
                reason: reason.map(|reason| crds::truncate_middle(reason, MAX_REASON_CHARS)),
                ..PodEvidence::default()
            },
            uid: pod.uid().unwrap_or_default(),
            has_restarted: current_exit.is_none(),
            termination_message: exit.and_then(|exit| exit.message.as_deref()).map(sanitize_line),
        })
    }

    /// Adds the Events, latest first, and the log, which is `None` unless the cluster has opted in. Returns `None` if
    /// nothing shows that the pod has failed.
    pub(super) fn to_evidence(&self, events: &[String], log: Option<Vec<String>>) -> Option<Box<PodEvidence>> {
        let mut evidence = self.evidence.clone();
        evidence.events = events.iter().take(MAX_EVENTS).map(|event| sanitize_line(event)).collect();
        // Events that take turns must not cause a new report each time.
        evidence.events.sort();
        evidence.events.dedup();
        if let Some(lines) = log {
            evidence.log_lines = Some(lines.iter().map(|line| sanitize_line(line)).collect());
            evidence.termination_message.clone_from(&self.termination_message);
        }
        while !evidence.is_within_limit() {
            match &mut evidence.log_lines {
                Some(lines) if lines.len() > evidence.events.len() => lines.remove(0),
                _ => evidence.events.pop()?,
            };
        }
        let has_failed = evidence.container.is_some() || evidence.reason.is_some() || !evidence.events.is_empty();
        has_failed.then(|| Box::new(evidence))
    }
}

pub(super) fn container_statuses(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status
        .iter()
        .flat_map(|status| status.init_container_statuses.iter().chain(&status.container_statuses).flatten())
}

/// Returns why a container is waiting, such as `CrashLoopBackOff`.
pub(super) fn waiting_reason(container: &ContainerStatus) -> Option<&str> {
    container.state.as_ref()?.waiting.as_ref()?.reason.as_deref()
}

fn sanitize_line(text: &str) -> String {
    crds::truncate_middle(crds::credentials::redact(text).replace(char::is_control, " ").trim_end(), MAX_LINE_CHARS)
}
