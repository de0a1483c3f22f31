//! The readiness of an object, by what it says itself: workloads of apps/v1 as in [`super::super::health`], everything
//! else by conditions that mean the same on every kind, as kstatus defines them (sigs.k8s.io/cli-utils), and then by
//! the rule for its [kind](super::rules). No I/O.

use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use serde::Deserialize;
use serde_json::Value;

use super::super::health::Health;
use super::super::workload::Workload;
use super::rules;
use super::state::is_going;
use super::suspension::{BY_OTHERS, is_suspended};

/// True if an object has been changed, and its conditions don't say whether they are of before. Controllers of Kubernetes
/// itself say so, or are judged otherwise.
pub(super) fn is_undated(object: &Value) -> bool {
    let group = text(object, "/apiVersion").rsplit_once('/').map_or("", |(group, _)| group);
    let mut conditions = list(object, "/status/conditions").peekable();
    group.contains('.')
        && !group.ends_with(".k8s.io")
        && number(object, "/metadata/generation", 0) > 1
        && object.pointer("/status/observedGeneration").is_none()
        && conditions.peek().is_some()
        && conditions.all(|one| one.get("observedGeneration").is_none())
}

/// The readiness of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// The object is what it is meant to be.
    Ready,
    /// The object is there, and nothing tells whether it works: there is no rule for its kind, and the object has no
    /// conditions. Nothing waits for it.
    Unchecked,
    /// The object is on its way; for people, what is missing.
    InProgress(String),
    /// The object works, and its change goes on only when a person lets it; for people, what it waits for. No deadline
    /// runs meanwhile.
    Held(String),
    /// The object's controller has given up, or says that it can't; for people, why.
    Failed(String),
}

impl Readiness {
    /// True if nothing has to be waited for.
    pub fn is_fine(&self) -> bool {
        matches!(self, Self::Ready | Self::Unchecked)
    }

    /// This readiness with a cause added to its message, unless the message has it already.
    pub(super) fn because(self, cause: &str) -> Self {
        // Conditions and Events often say the same; those have the reason in front.
        let said = cause.split_once(": ").map_or(cause, |(_, said)| said);
        let with = |message: String| if message.contains(said) { message } else { format!("{message}; {cause}") };
        match self {
            Self::Ready | Self::Unchecked => self,
            Self::InProgress(message) => Self::InProgress(with(message)),
            Self::Held(message) => Self::Held(with(message)),
            Self::Failed(message) => Self::Failed(with(message)),
        }
    }

    /// The message about what is missing, or why the object failed; none when it is ready.
    pub fn message(&self) -> Option<&str> {
        match self {
            Self::Ready | Self::Unchecked => None,
            Self::InProgress(message) | Self::Held(message) | Self::Failed(message) => Some(message),
        }
    }
}

/// A test's judgement of an object by itself alone. The agent gives [`readiness_of`] a health that leaves out the nodes
/// which don't count for a `DaemonSet` (rule 19).
#[cfg(test)]
pub fn readiness(object: &Value) -> Readiness {
    let health = workload(object).map(|workload| super::super::health::health(&workload));
    readiness_of(object, health.as_ref())
}

/// The view of an object that is a workload of apps/v1, from which its health tells more than whether it is ready: that
/// it waits for its owner, or is partial.
pub fn workload(object: &Value) -> Option<Workload> {
    if text(object, "/apiVersion") != "apps/v1" {
        return None;
    }
    match text(object, "/kind") {
        "Deployment" => Deployment::deserialize(object).ok().map(|object| Workload::from(&object)),
        "StatefulSet" => StatefulSet::deserialize(object).ok().map(|object| Workload::from(&object)),
        "DaemonSet" => DaemonSet::deserialize(object).ok().map(|object| Workload::from(&object)),
        _ => None,
    }
}

/// True if an object's status doesn't count yet, as its controller has not seen the object's latest generation. Also
/// true for an object that is being deleted.
pub fn is_early(object: &Value) -> bool {
    is_going(object) || unseen(object).is_some()
}

/// Judges a live object by itself and by the health of its [`workload`]. Pass the health for every workload of apps/v1:
/// without it, such an object counts as unreadable.
pub fn readiness_of(object: &Value, workload: Option<&Health>) -> Readiness {
    if is_going(object) {
        return Readiness::InProgress("it is being deleted".to_owned());
    }
    if let Some(health) = workload {
        return of_workload(object, health);
    }
    unseen(object).or_else(|| by_standard_conditions(object)).unwrap_or_else(|| by_kind(object))
}

