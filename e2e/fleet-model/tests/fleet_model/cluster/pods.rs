//! Pods and `ReplicaSet`s. Only the model's controllers write them, so they are not stored as JSON.

use std::sync::Arc;

use serde_json::{Value, json};

use super::registry::{Build, image_id};
use super::{Key, NAMESPACE, image_of, text, timestamp};

#[derive(Clone, Debug)]
pub struct Pod {
    pub name: String,
    /// The Deployment or Job.
    pub workload: Key,
    /// The entry of `ownerReferences`.
    pub(super) owner: Arc<Value>,
    pub(super) template: Arc<Value>,
    pub build: Build,
    pub started_at: i64,
    pub is_ready: bool,
    pub phase: &'static str,
}

impl Pod {
    pub fn is_hook(&self) -> bool {
        self.workload.starts_with("jobs/")
    }

    pub fn is_running_hook(&self) -> bool {
        self.is_hook() && self.phase == "Running"
    }

    pub(super) fn matches(&self, selector: &Value) -> bool {
        let labels = &self.template["metadata"]["labels"];
        selector.as_object().is_some_and(|selector| selector.iter().all(|(name, value)| labels[name] == *value))
    }

    pub(super) fn to_json(&self, has_image_id: bool) -> Value {
        let since = timestamp(self.started_at);
        let image = image_of(&self.template);
        let state = match self.phase {
            "Running" => json!({"running": {"startedAt": since}}),
            phase => json!({"terminated": {"exitCode": i32::from(phase == "Failed"), "finishedAt": since}}),
        };
        let id = if has_image_id { image_id(image, self.build) } else { String::new() };
        let ready = if self.is_ready { "True" } else { "False" };
        json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {
                "name": self.name, "namespace": NAMESPACE, "uid": self.name, "creationTimestamp": since,
                "labels": self.template["metadata"]["labels"], "ownerReferences": [*self.owner],
            },
            "spec": self.template["spec"],
            "status": {
                "phase": self.phase,
                "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": since}],
                "containerStatuses": [
                    {"name": "app", "image": image, "imageID": id, "ready": self.is_ready, "restartCount": 0, "state": state},
                ],
            },
        })
    }
}

#[derive(Clone)]
pub(super) struct ReplicaSet {
    pub name: String,
    pub deployment: Key,
    /// The Deployment's entry of `ownerReferences`.
    pub owner: Arc<Value>,
    /// The pod template, with its hash label.
    pub template: Arc<Value>,
    pub revision: u64,
    pub created_at: i64,
    /// Copied from the Deployment while this is its newest `ReplicaSet`, like the annotations.
    pub min_ready_seconds: i64,
    pub annotations: Value,
}

impl ReplicaSet {
    pub fn owns(&self, pod: &Pod) -> bool {
        text(&pod.owner["name"]) == self.name
    }

    pub fn to_json(&self, pods: &[Pod]) -> Value {
        let replicas = pods.iter().filter(|pod| self.owns(pod)).count();
        let ready = pods.iter().filter(|pod| self.owns(pod) && pod.is_ready).count();
        let labels = &self.template["metadata"]["labels"];
        let mut annotations = self.annotations.clone();
        annotations["deployment.kubernetes.io/revision"] = self.revision.to_string().into();
        json!({
            "apiVersion": "apps/v1",
            "kind": "ReplicaSet",
            "metadata": {
                "name": self.name, "namespace": NAMESPACE, "uid": self.name, "labels": labels, "annotations": annotations,
                "creationTimestamp": timestamp(self.created_at), "ownerReferences": [*self.owner],
            },
            "spec": {
                "replicas": replicas, "minReadySeconds": self.min_ready_seconds,
                "selector": {"matchLabels": labels}, "template": *self.template,
            },
            "status": {"replicas": replicas, "readyReplicas": ready},
        })
    }
}
