//! Adds, changes and removes clusters in third-party inventories on a real API server. An inventory is another tool's
//! list of clusters, such as Cluster API's, from which members are imported.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crds::MemberCluster;
use e2e::harness::{TestDir, wait_for};
use e2e::playground::{Options, Playground};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use serde_json::{Value, json};

use super::{TIMEOUT, start_fleet, stop_fleet};

/// A cluster in an inventory and the member it should become.
pub struct InventoryCluster {
    pub inventory: &'static str,
    /// Namespace of the credentials, and of the object if it is namespaced.
    pub namespace: &'static str,
    pub member: &'static str,
    /// The inventory's cluster object.
    pub cluster: Value,
    /// Name and data of the credentials Secret, if it is a separate object.
    pub secret: Option<(&'static str, Value)>,
    /// Member labels expected to be derived from the object.
    pub labels: &'static [(&'static str, &'static str)],
}

pub const PROVIDER: &str = "rollout.example.com/provider";
pub const REGION: &str = "topology.kubernetes.io/region";

pub fn kubeconfig(token: &str) -> String {
    json!({
        "clusters": [{"name": "c", "cluster": {"server": "https://east.example.com:6443"}}],
        "users": [{"name": "u", "user": {"token": token}}],
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "current-context": "x",
    })
    .to_string()
}

pub async fn check_add_update_remove(test: &str, crd_manifests: &[String], clusters: &[InventoryCluster]) {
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
