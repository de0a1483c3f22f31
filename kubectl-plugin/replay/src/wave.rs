//! Runs the gate over the updates of one wave, with the clock in the past.

use crds::{MeasurementRound, QueryResult, Seconds};
use prometheus_query::QueryFailure;
use rollout_core::{
    CompletedMeasurement, Evidence, Fact, Judgment, MeasurementRequest, Release, TimeDelta, Timestamp, build_rounds,
    record_results,
};

use crate::measurer::{Measurer, TimedQuery};
use crate::report::Verdict;
use crate::scan::SHORT_STEP;

/// The time after which a hold needs a person. The live gate waits as long before it alerts about a cluster that fails.
const LONGEST_HOLD: TimeDelta = TimeDelta::from_mins(15);
/// The least time for which the queries of a measurement are answered in advance.
const SHORTEST_PREFETCH: TimeDelta = TimeDelta::from_mins(3);
/// The age from which the range of a measurement no longer grows, at the default interval.
const FULL_WINDOW: TimeDelta = TimeDelta::from_mins(2);
/// The most times that a preflight is repeated at once, as it is for each set of names that it tries.
const MAX_REPEATS: usize = 8;

/// A verdict with its time and its evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Decision {
    pub verdict: Verdict,
    pub at: Timestamp,
    pub evidence: String,
}

/// The times of a wave.
pub(crate) struct Schedule {
    /// When clusters begin and finish their updates, in order.
    pub events: Vec<Timestamp>,
    pub pause_ends_at: Timestamp,
    /// The last time at which all clusters can be judged.
    pub limit: Timestamp,
    /// The last time at which a failure is still that of the release. It is not before `limit`.
    pub failure_limit: Timestamp,
}

impl Schedule {
    /// Returns the time until which the gate is likely to repeat the queries of a request.
    fn again_until(&self, request: &MeasurementRequest) -> Timestamp {
        let age = TimeDelta::from_secs(request.window_seconds);
        let until = match self.events.last() {
            _ if request.is_preflight() => request.at,
            // Only a cluster of the same age has the same range.
            Some(last) if age < FULL_WINDOW => *last + age,
            _ => self.pause_ends_at.max(request.at + SHORTEST_PREFETCH),
        };
        until.min(self.limit)
    }
}

/// Takes the baselines of all updates, and adds them to the evidence.
pub(crate) async fn take_baselines(
    release: &Release,
    measurer: &mut Measurer<'_>,
    evidence: &mut Evidence,
) -> Result<(), QueryFailure> {
    for _ in 0..MAX_REPEATS {
        let requests = release.baselines_due(evidence);
        if requests.is_empty() {
            break;
        }
        let (_, facts) = measure(&requests, measurer, evidence, |request| request.at).await?;
        evidence.extend(facts.into_iter().flatten());
    }
    Ok(())
}

