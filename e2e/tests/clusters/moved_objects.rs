//! No service disappears by accident: objects move between rollouts, and only a user retires a service.

use std::collections::BTreeSet;

use crds::{Phase, ROLLOUT_LABEL};
use e2e::playground::Playground;
use serde_json::{Value, json};

use crate::common::pods::{Pods, apply_objects, delete_workloads, workload};
use crate::common::shared::Group;
use crate::common::{
    EAST, WEST, apply, assert_contains_all, member_kubectl, rollout_of, shared, wait_for_output, wait_for_reason,
    wait_for_run,
};

static MOVES: Group = Group::new(&shared::TWO).with_clean_up(|playground| Box::pin(delete_workloads(playground)));

const AT_ONCE: &str = "{minReadySeconds: 0, maxConcurrency: 2, canary: {steps: [{setWeight: 100}], soak: 0}}";
const AFTER_APPROVAL: &str = "{minReadySeconds: 0, canary: {steps: [{setWeight: 50, approval: Required}], soak: 0}}";

fn deployment(name: &str) -> Value {
    workload("Deployment", name, "v1", json!({"replicas": 1}))
}

/// Returns a rollout of these Deployments on both members.
fn rollout(name: &str, deployments: &[&str], strategy: &str) -> String {
    let manifests: Vec<Value> = deployments.iter().map(|name| deployment(name)).collect();
    rollout_of(
        name,
        &format!("targetClusters: [{EAST}, {WEST}]"),
        &format!("manifests: {}", json!(manifests)),
        strategy,
    )
}

async fn release(playground: &Playground, name: &str, deployments: &[&str], run: i64) {
    apply(playground, &rollout(name, deployments, AT_ONCE)).await;
    wait_for_run(playground, name, run, Phase::Succeeded).await;
}

/// Returns the UIDs of a Deployment's pods on both members.
async fn list_pods(playground: &Playground, name: &str) -> BTreeSet<String> {
    let mut uids = BTreeSet::new();
    for member in [EAST, WEST] {
        uids.extend(Pods::of_workload(playground, member, name).await.list_uids().await);
    }
    assert_eq!(uids.len(), 2, "the pods of {name}");
    uids
}

/// Waits until a Deployment has the label of a rollout. An empty name waits for its deletion.
async fn wait_for_owner(playground: &Playground, member: &str, name: &str, rollout: &str) {
    let field =
        if rollout.is_empty() { "name".to_owned() } else { format!("labels.{}", ROLLOUT_LABEL.replace('.', "\\.")) };
    let get =
        ["get", "-n=shop", "deployment", name, "--ignore-not-found", &format!("-o=jsonpath={{.metadata.{field}}}")];
    wait_for_output(&member_kubectl(playground, member), &get, rollout).await;
}

async fn assert_moved(playground: &Playground, name: &str, rollout: &str, pods: &BTreeSet<String>) {
    for member in [EAST, WEST] {
        wait_for_owner(playground, member, name, rollout).await;
    }
    assert_eq!(&list_pods(playground, name).await, pods, "{name} was restarted");
}

async fn act(playground: &Playground, verb: &str, name: &str) {
    playground.plugin().ok(&[verb, name, "--reason=test"]).await.unwrap();
}

