//! Pod canaries, judged by the pods and the workloads on the members. The agents have the chart's permissions and policies.

mod acceptance;
mod admission;
mod case;
mod disturbances;
mod limits;
mod obstacles;
mod restarts;
mod undo;
mod whole_workload;

use crds::Phase;
use e2e::playground::Playground;
use serde_json::{Value, json};

use crate::common::pods::{TEMPORARY, apply_objects, delete_workloads, workload};
use crate::common::shared::Group;
use crate::common::{
    EAST, assert_contains_all, kubectl_on, shared, wait_for_output, wait_for_phase, wait_for_reason, wait_for_status,
    wait_until_applied,
};
use case::{Case, IMAGES_NAMESPACE, ONE_POD, deployment_spec};

/// A pod canary that is promoted as soon as it is healthy.
const WITHOUT_APPROVAL: &str = "[{setWeight: 100, pods: 1}]";

static CANARIES: Group = Group::new(&shared::TWO).with_clean_up(|playground| Box::pin(check_and_clean_up(playground)));

#[test]
fn rule_89_deployment_is_promoted() {
    CANARIES.run(async |playground| {
        deployment_is_promoted(playground, EAST).await;
    });
}

#[test]
fn rule_89_abort_keeps_the_old_pods() {
    CANARIES.run(async |playground| {
        abort_keeps_the_old_pods(playground, EAST).await;
    });
}

#[test]
fn rule_89_canary_survives_scaling_to_zero() {
    CANARIES.run(async |playground| {
        limits::scale(playground, "pods-from-zero", "Deployment", [3, 0]).await;
    });
}

async fn check_and_clean_up(playground: &Playground) {
    assert_no_drift_repair(playground);
    clean_up(playground).await;
}

async fn clean_up(playground: &Playground) {
    delete_workloads(playground).await;
    kubectl_on(playground, EAST, &["delete", "-n", IMAGES_NAMESPACE, "deployments,statefulsets", "-l", TEMPORARY])
        .await;
}

async fn deployment_is_promoted(playground: &Playground, member: &'static str) {
    let case = Case::start_canary(playground, member, "pods-promoted").await;
    wait_for_status(playground, &case.name, "to show the pod canary", |status| {
        matches!(&status.pod_canaries[..], [canary] if canary.cluster == member && canary.updated == 1 && canary.replicas == 10)
    })
    .await;
    case.promote("v2").await;
}

async fn abort_keeps_the_old_pods(playground: &Playground, member: &'static str) {
    let case = Case::start_canary(playground, member, "pods-aborted").await;
    case.act("abort").await;
    case.wait_for_rollback("v1").await;
}

#[test]
fn rule_89_stateful_set_is_partitioned() {
    CANARIES.run(async |playground| {
        let mut case = Case::new(playground, EAST, "pods-stateful");
        case.kind = "StatefulSet";
        case.create(json!({"replicas": 3, "serviceName": "ledger"})).await;
        case.release("v2", ONE_POD).await;
        case.wait_for_step(1, &[("v1", 2), ("v2", 1)]).await;
        assert_eq!(case.pods().await.list_uids().await.intersection(&case.uids).count(), 2);
        case.promote("v2").await;
    });
}

#[test]
fn rule_89_recreate_holds_until_resumed() {
    CANARIES.run(async |playground| {
        let mut case = Case::new(playground, EAST, "pods-recreate");
        case.create(json!({"replicas": 2, "strategy": {"type": "Recreate"}})).await;
        let generation = case.read().await["metadata"]["generation"].clone();
        case.release("v2", WITHOUT_APPROVAL).await;
        wait_for_reason(playground, &case.name, "PodCanaryUnsupported").await;
        assert_eq!(case.read().await["metadata"]["generation"], generation);
        case.act("resume").await;
        case.wait_for_success("v2").await;
    });
}