/// True if the API server serves the kind that this definition defines.
pub fn is_established(definition: &Value) -> bool {
    condition(definition, "Established").is_some_and(|condition| condition.status == "True")
}

fn of_workload(object: &Value, health: &Health) -> Readiness {
    let is_seen = health.observation.observed_generation >= health.observation.generation;
    let has_given_up =
        condition(object, "Progressing").is_some_and(|condition| condition.reason == "ProgressDeadlineExceeded");
    match health.message.clone() {
        _ if health.is_healthy() => Readiness::Ready,
        message if health.awaits_owner => Readiness::Held(message),
        message if is_seen && has_given_up => Readiness::Failed(message),
        message => Readiness::InProgress(message),
    }
}

/// The readiness of an object that its controller has not looked at yet; none where it has. Objects without a
/// generation or an observed one have no such controller.
fn unseen(object: &Value) -> Option<Readiness> {
    // Argo Rollouts writes it as a text.
    let number = |pointer: &str| {
        let there = object.pointer(pointer)?;
        there.as_i64().or_else(|| there.as_str()?.parse().ok())
    };
    let (generation, observed) = (number("/metadata/generation")?, number("/status/observedGeneration")?);
    let message = if is_suspended(object) { BY_OTHERS } else { "its controller has not reacted to the change yet" };
    (observed != generation).then(|| Readiness::InProgress(message.to_owned()))
}

/// The readiness by the conditions that mean the same on every kind. The first that is true wins, as in kstatus.
fn by_standard_conditions(object: &Value) -> Option<Readiness> {
    let is_standard = |one: &Condition| one.status == "True" && matches!(one.kind, "Reconciling" | "Stalled");
    conditions(object).find(is_standard).map(|condition| match condition.kind {
        "Stalled" => Readiness::Failed(condition.words()),
        _ => Readiness::InProgress(condition.words()),
    })
}

fn by_kind(object: &Value) -> Readiness {
    let group = text(object, "/apiVersion").split_once('/').map_or("", |(group, _)| group);
    match (group, text(object, "/kind")) {
        // One that could be read has been judged by its health.
        ("apps", kind @ ("Deployment" | "StatefulSet" | "DaemonSet")) => {
            Readiness::InProgress(format!("it can't be read as a {kind} of apps/v1"))
        }
        _ => rules::judge(group, object),
    }
}

/// A condition, as most kinds have them. What is missing is empty.
pub(super) struct Condition<'a> {
    pub(super) kind: &'a str,
    pub(super) status: &'a str,
    pub(super) reason: &'a str,
    pub(super) message: &'a str,
    /// The generation that it is about.
    pub(super) generation: Option<i64>,
}

impl Condition<'_> {
    /// The condition's message for people.
    pub(super) fn words(&self) -> String {
        let said = [self.message, self.reason].into_iter().find(|text| !text.is_empty());
        said.map_or_else(|| format!("its condition {} is {}", self.kind, self.status), ToOwned::to_owned)
    }
}

pub(super) fn conditions(object: &Value) -> impl Iterator<Item = Condition<'_>> {
    list(object, "/status/conditions").map(|one| Condition {
        kind: text(one, "/type"),
        status: text(one, "/status"),
        reason: text(one, "/reason"),
        message: text(one, "/message"),
        generation: one.pointer("/observedGeneration").and_then(Value::as_i64),
    })
}

/// An object's own words for what is wrong with it, whatever its kind: the message of its condition Ready, if that is not
/// true, else of the latest condition, of those that are not true first.
pub(super) fn own_words(object: &Value) -> Option<&str> {
    fn rank(condition: &Value) -> (bool, bool, &str) {
        let is_off = text(condition, "/status") != "True";
        (is_off && text(condition, "/type") == "Ready", is_off, text(condition, "/lastTransitionTime"))
    }
    let told = list(object, "/status/conditions").filter(|one| !text(one, "/message").is_empty());
    let first = told.max_by_key(|one| rank(one)).map(|one| text(one, "/message"));
    first.or_else(|| Some(text(object, "/status/message")).filter(|message| !message.is_empty()))
}

pub(super) fn condition<'a>(object: &'a Value, kind: &str) -> Option<Condition<'a>> {
    conditions(object).find(|condition| condition.kind == kind)
}

pub(super) fn list<'a>(object: &'a Value, pointer: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    object.pointer(pointer).and_then(Value::as_array).into_iter().flatten()
}

pub(super) fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

pub(super) fn number(object: &Value, pointer: &str, default: i64) -> i64 {
    object.pointer(pointer).and_then(Value::as_i64).unwrap_or(default)
}

#[cfg(test)]
#[path = "readiness_test.rs"]
mod tests;
