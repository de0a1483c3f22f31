//! Image drift on a member. It is repaired or only reported, depending on the rollout's state. A field manager that
//! keeps changing the image wins and is named in the status.

mod member_restore;
mod undo_after_success;

use crate::common::{
    BAD, CANARY, V1, V2, V3, WEST, apply, assert_contains_all, assert_fails, assignment, checkout_states,
    delete_and_withdraw, eventually, kubectl_on, member_kubectl, members_with, rollout, rollout_of, set_image_manually,
    shared, wait_for_describe, wait_for_image, wait_for_output, wait_for_phase, wait_for_reason, wait_for_run,
    wait_for_status,
};
use crate::fields::{KUSTOMIZATIONS, install_crds};
use crds::{Intent, OnDrift, Phase, RolloutAssignment, WorkloadKind, images_hash};
use e2e::playground::{Playground, samples};
use serde_json::json;

/// Another never-ready image. It keeps the run in progress while the test overwrites the image three times.
const NEVER_READY_IMAGE: &str = "registry.example.com/checkout:never-ready-4";
/// A new revision. Returning to `V2` would be a revert, which has no steps.
const V4: &str = "registry.example.com/checkout:v4";

/// Returns a rollout of `image` to both members, canary first.
fn checkout(image: &str, deadline_seconds: u32) -> String {
    let targets = format!("targetClusters: [{CANARY}, {WEST}]");
    let steps = "steps: [{setWeight: 50, pause: 1}], soak: 1";
    let strategy = format!("{{progressDeadlineSeconds: {deadline_seconds}, canary: {{{steps}}}}}");
    rollout("checkout", &targets, image, &strategy)
}

#[test]
#[ignore = "make test-long"]
fn rule_22_drift_is_repaired_or_reported_and_competing_manager_is_named() {
    shared::TWO.run(async |playground| {
        apply(playground, &checkout(V2, 60)).await;
        wait_for_phase(playground, "checkout", Phase::Succeeded).await;
        drift_after_success_is_repaired(playground).await;
        drift_without_enforce_is_reported(playground).await;
        drift_after_rollback_is_reported(playground).await;
        repeated_drift_fails_member(playground).await;
        gitops_revert_is_not_contested(playground).await;
    });
}

#[test]
fn rule_22_unrepaired_drift_is_never_plain_succeeded_and_retry_restores_the_revision() {
    shared::TWO.run(async |playground| {
        apply(playground, &checkout(V2, 60)).await;
        wait_for_phase(playground, "checkout", Phase::Succeeded).await;
        // An old deploy job applies its own manifest, until the agent gives up. A return to v1 would be an undo.
        let original = samples::workload(WorkloadKind::Deployment, "checkout", "v3");
        for _ in 0..3 {
            wait_for_image(playground, CANARY, V2).await;
            member_kubectl(playground, CANARY).ok_with_input(&["apply", "-f", "-"], &original).await.unwrap();
        }
        wait_for_reason(playground, "checkout", "Drifted").await;
        assert_eq!(members_with(playground, V3).await, [CANARY]);
        let plugin = playground.plugin();
        assert_contains_all(&plugin.ok(&["get"]).await.unwrap(), &["Succeeded (drifted)", "Drifted"]);
        let expected = [CANARY, "kubectl-client-side-apply", "clusterrollout retry checkout"];
        assert_contains_all(&plugin.ok(&["explain", "checkout"]).await.unwrap(), &expected);
        assert_fails(&plugin.run(&["wait", "checkout"]).await.unwrap(), &expected);

        let retried = plugin.ok(&["retry", "checkout", "--reason", "the old job is disabled"]).await.unwrap();
        assert_contains_all(&retried, &["is restored on", CANARY]);
        wait_for_image(playground, CANARY, V2).await;
        plugin.ok(&["wait", "checkout", "--wait-on-hold"]).await.unwrap();
        retry_restores_manifests_without_enforce(playground).await;
    });
}

async fn retry_restores_manifests_without_enforce(playground: &Playground) {
    let name = "drifting";
    let payload = "enforce: false
  manifests: [{apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: drifting}, data: {color: red}}]";
    let strategy = "{minReadySeconds: 0, canary: {steps: [{setWeight: 100}]}}";
    apply(playground, &rollout_of(name, &format!("targetClusters: [{CANARY}]"), payload, strategy)).await;
    let get = ["-n", "shop", "get", "configmap", name, "-o=jsonpath={.data.color}"];
    let edit = ["-n", "shop", "patch", "configmap", name, r#"--patch={"data": {"color": "blue"}}"#];
    // The second round shows that the first retry has not turned the repair on for good.
    for change in [&edit[..], &["-n", "shop", "delete", "configmap", name]] {
        wait_for_assignment(playground, CANARY, name, Intent::Apply, OnDrift::Report).await;
        wait_for_status(playground, name, "to be done", |status| status.waiting_on.is_none()).await;
        kubectl_on(playground, CANARY, change).await;
        wait_for_reason(playground, name, "Drifted").await;
        playground.plugin().ok(&["retry", name, "--reason", "not a hotfix"]).await.unwrap();
        wait_for_output(&member_kubectl(playground, CANARY), &get, "red").await;
    }
}

