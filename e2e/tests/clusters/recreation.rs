//! A rollout that is deleted in the middle of a run, mostly with `--cascade=orphan`, and created again.

mod rejections;

use crds::Phase;
use e2e::playground::Playground;

use crate::common::deletion::orphan;
use crate::common::shared::Group;
use crate::common::{
    EAST, WEST, apply, delete_and_withdraw, kubectl_on, member_kubectl, rollout_of, shared, wait_for_output,
    wait_for_phase, wait_for_reason, wait_for_status,
};

/// Updates both members and then stays in a pause.
const UNFINISHED: &str = "{maxConcurrency: 2, canary: {steps: [{setWeight: 100, pause: 3600}]}}";
/// Updates only the first member, and keeps a bad revision there for the rest of the test.
const PATIENT: &str = "{progressDeadlineSeconds: 3600, canary: {steps: [{setWeight: 50}]}}";
/// Updates only the first member, and soon rolls a bad revision back. The deadline also applies to the rollback.
const IMPATIENT: &str = "{progressDeadlineSeconds: 30, canary: {steps: [{setWeight: 50}]}}";
const BAD: &str = "never-ready";

static RECREATION: Group = Group::new(&shared::TWO).with_clean_up(|playground| Box::pin(clean_up(playground)));

async fn clean_up(playground: &Playground) {
    delete_and_withdraw(playground, "--all").await;
    for member in [EAST, WEST] {
        kubectl_on(playground, member, &["-n", "shop", "delete", "deploy,cm", "-l", "test=again"]).await;
        let retained = ["-n", "rollout-system", "delete", "cm", "-l", "rollout.example.com/retained-since"];
        kubectl_on(playground, member, &retained).await;
    }
}

#[test]
#[ignore = "make test-long"]
fn rule_51_manifests_are_restored_under_any_name() {
    RECREATION.run(async |playground| {
        tokio::join!(
            Box::pin(manifests_are_restored(playground, "again-same", "again-same")),
            Box::pin(manifests_are_restored(playground, "again-old", "again-new")),
        );
    });
}

