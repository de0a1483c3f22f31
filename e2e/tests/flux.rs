//! Flux itself in two members: a canary of an artefact's tag, and a workload that Flux brings back to what Git says.
//!
//! `make test-others` runs this: it compiles source-controller and kustomize-controller.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::gitops::{self, BAD, MEMBERS, STRATEGY, checkout};
use common::{
    V1, V2, V3, apply, down, members_with, rollout, rollout_of, until, until_image, until_phase, until_waiting, up,
};
use crds::Phase;
use e2e::assets::{Assets, Program};
use e2e::harness::TestFolder;
use e2e::part::{Part, Ready};
use e2e::playground::{Options, Playground};
use e2e::ports::Port;
use e2e::process::Launch;
use e2e::progress::Progress;
use serde_json::json;
use tokio::process::Command;

/// A registry, and a Flux for each member.
struct Flux {
    parts: Vec<Arc<Part>>,
    ports: Vec<Port>,
    crane: PathBuf,
    registry: String,
}

#[tokio::test(flavor = "multi_thread")]
async fn flux_itself_follows_a_canary_and_lets_go_of_an_image() {
    let folder = TestFolder::new("flux").unwrap();
    let rules = json!([{"apiGroups": ["source.toolkit.fluxcd.io"], "resources": ["ocirepositories"]}]);
    let playground = up(Options::new(folder.path(), 2, 1).named(&MEMBERS).with_manifests("shop", rules)).await;
    let flux = Flux::start(&playground, folder.path()).await;
    for (tag, image) in [("v1", V1), ("v2", V2), ("bad", BAD)] {
        flux.push(folder.path(), tag, image).await;
    }
    for member in MEMBERS {
        let kubectl = playground.member(member).unwrap().kubectl();
        kubectl.apply_server_side(&flux.objects()).await.unwrap();
    }
    a_tag_goes_out_and_a_bad_one_comes_back(&playground).await;
    what_git_says_comes_back_until_flux_lets_go(&playground).await;
    for part in &flux.parts {
        part.stop().await;
    }
    drop(flux.ports);
    down(playground).await;
}

fn targets() -> String {
    format!("targetClusters: [{}]", MEMBERS.join(", "))
}

fn tag(tag: &str) -> String {
    let workload = "apiVersion: source.toolkit.fluxcd.io/v1, kind: OCIRepository, namespace: shop, name: shop";
    let payload = format!("workload: {{{workload}, set: [{{path: spec.ref.tag, value: {tag}}}]}}");
    rollout_of("source", &targets(), &payload, STRATEGY)
}

async fn a_tag_goes_out_and_a_bad_one_comes_back(playground: &Playground) {
    apply(playground, &tag("v2")).await;
    until_image(playground, MEMBERS[0], V2).await;
    until_phase(playground, "source", Phase::Succeeded).await;
    assert_eq!(members_with(playground, V2).await, MEMBERS, "no gate judges what a source had before");
    apply(playground, &tag("bad")).await;
    until_image(playground, MEMBERS[0], BAD).await;
    let status = until_phase(playground, "source", Phase::RolledBack).await;
    assert_eq!(status.counts.failed, 1);
    assert_eq!(members_with(playground, V2).await, MEMBERS);
    let said = playground.kubectl().ok(&["describe", "csro", "source"]).await.unwrap();
    assert!(said.contains("Kustomization shop/shop, which uses it"), "{said}");
}

async fn what_git_says_comes_back_until_flux_lets_go(playground: &Playground) {
    apply(playground, &rollout("checkout", &targets(), V3, STRATEGY)).await;
    let status = until_waiting(playground, "checkout", "OwnedByGit").await;
    assert_eq!(members_with(playground, V2).await, MEMBERS, "nobody was touched");
    let said = status.waiting_on.unwrap().message;
    let lines = said.split("spec.ignore: ").nth(1).unwrap().split(" (Flux").next().unwrap();
    for member in MEMBERS {
        let kubectl = playground.member(member).unwrap().kubectl();
        let patch = format!("spec: {{ignore: {lines}}}");
        kubectl.ok(&["patch", "kustomization", "-n", "shop", "shop", "--type=merge", "-p", &patch]).await.unwrap();
    }
    until_phase(playground, "checkout", Phase::Succeeded).await;
    // Two of its rounds later it still lets go.
    tokio::time::sleep(Duration::from_secs(25)).await;
    assert_eq!(members_with(playground, V3).await, MEMBERS);
    until(playground, "checkout", "to have no trouble", |status| status.counts.healthy == 2).await;
}

