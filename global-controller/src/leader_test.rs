//! The leader's tasks together, from the begin of a term to its end.

use std::sync::atomic::Ordering;

use axum::http::StatusCode;
use futures::FutureExt as _;
use serde_json::json;

use super::*;
use crate::keys;
use crate::test_hub::NotingHub;
use crate::test_objects::checkout;
use crate::test_replica::Replica;
use crate::test_world::{in_time, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_term_begins_with_fresh_lists_and_ends_in_order_although_the_hub_hangs() {
    let replica = Replica::open().await;
    replica.put(keys::EPOCH, &7).await;
    let mut hub = NotingHub::new(StatusCode::OK);
    hub.hangs_at = Some("/");
    let tools = Tools {
        hub: hub.client(),
        epoch: EpochKeeper { client: hub.client(), namespace: "system".to_owned() },
        agents: Arc::new(|_| Ok(reqwest::Client::new())),
        secrets: Secrets::none(),
    };
    let stop = CancellationToken::new();
    let leading = tokio::spawn(run(Arc::clone(&replica.world), tools, stop.clone()));
    until("a fresh list", || *replica.pictures.relist.borrow() == 1).await;
    replica.list(vec![checkout(&json!({}))]);
    until("a decision", || replica.pictures.mirror().rollout("u").is_some()).await;
    until("a status", || hub.take().iter().any(|(line, _)| line.ends_with("/checkout/status"))).await;
    assert_eq!(replica.metrics.leading.get(), 1);

    stop.cancel();
    in_time(leading).await.unwrap();
    assert_eq!(replica.metrics.leading.get(), 0);
    assert_eq!(replica.pictures.judging_since.load(Ordering::Relaxed), 0);
    assert_eq!(replica.pictures.presence().grace_until(), None, "only a leader judges who is heard");
    replica.close().await;
}

#[tokio::test]
async fn a_term_ends_when_leadership_was_lost_and_won_again_unseen() {
    let view = |term| federated_store::Leadership { leader: None, url: None, term, fence: Some(TermFence(term)) };
    let (sender, mut leadership) = tokio::sync::watch::channel(view(1));
    let mut ended = std::pin::pin!(changed(&mut leadership, Some(TermFence(1))));
    assert!(ended.as_mut().now_or_never().is_none());
    sender.send_modify(|view| view.url = Some("https://c".to_owned()));
    assert!(ended.as_mut().now_or_never().is_none(), "the term is the same");
    sender.send_replace(view(3));
    assert!(ended.now_or_never().is_some());
}
