//! Events on their way to a hub that takes them, is away, or hangs.

use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::StatusCode;
use k8s_openapi::api::core::v1::ObjectReference;
use serde_json::Value;

use super::*;
use crate::test_hub::NotingHub;
use crate::test_world::{in_time, until};

/// A queue that ends after the events of one decision.
fn queued(messages: &[&str]) -> mpsc::Receiver<QueuedEvent> {
    let (queue, queued) = crate::event_queue::queue();
    let events = messages.iter().map(|message| RecordedEvent {
        kind: "Normal".to_owned(),
        reason: "StepStarted".to_owned(),
        message: (*message).to_owned(),
    });
    let rollout = ObjectReference { name: Some("checkout".to_owned()), ..ObjectReference::default() };
    queue.announce_decision(&rollout, crds::DecisionRecord { events: events.collect(), ..Default::default() });
    queued
}

async fn posted(hub: &NotingHub, messages: &[&str]) -> Vec<Value> {
    in_time(run("c".to_owned(), hub.client(), queued(messages), CancellationToken::new())).await;
    hub.take().into_iter().map(|(_, body)| body).collect()
}

#[tokio::test]
async fn events_wait_in_their_order_for_a_hub_that_is_away_and_none_appears_twice() {
    let is_back = AtomicBool::new(false);
    // The first attempt got through after all.
    let hub = NotingHub::scripted(move |_, _| {
        Err(if is_back.swap(true, Ordering::Relaxed) { StatusCode::CONFLICT } else { StatusCode::BAD_GATEWAY })
    });
    let events = posted(&hub, &["one", "two"]).await;
    assert_eq!(events.iter().map(|event| &event["note"]).collect::<Vec<_>>(), ["one", "one", "two"]);
    assert_eq!(events[0]["metadata"]["name"], events[1]["metadata"]["name"]);
    assert_ne!(events[1]["metadata"]["name"], events[2]["metadata"]["name"]);
}

#[tokio::test]
async fn a_message_that_the_hub_would_refuse_as_too_long_is_cut_between_characters() {
    let events = posted(&NotingHub::scripted(|_, event| Ok(event.clone())), &[&"€".repeat(400)]).await;
    assert_eq!(events[0]["note"], "€".repeat(341));
}

#[tokio::test]
async fn a_hub_that_hangs_does_not_keep_the_replica_from_ending() {
    let (mut hub, stop) = (NotingHub::new(StatusCode::OK), CancellationToken::new());
    hub.hangs_at = Some("/events");
    let publishing = tokio::spawn(run("c".to_owned(), hub.client(), queued(&["one"]), stop.clone()));
    until("a request", || !hub.take().is_empty()).await;
    stop.cancel();
    in_time(publishing).await.unwrap();
}
