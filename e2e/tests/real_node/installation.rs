//! Publishes and installs ClusterRollout with the commands of the installation guide. The other tests use this
//! installation.

use crds::Phase;

use crate::cluster::{apply, hub_chart, kubectl, push_release, replace_registry, shell, wait_for_output};
use crate::common::assert_contains_all;
use crate::common::docs::installation_blocks;
use crate::workload::Workload;

#[tokio::test]
async fn guide_leads_from_release_to_first_rollout() {
    shell().run("kubectl create namespace shop").await;
    apply(include_str!("prometheus.yaml")).await;
    push_release("v2", "--health=ok").await;
    let checkout = Workload::create("Deployment", "checkout", 10).await;

    for block in installation_blocks() {
        // The guide has a second member.
        shell().run(&replace_registry(&block.replace(",prod-us-west", ""))).await;
    }
    checkout.expect_outcome(Phase::Succeeded, "v2").await;
    let history = shell().run("kubectl clusterrollout history checkout --run 1").await;
    assert_contains_all(&history, &["GatePassed", "success-rate"]);
    checkout.delete().await;
    for namespace in ["rollout-system", "rollout-agent"] {
        let fields = r"-o=jsonpath={..restartCount},{.items[*].spec.nodeSelector.kubernetes\.io/arch}";
        let found = kubectl().ok(&["get", "pods", "-n", namespace, fields]).await.unwrap();
        assert_eq!(found, "0,amd64", "restarts and architecture in {namespace}");
    }
    change_configuration_and_permissions().await;
}

/// Changes the controller's configuration without a restart, and allows Jobs, web checks and manifests.
async fn change_configuration_and_permissions() {
    let commands = r#"
        helm upgrade rollout-hub "$CHART" --namespace rollout-system --reset-then-reuse-values \
          --set 'registries[0].url=oci://oci.example.com/shop'
        kubectl clusterrollout permissions -f "$EXAMPLES/job-analysis.yaml" -f "$EXAMPLES/web-analysis.yaml" \
          -f "$EXAMPLES/config-change.yaml" --member-context prod-us-east --apply
        kubectl -n rollout-agent rollout status daemonset/cluster-agent"#;
    let shell = shell().with_env("CHART", hub_chart(env!("CARGO_PKG_VERSION")));
    shell.with_env("EXAMPLES", e2e::repository().join("examples")).run(commands).await;
    wait_for_output("-n rollout-system logs global-controller-0", |log| log.contains("configuration reloaded")).await;
}
