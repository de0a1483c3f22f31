//! Tests `make publish` against a loopback registry, and follows the installation guide to a first rollout on two members.
//!
//! Run with `make test-release`, because a release build is slow. The nodes load the images from the release directory,
//! and the plugin is installed into the test's directory.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use std::path::Path;
use std::sync::Arc;

use common::assert_contains_all;
use common::docs::{Shell, installation_blocks};
use common::installed::{InstalledFleet, MEMBERS};
use e2e::assets::{Assets, Tool};
use e2e::harness::TestDir;
use e2e::part::Part;
use e2e::ports::Port;
use e2e::progress::Progress;
use release::image::{Architecture, Image};
use serde_json::Value;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// A registry on loopback that stands in for `registry.example.com`.
struct Registry {
    part: Arc<Part>,
    port: Port,
}

impl Registry {
    /// Starts the registry, and links crane into `dir/bin`.
    async fn start(dir: &Path) -> Self {
        let assets = Assets::ensure(&[Tool::Crane], &Progress::stderr()).await.unwrap();
        let (crane, port) = (assets.path(Tool::Crane), Port::reserve().unwrap());
        std::fs::create_dir(dir.join("bin")).unwrap();
        std::os::unix::fs::symlink(crane, dir.join("bin/crane")).unwrap();
        let part = common::registry::prepare(&format!("127.0.0.1:{}", port.number()), crane, dir);
        part.start().await.unwrap();
        Self { part, port }
    }

