//! Readiness rules for Argo kinds, which have their own status conventions. No I/O.

use serde_json::Value;

use super::check_phase;
use crate::cluster::json_object::JsonObject as _;
use crate::health::readiness::{Readiness, items_at, string_at};

/// Assesses an Argo Rollout. A pause is intentional and lasts until a user promotes the update or the pause duration
/// ends.
pub(super) fn rollout_readiness(object: &Value) -> Readiness {
    match check_phase(object, "/status/phase", "Healthy", "Degraded") {
        Readiness::InProgress(message) if string_at(object, "/status/phase") == "Paused" => Readiness::Held(message),
        readiness => readiness,
    }
}

/// Assesses an Argo CD Application. Its status describes the last comparison and has no observed generation.
pub(super) fn application_readiness(object: &Value) -> Readiness {
    if is_comparison_stale(object) {
        return Readiness::InProgress("Argo CD has not compared the new source yet".to_owned());
    }
    let sync = string_at(object, "/status/sync/status");
    let health = string_at(object, "/status/health/status");
    let operation = string_at(object, "/status/operationState/phase");
    // The message of a successful sync ("successfully synced") explains nothing.
    let sync_message = if operation == "Succeeded" { "" } else { string_at(object, "/status/operationState/message") };
    let health_message = string_at(object, "/status/health/message");
    let sync_detail = format_detail([sync_message, health_message]);
    let detail = format_detail([health_message, sync_message]);
    match (sync, health, operation) {
        ("", _, _) => Readiness::InProgress("Argo CD has not reconciled the Application yet".to_owned()),
        (_, _, "Failed" | "Error") if sync != "Synced" => Readiness::Failed(format!("sync failed{sync_detail}")),
        (_, _, "Running") => Readiness::InProgress(format!("sync in progress{sync_detail}")),
        ("Synced", "Suspended", _) if has_pausable_resources(object) => {
            Readiness::Held("health is Suspended: a Rollout or Workflow is paused".to_owned())
        }
        // Resources that the source itself suspends are in their desired state.
        ("Synced", "Healthy" | "Suspended", _) => Readiness::Ready,
        ("Synced", "Degraded", _) => Readiness::Failed(format!("health is Degraded{detail}")),
        ("Unknown", _, _) => {
            let error = format_detail([string_at(object, "/status/conditions/0/message"), health_message]);
            Readiness::InProgress(format!("sync status is Unknown, health is {health}{error}"))
        }
        _ => Readiness::InProgress(format!("sync status is {sync}, health is {health}{detail}")),
    }
}

/// Returns true for an Application that has been synced, and whose current source Argo CD has not resolved.
pub(crate) fn keeps_last_sync(object: &Value) -> bool {
    object.kind() == "Application"
        && object.pointer("/status/operationState").is_some()
        && (is_comparison_stale(object) || string_at(object, "/status/sync/status") == "Unknown")
}

/// Returns true for an Application that has been synced, but not completely to its current source.
pub(crate) fn is_behind(app: &Value) -> bool {
    let Some(operation) = app.pointer("/status/operationState") else { return false };
    let sync = &app["status"]["sync"];
    let result = &operation["syncResult"];
    // An Application can stay out of sync, for example because a webhook changes its objects.
    let has_synced = operation["phase"] == "Succeeded"
        && ["revision", "revisions"].iter().all(|field| result[field] == sync[field])
        && ["source", "sources"].iter().all(|field| result[field] == sync["comparedTo"][field]);
    keeps_last_sync(app) || !(has_synced || sync["status"] == "Synced")
}

/// Formats the first message that is not empty as a suffix.
fn format_detail(messages: [&str; 2]) -> String {
    messages.into_iter().find(|message| !message.is_empty()).map_or_else(String::new, |message| format!(": {message}"))
}

/// Returns true if an Application contains resources that can pause mid-update. Per-resource health may be missing,
/// because Argo CD can store it elsewhere.
fn has_pausable_resources(app: &Value) -> bool {
    let is_pausable = |object: &&Value| {
        string_at(object, "/group") == "argoproj.io"
            && matches!(object.kind(), "Rollout" | "Workflow")
            && matches!(string_at(object, "/health/status"), "" | "Suspended")
    };
    items_at(app, "/status/resources").any(|object| is_pausable(&object))
}

/// Returns true if the last comparison used a different source, revision or parameters, or the current revision has not been
/// hydrated yet.
fn is_comparison_stale(app: &Value) -> bool {
    let sources_at = |path: &str| app.pointer(path).map(sources).unwrap_or_default();
    let compared = sources_at("/status/sync/comparedTo");
    let rendered = app.pointer("/status/sourceHydrator/currentOperation/sourceHydrator/drySource");
    let to_render = app.pointer("/spec/sourceHydrator/drySource");
    let is_hydration_stale =
        rendered.zip(to_render).is_some_and(|(actual, desired)| source_key(actual) != source_key(desired));
    let has_new_parameters = ["source", "sources"].into_iter().any(|name| {
        let desired = app.pointer(&format!("/spec/{name}"));
        let actual = app.pointer(&format!("/status/sync/comparedTo/{name}"));
        desired.zip(actual).is_some_and(|(desired, actual)| !is_subset(desired, actual))
    });
    is_hydration_stale || (!compared.is_empty() && (has_new_parameters || compared != sources_at("/spec")))
}

/// Returns true if `actual` has every value of `desired`. Equality would be too strict, because Argo CD omits empty
/// values from its status (argoproj/argo-cd#3262), and its status patches can leave removed keys behind.
fn is_subset(desired: &Value, actual: &Value) -> bool {
    match (desired, actual) {
        (Value::Object(fields), _) => {
            fields.iter().all(|(name, value)| is_subset(value, actual.get(name).unwrap_or(&Value::Null)))
        }
        (Value::Array(items), Value::Array(others)) => {
            items.len() == others.len() && items.iter().zip(others).all(|(item, other)| is_subset(item, other))
        }
        (Value::Array(items), Value::Null) => items.is_empty(),
        (Value::String(text), Value::Null) => text.is_empty(),
        (Value::Bool(is_set), Value::Null) => !is_set,
        _ => desired == actual,
    }
}

/// Returns an Application's sources in comparable form. With a source hydrator, the source is the branch that it
/// renders to.
fn sources(parent: &Value) -> Vec<[&str; 4]> {
    if let Some(hydrator) = parent.get("sourceHydrator") {
        let names = ["/drySource/repoURL", "/syncSource/path", "/chart", "/syncSource/targetBranch"];
        return vec![names.map(|name| string_at(hydrator, name))];
    }
    let all = parent.get("source").into_iter().chain(items_at(parent, "/sources"));
    // With multiple sources, the single `source` field is still present but empty.
    all.map(source_key).filter(|source_key| !source_key[0].is_empty()).collect()
}

fn source_key(source: &Value) -> [&str; 4] {
    ["/repoURL", "/path", "/chart", "/targetRevision"].map(|name| string_at(source, name))
}
