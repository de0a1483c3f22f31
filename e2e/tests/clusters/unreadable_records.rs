//! Records that the controller cannot read: damaged ones, and those of a newer format.

use crds::Phase;
use e2e::harness::TestDir;
use e2e::kubectl::Output;
use e2e::playground::{Options, Playground};
use serde_json::json;

use crate::common::{
    CANARY, V1, V2, V3, WEST, apply, assert_contains_all, assert_fails, controllers, delete_and_withdraw, eventually,
    members_with, rollout, rollout_of, start_fleet, status, stop_fleet, wait_for_describe, wait_for_phase,
    wait_for_reason, wait_for_run,
};
use crate::recovery::lose_store;

const CONTROLLER: &str = "controller-1";
const DAMAGED: &str = "{damaged";
const UNREADABLE_RECORDS: &str = "clusterrollout_controller_store_unreadable_records";
const STRATEGY: &str = "{minReadySeconds: 0, canary: {steps: [{setWeight: 50, pause: 3600}]}}";

fn targets() -> String {
    format!("targetClusters: [{CANARY}, {WEST}]")
}

fn options(dir: &TestDir, controllers: usize) -> Options {
    Options { faults: true, ..Options::new(dir.path().join("playground"), 2, controllers).named(&[CANARY, WEST]) }
}

/// Makes a controller write a value to the store as it is.
fn overwrite(playground: &Playground, key: &str, value: &str) {
    let mut file = playground.fault_file().into_os_string();
    file.push(".put");
    e2e::disk::write_atomically(file.as_ref(), json!([key, value]).to_string()).unwrap();
}

async fn wait_for_gauge(playground: &Playground, controller: &str, name: &str, value: u32) {
    let expected = format!("{name} {value}");
    eventually(&expected, || async {
        let text = playground.metrics(controller).await?;
        let found = text.lines().find(|line| line.starts_with(name)).unwrap_or_default();
        Ok(if found == expected { Ok(()) } else { Err(found.to_owned()) })
    })
    .await;
}

async fn run_store_command(playground: &Playground, arguments: &[&str]) -> Output {
    let exec = ["-n", "rollout-system", "exec", CONTROLLER, "--", "global-controller", "store"];
    playground.kubectl().run(&[&exec, arguments].concat()).await.unwrap()
}

async fn assert_check_fails(playground: &Playground, texts: &[&str]) {
    let output = playground.plugin().run(&["check"]).await.unwrap();
    assert_eq!(output.code, Some(1), "{output:?}");
    assert_contains_all(&output.stdout, texts);
}

async fn act(playground: &Playground, action: &str) {
    playground.plugin().ok(&[action, "checkout", "--reason", "records are damaged"]).await.unwrap();
}

/// Starts a release of `checkout`, and waits until the canary has it.
async fn release_to_canary(playground: &Playground, image: &str) {
    apply(playground, &rollout("checkout", &targets(), image, STRATEGY)).await;
    wait_for_reason(playground, "checkout", "Pause").await;
    assert_eq!(members_with(playground, image).await, [CANARY]);
}

