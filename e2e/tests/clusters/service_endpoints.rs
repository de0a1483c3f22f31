//! A Service keeps its endpoints while a release changes the pods behind it.

use crds::{Phase, ReportOutcome};
use serde_json::{Value, json};

use crate::common::pods::{PodView, Pods, apply_objects, workload};
use crate::common::shared::{self, Group};
use crate::common::{EAST, apply, assignment, confirm_deletion, rollout_of, wait_for_approval};
use crate::hooks::{Release, object};

static ENDPOINTS: Group = Group::new(&shared::ONE);

const SELECTOR: &str = ".spec.selector";
const TARGET_PORT: &str = ".spec.ports[0].targetPort";

/// Returns a Service and a Deployment of two pods. The Service selects the label `version`, and forwards to `port`.
fn revision(name: &str, tag: &str, port: u16) -> Vec<Value> {
    let labels = json!({"app": name, "version": tag});
    let mut deployment = workload("Deployment", name, tag, json!({"replicas": 2}));
    deployment["spec"]["template"]["metadata"]["labels"] = labels.clone();
    deployment["spec"]["template"]["spec"]["containers"][0]["ports"] = json!([{"name": "http", "containerPort": port}]);
    let spec = json!({"spec": {"selector": labels, "ports": [{"port": 80, "targetPort": port}]}});
    vec![object("v1", "Service", "web", spec), deployment]
}

async fn assert_service(release: &Release<'_>, selector: &Value, target_port: &str) {
    assert_eq!(release.get("service/web", SELECTOR).await, selector.to_string());
    assert_eq!(release.get("service/web", TARGET_PORT).await, target_port);
}

async fn wait_for_new_pods(release: &Release<'_>, count: usize) {
    let pods = Pods::select(release.playground, EAST, "version=never-ready").await.in_namespace(release.name);
    pods.wait_for(count, "running", |pod: &PodView| pod.status["phase"] == "Running").await;
}

async fn act(release: &Release<'_>, action: &str) {
    release.playground.plugin().ok(&[action, release.name, "--reason", "test"]).await.unwrap();
}

/// Checks that the last write to a Service did not count as drift.
async fn assert_no_repair(release: &Release<'_>) {
    let status = assignment(release.playground, EAST, release.name).await.unwrap().status.unwrap();
    let log = json!(status.change_log).to_string();
    assert!(!log.contains("Repair"), "{log}");
}

