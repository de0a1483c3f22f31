//! Live objects together with their readiness. No I/O.

use std::sync::OnceLock;

use crds::{CanaryPods, ObjectRef, WorkloadSummary};
use field_ownership::FieldSet;
use field_ownership::path::FieldPath;
use field_ownership::pod_canary::{has_borrowed_fields, without_canary};
use serde_json::Value;

use super::footprint::Footprint;
use super::readiness::{Readiness, items_at, string_at};
use crate::cluster::objects::is_terminating;
use crate::cluster::workload::Recreation;
use crate::common::packed::PackedJson;

/// A live object and its readiness.
#[derive(Clone, Debug, PartialEq)]
pub struct LiveObject {
    /// The object, including its managed fields, as it would be without a pod canary.
    pub value: PackedJson,
    /// The object's `metadata.uid`.
    pub uid: String,
    /// True if the object is being deleted.
    pub is_terminating: bool,
    /// The readiness of the object.
    pub readiness: Readiness,
    /// The faults from before the update despite which the object is ready.
    pub excused: Option<String>,
    /// True if the object is ready although some pods run an older template.
    pub is_partial: bool,
    /// True if a pod canary has fields of the object to give back.
    pub has_borrowed_fields: bool,
    /// The pods of that canary.
    pub canary: Option<Box<CanaryPods>>,
    /// The state of that canary, if it has outgrown its limit.
    pub recreation: Option<Recreation>,
    /// What the object deploys.
    pub footprint: Footprint,
    /// The workloads of a `HelmRelease` or an Application, if the agent judges them.
    pub workloads: LiveObjects,
    /// The first comparison with a desired state. A reconcile needs the same one many times.
    pub comparison: OnceLock<Comparison>,
}

/// The result of comparing a live object with a desired state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison {
    /// The hash of the desired manifest, and that of its field set if it has one.
    pub desired: (String, Option<String>),
    /// The hash of the live values of the rollout's fields.
    pub fields_hash: String,
    /// True if the desired state consists of individual fields, and they have their values.
    pub fields_match: bool,
    /// The fields that the last apply has removed.
    pub removed: Option<PackedJson<FieldSet>>,
    /// The removed fields that kubectl or Helm has set since.
    pub restored_fields: Vec<FieldPath>,
}

impl LiveObject {
    /// Packs an object.
    pub fn new(value: Value, readiness: Readiness) -> Self {
        Self {
            uid: value["metadata"]["uid"].as_str().unwrap_or_default().to_owned(),
            is_terminating: is_terminating(&value),
            has_borrowed_fields: has_borrowed_fields(&value),
            canary: None,
            recreation: None,
            value: PackedJson::new(without_canary(value)),
            readiness,
            excused: None,
            is_partial: false,
            footprint: Footprint::default(),
            workloads: LiveObjects::default(),
            comparison: OnceLock::new(),
        }
    }

    /// Gives an object that Argo CD or Flux has applied the readiness of its worst workload. `unreadable` says why some are not checked.
    pub fn judge_workloads(&mut self, unreadable: Option<String>) {
        let mut problems = Vec::new();
        for (object, live) in &self.workloads.0 {
            let Some(live) = live else {
                problems.push(Readiness::InProgress(format!("{object} does not exist")));
                continue;
            };
            self.footprint.replace_managed(object, &live.footprint);
            self.is_partial |= live.is_partial;
            if !live.readiness.is_ready_or_unchecked() {
                problems.push(live.readiness.clone().map_message(|message| format!("{object}: {message}")));
            }
        }
        problems
            .extend(unreadable.map(|cause| Readiness::Held(format!("the agent cannot check the workloads: {cause}"))));
        let worst = problems.into_iter().min_by_key(|problem| matches!(problem, Readiness::Held(_)));
        self.readiness = worst.unwrap_or(Readiness::Ready);
    }

    /// Returns the images, pods and health of a workload, or `None` for another object.
    pub fn summarize_workload(&self, object: &ObjectRef) -> Option<WorkloadSummary> {
        if object.deploys_other_objects() || !(object.serves_requests() || object.group() == "batch") {
            return None;
        }
        let value = self.value.unpack();
        let pod_spec = object.pod_spec_path().split('.').fold(&value, |parent, key| &parent[key]);
        let mut images = Vec::new();
        for container in items_at(pod_spec, "/containers").chain(items_at(pod_spec, "/initContainers")) {
            let image = string_at(container, "/image").to_owned();
            if !images.contains(&image) {
                images.push(image);
            }
        }
        let count = |path: &str| i32::try_from(value.pointer(path)?.as_i64()?).ok();
        Some(WorkloadSummary {
            name: object.to_string(),
            images,
            ready: count("/status/readyReplicas").or(count("/status/numberReady")).unwrap_or(0),
            desired: count("/spec/replicas").or(count("/status/desiredNumberScheduled")).unwrap_or(0),
            healthy: (self.readiness != Readiness::Unchecked).then_some(self.readiness == Readiness::Ready),
        })
    }
}

/// The objects that were read, by reference. `None` means that the object does not exist.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LiveObjects(pub Vec<(ObjectRef, Option<LiveObject>)>);

impl LiveObjects {
    /// Records that an object exists, without its content.
    pub fn insert_name(&mut self, object: &ObjectRef) {
        let value = crate::cluster::objects::manifest(object, &serde_json::json!({}));
        self.insert(object, Some(LiveObject::new(value, Readiness::Unchecked)));
    }

    /// Returns the object with this reference, if it exists.
    pub fn get(&self, object: &ObjectRef) -> Option<&LiveObject> {
        self.0.iter().find(|(existing, _)| existing.is_same(object)).and_then(|(_, live)| live.as_ref())
    }

    /// Unpacks the object with this reference, if it exists.
    pub fn value(&self, object: &ObjectRef) -> Option<Value> {
        self.get(object).map(|live| live.value.unpack())
    }

    /// Inserts or updates an object's live state.
    pub fn insert(&mut self, object: &ObjectRef, live: Option<LiveObject>) {
        match self.0.iter_mut().find(|(existing, _)| existing.is_same(object)) {
            Some((_, existing)) => *existing = live,
            None => self.0.push((object.clone(), live)),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn workloads_are_summarized_with_their_init_containers() {
        let pod =
            json!({"initContainers": [{"image": "init:1"}, {"image": "app:2"}], "containers": [{"image": "app:2"}]});
        let spec = json!({"replicas": 3, "template": {"spec": pod}});
        let summarize = |api_version: &str, kind: &str, spec: &Value| {
            let object = ObjectRef { api_version: api_version.into(), kind: kind.into(), ..ObjectRef::default() };
            let value = json!({"metadata": {}, "spec": spec, "status": {"readyReplicas": 2}});
            LiveObject::new(value, Readiness::InProgress(String::new())).summarize_workload(&object)
        };
        let deployment = summarize("apps/v1", "Deployment", &spec).unwrap();
        assert_eq!((deployment.ready, deployment.desired, deployment.healthy), (2, 3, Some(false)));
        let cron_job = summarize("batch/v1", "CronJob", &json!({"jobTemplate": {"spec": spec}})).unwrap();
        assert_eq!(cron_job.images, ["app:2", "init:1"]);
        assert_eq!(summarize("v1", "ConfigMap", &spec), None);
    }
}