impl Flux {
    async fn start(playground: &Playground, folder: &Path) -> Self {
        let assets = Assets::ensure(&Program::FLUX, &Progress::stderr()).await.unwrap();
        let logs = folder.join("flux");
        std::fs::create_dir_all(&logs).unwrap();
        let port = Port::take().unwrap();
        let registry = format!("127.0.0.1:{}", port.number());
        let crane = assets.path(Program::Crane).to_path_buf();
        let parts = vec![common::registry::at(&registry, &crane, &logs)];
        let mut flux = Self { parts, ports: vec![port], crane, registry };
        let definitions = definitions().await;
        for member in MEMBERS {
            let plane = playground.member(member).unwrap();
            for file in &definitions {
                plane.kubectl().apply_server_side(&std::fs::read_to_string(file).unwrap()).await.unwrap();
            }
            plane.kubectl().await_resources(&["kustomizations", "ocirepositories"]).await.unwrap();
            for program in [Program::SourceController, Program::KustomizeController] {
                let ports = [0; 3].map(|_| Port::take().unwrap());
                let [health, metrics, storage] = [0, 1, 2].map(|index| format!("127.0.0.1:{}", ports[index].number()));
                let mut launch = Launch::new(assets.path(program))
                    .env("KUBECONFIG", &plane.kubeconfig().display().to_string())
                    .env("RUNTIME_NAMESPACE", "shop")
                    .args(["--health-addr", &health, "--metrics-addr", &metrics]);
                if program == Program::SourceController {
                    let data = logs.join(format!("{member}-artifacts"));
                    std::fs::create_dir_all(&data).unwrap();
                    launch = launch.arg("--storage-path").arg(data);
                    launch = launch.args(["--storage-addr", &storage, "--storage-adv-addr", &storage]);
                }
                let ready = Ready::Http { url: format!("http://{health}/readyz"), ca: None };
                flux.parts.push(Part::new(&format!("{member}/{}", program.name()), launch, &logs, ready));
                flux.ports.extend(ports);
            }
        }
        for part in &flux.parts {
            part.start().await.unwrap();
        }
        flux
    }

    /// Puts the checkout with this image into the registry, as `flux push artifact` does.
    async fn push(&self, folder: &Path, tag: &str, image: &str) {
        let folder = folder.join(tag);
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join("checkout.yaml"), checkout(image).to_string()).unwrap();
        let layer = folder.with_extension("tar.gz");
        let archive = Command::new("tar").arg("-czf").arg(&layer).arg("-C").arg(&folder).arg("checkout.yaml").status();
        assert!(archive.await.unwrap().success());
        let name = format!("{}/shop:{tag}", self.registry);
        let append = Command::new(&self.crane).args(["append", "--insecure", "-t", &name, "-f"]).arg(&layer).output();
        let output = append.await.unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// A source with the first tag, and what applies it every ten seconds and waits for its health.
    fn objects(&self) -> String {
        let url = format!("oci://{}/shop", self.registry);
        let objects = [
            json!({"apiVersion": "source.toolkit.fluxcd.io/v1", "kind": "OCIRepository", "metadata": {"namespace": "shop", "name": "shop"},
                   "spec": {"interval": "10s", "url": url, "insecure": true, "ref": {"tag": "v1"}}}),
            json!({"apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": "Kustomization", "metadata": {"namespace": "shop", "name": "shop"},
                   "spec": {"interval": "10s", "timeout": "10s", "retryInterval": "5s", "prune": true, "wait": true, "path": "./",
                            "sourceRef": {"kind": "OCIRepository", "name": "shop"}}}),
        ];
        json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string()
    }
}

/// The files with Flux's definitions, out of the modules of its controllers.
async fn definitions() -> Vec<PathBuf> {
    let mut files = Vec::new();
    for name in ["source-controller", "kustomize-controller"] {
        let folder = gitops::module("flux", &format!("github.com/fluxcd/{name}")).await.join("config/crd/bases");
        files.extend(std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()));
    }
    files
}
