//! Tests for applying CRDs to hubs that have other versions or deny permission.

use axum::http::StatusCode;
use serde_json::{Value, json};

use super::*;
use crate::testing::environment::with_timeout;
use crate::testing::hub::FakeHub;

fn crd_of_release(release: &str) -> Value {
    let mut crd = CustomResourceDefinition::default();
    crd.annotations_mut().insert("rollout.example.com/release".to_owned(), release.to_owned());
    json!(crd)
}

/// Applies the CRDs and returns the kinds that were sent to the hub.
async fn applied_kinds(hub: &FakeHub) -> Vec<Value> {
    with_timeout(Box::pin(apply_crds(hub.client()))).await;
    hub.take_requests().iter().filter_map(|(_, body)| body.pointer("/spec/names/kind").cloned()).collect()
}

#[tokio::test]
async fn rule_49_missing_and_older_crds_are_applied_and_newer_are_not() {
    let hub = FakeHub::scripted(|line, body| match line {
        _ if line.starts_with("PATCH") => Ok(body.clone()),
        _ if line.contains("/clusterscoperollouts.") => Ok(crd_of_release("999.0.0+a")),
        _ if line.contains("/memberclusters.") => Ok(crd_of_release("0.0.0+a")),
        _ => Err(StatusCode::NOT_FOUND),
    });
    assert_eq!(
        applied_kinds(&hub).await,
        ["MemberCluster", "RolloutAction", "RolloutAnalysisTemplate", "RolloutPolicy", "RolloutStrategy"]
    );
}

#[tokio::test]
async fn forbidden_crds_are_skipped() {
    assert_eq!(applied_kinds(&FakeHub::new(StatusCode::FORBIDDEN)).await.len(), 0);
    let read_only = FakeHub::scripted(|line, _| {
        if line.starts_with("GET") { Ok(crd_of_release("0.0.0+a")) } else { Err(StatusCode::FORBIDDEN) }
    });
    assert_eq!(applied_kinds(&read_only).await.len(), crds::hub_crds().len(), "each CRD is tried once");
}

#[tokio::test]
async fn crd_read_error_is_returned_without_overwriting() {
    let hub = FakeHub::new(StatusCode::INTERNAL_SERVER_ERROR);
    assert!(apply_crd_if_newer(&Api::all(hub.client()), "ours", &CustomResourceDefinition::default()).await.is_err());
    assert_eq!(hub.take_requests().len(), 1);
}

#[tokio::test]
async fn invalid_crd_does_not_block_others() {
    let hub = FakeHub::scripted(|line, _| {
        Err(if line.starts_with("GET") { StatusCode::NOT_FOUND } else { StatusCode::UNPROCESSABLE_ENTITY })
    });
    assert_eq!(applied_kinds(&hub).await.len(), crds::hub_crds().len());
}
