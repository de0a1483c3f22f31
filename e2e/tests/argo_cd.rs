//! Argo CD itself on the hub, with an application for each of two clusters: a canary of a revision, a bad one, and what Argo CD
//! brings back until it lets go.
//!
//! `make test-others` runs this: it compiles Argo CD's controllers.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use common::gitops::{self, BAD, MEMBERS, STRATEGY, checkout};
use common::{
    PATIENCE, V1, V2, V3, apply, down, members_with, rollout, rollout_of, until_image, until_phase, until_waiting, up,
};
use crds::Phase;
use e2e::assets::{Assets, Program};
use e2e::harness::{TestFolder, wait_for};
use e2e::part::{Part, Ready};
use e2e::playground::{Options, Playground};
use e2e::ports::Port;
use e2e::process::Launch;
use e2e::progress::Progress;
use serde_json::{Value, json};
use tokio::process::Command;

const NAMESPACE: &str = "argocd";

/// Argo CD on the hub, without its own page and login.
struct ArgoCd {
    parts: Vec<Arc<Part>>,
    _ports: Vec<Port>,
}

#[tokio::test(flavor = "multi_thread")]
async fn argo_cd_itself_follows_a_canary_over_its_clusters_and_lets_go_of_an_image() {
    let folder = TestFolder::new("argo-cd").unwrap();
    let rules = json!([{"apiGroups": ["argoproj.io"], "resources": ["applications"]}]);
    let options = Options::new(folder.path(), 2, 1).named(&MEMBERS).with_manifests(NAMESPACE, rules);
    // The members are known to Argo CD alone.
    let options = options.with_apart(&MEMBERS).with_inventory("argo-cd", NAMESPACE);
    let playground = up(Options { hub_member: true, ..options }).await;
    let repository = repository(folder.path()).await;
    let argo_cd = ArgoCd::start(&playground, folder.path()).await;
    playground.kubectl().apply_server_side(&objects(&playground, &repository)).await.unwrap();
    for member in MEMBERS {
        until_synced(&playground, member).await;
    }

    a_revision_goes_out_once_its_application_set_lets_go(&playground).await;
    a_bad_one_comes_back(&playground).await;
    what_git_says_comes_back_until_argo_cd_lets_go(&playground).await;
    for part in &argo_cd.parts {
        part.stop().await;
    }
    down(playground).await;
}

fn targets() -> String {
    format!("targetClusters: [{}]", MEMBERS.join(", "))
}

fn revision(tag: &str) -> String {
    let workload = "apiVersion: argoproj.io/v1alpha1, kind: Application, location: Hub, namespace: argocd, \
                    name: 'checkout-{{cluster}}'";
    let payload = format!("workload: {{{workload}, set: [{{path: spec.source.targetRevision, value: {tag}}}]}}");
    rollout_of("revision", &targets(), &payload, STRATEGY)
}

async fn a_revision_goes_out_once_its_application_set_lets_go(playground: &Playground) {
    apply(playground, &revision("v2")).await;
    let said = until_waiting(playground, "revision", "OwnedByGit").await.waiting_on.unwrap().message;
    assert!(said.contains("Argo CD's ApplicationSet argocd/checkout"), "{said}");
    assert_eq!(members_with(playground, V1).await, MEMBERS, "nobody was touched");
    let lines = said.split("it needs spec.").nth(1).unwrap().split("}]").next().unwrap();
    let patch = format!("spec: {{{lines}}}]}}");
    patch_object(playground, &["applicationset", "checkout"], &patch).await;
    until_image(playground, MEMBERS[0], V2).await;
    until_phase(playground, "revision", Phase::Succeeded).await;
    assert_eq!(members_with(playground, V2).await, MEMBERS, "no gate judges what an application had before");
}

async fn a_bad_one_comes_back(playground: &Playground) {
    apply(playground, &revision("bad")).await;
    until_image(playground, MEMBERS[0], BAD).await;
    let status = until_phase(playground, "revision", Phase::RolledBack).await;
    assert_eq!(status.counts.failed, 1);
    for member in MEMBERS {
        until_image(playground, member, V2).await;
    }
}

