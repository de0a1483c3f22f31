//! Objects beside the updated workload that were unhealthy before the release.
//!
//! No autoscaler controller runs, so the tests write the conditions that it has when its metrics API fails.

use crds::Phase;
use e2e::playground::Playground;
use serde_json::{Value, json};

use crate::common::gitops::wait_for_hold;
use crate::common::pods::{PodView, Pods, apply_objects, delete_workloads, workload};
use crate::common::shared::Group;
use crate::common::{EAST, apply, kubectl_on, rollout_of, shared, wait_for_describe, wait_for_run, wait_for_status};

const STRATEGY: &str = "{progressDeadlineSeconds: 40, minReadySeconds: 0, canary: {steps: [{setWeight: 100}]}}";
const NO_METRICS: &str = "FailedGetResourceMetric";

static OLD_FAULTS: Group = Group::new(&shared::ONE).with_clean_up(|playground| {
    Box::pin(async {
        delete_workloads(playground).await;
        kubectl_on(playground, EAST, &["delete", "hpa", "-n", "shop", "--all"]).await;
    })
});

#[test]
#[ignore = "make test-long"]
fn rule_86_autoscaler_without_metrics_is_excused() {
    OLD_FAULTS.run(async |playground| {
        let app = App::with_failing_autoscaler(playground, "no-metrics").await;
        app.roll_out("v2", app.autoscaler(3)).await;
        wait_for_run(playground, app.name, 1, Phase::Succeeded).await;
        wait_for_describe(playground, app.name, &["HorizontalPodAutoscaler shop/no-metrics, as before"]).await;
        app.roll_out("never-ready", app.autoscaler(3)).await;
        wait_for_run(playground, app.name, 2, Phase::RolledBack).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_86_changed_autoscaler_with_its_old_fault_holds() {
    OLD_FAULTS.run(async |playground| {
        let app = App::with_failing_autoscaler(playground, "rescaled").await;
        app.roll_out("v2", app.autoscaler(5)).await;
        wait_for_hold(playground, app.name, "UpdateBlocked", "shop/rescaled was already unhealthy").await;
        app.set_scaling("True", "ValidMetricFound").await;
        wait_for_run(playground, app.name, 1, Phase::Succeeded).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_86_another_fault_of_the_autoscaler_fails_the_release() {
    OLD_FAULTS.run(async |playground| {
        let app = App::with_failing_autoscaler(playground, "refaulted").await;
        app.roll_out("v2", app.autoscaler(5)).await;
        Pods::of_workload(playground, EAST, app.name).await.wait_for(1, "updated", |pod| pod.tag == "v2").await;
        app.set_scaling("False", "InvalidSelector").await;
        wait_for_run(playground, app.name, 1, Phase::RolledBack).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_86_unchanged_workload_that_was_down_is_excused() {
    OLD_FAULTS.run(async |playground| {
        let app = App { playground, name: "beside-broken" };
        let broken = workload("Deployment", "broken-worker", "never-ready", json!({}));
        app.install(broken.clone()).await;
        Pods::of_workload(playground, EAST, "broken-worker").await.wait_for(1, "created", |_| true).await;
        app.roll_out("v2", broken).await;
        wait_for_run(playground, app.name, 1, Phase::Succeeded).await;
        wait_for_describe(playground, app.name, &["Deployment shop/broken-worker, as before"]).await;
    });
}

/// With `rollback: Manual`, the objects of the failed run are still there when the retry begins.
#[test]
#[ignore = "make test-long"]
fn rule_86_fault_of_the_failed_attempt_does_not_excuse_its_retry() {
    OLD_FAULTS.run(async |playground| {
        let name = "retried";
        let objects = [("retried", "v1"), ("retried-worker", "never-ready")];
        let objects = objects.map(|(name, tag)| workload("Deployment", name, tag, json!({})));
        let payload = format!("rollback: {{mode: Manual}}\n  manifests: {}", json!(objects));
        apply(playground, &rollout_of(name, &format!("targetClusters: [{EAST}]"), &payload, STRATEGY)).await;
        wait_for_hold(playground, name, "ProgressDeadlineExceeded", "retried-worker").await;
        playground.plugin().ok(&["retry", name, "--reason=test"]).await.unwrap();
        wait_for_status(playground, name, "to try again", |status| {
            status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason.as_str() != "ProgressDeadlineExceeded")
        })
        .await;
        wait_for_hold(playground, name, "ProgressDeadlineExceeded", "retried-worker").await;
    });
}

/// A Deployment and one other object. The rollout has the Deployment's name.
struct App<'a> {
    playground: &'a Playground,
    name: &'a str,
}

impl<'a> App<'a> {
    async fn with_failing_autoscaler(playground: &'a Playground, name: &'a str) -> Self {
        let app = Self { playground, name };
        app.install(app.autoscaler(3)).await;
        app.set_scaling("False", NO_METRICS).await;
        app
    }

    async fn install(&self, other: Value) {
        apply_objects(self.playground, EAST, &[workload("Deployment", self.name, "v1", json!({})), other]).await;
        Pods::of_workload(self.playground, EAST, self.name).await.wait_for(1, "ready", PodView::is_ready).await;
    }

    fn autoscaler(&self, max_replicas: u32) -> Value {
        let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": self.name});
        json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
               "metadata": {"namespace": "shop", "name": self.name},
               "spec": {"scaleTargetRef": target, "maxReplicas": max_replicas}})
    }

    async fn set_scaling(&self, status: &str, reason: &str) {
        let conditions = json!([{"type": "AbleToScale", "status": "True", "reason": "SucceededGetScale"},
                                {"type": "ScalingActive", "status": status, "reason": reason}]);
        let patch = json!({"status": {"desiredReplicas": 1, "conditions": conditions}}).to_string();
        let command = ["patch", "hpa", "-n", "shop", self.name, "--subresource=status", "--type=merge", "-p", &patch];
        kubectl_on(self.playground, EAST, &command).await;
    }

    async fn roll_out(&self, tag: &str, other: Value) {
        let objects = json!([workload("Deployment", self.name, tag, json!({})), other]);
        let payload = format!("forceConflicts: true\n  manifests: {objects}");
        apply(self.playground, &rollout_of(self.name, &format!("targetClusters: [{EAST}]"), &payload, STRATEGY)).await;
    }
}
