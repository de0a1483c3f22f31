//! Derives an object's readiness from its status. No I/O.
//!
//! `apps/v1` workloads use their [`Health`]. Other objects are checked against the standard kstatus conditions
//! (sigs.k8s.io/cli-utils) and then against the rule for their kind.

pub mod argo_cd;
pub(super) mod rules;

use serde_json::Value;

use super::Health;
use super::suspension::{SUSPENDED_EXTERNALLY, is_suspended};
use crate::cluster::json_object::JsonObject as _;
use crate::cluster::objects::is_terminating;

/// Returns true if a custom resource was modified and its conditions have no `observedGeneration`, so they may be
/// stale. Built-in kinds either report it or are assessed differently.
pub(crate) fn has_unversioned_conditions(object: &Value) -> bool {
    let mut conditions = items_at(object, "/status/conditions").peekable();
    is_custom_resource(object)
        && integer_at(object, "/metadata/generation", 0) > 1
        && object.pointer("/status/observedGeneration").is_none()
        && conditions.peek().is_some()
        && conditions.all(|item| item.get("observedGeneration").is_none())
}

/// Returns true if the object's API group does not belong to Kubernetes.
pub(crate) fn is_custom_resource(object: &Value) -> bool {
    let group = string_at(object, "/apiVersion").rsplit_once('/').map_or("", |(group, _)| group);
    group.contains('.') && !group.ends_with(".k8s.io")
}

/// The readiness of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// The object has reached its desired state.
    Ready,
    /// The object exists but its readiness is unknown: its kind has no rule and it has no conditions. It does not block
    /// the rollout.
    Unchecked,
    /// The object is progressing. The message says what is missing.
    InProgress(String),
    /// The object works, but its update needs user action, which the message describes. The deadline is suspended
    /// meanwhile.
    Held(String),
    /// The object's controller reports a failure. The message gives the reason.
    Failed(String),
}

impl Readiness {
    /// Returns true if the object does not block the rollout.
    pub fn is_ready_or_unchecked(&self) -> bool {
        matches!(self, Self::Ready | Self::Unchecked)
    }

    /// Appends a cause to the message, unless the message already contains it.
    pub(crate) fn with_cause(self, cause: &str) -> Self {
        // Conditions and Events often carry the same text, but Events are prefixed with their reason.
        let detail = cause.split_once(": ").map_or(cause, |(_, detail)| detail);
        self.map_message(|message| if message.contains(detail) { message } else { format!("{message}; {cause}") })
    }

    pub(crate) fn map_message(self, change: impl FnOnce(String) -> String) -> Self {
        match self {
            Self::Ready | Self::Unchecked => self,
            Self::InProgress(message) => Self::InProgress(change(message)),
            Self::Held(message) => Self::Held(change(message)),
            Self::Failed(message) => Self::Failed(change(message)),
        }
    }

    /// Returns the reason the object is not ready, or `None` if it is ready or unchecked.
    pub fn message(&self) -> Option<&str> {
        match self {
            Self::Ready | Self::Unchecked => None,
            Self::InProgress(message) | Self::Held(message) | Self::Failed(message) => Some(message),
        }
    }
}

/// Assesses an object in isolation, for tests. The agent calls [`readiness_of`] with a health that excludes unusable
/// `DaemonSet` nodes (rule 19).
#[cfg(test)]
pub fn readiness(object: &Value) -> Readiness {
    let health = crate::cluster::workload::Workload::from_json(object).map(|workload| super::health(&workload));
    readiness_of(object, health.as_ref())
}

/// Returns true if the status cannot be trusted, because the controller has not observed the latest generation or the
/// object is terminating.
pub fn is_status_stale(object: &Value) -> bool {
    is_terminating(object) || check_observed_generation(object).is_some()
}

/// Assesses a live object. `workload` must be set for an `apps/v1` workload, which is otherwise reported as unparsable.
pub fn readiness_of(object: &Value, workload: Option<&Health>) -> Readiness {
    if is_terminating(object) {
        return Readiness::InProgress("being deleted".to_owned());
    }
    if let Some(health) = workload {
        return workload_readiness(object, health);
    }
    check_observed_generation(object)
        .or_else(|| check_standard_conditions(object))
        .unwrap_or_else(|| assess_by_kind(object))
}

/// Returns true if the CRD is established.
pub fn is_established(crd: &Value) -> bool {
    condition(crd, "Established").is_some_and(|condition| condition.status == "True")
}

