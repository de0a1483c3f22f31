//! The [`Listing`]s: one key in the table for each sealed (immutable) journal file that the replicas should hold.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use store_node::{KeyValue, SharedTable, Table};

use crate::api::MAX_PAGE;
use crate::disk::journal_file_path;
use crate::journal::{LISTINGS, RECORDS, RecordKey, Retention, file};

/// The table's metadata for a sealed file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Listing {
    /// The retention class of the file's records.
    pub(crate) lifetime: Retention,
    /// All records of this retention class up to this revision are in this file or an earlier one.
    pub(crate) revision: u64,
    /// Number of records.
    pub(crate) records: usize,
    /// File size on the replica that sealed it.
    pub(crate) bytes: u64,
    /// Time of the newest record.
    pub(crate) last_millis: u64,
    /// Digest of the records.
    pub(crate) digest: String,
}

/// Returns the sealed files listed in a table, by name. Within a retention class, names sort by revision.
fn listings_in(table: &Table) -> BTreeMap<String, Listing> {
    read_listings(table.page(LISTINGS, None, usize::MAX).0)
}

/// Returns the path in `dir` of each sealed file that a table lists, by name.
pub(crate) fn listed_paths(table: &Table, dir: &Path) -> BTreeMap<String, PathBuf> {
    listings_in(table).into_keys().map(|name| (name.clone(), journal_file_path(dir, &name))).collect()
}

/// Returns the currently listed files. Parses the listings after releasing the table lock.
pub(crate) fn current_listings(table: &SharedTable) -> BTreeMap<String, Listing> {
    let (found, _) = table.read().page(LISTINGS, None, usize::MAX);
    read_listings(found)
}

fn read_listings(found: Vec<KeyValue>) -> BTreeMap<String, Listing> {
    let read = |item: KeyValue| {
        let listing = serde_json::from_slice(&item.value);
        let listing = listing
            .inspect_err(|error| tracing::error!(key = item.key, %error, "failed to parse journal file listing"));
        Some((item.key.strip_prefix(LISTINGS)?.to_owned(), listing.ok()?))
    };
    found.into_iter().filter_map(read).collect()
}

/// Counts the listed journal files that are missing from a backup. A file whose records are still in the table does not
/// count, because the restored store recreates it.
pub(crate) fn count_missing_files(table: &Table, in_backup: &BTreeSet<String>) -> usize {
    let is_in_table = |listing: &Listing| {
        let found = records(listing.lifetime, listing.revision, |prefix, after| table.page(prefix, after, MAX_PAGE));
        file::digest(&found) == listing.digest
    };
    listings_in(table).iter().filter(|(name, listing)| !in_backup.contains(*name) && !is_in_table(listing)).count()
}

/// Returns the table's records of a retention class up to a revision, in key order.
pub(crate) fn records(
    retention: Retention,
    upto: u64,
    page: impl Fn(&str, Option<&str>) -> (Vec<KeyValue>, bool),
) -> Vec<KeyValue> {
    let mut found = all_pages(&format!("{RECORDS}{}/", retention.as_str()), page);
    found.retain(|item| item.revision <= upto && RecordKey::parse(&item.key).is_some());
    found
}

/// Reads all keys under a prefix, page by page.
pub(crate) fn all_pages(prefix: &str, page: impl Fn(&str, Option<&str>) -> (Vec<KeyValue>, bool)) -> Vec<KeyValue> {
    let mut found = Vec::<KeyValue>::new();
    let mut more = true;
    while more {
        let last = found.last().map(|item| item.key.clone());
        let (mut items, has_more) = page(prefix, last.as_deref());
        found.append(&mut items);
        more = has_more;
    }
    found
}
