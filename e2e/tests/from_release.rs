//! From `make release` to a first rollout on two members, by the commands at the top of `deploy/README.md`.
//!
//! `make test-release` runs this, since a release compiles for long. There is no registry here and no `sudo`: the nodes
//! take the images from the release's folder, and the plugin is installed into the test's.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use std::time::Instant;

use common::installed::{Installed, MEMBERS};
use common::pages::blocks;
use e2e::repository;

#[tokio::test(flavor = "multi_thread")]
async fn the_guide_leads_from_a_release_to_a_first_rollout() {
    let release = std::env::var_os("IMAGES").expect("IMAGES names the folder of a release, as in `make test-release`");
    let fleet = Installed::empty("from-release", &MEMBERS).await;
    let shell = fleet.shell().await.with("RELEASE", release);
    shell.run(r#"mkdir bin target; ln -s "$RELEASE" target/dist"#).await;
    let guide = std::fs::read_to_string(repository().join("deploy/README.md")).unwrap();
    let commands = blocks(guide.split("\n## ").next().unwrap()).concat().replace("/usr/local/bin", "bin");
    let stand_ins = r#"make() { :; }; crane() { test -s "$2"; }; sudo() { "$@"; }; PATH=$PWD/bin:$PATH"#;

    let began = Instant::now();
    shell.run(&format!("{stand_ins}\n{commands}")).await;
    eprintln!("from the release to the end of the first rollout: {} s", began.elapsed().as_secs());
    assert_eq!(fleet.generations().await, [2, 2], "each member was changed once");
}
