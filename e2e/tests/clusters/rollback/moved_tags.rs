//! Rule 30: a rollback restores the build that the old pods ran, even if its tag has been pushed again.
//!
//! The pods have a sidecar that never becomes ready by itself. The test plays their kubelet, and reports the digests.

use std::sync::atomic::{AtomicBool, Ordering};

use crds::Phase;
use e2e::playground::Playground;
use serde_json::{Value, json};

use crate::common::pods::{PodView, Pods, apply_objects, delete_workloads, workload};
use crate::common::{
    EAST, apply, controllers, eventually, kubectl_on, rollout_of, shared, wait_for_describe, wait_for_phase,
    wait_for_reason, wait_until_applied,
};

const REPLICAS: usize = 2;
const LATEST: &str = "registry.example.com/app:latest";
const OLD_BUILD: &str = "sha256:1111111111111111111111111111111111111111111111111111111111111111";
const NEW_BUILD: &str = "sha256:2222222222222222222222222222222222222222222222222222222222222222";
const OTHER_BUILD: &str = "sha256:3333333333333333333333333333333333333333333333333333333333333333";
const WITH_APPROVAL: &str = "{minReadySeconds: 0, canary: {steps: [{setWeight: 100, approval: Required}], soak: 0}}";
const AT_ONCE: &str = "{minReadySeconds: 0, canary: {steps: [{setWeight: 100}], soak: 0}}";

