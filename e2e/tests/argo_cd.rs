//! Tests against a real Argo CD on the hub with one application per cluster: the repository `examples/gitops/argo-cd`,
//! and fields that Argo CD reverts until it ignores them.
//!
//! Run with `make test-others`, which builds the Argo CD controllers.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

mod argo_cd_syncs;
#[path = "clusters/common/mod.rs"]
mod common;
mod gitops_example;
mod gitops_sync;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use common::gitops::{self, BAD, MEMBERS, STRATEGY, checkout};
use common::pods::Pods;
use common::{
    EAST, TIMEOUT, V1, V2, V3, apply, assert_contains_all, member_kubectl, members_with, rollout, rollout_of,
    start_fleet, stop_fleet, wait_for_image, wait_for_output, wait_for_phase, wait_for_reason,
};
use crds::Phase;
use e2e::assets::{Assets, Tool};
use e2e::control_plane::ControlPlane;
use e2e::harness::{TestDir, wait_for};
use e2e::kubectl::Kubectl;
use e2e::part::{Part, Readiness};
use e2e::playground::{Options, Playground};
use e2e::ports::Port;
use e2e::process::Launch;
use e2e::progress::Progress;
use gitops_example::{CLUSTERS, Example, GitOpsTool, commit, git};
use gitops_sync::{GitWorkload, Source, pause_survives_unless_git_sets_it};
use serde_json::{Value, json};

const NAMESPACE: &str = "argocd";

/// Argo CD on the hub, without its UI and API server.
struct ArgoCd {
    parts: Vec<Arc<Part>>,
    _ports: Vec<Port>,
}

/// Where Argo CD stores the health of each resource.
#[derive(Clone, Copy, PartialEq)]
enum ResourceHealth {
    /// With `controller.resource.health.persist`.
    InApplication,
    /// The default.
    InCache,
}

/// The Argo CD of the example.
struct CentralArgoCd<'a>(&'a Playground);

impl GitOpsTool for CentralArgoCd<'_> {
    const SOURCE: [&'static str; 3] = ["application", NAMESPACE, ".spec.source.targetRevision"];

    fn locate(&self, member: &str) -> (Kubectl, String) {
        (self.0.kubectl(), format!("checkout-{member}"))
    }

    async fn add_cluster(&self, member: &str) {
        self.0.kubectl().ok(&["label", "secret", "-n", NAMESPACE, member, "env=prod"]).await.unwrap();
    }

    /// Argo CD caches the head of a branch, and nothing expires in miniredis.
    async fn notify(&self) {
        let refresh = ["annotate", "application", "-n", NAMESPACE, "fleet", "argocd.argoproj.io/refresh=hard"];
        self.0.kubectl().ok(&refresh).await.unwrap();
    }

    async fn wait_for_health(&self, health: &str) {
        let path = "-o=jsonpath={.status.sync.status} {.status.health.status}";
        let get = ["get", "application", "-n", NAMESPACE, "fleet", path];
        wait_for_output(&self.0.kubectl(), &get, &format!("Synced {health}")).await;
    }
}

/// Returns the options of a fleet whose members are registered only with Argo CD.
fn options(dir: &TestDir, members: &[&str]) -> Options {
    let rules = json!([{"apiGroups": ["argoproj.io"], "resources": ["applications"]}]);
    let options = Options::new(dir.path(), 0, 1).named(members).with_manifests(NAMESPACE, rules);
    Options { hub_member: true, ..options.with_unregistered(members).with_inventory("argo-cd", NAMESPACE) }
}

