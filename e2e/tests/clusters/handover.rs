//! The way from Helm and kubectl to a rollout and back, with client-side and server-side apply.

use crds::Phase;
use e2e::harness::TestDir;
use e2e::playground::Playground;
use futures::future::join_all;
use serde_json::{Value, json};

use crate::common::docs::shell_blocks;
use crate::common::helm::HelmApp;
use crate::common::pods::{Pods, workload};
use crate::common::{EAST, assert_contains_all, member_kubectl, rollout_of, shared, wait_for_output, wait_for_run};
use crate::hooks::{Release, config};

const UPDATE: &str = "kubectl clusterrollout render --update rollout.yaml; kubectl apply -f rollout.yaml";

#[test]
#[ignore = "make test-long"]
fn rule_87_helm_and_kubectl_manage_the_objects_again() {
    shared::ONE.run(async |playground| {
        let dir = TestDir::new("handover").unwrap();
        let app = async |name: &str| HelmApp::new(playground, dir.path(), name).await;
        let cases = [("by-client", false), ("by-server", true)].map(async |(name, is_server_side)| {
            let chart = app(&format!("chart-{name}")).await;
            let image = app(&format!("image-{name}")).await;
            tokio::join!(
                rendered_chart_returns_to_helm(&chart, is_server_side),
                image_returns_to_helm(&image, is_server_side),
                manifest_returns_to_kubectl(Release { playground, name }, is_server_side),
            );
        });
        tokio::join!(join_all(cases), plugin_finishes_a_refused_handover(playground));
    });
}

#[test]
fn rule_87_manifests_take_over_from_kubectl_and_from_an_image_rollout_without_a_restart() {
    shared::ONE.run(async |playground| {
        let dir = TestDir::new("to-manifests").unwrap();
        let cases = [("from-kubectl", false), ("from-images", true)].map(async |(name, has_image_rollout)| {
            move_to_manifests(&HelmApp::new(playground, dir.path(), name).await, has_image_rollout).await;
        });
        join_all(cases).await;
    });
}

/// Follows the guide from an image rollout, or else the README's first route, and then changes a variable.
async fn move_to_manifests(app: &HelmApp<'_>, has_image_rollout: bool) {
    let mut manifest = workload("Deployment", "greeter", "v1", json!({"replicas": 2}));
    manifest["spec"]["template"]["spec"]["containers"][0]["env"] = json!([{"name": "MODE", "value": "first"}]);
    app.run(&format!("mkdir manifests; echo '{manifest}' > manifests/app.yaml")).await;
    app.run("kubectl --context prod-eu apply -f manifests").await;
    if has_image_rollout {
        release_image(app).await;
        app.run("sed -i s/app:v1/app:v2/ manifests/app.yaml").await;
    }
    app.run("kubectl --context prod-eu -n shop rollout status deployment/greeter").await;
    let pods = Pods::of_workload(app.playground, EAST, &app.name).await;
    let before = pods.list_uids().await;
    if has_image_rollout {
        app.follow("Moving from an image rollout to manifests").await;
    } else {
        let readme = std::fs::read_to_string(e2e::repository().join("README.md")).unwrap();
        let commands = shell_blocks(readme.split_once("## Bring your services").unwrap().1)[0];
        app.run(&commands.replace("checkout", "greeter").replace("--output-file", "--no-analysis --output-file")).await;
    }
    assert_eq!(pods.list_uids().await, before);
    assert_eq!(app.get("deployment").await["metadata"]["labels"][crds::ROLLOUT_LABEL], *app.name);

    app.run(&format!("sed -i s/first/second/ manifests/app.yaml; {UPDATE}")).await;
    wait_for_run(app.playground, &app.name, 2, Phase::Succeeded).await;
    assert_eq!(app.spec().await["template"]["spec"]["containers"][0]["env"][0]["value"], "second");
    app.run("kubectl delete csro greeter; kubectl --context prod-eu wait --for=delete rolloutassignment/greeter").await;
    app.run("kubectl --context prod-eu delete -f manifests").await;
}

/// Releases v2 with an image rollout.
async fn release_image(app: &HelmApp<'_>) {
    app.run(&format!("cat > images.yaml <<EOF\n{}\nEOF", image_rollout())).await;
    app.run("kubectl apply -f images.yaml; kubectl clusterrollout wait greeter").await;
}

fn image_rollout() -> String {
    let payload =
        "workload: {kind: Deployment, namespace: shop, name: greeter, images: {app: 'registry.example.com/app:v2'}}";
    rollout_of("greeter", "targetClusters: [prod-eu]", payload, "{canary: {steps: [{setWeight: 100}]}}")
}