/// Advances the clock until the gate has a verdict. Returns `None` if it has none by the limit of the schedule.
pub(crate) async fn run_gate(
    release: &Release,
    schedule: &Schedule,
    measurer: &mut Measurer<'_>,
    mut evidence: Evidence,
    mut rounds: Option<&mut Vec<MeasurementRound>>,
) -> Result<Option<Decision>, QueryFailure> {
    let Some(mut now) = schedule.events.first().copied() else { return Ok(None) };
    let mut hold: Option<Decision> = None;
    let mut rejection = None;
    while now <= schedule.failure_limit {
        let mut due = release.measurements_due(&evidence, now);
        for _ in 0..MAX_REPEATS {
            if due.requests.is_empty() {
                break;
            }
            let (results, mut facts) =
                measure(&due.requests, measurer, &evidence, |one| schedule.again_until(one)).await?;
            rejection = rejection.or_else(|| find_rejection(&due.requests, &results));
            for fact in facts.iter_mut().flatten() {
                fact.set_received_at(now);
            }
            if let Some(rounds) = &mut rounds {
                rounds.extend(to_rounds(&due.requests, &results, &facts, &evidence));
            }
            evidence.extend(facts.into_iter().flatten());
            due = release.measurements_due(&evidence, now);
        }
        for key in &due.obsolete {
            evidence.remove(key);
        }
        let decide = |verdict, evidence| Some(Decision { verdict, at: now, evidence });
        match release.judge(&evidence, now) {
            Judgment::RollBack(evidence) => return Ok(decide(Verdict::RollBack, evidence)),
            _ if now > schedule.limit => {}
            Judgment::Pass(evidence) => return Ok(decide(Verdict::Pass, evidence)),
            Judgment::Hold(evidence) => hold = hold.or_else(|| decide(Verdict::Hold, evidence)),
            Judgment::Measuring => hold = None,
        }
        if hold.as_ref().is_some_and(|hold| now >= hold.at + LONGEST_HOLD) {
            break;
        }
        measurer.forget(now);
        let events = schedule.events.iter().copied().chain([schedule.pause_ends_at]);
        now = events.chain(due.next_at).filter(|at| *at > now).fold(now + SHORT_STEP, Timestamp::min);
    }
    // The gate holds while a query fails, which says nothing about the release.
    Ok(rejection.or(hold))
}

/// Returns the first query of a measurement that the server has rejected. A preflight also tries some that not every server knows.
fn find_rejection(requests: &[MeasurementRequest], results: &[Vec<QueryResult>]) -> Option<Decision> {
    let mut measurements = requests.iter().zip(results).filter(|(request, _)| !request.is_preflight());
    measurements.find_map(|(request, results)| {
        let failure = results
            .iter()
            .find_map(|result| if let QueryResult::Failed(failure) = result { Some(failure) } else { None })?;
        Some(Decision { verdict: Verdict::NotJudged, at: request.at, evidence: format!("a query failed: {failure}") })
    })
}

/// Returns the results and the fact of each request. No data check is sent, because all samples of a history have arrived.
async fn measure(
    requests: &[MeasurementRequest],
    measurer: &mut Measurer<'_>,
    evidence: &Evidence,
    again_until: impl Fn(&MeasurementRequest) -> Timestamp,
) -> Result<(Vec<Vec<QueryResult>>, Vec<Option<Fact>>), QueryFailure> {
    let sent = |request: &MeasurementRequest| if request.range_violation.is_some() { 0 } else { request.queries.len() };
    let mut queries = Vec::new();
    for request in requests {
        let (at, again_until) = (request.at, again_until(request));
        queries.extend(request.queries.iter().take(sent(request)).map(|query| TimedQuery { query, at, again_until }));
    }
    let mut all = measurer.run(&queries).await?.into_iter();
    let results: Vec<Vec<_>> = requests.iter().map(|request| all.by_ref().take(sent(request)).collect()).collect();
    let facts =
        requests.iter().zip(&results).map(|(request, results)| record_results(request, evidence, results)).collect();
    Ok((results, facts))
}

fn to_rounds(
    requests: &[MeasurementRequest],
    results: &[Vec<QueryResult>],
    facts: &[Option<Fact>],
    before: &Evidence,
) -> Vec<MeasurementRound> {
    let all = requests.iter().zip(results).zip(facts);
    let completed =
        all.map(|((request, results), fact)| CompletedMeasurement { request, results, fact: fact.as_ref() });
    let mut rounds: Vec<_> =
        build_rounds(&completed.collect::<Vec<_>>(), before).into_iter().map(|one| one.round).collect();
    for metric in rounds.iter_mut().flat_map(|round| round.metrics.values_mut()) {
        metric.keep_worst_members();
        metric.queries.clear();
    }
    rounds
}

/// Formats a time span in whole seconds.
pub(crate) fn format_span(span: TimeDelta) -> Seconds {
    Seconds(span.as_secs().max(0))
}
