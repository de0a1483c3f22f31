//! Reads a journal partition from the table and the sealed files.

use bytes::Bytes;
use store_node::{Op, SharedTable, VersionedValue};

use super::files::{FoundRecords, IndexError, JournalFiles};
use super::{
    JournalPage, JournalPartition, JournalRecord, Retention, TRUNCATION_MARKERS, TruncationMarker, current_listings,
};
use crate::api::MAX_PAGE;
use crate::journal::listing::all_pages;

/// Returns the key of the truncation marker for a retention class.
pub(crate) fn truncation_key(retention: Retention) -> String {
    format!("{TRUNCATION_MARKERS}{}", retention.as_str())
}

/// Returns the operation that writes a truncation marker, or `None` if the existing marker is at least as recent. That
/// happens when a record arrives late and is already expired.
pub(crate) fn truncation_op(
    retention: Retention,
    existing: Option<&VersionedValue>,
    truncation: TruncationMarker,
) -> Result<Option<Op>, serde_json::Error> {
    let existing = existing.and_then(|existing| serde_json::from_slice::<TruncationMarker>(&existing.value).ok());
    if existing.is_some_and(|existing| existing.until_millis >= truncation.until_millis) {
        return Ok(None);
    }
    Ok(Some(Op::Put { key: truncation_key(retention), value: Bytes::from(serde_json::to_vec(&truncation)?) }))
}

/// Returns the newest records of a partition from this replica's local state.
pub(crate) fn read(
    table: &SharedTable,
    files: &JournalFiles,
    partition: JournalPartition<'_>,
    before: Option<(u64, &str)>,
    limit: usize,
) -> Result<JournalPage, IndexError> {
    let limit = limit.min(MAX_PAGE);
    // Read the table first. Any record that the leader deletes from it in the meantime is already in a file.
    let mut found = read_from_table(table, partition, before);
    let listings = current_listings(table);
    let digests = files.digests();
    let replaced_before = files.replaced_file_count();
    // Read one extra record to find out whether older ones exist.
    files.collect_newest(partition, before, limit + 1, &mut found)?;
    // A file that was added or removed during the read may have been skipped.
    let digests_after = files.digests();
    let corrupt = files.corrupt_files().clone();
    let was_fully_read = |name: &String, digest: &String| {
        digests.get(name) == Some(digest) && digests_after.get(name) == Some(digest) && !corrupt.contains(name)
    };
    // A file that was replaced during the read looks intact before and after it, but may also have been skipped.
    let replaced_during_read = files.replaced_file_count() - replaced_before;
    let missing_files =
        listings.iter().filter(|(name, listing)| !was_fully_read(name, &listing.digest)).count() + replaced_during_read;
    // Read after the records, because the truncation marker is written before the deletion.
    let truncation = table.read().get(&truncation_key(partition.retention)).cloned();
    let truncation = truncation.and_then(|truncation| serde_json::from_slice(&truncation.value).ok());
    Ok(build_page(found, limit, missing_files, truncation))
}

fn read_from_table(table: &SharedTable, partition: JournalPartition<'_>, before: Option<(u64, &str)>) -> FoundRecords {
    // Read page by page, to keep the table lock short.
    let items = all_pages(&partition.prefix(), |prefix, after| table.read().page(prefix, after, MAX_PAGE));
    partition.filter_records(items, before)
}

/// Builds a page from the newest `limit` records.
pub(crate) fn build_page(
    found: FoundRecords,
    limit: usize,
    missing_files: usize,
    truncation: Option<TruncationMarker>,
) -> JournalPage {
    let more = found.len() > limit;
    let record = |((at_millis, name), value)| JournalRecord { at_millis, name, value };
    JournalPage { records: found.into_iter().rev().take(limit).map(record).collect(), more, missing_files, truncation }
}
