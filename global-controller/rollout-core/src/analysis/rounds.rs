//! Converts measurements to numeric values for charts. Verdicts do not depend on these values.
//!
//! A round ([`MeasurementRound`]) holds the measurements taken at one time, and is one point in a chart.

use std::collections::{BTreeMap, BTreeSet};

use crds::{CheckResult, MeasurementRound, MetricRound, MetricUnit, QueryResult, Verdict};

use super::measure::measurement::Measurement;
use super::measure::requests::count_judged;
use super::measure::series::prepare_measurement;
use super::measure::values::checked_value;
use super::probe::names::{QueryName, Span};
use super::probe::request::{MeasurementRequest, SeriesProbe};
use crate::common::{MemberName, RunNumber, Timestamp};
use crate::gate::baseline::{DurationMeasurement, median};
use crate::gate::evidence::check::CheckPhase;
use crate::gate::{Evidence, Fact, Rule, Sample, SeriesKey};

/// The maximum number of per-member values that a round stores for each metric.
const MAX_MEMBERS: usize = 100;
/// The number of members that a chart names.
const MAX_WORST: usize = 3;
/// The maximum number of check results that a round stores for each metric.
const MAX_CHECKS: usize = 10;

/// A measurement request with its results.
pub struct CompletedMeasurement<'a> {
    /// The request.
    pub request: &'a MeasurementRequest,
    /// The results of its queries.
    pub results: &'a [QueryResult],
    /// The resulting fact.
    pub fact: Option<&'a Fact>,
}

/// The measurements of one stage of a run at one time, for its history.
#[derive(Clone, Debug, PartialEq)]
pub struct HistoryRound {
    /// The run.
    pub run: RunNumber,
    /// The values.
    pub round: MeasurementRound,
    /// The time of the previous round in the same gate. `None` for the first, and for a check that runs once.
    pub previous_at: Option<Timestamp>,
}

/// A measurement that the history shows.
struct Shown<'a> {
    request: &'a MeasurementRequest,
    probe: &'a SeriesProbe,
    results: &'a [QueryResult],
    sample: &'a Sample,
}

impl<'a> Shown<'a> {
    /// Returns `None` for a preflight, a cancellation, an unfinished check and an unchanged cluster.
    fn of(&CompletedMeasurement { request, results, fact }: &CompletedMeasurement<'a>) -> Option<Self> {
        let probe = request.probe().filter(|probe| !probe.key.is_unchanged())?;
        let Fact::Series(_, sample) = fact? else { return None };
        sample.check_phase().is_none_or(|phase| phase == CheckPhase::Finished).then_some(Self {
            request,
            probe,
            results,
            sample,
        })
    }
}

