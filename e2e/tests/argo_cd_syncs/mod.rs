//! Hooks, pruning, old faults and settings of an Application, with a real Argo CD on the hub and another in the member.

use std::path::{Path, PathBuf};

use crds::Phase;
use e2e::harness::TestDir;
use e2e::kubectl::Kubectl;
use e2e::playground::{Options, Playground};
use futures::future::FutureExt as _;
use serde_json::{Value, json};

use crate::common::gitops::{expect_refusal, read_guide_snippet, run_all, wait_for_hold};
use crate::common::pods::{Pods, workload};
use crate::common::{
    EAST, apply, kubectl_on, member_kubectl, rollout_of, start_fleet, stop_fleet, wait_for_describe, wait_for_output,
    wait_for_run, wait_for_status,
};
use crate::gitops_example::{commit, git};
use crate::{ArgoCd, NAMESPACE, ResourceHealth, admin_cluster_secret};

const STRATEGY: &str =
    "{progressDeadlineSeconds: 60, minReadySeconds: 0, canary: {steps: [{setWeight: 100}], soak: 0}}";

/// Which Argo CD deploys to the member.
#[derive(Clone, Copy, PartialEq)]
enum Host {
    /// The member's own, with its default settings.
    Local,
    /// The same, but through a cluster Secret, so that the agent cannot tell that the pods are in its cluster.
    Indirect,
    /// The hub's, which writes the health of each resource to the Application.
    Central,
}

/// An Application with its own repository. Its rollout and its workload have the same name.
struct App<'a> {
    playground: &'a Playground,
    repository: PathBuf,
    host: Host,
    name: &'a str,
}

