//! The past of rollouts in the store's journal: runs that have ended, decisions, and what gates measured.
//!
//! | book | its records |
//! |---|---|
//! | `runs` | `RunRecord`s: the runs that one decision ended |
//! | `decisions/<uid>/<run>` | `DecisionRecord`s, moved here when the newest few hundred push them out |
//! | `curves/<uid>/<run>` | `Round`s: each for some weeks, and one a minute and those with a failure as long as there is a journal |

mod told;

use crds::{DecisionRecord, Payload, Round, RunOutcome, RunRecord};
use federated_store::{Book, Lifetime, Op};
use rollout_core::{Millis, PastRun, RolloutState, Sample, SampleKey, Samples};

pub(crate) use told::{is_incomplete, list, older_decisions, recent_decisions, story, told_run};

use crate::records;

/// Lines of a payload that the past keeps: a run may have brought a thousand objects.
const MAX_PAYLOAD_LINES: usize = 20;
/// The least time between two rounds of which a curve is made after some weeks.
const MINUTE: Millis = 60_000;

/// The book of all runs.
pub(crate) const RUNS: Book<'static> = Book { lifetime: Lifetime::Lasting, name: "runs" };

fn decisions_of(uid: &str, run: i64) -> String {
    format!("decisions/{uid}/{run:08}")
}

fn curves_of(uid: &str, run: i64) -> String {
    format!("curves/{uid}/{run:08}")
}

/// A time as the journal has it.
fn unsigned(at: Millis) -> u64 {
    u64::try_from(at).unwrap_or_default()
}

/// The operation that keeps the runs which a decision has ended; none if it has ended none.
pub(crate) fn ended(before: &RolloutState, after: &RolloutState) -> Result<Option<Op>, serde_json::Error> {
    let runs: Vec<RunRecord> = newly_ended(before, after).map(|run| told::run_record(after, run)).collect();
    keep_runs(after, &runs)
}

/// The runs that a decision has ended.
fn newly_ended<'a>(before: &'a RolloutState, after: &'a RolloutState) -> impl Iterator<Item = &'a PastRun> {
    let had_ended = |number: i64| before.history.runs.iter().any(|run| run.number == number && run.outcome.is_some());
    after.history.runs.iter().filter(move |run| run.outcome.is_some() && !had_ended(run.number))
}

/// Sends the roots of the traces of the runs that a decision has ended.
pub(crate) fn end_traces(before: &RolloutState, after: &RolloutState) {
    for run in newly_ended(before, after) {
        end_trace(after, run);
    }
}

fn end_trace(state: &RolloutState, run: &PastRun) {
    let header = &state.header;
    telemetry::end(&telemetry::EndedRun {
        uid: &header.uid,
        run: run.number,
        rollout: &header.name,
        outcome: run.outcome.map_or("not ended", RunOutcome::as_str),
        span: (run.started_at, run.finished_at.unwrap_or(header.decided_at)),
    });
}

/// The operation that keeps the run of a rollout that was deleted before its end; none if there was no such run.
pub(crate) fn abandoned(state: &RolloutState) -> Result<Option<Op>, serde_json::Error> {
    let mut runs = Vec::new();
    for open in state.history.runs.iter().filter(|run| run.outcome.is_none()) {
        let run = PastRun {
            outcome: Some(RunOutcome::Abandoned),
            finished_at: Some(state.header.decided_at),
            reason: "the rollout was deleted before its end".to_owned(),
            ..open.clone()
        };
        end_trace(state, &run);
        runs.push(told::run_record(state, &run));
    }
    keep_runs(state, &runs)
}

fn keep_runs(state: &RolloutState, runs: &[RunRecord]) -> Result<Option<Op>, serde_json::Error> {
    if runs.is_empty() {
        return Ok(None);
    }
    let header = &state.header;
    // No name of a rollout has an underscore, so that the key alone says whose runs these are.
    let name = format!("{}_{}_{:012}", header.name, header.uid, header.decisions);
    records::put(RUNS.key(unsigned(header.decided_at), &name), &runs).map(Some)
}

/// The operation that keeps a decision.
pub(crate) fn decided(uid: &str, record: &DecisionRecord) -> Result<Op, serde_json::Error> {
    let book = decisions_of(uid, record.run);
    let book = Book { lifetime: Lifetime::Lasting, name: &book };
    records::put(book.key(unsigned(record.at), &format!("{:012}", record.number)), record)
}

/// The operations that keep what was measured at one time: in detail for some weeks, and for good once a minute
/// and when it has failed.
pub(crate) fn measured(
    uid: &str,
    round: &Round,
    before: &Samples,
    samples: &[(SampleKey, Sample)],
) -> Result<Vec<Op>, serde_json::Error> {
    let Some((key, sample)) = samples.first() else { return Ok(Vec::new()) };
    let minute = |at: Millis| at.div_euclid(MINUTE);
    let last = before.get(key).filter(|last| last.gate == sample.gate);
    let is_first_of_minute = last.is_none_or(|last| minute(last.at) != minute(sample.at));
    let name = curves_of(uid, sample.gate.run);
    let put = |lifetime| records::put(Book { lifetime, name: &name }.key(unsigned(round.at), "round"), round);
    let mut operations = vec![put(Lifetime::Brief)?];
    if is_first_of_minute || round.has_failure() {
        operations.push(put(Lifetime::Lasting)?);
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
mod past_test;
