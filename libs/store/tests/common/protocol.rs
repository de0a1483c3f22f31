//! The protocol between a test and its replica processes: one JSON message per line.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use store::{JournalPartition, Retention, SnapshotPolicy, Tuning};

/// Prefix of protocol lines, which distinguishes them from the output of the test harness.
pub const LINE_PREFIX: &str = "@";
/// Environment variable that holds the replica's [`ProcessConfig`].
pub const CONFIG_ENV: &str = "STORE_TEST_PROCESS_CONFIG";

/// The journal partition that [`Request::Journal`] reads.
pub const PARTITION: JournalPartition<'static> = JournalPartition { retention: Retention::Lasting, name: "runs" };

/// The configuration of a replica process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProcessConfig {
    pub cluster: String,
    pub index: usize,
    pub ports: Vec<u16>,
    /// The data directory.
    pub dir: PathBuf,
    /// The directory with `ca.crt`, `tls.crt` and `tls.key`.
    pub credentials: PathBuf,
    /// Number of entries between snapshots.
    pub snapshot_entries: u64,
}

impl ProcessConfig {
    pub fn tuning(&self) -> Tuning {
        let snapshots = SnapshotPolicy { entries: self.snapshot_entries, bytes: u64::MAX };
        // Seal small files frequently, so that kills interrupt the sealing.
        Tuning {
            snapshots,
            journal_file_bytes: 5_000,
            journal_interval: Duration::from_millis(100),
            ..Tuning::default()
        }
    }
}

pub fn replica_id(index: usize) -> String {
    format!("controller-{}", index + 1)
}

/// A request to a replica. It is sent with a number that the response repeats.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    Leadership,
    Journal,
    Get { key: String },
    Range { prefix: String, after: Option<String> },
    Txn { fence: Option<u64>, when: Vec<KeyCondition>, then: Vec<(String, String)> },
}

/// The expected revision of a key, or `None` if the key must be absent.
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
pub enum Response {
    Leadership {
        leader: Option<String>,
        fence: Option<u64>,
    },
    Item(Option<Item>),
    Page {
        items: Vec<Item>,
        more: bool,
    },
    /// The timestamps of the records in [`PARTITION`], and the number of files that the replica is still missing.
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
    /// A read failed or the process exited. In the latter case the outcome of a write is unknown.
    Failed {
        reason: String,
    },
}

/// A line of output from a replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum OutputLine {
    /// The replica is listening.
    Serving,
    /// The response to the request with this number.
    Response { number: u64, response: Response },
    /// A log line at warning level or above.
    Log { text: String },
}
