//! Reads rollout history from the journal, and from the store's live records for data that is not archived yet.

use std::collections::{BTreeMap, BTreeSet};

use crds::{DecisionRecord, HistoryGaps, MeasurementRound, RunDetails, RunList, RunRecord, time_from_millis};
use rollout_core::{RolloutState, RunHistoryEntry, RunNumber, Timestamp};
use store::{ExceededLimit, JournalPage, JournalPartition, ReadError, Retention, Store};

use super::cursor::RunsCursor;
use super::{RUNS_PARTITION, decisions_partition, overlaps_partition, payload_lines, rounds_partition};
use crate::cache::SharedMirror;
use crate::common::keys;
use crate::common::records::{decode, revision_info};

/// Maximum number of records scanned per request. A filter may skip many of them.
pub(super) const MAX_SCANNED: usize = 50_000;
/// Maximum number of runs searched for a rollout's decisions per request.
const MAX_RUNS: usize = 5_000;
/// Number of records per journal page.
pub(super) const PAGE_SIZE: usize = 1_000;
/// Page sizes for decisions, which take up to 512 KiB each with their inputs, and for rounds, which take a tenth of
/// that.
const DECISION_PAGE_SIZE: usize = 25;
const ROUND_PAGE_SIZE: usize = 100;
/// Maximum number of decisions read for a request that covers all rollouts.
const MAX_RECENT_DECISIONS: usize = 20_000;
/// Maximum number of decisions returned per run. The latest are returned.
const MAX_DECISIONS: usize = 2_000;
/// Maximum number of rounds per run, as (read, returned). A chart needs no more points than a screen can show.
const MAX_ROUNDS: (usize, usize) = (4_000, 300);

/// Builds the history record of a run.
pub(crate) fn run_record(state: &RolloutState, run: &RunHistoryEntry) -> RunRecord {
    let RolloutState { header, history, .. } = state;
    let is_latest = state.run().is_some_and(|latest| latest.number == run.number);
    let has_plan = is_latest || run.finished_at.is_none_or(|at| at == header.decided_at);
    RunRecord {
        rollout: header.name.to_string(),
        uid: header.uid.clone(),
        run: to_api_run(state, run),
        payload: history.payloads.get(&run.revision).map(payload_lines).unwrap_or_default(),
        scopes: state.scopes_of(&run.revision),
        members: if has_plan { state.plan.len() } else { 0 },
        labels: copy_labels(state),
        facts: run.facts.clone(),
    }
}

/// Returns the labels that the rollout had when its latest run started.
pub(super) fn copy_labels(state: &RolloutState) -> BTreeMap<String, String> {
    state.header.labels.entries().map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// Converts a run to its API type.
pub(crate) fn to_api_run(state: &RolloutState, run: &RunHistoryEntry) -> crds::RunSummary {
    let RunHistoryEntry {
        number,
        revision,
        generation,
        started_at,
        finished_at,
        outcome,
        reason,
        expedited_by,
        authors,
        strategy,
        facts: _,
    } = run;
    crds::RunSummary {
        run: number.get(),
        revision: revision.clone(),
        info: revision_info(state, revision).cloned().unwrap_or_default(),
        generation: (*generation > 0).then_some(*generation),
        started_at: started_at.to_time(),
        finished_at: finished_at.map(Timestamp::to_time),
        outcome: *outcome,
        reason: reason.clone(),
        rolled_back_by: authors.rolled_back_by.clone(),
        expedited_by: expedited_by.clone(),
        strategy: strategy.clone(),
    }
}

/// Lists finished runs, newest first, for the rollout names that `include` accepts. The `next` cursor never names an
/// excluded rollout.
pub(crate) async fn list_runs(
    store: &Store,
    include: impl Fn(&str) -> bool,
    before: Option<&str>,
    limit: usize,
) -> Result<RunList, ReadError> {
    let mut list = RunList::default();
    let mut cursor = RunsCursor::parse(before.unwrap_or_default());
    let mut pager =
        JournalPager { before: cursor.position.take(), ..JournalPager::new(store, RUNS_PARTITION, PAGE_SIZE) };
    'pages: for _ in 0..MAX_SCANNED / PAGE_SIZE {
        let Some(page) = pager.next().await? else { break };
        list.gaps = history_gaps(&page, list.gaps.unreadable_records);
        for record in &page.records {
            if list.runs.len() >= limit {
                break 'pages;
            }
            let included = include(record.name.split('_').next().unwrap_or_default());
            if included {
                let runs = decode::<Vec<RunRecord>>(&record.name, &record.value);
                list.gaps.unreadable_records += usize::from(runs.is_none());
                // Within one decision, the later run comes first.
                for entry in runs.into_iter().flatten().rev() {
                    if entry.run.outcome.is_none() {
                        cursor.add_tombstone(&entry);
                    } else if !cursor.take_tombstone(&entry) {
                        list.runs.push(entry);
                    }
                }
            }
            cursor.advance(record.at_millis, included.then_some(&record.name));
        }
        if !page.more {
            cursor.position = None;
        }
    }
    list.next = cursor.position.is_some().then(|| cursor.to_string());
    Ok(list)
}

