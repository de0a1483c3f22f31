//! A rejected revision does not return when a cluster or a rollout does, and a deletion leaves the accepted revision.

use crds::{ClusterScopeRolloutStatus, Phase};
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground};

use super::{BAD, RECREATION, UNFINISHED, create_deployments, deployment, image, images, rollout, wait_for_tags};
use crate::common::deletion::orphan;
use crate::common::{
    EAST, WEST, apply, assert_fails, kubectl_on, member_kubectl, rollout_of, start_fleet, stop_fleet, wait_for_none,
    wait_for_output, wait_for_phase, wait_for_reason, wait_for_run, wait_for_status,
};

const AT_ONCE: &str = "{minReadySeconds: 0, maxConcurrency: 2, canary: {steps: [{setWeight: 100}], soak: 0}}";
const TOLERANT: &str =
    "{progressDeadlineSeconds: 10, minReadySeconds: 0, maxFailures: 1, canary: {steps: [{setWeight: 50}], soak: 0}}";

#[test]
#[ignore = "make test-long"]
fn rule_33_cluster_that_is_selected_again_needs_a_retry() {
    RECREATION.run(async |playground| {
        let name = "again-selected";
        let payload = fail_only_the_second_member(playground, name).await;

        apply(playground, &rollout_of(name, &format!("targetClusters: [{EAST}]"), &payload, TOLERANT)).await;
        let assignment = ["get", "roas", name, "--ignore-not-found", "-o=name"];
        wait_for_output(&member_kubectl(playground, WEST), &assignment, "").await;
        apply(playground, &rollout(name, &payload, TOLERANT)).await;
        assert_second_member_counts_as_failed(playground, name).await;

        playground.plugin().ok(&["retry", name, "--reason", "repaired"]).await.unwrap();
        wait_for_tags(playground, name, ["v2", BAD]).await;
    });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_33_failed_cluster_that_returns_before_its_release_is_not_counted_as_healthy() {
    let dir = TestDir::new("member-returned").unwrap();
    let playground = start_fleet(Options::new(dir.path().join("playground"), 2, 1).named(&[EAST, WEST])).await;
    let name = "returning";
    let payload = fail_only_the_second_member(&playground, name).await;

    let agent = format!("{WEST}/agent");
    playground.stop_part(&agent).await.unwrap();
    apply(&playground, &rollout_of(name, &format!("targetClusters: [{EAST}]"), &payload, TOLERANT)).await;
    wait_for_status(&playground, name, "to deselect the cluster", |status| status.observed_generation == 2).await;
    apply(&playground, &rollout(name, &payload, TOLERANT)).await;
    wait_for_status(&playground, name, "to select the cluster", |status| status.observed_generation == 3).await;
    playground.start_part(&agent).await.unwrap();

    assert_second_member_counts_as_failed(&playground, name).await;
    let ready = ["get", "csro", name, "-o=jsonpath={.status.conditions[?(@.type=='Ready')].message}"];
    let message = playground.kubectl().ok(&ready).await.unwrap();
    assert!(message.contains(WEST) && !message.contains("2 clusters healthy"), "{message}");
    stop_fleet(playground).await;
}

/// Runs a rollout that succeeds although the second member is rolled back, and returns its payload.
async fn fail_only_the_second_member(playground: &Playground, name: &str) -> String {
    create_deployments(playground, name, "v1").await;
    let west = format!("{{matchLabels: {{'{}': {WEST}}}}}", crds::MEMBER_LABEL);
    let overrides = format!("overrides: [{{clusterSelector: {west}, images: {{app: '{}'}}}}]", image(BAD));
    let payload = format!("{}\n  {overrides}", images(name, "v2"));
    apply(playground, &rollout(name, &payload, TOLERANT)).await;
    wait_for_phase(playground, name, Phase::Succeeded).await;
    wait_for_tags(playground, name, ["v2", "v1"]).await;
    payload
}

async fn assert_second_member_counts_as_failed(playground: &Playground, name: &str) {
    let is_failed = |status: &ClusterScopeRolloutStatus| {
        let is_listed = status.clusters.iter().any(|cluster| cluster.name == WEST && cluster.state == "RolledBack");
        is_listed && status.observed_generation == 3 && status.waiting_on.is_none()
    };
    let status = wait_for_status(playground, name, "to list the failed cluster", is_failed).await;
    assert_eq!((status.counts.healthy, status.counts.failed), (1, 1));
    let generation = ["-n", "shop", "get", "deploy", name, "-o=jsonpath={.metadata.generation}"];
    assert_eq!(kubectl_on(playground, WEST, &generation).await, "3", "one update and one rollback");
}

#[test]
#[ignore = "make test-long"]
fn rule_51_quarantine_survives_a_forced_replacement() {
    RECREATION.run(async |playground| {
        let name = "again-quarantined";
        create_deployments(playground, name, "v1").await;
        let manifest = rollout(name, &images(name, "v2"), AT_ONCE);
        apply(playground, &manifest).await;
        wait_for_phase(playground, name, Phase::Succeeded).await;
        playground.plugin().ok(&["rollback", name, "--reason", "errors"]).await.unwrap();
        wait_for_phase(playground, name, Phase::RolledBack).await;

        playground.kubectl().ok_with_input(&["replace", "--force", "-f", "-"], &manifest).await.unwrap();
        assert_eq!(wait_for_reason(playground, name, "Quarantined").await.run, 0);
        wait_for_tags(playground, name, ["v1", "v1"]).await;
        playground.plugin().ok(&["retry", name, "--reason", "it was the backend"]).await.unwrap();
        wait_for_run(playground, name, 1, Phase::Succeeded).await;
        wait_for_tags(playground, name, ["v2", "v2"]).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_34_deletion_in_a_run_rolls_back_unless_it_orphans_or_would_uninstall() {
    RECREATION.run(async |playground| {
        let manifests = |name| format!("forceConflicts: true\n  manifests: [{}]", deployment(name, "v2"));
        let delete = async |name: &str, payload: String, expected: &str| {
            if name != "again-installed" {
                create_deployments(playground, name, "v1").await;
            }
            super::run_until_pause(playground, name, &payload).await;
            if name == "again-orphaned" {
                orphan(playground, name).await;
            } else {
                playground.kubectl().ok(&["delete", "csro", name, "--timeout=100s"]).await.unwrap();
            }
            for member in [EAST, WEST] {
                let assignment = ["get", "roas", name, "--ignore-not-found", "-o=name"];
                wait_for_output(&member_kubectl(playground, member), &assignment, "").await;
            }
            wait_for_tags(playground, name, [expected; 2]).await;
        };
        tokio::join!(
            Box::pin(delete("again-deleted", images("again-deleted", "v2"), "v1")),
            Box::pin(delete("again-orphaned", images("again-orphaned", "v2"), "v2")),
            Box::pin(delete("again-taken-over", manifests("again-taken-over"), "v1")),
            Box::pin(delete("again-installed", manifests("again-installed"), "v2")),
        );
    });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_36_member_that_is_deleted_in_a_run_can_be_deployed_to() {
    let dir = TestDir::new("member-deleted").unwrap();
    let playground = start_fleet(Options::new(dir.path().join("playground"), 2, 1).named(&[EAST, WEST])).await;
    let hub = playground.kubectl();
    let name = "leaving";
    create_deployments(&playground, name, "v1").await;
    let canary = UNFINISHED.replace("setWeight: 100", "setWeight: 100, pods: 1");
    apply(&playground, &rollout(name, &images(name, "v2"), &canary)).await;
    wait_for_phase(&playground, name, Phase::Verifying).await;
    for member in [EAST, WEST] {
        let finalizer = ["get", "membercluster", member, "-o=jsonpath={.metadata.finalizers[0]}"];
        wait_for_output(&hub, &finalizer, crds::FINALIZER).await;
    }

    // A dead cluster does not keep its member from being deleted.
    playground.stop_part(&format!("{WEST}/agent")).await.unwrap();
    hub.ok(&["delete", "membercluster", EAST, WEST, "--timeout=100s"]).await.unwrap();

    wait_for_none(&member_kubectl(&playground, EAST), "roas").await;
    let fields = "-o=jsonpath={.spec.template.spec.containers[0].image}/{.spec.minReadySeconds}";
    let live = kubectl_on(&playground, EAST, &["-n", "shop", "get", "deploy", name, fields]).await;
    assert_eq!(live, format!("{}/", image("v1")));
    let next = format!("app={}", image("v3"));
    kubectl_on(&playground, EAST, &["-n", "shop", "set", "image", "deploy/leaving", &next]).await;
    kubectl_on(&playground, EAST, &["-n", "shop", "rollout", "status", "deploy/leaving", "--timeout=60s"]).await;

    // While no controller runs, the garbage collector must not erase the request to leave the clusters alone.
    crate::common::controllers::stop_all(&playground).await;
    hub.ok(&["delete", "csro", name, "--cascade=orphan", "--wait=false"]).await.unwrap();
    let without_orphan = format!("--patch=metadata: {{finalizers: [{}]}}", crds::FINALIZER);
    assert_fails(&hub.run(&["patch", "csro", name, "--type=merge", &without_orphan]).await.unwrap(), &["orphan"]);
    crate::common::controllers::start_all(&playground).await;
    orphan(&playground, name).await;
    stop_fleet(playground).await;
}
