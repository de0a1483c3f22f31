//! Good and bad releases. Each test has its own workload, so several run at once.

use crds::Phase;

use crate::cluster::{kubectl, push_release, replace_registry, shell};
use crate::common::assert_contains_all;
use crate::workload::{NO_PAUSE, Workload};

/// Rolls out the tag `name`, and asserts that it is rolled back and that the status names the cause.
async fn assert_rolled_back(kind: &'static str, name: &'static str, cause: &[&str]) {
    let workload = Workload::create(kind, name, 0).await;
    workload.roll_out(name, NO_PAUSE, None).await;
    assert_contains_all(&workload.expect_outcome(Phase::RolledBack, "v1").await, cause);
    workload.delete().await;
}

#[tokio::test]
async fn crash_loop_is_rolled_back_with_its_exit_code() {
    push_release("crash", "--exit-code=3").await;
    assert_rolled_back("Deployment", "crash", &["exit code 3"]).await;
}

#[tokio::test]
async fn missing_image_is_rolled_back_with_the_runtime_error() {
    assert_rolled_back("Deployment", "missing", &["not found"]).await;
}

#[tokio::test]
async fn failing_readiness_probe_is_rolled_back_with_its_status_code() {
    push_release("unready", "--unready").await;
    assert_rolled_back("Deployment", "unready", &["statuscode: 503"]).await;
}

#[tokio::test]
async fn oom_killed_container_is_rolled_back() {
    push_release("oom", "--allocate-mib=128").await;
    assert_rolled_back("Deployment", "oom", &["exit code 137"]).await;
}

/// Kubernetes never replaces the crashing pod of a `StatefulSet`, so the agent must delete it.
#[tokio::test]
async fn stuck_stateful_set_pod_is_replaced_in_the_rollback() {
    push_release("ledger", "--exit-code=4").await;
    assert_rolled_back("StatefulSet", "ledger", &["exit code 4"]).await;
}

/// CI pushes a build under its version and under the tag that the pods run.
#[tokio::test]
async fn rollback_restores_the_build_of_a_moved_tag() {
    let pull_always =
        |manifest: &str| manifest.replace("        env:", "        imagePullPolicy: Always\n        env:");
    let workload = Workload::create_edited("Deployment", "moving", 0, pull_always).await;
    push_release("moving", "--health=ok").await;
    let image = replace_registry("registry.example.com/checkout:moving");
    shell().run(&format!("kubectl set image -n shop deployment/moving app={image}")).await;
    workload.wait_until_running("moving").await;
    let get = [
        "get",
        "pods",
        "-n",
        "shop",
        "-l",
        "app=moving",
        "-o=jsonpath={.items[*].status.containerStatuses[0].imageID}",
    ];
    let old_build = kubectl().ok(&get).await.unwrap();
    let (_, digest) = old_build.split_once('@').expect(&old_build);

    for tag in ["moving", "moved"] {
        push_release(tag, "--error-ratio=0.5").await;
    }
    workload.roll_out("moved", "{canary: {steps: [{setWeight: 100, approval: Required}]}}", None).await;
    workload.wait_for_reason("Approval").await;
    push_release("moved", "--error-ratio=0.25").await;
    shell().run("kubectl delete pods -n shop -l app=moving").await;
    assert_contains_all(&workload.wait_for_reason("TagMoved").await, &["checkout:moved"]);
    shell().run("kubectl clusterrollout abort moving --reason errors").await;
    workload.expect_outcome(Phase::RolledBack, &format!("moving@{digest}")).await;
    assert_eq!(kubectl().ok(&get).await.unwrap(), old_build);
    workload.delete().await;
}

#[tokio::test]
async fn job_calls_the_service_and_its_failure_names_the_logs() {
    let analysis = "{metrics: [{name: smoke-test, job: {spec: {template: {spec: {containers: [{name: test, \
        image: 'registry.example.com/checkout:v1', args: ['--smoke-test=http://{{workload}}.{{namespace}}/health']}]}}}}}]}";
    let strategy = "{canary: {steps: [{setWeight: 100, pause: 10}], soak: 0}}";
    let workload = Workload::deployment("tested").await;
    workload.roll_out("v2", strategy, Some(analysis)).await;
    workload.expect_outcome(Phase::Succeeded, "v2").await;

    push_release("down", "--health=down").await;
    workload.roll_out("down", strategy, Some(analysis)).await;
    let status = workload.expect_outcome(Phase::RolledBack, "v2").await;
    assert_contains_all(&status, &["exit code 7", "kubectl logs"]);
    // Short fields of the status truncate the command.
    let hints = status.match_indices("kubectl logs").map(|(start, _)| &status[start..]);
    let mut commands = hints.filter_map(|hint| hint.split(['"', ')', '.', ';']).next());
    let command = commands.find(|command| command.ends_with(" -c test")).expect(&status);
    assert_contains_all(&shell().run(command).await, &["smoke test failed", "down"]);
    workload.delete().await;
}

#[tokio::test]
async fn web_check_passes_fails_or_holds_through_the_service_proxy() {
    let analysis = r#"{interval: 10s, metrics: [{name: health, web: {url: 'http://checked.{{namespace}}/health'},
        successCondition: 'result.status == "ok"'}]}"#;
    let strategy = "{canary: {steps: [{setWeight: 100, pause: 20}], soak: 0}}";
    let workload = Workload::deployment("checked").await;
    set_target_port("checked", 8081).await;
    workload.roll_out("v2", strategy, Some(analysis)).await;
    assert_contains_all(&workload.wait_for_reason("GateInconclusive").await, &["health"]);
    set_target_port("checked", 8080).await;
    workload.expect_outcome(Phase::Succeeded, "v2").await;

    push_release("v3", "--health=degraded").await;
    workload.roll_out("v3", strategy, Some(analysis)).await;
    assert_contains_all(&workload.expect_outcome(Phase::RolledBack, "v2").await, &["result.status", "degraded"]);
    workload.delete().await;
}

async fn set_target_port(service: &str, port: u16) {
    let patch = serde_json::json!({"spec": {"ports": [{"port": 80, "targetPort": port}]}});
    shell().run(&format!("kubectl patch -n shop service {service} --patch '{patch}'")).await;
}

/// With `Recreate`, the old pod is gone before the new one fails to start. The progress deadline is the default of ten minutes.
#[tokio::test]
async fn outage_from_a_missing_image_does_not_wait_for_the_deadline() {
    let recreate = |manifest: &str| manifest.replace("  template:", "  strategy: {type: Recreate}\n  template:");
    let workload = Workload::create_edited("Deployment", "mistyped", 0, recreate).await;
    workload.roll_out("mistyped", "{canary: {steps: [{setWeight: 100}], soak: 0}}", None).await;
    assert_contains_all(&workload.expect_outcome(Phase::RolledBack, "v1").await, &["had an outage", "not found"]);
    workload.delete().await;
}