    fn configure(&self, shell: &Shell) -> Shell {
        shell.with_release().with_env("PUSH_REGISTRY", format!("127.0.0.1:{}", self.port.number()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn installation_guide_leads_from_release_to_first_rollout() {
    assert!(std::env::var_os("IMAGES").is_some(), "IMAGES must name a release directory, as in `make test-release`");
    let fleet = InstalledFleet::empty("from-release", &MEMBERS).await;
    let registry = Registry::start(fleet.dir()).await;
    let shell = registry.configure(&fleet.shell().await).with_env("PLUGIN_BASE_IMAGE", "none");
    shell.run(r#"mkdir target; ln -s "$REPOSITORY/target/dist" target"#).await;
    for block in installation_blocks() {
        // Simulated pods serve no requests, so this is the guide's variant without Prometheus.
        let block = block.replace("--set prometheus.url=http://prometheus.monitoring:9090", "");
        shell.run(&format!("PATH=$PWD/bin:$PATH\n{}", block.replace(", pause: 1m", ""))).await;
    }
    assert_eq!(fleet.generations().await, [2, 2], "each member is changed once");
    let get = ["get", "daemonset", "-n", "rollout-system", "cluster-agent", "-o=jsonpath={..nodeSelector}"];
    assert_contains_all(&fleet.members[0].kubectl().ok(&get).await.unwrap(), &[Architecture::HOST.name()]);
    registry.part.stop().await;
}

/// Runs in a copy of the repository, with text files as binaries.
#[tokio::test(flavor = "multi_thread")]
async fn publish_pushes_each_architecture_and_overwrites_nothing() {
    let dir = TestDir::new("publish").unwrap();
    let registry = Registry::start(dir.path()).await;
    let shell = registry.configure(&Shell::with_tools(dir.path()).await).with_env("REGISTRY", "registry.test/team");
    let run = async |commands: &str| shell.run(&format!("PATH=$PWD/bin:$PATH V={VERSION}\n{commands}")).await;
    run(r#"cp -r "$REPOSITORY"/{Cargo.toml,LICENSE,deploy,scripts} .; mkdir -p target/artifacts macos"#).await;
    write_stand_ins(dir.path());
    run(r#"for arch in amd64 arm64; do crane push base-$arch.tar "$PUSH_REGISTRY/base:$arch"; done
        crane index append -m "$PUSH_REGISTRY/base:amd64" -m "$PUSH_REGISTRY/base:arm64" -t "$PUSH_REGISTRY/base:1""#)
    .await;
    let publish = "PREBUILT=1 PLUGIN_BASE_IMAGE=$PUSH_REGISTRY/base:1 scripts/publish";
    let everything = "ARCHITECTURES='amd64 arm64' MACOS_PLUGINS=macos DOWNLOAD_URL=https://example.com/v1";
    assert_contains_all(
        &run(&format!("{everything} {publish}")).await,
        &["Published for amd64 arm64", "Nothing is signed"],
    );

    for arch in ["amd64", "arm64"] {
        for name in ["global-controller", "cluster-agent", "kubectl-clusterrollout"] {
            let export = format!("crane export --platform linux/{arch} $PUSH_REGISTRY/{name}:$V -");
            assert_eq!(run(&format!("{export} | tar -xO --wildcards '*{name}'")).await, format!("{name} {arch}"));
        }
    }
    run("cd target/dist; sha256sum --check SHA256SUMS").await;
    let krew: Value = crds::yaml::from_str(&run("cat target/dist/clusterrollout.yaml").await).unwrap();
    let platforms = krew["spec"]["platforms"].as_array().unwrap();
    assert_eq!(platforms.len(), 4, "{krew}");
    for platform in platforms {
        let file = platform["uri"].as_str().unwrap().replace("https://example.com/v1", "target/dist");
        assert!(run(&format!("sha256sum {file}")).await.starts_with(platform["sha256"].as_str().unwrap()));
    }

    let render =
        "helm template oci://$REGISTRY/charts/rollout-hub:$V --set remoteAgents.replicas=1,uninstall.hook=Always
        helm template oci://$REGISTRY/charts/rollout-member:$V; cat target/dist/*install.yaml";
    let rendered = run(render).await;
    assert_contains_all(&rendered, &[&format!("agentImage: \"registry.test/team/cluster-agent:{VERSION}\"")]);
    assert!(!rendered.contains("registry.example.com") && !rendered.contains("kubernetes.io/arch"), "{rendered}");

    assert_contains_all(&run(&format!("if {publish}; then exit 1; fi")).await, &["already exists"]);
    run(&format!("ARCHITECTURES=arm64 VERSION=$V-arm {publish}")).await;
    let rendered = run(&format!("V=$V-arm; {render}")).await;
    let image_count = rendered.lines().filter(|line| line.contains(" image: ") && line.contains("-arm")).count();
    assert_eq!((image_count, rendered.matches("kubernetes.io/arch: arm64").count()), (7, 7), "{rendered}");
    assert_eq!(rendered.matches("agentArchitecture: arm64").count(), 2, "{rendered}");
    registry.part.stop().await;
}

/// Writes what `make release` and the macOS job would, and a base image. Each binary has its name and architecture.
fn write_stand_ins(dir: &Path) {
    let artifacts = dir.join("target/artifacts");
    std::fs::write(artifacts.join("sbom.cdx.json"), "{}").unwrap();
    for architecture in [Architecture::Amd64, Architecture::Arm64] {
        let arch = architecture.name();
        let write_image = |name: &str, file: &Path| {
            let binary = format!("{name} {arch}");
            Image { name, tag: VERSION, architecture, binary: binary.as_bytes(), files: &[] }.write(file).unwrap();
        };
        for name in ["global-controller", "cluster-agent"] {
            write_image(name, &artifacts.join(format!("{name}-{VERSION}-linux-{arch}.tar")));
        }
        write_image("sh", &dir.join(format!("base-{arch}.tar")));
        let plugin = "kubectl-clusterrollout";
        std::fs::write(artifacts.join(format!("{plugin}-{VERSION}-linux-{arch}")), format!("{plugin} {arch}")).unwrap();
        std::fs::write(dir.join(format!("macos/{plugin}-darwin-{arch}")), arch).unwrap();
    }
}
