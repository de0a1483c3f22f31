//! From `make release` to a first rollout on two members, by the commands at the top of `deploy/README.md`.
//!
//! `make test-release` runs this, since a release compiles for long. The real crane pushes the images to a registry on
//! loopback and checks them there. The nodes take them from the release's folder, and the plugin is installed into the test's.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use std::time::Instant;

use common::installed::{Installed, MEMBERS};
use common::pages::blocks;
use e2e::assets::{Assets, Program};
use e2e::harness::TestFolder;
use e2e::ports::Port;
use e2e::progress::Progress;
use e2e::repository;

/// Shell functions for the commands of the guide that can't run here as they are printed.
const STAND_INS: &str = r#"
make() { :; }
sudo() { "$@"; }
crane() { "$CRANE" "$1" "$2" "$REGISTRY/${3#*/}" && "$CRANE" validate --remote "$REGISTRY/${3#*/}"; }
PATH=$PWD/bin:$PATH
"#;

#[tokio::test(flavor = "multi_thread")]
async fn the_guide_leads_from_a_release_to_a_first_rollout() {
    let release = std::env::var_os("IMAGES").expect("IMAGES names the folder of a release, as in `make test-release`");
    let assets = Assets::ensure(&[Program::Crane], &Progress::stderr()).await.unwrap();
    let crane = assets.path(Program::Crane);
    let fleet = Installed::empty("from-release", &MEMBERS).await;
    let (logs, port) = (TestFolder::new("registry").unwrap(), Port::take().unwrap());
    let address = format!("127.0.0.1:{}", port.number());
    let registry = common::registry::at(&address, crane, logs.path());
    registry.start().await.unwrap();
    let shell = fleet.shell().await.with("RELEASE", release).with("CRANE", crane).with("REGISTRY", &address);
    shell.run(r#"mkdir bin target; ln -s "$RELEASE" target/dist"#).await;
    let guide = std::fs::read_to_string(repository().join("deploy/README.md")).unwrap();
    let commands = blocks(guide.split("\n## ").next().unwrap()).concat().replace("/usr/local/bin", "bin");

    let began = Instant::now();
    shell.run(&format!("{STAND_INS}{commands}")).await;
    eprintln!("from the release to the end of the first rollout: {} s", began.elapsed().as_secs());
    assert_eq!(fleet.generations().await, [2, 2], "each member was changed once");
    registry.stop().await;
}
