//! The replicas that a pod reads from the scale of its `StatefulSet`.

use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::StatusCode;
use serde_json::json;

use super::*;
use crate::test_hub::NotingHub;
use crate::test_replica::Replica;
use crate::test_world::in_time;

/// The `StatefulSet` as its third pod sees it.
fn third(replica: &Replica, hub: &NotingHub) -> StatefulSet {
    StatefulSet {
        api: Api::namespaced(hub.client(), "system"),
        name: "c".to_owned(),
        own: ReplicaConfig { id: "c-2".to_owned(), number: 3, url: "https://c-2.peers".to_owned() },
        store: replica.store.embedded().unwrap().clone(),
    }
}

fn scaled_to(replicas: Option<i32>) -> NotingHub {
    NotingHub::scripted(move |_, _| Ok(json!({"spec": {"replicas": replicas}})))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_follows_its_pods_up_to_five_and_never_down_to_none() {
    let replica = Replica::open().await;
    for (pods, replicas) in [(Some(2), Some(2)), (Some(i32::MAX), Some(5)), (Some(0), None), (None, None)] {
        let wanted = third(&replica, &scaled_to(pods)).wanted().await.unwrap();
        assert_eq!(wanted.as_ref().map(Vec::len), replicas, "{pods:?}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_is_restarted_or_stopped_with_all_others_waits_for_no_removal() {
    let replica = Replica::open().await;
    for pods in [3, 0] {
        in_time(third(&replica, &scaled_to(Some(pods))).leave()).await;
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_ends_asks_again_when_the_hub_fails_once() {
    let (replica, is_back) = (Replica::open().await, AtomicBool::new(false));
    let hub = NotingHub::scripted(move |_, _| {
        is_back.swap(true, Ordering::Relaxed).then(|| json!({"spec": {"replicas": 2}})).ok_or(StatusCode::BAD_GATEWAY)
    });
    assert_eq!(third(&replica, &hub).wanted_at_the_end().await.unwrap().len(), 2);
    replica.close().await;
}
