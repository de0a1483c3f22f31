//! Releases whose failures real software records without a 5xx status. Each pod is a process that serves real requests.
//!
//! Run with `make test-others`, which downloads nginx from conda-forge, and OpenTelemetry's packages with pip.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

mod aiohttp;
#[path = "../clusters/common/mod.rs"]
mod common;
mod nginx;

use std::collections::BTreeSet;
use std::path::PathBuf;

use common::pods::{PodView, Pods};
use common::stack::{self, MEMBERS, Release, Server};
use common::{Fleet, start_fleet};
use e2e::harness::TestDir;
use e2e::playground::Playground;
use serde_json::{Value, json};

const PAUSE: &str = "1m";

/// Returns the path of a file in this directory.
fn source_file(name: &str) -> PathBuf {
    e2e::repository().join("e2e/tests/unanswered_requests").join(name)
}

/// Starts a Prometheus and a fleet that it measures, with a workload for each release.
async fn start_stack(dir: &TestDir, releases: &[Release]) -> (Server, Fleet) {
    let config = json!({"scrape_configs": [Server::scrape_job("pods", "10s", &json!([]))]});
    let server = Server::prometheus(&dir.path().join("central"), &config, &[]).await;
    let fleet = start_fleet(stack::fleet_options(dir.path(), json!({"prometheus": {"url": server.url}}))).await;
    stack::create_workloads(&fleet, releases).await;
    (server, fleet)
}

/// Runs a release with an example, and asserts its verdict. A bad one must not get beyond the example's first step.
async fn assert_verdict(playground: &Playground, release: Release, example: Value) {
    let has_pod_canary = !example["spec"]["rolloutStrategy"]["canary"]["steps"][0]["pods"].is_null();
    let spared = if has_pod_canary { &MEMBERS[..] } else { &MEMBERS[1..] };
    let before = list_pods(playground, spared, release).await;
    stack::assert_verdict(playground, release, &stack::adapt(example, release, PAUSE)).await;
    if release.fails.is_some() {
        assert_eq!(list_pods(playground, spared, release).await, before, "{} has replaced pods", release.workload);
    }
}

/// Returns the UIDs of a workload's pods on the members, once all are ready.
async fn list_pods(playground: &Playground, members: &[&str], release: Release) -> BTreeSet<String> {
    let mut uids = BTreeSet::new();
    for member in members {
        let pods = Pods::of_workload(playground, member, release.workload).await;
        uids.extend(pods.wait_for(3, "ready", PodView::is_ready).await.into_iter().map(|pod| pod.uid));
    }
    uids
}
