//! Sets container images with server-side apply.

use std::collections::BTreeMap;
use std::fmt::Debug;

use crds::{AssignedWorkload, WORKLOAD_MANAGER_PREFIX, WorkloadKind, short_sha256};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::cluster::workload::Workload;
use crate::cluster::{Error, call_mutation};

/// Maximum length of a field manager name that the API server accepts.
const MAX_MANAGER_BYTES: usize = 128;

/// Returns the field manager name for a rollout.
///
/// The rollout name is hashed if it is too long, which can happen on the hub, where it includes the member name.
pub fn field_manager_name(rollout: &str) -> String {
    let name = format!("{WORKLOAD_MANAGER_PREFIX}{rollout}");
    if name.len() <= MAX_MANAGER_BYTES { name } else { format!("{WORKLOAD_MANAGER_PREFIX}{}", short_sha256(rollout)) }
}

/// Builds the server-side apply body: only the images, with `uid` and `resourceVersion` preconditions.
///
/// Containers that the manager owns from an earlier revision keep their live image. Omitting them would release the
/// field, and the API server would remove it if it had no other owner.
pub fn build_apply_body(
    target: &AssignedWorkload,
    live: &Workload,
    images: &BTreeMap<String, String>,
    manager: &str,
) -> Value {
    let owned = live.containers_owned_by(manager);
    let container_entries = |containers: &BTreeMap<String, String>| -> Vec<Value> {
        let to_entry = |(name, image): (&String, &String)| {
            let image = images.get(name).or_else(|| owned.contains(name).then_some(image))?;
            Some(json!({"name": name, "image": image}))
        };
        containers.iter().filter_map(to_entry).collect()
    };
    let lists = [
        ("containers", container_entries(&live.containers)),
        ("initContainers", container_entries(&live.init_containers)),
    ];
    let pod_spec: serde_json::Map<String, Value> = lists
        .into_iter()
        .filter(|(_, list)| !list.is_empty())
        .map(|(key, list)| (key.to_owned(), list.into()))
        .collect();
    json!({
        "apiVersion": "apps/v1",
        "kind": target.kind.as_str(),
        "metadata": {
            "name": target.name,
            "namespace": target.namespace,
            "uid": live.uid,
            "resourceVersion": live.resource_version,
        },
        "spec": {"template": {"spec": pod_spec}},
    })
}

/// Applies `body` and returns the resulting workload.
pub async fn apply(
    client: &Client,
    target: &AssignedWorkload,
    body: &Value,
    params: &PatchParams,
) -> Result<Workload, Error> {
    Ok(match target.kind {
        WorkloadKind::Deployment => Workload::from(&patch::<Deployment>(client, target, body, params).await?),
        WorkloadKind::StatefulSet => Workload::from(&patch::<StatefulSet>(client, target, body, params).await?),
        WorkloadKind::DaemonSet => Workload::from(&patch::<DaemonSet>(client, target, body, params).await?),
    })
}

async fn patch<K>(client: &Client, target: &AssignedWorkload, body: &Value, params: &PatchParams) -> Result<K, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
{
    let api: Api<K> = Api::namespaced(client.clone(), &target.namespace);
    call_mutation("set the images", api.patch(&target.name, params, &Patch::Apply(body))).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::assignment::fixtures::assignment;
    use crate::cluster::workload::fixtures::{DEPLOYMENT, images, workload};

    #[test]
    fn rule_14_body_contains_only_images_and_preconditions() {
        let target = assignment(5).spec.workload.unwrap();
        let live = workload(DEPLOYMENT, &[]);
        let desired = images(&[("app", "shop:v2"), ("init", "init:v2")]);
        let body = build_apply_body(&target, &live, &desired, &field_manager_name("another"));
        let expected = json!({
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": "checkout", "namespace": "shop", "uid": "w1", "resourceVersion": "4711"},
            "spec": {"template": {"spec": {
                "containers": [{"name": "app", "image": "shop:v2"}],
                "initContainers": [{"name": "init", "image": "init:v2"}],
            }}},
        });
        assert_eq!(body, expected);
    }

    #[test]
    fn container_dropped_from_spec_keeps_its_image() {
        let target = assignment(5).spec.workload.unwrap();
        let live = workload(DEPLOYMENT, &[]);
        let body = build_apply_body(&target, &live, &images(&[("app", "shop:v2")]), &field_manager_name("checkout"));
        let containers = &body["spec"]["template"]["spec"]["containers"];
        assert_eq!(*containers, json!([{"name": "app", "image": "shop:v2"}, {"name": "proxy", "image": "proxy:v1"}]));
        assert!(body["spec"]["template"]["spec"].get("initContainers").is_none());
    }
}
