//! Backups: the whole state at one revision, stored as a snapshot file that also records its origin.
//!
//! [`fetch`] takes a backup from a running store over mutual TLS, and [`from_data_dir`] from a stopped replica. Both
//! write to a temporary file, fsync it, verify it in full and then rename it. An existing file is never overwritten.
//! [`crate::restore`] starts a new store from a backup.

pub(crate) mod file;
pub(crate) mod offline;
mod remote;

use std::io;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub use file::{Backup, receive};
pub use offline::{Entries, from_data_dir};
pub use remote::fetch;

pub(crate) use crate::disk::snapshot::Origin;

use crate::disk::{identity, recover, snapshot};

/// Origin, position and size of a backup, without its contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Summary {
    /// Name of the store.
    pub cluster: String,
    /// The replica that the backup was taken from.
    pub replica: String,
    /// Time of the backup in Unix seconds, by that replica's clock.
    pub taken_seconds: u64,
    /// Term of the last included entry.
    pub term: u64,
    /// Index of the last included entry.
    pub index: u64,
    /// Revision of the last change.
    pub revision: u64,
    /// The store's epoch.
    pub epoch: u64,
    /// Number of keys.
    pub keys: usize,
    /// File size in bytes.
    pub bytes: u64,
    /// Identifies the contents. The same for every copy of the file.
    pub checksum: String,
    /// Number of journal files that the replica did not have. Their records are missing from the backup.
    #[serde(default)]
    pub missing_journal_files: usize,
}

/// The reason why a backup cannot be created or read.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum Error {
    /// The target file already exists.
    #[error("'{path}' already exists; a backup never overwrites a file")]
    Exists { path: PathBuf },
    /// A file cannot be read or written.
    #[error("failed to access '{path}'")]
    Io { path: PathBuf, source: io::Error },
    /// The file is corrupt or is not a snapshot.
    #[error("failed to read '{path}'")]
    Snapshot { path: PathBuf, source: snapshot::Error },
    /// The file is a plain snapshot without the origin block of a backup.
    #[error("'{path}' is a snapshot, not a backup: it does not identify its store")]
    NoOrigin { path: PathBuf },
    /// The file has data after the end marker.
    #[error("'{path}' is corrupt: trailing bytes after the end marker")]
    Trailing { path: PathBuf },
    /// No replica sent a backup.
    #[error("no replica sent a backup: {reasons}")]
    Unreachable { reasons: String },
    /// The data directory has no readable identity file.
    #[error("data directory '{path}' has no readable identity")]
    Identity { path: PathBuf, source: identity::Error },
    /// The replica has not bootstrapped or joined a store.
    #[error("data directory '{path}' belongs to a replica that is not part of a store yet")]
    NotBootstrapped { path: PathBuf },
    /// The replica lost data and its repair has not completed.
    #[error(
        "data directory '{path}' is under repair and is missing entries up to index {index} of term {term} ({problem}); \
         take the backup from another replica"
    )]
    UnderRepair { path: PathBuf, problem: String, term: u64, index: u64 },
    /// The replica joined a store but has not received a snapshot yet.
    #[error("data directory '{path}' has no state: the replica joined the store but has not received a snapshot yet")]
    NoState { path: PathBuf },
    /// Recovery from the data directory failed.
    #[error("failed to recover from data directory '{path}'")]
    Recover { path: PathBuf, source: recover::Error },
    /// A log entry cannot be applied.
    #[error("failed to replay the WAL")]
    Replay(#[from] store_node::Error),
    /// A background task panicked or was canceled.
    #[error("background task failed")]
    Task(#[from] tokio::task::JoinError),
}
