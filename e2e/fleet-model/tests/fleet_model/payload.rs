//! The specs that scenarios write.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::cluster::registry::REPOSITORY;
use crate::cluster::{Key, NAMESPACE, key};

/// The pause after the first member, and the soak after the second, in seconds.
pub const PAUSE: i64 = 60;
/// The progress deadline, in seconds.
pub const DEADLINE: i64 = 120;

/// An object that revisions add, drop and move. Its manifest never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extra {
    /// A Deployment.
    Worker,
    /// The Deployment that the second rollout starts with.
    Api,
    /// A second Service for the application.
    Admin,
    /// A `ConfigMap`.
    Settings,
    /// A `PersistentVolumeClaim`, which is never deleted.
    Volume,
    /// A `BucketClaim` whose annotation allows its deletion.
    Bucket,
}

/// What a pre-upgrade Job does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    Succeeds,
    Fails,
    Hangs,
}

/// The application: a Deployment and its Service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct App {
    pub deployment: String,
    pub service: String,
    pub tag: String,
    /// The value of a label that the pods have and the Service selects.
    pub tier: Option<&'static str>,
}

impl App {
    pub fn image(&self) -> String {
        format!("{REPOSITORY}:{}", self.tag)
    }

    pub fn deployment_manifest(&self) -> Value {
        let mut manifest = deployment(&self.deployment, "web", &self.image());
        if let Some(tier) = self.tier {
            manifest["spec"]["template"]["metadata"]["labels"]["tier"] = tier.into();
        }
        manifest
    }

    pub fn service_manifest(&self) -> Value {
        let mut manifest = service(&self.service);
        if let Some(tier) = self.tier {
            manifest["spec"]["selector"]["tier"] = tier.into();
        }
        manifest
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Payload {
    pub app: Option<App>,
    pub extras: BTreeSet<Extra>,
    pub hook: Option<Hook>,
    /// Whether the rollout only sets the image of the application.
    pub is_image: bool,
}

/// The settings that all revisions of a scenario share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Strategy {
    pub has_pod_canary: bool,
    pub max_failures: u8,
}

impl Payload {
    pub fn manifests(&self) -> Vec<Value> {
        let app = self.app.iter().flat_map(|app| [app.deployment_manifest(), app.service_manifest()]);
        app.chain(self.extras.iter().map(|extra| extra.manifest())).chain(self.hook.map(Hook::manifest)).collect()
    }

    /// Returns the objects of the payload, without its hook.
    pub fn keys(&self) -> BTreeSet<Key> {
        let mut keys: BTreeSet<Key> = self.extras.iter().map(|extra| extra.key()).collect();
        if let Some(app) = &self.app {
            keys.insert(key("deployments", &app.deployment));
            keys.extend((!self.is_image).then(|| key("services", &app.service)));
        }
        keys
    }

    pub fn to_spec(&self, strategy: Strategy) -> Value {
        let mut steps = vec![json!({"setWeight": 50, "pause": PAUSE})];
        if strategy.has_pod_canary {
            steps.insert(0, json!({"setWeight": 50, "pods": 1, "pause": PAUSE}));
        }
        let mut spec = json!({
            "clusterSelector": {"matchLabels": {"env": "prod"}},
            "rolloutStrategy": {
                "canary": {"steps": steps, "soak": PAUSE},
                "progressDeadlineSeconds": DEADLINE, "minReadySeconds": 0, "maxFailures": strategy.max_failures,
            },
        });
        match self.app.as_ref().filter(|_| self.is_image) {
            Some(app) => {
                let images = json!({"app": app.image()});
                spec["workload"] =
                    json!({"kind": "Deployment", "namespace": NAMESPACE, "name": app.deployment, "images": images});
            }
            None => spec["manifests"] = self.manifests().into(),
        }
        spec
    }
}

impl Extra {
    pub fn key(self) -> Key {
        match self {
            Self::Worker => key("deployments", "worker"),
            Self::Api => key("deployments", "api"),
            Self::Admin => key("services", "admin"),
            Self::Settings => key("configmaps", "settings"),
            Self::Volume => key("persistentvolumeclaims", "volume"),
            Self::Bucket => key("bucketclaims", "bucket"),
        }
    }

    fn manifest(self) -> Value {
        match self {
            Self::Worker => deployment("worker", "worker", "registry.example/tool:v1"),
            Self::Api => deployment("api", "api", "registry.example/tool:v1"),
            Self::Admin => service("admin"),
            Self::Settings => object("v1", "ConfigMap", "settings", json!({"data": {"mode": "fast"}})),
            Self::Volume => {
                let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
                object("v1", "PersistentVolumeClaim", "volume", json!({"spec": spec}))
            }
            Self::Bucket => {
                let metadata = json!({"annotations": {crds::deletion::ALLOW_DATA_LOSS_ANNOTATION: "true"}});
                let content = json!({"metadata": metadata, "spec": {"class": "standard"}});
                object("objectstorage.k8s.io/v1", "BucketClaim", "bucket", content)
            }
        }
    }
}

impl Hook {
    fn manifest(self) -> Value {
        let arguments = match self {
            Self::Succeeds => ["40", "0"],
            Self::Fails => ["40", "1"],
            Self::Hangs => ["forever", "0"],
        };
        let container = json!({"name": "app", "image": "registry.example/tool:v1", "args": arguments});
        let content = json!({
            "metadata": {"annotations": {"helm.sh/hook": "pre-install,pre-upgrade"}},
            "spec": {"template": {"spec": {"restartPolicy": "Never", "containers": [container]}}},
        });
        object("batch/v1", "Job", "migrate", content)
    }
}

fn deployment(name: &str, app: &str, image: &str) -> Value {
    let labels = json!({"app": app, "name": name});
    let container = json!({"name": "app", "image": image, "imagePullPolicy": "Always"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
    let spec = json!({"replicas": 1, "selector": {"matchLabels": {"name": name}}, "template": template});
    object("apps/v1", "Deployment", name, json!({"spec": spec}))
}

fn service(name: &str) -> Value {
    let spec = json!({"selector": {"app": "web"}, "ports": [{"port": 80, "protocol": "TCP", "targetPort": 80}]});
    object("v1", "Service", name, json!({"spec": spec}))
}

fn object(api_version: &str, kind: &str, name: &str, mut content: Value) -> Value {
    content["apiVersion"] = api_version.into();
    content["kind"] = kind.into();
    content["metadata"]["name"] = name.into();
    content["metadata"]["namespace"] = NAMESPACE.into();
    content
}
