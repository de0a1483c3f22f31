//! Settings with which real Flux would not deploy the revision of a source, or the agent could not confirm it.

use std::path::Path;

use crds::Phase;
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground};
use futures::FutureExt as _;
use serde_json::{Value, json};

use crate::Flux;
use crate::common::gitops::{expect_refusal, read_guide_snippet, run_all, wait_for_hold};
use crate::common::pods::{Pods, apply_objects, workload};
use crate::common::{
    EAST, apply, kubectl_on, member_kubectl, rollout_of, start_fleet, stop_fleet, wait_for_output, wait_for_phase,
    wait_for_reason, wait_for_status,
};
use crate::gitops_example::{commit, git, serve_git};

const STRATEGY: &str =
    "{progressDeadlineSeconds: 60, minReadySeconds: 0, canary: {steps: [{setWeight: 100}], soak: 0}}";
const SOURCE_API: &str = "source.toolkit.fluxcd.io/v1";
/// source-watcher has no package, and the agent reads only the spec of its kind.
const GENERATOR_CRD: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: artifactgenerators.source.extensions.fluxcd.io
spec:
  group: source.extensions.fluxcd.io
  names: {kind: ArtifactGenerator, plural: artifactgenerators}
  scope: Namespaced
  versions:
  - {name: v1beta1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
";

/// A Git repository whose tags 1.0.0 and 2.0.0 have a Deployment, as a manifest and as a chart of the same version. The
/// source, its consumer, the Deployment and the rollout have the same name.
struct App<'a> {
    playground: &'a Playground,
    name: &'a str,
    url: String,
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_13_settings_that_keep_real_flux_from_deploying_are_refused() {
    let dir = TestDir::new("flux-sources").unwrap();
    let rules = json!([{"apiGroups": ["source.toolkit.fluxcd.io"], "resources": ["gitrepositories"]}]);
    let playground = start_fleet(Options::new(dir.path(), 0, 1).named(&[EAST]).with_manifests("shop", rules)).await;
    let flux = Flux::start(&playground, dir.path()).await;
    let kubectl = member_kubectl(&playground, EAST);
    kubectl.apply_server_side(GENERATOR_CRD).await.unwrap();
    kubectl.wait_for_resources(&["artifactgenerators"]).await.unwrap();
    let root = dir.path().join("git");
    let url = serve_git(root.clone()).await;
    let app = async |name| App::create(&playground, &root, &url, name).await;
    run_all([
        async { app("range").await.overriding_reference_is_refused("semver", "1.x").await }.boxed_local(),
        async { app("named").await.overriding_reference_is_refused("name", "refs/tags/1.0.0").await }.boxed_local(),
        async { app("unused").await.source_needs_an_active_consumer().await }.boxed_local(),
        async { app("generated").await.indirect_use_is_refused().await }.boxed_local(),
        async { app("charted").await.chart_must_follow_each_revision().await }.boxed_local(),
        async { app("stopped").await.consumer_that_is_suspended_during_the_run_holds_it().await }.boxed_local(),
        async { app("shared").await.rollback_waits_for_a_consumer_that_was_suspended().await }.boxed_local(),
        async { app("ignored").await.ignore_rule_of_the_guide_keeps_the_existing_one().await }.boxed_local(),
    ])
    .await;
    flux.stop().await;
    stop_fleet(playground).await;
}

impl<'a> App<'a> {
    async fn create(playground: &'a Playground, root: &Path, url: &str, name: &'a str) -> Self {
        let repository = root.join(name);
        std::fs::create_dir_all(repository.join("templates")).unwrap();
        git(&repository, &["init", "--quiet", "--initial-branch=main"]).await;
        std::fs::write(repository.join("Chart.yaml"), "{apiVersion: v2, name: shop, version: 1.0.0}").unwrap();
        for tag in ["1.0.0", "2.0.0"] {
            let deployment = workload("Deployment", name, tag, json!({"replicas": 1}));
            std::fs::write(repository.join("templates/app.yaml"), deployment.to_string()).unwrap();
            commit(&repository, tag).await;
            git(&repository, &["tag", tag]).await;
        }
        let app = Self { playground, name, url: format!("{url}/{name}") };
        app.add(SOURCE_API, "GitRepository", name, json!({"interval": "10m", "url": app.url, "ref": {"tag": "1.0.0"}}))
            .await;
        app
    }

    async fn overriding_reference_is_refused(&self, field: &str, value: &str) {
        self.add_kustomization().await;
        self.patch("gitrepository", json!({"ref": {field: value}})).await;
        self.expect_refusal(&format!("spec.ref.{field}, which overrides spec.ref.tag")).await;
        self.patch("gitrepository", json!({"ref": {field: null}})).await;
        self.expect_success().await;
    }

    async fn source_needs_an_active_consumer(&self) {
        self.patch("gitrepository", json!({"suspend": true})).await;
        self.expect_refusal("is suspended, so Flux").await;
        self.patch("gitrepository", json!({"suspend": false})).await;
        self.expect_refusal("has no Kustomization or HelmRelease").await;
        let spec = json!({"interval": "10m", "prune": true, "path": "templates", "sourceRef": self.reference(), "suspend": true});
        self.add("kustomize.toolkit.fluxcd.io/v1", "Kustomization", self.name, spec).await;
        self.expect_refusal("Kustomization shop/unused, which is suspended").await;
        self.patch("kustomization", json!({"suspend": false, "wait": true, "interval": "1h"})).await;
        self.expect_refusal("set spec.timeout to 5m").await;
        self.patch("kustomization", json!({"timeout": "5m"})).await;
        self.expect_success().await;
    }

    async fn indirect_use_is_refused(&self) {
        self.add_kustomization().await;
        let sources = json!({"sources": [{"alias": "app", "kind": "GitRepository", "name": self.name}]});
        self.add("source.extensions.fluxcd.io/v1beta1", "ArtifactGenerator", "split", sources).await;
        let include = json!({"interval": "10m", "url": self.url, "include": [{"repository": {"name": self.name}}]});
        self.add(SOURCE_API, "GitRepository", "outer", include).await;
        self.expect_refusal("spec.sources of ArtifactGenerator shop/split").await;
        self.kubectl(&["delete", "artifactgenerator", "split"]).await;
        self.expect_refusal("spec.include of GitRepository shop/outer").await;
        self.kubectl(&["delete", "gitrepository", "outer"]).await;
        self.expect_success().await;
    }

    async fn chart_must_follow_each_revision(&self) {
        let spec = json!({"interval": "10m", "chart": {"spec": {"chart": ".", "sourceRef": self.reference()}}});
        self.add("helm.toolkit.fluxcd.io/v2", "HelmRelease", self.name, spec).await;
        self.kubectl(&["wait", "helmrelease", self.name, "--for=condition=Ready", "--timeout=2m"]).await;
        self.expect_refusal("spec.chart.spec.reconcileStrategy").await;
        self.patch("helmrelease", json!({"chart": {"spec": {"reconcileStrategy": "Revision"}}})).await;
        self.expect_success().await;
    }

    /// The release cannot apply its revision at first, because its dependency is missing.
    async fn consumer_that_is_suspended_during_the_run_holds_it(&self) {
        self.add_kustomization().await;
        self.patch("kustomization", json!({"dependsOn": [{"name": "missing"}]})).await;
        apply(self.playground, &self.rollout()).await;
        let get = ["get", "gitrepository", "-n", "shop", self.name, "-o=jsonpath={.spec.ref.tag}"];
        wait_for_output(&member_kubectl(self.playground, EAST), &get, "2.0.0").await;
        self.patch("kustomization", json!({"suspend": true})).await;
        wait_for_hold(self.playground, self.name, "UpdateBlocked", "no Kustomization or HelmRelease is deploying")
            .await;
        self.patch("kustomization", json!({"suspend": false, "dependsOn": null})).await;
        self.expect_success().await;
    }

    /// A second consumer, which deploys nothing, stays active.
    async fn rollback_waits_for_a_consumer_that_was_suspended(&self) {
        self.add_kustomization().await;
        let patch = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: any}, $patch: delete}";
        let patches = json!([{"target": {"kind": "Deployment"}, "patch": patch}]);
        let spec = json!({"interval": "10m", "prune": true, "path": "templates", "sourceRef": self.reference(), "patches": patches});
        self.add("kustomize.toolkit.fluxcd.io/v1", "Kustomization", "second", spec).await;
        self.kubectl(&["wait", "kustomization", "second", "--for=condition=Ready", "--timeout=2m"]).await;
        apply(self.playground, &self.rollout().replace("setWeight: 100", "setWeight: 100, approval: Required")).await;
        wait_for_reason(self.playground, self.name, "Approval").await;
        self.patch("kustomization", json!({"suspend": true})).await;
        self.playground.plugin().ok(&["abort", self.name, "--reason", "errors"]).await.unwrap();
        let names_consumer = |status: &crds::ClusterScopeRolloutStatus| {
            assert_ne!(status.phase, Some(Phase::RolledBack));
            format!("{status:?}").contains("shop/shared was suspended")
        };
        wait_for_status(self.playground, self.name, "to wait for the consumer", names_consumer).await;
        self.patch("kustomization", json!({"suspend": false})).await;
        wait_for_phase(self.playground, self.name, Phase::RolledBack).await;
        let image = ["get", "deployment", self.name, "-o=jsonpath={.spec.template.spec.containers[0].image}"];
        assert!(self.kubectl(&image).await.ends_with(":1.0.0"));
    }

    async fn ignore_rule_of_the_guide_keeps_the_existing_one(&self) {
        self.add_kustomization().await;
        let replicas = json!({"target": {"kind": "Deployment"}, "paths": ["/spec/replicas"]});
        self.patch("kustomization", json!({"ignore": [replicas]})).await;
        self.kubectl(&["scale", "deployment", self.name, "--replicas=2"]).await;
        let images = "{app: 'registry.example.com/app:2.0.0'}";
        let payload = format!("workload: {{kind: Deployment, namespace: shop, name: {}, images: {images}}}", self.name);
        apply(self.playground, &rollout_of(self.name, &format!("targetClusters: [{EAST}]"), &payload, STRATEGY)).await;
        wait_for_reason(self.playground, self.name, "ManagedByGitOps").await;
        let mut guide = read_guide_snippet("A Kustomization")["spec"].take();
        guide["ignore"][0]["target"]["name"] = self.name.into();
        guide["ignore"].as_array_mut().unwrap().push(replicas);
        self.patch("kustomization", guide).await;
        self.expect_success().await;
        self.patch("kustomization", json!({"commonMetadata": {"annotations": {"synced": "again"}}})).await;
        let state =
            "-o=jsonpath={.metadata.annotations.synced} {.spec.replicas} {.spec.template.spec.containers[0].image}";
        let get = ["get", "deployment", "-n", "shop", self.name, state];
        wait_for_output(&member_kubectl(self.playground, EAST), &get, "again 2 registry.example.com/app:2.0.0").await;
    }

    fn reference(&self) -> Value {
        json!({"kind": "GitRepository", "name": self.name})
    }

    fn rollout(&self) -> String {
        let source = format!("apiVersion: {SOURCE_API}, kind: GitRepository, namespace: shop, name: {}", self.name);
        let payload = format!("workload: {{{source}, set: [{{path: spec.ref.tag, value: 2.0.0}}]}}");
        rollout_of(self.name, &format!("targetClusters: [{EAST}]"), &payload, STRATEGY)
    }

    async fn expect_refusal(&self, text: &str) {
        expect_refusal(self.playground, self.name, &self.rollout(), "Rejected", text).await;
        assert_eq!(self.kubectl(&["get", "gitrepository", self.name, "-o=jsonpath={.spec.ref.tag}"]).await, "1.0.0");
    }

    async fn expect_success(&self) {
        wait_for_phase(self.playground, self.name, Phase::Succeeded).await;
        let pods = Pods::of_workload(self.playground, EAST, self.name).await.list().await.unwrap();
        assert!(pods.iter().any(|pod| pod.tag == "2.0.0" && pod.is_ready()), "{}: {pods:?}", self.name);
    }

    async fn add_kustomization(&self) {
        let spec = json!({"interval": "10m", "prune": true, "path": "templates", "sourceRef": self.reference()});
        self.add("kustomize.toolkit.fluxcd.io/v1", "Kustomization", self.name, spec).await;
        self.kubectl(&["wait", "kustomization", self.name, "--for=condition=Ready", "--timeout=2m"]).await;
    }

    async fn add(&self, api_version: &str, kind: &str, name: &str, spec: Value) {
        let metadata = json!({"namespace": "shop", "name": name});
        let object = json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec});
        apply_objects(self.playground, EAST, &[object]).await;
    }

    async fn patch(&self, kind: &str, spec: Value) {
        self.kubectl(&["patch", kind, self.name, "--type=merge", "-p", &json!({"spec": spec}).to_string()]).await;
    }

    async fn kubectl(&self, arguments: &[&str]) -> String {
        kubectl_on(self.playground, EAST, &[arguments, &["-n", "shop"]].concat()).await
    }
}