#[tokio::test(flavor = "multi_thread")]
async fn example_converges_on_the_accepted_version_with_real_argo_cd() {
    let dir = TestDir::new("argo-cd-example").unwrap();
    let playground = start_fleet(options(&dir, &CLUSTERS)).await;
    let (argo_cd, hub) =
        (ArgoCd::start(&playground, dir.path(), ResourceHealth::InApplication).await, playground.kubectl());
    for member in CLUSTERS {
        hub.apply_server_side(&exec_cluster_secret(&playground, member).await).await.unwrap();
    }
    let files = ["bootstrap.yaml", "hub/applicationset.yaml"];
    let example = Example::publish(&playground, "argo-cd", "hub/rollout.yaml", &files).await;
    let path = |file: &str| example.dir.join(file).display().to_string();
    patch_keeps_other_settings(&hub, &path("health-check.yaml")).await;
    hub.ok(&["apply", "-f", &path("bootstrap.yaml")]).await.unwrap();

    example.run(&CentralArgoCd(&playground)).await;
    cluster_with_exec_credentials_can_be_enrolled_later(&playground).await;
    argo_cd.stop().await;
    stop_fleet(playground).await;
}

/// Applies the guide's patch to an `argocd-cm` that already has a setting and a health check.
async fn patch_keeps_other_settings(hub: &Kubectl, file: &str) {
    let existing = json!({"url": "https://argocd.example.com",
                          "resource.customizations.health.example.com_Widget": "return {status = 'Healthy'}"});
    let patch = ["patch", "configmap", "argocd-cm", "-n", NAMESPACE, "-o=jsonpath={.data}"];
    hub.ok(&[&patch[..], &["-p", &json!({"data": existing}).to_string()]].concat()).await.unwrap();
    let mut data: Value = hub.ok(&[&patch[..], &["--patch-file", file]].concat()).await.unwrap().parse().unwrap();
    data.as_object_mut().unwrap().retain(|key, _| !key.ends_with("_ClusterScopeRollout"));
    assert_eq!(data, existing);
}

/// Returns the Secret of a cluster whose token comes from a command, as on EKS and GKE.
async fn exec_cluster_secret(playground: &Playground, member: &str) -> String {
    let kubectl = member_kubectl(playground, member);
    kubectl.ok(&["create", "serviceaccount", "argocd"]).await.unwrap();
    let bind =
        ["create", "clusterrolebinding", "argocd", "--clusterrole=cluster-admin", "--serviceaccount=default:argocd"];
    kubectl.ok(&bind).await.unwrap();
    let token = kubectl.ok(&["create", "token", "argocd"]).await.unwrap();
    let version = "client.authentication.k8s.io/v1beta1";
    let credential = json!({"apiVersion": version, "kind": "ExecCredential", "status": {"token": token.trim()}});
    let cluster = &admin_kubeconfig(playground, member)["clusters"][0]["cluster"];
    let config = json!({"execProviderConfig": {"apiVersion": version, "command": "echo", "args": [credential.to_string()]},
                        "tlsClientConfig": {"caData": cluster["certificate-authority-data"]}});
    cluster_secret(member, &cluster["server"], &config).to_string()
}

