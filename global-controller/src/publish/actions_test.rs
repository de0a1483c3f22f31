//! The outcomes of actions as the hub is told them, and the deletion of old ones.

use axum::http::StatusCode;
use serde_json::{Value, json};

use super::*;
use crate::keys;
use crate::records::put;
use crate::test_hub::NotingHub;
use crate::test_objects::{action, checkout};
use crate::test_world::{commit, pictures};

/// The status that is written of an action, if any, to a hub whose `checkout` has this uid.
async fn written(pictures: &Pictures, action: RolloutAction, uid: &'static str) -> Option<Value> {
    pictures.change_hub(|hub| hub.put(action));
    let hub = NotingHub::scripted(move |_, _| Ok(json!({"metadata": {"name": "checkout", "uid": uid}})));
    publish(pictures, &hub.client(), "a1").await.unwrap();
    hub.take().pop()?.1.get("status").cloned()
}

#[tokio::test]
async fn semantics_44_an_approval_is_pending_until_the_store_has_its_outcome() {
    let pictures = pictures(&[]);
    pictures.change_hub(|hub| hub.fill(vec![checkout(&json!({}))], &[]));
    let status = written(&pictures, action("Approve", &json!({})), "u").await.unwrap();
    assert_eq!(status["outcome"], "Pending");
    let pending = action("Approve", &json!({"status": status}));
    assert_eq!(written(&pictures, pending.clone(), "u").await, None);

    let header = json!({"name": "checkout", "uid": "u", "handled": [{"uid": "a", "outcome": "Applied", "at": 1}]});
    commit(&pictures, vec![put(keys::header("u"), &header).unwrap()]);
    assert_eq!(written(&pictures, pending, "u").await.unwrap()["outcome"], "Applied");
    let namesake = action("Abort", &json!({"metadata": {"uid": "b"}}));
    assert_eq!(written(&pictures, namesake, "u").await, None, "the outcome is that of another action");
}

#[tokio::test]
async fn semantics_44_an_outcome_stays_when_its_rollout_is_gone() {
    let applied = action("Abort", &json!({"status": {"outcome": "Applied"}}));
    assert_eq!(written(&pictures(&[]), applied, "recreated").await, None);
}

#[tokio::test]
async fn semantics_44_an_action_is_refused_only_if_its_rollout_is_certainly_not_there() {
    let (pictures, abort) = (pictures(&[]), action("Abort", &json!({})));
    let status = written(&pictures, abort.clone(), "recreated").await.unwrap();
    assert_eq!(status["outcome"], "Refused");
    assert!(status["message"].as_str().unwrap().contains("has uid recreated"), "{status}");

    assert_eq!(written(&pictures, abort.clone(), "u").await, None, "the watch of rollouts is late");
    let failing = NotingHub::new(StatusCode::INTERNAL_SERVER_ERROR);
    assert!(publish(&pictures, &failing.client(), "a1").await.is_err());
    assert_eq!(failing.take().len(), 1, "nothing follows the question");
    pictures.begin_term();
    assert_eq!(written(&pictures, abort, "recreated").await, None, "the hub was not listed in this term");
}

#[tokio::test]
async fn old_actions_are_deleted_some_at_a_time_by_their_uid_whatever_the_hub_answers() {
    let pictures = pictures(&[]);
    for number in 0..DELETED_AT_ONCE + 5 {
        let name = format!("a{number}");
        let old = json!({"metadata": {"name": name, "uid": name}, "status": {"outcome": "Applied"}});
        pictures.change_hub(|hub| hub.put(action("Abort", &old)));
    }
    let hub = NotingHub::new(StatusCode::FORBIDDEN);
    retire(&pictures, &hub.client()).await;
    let asked = hub.take();
    assert_eq!(asked.len(), DELETED_AT_ONCE);
    for (line, body) in asked {
        let uid = body["preconditions"]["uid"].as_str().unwrap();
        assert_eq!(line, format!("DELETE /apis/rollout.example.com/v1alpha1/rolloutactions/{uid}"));
    }
}
