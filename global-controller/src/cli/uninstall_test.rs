//! Tests of uninstalling while other clients write to the hub.

use std::sync::Mutex;

use axum::http::StatusCode;
use serde_json::Value;

use super::*;
use crate::testing::hub::FakeHub;

/// Returns a hub that sends these responses in order.
fn scripted_hub(responses: Vec<Result<Value, StatusCode>>) -> FakeHub {
    let responses = Mutex::new(responses.into_iter());
    FakeHub::scripted(move |_, _| responses.lock().unwrap().next().unwrap())
}

fn object(name: &str, version: &str, finalizers: &[&str]) -> Value {
    json!({"metadata": {"name": name, "resourceVersion": version, "finalizers": finalizers}})
}

fn with_finalizer(name: &str) -> Value {
    object(name, "1", &[FINALIZER])
}

fn page(items: &[Value], next: &str) -> Value {
    json!({"metadata": {"continue": next}, "items": items})
}

async fn run_removal(hub: &FakeHub) -> Result<usize> {
    remove_finalizers::<ClusterScopeRollout>(&Api::all(hub.client()), "rollout").await
}

#[tokio::test]
async fn rule_49_finalizers_are_removed_on_all_pages() {
    let first = page(&[with_finalizer("a"), object("b", "1", &["theirs"])], "more");
    let hub = scripted_hub(vec![
        Ok(first),
        Ok(with_finalizer("a")),
        Ok(page(&[with_finalizer("c")], "")),
        Ok(with_finalizer("c")),
    ]);
    assert_eq!(run_removal(&hub).await.unwrap(), 2);
    assert!(hub.take_requests()[3].0.ends_with("/clusterscoperollouts/c"));
}

#[tokio::test]
async fn concurrently_added_finalizer_is_preserved() {
    let changed = object("a", "2", &[FINALIZER, "theirs"]);
    let hub = scripted_hub(vec![
        Ok(page(&[with_finalizer("a")], "")),
        Err(StatusCode::CONFLICT),
        Ok(changed),
        Ok(with_finalizer("a")),
    ]);
    assert_eq!(run_removal(&hub).await.unwrap(), 1);
    assert_eq!(hub.take_requests()[3].1, json!({"metadata": {"finalizers": ["theirs"], "resourceVersion": "2"}}));
}

#[tokio::test]
async fn concurrently_deleted_rollout_is_skipped() {
    for deletion in [vec![Err(StatusCode::NOT_FOUND)], vec![Err(StatusCode::CONFLICT), Err(StatusCode::NOT_FOUND)]] {
        let hub = scripted_hub(
            [vec![Ok(page(&[with_finalizer("a"), with_finalizer("b")], ""))], deletion, vec![Ok(with_finalizer("b"))]]
                .concat(),
        );
        assert_eq!(run_removal(&hub).await.unwrap(), 1);
    }
}

#[tokio::test]
async fn finalizer_removal_error_names_the_rollout() {
    for code in [StatusCode::FORBIDDEN, StatusCode::CONFLICT] {
        let hub = FakeHub::scripted(move |line, _| match line {
            _ if line.starts_with("PATCH") => Err(code),
            _ if line.ends_with("/checkout") => Ok(with_finalizer("checkout")),
            _ => Ok(page(&[with_finalizer("checkout")], "")),
        });
        assert!(run_removal(&hub).await.unwrap_err().to_string().contains("rollout checkout"), "{code}");
    }
}

/// Uninstall must wait for the last pod, because a replica that is still running would add the finalizers again.
#[tokio::test]
async fn last_pod_is_awaited() {
    let hub = scripted_hub(vec![Ok(page(&[object("c-0", "1", &[])], "")), Ok(page(&[], ""))]);
    wait_for_pods_to_exit(&hub.client(), "system").await.unwrap();
    assert_eq!(hub.take_requests().len(), 2);
    assert!(wait_for_pods_to_exit(&scripted_hub(vec![Err(StatusCode::FORBIDDEN)]).client(), "system").await.is_err());
}

#[tokio::test]
async fn rule_49_controller_counts_as_installed_until_its_stateful_set_is_deleted() {
    let terminating = json!({"metadata": {"deletionTimestamp": "2026-01-02T03:00:00Z"}});
    for (response, expected) in [
        (Ok(object(CONTROLLER, "1", &[])), Some(true)),
        (Ok(terminating), Some(false)),
        (Err(StatusCode::NOT_FOUND), Some(false)),
        (Err(StatusCode::FORBIDDEN), None),
    ] {
        assert_eq!(is_installed(&scripted_hub(vec![response]).client(), "system").await.ok(), expected);
    }
}