async fn cluster_with_exec_credentials_can_be_enrolled_later(playground: &Playground) {
    let hub = playground.kubectl();
    let secrets = hub.ok(&["get", "secrets", "-n", crds::REMOTE_AGENT_NAMESPACE, "-o=name"]).await.unwrap();
    assert!(!secrets.contains("prod-"), "no credentials are copied: {secrets}");
    let payload =
        "workload: {kind: StatefulSet, namespace: shop, name: ledger, images: {app: 'registry.example.com/ledger:v2'}}";
    apply(playground, &rollout_of("ledger", &format!("targetClusters: [{EAST}]"), payload, STRATEGY)).await;
    let message =
        wait_for_reason(playground, "ledger", "MemberUnreachable").await.waiting_on.unwrap().message_with_steps();
    assert_contains_all(&message, &[EAST, "kubectl clusterrollout enroll"]);
    let kubeconfig = playground.member(EAST).unwrap().kubeconfig().to_str().unwrap();
    playground.plugin().ok(&["enroll", EAST, "--agentless", "--member-kubeconfig", kubeconfig]).await.unwrap();
    // The member still follows its origin, and keeps its new connection.
    hub.ok(&["label", "secret", "-n", NAMESPACE, EAST, "tier=gold"]).await.unwrap();
    let get = ["get", "membercluster", EAST, "-o=jsonpath={.metadata.labels.tier} {.spec.connection.type}"];
    wait_for_output(&hub, &get, "gold Kubeconfig").await;
    wait_for_phase(playground, "ledger", Phase::Succeeded).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn canary_works_with_real_argo_cd_once_fields_are_ignored() {
    let dir = TestDir::new("argo-cd").unwrap();
    let playground = start_fleet(options(&dir, &MEMBERS)).await;
    let repository = repository(dir.path()).await;
    let argo_cd = ArgoCd::start(&playground, dir.path(), ResourceHealth::InApplication).await;
    playground
        .kubectl()
        .apply_server_side(&cluster_secrets_and_application_set(&playground, &repository))
        .await
        .unwrap();
    for member in MEMBERS {
        wait_for_sync(&playground, member).await;
    }

    revision_rolls_out_once_application_set_ignores_it(&playground).await;
    image_is_reverted_until_argo_cd_ignores_it(&playground).await;
    argo_cd.stop().await;
    stop_fleet(playground).await;
}

/// An Application with `selfHeal` and its own repository.
struct Application<'a> {
    /// The cluster that runs Argo CD.
    host: Kubectl,
    /// The cluster that gets the object, and its name in Argo CD.
    destination: (Kubectl, &'a str),
    repository: PathBuf,
    name: &'a str,
}

impl Source for Application<'_> {
    fn destination(&self) -> Kubectl {
        self.destination.0.clone()
    }

    async fn publish(&self, object: &Value, tag: &str) {
        std::fs::create_dir_all(&self.repository).unwrap();
        git(&self.repository, &["init", "--quiet", "--initial-branch=main"]).await;
        std::fs::write(self.repository.join("object.yaml"), crds::yaml::to_string(object).unwrap()).unwrap();
        commit(&self.repository, tag).await;
        git(&self.repository, &["tag", tag]).await;
        let url = format!("file://{}", self.repository.display());
        let options = ["RespectIgnoreDifferences=true", &format!("ServerSideApply={}", self.name.ends_with("-ssa"))];
        let application = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application",
            "metadata": {"namespace": NAMESPACE, "name": self.name, "annotations": {"argocd.argoproj.io/refresh": "hard"}},
            "spec": {"project": "default", "destination": {"name": self.destination.1},
                     "source": {"repoURL": url, "path": ".", "targetRevision": tag},
                     "syncPolicy": {"automated": {"selfHeal": true}, "syncOptions": options}}});
        self.host.apply_server_side(&application.to_string()).await.unwrap();
    }

    async fn ignore(&self, rule: &str) {
        let patch = format!("spec: {{{rule}}}");
        self.host
            .ok(&["patch", "application", "-n", NAMESPACE, self.name, "--type=merge", "-p", &patch])
            .await
            .unwrap();
    }
}