#[test]
fn rule_51_previous_state_survives_another_rollout_with_its_name() {
    RECREATION.run(async |playground| {
        let name = "again-taken";
        let at_once = "{maxConcurrency: 2, minReadySeconds: 0, canary: {steps: [{setWeight: 100}]}}";
        let config_map = |name: &str, tag: &str| {
            let metadata = format!("{{namespace: shop, name: {name}, labels: {{test: again}}}}");
            format!("manifests: [{{apiVersion: v1, kind: ConfigMap, metadata: {metadata}, data: {{tag: {tag}}}}}]")
        };
        let get = ["-n", "shop", "get", "cm", name, "-o=jsonpath={.data.tag}"];
        apply(playground, &rollout(name, &config_map(name, "v1"), at_once)).await;
        wait_for_phase(playground, name, Phase::Succeeded).await;
        run_and_delete(playground, name, &config_map(name, "v2")).await;
        apply(playground, &rollout(name, &config_map("again-unrelated", "v1"), at_once)).await;
        wait_for_phase(playground, name, Phase::Succeeded).await;

        run_until_pause(playground, "again-moved", &config_map(name, "v2")).await;
        playground.plugin().ok(&["abort", "again-moved", "--reason", "test"]).await.unwrap();
        wait_for_phase(playground, "again-moved", Phase::RolledBack).await;
        for member in [EAST, WEST] {
            assert_eq!(kubectl_on(playground, member, &get).await, "v1");
        }
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_30_serving_pods_are_not_rolled_back() {
    RECREATION.run(async |playground| {
        tokio::join!(
            Box::pin(serving_pods_are_kept(playground, "again-pods", images)),
            Box::pin(serving_pods_are_kept(playground, "again-listed", |name, tag| {
                format!("forceConflicts: true\n  manifests: [{}]", deployment(name, tag))
            })),
        );
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_51_previous_state_survives_a_replacement_during_a_bad_canary() {
    RECREATION.run(async |playground| {
        let name = "again-image";
        create_deployments(playground, name, "v1").await;
        apply(playground, &rollout(name, &images(name, BAD), PATIENT)).await;
        wait_for_tags(playground, name, [BAD, "v1"]).await;
        for strategy in [PATIENT, IMPATIENT] {
            replace(playground, name, &rollout(name, &images(name, BAD), strategy)).await;
        }
        wait_for_phase(playground, name, Phase::RolledBack).await;
        wait_for_tags(playground, name, ["v1", "v1"]).await;
    });
}

/// The `StatefulSet` controller waits forever for the broken pod (kubernetes/kubernetes#67250).
#[test]
#[ignore = "make test-long"]
fn rule_18_fix_replaces_a_stuck_stateful_set_pod() {
    RECREATION.run(async |playground| {
        let manifest = |tag| rollout("ledger", &images("ledger", tag).replace("Deployment", "StatefulSet"), PATIENT);
        apply(playground, &manifest(BAD)).await;
        let updated = ["-n", "shop", "get", "sts", "ledger", "-o", "jsonpath={.status.updatedReplicas}"];
        wait_for_output(&member_kubectl(playground, EAST), &updated, "1").await;
        replace(playground, "ledger", &manifest("v3")).await;
        wait_for_phase(playground, "ledger", Phase::Succeeded).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_51_change_by_hand_in_between_is_kept() {
    RECREATION.run(async |playground| {
        let name = "again-edited";
        create_deployments(playground, name, "v1").await;
        run_until_pause(playground, name, &images(name, "v2")).await;
        delete_and_withdraw(playground, name).await;
        for member in [EAST, WEST] {
            let (workload, image) = (format!("deploy/{name}"), format!("app={}", image("hotfix")));
            kubectl_on(playground, member, &["-n", "shop", "set", "image", &workload, &image]).await;
        }
        apply(playground, &rollout(name, &images(name, BAD), IMPATIENT)).await;
        // The rollback reaches the second member before any observation, so it asks for a person.
        let status = wait_for_reason(playground, name, "RollbackIncomplete").await;
        assert!(status.waiting_on.unwrap().message.contains(WEST));
        wait_for_tags(playground, name, ["hotfix", "hotfix"]).await;
        apply(playground, &rollout(name, &images(name, "v3"), IMPATIENT)).await;
        wait_for_phase(playground, name, Phase::Succeeded).await;
        wait_for_tags(playground, name, ["v3", "v3"]).await;
    });
}

/// The second member is restored too, although only the deleted rollout updated it.
#[test]
#[ignore = "make test-long"]
fn rule_51_fields_are_restored_under_another_name() {
    RECREATION.run(async |playground| {
        let name = "again-fields";
        let fields = |tag: &str| {
            let set = format!("[{{path: 'spec.template.spec.containers[name=app].image', value: '{}'}}]", image(tag));
            format!("workload: {{kind: Deployment, namespace: shop, name: {name}, set: {set}}}")
        };
        create_deployments(playground, name, "v1").await;
        run_and_delete(playground, name, &fields("v2")).await;
        apply(playground, &rollout("again-renamed", &fields(BAD), IMPATIENT)).await;
        wait_for_phase(playground, "again-renamed", Phase::RolledBack).await;
        wait_for_tags(playground, name, ["v1", "v1"]).await;
    });
}

/// The unfinished run creates one `ConfigMap` and prunes another. The next rollout lists neither.
async fn manifests_are_restored(playground: &Playground, name: &str, next_name: &str) {
    let manifests = |tag| manifests(name, tag);
    let selector = format!("of={name}");
    let config_maps = ["-n", "shop", "get", "cm", "-l", &selector, "-o", "jsonpath={.items[*].metadata.name}"];
    apply(playground, &rollout(name, &manifests("v1"), "{maxConcurrency: 2, canary: {steps: [{setWeight: 100}]}}"))
        .await;
    wait_for_phase(playground, name, Phase::Succeeded).await;
    run_and_delete(playground, name, &manifests("v2")).await;
    wait_for_output(&member_kubectl(playground, WEST), &config_maps, &format!("{name}-v2")).await;
    apply(playground, &rollout(next_name, &manifests(BAD), IMPATIENT)).await;
    wait_for_phase(playground, next_name, Phase::RolledBack).await;
    wait_for_tags(playground, name, ["v1", "v1"]).await;
    for member in [EAST, WEST] {
        assert_eq!(kubectl_on(playground, member, &config_maps).await, format!("{name}-v1"), "{member}");
    }
}

#[test]
#[ignore = "make test-long"]
fn rule_30_revision_applied_by_hand_is_not_rolled_back() {
    RECREATION.run(async |playground| {
        let name = "again-by-hand";
        create_deployments(playground, name, BAD).await;
        apply(playground, &rollout(name, &format!("manifests: [{}]", deployment(name, BAD)), IMPATIENT)).await;
        let status = wait_for_reason(playground, name, "RollbackIncomplete").await;
        assert_eq!((status.phase, status.counts.rolled_back), (Some(Phase::Failed), 0));
        assert!(status.waiting_on.unwrap().message.contains("no earlier state to restore"));
    });
}

/// The previous image never becomes ready, so the Deployment keeps the pods of the aborted revision.
async fn serving_pods_are_kept(playground: &Playground, name: &str, payload: fn(&str, &str) -> String) {
    create_deployments(playground, name, BAD).await;
    let manifest = |deadline: u16| {
        let strategy =
            format!("{{progressDeadlineSeconds: {deadline}, canary: {{steps: [{{setWeight: 50, pause: 3600}}]}}}}");
        rollout(name, &payload(name, "v2"), &strategy)
    };
    apply(playground, &manifest(3600)).await;
    wait_for_phase(playground, name, Phase::Verifying).await;
    apply(playground, &manifest(10)).await;
    wait_for_status(playground, name, "to have the short deadline", |status| status.observed_generation == 2).await;
    playground.plugin().ok(&["abort", name, "--reason", "errors"]).await.unwrap();
    assert_eq!(wait_for_reason(playground, name, "RollbackIncomplete").await.counts.rolled_back, 0);
}

async fn run_until_pause(playground: &Playground, name: &str, payload: &str) {
    apply(playground, &rollout(name, payload, UNFINISHED)).await;
    wait_for_phase(playground, name, Phase::Verifying).await;
}

/// Updates both members, and deletes the rollout before its run succeeds. The next rollout may overtake the withdrawal.
async fn run_and_delete(playground: &Playground, name: &str, payload: &str) {
    run_until_pause(playground, name, payload).await;
    orphan(playground, name).await;
}

async fn replace(playground: &Playground, name: &str, manifest: &str) {
    orphan(playground, name).await;
    apply(playground, manifest).await;
}

fn rollout(name: &str, payload: &str, strategy: &str) -> String {
    rollout_of(name, &format!("targetClusters: [{EAST}, {WEST}]"), payload, strategy)
}

fn image(tag: &str) -> String {
    format!("registry.example.com/again:{tag}")
}

fn images(name: &str, tag: &str) -> String {
    format!("workload: {{kind: Deployment, namespace: shop, name: {name}, images: {{app: '{}'}}}}", image(tag))
}

/// Returns a payload with a Deployment, and a `ConfigMap` whose name ends in the tag.
fn manifests(name: &str, tag: &str) -> String {
    let metadata = format!("{{namespace: shop, name: {name}-{tag}, labels: {{test: again, of: {name}}}}}");
    format!("manifests: [{}, {{apiVersion: v1, kind: ConfigMap, metadata: {metadata}}}]", deployment(name, tag))
}

fn deployment(name: &str, tag: &str) -> String {
    let labels = serde_json::json!({"app": name});
    let containers = serde_json::json!([{"name": "app", "image": image(tag)}]);
    let template = serde_json::json!({"metadata": {"labels": labels}, "spec": {"containers": containers}});
    serde_json::json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"namespace": "shop", "name": name, "labels": {"test": "again"}},
        "spec": {"selector": {"matchLabels": labels}, "template": template},
    })
    .to_string()
}

async fn create_deployments(playground: &Playground, name: &str, tag: &str) {
    for member in [EAST, WEST] {
        member_kubectl(playground, member).apply_unvalidated(&deployment(name, tag)).await.unwrap();
    }
}

async fn wait_for_tags(playground: &Playground, name: &str, tags: [&str; 2]) {
    let get = ["-n", "shop", "get", "deploy", name, "-o", "jsonpath={.spec.template.spec.containers[0].image}"];
    for (member, tag) in [EAST, WEST].into_iter().zip(tags) {
        wait_for_output(&member_kubectl(playground, member), &get, &image(tag)).await;
    }
}
