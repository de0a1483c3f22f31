//! An artifact of 500 objects and 4 MiB that hardly compress, on an in-cluster agent, an agentless member and a fake.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use crds::{Manifest, Phase};
use e2e::harness::TestDir;
use e2e::harness::wait_for;
use e2e::playground::{Options, Playground};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use rand::{RngCore as _, SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};

use crate::common::{
    BAD, EAST, V1, V2, WEST, apply, assignment, delete_and_withdraw, eventually, kubectl_on, member_kubectl,
    rollout_of, start_fleet, status, stop_fleet, wait_for_output,
};

const NAME: &str = "large";
const CONFIG_MAPS: u64 = 499;
/// A run takes thousands of requests on each member.
const RUN_TIMEOUT: Duration = Duration::from_mins(10);

/// Each version replaces one `ConfigMap`, and changes the content of all others.
fn config_maps(version: u64) -> impl Iterator<Item = (String, String)> {
    let mut random = StdRng::seed_from_u64(version);
    (version..version + CONFIG_MAPS).map(move |number| {
        let mut bytes = [0; 6_300];
        random.fill_bytes(&mut bytes);
        (format!("part-{number:03}"), BASE64_STANDARD.encode(bytes))
    })
}

fn deployment(image: &str) -> Value {
    let labels = json!({"app": NAME});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "app", "image": image}]}});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": "shop", "name": NAME},
           "spec": {"selector": {"matchLabels": labels}, "template": template}})
}

async fn roll_out(playground: &Playground, payload: &str) {
    let strategy = "{maxConcurrency: 3, canary: {steps: [{setWeight: 100}], soak: 0}}";
    apply(playground, &rollout_of(NAME, &format!("targetClusters: [{EAST}, {WEST}, fake-0001]"), payload, strategy))
        .await;
}

async fn roll_out_artifact(playground: &Playground, version: u64, image: &str) {
    let config_map = |(name, text)| {
        json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"text": text},
               "metadata": {"namespace": "shop", "name": name, "labels": {"app": NAME}}})
    };
    let manifests: Vec<_> = config_maps(version).map(config_map).chain([deployment(image)]).map(Manifest).collect();
    let artifact = playground.registry().push("shop/large", &manifests).await.unwrap();
    roll_out(playground, &format!("artifact: {}", json!(artifact))).await;
}

async fn wait_for_run(playground: &Playground, run: i64, phase: Phase) {
    let check = || async {
        let status = status(playground, NAME).await?;
        Ok(if (status.run, status.phase) == (run, Some(phase)) { Ok(()) } else { Err(format!("{status:?}")) })
    };
    wait_for(&format!("run {run} to be {phase:?}"), RUN_TIMEOUT, check).await.unwrap();
    for part in [&format!("{EAST}/agent"), "host-1", "controller-1"] {
        let status = std::fs::read_to_string(format!("/proc/{}/status", playground.pid(part).unwrap().unwrap()));
        eprintln!("run {run}: {part}: {:?}", status.unwrap().lines().find(|line| line.starts_with("VmHWM")));
    }
}

async fn assert_version(playground: &Playground, version: u64) {
    for (member, client) in playground.member_clients().await.unwrap() {
        let list = Api::<ConfigMap>::namespaced(client, "shop").list(&ListParams::default().labels("app=large")).await;
        let found = list.unwrap().into_iter().map(|item| (item.name_any(), item.data.unwrap()["text"].clone()));
        assert!(found.eq(config_maps(version)), "{member} does not have version {version}");
    }
}

