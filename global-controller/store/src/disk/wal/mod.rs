//! A write-ahead log of our own: records in zeroed files of a fixed size, of which the next is always ready.
//!
//! Every record has a checksum, the number of its file, a running number, and says up to which number everything had
//! been flushed when it was written. So recovery tells three things apart:
//!
//! - A **torn tail**: an unreadable record, and nothing after it bears witness that it was flushed. It was never
//!   acknowledged, and is cut off.
//! - **Old bytes** of a file that is used again: their file number is another one.
//! - **Damage**: an unreadable record of which a later one says that it was flushed. The replica doesn't vote.
//!
//! What can't be told apart from a torn tail is damage to the last flushed records as long as no later one was written.
//! Each write of a commit index is such a later one, and an idle log writes one of its own.

mod record;
mod recovery;
mod segments;
mod writer;

#[cfg(test)]
#[path = "wal_test.rs"]
mod tests;

use std::path::PathBuf;

use store_node::{Entry, HardState, Position};

pub(crate) use writer::Wal;

/// Size of a file: small enough that a purge frees space soon after a snapshot, and that zeroing one takes some 30 ms
/// in the background; large enough that rolls are rare. Tests take less.
pub(crate) const SEGMENT_BYTES: u64 = 16 * 1024 * 1024;

/// An error of the log.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the names of the fields say it")]
pub enum Error {
    /// A file can't be read or written.
    #[error("failed to access the log file '{path}'")]
    Io { path: PathBuf, source: std::io::Error },
    /// Another process has the log open.
    #[error("the log in '{folder}' is in use by another process")]
    InUse { folder: PathBuf },
    /// A file between two others is gone.
    #[error("the log file number {number} is missing in '{folder}'")]
    MissingFile { folder: PathBuf, number: u64 },
    /// Flushed records can't be read back.
    #[error("{0}")]
    Damaged(Box<Damage>),
    /// The contents of a record whose checksum holds can't be read: a later version wrote it.
    #[error("failed to read a record of the log")]
    Codec(#[from] store_node::CodecError),
    /// An entry doesn't fit into a file.
    #[error("an entry of {bytes} bytes doesn't fit into a log file")]
    TooLong { bytes: usize },
    /// A thread can't be started.
    #[error("failed to start the thread that prepares log files")]
    Thread(#[source] std::io::Error),
    /// The store was closed while the log waited for space.
    #[error("the store was closed before the log got space")]
    Closed,
}

/// The contents of the log at the start.
#[derive(Debug)]
pub(crate) struct LogContents {
    /// `None` in a folder where no state was ever written.
    pub(crate) hard_state: Option<HardState>,
    /// All entries held, in order.
    pub(crate) entries: Vec<Entry>,
}

/// Damage, and what the readable rest of the log still proves.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error(
    "the log is damaged in '{path}' at byte {offset}: record {missing} can't be read, but those up to {flushed} were flushed",
    path = path.display()
)]
pub struct Damage {
    /// The file.
    pub path: PathBuf,
    /// Offset in the file of the first unreadable record.
    pub offset: u64,
    /// The missing segment's running number.
    pub missing: u64,
    /// The last record of which is known that it was flushed.
    pub flushed: u64,
    /// Term, vote and commit index as of the newest readable record, which is newer than all that is known to be
    /// flushed.
    pub hard_state: HardState,
    /// End of the log as of that record: nothing beyond was ever acknowledged by what is known to be flushed.
    pub last: Position,
}
