//! Compares the faults of an object of any kind with those that it had before the update (rule 86). No I/O.

use crds::{ObjectRef, UnreadyObject, short_sha256};
use serde_json::Value;

use super::has_outdated_pods;
use super::live_objects::LiveObject;
use super::readiness::argo_cd::{self, Fault};
use super::readiness::{Readiness, conditions, string_at};
use crate::cluster::workload::Workload;

/// Returns the record of an object's faults, or `None` if it has none.
pub fn record(object: &ObjectRef, live: &LiveObject) -> Option<UnreadyObject> {
    let faults = list_faults(object, live).into_iter().filter(|fault| fault.is_comparable);
    let faults: Vec<String> = faults.map(|fault| fault.text).collect();
    (!faults.is_empty()).then(|| UnreadyObject::new(object, hash_spec(&live.value.unpack()), &faults))
}

/// Returns true if an object is not ready, and had each of its faults before.
pub fn has_only_old_faults(object: &ObjectRef, live: &LiveObject, before: Option<&UnreadyObject>) -> bool {
    if before.is_none() || live.readiness.is_ready_or_unchecked() {
        return false;
    }
    let faults = list_faults(object, live);
    !faults.is_empty() && faults.iter().all(|fault| fault.is_in(before))
}

/// Returns true if the update has left an object as it was, so that its old faults say nothing about the revision.
///
/// The same spec of an Argo CD or Flux object can deploy other content, and a Job has yet to do its work.
pub fn is_untouched(object: &ObjectRef, live: &LiveObject, before: &UnreadyObject) -> bool {
    let value = live.value.unpack();
    let is_complete = match Workload::from_json(&value) {
        Some(workload) => !has_outdated_pods(&workload),
        None => !object.serves_requests() && !object.deploys_other_objects() && object.kind != "Job",
    };
    is_complete && before.spec == hash_spec(&value)
}

fn list_faults(object: &ObjectRef, live: &LiveObject) -> Vec<Fault> {
    if object.is_application() {
        return argo_cd::list_faults(&live.value.unpack());
    }
    let state = match live.readiness {
        // The consumers of a source, and the workloads of a release, have their own records.
        _ if live.is_terminating || object.deploys_other_objects() => return Vec::new(),
        Readiness::Ready | Readiness::Unchecked | Readiness::Held(_) => return Vec::new(),
        Readiness::InProgress(_) => "in progress",
        Readiness::Failed(_) => "failed",
    };
    let texts: Vec<String> = if let Some(pods) = live.summarize_workload(object).filter(|pods| pods.desired > 0) {
        // With one fault for each pod, fewer unready pods are no worse.
        let unready = (pods.ready..pods.desired).take(UnreadyObject::MAX_FAULTS + 1);
        unready.enumerate().map(|(index, _)| format!("pod {index}")).collect()
    } else {
        // Messages have times and the names of pods, so reasons identify a fault.
        let value = live.value.unpack();
        let unmet = conditions(&value).filter(|condition| condition.status != "True");
        let reasons = unmet.map(|condition| format!("{} {}", condition.kind, condition.reason));
        reasons.chain([format!("{state} {}", string_at(&value, "/status/phase"))]).collect()
    };
    texts.into_iter().map(|text| Fault { text, is_comparable: true }).collect()
}

/// An autoscaler changes the rest of a workload's spec.
fn hash_spec(object: &Value) -> String {
    let spec = if Workload::from_json(object).is_some() { &object["spec"]["template"] } else { &object["spec"] };
    short_sha256(&spec.to_string())
}
