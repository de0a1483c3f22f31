//! The journal: history records that only users read. They are moved out of memory, and are as durable as all other
//! data.
//!
//! A record is a key `journal/<retention>/<partition>/<time>/<name>` that any transaction can put. It starts in the
//! table like any other key. Once a few MiB have accumulated, the leader *seals* them: it writes them to a file, lists
//! the file in the table, and deletes the records from the table when a quorum holds the file. Each replica builds the
//! file from its own table, or fetches it from a peer if the records are already gone. Memory and snapshots therefore
//! hold only the listings and the newest records, and years of history cost only disk space.
//!
//! A `sled` index maps partitions to file blocks and is rebuilt from the files at every start. Retention deletes the
//! oldest files first, by age and by total size, and records the cutoff in a truncation marker.

pub(crate) mod file;
pub(crate) mod files;
pub(crate) mod listing;
pub(crate) mod page;

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use store_node::KeyValue;

pub(crate) use file::{FileIndex, verify};
pub(crate) use files::{FoundRecords, JournalFiles};
pub(crate) use listing::{count_missing_files, current_listings, listed_paths};
pub(crate) use page::{build_page, read, truncation_key, truncation_op};

/// Key prefix of all records.
pub(crate) const RECORDS: &str = "journal/";
/// Key prefix of the listings of sealed files.
pub(crate) const LISTINGS: &str = "journal-files/";
/// Key prefix of the truncation markers.
pub(crate) const TRUNCATION_MARKERS: &str = "journal-ends/";

/// The retention class of a record. Its name is part of the keys and file names that all replicas share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Retention {
    /// Details that are useful for a few weeks.
    Brief,
    /// Long-term history.
    Lasting,
}

impl Retention {
    /// All classes, in deletion order.
    pub(crate) const ALL: [Self; 2] = [Self::Brief, Self::Lasting];

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Brief => "brief",
            Self::Lasting => "lasting",
        }
    }

    fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|retention| retention.as_str() == text)
    }
}

/// Journal retention limits. The oldest records are deleted when any limit is exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalLimits {
    /// Maximum bytes on each replica's disk.
    pub bytes: u64,
    /// Maximum age of lasting records.
    pub long_retention: Duration,
    /// Maximum age of brief records.
    pub short_retention: Duration,
}

impl Default for JournalLimits {
    /// 400 days allow comparing any week with the previous year. A month of details covers recent investigations.
    fn default() -> Self {
        Self {
            bytes: 2 << 30,
            long_retention: Duration::from_hours(400 * 24),
            short_retention: Duration::from_hours(30 * 24),
        }
    }
}

impl JournalLimits {
    pub(crate) fn max_age(&self, retention: Retention) -> Duration {
        match retention {
            Retention::Brief => self.short_retention,
            Retention::Lasting => self.long_retention,
        }
    }
}

/// A series of records that is read together, newest first. No partition's name may start with another partition's name
/// followed by a slash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalPartition<'a> {
    /// The retention class of the partition's records.
    pub retention: Retention,
    /// The partition's name. May contain slashes.
    pub name: &'a str,
}

impl JournalPartition<'_> {
    /// Returns the key of a record. Within a partition, the time and name identify the record.
    pub fn key(&self, at_millis: u64, name: &str) -> String {
        format!("{}{at_millis:013}/{name}", self.prefix())
    }

    pub(crate) fn prefix(&self) -> String {
        format!("{RECORDS}{}/{}/", self.retention.as_str(), self.name)
    }

    /// Selects this partition's records before the `(time, name)` cursor `before`.
    pub(crate) fn filter_records(&self, found: Vec<KeyValue>, before: Option<(u64, &str)>) -> FoundRecords {
        let record = |KeyValue { key, value, revision: _ }: KeyValue| {
            let record_key = RecordKey::parse(&key).filter(|record_key| record_key.partition() == *self)?;
            let is_before = before.is_none_or(|before| (record_key.at_millis, record_key.name) < before);
            is_before.then(|| ((record_key.at_millis, record_key.name.to_owned()), value))
        };
        found.into_iter().filter_map(record).collect()
    }
}

/// A journal record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalRecord {
    /// The record's time in Unix milliseconds.
    pub at_millis: u64,
    /// The record's name.
    pub name: String,
    /// The record's value.
    pub value: Bytes,
}

/// One page of a partition's records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JournalPage {
    /// The records, newest first.
    pub records: Vec<JournalRecord>,
    /// True if older records exist.
    pub more: bool,
    /// Number of files that this replica does not have yet. The page may be missing records from them.
    pub missing_files: usize,
    /// The truncation marker of this retention class, or `None` if nothing has been deleted.
    pub truncation: Option<TruncationMarker>,
}

/// Records that retention deleted the oldest records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TruncationMarker {
    /// Time of the newest deleted record, in Unix milliseconds.
    pub until_millis: u64,
    /// The limit that was exceeded.
    pub reason: ExceededLimit,
}

/// The retention limit that caused a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ExceededLimit {
    /// The maximum age.
    Age,
    /// The maximum total size.
    Bytes,
}

/// A parsed record key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordKey<'a> {
    retention: Retention,
    partition: &'a str,
    pub(crate) at_millis: u64,
    name: &'a str,
}

impl<'a> RecordKey<'a> {
    pub(crate) fn parse(key: &'a str) -> Option<Self> {
        let (retention, rest) = key.strip_prefix(RECORDS)?.split_once('/')?;
        let mut parts = rest.rsplitn(3, '/');
        let name = parts.next()?;
        let at = parts.next()?;
        let partition = parts.next()?;
        Some(Self { retention: Retention::parse(retention)?, partition, at_millis: at.parse().ok()?, name })
    }

    pub(crate) fn partition(&self) -> JournalPartition<'a> {
        JournalPartition { retention: self.retention, name: self.partition }
    }

    pub(crate) fn retention(&self) -> Retention {
        self.retention
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_key_round_trips() {
        let partition = JournalPartition { retention: Retention::Lasting, name: "run/u/7" };
        let key = partition.key(12, "decision-3");
        assert_eq!(key, "journal/lasting/run/u/7/0000000000012/decision-3");
        let record_key = RecordKey::parse(&key).unwrap();
        assert_eq!((record_key.partition(), record_key.at_millis, record_key.name), (partition, 12, "decision-3"));
        for invalid in
            ["journal/", "journal/lasting/a", "journal/other/a/1/b", "journal/brief/a/x/b", "decisions/a/1/b"]
        {
            assert_eq!(RecordKey::parse(invalid), None, "{invalid}");
        }
    }
}