fn workload_readiness(object: &Value, health: &Health) -> Readiness {
    let is_observed = health.observation.observed_generation >= health.observation.generation;
    let deadline_exceeded =
        condition(object, "Progressing").is_some_and(|condition| condition.reason == "ProgressDeadlineExceeded");
    match health.message.clone() {
        _ if health.is_healthy() => Readiness::Ready,
        message if health.awaits_pod_deletion => Readiness::Held(message),
        message if is_observed && deadline_exceeded => Readiness::Failed(message),
        message => Readiness::InProgress(message),
    }
}

/// Returns `InProgress` if the controller has not observed the latest generation. Objects without `generation` or
/// `observedGeneration` cannot be checked.
fn check_observed_generation(object: &Value) -> Option<Readiness> {
    // Argo Rollouts writes `observedGeneration` as a string.
    let parse_integer = |pointer: &str| {
        let value = object.pointer(pointer)?;
        value.as_i64().or_else(|| value.as_str()?.parse().ok())
    };
    let generation = parse_integer("/metadata/generation")?;
    let observed = parse_integer("/status/observedGeneration")?;
    let message =
        if is_suspended(object) { SUSPENDED_EXTERNALLY } else { "the controller has not observed the change yet" };
    (observed != generation).then(|| Readiness::InProgress(message.to_owned()))
}

/// Derives readiness from the standard `Reconciling` and `Stalled` conditions. As in kstatus, the first true one wins.
fn check_standard_conditions(object: &Value) -> Option<Readiness> {
    let is_standard = |item: &Condition| item.status == "True" && matches!(item.kind, "Reconciling" | "Stalled");
    conditions(object).find(is_standard).map(|condition| match condition.kind {
        "Stalled" => Readiness::Failed(condition.describe()),
        _ => Readiness::InProgress(condition.describe()),
    })
}

fn assess_by_kind(object: &Value) -> Readiness {
    let group = string_at(object, "/apiVersion").split_once('/').map_or("", |(group, _)| group);
    match (group, object.kind()) {
        // A workload that could be parsed was already assessed by its health.
        ("apps", kind @ ("Deployment" | "StatefulSet" | "DaemonSet")) => {
            Readiness::InProgress(format!("cannot be parsed as an apps/v1 {kind}"))
        }
        _ => rules::assess(group, object),
    }
}

/// A standard status condition. Missing fields are empty.
pub(crate) struct Condition<'a> {
    pub(crate) kind: &'a str,
    pub(crate) status: &'a str,
    pub(crate) reason: &'a str,
    pub(crate) message: &'a str,
    /// The condition's `observedGeneration`.
    pub(crate) generation: Option<i64>,
}

impl Condition<'_> {
    /// Describes the condition by its message, its reason, or its type and status.
    pub(crate) fn describe(&self) -> String {
        let detail = [self.message, self.reason].into_iter().find(|text| !text.is_empty());
        detail.map_or_else(|| format!("condition {} is {}", self.kind, self.status), ToOwned::to_owned)
    }
}

pub(crate) fn conditions(object: &Value) -> impl Iterator<Item = Condition<'_>> {
    items_at(object, "/status/conditions").map(|item| Condition {
        kind: string_at(item, "/type"),
        status: string_at(item, "/status"),
        reason: string_at(item, "/reason"),
        message: string_at(item, "/message"),
        generation: item.pointer("/observedGeneration").and_then(Value::as_i64),
    })
}

/// Returns the most relevant status message of an object of any kind.
///
/// Prefers a `Ready` condition that is not true, then the latest condition that is not true, then the latest condition.
pub(crate) fn status_message(object: &Value) -> Option<&str> {
    fn rank(condition: &Value) -> (bool, bool, &str) {
        let is_not_true = string_at(condition, "/status") != "True";
        (
            is_not_true && string_at(condition, "/type") == "Ready",
            is_not_true,
            string_at(condition, "/lastTransitionTime"),
        )
    }
    let with_message = items_at(object, "/status/conditions").filter(|item| !string_at(item, "/message").is_empty());
    let condition_message = with_message.max_by_key(|item| rank(item)).map(|item| string_at(item, "/message"));
    condition_message.or_else(|| Some(string_at(object, "/status/message")).filter(|message| !message.is_empty()))
}

pub(crate) fn condition<'a>(object: &'a Value, kind: &str) -> Option<Condition<'a>> {
    conditions(object).find(|condition| condition.kind == kind)
}

pub(crate) fn items_at<'a>(object: &'a Value, pointer: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    object.pointer(pointer).and_then(Value::as_array).into_iter().flatten()
}

pub(crate) fn string_at<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

pub(crate) fn integer_at(object: &Value, pointer: &str, default: i64) -> i64 {
    object.pointer(pointer).and_then(Value::as_i64).unwrap_or(default)
}

#[cfg(test)]
#[path = "readiness/readiness_test.rs"]
mod tests;