#[test]
fn rule_30_rollback_restores_the_build_of_a_moved_tag() {
    shared::TWO.run(async |playground| {
        tokio::join!(
            Box::pin(images_are_pinned(playground)),
            Box::pin(manifests_stay_pinned_through_a_revert(playground)),
            Box::pin(tag_is_pinned_only_once_it_has_moved(playground)),
            Box::pin(tag_that_moves_during_a_run_holds_it(playground)),
        );
        delete_workloads(playground).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_30_disconnected_agent_restores_the_build_of_a_moved_tag() {
    shared::TWO.run(async |playground| {
        let app = App::create(playground, "moved-alone", json!({"strategy": {"type": "Recreate"}})).await;
        app.has_moved.store(true, Ordering::Relaxed);
        let strategy = "{progressDeadlineSeconds: 15, canary: {steps: [{setWeight: 100}]}}";
        app.release(&app.images("v2"), strategy).await;
        app.pods.wait_for(REPLICAS, "updated", |pod| pod.tag == "v2").await;
        controllers::stop_all(playground).await;
        // Nothing makes the pods of v2 ready.
        app.pods.wait_for(0, "updated", |pod| pod.tag == "v2").await;
        app.while_running(app.wait_for_build(OLD_BUILD)).await;
        controllers::start_all(playground).await;
        wait_for_phase(playground, app.name, Phase::RolledBack).await;
        app.assert_restored(&format!("{LATEST}@{OLD_BUILD}")).await;
        delete_workloads(playground).await;
    });
}

async fn images_are_pinned(playground: &Playground) {
    let app = App::create(playground, "moved-image", json!({})).await;
    app.has_moved.store(true, Ordering::Relaxed);
    app.while_running(app.release_and_abort(&app.images("v2"))).await;
    app.assert_restored(&format!("{LATEST}@{OLD_BUILD}")).await;
}

async fn tag_is_pinned_only_once_it_has_moved(playground: &Playground) {
    let app = App::create(playground, "moved-late", json!({})).await;
    app.while_running(app.release_and_abort(&app.images("v2"))).await;
    app.assert_restored(LATEST).await;

    app.has_moved.store(true, Ordering::Relaxed);
    app.replace_one_pod().await;
    app.while_running(async {
        wait_for_describe(playground, app.name, &["RejectedRevisionReturned"]).await;
        app.wait_for_build(OLD_BUILD).await;
        wait_for_phase(playground, app.name, Phase::RolledBack).await;
    })
    .await;
    app.assert_restored(&format!("{LATEST}@{OLD_BUILD}")).await;
}

async fn tag_that_moves_during_a_run_holds_it(playground: &Playground) {
    let app = App::create(playground, "moved-in-run", json!({})).await;
    app.while_running(async {
        app.release(&app.images("v2"), WITH_APPROVAL).await;
        wait_for_reason(playground, app.name, "Approval").await;
        app.has_v2_moved.store(true, Ordering::Relaxed);
        app.replace_one_pod().await;
        let message = wait_for_reason(playground, app.name, "TagMoved").await.waiting_on.unwrap().message;
        assert!([NEW_BUILD, OTHER_BUILD].iter().all(|digest| message.contains(&digest[..19])), "{message}");
        playground.plugin().ok(&["resume", app.name, "--reason", "same code"]).await.unwrap();
        wait_for_reason(playground, app.name, "Approval").await;
        playground.plugin().ok(&["approve", app.name]).await.unwrap();
        wait_for_phase(playground, app.name, Phase::Succeeded).await;
    })
    .await;
}

/// The release changes only an environment variable, and its restart pulls the new build.
async fn manifests_stay_pinned_through_a_revert(playground: &Playground) {
    let app = App::create(playground, "moved-manifest", json!({})).await;
    let first = format!("manifests: [{}]", app.manifest);
    let mut second = app.manifest.clone();
    second["spec"]["template"]["spec"]["containers"][0]["env"] = json!([{"name": "FLAG", "value": "on"}]);
    let before = app.pods.list_uids().await;
    app.release(&first, AT_ONCE).await;
    wait_for_phase(playground, app.name, Phase::Succeeded).await;
    wait_until_applied(playground, &[EAST], app.name).await;
    assert_eq!(app.pods.list_uids().await, before, "the takeover restarts no pod");

    app.has_moved.store(true, Ordering::Relaxed);
    app.while_running(app.release_and_abort(&format!("manifests: [{second}]"))).await;
    let pinned = format!("{LATEST}@{OLD_BUILD}");
    app.assert_restored(&pinned).await;

    let restored = app.pods.list_uids().await;
    app.release(&first, AT_ONCE).await;
    wait_for_phase(playground, app.name, Phase::Succeeded).await;
    wait_until_applied(playground, &[EAST], app.name).await;
    app.assert_restored(&pinned).await;
    assert_eq!(app.pods.list_uids().await, restored, "the revert restarts no pod");
}

/// A Deployment with `app:latest`, and the rollout of the same name.
struct App<'a> {
    playground: &'a Playground,
    name: &'static str,
    manifest: Value,
    pods: Pods,
    /// Whether `latest` points to the new build.
    has_moved: AtomicBool,
    /// Whether `v2` points to another build than the new one.
    has_v2_moved: AtomicBool,
}

impl<'a> App<'a> {
    async fn create(playground: &'a Playground, name: &'static str, mut spec: Value) -> Self {
        spec["replicas"] = json!(REPLICAS);
        let mut manifest = workload("Deployment", name, "latest", spec);
        let containers = manifest["spec"]["template"]["spec"]["containers"].as_array_mut().unwrap();
        containers.push(json!({"name": "proxy", "image": "registry.example.com/proxy:never-ready"}));
        apply_objects(playground, EAST, std::slice::from_ref(&manifest)).await;
        let pods = Pods::of_workload(playground, EAST, name).await;
        let app = Self { playground, name, manifest, pods, has_moved: false.into(), has_v2_moved: false.into() };
        app.while_running(app.wait_for_build(OLD_BUILD)).await;
        kubectl_on(playground, EAST, &["-n", "shop", "rollout", "status", "deployment", name]).await;
        app
    }

    fn images(&self, tag: &str) -> String {
        let images = json!({"app": format!("registry.example.com/app:{tag}")});
        format!("workload: {}", json!({"kind": "Deployment", "namespace": "shop", "name": self.name, "images": images}))
    }

    async fn release(&self, payload: &str, strategy: &str) {
        apply(self.playground, &rollout_of(self.name, &format!("targetClusters: [{EAST}]"), payload, strategy)).await;
    }

    async fn release_and_abort(&self, payload: &str) {
        self.release(payload, WITH_APPROVAL).await;
        wait_for_reason(self.playground, self.name, "Approval").await;
        self.wait_for_build(NEW_BUILD).await;
        self.playground.plugin().ok(&["abort", self.name, "--reason", "errors"]).await.unwrap();
        wait_for_phase(self.playground, self.name, Phase::RolledBack).await;
    }

    async fn replace_one_pod(&self) {
        self.pods.delete(&self.pods.list().await.unwrap()[0]).await.unwrap();
    }

    /// Asserts without waiting that all pods run the old build, and that the template has this image.
    async fn assert_restored(&self, image: &str) {
        let pods = self.pods.list().await.unwrap();
        assert!(pods.len() == REPLICAS && pods.iter().all(|pod| runs(pod, OLD_BUILD)), "{pods:?}");
        let get =
            ["-n", "shop", "get", "deployment", self.name, "-o=jsonpath={.spec.template.spec.containers[*].image}"];
        let images = kubectl_on(self.playground, EAST, &get).await;
        assert_eq!(images, format!("{image} registry.example.com/proxy:never-ready"));
    }

    async fn wait_for_build(&self, digest: &str) {
        eventually(&format!("{} to run {digest}", self.name), || async {
            let pods = self.pods.list().await?;
            let is_done = pods.len() == REPLICAS && pods.iter().all(|pod| runs(pod, digest));
            Ok(if is_done { Ok(()) } else { Err(format!("{pods:?}")) })
        })
        .await;
    }

    /// Starts every new pod until `task` has ended.
    async fn while_running(&self, task: impl Future<Output = ()>) {
        let kubelet = async {
            loop {
                let find_new = || async {
                    let mut pods = self.pods.list().await?.into_iter();
                    let new = pods.find(|pod| pod.status["phase"] == "Running" && !pod.is_ready());
                    Ok(new.ok_or_else(|| "no new pod".to_owned()))
                };
                let pod = eventually(&format!("a new pod of {}", self.name), find_new).await;
                // The pod may be gone already.
                drop(self.pods.patch_status(&pod, &self.start(&pod)).await);
            }
        };
        tokio::select! {
            () = Box::pin(task) => {}
            () = Box::pin(kubelet) => {}
        }
    }

    /// Returns the status of a pod whose images have been pulled just now.
    fn start(&self, pod: &PodView) -> Value {
        let mut status = pod.status.clone();
        for condition in status["conditions"].as_array_mut().unwrap() {
            condition["status"] = json!("True");
        }
        for container in status["containerStatuses"].as_array_mut().unwrap() {
            let image = container["image"].as_str().unwrap().to_owned();
            let (repository, tag) = image.split_once(':').unwrap();
            let build = match tag {
                "v2" if self.has_v2_moved.load(Ordering::Relaxed) => OTHER_BUILD,
                "v2" => NEW_BUILD,
                "latest" if self.has_moved.load(Ordering::Relaxed) => NEW_BUILD,
                _ => OLD_BUILD,
            };
            container["imageID"] = json!(format!("{repository}@{build}"));
            container["ready"] = json!(true);
        }
        status
    }
}

fn runs(pod: &PodView, digest: &str) -> bool {
    pod.is_ready() && pod.status["containerStatuses"][0]["imageID"].as_str().is_some_and(|id| id.ends_with(digest))
}