/// The member's agent can read the Applications of its own Argo CD, but not those of the central one. A name that ends in `-ssa`
/// selects server-side apply.
#[tokio::test(flavor = "multi_thread")]
async fn rule_89_pause_and_pod_canary_survive_real_argo_cd() {
    let dir = TestDir::new("argo-cd-sync").unwrap();
    let playground = start_fleet(Options::new(dir.path(), 0, 1).named(&[EAST])).await;
    let (hub, member) = (playground.kubectl(), member_kubectl(&playground, EAST));
    let mut installations = Vec::new();
    for (name, cluster) in [("central", playground.hub()), ("local", playground.member(EAST).unwrap())] {
        cluster.kubectl().ok(&["create", "namespace", NAMESPACE]).await.unwrap();
        installations.push(ArgoCd::start_in(cluster, &dir.path().join(name), ResourceHealth::InCache).await);
    }
    hub.apply_server_side(&admin_cluster_secret(&playground, EAST).to_string()).await.unwrap();
    let application = |host: &Kubectl, destination: &Kubectl, cluster, name| Application {
        host: host.clone(),
        destination: (destination.clone(), cluster),
        repository: dir.path().join("git").join(name),
        name,
    };
    let canaries = [
        ("plain", GitWorkload::plain()),
        ("all-fields", GitWorkload::with_all_fields()),
        ("all-fields-ssa", GitWorkload::with_all_fields()),
        ("only-type", GitWorkload::with(json!({"strategy": {"type": "RollingUpdate"}}))),
        ("partitioned", GitWorkload::partitioned()),
        ("central-plain-ssa", GitWorkload::plain()),
        ("central-all-fields", GitWorkload::with_all_fields()),
    ]
    .map(async |(name, workload)| {
        let (host, cluster) = if name.starts_with("central") { (&hub, EAST) } else { (&member, "in-cluster") };
        workload.has_a_canary(&playground, &application(host, &member, cluster, name), name).await;
    });
    let pauses = ["paused", "paused-ssa"].map(async |name| {
        pause_survives_unless_git_sets_it(&playground, &application(&hub, &hub, "in-cluster", name), name, false).await;
    });
    tokio::join!(futures::future::join_all(canaries), futures::future::join_all(pauses));
    for argo_cd in installations {
        argo_cd.stop().await;
    }
    stop_fleet(playground).await;
}

