//! A Service that a revision drops keeps its address until the verdict, and is then deleted in waves.

use crds::Phase;
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground};
use serde_json::json;

use crate::common::{
    EAST, WEST, apply, kubectl_on, member_kubectl, rollout_of, start_fleet, stop_fleet, wait_for_approval,
    wait_for_output, wait_for_reason, wait_for_run,
};
use crate::hooks::{deployment, object};

const LIST_SERVICES: [&str; 6] =
    ["get", "services", "-n", "shop", "-l=part=web", "-o=jsonpath={.items[*].metadata.name}"];

async fn release(playground: &Playground, service: &str, tag: &str, approval: &str) {
    let spec = json!({"type": "NodePort", "selector": {"app": "app"}, "ports": [{"port": 80}]});
    let mut objects = [object("v1", "Service", service, json!({"spec": spec})), deployment(tag)];
    for object in &mut objects {
        object["metadata"]["namespace"] = json!("shop");
        object["metadata"]["labels"] = json!({"part": "web"});
    }
    let strategy = format!("{{canary: {{steps: [{{setWeight: 50, {approval}}}], soak: 5}}}}");
    let payload = format!("manifests: {}\n  analysis: {{timerOnly: true}}", json!(objects));
    apply(playground, &rollout_of("web", &format!("targetClusters: [{EAST}, {WEST}]"), &payload, &strategy)).await;
}

async fn identity(playground: &Playground) -> String {
    let path = "-o=jsonpath={.metadata.uid} {.spec.clusterIP} {.spec.ports[0].nodePort}";
    kubectl_on(playground, EAST, &["get", "service/old", "-n", "shop", path]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_97_renamed_service_keeps_its_address_until_the_verdict() {
    let dir = TestDir::new("cleanup").unwrap();
    let rules = json!([{"apiGroups": ["", "apps"], "resources": ["services", "deployments"]}]);
    let options = Options::new(dir.path().join("playground"), 2, 1).named(&[EAST, WEST]).with_manifests("shop", rules);
    let playground = start_fleet(options).await;
    release(&playground, "old", "v1", "").await;
    wait_for_run(&playground, "web", 1, Phase::Succeeded).await;
    let before = identity(&playground).await;

    release(&playground, "new", "v2", "approval: Required").await;
    let status = wait_for_approval(&playground, "web", "", 1).await;
    assert!(status.clusters.iter().any(|cluster| cluster.message.contains("Service shop/old")), "{status:?}");
    playground.plugin().ok(&["abort", "web", "--reason=test"]).await.unwrap();
    wait_for_run(&playground, "web", 2, Phase::RolledBack).await;
    assert_eq!(identity(&playground).await, before);
    assert_eq!(kubectl_on(&playground, EAST, &LIST_SERVICES).await, "old");

    release(&playground, "new", "v3", "pause: 15").await;
    wait_for_run(&playground, "web", 3, Phase::Succeeded).await;
    wait_for_reason(&playground, "web", "Cleanup").await;
    wait_for_output(&member_kubectl(&playground, EAST), &LIST_SERVICES, "new").await;
    playground.plugin().ok(&["wait", "web", "--timeout=2m"]).await.unwrap();
    assert_eq!(kubectl_on(&playground, WEST, &LIST_SERVICES).await, "new");
    stop_fleet(playground).await;
}
