//! The types and limits that both backends share.

use std::time::Duration;

use futures::stream::BoxStream;
use store_node::{KeyChange, KeyValue, TermFence};

/// Deadline for a write. Long enough for several elections.
pub(crate) const WRITE_DEADLINE: Duration = Duration::from_secs(5);

/// Deadline for a read. Long enough for several elections.
pub(crate) const READ_DEADLINE: Duration = Duration::from_secs(5);

/// Maximum concurrent reads and writes. Further operations wait, within their deadline.
pub(crate) const MAX_CONCURRENT_OPERATIONS: usize = 4096;

/// Maximum keys per page, because a page is read under the table lock.
pub(crate) const MAX_PAGE: usize = 10_000;

/// One page of a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The keys, in order.
    pub items: Vec<KeyValue>,
    /// Revision of the whole store at which this page was read.
    pub revision: u64,
    /// True if more keys follow this page.
    pub more: bool,
}

/// A failed read. It is safe to retry.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No quorum confirmed the read within the deadline.
    #[error("no leader confirmed the read within {}s", READ_DEADLINE.as_secs())]
    Unavailable,
    /// The store was closed.
    #[error("store is closed")]
    Closed,
}

/// A failed write, classified by whether it may have been applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum WriteError {
    /// The write was not applied and never will be.
    #[error("not applied: {reason}")]
    NotApplied { reason: String },
    /// The write may have been applied, or may still be.
    #[error("outcome unknown: {reason}")]
    Unknown { reason: String },
    /// The transaction exceeds the limits.
    #[error("invalid transaction: {reason}")]
    Invalid { reason: String },
}

pub(crate) fn not_applied(reason: impl Into<String>) -> WriteError {
    WriteError::NotApplied { reason: reason.into() }
}

pub(crate) fn unknown(reason: impl Into<String>) -> WriteError {
    WriteError::Unknown { reason: reason.into() }
}

/// This replica's view of the leader and term.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Leadership {
    /// Name of the leader, if known.
    pub leader: Option<String>,
    /// The leader's URL.
    pub url: Option<String>,
    /// The current Raft term.
    pub term: u64,
    /// The leader-term fence for writes. Set if this replica is the leader and has applied everything committed before
    /// its term.
    pub fence: Option<TermFence>,
    /// True on a follower that cannot store the leader's entries. Its watches fall behind, and its reads time out.
    pub stalled: bool,
}

impl Leadership {
    /// Returns true if this replica is the leader or receives its changes.
    pub fn follows_leader(&self) -> bool {
        self.leader.is_some() && !self.stalled
    }
}

/// A replica that cannot write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnwritableReplica {
    /// The replica's name, or `etcd` for an external etcd.
    pub id: String,
    /// The error, with its evidence.
    pub reason: String,
}

/// An event delivered to a watcher.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum WatchEvent {
    /// All changes of one revision under the prefix, in transaction order.
    Changes { revision: u64, changes: Vec<KeyChange> },
    /// There are no further changes under the prefix up to and including this revision.
    Progress { revision: u64 },
    /// Changes were missed. List the keys again, and ignore later events at or below each page's revision. The watch
    /// continues from this revision.
    Resync { revision: u64 },
}

/// A stream of [`WatchEvent`]s that ends when the store is closed. It has no queue, so a slow watcher costs no memory.
/// It gets [`WatchEvent::Resync`] once it falls behind the history.
pub type Watch = BoxStream<'static, WatchEvent>;

/// Formats an error and its sources as one line.
pub(crate) fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}

/// The number of preconditions plus operations that every backend accepts in one transaction. etcd allows 128 by
/// default, and the backend adds its own conditions. See also [`Store::max_operations`](crate::Store::max_operations).
pub const MAX_OPERATIONS: usize = 120;
