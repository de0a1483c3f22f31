//! Distinguishes the `ReplicaSet`s of a pod canary from those of the old pods.

use serde::{Deserialize as _, Serialize};
use serde_json::Value;

use super::{ANNOTATION, BorrowedFields, Goal, HELD_MIN_READY_SECONDS, count};

/// The label with which a `ReplicaSet` of a Deployment selects its pods.
pub const TEMPLATE_HASH_LABEL: &str = "pod-template-hash";

/// What a pod canary needs of a `ReplicaSet`.
#[derive(Debug, Serialize)]
pub struct ReplicaSet {
    name: String,
    revision: i64,
    /// The value of [`TEMPLATE_HASH_LABEL`].
    pub hash: String,
    /// The number of desired pods.
    pub replicas: i32,
    /// The number of ready pods.
    pub ready: i32,
    /// The annotation of a canary, which the Deployment controller has copied together with its `minReadySeconds`.
    borrowed: Option<BorrowedFields>,
}

impl ReplicaSet {
    /// Summarizes a live `ReplicaSet`, if it belongs to the Deployment with the UID `owner`.
    pub fn parse(live: &Value, owner: &str) -> Option<Self> {
        let metadata = &live["metadata"];
        if !is_owned(live, owner) {
            return None;
        }
        let is_held = live["spec"]["minReadySeconds"] == HELD_MIN_READY_SECONDS;
        let annotation = if is_held { metadata["annotations"][ANNOTATION].as_str() } else { None };
        Some(Self {
            name: metadata["name"].as_str()?.to_owned(),
            revision: metadata["annotations"]["deployment.kubernetes.io/revision"].as_str()?.parse().ok()?,
            hash: metadata["labels"][TEMPLATE_HASH_LABEL].as_str()?.to_owned(),
            replicas: i32::deserialize(&live["spec"]["replicas"]).unwrap_or(0),
            ready: i32::deserialize(&live["status"]["readyReplicas"]).unwrap_or(0),
            borrowed: annotation
                .and_then(|text| BorrowedFields::parse(text).ok())
                .filter(|fields| fields.pods.is_some()),
        })
    }

    /// Returns true if the pods belong to a canary. After a restart, a canary has two `ReplicaSet`s.
    pub fn is_canary(&self) -> bool {
        self.borrowed.is_some()
    }
}

/// The `ReplicaSet`s of a Deployment. A `StatefulSet` has none.
#[derive(Debug, Default)]
pub struct History(Vec<ReplicaSet>);

impl History {
    /// Takes the `ReplicaSet`s in any order.
    pub fn new(mut sets: Vec<ReplicaSet>) -> Self {
        sets.sort_by_key(|set| set.revision);
        Self(sets)
    }

    /// Returns the `ReplicaSet`s, oldest revision first.
    pub fn sets(&self) -> &[ReplicaSet] {
        &self.0
    }

    /// Returns true until Kubernetes has removed or promoted all canary pods.
    pub fn has_canary_pods(&self) -> bool {
        self.0.iter().any(|set| set.is_canary() && set.replicas > 0)
    }

    /// Returns the fields that a workload has lent. `kubectl rollout undo` replaces the annotations of a Deployment, but the
    /// canary's `ReplicaSet` has a copy.
    ///
    /// # Errors
    ///
    /// Fails if the workload's annotation is damaged or has a newer format.
    pub fn find_borrowed(&self, live: &Value) -> Result<BorrowedFields, crds::UnreadableRecord> {
        live["metadata"]["annotations"][ANNOTATION].as_str().map(BorrowedFields::parse).transpose()?;
        let copy = || self.0.iter().rev().find_map(|set| set.borrowed.clone());
        Ok(BorrowedFields::of(live).or_else(copy).unwrap_or_default())
    }

    /// Returns the name of the `ReplicaSet` or `ControllerRevision` that has the template of the old pods.
    pub fn find_previous<'a>(&'a self, fields: &'a BorrowedFields) -> Option<&'a str> {
        let old = self.0.iter().filter(|set| !set.is_canary()).max_by_key(|set| (set.replicas > 0, set.revision));
        old.map(|set| set.name.as_str()).or(fields.previous.as_deref())
    }

    /// Returns the goal that removes the canary of `workload` despite the pods that are unready now.
    pub fn plan_removal(&self, workload: &Value) -> Goal {
        let old = self.0.iter().filter(|set| !set.is_canary());
        let unready_old: i64 = old.map(|set| i64::from(set.replicas) - i64::from(set.ready)).sum();
        let ready = self.0.iter().map(|set| usize::try_from(set.ready).unwrap_or(0)).sum();
        // After scaling from zero, all pods are canary pods. Those that have yet to start can go at once.
        let missing = count(&workload["spec"]["replicas"]).saturating_sub(ready);
        Goal::Remove { unavailable: missing.max(usize::try_from(unready_old).unwrap_or(0)) }
    }
}

/// Returns the pod template in a live `ReplicaSet`, or in the `ControllerRevision` of a `StatefulSet`. Returns `None` unless it
/// belongs to the workload with the UID `owner`: whoever may edit a workload can name any revision in its annotation.
pub fn extract_template(revision: &Value, owner: &str) -> Option<Value> {
    if !is_owned(revision, owner) {
        return None;
    }
    let mut template = revision.get("data").unwrap_or(revision)["spec"]["template"].as_object()?.clone();
    template.remove("$patch");
    template.get_mut("metadata")?.get_mut("labels")?.as_object_mut()?.remove(TEMPLATE_HASH_LABEL);
    Some(template.into())
}

fn is_owned(object: &Value, owner: &str) -> bool {
    object["metadata"]["ownerReferences"].as_array().into_iter().flatten().any(|reference| reference["uid"] == owner)
}
