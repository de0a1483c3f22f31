//! Reads the last sync operation of an Application, and builds the changes that end or request one. No I/O.

use crds::short_sha256;
use serde_json::{Value, json};

use super::source::{is_multi_source, is_source_of};
use crate::health::readiness::{items_at, string_at};

/// The name of the `info` entry in an operation that the agent has requested.
const INFO_NAME: &str = "ClusterRollout";
/// The retries of an automated sync without `syncPolicy.retry`.
const DEFAULT_RETRY_LIMIT: u32 = 5;

/// What the last sync operation shows about the source in the spec.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LastSync {
    /// No complete sync of this source and revision is on record.
    Unrelated,
    /// A sync of another source is running. Argo CD starts no other until it has ended.
    Obsolete,
    Running,
    Succeeded,
    Failed,
}

impl LastSync {
    pub(super) fn of(app: &Value) -> Self {
        let state = &app["status"]["operationState"];
        let is_running = matches!(string_at(state, "/phase"), "Running" | "Terminating");
        let is_waiting = !is_running && app["operation"].is_object();
        let operation = if is_waiting { &app["operation"] } else { &state["operation"] };
        let target = state.get("syncResult").filter(|_| !is_waiting).unwrap_or(&operation["sync"]);
        // Whatever Argo CD records, the agent requests only one sync of a revision.
        let is_own = items_at(operation, "/info").any(|entry| *entry == build_info(app));
        let has_source = is_own || is_source_of(app, target);
        let is_current = is_own || (has_source && read_revisions(target) == read_revisions(&app["status"]["sync"]));
        if is_running || is_waiting {
            return match (has_source, is_current && is_self_heal(operation)) {
                (false, _) => Self::Obsolete,
                (true, true) => Self::Succeeded,
                (true, false) => Self::Running,
            };
        }
        // A branch can move on without a change to the objects, as in a repository that many Applications share.
        let has_only_moved =
            has_source && app["status"]["sync"]["status"] == "Synced" && app["spec"]["sourceHydrator"].is_null();
        match string_at(state, "/phase") {
            _ if skips_hooks(operation) || was_canceled(app) => Self::Unrelated,
            "Succeeded" if has_only_moved => Self::Succeeded,
            _ if !is_current => Self::Unrelated,
            "Succeeded" => Self::Succeeded,
            "Failed" | "Error" => Self::Failed,
            _ => Self::Unrelated,
        }
    }
}

fn skips_hooks(operation: &Value) -> bool {
    let request = &operation["sync"];
    request["dryRun"] == true
        || request["syncStrategy"]["apply"].is_object()
        || (request["resources"].is_array() && !is_self_heal(operation))
}

/// Returns true if the last sync was terminated before its first task, as in a sync window.
pub(super) fn was_canceled(app: &Value) -> bool {
    let state = &app["status"]["operationState"];
    state["message"] == "Operation terminated" && items_at(state, "/syncResult/resources").next().is_none()
}

/// Argo CD heals only a revision whose sync has succeeded.
fn is_self_heal(operation: &Value) -> bool {
    operation["sync"]["autoHealAttemptsCount"].as_u64() > Some(0)
}

fn read_revisions(record: &Value) -> (&str, &Value) {
    (string_at(record, "/revision"), &record["revisions"])
}

fn build_info(app: &Value) -> Value {
    let spec = &app["spec"];
    let target = json!([spec["source"], spec["sources"], read_revisions(&app["status"]["sync"])]);
    json!({"name": INFO_NAME, "value": short_sha256(&target.to_string())})
}

/// Returns true if Argo CD has compared the cluster with the source since it first synced that source.
pub(super) fn is_compared_since_sync(app: &Value) -> bool {
    let state = &app["status"]["operationState"];
    // Both timestamps are UTC in the same format, so they compare as strings.
    is_self_heal(&app["operation"])
        || is_self_heal(&state["operation"])
        || string_at(app, "/status/reconciledAt") > string_at(state, "/finishedAt")
}

/// Lists the tasks of the last sync that are in one of these phases.
pub(super) fn list_tasks<'a>(app: &'a Value, phases: &'a [&str]) -> impl Iterator<Item = &'a Value> {
    let tasks = items_at(app, "/status/operationState/syncResult/resources");
    tasks.filter(|task| phases.contains(&string_at(task, "/hookPhase")))
}

pub(super) fn is_running_hook(app: &Value) -> bool {
    list_tasks(app, &["Running"]).any(|task| task["hookType"].is_string())
}

/// Returns the Application as `argocd app terminate-op` leaves it, unless its sync is not running.
pub(super) fn with_termination(app: &Value) -> Option<Value> {
    let mut next = app.clone();
    *next.pointer_mut("/status/operationState/phase").filter(|phase| *phase == "Running")? = "Terminating".into();
    Some(next)
}

/// Returns the Application with the operation that an automated sync would start, unless that would skip a safeguard.
pub(super) fn with_sync(app: &Value) -> Option<Value> {
    let policy = &app["spec"]["syncPolicy"];
    let prunes = policy["automated"]["prune"] == true;
    let is_emptied = items_at(app, "/status/resources").all(|resource| resource["requiresPruning"] == true);
    if prunes && is_emptied && policy["automated"]["allowEmpty"] != true {
        return None;
    }
    let mut sync = json!({"prune": prunes});
    for (field, parent) in
        [("revision", &app["status"]["sync"]), ("revisions", &app["status"]["sync"]), ("syncOptions", policy)]
    {
        if let Some(value) = parent.get(field) {
            sync[field] = value.clone();
        }
    }
    // Without its source, the operation would combine this revision with the spec at the time that it starts.
    let source = if is_multi_source(&app["spec"]) { "sources" } else { "source" };
    if app["spec"]["sourceHydrator"].is_null() {
        sync[source] = app["spec"][source].clone();
    }
    let retry = policy.get("retry").cloned().unwrap_or_else(|| json!({"limit": DEFAULT_RETRY_LIMIT}));
    let mut next = app.clone();
    // Sync windows can let a manual sync through.
    next["operation"] =
        json!({"sync": sync, "retry": retry, "initiatedBy": {"automated": true}, "info": [build_info(app)]});
    next["status"].as_object_mut()?.remove("operationState");
    Some(next)
}
