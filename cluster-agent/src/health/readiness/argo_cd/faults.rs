//! Lists what is wrong with the objects of an Application. No I/O.

use crds::{ObjectRef, UnreadyObject};
use serde_json::Value;

use super::operation::{LastSync, is_compared_since_sync, is_running_hook, list_tasks};
use crate::health::readiness::{items_at, string_at};

/// One thing that is wrong with an Application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// Names the object and its state.
    pub text: String,
    /// False for the health of a workload, which only its pods can explain, and for a revision that was not applied.
    pub is_comparable: bool,
}

impl Fault {
    fn comparable(text: String) -> Self {
        Self { text, is_comparable: true }
    }

    pub(super) fn of_health(object: &ObjectRef, health: &str) -> Self {
        Self { text: format!("{object} is {health}"), is_comparable: !object.serves_requests() }
    }

    /// Returns true if the object had this fault before the update.
    pub fn is_in(&self, before: Option<&UnreadyObject>) -> bool {
        self.is_comparable && before.is_some_and(|before| before.has_fault(&self.text))
    }
}

/// Lists the faults of an Application's objects and of its last sync.
pub fn list_faults(app: &Value) -> Vec<Fault> {
    let last = LastSync::of(app);
    let mut faults = list_unhealthy(app);
    faults.extend(list_unpruned_workloads(app));
    let failed = if last == LastSync::Unrelated { Vec::new() } else { list_failed_tasks(app) };
    let is_explained = match last {
        LastSync::Running => !is_running_hook(app),
        LastSync::Failed => !failed.is_empty(),
        LastSync::Obsolete => false,
        LastSync::Unrelated | LastSync::Succeeded => {
            faults.extend(list_out_of_sync(app, last));
            true
        }
    };
    if !is_explained || app["status"]["sync"]["status"] == "Unknown" {
        faults.push(Fault { text: "the revision is not synced".to_owned(), is_comparable: false });
    }
    faults.extend(failed);
    faults
}

/// Lists the hooks that have failed, and the objects that could not be applied or have ended a sync wave.
pub(super) fn list_failed_tasks(app: &Value) -> Vec<Fault> {
    let describe = |task: &Value| match (string_at(task, "/hookType"), string_at(task, "/status")) {
        ("", "Synced") => Fault::of_health(&to_object(task), "Degraded"),
        ("", _) => Fault { text: format!("{} was not applied", to_object(task)), is_comparable: false },
        (hook, _) => Fault::comparable(format!("{hook} hook {} failed", to_object(task))),
    };
    list_tasks(app, &["Failed", "Error"]).map(describe).collect()
}

/// Lists the objects that differ from the source. Those that Argo CD is not to prune do not count.
pub(super) fn list_out_of_sync(app: &Value, last: LastSync) -> Vec<Fault> {
    if app["status"]["sync"]["status"] == "Synced" {
        return Vec::new();
    }
    let has_synced = last == LastSync::Succeeded;
    let keeps_extra = has_synced || app["spec"]["syncPolicy"]["automated"]["prune"] != true;
    let (extra, changed): (Vec<&Value>, Vec<&Value>) = items_at(app, "/status/resources")
        .filter(|resource| resource["status"] == "OutOfSync" && resource["hook"] != true)
        .partition(|resource| keeps_extra && resource["requiresPruning"] == true);
    if extra.is_empty() && changed.is_empty() {
        return vec![Fault { text: "an object is OutOfSync".to_owned(), is_comparable: false }];
    }
    // Right after a sync, the status still describes the objects before it.
    let is_comparable = has_synced && is_compared_since_sync(app);
    let describe = |resource| Fault { text: format!("{} is OutOfSync", to_object(resource)), is_comparable };
    changed.into_iter().map(describe).collect()
}

/// Lists the workloads that keep running although the source does not have them.
pub(super) fn list_unpruned_workloads(app: &Value) -> Vec<Fault> {
    items_at(app, "/status/resources")
        .filter(|resource| resource["requiresPruning"] == true)
        .map(to_object)
        .filter(|object| object.serves_requests() || object.is_cron_job())
        .map(|object| Fault::comparable(format!("{object} is not pruned")))
        .collect()
}

/// Returns true if the status has only the worst health of an unhealthy Application, which hides that of other objects.
pub(super) fn hides_health(app: &Value) -> bool {
    let health = &app["status"]["health"]["status"];
    !is_healthy(app) && !items_at(app, "/status/resources").any(|resource| resource["health"]["status"] == *health)
}

/// Resources that the source itself suspends are in their desired state.
fn is_healthy(object: &Value) -> bool {
    let health = object.pointer("/status/health/status").or(object.pointer("/health/status"));
    health.is_some_and(|health| health == "Healthy" || health == "Suspended")
}

pub(super) fn list_unhealthy(app: &Value) -> Vec<Fault> {
    if is_healthy(app) {
        return Vec::new();
    }
    if !hides_health(app) {
        return items_at(app, "/status/resources")
            .filter(|resource| resource["health"].is_object() && !is_healthy(resource))
            .map(|resource| Fault::of_health(&to_object(resource), string_at(resource, "/health/status")))
            .collect();
    }
    let health = string_at(app, "/status/health/status");
    let causes = string_at(app, "/status/health/message").strip_prefix("Caused by ").unwrap_or_default();
    let describe = |cause| match parse_cause(cause) {
        Some(object) => Fault::of_health(&object, health),
        // A workload that is scaling looks the same as an object that never becomes ready.
        None => Fault { text: format!("an object is {health}"), is_comparable: health == "Degraded" },
    };
    causes.split(", ").flat_map(|cause| cause.split(" and ")).map(describe).collect()
}

/// Parses `GROUP/KIND:NAMESPACE/NAME`, in which the group and the namespace are optional.
fn parse_cause(cause: &str) -> Option<ObjectRef> {
    let (kind, name) = cause.split_once(':')?;
    let (group, kind) = kind.split_once('/').unwrap_or(("", kind));
    let (namespace, name) = name.split_once('/').unwrap_or(("", name));
    Some(ObjectRef::in_group(group, kind, namespace, name))
}

pub(super) fn to_object(resource: &Value) -> ObjectRef {
    let [group, kind, namespace, name] =
        ["/group", "/kind", "/namespace", "/name"].map(|path| string_at(resource, path));
    ObjectRef::in_group(group, kind, namespace, name)
}
