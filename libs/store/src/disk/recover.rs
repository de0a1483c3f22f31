//! Recovers a replica from its data directory, or fails if the contents cannot be trusted.
//!
//! Lost or corrupt data starts a [`Repair`] if there are other voters: the replica gets the lost entries from the
//! leader again, and does not vote until it has them.

use std::path::PathBuf;

use store_node::{Batch, Entry, HardState, Membership, Position, Repair, SnapshotMeta, Table};
use tokio_util::sync::CancellationToken;

use super::format::{self, NewerFormat};
use super::repair::{self, RepairMarker};
use super::snapshot::SnapshotFile;
use super::space::WalSpace;
use super::wal::{self, Wal, WalContents};
use super::{Layout, snapshot};

/// The position of the empty snapshot that every founding replica starts from. A replica that joins later starts with
/// nothing and receives a snapshot first, so all logs share the same beginning.
const INITIAL_POSITION: Position = Position { term: 1, index: 1 };

/// The reason why a replica must not start from its data directory.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum Error {
    /// The WAL cannot be read.
    #[error("failed to open the WAL")]
    Log(#[from] wal::Error),
    /// The initial snapshot cannot be written.
    #[error("failed to write the initial snapshot")]
    Snapshot(#[from] snapshot::Error),
    /// The data directory cannot be read or written.
    #[error("failed to access the data directory")]
    Io(#[from] std::io::Error),
    /// A newer version wrote a snapshot or a journal file.
    #[error("failed to read '{path}'")]
    Newer { path: PathBuf, source: NewerFormat },
    /// The store was bootstrapped, but no snapshot is readable.
    #[error("no readable snapshot among {files} files: {problems}")]
    NoSnapshot { files: usize, problems: String },
    /// The store was bootstrapped, but the WAL has no term and vote.
    #[error(
        "WAL has no term and vote: it was lost or replaced, and a replica that forgot its vote must not vote again"
    )]
    NoHardState,
    /// A WAL or snapshot exists, but the identity file is missing or new.
    #[error(
        "data directory contains replica state (term {term}, last index {last}), but 'identity.json' is missing or new; \
         restore that file, or empty the directory and add this replica under a new ID"
    )]
    IdentityLost { term: u64, last: u64 },
    /// Entries are missing between the snapshot and the WAL.
    #[error("entries {first_missing} to {last_missing} are missing between the snapshot and the WAL")]
    Gap { first_missing: u64, last_missing: u64 },
    /// The entries are not consecutive.
    #[error("WAL entries are out of order at index {index}")]
    OutOfOrder { index: u64 },
    /// Committed entries are missing at the end of the WAL.
    #[error("WAL ends at index {last}, but the commit index is {commit}")]
    ShortLog { last: u64, commit: u64 },
}

/// The recovered WAL and state that a node starts from.
pub(crate) struct RecoveredState {
    pub(crate) hard_state: HardState,
    pub(crate) snapshot: SnapshotMeta,
    pub(crate) entries: Vec<Entry>,
    pub(crate) table: Table,
    pub(crate) wal: Wal,
    pub(crate) repair: Option<Repair>,
}

/// Recovery options.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    /// Size of a WAL segment.
    pub(crate) wal_segment_bytes: u64,
    /// Canceled when the store closes, which ends any wait for WAL space.
    pub(crate) closed: CancellationToken,
    /// The store's initial membership.
    pub(crate) membership: Membership,
    /// This replica's Raft ID. `None` for a scratch copy, which is never repaired.
    pub(crate) own_raft_id: Option<u64>,
}

impl Options {
    /// Returns the options for reading a scratch copy, which is never repaired.
    pub(crate) fn for_scratch_copy() -> Self {
        let closed = CancellationToken::new();
        Self { wal_segment_bytes: wal::SEGMENT_BYTES, closed, membership: Membership::default(), own_raft_id: None }
    }

    fn open_wal(&self, layout: &Layout) -> Result<(Wal, WalContents), wal::Error> {
        let space = WalSpace::new(self.wal_segment_bytes / 4, self.closed.clone());
        Wal::open(&layout.wal_dir(), self.wal_segment_bytes, space)
    }