/// Iterates over a journal partition page by page, newest first.
pub(super) struct JournalPager<'a> {
    store: &'a Store,
    partition: JournalPartition<'a>,
    page_size: usize,
    /// Timestamp and name of the last record read.
    before: Option<(u64, String)>,
    is_done: bool,
}

impl<'a> JournalPager<'a> {
    pub fn new(store: &'a Store, partition: JournalPartition<'a>, page_size: usize) -> Self {
        Self { store, partition, page_size, before: None, is_done: false }
    }

    /// Returns the next page, or `None` after the last page.
    pub async fn next(&mut self) -> Result<Option<JournalPage>, ReadError> {
        if self.is_done {
            return Ok(None);
        }
        let before = self.before.as_ref().map(|(at, name)| (*at, name.as_str()));
        let page = self.store.journal(self.partition, before, self.page_size).await?;
        self.before = page.records.last().map(|last| (last.at_millis, last.name.clone()));
        self.is_done = !page.more;
        Ok(Some(page))
    }
}

/// Returns a run with its decisions and measurements, or `None` if the run is unknown.
pub(crate) async fn run_details(
    mirror: &SharedMirror,
    store: &Store,
    uid: &str,
    number: i64,
) -> Result<Option<RunDetails>, ReadError> {
    let live_record = {
        let mirror = mirror.read();
        let state = mirror.rollout(uid).map(|stored| &stored.state);
        state.and_then(|state| {
            let run = state.history.runs.iter().find(|run| run.number == RunNumber::new(number))?;
            Some(run_record(state, run))
        })
    };
    // For earlier runs, only the journal has the member count.
    let record = match live_record {
        Some(record) if record.run.outcome.is_none() || record.members > 0 => Some(record),
        live_record => find_run(store, uid, number).await?.or(live_record),
    };
    let Some(record) = record else { return Ok(None) };
    let (decisions, mut gaps) = read_decisions(store, uid, number).await?;
    let rounds = read_rounds(store, uid, number, &mut gaps).await?;
    let trace_id = crds::trace_id(uid, number);
    Ok(Some(RunDetails { record, trace_id, decisions, rounds, gaps }))
}