/// The agent cannot read the Kustomization. `flux.rs` and `argo_cd.rs` have the same cases with the real tools.
#[test]
fn rule_89_canary_needs_flux_to_ignore_the_fields_in_git() {
    CANARIES.run(async |playground| {
        let mut case = Case::new(playground, EAST, "pods-flux");
        let mut object = workload("Deployment", &case.name, "v1", deployment_spec(2));
        object["metadata"]["namespace"] = IMAGES_NAMESPACE.into();
        for key in ["name", "namespace"] {
            object["metadata"]["labels"][format!("kustomize.toolkit.fluxcd.io/{key}")] = "pods-flux".into();
        }
        let (kubectl, manifest) = (case.kubectl(), object.to_string());
        let as_flux = ["apply", "--server-side", "--force-conflicts", "--field-manager=kustomize-controller", "-f-"];
        kubectl.ok_with_input(&as_flux, &manifest).await.unwrap();
        case.run(&["rollout", "status", "deployment", &case.name]).await;
        case.record().await;

        case.release("v2", ONE_POD).await;
        let message = wait_for_reason(playground, &case.name, "PodCanaryUnsupported").await.waiting_on.unwrap().message;
        let declaration = "rollout.example.com/gitops-ignores-pod-canary=true";
        assert_contains_all(
            &message,
            &[r#"/image", "/spec/minReadySeconds", "/spec/strategy/rollingUpdate"]"#, declaration],
        );
        let plan = playground.plugin().run(&["plan", &case.name]).await.unwrap();
        assert_eq!(plan.code, Some(1), "{}", plan.stdout);
        assert_contains_all(&plan.stdout, &["PodCanaryUnsupported", "/spec/minReadySeconds"]);
        case.run(&["annotate", "deployment", &case.name, declaration]).await;
        case.wait_for_canary("v1", "v2").await;

        // Flux reverts the image after all, and the canary must not outlive it.
        let image = format!("app={}", e2e::playground::samples::image("app", "v1"));
        case.run(&["set", "image", "deployment", &case.name, &image, "--field-manager=kustomize-controller"]).await;
        wait_for_reason(playground, &case.name, "ManagedByGitOps").await;
        let get = ["get", "deployment", &case.name, "-o=jsonpath={.spec.progressDeadlineSeconds}"];
        wait_for_output(&kubectl, &get, "600").await;
        case.wait_for_pods(&[("v1", 2)]).await;
    });
}

/// Returns a Deployment with its own strategy and the `ConfigMap` that it reads. `v1` also has an unused `ConfigMap`.
fn manifests(name: &str, tag: &str, currency: &str) -> String {
    let config_map = |name: &str| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "shop", "name": name}, "data": {"CURRENCY": currency}});
    let mut deployment = workload("Deployment", name, tag, deployment_spec(3));
    deployment["spec"]["template"]["spec"]["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": name}}]);
    let mut objects = vec![config_map(name), deployment];
    if tag == "v1" {
        objects.push(config_map("pods-obsolete"));
    }
    format!("manifests: {}", json!(objects))
}

#[test]
fn rule_89_manifests_are_promoted_and_rolled_back() {
    CANARIES.run(async |playground| {
        let name = "pods-manifests";
        let mut case = Case::new(playground, EAST, name);
        case.namespace = "shop";
        case.release_payload(&manifests(name, "v1", "EUR"), WITHOUT_APPROVAL).await;
        wait_for_phase(playground, name, Phase::Succeeded).await;
        case.record().await;

        case.release_payload(&manifests(name, "v2", "USD"), ONE_POD).await;
        let status = case.wait_for_canary("v1", "v2").await;
        assert_contains_all(
            &json!(status.pod_canaries[0].shared_objects).to_string(),
            &["ConfigMap shop/pods-manifests"],
        );
        assert_eq!(case.run(&["get", "configmap", name, "-o=jsonpath={.data.CURRENCY}"]).await, "USD");
        let get_obsolete = ["get", "-n", "shop", "configmap/pods-obsolete", "--ignore-not-found", "-o=name"];
        assert_ne!(kubectl_on(playground, EAST, &get_obsolete).await, "", "pruning waits for the promotion");
        case.promote("v2").await;
        wait_for_output(&case.kubectl(), &get_obsolete, "").await;
        case.record().await;

        case.release_payload(&manifests(name, "v3", "USD"), ONE_POD).await;
        let status = case.wait_for_canary("v2", "v3").await;
        assert!(status.pod_canaries[0].shared_objects.is_empty(), "{:?}", status.pod_canaries);
        case.act("abort").await;
        case.wait_for_rollback("v2").await;
    });
}

/// Returns two Deployments with three pods that differ only in the environment variable `FLAG`.
fn with_and_without_flag(name: &str) -> (Value, Value) {
    let without_flag = workload("Deployment", name, "v1", deployment_spec(3));
    let mut with_flag = without_flag.clone();
    with_flag["spec"]["template"]["spec"]["containers"][0]["env"] = json!([{"name": "FLAG", "value": "on"}]);
    (with_flag, without_flag)
}

