//! Assesses an Argo CD Application, and decides what Argo CD must do to deploy it (rules 19 and 86). No I/O.
//!
//! `Synced` and `Healthy` describe the last comparison, and leave out hooks. Only a sync operation shows that Argo CD has
//! deployed a revision.

mod faults;
mod operation;
mod source;

use crds::{ObjectRef, UnreadyObject};
use serde_json::Value;

pub use self::faults::{Fault, list_faults};
use self::operation::LastSync;
use super::{Readiness, items_at, string_at};
use crate::cluster::gitops::{is_automated, is_for_other_cluster};
use crate::cluster::json_object::JsonObject as _;

/// The maximum number of faults that a message names.
const MAX_LISTED: usize = 3;
/// The API groups of the workloads that the agent checks, and of the kinds that Argo CD never reports as `Degraded`.
const CHECKABLE_GROUPS: [&str; 4] = ["apps", "", "networking.k8s.io", "rbac.authorization.k8s.io"];
/// Parts of the message of a sync that waits for a person or for a time.
const WAITING_SYNCS: [&str; 2] = ["blocked by sync window", "waiting for pruning confirmation"];

/// What an assignment expects of an Application. The default expects only that it is synced and healthy.
#[derive(Clone, Copy, Debug, Default)]
pub struct Expectation<'a> {
    /// True until the update or the rollback has been healthy once.
    pub is_unconfirmed: bool,
    /// True if the previous source is being restored.
    pub is_rollback: bool,
    /// The faults of the Application before the update.
    pub before: Option<&'a UnreadyObject>,
}

impl Expectation<'_> {
    fn needs_sync(&self, app: &Value) -> bool {
        let has_nothing_to_restore =
            self.is_rollback && operation::was_canceled(app) && app["status"]["sync"]["status"] == "Synced";
        self.is_unconfirmed && is_automated(app) && !has_nothing_to_restore
    }
}

/// The readiness of an Application.
#[derive(Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The readiness, without the faults from before the update.
    pub readiness: Readiness,
    /// Those faults, if the Application is ready despite them.
    pub excused: Option<String>,
    /// True if those faults hide the health of the workloads, which the caller must then check.
    pub hides_workloads: bool,
}

impl From<Readiness> for Verdict {
    fn from(readiness: Readiness) -> Self {
        Self { readiness, excused: None, hides_workloads: false }
    }
}

/// Assesses an Application outside of an update.
pub(super) fn readiness(app: &Value) -> Readiness {
    assess(app, Expectation::default()).readiness
}

/// Assesses an Application.
pub fn assess(app: &Value, expected: Expectation<'_>) -> Verdict {
    let last = LastSync::of(app);
    if let Some(readiness) = check_comparison(app).or_else(|| check_sync(app, last, expected)) {
        return readiness.into();
    }
    let unhealthy = faults::list_unhealthy(app);
    let hides_workloads = faults::hides_health(app);
    let can_excuse = !(hides_workloads && has_hidden_objects(app, &unhealthy));
    let all = faults::list_out_of_sync(app, last).into_iter().chain(unhealthy);
    let (old, new): (Vec<Fault>, Vec<Fault>) = all.partition(|fault| can_excuse && fault.is_in(expected.before));
    if !new.is_empty() {
        return describe_faults(app, &new, !old.is_empty()).into();
    }
    let mut unpruned = faults::list_unpruned_workloads(app);
    unpruned.retain(|fault| expected.is_rollback && !fault.is_in(expected.before));
    if !unpruned.is_empty() {
        let message = format!("{}, so the rejected revision still runs; delete it", format_list(&unpruned));
        return Readiness::InProgress(message).into();
    }
    if has_paused_resources(app) {
        return Readiness::Held("health is Suspended: a Rollout or Workflow is paused".to_owned()).into();
    }
    Verdict { readiness: Readiness::Ready, excused: (!old.is_empty()).then(|| format_list(&old)), hides_workloads }
}

/// Returns the Application with a change that makes Argo CD sync its source, if Argo CD would not do so by itself.
///
/// Argo CD starts no sync while another is running, after a failed one, or if only hooks differ.
pub fn find_next_operation(app: &Value, expected: Expectation<'_>) -> Option<Value> {
    if !expected.needs_sync(app) {
        return None;
    }
    match LastSync::of(app) {
        // An update can wait for an earlier hook, which may be a migration.
        LastSync::Obsolete if expected.is_rollback || !operation::is_running_hook(app) => {
            operation::with_termination(app)
        }
        LastSync::Unrelated if check_comparison(app).is_none() && !source::is_hydrating(app) => {
            operation::with_sync(app)
        }
        _ => None,
    }
}

/// Returns true for an Application that has been synced, and whose current source Argo CD has not resolved.
pub(crate) fn keeps_last_sync(object: &Value) -> bool {
    object.kind() == "Application"
        && object.pointer("/status/operationState").is_some()
        && (source::is_comparison_stale(object) || object["status"]["sync"]["status"] == "Unknown")
}

/// Returns true for an Application that has been synced, but not completely to its current source.
pub(crate) fn is_behind(app: &Value) -> bool {
    match LastSync::of(app) {
        _ if keeps_last_sync(app) => true,
        LastSync::Obsolete => true,
        // An Application can stay out of sync, for example because a webhook changes its objects.
        LastSync::Succeeded => false,
        last => {
            let has_synced = app["status"]["operationState"].is_object() || app["operation"].is_object();
            has_synced && !faults::list_out_of_sync(app, last).is_empty()
        }
    }
}

