//! Imports members from Cluster API and Open Cluster Management.
//!
//! Run with `make test-others`. The CRDs come from their publishers or `THIRD_PARTY_DIR`.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use common::inventories::{InventoryCluster, PROVIDER, check_add_update_remove, kubeconfig};
use e2e::assets::published_file;
use serde_json::json;

const CLUSTER_API_VERSION: &str = "v1.12.0";
const OCM_API_VERSION: &str = "v1.3.0";

#[tokio::test(flavor = "multi_thread")]
async fn cluster_api_and_ocm_inventories_sync_with_upstream_crds() {
    let cluster_api_url = format!(
        "https://raw.githubusercontent.com/kubernetes-sigs/cluster-api/{CLUSTER_API_VERSION}/\
         config/crd/bases/cluster.x-k8s.io_clusters.yaml"
    );
    let ocm_url = format!(
        "https://raw.githubusercontent.com/open-cluster-management-io/api/{OCM_API_VERSION}/\
         cluster/v1/0000_00_clusters.open-cluster-management.io_managedclusters.crd.yaml"
    );
    let files = [
        published_file(&cluster_api_url, &format!("cluster-api-clusters-{CLUSTER_API_VERSION}.yaml")).await.unwrap(),
        published_file(&ocm_url, &format!("ocm-managedclusters-{OCM_API_VERSION}.yaml")).await.unwrap(),
    ];
    let crd_manifests: Vec<String> = files.iter().map(|file| std::fs::read_to_string(file).unwrap()).collect();
    let clusters = [
        InventoryCluster {
            inventory: "cluster-api",
            namespace: "clusters",
            member: "capi-east",
            cluster: json!({"apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "Cluster", "metadata": {"name": "capi-east", "namespace": "clusters"},
                "spec": {"infrastructureRef": {"apiGroup": "infrastructure.cluster.x-k8s.io", "kind": "AWSCluster", "name": "east"}}}),
            secret: Some(("capi-east-kubeconfig", json!({"value": kubeconfig("first")}))),
            labels: &[(PROVIDER, "aws")],
        },
        InventoryCluster {
            inventory: "open-cluster-management",
            namespace: "ocm-east",
            member: "ocm-east",
            cluster: json!({"apiVersion": "cluster.open-cluster-management.io/v1", "kind": "ManagedCluster", "metadata": {"name": "ocm-east"},
                "spec": {"hubAcceptsClient": true,
                         "managedClusterClientConfigs": [{"url": "https://east.example.com:6443", "caBundle": "Q0E="}]}}),
            secret: Some(("cluster-agent", json!({"token": "first"}))),
            labels: &[],
        },
    ];
    check_add_update_remove("inventories-own", &crd_manifests, &clusters).await;
}
