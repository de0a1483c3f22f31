//! The write-ahead log (WAL): records in preallocated, zero-filled segments of a fixed size.
//!
//! Every record has a checksum, its segment number, a sequence number, and the highest sequence number that had been
//! fsynced when it was written. Recovery can therefore distinguish three cases:
//!
//! - A **torn tail**: an unreadable record that no later record reports as fsynced. It was never acknowledged, and is
//!   truncated.
//! - **Stale data** in a recycled segment: the records have a different segment number.
//! - **Corruption**: an unreadable record that a later record reports as fsynced. The replica must not vote.
//!
//! Corruption of the last fsynced records looks like a torn tail until a later record is written. Every commit index
//! update is such a record, and an idle WAL writes a sync marker for this purpose.

mod record;
mod recovery;
mod segments;
pub(crate) mod writer;

#[cfg(test)]
#[path = "wal/wal_test.rs"]
mod tests;

use std::path::PathBuf;

use store_node::{Entry, HardState, Position};

use super::format::NewerFormat;

pub(crate) use writer::Wal;

/// Segment size. Small enough that compaction frees space soon after a snapshot and that zero-filling takes about 30 ms
/// in the background, and large enough that rotation is rare. Tests use smaller segments.
pub(crate) const SEGMENT_BYTES: u64 = 16 * 1024 * 1024;

/// A WAL error.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum Error {
    /// A segment cannot be read or written.
    #[error("failed to access WAL file '{path}'")]
    Io { path: PathBuf, source: std::io::Error },
    /// Another process has the WAL open.
    #[error("WAL in '{dir}' is in use by another process")]
    InUse { dir: PathBuf },
    /// There is a gap in the segment numbers.
    #[error("WAL segment {number} is missing in '{dir}'")]
    MissingSegment { dir: PathBuf, number: u64 },
    /// Fsynced records are unreadable.
    #[error("{0}")]
    Corrupt(Box<Corruption>),
    /// A newer version wrote a record.
    #[error("failed to read '{path}'")]
    Newer { path: PathBuf, source: NewerFormat },
    /// A record has a valid checksum but cannot be decoded. A newer version wrote it.
    #[error("failed to decode a WAL record")]
    Codec(#[from] store_node::CodecError),
    /// An entry is larger than a segment.
    #[error("entry of {bytes} bytes does not fit in a WAL segment")]
    TooLong { bytes: usize },
    /// The preallocation thread cannot be started.
    #[error("failed to start the WAL preallocation thread")]
    Thread(#[source] std::io::Error),
    /// The store was closed while the WAL waited for space.
    #[error("store was closed while the WAL waited for space")]
    Closed,
}

/// The contents of the WAL at startup.
#[derive(Debug)]
pub(crate) struct WalContents {
    /// `None` if the WAL has no records.
    pub(crate) hard_state: Option<HardState>,
    /// All retained entries, in order.
    pub(crate) entries: Vec<Entry>,
}

/// Describes WAL corruption, and what the readable records still establish.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error(
    "WAL is corrupt in '{path}' at byte {offset}: record {unreadable_sequence} is unreadable, but records up to {fsynced_sequence} were fsynced",
    path = path.display()
)]
pub struct Corruption {
    /// The corrupt segment.
    pub path: PathBuf,
    /// Offset of the first unreadable record in the segment.
    pub offset: u64,
    /// Sequence number of the first unreadable record.
    pub unreadable_sequence: u64,
    /// Sequence number of the last record known to be fsynced.
    pub fsynced_sequence: u64,
    /// Term, vote and commit index of the newest readable record, which is newer than every record known to be fsynced.
    pub hard_state: HardState,
    /// The last log position as of that record. No record known to be fsynced acknowledged anything beyond it.
    pub last: Position,
}