    /// Returns true if there are other voters to repair this replica from. Uses the snapshot's membership, or the
    /// initial membership if no snapshot is readable.
    fn has_peers(&self, newest_snapshot: &Result<NewestSnapshot, Error>) -> bool {
        let membership =
            newest_snapshot.as_ref().map_or(&self.membership, |newest_snapshot| newest_snapshot.table.membership());
        self.own_raft_id.is_some_and(|own_raft_id| membership.voters.keys().any(|voter| *voter != own_raft_id))
    }
}

/// Initializes the WAL of a joining replica with an empty hard state.
///
/// Idempotent until the identity file records the join. From then on, the absence of this record reveals a lost WAL.
pub(crate) fn init_for_join(layout: &Layout, options: &Options) -> Result<(), Error> {
    let mut wal = open_unused_wal(layout, options, &HardState::default(), None)?;
    Ok(wal.write(&[Batch { must_sync: true, ..Batch::default() }])?)
}

/// Writes the initial snapshot and WAL of a new store. Idempotent until the identity file records the bootstrap.
pub(crate) fn bootstrap(layout: &Layout, options: &Options) -> Result<(), Error> {
    bootstrap_with(layout, options, &initial_table(options))
}

/// Writes the initial snapshot and WAL of a new store that starts with the contents of `table`.
pub(crate) fn bootstrap_with(layout: &Layout, options: &Options, table: &Table) -> Result<(), Error> {
    let Position { term, index } = table.meta().position;
    let hard_state = HardState { term, commit: index, ..HardState::default() };
    let mut wal = open_unused_wal(layout, options, &hard_state, Some(table.meta().position))?;
    snapshot::save(&layout.snapshots_dir(), table)?;
    wal.write(&[Batch { hard_state, must_sync: true, ..Batch::default() }])?;
    Ok(())
}

/// Opens the WAL of a directory that is empty, or holds only an interrupted attempt at the same bootstrap or at a join.
///
/// Any other content means that the identity file was lost. Starting over there would forget votes and reuse terms.
fn open_unused_wal(
    layout: &Layout,
    options: &Options,
    hard_state: &HardState,
    at: Option<Position>,
) -> Result<Wal, Error> {
    let snapshots = snapshot::list(&layout.snapshots_dir())?;
    let (wal, WalContents { hard_state: stored, entries }) = options.open_wal(layout)?;
    let is_initial = |stored: HardState| stored == *hard_state || stored == HardState::default();
    let is_unused = RepairMarker::read(layout)?.is_none()
        && entries.is_empty()
        && stored.clone().is_none_or(is_initial)
        && snapshots.iter().all(|file| Some(file.position) == at);
    if is_unused {
        return Ok(wal);
    }
    let newest_index = snapshots.iter().map(|file| file.position.index).max().unwrap_or(0);
    let last = entries.last().map_or(newest_index, |entry| entry.index);
    Err(Error::IdentityLost { term: stored.map_or(0, |stored| stored.term), last })
}

fn initial_table(options: &Options) -> Table {
    Table::new(INITIAL_POSITION, options.membership.clone())
}

/// The newest readable snapshot.
#[derive(Default)]
struct NewestSnapshot {
    table: Table,
    /// Newer snapshots that are unreadable.
    unreadable: Vec<SnapshotFile>,
}