async fn drift_after_success_is_repaired(playground: &Playground) {
    let before = checkout_states(playground).await;
    set_image_manually(playground, CANARY, V3).await;
    wait_for_image(playground, CANARY, V2).await;
    let after = checkout_states(playground).await;
    assert_eq!((after[0].2, after[1].2), (before[0].2 + 2, before[1].2), "only the canary is changed and repaired");
    let current = assignment(playground, CANARY, "checkout").await.unwrap();
    assert_eq!((current.spec.intent, current.spec.on_drift), (Intent::Apply, OnDrift::Repair));
    wait_for_repair_event(playground, "checkout").await;
}

/// Waits until `kubectl describe` of the canary's Deployment explains a repair by the rollout of the same name.
pub async fn wait_for_repair_event(playground: &Playground, name: &str) {
    eventually("the Event of the drift repair", || async {
        let text = kubectl_on(playground, CANARY, &["-n", "shop", "describe", "deployment", name]).await;
        let has_event = text.contains("DriftRepaired") && text.contains(&format!("clusterrollout rollback {name} "));
        Ok(if has_event { Ok(()) } else { Err(text) })
    })
    .await;
}

async fn drift_without_enforce_is_reported(playground: &Playground) {
    enforce(playground, false).await;
    for member in [CANARY, WEST] {
        wait_for_assignment(playground, member, "checkout", Intent::Apply, OnDrift::Report).await;
    }
    set_image_manually(playground, CANARY, V3).await;
    wait_for_drift(playground, CANARY).await;
    let expected = ["MemberDrifted", CANARY, "kubectl-set set app", V3, "MembersDrifted"];
    wait_for_describe(playground, "checkout", &expected).await;
    let status = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!((status.run, status.counts.healthy, status.counts.failed), (1, 1, 0));
    assert_eq!(members_with(playground, V3).await, [CANARY]);

    enforce(playground, true).await;
    wait_for_image(playground, CANARY, V2).await;
    wait_for_status(playground, "checkout", "to be healthy again", |status| status.counts.healthy == 2).await;
}

/// Drift is also reported on members that the rolled-back run never reached.
async fn drift_after_rollback_is_reported(playground: &Playground) {
    apply(playground, &checkout(BAD, 10)).await;
    wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    wait_for_assignment(playground, CANARY, "checkout", Intent::Rollback, OnDrift::Report).await;
    wait_for_assignment(playground, WEST, "checkout", Intent::Apply, OnDrift::Report).await;
    let before = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    for member in [CANARY, WEST] {
        set_image_manually(playground, member, V3).await;
        wait_for_drift(playground, member).await;
    }
    let after = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    assert_eq!((after.run, after.counts), (before.run, before.counts));
    assert_eq!(members_with(playground, V3).await, [CANARY, WEST]);
}

async fn repeated_drift_fails_member(playground: &Playground) {
    apply(playground, &checkout(NEVER_READY_IMAGE, 600)).await;
    for _ in 0..3 {
        wait_for_image(playground, CANARY, NEVER_READY_IMAGE).await;
        wait_for_applied_hash(playground, CANARY, NEVER_READY_IMAGE).await;
        // `V3` is the previous state, to which a return would be an undo.
        set_image_manually(playground, CANARY, V1).await;
    }
    let status = wait_for_run(playground, "checkout", 3, Phase::RolledBack).await;
    assert_eq!((status.counts.failed, status.counts.rolled_back), (1, 1));
    let contention = "kubectl-set changed images 3 times within 60m";
    wait_for_describe(
        playground,
        "checkout",
        &[
            "MemberContended",
            "did not become healthy because another field manager keeps changing the workload",
            contention,
        ],
    )
    .await;
    assert_eq!(members_with(playground, V3).await, [CANARY, WEST]);
    let message = playground.kubectl().ok(&["describe", "csro", "checkout"]).await.unwrap();
    assert!(!message.contains("CatchUpStarted"), "a manual change must not start a catch-up: {message}");
}

/// Applies the checkout Deployment as Flux does, with its labels and field manager.
async fn reconcile_as_flux(playground: &Playground, member: &str, image: &str) {
    let labels = json!({"kustomize.toolkit.fluxcd.io/name": "shop", "kustomize.toolkit.fluxcd.io/namespace": "shop"});
    let object = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "checkout", "namespace": "shop", "labels": labels},
        "spec": {"template": {"spec": {"containers": [{"name": "app", "image": image}]}}},
    });
    let arguments = ["apply", "--server-side", "--force-conflicts", "--field-manager=kustomize-controller", "-f", "-"];
    let kubectl = member_kubectl(playground, member);
    kubectl.ok_with_input(&arguments, &object.to_string()).await.unwrap();
}

