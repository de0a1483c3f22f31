//! Builds the report on releases from the journal and the runs in progress (rule 101).

mod aggregate;
#[cfg(test)]
mod aggregate_test;
pub(crate) mod selection;

use std::collections::{BTreeMap, BTreeSet};

use crds::{HistoryGaps, ReleaseReport, RunRecord};
use rollout_core::Timestamp;
use store::{ReadError, Store};

use super::read::{JournalPager, PAGE_SIZE, history_gaps, run_record};
use super::{RUNS_PARTITION, journal_time};
use crate::cache::SharedMirror;
use crate::common::records::decode;
use aggregate::{ReportedRun, aggregate};
use selection::Selection;

/// Maximum number of runs in a report. Each takes about 400 bytes, and a year of 250 runs a day fits.
const MAX_RUNS: usize = 100_000;
/// Maximum number of journal records read for a report, including those of rollouts that it leaves out.
const MAX_SCANNED: usize = 250_000;
/// Maximum number of label keys that a report offers for grouping.
const MAX_LABEL_KEYS: usize = 100;

/// What the user who asks for a report may know.
pub(crate) trait Viewer {
    /// Returns whether the user sees the rollout that has this name now.
    fn sees_rollout(&self, name: &str) -> bool;
    /// Returns whether the user may read a run.
    fn may_read(&self, record: &RunRecord) -> bool;
    /// Returns the labels that the rollout of a run has now, or none if it is deleted or hidden.
    fn current_labels(&self, record: &RunRecord) -> BTreeMap<String, String>;
}

/// The runs that a report has found so far.
struct Collector<'a, V> {
    selection: &'a Selection,
    viewer: &'a V,
    runs: Vec<ReportedRun>,
    label_keys: BTreeSet<String>,
}

/// Reports on the releases that started between `since` and `now`.
pub(crate) async fn build_report(
    mirror: &SharedMirror,
    store: &Store,
    selection: &Selection,
    viewer: &(impl Viewer + Sync),
    since: Timestamp,
    now: Timestamp,
) -> Result<ReleaseReport, ReadError> {
    // Read before the journal, so that a run that ends in between is not missing from both.
    let unfinished = list_unfinished_runs(mirror);
    let mut collector = Collector { selection, viewer, runs: Vec::new(), label_keys: BTreeSet::new() };
    let (gaps, cut_off) = collector.read_journal(store, since).await?;
    for record in unfinished {
        collector.add(record);
    }
    let summary = aggregate(collector.runs, since, now);
    let mut warnings = Vec::new();
    if let Some(at) = cut_off {
        warnings.push(format!(
            "The period has too many runs, so releases before {} are missing. Choose a shorter period.",
            at.to_time().0
        ));
    }
    if summary.without_facts > 0 {
        warnings.push(format!(
            "Stages, holds and retries are incomplete for {} of the releases, because they predate an upgrade of the controller or a loss of its store. The counts of releases and misses may be off too.",
            summary.without_facts
        ));
    }
    Ok(ReleaseReport {
        since: since.to_time(),
        by: selection.by.to_string(),
        rows: summary.rows,
        total: summary.total,
        label_keys: collector.label_keys,
        warnings,
        gaps,
    })
}

/// Returns the runs without an outcome, which the journal does not have yet.
fn list_unfinished_runs(mirror: &SharedMirror) -> Vec<RunRecord> {
    let mirror = mirror.read();
    let mut records = Vec::new();
    for stored in mirror.rollout_uids().filter_map(|uid| mirror.rollout(uid)) {
        let unfinished = stored.state.history.runs.iter().filter(|run| run.outcome.is_none());
        records.extend(unfinished.map(|run| run_record(&stored.state, run)));
    }
    records
}

impl<V: Viewer + Sync> Collector<'_, V> {
    /// Adds the records since a time, newest first. Returns what is missing, and the time at which a limit ended the scan.
    async fn read_journal(
        &mut self,
        store: &Store,
        since: Timestamp,
    ) -> Result<(HistoryGaps, Option<Timestamp>), ReadError> {
        let start = journal_time(since);
        let mut gaps = HistoryGaps::default();
        let mut scanned = 0;
        let mut pager = JournalPager::new(store, RUNS_PARTITION, PAGE_SIZE);
        while let Some(mut page) = pager.next().await? {
            // Retention matters only if it has deleted a part of the period.
            page.truncation = page.truncation.filter(|end| end.until_millis >= start);
            gaps = history_gaps(&page, gaps.unreadable_records);
            for record in &page.records {
                if record.at_millis < start {
                    return Ok((gaps, None));
                }
                if scanned >= MAX_SCANNED || self.runs.len() >= MAX_RUNS {
                    return Ok((gaps, Some(Timestamp::from_millis(record.at_millis.try_into().unwrap_or(i64::MAX)))));
                }
                scanned += 1;
                let rollout = record.name.split('_').next().unwrap_or_default();
                if !self.selection.includes_name(rollout) {
                    continue;
                }
                let runs = decode::<Vec<RunRecord>>(&record.name, &record.value);
                gaps.unreadable_records += usize::from(runs.is_none() && self.viewer.sees_rollout(rollout));
                // Within one decision, the new record of a run follows its tombstone.
                for run in runs.into_iter().flatten().rev() {
                    self.add(run);
                }
            }
        }
        Ok((gaps, None))
    }

    fn add(&mut self, mut record: RunRecord) {
        if !self.selection.includes_name(&record.rollout) || !self.viewer.may_read(&record) {
            return;
        }
        // A label that was added later also applies to the earlier runs.
        for (key, value) in self.viewer.current_labels(&record) {
            record.labels.entry(key).or_insert(value);
        }
        let groups = self.selection.find_groups(&record);
        if !groups.is_empty() {
            for key in record.labels.keys() {
                if self.label_keys.len() < MAX_LABEL_KEYS {
                    self.label_keys.insert(key.clone());
                }
            }
        }
        self.runs.push(ReportedRun::new(record, groups));
    }
}
