//! Somebody else sets images in a member: that is repaired, or only reported, by where the rollout stands; and who does
//! it again and again gets their way, and their name in the story.

use crate::common::{
    BAD, CANARY, V1, V2, V3, WEST, apply, assignment, checkouts, eventually, kubectl, meddle, members_with, on,
    rollout, shared, until, until_described, until_image, until_phase, until_run, until_waiting,
};
use crate::fields::{KUSTOMIZATIONS, define};
use crds::{Intent, OnDrift, Phase, RolloutAssignment, images_hash};
use e2e::playground::Playground;
use serde_json::json;

/// Never ready either, so that nobody is healthy before the third change.
const WANTED: &str = "registry.example.com/checkout:never-ready-4";

/// The image over both, the canary first.
fn checkout(image: &str, deadline_seconds: u32) -> String {
    let targets = format!("targetClusters: [{CANARY}, {WEST}]");
    let steps = "steps: [{setWeight: 50, pause: 1}], soakSeconds: 1";
    let strategy = format!("{{progressDeadlineSeconds: {deadline_seconds}, canary: {{{steps}}}}}");
    rollout("checkout", &targets, image, &strategy)
}

#[test]
fn semantics_22_drift_is_repaired_or_reported_and_whoever_insists_is_named() {
    shared::TWO.run(async |playground| {
        apply(playground, &checkout(V2, 60)).await;
        until_phase(playground, "checkout", Phase::Succeeded).await;
        after_the_success_it_is_repaired(playground).await;
        without_enforce_it_is_reported(playground).await;
        after_a_rollback_it_is_reported(playground).await;
        who_insists_makes_the_member_fail(playground).await;
        what_git_brings_back_is_not_fought_for(playground).await;
    });
}

async fn after_the_success_it_is_repaired(playground: &Playground) {
    let before = checkouts(playground).await;
    meddle(playground, CANARY, V3).await;
    until_image(playground, CANARY, V2).await;
    let after = checkouts(playground).await;
    assert_eq!((after[0].2, after[1].2), (before[0].2 + 2, before[1].2), "there and back again, and nobody else");
    let order = assignment(playground, CANARY, "checkout").await.unwrap();
    assert_eq!((order.spec.intent, order.spec.on_drift), (Intent::Apply, OnDrift::Repair));
}

async fn without_enforce_it_is_reported(playground: &Playground) {
    enforce(playground, false).await;
    for member in [CANARY, WEST] {
        until_ordered(playground, member, Intent::Apply, OnDrift::Report).await;
    }
    meddle(playground, CANARY, V3).await;
    until_drifted(playground, CANARY).await;
    let words = ["MemberDrifted", CANARY, "kubectl-set has set app", V3, "MembersDrifted"];
    until_described(playground, "checkout", &words).await;
    let status = until_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!((status.run, status.counts.healthy, status.counts.failed), (1, 1, 0));
    assert_eq!(members_with(playground, V3).await, [CANARY]);

    enforce(playground, true).await;
    until_image(playground, CANARY, V2).await;
    until(playground, "checkout", "to be healthy again", |status| status.counts.healthy == 2).await;
}

/// Also where the run that was rolled back had not come to.
async fn after_a_rollback_it_is_reported(playground: &Playground) {
    apply(playground, &checkout(BAD, 10)).await;
    until_phase(playground, "checkout", Phase::RolledBack).await;
    until_ordered(playground, CANARY, Intent::Return, OnDrift::Report).await;
    until_ordered(playground, WEST, Intent::Apply, OnDrift::Report).await;
    let before = until_phase(playground, "checkout", Phase::RolledBack).await;
    for member in [CANARY, WEST] {
        meddle(playground, member, V3).await;
        until_drifted(playground, member).await;
    }
    let after = until_phase(playground, "checkout", Phase::RolledBack).await;
    assert_eq!((after.run, after.counts), (before.run, before.counts));
    assert_eq!(members_with(playground, V3).await, [CANARY, WEST]);
}

async fn who_insists_makes_the_member_fail(playground: &Playground) {
    apply(playground, &checkout(WANTED, 600)).await;
    for _ in 0..3 {
        until_image(playground, CANARY, WANTED).await;
        until_noted(playground, CANARY, WANTED).await;
        meddle(playground, CANARY, V3).await;
    }
    let status = until_run(playground, "checkout", 3, Phase::RolledBack).await;
    assert_eq!((status.counts.failed, status.counts.returned), (1, 1));
    let who = "kubectl-set has set other images 3 times within 60 minutes";
    until_described(playground, "checkout", &["MemberContended", "was contended before it was healthy", who]).await;
    assert_eq!(members_with(playground, V3).await, [CANARY, WEST]);
    let said = playground.kubectl().ok(&["describe", "csro", "checkout"]).await.unwrap();
    assert!(!said.contains("CatchUpStarted"), "what a person has set is not caught up with: {said}");
}

