//! `adopt` writes rollouts for live workloads, which succeed without a restart or an approval (rule 94).

use crds::Phase;
use e2e::playground::Playground;
use serde_json::json;

use crate::common::pods::{PodView, Pods, TEMPORARY, apply_objects, delete_workloads, workload};
use crate::common::{
    EAST, WEST, assert_contains_all, assert_fails, assets, assignment, eventually, kubectl_on, label_member, shared,
    status, wait_for_reason, wait_for_run, wait_until_applied,
};

/// Writes a kubeconfig with the contexts of all members, and returns its path.
async fn merge_kubeconfigs(playground: &Playground) -> String {
    let paths = playground.member_names().into_iter().map(|name| playground.member_kubeconfig(&name).unwrap());
    let merged = playground.dir().join("adopt.kubeconfig");
    let mut merge = tokio::process::Command::new(assets().await.path(e2e::assets::Tool::Kubectl));
    merge.args(["config", "view", "--flatten"]).env("KUBECONFIG", std::env::join_paths(paths).unwrap());
    std::fs::write(&merged, merge.output().await.unwrap().stdout).unwrap();
    merged.display().to_string()
}

#[test]
fn rule_94_adopted_workloads_keep_their_pods_and_need_no_approval() {
    shared::TWO.run(async |playground| {
        let plugin = playground.plugin();
        let deployment = |name, tag| workload("Deployment", name, tag, json!({"replicas": 1}));
        let database = workload("StatefulSet", "db", "v1", json!({"replicas": 1, "serviceName": "db"}));
        let east = [deployment("auth", "v1"), deployment("cart", "v2"), database];
        let west = [deployment("auth", "v1"), deployment("cart", "v1")];
        let mut pods = Vec::new();
        for (member, env, objects) in [(EAST, "staging", &east[..]), (WEST, "prod", &west[..])] {
            label_member(playground, member, &format!("env={env}")).await;
            apply_objects(playground, member, objects).await;
            let selected = Pods::select(playground, member, TEMPORARY).await;
            selected.wait_for(objects.len(), "ready", PodView::is_ready).await;
            pods.push((selected.list_uids().await, selected));
        }
        let directory = playground.dir().join("adopted").display().to_string();
        let command = format!(
            "adopt auth cart db -n shop --stages env=staging,prod --steps 100:pods=1 --approval-before staging,prod \
             --output-dir {directory} --member-kubeconfig {}",
            merge_kubeconfigs(playground).await
        );
        let adopt = async |more: &str| {
            plugin.run(&command.split_whitespace().chain(more.split_whitespace()).collect::<Vec<_>>()).await.unwrap()
        };

        assert_fails(&adopt(&format!("--contexts {EAST}={WEST}")).await, &["it is another cluster"]);
        let unnamed = command.replace("auth cart db ", "");
        let left_out = plugin.run(&unnamed.split_whitespace().collect::<Vec<_>>()).await.unwrap();
        assert_fails(&left_out, &["Left out Deployment shop/auth: another tool", "render auth", "their names: auth"]);
        let written = adopt("").await;
        assert_contains_all(&written.stderr, &["Left out Deployment shop/cart: its images differ", "Wrote 2 rollouts"]);
        let render =
            "kubectl clusterrollout render auth --path MANIFESTS -n shop --force-conflicts --stages env=staging,prod";
        assert_contains_all(&written.stderr, &["maintains auth, db", render, "shop/db: missing from stage prod"]);
        let auth = std::fs::read_to_string(format!("{directory}/auth.yaml")).unwrap();
        assert_eq!(auth, include_str!("../../../examples/adopted.yaml"));
        playground.kubectl().ok(&["apply", "-f", &directory]).await.unwrap();
        let waited = plugin.ok(&["wait", "-f", &directory, "--timeout=2m"]).await.unwrap();
        assert_eq!(waited.matches("succeeded (not measured)").count(), 2, "{waited}");
        assert_eq!(status(playground, "auth").await.unwrap().counts.healthy, 2);
        assert_contains_all(&plugin.ok(&["get"]).await.unwrap(), &["Succeeded (not measured)"]);
        for (before, selected) in pods {
            assert_eq!(selected.list_uids().await, before);
        }

        // A workload that differs is a release, which waits for its approval.
        let written = adopt(&format!("--images-from {EAST}")).await;
        assert_contains_all(&written.stderr, &["shop/auth: it already has rollout auth", "Wrote 1 rollout "]);
        playground.kubectl().ok(&["apply", "-f", &directory]).await.unwrap();
        wait_for_reason(playground, "cart", "Approval").await;
        delete_workloads(playground).await;
        label_member(playground, EAST, "env=prod").await;
        playground.kubectl().ok(&["delete", "rolloutstrategy", "shop"]).await.unwrap();
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_94_adopted_workload_without_metrics_staging_or_a_canary_can_be_released() {
    shared::HALF_AGENTLESS.run(async |playground| {
        let plugin = playground.plugin();
        let mut redis = workload("Deployment", "redis", "v1", json!({"replicas": 1, "strategy": {"type": "Recreate"}}));
        // Only pods with the label `app` get requests.
        let labels = json!({"name": "redis", "temporary": "true"});
        redis["spec"]["selector"]["matchLabels"] = labels.clone();
        redis["spec"]["template"]["metadata"]["labels"] = labels;
        apply_objects(playground, WEST, &[redis]).await;
        label_member(playground, EAST, "env=staging").await;
        crate::default_gate::wait_for_baseline(playground).await;

        let directory = playground.dir().join("adopted-redis").display().to_string();
        let command = format!(
            "adopt redis checkout -n shop --stages env=staging,prod --steps 100:1s:pods=1 --output-dir {directory} \
             --member-kubeconfig {}",
            merge_kubeconfigs(playground).await
        );
        let written = plugin.run(&command.split_whitespace().collect::<Vec<_>>()).await.unwrap();
        let choices = ["missing from stage staging", "a pod canary is not possible", "no request metrics were found"];
        assert_contains_all(&written.stderr, &choices);
        assert!(!written.stderr.contains("shop/checkout"), "{}", written.stderr);
        let checkout = std::fs::read_to_string(format!("{directory}/checkout.yaml")).unwrap();
        assert!(checkout.contains("strategyRef") && !checkout.contains("timerOnly"), "{checkout}");

        playground.kubectl().ok(&["apply", "-f", &format!("{directory}/redis.yaml")]).await.unwrap();
        wait_for_run(playground, "redis", 1, Phase::Succeeded).await;
        plugin.ok(&["set", "image", "redis", "app=registry.example.com/app:v2"]).await.unwrap();
        wait_for_run(playground, "redis", 2, Phase::Succeeded).await;
        let image =
            kubectl_on(playground, WEST, &["get", "-n=shop", "deployment/redis", "-o=jsonpath={..image}"]).await;
        assert_eq!(image.trim(), "registry.example.com/app:v2");
        delete_workloads(playground).await;
        label_member(playground, EAST, "env=prod").await;
    });
}

/// Scales the Deployment `search` as a `HorizontalPodAutoscaler` does. The test clusters do not run its controller.
async fn autoscale(playground: &Playground, replicas: i32) {
    let patch = json!({"spec": {"replicas": replicas}});
    let flags = "--subresource=scale --field-manager=kube-controller-manager --type=merge";
    let command = format!("patch -n shop deployment/search {flags} -p {patch}");
    kubectl_on(playground, WEST, &command.split_whitespace().collect::<Vec<_>>()).await;
}

#[test]
#[ignore = "make test-long"]
fn rule_94_adopted_workload_keeps_the_replica_count_of_its_autoscaler() {
    shared::TWO.run(async |playground| {
        let plugin = playground.plugin();
        apply_objects(playground, WEST, &[workload("Deployment", "search", "v1", json!({"replicas": 1}))]).await;
        autoscale(playground, 2).await;
        let pods = Pods::of_workload(playground, WEST, "search").await;
        pods.wait_for(2, "ready", PodView::is_ready).await;
        let before = pods.list_uids().await;
        label_member(playground, EAST, "env=staging").await;
        label_member(playground, WEST, "env=prod").await;

        let directory = playground.dir().join("adopted-search").display().to_string();
        let command = format!(
            "adopt search -n shop --stages env=staging,prod --steps 100:1s:pods=1 --no-analysis \
             --output-dir {directory} --member-kubeconfig {}",
            merge_kubeconfigs(playground).await
        );
        plugin.ok(&command.split_whitespace().collect::<Vec<_>>()).await.unwrap();
        playground.kubectl().ok(&["apply", "-f", &directory]).await.unwrap();
        wait_for_run(playground, "search", 1, Phase::Succeeded).await;
        wait_until_applied(playground, &[WEST], "search").await;
        assert_eq!(pods.list_uids().await, before);

        autoscale(playground, 3).await;
        let report = eventually("the agent to report three ready pods", || async {
            let report = assignment(playground, WEST, "search").await?.status.unwrap_or_default();
            let is_scaled = report.workload.as_ref().is_some_and(|workload| workload.ready == 3);
            Ok(if is_scaled { Ok(report) } else { Err(report.message) })
        })
        .await;
        assert!(!report.is_drifted(), "{}", report.message);
        assert!(pods.list_uids().await.is_superset(&before));

        plugin.ok(&["set", "image", "search", "app=registry.example.com/app:v2"]).await.unwrap();
        wait_for_run(playground, "search", 2, Phase::Succeeded).await;
        pods.wait_for(3, "updated", |pod| pod.tag == "v2" && pod.is_ready()).await;
        let get = ["get", "-n=shop", "deployment/search", "-o=jsonpath={.spec.replicas}"];
        assert_eq!(kubectl_on(playground, WEST, &get).await.trim(), "3");
        delete_workloads(playground).await;
        label_member(playground, EAST, "env=prod").await;
    });
}