async fn uid(playground: &Playground) -> String {
    playground.kubectl().ok(&["get", "csro", "checkout", "-o=jsonpath={.metadata.uid}"]).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_header_and_member_record_hold_only_their_rollout_until_it_is_rebuilt() {
    let dir = TestDir::new("damaged-records").unwrap();
    let playground = start_fleet(options(&dir, 1)).await;
    let ledger =
        "workload: {kind: StatefulSet, namespace: shop, name: ledger, images: {app: registry.example.com/ledger:v2}}";
    apply(&playground, &rollout_of("ledger", &targets(), ledger, STRATEGY)).await;
    release_to_canary(&playground, V2).await;
    let bystander = wait_for_reason(&playground, "ledger", "Pause").await.waiting_on;
    let uid = uid(&playground).await;

    let header = format!("rollouts/{uid}/header");
    overwrite(&playground, &header, DAMAGED);
    wait_for_reason(&playground, "checkout", "RecordsUnreadable").await;
    controllers::stop_all(&playground).await;
    controllers::start_all(&playground).await;
    wait_for_gauge(&playground, CONTROLLER, UNREADABLE_RECORDS, 1).await;
    assert_check_fails(&playground, &["✖ records", &header]).await;
    act(&playground, "resume").await;
    wait_for_reason(&playground, "checkout", "StoreRebuilt").await;
    wait_for_describe(&playground, "checkout", &["RecordsDiscarded", &header]).await;
    act(&playground, "resume").await;
    wait_for_reason(&playground, "checkout", "Pause").await;

    overwrite(&playground, &format!("rollouts/{uid}/members/{CANARY}"), DAMAGED);
    wait_for_reason(&playground, "checkout", "RecordsUnreadable").await;
    act(&playground, "abort").await;
    wait_for_phase(&playground, "checkout", Phase::RolledBack).await;
    assert_eq!(members_with(&playground, V1).await.len(), 2);
    assert_eq!(status(&playground, "ledger").await.unwrap().waiting_on, bystander, "its pause has not restarted");
    stop_fleet(playground).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn agent_replaces_a_damaged_assignment_and_deletion_and_discard_end_the_damage() {
    let dir = TestDir::new("damaged-assignment").unwrap();
    let playground = start_fleet(options(&dir, 3)).await;
    release_to_canary(&playground, V2).await;
    overwrite(&playground, &format!("assignments/{CANARY}/checkout"), DAMAGED);
    wait_for_reason(&playground, "checkout", "RecordsUnreadable").await;
    act(&playground, "abort").await;
    wait_for_phase(&playground, "checkout", Phase::RolledBack).await;
    assert_eq!(members_with(&playground, V1).await.len(), 2);

    release_to_canary(&playground, V3).await;
    overwrite(&playground, &format!("rollouts/{}/header", uid(&playground).await), DAMAGED);
    wait_for_reason(&playground, "checkout", "RecordsUnreadable").await;
    assert_fails(&run_store_command(&playground, &["discard", "--prefix", "rollouts/"]).await, &["resume"]);
    delete_and_withdraw(&playground, "checkout").await;
    let at_once = "{minReadySeconds: 0, canary: {steps: [{setWeight: 100}], soak: 1}}";
    apply(&playground, &rollout("checkout", &targets(), crate::common::V4, at_once)).await;
    wait_for_run(&playground, "checkout", 1, Phase::Succeeded).await;

    overwrite(&playground, "retained/gone/prod", DAMAGED);
    wait_for_gauge(&playground, CONTROLLER, UNREADABLE_RECORDS, 1).await;
    let discarded = run_store_command(&playground, &["discard", "--prefix", "retained/"]).await;
    assert_eq!(discarded.stdout, "discarded retained/gone/prod\n", "{discarded:?}");
    wait_for_gauge(&playground, CONTROLLER, UNREADABLE_RECORDS, 0).await;
    stop_fleet(playground).await;
}

/// Waits until every replica says that it cannot read format 99. Returns the store's revision.
async fn wait_for_refusal(playground: &Playground) -> u64 {
    for id in controllers::ids(playground) {
        wait_for_gauge(playground, &id, "clusterrollout_controller_store_format_unsupported", 1).await;
        wait_for_gauge(playground, &id, "clusterrollout_controller_leading", 0).await;
        let readiness = playground.get_operations(&id, "/readyz").await.unwrap();
        assert_eq!(readiness.status(), 503);
        assert_contains_all(&readiness.text().await.unwrap(), &["format 99", "formats up to "]);
    }
    let backup = run_store_command(playground, &["backup", "--to", "-", "-o", "json"]).await;
    let (warning, summary) = backup.stderr.split_once('\n').unwrap();
    assert_contains_all(warning, &["format 99"]);
    serde_json::from_str::<serde_json::Value>(summary).unwrap()["revision"].as_u64().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn store_of_a_newer_format_is_reported_and_left_unchanged() {
    let dir = TestDir::new("newer-format").unwrap();
    let playground = start_fleet(options(&dir, 3)).await;
    overwrite(&playground, "meta/format", "99");
    let revision = wait_for_refusal(&playground).await;

    apply(&playground, &rollout("checkout", &targets(), V2, STRATEGY)).await;
    controllers::stop_all(&playground).await;
    for id in controllers::ids(&playground) {
        playground.launch_part(&id).await.unwrap();
    }
    wait_for_refusal(&playground).await;
    assert_check_fails(&playground, &["✖ records", "format 99"]).await;
    assert_fails(&run_store_command(&playground, &["inspect", "--get", "meta/epoch"]).await, &["format 99"]);
    assert_eq!(wait_for_refusal(&playground).await, revision);
    assert_eq!(members_with(&playground, V1).await.len(), 2);

    lose_store(&playground).await;
    wait_for_reason(&playground, "checkout", "Pause").await;
    stop_fleet(playground).await;
}
