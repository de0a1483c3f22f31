//! The journal of the changes that agents made to their clusters (rule 78).
//!
//! A record is committed with the report that carried it, and has the hub's time. Members share partitions, because the
//! journal's index has an entry for each partition in each file.

use std::collections::BTreeMap;

use bytes::Bytes;
use crds::{
    AppliedChange, ChangeGap, ChangeLog, ChangeOutcome, ClusterChange, ClusterChanges, Report, time_from_millis,
};
use rollout_core::{RolloutState, Timestamp, attribute_change};
use serde::{Deserialize, Serialize};
use store::{ExceededLimit, JournalPage, JournalPartition, JournalRecord, ReadError, Retention, Store};

use super::journal_time;
use super::read::{JournalPager, MAX_SCANNED, PAGE_SIZE};
use crate::cache::SharedMirror;
use crate::common::clock;
use crate::common::records::decode;

/// The number of partitions, which is part of the stored format. With 10,000 members, a query reads the records of ten.
/// A partition per member would add 10,000 index entries to every sealed file.
const PARTITIONS: u16 = 1_024;
/// The maximum size of the records that one query decodes: more than twice that of 5,000 typical changes.
const MAX_DECODED_BYTES: usize = 8 << 20;

/// One item of a record. `id` is the `startedAt` of the agent's log entry.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum ChangeEvent {
    Started {
        id: i64,
        change: Box<ClusterChange>,
    },
    Updated {
        id: i64,
        progress: Progress,
    },
    /// The agent's log overflowed before it was reported.
    Lost {
        until: Timestamp,
    },
}

/// The fields of a change that a later report can replace.
#[derive(Serialize, Deserialize)]
pub(crate) struct Progress {
    version: i64,
    outcome: ChangeOutcome,
    summary: String,
    message: String,
}

fn partition_name(member: &str) -> String {
    let hash = crds::short_sha256(member);
    let number = hash.get(..4).and_then(|digits| u16::from_str_radix(digits, 16).ok()).unwrap_or_default();
    format!("changes/{}", number % PARTITIONS)
}

/// Changes have the short retention, which is deleted first, so that a large fleet cannot displace the run history.
fn partition(name: &str) -> JournalPartition<'_> {
    JournalPartition { retention: Retention::Brief, name }
}

/// Returns the key and value of the record for what a report's `log` adds to its version `recorded_until`, if anything.
pub(crate) fn build_record(
    mirror: &SharedMirror,
    report: &Report,
    log: &ChangeLog,
    recorded_until: i64,
) -> Result<Option<(String, Bytes)>, serde_json::Error> {
    if log.version() <= recorded_until {
        return Ok(None);
    }
    let Report { member, rollout, .. } = report;
    let to_event = |entry: AppliedChange| {
        let id = entry.started_at;
        if id <= recorded_until {
            let AppliedChange { updated_at: version, outcome, summary, message, .. } = entry;
            return ChangeEvent::Updated { id, progress: Progress { version, outcome, summary, message } };
        }
        let mirror = mirror.read();
        let deleted = RolloutState::new(&rollout.into(), &entry.uid);
        // The agent chooses the UID, which must not expose the authors of another tenant's rollout.
        let state =
            mirror.rollout(&entry.uid).map(|stored| &stored.state).filter(|state| state.header.name == *rollout);
        ChangeEvent::Started {
            id,
            change: Box::new(attribute_change(state.unwrap_or(&deleted), &member.into(), entry)),
        }
    };
    let mut events: Vec<ChangeEvent> =
        log.entries.iter().filter(|entry| entry.updated_at > recorded_until).cloned().map(to_event).collect();
    events.extend(
        (log.truncated_at > recorded_until)
            .then_some(ChangeEvent::Lost { until: Timestamp::from_millis(log.truncated_at) }),
    );
    // Neither name can contain an underscore. Values stay uncompressed, because a sealed file compresses them together.
    let name = format!("{member}_{rollout}_{}", log.version());
    let key = partition(&partition_name(member)).key(journal_time(clock::now()), &name);
    Ok(Some((key, serde_json::to_vec(&events)?.into())))
}

