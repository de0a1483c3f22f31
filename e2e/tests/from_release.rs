//! Follows the installation guide's opening commands from `make release` to a first rollout on two members.
//!
//! Run with `make test-release`, because a release build is slow. Real crane pushes the images to a loopback registry
//! and validates them. The nodes load them from the release directory, and the plugin is installed into the test's
//! directory.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use std::time::Instant;

use common::docs::installation_blocks;
use common::installed::{InstalledFleet, MEMBERS};
use e2e::assets::{Assets, Tool};
use e2e::harness::TestDir;
use e2e::ports::Port;
use e2e::progress::Progress;

/// Shell functions that replace the guide's commands that cannot run here verbatim.
const COMMAND_STUBS: &str = r#"
make() { :; }
sudo() { "$@"; }
crane() { "$CRANE" "$1" "$2" "$REGISTRY/${3#*/}" && "$CRANE" validate --remote "$REGISTRY/${3#*/}"; }
PATH=$PWD/bin:$PATH
"#;

#[tokio::test(flavor = "multi_thread")]
async fn installation_guide_leads_from_release_to_first_rollout() {
    let release = std::env::var_os("IMAGES").expect("IMAGES must name a release directory, as in `make test-release`");
    let assets = Assets::ensure(&[Tool::Crane], &Progress::stderr()).await.unwrap();
    let crane = assets.path(Tool::Crane);
    let fleet = InstalledFleet::empty("from-release", &MEMBERS).await;
    let (logs, port) = (TestDir::new("registry").unwrap(), Port::reserve().unwrap());
    let address = format!("127.0.0.1:{}", port.number());
    let registry = common::registry::prepare(&address, crane, logs.path());
    registry.start().await.unwrap();
    let shell =
        fleet.shell().await.with_env("RELEASE", release).with_env("CRANE", crane).with_env("REGISTRY", &address);
    shell.run(r#"mkdir bin target; ln -s "$RELEASE" target/dist"#).await;
    let commands = installation_blocks().concat();

    let started = Instant::now();
    shell.run(&format!("{COMMAND_STUBS}{commands}")).await;
    eprintln!("time from release to completed first rollout: {}s", started.elapsed().as_secs());
    assert_eq!(fleet.generations().await, [2, 2], "each member is changed once");
    registry.stop().await;
}
