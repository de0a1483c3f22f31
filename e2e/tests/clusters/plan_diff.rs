//! `plan --diff` compares a payload with what the members run.

use crds::{Phase, PlanResponse};
use e2e::playground::Playground;

use crate::common::{EAST, WEST, apply, assert_contains_all, controllers, rollout_of, shared, wait_for_run};

const ROLLOUT: &str = "plan-diff";

/// Returns a rollout of a `ConfigMap` with this color, and of another one with the name `other`.
fn manifest(color: &str, other: &str) -> String {
    let payload = "substitute: {NAME: '{{cluster}}'}
  manifests:
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: diff}, data: {name: '${NAME}', color: 'COLOR'}}
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: OTHER}}";
    let payload = payload.replace("COLOR", color).replace("OTHER", other);
    let strategy = "{canary: {steps: [{setWeight: 100}], soak: 0}}";
    rollout_of(ROLLOUT, &format!("targetClusters: [{EAST}, {WEST}]"), &payload, strategy)
}

async fn plan(playground: &Playground, manifest: &str, format: &str) -> String {
    let (file, url) = (playground.dir().join("plan-diff.yaml"), controllers::dashboard_url(playground));
    std::fs::write(&file, manifest).unwrap();
    let arguments = ["plan", "--diff", "-f", file.to_str().unwrap(), "-o", format, "--controller", &url];
    let output = playground.plugin().run(&arguments).await.unwrap();
    assert_eq!(output.success, !output.stdout.contains("would not start"), "{output:?}");
    output.stdout
}

#[test]
fn diff_groups_members_and_follows_a_rollback() {
    shared::TWO.run(async |playground| {
        let (red, blue) = (manifest("red", "diff-a"), manifest("blue", "diff-b"));
        assert_contains_all(&plan(playground, &red, "table").await, &["no record", "ConfigMap shop/diff (added)"]);
        let denied = red.replace(
            "ConfigMap, metadata: {namespace: shop, name: diff-a",
            "LimitRange, metadata: {namespace: shop, name: diff-a",
        );
        let expected = ["would not start: Rejected", "limitranges (namespace shop)", "clusterrollout permissions"];
        assert_contains_all(&plan(playground, &denied, "table").await, &expected);
        apply(playground, &red).await;
        wait_for_run(playground, ROLLOUT, 1, Phase::Succeeded).await;
        assert_contains_all(&plan(playground, &red, "table").await, &[&format!("{EAST}, {WEST}: no changes")]);

        let group = format!("Diff for {EAST}, {WEST}: 3 objects differ");
        let changes = [&group, "  data.color\n-   red\n+   blue\n", "shop/diff-a (removed", "shop/diff-b (added)"];
        assert_contains_all(&plan(playground, &blue, "table").await, &changes);
        let url = controllers::dashboard_url(playground);
        let plain = playground.plugin().ok_with_input(&["plan", "-f", "-", "--controller", &url], &blue).await.unwrap();
        assert_contains_all(&plain, &[&format!("Deletes on {EAST}, {WEST}:\n  ConfigMap shop/diff-a\n")]);
        let per_member: PlanResponse =
            serde_json::from_str(&plan(playground, &manifest("${NAME}", "diff-a"), "json").await).unwrap();
        assert_eq!(per_member.diffs.iter().map(|diff| diff.members.clone()).collect::<Vec<_>>(), [[EAST], [WEST]]);

        apply(playground, &blue).await;
        wait_for_run(playground, ROLLOUT, 2, Phase::Succeeded).await;
        playground.plugin().ok(&["rollback", ROLLOUT, "--reason", "test"]).await.unwrap();
        wait_for_run(playground, ROLLOUT, 2, Phase::RolledBack).await;
        let quarantined = plan(playground, &blue, "table").await;
        assert_contains_all(&quarantined, &changes);
        assert_contains_all(&quarantined, &["would not start: Quarantined"]);
    });
}
