//! Clusters of other projects' inventories on a real API server: registered, changed and removed.
//!
//! `make test-others` runs this: it downloads modules for the definitions of two of the projects. Those of the others are
//! written from their documentation, as the tests' names say; their modules aren't served where this was written.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common::{PATIENCE, down, up};
use crds::MemberCluster;
use e2e::harness::{TestFolder, wait_for};
use e2e::playground::{Options, Playground};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use serde_json::{Value, json};

/// A cluster that an inventory has, and the member that it becomes.
struct Registered {
    inventory: &'static str,
    /// The namespace of its credentials, and of the object if its kind has one.
    namespace: &'static str,
    member: &'static str,
    /// The object.
    cluster: Value,
    /// The data of the Secret with its credentials, if that is another object.
    secret: Option<(&'static str, Value)>,
    /// Labels that the member gets from what the object says.
    labels: &'static [(&'static str, &'static str)],
}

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
async fn clusters_of_cluster_api_and_open_cluster_management_by_their_own_definitions() {
    let files = [
        module("sigs.k8s.io/cluster-api@v1.12.0", "config/crd/bases/cluster.x-k8s.io_clusters.yaml").await,
        module(
            "open-cluster-management.io/api@v1.4.0",
            "cluster/v1/0000_00_clusters.open-cluster-management.io_managedclusters.crd.yaml",
        )
        .await,
    ];
    let definitions: Vec<String> = files.iter().map(|file| std::fs::read_to_string(file).unwrap()).collect();
    let registered = [
        Registered {
            inventory: "cluster-api",
            namespace: "clusters",
            member: "capi-east",
            cluster: json!({"apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "Cluster", "metadata": {"name": "capi-east", "namespace": "clusters"},
                "spec": {"infrastructureRef": {"apiGroup": "infrastructure.cluster.x-k8s.io", "kind": "AWSCluster", "name": "east"}}}),
            secret: Some(("capi-east-kubeconfig", json!({"value": kubeconfig("first")}))),
            labels: &[(PROVIDER, "aws")],
        },
        Registered {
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
    come_change_and_go("inventories-own", &definitions, &registered).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clusters_of_kubefed_karmada_cluster_profiles_and_argo_cd_by_definitions_from_their_documentation() {
    let definitions = [
        definition(("core.kubefed.io", "v1beta1"), ("KubeFedCluster", "kubefedclusters"), "Namespaced"),
        definition(("cluster.karmada.io", "v1alpha1"), ("Cluster", "clusters"), "Cluster"),
        definition(("multicluster.x-k8s.io", "v1alpha1"), ("ClusterProfile", "clusterprofiles"), "Namespaced"),
    ];
    let server = "https://east.example.com:6443";
    let encoded = |text: &str| STANDARD.encode(text);
    let config = json!({"bearerToken": "first", "tlsClientConfig": {"insecure": false}}).to_string();
    let registered = [
        Registered {
            inventory: "kubefed",
            namespace: "kube-federation-system",
            member: "kubefed-east",
            cluster: json!({"apiVersion": "core.kubefed.io/v1beta1", "kind": "KubeFedCluster",
                "metadata": {"name": "kubefed-east", "namespace": "kube-federation-system"},
                "spec": {"apiEndpoint": server, "secretRef": {"name": "east"}}}),
            secret: Some(("east", json!({"token": "first"}))),
            labels: &[],
        },
        Registered {
            inventory: "karmada",
            namespace: "karmada-cluster",
            member: "karmada-east",
            cluster: json!({"apiVersion": "cluster.karmada.io/v1alpha1", "kind": "Cluster", "metadata": {"name": "karmada-east"},
                "spec": {"syncMode": "Push", "apiEndpoint": server, "region": "eu", "provider": "kind",
                         "secretRef": {"namespace": "karmada-cluster", "name": "east"}}}),
            secret: Some(("east", json!({"token": "first"}))),
            labels: &[(REGION, "eu"), (PROVIDER, "kind")],
        },
        Registered {
            inventory: "cluster-profile",
            namespace: "fleet",
            member: "profile-east",
            cluster: json!({"apiVersion": "multicluster.x-k8s.io/v1alpha1", "kind": "ClusterProfile",
                "metadata": {"name": "profile-east", "namespace": "fleet"}, "spec": {"clusterManager": {"name": "manager"}}}),
            secret: Some(("profile-east", json!({"config": kubeconfig("first")}))),
            labels: &[(PROVIDER, "manager")],
        },
        Registered {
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
    come_change_and_go("inventories-documented", &definitions, &registered).await;
}

/// A definition that takes all that the documentation shows.
fn definition((group, version): (&str, &str), (kind, plural): (&str, &str), scope: &str) -> String {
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

/// A file of a Go module, which Go downloads once.
async fn module(module: &str, file: &str) -> PathBuf {
    e2e::assets::go_module(module).await.unwrap().join(file)
}

async fn come_change_and_go(test: &str, definitions: &[String], registered: &[Registered]) {
    let folder = TestFolder::new(test).unwrap();
    let options = Options::new(folder.path(), 1, 1);
    let options = registered.iter().fold(options, |options, one| options.with_inventory(one.inventory, one.namespace));
    let playground = up(options).await;
    let kubectl = playground.kubectl();
    kubectl.apply_server_side(&definitions.join("\n---\n")).await.unwrap();
    for one in registered {
        apply(&playground, one, "first", "prod").await;
    }
    for one in registered {
        let member = until_member(&playground, one, "is there", |member, token| {
            label(member, "env") == "prod" && token == "first" && !member.spec.cordoned
        });
        let member = member.await;
        for (name, value) in one.labels {
            assert_eq!(label(&member, name), *value, "{}: {name}", one.member);
        }
        // Credentials and labels change there.
        apply(&playground, one, "second", "stage").await;
        until_member(&playground, one, "follows", |member, token| label(member, "env") == "stage" && token == "second")
            .await;
        kubectl.ok_with_input(&["delete", "-f", "-"], &one.cluster.to_string()).await.unwrap();
        let gone = until_member(&playground, one, "is cordoned", |member, _| member.spec.cordoned).await;
        let conditions = gone.status.unwrap_or_default().conditions;
        println!("{}: {:?}", one.member, conditions.iter().find(|condition| condition.type_ == "Listed"));
    }
    down(playground).await;
}

fn label<'a>(member: &'a MemberCluster, name: &str) -> &'a str {
    member.metadata.labels.as_ref().and_then(|labels| labels.get(name)).map_or("", String::as_str)
}

/// Registers the cluster with this token and environment.
async fn apply(playground: &Playground, one: &Registered, token: &str, env: &str) {
    let mut cluster = one.cluster.clone();
    cluster["metadata"]["labels"]["env"] = env.into();
    let mut objects = vec![];
    if let Some((name, data)) = &one.secret {
        let data: Value = serde_json::from_str(&data.to_string().replace("first", token)).unwrap();
        let labels = json!({"x-k8s.io/cluster-profile": one.member});
        objects.push(json!({"apiVersion": "v1", "kind": "Secret",
            "metadata": {"name": name, "namespace": one.namespace, "labels": labels}, "stringData": data}));
    } else {
        let config = STANDARD.decode(cluster["data"]["config"].as_str().unwrap()).unwrap();
        let config = String::from_utf8(config).unwrap().replace("first", token);
        cluster["data"]["config"] = STANDARD.encode(config).into();
    }
    objects.push(cluster);
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string();
    // A definition that came a moment ago may not be served yet.
    wait_for(&format!("{} to be registered", one.member), PATIENCE, || async {
        Ok(playground.kubectl().apply_server_side(&list).await.map(drop).map_err(|error| format!("{error:#}")))
    })
    .await
    .unwrap();
}

/// The member of a cluster, once it and the token of its kubeconfig are as they should be.
async fn until_member(
    playground: &Playground,
    one: &Registered,
    what: &str,
    is_so: impl Fn(&MemberCluster, &str) -> bool,
) -> MemberCluster {
    let client = playground.hub().client().await.unwrap();
    let members: Api<MemberCluster> = Api::all(client.clone());
    let secrets: Api<Secret> = Api::namespaced(client, crds::HOSTS_NAMESPACE);
    wait_for(&format!("{} {what}", one.member), PATIENCE, || async {
        let Some(member) = members.get_opt(one.member).await? else { return Ok(Err("it is missing".to_owned())) };
        let named = member.spec.connection.kubeconfig.as_ref().map(|from| from.secret_ref.name.clone());
        let secret = match named {
            Some(name) => secrets.get_opt(&name).await?,
            None => None,
        };
        let data = secret.and_then(|secret| secret.data).unwrap_or_default();
        let text = data.get(crds::KUBECONFIG_KEY).map(|bytes| String::from_utf8(bytes.0.clone()).unwrap());
        let kubeconfig: Value = crds::yaml::from_str(&text.unwrap_or_default()).unwrap_or_default();
        let token = kubeconfig["users"][0]["user"]["token"].as_str().unwrap_or_default().to_owned();
        Ok(if is_so(&member, &token) { Ok(member) } else { Err(format!("token '{token}', {member:?}")) })
    })
    .await
    .unwrap()
}
