//! The journal on the etcd backend. Records remain ordinary keys, and the oldest are deleted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use store_node::{Op, TermFence, TxnOutcome};
use tokio::time::sleep;

use super::{EtcdState, reading};
use crate::api::MAX_OPERATIONS;
use crate::api::{MAX_PAGE, ReadError, WriteError};
use crate::journal::{
    ExceededLimit, JournalLimits, JournalPage, JournalPartition, RECORDS, RecordKey, Retention, TruncationMarker,
    build_page, truncation_key, truncation_op,
};

/// Records per page of a retention scan, which keeps a response to a few MiB.
const SCAN_PAGE_RECORDS: usize = 500;
/// The granularity at which records are counted and deleted.
const HOUR_MILLIS: u64 = 60 * 60 * 1000;

/// Returns the newest records of a partition.
pub(super) async fn read(
    shared: &EtcdState,
    partition: JournalPartition<'_>,
    before: Option<(u64, &str)>,
    limit: usize,
) -> Result<JournalPage, ReadError> {
    let keys = &shared.keys;
    let limit = limit.min(MAX_PAGE);
    let prefix = partition.prefix();
    let upto = before.map(|(at, name)| partition.key(at, name));
    let read = shared.read(|client| reading::page_descending(client, keys, &prefix, upto.as_deref(), limit)).await?;
    // Read after the records, because the truncation marker is written before the deletion.
    let marker_key = truncation_key(partition.retention);
    let truncation = shared.read(|client| reading::get(client, keys, &marker_key)).await?;
    let truncation = truncation.and_then(|truncation| serde_json::from_slice(&truncation.value).ok());
    let found = partition.filter_records(read.items, before);
    Ok(JournalPage { more: read.more, ..build_page(found, limit, 0, truncation) })
}

