//! Upgrades the hub and the agent with the commands of the operations guide, in the middle of a run.

use crds::Phase;

use crate::cluster::{hub_chart, kubectl, replace_registry, shell, wait_for_output};
use crate::common::docs::operations_blocks;
use crate::workload::Workload;

/// The same binaries are published again as this version.
const NEXT_VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "-next");
/// The approval keeps the run from ending before the upgrade does.
const STRATEGY: &str = "{canary: {steps: [{setWeight: 100, pause: 60, approval: Required}], soak: 0}}";

#[tokio::test]
async fn run_finishes_and_can_be_rolled_back_after_an_upgrade_of_hub_and_agent() {
    shell().run(&format!("make publish REGISTRY=$REGISTRY VERSION={NEXT_VERSION}")).await;
    let workload = Workload::create("Deployment", "upgraded", 10).await;
    workload.roll_out("v2", STRATEGY, None).await;
    workload.wait_for_reason("Pause").await;
    workload.wait_until_running("v2").await;
    let pod = workload_pod_uid().await;

    shell().with_env("CHART", hub_chart(NEXT_VERSION)).run_section("upgrades", "Upgrading the hub").await;
    wait_until_upgraded("rollout-system", "global-controller").await;
    shell().run(&operations_blocks("upgrades", "Upgrading agents").concat().replace("prod-eu", "prod-us-east")).await;
    wait_until_upgraded("rollout-agent", "cluster-agent").await;

    workload.wait_for_reason("Approval").await;
    shell().run("kubectl clusterrollout approve upgraded").await;
    workload.expect_outcome(Phase::Succeeded, "v2").await;
    assert_eq!(workload.wait_for_status(|_| true).await.run, 1, "the run was not repeated");
    assert_eq!(workload_pod_uid().await, pod, "the upgrade did not touch the workload");

    // The new agent restores the state that the old one observed.
    shell().run("kubectl clusterrollout rollback upgraded --reason test").await;
    workload.wait_for_status(|status| status.phase == Some(Phase::RolledBack)).await;
    workload.wait_until_running("v1").await;
    workload.delete().await;
}

async fn workload_pod_uid() -> String {
    let get = ["get", "pods", "-n", "shop", "-l", "app=upgraded", "-o=jsonpath={.items[*].metadata.uid}"];
    kubectl().ok(&get).await.unwrap()
}

/// Waits until the only pod in the namespace has the new image and is ready.
async fn wait_until_upgraded(namespace: &str, name: &str) {
    let fields = "{.items[*].spec.containers[0].image},{.items[*].status.containerStatuses[0].ready}";
    let expected = replace_registry(&format!("registry.example.com/{name}:{NEXT_VERSION},true"));
    wait_for_output(&format!("get pods -n {namespace} -o=jsonpath={fields}"), |output| output == expected).await;
}