/// Finds the latest journal record of a run.
///
/// The newest records are searched first, because a rollback can replace a record much later. For a run that is older
/// than those, the search starts at the last decision about the run or of the next run, one of which finished it.
async fn find_run(store: &Store, uid: &str, number: i64) -> Result<Option<RunRecord>, ReadError> {
    if let Some(found) = find_run_before(store, uid, number, None).await? {
        return Ok(Some(found));
    }
    let next = number.saturating_add(1);
    for partition in [overlaps_partition(uid, number), decisions_partition(uid, next), decisions_partition(uid, number)]
    {
        let page = store.journal(JournalPartition { retention: Retention::Lasting, name: &partition }, None, 1).await?;
        let Some(last) = page.records.first() else { continue };
        if let Some(found) = find_run_before(store, uid, number, Some((last.at_millis + 1, String::new()))).await? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

async fn find_run_before(
    store: &Store,
    uid: &str,
    number: i64,
    before: Option<(u64, String)>,
) -> Result<Option<RunRecord>, ReadError> {
    let mut pager = JournalPager { before, ..JournalPager::new(store, RUNS_PARTITION, PAGE_SIZE) };
    for _ in 0..MAX_SCANNED / PAGE_SIZE {
        let Some(page) = pager.next().await? else { break };
        for record in page.records.iter().filter(|record| record.name.split('_').nth(1) == Some(uid)) {
            let runs = decode::<Vec<RunRecord>>(&record.name, &record.value).into_iter().flatten();
            if let Some(found) = runs.into_iter().rfind(|candidate| candidate.run.run == number) {
                return Ok(Some(found));
            }
        }
    }
    Ok(None)
}

/// Returns true while this replica is missing journal files, in which case a run that it cannot find may still exist.
pub(crate) async fn is_incomplete(store: &Store) -> Result<bool, ReadError> {
    Ok(store.journal(RUNS_PARTITION, None, 1).await?.missing_files > 0)
}

/// Returns up to `limit` archived decisions of a rollout that precede the given run and decision number, newest first.
pub(crate) async fn older_decisions(
    store: &Store,
    uid: &str,
    run: i64,
    number: u64,
    limit: usize,
) -> Result<Vec<DecisionRecord>, ReadError> {
    let mut decisions = Vec::new();
    for run in (0..=run).rev().take(MAX_RUNS) {
        let partition = decisions_partition(uid, run);
        let mut pager =
            JournalPager::new(store, JournalPartition { retention: Retention::Lasting, name: &partition }, PAGE_SIZE);
        while decisions.len() < limit
            && let Some(page) = pager.next().await?
        {
            let records =
                page.records.iter().filter_map(|record| decode::<DecisionRecord>(&record.name, &record.value));
            decisions.extend(records.filter(|record| record.number < number));
        }
    }
    decisions.truncate(limit);
    Ok(decisions)
}

/// Returns the decisions under `prefix` that are not archived yet, reading `page_size` keys at a time.
pub(crate) async fn recent_decisions(
    store: &Store,
    prefix: &str,
    page_size: usize,
) -> Result<Vec<DecisionRecord>, ReadError> {
    let mut records = Vec::new();
    let mut after = None::<String>;
    loop {
        let page = store.range(prefix, after.as_deref(), page_size).await?;
        records.extend(page.items.iter().filter_map(|item| decode::<DecisionRecord>(&item.key, &item.value)));
        after = page.items.last().map(|item| item.key.clone());
        // Each rollout retains a few hundred decisions, so a request for all rollouts of a large hub reads only the
        // first ones.
        if !page.more || records.len() >= MAX_RECENT_DECISIONS {
            return Ok(records);
        }
    }
}

/// Returns the decisions of a run in ascending order, from both the live keys and the journal.
async fn read_decisions(store: &Store, uid: &str, run: i64) -> Result<(Vec<DecisionRecord>, HistoryGaps), ReadError> {
    let mut decisions: BTreeMap<u64, DecisionRecord> = BTreeMap::new();
    let mut add = |record: Option<DecisionRecord>| {
        if let Some(record) = record.and_then(|record| record.for_run(run)) {
            decisions.insert(record.number, record);
        }
    };
    // Read the live keys first, so that a decision that is archived concurrently is not missed.
    for record in recent_decisions(store, &keys::decisions_of(uid), DECISION_PAGE_SIZE).await? {
        add(Some(record));
    }
    let mut gaps = HistoryGaps::default();
    for partition in [overlaps_partition(uid, run), decisions_partition(uid, run)] {
        let partition = JournalPartition { retention: Retention::Lasting, name: &partition };
        let page = store.journal(partition, None, MAX_DECISIONS).await?;
        for record in &page.records {
            let decision = decode(&record.name, &record.value);
            gaps.unreadable_records += usize::from(decision.is_none());
            add(decision);
        }
        gaps = history_gaps(&page, gaps.unreadable_records);
    }
    let surplus = decisions.len().saturating_sub(MAX_DECISIONS);
    Ok((decisions.into_values().skip(surplus).collect(), gaps))
}

/// Returns the rounds of a run: all of them while they are retained, otherwise one per minute. Long runs are
/// downsampled, and their older rounds have the values of only the worst members.
async fn read_rounds(
    store: &Store,
    uid: &str,
    run: i64,
    gaps: &mut HistoryGaps,
) -> Result<Vec<MeasurementRound>, ReadError> {
    let partition = rounds_partition(uid, run);
    let mut rounds: BTreeMap<(String, i64), MeasurementRound> = BTreeMap::new();
    for retention in [Retention::Brief, Retention::Lasting] {
        let mut pager = JournalPager::new(store, JournalPartition { retention, name: &partition }, ROUND_PAGE_SIZE);
        let mut count = 0;
        while count < MAX_ROUNDS.0
            && let Some(page) = pager.next().await?
        {
            for record in &page.records {
                let Some(mut round) = decode::<MeasurementRound>(&record.name, &record.value) else {
                    gaps.unreadable_records += 1;
                    continue;
                };
                count += 1;
                if count > MAX_ROUNDS.1 {
                    for measured in round.metrics.values_mut() {
                        measured.keep_worst_members();
                        measured.checks.truncate(1);
                    }
                }
                rounds.entry((round.stage.clone(), round.at)).or_insert(round);
            }
        }
    }
    let stride = rounds.len().div_ceil(MAX_ROUNDS.1).max(1);
    // Always include the last round of each stage and the latest failed rounds, which are what users are looking for.
    let mut kept_times: BTreeSet<i64> =
        rounds.values().rev().filter(|round| round.has_failure()).take(MAX_ROUNDS.1).map(|round| round.at).collect();
    kept_times.extend(rounds.keys().cloned().collect::<BTreeMap<_, _>>().into_values());
    // A Job has only a few rounds in each step, which the sampling could skip.
    let series = rounds.values().flat_map(|round| {
        let checks = round.metrics.iter().filter(|(_, measured)| !measured.checks.is_empty());
        checks.map(|(metric, _)| ((&round.stage, round.step, metric), round.at))
    });
    kept_times.extend(series.collect::<BTreeMap<_, _>>().into_values().take(MAX_ROUNDS.1));
    let last = rounds.len().saturating_sub(1);
    let sampled = rounds
        .into_values()
        .enumerate()
        .filter(|(index, round)| (last - index).is_multiple_of(stride) || kept_times.contains(&round.at));
    let mut sampled: Vec<_> = sampled.map(|(_, round)| round).collect();
    sampled.sort_by_key(|round| round.at);
    Ok(sampled)
}

pub(super) fn history_gaps(page: &JournalPage, unreadable_records: usize) -> HistoryGaps {
    let describe = |limit| match limit {
        ExceededLimit::Age => "it was older than store.history.days",
        ExceededLimit::Bytes => "the history exceeded store.history.maxMebibytes",
    };
    HistoryGaps {
        deleted_until: page.truncation.and_then(|end| Some(time_from_millis(i64::try_from(end.until_millis).ok()?))),
        deletion_reason: page.truncation.map(|end| describe(end.reason).to_owned()).unwrap_or_default(),
        missing_files: page.missing_files,
        unreadable_records,
    }
}