/// Returns the readiness of an Application whose source Argo CD has not compared with the cluster.
fn check_comparison(app: &Value) -> Option<Readiness> {
    let message = match string_at(app, "/status/sync/status") {
        _ if source::is_comparison_stale(app) => "Argo CD has not compared the new source yet".to_owned(),
        "" => "Argo CD has not reconciled the Application yet".to_owned(),
        "Unknown" => {
            let health = string_at(app, "/status/health/status");
            let error = format_detail(app, &["/status/conditions/0/message", "/status/health/message"]);
            format!("sync status is Unknown, health is {health}{error}")
        }
        _ => return None,
    };
    Some(Readiness::InProgress(message))
}

/// Returns the readiness of an Application whose last sync keeps it from being ready.
fn check_sync(app: &Value, last: LastSync, expected: Expectation<'_>) -> Option<Readiness> {
    let mut detail = format_detail(app, &["/status/operationState/message"]);
    let failed = faults::list_failed_tasks(app);
    if !failed.is_empty() {
        detail = format!(": {}{detail}", format_list(&failed));
    }
    let needs_sync = expected.needs_sync(app);
    Some(match last {
        LastSync::Obsolete if needs_sync && !expected.is_rollback && operation::is_running_hook(app) => {
            Readiness::Held(format!("an earlier sync has not ended{detail}; wait for it, or terminate it in Argo CD"))
        }
        LastSync::Running if WAITING_SYNCS.iter().any(|text| detail.contains(text)) => {
            Readiness::Held(format!("Argo CD holds the sync{detail}"))
        }
        // Each retry clears the results of the attempt before.
        LastSync::Running if app["status"]["operationState"]["retryCount"].as_u64() > Some(0) => {
            Readiness::InProgress(format!("sync has failed and is retried{detail}"))
        }
        LastSync::Running | LastSync::Obsolete => Readiness::InProgress(format!("sync in progress{detail}")),
        _ if needs_sync && source::is_hydrating(app) => {
            let error = format_detail(app, &["/status/sourceHydrator/currentOperation/message"]);
            Readiness::InProgress(format!("Argo CD has not hydrated the new source yet{error}"))
        }
        // The cluster runs the previous revision again, even if a hook of that revision fails now.
        LastSync::Failed if expected.is_rollback && faults::list_out_of_sync(app, last).is_empty() => return None,
        LastSync::Failed => Readiness::Failed(format!("sync failed{detail}")),
        LastSync::Unrelated if needs_sync => {
            let error = format_detail(app, &["/status/conditions/0/message"]);
            Readiness::InProgress(format!("Argo CD has not synced this revision yet{error}"))
        }
        LastSync::Unrelated | LastSync::Succeeded => return None,
    })
}

fn describe_faults(app: &Value, faults: &[Fault], has_old_faults: bool) -> Readiness {
    let [sync, health] = ["/status/sync/status", "/status/health/status"].map(|path| string_at(app, path));
    let detail = match string_at(app, "/status/health/message") {
        message if faults::hides_health(app) && !message.is_empty() => message.to_owned(),
        _ => format_list(faults),
    };
    if (sync, health) == ("Synced", "Degraded") && !has_old_faults {
        return Readiness::Failed(format!("health is Degraded: {detail}"));
    }
    Readiness::InProgress(format!("sync status is {sync}, health is {health}: {detail}"))
}

/// Returns true if an object other than the `unhealthy` ones could fail, and the agent could not find out by itself.
fn has_hidden_objects(app: &Value, unhealthy: &[Fault]) -> bool {
    let health = string_at(app, "/status/health/status");
    let is_hidden = |object: ObjectRef| {
        let is_known = CHECKABLE_GROUPS.contains(&object.group()) && object.kind != "Pod";
        !is_known && !unhealthy.contains(&Fault::of_health(&object, health))
    };
    let objects = items_at(app, "/status/resources").filter(|resource| resource["hook"] != true);
    is_for_other_cluster(app) || objects.map(faults::to_object).any(is_hidden)
}

/// Returns true if a resource has paused in the middle of its update. Its health may be missing, because Argo CD can store
/// that elsewhere.
fn has_paused_resources(app: &Value) -> bool {
    items_at(app, "/status/resources").any(|resource| {
        let health = resource.pointer("/health/status").unwrap_or(&app["status"]["health"]["status"]);
        resource["group"] == "argoproj.io" && matches!(resource.kind(), "Rollout" | "Workflow") && health == "Suspended"
    })
}

fn format_list(faults: &[Fault]) -> String {
    let listed: Vec<&str> = faults.iter().take(MAX_LISTED).map(|fault| fault.text.as_str()).collect();
    match faults.len() - listed.len() {
        0 => listed.join(", "),
        omitted => format!("{} and {omitted} more", listed.join(", ")),
    }
}

/// Formats the first message that is not empty as a suffix.
fn format_detail(app: &Value, paths: &[&str]) -> String {
    let mut messages = paths.iter().map(|path| string_at(app, path));
    messages.find(|message| !message.is_empty()).map_or_else(String::new, |message| format!(": {message}"))
}

#[cfg(test)]
#[path = "argo_cd/argo_cd_test.rs"]
mod tests;