/// Enforces journal retention while this replica is the leader, until the store is closed.
pub(super) async fn run_retention(shared: Arc<EtcdState>, limits: JournalLimits, interval: Duration) {
    loop {
        tokio::select! {
            () = shared.closed.cancelled() => return,
            () = sleep(interval) => {}
        }
        let Some(fence) = shared.leadership.borrow().fence else { continue };
        if let Err(error) = shared.enforce_retention(limits, fence).await {
            tracing::warn!(%error, "journal retention failed; will retry");
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("failed to read the journal: {0}")]
    Read(#[from] ReadError),
    #[error("failed to delete journal records: {0}")]
    Write(#[from] WriteError),
    #[error("failed to encode journal metadata: {0}")]
    Encode(#[from] serde_json::Error),
}

impl EtcdState {
    async fn enforce_retention(&self, limits: JournalLimits, fence: TermFence) -> Result<(), Error> {
        let mut bytes_by_hour: BTreeMap<(Retention, u64), u64> = BTreeMap::new();
        let mut after = None;
        loop {
            let (records, next) = self.list_records(after).await?;
            for (key, bytes) in &records {
                if let Some(record_key) = RecordKey::parse(key) {
                    *bytes_by_hour.entry((record_key.retention(), record_key.at_millis / HOUR_MILLIS)).or_default() +=
                        bytes;
                }
            }
            if next.is_none() {
                break;
            }
            after = next;
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        for (retention, (until_millis, reason)) in retention_cutoffs(&bytes_by_hour, limits, now) {
            tracing::info!(retention = retention.as_str(), ?reason, "deleting the oldest journal records");
            let keys = &self.keys;
            let key = truncation_key(retention);
            let before = self.read(|client| reading::get(client, keys, &key)).await?;
            let marker = truncation_op(retention, before.as_ref(), TruncationMarker { until_millis, reason })?;
            if !(self.commit(fence, marker.into_iter().collect()).await?
                && self.delete_records_until(retention, until_millis, fence).await?)
            {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Deletes the records of a retention class up to `until_millis`. Returns false if leadership was lost.
    async fn delete_records_until(
        &self,
        retention: Retention,
        until_millis: u64,
        fence: TermFence,
    ) -> Result<bool, Error> {
        let is_old =
            |record_key: &RecordKey<'_>| record_key.retention() == retention && record_key.at_millis <= until_millis;
        let mut after = None;
        loop {
            let (records, next) = self.list_records(after).await?;
            let old = records
                .into_iter()
                .map(|(key, _)| key)
                .filter(|key| RecordKey::parse(key).as_ref().is_some_and(is_old));
            let then: Vec<Op> = old.map(|key| Op::Delete { key }).collect();
            for chunk in then.chunks(MAX_OPERATIONS) {
                if !self.commit(fence, chunk.to_vec()).await? {
                    return Ok(false);
                }
            }
            if next.is_none() {
                return Ok(true);
            }
            after = next;
        }
    }

    /// Commits the operations under `fence`. Returns false if leadership was lost.
    async fn commit(&self, fence: TermFence, then: Vec<Op>) -> Result<bool, Error> {
        Ok(matches!(self.txn(Some(fence), Vec::new(), then).await?, TxnOutcome::Committed { .. }))
    }

    /// Returns the keys and sizes of one page of records, and the key to continue after.
    async fn list_records(&self, after: Option<String>) -> Result<(Vec<(String, u64)>, Option<String>), Error> {
        let keys = &self.keys;
        let after = after.as_deref();
        let page = self.read(|client| reading::page(client, keys, RECORDS, after, SCAN_PAGE_RECORDS)).await?;
        let records = page.items.into_iter().map(|item| {
            let bytes = item.key.len() + item.value.len();
            (item.key, bytes as u64)
        });
        let records: Vec<(String, u64)> = records.collect();
        let next = if page.more { records.last().map(|(key, _)| key.clone()) } else { None };
        Ok((records, next))
    }
}

/// Returns, per retention class, the time up to which records must be deleted and the limit that was exceeded. Over the
/// size limit, short-retention records are deleted first.
fn retention_cutoffs(
    bytes_by_hour: &BTreeMap<(Retention, u64), u64>,
    limits: JournalLimits,
    now: Duration,
) -> BTreeMap<Retention, (u64, ExceededLimit)> {
    let mut bytes = bytes_by_hour.values().sum::<u64>();
    let mut cutoffs = BTreeMap::new();
    for ((retention, hour), hour_bytes) in bytes_by_hour {
        let last_millis = (hour + 1) * HOUR_MILLIS - 1;
        let oldest_retained = now.saturating_sub(limits.max_age(*retention)).as_millis();
        let reason = match (u128::from(last_millis) < oldest_retained, bytes > limits.bytes) {
            (true, _) => ExceededLimit::Age,
            (false, true) => ExceededLimit::Bytes,
            (false, false) => continue,
        };
        bytes -= hour_bytes;
        cutoffs.insert(*retention, (last_millis, reason));
    }
    cutoffs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_retention_and_oldest_records_are_deleted_first() {
        let bytes_by_hour =
            [((Retention::Brief, 10), 50), ((Retention::Brief, 11), 50), ((Retention::Lasting, 9), 60)].into();
        let day = Duration::from_hours(24);
        let limits = |bytes| JournalLimits { bytes, long_retention: day, short_retention: day };
        let now = Duration::from_hours(12);
        assert_eq!(retention_cutoffs(&bytes_by_hour, limits(160), now), BTreeMap::new());
        let until = |hour: u64| hour * HOUR_MILLIS - 1;
        assert_eq!(
            retention_cutoffs(&bytes_by_hour, limits(110), now),
            [(Retention::Brief, (until(11), ExceededLimit::Bytes))].into()
        );
        assert_eq!(
            retention_cutoffs(&bytes_by_hour, limits(0), now),
            [
                (Retention::Brief, (until(12), ExceededLimit::Bytes)),
                (Retention::Lasting, (until(10), ExceededLimit::Bytes))
            ]
            .into()
        );
        let later = Duration::from_hours(35);
        assert_eq!(
            retention_cutoffs(&bytes_by_hour, limits(160), later),
            [
                (Retention::Brief, (until(11), ExceededLimit::Age)),
                (Retention::Lasting, (until(10), ExceededLimit::Age))
            ]
            .into()
        );
    }
}
