//! One replica with real files, beyond what `conformance` asks of every backend: exact revisions, crashes and damage.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common;

use common::*;
use federated_store::{IdentityError, OpenError, SnapshotPolicy, Store, Tuning, TxnOutcome, WatchEvent};

/// A store that leads, and its folder, which is removed when it is dropped.
async fn new_store() -> (tempfile::TempDir, Store) {
    let folder = tempfile::tempdir().unwrap();
    let store = open_single(folder.path()).await;
    (folder, store)
}

#[tokio::test]
async fn a_conflict_names_the_current_revisions_and_changes_nothing() {
    let (_folder, store) = new_store().await;
    let revision = write(&store, "a", "1").await;
    let outcome = store.txn(None, vec![absent("a"), absent("b")], vec![put("b", "2")]).await.unwrap();
    let current = vec![("a".to_owned(), Some(revision)), ("b".to_owned(), None)];
    assert_eq!(outcome, TxnOutcome::Conflict { current });
    assert_eq!(read(&store, "b").await, None);
    let outcome = store.txn(None, vec![at("a", revision)], vec![put("a", "2")]).await.unwrap();
    assert_eq!(outcome, TxnOutcome::Committed { revision: revision + 1 });
    store.close().await;
}

#[tokio::test]
async fn a_watch_yields_whole_revisions_in_order_from_where_it_was_asked() {
    let (_folder, store) = new_store().await;
    let first = write(&store, "w/a", "1").await;
    write(&store, "other", "1").await;
    let mut watch = store.watch("w/", first);
    let then = vec![put("w/a", "2"), put("w/b", "1"), put("other", "2")];
    store.txn(None, vec![], then).await.unwrap();
    store.txn(None, vec![], vec![delete("w/a")]).await.unwrap();
    let changes = vec![change("w/a", Some("2")), change("w/b", Some("1"))];
    assert_eq!(next_event(&mut watch).await, WatchEvent::Changes { revision: first + 2, changes });
    let changes = vec![change("w/a", None)];
    assert_eq!(next_event(&mut watch).await, WatchEvent::Changes { revision: first + 3, changes });
    store.close().await;
}

#[tokio::test]
async fn a_watch_from_before_the_kept_history_says_resync_and_goes_on() {
    let folder = tempfile::tempdir().unwrap();
    let store = open_single_with(folder.path(), Tuning { history_revisions: 10, ..Tuning::default() }).await;
    let mut last = 0;
    for n in 0..30 {
        last = write(&store, "a", &n.to_string()).await;
    }
    let mut watch = store.watch("", 1);
    assert_eq!(next_event(&mut watch).await, WatchEvent::Resync { revision: last });
    let next = write(&store, "a", "next").await;
    assert!(matches!(next_event(&mut watch).await, WatchEvent::Changes { revision, .. } if revision == next));
    store.close().await;
}

#[tokio::test]
async fn acknowledged_writes_survive_a_crash_with_and_without_snapshots() {
    let folder = tempfile::tempdir().unwrap();
    let snapshots = SnapshotPolicy { entries: 40, bytes: u64::MAX };
    let tuning = Tuning { snapshots, ..Tuning::default() };
    for round in 0..5 {
        let store = open_single_with(folder.path(), tuning).await;
        for earlier in 0..round * 100 {
            assert_eq!(read(&store, &format!("key-{earlier}")).await.as_deref(), Some("v"), "round {round}");
        }
        for n in 0..100 {
            write(&store, &format!("key-{}", round * 100 + n), "v").await;
        }
        store.abort().await;
    }
    let names = std::fs::read_dir(folder.path().join("snapshots")).unwrap();
    let snapshots = names.filter(|name| name.as_ref().unwrap().path().extension().unwrap() == "snapshot").count();
    assert!((1..=3).contains(&snapshots), "{snapshots} snapshots");
}

#[tokio::test]
async fn a_folder_of_another_cluster_or_replica_is_refused_by_name() {
    let folder = tempfile::tempdir().unwrap();
    open_single(folder.path()).await.close().await;
    let mut other = single(folder.path());
    other.cluster = "elsewhere".into();
    match Store::open(other).await.map(|_| ()) {
        Err(OpenError::Identity { source: IdentityError::Cluster { found, wanted }, .. }) => {
            assert_eq!((found.as_str(), wanted.as_str()), ("test", "elsewhere"));
        }
        other => panic!("{other:?}"),
    }
    let mut other = single(folder.path());
    other.id = "controller-9".into();
    other.replicas[0].id = "controller-9".into();
    let refused = Store::open(other).await.map(|_| ());
    assert!(matches!(refused, Err(OpenError::Identity { source: IdentityError::Replica { .. }, .. })), "{refused:?}");
}

#[tokio::test]
async fn a_replica_whose_log_is_gone_does_not_start() {
    let (folder, store) = new_store().await;
    write(&store, "a", "1").await;
    store.close().await;
    std::fs::remove_dir_all(folder.path().join("log")).unwrap();
    let refused = Store::open(single(folder.path())).await.map(|_| ());
    assert!(matches!(refused, Err(OpenError::Recover { .. })), "{refused:?}");
}

#[tokio::test]
async fn a_flipped_byte_before_the_last_batch_of_the_log_is_refused_and_a_torn_tail_is_not() {
    let (folder, store) = new_store().await;
    for n in 0..30 {
        write(&store, "a", &format!("value-{n:04}")).await;
    }
    store.abort().await;
    let (log, whole) = log_file(folder.path());
    let place = whole.windows(10).position(|window| window == b"value-0015").unwrap();
    // In the entry itself, and behind it.
    for offset in [0, 40] {
        let mut damaged = whole.clone();
        damaged[place + offset] ^= 1;
        std::fs::write(&log, &damaged).unwrap();
        let refused = Store::open(single(folder.path())).await.map(|_| ());
        assert!(matches!(refused, Err(OpenError::Recover { .. })), "offset {offset}: {refused:?}");
    }
    let last = whole.windows(10).rposition(|window| window == b"value-0029").unwrap();
    let mut torn = whole.clone();
    torn[last + 5..].fill(0);
    std::fs::write(&log, &torn).unwrap();
    let store = open_single(folder.path()).await;
    assert_eq!(read(&store, "a").await.as_deref(), Some("value-0028"));
    store.close().await;
}

/// The log file that was written last, and its contents.
fn log_file(folder: &std::path::Path) -> (std::path::PathBuf, Vec<u8>) {
    let files = std::fs::read_dir(folder.join("log")).unwrap().map(|entry| entry.unwrap().path());
    let log = files.filter(|path| path.extension().is_some_and(|extension| extension == "wal"));
    let read = log.map(|path| (path.clone(), std::fs::read(path).unwrap()));
    read.filter(|(_, bytes)| bytes.windows(6).any(|window| window == b"value-")).max().unwrap()
}
