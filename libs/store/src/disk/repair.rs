//! The repair marker, which records a loss of WAL entries or snapshots before the corrupt files are moved aside.
//!
//! During a repair, the replica gets the lost entries from the leader again and does not vote. The marker makes that
//! state survive restarts.

use std::fs::{self, File};
use std::io;

use serde::{Deserialize, Serialize};
use store_node::{HardState, Position};

use super::snapshot::SnapshotFile;
use super::{Layout, files};

const FORMAT: u32 = 1;

/// Records a loss: the term, vote and last position of the lost WAL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RepairMarker {
    format: u32,
    /// A description of the corruption.
    pub(crate) problem: String,
    term: u64,
    vote: u64,
    last_term: u64,
    last_index: u64,
}

impl RepairMarker {
    pub(crate) fn new(problem: String, hard_state: &HardState, last: Position) -> Self {
        let HardState { term, vote, .. } = *hard_state;
        Self { format: FORMAT, problem, term, vote, last_term: last.term, last_index: last.index }
    }

    /// Returns the term and vote, with a commit index of zero.
    pub(crate) fn term_and_vote(&self) -> HardState {
        HardState { term: self.term, vote: self.vote, ..HardState::default() }
    }

    /// Returns an upper bound for the last position of the lost WAL.
    pub(crate) fn last(&self) -> Position {
        Position { term: self.last_term, index: self.last_index }
    }

    /// Merges this loss with an earlier one that has not been repaired yet.
    pub(crate) fn merge(self, earlier: Option<Self>) -> Self {
        let Some(earlier) = earlier else { return self };
        let last_term = self.last_term.max(earlier.last_term);
        let last_index = self.last_index.max(earlier.last_index);
        Self { last_term, last_index, ..self }
    }

    /// Reads the marker of the repair in progress, if any.
    pub(crate) fn read(layout: &Layout) -> io::Result<Option<Self>> {
        let Some(bytes) = files::if_exists(fs::read(layout.repair_marker_file()))? else { return Ok(None) };
        let marker: Self = serde_json::from_slice(&bytes)?;
        if marker.format == FORMAT {
            Ok(Some(marker))
        } else {
            Err(io::Error::other("repair marker has an unknown format"))
        }
    }

    /// Writes the marker durably.
    pub(crate) fn save(&self, layout: &Layout) -> io::Result<()> {
        files::replace(&layout.repair_marker_file(), &serde_json::to_vec_pretty(self)?)
    }
}

/// Replaces the corrupt WAL with an empty one. The old WAL is kept for inspection until the next repair.
pub(crate) fn move_wal_aside(layout: &Layout) -> io::Result<()> {
    let aside = layout.root().join("log-damaged");
    files::remove_dir(&aside)?;
    files::publish(&layout.wal_dir(), &aside)?;
    files::create_dir(&layout.wal_dir())
}

/// Renames all snapshots as unreadable, so that they do not count toward retention.
pub(crate) fn move_all_snapshots_aside(layout: &Layout) -> io::Result<()> {
    move_snapshots_aside(&super::snapshot::list(&layout.snapshots_dir())?)
}

/// Renames unreadable snapshots. Otherwise a leader would keep sending the newest one to followers.
pub(crate) fn move_snapshots_aside(files: &[SnapshotFile]) -> io::Result<()> {
    for file in files {
        files::publish(&file.path, &file.path.with_extension("unreadable"))?;
    }
    Ok(())
}

/// Durably removes the repair marker.
pub(crate) fn finish(layout: &Layout) -> io::Result<()> {
    files::if_exists(fs::remove_file(layout.repair_marker_file()))?;
    File::open(layout.root())?.sync_all()
}
