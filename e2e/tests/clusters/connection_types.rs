//! One rollout across five members with different connections: an agent with a webhook, an agent with only its stream,
//! a kubeconfig in a Secret, a kubeconfig in a directory, and an inventory (another tool's list of clusters, here
//! `KubeFed`).

mod admin_kubeconfig;
mod cluster_identity;
mod inventory;
mod kubeconfigs;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crds::{MemberCluster, Phase};
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground};
use kube::Api;
use serde_json::{Value, json};

use crate::common::{
    V2, apply, checkout_states, eventually, members_with, rollout, set_image_manually, start_fleet, stop_fleet,
    wait_for_phase, wait_for_rolled_out,
};
use e2e::harness::CHECKOUT;

const WEBHOOK: &str = "by-webhook";
const STREAM: &str = "by-stream";
const SECRET: &str = "by-secret";
const DIRECTORY: &str = "by-directory";
const KUBEFED: &str = "by-kubefed";
const MEMBERS: [&str; 5] = [DIRECTORY, KUBEFED, SECRET, STREAM, WEBHOOK];
/// Namespace of KubeFed's cluster objects.
const NAMESPACE: &str = "kube-federation-system";

/// The KubeFed CRD, transcribed from its documentation because its Go module was unavailable.
const KUBEFED_CRD: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: kubefedclusters.core.kubefed.io}
spec:
  group: core.kubefed.io
  names: {kind: KubeFedCluster, listKind: KubeFedClusterList, plural: kubefedclusters, singular: kubefedcluster}
  scope: Namespaced
  versions:
  - name: v1beta1
    served: true
    storage: true
    subresources: {status: {}}
    schema:
      openAPIV3Schema:
        type: object
        required: [spec]
        properties:
          spec:
            type: object
            required: [apiEndpoint, secretRef]
            properties:
              apiEndpoint: {type: string}
              caBundle: {type: string, format: byte}
              proxyURL: {type: string}
              disabledTLSValidations: {type: array, items: {type: string}}
              secretRef: {type: object, required: [name], properties: {name: {type: string}}}
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rollout_and_rollback_work_for_every_connection_type() {
    let dir = TestDir::new("connection-types").unwrap();
    let options = Options::new(dir.path(), 5, 1)
        .named(&[WEBHOOK, STREAM, SECRET, DIRECTORY, KUBEFED])
        .without_webhook(&[STREAM])
        .with_agentless(&[SECRET], 1)
        .with_unregistered(&[DIRECTORY, KUBEFED])
        .with_inventory("kubefed", NAMESPACE)
        .with_inventory("karmada", NAMESPACE)
        .with_inventory("argo-cd", inventory::ARGO_CD_NAMESPACE);
    let playground = start_fleet(Options { kubeconfig_dir: true, ..admin_kubeconfig::with_manifests(options) }).await;
    let file = playground.kubeconfig_dir().join("clusters.yaml");
    std::fs::copy(playground.member_kubeconfig(DIRECTORY).unwrap(), &file).unwrap();
    playground.kubectl().apply_server_side(inventory::KARMADA_CRD).await.unwrap();
    register_with_kubefed(&playground).await;
    for member in [DIRECTORY, KUBEFED] {
        wait_for_condition(&playground, member, "Reachable", "True").await;
    }
    roll_back_then_succeed(&playground).await;
    cluster_identity::member_is_a_cluster_not_a_name(&playground, &file).await;
    unlisted_member_is_cordoned_until_relisted(&playground, &file).await;
    admin_kubeconfig::admin_kubeconfig_gives_rollouts_only_what_the_values_name(&playground).await;
    unusable_kubeconfig_is_reported(&playground).await;
    inventory::origin_keeps_its_name_until_handed_over(&playground).await;
    inventory::objects_created_by_hand_are_not_taken_over(&playground).await;
    inventory::importer_token_reaches_only_imported_objects(&playground).await;
    inventory::error_affects_only_its_object(&playground).await;
    kubeconfigs::kubeconfigs_work_or_show_their_error(&playground).await;
    stop_fleet(playground).await;
}

/// Registers the cluster with KubeFed, as `kubefedctl join` does.
async fn register_with_kubefed(playground: &Playground) {
    let text = std::fs::read_to_string(playground.member_kubeconfig(KUBEFED).unwrap()).unwrap();
    let kubeconfig: Value = crds::yaml::from_str(&text).unwrap();
    let cluster = &kubeconfig["clusters"][0]["cluster"];
    let kubectl = playground.kubectl();
    kubectl.apply_server_side(KUBEFED_CRD).await.unwrap();
    kubectl.wait_for_resources(&["kubefedclusters"]).await.unwrap();
    let token = STANDARD.encode(kubeconfig["users"][0]["user"]["token"].as_str().unwrap());
    let objects = [
        json!({"apiVersion": "v1", "kind": "Secret", "data": {"token": token},
               "metadata": {"name": "token", "generateName": format!("{KUBEFED}-"), "namespace": NAMESPACE}}),
        json!({"apiVersion": "core.kubefed.io/v1beta1", "kind": "KubeFedCluster",
               "metadata": {"name": KUBEFED, "namespace": NAMESPACE, "labels": {"env": "prod"}},
               "spec": {"apiEndpoint": cluster["server"], "caBundle": cluster["certificate-authority-data"],
                        "secretRef": {"name": "token"}}}),
    ];
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    kubectl.apply_server_side(&list.to_string()).await.unwrap();
}

