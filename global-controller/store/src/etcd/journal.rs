//! The journal in an etcd: its records stay keys like all others, and the oldest are deleted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use store_node::{MAX_OPERATIONS, Op, TermFence, TxnOutcome};
use tokio::time::sleep;

use super::{EtcdState, reading};
use crate::handle::{MAX_PAGE, ReadError, WriteError};
use crate::journal::{
    Book, JournalEnd, JournalLimits, JournalPage, Lifetime, PassedLimit, RECORDS, RecordKey, end_key, note_end, page_of,
};

/// Records of one page of a look: at most some MiB in one answer.
const PAGE: usize = 500;
/// The grain in which records are counted and deleted.
const HOUR_MILLIS: u64 = 60 * 60 * 1000;

/// The newest records of a book.
pub(super) async fn read(
    shared: &EtcdState,
    book: Book<'_>,
    before: Option<(u64, &str)>,
    limit: usize,
) -> Result<JournalPage, ReadError> {
    let (keys, limit) = (&shared.keys, limit.min(MAX_PAGE));
    let (prefix, upto) = (book.prefix(), before.map(|(at, name)| book.key(at, name)));
    let read = shared.read(|client| reading::newest(client, keys, &prefix, upto.as_deref(), limit)).await?;
    // After the records: the note of a deletion is written before it.
    let end_key = end_key(book.lifetime);
    let end = shared.read(|client| reading::get(client, keys, &end_key)).await?;
    let end = end.and_then(|end| serde_json::from_slice(&end.value).ok());
    let found = book.records(read.items, before);
    Ok(JournalPage { more: read.more, ..page_of(found, limit, 0, end) })
}

/// Deletes the oldest records while this replica leads, until the store is closed.
pub(super) async fn look_after(shared: Arc<EtcdState>, limits: JournalLimits, pause: Duration) {
    loop {
        tokio::select! {
            () = shared.closed.cancelled() => return,
            () = sleep(pause) => {}
        }
        let Some(fence) = shared.leadership.borrow().fence else { continue };
        if let Err(error) = shared.let_go(limits, fence).await {
            tracing::warn!(%error, "the journal is looked after later");
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("failed to read the journal: {0}")]
    Read(#[from] ReadError),
    #[error("failed to delete from the journal: {0}")]
    Write(#[from] WriteError),
    #[error("failed to write about the journal as JSON: {0}")]
    Encode(#[from] serde_json::Error),
}

impl EtcdState {
    async fn let_go(&self, limits: JournalLimits, fence: TermFence) -> Result<(), Error> {
        let (mut hours, mut after): (BTreeMap<(Lifetime, u64), u64>, _) = (BTreeMap::new(), None);
        loop {
            let (records, next) = self.records(after).await?;
            for (key, bytes) in &records {
                if let Some(place) = RecordKey::of(key) {
                    *hours.entry((place.lifetime(), place.at_millis / HOUR_MILLIS)).or_default() += bytes;
                }
            }
            if next.is_none() {
                break;
            }
            after = next;
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        for (lifetime, (until_millis, why)) in passed(&hours, limits, now) {
            tracing::info!(lifetime = lifetime.as_str(), ?why, "the oldest records of the journal are let go");
            let (keys, key) = (&self.keys, end_key(lifetime));
            let before = self.read(|client| reading::get(client, keys, &key)).await?;
            let note = note_end(lifetime, before.as_ref(), JournalEnd { until_millis, why })?;
            if !(self.commit(fence, note.into_iter().collect()).await?
                && self.delete(lifetime, until_millis, fence).await?)
            {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Deletes the records of a lifetime up to a time. False when another replica leads.
    async fn delete(&self, lifetime: Lifetime, until_millis: u64, fence: TermFence) -> Result<bool, Error> {
        let is_old = |place: &RecordKey<'_>| place.lifetime() == lifetime && place.at_millis <= until_millis;
        let mut after = None;
        loop {
            let (records, next) = self.records(after).await?;
            let old =
                records.into_iter().map(|(key, _)| key).filter(|key| RecordKey::of(key).as_ref().is_some_and(is_old));
            let then: Vec<Op> = old.map(|key| Op::Delete { key }).collect();
            for some in then.chunks(MAX_OPERATIONS) {
                if !self.commit(fence, some.to_vec()).await? {
                    return Ok(false);
                }
            }
            if next.is_none() {
                return Ok(true);
            }
            after = next;
        }
    }

    /// True when it was done; false when another replica leads.
    async fn commit(&self, fence: TermFence, then: Vec<Op>) -> Result<bool, Error> {
        Ok(matches!(self.txn(Some(fence), Vec::new(), then).await?, TxnOutcome::Committed { .. }))
    }

    /// Keys and sizes of some records, and the key after which there are more.
    async fn records(&self, after: Option<String>) -> Result<(Vec<(String, u64)>, Option<String>), Error> {
        let (keys, after) = (&self.keys, after.as_deref());
        let page = self.read(|client| reading::page(client, keys, RECORDS, after, PAGE)).await?;
        let records = page.items.into_iter().map(|item| {
            let bytes = item.key.len() + item.value.len();
            (item.key, bytes as u64)
        });
        let records: Vec<(String, u64)> = records.collect();
        let next = records.last().filter(|_| page.more).map(|(key, _)| key.clone());
        Ok((records, next))
    }
}

/// The time up to which records of each lifetime have to go, and why: by age, and details first when there are too many
/// bytes.
fn passed(
    hours: &BTreeMap<(Lifetime, u64), u64>,
    limits: JournalLimits,
    now: Duration,
) -> BTreeMap<Lifetime, (u64, PassedLimit)> {
    let (mut bytes, mut passed) = (hours.values().sum::<u64>(), BTreeMap::new());
    for ((lifetime, hour), of_hour) in hours {
        let last_millis = (hour + 1) * HOUR_MILLIS - 1;
        let oldest_kept = now.saturating_sub(limits.age(*lifetime)).as_millis();
        let why = match (u128::from(last_millis) < oldest_kept, bytes > limits.bytes) {
            (true, _) => PassedLimit::Age,
            (false, true) => PassedLimit::Bytes,
            (false, false) => continue,
        };
        bytes -= of_hour;
        passed.insert(*lifetime, (last_millis, why));
    }
    passed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_go_before_what_lasts_and_the_oldest_hours_before_the_others() {
        let hours = [((Lifetime::Brief, 10), 50), ((Lifetime::Brief, 11), 50), ((Lifetime::Lasting, 9), 60)].into();
        let day = Duration::from_hours(24);
        let limits = |bytes| JournalLimits { bytes, lasting: day, brief: day };
        let now = Duration::from_hours(12);
        assert_eq!(passed(&hours, limits(160), now), BTreeMap::new());
        let until = |hour: u64| hour * HOUR_MILLIS - 1;
        assert_eq!(passed(&hours, limits(110), now), [(Lifetime::Brief, (until(11), PassedLimit::Bytes))].into());
        assert_eq!(
            passed(&hours, limits(0), now),
            [(Lifetime::Brief, (until(12), PassedLimit::Bytes)), (Lifetime::Lasting, (until(10), PassedLimit::Bytes))]
                .into()
        );
        let later = Duration::from_hours(35);
        assert_eq!(
            passed(&hours, limits(160), later),
            [(Lifetime::Brief, (until(11), PassedLimit::Age)), (Lifetime::Lasting, (until(10), PassedLimit::Age))]
                .into()
        );
    }
}
