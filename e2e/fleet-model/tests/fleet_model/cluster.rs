//! A model of one member cluster: an API server, the controllers of Deployments and Jobs, and a kubelet.
//!
//! It stores plain JSON and shares no code with the agent, so that a fault in the agent cannot hide in the model.

pub mod api_server;
mod controllers;
pub mod managed_fields;
pub mod pods;
pub mod registry;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use serde_json::{Value, json};

use self::api_server::Exchange;
use self::pods::{Pod, ReplicaSet};

/// The namespace of the rollouts' objects.
pub const NAMESPACE: &str = "shop";

/// Identifies an object, as `services/shop/web`.
pub type Key = String;

/// Returns the key of an object in [`NAMESPACE`].
pub fn key(plural: &str, name: &str) -> Key {
    format!("{plural}/{NAMESPACE}/{name}")
}

/// Something that happened in [`NAMESPACE`], for the oracle.
#[derive(Clone, Debug)]
pub enum Change {
    Created(Key),
    Updated(Key),
    Deleted(Key),
    /// A Deployment got another image, or was created with it.
    ImageSet(String),
    PodStarted(Pod),
    PodDeleted(Pod),
    /// A Service had ready endpoints, and now has none.
    EndpointsLost(Key),
}

#[derive(Clone, Default)]
pub struct Cluster {
    /// The time, in Unix seconds.
    pub now: i64,
    pub pods: Vec<Pod>,
    replica_sets: Vec<ReplicaSet>,
    objects: BTreeMap<Key, Arc<Value>>,
    /// The last resource version, which also numbers UIDs, addresses and pods.
    version: u64,
    services_with_endpoints: BTreeSet<Key>,
    /// Whether a workload was written since the controllers ran.
    has_work: bool,
    /// Whether the kubelet leaves `imageID` empty.
    pub omits_image_ids: bool,
    /// Whether the API server refuses to list pods.
    pub forbids_pods: bool,
    /// The changes that the oracle has not seen yet.
    pub changes: Vec<Change>,
    /// The objects that the current reconcile has read, with their versions at the first read.
    pub reads: BTreeMap<Key, Value>,
    /// The requests that wrote or dry-ran objects in [`NAMESPACE`], if they are recorded.
    pub exchanges: Option<Vec<Exchange>>,
}

impl Cluster {
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.objects.get(key).map(|object| &**object)
    }

    /// Returns the resource version of an object, or null if it does not exist.
    pub fn version_of(&self, key: &str) -> &Value {
        self.get(key).map_or(&Value::Null, |object| &object["metadata"]["resourceVersion"])
    }

    /// Returns the objects of one resource in [`NAMESPACE`].
    pub fn list(&self, plural: &str) -> Vec<(Key, Arc<Value>)> {
        let prefix = key(plural, "");
        let found = self.objects.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
        found.map(|(key, object)| (key.clone(), Arc::clone(object))).collect()
    }

    pub fn clear_namespace(&mut self, namespace: &str) {
        self.objects.retain(|key, _| key.split('/').nth(1) != Some(namespace));
    }

    /// Replaces the content with that of a backup. As etcd's `--bump-revision` ensures, no version is used twice.
    pub fn restore(&mut self, backup: &Self) {
        *self = Self { now: self.now, version: self.version, exchanges: self.exchanges.take(), ..backup.clone() };
    }

    fn next_number(&mut self) -> u64 {
        self.version += 1;
        self.version
    }

    fn timestamp(&self) -> Value {
        timestamp(self.now)
    }

    fn store(&mut self, key: &str, mut object: Value) -> Arc<Value> {
        object["metadata"]["resourceVersion"] = self.next_number().to_string().into();
        let object = Arc::new(object);
        self.objects.insert(key.to_owned(), Arc::clone(&object));
        object
    }

    /// Records the Services that have just lost their last ready endpoint.
    fn update_endpoints(&mut self) {
        let mut served = BTreeSet::new();
        for (key, service) in self.list("services") {
            if self.pods.iter().any(|pod| pod.is_ready && pod.matches(&service["spec"]["selector"])) {
                served.insert(key);
            } else if self.services_with_endpoints.contains(&key) {
                self.changes.push(Change::EndpointsLost(key));
            }
        }
        self.services_with_endpoints = served;
    }

    pub fn has_endpoints(&self, service: &str) -> bool {
        self.services_with_endpoints.contains(service)
    }
}

fn timestamp(seconds: i64) -> Value {
    json!(crds::time_from_millis(seconds * 1000))
}

/// Returns a string, or `""` for any other value.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the image of the only container in a pod template.
pub fn image_of(template: &Value) -> &str {
    text(&template["spec"]["containers"][0]["image"])
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Created(key) => write!(f, "created {key}"),
            Self::Updated(key) => write!(f, "updated {key}"),
            Self::Deleted(key) => write!(f, "deleted {key}"),
            Self::ImageSet(image) => write!(f, "set {image}"),
            Self::PodStarted(pod) => {
                write!(f, "started pod {} (build {}, ready: {})", pod.name, pod.build, pod.is_ready)
            }
            Self::PodDeleted(pod) => write!(f, "deleted pod {}", pod.name),
            Self::EndpointsLost(key) => write!(f, "{key} has no endpoints"),
        }
    }
}
