//! Reading a book: its records in the table, and those in sealed files.

use bytes::Bytes;
use store_node::{KeyValue, Op, VersionedValue};

use super::files::{FoundRecords, IndexError};
use super::{Book, ENDS, JournalEnd, JournalPage, JournalRecord, Lifetime, listed};
use crate::handle::{MAX_PAGE, ReplicaState};

/// The key of the note about what was let go.
pub(crate) fn end_key(lifetime: Lifetime) -> String {
    format!("{ENDS}{}", lifetime.as_str())
}

/// The operation that notes where the records of a lifetime end; none if the note that is there goes as far. A record may
/// come late that was too old at once.
pub(crate) fn note_end(
    lifetime: Lifetime,
    there: Option<&VersionedValue>,
    end: JournalEnd,
) -> Result<Option<Op>, serde_json::Error> {
    let there = there.and_then(|there| serde_json::from_slice::<JournalEnd>(&there.value).ok());
    if there.is_some_and(|there| there.until_millis >= end.until_millis) {
        return Ok(None);
    }
    Ok(Some(Op::Put { key: end_key(lifetime), value: Bytes::from(serde_json::to_vec(&end)?) }))
}

/// The newest records of a book, from the state as this replica has it.
pub(crate) fn read(
    shared: &ReplicaState,
    book: Book<'_>,
    before: Option<(u64, &str)>,
    limit: usize,
) -> Result<JournalPage, IndexError> {
    let limit = limit.min(MAX_PAGE);
    // The table first: what the leader takes out of it meanwhile is in a file by then.
    let mut found = in_table(shared, book, before);
    let (listed, held) = (listed(&shared.table), shared.journal.held());
    // One more, to know whether there are older ones.
    shared.journal.newest(book, before, limit + 1, &mut found)?;
    // A file that came or went while others were read may have been passed over.
    let (after, doubtful) = (shared.journal.held(), shared.journal.doubtful().clone());
    let is_read = |name: &String, digest: &String| {
        held.get(name) == Some(digest) && after.get(name) == Some(digest) && !doubtful.contains(name)
    };
    let missing_files = listed.iter().filter(|(name, one)| !is_read(name, &one.digest)).count();
    // After the records: the note of a deletion is written before it.
    let end = shared.table.read().get(&end_key(book.lifetime)).cloned();
    let end = end.and_then(|end| serde_json::from_slice(&end.value).ok());
    Ok(page_of(found, limit, missing_files, end))
}

fn in_table(shared: &ReplicaState, book: Book<'_>, before: Option<(u64, &str)>) -> FoundRecords {
    // Page by page, so that nobody waits long for the table.
    let items = all_pages(&book.prefix(), |prefix, after| shared.table.read().page(prefix, after, MAX_PAGE));
    book.records(items, before)
}

/// All keys under a prefix, read page by page.
pub(super) fn all_pages(prefix: &str, page: impl Fn(&str, Option<&str>) -> (Vec<KeyValue>, bool)) -> Vec<KeyValue> {
    let (mut found, mut more) = (Vec::<KeyValue>::new(), true);
    while more {
        let last = found.last().map(|item| item.key.clone());
        let (mut items, has_more) = page(prefix, last.as_deref());
        found.append(&mut items);
        more = has_more;
    }
    found
}

/// The newest of what was found, as a page.
pub(crate) fn page_of(found: FoundRecords, limit: usize, missing_files: usize, end: Option<JournalEnd>) -> JournalPage {
    let more = found.len() > limit;
    let record = |((at_millis, name), value)| JournalRecord { at_millis, name, value };
    JournalPage { records: found.into_iter().rev().take(limit).map(record).collect(), more, missing_files, end }
}