/// Sets the checkout as Flux does: with its marks, and under its name.
async fn reconcile_as_flux(playground: &Playground, member: &str, image: &str) {
    let labels = json!({"kustomize.toolkit.fluxcd.io/name": "shop", "kustomize.toolkit.fluxcd.io/namespace": "shop"});
    let object = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "checkout", "namespace": "shop", "labels": labels},
        "spec": {"template": {"spec": {"containers": [{"name": "app", "image": image}]}}},
    });
    let arguments = ["apply", "--server-side", "--force-conflicts", "--field-manager=kustomize-controller", "-f", "-"];
    let kubectl = kubectl(playground, member);
    kubectl.ok_with_input(&arguments, &object.to_string()).await.unwrap();
}

async fn what_git_brings_back_is_not_fought_for(playground: &Playground) {
    for member in [CANARY, WEST] {
        reconcile_as_flux(playground, member, V3).await;
    }
    // Nobody can read here whether Flux lets go of the image, so the first member tells.
    apply(playground, &checkout(V2, 60)).await;
    until_image(playground, CANARY, V2).await;
    until_noted(playground, CANARY, V2).await;
    reconcile_as_flux(playground, CANARY, V3).await;
    let status = until_waiting(playground, "checkout", "OwnedByGit").await;
    let said = status.waiting_on.unwrap().message;
    assert!(said.contains(CANARY) && said.contains("Flux's Kustomization shop/shop"), "{said}");
    assert_eq!((status.phase, status.counts.failed), (Some(Phase::Holding), 0));
    assert_eq!(members_with(playground, V3).await, [CANARY, WEST], "nothing is fought for");

    // Where it can be read, the lines of the message let the run go on by itself.
    let lines = said.split("spec.ignore: ").nth(1).unwrap().split(" (Flux").next().unwrap();
    let object = format!(
        "{{apiVersion: kustomize.toolkit.fluxcd.io/v1, kind: Kustomization, metadata: {{name: shop, namespace: shop}}, \
         spec: {{ignore: {lines}}}}}"
    );
    for member in [WEST, CANARY] {
        let kubectl = kubectl(playground, member);
        define(&kubectl, &[KUSTOMIZATIONS]).await;
        kubectl.apply_server_side(&object).await.unwrap();
    }
    until_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!(members_with(playground, V2).await, [CANARY, WEST]);

    // Without them nobody is changed at all.
    let remove = r#"[{"op":"remove","path":"/spec/ignore"}]"#;
    on(playground, CANARY, &["patch", "kustomization", "-n", "shop", "shop", "--type=json", "-p", remove]).await;
    let before = checkouts(playground).await;
    apply(playground, &checkout(V1, 60)).await;
    until_waiting(playground, "checkout", "OwnedByGit").await;
    assert_eq!(checkouts(playground).await, before);
    // A person can take the rollout away all the same: nothing is set for that.
    playground.kubectl().ok(&["delete", "csro", "checkout", "--timeout=60s"]).await.unwrap();
    eventually("its assignment to be withdrawn", || async {
        match assignment(playground, CANARY, "checkout").await {
            Err(error) if matches!(error.downcast_ref(), Some(kube::Error::Api(status)) if status.code == 404) => {
                Ok(Ok(()))
            }
            left => Ok(Err(format!("{left:?}"))),
        }
    })
    .await;
}

/// Waits until the agent has written down that it has set this image: before that another one is no drift.
async fn until_noted(playground: &Playground, member: &str, image: &str) {
    let hash = images_hash(&[("app".to_owned(), image.to_owned())].into());
    eventually(&format!("{member} to note {image}"), || async {
        let RolloutAssignment { spec, status, .. } = assignment(playground, member, "checkout").await?;
        let status = status.unwrap_or_default();
        let noted = status.fence == spec.fence && status.applied_hash.as_ref() == Some(&hash);
        Ok(if noted { Ok(()) } else { Err(format!("{status:?}")) })
    })
    .await;
}

async fn enforce(playground: &Playground, enforce: bool) {
    let patch = format!(r#"{{"spec":{{"enforce":{enforce}}}}}"#);
    playground.kubectl().ok(&["patch", "csro", "checkout", "--type=merge", "-p", &patch]).await.unwrap();
}

/// Waits until the member has such an order and has answered it.
async fn until_ordered(playground: &Playground, member: &str, intent: Intent, on_drift: OnDrift) {
    let what = format!("{member} to have an order to {} with {on_drift:?}", intent.as_str());
    eventually(&what, || async {
        let RolloutAssignment { spec, status, .. } = assignment(playground, member, "checkout").await?;
        let answered = status.as_ref().is_some_and(|status| status.fence == spec.fence);
        let is_there = answered && spec.intent == intent && spec.on_drift == on_drift;
        Ok(if is_there { Ok(()) } else { Err(format!("{spec:?}, {status:?}")) })
    })
    .await;
}

async fn until_drifted(playground: &Playground, member: &str) {
    let what = format!("to tell that {member} has drifted");
    let status = until(playground, "checkout", &what, |status| {
        status.clusters.iter().any(|cluster| cluster.name == member && cluster.state == "Drifted")
    })
    .await;
    let cluster = status.clusters.iter().find(|cluster| cluster.name == member).unwrap();
    assert!(cluster.message.contains("kubectl-set has set app to"), "{cluster:?}");
    assert!(cluster.message.contains(&format!("{V3} instead of {V2}")), "{cluster:?}");
}