/// Loads the snapshot and WAL of a replica that belongs to a store. Starts a repair for any loss that peers can
/// restore.
pub(crate) fn recover(layout: &Layout, options: &Options) -> Result<RecoveredState, Error> {
    for (magic, dir) in [(format::SNAPSHOT, layout.snapshots_dir()), (format::JOURNAL_FILE, layout.journal_dir())] {
        if let Some((path, source)) = magic.find_newer_file(&dir)? {
            return Err(Error::Newer { path, source });
        }
    }
    snapshot::remove_temporary(&layout.snapshots_dir())?;
    let newest_snapshot = load_newest_snapshot(layout);
    let has_peers = options.has_peers(&newest_snapshot);
    let (wal, recovered) = match options.open_wal(layout) {
        Err(wal::Error::Corrupt(damage)) if has_peers => {
            let marker = RepairMarker::new(damage.to_string(), &damage.hard_state, damage.last);
            start_repair(layout, marker)?;
            repair::move_wal_aside(layout)?;
            options.open_wal(layout)?
        }
        opened => opened?,
    };
    if recovered.hard_state.is_none() && RepairMarker::read(layout)?.is_none() {
        return Err(Error::NoHardState);
    }
    let newest_snapshot = match (newest_snapshot, &recovered.hard_state) {
        // A replica that is joining, or lost its snapshots, has no state until the leader sends a snapshot.
        (Err(Error::NoSnapshot { files: 0, .. }), Some(hard_state))
            if recovered.entries.is_empty() && hard_state.commit == 0 =>
        {
            NewestSnapshot::default()
        }
        (Err(problem @ Error::NoSnapshot { .. }), Some(hard_state)) if has_peers => {
            let last = last_position_bound(hard_state, &recovered.entries, &[]);
            start_repair(layout, RepairMarker::new(problem.to_string(), hard_state, last))?;
            repair::move_all_snapshots_aside(layout)?;
            NewestSnapshot::default()
        }
        // The WAL was lost too. The repair marker holds what was known about it.
        (Err(Error::NoSnapshot { .. }), None) if has_peers => {
            repair::move_all_snapshots_aside(layout)?;
            NewestSnapshot::default()
        }
        (newest_snapshot, _) => newest_snapshot?,
    };
    reconcile_snapshot_and_wal(layout, newest_snapshot, wal, recovered, has_peers)
}

/// Persists the repair marker. This must happen before corrupt files are moved aside, or the replica could vote after a
/// crash.
fn start_repair(layout: &Layout, marker: RepairMarker) -> Result<(), Error> {
    tracing::error!(
        problem = marker.problem,
        lost_up_to = marker.last().index,
        "replica data is corrupt; repairing from peers and not voting until the repair completes"
    );
    let earlier = RepairMarker::read(layout)?;
    Ok(marker.merge(earlier).save(layout)?)
}

/// Returns an upper bound for the last position of the log.
fn last_position_bound(hard_state: &HardState, entries: &[Entry], unreadable: &[SnapshotFile]) -> Position {
    let last = entries.last().map(|entry| Position { term: entry.term, index: entry.index });
    // If the entries do not reach the commit index, the log ends at a snapshot whose term is unknown but no higher than
    // the current term.
    let committed = Position { term: hard_state.term, index: hard_state.commit };
    let end = last.filter(|last| last.index >= committed.index).unwrap_or(committed);
    unreadable.iter().fold(end, |end, file| Position {
        term: end.term.max(file.position.term),
        index: end.index.max(file.position.index),
    })
}

/// Reconciles the snapshot with the WAL.
fn reconcile_snapshot_and_wal(
    layout: &Layout,
    newest_snapshot: NewestSnapshot,
    mut wal: Wal,
    recovered: WalContents,
    has_peers: bool,
) -> Result<RecoveredState, Error> {
    let NewestSnapshot { table, unreadable } = newest_snapshot;
    let WalContents { hard_state, entries } = recovered;
    let snapshot = table.meta();
    let marker_hard_state =
        || RepairMarker::read(layout).map(|marker| marker.as_ref().map(RepairMarker::term_and_vote));
    let (mut hard_state, mut entries_lost) = match hard_state {
        Some(hard_state) => (hard_state, false),
        // The WAL was moved aside. The repair marker holds its term and vote.
        None => (marker_hard_state()?.ok_or(Error::NoHardState)?, true),
    };
    if let Some(problem) = find_gap(&snapshot, &entries, &hard_state, &unreadable)
        && has_peers
    {
        // This also applies during a repair, because entries acknowledged since it began count too.
        let last = last_position_bound(&hard_state, &entries, &unreadable);
        start_repair(layout, RepairMarker::new(problem.to_string(), &hard_state, last))?;
        entries_lost = true;
    }
    let entries =
        if entries_lost { Vec::new() } else { align_wal_with_snapshot(&snapshot, entries, &mut hard_state, &mut wal)? };
    if entries_lost {
        // The leader resends everything after the snapshot.
        hard_state.commit = snapshot.position.index;
        reset_wal(&mut wal, &snapshot, &hard_state)?;
    }
    // Only after the marker is written, because the file names record how far this replica had progressed.
    repair::move_snapshots_aside(&unreadable)?;
    let repair = RepairMarker::read(layout)?.map(|marker| Repair { last: marker.last() });
    Ok(RecoveredState { hard_state, snapshot, entries, table, wal, repair })
}

