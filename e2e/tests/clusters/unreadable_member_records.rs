//! An agent reports a record in its cluster that is damaged or has a newer format, and changes nothing.

use crds::{Phase, RECORD_FORMAT};
use e2e::playground::Playground;
use serde_json::{Value, json};

use crate::common::{
    EAST, V1, V2, V3, apply, eventually, kubectl_on, members_with, rollout, rollout_of, shared, wait_for_describe,
    wait_for_image, wait_for_phase, wait_for_run,
};

const NEWER: &str = "it has format 99, but this release supports up to format";
const AT_ONCE: &str = "{canary: {steps: [{setWeight: 100}], soak: 0}}";

async fn release_settings(playground: &Playground, value: &str) {
    let object = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "shop", "name": "recorded"}, "data": {"value": value},
    });
    let targets = format!("targetClusters: [{EAST}]");
    apply(playground, &rollout_of("recorded", &targets, &format!("manifests: [{object}]"), AT_ONCE)).await;
}

async fn release_image(playground: &Playground, image: &str) {
    apply(playground, &rollout("checkout", &format!("targetClusters: [{EAST}]"), image, AT_ONCE)).await;
}

async fn read_data(playground: &Playground, namespace: &str, name: &str) -> Value {
    let data = kubectl_on(playground, EAST, &["get", "configmap", name, "-n", namespace, "-o=jsonpath={.data}"]).await;
    serde_json::from_str(&data).unwrap()
}

async fn patch_record(playground: &Playground, name: &str, data: &Value) {
    let patch = json!({"data": data}).to_string();
    kubectl_on(playground, EAST, &["patch", "configmap", name, "-n=rollout-system", "--type=merge", "-p", &patch])
        .await;
}

/// Waits until the member's `Blocked` condition has the `expected` texts.
async fn wait_until_blocked(playground: &Playground, expected: &[&str]) {
    let get = ["get", "membercluster", EAST, r#"-o=jsonpath={.status.conditions[?(@.type=="Blocked")].message}"#];
    eventually(&format!("the member to be blocked by {expected:?}"), || async {
        let message = playground.kubectl().ok(&get).await?;
        Ok(if expected.iter().all(|text| message.contains(text)) { Ok(()) } else { Err(message) })
    })
    .await;
}

/// Restarts the agent, which ends its backoff.
async fn restart_agent(playground: &Playground) {
    let agent = format!("{EAST}/agent");
    playground.stop_part(&agent).await.unwrap();
    playground.start_part(&agent).await.unwrap();
}

#[test]
fn unreadable_snapshot_or_bundle_holds_the_next_revision() {
    shared::ONE.run(async |playground| {
        release_settings(playground, "1").await;
        wait_for_run(playground, "recorded", 1, Phase::Succeeded).await;
        let cases = [
            ("cluster-agent-manifests-recorded", json!({"state": "{\"inventory\": 1}"}), "it is damaged"),
            ("cluster-agent-manifests-recorded", json!({"format": "99"}), NEWER),
            ("cluster-agent-bundle-recorded", json!({"format": "99"}), NEWER),
        ];
        for (run, (name, change, reason)) in (2..).zip(cases) {
            let original = read_data(playground, "rollout-system", name).await;
            assert_eq!(original["format"], RECORD_FORMAT.to_string());
            patch_record(playground, name, &change).await;
            let changed = read_data(playground, "rollout-system", name).await;

            release_settings(playground, &run.to_string()).await;
            wait_for_describe(playground, "recorded", &[name, reason]).await;
            assert_eq!(read_data(playground, "rollout-system", name).await, changed);
            assert_eq!(read_data(playground, "shop", "recorded").await["value"], (run - 1).to_string());

            patch_record(playground, name, &original).await;
            wait_for_run(playground, "recorded", run, Phase::Succeeded).await;
        }
    });
}

#[test]
#[ignore = "make test-long"]
fn unreadable_canary_assignment_or_fences_hold_the_next_image() {
    shared::ONE.run(async |playground| {
        let annotate_workload = ["annotate", "deployment", "checkout", "-n=shop"];
        let canary = r#"rollout.example.com/pod-canary={"format": 99}"#;
        kubectl_on(playground, EAST, &[&annotate_workload[..], &[canary]].concat()).await;
        release_image(playground, V2).await;
        wait_for_describe(playground, "checkout", &["pod-canary of Deployment shop/checkout", NEWER]).await;
        assert_eq!(members_with(playground, V1).await, [EAST]);
        kubectl_on(playground, EAST, &[&annotate_workload[..], &["rollout.example.com/pod-canary-"]].concat()).await;
        wait_for_phase(playground, "checkout", Phase::Succeeded).await;

        kubectl_on(playground, EAST, &["annotate", "roas", "checkout", "rollout.example.com/format=99"]).await;
        let read_assignment = async || kubectl_on(playground, EAST, &["get", "roas", "checkout", "-o=yaml"]).await;
        restart_agent(playground).await;
        let before = read_assignment().await;
        release_image(playground, V3).await;
        wait_for_describe(playground, "checkout", &["RolloutAssignment checkout", NEWER]).await;
        wait_until_blocked(playground, &["RolloutAssignment checkout", NEWER]).await;
        assert_eq!(read_assignment().await, before);

        patch_record(playground, crds::FENCES_CONFIG_MAP, &json!({"format": "99"})).await;
        kubectl_on(playground, EAST, &["annotate", "roas", "checkout", "rollout.example.com/format-"]).await;
        restart_agent(playground).await;
        wait_until_blocked(playground, &[crds::FENCES_CONFIG_MAP, NEWER]).await;
        assert_eq!(members_with(playground, V2).await, [EAST]);

        // The hub has all that damaged fences had.
        patch_record(playground, crds::FENCES_CONFIG_MAP, &json!({"format": "3", "fences.json": "["})).await;
        restart_agent(playground).await;
        wait_for_image(playground, EAST, V3).await;
    });
}