#[test]
fn rule_89_removal_of_a_field_has_a_canary_at_adoption_and_at_retry() {
    CANARIES.run(async |playground| {
        remove_flag_twice(playground, "pods-removal").await;
    });
}

/// The adoption removes only kubectl's last-applied annotation.
#[test]
fn rule_94_adoption_from_client_side_apply_needs_no_approval() {
    CANARIES.run(async |playground| {
        let mut case = Case::new(playground, EAST, "pods-client-side");
        case.namespace = "shop";
        let manifest = workload("Deployment", &case.name, "v1", deployment_spec(2)).to_string();
        case.kubectl().ok_with_input(&["apply", "-f-"], &manifest).await.unwrap();
        case.run(&["rollout", "status", "deployment", &case.name]).await;
        case.record().await;
        case.release_payload(&format!("forceConflicts: true\n  manifests: [{manifest}]"), ONE_POD).await;
        wait_for_phase(playground, &case.name, Phase::Succeeded).await;
        wait_until_applied(playground, &[EAST], &case.name).await;
        assert_eq!(case.pods().await.list_uids().await, case.uids);
    });
}

/// The agent cannot dry-run the creation of a copy, which otherwise shows it the stale fields.
#[test]
#[ignore = "make test-long"]
fn rule_89_removal_of_a_field_has_a_canary_despite_a_rejected_copy() {
    shared::TWO.run(async |playground| {
        kubectl_on(playground, EAST, &["create", "quota", "full", "-n", "shop", "--hard=count/deployments.apps=1"])
            .await;
        // The members run no quota controller. The test's own Deployment fills the quota.
        let status =
            json!({"status": {"hard": {"count/deployments.apps": "1"}, "used": {"count/deployments.apps": "0"}}});
        let patch = ["patch", "quota", "full", "-n", "shop", "--subresource=status", "-p", &status.to_string()];
        kubectl_on(playground, EAST, &patch).await;
        remove_flag_twice(playground, "pods-quota").await;
        let used =
            kubectl_on(playground, EAST, &["get", "quota", "full", "-n", "shop", "-o=jsonpath={.status.used.*}"]).await;
        assert_eq!(used, "1");
        kubectl_on(playground, EAST, &["delete", "quota", "full", "-n", "shop"]).await;
        clean_up(playground).await;
    });
}

/// An apply alone would keep the variable, because it belongs first to kubectl, and then to the rollback's patch.
async fn remove_flag_twice(playground: &Playground, name: &str) {
    let mut case = Case::new(playground, EAST, name);
    case.namespace = "shop";
    let (with_flag, without_flag) = with_and_without_flag(name);
    apply_objects(playground, EAST, &[with_flag]).await;
    case.run(&["rollout", "status", "deployment", name]).await;

    case.release_payload(&format!("forceConflicts: true\n  manifests: [{without_flag}]"), ONE_POD).await;
    wait_for_canary_without_flag(&case).await;
    case.act("abort").await;
    wait_for_phase(playground, name, Phase::RolledBack).await;
    wait_for_flag(&case, "FLAG/3").await;

    case.act("retry").await;
    wait_for_canary_without_flag(&case).await;
}

/// Waits until one pod without the variable runs beside three old pods, which have the same image.
async fn wait_for_canary_without_flag(case: &Case<'_>) {
    case.wait_for_step(1, &[("v1", 4)]).await;
    wait_for_flag(case, "/1").await;
}

/// Waits until the variables of the pod template, a slash, and the number of pods with that template are as `expected`.
async fn wait_for_flag(case: &Case<'_>, expected: &str) {
    let output = "-o=jsonpath={.spec.template..env[*].name}/{.status.updatedReplicas}";
    wait_for_output(&case.kubectl(), &["get", "-n", "shop", "deployment", &case.name, output], expected).await;
}

fn assert_no_drift_repair(playground: &Playground) {
    let log = std::fs::read_to_string(playground.slot(&format!("{EAST}/agent")).unwrap().part.log()).unwrap();
    let writes: Vec<_> = log.lines().filter(|line| line.contains("pods-") && line.contains("drifted=")).collect();
    assert!(!writes.is_empty(), "the agent logged no write");
    assert!(writes.iter().all(|line| line.contains("drifted=false")), "{writes:#?}");
}
