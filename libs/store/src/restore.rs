//! Starts a new store from a backup.
//!
//! [`prepare`] fills one replica's empty data directory. Run it for every configured replica, with the same file. On
//! startup the replicas bootstrap a new store, exchanging backup checksums and waiting while they differ. A setting to
//! join another store is ignored.
//!
//! The new store has the configured replicas, each with a new incarnation, and the contents and revision of the backup.
//! Its epoch is higher than any known epoch, because its revisions restart below those of the lost store.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use store_node::{KeyValue, SnapshotMeta, Table};

use crate::backup::{self, Backup};
use crate::disk::identity::{self, Identity, RestoreMarker};
use crate::disk::{Layout, files, recover, snapshot, swap};

/// The directory that exists at the root of a new file system.
const LOST_AND_FOUND: &str = "lost+found";
/// Maximum file names listed in an error.
const MAX_LISTED_NAMES: usize = 5;

/// The reason why a replica cannot be restored or cannot start from its backup.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum Error {
    /// The data directory is not empty.
    #[error(
        "data directory '{path}' is not empty (contains {found}); a backup can only be restored into an empty directory"
    )]
    NotEmpty { path: PathBuf, found: String },
    /// The backup belongs to another store.
    #[error("backup belongs to cluster '{found}', not '{expected}'; if the cluster was renamed, specify its old name")]
    Cluster { found: String, expected: String },
    /// The backup cannot be read.
    #[error("failed to read the backup")]
    Backup(#[from] backup::Error),
    /// The backup in the data directory differs from the one that was restored.
    #[error("data directory was restored from backup {expected}, but contains {found}")]
    ChecksumMismatch { expected: String, found: String },
    /// A file cannot be read or written.
    #[error("failed to access '{path}'")]
    Io { path: PathBuf, source: io::Error },
    /// The identity file cannot be written.
    #[error("failed to write the identity file")]
    Identity(#[from] identity::Error),
    /// The backup's journal files cannot be written.
    #[error("failed to write the journal")]
    Journal(#[from] snapshot::Error),
    /// The initial snapshot and WAL cannot be written.
    #[error("failed to write the store's initial state")]
    Recover(#[from] recover::Error),
}

/// The replica to restore, and the store that it will belong to.
#[derive(Clone, Debug)]
pub struct Request {
    /// Name of the new store.
    pub cluster: String,
    /// Name of the store in the backup, if it differs from the new name.
    pub renamed_from: Option<String>,
    /// This replica's name.
    pub id: String,
    /// This replica's Raft ID.
    pub raft_id: u64,
    /// The replica's data directory. Must be empty or absent.
    pub data_dir: PathBuf,
    /// Epoch of the new store; see [`next_epoch`].
    pub epoch: u64,
}

/// Returns the epoch of a restored store. It exceeds `known`, the highest known epoch, and is at least the current
/// time, so that it also exceeds any forgotten epoch (rule 41).
pub fn next_epoch(now_seconds: u64, known: u64) -> u64 {
    now_seconds.max(known.saturating_add(1))
}

/// Prepares one replica's data directory. Writes nothing if the backup belongs to another store or the directory is not
/// empty.
pub fn prepare(backup: &Backup, request: &Request) -> Result<(), Error> {
    let Request { cluster, renamed_from, id, raft_id, data_dir, epoch } = request;
    let summary = backup.summary();
    let expected = renamed_from.as_ref().unwrap_or(cluster);
    if summary.cluster != *expected {
        return Err(Error::Cluster { found: summary.cluster.clone(), expected: expected.clone() });
    }
    check_empty(data_dir)?;
    let io_error = |source| Error::Io { path: data_dir.clone(), source };
    let layout = Layout::new(data_dir).map_err(io_error)?;
    let restored =
        RestoreMarker { checksum: summary.checksum.clone(), epoch: (*epoch).max(backup.table().epoch() + 1) };
    let mut identity = Identity::new(cluster, id, *raft_id, crate::random_id::random_id());
    identity.restored = Some(restored);
    // Write the marker first, so that after a crash the replica fails to start instead of starting empty.
    identity.save(&layout)?;
    let temporary = layout.restored_backup_file().with_extension("tmp");
    fs::copy(backup.path(), &temporary).map_err(io_error)?;
    fs::File::open(&temporary).and_then(|file| file.sync_all()).map_err(io_error)?;
    files::publish(&temporary, &layout.restored_backup_file()).map_err(io_error)?;
    check_pending_backup(&layout, &identity)
}

/// Stages a restore next to the data directory of a replica that may be running. At its next start, the replica moves
/// its current directory aside and uses the staged one.
pub fn prepare_staged(backup: &Backup, request: &Request) -> Result<(), Error> {
    let staged = swap::staged_dir(&request.data_dir);
    let unfinished = staged.with_added_extension("tmp");
    let io_error = |source| Error::Io { path: staged.clone(), source };
    files::remove_dir(&unfinished).map_err(io_error)?;
    if staged.exists() {
        // Rename before deleting, so that a starting replica never sees a partial directory.
        files::publish(&staged, &unfinished).and_then(|()| files::remove_dir(&unfinished)).map_err(io_error)?;
    }
    prepare(backup, &Request { data_dir: unfinished.clone(), ..request.clone() })?;
    files::publish(&unfinished, &staged).map_err(io_error)
}

fn check_empty(dir: &Path) -> Result<(), Error> {
    let io_error = |source| Error::Io { path: dir.to_owned(), source };
    let Some(entries) = files::if_exists(fs::read_dir(dir)).map_err(io_error)? else { return Ok(()) };
    let mut names = Vec::new();
    for entry in entries {
        let name = entry.map_err(io_error)?.file_name();
        if name != LOST_AND_FOUND {
            names.push(format!("'{}'", name.display()));
        }
    }
    names.sort();
    if names.is_empty() {
        return Ok(());
    }
    let found = if names.len() > MAX_LISTED_NAMES {
        format!("{} and {} more", names[..MAX_LISTED_NAMES].join(", "), names.len() - MAX_LISTED_NAMES)
    } else {
        names.join(", ")
    };
    Err(Error::NotEmpty { path: dir.to_owned(), found })
}

/// Checks that a restored replica that has not bootstrapped yet still has its backup.
pub(crate) fn check_pending_backup(layout: &Layout, identity: &Identity) -> Result<(), Error> {
    match &identity.restored {
        Some(restored) if identity.formation.is_none() => read_restored_backup(layout, restored).map(drop),
        _ => Ok(()),
    }
}

fn read_restored_backup(layout: &Layout, restored: &RestoreMarker) -> Result<Backup, Error> {
    let backup = Backup::read(&layout.restored_backup_file())?;
    let expected = restored.checksum.clone();
    let found = backup.summary().checksum.clone();
    if expected == found { Ok(backup) } else { Err(Error::ChecksumMismatch { expected, found }) }
}

/// Writes the store's initial state from the backup. It is identical on all replicas, because they agreed on the epoch
/// before they bootstrapped.
pub(crate) fn bootstrap(layout: &Layout, restored: &RestoreMarker, options: &recover::Options) -> Result<(), Error> {
    let backup = read_restored_backup(layout, restored)?;
    let old = backup.table();
    let meta = SnapshotMeta { position: old.meta().position, membership: options.membership.clone() };
    let mut table = Table::with_header(meta, old.revision(), restored.epoch);
    for (key, found) in old.iter() {
        table.load(KeyValue { key: key.to_owned(), value: found.value.clone(), revision: found.revision });
    }
    snapshot::extract_journal(&layout.restored_backup_file(), &layout.journal_dir())?;
    Ok(recover::bootstrap_with(layout, options, &table)?)
}

/// Removes the backup once the store has its own snapshot.
pub(crate) fn remove_backup(layout: &Layout) {
    if let Err(error) = files::if_exists(fs::remove_file(layout.restored_backup_file())) {
        tracing::warn!(%error, "failed to remove the restored backup");
    }
}

#[cfg(test)]
#[path = "restore_test.rs"]
mod tests;
