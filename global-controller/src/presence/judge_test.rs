//! The records of who is heard, across a change of the leader and a hub that is not read yet.

use futures::FutureExt as _;

use super::*;
use crate::presence::GRACE;
use crate::records::Ahead;
use crate::test_replica::Replica;
use crate::test_world::{commit, names, pictures, until};

fn heard(member: &str) -> Op {
    put(keys::reach(member), &ReachRecord { reachable: true, since: 1, last_heard: 1 }).unwrap()
}

fn reach(pictures: &Pictures, member: &str) -> Option<ReachRecord> {
    pictures.mirror().member(member)?.reach.clone()
}

#[test]
fn semantics_38_a_new_leader_leaves_a_record_alone_until_its_grace_is_over() {
    let pictures = pictures(&names(1));
    commit(&pictures, vec![heard("m000")]);
    pictures.hear_elsewhere([("m000".to_owned(), 20_000)]);
    pictures.begin_term();
    assert!(operations(&pictures, "m000").is_empty());
    pictures.presence().begin_term(Instant::now() - GRACE);
    commit(&pictures, operations(&pictures, "m000"));
    let written = reach(&pictures, "m000").unwrap();
    assert!(!written.reachable && (1..=written.since - 20_000).contains(&written.last_heard), "{written:?}");
    assert!(operations(&pictures, "m000").is_empty(), "silence that lasts costs no write");
}

#[tokio::test]
async fn semantics_38_decisions_hear_of_silence_and_of_the_end_of_the_grace_although_nothing_else_happens() {
    let pictures = pictures(&names(2));
    pictures.presence().begin_term(Instant::now() - GRACE);
    pictures.hear_elsewhere([("m000".to_owned(), clock::millis(SILENT_AFTER))]);
    let mut changes = pictures.bus.subscribe();
    changes.take_dirty();
    let dirty = tokio::select! {
        () = notice_silence(&pictures) => unreachable!("it never ends"),
        dirty = changes.next(Duration::ZERO, Some(Instant::now() + Duration::from_mins(1))) => dirty,
    };
    assert_eq!((dirty.members, dirty.everything), (["m000".to_owned()].into(), true));
}

#[test]
fn deleting_a_member_that_was_ahead_of_the_store_clears_that_while_its_agent_still_speaks() {
    let pictures = pictures(&names(1));
    let ahead = Ahead { under: 5, fence: crds::Fence { epoch: 6, generation: 1 }, at: 1 };
    let epoch = put(keys::EPOCH.to_owned(), &5).unwrap();
    commit(&pictures, vec![epoch, put(keys::ahead("m000"), &ahead).unwrap(), heard("m000")]);
    pictures.hear_here("m000");
    commit(&pictures, operations(&pictures, "m000"));
    assert!(pictures.mirror().is_ahead("m000"), "being heard doesn't clear it");
    pictures.change_hub(|hub| hub.remove_member("m000"));
    commit(&pictures, operations(&pictures, "m000"));
    assert!(!pictures.mirror().is_ahead("m000") && reach(&pictures, "m000").is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_taken_for_deleted_only_once_the_hub_was_read() {
    let replica = Replica::mirrored().await;
    replica.write(vec![heard("m000"), heard("gone")]).await;
    replica.pictures.begin_term();
    let mut writing = Box::pin(write_down(&replica.pictures, &replica.store, replica.fence));
    // Its first look, at a hub without any member.
    assert!(writing.as_mut().now_or_never().is_none());
    replica.pictures.change_hub(|hub| hub.fill(Vec::new(), &names(1)));
    tokio::select! {
        () = writing => unreachable!("it never ends"),
        () = until("the deleted member's records to go", || reach(&replica.pictures, "gone").is_none()) => {}
    }
    assert!(reach(&replica.pictures, "m000").is_some());
    replica.close().await;
}
