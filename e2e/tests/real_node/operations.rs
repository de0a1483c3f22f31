//! Changes to the installation, in one test because each step depends on the previous one.

use crds::Phase;
use serde_json::Value;

use crate::cluster::{PROMETHEUS_URL, hub_chart, installed_version, plugin, push_release, shell, wait_for_output};
use crate::common::docs::operations_blocks;
use crate::common::local_dashboard::LocalDashboard;
use crate::common::{assert_contains_all, eventually};
use crate::workload::{ONE_PAUSE, Workload};

const LIST_REPLICAS: &str =
    "-n rollout-system exec global-controller-0 -- global-controller store members list -o json";

#[tokio::test]
async fn installation_survives_restarts_and_scaling_and_uninstalls_cleanly() {
    replace_agent_with_member_chart().await;
    let workload = Workload::create("Deployment", "operated", 10).await;
    run_and_port_forward_survive_a_restart(&workload).await;
    history_keeps_the_container_log(&workload).await;
    let backup = "kubectl -n rollout-system exec global-controller-0 -- global-controller store backup --to - > backup";
    shell().run(&format!("{backup}; test -s backup")).await;
    replicas_find_each_other_and_replace_the_leader().await;

    shell().run_section("uninstall", "Uninstalling with Helm").await;
    assert_eq!(shell().run("kubectl get csro operated -o=jsonpath={.metadata.finalizers}").await, "");
    workload.wait_until_running("v2").await;
}

async fn replace_agent_with_member_chart() {
    let remove = operations_blocks("clusters", "Removing the hub's agent").concat();
    shell().run(&remove.replace("membercluster hub", "membercluster prod-us-east")).await;
    let install = r#"
        helm install rollout-member "oci://$REGISTRY/charts/rollout-member" --version "$VERSION" \
          --namespace rollout-agent --create-namespace --set "prometheus.url=$PROMETHEUS" \
          --set 'failures.logLines=3,workloads.namespaces={shop}'
        kubectl clusterrollout enroll prod-us-east --no-agent --member-context prod-us-east --label env=prod
        kubectl -n rollout-agent rollout status daemonset/cluster-agent"#;
    shell().with_env("PROMETHEUS", PROMETHEUS_URL).with_env("VERSION", installed_version().await).run(install).await;
}

/// The agent runs the queries, which select by the labels of a `ServiceMonitor`.
async fn run_and_port_forward_survive_a_restart(workload: &Workload) {
    let dashboard = LocalDashboard::open(&plugin()).await;
    wait_for_text(&dashboard, "/", "<title>ClusterRollout</title>").await;

    workload.roll_out("v2", ONE_PAUSE, Some("{from: Member}")).await;
    workload.wait_for_reason("Pause").await;
    shell().run("kubectl -n rollout-system delete pod global-controller-0").await;
    workload.expect_outcome(Phase::Succeeded, "v2").await;
    wait_for_text(&dashboard, "/api/v1/rollouts", "\"operated\"").await;
    let history = shell().run("kubectl clusterrollout history operated --run 1").await;
    assert_contains_all(&history, &["PauseStarted", "GatePassed"]);
}

async fn history_keeps_the_container_log(workload: &Workload) {
    push_release("logged", "--exit-code=3").await;
    workload.roll_out("logged", "{canary: {steps: [{setWeight: 100}]}}", None).await;
    workload.wait_for_status(|status| format!("{status:?}").contains("exit code 3")).await;
    let get = "get rolloutassignment operated -o=jsonpath={.status.cause.evidence}";
    wait_for_output(get, |text| text.contains("DATABASE_URL is not set") && text.contains("BackOff: Back-off")).await;
    shell().run("kubectl clusterrollout abort operated --reason crashing").await;
    workload.expect_outcome(Phase::RolledBack, "v2").await;
    let history = shell().run("kubectl clusterrollout history operated --run 2").await;
    assert_contains_all(&history, &["exit code 3", "DATABASE_URL is not set", "Event: BackOff"]);
}

async fn replicas_find_each_other_and_replace_the_leader() {
    let chart = hub_chart(&installed_version().await);
    shell().with_env("CHART", chart).with_env("REPLICAS", "3").run_section("store", "Scaling the store").await;
    let leader = wait_for_leader_of_three().await;
    shell().run(&format!("kubectl -n rollout-system delete pod {leader}")).await;
    let get = format!("-n rollout-system get pod {leader} -o=jsonpath={{.status.containerStatuses[0].ready}}");
    wait_for_output(&get, |ready| ready == "true").await;
    wait_for_leader_of_three().await;
}

async fn wait_for_leader_of_three() -> String {
    leader_of_three(&wait_for_output(LIST_REPLICAS, |json| leader_of_three(json).is_some()).await).unwrap()
}

/// Returns the leader's pod, if the store has three voters.
fn leader_of_three(json: &str) -> Option<String> {
    let replicas: Vec<Value> = serde_json::from_str(json).unwrap();
    if replicas.iter().filter(|replica| replica["role"] == "Voter").count() != 3 {
        return None;
    }
    let leader = replicas.iter().find(|replica| replica["leader"] == true)?;
    leader["id"].as_str().map(str::to_owned)
}

async fn wait_for_text(dashboard: &LocalDashboard, path: &str, text: &str) {
    eventually(&format!("{path} to contain {text}"), || async {
        let body = dashboard.get(path).await?.error_for_status()?.text().await?;
        Ok(if body.contains(text) { Ok(()) } else { Err(body) })
    })
    .await;
}