/// Combines the measurements of a rollout at one time into a round for each run and stage. `before` is the evidence without them.
pub fn build_rounds(completed: &[CompletedMeasurement<'_>], before: &Evidence) -> Vec<HistoryRound> {
    let mut by_stage: BTreeMap<_, Vec<Shown<'_>>> = BTreeMap::new();
    for shown in completed.iter().filter_map(Shown::of) {
        by_stage.entry((shown.request.gate.run, &shown.request.stage)).or_default().push(shown);
    }
    by_stage.values().filter_map(|of_stage| build_round(of_stage, before)).collect()
}

fn build_round(of_stage: &[Shown<'_>], before: &Evidence) -> Option<HistoryRound> {
    let Shown { request, probe, sample, .. } = of_stage.first()?;
    let mut by_metric: BTreeMap<&str, (&Rule, Vec<_>)> = BTreeMap::new();
    for shown in of_stage {
        let metric = &shown.probe.metric;
        by_metric.entry(&metric.name).or_insert((&metric.rule, Vec::new())).1.push(shown);
    }
    let metrics = by_metric.into_iter().map(|(name, (rule, all))| (name.to_owned(), build_metric_round(rule, &all)));
    let round = MeasurementRound {
        at: request.at.as_millis(),
        stage: request.stage.to_string(),
        step: i64::try_from(request.step_number).unwrap_or(i64::MAX),
        metrics: metrics.collect(),
    };
    let has_check = of_stage.iter().any(|shown| shown.sample.check.is_some());
    let previous = before.series.get(&probe.key).filter(|previous| previous.gate == sample.gate && !has_check);
    Some(HistoryRound { run: request.gate.run, round, previous_at: previous.map(|previous| previous.at) })
}

/// The value of one series.
struct SeriesValue<'a> {
    member: Option<&'a MemberName>,
    verdict: Verdict,
    is_at_risk: bool,
    value: f64,
    baseline: Option<f64>,
}

fn build_metric_round(rule: &Rule, completed: &[&Shown<'_>]) -> MetricRound {
    let mut round = empty_round(rule);
    let mut members = BTreeSet::new();
    let mut values = Vec::new();
    for &&Shown { request, probe, results, sample } in completed {
        let key = &probe.key;
        members.extend(&key.member);
        let count = match sample.verdict {
            Verdict::Pass => &mut round.passed,
            Verdict::Fail => &mut round.failed,
            Verdict::Inconclusive | Verdict::NoData => &mut round.unknown,
        };
        *count += 1;
        let is_at_risk = sample.is_at_risk(rule, completed.len());
        round.at_risk += u32::from(is_at_risk);
        if rule.check().is_some() {
            add_check(&mut round.checks, key, sample);
        } else if sample.verdict == Verdict::Fail && round.queries.is_empty() {
            round.queries.clone_from(&sample.queries);
        }
        let Ok(measurement) = prepare_measurement(request, probe, results) else { continue };
        let Some(value) = chart_value(rule, &measurement) else { continue };
        let baseline = measurement.context.baseline.and_then(|baseline| match rule {
            Rule::SuccessRate { .. } => Some(baseline.requests.success_rate()),
            Rule::Duration { .. } => baseline.duration,
            _ => baseline.value,
        });
        values.push(SeriesValue { member: key.member.as_ref(), verdict: sample.verdict, is_at_risk, value, baseline });
    }
    round.clusters = members.len();
    add_values(&mut round, rule, values);
    round
}

/// Adds the worst value of each member, so that neither its old pods nor its other workloads dilute a bad canary.
fn add_values(round: &mut MetricRound, rule: &Rule, mut values: Vec<SeriesValue<'_>>) {
    values.sort_by(|one, other| one.value.total_cmp(&other.value));
    // Without a lower limit, as for a latency, the highest values are the worst.
    if round.at_least.is_none() {
        values.reverse();
    }
    // The sort is stable, and `false` sorts first.
    values.sort_by_key(|one| (one.verdict != Verdict::Fail, !one.is_at_risk));
    let mut seen = BTreeSet::new();
    values.retain(|one| seen.insert(one.member));

    // Each series has its own limit. The line must be below a series at risk, and otherwise above all of them.
    let compared = if round.at_risk > 0 { 1 } else { values.len() };
    let baselines: Vec<f64> = values.iter().take(compared).filter_map(|one| one.baseline).collect();
    if let Some(max_slowdown) = rule.max_slowdown() {
        round.at_most = baselines.iter().map(|one| DurationMeasurement::limit(*one, max_slowdown)).reduce(f64::max);
    }
    round.baseline = median(baselines);

    let named = values.iter().filter_map(|one| Some((one.member?.to_string(), one.value)));
    round.worst = named.clone().map(|(member, _)| member).take(MAX_WORST).collect();
    round.members = named.take(MAX_MEMBERS).collect();
    let numbers = || values.iter().map(|one| one.value);
    round.spread = median(numbers().collect())
        .map(|middle| [numbers().fold(middle, f64::min), middle, numbers().fold(middle, f64::max)]);
}

/// Adds the result of a check. Beyond [`MAX_CHECKS`], those that passed are dropped first, and those that failed last.
fn add_check(checks: &mut Vec<CheckResult>, key: &SeriesKey, sample: &Sample) {
    checks.push(CheckResult {
        member: key.member.as_ref().map(ToString::to_string),
        verdict: sample.verdict,
        detail: sample.detail.clone(),
        evidence: sample.check.as_ref().and_then(|check| check.diagnosis.as_ref()?.evidence.clone()),
    });
    checks.sort_by_key(|check| (check.verdict != Verdict::Fail, check.verdict == Verdict::Pass));
    checks.truncate(MAX_CHECKS);
}

/// Returns a metric round that has thresholds but no values yet.
fn empty_round(rule: &Rule) -> MetricRound {
    match rule {
        Rule::SuccessRate { minimum, .. } => {
            MetricRound { unit: Some(MetricUnit::Ratio), at_least: Some(minimum.ratio()), ..MetricRound::default() }
        }
        Rule::Duration { .. } => MetricRound { unit: Some(MetricUnit::Seconds), ..MetricRound::default() },
        Rule::Check { .. } => MetricRound::default(),
        Rule::Values { condition, .. } => {
            let (at_least, at_most) = condition.bounds();
            MetricRound { at_least, at_most, ..MetricRound::default() }
        }
    }
}

/// Returns the value of a measurement, or `None` if there is no finite value.
fn chart_value(rule: &Rule, measurement: &Measurement<'_>) -> Option<f64> {
    let results = measurement.results;
    let value = match rule {
        Rule::SuccessRate { .. } => {
            count_judged(measurement, Span::Window).ok().filter(|all| all.total > 0.0)?.success_rate()
        }
        Rule::Duration { .. } => results.number(QueryName::Duration(Span::Window))?,
        Rule::Values { condition, .. } => checked_value(condition, results.get(QueryName::Value)?)?,
        Rule::Check { .. } => return None,
    };
    value.is_finite().then_some(value)
}

#[cfg(test)]
mod tests {
    use crds::Revision;

    use super::*;
    use crate::analysis::probe::request::{RequestPurpose, SeriesContext};
    use crate::analysis::record::record_results;
    use crate::gate::{GateId, Metric, SeriesName, Template};

    fn request(member: Option<&str>, condition: &str) -> MeasurementRequest {
        let metric = Metric {
            name: "errors".to_owned(),
            rule: Rule::Values { query: Template::builtin("q"), condition: condition.parse().unwrap() },
            built_in: None,
            is_implied: false,
            workloads: Vec::new(),
            source: crate::MetricSource::default(),
            schedule: crate::AnalysisSchedule::default(),
        };
        let probe = SeriesProbe {
            key: SeriesKey::new(SeriesName::new(&metric.name, None), member.map(Into::into).as_ref()),
            metric: metric.into(),
            names: vec![QueryName::Value],
            context: SeriesContext::default(),
            unresolved: None,
        };
        MeasurementRequest {
            lag: crate::TimeDelta::ZERO,
            data_checks: Vec::new(),
            stage: crate::StageName::unnamed(),
            gate: GateId { run: RunNumber::new(1), step: 1, started_at: Timestamp::EPOCH },
            step_number: 2,
            revision: Revision("7a".into()),
            queries: Vec::new(),
            at: Timestamp::from_secs(9),
            window_seconds: 9,
            range_violation: None,
            purpose: RequestPurpose::Measure(Box::new(probe)),
        }
    }

    fn measure_round(answered: &[(MeasurementRequest, [QueryResult; 1])]) -> MeasurementRound {
        let before = Evidence::default();
        let facts: Vec<_> =
            answered.iter().map(|(request, results)| record_results(request, &before, results)).collect();
        let completed = answered.iter().zip(&facts);
        let completed =
            completed.map(|((request, results), fact)| CompletedMeasurement { request, results, fact: fact.as_ref() });
        build_rounds(&completed.collect::<Vec<_>>(), &before).pop().unwrap().round
    }

    #[test]
    fn round_has_spread_thresholds_and_failed_members_first() {
        let answer =
            |n| (request(Some(&format!("m{n:03}")), "value < 0.25"), [QueryResult::Values(vec![f64::from(n) / 500.0])]);
        let round = measure_round(&(0..150).map(answer).collect::<Vec<_>>());
        assert_eq!((round.at, round.step), (9000, 2));
        let errors = &round.metrics["errors"];
        assert_eq!((errors.passed, errors.failed, errors.unknown), (125, 25, 0));
        assert_eq!((errors.at_least, errors.at_most, errors.unit), (None, Some(0.25), None));
        assert_eq!(errors.spread, Some([0.0, 0.15, 0.298]));
        assert_eq!((errors.members.len(), errors.clusters, errors.at_risk), (100, 150, 25));
        assert_eq!(errors.worst, ["m149", "m148", "m147"]);
        assert!(errors.members.contains_key("m149") && errors.members.contains_key("m050"));
        assert!(!errors.members.contains_key("m049"), "m049 neither failed nor is close to the threshold");
    }

    #[test]
    fn missing_result_is_a_gap_not_a_zero() {
        let round = measure_round(&[(request(None, "value >= 1"), [QueryResult::Failed("no answer".to_owned())])]);
        let errors = &round.metrics["errors"];
        assert_eq!((errors.unknown, errors.spread, errors.at_least), (1, None, Some(1.0)));
    }
}
