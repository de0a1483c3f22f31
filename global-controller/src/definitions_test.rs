//! The definitions of a release, on hubs that have others or give no right to them.

use axum::http::StatusCode;
use serde_json::{Value, json};

use super::*;
use crate::test_hub::NotingHub;
use crate::test_world::in_time;

fn of_release(release: &str) -> Value {
    let mut definition = CustomResourceDefinition::default();
    definition.annotations_mut().insert("rollout.example.com/release".to_owned(), release.to_owned());
    json!(definition)
}

/// The kinds whose definitions are sent to a hub.
async fn sent(hub: &NotingHub) -> Vec<Value> {
    in_time(Box::pin(apply(hub.client()))).await;
    hub.take().iter().filter_map(|(_, body)| body.pointer("/spec/names/kind").cloned()).collect()
}

#[tokio::test]
async fn semantics_49_missing_and_older_definitions_are_applied_and_newer_ones_stay() {
    let hub = NotingHub::scripted(|line, body| match line {
        _ if line.starts_with("PATCH") => Ok(body.clone()),
        _ if line.contains("/clusterscoperollouts.") => Ok(of_release("999.0.0+a")),
        _ if line.contains("/memberclusters.") => Ok(of_release("0.0.0+a")),
        _ => Err(StatusCode::NOT_FOUND),
    });
    assert_eq!(sent(&hub).await, ["MemberCluster", "RolloutAction"]);
}

#[tokio::test]
async fn a_controller_without_the_right_to_definitions_leaves_them_to_a_person() {
    assert_eq!(sent(&NotingHub::new(StatusCode::FORBIDDEN)).await.len(), 0);
    let read_only = NotingHub::scripted(|line, _| {
        if line.starts_with("GET") { Ok(of_release("0.0.0+a")) } else { Err(StatusCode::FORBIDDEN) }
    });
    assert_eq!(sent(&read_only).await.len(), 3, "each is tried once");
}

#[tokio::test]
async fn a_definition_that_could_not_be_read_is_neither_overwritten_nor_given_up() {
    let hub = NotingHub::new(StatusCode::INTERNAL_SERVER_ERROR);
    assert!(apply_one(&Api::all(hub.client()), "ours", &CustomResourceDefinition::default()).await.is_err());
    assert_eq!(hub.take().len(), 1);
}

#[tokio::test]
async fn a_definition_that_the_hub_calls_invalid_holds_no_other_up() {
    let hub = NotingHub::scripted(|line, _| {
        Err(if line.starts_with("GET") { StatusCode::NOT_FOUND } else { StatusCode::UNPROCESSABLE_ENTITY })
    });
    assert_eq!(sent(&hub).await.len(), 3);
}
