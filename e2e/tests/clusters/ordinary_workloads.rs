//! Verdicts on workloads that update slowly, have an unschedulable pod, or restart by design.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crds::{ClusterScopeRolloutStatus, DeadlineState, Phase, WorkloadKind};
use e2e::cluster_client::read_workload;
use e2e::playground::Playground;
use futures::future::join_all;
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::common::pods::{PodView, Pods, apply_objects, delete_workloads, with_host_port, workload};
use crate::common::shared::Group;
use crate::common::{
    EAST, apply, assert_contains_all, assignment, eventually, kubectl_on, rollout_of, shared, status, wait_for_phase,
    wait_for_reason, wait_for_status,
};

/// The progress deadline of [`WITH_DEADLINE`].
const DEADLINE: Duration = Duration::from_secs(18);
/// A slow update takes twice the deadline, and each of its pods a sixth of it.
const SLOW_REPLICAS: usize = 12;
const SECONDS_PER_POD: u32 = 3;

const WITH_DEADLINE: &str = "{progressDeadlineSeconds: 18, minReadySeconds: 0, canary: {steps: [{setWeight: 100}]}}";
const ALL_AT_ONCE: &str = "{minReadySeconds: 0, canary: {steps: [{setWeight: 100}]}}";
const WITH_APPROVAL: &str =
    "{minReadySeconds: 0, canary: {steps: [{setWeight: 100, pause: 1, approval: Required}], soak: 0}}";

static SLOW_UPDATES: Group =
    Group::new(&shared::ONE).with_clean_up(|playground| Box::pin(delete_workloads(playground)));