#[test]
#[ignore = "make test-long"]
fn rule_28_service_reaches_the_old_pods_until_they_are_replaced() {
    ENDPOINTS.run(async |playground| {
        let release = Release { playground, name: "endpoints-update" };
        release.roll_out(&revision("web", "v1", 8080), 1, Phase::Succeeded).await;
        release.apply(&revision("web", "never-ready", 9090), "").await;
        wait_for_new_pods(&release, 1).await;
        assert_service(&release, &json!({"app": "web"}), "http").await;
        act(&release, "abort").await;
        release.wait_for_run(2, Phase::RolledBack).await;
        assert_service(&release, &json!({"app": "web", "version": "v1"}), "8080").await;

        release.roll_out(&revision("web", "v2", 9090), 3, Phase::Succeeded).await;
        assert_service(&release, &json!({"app": "web", "version": "v2"}), "9090").await;
        act(&release, "rollback").await;
        release.wait_for_run(3, Phase::RolledBack).await;
        assert_service(&release, &json!({"app": "web", "version": "v1"}), "8080").await;
        assert_no_repair(&release).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_28_service_reaches_both_versions_during_a_pod_canary() {
    ENDPOINTS.run(async |playground| {
        let release = Release { playground, name: "endpoints-canary" };
        release.roll_out(&revision("web", "v1", 8080), 1, Phase::Succeeded).await;
        let mut objects = revision("web", "v2", 9090);
        for object in &mut objects {
            object["metadata"]["namespace"] = json!(release.name);
        }
        objects.push(object("v1", "Namespace", release.name, json!({})));
        let steps = "[{setWeight: 100, pods: 1, approval: Required}, {setWeight: 100}]";
        let strategy = format!("{{minReadySeconds: 0, canary: {{steps: {steps}, soak: 0}}}}");
        let payload = format!("manifests: {}", json!(objects));
        apply(playground, &rollout_of(release.name, &format!("targetClusters: [{EAST}]"), &payload, &strategy)).await;
        wait_for_approval(playground, release.name, "", 1).await;
        assert_service(&release, &json!({"app": "web"}), "http").await;

        playground.plugin().ok(&["approve", release.name, "--step", "1"]).await.unwrap();
        release.wait_for_run(2, Phase::Succeeded).await;
        assert_service(&release, &json!({"app": "web", "version": "v2"}), "9090").await;
        assert_no_repair(&release).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_28_service_moves_to_a_renamed_workload_once_that_is_ready() {
    ENDPOINTS.run(async |playground| {
        let release = Release { playground, name: "endpoints-rename" };
        let first = json!({"app": "web", "version": "v1"});
        release.roll_out(&revision("web", "v1", 8080), 1, Phase::Succeeded).await;
        release.apply(&revision("shop", "never-ready", 9090), "").await;
        confirm_deletion(playground, release.name).await;
        wait_for_new_pods(&release, 2).await;
        assert_service(&release, &first, "8080").await;

        release.apply(&revision("shop", "v2", 9090), "").await;
        confirm_deletion(playground, release.name).await;
        release.wait_for_run(3, Phase::Succeeded).await;
        assert_service(&release, &json!({"app": "shop", "version": "v2"}), "9090").await;
        act(&release, "rollback").await;
        release.wait_for_run(3, Phase::RolledBack).await;
        assert_service(&release, &first, "8080").await;
        assert_eq!(release.get("deployments", ".items[*].metadata.name").await, "web");
        assert_no_repair(&release).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_28_update_that_would_leave_a_service_without_pods_is_rejected() {
    ENDPOINTS.run(async |playground| {
        let release = Release { playground, name: "endpoints-lost" };
        let installed = revision("web", "v1", 8080);
        release.roll_out(&installed, 1, Phase::Succeeded).await;
        release.apply(&[installed[0].clone(), revision("web", "v2", 8080).remove(1)], "").await;
        release.wait_for_report(ReportOutcome::Rejected, "no pod would match app=web,version=v1").await;
        assert_eq!(release.get("deployment/web", ".metadata.generation").await, "1");
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_28_conflict_in_the_final_selector_is_found_before_any_change() {
    ENDPOINTS.run(async |playground| {
        let release = Release { playground, name: "endpoints-conflict" };
        release.roll_out(&revision("web", "v1", 8080), 1, Phase::Succeeded).await;
        let selector = json!({"spec": {"selector": {"app": "web", "version": "v1"}}});
        let mut shared = object("v1", "Service", "web", selector);
        shared["metadata"]["namespace"] = json!(release.name);
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, shared.to_string()).unwrap();
        release.kubectl(&["apply", "--server-side", "--field-manager=mesh", "-f", file.path().to_str().unwrap()]).await;

        let mut next = revision("web", "v1", 8080);
        next[0]["spec"]["selector"]["part"] = json!("web");
        next[1]["spec"]["template"]["metadata"]["labels"]["part"] = json!("web");
        release.apply(&next, "").await;
        release.wait_for_report(ReportOutcome::Rejected, "mesh").await;
        assert_eq!(release.get("deployment/web", ".metadata.generation").await, "1");
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_28_takeover_ends_with_the_manifest_of_its_service() {
    ENDPOINTS.run(async |playground| {
        let release = Release { playground, name: "endpoints-takeover" };
        release.kubectl(&["create", "namespace", release.name]).await;
        let mut installed = revision("web", "v1", 8080);
        for object in &mut installed {
            object["metadata"]["namespace"] = json!(release.name);
        }
        apply_objects(playground, EAST, &installed).await;
        release.wait_for("deployment/web", ".status.availableReplicas", "2").await;

        let mut next = revision("web", "v2", 80);
        next[0]["spec"]["ports"] = json!([{"port": 80}]);
        release.apply(&next, "forceConflicts: true").await;
        release.wait_for_run(1, Phase::Succeeded).await;
        assert_service(&release, &json!({"app": "web", "version": "v2"}), "80").await;
        playground.plugin().ok(&["rollback", release.name, "--uninstall", "--reason", "test"]).await.unwrap();
        release.wait_for_run(1, Phase::RolledBack).await;
        assert_service(&release, &json!({"app": "web", "version": "v1"}), "8080").await;
    });
}
