//! Messages between a test and the replicas in processes of their own: one line of JSON each.

use std::path::PathBuf;
use std::time::Duration;

use federated_store::{Book, Lifetime, SnapshotPolicy, Tuning};
use serde::{Deserialize, Serialize};

/// Begins a replica's lines; the test harness prints others.
pub const MARK: &str = "@";
/// In the replica's environment: its [`Order`].
pub const ORDER: &str = "FEDERATED_STORE_TEST_ORDER";

/// The book of the journal that [`Ask::Journal`] reads.
pub const BOOK: Book<'static> = Book { lifetime: Lifetime::Lasting, name: "runs" };

/// The configuration of a replica's process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Order {
    pub cluster: String,
    pub place: usize,
    pub ports: Vec<u16>,
    /// The folder to use.
    pub folder: PathBuf,
    /// Folder of `ca.crt`, `tls.crt` and `tls.key`.
    pub credentials: PathBuf,
    /// Entries between two snapshots.
    pub snapshot_entries: u64,
}

impl Order {
    pub fn tuning(&self) -> Tuning {
        let snapshots = SnapshotPolicy { entries: self.snapshot_entries, bytes: u64::MAX };
        // Small and often, so that kills fall into the sealing of files.
        Tuning { snapshots, journal_file_bytes: 5_000, journal_pause: Duration::from_millis(100), ..Tuning::default() }
    }
}

pub fn replica_id(place: usize) -> String {
    format!("controller-{}", place + 1)
}

/// A question to a replica, under a number that the answer repeats.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Ask {
    Leadership,
    Journal,
    Get { key: String },
    Range { prefix: String, after: Option<String> },
    Txn { fence: Option<u64>, when: Vec<KeyCondition>, then: Vec<(String, String)> },
}

/// A key's last revision; `None` for a key that must be absent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeyCondition {
    pub key: String,
    pub revision: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    pub key: String,
    pub value: String,
    pub revision: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Leadership {
        leader: Option<String>,
        fence: Option<u64>,
    },
    Item(Option<Item>),
    Page {
        items: Vec<Item>,
        more: bool,
    },
    /// The times of the records in [`BOOK`], and the number of files that the replica still lacks.
    Journal {
        times: Vec<u64>,
        missing_files: usize,
    },
    Committed {
        revision: u64,
    },
    Conflict,
    Fenced,
    NotApplied {
        reason: String,
    },
    Unknown {
        reason: String,
    },
    /// A read failed, or the process is gone; the latter makes a write unknown.
    Failed {
        reason: String,
    },
}

/// A line of a replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Line {
    /// The replica's listener is open.
    Serving,
    /// The answer to what the replica was asked under this number.
    Answer { number: u64, answer: Answer },
    /// A line of the replica's log, of level warning or above.
    Log { text: String },
}