#[test]
#[ignore = "make test-long"]
fn rule_85_slow_update_succeeds() {
    SLOW_UPDATES.run(async |playground| {
        let app = App::deployment(playground, "slow-update", SLOW_REPLICAS, slow_spec()).await;
        app.roll_out("v2", WITH_DEADLINE).await;
        app.expect_slow_outcome(Phase::Succeeded, "v2").await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_85_slow_rollback_completes() {
    SLOW_UPDATES.run(async |playground| {
        // The update is fast, to save time.
        let fast = json!({"strategy": {"rollingUpdate": {"maxSurge": "100%"}}});
        let app = App::deployment(playground, "slow-rollback", SLOW_REPLICAS, fast).await;
        app.roll_out("v2", WITH_DEADLINE).await;
        wait_for_phase(playground, app.name, Phase::Succeeded).await;
        let patch = json!({"spec": slow_spec()}).to_string();
        kubectl_on(playground, EAST, &["patch", "-n", "shop", "deployment", app.name, "--type=merge", "-p", &patch])
            .await;
        playground.plugin().ok(&["rollback", app.name, "--reason=test"]).await.unwrap();
        app.expect_slow_outcome(Phase::RolledBack, "v1").await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_85_recreated_pods_are_no_progress() {
    SLOW_UPDATES.run(async |playground| {
        let app = App::deployment(playground, "stuck-update", 2, slow_spec()).await;
        app.roll_out("never-ready", WITH_DEADLINE).await;
        let deletions = Cell::new(0_u32);
        eventually("the stuck update to be rolled back", || async {
            for pod in app.pods.list().await? {
                if pod.tag == "never-ready" {
                    app.pods.delete(&pod).await?;
                    deletions.set(deletions.get() + 1);
                    // Limits the load on the other cases.
                    tokio::time::sleep(Duration::from_secs(2)).await;
                }
            }
            let phase = status(playground, app.name).await?.phase;
            Ok(if phase == Some(Phase::RolledBack) { Ok(()) } else { Err(format!("{phase:?}")) })
        })
        .await;
        assert!(deletions.get() > 1, "the pod was not deleted repeatedly");
        app.assert_runs("v1", 2).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_85_disconnected_agent_keeps_a_slow_update() {
    shared::ONE.run(async |playground| {
        let app = App::deployment(playground, "slow-disconnected", SLOW_REPLICAS, slow_spec()).await;
        app.roll_out("v2", WITH_DEADLINE).await;
        app.wait_for_agent_deadline(DeadlineState::Running).await;
        playground.kill_part("controller-1").await.unwrap();
        let disconnected_at = Instant::now();
        app.wait_for_agent_deadline(DeadlineState::Met).await;
        assert!(disconnected_at.elapsed() > DEADLINE, "the update was too fast for this test");
        app.assert_runs("v2", SLOW_REPLICAS).await;

        playground.start_part("controller-1").await.unwrap();
        app.expect_outcome(Phase::Succeeded, "v2", SLOW_REPLICAS).await;
        delete_workloads(playground).await;
    });
}

fn slow_spec() -> Value {
    json!({"minReadySeconds": SECONDS_PER_POD, "strategy": {"rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}}})
}

static UNSCHEDULABLE_PODS: Group =
    Group::new(&shared::TWO).with_clean_up(|playground| Box::pin(delete_workloads(playground)));

#[test]
fn rule_86_good_daemon_set_succeeds_despite_an_unschedulable_pod() {
    UNSCHEDULABLE_PODS.run(async |playground| {
        let app = App::daemon_set_with_pending_pod(playground, "pending-good", 7101, 2).await;
        app.roll_out("v2", ALL_AT_ONCE).await;
        assert_excused(&app.expect_outcome(Phase::Succeeded, "v2", 2).await, "cannot be scheduled");
    });
}

#[test]
fn rule_86_bad_daemon_set_is_rolled_back_despite_an_unschedulable_pod() {
    UNSCHEDULABLE_PODS.run(async |playground| {
        let app = App::daemon_set_with_pending_pod(playground, "pending-bad", 7102, 2).await;
        app.roll_out("never-ready", WITH_DEADLINE).await;
        assert_eq!(app.expect_outcome(Phase::RolledBack, "v1", 2).await.quarantined_revisions.len(), 1);
    });
}

/// The controller replaces the pending pod first. Its successor is pending too, and exhausts `maxUnavailable`.
#[test]
fn rule_86_blocked_daemon_set_holds() {
    UNSCHEDULABLE_PODS.run(async |playground| {
        let app = App::daemon_set_with_pending_pod(playground, "pending-held", 7103, 1).await;
        app.roll_out("v2", ALL_AT_ONCE).await;
        let held = wait_for_reason(playground, app.name, "UpdateBlocked").await;
        assert_eq!((held.phase, held.counts.failed, held.quarantined_revisions.len()), (Some(Phase::Holding), 0, 0));
        assert_contains_all(&held.waiting_on.unwrap().message, &["fault from before the release"]);
        app.wait_for_agent_deadline(DeadlineState::Suspended).await;
        let pods = app.pods.list().await.unwrap();
        assert!(pods.iter().any(|pod| pod.tag == "v1" && pod.is_ready()), "{pods:?}");

        kubectl_on(playground, EAST, &["delete", "-n", "shop", "deployment", "pending-held-blocker"]).await;
        assert_eq!(app.expect_outcome(Phase::Succeeded, "v2", 3).await.run, 1);
    });
}

/// The host port allows one pod on each of the three nodes.
#[test]
fn rule_86_oversized_deployment_succeeds() {
    UNSCHEDULABLE_PODS.run(async |playground| {
        let name = "pending-replica";
        let spec = json!({"replicas": 4, "strategy": {"rollingUpdate": {"maxUnavailable": 2, "maxSurge": 0}}});
        let object = |tag| with_host_port(workload("Deployment", name, tag, spec.clone()), 7104);
        let app = App::create(playground, WorkloadKind::Deployment, name, object("v1"), 3).await;
        app.pods.wait_for(1, "unschedulable", PodView::is_unschedulable).await;
        let payload = format!("forceConflicts: true\n  manifests: [{}]", object("v2"));
        apply(playground, &rollout_of(name, &format!("targetClusters: [{EAST}]"), &payload, ALL_AT_ONCE)).await;
        assert_excused(&app.expect_outcome(Phase::Succeeded, "v2", 3).await, "cannot be scheduled");
    });
}

/// The pending pod has the highest ordinal, so no other pod is updated.
#[test]
fn rule_86_held_stateful_set_can_be_aborted() {
    UNSCHEDULABLE_PODS.run(async |playground| {
        let name = "pending-ordinal";
        let object =
            with_host_port(workload("StatefulSet", name, "v1", json!({"replicas": 4, "serviceName": name})), 7105);
        let app = App::create(playground, WorkloadKind::StatefulSet, name, object, 3).await;
        app.pods.wait_for(1, "unschedulable", PodView::is_unschedulable).await;
        app.roll_out("v2", ALL_AT_ONCE).await;
        wait_for_reason(playground, name, "UpdateBlocked").await;
        playground.plugin().ok(&["abort", name, "--reason=test"]).await.unwrap();
        app.expect_outcome(Phase::RolledBack, "v1", 3).await;
    });
}

#[test]
fn rule_86_rollback_to_an_unhealthy_state_waits_for_the_pods() {
    UNSCHEDULABLE_PODS.run(async |playground| {
        let app = App::deployment(playground, "unready-before", 4, slow_spec()).await;
        let pod = app.pods.list().await.unwrap().remove(0);
        app.pods.patch_status(&pod, &json!({"conditions": [{"type": "Ready", "status": "False"}]})).await.unwrap();
        let wait = ["wait", "-n", "shop", "deployment", app.name, "--for=jsonpath={.status.readyReplicas}=3"];
        kubectl_on(playground, EAST, &wait).await;
        // Kubernetes keeps the surge pod of this release, but it never served.
        app.roll_out("never-ready", ALL_AT_ONCE).await;
        app.pods.wait_for(1, "updated", |pod| pod.tag == "never-ready").await;
        playground.plugin().ok(&["abort", app.name, "--reason=test"]).await.unwrap();
        wait_for_phase(playground, app.name, Phase::RolledBack).await;

        // The member does not count as healthy before the abort.
        app.roll_out("v2", "{minReadySeconds: 500, canary: {steps: [{setWeight: 100}]}}").await;
        app.pods.wait_for(4, "updated", |pod| pod.tag == "v2").await;
        playground.plugin().ok(&["abort", app.name, "--reason=test"]).await.unwrap();
        app.expect_outcome(Phase::RolledBack, "v1", 4).await;
    });
}

/// How each run of a container ends.
#[derive(Clone, Copy)]
struct Exit {
    code: i32,
    after_seconds: i64,
}

const CLEAN_EXITS_ANNOTATION: &str = "rollout.example.com/allow-clean-exits";
const RECYCLING: Exit = Exit { code: 0, after_seconds: 60 };

static RESTARTS: Group = Group::new(&shared::ONE).with_clean_up(|playground| Box::pin(delete_workloads(playground)));

#[test]
fn rule_86_worker_that_restarts_worse_than_before_is_rolled_back() {
    RESTARTS.run(async |playground| {
        let worse = [
            ("worker-failing", Some(RECYCLING), Exit { code: 1, ..RECYCLING }),
            ("worker-frequent", Some(Exit { after_seconds: 300, ..RECYCLING }), RECYCLING),
            ("worker-was-stable", None, RECYCLING),
        ];
        join_all(worse.map(|(name, before, after)| worse_worker_is_rolled_back(playground, name, before, after))).await;
    });
}

#[test]
fn rule_86_recycling_worker_succeeds() {
    RESTARTS.run(async |playground| {
        let app = update_worker(playground, "worker-recycling", Some(RECYCLING), RECYCLING).await;
        approve_excused_worker(&app, "restarts as it did before").await;
    });
}

/// A first installation has no baseline.
#[test]
fn rule_86_new_worker_holds_until_it_is_annotated() {
    RESTARTS.run(async |playground| {
        let name = "worker-new";
        install_worker(playground, name, "v1", json!({})).await.set_restarts(5, RECYCLING).await;
        let status = wait_for_reason(playground, name, "UpdateBlocked").await;
        assert!(status.quarantined_revisions.is_empty(), "{status:#?}");
        assert_contains_all(&status.waiting_on.unwrap().message, &[CLEAN_EXITS_ANNOTATION]);

        let app = install_worker(playground, name, "v2", json!({CLEAN_EXITS_ANNOTATION: "true"})).await;
        app.set_restarts(5, RECYCLING).await;
        approve_excused_worker(&app, "exits by design").await;
    });
}

#[test]
fn rule_86_new_failing_worker_is_removed() {
    RESTARTS.run(async |playground| {
        let app = install_worker(playground, "worker-new-failing", "v1", json!({})).await;
        app.set_restarts(5, Exit { code: 1, ..RECYCLING }).await;
        wait_for_phase(playground, app.name, Phase::RolledBack).await;
        app.pods.wait_for(0, "left", |_| true).await;
    });
}

async fn install_worker<'a>(playground: &'a Playground, name: &'a str, tag: &str, annotations: Value) -> App<'a> {
    let mut object = workload("Deployment", name, tag, json!({}));
    object["spec"]["template"]["metadata"]["annotations"] = annotations;
    let payload = format!("manifests: [{object}]");
    apply(playground, &rollout_of(name, &format!("targetClusters: [{EAST}]"), &payload, WITH_APPROVAL)).await;
    wait_for_reason(playground, name, "Approval").await;
    App { playground, kind: WorkloadKind::Deployment, name, pods: Pods::of_workload(playground, EAST, name).await }
}

async fn approve_excused_worker(app: &App<'_>, fault: &str) {
    wait_for_status(app.playground, app.name, "to have excused the restarts", |status| {
        status.clusters.iter().any(|cluster| cluster.state == "Excused")
    })
    .await;
    app.playground.plugin().ok(&["approve", app.name]).await.unwrap();
    assert_excused(&app.expect_outcome(Phase::Succeeded, "v2", 1).await, fault);
}

async fn worse_worker_is_rolled_back(playground: &Playground, name: &str, before: Option<Exit>, after: Exit) {
    let app = update_worker(playground, name, before, after).await;
    let status = app.expect_outcome(Phase::RolledBack, "v1", 1).await;
    let message = status.waiting_on.unwrap().message;
    assert_contains_all(&message, &["crashing repeatedly"]);
    assert_eq!(message.contains(CLEAN_EXITS_ANNOTATION), after.code == 0, "{message}");
}

/// Updates a worker, whose new pod restarts five times while the run waits for an approval.
async fn update_worker<'a>(playground: &'a Playground, name: &'a str, before: Option<Exit>, after: Exit) -> App<'a> {
    let app = App::deployment(playground, name, 1, json!({})).await;
    if let Some(exit) = before {
        app.set_restarts(500, exit).await;
    }
    app.roll_out("v2", WITH_APPROVAL).await;
    wait_for_reason(playground, name, "Approval").await;
    app.assert_runs("v2", 1).await;
    app.set_restarts(5, after).await;
    app
}

#[track_caller]
fn assert_excused(status: &ClusterScopeRolloutStatus, fault: &str) {
    let is_named = status.clusters.iter().any(|cluster| cluster.state == "Excused" && cluster.message.contains(fault));
    assert!(is_named, "{status:#?}");
}

/// A workload on one member, and the rollout of the same name.
struct App<'a> {
    playground: &'a Playground,
    kind: WorkloadKind,
    name: &'a str,
    pods: Pods,
}

impl<'a> App<'a> {
    /// Creates the workload, and waits until its status has this many available pods.
    async fn create(
        playground: &'a Playground,
        kind: WorkloadKind,
        name: &'a str,
        object: Value,
        available: usize,
    ) -> Self {
        apply_objects(playground, EAST, &[object]).await;
        let client = playground.member(EAST).unwrap().client().await.unwrap();
        eventually(&format!("{name} to have {available} available pods"), || async {
            let view = Box::pin(read_workload(&client, kind, "shop", name, "app")).await?;
            let is_settled = view.total == view.desired && usize::try_from(view.ready)? == available;
            Ok(if is_settled { Ok(()) } else { Err(format!("{view:?}")) })
        })
        .await;
        Self { playground, kind, name, pods: Pods::of_workload(playground, EAST, name).await }
    }

    async fn deployment(playground: &'a Playground, name: &'a str, replicas: usize, mut spec: Value) -> Self {
        spec["replicas"] = json!(replicas);
        let object = workload("Deployment", name, "v1", spec);
        Self::create(playground, WorkloadKind::Deployment, name, object, replicas).await
    }

    /// Creates a `DaemonSet` whose host port the Deployment `NAME-blocker` has taken on one of the three nodes.
    async fn daemon_set_with_pending_pod(
        playground: &'a Playground,
        name: &'a str,
        port: u16,
        max_unavailable: u32,
    ) -> Self {
        let blocker = format!("{name}-blocker");
        let object = with_host_port(workload("Deployment", &blocker, "v1", json!({})), port);
        apply_objects(playground, EAST, &[object]).await;
        Pods::of_workload(playground, EAST, &blocker).await.wait_for(1, "ready", PodView::is_ready).await;

        let spec = json!({"updateStrategy": {"rollingUpdate": {"maxUnavailable": max_unavailable}}});
        let object = with_host_port(workload("DaemonSet", name, "v1", spec), port);
        let app = Self::create(playground, WorkloadKind::DaemonSet, name, object, 2).await;
        app.pods.wait_for(1, "unschedulable", PodView::is_unschedulable).await;
        app
    }

    async fn roll_out(&self, tag: &str, strategy: &str) {
        let Self { kind, name, .. } = self;
        let images = format!("{{app: 'registry.example.com/app:{tag}'}}");
        let payload = format!("workload: {{kind: {kind}, namespace: shop, name: {name}, images: {images}}}");
        apply(self.playground, &rollout_of(name, &format!("targetClusters: [{EAST}]"), &payload, strategy)).await;
    }

    /// Makes each pod show that its container has just restarted, and was ready again at once.
    async fn set_restarts(&self, count: u32, exit: Exit) {
        let now = Timestamp::now().as_second();
        let started_at = Timestamp::from_second(now - exit.after_seconds).unwrap().to_string();
        let finished_at = Timestamp::from_second(now).unwrap().to_string();
        let reason = if exit.code == 0 { "Completed" } else { "Error" };
        let terminated =
            json!({"exitCode": exit.code, "reason": reason, "startedAt": started_at, "finishedAt": finished_at});
        for pod in self.pods.list().await.unwrap() {
            let mut container = pod.status["containerStatuses"][0].clone();
            container["restartCount"] = json!(count);
            container["state"] = json!({"running": {"startedAt": finished_at}});
            container["lastState"] = json!({"terminated": terminated});
            self.pods.patch_status(&pod, &json!({"containerStatuses": [container]})).await.unwrap();
        }
    }

    async fn wait_for_agent_deadline(&self, expected: DeadlineState) {
        eventually(&format!("the agent's deadline for {} to be {expected:?}", self.name), || async {
            let status = assignment(self.playground, EAST, self.name).await?.status.unwrap_or_default();
            let has_state = status.deadline.as_ref().is_some_and(|deadline| deadline.state == expected);
            Ok(if has_state { Ok(()) } else { Err(format!("{status:?}")) })
        })
        .await;
    }

    /// Asserts that all pods have the tag, and that this many are ready.
    async fn assert_runs(&self, tag: &str, ready: usize) {
        let pods = self.pods.list().await.unwrap();
        assert!(pods.iter().all(|pod| pod.tag == tag), "expected only {tag}: {pods:?}");
        assert_eq!(pods.iter().filter(|pod| pod.is_ready()).count(), ready, "{pods:?}");
    }

    /// Waits for a phase without passing through `Failed`, and then checks the pods.
    async fn expect_outcome(&self, phase: Phase, tag: &str, ready: usize) -> ClusterScopeRolloutStatus {
        let ends = [Some(phase), Some(Phase::Failed), Some(Phase::RolledBack)];
        let description = format!("to be {}", phase.as_str());
        let status =
            wait_for_status(self.playground, self.name, &description, |status| ends.contains(&status.phase)).await;
        assert_eq!(status.phase, Some(phase), "{}: {status:#?}", self.name);
        self.assert_runs(tag, ready).await;
        status
    }

    async fn expect_slow_outcome(&self, phase: Phase, tag: &str) {
        let started = Instant::now();
        self.expect_outcome(phase, tag, SLOW_REPLICAS).await;
        assert!(started.elapsed() > DEADLINE, "{} was too fast for this test", self.name);
    }
}
