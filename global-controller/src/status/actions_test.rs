//! Tests for publishing action outcomes and deleting old actions.

use axum::http::StatusCode;
use rollout_core::Timestamp;
use serde_json::{Value, json};

use super::*;
use crate::cache::Caches;
use crate::common::keys;
use crate::common::records::put;
use crate::testing::environment::{caches, commit};
use crate::testing::hub::FakeHub;
use crate::testing::objects::{action, checkout};

/// Returns the status written for an action, if any, on a hub whose `checkout` has the given UID.
async fn written_status(caches: &Caches, action: RolloutAction, uid: &'static str) -> Option<Value> {
    caches.hub.update(|hub| hub.put(action));
    let hub = FakeHub::scripted(move |_, _| Ok(json!({"metadata": {"name": "checkout", "uid": uid}})));
    publish(&caches.hub, &caches.mirror, &hub.client(), "a1").await.unwrap();
    hub.take_requests().pop()?.1.get("status").cloned()
}

#[tokio::test]
async fn rule_44_approval_is_pending_until_outcome_is_stored() {
    let caches = caches(&[]);
    caches.hub.update(|hub| hub.populate(vec![checkout(&json!({}))], &[]));
    let status = written_status(&caches, action("Approve", &json!({})), "u").await.unwrap();
    assert_eq!(status["outcome"], "Pending");
    let pending = action("Approve", &json!({"status": status}));
    assert_eq!(written_status(&caches, pending.clone(), "u").await, None);

    let header = json!({"name": "checkout", "uid": "u", "handled": [{"uid": "a", "outcome": "Applied", "at": 1}]});
    commit(&caches, vec![put(keys::header("u"), &header).unwrap()]);
    assert_eq!(written_status(&caches, pending, "u").await.unwrap()["outcome"], "Applied");
    let recreated = action("Abort", &json!({"metadata": {"uid": "b"}}));
    assert_eq!(written_status(&caches, recreated, "u").await, None, "the stored outcome belongs to another action");
}

#[tokio::test]
async fn rule_44_outcome_is_preserved_after_rollout_deletion() {
    let applied = action("Abort", &json!({"status": {"outcome": "Applied"}}));
    assert_eq!(written_status(&caches(&[]), applied, "recreated").await, None);
}

#[tokio::test]
async fn rule_44_action_is_rejected_only_if_rollout_is_confirmed_missing() {
    let (caches, abort) = (caches(&[]), action("Abort", &json!({})));
    let status = written_status(&caches, abort.clone(), "recreated").await.unwrap();
    assert_eq!(status["outcome"], "Rejected");
    assert!(status["message"].as_str().unwrap().contains("has uid recreated"), "{status}");

    assert_eq!(written_status(&caches, abort.clone(), "u").await, None, "the rollout watch is lagging");
    let failing = FakeHub::new(StatusCode::INTERNAL_SERVER_ERROR);
    assert!(publish(&caches.hub, &caches.mirror, &failing.client(), "a1").await.is_err());
    assert_eq!(failing.take_requests().len(), 1, "no write follows the failed read");
    caches.begin_term();
    assert_eq!(written_status(&caches, abort, "recreated").await, None, "the hub was not listed in this term");
}

#[tokio::test]
async fn old_actions_are_deleted_in_batches_by_uid_despite_errors() {
    let caches = caches(&[]);
    for number in 0..DELETE_BATCH_SIZE + 5 {
        let name = format!("a{number}");
        let old = json!({"metadata": {"name": name, "uid": name}, "status": {"outcome": "Applied"}});
        caches.hub.update(|hub| hub.put(action("Abort", &old)));
    }
    let hub = FakeHub::new(StatusCode::FORBIDDEN);
    delete_expired(&caches.hub, &hub.client()).await;
    let requests = hub.take_requests();
    assert_eq!(requests.len(), DELETE_BATCH_SIZE);
    for (line, body) in requests {
        let uid = body["preconditions"]["uid"].as_str().unwrap();
        assert_eq!(line, format!("DELETE /apis/rollout.example.com/v1alpha1/rolloutactions/{uid}"));
    }
}

#[tokio::test]
async fn rule_44_action_of_another_tenant_is_rejected_without_a_decision() {
    let caches = caches(&[]);
    caches.hub.update(|hub| hub.populate(vec![checkout(&json!({}))], &[]));
    let inputs = || caches.snapshot("u", &caches.member_facts()).inputs;
    for (kind, spec, expected) in [
        ("Abort", json!({"scopes": {"namespaces": ["pay"]}}), "namespaces pay"),
        ("Approve", json!({"rollout": {"name": "ledger"}}), "names rollout \"ledger\""),
        ("AcceptHub", json!({"rollout": {"name": "ledger"}}), "names rollout \"ledger\""),
    ] {
        let status = written_status(&caches, action(kind, &json!({"spec": spec})), "u").await.unwrap();
        assert_eq!(status["outcome"], "Rejected");
        assert!(status["message"].as_str().unwrap().contains(expected), "{status}");
        assert_eq!(inputs().actions, []);
    }
    for (kind, namespace) in [("Abort", "shop"), ("AcceptHub", "pay")] {
        let matching = action(kind, &json!({"spec": {"scopes": {"namespaces": [namespace]}}}));
        assert_eq!(written_status(&caches, matching, "u").await, None);
        assert_eq!(inputs().actions.len(), 1);
    }
}

#[test]
fn rule_44_actions_of_other_tenants_share_one_limit_and_displace_no_record() {
    let caches = caches(&[]);
    caches.hub.update(|hub| hub.populate(vec![checkout(&json!({}))], &[]));
    let add = |name: &str, outcome: &str, spec: Value| {
        let patch = json!({"metadata": {"name": name, "uid": name}, "spec": spec, "status": {"outcome": outcome}});
        caches.hub.update(|hub| hub.put(action("Approve", &patch)));
    };
    add("applied-before-scope-change", "Applied", json!({"scopes": {"namespaces": ["old"]}}));
    add("declined", "Rejected", json!({}));
    for number in 0..MAX_RETAINED {
        add(&format!("forged-scopes-{number}"), "Rejected", json!({"scopes": {"namespaces": ["pay"]}}));
        add(&format!("forged-uid-{number}"), "Rejected", json!({"rollout": {"uid": number.to_string()}}));
    }
    let expired = all_expired_actions(&caches.hub.read(), Timestamp::EPOCH);
    assert_eq!(expired.len(), MAX_RETAINED);
    assert!(expired.iter().all(|(name, _)| name.starts_with("forged")), "{expired:?}");
}
