//! A replica that cannot write hands over leadership. If no replica can, writes are rejected before they are appended
//! and reads continue. Writes resume when space is freed.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common;

use std::path::{Path, PathBuf};
use std::process::Command;

use common::cluster::Cluster;
use common::*;
use store::{SnapshotPolicy, Store, Tuning, TxnOutcome, WriteError};

const SEGMENT: u64 = 1024 * 1024;
/// About 50 values fill a segment.
const VALUE_BYTES: usize = 20_000;
const MAX_WRITES: usize = 1000;

/// Prevents the next WAL segment from being allocated.
enum DiskFault {
    /// A small file system that is filled up. Mounting it requires root.
    Mounted { filler: PathBuf, dir: PathBuf },
    /// Without root: directories block the paths of the next segments.
    BlockedPaths(Vec<PathBuf>),
}

impl DiskFault {
    /// Sets up the fault. Call this before the data directory is used.
    fn prepare(dir: &Path) -> Self {
        std::fs::create_dir_all(dir.join("log")).unwrap();
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", "size=24m", "tmpfs"]).arg(dir).output();
        if mounted.is_ok_and(|output| output.status.success()) {
            return Self::Mounted { filler: dir.join("filler"), dir: dir.to_owned() };
        }
        Self::BlockedPaths((3..6).map(|number| dir.join(format!("log/{number:020}.tmp"))).collect())
    }

    fn inject(&self) {
        match self {
            Self::Mounted { filler, .. } => {
                // Writes until the disk is full.
                let mut file = std::fs::File::create(filler).unwrap();
                while std::io::Write::write_all(&mut file, &[1; 4096]).is_ok() {}
            }
            Self::BlockedPaths(paths) => paths.iter().for_each(|path| std::fs::create_dir(path).unwrap()),
        }
    }

    fn remove(&self) {
        match self {
            Self::Mounted { filler, .. } => std::fs::remove_file(filler).unwrap(),
            Self::BlockedPaths(paths) => paths.iter().for_each(|path| std::fs::remove_dir(path).unwrap()),
        }
    }
}

impl Drop for DiskFault {
    fn drop(&mut self) {
        if let Self::Mounted { dir, .. } = self {
            let _ = Command::new("umount").arg("-l").arg(dir).status();
        }
    }
}

async fn put_one(store: &Store, n: usize) -> Result<(), WriteError> {
    let value = "v".repeat(VALUE_BYTES);
    match store.txn(None, vec![], vec![put(&format!("key-{n}"), &value)]).await? {
        TxnOutcome::Committed { .. } => Ok(()),
        other => panic!("not committed: {other:?}"),
    }
}

/// Writes until `is_done` holds. Writes may fail while leadership moves.
async fn write_until(store: &Store, is_done: impl Fn() -> bool) {
    for n in 0..MAX_WRITES {
        if is_done() {
            return;
        }
        let _ = put_one(store, n).await;
    }
    panic!("the disk never filled up");
}

async fn wait_for_unwritable(store: &Store, expected: &[usize]) {
    let mut expected: Vec<_> = expected.iter().map(|index| format!("controller-{}", index + 1)).collect();
    expected.sort();
    eventually(async || {
        let found = store.unwritable_replicas().await;
        if found.iter().map(|replica| &replica.id).eq(&expected) { Ok(()) } else { Err(found) }
    })
    .await;
}

/// Starts three replicas, each on a disk of its own.
async fn start_cluster(snapshots: SnapshotPolicy) -> (Cluster, [DiskFault; 3]) {
    let mut cluster = Cluster::unstarted(Tuning { wal_segment_bytes: SEGMENT, snapshots, ..Tuning::default() });
    let faults = [0, 1, 2].map(|index| DiskFault::prepare(&cluster.dir(index)));
    cluster.start_all().await;
    for index in 0..3 {
        eventually(async || put_one(&cluster.store(index), 0).await).await;
        let next_segment = cluster.dir(index).join(format!("log/{:020}.wal", 2));
        eventually(async || next_segment.metadata()).await;
    }
    (cluster, faults)
}

