//! Replicas with fixed names, as the pods of a `StatefulSet` have them: more of them, fewer, and folders that are lost.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common;

use std::time::Duration;

use common::cluster::Cluster;
use common::*;
use federated_store::{Member, Role};

/// Lets each replica that runs take a step towards a store of the first `count`.
async fn step(cluster: &Cluster, count: usize) {
    for running in cluster.running.iter().flatten() {
        let _ = running.store.embedded().unwrap().resize(&cluster.replicas[..count]).await;
    }
    tokio::time::sleep(Duration::from_millis(20)).await;
}

async fn members(cluster: &Cluster) -> Vec<Member> {
    cluster.tool(cluster.leader().await).members().await.unwrap_or_default()
}

/// Takes steps until the store consists of voters with these numbers.
async fn resize(cluster: &Cluster, numbers: &[u64]) {
    let give_up = tokio::time::Instant::now() + PATIENCE;
    loop {
        step(cluster, numbers.len()).await;
        let members = members(cluster).await;
        if members.iter().map(|one| (one.number, one.role)).eq(numbers.iter().map(|number| (*number, Role::Voter))) {
            return;
        }
        assert!(tokio::time::Instant::now() < give_up, "not {numbers:?}: {members:#?}");
    }
}

async fn close_once_removed(cluster: &mut Cluster, place: usize) {
    let give_up = tokio::time::Instant::now() + PATIENCE;
    while !cluster.store(place).embedded().unwrap().is_removed() {
        assert!(tokio::time::Instant::now() < give_up, "replica {place} has not heard that it was removed");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    cluster.close(place).await;
    assert!(!cluster.folder(place).exists());
}

/// The replica takes part: it writes, and reads what was written at the beginning.
async fn has_everything(cluster: &Cluster, place: usize) {
    // A write that meets a change of leader may be lost.
    eventually(async || cluster.store(place).txn(None, vec![], vec![put("later", "1")]).await).await;
    assert_eq!(read(&cluster.store(place), "first").await.as_deref(), Some("1"));
}

async fn started(count: usize) -> Cluster {
    let mut cluster = Cluster::of_pods();
    cluster.scale_up(count).await;
    write(&cluster.store(cluster.leader().await), "first", "1").await;
    for place in 0..count {
        has_everything(&cluster, place).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_grows_to_five_shrinks_to_one_and_grows_again_under_the_same_names() {
    let mut cluster = started(1).await;
    cluster.scale_up(3).await;
    resize(&cluster, &[1, 2, 3]).await;
    cluster.scale_up(5).await;
    resize(&cluster, &[1, 2, 3, 4, 5]).await;
    // One of those that go leads, and another is away and hears nothing of it.
    cluster.abort(2).await;
    cluster.close(0).await;
    cluster.leader().await;
    cluster.start(0).await;
    resize(&cluster, &[1]).await;
    for place in [1, 3, 4] {
        close_once_removed(&mut cluster, place).await;
    }
    has_everything(&cluster, 0).await;

    cluster.scale_up(3).await;
    close_once_removed(&mut cluster, 2).await;
    cluster.start(2).await;
    resize(&cluster, &[1, 6, 7]).await;
    cluster.abort(0).await;
    has_everything(&cluster, 2).await;
    cluster.close_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_replica_in_turn_loses_its_folder_and_comes_back_under_a_new_number() {
    let mut cluster = started(3).await;
    for (place, numbers) in [[2, 3, 4], [3, 4, 5], [4, 5, 6]].iter().enumerate() {
        cluster.lose_folder(place).await;
        resize(&cluster, numbers).await;
        cluster.abort(place).await;
        cluster.start(place).await;
        has_everything(&cluster, place).await;
    }
    cluster.close_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_replica_stays_a_member_and_later_follows_those_that_were_replaced_meanwhile() {
    let mut cluster = started(5).await;
    cluster.abort(4).await;
    for (place, numbers) in [[2, 3, 4, 5, 6], [3, 4, 5, 6, 7]].iter().enumerate() {
        cluster.lose_folder(place).await;
        resize(&cluster, numbers).await;
    }
    for place in [0, 1] {
        has_everything(&cluster, place).await;
    }
    // The majority needs it now, and it knows the two others by their old incarnations.
    cluster.abort(2).await;
    cluster.abort(3).await;
    cluster.start(4).await;
    has_everything(&cluster, 4).await;
    cluster.close_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_that_lost_its_folders_neither_gets_in_nor_forms_a_second_store() {
    let mut cluster = started(3).await;
    for place in [0, 1] {
        cluster.lose_folder(place).await;
    }
    for _ in 0..50 {
        step(&cluster, 3).await;
    }
    assert_eq!([0, 1, 2].map(|place| cluster.store(place).embedded().unwrap().is_member()), [false, false, true]);
    cluster.close_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn folders_that_are_left_over_from_an_earlier_store_elect_no_second_leader() {
    let mut cluster = started(3).await;
    for place in 0..3 {
        cluster.close(place).await;
    }
    std::fs::remove_dir_all(cluster.folder(0)).unwrap();
    cluster.scale_up(1).await;
    cluster.scale_up(3).await;
    for _ in 0..50 {
        step(&cluster, 3).await;
        assert_eq!([1, 2].map(|place| cluster.store(place).leadership().borrow().leader.clone()), [None, None]);
    }
    for place in [1, 2] {
        cluster.lose_folder(place).await;
    }
    resize(&cluster, &[1, 2, 3]).await;
    cluster.close_all().await;
}