async fn rendered_chart_returns_to_helm(app: &HelmApp<'_>, is_server_side: bool) {
    let password = app.install(is_server_side).await;
    let installed = app.spec().await;
    app.run("echo 'existingSecret: greeter' >> values.yaml").await;
    app.follow("Adopting as a rendered chart").await;
    assert_eq!(app.spec().await, installed);

    // Drops the Service and a variable, adds a ServiceAccount, and restarts the pods for the ConfigMap.
    app.run(&format!("printf 'debug: false\\nmode: b\\n' >> values.yaml; {UPDATE}")).await;
    wait_for_run(app.playground, &app.name, 2, Phase::Succeeded).await;
    assert_eq!(app.get("service").await, Value::Null);
    let running = app.spec().await;
    assert!(!running.to_string().contains("DEBUG"), "{running}");

    app.follow("Deleting the rollout").await;
    app.return_to_helm(&running).await;
    assert_eq!(app.password().await, password);
    app.helm("uninstall greeter").await;
    assert_eq!(app.get("serviceaccount").await, Value::Null);
}

async fn image_returns_to_helm(app: &HelmApp<'_>, is_server_side: bool) {
    let password = app.install(is_server_side).await;
    let rollout = image_rollout();
    app.run(&format!("cat > rollout.yaml <<EOF\n{rollout}\nEOF")).await;
    let url = crate::common::controllers::dashboard_url(app.playground);
    let plan = app.run(&format!("kubectl clusterrollout plan -f rollout.yaml --controller {url}")).await;
    assert_contains_all(&plan, &["Warning:", &format!("Helm release shop/{} on cluster {EAST}", app.name)]);
    app.run("kubectl apply -f rollout.yaml; kubectl clusterrollout wait greeter; echo 'tag: v2' >> values.yaml").await;
    let running = app.spec().await;
    app.follow("Deleting the rollout").await;
    app.return_to_helm(&running).await;
    assert_eq!(app.password().await, password);
    app.helm("uninstall greeter").await;
}

/// A recreated rollout takes the fields back without force, until kubectl has changed the object.
async fn manifest_returns_to_kubectl(release: Release<'_>, is_server_side: bool) {
    for value in ["one", "two"] {
        let mut settings = config("app", value);
        settings["data"][value] = json!("set");
        release.roll_out(&[settings.clone()], 1, Phase::Succeeded).await;
        release.playground.kubectl().ok(&["delete", "csro", release.name]).await.unwrap();
        release.wait_for(&format!("rolloutassignment/{}", release.name), ".metadata.name", "").await;
        assert_eq!(release.get("configmap/app", ".data").await, settings["data"].to_string());
    }
    apply_with_kubectl(&release, is_server_side).await;
    release.apply(&[config("app", "four")], "").await;
    release.wait_for_report(crds::ReportOutcome::Rejected, "forceConflicts").await;
}

async fn apply_with_kubectl(release: &Release<'_>, is_server_side: bool) {
    let apply = ["apply", "-n", release.name, "-f=-", &format!("--server-side={is_server_side}")];
    member_kubectl(release.playground, EAST).ok_with_input(&apply, &config("app", "three").to_string()).await.unwrap();
    assert_eq!(release.get("configmap/app", ".data").await, r#"{"value":"three"}"#);
}

async fn plugin_finishes_a_refused_handover(playground: &Playground) {
    let release = Release { playground, name: "refused" };
    let policy = "{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: refused}, spec: {
 matchConstraints: {resourceRules: [{apiGroups: [''], apiVersions: [v1], operations: [UPDATE], resources: [configmaps]}]},
 validations: [{expression: \"request.namespace != 'refused' || !request.userInfo.username.endsWith('agent')\"}]}}";
    let binding = "{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: refused},
 spec: {policyName: refused, validationActions: [Deny]}}";
    member_kubectl(playground, EAST).apply_unvalidated(&format!("---\n{policy}\n---\n{binding}")).await.unwrap();
    release.roll_out(&[config("app", "one")], 1, Phase::Succeeded).await;
    playground.kubectl().ok(&["delete", "csro", release.name]).await.unwrap();
    let events = ["get", "events", "--field-selector=reason=HandoverIncomplete", "-o=jsonpath={..involvedObject.name}"];
    wait_for_output(&playground.kubectl(), &events, release.name).await;
    let member = format!("--member-kubeconfig={}", playground.member(EAST).unwrap().kubeconfig().display());
    let output = playground.plugin().ok(&["hand-over", release.name, &member]).await.unwrap();
    assert_contains_all(&output, &["ConfigMap refused/app", "Objects handed over: 1"]);
    apply_with_kubectl(&release, true).await;
    release.kubectl(&["delete", "validatingadmissionpolicybindings,validatingadmissionpolicies", "refused"]).await;
}
