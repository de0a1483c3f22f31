//! Installs ClusterRollout with the commands of the installation guide. The other tests use this installation.

use crds::Phase;

use crate::cluster::{PROMETHEUS_URL, apply, push_release, replace_registry, shell, wait_for_output};
use crate::common::docs::installation_blocks;
use crate::workload::Workload;

/// Shell functions that replace the guide's commands that cannot run here verbatim.
const COMMAND_STUBS: &str = r#"
make() { :; }
sudo() { "$@"; }
crane() { command crane "$1" "$2" "$PUSH_REGISTRY/${3##*/}"; }
"#;

#[tokio::test]
async fn guide_leads_from_release_to_first_rollout() {
    shell().run("kubectl create namespace shop").await;
    apply(include_str!("prometheus.yaml")).await;
    push_release("v2", "--health=ok").await;
    let checkout = Workload::deployment("checkout").await;

    for block in installation_blocks() {
        // The guide has a second member.
        let lines: Vec<&str> = block.lines().filter(|line| !line.contains("prod-us-west")).collect();
        shell().run(&format!("{COMMAND_STUBS}{}\n", replace_registry(&lines.join("\n")))).await;
    }
    checkout.expect_outcome(Phase::Succeeded, "v2").await;
    checkout.delete().await;
    for namespace in ["rollout-system", "rollout-agent"] {
        let restarts = shell().run(&format!("kubectl get pods -n {namespace} -o=jsonpath={{..restartCount}}")).await;
        assert_eq!(restarts, "0", "restarts in {namespace}");
    }
    enable_analysis().await;
}

/// Adds a Prometheus source without a restart, and allows Jobs and web checks.
async fn enable_analysis() {
    let commands = r#"
        helm upgrade rollout-hub "$CHART" --namespace rollout-system --reset-then-reuse-values \
          --set "prometheus.sources[0].name=central,prometheus.sources[0].address=$PROMETHEUS"
        kubectl clusterrollout permissions -f "$EXAMPLES/job-analysis.yaml" -f "$EXAMPLES/web-analysis.yaml" \
          --member-context prod-us-east --apply
        kubectl -n rollout-agent rollout status daemonset/cluster-agent"#;
    let shell = shell().with_env("PROMETHEUS", PROMETHEUS_URL).with_env("EXAMPLES", e2e::repository().join("examples"));
    shell.run(commands).await;
    let is_reload = |line: &str| line.contains("configuration reloaded") && line.contains("central");
    wait_for_output("-n rollout-system logs global-controller-0", |log| log.lines().any(is_reload)).await;
}