/// Returns the newest `limit` changes that `member` has reported since `since`, for the rollout names that `include`
/// accepts, and the gaps in the journal.
pub(crate) async fn list_changes(
    store: &Store,
    member: &str,
    include: impl Fn(&str) -> bool,
    since: Timestamp,
    limit: usize,
) -> Result<ClusterChanges, ReadError> {
    let name = partition_name(member);
    let since = journal_time(since);
    let mut pager = JournalPager::new(store, partition(&name), PAGE_SIZE);
    let mut list = ListBuilder::default();
    let mut scanned = 0;
    'pages: while let Some(page) = pager.next().await? {
        list.add_gaps(&page, since);
        for record in &page.records {
            if record.at_millis < since {
                break 'pages;
            }
            scanned += 1;
            if scanned > MAX_SCANNED || list.decoded_bytes > MAX_DECODED_BYTES || list.changes.len() > limit {
                let message = format!(
                    "The search stopped at {}, because the period has too many records",
                    format_time(record.at_millis)
                );
                list.gaps.insert("Limit", message);
                break 'pages;
            }
            let mut parts = record.name.split('_');
            if parts.next() == Some(member)
                && let Some(rollout) = parts.next().filter(|rollout| include(rollout))
            {
                list.add_record(rollout, record);
            }
        }
    }
    Ok(list.finish(limit))
}

fn format_time(at: u64) -> String {
    time_from_millis(i64::try_from(at).unwrap_or_default()).0.to_string()
}

/// Merges records, newest first, into changes. The maps are keyed by ID and rollout name.
#[derive(Default)]
struct ListBuilder {
    changes: BTreeMap<(i64, String), ClusterChange>,
    progress: BTreeMap<(i64, String), Progress>,
    gaps: BTreeMap<&'static str, String>,
    decoded_bytes: usize,
}

impl ListBuilder {
    fn add_gaps(&mut self, page: &JournalPage, since: u64) {
        if page.missing_files > 0 {
            self.gaps.insert("MissingFiles", "This controller replica is still fetching history files".to_owned());
        }
        if let Some(truncation) = page.truncation.filter(|truncation| truncation.until_millis >= since) {
            let setting = match truncation.reason {
                ExceededLimit::Age => "detailDays",
                ExceededLimit::Bytes => "maxMebibytes",
            };
            let until = format_time(truncation.until_millis);
            self.gaps.insert("Retention", format!("Changes before {until} were deleted (store.history.{setting})"));
        }
    }

    fn add_record(&mut self, rollout: &str, record: &JournalRecord) {
        self.decoded_bytes += record.value.len();
        let Some(events) = decode::<Vec<ChangeEvent>>(&record.name, &record.value) else {
            self.gaps.insert("Unreadable", format!("A record of rollout {rollout} is unreadable"));
            return;
        };
        for event in events {
            match event {
                ChangeEvent::Started { id, change } => drop(self.changes.insert((id, rollout.to_owned()), *change)),
                ChangeEvent::Updated { id, progress } => {
                    // Replicas have different clocks, so the records can be out of order.
                    let key = (id, rollout.to_owned());
                    if self.progress.get(&key).is_none_or(|known| known.version < progress.version) {
                        self.progress.insert(key, progress);
                    }
                }
                ChangeEvent::Lost { until } => {
                    let until = until.to_time().0;
                    let message =
                        format!("The agent discarded changes from before {until} that the hub had not recorded");
                    self.gaps.entry("LogOverflow").or_insert(message);
                }
            }
        }
    }

    fn finish(mut self, limit: usize) -> ClusterChanges {
        if self.changes.len() > limit {
            self.gaps.insert("Limit", format!("Only the newest {limit} changes are listed"));
        }
        let changes =
            self.changes.into_iter().rev().take(limit).map(|(key, change)| match self.progress.remove(&key) {
                Some(Progress { outcome, summary, message, .. }) => {
                    ClusterChange { summary, outcome, message, ..change }
                }
                None => change,
            });
        let gaps = self.gaps.into_iter().map(|(reason, message)| ChangeGap { reason: reason.to_owned(), message });
        ClusterChanges { changes: changes.collect(), pending: Vec::new(), gaps: gaps.collect() }
    }
}
