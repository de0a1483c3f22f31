//! Tests for writing Events to a hub that is healthy, unreachable or hung.

use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::StatusCode;
use k8s_openapi::api::core::v1::ObjectReference;
use serde_json::Value;

use super::*;
use crate::testing::environment::{wait_until, with_timeout};
use crate::testing::hub::FakeHub;

/// Returns a queue that closes after the Events of one decision.
fn queued(messages: &[&str]) -> mpsc::Receiver<QueuedEvent> {
    let (queue, queued) = crate::common::event_queue::channel();
    let events = messages.iter().map(|message| RecordedEvent {
        kind: "Normal".to_owned(),
        reason: "StepStarted".to_owned(),
        message: (*message).to_owned(),
        ..RecordedEvent::default()
    });
    let rollout = ObjectReference { name: Some("checkout".to_owned()), ..ObjectReference::default() };
    queue.push_decision_events(&rollout, crds::DecisionRecord { events: events.collect(), ..Default::default() });
    queued
}

async fn posted_events(hub: &FakeHub, messages: &[&str]) -> Vec<Value> {
    with_timeout(run("c".to_owned(), hub.client(), queued(messages), CancellationToken::new())).await;
    hub.take_requests().into_iter().map(|(_, body)| body).collect()
}

#[tokio::test]
async fn events_are_retried_in_order_without_duplicates() {
    let has_recovered = AtomicBool::new(false);
    // The conflict means that the first attempt succeeded.
    let hub = FakeHub::scripted(move |_, _| {
        Err(if has_recovered.swap(true, Ordering::Relaxed) { StatusCode::CONFLICT } else { StatusCode::BAD_GATEWAY })
    });
    let events = posted_events(&hub, &["one", "two"]).await;
    assert_eq!(events.iter().map(|event| &event["note"]).collect::<Vec<_>>(), ["one", "one", "two"]);
    assert_eq!(events[0]["metadata"]["name"], events[1]["metadata"]["name"]);
    assert_ne!(events[1]["metadata"]["name"], events[2]["metadata"]["name"]);
}

#[tokio::test]
async fn long_message_is_truncated_at_char_boundary() {
    let events = posted_events(&FakeHub::scripted(|_, event| Ok(event.clone())), &[&"€".repeat(400)]).await;
    assert_eq!(events[0]["note"], "€".repeat(341));
}

#[tokio::test]
async fn hung_hub_does_not_block_shutdown() {
    let (mut hub, stop) = (FakeHub::new(StatusCode::OK), CancellationToken::new());
    hub.hangs_at = Some("/events");
    let publishing = tokio::spawn(run("c".to_owned(), hub.client(), queued(&["one"]), stop.clone()));
    wait_until("a request", || !hub.take_requests().is_empty()).await;
    stop.cancel();
    with_timeout(publishing).await.unwrap();
}
