//! A mirror whose first read took several pages, while the leader went on writing.

use federated_store::Op;
use rollout_core::RolloutState;
use serde_json::json;

use super::*;
use crate::records::{HeaderRecord, PlanRecord, put};
use crate::test_objects::{MEMBERS, checkout};
use crate::test_replica::Replica;
use crate::test_world::{in_time, pictures};

/// The mirror of a replica whose first page ends with this key, and is read before the second transaction.
async fn read_across(last: &str, transactions: [Vec<Op>; 2]) -> Mirror {
    let replica = Replica::unread().await;
    let (mut mirror, mut pages) = (Mirror::default(), Vec::new());
    for (then, is_first) in transactions.into_iter().zip([true, false]) {
        replica.store.txn(None, Vec::new(), then).await.unwrap();
        let page = replica.store.range("", None, PAGE).await.unwrap();
        pages.push((is_first.then(|| last.to_owned()), page.revision));
        for item in page.items.into_iter().filter(|item| (item.key.as_str() <= last) == is_first) {
            mirror.apply(&KeyChange { key: item.key, value: Some(item.value) }, item.revision);
        }
    }
    replica.pictures.replace_mirror(mirror);
    let loaded = FirstRead { mirror: Mirror::default(), first_revision: pages[0].1, pages };
    tokio::select! {
        _ = watch(&replica.pictures, &replica.store, &loaded) => {}
        () = in_time(replica.catch_up()) => {}
    }
    replica.close().await;
    replica.pictures.mirror().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_between_two_pages_shows_on_both_sides_of_their_border() {
    let members = ["m1", "m2", "m3"];
    let told = |epoch: i64| members.map(|member| put(keys::upload_complete(member), &epoch).unwrap()).to_vec();
    let mirror = read_across(&keys::upload_complete("m2"), [told(1), told(2)]).await;
    assert_eq!(members.map(|member| mirror.member(member).unwrap().uploaded), [Some(2); 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_run_that_begins_between_the_pages_of_its_header_and_its_plan_has_its_members() {
    let pictures = pictures(&MEMBERS.map(str::to_owned));
    pictures.change_hub(|hub| hub.fill(vec![checkout(&json!({}))], &[]));
    let look = pictures.look("u", &pictures.member_facts());
    let begun = rollout_core::decide(&look.state, &look.inputs).state;
    assert_eq!(begun.planned().len(), 2);
    let records = |state: &RolloutState| {
        let header = put(keys::header("u"), &HeaderRecord::of(state)).unwrap();
        vec![header, put(keys::plan("u"), &PlanRecord::of(state)).unwrap()]
    };
    let mirror = read_across(&keys::header("u"), [records(&look.state), records(&begun)]).await;
    assert_eq!(mirror.rollout("u").unwrap().state.planned(), begun.planned());
}