/// Runs a kubectl command in the agent's namespace.
async fn in_agent_namespace(playground: &Playground, member: &str, arguments: &[&str]) -> String {
    kubectl_on(playground, member, &[arguments, &["-n=rollout-system"]].concat()).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn large_artifact_is_installed_upgraded_repaired_and_rolled_back() {
    let dir = TestDir::new("large-payloads").unwrap();
    let rules = json!([{"apiGroups": ["", "apps"], "resources": ["configmaps", "deployments"]}]);
    let options = Options::new(dir.path(), 2, 1).named(&[EAST, WEST]).with_agentless(&[WEST], 1);
    let playground = start_fleet(Options { fakes: 1, ..options.with_manifests("shop", rules) }).await;
    for (run, image) in [(1_u8, V1), (2, V2)] {
        roll_out_artifact(&playground, run.into(), image).await;
        wait_for_run(&playground, run.into(), Phase::Succeeded).await;
        assert_version(&playground, run.into()).await;
    }
    restart_and_lose_bundle(&playground).await;

    roll_out_artifact(&playground, 3, BAD).await;
    for member in [EAST, WEST] {
        let check = || async {
            let image =
                kubectl_on(&playground, member, &["get", "deploy/large", "-n=shop", "-o=jsonpath={..image}"]).await;
            Ok(if image == BAD { Ok(()) } else { Err(image) })
        };
        wait_for("the broken revision", RUN_TIMEOUT, check).await.unwrap();
    }
    playground.plugin().ok(&["abort", NAME, "--reason=broken"]).await.unwrap();
    wait_for_run(&playground, 3, Phase::RolledBack).await;
    assert_version(&playground, 2).await;

    // Inline manifests prune the other objects and replace the bundle. The snapshot is still large.
    roll_out(&playground, &format!("manifests: [{}]", deployment(V2))).await;
    wait_for_run(&playground, 4, Phase::Succeeded).await;
    assert_eq!(kubectl_on(&playground, EAST, &["get", "configmaps", "-n=shop", "-l=app=large", "-o=name"]).await, "");
    let stored = in_agent_namespace(&playground, EAST, &["get", "configmaps"]).await;
    assert!(stored.matches("cluster-agent-chunk-").count() > 1, "{stored}");

    playground.plugin().ok(&["rollback", NAME, "--reason=pruned too much"]).await.unwrap();
    wait_for_run(&playground, 4, Phase::RolledBack).await;
    assert_version(&playground, 2).await;

    delete_and_withdraw(&playground, NAME).await;
    for member in [EAST, WEST] {
        let chunks = ["get", "configmaps", "-A", "-l=rollout.example.com/chunk-of", "-o=name"];
        wait_for_output(&member_kubectl(&playground, member), &chunks, "").await;
    }
    stop_fleet(playground).await;
}

/// Without the hub, a restarted agent repairs drift from its stored bundle. Without that too, it changes nothing.
async fn restart_and_lose_bundle(playground: &Playground) {
    let (agent, kubectl) = (format!("{EAST}/agent"), member_kubectl(playground, EAST));
    let wait_for_message = async |expected: &str| {
        eventually(expected, || async {
            let message = assignment(playground, EAST, NAME).await?.status.unwrap_or_default().message;
            Ok(if message.contains(expected) { Ok(()) } else { Err(message) })
        })
        .await;
    };
    playground.stop_part("controller-1").await.unwrap();
    playground.kill_part(&agent).await.unwrap();
    kubectl.ok(&["delete", "configmap/part-100", "-n=shop"]).await.unwrap();
    playground.start_part(&agent).await.unwrap();
    let get = ["get", "configmap/part-100", "-n=shop", "--ignore-not-found", "-o=jsonpath={.metadata.name}"];
    wait_for_output(&kubectl, &get, "part-100").await;

    let selector = format!("-l=rollout.example.com/chunk-of={}", crds::short_sha256("cluster-agent-bundle-large"));
    in_agent_namespace(playground, EAST, &["delete", "configmaps", &selector, "--ignore-not-found"]).await;
    kubectl.ok(&["annotate", "configmap/part-100", "-n=shop", "example.com/touched=yes"]).await.unwrap();
    wait_for_message("failed to fetch the manifests").await;
    assert_version(playground, 2).await;
    playground.start_part("controller-1").await.unwrap();
    wait_for_message("objects ready").await;
}