/// Waits until a member's condition has the given status, and returns its message.
async fn wait_for_condition(playground: &Playground, member: &str, kind: &str, status: &str) -> String {
    let members: Api<MemberCluster> = Api::all(playground.hub().client().await.unwrap());
    let description = format!("{member} to have {kind}={status}");
    eventually(&description, || async {
        let conditions = members.get_opt(member).await?.and_then(|member| member.status).unwrap_or_default().conditions;
        let found = conditions.iter().find(|condition| condition.type_ == kind && condition.status == status);
        Ok(found.map(|condition| condition.message.clone()).ok_or_else(|| format!("{conditions:#?}")))
    })
    .await
}

/// A bad image reaches all members and each rolls back to its own image. Then a good image succeeds.
async fn roll_back_then_succeed(playground: &Playground) {
    for (number, member) in MEMBERS.iter().enumerate() {
        set_image_manually(playground, member, &format!("registry.example.com/checkout:own-{number}")).await;
    }
    wait_for_rolled_out(playground, None, CHECKOUT).await;
    let before = checkout_states(playground).await;
    let images = |all: &[(String, String, i64)]| -> BTreeMap<String, String> {
        all.iter().map(|(member, image, _)| (member.clone(), image.clone())).collect()
    };
    let strategy = "{canary: {steps: [{setWeight: 100}]}, maxConcurrency: \"100%\", progressDeadlineSeconds: 20}";
    let all = format!("targetClusters: [{}]", MEMBERS.join(", "));
    let bad = "registry.example.com/checkout:never-ready";
    apply(playground, &rollout("checkout", &all, bad, strategy)).await;
    wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    let after = checkout_states(playground).await;
    assert_eq!(images(&after), images(&before));
    assert!(
        after.iter().zip(&before).all(|(after, before)| after.2 > before.2),
        "every member should have been updated: {after:?}"
    );
    apply(playground, &rollout("checkout", &all, V2, strategy)).await;
    wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!(members_with(playground, V2).await, MEMBERS);
}

async fn unlisted_member_is_cordoned_until_relisted(playground: &Playground, file: &std::path::Path) {
    let kubectl = playground.kubectl();
    let cordoned = async |member: &str| {
        kubectl.ok(&["get", "membercluster", member, "-o", "jsonpath={.spec.cordoned}"]).await.unwrap()
    };
    let text = std::fs::read(file).unwrap();
    std::fs::remove_file(file).unwrap();
    kubectl.ok(&["delete", "kubefedcluster", "-n", NAMESPACE, KUBEFED]).await.unwrap();
    for member in [DIRECTORY, KUBEFED] {
        let message = wait_for_condition(playground, member, "Listed", "False").await;
        assert!(message.contains("no longer exists") && message.contains("its workloads are unchanged"), "{message}");
        assert_eq!(cordoned(member).await, "true");
    }
    assert_eq!(members_with(playground, V2).await, MEMBERS, "workloads are left in place");
    std::fs::write(file, text).unwrap();
    register_with_kubefed(playground).await;
    for member in [DIRECTORY, KUBEFED] {
        wait_for_condition(playground, member, "Listed", "True").await;
        assert_eq!(cordoned(member).await, "");
    }
}

async fn unusable_kubeconfig_is_reported(playground: &Playground) {
    let kubectl = playground.kubectl();
    let secret = format!("{SECRET}-kubeconfig");
    let get = ["get", "secret", "-n", "rollout-members", &secret, "-o", "jsonpath={.data.kubeconfig}"];
    let encoded = kubectl.ok(&get).await.unwrap();
    let valid_kubeconfig = String::from_utf8(STANDARD.decode(encoded.trim()).unwrap()).unwrap();
    let mut parsed: Value = crds::yaml::from_str(&valid_kubeconfig).unwrap();
    parsed["users"][0]["user"] = json!({"exec": {"apiVersion": "client.authentication.k8s.io/v1", "command": "id"}});
    let write = async |text: &str| {
        let patch = json!({"stringData": {"kubeconfig": text}}).to_string();
        kubectl.ok(&["patch", "secret", "-n", "rollout-members", &secret, "--type=merge", "-p", &patch]).await.unwrap();
    };
    write(&parsed.to_string()).await;
    let message = wait_for_condition(playground, SECRET, "Connected", "False").await;
    assert!(message.contains("user.exec is not allowed because it runs a command"), "{message}");
    let unreachable = wait_for_condition(playground, SECRET, "Reachable", "False").await;
    assert!(unreachable.contains("user.exec is not allowed because it runs a command"), "{unreachable}");
    write(&valid_kubeconfig).await;
    wait_for_condition(playground, SECRET, "Connected", "True").await;
    wait_for_condition(playground, SECRET, "Reachable", "True").await;
}