/// The three pods take 90s, and the progress deadline is 60s.
#[tokio::test(flavor = "multi_thread")]
async fn rule_85_slow_update_of_another_cluster_succeeds_with_real_argo_cd() {
    slow_release_succeeds_and_bad_one_is_rolled_back(ResourceHealth::InApplication).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_85_slow_update_without_health_messages_succeeds_with_real_argo_cd() {
    slow_release_succeeds_and_bad_one_is_rolled_back(ResourceHealth::InCache).await;
}

async fn slow_release_succeeds_and_bad_one_is_rolled_back(health: ResourceHealth) {
    let dir = TestDir::new("argo-cd-slow").unwrap();
    let playground = start_fleet(options(&dir, &MEMBERS)).await;
    let objects = cluster_secrets_and_application_set(&playground, &repository(dir.path()).await);
    let argo_cd = ArgoCd::start(&playground, dir.path(), health).await;
    playground.kubectl().apply_server_side(&objects).await.unwrap();
    let ignore = "spec: {ignoreApplicationDifferences: [{jsonPointers: [/spec/source/targetRevision]}]}";
    patch_object(&playground, &["applicationset", "checkout"], ignore).await;
    wait_for_sync(&playground, EAST).await;

    let pods = Pods::of_workload(&playground, EAST, "checkout").await;
    let on_east = |tag| revision_rollout(tag).replace(&targets(), &format!("targetClusters: [{EAST}]"));
    apply(&playground, &on_east("slow")).await;
    pods.wait_for(3, "updated", |pod| pod.tag == "v3").await;
    wait_for_phase(&playground, "revision", Phase::Succeeded).await;
    // Without health messages, only the Deployment's own deadline shows that it is stuck.
    apply(&playground, &on_east(if health == ResourceHealth::InCache { "degraded" } else { "bad" })).await;
    wait_for_image(&playground, EAST, BAD).await;
    wait_for_phase(&playground, "revision", Phase::RolledBack).await;
    assert_eq!(members_with(&playground, V3).await, [EAST]);
    argo_cd.stop().await;
    stop_fleet(playground).await;
}

fn targets() -> String {
    format!("targetClusters: [{}]", MEMBERS.join(", "))
}

fn revision_rollout(tag: &str) -> String {
    let workload = "apiVersion: argoproj.io/v1alpha1, kind: Application, location: Hub, namespace: argocd, \
                    name: 'checkout-{{cluster}}'";
    let payload = format!("workload: {{{workload}, set: [{{path: spec.source.targetRevision, value: {tag}}}]}}");
    rollout_of("revision", &targets(), &payload, STRATEGY)
}

async fn revision_rolls_out_once_application_set_ignores_it(playground: &Playground) {
    apply(playground, &revision_rollout("v2")).await;
    let message =
        wait_for_reason(playground, "revision", "ManagedByGitOps").await.waiting_on.unwrap().message_with_steps();
    assert!(message.contains("Argo CD ApplicationSet argocd/checkout"), "{message}");
    assert_eq!(members_with(playground, V1).await, MEMBERS, "no member is updated");
    let snippet = message.split("To ignore the field, set spec.").nth(1).unwrap().split("}]").next().unwrap();
    let patch = format!("spec: {{{snippet}}}]}}");
    patch_object(playground, &["applicationset", "checkout"], &patch).await;
    wait_for_image(playground, MEMBERS[0], V2).await;
    wait_for_phase(playground, "revision", Phase::Succeeded).await;
    assert_eq!(
        members_with(playground, V2).await,
        MEMBERS,
        "the gate does not evaluate an application's previous state"
    );
}

async fn image_is_reverted_until_argo_cd_ignores_it(playground: &Playground) {
    apply(playground, &rollout("image", &targets(), V3, STRATEGY)).await;
    let message =
        wait_for_reason(playground, "image", "ManagedByGitOps").await.waiting_on.unwrap().message_with_steps();
    assert_eq!(
        members_with(playground, V3).await,
        Vec::<String>::new(),
        "the image was reverted and is not applied again: {message}"
    );
    let snippet = message
        .split("To ignore the field, set spec.")
        .nth(1)
        .unwrap()
        .split(" and RespectIgnoreDifferences")
        .next()
        .unwrap();
    // For a generated application, these settings belong in the template.
    let options = "syncPolicy: {syncOptions: [RespectIgnoreDifferences=true]}";
    let patch = format!("spec: {{template: {{spec: {{{snippet}, {options}}}}}}}");
    patch_object(playground, &["applicationset", "checkout"], &patch).await;
    wait_for("the applications to have ignoreDifferences", TIMEOUT, || async {
        let path = "jsonpath={.items[*].spec.ignoreDifferences}";
        let all = playground.kubectl().ok(&["get", "applications", "-n", NAMESPACE, "-o", path]).await?;
        Ok(if all.matches("containers/0/image").count() == MEMBERS.len() { Ok(()) } else { Err(all) })
    })
    .await
    .unwrap();
    playground.plugin().ok(&["retry", "image", "--reason", "Argo CD ignores the image"]).await.unwrap();
    wait_for_phase(playground, "image", Phase::Succeeded).await;
    assert_eq!(members_with(playground, V3).await, MEMBERS);
}

async fn patch_object(playground: &Playground, object: &[&str; 2], patch: &str) {
    let patch: Value = crds::yaml::from_str(patch).unwrap();
    let patch = patch.to_string();
    let command = ["patch", object[0], "-n", NAMESPACE, object[1], "--type=merge", "-p", &patch];
    playground.kubectl().ok(&command).await.unwrap();
}

async fn wait_for_sync(playground: &Playground, member: &str) {
    let name = format!("checkout-{member}");
    wait_for(&format!("{name} to be synced"), TIMEOUT, || async {
        let application = playground.kubectl().ok(&["get", "application", "-n", NAMESPACE, &name, "-o", "json"]).await;
        let application: Value = serde_json::from_str(&application.unwrap_or_else(|_| "{}".to_owned()))?;
        let status = &application["status"];
        let is_synced = status["sync"]["status"] == "Synced" && status["health"]["status"] == "Healthy";
        Ok(if is_synced { Ok(()) } else { Err(status.to_string()) })
    })
    .await
    .unwrap();
}

impl ArgoCd {
    async fn start(playground: &Playground, dir: &Path, health: ResourceHealth) -> Self {
        Self::start_in(playground.hub(), dir, health).await
    }

    async fn start_in(cluster: &ControlPlane, dir: &Path, health: ResourceHealth) -> Self {
        let assets = Assets::ensure(&Tool::ARGO_CD, &Progress::stderr()).await.unwrap();
        let logs = dir.join("argo-cd");
        std::fs::create_dir_all(&logs).unwrap();
        let ports: Vec<Port> = (0..8).map(|_| Port::reserve().unwrap()).collect();
        let number = |index: usize| ports[index].number().to_string();
        let address_at = |index: usize| format!("127.0.0.1:{}", ports[index].number());
        let crd_files = crd_files().await;
        let kubectl = cluster.kubectl();
        for file in &crd_files {
            kubectl.apply_server_side(&std::fs::read_to_string(file).unwrap()).await.unwrap();
        }
        kubectl.wait_for_resources(&["applications", "applicationsets", "appprojects"]).await.unwrap();
        kubectl.apply_server_side(&settings_manifest()).await.unwrap();
        let kubeconfig = cluster.kubeconfig().display().to_string();
        let launch = |tool: Tool| {
            let home = logs.display().to_string();
            Launch::new(assets.path(tool)).env("ARGOCD_GPG_ENABLED", "false").env("HOME", &home).env("TMPDIR", &home)
        };
        let controller = |tool: Tool| {
            // Argo CD then reaches its own cluster through the kubeconfig.
            launch(tool).env("ARGOCD_FAKE_IN_CLUSTER", "true").env("KUBECONFIG", &kubeconfig).args([
                "--namespace",
                NAMESPACE,
                "--repo-server-plaintext",
            ])
        };
        let ready = |address: &str, path: &str| Readiness::Http { url: format!("http://{address}{path}"), ca: None };
        let redis = launch(Tool::Miniredis).arg(address_at(0));
        // The repo server always runs this script of its image, but no test needs a signature.
        std::os::unix::fs::symlink("/usr/bin/true", logs.join("git-verify-wrapper.sh")).unwrap();
        let repositories = launch(Tool::ArgocdRepoServer)
            .env("PATH", &format!("{}:{}", logs.display(), std::env::var("PATH").unwrap()))
            .args(["--disable-tls", "--address", "127.0.0.1", "--port", &number(1), "--redis", &address_at(0)])
            .args(["--client-ca-path=", "--metrics-address", "127.0.0.1", "--metrics-port", &number(2)]);
        let applications = controller(Tool::ArgocdApplicationController).args([
            "--repo-server",
            &address_at(1),
            "--redis",
            &address_at(0),
            "--metrics-port",
            &number(3),
            &format!("--persist-resource-health={}", health == ResourceHealth::InApplication),
            "--app-resync",
            "10",
            "--app-resync-jitter=0",
        ]);
        let sets = controller(Tool::ArgocdApplicationsetController)
            .args([
                "--argocd-repo-server",
                &address_at(1),
                "--metrics-addr",
                &address_at(4),
                "--probe-addr",
                &address_at(5),
            ])
            .args(["--webhook-addr", &address_at(6)]);
        let parts = vec![
            Part::new("miniredis", redis, &logs, Readiness::Immediate),
            Part::new("repo-server", repositories, &logs, ready(&address_at(2), "/healthz?full=false")),
            Part::new("application-controller", applications, &logs, ready(&address_at(3), "/healthz")),
            Part::new("applicationset-controller", sets, &logs, ready(&address_at(4), "/metrics")),
        ];
        for part in &parts {
            part.start().await.unwrap();
        }
        Self { parts, _ports: ports }
    }

    async fn stop(self) {
        for part in &self.parts {
            part.stop().await;
        }
    }
}

/// Creates a Git repository with one tagged version of the checkout Deployment per image.
async fn repository(dir: &Path) -> String {
    let work = dir.join("git");
    std::fs::create_dir_all(&work).unwrap();
    git(&work, &["init", "--quiet", "--initial-branch=main"]).await;
    let mut slow = checkout(V3);
    slow["spec"]["minReadySeconds"] = json!(30);
    let mut degraded = checkout(BAD);
    degraded["spec"]["progressDeadlineSeconds"] = json!(60);
    for (tag, deployment) in
        [("v1", checkout(V1)), ("v2", checkout(V2)), ("slow", slow), ("bad", checkout(BAD)), ("degraded", degraded)]
    {
        std::fs::write(work.join("checkout.yaml"), crds::yaml::to_string(&deployment).unwrap()).unwrap();
        commit(&work, tag).await;
        git(&work, &["tag", tag]).await;
    }
    format!("file://{}", work.display())
}

/// Returns the settings and default project that an Argo CD installation provides.
fn settings_manifest() -> String {
    let labels = json!({"app.kubernetes.io/part-of": "argocd"});
    let metadata = |name: &str| json!({"namespace": NAMESPACE, "name": name, "labels": labels});
    let anywhere = json!({"group": "*", "kind": "*"});
    let items = [
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata("argocd-cm")}),
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata("argocd-secret"),
               "stringData": {"server.secretkey": "only for this test"}}),
        json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "AppProject", "metadata": metadata("default"),
               "spec": {"sourceRepos": ["*"], "destinations": [{"namespace": "*", "server": "*"}],
                        "clusterResourceWhitelist": [anywhere]}}),
    ];
    json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string()
}

