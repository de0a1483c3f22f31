//! Tests for a mirror whose initial load spans several pages while the leader keeps writing.

use rollout_core::RolloutState;
use serde_json::json;
use store::Op;

use super::*;
use crate::common::records::{HeaderRecord, PlanRecord, put};
use crate::testing::environment::{caches, with_timeout};
use crate::testing::objects::{MEMBERS, checkout};
use crate::testing::replica::TestReplica;

/// Returns the mirror of a replica whose first page ends at `last` and is read before the second transaction.
async fn load_across_pages(last: &str, transactions: [Vec<Op>; 2]) -> Mirror {
    let replica = TestReplica::unsynced().await;
    let (mut mirror, mut pages) = (Mirror::default(), Vec::new());
    for (operations, is_first) in transactions.into_iter().zip([true, false]) {
        replica.store.txn(None, Vec::new(), operations).await.unwrap();
        let page = replica.store.range("", None, PAGE_SIZE).await.unwrap();
        pages.push((is_first.then(|| last.to_owned()), page.revision));
        for item in page.items.into_iter().filter(|item| (item.key.as_str() <= last) == is_first) {
            mirror.apply(&KeyChange { key: item.key, value: Some(item.value) }, item.revision);
        }
    }
    replica.caches.mirror.replace(mirror);
    let loaded = InitialLoad { mirror: Mirror::default(), events: Some(replica.store.watch("", pages[0].1)), pages };
    tokio::select! {
        _ = apply_watch_events(&replica.caches.mirror, loaded) => {}
        () = with_timeout(replica.catch_up()) => {}
    }
    replica.close().await;
    replica.caches.mirror.read().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn change_between_pages_is_applied_to_both_pages() {
    let members = ["m1", "m2", "m3"];
    let uploads = |epoch: i64| members.map(|member| put(keys::upload_complete(member), &epoch).unwrap()).to_vec();
    let mirror = load_across_pages(&keys::upload_complete("m2"), [uploads(1), uploads(2)]).await;
    assert_eq!(members.map(|member| mirror.member(member).unwrap().uploaded_epoch), [Some(2); 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn run_started_between_header_and_plan_pages_has_its_members() {
    let caches = caches(&MEMBERS.map(str::to_owned));
    caches.hub.update(|hub| hub.populate(vec![checkout(&json!({}))], &[]));
    let snapshot = caches.snapshot("u", &caches.member_facts());
    let started = rollout_core::decide(&snapshot.state, &snapshot.inputs).state;
    assert_eq!(started.plan.len(), 2);
    let records = |state: &RolloutState| {
        let header = put(keys::header("u"), &HeaderRecord::of(state)).unwrap();
        vec![header, put(keys::plan("u"), &PlanRecord::of(state)).unwrap()]
    };
    let mirror = load_across_pages(&keys::header("u"), [records(&snapshot.state), records(&started)]).await;
    assert_eq!(mirror.rollout("u").unwrap().state.plan, started.plan);
}
