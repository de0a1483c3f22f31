//! Offline backup from the data directory of a stopped replica.

use std::path::Path;

use store_node::{Position, Table, replay};

use super::{Error, Origin, Summary, file};
use crate::disk::Layout;
use crate::disk::identity::Identity;
use crate::disk::recover::{self, RecoveredState};
use crate::disk::repair::RepairMarker;
use crate::disk::scratch::ScratchCopy;

/// Selects which log entries of a stopped replica go into a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Entries {
    /// Only entries that this replica knows to be committed. The last acknowledged writes may be missing, because a
    /// replica learns of a commit after the acknowledgment.
    #[default]
    Committed,
    /// All entries, for use after quorum is permanently lost.
    ///
    /// Among the data directories of a quorum, choose the one whose last entry has the highest term, then the highest
    /// index (Raft's election restriction). It holds every acknowledged write, and possibly some unacknowledged ones. A
    /// replica's current term says nothing about its log. With fewer directories than a quorum, the same choice loses
    /// the least data.
    All,
}

/// Creates a backup from `dir` without modifying it. The WAL is temporarily copied to `scratch_dir`. `now_seconds` is
/// recorded as the backup time.
pub fn from_data_dir(
    dir: &Path,
    entries: Entries,
    to: &Path,
    scratch_dir: &Path,
    now_seconds: u64,
) -> Result<Summary, Error> {
    let (identity, table) = load_state(dir, entries, scratch_dir)?;
    let origin = Origin { cluster: identity.cluster, replica: identity.id, taken_seconds: now_seconds };
    file::save(to, &table, &origin, &Layout::at(dir).journal_dir())
}

/// Loads a stopped replica's state from its newest valid snapshot and its WAL. Fails if the directory is known to be
/// incomplete.
fn load_state(dir: &Path, entries: Entries, scratch_dir: &Path) -> Result<(Identity, Table), Error> {
    let path = || dir.to_owned();
    let layout = Layout::at(dir);
    let identity = Identity::read(&layout).map_err(|source| Error::Identity { path: path(), source })?;
    if identity.formation.is_none() {
        return Err(Error::NotBootstrapped { path: path() });
    }
    let marker =
        RepairMarker::read(&layout).map_err(|source| Error::Io { path: layout.repair_marker_file(), source })?;
    if let Some(marker) = marker {
        let Position { term, index } = marker.last();
        return Err(Error::UnderRepair { path: path(), problem: marker.problem, term, index });
    }
    let scratch = ScratchCopy::new(dir, scratch_dir).map_err(|source| Error::Io { path: path(), source })?;
    let recovered = recover::recover(scratch.layout(), &recover::Options::for_scratch_copy())
        .map_err(|source| Error::Recover { path: path(), source })?;
    let table = replay_log(recovered, entries)?;
    if table.meta().position.index == 0 {
        return Err(Error::NoState { path: path() });
    }
    Ok((identity, table))
}

/// Applies the selected log entries to the recovered snapshot.
fn replay_log(recovered: RecoveredState, selection: Entries) -> Result<Table, Error> {
    let RecoveredState { hard_state, entries, mut table, .. } = recovered;
    let last = match selection {
        Entries::Committed => hard_state.commit,
        Entries::All => u64::MAX,
    };
    for entry in entries.into_iter().take_while(|entry| entry.index <= last) {
        replay(&mut table, entry)?;
    }
    Ok(table)
}

#[cfg(test)]
#[path = "offline_test.rs"]
mod tests;
