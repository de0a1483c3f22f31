//! Queued, expedited and dependent releases, and rollback after success. Each scenario has its own objects, so the
//! scenarios of a test run concurrently.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crds::{ClusterScopeRolloutStatus, Intent, Phase, Revision, Verdict, WorkloadKind};
use e2e::harness::{CHECKOUT, WatchedWorkload, views};
use e2e::playground::{ALL_MEMBERS, Playground, Rule, samples};
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::common::shared::Group;
use crate::common::{
    EAST, HIGH_TRAFFIC, TIMEOUT, WEST, apply, assert_contains_all, assert_wait_exits, assignment, delete_and_withdraw,
    eventually, kubectl_on, member_kubectl, rollout_of, shared, wait_for_approval, wait_for_describe, wait_for_output,
    wait_for_phase, wait_for_reason, wait_for_rolled_out, wait_for_run, wait_for_status,
};

const SELECTOR: &str = "clusterSelector: {matchLabels: {env: prod}}";
const AT_ONCE: &str = "{maxConcurrency: 2, canary: {steps: [{setWeight: 100}]}}";
const WITH_APPROVAL: &str = "{canary: {steps: [{setWeight: 50, approval: Required}]}}";
/// The exit code of `wait` for a revision that a newer one has replaced.
const EXIT_SUPERSEDED: i32 = 4;

/// Creates a Deployment at `v1` on every member.
async fn create_deployment(playground: &Playground, name: &str) {
    let manifest = samples::workload(WorkloadKind::Deployment, name, "v1").replace("replicas: 3", "replicas: 1");
    for member in playground.member_names() {
        member_kubectl(playground, &member).apply_unvalidated(&manifest).await.unwrap();
    }
    wait_for_rolled_out(playground, None, WatchedWorkload { name, ..CHECKOUT }).await;
}

/// Deletes all rollouts and the given Deployments, whose pods would affect later tests that drain nodes.
async fn delete_deployments(playground: &Playground, names: &[&str]) {
    delete_and_withdraw(playground, "--all").await;
    for member in playground.member_names() {
        kubectl_on(playground, &member, &[&["delete", "deployment", "-n", "shop"][..], names].concat()).await;
    }
}

/// Returns the payload that sets the image tag of the Deployment `name`.
fn image_payload(name: &str, tag: &str) -> String {
    let image = samples::image(name, tag);
    format!("workload: {{kind: Deployment, namespace: shop, name: {name}, images: {{app: '{image}'}}}}")
}

/// Applies the rollout `name` for the Deployment of the same name. More lines of the spec may follow the strategy.
async fn release(playground: &Playground, name: &str, tag: &str, strategy: &str) {
    apply(playground, &rollout_of(name, SELECTOR, &image_payload(name, tag), strategy)).await;
}

/// Rolls out a payload, and returns its revision once the run has succeeded.
async fn roll_out(playground: &Playground, name: &str, run: i64, payload: &str) -> Revision {
    apply(playground, &rollout_of(name, SELECTOR, payload, AT_ONCE)).await;
    wait_for_run(playground, name, run, Phase::Succeeded).await.revision.unwrap()
}

/// Returns the image tags of a Deployment, sorted by member.
async fn tags(playground: &Playground, name: &str) -> Vec<String> {
    let clients = playground.member_clients().await.unwrap();
    let all = views(&clients, WatchedWorkload { name, ..CHECKOUT }).await.unwrap();
    all.values().map(|view| view.image.rsplit(':').next().unwrap().to_owned()).collect()
}

async fn approve(playground: &Playground, name: &str) {
    wait_for_approval(playground, name, "", 1).await;
    playground.plugin().ok(&["approve", name, "--step", "1"]).await.unwrap();
}

const DEPLOYMENTS: [&str; 4] = ["stream", "hotfix", "schema", "reader"];

static ORDERING: Group = Group::new(&shared::TWO)
    .with_set_up(|playground| Box::pin(create_deployments(playground)))
    .with_clean_up(|playground| Box::pin(delete_deployments(playground, &DEPLOYMENTS)));

