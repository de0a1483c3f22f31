//! Back-tests: evaluates the gates of a rollout against historical Prometheus data, with the same logic as a real
//! pause.
//!
//! The query issued at a given offset into a pause does not depend on when the pause started. The simulated pauses are
//! therefore evenly spaced, so that one range query covers all of them.

use std::collections::BTreeMap;

use crds::{BackTest, BackTestExample, BackTestedGate, QueryResult, Verdict};
use rollout_core::{GateBacktest, Measurement, MeasurementRequest, Sample, SampleKey, Samples, TimeDelta, Timestamp};

use super::prometheus::{source_query, to_query_result};
use crate::analysis::{EvalTimes, SourceQuery, Sources, run_queries};

/// Maximum number of members queried per gate. Fits in one batched query and covers a large first wave.
pub(crate) const MAX_MEMBERS: usize = 100;
/// Maximum number of measurements per pause. Longer pauses use a longer interval.
pub(crate) const MAX_MEASUREMENTS: u32 = 20;
/// Maximum number of pauses per gate. With the member and measurement limits, this bounds the results to about 30 MiB.
const MAX_PAUSES: i64 = 100;
/// Number of example pauses reported for each verdict other than `Pass`.
const MAX_EXAMPLES: usize = 3;

/// The evenly spaced start times of a gate's simulated pauses: `count` of them, `step` apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PauseStarts {
    first: Timestamp,
    step: TimeDelta,
    count: i64,
}

/// Query results of one gate, keyed by (offset into the pause, series).
///
/// Each value is indexed by query and then by pause, or holds the reason why the series was not queried.
type GateResults = BTreeMap<(TimeDelta, SampleKey), Result<Vec<Vec<QueryResult>>, String>>;

/// Back-tests `gates`, given as (step number, gate), over the `window_seconds` before `now`.
pub(crate) async fn run(
    sources: &Sources,
    gates: Vec<(usize, GateBacktest)>,
    window_seconds: i64,
    now: Timestamp,
) -> BackTest {
    let from = now - TimeDelta::from_secs(window_seconds);
    let mut backtest = BackTest {
        from: from.to_time(),
        to: now.to_time(),
        gates: Vec::new(),
        notes: gates.iter().flat_map(|(step, gate)| gate_notes(*step, gate, window_seconds)).collect(),
    };
    for (step, gate) in gates {
        if gate.sources().next().is_none() {
            continue;
        }
        let Some(starts) = PauseStarts::spread(i64::from(gate.pause_seconds()), window_seconds, now) else { continue };
        let results = query_history(sources, &gate, starts).await;
        let label = gate_label(step, &gate);
        let evaluated = tokio::task::spawn_blocking(move || evaluate_pauses(step, &gate, starts, &results)).await;
        match evaluated {
            Ok(evaluated) => backtest.gates.push(evaluated),
            Err(error) => backtest.notes.push(format!("failed to evaluate {label}: {error}")),
        }
    }
    backtest
}

impl PauseStarts {
    /// Spreads non-overlapping pauses evenly over the window. Returns `None` if not even one pause fits.
    fn spread(pause_seconds: i64, window_seconds: i64, now: Timestamp) -> Option<Self> {
        let count = (window_seconds / pause_seconds.max(1)).min(MAX_PAUSES);
        let step = if count > 1 { (window_seconds - pause_seconds) / (count - 1) } else { 1 };
        // Prometheus is queried at whole seconds.
        let first = now.as_secs() - window_seconds;
        (count > 0).then_some(Self { first: Timestamp::from_secs(first), step: TimeDelta::from_secs(step), count })
    }

    fn times(self) -> impl Iterator<Item = Timestamp> {
        (0..self.count).map(move |index| self.first + self.step * index)
    }
}

/// Runs the queries for all pauses, one offset at a time.
async fn query_history(sources: &Sources, gate: &GateBacktest, starts: PauseStarts) -> GateResults {
    let mut by_time: BTreeMap<Timestamp, Vec<MeasurementRequest>> = BTreeMap::new();
    for request in gate.requests(starts.first) {
        by_time.entry(request.at).or_default().push(request);
    }
    let mut results = GateResults::new();
    for (at, requests) in by_time {
        let times = EvalTimes::Range { first: at.as_millis(), step: starts.step.as_millis(), count: starts.count };
        let valid = requests.iter().filter(|request| request.range_violation.is_none());
        let queries: Vec<SourceQuery<'_>> =
            valid.flat_map(|request| &request.queries).filter_map(|query| source_query(query, times)).collect();
        let mut responses = run_queries(sources, &queries).await.into_iter();
        for request in requests {
            let responses = responses.by_ref().take(request.queries.len());
            let results_by_query =
                || Ok(responses.map(|each| each.into_iter().map(to_query_result).collect()).collect());
            let result = request.range_violation.map_or_else(results_by_query, Err);
            results.insert((at - starts.first, request.key), result);
        }
    }
    results
}

