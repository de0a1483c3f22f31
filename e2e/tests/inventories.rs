//! Adds, changes and removes clusters in third-party inventories on a real API server. An inventory is another tool's
//! list of clusters, such as Cluster API's, from which members are imported.
//!
//! Run with `make test-others`. The CRDs of Cluster API and Open Cluster Management come from their publishers or
//! `THIRD_PARTY_DIR`. The other CRDs are transcribed from documentation.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common::{TIMEOUT, start_fleet, stop_fleet};
use crds::MemberCluster;
use e2e::assets::published_file;
use e2e::harness::{TestDir, wait_for};
use e2e::playground::{Options, Playground};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use serde_json::{Value, json};

/// A cluster in an inventory and the member it should become.
struct InventoryCluster {
    inventory: &'static str,
    /// Namespace of the credentials, and of the object if it is namespaced.
    namespace: &'static str,
    member: &'static str,
    /// The inventory's cluster object.
    cluster: Value,
    /// Name and data of the credentials Secret, if it is a separate object.
    secret: Option<(&'static str, Value)>,
    /// Member labels expected to be derived from the object.
    labels: &'static [(&'static str, &'static str)],
}

const CLUSTER_API_VERSION: &str = "v1.12.0";
const OCM_API_VERSION: &str = "v1.3.0";
const PROVIDER: &str = "rollout.example.com/provider";
const REGION: &str = "topology.kubernetes.io/region";

fn kubeconfig(token: &str) -> String {
    json!({
        "clusters": [{"name": "c", "cluster": {"server": "https://east.example.com:6443"}}],
        "users": [{"name": "u", "user": {"token": token}}],
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "current-context": "x",
    })
    .to_string()
}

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

#[tokio::test(flavor = "multi_thread")]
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

async fn check_add_update_remove(test: &str, crd_manifests: &[String], clusters: &[InventoryCluster]) {
    let dir = TestDir::new(test).unwrap();
    let options = Options::new(dir.path(), 1, 1);
    let options =
        clusters.iter().fold(options, |options, entry| options.with_inventory(entry.inventory, entry.namespace));
    let playground = start_fleet(options).await;
    let kubectl = playground.kubectl();
    kubectl.apply_server_side(&crd_manifests.join("\n---\n")).await.unwrap();
    for entry in clusters {
        apply(&playground, entry, "first", "prod").await;
    }
    for entry in clusters {
        let member = wait_for_member(&playground, entry, "to exist", |member, token| {
            label(member, "env") == "prod" && token == "first" && !member.spec.cordoned
        });
        let member = member.await;
        for (name, value) in entry.labels {
            assert_eq!(label(&member, name), *value, "{}: {name}", entry.member);
        }
        // Change the credentials and labels in the inventory.
        apply(&playground, entry, "second", "stage").await;
        wait_for_member(&playground, entry, "to be updated", |member, token| {
            label(member, "env") == "stage" && token == "second"
        })
        .await;
        kubectl.ok_with_input(&["delete", "-f", "-"], &entry.cluster.to_string()).await.unwrap();
        let cordoned_member =
            wait_for_member(&playground, entry, "to be cordoned", |member, _| member.spec.cordoned).await;
        let conditions = cordoned_member.status.unwrap_or_default().conditions;
        println!("{}: {:?}", entry.member, conditions.iter().find(|condition| condition.type_ == "Listed"));
    }
    stop_fleet(playground).await;
}

fn label<'a>(member: &'a MemberCluster, name: &str) -> &'a str {
    member.metadata.labels.as_ref().and_then(|labels| labels.get(name)).map_or("", String::as_str)
}

/// Registers the cluster with the given token and `env` label.
async fn apply(playground: &Playground, entry: &InventoryCluster, token: &str, env: &str) {
    let mut cluster = entry.cluster.clone();
    cluster["metadata"]["labels"]["env"] = env.into();
    let mut objects = vec![];
    if let Some((name, data)) = &entry.secret {
        let data: Value = serde_json::from_str(&data.to_string().replace("first", token)).unwrap();
        let labels = json!({"x-k8s.io/cluster-profile": entry.member});
        let mut metadata = json!({"name": name, "namespace": entry.namespace, "labels": labels});
        match entry.inventory {
            "kubefed" => metadata["generateName"] = format!("{}-", entry.member).into(),
            "karmada" => {
                metadata["annotations"] = json!({"rollout.example.com/origin": format!("Cluster {}", entry.member)});
            }
            _ => {}
        }
        objects.push(json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data}));
    } else {
        let config = STANDARD.decode(cluster["data"]["config"].as_str().unwrap()).unwrap();
        let config = String::from_utf8(config).unwrap().replace("first", token);
        cluster["data"]["config"] = STANDARD.encode(config).into();
    }
    objects.push(cluster);
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string();
    // A newly created CRD may not be served yet.
    wait_for(&format!("{} to be registered", entry.member), TIMEOUT, || async {
        Ok(playground.kubectl().apply_server_side(&list).await.map(drop).map_err(|error| format!("{error:#}")))
    })
    .await
    .unwrap();
}

/// Waits until a cluster's member and its kubeconfig token satisfy the predicate, and returns the member.
async fn wait_for_member(
    playground: &Playground,
    entry: &InventoryCluster,
    description: &str,
    predicate: impl Fn(&MemberCluster, &str) -> bool,
) -> MemberCluster {
    let client = playground.hub().client().await.unwrap();
    let members: Api<MemberCluster> = Api::all(client.clone());
    let secrets: Api<Secret> = Api::namespaced(client, crds::REMOTE_AGENT_NAMESPACE);
    wait_for(&format!("{} {description}", entry.member), TIMEOUT, || async {
        let Some(member) = members.get_opt(entry.member).await? else { return Ok(Err("member not found".to_owned())) };
        let secret_name = member.spec.connection.kubeconfig.as_ref().map(|from| from.secret_ref.name.clone());
        let secret = match secret_name {
            Some(name) => secrets.get_opt(&name).await?,
            None => None,
        };
        let data = secret.and_then(|secret| secret.data).unwrap_or_default();
        let text = data.get(crds::KUBECONFIG_KEY).map(|bytes| String::from_utf8(bytes.0.clone()).unwrap());
        let kubeconfig: Value = crds::yaml::from_str(&text.unwrap_or_default()).unwrap_or_default();
        let token = kubeconfig["users"][0]["user"]["token"].as_str().unwrap_or_default().to_owned();
        Ok(if predicate(&member, &token) { Ok(member) } else { Err(format!("token '{token}', {member:?}")) })
    })
    .await
    .unwrap()
}
