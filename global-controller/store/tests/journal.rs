//! The journal on three replicas: it leaves the table, and a replica that loses its files gets them again.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common;

use std::time::Duration;

use common::cluster::Cluster;
use common::*;
use federated_store::backup::Backup;
use federated_store::{Book, Config, JournalLimits, Lifetime, Op, PassedLimit, Store, Tuning, restore};

const RUNS: Book<'static> = Book { lifetime: Lifetime::Lasting, name: "runs" };
const RECORDS: u64 = 400;
/// In 2100: nothing here is ever too old.
const BEGAN: u64 = 4_102_444_800_000;

fn tuning() -> Tuning {
    Tuning { journal_file_bytes: 20_000, journal_pause: Duration::from_millis(20), ..Tuning::default() }
}

async fn fill(store: &Store) {
    for n in 0..RECORDS {
        let put = Op::Put { key: RUNS.key(BEGAN + n, "run"), value: format!("run {n} ").repeat(30).into() };
        store.txn(None, vec![], vec![put]).await.unwrap();
    }
}

/// Waits until a replica answers with all records.
async fn until_whole(store: &Store, what: &str) {
    let page = eventually(async || match store.journal(RUNS, None, 1000).await.unwrap() {
        page if page.missing_files == 0 => Ok(page),
        page => Err(format!("{what}: {} files are missing", page.missing_files)),
    })
    .await;
    let times: Vec<u64> = page.records.iter().map(|record| record.at_millis - BEGAN).collect();
    assert_eq!(times, (0..RECORDS).rev().collect::<Vec<_>>(), "{what}");
}

/// Waits until less than one file's records are in the table.
async fn until_out_of_the_table(store: &Store) {
    eventually(async || {
        let left = store.range("journal/", None, 1000).await.unwrap().items.len();
        if left < 100 { Ok(()) } else { Err(format!("{left} records are still in the table")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_leave_the_table_and_every_replica_has_them_whatever_it_loses() {
    let mut cluster = Cluster::new(tuning()).await;
    let leader = cluster.leader().await;
    // One is away while they are written, and gets them as files.
    let away = (leader + 1) % 3;
    cluster.abort(away).await;
    fill(&cluster.store(leader)).await;
    until_out_of_the_table(&cluster.store(leader)).await;
    cluster.start(away).await;
    for place in 0..3 {
        until_whole(&cluster.store(place), &format!("replica {place}")).await;
    }

    cluster.abort(away).await;
    let journal = cluster.folder(away).join("journal");
    let mut files: Vec<_> = std::fs::read_dir(&journal).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    assert!(files.len() > 2, "{files:?}");
    std::fs::remove_file(&files[0]).unwrap();
    let mut damaged = std::fs::read(&files[1]).unwrap();
    damaged[100] ^= 1;
    std::fs::write(&files[1], damaged).unwrap();
    std::fs::write(&files[2], "torn").unwrap();
    cluster.start(away).await;
    // The flipped bit shows only when somebody reads.
    let _ = cluster.store(away).journal(RUNS, None, 1000).await.unwrap();
    until_whole(&cluster.store(away), "the replica whose files were damaged").await;

    let (target, leader) = (tempfile::tempdir().unwrap(), cluster.leader().await);
    let file = target.path().join("backup");
    assert_eq!(cluster.tool(leader).backup(&file).await.missing_journal_files, 0);
    let backup = Backup::read(&file).unwrap();
    for place in 0..3 {
        cluster.abort(place).await;
        std::fs::remove_dir_all(cluster.folder(place)).unwrap();
        let request = cluster.restore_request(place, restore::next_epoch(1_700_000_000, 0));
        restore::prepare(&backup, &request).unwrap();
    }
    cluster.start_all().await;
    for place in 0..3 {
        until_whole(&cluster.store(place), &format!("replica {place} of the restored store")).await;
    }
    cluster.close_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_lost_its_folder_can_be_removed_although_it_held_files() {
    let mut cluster = Cluster::new(tuning()).await;
    let leader = cluster.leader().await;
    fill(&cluster.store(leader)).await;
    until_out_of_the_table(&cluster.store(leader)).await;
    let (wiped, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.lose_folder(wiped).await;
    // The other two may still fetch what only one of them had.
    eventually(async || cluster.tool(leader).remove(&cluster.replicas[wiped].id).await).await;
    until_whole(&cluster.store(other), "the other replica that stays").await;
    cluster.close_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn beyond_the_limit_in_bytes_the_oldest_records_go_and_that_is_said() {
    let folder = tempfile::tempdir().unwrap();
    let journal = JournalLimits { bytes: 1, ..JournalLimits::default() };
    let (store, _) = Store::open_with(Config { journal, ..single(folder.path()) }, tuning()).await.unwrap();
    store.leadership().wait_for(|view| view.fence.is_some()).await.unwrap();
    fill(&store).await;
    let (page, end) = eventually(async || {
        let page = store.journal(RUNS, None, 1000).await.unwrap();
        match page.end {
            Some(end) if page.records.len() < 100 => Ok((page, end)),
            _ => Err(format!("{} records are left", page.records.len())),
        }
    })
    .await;
    assert_eq!(end.why, PassedLimit::Bytes);
    let newer = page.records.iter().map(|record| record.at_millis).filter(|at| *at > end.until_millis);
    assert_eq!(newer.collect::<Vec<_>>(), (end.until_millis + 1..BEGAN + RECORDS).rev().collect::<Vec<_>>());
    store.close().await;
}
