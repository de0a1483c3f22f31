//! Tests against real Flux on the hub and the members: the repository `examples/gitops/flux`, a canary of an OCI artifact
//! tag, a workload that Flux reverts to its Git state, and a rollout that Flux applies and waits for.
//!
//! Run with `make test-others`, which builds source-controller, kustomize-controller and helm-controller.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;
mod flux_install;
mod flux_sources;
mod gitops_example;
mod gitops_sync;
mod helm_release;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::gitops::{self, BAD, MEMBERS, STRATEGY, checkout};
use common::pods::{PodView, Pods, apply_objects, with_host_port, workload};
use common::{
    EAST, MARS, V1, V2, V3, apply, kubectl_on, label_member, member_kubectl, members_with, rollout, rollout_of,
    start_fleet, stop_fleet, wait_for_image, wait_for_output, wait_for_phase, wait_for_reason, wait_for_run,
    wait_for_status,
};
use crds::Phase;
use e2e::assets::{Assets, Tool};
use e2e::harness::TestDir;
use e2e::kubectl::Kubectl;
use e2e::part::{Part, Readiness};
use e2e::playground::{Options, Playground};
use e2e::ports::Port;
use e2e::process::Launch;
use e2e::progress::Progress;
use gitops_example::{CLUSTERS, Example, GitOpsTool, VENUS};
use gitops_sync::{GitWorkload, Source, pause_survives_unless_git_sets_it};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use tokio::process::Command;

const NAMESPACE: &str = "flux-system";
/// Three such pods take longer than Helm's timeout.
const SLOW_POD_SECONDS: i64 = 15;

/// An OCI registry and the Flux controllers of each cluster.
struct Flux {
    parts: Vec<Arc<Part>>,
    ports: Vec<Port>,
    crane: PathBuf,
    registry: String,
}

/// The Flux installations of the example.
struct FluxInMembers<'a> {
    playground: &'a Playground,
    /// The URL of the example's repository.
    url: String,
}

impl FluxInMembers<'_> {
    /// Syncs a directory of the repository to a cluster, like `flux bootstrap`.
    async fn bootstrap(&self, cluster: &Kubectl, path: &str) {
        let metadata = json!({"namespace": NAMESPACE, "name": NAMESPACE});
        let objects = [
            json!({"apiVersion": "source.toolkit.fluxcd.io/v1", "kind": "GitRepository", "metadata": metadata,
                   "spec": {"interval": "5s", "url": self.url, "ref": {"branch": "main"}}}),
            json!({"apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": "Kustomization", "metadata": metadata,
                   "spec": {"interval": "15s", "prune": true, "path": path,
                            "sourceRef": {"kind": "GitRepository", "name": NAMESPACE}}}),
        ];
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
        cluster.apply_server_side(&list.to_string()).await.unwrap();
    }
}

