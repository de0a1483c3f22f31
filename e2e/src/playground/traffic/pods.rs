//! Reads the image tags of a member's ready pods.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

use super::super::samples;
use super::rules::NEIGHBORS;

/// Request timeout. A local API server responds in milliseconds unless it is stopped.
const DEADLINE: Duration = Duration::from_secs(2);
/// The label of a pod that keeps serving for its grace period. The kubelet simulator delays its removal.
const DRAINS_LABEL: &str = "drains";

/// Image tags of the ready pods by workload name and pod name.
pub(super) type Pods = BTreeMap<String, BTreeMap<String, String>>;

/// Returns the image tags of a member's ready pods, and those of the simulated neighbors.
pub(super) async fn list_ready_pods(client: &Client) -> Result<Pods> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), samples::NAMESPACE);
    let list =
        tokio::time::timeout(DEADLINE, pods.list(&ListParams::default())).await.context("timed out listing pods")??;
    let mut found: Pods = NEIGHBORS.iter().map(|(name, _)| simulated_deployment(name, "v1")).collect();
    for pod in list.items.iter().filter(|pod| is_ready(pod)) {
        if let Some((workload, tag)) = workload_and_tag(pod) {
            found.entry(workload).or_default().insert(pod.name_any(), tag);
        }
    }
    Ok(found)
}

/// Returns an entry of [`Pods`] for a Deployment that exists only in the metrics.
pub(crate) fn simulated_deployment(name: &str, tag: &str) -> (String, BTreeMap<String, String>) {
    (name.to_owned(), [(format!("{name}-7d9c8b6f54-x2k9p"), tag.to_owned())].into())
}

fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_deref()).unwrap_or_default();
    let ready = conditions.iter().any(|condition| condition.type_ == "Ready" && condition.status == "True");
    ready && (pod.metadata.deletion_timestamp.is_none() || pod.labels().contains_key(DRAINS_LABEL))
}

fn workload_and_tag(pod: &Pod) -> Option<(String, String)> {
    let workload = pod.metadata.labels.as_ref()?.get("app")?;
    let image = pod.spec.as_ref()?.containers.first()?.image.as_deref()?;
    // A colon before the last slash is part of the registry address.
    let name = image.rsplit('/').next().unwrap_or(image);
    let tag = name.split_once(':').map_or("latest", |(_, tag)| tag);
    Some((workload.clone(), tag.to_owned()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(image: &str, ready: &str) -> Pod {
        serde_json::from_value(json!({
            "metadata": {"labels": {"app": "checkout"}},
            "spec": {"containers": [{"name": "app", "image": image}]},
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        }))
        .unwrap()
    }

    #[test]
    fn extracts_workload_and_tag_from_pod() {
        let tag = |image: &str| workload_and_tag(&pod(image, "True")).unwrap();
        assert_eq!(tag("registry.example.com:5000/checkout:v2-e2"), ("checkout".to_owned(), "v2-e2".to_owned()));
        assert_eq!(tag("registry.example.com:5000/checkout").1, "latest");
    }

    #[test]
    fn ready_pods_serve_until_they_terminate_unless_they_drain() {
        assert!(is_ready(&pod("a:v1", "True")));
        assert!(!is_ready(&pod("a:v1", "False")));
        let mut terminating = serde_json::to_value(pod("a:v1", "True")).unwrap();
        terminating["metadata"]["deletionTimestamp"] = json!("2030-01-01T00:00:00Z");
        assert!(!is_ready(&serde_json::from_value(terminating.clone()).unwrap()));
        terminating["metadata"]["labels"][DRAINS_LABEL] = json!("true");
        assert!(is_ready(&serde_json::from_value(terminating).unwrap()));
    }
}
