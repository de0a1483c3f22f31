//! An application that reads a `ConfigMap` at its start (rule 84), and a worker that recycles itself (rule 86).

use crds::Phase;
use serde_json::{Value, json};

use crate::cluster::{apply, kubectl, plugin, push_release, shell, wait_for_output};
use crate::common::{assert_contains_all, rollout_of};
use crate::workload::{NO_PAUSE, Workload};

const CONFIGURED: Workload = Workload { kind: "Deployment", name: "configured" };
/// The approval keeps the run open for as many restarts as a test needs.
const WITH_APPROVAL: &str = "{canary: {steps: [{setWeight: 100, pause: 1, approval: Required}], soak: 0}}";

#[tokio::test]
async fn ordinary_config_change_is_judged_on_pods_that_read_it() {
    roll_out_database("primary").await;
    CONFIGURED.expect_outcome(Phase::Succeeded, "v1").await;
    assert_uses_database("primary").await;

    roll_out_database("missing").await;
    assert_contains_all(&CONFIGURED.expect_outcome(Phase::RolledBack, "v1").await, &["exit code 6"]);
    assert_uses_database("primary").await;

    roll_out_database("replica").await;
    CONFIGURED.expect_outcome(Phase::Succeeded, "v1").await;
    assert_uses_database("replica").await;
    shell().run("kubectl delete csro configured; kubectl delete -n shop deployment,configmap configured").await;
}

async fn roll_out_database(database: &str) {
    let name = CONFIGURED.name;
    let metadata = json!({"namespace": "shop", "name": name});
    let config = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"DATABASE": database}});
    let mut deployment = crds::yaml::documents::<Value>(&manifest(name, "v1")).unwrap().remove(0);
    deployment["spec"]["template"]["spec"]["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": name}}]);
    let payload = format!("manifests: [{config}, {deployment}]");
    apply(&rollout_of(name, "clusterSelector: {matchLabels: {env: prod}}", &payload, NO_PAUSE)).await;
}

/// Asserts the value in the `ConfigMap`, and the one that the only pod read at its start.
async fn assert_uses_database(database: &str) {
    let get = ["get", "-n", "shop", "configmap", "configured", "-o=jsonpath={.data.DATABASE}"];
    assert_eq!(kubectl().ok(&get).await.unwrap(), database);
    let log = wait_for_output("logs -n shop deployment/configured", |log| log.contains("database")).await;
    assert_contains_all(&log, &[&format!("connected to database {database}")]);
}

#[tokio::test]
async fn ordinary_worker_may_recycle_itself_but_not_crash() {
    // Under emulation, a shorter run can end before the member has been healthy for `minReadySeconds`.
    for (tag, code) in [("recycles-1", 0), ("recycles-2", 0), ("gives-up", 1)] {
        push_release(tag, &format!("--exit-code={code},--exit-after=30s")).await;
    }
    tokio::join!(Box::pin(recycling_worker_succeeds()), Box::pin(crashing_worker_is_rolled_back()));
}

/// The kubelet backs off for 0, 10, 20, 40 and 80s, so the third restart comes after about two minutes.
async fn recycling_worker_succeeds() {
    let worker = update_worker("recycling-worker", "recycles-2").await;
    worker.wait_until_running("recycles-2").await;
    wait_for_restarts(worker.name, 3).await;
    worker.wait_for_reason("Approval").await;
    plugin().ok(&["approve", worker.name, "--step", "1"]).await.unwrap();
    assert_contains_all(&worker.expect_outcome(Phase::Succeeded, "recycles-2").await, &["restarts as it did before"]);
    worker.delete().await;
}

async fn crashing_worker_is_rolled_back() {
    let worker = update_worker("crashing-worker", "gives-up").await;
    assert_contains_all(&worker.expect_outcome(Phase::RolledBack, "recycles-1").await, &["exit code 1"]);
    worker.delete().await;
}

/// Creates a worker, and rolls out a tag once the worker has recycled itself.
async fn update_worker(name: &'static str, tag: &str) -> Workload {
    let worker = Workload { kind: "Deployment", name };
    apply(&manifest(name, "recycles-1")).await;
    wait_for_restarts(name, 1).await;
    worker.wait_until_running("recycles-1").await;
    worker.roll_out(tag, WITH_APPROVAL, Some("{timerOnly: true}")).await;
    worker
}

/// Waits until the workload's only pod has restarted at least this often.
async fn wait_for_restarts(name: &str, minimum: u32) {
    let get = format!("get pods -n shop -l app={name} -o=jsonpath={{..restartCount}}");
    wait_for_output(&get, |output| output.parse::<u32>().is_ok_and(|count| count >= minimum)).await;
}

/// Returns a Deployment without traffic, and its Service.
fn manifest(name: &str, tag: &str) -> String {
    let image = format!("checkout:{tag}");
    include_str!("workload.yaml").replace("NAME", name).replace("RATE", "0").replace("checkout:v1", &image)
}