#[test]
fn rule_07_deployment_moves_between_rollouts_in_either_order_without_a_restart() {
    MOVES.run(async |playground| {
        release(playground, "move-old", &["move-web", "move-search"], 1).await;
        let pods = list_pods(playground, "move-search").await;

        // The rollout that drops the Deployment is applied first, and the other one is new.
        apply(playground, &rollout("move-old", &["move-web"], AT_ONCE)).await;
        wait_for_reason(playground, "move-old", "PruneDelay").await;
        release(playground, "move-new", &["move-index", "move-search"], 1).await;
        wait_for_run(playground, "move-old", 2, Phase::Succeeded).await;
        assert_moved(playground, "move-search", "move-new", &pods).await;

        // The rollout that gains it is applied first, and is already running.
        apply(playground, &rollout("move-old", &["move-web", "move-search"], AT_ONCE)).await;
        wait_for_reason(playground, "move-old", "Conflicted").await;
        release(playground, "move-new", &["move-index"], 2).await;
        wait_for_run(playground, "move-old", 3, Phase::Succeeded).await;
        assert_moved(playground, "move-search", "move-old", &pods).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_07_rollouts_swap_their_only_deployments_and_can_delete_them_later() {
    MOVES.run(async |playground| {
        release(playground, "swap-a", &["swap-x"], 1).await;
        release(playground, "swap-b", &["swap-y"], 1).await;
        let pods = [list_pods(playground, "swap-x").await, list_pods(playground, "swap-y").await];
        apply(playground, &rollout("swap-a", &["swap-y", "swap-z"], AT_ONCE)).await;
        release(playground, "swap-b", &["swap-x"], 2).await;
        wait_for_run(playground, "swap-a", 2, Phase::Succeeded).await;
        assert_moved(playground, "swap-x", "swap-b", &pods[0]).await;
        assert_moved(playground, "swap-y", "swap-a", &pods[1]).await;

        release(playground, "swap-a", &["swap-z"], 3).await;
        for member in [EAST, WEST] {
            wait_for_owner(playground, member, "swap-y", "").await;
        }
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_07_moved_deployment_stays_when_its_old_rollout_rolls_back() {
    MOVES.run(async |playground| {
        release(playground, "back-old", &["back-web", "back-search"], 1).await;
        let pods = list_pods(playground, "back-search").await;
        apply(playground, &rollout("back-old", &["back-web", "back-extra"], AFTER_APPROVAL)).await;
        release(playground, "back-new", &["back-search"], 1).await;
        wait_for_reason(playground, "back-old", "Approval").await;
        act(playground, "abort", "back-old").await;
        wait_for_run(playground, "back-old", 2, Phase::RolledBack).await;
        wait_for_owner(playground, EAST, "back-extra", "").await;
        assert_moved(playground, "back-search", "back-new", &pods).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_20_service_is_deleted_only_after_a_confirmation_and_wave_by_wave() {
    MOVES.run(async |playground| {
        let name = "retire";
        for member in [EAST, WEST] {
            apply_objects(playground, member, &[deployment("retire-adopted")]).await;
        }
        let service = ["retire-adopted", "retire-created"];
        release(playground, name, &service, 1).await;
        let pods = list_pods(playground, "retire-created").await;

        // Another service is applied under the same name by mistake.
        apply(playground, &rollout(name, &["retire-other"], AT_ONCE)).await;
        let status = wait_for_reason(playground, name, "DeletionUnconfirmed").await;
        assert_contains_all(&status.waiting_on.unwrap().message, &["Deployment shop/retire-created"]);
        release(playground, name, &service, 3).await;
        assert_moved(playground, "retire-created", name, &pods).await;

        apply(playground, &rollout(name, &[], AFTER_APPROVAL)).await;
        let status = wait_for_reason(playground, name, "DeletionUnconfirmed").await;
        assert_eq!(status.deployed_scopes.to_string(), "namespaces shop");
        act(playground, "resume", name).await;
        wait_for_reason(playground, name, "Approval").await;
        for deployment in service {
            wait_for_owner(playground, EAST, deployment, "").await;
            wait_for_owner(playground, WEST, deployment, name).await;
        }

        // A rollback brings the service back.
        act(playground, "abort", name).await;
        wait_for_run(playground, name, 4, Phase::RolledBack).await;
        wait_for_owner(playground, EAST, "retire-adopted", name).await;

        apply(playground, &rollout(name, &[], AT_ONCE)).await;
        act(playground, "retry", name).await;
        wait_for_reason(playground, name, "DeletionUnconfirmed").await;
        act(playground, "resume", name).await;
        wait_for_run(playground, name, 5, Phase::Succeeded).await;
        for (member, deployment) in [EAST, WEST].into_iter().flat_map(|member| service.map(|one| (member, one))) {
            wait_for_owner(playground, member, deployment, "").await;
        }
    });
}
