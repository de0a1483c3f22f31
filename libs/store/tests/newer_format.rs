//! Files that a newer version wrote are refused with both format numbers, and are neither repaired nor changed.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common;

use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

use common::cluster::Cluster;
use common::*;
use store::backup::{self, Backup, Entries};
use store::{Store, Tuning};

/// Returns the files that hold a replica's data. The journal's index is rebuilt at every start.
fn read_files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_file() {
            files.insert(path.clone(), fs::read(path).unwrap());
        } else if !path.ends_with("sled") {
            files.extend(read_files(&path));
        }
    }
    files
}

fn assert_names_both_formats(error: impl Error + Send + Sync + 'static, kind: &str) {
    let message = format!("{:#}", anyhow::Error::new(error));
    let expected = format!("the {kind} has format 2, but this version supports up to format 1; use the version");
    assert!(message.contains(&expected) && !message.contains("corrupt"), "{message}");
}

fn overwrite(bytes: &[u8], offset: usize, new: &[u8]) -> Vec<u8> {
    [&bytes[..offset], new, &bytes[offset + new.len()..]].concat()
}

/// The replica has peers, so it would move a corrupt file aside and start.
#[tokio::test(flavor = "multi_thread")]
async fn replica_refuses_each_newer_file_and_changes_nothing() {
    let mut cluster = Cluster::new(Tuning { wal_segment_bytes: 64 * 1024, ..Tuning::default() }).await;
    write(&cluster.store(0), "a", "1").await;
    assert_eq!(read(&cluster.store(0), "a").await.as_deref(), Some("1"));
    cluster.close(0).await;
    let dir = cluster.dir(0);
    let original = read_files(&dir);
    let first_file =
        |extension| original.iter().find(|(path, _)| path.extension().is_some_and(|found| found == extension));
    let (snapshot_path, snapshot) = first_file("snapshot").unwrap();
    let (wal_path, wal) = first_file("wal").unwrap();
    let last_record = memchr::memmem::rfind(wal, b"FWR1").unwrap();
    let cases = [
        ("data directory", dir.join("identity.json"), br#"{"format": 2, "other": "fields"}"#.to_vec()),
        ("snapshot or backup", snapshot_path.clone(), overwrite(snapshot, 0, b"FSTSNAP2")),
        ("WAL", wal_path.clone(), overwrite(wal, 0, &b"FWR2".repeat(20))),
        // This looks like a torn write, which would be truncated.
        ("WAL", wal_path.clone(), overwrite(wal, last_record, b"FWR2")),
        ("history file", dir.join("journal/lasting-1.journal"), b"FSTJRNL2 and another layout".to_vec()),
    ];
    for (kind, path, bytes) in cases {
        fs::write(&path, bytes).unwrap();
        let before = read_files(&dir);
        let opened = Store::open_with(cluster.config(0, &dir), cluster.tuning).await;
        assert_names_both_formats(opened.map(drop).expect_err(kind), kind);
        assert!(read_files(&dir) == before, "the files changed after a newer {kind}");
        match original.get(&path) {
            Some(bytes) => fs::write(&path, bytes).unwrap(),
            None => fs::remove_file(&path).unwrap(),
        }
    }
    cluster.start(0).await;
    assert_eq!(eventually(async || cluster.store(0).get("a").await).await.unwrap().value, "1");
    cluster.close_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn newer_backup_is_refused() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path().join("replica");
    open_single(&dir).await.close().await;
    let path = temporary.path().join("backup");
    backup::from_data_dir(&dir, Entries::All, &path, temporary.path(), 1).unwrap();
    let newer = overwrite(&fs::read(&path).unwrap(), 0, b"FSTSNAP2");
    fs::write(&path, &newer).unwrap();

    assert_names_both_formats(Backup::read(&path).map(drop).unwrap_err(), "snapshot or backup");
    let received = backup::receive(newer.as_slice(), &temporary.path().join("copy"));
    assert_names_both_formats(received.unwrap_err(), "snapshot or backup");
}
