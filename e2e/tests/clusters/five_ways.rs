//! One rollout over five members that have joined in five ways: with an agent that has a webhook, with one that has only
//! its stream, by a kubeconfig in a Secret, in a folder, and by an inventory.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crds::{MemberCluster, Phase};
use e2e::harness::TestFolder;
use e2e::playground::{Options, Playground};
use kube::Api;
use serde_json::{Value, json};

use crate::common::{
    V2, apply, checkouts, down, eventually, meddle, members_with, rollout, until_phase, until_rolled_out, up,
};
use e2e::harness::CHECKOUT;

const WEBHOOK: &str = "by-webhook";
const STREAM: &str = "by-stream";
const SECRET: &str = "by-secret";
const FOLDER: &str = "by-folder";
const KUBEFED: &str = "by-kubefed";
const ALL: [&str; 5] = [FOLDER, KUBEFED, SECRET, STREAM, WEBHOOK];
/// The namespace in which KubeFed keeps its clusters.
const NAMESPACE: &str = "kube-federation-system";

/// The definition, from KubeFed's documentation: its module isn't served where this was written.
const DEFINITION: &str = "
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
async fn a_rollout_goes_over_members_that_joined_in_five_ways_and_each_returns_to_what_it_ran() {
    let folder = TestFolder::new("five").unwrap();
    let options = Options::new(folder.path(), 5, 1)
        .named(&[WEBHOOK, STREAM, SECRET, FOLDER, KUBEFED])
        .without_webhook(&[STREAM])
        .with_hosted(&[SECRET], 1)
        .with_apart(&[FOLDER, KUBEFED])
        .with_inventory("kubefed", NAMESPACE);
    let playground = up(Options { kubeconfigs: true, ..options }).await;
    let file = playground.kubeconfigs().join("clusters.yaml");
    std::fs::copy(playground.member_kubeconfig(FOLDER).unwrap(), &file).unwrap();
    join_by_kubefed(&playground).await;
    for member in [FOLDER, KUBEFED] {
        until_condition(&playground, member, "Reachable", "True").await;
    }
    bad_and_good(&playground).await;
    what_is_gone_is_cordoned_and_back_again(&playground, &file).await;
    a_kubeconfig_that_is_of_no_use_says_why(&playground).await;
    down(playground).await;
}

/// Registers the cluster with KubeFed, as `kubefedctl join` does.
async fn join_by_kubefed(playground: &Playground) {
    let text = std::fs::read_to_string(playground.member_kubeconfig(KUBEFED).unwrap()).unwrap();
    let kubeconfig: Value = crds::yaml::from_str(&text).unwrap();
    let cluster = &kubeconfig["clusters"][0]["cluster"];
    let kubectl = playground.kubectl();
    kubectl.apply_server_side(DEFINITION).await.unwrap();
    kubectl.await_resources(&["kubefedclusters"]).await.unwrap();
    let token = STANDARD.encode(kubeconfig["users"][0]["user"]["token"].as_str().unwrap());
    let objects = [
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "token", "namespace": NAMESPACE},
               "data": {"token": token}}),
        json!({"apiVersion": "core.kubefed.io/v1beta1", "kind": "KubeFedCluster",
               "metadata": {"name": KUBEFED, "namespace": NAMESPACE, "labels": {"env": "prod"}},
               "spec": {"apiEndpoint": cluster["server"], "caBundle": cluster["certificate-authority-data"],
                        "secretRef": {"name": "token"}}}),
    ];
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    kubectl.apply_server_side(&list.to_string()).await.unwrap();
}

/// A condition of a member, once it has this status.
async fn until_condition(playground: &Playground, member: &str, kind: &str, status: &str) -> String {
    let members: Api<MemberCluster> = Api::all(playground.hub().client().await.unwrap());
    let what = format!("{member} to have {kind}={status}");
    eventually(&what, || async {
        let conditions = members.get_opt(member).await?.and_then(|member| member.status).unwrap_or_default().conditions;
        let found = conditions.iter().find(|one| one.type_ == kind && one.status == status);
        Ok(found.map(|one| one.message.clone()).ok_or_else(|| format!("{conditions:#?}")))
    })
    .await
}