impl GitOpsTool for FluxInMembers<'_> {
    const SOURCE: [&'static str; 3] = ["gitrepository", NAMESPACE, ".spec.ref.tag"];

    fn locate(&self, member: &str) -> (Kubectl, String) {
        (member_kubectl(self.playground, member), "checkout".to_owned())
    }

    async fn add_cluster(&self, member: &str) {
        label_member(self.playground, member, "env=prod").await;
        self.bootstrap(&member_kubectl(self.playground, member), "clusters/prod").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn example_converges_on_the_accepted_version_with_real_flux() {
    let dir = TestDir::new("flux-example").unwrap();
    let rules = json!([{"apiGroups": ["source.toolkit.fluxcd.io"], "resources": ["gitrepositories"]}]);
    let options = Options::new(dir.path(), 0, 1).named(&CLUSTERS).with_manifests(NAMESPACE, rules);
    let playground = start_fleet(options.with_prometheus()).await;
    let flux = Flux::start(&playground, dir.path()).await;
    for member in [MARS, VENUS] {
        label_member(&playground, member, "env-").await;
    }
    let files = ["clusters/prod/checkout.yaml"];
    let example = Example::publish(&playground, "flux", "clusters/hub/rollout.yaml", &files).await;
    let tool = FluxInMembers { playground: &playground, url: format!("{}/fleet", example.url) };
    playground.kubectl().ok(&["create", "namespace", NAMESPACE]).await.unwrap();
    tool.bootstrap(&playground.kubectl(), "clusters/hub").await;

    example.run(&tool).await;
    flux.stop().await;
    stop_fleet(playground).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn canary_works_with_real_flux_once_image_is_ignored() {
    let dir = TestDir::new("flux").unwrap();
    let rules = json!([{"apiGroups": ["source.toolkit.fluxcd.io"], "resources": ["ocirepositories"]}]);
    let playground = start_fleet(Options::new(dir.path(), 2, 1).named(&MEMBERS).with_manifests("shop", rules)).await;
    let flux = Flux::start(&playground, dir.path()).await;
    for (tag, image) in [("v1", V1), ("v2", V2), ("bad", BAD)] {
        flux.push(dir.path(), tag, &checkout(image).to_string()).await;
    }
    for member in MEMBERS {
        let kubectl = playground.member(member).unwrap().kubectl();
        kubectl.apply_server_side(&flux.objects("shop", "v1")).await.unwrap();
    }
    tag_rolls_out_and_bad_tag_rolls_back(&playground).await;
    rollout_waits_until_flux_ignores_image(&playground).await;
    rule_48_flux_waits_for_success(&playground, &flux, dir.path()).await;
    flux.stop().await;
    stop_fleet(playground).await;
}

/// An `OCIRepository` and a Kustomization with the same name, in the namespace `default`.
struct Artifact<'a> {
    flux: &'a Flux,
    dir: &'a Path,
    cluster: Kubectl,
    name: &'a str,
}

impl Source for Artifact<'_> {
    fn destination(&self) -> Kubectl {
        self.cluster.clone()
    }

    async fn publish(&self, object: &Value, commit: &str) {
        self.flux.push(self.dir, commit, &object.to_string()).await;
        let mut list: Value = self.flux.objects("default", commit).parse().unwrap();
        let kustomization = &mut list["items"][1]["spec"];
        (kustomization["wait"], kustomization["sourceRef"]["name"]) = (false.into(), self.name.into());
        for index in [0, 1] {
            list["items"][index]["metadata"]["name"] = self.name.into();
        }
        self.cluster.apply_server_side(&list.to_string()).await.unwrap();
    }

    async fn ignore(&self, rule: &str) {
        let patch = ["patch", "kustomization", self.name, "--type=merge", "-p", &format!("spec: {{{rule}}}")];
        self.cluster.ok(&patch).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_89_pause_and_pod_canary_survive_real_flux() {
    let dir = TestDir::new("flux-sync").unwrap();
    let playground = start_fleet(Options::new(dir.path(), 0, 1).named(&[EAST])).await;
    let flux = Flux::start(&playground, dir.path()).await;
    let source = |cluster, name| Artifact { flux: &flux, dir: dir.path(), cluster, name };
    let canaries = [
        ("plain", GitWorkload::plain()),
        ("all-fields", GitWorkload::with_all_fields()),
        ("deadline", GitWorkload::with(json!({"progressDeadlineSeconds": 300}))),
        ("partitioned", GitWorkload::partitioned()),
    ]
    .map(async |(name, workload)| {
        workload.has_a_canary(&playground, &source(member_kubectl(&playground, EAST), name), name).await;
    });
    let on_hub = source(playground.kubectl(), "paused");
    tokio::join!(
        futures::future::join_all(canaries),
        pause_survives_unless_git_sets_it(&playground, &on_hub, "paused", true)
    );
    flux.stop().await;
    stop_fleet(playground).await;
}

fn targets() -> String {
    format!("targetClusters: [{}]", MEMBERS.join(", "))
}

fn tag(tag: &str) -> String {
    let workload = "apiVersion: source.toolkit.fluxcd.io/v1, kind: OCIRepository, namespace: shop, name: shop";
    let payload = format!("workload: {{{workload}, set: [{{path: spec.ref.tag, value: {tag}}}]}}");
    rollout_of("source", &targets(), &payload, STRATEGY)
}

async fn tag_rolls_out_and_bad_tag_rolls_back(playground: &Playground) {
    apply(playground, &tag("v2")).await;
    wait_for_image(playground, MEMBERS[0], V2).await;
    wait_for_phase(playground, "source", Phase::Succeeded).await;
    assert_eq!(members_with(playground, V2).await, MEMBERS, "the gate does not evaluate a source's previous state");
    apply(playground, &tag("bad")).await;
    wait_for_image(playground, MEMBERS[0], BAD).await;
    let status = wait_for_phase(playground, "source", Phase::RolledBack).await;
    assert_eq!(status.counts.failed, 1);
    assert_eq!(members_with(playground, V2).await, MEMBERS);
    let message = playground.kubectl().ok(&["describe", "csro", "source"]).await.unwrap();
    assert!(message.contains("consumer Kustomization shop/shop"), "{message}");
}

async fn rollout_waits_until_flux_ignores_image(playground: &Playground) {
    apply(playground, &rollout("checkout", &targets(), V3, STRATEGY)).await;
    let status = wait_for_reason(playground, "checkout", "ManagedByGitOps").await;
    assert_eq!(members_with(playground, V2).await, MEMBERS, "no member is updated");
    let message = status.waiting_on.unwrap().message_with_steps();
    let snippet = message.split("spec.ignore: ").nth(1).unwrap().split(" (Flux").next().unwrap();
    for member in MEMBERS {
        let kubectl = playground.member(member).unwrap().kubectl();
        let patch = format!("spec: {{ignore: {snippet}}}");
        kubectl.ok(&["patch", "kustomization", "-n", "shop", "shop", "--type=merge", "-p", &patch]).await.unwrap();
    }
    wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    // Flux still ignores the image after two more reconcile intervals.
    tokio::time::sleep(Duration::from_secs(25)).await;
    assert_eq!(members_with(playground, V3).await, MEMBERS);
    wait_for_status(playground, "checkout", "to be healthy", |status| status.counts.healthy == 2).await;
}

async fn rule_48_flux_waits_for_success(playground: &Playground, flux: &Flux, dir: &Path) {
    let hub = playground.kubectl();
    flux.push(dir, "rollout", &gitops::ledger_rollout()).await;
    hub.apply_server_side(&flux.objects("default", "rollout")).await.unwrap();
    let reason = ["get", "kustomization", "shop", "-o", r#"jsonpath={.status.conditions[?(@.type=="Ready")].reason}"#];
    wait_for_output(&hub, &reason, "HealthCheckFailed").await;
    wait_for_reason(playground, "ledger", "Approval").await;
    playground.plugin().ok(&["approve", "ledger"]).await.unwrap();
    wait_for_output(&hub, &reason, "ReconciliationSucceeded").await;
    assert_eq!(common::status(playground, "ledger").await.unwrap().phase, Some(Phase::Succeeded));
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_86_old_pending_pod_holds_the_run_with_real_flux() {
    let dir = TestDir::new("flux-pending").unwrap();
    let rules = json!([{"apiGroups": ["source.toolkit.fluxcd.io"], "resources": ["ocirepositories"]}]);
    let playground = start_fleet(Options {
        nodes: 3,
        ..Options::new(dir.path(), 0, 1).named(&[EAST]).with_manifests("shop", rules)
    })
    .await;
    let flux = Flux::start(&playground, dir.path()).await;
    let install = async |kind, name: &str, port| {
        let app = BlockedApp { playground: &playground, kind, name: format!("{name}-{port}"), port };
        app.install(&flux, dir.path()).await;
        app
    };
    let cases = [(Consumer::Kustomization, 7101), (Consumer::HelmRelease, 7102)].map(async |(kind, port)| {
        let app = install(kind, "blocked", port).await;
        app.good_release_holds_until_the_pod_starts().await;
        app.bad_releases_are_rolled_back().await;
    });
    let aborts = [(Consumer::Kustomization, 7103), (Consumer::HelmRelease, 7104)].map(async |(kind, port)| {
        install(kind, "unready", port).await.rollback_to_an_unready_state_waits_for_the_pods().await;
    });
    let unwaited = install(Consumer::Kustomization, "unwaited", 7107).await;
    let shared = install(Consumer::Kustomization, "shared", 7108).await;
    let nested = install(Consumer::HelmRelease, "nested", 7109).await;
    let remediated = install(Consumer::HelmRelease, "remediated", 7105).await;
    let slow = install(Consumer::HelmRelease, "slow", 7106).await;
    tokio::join!(
        futures::future::join_all(cases),
        futures::future::join_all(aborts),
        unwaited.pods_are_judged_although_flux_does_not_wait(),
        shared.broken_neighbor_holds_the_update_but_not_the_rollback(),
        nested.release_in_a_kustomization_is_followed(&flux, dir.path()),
        remediated.bad_release_is_rejected_after_helm_has_removed_its_pods(),
        slow.upgrade_that_outlasts_the_timeout_holds_until_it_is_retried()
    );
    flux.stop().await;
    stop_fleet(playground).await;
}

#[derive(Clone, Copy, PartialEq)]
enum Consumer {
    Kustomization,
    HelmRelease,
}

impl Consumer {
    fn as_str(self) -> &'static str {
        match self {
            Self::Kustomization => "Kustomization",
            Self::HelmRelease => "HelmRelease",
        }
    }
}

/// A `DaemonSet` whose host port another pod takes. Its source, consumer and rollout have the same name.
struct BlockedApp<'a> {
    playground: &'a Playground,
    kind: Consumer,
    name: String,
    port: u16,
}

impl BlockedApp<'_> {
    async fn install(&self, flux: &Flux, dir: &Path) {
        let name = &self.name;
        for tag in ["v1", "v2", "never-ready", "invalid", "gradual", "slow"] {
            let (seconds, limit) = match tag {
                "gradual" => (10, 2),
                "slow" => (SLOW_POD_SECONDS, 1),
                _ => (0, 2),
            };
            let spec =
                json!({"minReadySeconds": seconds, "updateStrategy": {"rollingUpdate": {"maxUnavailable": limit}}});
            let object = with_host_port(workload("DaemonSet", name, tag, spec), self.port);
            let manifest = if tag == "invalid" { "{{".to_owned() } else { object.to_string() };
            let mut files = vec![("templates/manifest.yaml", manifest.as_str())];
            if self.kind == Consumer::HelmRelease {
                files.push(("Chart.yaml", "{apiVersion: v2, name: shop, version: 1.0.0}"));
            }
            flux.push_files(dir, &format!("{name}-{tag}"), &files).await;
        }
        self.create_objects(flux).await;
    }

    async fn create_objects(&self, flux: &Flux) {
        apply_objects(self.playground, EAST, &self.objects(flux, "v1")).await;
        self.kubectl(&["wait", self.kind.as_str(), &self.name, "--for=condition=Ready", "--timeout=2m"]).await;
    }

    /// Returns the source and its consumer.
    fn objects(&self, flux: &Flux, tag: &str) -> [Value; 2] {
        let name = &self.name;
        let metadata = json!({"namespace": "shop", "name": name});
        let reference = json!({"kind": "OCIRepository", "name": name});
        let source = json!({"apiVersion": "source.toolkit.fluxcd.io/v1", "kind": "OCIRepository", "metadata": metadata,
            "spec": {"interval": "10m", "url": format!("oci://{}/shop", flux.registry), "insecure": true,
                     "ref": {"tag": format!("{name}-{tag}")}}});
        let consumer = match self.kind {
            Consumer::HelmRelease => {
                json!({"apiVersion": "helm.toolkit.fluxcd.io/v2", "kind": self.kind.as_str(), "metadata": metadata,
                "spec": {"interval": "10m", "timeout": "30s", "chartRef": reference}})
            }
            Consumer::Kustomization => {
                json!({"apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": self.kind.as_str(), "metadata": metadata,
                "spec": {"interval": "10m", "timeout": "30s", "retryInterval": "5s", "prune": true, "wait": true,
                         "sourceRef": reference}})
            }
        };
        [source, consumer]
    }

    /// Preempts a pod of the `DaemonSet`.
    async fn block_one_pod(&self) {
        let pods = self.pods().await;
        pods.wait_for(3, "ready", PodView::is_ready).await;
        let name = format!("{}-blocker", self.name);
        let mut blocker = with_host_port(workload("Deployment", &name, "v1", json!({})), self.port);
        blocker["spec"]["template"]["spec"]["priorityClassName"] = json!("system-cluster-critical");
        apply_objects(self.playground, EAST, &[blocker]).await;
        Pods::of_workload(self.playground, EAST, &name).await.wait_for(1, "ready", PodView::is_ready).await;
        pods.wait_for(1, "unschedulable", PodView::is_unschedulable).await;
    }

    async fn good_release_holds_until_the_pod_starts(&self) {
        let name = &self.name;
        self.block_one_pod().await;
        self.roll_out("v2").await;
        self.wait_for_hold("cannot be scheduled").await;
        let reason = r#"--for=jsonpath={.status.conditions[?(@.type=="Ready")].status}=False"#;
        self.kubectl(&["wait", self.kind.as_str(), name, reason, "--timeout=2m"]).await;
        self.kubectl(&["delete", "deployment", &format!("{name}-blocker")]).await;
        if self.kind == Consumer::HelmRelease {
            self.wait_for_hold("run in that cluster: flux reconcile helmrelease").await;
            self.retry("v2").await;
        }
        wait_for_run(self.playground, name, 1, Phase::Succeeded).await;
        self.pods().await.wait_for(3, "updated", |pod| pod.tag == "v2" && pod.is_ready()).await;
    }

    async fn bad_releases_are_rolled_back(&self) {
        self.block_one_pod().await;
        for (run, tag) in [(2, "never-ready"), (3, "invalid")] {
            self.roll_out(tag).await;
            self.expect_rollback(run, "v2").await;
        }
    }

    async fn rollback_to_an_unready_state_waits_for_the_pods(&self) {
        let name = &self.name;
        self.block_one_pod().await;
        let patch = format!("spec: {{ref: {{tag: {name}-gradual}}}}");
        self.kubectl(&["patch", "ocirepository", name, "--type=merge", "-p", &patch]).await;
        self.pods().await.wait_for(3, "updated", |pod| pod.tag == "gradual").await;
        self.kubectl(&["wait", self.kind.as_str(), name, "--for=condition=Ready=False", "--timeout=2m"]).await;
        self.roll_out("v2").await;
        self.pods().await.wait_for(3, "updated", |pod| pod.tag == "v2").await;
        self.playground.plugin().ok(&["abort", name, "--reason=test"]).await.unwrap();
        self.expect_rollback(1, "gradual").await;
    }

    async fn upgrade_that_outlasts_the_timeout_holds_until_it_is_retried(&self) {
        self.wait_for_old_pods().await;
        self.roll_out("slow").await;
        self.pods().await.wait_for(3, "updated", |pod| pod.tag == "slow").await;
        self.wait_for_hold("flux reconcile helmrelease").await;
        self.retry("slow").await;
        wait_for_run(self.playground, &self.name, 1, Phase::Succeeded).await;
    }

    async fn pods_are_judged_although_flux_does_not_wait(&self) {
        self.kubectl(&["patch", "kustomization", &self.name, "--type=merge", "-p", "spec: {wait: false}"]).await;
        self.roll_out("gradual").await;
        wait_for_run(self.playground, &self.name, 1, Phase::Succeeded).await;
        self.assert_runs("gradual").await;
        self.roll_out("never-ready").await;
        self.expect_rollback(2, "gradual").await;
    }

    async fn broken_neighbor_holds_the_update_but_not_the_rollback(&self) {
        let neighbor = json!({"apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": "Kustomization",
            "metadata": {"namespace": "shop", "name": "neighbor"},
            "spec": {"interval": "10m", "prune": true, "targetNamespace": "missing",
                     "sourceRef": {"kind": "OCIRepository", "name": self.name}}});
        apply_objects(self.playground, EAST, &[neighbor]).await;
        self.kubectl(&["wait", "kustomization", "neighbor", "--for=condition=Ready=False", "--timeout=2m"]).await;
        self.roll_out("v2").await;
        self.wait_for_hold("shop/neighbor was already failing").await;
        self.playground.plugin().ok(&["abort", &self.name, "--reason=test"]).await.unwrap();
        self.expect_rollback(1, "v1").await;
    }

    /// The rollout changes the source of a Kustomization, which contains this `HelmRelease` and its source.
    async fn release_in_a_kustomization_is_followed(&self, flux: &Flux, dir: &Path) {
        let parent = BlockedApp { kind: Consumer::Kustomization, name: "parent".to_owned(), ..*self };
        for tag in ["v1", "slow"] {
            let [source, release] = self.objects(flux, tag).map(|object| object.to_string());
            flux.push_files(dir, &format!("parent-{tag}"), &[("source.yaml", &source), ("release.yaml", &release)])
                .await;
        }
        parent.create_objects(flux).await;
        self.wait_for_old_pods().await;
        parent.roll_out("slow").await;
        self.pods().await.wait_for(3, "updated", |pod| pod.tag == "slow").await;
        parent.wait_for_hold("flux reconcile helmrelease").await;
        self.retry("slow").await;
        wait_for_run(self.playground, &parent.name, 1, Phase::Succeeded).await;
    }

    /// Pods that are younger than the next `minReadySeconds` would all be replaced at once.
    async fn wait_for_old_pods(&self) {
        let is_old = |pod: &PodView| {
            let started_at: Timestamp = pod.status["startTime"].as_str().unwrap().parse().unwrap();
            started_at.as_second() + SLOW_POD_SECONDS < Timestamp::now().as_second()
        };
        self.pods().await.wait_for(3, "old", is_old).await;
    }

    async fn expect_rollback(&self, run: i64, tag: &str) {
        wait_for_status(self.playground, &self.name, "to reject the release", |status| {
            status.run == run && matches!(status.phase, Some(Phase::RollingBack | Phase::RolledBack))
        })
        .await;
        wait_for_run(self.playground, &self.name, run, Phase::RolledBack).await;
        self.assert_runs(tag).await;
    }

    async fn assert_runs(&self, tag: &str) {
        let pods = self.pods().await.list().await.unwrap();
        assert!(pods.iter().all(|pod| pod.tag == tag), "{}: expected only {tag}: {pods:?}", self.name);
    }

    async fn bad_release_is_rejected_after_helm_has_removed_its_pods(&self) {
        let patch = "spec: {upgrade: {remediation: {remediateLastFailure: true}}}";
        self.kubectl(&["patch", self.kind.as_str(), &self.name, "--type=merge", "-p", patch]).await;
        self.block_one_pod().await;
        self.roll_out("never-ready").await;
        wait_for_phase(self.playground, &self.name, Phase::RollingBack).await;
    }

    /// Does what `flux reconcile --reset` does.
    async fn retry(&self, token: &str) {
        let [request, reset] = ["requestedAt", "resetAt"].map(|key| format!("reconcile.fluxcd.io/{key}={token}"));
        self.kubectl(&["annotate", "--overwrite", self.kind.as_str(), &self.name, &request, &reset]).await;
    }

    async fn roll_out(&self, tag: &str) {
        let name = &self.name;
        let source =
            format!("apiVersion: source.toolkit.fluxcd.io/v1, kind: OCIRepository, namespace: shop, name: {name}");
        let payload = format!("workload: {{{source}, set: [{{path: spec.ref.tag, value: {name}-{tag}}}]}}");
        apply(self.playground, &rollout_of(name, &format!("targetClusters: [{EAST}]"), &payload, STRATEGY)).await;
    }

    async fn wait_for_hold(&self, text: &str) {
        gitops::wait_for_hold(self.playground, &self.name, "UpdateBlocked", text).await;
    }

    async fn pods(&self) -> Pods {
        Pods::of_workload(self.playground, EAST, &self.name).await
    }

    async fn kubectl(&self, arguments: &[&str]) -> String {
        kubectl_on(self.playground, EAST, &[arguments, &["-n", "shop"]].concat()).await
    }
}

impl Flux {
    async fn start(playground: &Playground, dir: &Path) -> Self {
        Self::start_with(playground, dir, &[]).await
    }

    async fn start_with(playground: &Playground, dir: &Path, helm_controller_flags: &[&str]) -> Self {
        let assets = Assets::ensure(&Tool::FLUX, &Progress::stderr()).await.unwrap();
        let logs = dir.join("flux");
        std::fs::create_dir_all(&logs).unwrap();
        let port = Port::reserve().unwrap();
        let registry = format!("127.0.0.1:{}", port.number());
        let crane = assets.path(Tool::Crane).to_path_buf();
        let parts = vec![common::registry::prepare(&registry, &crane, &logs)];
        let mut flux = Self { parts, ports: vec![port], crane, registry };
        let crd_files = crd_files().await;
        let names = playground.member_names();
        let members = names.iter().map(|member| (member.as_str(), playground.member(member).unwrap()));
        for (cluster, plane) in members.chain([("hub", playground.hub())]) {
            for file in &crd_files {
                plane.kubectl().apply_server_side(&std::fs::read_to_string(file).unwrap()).await.unwrap();
            }
            plane
                .kubectl()
                .wait_for_resources(&["kustomizations", "helmreleases", "gitrepositories", "ocirepositories"])
                .await
                .unwrap();
            for tool in [Tool::SourceController, Tool::KustomizeController, Tool::HelmController] {
                let ports = [0; 3].map(|_| Port::reserve().unwrap());
                let [health, metrics, storage] = [0, 1, 2].map(|index| format!("127.0.0.1:{}", ports[index].number()));
                // A controller that starts deletes the temporary directories that it finds, even those of another test.
                let scratch = logs.join(format!("{cluster}-{}-tmp", tool.name()));
                std::fs::create_dir_all(&scratch).unwrap();
                let mut launch = Launch::new(assets.path(tool))
                    .env("TMPDIR", &scratch.display().to_string())
                    .env("KUBECONFIG", &plane.kubeconfig().display().to_string())
                    .env("RUNTIME_NAMESPACE", "shop")
                    .args(["--health-addr", &health, "--metrics-addr", &metrics, "--concurrent=10"]);
                if tool == Tool::SourceController {
                    let data = logs.join(format!("{cluster}-artifacts"));
                    std::fs::create_dir_all(&data).unwrap();
                    launch = launch.arg("--storage-path").arg(data);
                    launch = launch.args(["--storage-addr", &storage, "--storage-adv-addr", &storage]);
                } else if tool == Tool::HelmController {
                    launch = launch.args(helm_controller_flags.iter().copied());
                } else if tool == Tool::KustomizeController {
                    // Otherwise each rollback first waits for a health check, which takes at least 30s to fail.
                    launch = launch.arg("--feature-gates=CancelHealthCheckOnNewRevision=true");
                }
                let ready = Readiness::Http { url: format!("http://{health}/readyz"), ca: None };
                flux.parts.push(Part::new(&format!("{cluster}/{}", tool.name()), launch, &logs, ready));
                flux.ports.extend(ports);
            }
        }
        for part in &flux.parts {
            part.start().await.unwrap();
        }
        flux
    }

    async fn stop(self) {
        for part in &self.parts {
            part.stop().await;
        }
    }

    /// Pushes a manifest to the registry, like `flux push artifact`.
    async fn push(&self, dir: &Path, tag: &str, manifest: &str) {
        self.push_files(dir, tag, &[("manifest.yaml", manifest)]).await;
    }

    /// Pushes a directory of files, each given by its path and content.
    async fn push_files(&self, dir: &Path, tag: &str, files: &[(&str, &str)]) {
        let dir = dir.join(tag);
        for (path, content) in files {
            let path = dir.join("shop").join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }
        let layer = dir.with_extension("tar.gz");
        let archive = Command::new("tar").arg("-czf").arg(&layer).arg("-C").arg(&dir).arg("shop").status();
        assert!(archive.await.unwrap().success());
        let name = format!("{}/shop:{tag}", self.registry);
        let append = Command::new(&self.crane).args(["append", "--insecure", "-t", &name, "-f"]).arg(&layer).output();
        let output = append.await.unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Returns an `OCIRepository` at `tag`, and a `Kustomization` that applies it every 10s and waits for health.
    fn objects(&self, namespace: &str, tag: &str) -> String {
        let url = format!("oci://{}/shop", self.registry);
        let objects = [
            json!({"apiVersion": "source.toolkit.fluxcd.io/v1", "kind": "OCIRepository", "metadata": {"namespace": namespace, "name": "shop"},
                   "spec": {"interval": "10s", "url": url, "insecure": true, "ref": {"tag": tag}}}),
            json!({"apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": "Kustomization", "metadata": {"namespace": namespace, "name": "shop"},
                   "spec": {"interval": "10s", "timeout": "10s", "retryInterval": "5s", "prune": true, "wait": true, "path": "./",
                            "sourceRef": {"kind": "OCIRepository", "name": "shop"}}}),
        ];
        json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string()
    }
}

/// Returns the paths of the Flux CRDs in its controllers' Go modules.
async fn crd_files() -> Vec<PathBuf> {
    let mut files = Vec::new();
    for name in ["source-controller", "kustomize-controller", "helm-controller"] {
        let dir = gitops::module("flux", &format!("github.com/fluxcd/{name}")).await.join("config/crd/bases");
        files.extend(std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()));
    }
    files
}
