//! Rollout history in the store's journal: finished runs, decisions and gate measurements.
//!
//! | Partition | Records |
//! |---|---|
//! | `runs` | `RunRecord`s for the runs that one decision finished |
//! | `decisions/<uid>/<run>` | `DecisionRecord`s, moved here once they are older than the latest few hundred |
//! | `overlaps/<uid>/<run>` | The part about this run of the decisions that were made after a later run had started |
//! | `changes/<bucket>` | The changes that agents reported; see [`changes`] |
//! | `curves/<uid>/<run>` | `Round`s: all for a few weeks; one per minute and all failures for the journal's retention
//! |
//!
//! The journal is append-only, but a successful run can still be rolled back (rule 57). A `RunRecord` without an outcome
//! is a tombstone for the run's previous record.

pub(crate) mod changes;
mod cursor;
pub(crate) mod read;
pub(crate) mod report;

use crds::{DecisionRecord, Payload, RunOutcome, RunRecord};
use rollout_core::{HistoryRound, RolloutState, RunHistoryEntry, RunNumber, TimeDelta, Timestamp};
use store::{JournalPartition, Op, Retention};

pub(crate) use read::{is_incomplete, list_runs, older_decisions, recent_decisions, run_details, to_api_run};

use crate::common::records;

/// Maximum number of payload lines stored per run. A run may deliver a thousand objects.
const MAX_PAYLOAD_LINES: usize = 20;
/// Interval at which rounds are downsampled for long-term retention.
const MINUTE: TimeDelta = TimeDelta::from_mins(1);

/// The journal partition that holds all runs.
pub(crate) const RUNS_PARTITION: JournalPartition<'static> =
    JournalPartition { retention: Retention::Lasting, name: "runs" };

fn decisions_partition(uid: &str, run: i64) -> String {
    format!("decisions/{uid}/{run:08}")
}

fn overlaps_partition(uid: &str, run: i64) -> String {
    format!("overlaps/{uid}/{run:08}")
}

fn rounds_partition(uid: &str, run: i64) -> String {
    format!("curves/{uid}/{run:08}")
}

/// Converts a timestamp to the journal's unsigned form.
fn journal_time(at: Timestamp) -> u64 {
    u64::try_from(at.as_millis()).unwrap_or_default()
}

/// Returns the operation that records the runs that a decision finished or reopened, or `None` if there are none.
pub(crate) fn record_finished_runs(
    before: &RolloutState,
    after: &RolloutState,
) -> Result<Option<Op>, serde_json::Error> {
    let mut runs = Vec::new();
    for run in &after.history.runs {
        let previous = outcome_in(before, run.number);
        if run.outcome != previous {
            // The decision that supersedes a run also stores the labels of the next one.
            let labeled = if before.history.runs.iter().any(|old| old.number == run.number) { before } else { after };
            let to_record = |run: &RunHistoryEntry| RunRecord {
                labels: read::copy_labels(labeled),
                ..read::run_record(after, run)
            };
            runs.extend(previous.map(|_| to_record(&RunHistoryEntry { outcome: None, ..run.clone() })));
            runs.extend(run.outcome.map(|_| to_record(run)));
        }
    }
    record_runs(after, &runs)
}

fn outcome_in(state: &RolloutState, number: RunNumber) -> Option<RunOutcome> {
    state.history.runs.iter().find(|run| run.number == number)?.outcome
}

/// Exports the root span of each run that a decision finished.
pub(crate) fn end_traces(before: &RolloutState, after: &RolloutState) {
    for run in after.history.runs.iter().filter(|run| run.outcome.is_some() && outcome_in(before, run.number).is_none())
    {
        end_trace(after, run);
    }
}

fn end_trace(state: &RolloutState, run: &RunHistoryEntry) {
    let header = &state.header;
    telemetry::export_root_span(&telemetry::FinishedRun {
        uid: &header.uid,
        run: run.number.get(),
        rollout: &header.name,
        outcome: run.outcome.map_or("unfinished", RunOutcome::as_str),
        interval_millis: (run.started_at.as_millis(), run.finished_at.unwrap_or(header.decided_at).as_millis()),
    });
}

/// Returns the operation that records the unfinished run of a deleted rollout, or `None` if there is no such run.
pub(crate) fn record_abandoned_run(state: &RolloutState) -> Result<Option<Op>, serde_json::Error> {
    let mut runs = Vec::new();
    for unfinished in state.history.runs.iter().filter(|run| run.outcome.is_none()) {
        let run = RunHistoryEntry {
            outcome: Some(RunOutcome::Abandoned),
            finished_at: Some(state.header.decided_at),
            reason: "The rollout was deleted before the run finished".to_owned(),
            ..unfinished.clone()
        };
        end_trace(state, &run);
        runs.push(read::run_record(state, &run));
    }
    record_runs(state, &runs)
}

fn record_runs(state: &RolloutState, runs: &[RunRecord]) -> Result<Option<Op>, serde_json::Error> {
    if runs.is_empty() {
        return Ok(None);
    }
    let header = &state.header;
    // Rollout names cannot contain underscores, so the key alone identifies the rollout.
    let name = format!("{}_{}_{:012}", header.name, header.uid, header.decisions);
    records::put(RUNS_PARTITION.key(journal_time(header.decided_at), &name), &runs).map(Some)
}

/// Returns the operations that archive a decision: as a whole under the latest run, and in part under each earlier one.
pub(crate) fn record_decision(uid: &str, record: &DecisionRecord) -> Result<Vec<Op>, serde_json::Error> {
    let put = |name: String, record: &DecisionRecord| {
        let partition = JournalPartition { retention: Retention::Lasting, name: &name };
        records::put(
            partition.key(journal_time(Timestamp::from_millis(record.at)), &format!("{:012}", record.number)),
            record,
        )
    };
    let mut operations = vec![put(decisions_partition(uid, record.run), record)?];
    for part in record.earlier_runs.iter().filter_map(|earlier| record.for_run(earlier.run)) {
        operations.push(put(overlaps_partition(uid, part.run), &part)?);
    }
    Ok(operations)
}

/// Returns the operations that record one round of measurements.
///
/// Every round is retained for a few weeks. The first round of each minute and every failed round are retained
/// long-term.
pub(crate) fn record_round(
    uid: &str,
    HistoryRound { run, round, previous_at }: &HistoryRound,
) -> Result<Vec<Op>, serde_json::Error> {
    let minute = |at: Timestamp| at.as_secs().div_euclid(MINUTE.as_secs());
    let is_first_of_minute = previous_at.is_none_or(|at| minute(at) != minute(Timestamp::from_millis(round.at)));
    let name = rounds_partition(uid, run.get());
    let record_name = format!("round-{}", round.stage);
    let put = |retention| {
        records::put(
            JournalPartition { retention, name: &name }
                .key(journal_time(Timestamp::from_millis(round.at)), &record_name),
            round,
        )
    };
    let mut operations = vec![put(Retention::Brief)?];
    if is_first_of_minute || round.has_failure() {
        operations.push(put(Retention::Lasting)?);
    }
    Ok(operations)
}

fn payload_lines(payload: &Payload) -> Vec<String> {
    let lines: Vec<String> = match &payload.content {
        crds::Content::Images(workload) => {
            workload.images.iter().map(|(container, image)| format!("{container}={image}")).collect()
        }
        crds::Content::Manifests(manifests) => vec![manifests.to_string()],
        crds::Content::Fields(fields) => vec![fields.to_string()],
    };
    lines.into_iter().take(MAX_PAYLOAD_LINES).collect()
}

#[cfg(test)]
mod history_test;