fn admin_kubeconfig(playground: &Playground, member: &str) -> Value {
    crds::yaml::from_str(&std::fs::read_to_string(playground.member(member).unwrap().kubeconfig()).unwrap()).unwrap()
}

fn cluster_secret(member: &str, server: &Value, config: &Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret",
           "metadata": {"namespace": NAMESPACE, "name": member, "labels": {"argocd.argoproj.io/secret-type": "cluster"}},
           "stringData": {"name": member, "server": server, "config": config.to_string()}})
}

fn admin_cluster_secret(playground: &Playground, member: &str) -> Value {
    let kubeconfig = admin_kubeconfig(playground, member);
    let (cluster, user) = (&kubeconfig["clusters"][0]["cluster"], &kubeconfig["users"][0]["user"]);
    let tls = json!({"caData": cluster["certificate-authority-data"], "certData": user["client-certificate-data"],
                     "keyData": user["client-key-data"]});
    cluster_secret(member, &cluster["server"], &json!({"tlsClientConfig": tls}))
}

/// Returns the cluster Secrets and an `ApplicationSet` that generates one application per cluster.
fn cluster_secrets_and_application_set(playground: &Playground, repository: &str) -> String {
    let clusters = MEMBERS.map(|member| {
        let mut secret = admin_cluster_secret(playground, member);
        secret["metadata"]["labels"]["env"] = "prod".into();
        secret
    });
    let template = json!({
        "metadata": {"name": "checkout-{{name}}"},
        "spec": {"project": "default", "destination": {"server": "{{server}}"},
                 "source": {"repoURL": repository, "path": ".", "targetRevision": "v1"},
                 "syncPolicy": {"automated": {"selfHeal": true}}},
    });
    let generator = json!({"clusters": {"selector": {"matchLabels": {"env": "prod"}}}});
    let set = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "ApplicationSet",
                     "metadata": {"namespace": NAMESPACE, "name": "checkout"},
                     "spec": {"generators": [generator], "template": template}});
    let items: Vec<Value> = clusters.into_iter().chain([set]).collect();
    json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string()
}

/// Returns the paths of the Argo CD CRDs in its Go module.
async fn crd_files() -> Vec<PathBuf> {
    let dir = gitops::module("argo-cd", "github.com/argoproj/argo-cd/v3").await.join("manifests/crds");
    ["application", "applicationset", "appproject"].map(|name| dir.join(format!("{name}-crd.yaml"))).into()
}