async fn gitops_revert_is_not_contested(playground: &Playground) {
    for member in [CANARY, WEST] {
        reconcile_as_flux(playground, member, V3).await;
    }
    // The agent cannot read the Kustomization here. Only updating the first member shows whether Flux reverts the
    // image.
    apply(playground, &checkout(V4, 60)).await;
    wait_for_image(playground, CANARY, V4).await;
    wait_for_applied_hash(playground, CANARY, V4).await;
    reconcile_as_flux(playground, CANARY, V3).await;
    let status = wait_for_reason(playground, "checkout", "ManagedByGitOps").await;
    let message = status.waiting_on.unwrap().message_with_steps();
    assert!(message.contains(CANARY) && message.contains("Flux Kustomization shop/shop"), "{message}");
    assert_eq!((status.phase, status.counts.failed), (Some(Phase::Holding), 0));
    assert_eq!(members_with(playground, V3).await, [CANARY, WEST], "the agent does not fight Flux");

    // Once the Kustomization is readable, the snippet from the message lets the run continue automatically.
    let snippet = message.split("spec.ignore: ").nth(1).unwrap().split(" (Flux").next().unwrap();
    let object = format!(
        "{{apiVersion: kustomize.toolkit.fluxcd.io/v1, kind: Kustomization, metadata: {{name: shop, namespace: shop}}, \
         spec: {{ignore: {snippet}}}}}"
    );
    for member in [WEST, CANARY] {
        let kubectl = member_kubectl(playground, member);
        install_crds(&kubectl, &[KUSTOMIZATIONS]).await;
        kubectl.apply_server_side(&object).await.unwrap();
    }
    wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!(members_with(playground, V4).await, [CANARY, WEST]);

    // Without the snippet, no member is changed.
    let remove = r#"[{"op":"remove","path":"/spec/ignore"}]"#;
    kubectl_on(playground, CANARY, &["patch", "kustomization", "-n", "shop", "shop", "--type=json", "-p", remove])
        .await;
    let before = checkout_states(playground).await;
    apply(playground, &checkout(V1, 60)).await;
    wait_for_reason(playground, "checkout", "ManagedByGitOps").await;
    assert_eq!(checkout_states(playground).await, before);
    // The rollout can still be deleted, because that changes no workload.
    delete_and_withdraw(playground, "checkout").await;
}

/// Waits until the agent has recorded the image as applied. Before that, a different image does not count as drift.
async fn wait_for_applied_hash(playground: &Playground, member: &str, image: &str) {
    let hash = images_hash(&[("app".to_owned(), image.to_owned())].into());
    eventually(&format!("{member} to record {image} as applied"), || async {
        let RolloutAssignment { spec, status, .. } = assignment(playground, member, "checkout").await?;
        let status = status.unwrap_or_default();
        let recorded = status.fence == spec.fence && status.applied_hash.as_ref() == Some(&hash);
        Ok(if recorded { Ok(()) } else { Err(format!("{status:?}")) })
    })
    .await;
}

async fn enforce(playground: &Playground, enforce: bool) {
    let patch = format!(r#"{{"spec":{{"enforce":{enforce}}}}}"#);
    playground.kubectl().ok(&["patch", "csro", "checkout", "--type=merge", "-p", &patch]).await.unwrap();
}

/// Waits until the member has a matching assignment and has reported on it.
async fn wait_for_assignment(playground: &Playground, member: &str, name: &str, intent: Intent, on_drift: OnDrift) {
    let description = format!("{member} to have a {} assignment with {on_drift:?}", intent.as_str());
    eventually(&description, || async {
        let RolloutAssignment { spec, status, .. } = assignment(playground, member, name).await?;
        let reported = status.as_ref().is_some_and(|status| status.fence == spec.fence);
        let matches = reported && spec.intent == intent && spec.on_drift == on_drift;
        Ok(if matches { Ok(()) } else { Err(format!("{spec:?}, {status:?}")) })
    })
    .await;
}

async fn wait_for_drift(playground: &Playground, member: &str) {
    let description = format!("to report drift on {member}");
    let status = wait_for_status(playground, "checkout", &description, |status| {
        status.clusters.iter().any(|cluster| cluster.name == member && cluster.state == "Drifted")
    })
    .await;
    let cluster = status.clusters.iter().find(|cluster| cluster.name == member).unwrap();
    assert!(cluster.message.contains("kubectl-set set app to"), "{cluster:?}");
    assert!(cluster.message.contains(&format!("{V3} instead of {V2}")), "{cluster:?}");
}