async fn what_git_says_comes_back_until_argo_cd_lets_go(playground: &Playground) {
    apply(playground, &rollout("image", &targets(), V3, STRATEGY)).await;
    let said = until_waiting(playground, "image", "OwnedByGit").await.waiting_on.unwrap().message;
    assert_eq!(members_with(playground, V3).await, Vec::<String>::new(), "it came back, and nothing fights on: {said}");
    let lines = said.split("it needs spec.").nth(1).unwrap().split(" and RespectIgnoreDifferences").next().unwrap();
    // Of an application that is made from a template they have to be there.
    let options = "syncPolicy: {syncOptions: [RespectIgnoreDifferences=true]}";
    let patch = format!("spec: {{template: {{spec: {{{lines}, {options}}}}}}}");
    patch_object(playground, &["applicationset", "checkout"], &patch).await;
    wait_for("the applications to have the lines", PATIENCE, || async {
        let path = "jsonpath={.items[*].spec.ignoreDifferences}";
        let all = playground.kubectl().ok(&["get", "applications", "-n", NAMESPACE, "-o", path]).await?;
        Ok(if all.matches("containers/0/image").count() == MEMBERS.len() { Ok(()) } else { Err(all) })
    })
    .await
    .unwrap();
    playground.plugin().ok(&["retry", "image", "--why", "Argo CD lets go"]).await.unwrap();
    until_phase(playground, "image", Phase::Succeeded).await;
    assert_eq!(members_with(playground, V3).await, MEMBERS);
}

async fn patch_object(playground: &Playground, object: &[&str; 2], patch: &str) {
    let patch: Value = crds::yaml::from_str(patch).unwrap();
    let patch = patch.to_string();
    let command = ["patch", object[0], "-n", NAMESPACE, object[1], "--type=merge", "-p", &patch];
    playground.kubectl().ok(&command).await.unwrap();
}