#[tokio::test(flavor = "multi_thread")]
async fn full_leader_hands_over_and_catches_up_when_space_is_freed() {
    // The full replica's snapshots fail, and the others compact the entries that it lacks.
    let (cluster, faults) = start_cluster(SnapshotPolicy { entries: 150, bytes: u64::MAX }).await;
    let old = cluster.leader().await;
    let full = cluster.store(old);
    let other = cluster.store((old + 1) % 3);
    faults[old].inject();
    write_until(&other, || full.write_error().is_some()).await;

    eventually(async || put_one(&full, 1).await).await;
    assert_ne!(cluster.leader().await, old);
    wait_for_unwritable(&other, &[old]).await;

    write_until(&other, || full.leadership().borrow().stalled).await;
    for n in 0..400 {
        eventually(async || other.txn(None, vec![], vec![put("small", &n.to_string())]).await).await;
    }
    assert!(!full.leadership().borrow().follows_leader());

    faults[old].remove();
    wait_for_unwritable(&other, &[]).await;
    assert_eq!(eventually(async || full.get("small").await).await.unwrap().value, "399");
    assert!(full.leadership().borrow().follows_leader());
    cluster.close_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_full_replicas_serve_reads_and_the_first_with_space_leads() {
    let (mut cluster, faults) = start_cluster(SnapshotPolicy::default()).await;
    faults.iter().for_each(DiskFault::inject);
    let store = cluster.store(0);
    write_until(&store, || store.write_error().is_some()).await;
    wait_for_unwritable(&store, &[0, 1, 2]).await;

    let old = cluster.leader().await;
    cluster.abort(old).await;
    cluster.start(old).await;
    for store in [0, 1, 2].map(|index| cluster.store(index)) {
        assert!(eventually(async || store.get("key-0").await).await.is_some());
        assert!(matches!(put_one(&store, 0).await, Err(WriteError::NotApplied { .. })));
    }

    let freed = (cluster.leader().await + 1) % 3;
    faults[freed].remove();
    wait_for_leadership(&cluster.store(freed)).await;
    eventually(async || put_one(&cluster.store(old), 0).await).await;
    cluster.close_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_whose_disk_hangs_hands_over() {
    let cluster = Cluster::new(Tuning { wal_segment_bytes: SEGMENT, ..Tuning::default() }).await;
    let old = cluster.leader().await;
    let hung = cluster.store(old);
    // Creating the third segment blocks until the pipe has a reader.
    let pipe = cluster.dir(old).join(format!("log/{:020}.tmp", 3));
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    write_until(&hung, || hung.write_error().is_some()).await;

    let other = cluster.store((old + 1) % 3);
    eventually(async || put_one(&other, 0).await).await;
    wait_for_unwritable(&other, &[old]).await;

    let _reader = std::fs::File::open(&pipe).unwrap();
    wait_for_unwritable(&other, &[]).await;
    cluster.close_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_rejects_writes_until_space_is_freed() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path().join("replica");
    let fault = DiskFault::prepare(&dir);
    let tuning = Tuning { wal_segment_bytes: SEGMENT, ..Tuning::default() };
    let store = open_single_with(&dir, tuning).await;
    put_one(&store, 0).await.unwrap();
    fault.inject();

    let mut acknowledged = 1;
    let rejected = loop {
        match put_one(&store, acknowledged).await {
            Ok(()) => acknowledged += 1,
            Err(rejected) => break rejected,
        }
        assert!(acknowledged < MAX_WRITES, "the disk never filled up");
    };
    let WriteError::NotApplied { reason } = &rejected else { panic!("{rejected:?}") };
    assert!(reason.contains("replica 'controller-1' cannot write") && reason.contains("free space"), "{reason}");
    assert_eq!(store.get(&format!("key-{acknowledged}")).await.unwrap(), None, "the rejected write was not applied");
    assert!(store.get("key-0").await.unwrap().is_some(), "reads still work");

    store.close().await;
    let store = open_single_with(&dir, tuning).await;
    eventually(async || store.write_error().ok_or("the full disk is not reported")).await;
    assert!(store.get("key-0").await.unwrap().is_some(), "reads work after a restart");

    fault.remove();
    eventually(async || put_one(&store, acknowledged).await).await;
    acknowledged += 1;
    assert_eq!(store.write_error(), None);

    store.abort().await;
    let store = open_single_with(&dir, tuning).await;
    for n in 0..acknowledged {
        assert!(store.get(&format!("key-{n}")).await.unwrap().is_some(), "acknowledged key-{n} is lost");
    }
    store.close().await;
}