/// Returns the gap between the snapshot and the end of the log, if the entries show one or a lost snapshot caused one.
fn find_gap(
    snapshot: &SnapshotMeta,
    entries: &[Entry],
    hard_state: &HardState,
    unreadable: &[SnapshotFile],
) -> Option<Error> {
    let index = snapshot.position.index;
    let last = entries.last().map_or(index, |entry| entry.index.max(index));
    match entries.first() {
        Some(first) if first.index > index + 1 => {
            Some(Error::Gap { first_missing: index + 1, last_missing: first.index - 1 })
        }
        _ if hard_state.commit > last && (index == 0 || !unreadable.is_empty()) => {
            Some(Error::ShortLog { last, commit: hard_state.commit })
        }
        _ => None,
    }
}

/// Returns the entries after the snapshot, and resets the WAL if it does not connect to the snapshot.
fn align_wal_with_snapshot(
    snapshot: &SnapshotMeta,
    entries: Vec<Entry>,
    hard_state: &mut HardState,
    wal: &mut Wal,
) -> Result<Vec<Entry>, Error> {
    let Position { term, index } = snapshot.position;
    let ends_before = entries.last().is_some_and(|entry| entry.index < index);
    let entry_count = entries.len();
    let entries = entries_after_snapshot(snapshot, entries)?;
    let last = entries.last().map_or(index, |entry| entry.index);
    hard_state.commit = hard_state.commit.max(index);
    if hard_state.term < term {
        // A joining replica crashed between writing its first snapshot and its WAL. It has never voted.
        *hard_state = HardState { term, commit: hard_state.commit, ..HardState::default() };
    }
    if hard_state.commit > last {
        return Err(Error::ShortLog { last, commit: hard_state.commit });
    }
    if ends_before || (entry_count > 0 && entries.is_empty()) {
        // The remaining WAL cannot be appended to, because the next entry would leave a gap.
        reset_wal(wal, snapshot, hard_state)?;
    }
    Ok(entries)
}

fn reset_wal(wal: &mut Wal, snapshot: &SnapshotMeta, hard_state: &HardState) -> Result<(), Error> {
    let snapshot = Some(snapshot.clone());
    let hard_state = hard_state.clone();
    Ok(wal.write(&[Batch { snapshot, hard_state, must_sync: true, ..Batch::default() }])?)
}

fn load_newest_snapshot(layout: &Layout) -> Result<NewestSnapshot, Error> {
    let files = snapshot::list(&layout.snapshots_dir())?;
    let file_count = files.len();
    let mut problems = Vec::new();
    let mut unreadable = Vec::new();
    for file in files {
        match snapshot::load(&file.path) {
            Ok(table) if table.meta().position == file.position => return Ok(NewestSnapshot { table, unreadable }),
            Ok(_) => problems.push(format!("{}: file name does not match the snapshot header", file.path.display())),
            Err(error) => {
                tracing::error!(path = %file.path.display(), %error, "failed to read snapshot; falling back to the previous one");
                problems.push(format!("{}: {error}", file.path.display()));
            }
        }
        unreadable.push(file);
    }
    Err(Error::NoSnapshot { files: file_count, problems: problems.join("; ") })
}

/// Returns the entries after the snapshot. Entries that conflict with the snapshot are dropped: they remain from a
/// crash between renaming the snapshot and resetting the WAL.
fn entries_after_snapshot(snapshot: &SnapshotMeta, entries: Vec<Entry>) -> Result<Vec<Entry>, Error> {
    let Position { term, index } = snapshot.position;
    for pair in entries.windows(2) {
        if let [earlier, later] = pair
            && (later.index != earlier.index + 1 || later.term < earlier.term)
        {
            return Err(Error::OutOfOrder { index: later.index });
        }
    }
    let Some(first) = entries.first().map(|entry| entry.index) else { return Ok(entries) };
    if first > index + 1 {
        return Err(Error::Gap { first_missing: index + 1, last_missing: first - 1 });
    }
    let at_snapshot = entries.iter().find(|entry| entry.index == index);
    if at_snapshot.is_some_and(|entry| entry.term != term) {
        return Ok(Vec::new());
    }
    Ok(entries.into_iter().filter(|entry| entry.index > index).collect())
}

#[cfg(test)]
#[path = "recover_test.rs"]
mod tests;