/// A bad image reaches all of them and is taken back, each to its own; a good one arrives.
async fn bad_and_good(playground: &Playground) {
    for (number, member) in ALL.iter().enumerate() {
        meddle(playground, member, &format!("registry.example.com/checkout:own-{number}")).await;
    }
    until_rolled_out(playground, None, CHECKOUT).await;
    let before = checkouts(playground).await;
    let images = |all: &[(String, String, i64)]| -> BTreeMap<String, String> {
        all.iter().map(|(member, image, _)| (member.clone(), image.clone())).collect()
    };
    let strategy = "{canary: {steps: [{setWeight: 100}]}, maxConcurrency: \"100%\", progressDeadlineSeconds: 20}";
    let all = format!("targetClusters: [{}]", ALL.join(", "));
    let bad = "registry.example.com/checkout:never-ready";
    apply(playground, &rollout("checkout", &all, bad, strategy)).await;
    until_phase(playground, "checkout", Phase::RolledBack).await;
    let after = checkouts(playground).await;
    assert_eq!(images(&after), images(&before));
    assert!(after.iter().zip(&before).all(|(after, before)| after.2 > before.2), "each was touched: {after:?}");
    apply(playground, &rollout("checkout", &all, V2, strategy)).await;
    until_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!(members_with(playground, V2).await, ALL);
}

async fn what_is_gone_is_cordoned_and_back_again(playground: &Playground, file: &std::path::Path) {
    let kubectl = playground.kubectl();
    let cordoned =
        async |member: &str| kubectl.ok(&["get", "mc", member, "-o", "jsonpath={.spec.cordoned}"]).await.unwrap();
    let text = std::fs::read(file).unwrap();
    std::fs::remove_file(file).unwrap();
    kubectl.ok(&["delete", "kubefedcluster", "-n", NAMESPACE, KUBEFED]).await.unwrap();
    for member in [FOLDER, KUBEFED] {
        let why = until_condition(playground, member, "Listed", "False").await;
        assert!(why.contains("is gone") && why.contains("its workloads stay"), "{why}");
        assert_eq!(cordoned(member).await, "true");
    }
    assert_eq!(members_with(playground, V2).await, ALL, "nothing is taken away");
    std::fs::write(file, text).unwrap();
    join_by_kubefed(playground).await;
    for member in [FOLDER, KUBEFED] {
        until_condition(playground, member, "Listed", "True").await;
        assert_eq!(cordoned(member).await, "");
    }
    // A name that is taken is somebody else's.
    let other = json!({"apiVersion": "core.kubefed.io/v1beta1", "kind": "KubeFedCluster",
        "metadata": {"name": WEBHOOK, "namespace": NAMESPACE},
        "spec": {"apiEndpoint": "https://elsewhere", "secretRef": {"name": "token"}}});
    kubectl.apply_server_side(&other.to_string()).await.unwrap();
    let why = until_condition(playground, WEBHOOK, "Listed", "False").await;
    assert!(why.contains("made by somebody else"), "{why}");
    let kind = kubectl.ok(&["get", "mc", WEBHOOK, "-o", "jsonpath={.spec.connection.type}"]).await.unwrap();
    assert_eq!(kind, "Agent");
}

async fn a_kubeconfig_that_is_of_no_use_says_why(playground: &Playground) {
    let kubectl = playground.kubectl();
    let secret = format!("{SECRET}-kubeconfig");
    let get = ["get", "secret", "-n", "rollout-members", &secret, "-o", "jsonpath={.data.kubeconfig}"];
    let encoded = kubectl.ok(&get).await.unwrap();
    let good = String::from_utf8(STANDARD.decode(encoded.trim()).unwrap()).unwrap();
    let mut parsed: Value = crds::yaml::from_str(&good).unwrap();
    parsed["users"][0]["user"] = json!({"exec": {"apiVersion": "client.authentication.k8s.io/v1", "command": "id"}});
    let write = async |text: &str| {
        let patch = json!({"stringData": {"kubeconfig": text}}).to_string();
        kubectl.ok(&["patch", "secret", "-n", "rollout-members", &secret, "--type=merge", "-p", &patch]).await.unwrap();
    };
    write(&parsed.to_string()).await;
    let why = until_condition(playground, SECRET, "Connected", "False").await;
    assert!(why.contains("user.exec runs a program"), "{why}");
    let silent = until_condition(playground, SECRET, "Reachable", "False").await;
    assert!(silent.contains("user.exec runs a program"), "{silent}");
    write(&good).await;
    until_condition(playground, SECRET, "Connected", "True").await;
    until_condition(playground, SECRET, "Reachable", "True").await;
}
