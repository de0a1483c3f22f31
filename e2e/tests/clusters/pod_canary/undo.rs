//! Rule 22: an undo by hand removes the canary and holds the run, with and without the hub.

use crds::Phase;
use e2e::playground::{Playground, samples};
use serde_json::json;

use super::case::{Case, ONE_POD, deployment_spec};
use super::{
    WITHOUT_APPROVAL, clean_up, manifests, wait_for_canary_without_flag, wait_for_flag, with_and_without_flag,
};
use crate::common::{
    EAST, assert_contains_all, controllers, shared, wait_for_describe, wait_for_output, wait_for_phase,
    wait_for_reason, wait_for_status,
};

#[test]
#[ignore = "make test-long"]
fn rule_22_undo_by_hand_holds_the_run_until_resume() {
    shared::TWO.run(async |playground| {
        let (deployment, overwritten, stateful_set, bundle) = tokio::join!(
            Box::pin(start_deployment(playground, "undo-image")),
            Box::pin(start_deployment(playground, "undo-set-image")),
            Box::pin(start_stateful_set(playground)),
            Box::pin(start_manifests(playground)),
        );
        undo(&deployment).await;
        wait_for_hold(playground, &deployment).await;
        deployment.wait_for_restore("v1").await;
        wait_for_describe(playground, &deployment.name, &["MemberUndone", "kubectl"]).await;
        deployment.act("resume").await;
        deployment.wait_for_canary("v1", "v2").await;

        controllers::stop_all(playground).await;
        // Unlike `kubectl rollout undo`, this keeps the canary's annotation.
        let image = format!("app={}", samples::image("app", "v1"));
        overwritten.run(&["set", "image", "deployment", &overwritten.name, &image]).await;
        tokio::join!(undo(&deployment), undo(&stateful_set), undo(&bundle));
        for case in [&deployment, &overwritten] {
            case.wait_for_restore("v1").await;
        }
        stateful_set.wait_for_fields().await;
        for case in [&stateful_set, &bundle] {
            case.wait_for_pods(&[("v1", 3)]).await;
        }
        controllers::start_all(playground).await;

        tokio::join!(
            Box::pin(resume_and_promote(playground, &deployment)),
            Box::pin(resume_and_promote(playground, &bundle)),
            Box::pin(abort(playground, &overwritten)),
            Box::pin(abort(playground, &stateful_set)),
        );
        clean_up(playground).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_22_undo_of_a_revision_that_only_removes_a_field_is_noticed() {
    shared::TWO.run(async |playground| {
        let mut case = Case::new(playground, EAST, "undo-removal");
        case.namespace = "shop";
        let (with_flag, without_flag) = with_and_without_flag(&case.name);
        case.release_payload(&format!("manifests: [{with_flag}]"), WITHOUT_APPROVAL).await;
        wait_for_phase(playground, &case.name, Phase::Succeeded).await;
        case.record().await;
        case.release_payload(&format!("manifests: [{without_flag}]"), ONE_POD).await;
        wait_for_reason(playground, &case.name, "Approval").await;

        undo(&case).await;
        wait_for_hold(playground, &case).await;
        wait_for_flag(&case, "FLAG/3").await;
        // Resume only once the borrowed fields are back. Until then, the agent plans a canary without comparing templates.
        case.wait_for_restore("v1").await;
        case.act("resume").await;
        wait_for_canary_without_flag(&case).await;
        case.approve(1).await;
        wait_for_phase(playground, &case.name, Phase::Succeeded).await;

        // After the success, both an undo and an old deploy job stay until a retry.
        undo(&case).await;
        retry_undone(playground, &case).await;
        wait_for_flag(&case, "/3").await;
        wait_for_status(playground, &case.name, "to be done", |status| status.waiting_on.is_none()).await;
        case.kubectl().ok_with_input(&["apply", "-n", "shop", "-f", "-"], &with_flag.to_string()).await.unwrap();
        retry_undone(playground, &case).await;
        wait_for_flag(&case, "/3").await;
        clean_up(playground).await;
    });
}

async fn start_deployment<'a>(playground: &'a Playground, name: &str) -> Case<'a> {
    let mut case = Case::new(playground, EAST, name);
    case.create(deployment_spec(4)).await;
    case.release("v2", ONE_POD).await;
    case.wait_for_canary("v1", "v2").await;
    case
}

async fn start_stateful_set(playground: &Playground) -> Case<'_> {
    let mut case = Case::new(playground, EAST, "undo-stateful");
    case.kind = "StatefulSet";
    case.create(json!({"replicas": 3, "serviceName": "ledger"})).await;
    case.release("v2", ONE_POD).await;
    case.wait_for_step(1, &[("v1", 2), ("v2", 1)]).await;
    case
}

/// The revision also changes a `ConfigMap`, which `kubectl rollout undo` leaves as it is.
async fn start_manifests(playground: &Playground) -> Case<'_> {
    let mut case = Case::new(playground, EAST, "undo-manifests");
    case.namespace = "shop";
    case.release_payload(&manifests(&case.name, "v1", "EUR"), WITHOUT_APPROVAL).await;
    wait_for_phase(playground, &case.name, Phase::Succeeded).await;
    case.record().await;
    case.release_payload(&manifests(&case.name, "v2", "USD"), ONE_POD).await;
    case.wait_for_canary("v1", "v2").await;
    case
}

async fn undo(case: &Case<'_>) {
    case.run(&["rollout", "undo", case.kind, &case.name]).await;
}

async fn wait_for_hold(playground: &Playground, case: &Case<'_>) {
    let status = wait_for_reason(playground, &case.name, "ManualUndo").await;
    assert_eq!((status.phase, status.counts.failed), (Some(Phase::Holding), 0));
    assert_contains_all(&status.waiting_on.unwrap().message, &[EAST, "kubectl"]);
}

async fn abort(playground: &Playground, case: &Case<'_>) {
    wait_for_hold(playground, case).await;
    case.act("abort").await;
    wait_for_phase(playground, &case.name, Phase::RolledBack).await;
}

async fn retry_undone(playground: &Playground, case: &Case<'_>) {
    wait_for_reason(playground, &case.name, "Drifted").await;
    case.act("retry").await;
}

/// After the success, an undo stays until a retry.
async fn resume_and_promote(playground: &Playground, case: &Case<'_>) {
    wait_for_hold(playground, case).await;
    case.act("resume").await;
    case.wait_for_canary("v1", "v2").await;
    case.promote("v2").await;
    undo(case).await;
    retry_undone(playground, case).await;
    let get = ["get", "-n", case.namespace, case.kind, &case.name, "-o=jsonpath={..containers[0].image}"];
    wait_for_output(&case.kubectl(), &get, &samples::image("app", "v2")).await;
}