async fn run_cases(name: &str, cases: impl AsyncFnOnce(&Playground, &Path)) {
    let dir = TestDir::new(name).unwrap();
    let rules = json!([{"apiGroups": ["argoproj.io"], "resources": ["applications"]}]);
    let options = Options::new(dir.path(), 0, 1).named(&[EAST]).with_manifests(NAMESPACE, rules);
    let playground = start_fleet(Options { hub_member: true, ..options }).await;
    let mut installations = Vec::new();
    for (name, cluster, health) in [
        ("central", playground.hub(), ResourceHealth::InApplication),
        ("local", playground.member(EAST).unwrap(), ResourceHealth::InCache),
    ] {
        installations.push(ArgoCd::start_in(cluster, &dir.path().join(name), health).await);
        cluster.kubectl().apply_server_side(&admin_cluster_secret(&playground, EAST).to_string()).await.unwrap();
    }
    cases(&playground, dir.path()).await;
    for argo_cd in installations {
        argo_cd.stop().await;
    }
    stop_fleet(playground).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_19_verdicts_follow_the_syncs_of_real_argo_cd() {
    run_cases("argo-cd-syncs", async |playground, dir| {
        let app = |host, name| App::new(playground, dir, host, name);
        run_all([
            app(Host::Central, "smoke")
                .failed_smoke_test_is_rolled_back("v2", json!({"retry": {"limit": 0}}))
                .boxed_local(),
            app(Host::Local, "retrying").failed_smoke_test_is_rolled_back("v2", json!({})).boxed_local(),
            app(Host::Local, "only-hook").failed_smoke_test_is_rolled_back("v1", json!({})).boxed_local(),
            app(Host::Local, "stuck-set").rollback_ends_a_sync_that_waits_for("StatefulSet").boxed_local(),
            app(Host::Central, "stuck-daemon").rollback_ends_a_sync_that_waits_for("DaemonSet").boxed_local(),
            app(Host::Local, "unpruned").only_an_unpruned_workload_blocks_the_rollback().boxed_local(),
            app(Host::Local, "window").sync_window_holds_the_run().boxed_local(),
        ])
        .await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_86_old_faults_and_settings_of_real_argo_cd_are_not_blamed_on_the_release() {
    run_cases("argo-cd-settings", async |playground, dir| {
        let app = |host, name| App::new(playground, dir, host, name);
        run_all([
            app(Host::Local, "cron-local").failed_cron_job_is_excused().boxed_local(),
            app(Host::Central, "cron-central").failed_cron_job_is_excused().boxed_local(),
            app(Host::Indirect, "cron-hidden").failed_cron_job_that_hides_the_workloads_holds().boxed_local(),
            app(Host::Local, "manual").manual_sync_is_refused(&Value::Null).boxed_local(),
            app(Host::Central, "disabled")
                .manual_sync_is_refused(&json!({"automated": {"enabled": false}}))
                .boxed_local(),
            app(Host::Local, "sources").only_the_source_that_counts_can_be_rolled_out().boxed_local(),
            app(Host::Local, "image").image_needs_an_ignore_rule_without_self_heal().boxed_local(),
        ])
        .await;
    })
    .await;
}

impl<'a> App<'a> {
    fn new(playground: &'a Playground, dir: &Path, host: Host, name: &'a str) -> Self {
        Self { playground, repository: dir.join("git").join(name), host, name }
    }

    /// The release has the image `tag`. By default, Argo CD retries a failed sync for longer than the deadline.
    async fn failed_smoke_test_is_rolled_back(self, tag: &str, policy: Value) {
        let cause =
            if policy["retry"].is_null() { "sync has failed and is retried" } else { "PostSync hook Job shop/" };
        self.publish("v1", &[self.deployment("v1"), self.smoke_test("v1")]).await;
        self.publish("v2", &[self.deployment(tag), self.smoke_test("fails")]).await;
        self.publish("v3", &[self.deployment(tag), self.smoke_test("v3")]).await;
        self.install(json!({"syncPolicy": policy})).await;
        self.roll_out("v2").await;
        self.expect_rollback(1, "v1").await;
        wait_for_describe(self.playground, self.name, &[cause]).await;
        self.roll_out("v3").await;
        self.expect_success(2, tag).await;
    }

    async fn rollback_ends_a_sync_that_waits_for(self, kind: &str) {
        for (tag, image) in [("v1", "v1"), ("v2", "never-ready")] {
            self.publish(tag, &[workload(kind, self.name, image, json!({})), self.smoke_test(tag)]).await;
        }
        self.install(json!({})).await;
        self.roll_out("v2").await;
        self.expect_rollback(1, "v1").await;
    }

    async fn only_an_unpruned_workload_blocks_the_rollback(self) {
        let generated = |tag: &str| self.object("v1", "ConfigMap", &format!("{}-{tag}", self.name), json!({}));
        let worker = workload("Deployment", "added-worker", "v3", json!({}));
        self.publish("v1", &[self.deployment("v1"), generated("v1")]).await;
        self.publish("v2", &[self.deployment("v2"), generated("v2")]).await;
        self.publish("v3", &[self.deployment("v3"), generated("v3"), worker]).await;
        self.install(json!({})).await;
        for (run, tag) in [(1, "v2"), (2, "v3")] {
            self.roll_out(tag).await;
            self.expect_success(run, tag).await;
        }
        self.playground.plugin().ok(&["rollback", self.name, "--reason=test"]).await.unwrap();
        wait_for_describe(self.playground, self.name, &["Deployment shop/added-worker is not pruned"]).await;
        self.on_member(&["delete", "deployment", "added-worker"]).await;
        wait_for_status(self.playground, self.name, "to be rolled back", |status| {
            status.phase == Some(Phase::RolledBack)
        })
        .await;
        self.assert_runs("v2").await;
    }

    async fn sync_window_holds_the_run(self) {
        self.publish_deployments().await;
        self.install(json!({})).await;
        let window = json!({"kind": "deny", "schedule": "* * * * *", "duration": "1h", "applications": [self.name], "manualSync": true});
        self.patch("appproject/default", &json!({"spec": {"syncWindows": [window]}})).await;
        self.roll_out("v2").await;
        wait_for_hold(self.playground, self.name, "UpdateBlocked", "blocked by sync window").await;
        self.playground.plugin().ok(&["abort", self.name, "--reason=test"]).await.unwrap();
        self.expect_rollback(1, "v1").await;
        self.patch("appproject/default", &json!({"spec": {"syncWindows": null}})).await;
        self.playground.plugin().ok(&["retry", self.name, "--reason=test"]).await.unwrap();
        self.expect_success(2, "v2").await;
    }

    async fn failed_cron_job_is_excused(self) {
        self.install_with_failed_cron_job().await;
        self.roll_out("v2").await;
        self.expect_success(1, "v2").await;
        wait_for_describe(self.playground, self.name, &[&format!("CronJob shop/{} is Degraded", self.name)]).await;
        self.roll_out("never-ready").await;
        self.expect_rollback(2, "v2").await;
    }

    async fn failed_cron_job_that_hides_the_workloads_holds(self) {
        self.install_with_failed_cron_job().await;
        self.roll_out("v2").await;
        wait_for_hold(self.playground, self.name, "UpdateBlocked", &format!("CronJob:shop/{}", self.name)).await;
        self.set_last_success("2020-01-03T00:00:00Z").await;
        self.expect_success(1, "v2").await;
    }

    async fn manual_sync_is_refused(self, policy: &Value) {
        self.publish_deployments().await;
        self.install(json!({})).await;
        self.patch_spec(&json!({"syncPolicy": policy})).await;
        let rollout = self.rollout("spec.source.targetRevision", "v2");
        expect_refusal(self.playground, self.name, &rollout, "Rejected", "spec.syncPolicy.automated").await;
        self.wait_for(".spec.source.targetRevision", "v1").await;
        self.patch_spec(&json!({"syncPolicy": {"automated": {"enabled": true}}})).await;
        self.expect_success(1, "v2").await;
    }

    async fn only_the_source_that_counts_can_be_rolled_out(self) {
        self.publish_deployments().await;
        let mut source = self.source();
        source["name"] = "app".into();
        self.install(json!({"sources": [source]})).await;
        let ignored = self.rollout("spec.source.targetRevision", "v2");
        expect_refusal(self.playground, self.name, &ignored, "Rejected", "spec.sources, which overrides").await;
        apply(self.playground, &self.rollout("spec.sources[name=app].targetRevision", "v2")).await;
        self.expect_success(2, "v2").await;
    }

    /// The Application already ignores the replica count, and gets the guide's settings in addition.
    async fn image_needs_an_ignore_rule_without_self_heal(self) {
        let version =
            |seconds: u32| workload("Deployment", self.name, "v1", json!({"replicas": 1, "minReadySeconds": seconds}));
        self.publish("v1", &[version(0)]).await;
        self.publish("v2", &[version(1)]).await;
        let replicas = json!({"group": "apps", "kind": "Deployment", "jsonPointers": ["/spec/replicas"]});
        self.install(json!({"ignoreDifferences": [replicas], "syncPolicy": {"syncOptions": ["CreateNamespace=true"]}}))
            .await;
        self.on_member(&["scale", "deployment", self.name, "--replicas=2"]).await;
        let images = "{app: 'registry.example.com/app:v2'}";
        let payload = format!("workload: {{kind: Deployment, namespace: shop, name: {}, images: {images}}}", self.name);
        let rollout = rollout_of(self.name, &format!("targetClusters: [{EAST}]"), &payload, STRATEGY);
        expect_refusal(self.playground, self.name, &rollout, "ManagedByGitOps", "ignoreDifferences").await;

        let mut guide = read_guide_snippet("An Argo CD Application")["spec"].take();
        guide["ignoreDifferences"][0]["name"] = self.name.into();
        guide["ignoreDifferences"].as_array_mut().unwrap().push(replicas);
        guide["syncPolicy"]["syncOptions"].as_array_mut().unwrap().push("CreateNamespace=true".into());
        self.patch_spec(&guide).await;
        self.expect_success(1, "v2").await;
        self.patch_spec(&json!({"source": {"targetRevision": "v2"}})).await;
        let state = "-o=jsonpath={.spec.minReadySeconds} {.spec.replicas} {.metadata.annotations.deployment\\.kubernetes\\.io/revision}";
        let get = ["get", "deployment", "-n", "shop", self.name, state];
        wait_for_output(&member_kubectl(self.playground, EAST), &get, "1 2 2").await;
        self.assert_runs("v2").await;
    }

    async fn install_with_failed_cron_job(&self) {
        for tag in ["v1", "v2", "never-ready"] {
            let spec = json!({"schedule": "0 3 * * *", "jobTemplate": {"spec": self.smoke_test(tag)["spec"]}});
            self.publish(tag, &[self.deployment(tag), self.object("batch/v1", "CronJob", self.name, spec)]).await;
        }
        self.install(json!({})).await;
        self.set_last_success("2020-01-01T00:00:00Z").await;
        self.wait_for(".status.health.status", "Degraded").await;
    }

    async fn set_last_success(&self, time: &str) {
        let status = json!({"status": {"lastScheduleTime": "2020-01-02T00:00:00Z", "lastSuccessfulTime": time}});
        self.on_member(&[
            "patch",
            "cronjob",
            self.name,
            "--subresource=status",
            "--type=merge",
            "-p",
            &status.to_string(),
        ])
        .await;
    }

    fn deployment(&self, tag: &str) -> Value {
        workload("Deployment", self.name, tag, json!({}))
    }

    fn object(&self, api_version: &str, kind: &str, name: &str, spec: Value) -> Value {
        let mut object = json!({"apiVersion": api_version, "kind": kind, "metadata": {"namespace": "shop", "name": name, "labels": {"app": self.name}}});
        if spec != json!({}) {
            object["spec"] = spec;
        }
        object
    }

    fn smoke_test(&self, tag: &str) -> Value {
        let container = json!({"name": "test", "image": format!("registry.example.com/test:{tag}")});
        let pod = json!({"restartPolicy": "Never", "containers": [container]});
        let mut job = self.object("batch/v1", "Job", self.name, json!({"backoffLimit": 0, "template": {"spec": pod}}));
        job["metadata"]["annotations"] = json!({"argocd.argoproj.io/hook": "PostSync"});
        job
    }

    async fn publish_deployments(&self) {
        for tag in ["v1", "v2"] {
            self.publish(tag, &[self.deployment(tag)]).await;
        }
    }

    async fn publish(&self, tag: &str, objects: &[Value]) {
        std::fs::create_dir_all(&self.repository).unwrap();
        git(&self.repository, &["init", "--quiet", "--initial-branch=main"]).await;
        let documents: Vec<String> = objects.iter().map(|object| crds::yaml::to_string(object).unwrap()).collect();
        std::fs::write(self.repository.join("objects.yaml"), documents.join("\n---\n")).unwrap();
        commit(&self.repository, tag).await;
        git(&self.repository, &["tag", tag]).await;
    }

    fn source(&self) -> Value {
        json!({"repoURL": format!("file://{}", self.repository.display()), "path": ".", "targetRevision": "v1"})
    }

    /// Syncs v1 with the least that the guide asks for, and the other fields in `spec`.
    async fn install(&self, mut spec: Value) {
        spec["project"] = "default".into();
        spec["source"] = self.source();
        spec["destination"]["name"] = if self.host == Host::Local { "in-cluster" } else { EAST }.into();
        spec["syncPolicy"]["automated"] = json!({});
        let metadata = json!({"namespace": NAMESPACE, "name": self.application_name()});
        let application =
            json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "metadata": metadata, "spec": spec});
        self.kubectl().apply_server_side(&application.to_string()).await.unwrap();
        for (path, expected) in
            [("operationState.phase", "Succeeded"), ("sync.status", "Synced"), ("health.status", "Healthy")]
        {
            self.wait_for(&format!(".status.{path}"), expected).await;
        }
    }

    fn rollout(&self, path: &str, tag: &str) -> String {
        let target = match self.host {
            Host::Central => format!("location: Hub, name: '{}-{{{{cluster}}}}'", self.name),
            Host::Local | Host::Indirect => format!("name: {}", self.name),
        };
        let object = format!("apiVersion: argoproj.io/v1alpha1, kind: Application, namespace: {NAMESPACE}, {target}");
        let payload = format!("workload: {{{object}, set: [{{path: '{path}', value: {tag}}}]}}");
        rollout_of(self.name, &format!("targetClusters: [{EAST}]"), &payload, STRATEGY)
    }

    async fn roll_out(&self, tag: &str) {
        apply(self.playground, &self.rollout("spec.source.targetRevision", tag)).await;
    }

    async fn expect_success(&self, run: i64, tag: &str) {
        wait_for_run(self.playground, self.name, run, Phase::Succeeded).await;
        self.assert_runs(tag).await;
    }

    async fn expect_rollback(&self, run: i64, tag: &str) {
        wait_for_status(self.playground, self.name, "to reject the release", |status| {
            status.run == run && matches!(status.phase, Some(Phase::RollingBack | Phase::RolledBack))
        })
        .await;
        wait_for_run(self.playground, self.name, run, Phase::RolledBack).await;
        self.assert_runs(tag).await;
    }

    async fn assert_runs(&self, tag: &str) {
        let pods = Pods::of_workload(self.playground, EAST, self.name).await.list().await.unwrap();
        assert!(!pods.is_empty() && pods.iter().all(|pod| pod.tag == tag), "{}: expected {tag}: {pods:?}", self.name);
    }

    fn application_name(&self) -> String {
        if self.host == Host::Central { format!("{}-{EAST}", self.name) } else { self.name.to_owned() }
    }

    fn kubectl(&self) -> Kubectl {
        if self.host == Host::Central { self.playground.kubectl() } else { member_kubectl(self.playground, EAST) }
    }

    async fn wait_for(&self, path: &str, expected: &str) {
        let get = ["get", "application", "-n", NAMESPACE, &self.application_name(), &format!("-o=jsonpath={{{path}}}")];
        wait_for_output(&self.kubectl(), &get, expected).await;
    }

    async fn patch_spec(&self, spec: &Value) {
        self.patch(&format!("application/{}", self.application_name()), &json!({"spec": spec})).await;
    }

    async fn patch(&self, object: &str, patch: &Value) {
        self.kubectl().ok(&["patch", object, "-n", NAMESPACE, "--type=merge", "-p", &patch.to_string()]).await.unwrap();
    }

    async fn on_member(&self, arguments: &[&str]) {
        kubectl_on(self.playground, EAST, &[arguments, &["-n", "shop"]].concat()).await;
    }
}