/// Evaluates every pause against the query results.
fn evaluate_pauses(step: usize, gate: &GateBacktest, starts: PauseStarts, results: &GateResults) -> BackTestedGate {
    let mut gate_result = BackTestedGate {
        stage: gate.stage().to_string(),
        step,
        members: gate.member_counts().1,
        pauses: 0,
        passed: 0,
        failed: 0,
        inconclusive: 0,
        no_data: 0,
        interval_seconds: gate.interval_seconds(),
        examples: Vec::new(),
    };
    for (index, started_at) in starts.times().enumerate() {
        let evaluated = gate.simulate(started_at, |request, previous| {
            lookup_samples(request, previous, request.at - started_at, index, results)
        });
        gate_result.pauses += 1;
        let count = match evaluated.verdict {
            Verdict::Pass => {
                gate_result.passed += 1;
                continue;
            }
            Verdict::Fail => &mut gate_result.failed,
            Verdict::Inconclusive => &mut gate_result.inconclusive,
            Verdict::NoData => &mut gate_result.no_data,
        };
        *count += 1;
        if *count <= MAX_EXAMPLES {
            let started_at = started_at.to_time();
            let verdict = evaluated.verdict;
            let message = evaluated.detail;
            gate_result.examples.push(BackTestExample { started_at, verdict, message });
        }
    }
    gate_result
}

fn lookup_samples(
    request: &MeasurementRequest,
    previous: &Samples,
    offset: TimeDelta,
    pause: usize,
    results: &GateResults,
) -> Option<(SampleKey, Sample)> {
    match results.get(&(offset, request.key.clone())) {
        Some(Err(reason)) => Some(request.record_measurement(previous, &Measurement::inconclusive(reason))),
        Some(Ok(responses)) => {
            let results: Vec<QueryResult> = responses.iter().filter_map(|each| each.get(pause).cloned()).collect();
            request.record_results(previous, &results)
        }
        None => request.record_results(previous, &[]),
    }
}

fn gate_label(step: usize, gate: &GateBacktest) -> String {
    match gate.stage().as_str() {
        "" => format!("step {step}"),
        stage => format!("stage {stage}, step {step}"),
    }
}

/// Returns notes on how the back-test of a gate differs from a real run.
fn gate_notes(step: usize, gate: &GateBacktest, window_seconds: i64) -> Vec<String> {
    let mut notes = Vec::new();
    let label = gate_label(step, gate);
    let pause = gate.pause_seconds();
    if !gate.skipped_metrics().is_empty() {
        let names = gate.skipped_metrics().join(", ");
        notes.push(format!("{label}: skipped {names}; a back-test covers only the hub's Prometheus sources"));
    }
    if gate.sources().next().is_none() {
        return notes;
    }
    if i64::from(pause) > window_seconds {
        return vec![format!(
            "{label} skipped: its {pause}s pause is longer than the {window_seconds}s back-test window"
        )];
    }
    if let (total, queried) = gate.member_counts()
        && queried < total
    {
        notes.push(format!("{label}: only the first {queried} of {total} clusters were queried"));
    }
    if let Some(interval) = gate.original_interval() {
        let effective_interval = gate.interval_seconds();
        notes.push(format!(
            "{label}: measured every {effective_interval}s instead of {interval}s, so failureLimit tolerates longer failures"
        ));
    }
    if gate.selects_revision() {
        notes.push(format!("{label}: a query uses {{{{revision}}}}, which was not running then; expect no data"));
    }
    if gate.ignores_baseline() {
        notes.push(format!("{label}: traffic and duration were not compared with a baseline"));
    }
    if gate.ignores_alerts() {
        notes.push(format!("{label}: alerts were skipped because no alert history is available"));
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(1_767_225_600_500);

    #[test]
    fn pauses_are_spread_over_the_window_without_overlap() {
        let starts = PauseStarts::spread(300, 86_400, NOW);
        let Some(starts @ PauseStarts { step, count: 100, .. }) = starts else { panic!("{starts:?}") };
        assert!(step >= TimeDelta::from_secs(300));
        let all: Vec<Timestamp> = starts.times().collect();
        assert!(all.iter().all(|at| at.as_millis() % 1000 == 0
            && *at >= NOW - TimeDelta::from_secs(86_401)
            && *at + TimeDelta::from_secs(300) <= NOW));
        assert_eq!(PauseStarts::spread(300, 900, NOW).map(|starts| starts.count), Some(3));
        assert_eq!(PauseStarts::spread(300, 300, NOW).map(|starts| starts.count), Some(1));
        assert_eq!(PauseStarts::spread(300, 299, NOW), None);
    }
}
