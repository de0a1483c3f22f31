//! The identity file, which records the store and the replica that a data directory belongs to.
//!
//! It holds the replica's name, Raft ID and incarnation (a random ID that is generated with the directory), and the
//! store's [`Formation`]: its initial membership, which also identifies the store.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::format::NewerFormat;
use super::{Layout, files};

const FORMAT: u32 = 1;

/// The reason why this replica cannot use a data directory.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum Error {
    /// The identity file cannot be read or written.
    #[error("failed to access the identity file")]
    Io(#[from] io::Error),
    /// The identity file cannot be parsed.
    #[error("failed to parse the identity file")]
    Format(#[from] serde_json::Error),
    /// The data directory was created by a newer version.
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    /// The directory contains replica state but no identity file.
    #[error(
        "data directory contains '{found}' but no 'identity.json'; restore that file, or empty the directory and add \
         this replica under a new ID"
    )]
    Lost { found: String },
    /// The data directory belongs to another cluster.
    #[error("data directory belongs to cluster '{found}', not '{expected}'")]
    Cluster { found: String, expected: String },
    /// The data directory belongs to another replica.
    #[error(
        "data directory belongs to replica '{found}' (number {found_raft_id}), not '{expected}' (number {expected_raft_id})"
    )]
    Replica { found: String, found_raft_id: u64, expected: String, expected_raft_id: u64 },
}

/// The initial membership of a store: the incarnation of each founding replica, by name.
///
/// Replicas that join later are recorded in the replicated state, and keep this value to identify their store. A
/// replica that loses its data returns with a new incarnation and is not admitted under its old ID, because it has
/// forgotten its votes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Formation {
    pub(crate) members: BTreeMap<String, u64>,
    /// The backup that all founding replicas were restored from, with the highest of their epochs.
    pub(crate) restored: Option<RestoreMarker>,
}

/// Marks a data directory as restored from a backup. Applies until the store is bootstrapped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestoreMarker {
    /// Identifies the backup. Replicas restored from different backups must not bootstrap a store together.
    pub(crate) checksum: String,
    /// The epoch that this replica proposes. The highest epoch of all replicas is used.
    pub(crate) epoch: u64,
}

impl RestoreMarker {
    /// Returns the backup, if any, from which two replicas would bootstrap together, or the reason why they cannot.
    pub(crate) fn merge(own: Option<&Self>, theirs: Option<&Self>) -> Result<Option<Self>, String> {
        let advice = "every replica must be restored from the same file into an empty data directory";
        match (own, theirs) {
            (None, None) => Ok(None),
            (Some(own), Some(theirs)) if own.checksum == theirs.checksum => {
                Ok(Some(Self { checksum: own.checksum.clone(), epoch: own.epoch.max(theirs.epoch) }))
            }
            (Some(own), Some(theirs)) => Err(format!(
                "peer was restored from backup {}, but this replica from {}: {advice}",
                theirs.checksum, own.checksum
            )),
            (Some(own), None) => {
                Err(format!("peer is empty, but this replica was restored from backup {}: {advice}", own.checksum))
            }
            (None, Some(theirs)) => {
                Err(format!("peer was restored from backup {}, but this replica is empty: {advice}", theirs.checksum))
            }
        }
    }
}

/// The contents of the identity file. `id` is the replica's name and `number` is its Raft ID. `formation` is `None`
/// until the replica has bootstrapped or joined a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    format: u32,
    pub(crate) cluster: String,
    pub(crate) id: String,
    pub(crate) number: u64,
    pub(crate) incarnation: u64,
    pub(crate) formation: Option<Formation>,
    /// Set if the data directory was restored from a backup.
    pub(crate) restored: Option<RestoreMarker>,
}

/// The one field that the identity files of all formats have.
#[derive(Deserialize)]
struct FormatField {
    format: u32,
}

impl Identity {
    /// Reads and validates the directory's identity, or creates one with a new incarnation.
    pub(crate) fn open(layout: &Layout, cluster: &str, id: &str, raft_id: u64) -> Result<Self, Error> {
        let identity = match Self::read(layout) {
            Err(Error::Io(error)) if error.kind() == io::ErrorKind::NotFound => {
                ensure_unused(layout)?;
                let incarnation = crate::random_id::random_id();
                let identity = Self::new(cluster, id, raft_id, incarnation);
                identity.save(layout)?;
                identity
            }
            found => found?,
        };
        identity.check(cluster, id, raft_id)?;
        Ok(identity)
    }

    /// Creates the identity of a new data directory.
    pub(crate) fn new(cluster: &str, id: &str, raft_id: u64, incarnation: u64) -> Self {
        let cluster = cluster.to_owned();
        let id = id.to_owned();
        Self { format: FORMAT, cluster, id, number: raft_id, incarnation, formation: None, restored: None }
    }

    /// Reads a directory's identity without checking its owner.
    pub(crate) fn read(layout: &Layout) -> Result<Self, Error> {
        let bytes = fs::read(layout.identity_file())?;
        let FormatField { format: found } = serde_json::from_slice(&bytes)?;
        if found > FORMAT {
            return Err(NewerFormat { kind: "data directory", found, supported: FORMAT }.into());
        }
        Ok(serde_json::from_slice(&bytes)?)
    }

    fn check(&self, cluster: &str, id: &str, raft_id: u64) -> Result<(), Error> {
        if self.cluster != cluster {
            return Err(Error::Cluster { found: self.cluster.clone(), expected: cluster.to_owned() });
        }
        if self.id != id || self.number != raft_id {
            let found = self.id.clone();
            let found_raft_id = self.number;
            return Err(Error::Replica { found, found_raft_id, expected: id.to_owned(), expected_raft_id: raft_id });
        }
        Ok(())
    }

    /// Writes the identity file durably.
    pub(crate) fn save(&self, layout: &Layout) -> Result<(), Error> {
        let text = serde_json::to_vec_pretty(self)?;
        Ok(files::replace(&layout.identity_file(), &text)?)
    }
}

/// Checks that a directory without an identity file holds no replica state.
///
/// The identity is the first file written. A replica that started over on an old WAL would forget its votes and reuse
/// terms.
fn ensure_unused(layout: &Layout) -> Result<(), Error> {
    let markers = [layout.repair_marker_file(), layout.restored_backup_file(), layout.root().join("log-damaged")];
    let state_path = markers.into_iter().find(|path| path.exists());
    let state_path = match state_path {
        None => first_dir_entry(&layout.wal_dir())?.or(first_dir_entry(&layout.snapshots_dir())?),
        state_path => state_path,
    };
    match state_path {
        None => Ok(()),
        Some(path) => {
            let found = path.strip_prefix(layout.root()).unwrap_or(&path).display().to_string();
            Err(Error::Lost { found })
        }
    }
}

fn first_dir_entry(dir: &Path) -> io::Result<Option<PathBuf>> {
    let Some(mut entries) = files::if_exists(fs::read_dir(dir))? else { return Ok(None) };
    Ok(entries.next().transpose()?.map(|entry| entry.path()))
}
