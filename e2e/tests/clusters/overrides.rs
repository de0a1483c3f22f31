//! Overrides give selected members a different image within the same revision.

use crate::common::{
    EAST, MARS, V1, V2, V3, WEST, apply, assert_contains_all, assert_fails, checkout_states, controllers, rollout,
    shared, wait_for_phase, wait_for_run,
};
use crds::{Phase, PlanResponse};
use e2e::playground::Playground;

const ROLLOUT: &str = "checkout";
const OVERRIDE_IMAGE: &str = "mirror.example.com/checkout:v2";

fn manifest(image: &str, overrides: &str) -> String {
    let targets = format!("targetClusters: [{EAST}, {WEST}, {MARS}]\n  overrides: {overrides}");
    rollout(ROLLOUT, &targets, image, "{maxConcurrency: 3, canary: {steps: [{setWeight: 34}], soak: 0}}")
}

fn image_override(selector: &str, image: &str) -> String {
    format!("[{{clusterSelector: {selector}, images: {image}}}]")
}

/// Returns an override for `prod-mars`, selected by the member name label.
fn for_mars(image: &str) -> String {
    image_override(
        &format!("{{matchLabels: {{rollout.example.com/member: {MARS}}}}}"),
        &format!("{{app: \"{image}\"}}"),
    )
}

async fn assert_images(playground: &Playground, others: &str, mars: &str) {
    for (member, image, _) in checkout_states(playground).await {
        assert_eq!(image, if member == MARS { mars } else { others }, "{member}");
    }
}

#[test]
#[ignore = "make test-long"]
fn rule_02_overrides_set_per_member_images_in_one_revision() {
    shared::THREE.run(async |playground| {
        apply(playground, &manifest(V2, &for_mars(OVERRIDE_IMAGE))).await;
        let first = wait_for_phase(playground, ROLLOUT, Phase::Succeeded).await;
        assert_eq!((first.run, first.counts.healthy), (1, 3));
        assert_images(playground, V2, OVERRIDE_IMAGE).await;

        // Changing an override creates a new revision. A bad one rolls each member back to its previous image.
        let bad = for_mars("mirror.example.com/checkout:never-ready-2");
        apply(
            playground,
            &manifest(V2, &bad).replace("maxConcurrency: 3", "progressDeadlineSeconds: 10, minReadySeconds: 0"),
        )
        .await;
        let failed = wait_for_phase(playground, ROLLOUT, Phase::RolledBack).await;
        assert_eq!((failed.run, failed.accepted_revision), (2, first.revision.clone()));
        assert_images(playground, V2, OVERRIDE_IMAGE).await;
        apply(playground, &manifest(V3, "[]")).await;
        wait_for_run(playground, ROLLOUT, 3, Phase::Succeeded).await;
        assert_images(playground, V3, V3).await;

        // Undo restores the override.
        let url = controllers::dashboard_url(playground);
        playground.plugin().ok(&["undo", ROLLOUT, "--controller", &url]).await.unwrap();
        let status = wait_for_run(playground, ROLLOUT, 4, Phase::Succeeded).await;
        assert_eq!(status.revision, first.revision);
        assert_images(playground, V2, OVERRIDE_IMAGE).await;
        let table = playground.plugin().ok(&["history", ROLLOUT, "--controller", &url]).await.unwrap();
        assert!(table.contains("checkout:v2 and 1 override "), "{table}");
    });
}

#[test]
fn invalid_overrides_are_rejected() {
    shared::THREE.run(async |playground| {
        let unknown = image_override("{matchLabels: {env: prod}}", "{proxy: \"envoy:2\"}");
        let empty_selector = image_override("{}", &format!("{{app: \"{OVERRIDE_IMAGE}\"}}"));
        let spaced = image_override("{matchLabels: {env: prod}}", "{app: \"two words\"}");
        let rows = [
            (unknown, ["spec.overrides", "containers that are listed in workload.images"]),
            (empty_selector, ["spec.overrides[0].clusterSelector", "clusterSelector must not be empty"]),
            (spaced, ["spec.overrides[0].images.app", "should match"]),
        ];
        for (overrides, expected) in rows {
            let failed = playground.kubectl().apply(&manifest(V2, &overrides)).await.unwrap();
            assert_fails(&failed, &expected);
        }
        let workload = manifest(V2, &for_mars(OVERRIDE_IMAGE));
        let bare: Vec<&str> = workload.lines().filter(|line| !line.contains("workload:")).collect();
        let failed = playground.kubectl().apply(&bare.join("\n")).await.unwrap();
        assert_contains_all(&failed.stderr, &["workload is required when an override sets images"]);
    });
}

#[test]
#[ignore = "make test-long"]
fn plan_shows_images_per_member() {
    shared::THREE.run(async |playground| {
        let url = controllers::dashboard_url(playground);
        let file = playground.dir().join("planned.yaml");
        std::fs::write(&file, manifest(V2, &for_mars(OVERRIDE_IMAGE))).unwrap();
        let arguments = ["plan", "-f", file.to_str().unwrap(), "--controller", &url];
        let table = playground.plugin().ok(&arguments).await.unwrap();
        assert!(table.contains(&format!("app={OVERRIDE_IMAGE}")) && table.contains(&format!("app={V2}")), "{table}");
        let json = playground.plugin().ok(&[&arguments[..], &["-o", "json"]].concat()).await.unwrap();
        let plan: PlanResponse = serde_json::from_str(&json).unwrap();
        let members: Vec<_> = plan.delivers.iter().map(|delivery| delivery.members.clone()).collect();
        assert_eq!(members, [vec![EAST.to_owned(), WEST.to_owned()], vec![MARS.to_owned()]]);
        assert_images(playground, V1, V1).await;
    });
}
