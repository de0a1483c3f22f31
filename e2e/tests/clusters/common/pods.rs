//! Workloads that a test creates in `shop`, and the pods that they really run.

use std::collections::BTreeSet;

use anyhow::Result;
use e2e::playground::Playground;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use serde_json::{Value, json};

use super::{delete_and_withdraw, eventually, kubectl_on, member_kubectl};

/// Selects the workloads from [`workload`], and their pods.
pub const TEMPORARY: &str = "temporary=true";

/// Returns a workload with the container `app`. `spec` has the fields other than the selector and the template.
pub fn workload(kind: &str, name: &str, tag: &str, mut spec: Value) -> Value {
    let labels = json!({"app": name, "temporary": "true"});
    let probe = json!({"httpGet": {"path": "/ready", "port": 8080}});
    let container = json!({"name": "app", "image": format!("registry.example.com/app:{tag}"), "readinessProbe": probe});
    spec["selector"] = json!({"matchLabels": {"app": name}});
    spec["template"] = json!({"metadata": {"labels": labels}, "spec": {"terminationGracePeriodSeconds": 1, "containers": [container]}});
    let metadata = json!({"namespace": "shop", "name": name, "labels": labels});
    json!({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec})
}

/// Limits a workload to one pod on each of the three nodes.
pub fn with_host_port(mut object: Value, port: u16) -> Value {
    object["spec"]["template"]["spec"]["containers"][0]["ports"] = json!([{"containerPort": port, "hostPort": port}]);
    object
}

/// Applies objects to a member with kubectl.
pub async fn apply_objects(playground: &Playground, member: &str, objects: &[Value]) {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    member_kubectl(playground, member).apply_unvalidated(&list.to_string()).await.unwrap();
}

/// Deletes all rollouts and the workloads from [`workload`].
pub async fn delete_workloads(playground: &Playground) {
    delete_and_withdraw(playground, "--all").await;
    for member in playground.member_names() {
        kubectl_on(
            playground,
            &member,
            &["delete", "-n", "shop", "deployments,daemonsets,statefulsets", "-l", TEMPORARY],
        )
        .await;
    }
}

/// A pod with one container.
#[derive(Debug)]
pub struct PodView {
    pub name: String,
    pub uid: String,
    /// The name of the workload.
    pub app: String,
    pub tag: String,
    pub status: Value,
}

impl PodView {
    fn of(pod: &Pod) -> Self {
        let pod = json!(pod);
        let text = |path: &str| pod.pointer(path).and_then(Value::as_str).unwrap().to_owned();
        Self {
            name: text("/metadata/name"),
            uid: text("/metadata/uid"),
            app: text("/metadata/labels/app"),
            tag: text("/spec/containers/0/image").rsplit(':').next().unwrap().to_owned(),
            status: pod["status"].clone(),
        }
    }

    pub fn is_ready(&self) -> bool {
        self.has_condition("Ready", "True")
    }

    pub fn is_unschedulable(&self) -> bool {
        self.has_condition("PodScheduled", "False")
    }

    fn has_condition(&self, kind: &str, status: &str) -> bool {
        let mut conditions = self.status["conditions"].as_array().into_iter().flatten();
        conditions.any(|condition| condition["type"] == kind && condition["status"] == status)
    }
}

/// The pods that a label selector matches on one member.
pub struct Pods {
    api: Api<Pod>,
    selector: String,
}

impl Pods {
    pub async fn select(playground: &Playground, member: &str, selector: &str) -> Self {
        let client = playground.member(member).unwrap().client().await.unwrap();
        Self { api: Api::namespaced(client, "shop"), selector: selector.to_owned() }
    }

    pub async fn of_workload(playground: &Playground, member: &str, name: &str) -> Self {
        Self::select(playground, member, &format!("app={name}")).await
    }

    /// Selects the pods in another namespace than `shop`.
    pub fn in_namespace(self, namespace: &str) -> Self {
        Self { api: Api::namespaced(self.api.into_client(), namespace), selector: self.selector }
    }

    /// Returns the UIDs of the pods that are not terminating.
    pub async fn list_uids(&self) -> BTreeSet<String> {
        self.list().await.unwrap().into_iter().map(|pod| pod.uid).collect()
    }

    /// Lists the pods that are not terminating.
    pub async fn list(&self) -> Result<Vec<PodView>> {
        let pods = self.api.list(&ListParams::default().labels(&self.selector)).await?;
        Ok(pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none()).map(PodView::of).collect())
    }

    /// Waits until exactly `count` pods satisfy the predicate, and returns them.
    pub async fn wait_for(&self, count: usize, state: &str, predicate: impl Fn(&PodView) -> bool) -> Vec<PodView> {
        eventually(&format!("{count} pods with {} to be {state}", self.selector), || async {
            let (found, others): (Vec<_>, Vec<_>) = self.list().await?.into_iter().partition(&predicate);
            Ok(if found.len() == count { Ok(found) } else { Err(format!("{found:?}, but not {others:?}")) })
        })
        .await
    }

    /// Replaces fields of a pod's status, as its kubelet would.
    pub async fn patch_status(&self, pod: &PodView, status: &Value) -> Result<()> {
        self.api.patch_status(&pod.name, &PatchParams::default(), &Patch::Merge(json!({"status": status}))).await?;
        Ok(())
    }

    pub async fn delete(&self, pod: &PodView) -> Result<()> {
        self.api.delete(&pod.name, &DeleteParams::default()).await?;
        Ok(())
    }
}
