//! Rollouts that Git and Helm deliver: a revert in mid-run, `helm --wait`, and the hooks in a rendered chart.

use crds::{Phase, RolloutHistory, RunOutcome};
use e2e::assets::Tool;
use e2e::kubectl::{Kubectl, Output};
use e2e::playground::Playground;

use crate::common::shared::Group;
use crate::common::{
    BAD, EAST, V2, V3, WEST, apply, assert_contains_all, assert_fails, assets, controllers, kubectl_on, members_with,
    rollout, rollout_of, shared, status, wait_for_phase, wait_for_reason,
};

const APPROVAL: &str = "{canary: {steps: [{setWeight: 50, approval: Required}]}}";

fn targets() -> String {
    format!("targetClusters: [{EAST}, {WEST}]")
}

static HELM: Group = Group::new(&shared::TWO).with_clean_up(|playground| Box::pin(delete_config_maps(playground)));

static REVERTS: Group = Group::new(&shared::TWO).with_clean_up(|playground| Box::pin(delete_config_maps(playground)));

async fn delete_config_maps(playground: &Playground) {
    let delete = ["delete", "configmap", "-n", "shop", "--ignore-not-found", "revert-kept", "revert-pruned", "hooks"];
    tokio::join!(kubectl_on(playground, EAST, &delete), kubectl_on(playground, WEST, &delete));
}

/// Rolls out `accepted`, and then `reverted` up to its approval.
async fn stop_midway(playground: &Playground, name: &str, accepted: &str, reverted: &str) {
    apply(playground, accepted).await;
    wait_for_reason(playground, name, "Approval").await;
    playground.plugin().ok(&["approve", name]).await.unwrap();
    wait_for_phase(playground, name, Phase::Succeeded).await;
    apply(playground, reverted).await;
    wait_for_reason(playground, name, "Approval").await;
}

async fn wait_until_ready(playground: &Playground, name: &str) {
    playground.kubectl().ok(&["wait", "csro", name, "--for=condition=Ready", "--timeout=50s"]).await.unwrap();
    let status = status(playground, name).await.unwrap();
    assert_eq!((status.phase, status.quarantined_revisions), (Some(Phase::Succeeded), Vec::new()));
}

#[test]
#[ignore = "make test-long"]
fn rule_52_revert_restores_images_without_approval() {
    REVERTS.run(async |playground| {
        let manifest = |image| rollout("checkout", &targets(), image, APPROVAL);
        stop_midway(playground, "checkout", &manifest(V2), &manifest(V3)).await;
        assert_eq!(members_with(playground, V3).await, [EAST]);
        apply(playground, &manifest(V2)).await;
        wait_until_ready(playground, "checkout").await;
        assert_eq!(members_with(playground, V2).await, [EAST, WEST]);
        let url = controllers::dashboard_url(playground);
        let json = playground.plugin().ok(&["history", "checkout", "-o", "json", "--controller", &url]).await.unwrap();
        let history: RolloutHistory = serde_json::from_str(&json).unwrap();
        let outcomes: Vec<_> = history.runs.iter().filter_map(|run| run.outcome).collect();
        assert_eq!(outcomes, [RunOutcome::Succeeded, RunOutcome::Reverted, RunOutcome::Succeeded]);
    });
}

fn config_map(name: &str, value: &str) -> String {
    format!(
        "{{apiVersion: v1, kind: ConfigMap, metadata: {{namespace: shop, name: {name}}}, data: {{value: {value}}}}}"
    )
}

/// The reverted revision changes one object, prunes one and creates one. The rollout is paused before the revert.
#[test]
#[ignore = "make test-long"]
fn rule_52_revert_restores_manifests_without_approval() {
    REVERTS.run(async |playground| {
        let manifest = |value, other| {
            let objects = format!("manifests: [{}, {}]", config_map("revert-kept", value), config_map(other, value));
            rollout_of("objects", &targets(), &objects, APPROVAL)
        };
        let accepted = manifest("one", "revert-pruned");
        stop_midway(playground, "objects", &accepted, &manifest("two", "revert-created")).await;
        playground.plugin().ok(&["pause", "objects"]).await.unwrap();
        apply(playground, &accepted).await;
        wait_until_ready(playground, "objects").await;
        let names = ["revert-kept", "revert-pruned", "revert-created"];
        let get = ["get", "configmap", "-n", "shop", "--ignore-not-found", "-o", "jsonpath={.items[*].data.value}"];
        assert_eq!(kubectl_on(playground, EAST, &[&get[..], &names].concat()).await, "one one");
    });
}

/// Installs a chart that consists of `manifest`, and waits for it as kstatus prescribes.
async fn helm_install(playground: &Playground, release: &str, manifest: &str, timeout: &str) -> Output {
    let chart = playground.dir().join(format!("chart-{release}"));
    std::fs::create_dir_all(chart.join("templates")).unwrap();
    std::fs::write(chart.join("Chart.yaml"), format!("{{apiVersion: v2, name: {release}, version: 1.0.0}}")).unwrap();
    std::fs::write(chart.join("templates/rollout.yaml"), manifest).unwrap();
    let helm = Kubectl::new(assets().await.path(Tool::Helm), playground.hub().kubeconfig());
    helm.run(&["install", release, chart.to_str().unwrap(), "--wait", "--timeout", timeout]).await.unwrap()
}

#[test]
fn rule_48_helm_fails_with_a_bad_rollout() {
    HELM.run(async |playground| {
        let strategy = "{progressDeadlineSeconds: 5, minReadySeconds: 0, canary: {steps: [{setWeight: 50}]}}";
        let manifest = rollout("bad", &targets(), BAD, strategy);
        assert_fails(&helm_install(playground, "bad", &manifest, "8s").await, &["ClusterScopeRollout", "bad"]);
    });
}

#[test]
fn rule_03_and_48_helm_installs_a_rollout_without_its_delete_hook() {
    HELM.run(async |playground| {
        let job = "{apiVersion: batch/v1, kind: Job,
            metadata: {namespace: shop, name: wipe-volumes, annotations: {helm.sh/hook: pre-delete}},
            spec: {template: {spec: {restartPolicy: Never, containers: [{name: wipe, image: 'registry.example.com/wipe:v1'}]}}}}";
        let objects = format!("manifests: [{}, {job}]", config_map("hooks", "one"));
        let manifest = rollout_of("hooks", &targets(), &objects, "{canary: {steps: [{setWeight: 50}]}}");
        let output = helm_install(playground, "hooks", &manifest, "50s").await;
        assert!(output.success, "{}", output.stderr);
        let status = status(playground, "hooks").await.unwrap();
        assert_eq!(status.phase, Some(Phase::Succeeded), "Helm returned before the rollout succeeded");
        let get = ["get", "job", "-n", "shop", "wipe-volumes", "--ignore-not-found"];
        assert_eq!(kubectl_on(playground, EAST, &get).await, "");
        let (file, url) =
            (playground.dir().join("chart-hooks/templates/rollout.yaml"), controllers::dashboard_url(playground));
        let plan = playground.plugin().ok(&["plan", "-f", file.to_str().unwrap(), "--controller", &url]).await.unwrap();
        for text in [&plan, &status.conditions[0].message] {
            assert_contains_all(text, &["not applied: Job shop/wipe-volumes"]);
        }
    });
}