async fn create_deployments(playground: &Playground) {
    futures::future::join_all(DEPLOYMENTS.map(|name| create_deployment(playground, name))).await;
}

#[test]
#[ignore = "make test-long"]
fn rule_56_every_member_advances_during_stream_of_releases() {
    ORDERING.run(async |playground| {
        let strategy = "{onNewRevision: Queue, canary: {steps: [{setWeight: 50, pause: 3s}], soak: 1}}";
        let (started, mut version) = (Instant::now(), 1);
        let mut seen = [BTreeSet::new(), BTreeSet::new()];
        // The releases are faster than the pause, so with Supersede, the second member would stay at v1.
        let mut cadence = tokio::time::interval(Duration::from_secs(1));
        while seen.iter().any(|versions| versions.len() < 3) {
            assert!(started.elapsed() < TIMEOUT, "a member does not advance: {seen:?}");
            cadence.tick().await;
            version += 1;
            release(playground, "stream", &format!("v{version}"), strategy).await;
            for (versions, tag) in seen.iter_mut().zip(tags(playground, "stream").await) {
                let running: i64 = tag[1..].parse().unwrap();
                versions.insert(running);
                assert_eq!(versions.last(), Some(&running), "a member returned to an older release");
            }
        }
        assert_wait_exits(playground, &["stream"], 0).await;
        assert_eq!(tags(playground, "stream").await, vec![format!("v{version}"); 2]);
        let status = wait_for_phase(playground, "stream", Phase::Succeeded).await;
        assert!(status.run < version - 1, "releases in between must not run: {status:?}");
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_59_expedite_skips_queue_and_pauses_but_not_approval() {
    ORDERING.run(async |playground| {
        let name = "hotfix";
        let strategy = "{onNewRevision: Queue, canary: {steps: [{setWeight: 50, pause: 1h, approval: Required}]}}";
        release(playground, name, "v2", strategy).await;
        let first =
            wait_for_status(playground, name, "to update the canary", |status| status.counts.healthy == 1).await;
        release(playground, name, "v3", strategy).await;
        let status = wait_for_status(playground, name, "to queue v3", |status| status.queued_revision.is_some()).await;
        let ready = status.conditions.iter().find(|condition| condition.type_ == "Ready").unwrap();
        assert_eq!((ready.status.as_str(), ready.reason.as_str()), ("False", "Queued"));
        assert_eq!(status.revision, first.revision);
        let (running, queued) = (status.revision.unwrap(), status.queued_revision.unwrap());
        assert_wait_exits(playground, &[name, "--revision", queued.short(), "--wait-on-hold", "--timeout=1s"], 3).await;
        assert_eq!(tags(playground, name).await, ["v2", "v1"]);

        playground.plugin().ok(&["expedite", name, "--revision", queued.short(), "--reason", "outage"]).await.unwrap();
        let held = wait_for_approval(playground, name, "", 1).await;
        assert_contains_all(&held.expedited_by.unwrap(), &["outage"]);
        assert_eq!(tags(playground, name).await, ["v3", "v1"]);
        assert_wait_exits(playground, &[name, "--revision", running.short()], EXIT_SUPERSEDED).await;
        approve(playground, name).await;
        assert_wait_exits(playground, &[name, "--revision", queued.short()], 0).await;
        assert_eq!(tags(playground, name).await, ["v3", "v3"]);
        wait_for_describe(playground, name, &["RevisionQueued", "Expedited"]).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_60_run_waits_for_dependency() {
    ORDERING.run(async |playground| {
        release(playground, "reader", "v2", &format!("{AT_ONCE}\n  dependsOn: [{{name: schema}}]")).await;
        wait_for_reason(playground, "reader", "DependencyMissing").await;
        release(playground, "schema", "v2", &format!("{WITH_APPROVAL}\n  dependsOn: [{{name: reader}}]")).await;
        wait_for_reason(playground, "schema", "DependencyCycle").await;
        release(playground, "schema", "v2", WITH_APPROVAL).await;
        wait_for_approval(playground, "schema", "", 1).await;
        wait_for_reason(playground, "reader", "DependencyNotReady").await;
        assert_eq!(tags(playground, "reader").await, ["v1", "v1"]);
        approve(playground, "schema").await;
        wait_for_phase(playground, "reader", Phase::Succeeded).await;
        assert_eq!(tags(playground, "reader").await, ["v2", "v2"]);
    });
}

#[test]
fn rule_57_rollback_after_success_restores_previous_state() {
    shared::TWO.run(async |playground| {
        let names = ["late-image", "late-field"];
        futures::future::join_all(names.map(|name| create_deployment(playground, name))).await;
        tokio::join!(
            Box::pin(images_are_restored(playground)),
            Box::pin(fields_are_restored(playground)),
            Box::pin(manifests_are_restored_while_next_run_is_paused(playground)),
            Box::pin(pruned_object_of_another_rollout_is_kept(playground)),
            Box::pin(joiner_keeps_its_deployment(playground)),
            Box::pin(next_run_holds_until_it_is_aborted(playground)),
        );
        delete_deployments(playground, &[names, ["late-joiner", "late-overtaken"]].concat()).await;
    });
}

/// Rolls back the accepted revision, and checks that it is quarantined and that the spec is unchanged.
async fn roll_back(playground: &Playground, name: &str) -> ClusterScopeRolloutStatus {
    let before = wait_for_status(playground, name, "to offer a rollback", |status| status.rollback.is_some()).await;
    playground.plugin().ok(&["rollback", name, "--reason", "memory leak"]).await.unwrap();
    let after = wait_for_phase(playground, name, Phase::RolledBack).await;
    assert!(after.quarantined_revisions.contains(&before.accepted_revision.unwrap()), "{after:?}");
    assert_eq!(after.observed_generation, before.observed_generation);
    playground.plugin().ok(&["rollback", name, "--reason", "repeated"]).await.unwrap();
    after
}

async fn images_are_restored(playground: &Playground) {
    let name = "late-image";
    // After a first rollout, each member returns to its own image.
    let image = format!("app={}", samples::image(name, "v0"));
    kubectl_on(playground, EAST, &["set", "image", "-n", "shop", "deployment", name, &image]).await;
    wait_for_rolled_out(playground, None, WatchedWorkload { name, ..CHECKOUT }).await;
    roll_out(playground, name, 1, &image_payload(name, "v2")).await;
    let status = roll_back(playground, name).await;
    assert_eq!(status.accepted_revision, None);
    assert_eq!(tags(playground, name).await, ["v0", "v1"]);

    let good = roll_out(playground, name, status.run + 1, &image_payload(name, "v3")).await;
    let bad = roll_out(playground, name, status.run + 2, &image_payload(name, "v4")).await;
    // The rollback does not wait for the approval.
    release(playground, name, "v4", WITH_APPROVAL).await;
    assert_eq!(roll_back(playground, name).await.accepted_revision, Some(good));
    assert_eq!(tags(playground, name).await, ["v3", "v3"]);
    assert_wait_exits(playground, &[name, "--revision", bad.short()], 1).await;

    // An unrelated edit does not bring the image back.
    let edit = "overrides: [{clusterSelector: {matchLabels: {region: none}}, images: {app: other}}]";
    apply(playground, &rollout_of(name, SELECTOR, &format!("{}\n  {edit}", image_payload(name, "v4")), AT_ONCE)).await;
    wait_for_reason(playground, name, "EarlierRevisionRejected").await;
    assert_eq!(tags(playground, name).await, ["v3", "v3"]);
}

async fn fields_are_restored(playground: &Playground) {
    let name = "late-field";
    // Each member returns to its own value.
    let patch = r#"--patch={"spec": {"revisionHistoryLimit": 7}}"#;
    kubectl_on(playground, WEST, &["patch", "deployment", "-n", "shop", name, patch]).await;
    let payload = "enforce: false
  workload: {apiVersion: apps/v1, kind: Deployment, namespace: shop, name: late-field,
    set: [{path: spec.revisionHistoryLimit, value: 3}]}";
    roll_out(playground, name, 1, payload).await;
    let get = ["get", "deployment", "-n", "shop", name, "-o=jsonpath={.spec.revisionHistoryLimit}"];
    assert_eq!(kubectl_on(playground, EAST, &get).await, "3");
    roll_back(playground, name).await;
    assert_eq!([kubectl_on(playground, EAST, &get).await, kubectl_on(playground, WEST, &get).await], ["10", "7"]);
}

/// Returns a payload of `ConfigMap` objects, given as (name, value) and labeled with their group.
fn config_maps(group: &str, objects: &[(&str, &str)]) -> String {
    let manifests = objects.iter().map(|(name, value)| {
        let metadata = json!({"namespace": "shop", "name": format!("{group}-{name}"), "labels": {"group": group}});
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"name": name, "value": value}})
    });
    format!("manifests: {}", manifests.collect::<Value>())
}

/// Waits until every member has exactly these objects in the group. `expected` is sorted by name.
async fn wait_for_config_maps(playground: &Playground, group: &str, expected: &[(&str, &str)]) {
    let selector = format!("--selector=group={group}");
    let get =
        ["get", "configmap", "-n", "shop", &selector, "-o=jsonpath={range .items[*]}{.data.name}={.data.value};{end}"];
    let printed: String = expected.iter().flat_map(|&(name, value)| [name, "=", value, ";"]).collect();
    for member in playground.member_names() {
        wait_for_output(&member_kubectl(playground, &member), &get, &printed).await;
    }
}

async fn manifests_are_restored_while_next_run_is_paused(playground: &Playground) {
    let name = "late-manifests";
    let (first, second) = ([("changed", "1"), ("pruned", "1")], [("added", "2"), ("changed", "2")]);
    let good = roll_out(playground, name, 1, &config_maps(name, &first)).await;
    let bad = roll_out(playground, name, 2, &config_maps(name, &second)).await;
    wait_for_config_maps(playground, name, &second).await;
    let third = [("changed", "3")];
    let next = rollout_of(name, SELECTOR, &config_maps(name, &third), AT_ONCE);
    apply(playground, &format!("{next}  paused: true\n")).await;
    assert_eq!(wait_for_reason(playground, name, "Paused").await.run, 3);

    playground.plugin().ok(&["rollback", name, "--revision", bad.short(), "--reason", "wrong value"]).await.unwrap();
    wait_for_config_maps(playground, name, &first).await;
    wait_for_status(playground, name, "to accept the first revision again", |status| {
        status.accepted_revision.as_ref() == Some(&good) && status.quarantined_revisions.contains(&bad)
    })
    .await;
    wait_for_reason(playground, name, "EarlierRevisionRejected").await;
    let unpaused = playground.plugin().ok(&["resume", name, "--reason", "unpause"]).await.unwrap();
    assert!(unpaused.contains("remains on hold (EarlierRevisionRejected)"), "{unpaused}");
    playground.plugin().ok(&["resume", name, "--reason", "not affected"]).await.unwrap();
    apply(playground, &next).await;
    wait_for_phase(playground, name, Phase::Succeeded).await;
    wait_for_config_maps(playground, name, &third).await;
}

async fn pruned_object_of_another_rollout_is_kept(playground: &Playground) {
    let name = "late-prune";
    roll_out(playground, name, 1, &config_maps(name, &[("kept", "1"), ("moved", "1"), ("pruned", "1")])).await;
    // This revision applies nothing, and only prunes.
    let bad = roll_out(playground, name, 2, &config_maps(name, &[("kept", "1")])).await;
    wait_for_config_maps(playground, name, &[("kept", "1")]).await;
    // The new owner must not hide an overwrite by repairing it.
    let moved = format!("enforce: false\n  {}", config_maps(name, &[("moved", "2")]));
    roll_out(playground, "late-owner", 1, &moved).await;
    // The next run observes the members but changes none, because the dry run rejects the invalid key.
    apply(
        playground,
        &rollout_of(name, SELECTOR, &config_maps(name, &[("kept", "3")]).replace("value", "not a key"), AT_ONCE),
    )
    .await;
    eventually("the next run to observe a member", || async {
        let found = assignment(playground, EAST, name).await?;
        let has_reported = found.status.as_ref().is_some_and(|status| status.fence == found.spec.fence);
        Ok(if found.spec.intent == Intent::Observe && has_reported { Ok(()) } else { Err(format!("{found:?}")) })
    })
    .await;
    playground.plugin().ok(&["rollback", name, "--revision", bad.short(), "--reason", "still needed"]).await.unwrap();
    wait_for_config_maps(playground, name, &[("kept", "1"), ("moved", "2"), ("pruned", "1")]).await;
}

/// Returns a payload with the manifest of the Deployment `name`.
fn deployment_payload(name: &str, tag: &str) -> String {
    let mut manifest: Value = crds::yaml::from_str(&samples::workload(WorkloadKind::Deployment, name, tag)).unwrap();
    manifest["spec"]["replicas"] = json!(1);
    format!("manifests: [{manifest}]")
}

/// Restoring the previous state of a member that joined at `v2` would delete its Deployment.
async fn joiner_keeps_its_deployment(playground: &Playground) {
    let name = "late-joiner";
    let only_east = format!("targetClusters: [{EAST}]");
    for (run, tag) in [(1, "v1"), (2, "v2")] {
        apply(playground, &rollout_of(name, &only_east, &deployment_payload(name, tag), AT_ONCE)).await;
        wait_for_run(playground, name, run, Phase::Succeeded).await;
    }
    let both = format!("targetClusters: [{EAST}, {WEST}]");
    apply(playground, &rollout_of(name, &both, &deployment_payload(name, "v2"), AT_ONCE)).await;
    wait_for_status(playground, name, "to update the member that joined", |status| status.counts.healthy == 2).await;
    let get_uid = ["get", "deployment", "-n", "shop", name, "-o=jsonpath={.metadata.uid}"];
    let uid = kubectl_on(playground, WEST, &get_uid).await;

    roll_back(playground, name).await;
    assert_eq!(tags(playground, name).await, ["v1", "v1"]);
    assert_eq!(kubectl_on(playground, WEST, &get_uid).await, uid);
}

async fn next_run_holds_until_it_is_aborted(playground: &Playground) {
    let name = "late-overtaken";
    let good = roll_out(playground, name, 1, &deployment_payload(name, "v1")).await;
    let bad = roll_out(playground, name, 2, &deployment_payload(name, "v2")).await;
    apply(playground, &rollout_of(name, SELECTOR, &deployment_payload(name, "v3"), WITH_APPROVAL)).await;
    wait_for_approval(playground, name, "", 1).await;
    assert_eq!(tags(playground, name).await, ["v3", "v2"]);

    playground.plugin().ok(&["rollback", name, "--revision", bad.short(), "--reason", "memory leak"]).await.unwrap();
    let held = wait_for_reason(playground, name, "EarlierRevisionRejected").await;
    assert_eq!((held.run, held.phase), (3, Some(Phase::Holding)));
    assert_eq!(tags(playground, name).await, ["v3", "v1"]);

    // The previous state of the first member is the rejected revision.
    playground.plugin().ok(&["abort", name, "--reason", "same leak"]).await.unwrap();
    assert_eq!(wait_for_run(playground, name, 3, Phase::RolledBack).await.accepted_revision, Some(good));
    assert_eq!(tags(playground, name).await, ["v1", "v1"]);
}

#[test]
#[ignore = "make test-long"]
fn rule_58_revision_that_degrades_after_success_is_rolled_back() {
    shared::TWO_WITH_PROMETHEUS.run(async |playground| {
        let name = "degrading";
        playground.set_traffic_rules(&[(ALL_MEMBERS, HIGH_TRAFFIC)]).unwrap();
        let strategy = "{maxConcurrency: 2, canary: {steps: [{setWeight: 100}], soak: 5}}
  analysis: {interval: 5s, failureLimit: 0, successRate: {minimum: 99.5%}}
  rollback: {window: 1h}";
        apply(playground, &rollout_of(name, SELECTOR, &image_payload("checkout", "v2"), strategy)).await;
        let succeeded = wait_for_phase(playground, name, Phase::Succeeded).await;
        assert!(succeeded.rollback.unwrap().window_ends_at.is_some());
        assert_eq!(tags(playground, "checkout").await, ["v2", "v2"]);

        playground.set_traffic_rules(&[(ALL_MEMBERS, Rule { error_permille: Some(500.0), ..HIGH_TRAFFIC })]).unwrap();
        let ended = wait_for_phase(playground, name, Phase::RolledBack).await;
        let restored_at = Timestamp::now();
        assert_eq!(tags(playground, "checkout").await, ["v1", "v1"]);
        assert_eq!((ended.accepted_revision, ended.quarantined_revisions), (None, vec![succeeded.revision.unwrap()]));
        // With a failure limit of 0, the first failing measurement is also the last one.
        let gate = ended.gate.unwrap();
        assert_eq!(gate.verdict, Some(Verdict::Fail));
        let seconds = restored_at.duration_since(gate.measured_at.unwrap().0).as_secs_f64();
        eprintln!("from the first failing measurement to the last member restored and healthy: {seconds:.1}s");
        wait_for_describe(playground, name, &["RollbackWindowStarted", "RollbackStarted"]).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_94_rollback_window_opens_when_a_no_op_goes_on_to_update_a_cluster() {
    shared::TWO_WITH_PROMETHEUS.run(async |playground| {
        let name = "grown";
        let [first, second] = <[String; 2]>::try_from(playground.member_names()).unwrap();
        playground.set_traffic_rules(&[(ALL_MEMBERS, HIGH_TRAFFIC)]).unwrap();
        let older = format!("app={}", samples::image("checkout", "v0"));
        kubectl_on(playground, &second, &["-n", "shop", "set", "image", "deploy/checkout", &older]).await;
        wait_for_rolled_out(playground, None, CHECKOUT).await;
        let strategy = "{canary: {steps: [{setWeight: 100}], soak: 5}}
  analysis: {interval: 5s, failureLimit: 0, successRate: {minimum: 99.5%}}
  rollback: {window: 1h}";
        let payload = image_payload("checkout", "v1");
        let has_window = |status: &ClusterScopeRolloutStatus| {
            status.rollback.as_ref().is_some_and(|rollback| rollback.window_ends_at.is_some())
        };
        apply(playground, &rollout_of(name, &format!("targetClusters: [{first}]"), &payload, strategy)).await;
        assert!(!has_window(&wait_for_phase(playground, name, Phase::Succeeded).await));

        apply(playground, &rollout_of(name, SELECTOR, &payload, strategy)).await;
        wait_for_status(playground, name, "to open its rollback window", has_window).await;
        assert_eq!(tags(playground, "checkout").await, ["v1", "v1"]);
        playground.set_traffic_rules(&[(ALL_MEMBERS, Rule { error_permille: Some(500.0), ..HIGH_TRAFFIC })]).unwrap();
        let is_restored = |status: &ClusterScopeRolloutStatus| status.counts.rolled_back > 0;
        wait_for_status(playground, name, "to roll back", is_restored).await;
        let image = ["-n", "shop", "get", "deploy/checkout", "-o=jsonpath={.spec.template.spec.containers[0].image}"];
        wait_for_output(&member_kubectl(playground, &second), &image, &samples::image("checkout", "v0")).await;
    });
}
