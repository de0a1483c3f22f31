//! Backup and restore over real sockets with mutual TLS.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common;

use std::path::{Path, PathBuf};

use common::cluster::Cluster;
use common::tls::Role;
use common::*;
use store::backup::{self, Backup, Entries};
use store::{OpenError, SnapshotPolicy, Store, Tuning, WatchEvent, restore};

const BACKUP_SECONDS: u64 = 1_700_000_000;
const RESTORE_SECONDS: u64 = 1_700_000_500;

fn tuning() -> Tuning {
    Tuning { snapshots: SnapshotPolicy { entries: 50, bytes: u64::MAX }, ..Tuning::default() }
}

fn urls(cluster: &Cluster) -> Vec<String> {
    cluster.replicas.iter().map(|replica| replica.url.clone()).collect()
}

fn request(cluster: &Cluster, index: usize) -> restore::Request {
    // Simulate clock skew. All replicas must adopt the highest epoch.
    cluster.restore_request(index, restore::next_epoch(RESTORE_SECONDS + index as u64, 0))
}

async fn wipe_all_replicas(cluster: &mut Cluster) {
    for index in 0..3 {
        if cluster.running[index].is_some() {
            cluster.abort(index).await;
        }
        std::fs::remove_dir_all(cluster.dir(index)).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_store_is_restored_from_backup_with_a_higher_epoch() {
    let (mut cluster, target) = (Cluster::new(tuning()).await, tempfile::tempdir().unwrap());
    let leader = cluster.leader().await;
    for n in 0..120 {
        write(&cluster.store(leader), &format!("k{n:03}"), &format!("v{n}")).await;
    }
    let revision = write(&cluster.store(leader), "last", "acknowledged").await;
    let old_epoch = cluster.store(leader).embedded().unwrap().epoch();
    let client = cluster.ca.client(Role::Replica, "controller-2");
    let file = target.path().join("backup");
    let summary = backup::fetch(&client, "test", &urls(&cluster), &file).await.unwrap();
    assert_eq!((summary.revision, summary.keys, summary.epoch), (revision, 121, old_epoch));
    let repeated = backup::fetch(&client, "test", &urls(&cluster), &file).await;
    assert!(matches!(repeated, Err(backup::Error::Exists { .. })), "{repeated:?}");
    write(&cluster.store(leader), "k000", "after the backup").await;
    wipe_all_replicas(&mut cluster).await;

    let backup = Backup::read(&file).unwrap();
    for index in 0..3 {
        restore::prepare(&backup, &request(&cluster, index)).unwrap();
        cluster.start(index).await;
    }
    let leader = cluster.leader().await;
    for index in 0..3 {
        let store = cluster.store(index);
        let page = store.range("", None, 1000).await.unwrap();
        assert_eq!((page.items.len(), page.revision), (121, revision), "replica {index}");
        assert_eq!(read(&store, "k000").await.as_deref(), Some("v0"));
        assert_eq!(store.embedded().unwrap().epoch(), RESTORE_SECONDS + 2, "replica {index}");
    }
    let mut watch = cluster.store(0).watch("", revision);
    let next = write(&cluster.store(leader), "next", "v").await;
    assert_eq!(next, revision + 1, "revisions continue from the backup");
    assert!(matches!(next_event(&mut watch).await, WatchEvent::Changes { revision: seen, .. } if seen == next));
    for n in 0..60 {
        write(&cluster.store(leader), &format!("k{n:03}"), "again").await;
    }
    cluster.abort_all().await;
    cluster.start_all().await;
    let leader = cluster.leader().await;
    assert_eq!(read(&cluster.store(leader), "next").await.as_deref(), Some("v"));
    assert_eq!(
        cluster.store(leader).embedded().unwrap().epoch(),
        RESTORE_SECONDS + 2,
        "the epoch survives snapshots and restarts"
    );
    cluster.close_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_with_different_backups_do_not_bootstrap() {
    let (mut cluster, target) = (Cluster::new(tuning()).await, tempfile::tempdir().unwrap());
    cluster.leader().await;
    write(&cluster.store(0), "a", "1").await;
    let file = target.path().join("backup");
    cluster.admin_client(0).backup(&file).await;
    let later = target.path().join("later");
    write(&cluster.store(0), "a", "2").await;
    cluster.admin_client(0).backup(&later).await;
    wipe_all_replicas(&mut cluster).await;
    let (backup, later) = (Backup::read(&file).unwrap(), Backup::read(&later).unwrap());

    restore::prepare(&backup, &request(&cluster, 0)).unwrap();
    cluster.start_all().await;
    assert_not_bootstrapped(&cluster).await;
    wipe_all_replicas(&mut cluster).await;
    for (index, from) in [&backup, &backup, &later].into_iter().enumerate() {
        restore::prepare(from, &request(&cluster, index)).unwrap();
        cluster.start(index).await;
    }
    assert_not_bootstrapped(&cluster).await;
    cluster.abort(2).await;
    std::fs::remove_dir_all(cluster.dir(2)).unwrap();
    restore::prepare(&backup, &request(&cluster, 2)).unwrap();
    cluster.start(2).await;
    let leader = cluster.leader().await;
    assert_eq!(read(&cluster.store(leader), "a").await.as_deref(), Some("1"));
    cluster.close_all().await;
}

async fn assert_not_bootstrapped(cluster: &Cluster) {
    // The write fails after its 5s deadline, which covers fifty bootstrap polls.
    let rejected = cluster.store(0).txn(None, vec![], vec![put("b", "1")]).await;
    assert!(rejected.is_err(), "{rejected:?}");
    for index in 0..3 {
        let identity = std::fs::read(cluster.dir(index).join("identity.json")).unwrap();
        let identity: serde_json::Value = serde_json::from_slice(&identity).unwrap();
        assert_eq!(identity.get("formation"), Some(&serde_json::Value::Null), "replica {index}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_rejects_corrupt_or_foreign_backup_and_non_empty_dir() {
    let (cluster, target) = (Cluster::new(tuning()).await, tempfile::tempdir().unwrap());
    cluster.leader().await;
    write(&cluster.store(1), "a", "1").await;
    let file = target.path().join("backup");
    cluster.admin_client(1).backup(&file).await;
    let backup = Backup::read(&file).unwrap();
    let mut other = request(&cluster, 0);
    other.data_dir = target.path().join("new");
    other.cluster = "elsewhere".to_owned();
    let rejected = restore::prepare(&backup, &other).unwrap_err();
    assert_eq!(
        rejected.to_string(),
        "backup belongs to cluster 'test', not 'elsewhere'; if the cluster was renamed, specify its old name"
    );
    assert!(!other.data_dir.exists(), "a rejected restore writes nothing");
    other.renamed_from = Some("test".to_owned());
    restore::prepare(&backup, &other).unwrap();
    let rejected = restore::prepare(&backup, &request(&cluster, 0)).unwrap_err().to_string();
    assert!(
        rejected.contains("is not empty (contains 'identity.json', 'journal', 'log', 'sled', 'snapshots')"),
        "{rejected}"
    );

    let bytes = std::fs::read(&file).unwrap();
    for index in 0..bytes.len() {
        let mut corrupted = bytes.clone();
        corrupted[index] ^= 16;
        let path = target.path().join("damaged");
        std::fs::write(&path, &corrupted).unwrap();
        assert!(Backup::read(&path).is_err(), "byte {index}");
    }
    std::fs::write(target.path().join("longer"), [&bytes[..], b"x"].concat()).unwrap();
    assert!(matches!(Backup::read(&target.path().join("longer")), Err(backup::Error::Trailing { .. })));
    let snapshot = newest_snapshot(&cluster.dir(0));
    assert!(matches!(Backup::read(&snapshot), Err(backup::Error::NoOrigin { .. })));
    cluster.close_all().await;
}

fn newest_snapshot(dir: &Path) -> PathBuf {
    let files = std::fs::read_dir(dir.join("snapshots")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "snapshot")).max().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_or_modified_backup_fails_startup_before_bootstrap() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_single(&dir.path().join("old")).await;
    write(&store, "a", "1").await;
    let file = dir.path().join("backup");
    store.close().await;
    backup::from_data_dir(&dir.path().join("old"), Entries::All, &file, dir.path(), BACKUP_SECONDS).unwrap();
    let data_dir = dir.path().join("new");
    let request = restore::Request {
        cluster: "test".to_owned(),
        renamed_from: None,
        id: "controller-1".to_owned(),
        raft_id: 1,
        data_dir: data_dir.clone(),
        epoch: RESTORE_SECONDS,
    };
    restore::prepare(&Backup::read(&file).unwrap(), &request).unwrap();
    let backup_copy = data_dir.join("restored.snapshot");
    std::fs::rename(&backup_copy, dir.path().join("aside")).unwrap();
    assert!(matches!(Store::open(single_replica_config(&data_dir)).await, Err(OpenError::Restore { .. })));
    std::fs::write(&backup_copy, b"FSTSNAP1 but no more").unwrap();
    assert!(matches!(Store::open(single_replica_config(&data_dir)).await, Err(OpenError::Restore { .. })));
    std::fs::rename(dir.path().join("aside"), &backup_copy).unwrap();
    let store = open_single(&data_dir).await;
    assert_eq!((read(&store, "a").await.as_deref(), store.embedded().unwrap().epoch()), (Some("1"), RESTORE_SECONDS));
    assert!(!backup_copy.exists(), "the backup was not removed after bootstrap");
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offline_backup_does_not_modify_the_data_dir() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path().join("replica");
    let store = open_single_with(&dir, tuning()).await;
    for n in 0..130 {
        write(&store, &format!("k{n:03}"), "v").await;
    }
    store.close().await;
    let before = file_metadata(&dir);
    let file = temporary.path().join("backup");
    let summary = backup::from_data_dir(&dir, Entries::All, &file, temporary.path(), BACKUP_SECONDS).unwrap();
    assert_eq!((summary.keys, summary.revision, summary.taken_seconds), (130, 130, BACKUP_SECONDS));
    assert_eq!((summary.cluster.as_str(), summary.replica.as_str()), ("test", "controller-1"));
    let committed = temporary.path().join("committed");
    backup::from_data_dir(&dir, Entries::Committed, &committed, temporary.path(), BACKUP_SECONDS).unwrap();
    let contents = Backup::read(&committed).unwrap();
    assert_eq!(contents.get("k000").unwrap().revision, 1);
    assert_eq!(file_metadata(&dir), before, "reading modified the data directory");
}

/// Returns the name, size and modification time of every file.
fn file_metadata(dir: &Path) -> Vec<(PathBuf, u64, std::time::SystemTime)> {
    let mut found = Vec::new();
    for part in ["", "log", "snapshots"] {
        for entry in std::fs::read_dir(dir.join(part)).unwrap() {
            let (path, metadata) = (entry.as_ref().unwrap().path(), entry.unwrap().metadata().unwrap());
            found.push((path, metadata.len(), metadata.modified().unwrap()));
        }
    }
    found.sort();
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_requires_replica_certificate_and_cluster_name() {
    let cluster = Cluster::new(tuning()).await;
    cluster.leader().await;
    write(&cluster.store(0), "secret", "value").await;
    let unauthorized = [(Role::Member, "controller-1"), (Role::Replica, "controller-9")];
    for (role, name) in unauthorized {
        let client = cluster.ca.client(role, name);
        let response = client.post(format!("{}/raft/backup", cluster.replicas[0].url)).send().await.unwrap();
        assert_eq!(response.status().as_u16(), 403, "{role:?} '{name}'");
    }
    let target = tempfile::tempdir().unwrap();
    let client = cluster.ca.client(Role::Replica, "controller-1");
    let rejected = backup::fetch(&client, "elsewhere", &urls(&cluster), &target.path().join("b")).await.unwrap_err();
    assert!(rejected.to_string().contains("this is cluster 'test'"), "{rejected}");
    assert_eq!(std::fs::read_dir(target.path()).unwrap().count(), 0, "a rejected backup left files behind");
    cluster.close_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_uses_any_reachable_replica_and_requires_quorum() {
    let (mut cluster, target) = (Cluster::new(tuning()).await, tempfile::tempdir().unwrap());
    let leader = cluster.leader().await;
    write(&cluster.store(leader), "a", "1").await;
    let client = cluster.ca.client(Role::Replica, "controller-1");
    cluster.close(0).await;
    let survivor = cluster.leader().await;
    write(&cluster.store(survivor), "b", "2").await;
    let summary = backup::fetch(&client, "test", &urls(&cluster), &target.path().join("one")).await.unwrap();
    assert_eq!((summary.keys, summary.replica.as_str()), (2, "controller-2"));
    cluster.abort(1).await;
    wait_for_view(&cluster.store(2), |view| view.fence.is_none(), "still leads").await;
    let rejected = backup::fetch(&client, "test", &urls(&cluster), &target.path().join("two")).await.unwrap_err();
    assert!(rejected.to_string().contains("no leader confirmed the read"), "{rejected}");
    cluster.close_all().await;
}
