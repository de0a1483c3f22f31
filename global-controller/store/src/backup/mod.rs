//! Backups: the whole state as of one revision, in the form of a snapshot file that also says where it comes from.
//!
//! [`fetch`] takes one from a running store over mutual TLS, and [`from_folder`] from the folder of a stopped replica.
//! Each writes under a temporary name, makes the file durable, reads all of it back, and only then gives it its name; a
//! file that exists is never replaced. [`crate::restore`] begins a new store from one.

mod file;
mod folder;
mod remote;

use std::io;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub use file::{Backup, receive};
pub use folder::{Entries, from_folder};
pub(crate) use folder::{replayed, state_of};
pub use remote::fetch;

pub(crate) use crate::disk::snapshot::Origin;

use crate::disk::{identity, recover, snapshot};

/// Origin, position and size of a backup, without its contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Summary {
    /// Name of the store.
    pub cluster: String,
    /// The replica that it was taken from.
    pub replica: String,
    /// Time of the backup, in seconds since 1970 by that replica's clock.
    pub taken_seconds: u64,
    /// Term of the last entry that it covers.
    pub term: u64,
    /// Index of the last entry that it covers.
    pub index: u64,
    /// Revision of the last change.
    pub revision: u64,
    /// The store's epoch.
    pub epoch: u64,
    /// Number of keys.
    pub keys: usize,
    /// Length of the file.
    pub bytes: u64,
    /// Names the contents: the same for each copy of the file.
    pub checksum: String,
    /// Files of the journal that the replica didn't have, so that older records are missing.
    #[serde(default)]
    pub missing_journal_files: usize,
}

/// The reason why a backup can't be taken or read.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the names of the fields say it")]
pub enum Error {
    /// There is a file already.
    #[error("'{path}' exists, and a backup replaces nothing")]
    Exists { path: PathBuf },
    /// A file can't be read or written.
    #[error("failed to access '{path}'")]
    Io { path: PathBuf, source: io::Error },
    /// The file is damaged, or no snapshot at all.
    #[error("failed to read '{path}'")]
    Snapshot { path: PathBuf, source: snapshot::Error },
    /// A snapshot, but none that says which store it is of.
    #[error("'{path}' is a snapshot and no backup: it doesn't say which store it is of")]
    NoOrigin { path: PathBuf },
    /// Bytes follow after the end.
    #[error("'{path}' is damaged: bytes follow after its end")]
    Trailing { path: PathBuf },
    /// No replica sent one.
    #[error("no replica sent a backup: {reasons}")]
    Unreachable { reasons: String },
    /// The folder doesn't say whose it is.
    #[error("the folder '{path}' has no readable identity")]
    Identity { path: PathBuf, source: identity::Error },
    /// The folder belongs to a replica of a store that was never formed.
    #[error("the folder '{path}' belongs to a replica that is part of no store yet")]
    Unformed { path: PathBuf },
    /// The folder lost what it held and is not repaired yet.
    #[error(
        "the folder '{path}' is in repair and lacks what was lost, up to index {index} of term {term} ({problem}): take \
         the backup from another replica"
    )]
    InRepair { path: PathBuf, problem: String, term: u64, index: u64 },
    /// The folder belongs to a replica that joined a store and got nothing of it yet.
    #[error("the folder '{path}' holds no state: its replica joined the store, but got no snapshot yet")]
    NoState { path: PathBuf },
    /// The folder's contents can't be trusted.
    #[error("nothing can be recovered from the folder '{path}'")]
    Recover { path: PathBuf, source: recover::Error },
    /// An entry can't be applied.
    #[error("failed to apply the log")]
    Replay(#[from] store_node::Error),
    /// Work on another thread ended early.
    #[error("the work was stopped")]
    Stopped(#[from] tokio::task::JoinError),
}
