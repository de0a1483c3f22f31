//! The journal: records that only people read. They leave the replicas' memory, and are as safe as everything else.
//!
//! A record is a key `journal/<lifetime>/<book>/<time>/<name>` that any transaction puts. It first lies in the table like
//! all others. Once there are some MiB of them, the leader *seals* them: it writes them to a file of its own, lists that
//! file in the table, and takes the records out of the table when a majority holds the file. Each replica makes the file
//! from its own table, or fetches it when it comes too late for that. So snapshots and memory have the list and the newest
//! records only, and years of them cost nothing but disk.
//!
//! `sled` is the index: which blocks of which files have records of a book. It is filled anew from the files at each start.
//! The oldest files go first, by age and when there are too many bytes; what went is written down.

mod file;
mod files;
mod keeper;
mod page;

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use store_node::KeyValue;

pub(crate) use file::{FileIndex, check, path_of};
pub(crate) use files::{Files, FoundRecords};
pub(crate) use keeper::{Keeper, lacking, listed, listed_by};
pub(crate) use page::{end_key, note_end, page_of, read};

/// The prefix of all records.
pub(crate) const RECORDS: &str = "journal/";
/// The prefix of the list of sealed files.
pub(crate) const LISTINGS: &str = "journal-files/";
/// The prefix of the notes about what was let go.
pub(crate) const ENDS: &str = "journal-ends/";

/// The time for which a record is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Lifetime {
    /// Details, which are of use for some weeks.
    Brief,
    /// Records that are told of the past as long as there is a journal.
    Lasting,
}

impl Lifetime {
    /// Both, those first that are let go first.
    pub(crate) const ALL: [Self; 2] = [Self::Brief, Self::Lasting];

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Brief => "brief",
            Self::Lasting => "lasting",
        }
    }

    fn of(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|lifetime| lifetime.as_str() == word)
    }
}

/// The bounds of the journal. Whichever is passed first counts, and the oldest records go first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalLimits {
    /// Bytes on the disk of each replica.
    pub bytes: u64,
    /// Age of lasting records.
    pub lasting: Duration,
    /// Age of brief records.
    pub brief: Duration,
}

impl Default for JournalLimits {
    /// 400 days have each week of the year before; details of a month answer what is asked soon after.
    fn default() -> Self {
        Self { bytes: 2 << 30, lasting: Duration::from_hours(400 * 24), brief: Duration::from_hours(30 * 24) }
    }
}

impl JournalLimits {
    pub(crate) fn age(&self, lifetime: Lifetime) -> Duration {
        match lifetime {
            Lifetime::Brief => self.brief,
            Lifetime::Lasting => self.lasting,
        }
    }
}

/// A series of records that is read together, the newest first. No book's name begins with that of another and a slash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Book<'a> {
    /// The time for which its records are kept.
    pub lifetime: Lifetime,
    /// The book's name; may have slashes.
    pub name: &'a str,
}

impl Book<'_> {
    /// The key of a record. One of a book with the same time and name is the same record.
    pub fn key(&self, at_millis: u64, name: &str) -> String {
        format!("{}{at_millis:013}/{name}", self.prefix())
    }

    pub(crate) fn prefix(&self) -> String {
        format!("{RECORDS}{}/{}/", self.lifetime.as_str(), self.name)
    }

    /// The records among these that are of this book and before `before`, which is a time and a name.
    pub(crate) fn records(&self, found: Vec<KeyValue>, before: Option<(u64, &str)>) -> FoundRecords {
        let record = |KeyValue { key, value, revision: _ }: KeyValue| {
            let place = RecordKey::of(&key).filter(|place| place.book() == *self)?;
            let is_before = before.is_none_or(|before| (place.at_millis, place.name) < before);
            is_before.then(|| ((place.at_millis, place.name.to_owned()), value))
        };
        found.into_iter().filter_map(record).collect()
    }
}

/// A record as it is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalRecord {
    /// The record's time in milliseconds since 1970.
    pub at_millis: u64,
    /// The record's name.
    pub name: String,
    /// The record's value.
    pub value: Bytes,
}

/// Some records of a book.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JournalPage {
    /// The records, the newest first.
    pub records: Vec<JournalRecord>,
    /// True when there are older ones.
    pub more: bool,
    /// Files that this replica doesn't hold yet. Their records are missing here, and nobody knows which they are.
    pub missing_files: usize,
    /// The end of the records of this lifetime; none while nothing was let go.
    pub end: Option<JournalEnd>,
}

/// The note that the oldest records were let go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JournalEnd {
    /// Time of the youngest record that was let go, in milliseconds since 1970.
    pub until_millis: u64,
    /// The limit that was passed.
    pub why: PassedLimit,
}

/// The limit for which records were let go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum PassedLimit {
    /// They were too old.
    Age,
    /// There were too many bytes.
    Bytes,
}

/// A record's key, taken apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordKey<'a> {
    lifetime: Lifetime,
    book: &'a str,
    pub(crate) at_millis: u64,
    name: &'a str,
}

impl<'a> RecordKey<'a> {
    pub(crate) fn of(key: &'a str) -> Option<Self> {
        let (lifetime, rest) = key.strip_prefix(RECORDS)?.split_once('/')?;
        let mut parts = rest.rsplitn(3, '/');
        let (name, at, book) = (parts.next()?, parts.next()?, parts.next()?);
        Some(Self { lifetime: Lifetime::of(lifetime)?, book, at_millis: at.parse().ok()?, name })
    }

    pub(crate) fn book(&self) -> Book<'a> {
        Book { lifetime: self.lifetime, name: self.book }
    }

    pub(crate) fn lifetime(&self) -> Lifetime {
        self.lifetime
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_taken_apart_as_it_was_made() {
        let book = Book { lifetime: Lifetime::Lasting, name: "run/u/7" };
        let key = book.key(12, "decision-3");
        assert_eq!(key, "journal/lasting/run/u/7/0000000000012/decision-3");
        let place = RecordKey::of(&key).unwrap();
        assert_eq!((place.book(), place.at_millis, place.name), (book, 12, "decision-3"));
        for strange in
            ["journal/", "journal/lasting/a", "journal/other/a/1/b", "journal/brief/a/x/b", "decisions/a/1/b"]
        {
            assert_eq!(RecordKey::of(strange), None, "{strange}");
        }
    }
}
