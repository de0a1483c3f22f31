//! An agent whose watches silently lose events. A proxy in front of the member's API server drops them.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use crds::Phase;
use e2e::api_proxy::{self, Upstream};
use e2e::harness::TestDir;
use e2e::node::Isolation;
use e2e::playground::Options;
use futures::TryStreamExt as _;
use parking_lot::Mutex;
use serde_json::json;

use crate::common::{
    BAD, EAST, Fleet, V2, V3, apply, kubectl_on, member_kubectl, members_with, rollout, rollout_of, set_image_manually,
    start_fleet, stop_fleet, wait_for_image, wait_for_output, wait_for_phase, wait_for_run,
};

const STRATEGY: &str = "{progressDeadlineSeconds: 10, canary: {steps: [{setWeight: 100}], soak: 0}}";

/// A watch whose path contains this text stays open, but delivers nothing.
type Dropped = Arc<Mutex<Option<&'static str>>>;

async fn respond(upstream: Upstream, request: Request, dropped: Dropped) -> Response {
    if !api_proxy::is_watch(&request) {
        return upstream.forward(request).await;
    }
    let path = request.uri().path().to_owned();
    let is_delivered = move |_: &_| std::future::ready(dropped.lock().is_none_or(|text| !path.contains(text)));
    upstream.forward(request).await.map(|body| Body::from_stream(body.into_data_stream().try_filter(is_delivered)))
}

/// Starts a member behind the proxy, and rolls out `V2`.
async fn start(dir: &TestDir) -> (Fleet, Dropped) {
    let rules = json!([{"apiGroups": [""], "resources": ["configmaps"]}]);
    let options = Options::new(dir.path(), 1, 1).named(&[EAST]).with_manifests("shop", rules);
    let playground = start_fleet(Options { isolation: Isolation::Machine, ..options }).await;
    let dropped = Dropped::default();
    let shared = Arc::clone(&dropped);
    let respond = move |upstream, request| respond(upstream, request, Arc::clone(&shared));
    api_proxy::insert(&playground, playground.member(EAST).unwrap(), &[format!("{EAST}/agent")], respond)
        .await
        .unwrap();
    apply(&playground, &checkout(V2)).await;
    wait_for_phase(&playground, "checkout", Phase::Succeeded).await;
    (playground, dropped)
}

fn checkout(image: &str) -> String {
    rollout("checkout", &format!("targetClusters: [{EAST}]"), image, STRATEGY)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_62_rollback_does_not_wait_for_the_assignment_watch() {
    let dir = TestDir::new("silent-assignments").unwrap();
    let (playground, dropped) = start(&dir).await;
    // The other watches work, so nothing else makes the agent look at the settled assignment.
    *dropped.lock() = Some("rolloutassignments");
    for (run, image) in [(1, V2), (2, V3)] {
        apply(&playground, &checkout(image)).await;
        wait_for_run(&playground, "checkout", run, Phase::Succeeded).await;
    }
    playground.plugin().ok(&["rollback", "checkout", "--reason=test"]).await.unwrap();
    wait_for_phase(&playground, "checkout", Phase::RolledBack).await;
    assert_eq!(members_with(&playground, V2).await, [EAST]);
    stop_fleet(playground).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_22_drift_is_repaired_and_a_bad_release_rolls_back_without_watch_events() {
    let dir = TestDir::new("silent-watches").unwrap();
    let (playground, dropped) = start(&dir).await;
    let settings = "manifests: [{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: shop}}]";
    apply(&playground, &rollout_of("settings", &format!("targetClusters: [{EAST}]"), settings, STRATEGY)).await;
    wait_for_phase(&playground, "settings", Phase::Succeeded).await;
    let get = ["get", "configmap/settings", "-n=shop", "--ignore-not-found", "-o=jsonpath={.metadata.name}"];

    // First only the events of the drift are lost, and then all events.
    for afterward in [None, Some("/")] {
        *dropped.lock() = Some("/");
        kubectl_on(&playground, EAST, &["delete", "configmap/settings", "-n=shop"]).await;
        set_image_manually(&playground, EAST, "registry.example.com/checkout:debug").await;
        *dropped.lock() = afterward;
        wait_for_image(&playground, EAST, V2).await;
        wait_for_output(&member_kubectl(&playground, EAST), &get, "settings").await;
    }
    apply(&playground, &checkout(BAD)).await;
    wait_for_run(&playground, "checkout", 2, Phase::RolledBack).await;
    assert_eq!(members_with(&playground, V2).await, [EAST]);
    stop_fleet(playground).await;
}
