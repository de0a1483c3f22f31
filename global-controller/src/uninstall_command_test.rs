//! The removal of the controller from a hub on which others write meanwhile.

use std::sync::Mutex;

use axum::http::StatusCode;
use serde_json::Value;

use super::*;
use crate::test_hub::NotingHub;

/// A hub that gives these answers, one after the other.
fn answering(answers: Vec<Result<Value, StatusCode>>) -> NotingHub {
    let answers = Mutex::new(answers.into_iter());
    NotingHub::scripted(move |_, _| answers.lock().unwrap().next().unwrap())
}

fn object(name: &str, version: &str, finalizers: &[&str]) -> Value {
    json!({"metadata": {"name": name, "resourceVersion": version, "finalizers": finalizers}})
}

fn held(name: &str) -> Value {
    object(name, "1", &[FINALIZER])
}

fn page(items: &[Value], next: &str) -> Value {
    json!({"metadata": {"continue": next}, "items": items})
}

async fn freed(hub: &NotingHub) -> Result<usize> {
    free_rollouts(&Api::all(hub.client())).await
}

#[tokio::test]
async fn semantics_49_the_rollouts_of_all_pages_are_freed() {
    let first = page(&[held("a"), object("b", "1", &["theirs"])], "more");
    let hub = answering(vec![Ok(first), Ok(held("a")), Ok(page(&[held("c")], "")), Ok(held("c"))]);
    assert_eq!(freed(&hub).await.unwrap(), 2);
    assert!(hub.take()[3].0.ends_with("/clusterscoperollouts/c"));
}

#[tokio::test]
async fn a_finalizer_that_somebody_adds_meanwhile_stays() {
    let changed = object("a", "2", &[FINALIZER, "theirs"]);
    let hub = answering(vec![Ok(page(&[held("a")], "")), Err(StatusCode::CONFLICT), Ok(changed), Ok(held("a"))]);
    assert_eq!(freed(&hub).await.unwrap(), 1);
    assert_eq!(hub.take()[3].1, json!({"metadata": {"finalizers": ["theirs"], "resourceVersion": "2"}}));
}

#[tokio::test]
async fn a_rollout_that_goes_meanwhile_does_not_keep_the_others_from_being_freed() {
    for going in [vec![Err(StatusCode::NOT_FOUND)], vec![Err(StatusCode::CONFLICT), Err(StatusCode::NOT_FOUND)]] {
        let hub = answering([vec![Ok(page(&[held("a"), held("b")], ""))], going, vec![Ok(held("b"))]].concat());
        assert_eq!(freed(&hub).await.unwrap(), 1);
    }
}

#[tokio::test]
async fn a_rollout_that_can_not_be_freed_fails_the_command_by_its_name() {
    for code in [StatusCode::FORBIDDEN, StatusCode::CONFLICT] {
        let hub = NotingHub::scripted(move |line, _| match line {
            _ if line.starts_with("PATCH") => Err(code),
            _ if line.ends_with("/checkout") => Ok(held("checkout")),
            _ => Ok(page(&[held("checkout")], "")),
        });
        assert!(freed(&hub).await.unwrap_err().to_string().contains("rollout checkout"), "{code}");
    }
}

/// A controller that still runs would put the finalizers on again.
#[tokio::test]
async fn the_last_pod_is_awaited_even_if_its_stateful_set_is_gone() {
    let hub = answering(vec![Err(StatusCode::NOT_FOUND), Ok(page(&[object("c-0", "1", &[])], "")), Ok(page(&[], ""))]);
    end_controllers(&hub.client(), "system").await.unwrap();
    let asked = hub.take();
    assert_eq!((asked.len(), &asked[0].1), (3, &json!({"spec": {"replicas": 0}})));
}

#[tokio::test]
async fn controllers_that_can_not_be_stopped_or_seen_do_not_count_as_ended() {
    for answers in
        [vec![Err(StatusCode::FORBIDDEN), Ok(page(&[], ""))], vec![Ok(json!({})), Err(StatusCode::FORBIDDEN)]]
    {
        assert!(end_controllers(&answering(answers).client(), "system").await.is_err());
    }
}
