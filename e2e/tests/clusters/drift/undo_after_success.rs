//! Rule 22: `kubectl rollout undo` stays after a success, until a retry or a new revision.

use crds::Phase;
use e2e::playground::{Playground, samples};
use serde_json::json;

use crate::common::pods::{Pods, apply_objects, delete_workloads, workload};
use crate::common::{
    EAST, apply, assert_contains_all, assignment, controllers, eventually, kubectl_on, rollout_of, shared,
    wait_for_reason, wait_for_run, wait_for_status, wait_until_applied,
};

const IMAGES: &str = "undone-images";
const MANIFESTS: &str = "undone-manifests";

#[test]
#[ignore = "make test-long"]
fn rule_22_undo_after_a_success_stays_until_a_retry_or_a_new_revision() {
    shared::TWO.run(async |playground| {
        let names = [IMAGES, MANIFESTS];
        apply_objects(playground, EAST, &[workload("Deployment", IMAGES, "v1", json!({"replicas": 1}))]).await;
        wait_for_tag(playground, IMAGES, "v1").await;
        for (run, tag) in [(1, "v1"), (2, "v2")] {
            tokio::join!(release(playground, IMAGES, tag, run), release(playground, MANIFESTS, tag, run));
        }

        controllers::stop_all(playground).await;
        for name in names {
            undo(playground, name, "0", "v1").await;
        }
        controllers::start_all(playground).await;
        tokio::join!(Box::pin(retry_and_fix(playground, IMAGES)), Box::pin(retry_and_fix(playground, MANIFESTS)));
        delete_workloads(playground).await;
    });
}

async fn retry_and_fix(playground: &Playground, name: &str) {
    let status = wait_for_reason(playground, name, "Drifted").await;
    assert_eq!((status.phase, status.counts.healthy), (Some(Phase::Succeeded), 0));
    assert_contains_all(&status.waiting_on.unwrap().message, &[EAST, "Undone", "kubectl"]);
    wait_for_tag(playground, name, "v1").await;

    playground.plugin().ok(&["retry", name, "--reason", "the cause was elsewhere"]).await.unwrap();
    wait_for_tag(playground, name, "v2").await;
    wait_for_status(playground, name, "to be done", |status| status.waiting_on.is_none()).await;

    let debug = format!("app={}", samples::image("app", "debug"));
    kubectl_on(playground, EAST, &["-n", "shop", "set", "image", "deployment", name, &debug]).await;
    super::wait_for_repair_event(playground, name).await;
    wait_for_tag(playground, name, "v2").await;

    // The ReplicaSet of v1 has had the revisions 1 and 3. It is older than the previous state of v3.
    release(playground, name, "v3", 3).await;
    undo(playground, name, "3", "v1").await;
    wait_for_reason(playground, name, "Drifted").await;
    release(playground, name, "v4", 4).await;
}

async fn release(playground: &Playground, name: &str, tag: &str, run: i64) {
    let payload = if name == IMAGES {
        let images = json!({"app": samples::image("app", tag)});
        format!("workload: {}", json!({"kind": "Deployment", "namespace": "shop", "name": name, "images": images}))
    } else {
        format!("manifests: [{}]", workload("Deployment", name, tag, json!({"replicas": 1})))
    };
    let strategy = "{minReadySeconds: 0, canary: {steps: [{setWeight: 100}], soak: 0}}";
    apply(playground, &rollout_of(name, &format!("targetClusters: [{EAST}]"), &payload, strategy)).await;
    wait_for_run(playground, name, run, Phase::Succeeded).await;
    wait_until_applied(playground, &[EAST], name).await;
    wait_for_tag(playground, name, tag).await;
}

async fn undo(playground: &Playground, name: &str, revision: &str, tag: &str) {
    kubectl_on(playground, EAST, &["-n", "shop", "rollout", "undo", "deployment", name, "--to-revision", revision])
        .await;
    eventually("the agent to accept the undo", || async {
        let outcome = assignment(playground, EAST, name).await?.status.unwrap_or_default().outcome;
        Ok(if outcome == crds::ReportOutcome::Undone { Ok(()) } else { Err(format!("{outcome:?}")) })
    })
    .await;
    wait_for_tag(playground, name, tag).await;
}

async fn wait_for_tag(playground: &Playground, name: &str, tag: &str) {
    let pods = Pods::of_workload(playground, EAST, name).await;
    pods.wait_for(1, tag, |pod| pod.tag == tag && pod.is_ready()).await;
    pods.wait_for(0, "outdated", |pod| pod.tag != tag).await;
}