async fn until_synced(playground: &Playground, member: &str) {
    let name = format!("checkout-{member}");
    wait_for(&format!("{name} to be synced"), PATIENCE, || async {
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
    async fn start(playground: &Playground, folder: &Path) -> Self {
        let assets = Assets::ensure(&Program::ARGO_CD, &Progress::stderr()).await.unwrap();
        let logs = folder.join("argo-cd");
        std::fs::create_dir_all(&logs).unwrap();
        let ports: Vec<Port> = (0..8).map(|_| Port::take().unwrap()).collect();
        let number = |index: usize| ports[index].number().to_string();
        let at = |index: usize| format!("127.0.0.1:{}", ports[index].number());
        let definitions = definitions().await;
        let kubectl = playground.kubectl();
        for file in &definitions {
            kubectl.apply_server_side(&std::fs::read_to_string(file).unwrap()).await.unwrap();
        }
        kubectl.await_resources(&["applications", "applicationsets", "appprojects"]).await.unwrap();
        kubectl.apply_server_side(&settings()).await.unwrap();
        let kubeconfig = playground.hub().kubeconfig().display().to_string();
        let launch = |program: Program| {
            Launch::new(assets.path(program))
                .env("ARGOCD_GPG_ENABLED", "false")
                .env("HOME", &logs.display().to_string())
        };
        let controller = |program: Program| {
            launch(program).env("KUBECONFIG", &kubeconfig).args(["--namespace", NAMESPACE, "--repo-server-plaintext"])
        };
        let ready = |address: &str, path: &str| Ready::Http { url: format!("http://{address}{path}"), ca: None };
        let redis = launch(Program::Miniredis).arg(at(0));
        let repositories = launch(Program::ArgocdRepoServer)
            .args(["--disable-tls", "--address", "127.0.0.1", "--port", &number(1), "--redis", &at(0)])
            .args(["--metrics-address", "127.0.0.1", "--metrics-port", &number(2)]);
        let applications = controller(Program::ArgocdApplicationController).args([
            "--repo-server",
            &at(1),
            "--redis",
            &at(0),
            "--metrics-port",
            &number(3),
            "--app-resync",
            "10",
        ]);
        let sets = controller(Program::ArgocdApplicationsetController)
            .args(["--argocd-repo-server", &at(1), "--metrics-addr", &at(4), "--probe-addr", &at(5)])
            .args(["--webhook-addr", &at(6)]);
        let parts = vec![
            Part::new("miniredis", redis, &logs, Ready::AtOnce),
            Part::new("repo-server", repositories, &logs, ready(&at(2), "/healthz?full=false")),
            Part::new("application-controller", applications, &logs, ready(&at(3), "/healthz")),
            Part::new("applicationset-controller", sets, &logs, ready(&at(4), "/metrics")),
        ];
        for part in &parts {
            part.start().await.unwrap();
        }
        Self { parts, _ports: ports }
    }
}

/// A repository with the checkout, in a version for each tag.
async fn repository(folder: &Path) -> String {
    let work = folder.join("git");
    std::fs::create_dir_all(&work).unwrap();
    let git = async |arguments: &[&str]| {
        let identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"];
        let output = Command::new("git").args(identity).args(arguments).current_dir(&work).output().await.unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    };
    git(&["init", "--quiet", "--initial-branch=main"]).await;
    for (tag, image) in [("v1", V1), ("v2", V2), ("bad", BAD)] {
        std::fs::write(work.join("checkout.yaml"), crds::yaml::to_string(&checkout(image)).unwrap()).unwrap();
        git(&["add", "."]).await;
        git(&["commit", "--quiet", "-m", tag]).await;
        git(&["tag", tag]).await;
    }
    format!("file://{}", work.display())
}

/// The settings and the project that Argo CD's installation brings.
fn settings() -> String {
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

/// The clusters, and an application for each of them, made from a template.
fn objects(playground: &Playground, repository: &str) -> String {
    let clusters = MEMBERS.map(|member| {
        let text = std::fs::read_to_string(playground.member(member).unwrap().kubeconfig()).unwrap();
        let kubeconfig: Value = crds::yaml::from_str(&text).unwrap();
        let (cluster, user) = (&kubeconfig["clusters"][0]["cluster"], &kubeconfig["users"][0]["user"]);
        let tls = json!({"caData": cluster["certificate-authority-data"], "certData": user["client-certificate-data"],
                         "keyData": user["client-key-data"]});
        json!({"apiVersion": "v1", "kind": "Secret",
               "metadata": {"namespace": NAMESPACE, "name": member,
                            "labels": {"argocd.argoproj.io/secret-type": "cluster", "env": "prod"}},
               "stringData": {"name": member, "server": cluster["server"],
                              "config": json!({"tlsClientConfig": tls}).to_string()}})
    });
    let template = json!({
        "metadata": {"name": "checkout-{{name}}"},
        "spec": {"project": "default", "destination": {"server": "{{server}}"},
                 "source": {"repoURL": repository, "path": ".", "targetRevision": "v1"},
                 "syncPolicy": {"automated": {"selfHeal": true}}},
    });
    let of_each = json!({"clusters": {"selector": {"matchLabels": {"env": "prod"}}}});
    let set = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "ApplicationSet",
                     "metadata": {"namespace": NAMESPACE, "name": "checkout"},
                     "spec": {"generators": [of_each], "template": template}});
    let items: Vec<Value> = clusters.into_iter().chain([set]).collect();
    json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string()
}

/// The files with Argo CD's definitions, out of its module.
async fn definitions() -> Vec<PathBuf> {
    let folder = gitops::module("argo-cd", "github.com/argoproj/argo-cd/v2").await.join("manifests/crds");
    ["application", "applicationset", "appproject"].map(|name| folder.join(format!("{name}-crd.yaml"))).into()
}
