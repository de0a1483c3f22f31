//! Tests for the leader's tasks over a whole term.

use std::sync::atomic::Ordering;

use axum::http::StatusCode;
use futures::FutureExt as _;
use serde_json::json;

use super::*;
use crate::common::keys;
use crate::testing::environment::{wait_until, with_timeout};
use crate::testing::hub::FakeHub;
use crate::testing::objects::checkout;
use crate::testing::replica::TestReplica;

#[tokio::test(flavor = "multi_thread")]
async fn term_starts_with_relist_and_shuts_down_cleanly_while_hub_hangs() {
    let replica = TestReplica::open().await;
    replica.put(keys::EPOCH, &7).await;
    let mut hub = FakeHub::new(StatusCode::OK);
    hub.hangs_at = Some("/");
    let clients = LeaderClients {
        hub_client: hub.client(),
        epoch_store: HubEpochStore { client: hub.client(), namespace: "system".to_owned() },
        webhook_clients: Arc::new(|_, _| Ok(reqwest::Client::new())),
        secrets: Secrets::none(),
    };
    let stop = CancellationToken::new();
    let leader = tokio::spawn(run(Arc::clone(&replica.context), clients, stop.clone()));
    wait_until("a fresh list", || *replica.caches.hub.relist.borrow() == 1).await;
    replica.set_rollouts(vec![checkout(&json!({}))]);
    wait_until("a decision", || replica.caches.mirror.read().rollout("u").is_some()).await;
    wait_until("a status", || hub.take_requests().iter().any(|(line, _)| line.ends_with("/checkout/status"))).await;
    assert_eq!(replica.metrics.leading.get(), 1);

    stop.cancel();
    with_timeout(leader).await.unwrap();
    assert_eq!(replica.metrics.leading.get(), 0);
    assert_eq!(replica.caches.deciding_since.load(Ordering::Relaxed), 0);
    assert_eq!(replica.caches.liveness.lock().grace_until(), None, "only the leader determines reachability");
    replica.close().await;
}

#[tokio::test]
async fn term_ends_when_leadership_is_lost_and_regained_between_two_polls() {
    let view = |term| store::Leadership { term, fence: Some(TermFence(term)), ..store::Leadership::default() };
    let (sender, mut leadership) = tokio::sync::watch::channel(view(1));
    let mut term_end = std::pin::pin!(wait_for_leadership_change(&mut leadership, Some(TermFence(1))));
    assert!(term_end.as_mut().now_or_never().is_none());
    sender.send_modify(|view| view.url = Some("https://c".to_owned()));
    assert!(term_end.as_mut().now_or_never().is_none(), "the term is the same");
    sender.send_replace(view(3));
    assert!(term_end.now_or_never().is_some());
}
