//! The journal on three replicas: records move out of the table, and a replica refetches lost files.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common;

use std::time::Duration;

use common::cluster::Cluster;
use common::*;
use store::backup::Backup;
use store::{Config, ExceededLimit, JournalLimits, JournalPartition, Op, Retention, Store, Tuning, restore};

const RUNS: JournalPartition<'static> = JournalPartition { retention: Retention::Lasting, name: "runs" };
const RECORDS: u64 = 400;
/// A time in 2100, so that no record expires.
const START_MILLIS: u64 = 4_102_444_800_000;

fn tuning() -> Tuning {
    Tuning { journal_file_bytes: 20_000, journal_interval: Duration::from_millis(20), ..Tuning::default() }
}

async fn write_all_records(store: &Store) {
    for n in 0..RECORDS {
        let put = Op::Put { key: RUNS.key(START_MILLIS + n, "run"), value: format!("run {n} ").repeat(30).into() };
        store.txn(None, vec![], vec![put]).await.unwrap();
    }
}

/// Waits until a replica returns all records.
async fn wait_for_all_records(store: &Store, context: &str) {
    let page = eventually(async || match store.journal(RUNS, None, 1000).await.unwrap() {
        page if page.missing_files == 0 => Ok(page),
        page => Err(format!("{context}: {} files are missing", page.missing_files)),
    })
    .await;
    let times: Vec<u64> = page.records.iter().map(|record| record.at_millis - START_MILLIS).collect();
    assert_eq!(times, (0..RECORDS).rev().collect::<Vec<_>>(), "{context}");
}

/// Waits until the table holds fewer records than one file.
async fn wait_until_sealed(store: &Store) {
    eventually(async || {
        let left = store.range("journal/", None, 1000).await.unwrap().items.len();
        if left < 100 { Ok(()) } else { Err(format!("{left} records are still in the table")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_sealed_and_lost_files_are_refetched() {
    let mut cluster = Cluster::new(tuning()).await;
    let leader = cluster.leader().await;
    // One replica is down during the writes and receives the records as files.
    let stopped = (leader + 1) % 3;
    cluster.abort(stopped).await;
    write_all_records(&cluster.store(leader)).await;
    wait_until_sealed(&cluster.store(leader)).await;
    cluster.start(stopped).await;
    for index in 0..3 {
        wait_for_all_records(&cluster.store(index), &format!("replica {index}")).await;
    }

    cluster.abort(stopped).await;
    let journal = cluster.dir(stopped).join("journal");
    let mut files: Vec<_> = std::fs::read_dir(&journal).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    assert!(files.len() > 2, "{files:?}");
    std::fs::remove_file(&files[0]).unwrap();
    let mut corrupted = std::fs::read(&files[1]).unwrap();
    corrupted[100] ^= 1;
    std::fs::write(&files[1], corrupted).unwrap();
    std::fs::write(&files[2], "torn").unwrap();
    cluster.start(stopped).await;
    // The flipped bit is detected only on a read.
    let _ = cluster.store(stopped).journal(RUNS, None, 1000).await.unwrap();
    wait_for_all_records(&cluster.store(stopped), "the replica with corrupt files").await;

    let (target, leader) = (tempfile::tempdir().unwrap(), cluster.leader().await);
    let file = target.path().join("backup");
    assert_eq!(cluster.admin_client(leader).backup(&file).await.missing_journal_files, 0);
    let backup = Backup::read(&file).unwrap();
    for index in 0..3 {
        cluster.abort(index).await;
        std::fs::remove_dir_all(cluster.dir(index)).unwrap();
        let request = cluster.restore_request(index, restore::next_epoch(1_700_000_000, 0));
        restore::prepare(&backup, &request).unwrap();
    }
    cluster.start_all().await;
    for index in 0..3 {
        wait_for_all_records(&cluster.store(index), &format!("replica {index} of the restored store")).await;
    }
    cluster.close_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_replica_that_held_files_can_be_removed() {
    let mut cluster = Cluster::new(tuning()).await;
    let leader = cluster.leader().await;
    write_all_records(&cluster.store(leader)).await;
    wait_until_sealed(&cluster.store(leader)).await;
    let (wiped, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.restart_with_empty_dir(wiped).await;
    // The other two may still be fetching files that only one of them had.
    eventually(async || cluster.admin_client(leader).remove(&cluster.replicas[wiped].id).await).await;
    wait_for_all_records(&cluster.store(other), "the remaining follower").await;
    cluster.close_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn size_limit_deletes_oldest_records_and_sets_marker() {
    let dir = tempfile::tempdir().unwrap();
    let journal = JournalLimits { bytes: 1, ..JournalLimits::default() };
    let (store, _) = Store::open_with(Config { journal, ..single_replica_config(dir.path()) }, tuning()).await.unwrap();
    store.leadership().wait_for(|view| view.fence.is_some()).await.unwrap();
    write_all_records(&store).await;
    let (page, truncation) = eventually(async || {
        let page = store.journal(RUNS, None, 1000).await.unwrap();
        match page.truncation {
            Some(truncation) if page.records.len() < 100 => Ok((page, truncation)),
            _ => Err(format!("{} records are left", page.records.len())),
        }
    })
    .await;
    assert_eq!(truncation.reason, ExceededLimit::Bytes);
    let newer = page.records.iter().map(|record| record.at_millis).filter(|at| *at > truncation.until_millis);
    assert_eq!(
        newer.collect::<Vec<_>>(),
        (truncation.until_millis + 1..START_MILLIS + RECORDS).rev().collect::<Vec<_>>()
    );
    store.close().await;
}
