//! Imports members from the inventories whose CRDs are transcribed from their documentation.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use crate::common::inventories::{InventoryCluster, PROVIDER, REGION, check_add_update_remove, kubeconfig};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn kubefed_karmada_cluster_profile_and_argo_cd_inventories_sync_with_documented_crds() {
    let crd_manifests = [
        schemaless_crd(("core.kubefed.io", "v1beta1"), ("KubeFedCluster", "kubefedclusters"), "Namespaced"),
        schemaless_crd(("cluster.karmada.io", "v1alpha1"), ("Cluster", "clusters"), "Cluster"),
        schemaless_crd(("multicluster.x-k8s.io", "v1alpha1"), ("ClusterProfile", "clusterprofiles"), "Namespaced"),
    ];
    let server = "https://east.example.com:6443";
    let encoded = |text: &str| STANDARD.encode(text);
    let config = json!({"bearerToken": "first", "tlsClientConfig": {"insecure": false}}).to_string();
    let clusters = [
        InventoryCluster {
            inventory: "kubefed",
            namespace: "kube-federation-system",
            member: "kubefed-east",
            cluster: json!({"apiVersion": "core.kubefed.io/v1beta1", "kind": "KubeFedCluster",
                "metadata": {"name": "kubefed-east", "namespace": "kube-federation-system"},
                "spec": {"apiEndpoint": server, "secretRef": {"name": "east"}}}),
            secret: Some(("east", json!({"token": "first"}))),
            labels: &[],
        },
        InventoryCluster {
            inventory: "karmada",
            namespace: "karmada-cluster",
            member: "karmada-east",
            cluster: json!({"apiVersion": "cluster.karmada.io/v1alpha1", "kind": "Cluster", "metadata": {"name": "karmada-east"},
                "spec": {"syncMode": "Push", "apiEndpoint": server, "region": "eu", "provider": "kind",
                         "secretRef": {"namespace": "karmada-cluster", "name": "east"}}}),
            secret: Some(("east", json!({"token": "first"}))),
            labels: &[(REGION, "eu"), (PROVIDER, "kind")],
        },
        InventoryCluster {
            inventory: "cluster-profile",
            namespace: "fleet",
            member: "profile-east",
            cluster: json!({"apiVersion": "multicluster.x-k8s.io/v1alpha1", "kind": "ClusterProfile",
                "metadata": {"name": "profile-east", "namespace": "fleet"}, "spec": {"clusterManager": {"name": "manager"}}}),
            secret: Some(("profile-east", json!({"config": kubeconfig("first")}))),
            labels: &[(PROVIDER, "manager")],
        },
        InventoryCluster {
            inventory: "argo-cd",
            namespace: "argocd",
            member: "argo-east",
            cluster: json!({"apiVersion": "v1", "kind": "Secret",
                "metadata": {"name": "cluster-east", "namespace": "argocd", "labels": {"argocd.argoproj.io/secret-type": "cluster"}},
                "data": {"name": encoded("argo-east"), "server": encoded(server), "config": encoded(&config)}}),
            secret: None,
            labels: &[],
        },
    ];
    check_add_update_remove("inventories-documented", &crd_manifests, &clusters).await;
}

/// Returns a schemaless CRD that accepts all documented fields.
fn schemaless_crd((group, version): (&str, &str), (kind, plural): (&str, &str), scope: &str) -> String {
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.{group}"), "annotations": {"api-approved.kubernetes.io": "unapproved, a test"}},
        "spec": {
            "group": group, "scope": scope,
            "names": {"kind": kind, "listKind": format!("{kind}List"), "plural": plural, "singular": kind.to_lowercase()},
            "versions": [{"name": version, "served": true, "storage": true,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}],
        },
    })
    .to_string()
}
