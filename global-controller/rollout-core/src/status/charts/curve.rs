//! Converts measurements to numeric values for charts. Verdicts do not depend on these values.
//!
//! A round ([`MeasurementRound`]) holds the measurements taken at one time, and is one point in a chart.

use std::collections::{BTreeMap, BTreeSet};

use crds::{CheckResult, MeasurementRound, MetricRound, MetricUnit, QueryResult, Verdict};

use crate::analysis::baselines::read_value;
use crate::analysis::request::MeasurementRequest;
use crate::common::MemberName;
use crate::gate::baseline::{DurationMeasurement, median};
use crate::gate::measure::parse_request_counts;
use crate::gate::sample::CheckPhase;
use crate::gate::{Rule, Sample, SampleKey};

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
    /// The results of its queries. Empty if no query was sent.
    pub results: &'a [QueryResult],
    /// The resulting sample.
    pub sample: Option<&'a (SampleKey, Sample)>,
}

impl<'a> CompletedMeasurement<'a> {
    /// Returns the sample that the history shows. A preflight, a cancellation, an unfinished check and an unchanged
    /// cluster have none.
    pub fn recorded_sample(&self) -> Option<&'a (SampleKey, Sample)> {
        let is_finished = |sample: &Sample| sample.check_phase().is_none_or(|phase| phase == CheckPhase::Finished);
        self.sample.filter(|(_, sample)| {
            self.request.metric().is_some() && !self.request.context.is_unchanged && is_finished(sample)
        })
    }
}

/// Combines the measurements of one stage at one time into a round for the history. Returns `None` if nothing was measured.
pub fn build_round(completed: &[CompletedMeasurement<'_>]) -> Option<MeasurementRound> {
    let first = completed.iter().find(|item| item.recorded_sample().is_some())?;
    let mut by_metric: BTreeMap<&str, (&Rule, Vec<_>)> = BTreeMap::new();
    for item in completed.iter().filter(|item| item.recorded_sample().is_some()) {
        let Some(metric) = item.request.metric() else { continue };
        by_metric.entry(&metric.name).or_insert((&metric.rule, Vec::new())).1.push(item);
    }
    let metrics =
        by_metric.into_iter().map(|(name, (rule, items))| (name.to_owned(), build_metric_round(rule, &items)));
    Some(MeasurementRound {
        at: first.request.at.as_millis(),
        stage: first.request.stage.to_string(),
        step: i64::try_from(first.request.step_number).unwrap_or(i64::MAX),
        metrics: metrics.collect(),
    })
}

/// The value of one series.
struct SeriesValue<'a> {
    member: Option<&'a MemberName>,
    verdict: Verdict,
    is_at_risk: bool,
    value: f64,
    baseline: Option<f64>,
}

fn build_metric_round(rule: &Rule, completed: &[&CompletedMeasurement<'_>]) -> MetricRound {
    let mut round = empty_round(rule);
    let mut members = BTreeSet::new();
    let mut values = Vec::new();
    for item in completed {
        let Some((key, sample)) = item.sample else { continue };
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
        let Some(value) = chart_value(item) else { continue };
        let context = item.request.refine_context(item.results).ok().flatten().unwrap_or(item.request.context);
        let baseline = context.baseline.and_then(|baseline| match rule {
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
fn add_check(checks: &mut Vec<CheckResult>, key: &SampleKey, sample: &Sample) {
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
fn chart_value(completed: &CompletedMeasurement<'_>) -> Option<f64> {
    let value = match (&completed.request.metric()?.rule, completed.results) {
        (Rule::SuccessRate { .. }, results) => {
            parse_request_counts(results).ok().filter(|window| window.total > 0.0)?.success_rate()
        }
        (Rule::Duration { .. }, [duration, ..]) => duration.first_number()?,
        (Rule::Values { condition, .. }, results) => read_value(condition, results)?,
        _ => return None,
    };
    value.is_finite().then_some(value)
}

#[cfg(test)]
mod tests {
    use crds::Revision;

    use super::*;
    use crate::{GateId, Measurement, Metric, RunNumber, Template, Timestamp};

    fn request(member: Option<&str>, rule: Rule) -> MeasurementRequest {
        let metric = Metric {
            name: "errors".to_owned(),
            rule,
            built_in: None,
            is_implied: false,
            workloads: Vec::new(),
            source: crate::MetricSource::default(),
            schedule: crate::AnalysisSchedule::default(),
        };
        let key = SampleKey { metric: metric.name.clone(), member: member.map(Into::into) };
        MeasurementRequest {
            lag: crate::TimeDelta::ZERO,
            data_checks: Vec::new(),
            stage: crate::StageName::unnamed(),
            key,
            gate: GateId { run: RunNumber::new(1), step: 1, started_at: Timestamp::EPOCH },
            step_number: 2,
            analysis: GateId::default(),
            rate_count: 1,
            blip_seconds: 0,
            is_ambiguous: false,
            revision: Revision("7a".into()),
            queries: Vec::new(),
            extra_roles: Vec::new(),
            context: crate::analysis::request::SeriesContext::default(),
            at: Timestamp::from_secs(9),
            window_seconds: 9,
            range_violation: None,
            purpose: crate::analysis::request::RequestPurpose::Measure(Box::new(metric)),
            unresolved: None,
        }
    }

    #[test]
    fn round_has_spread_thresholds_and_failed_members_first() {
        let rule = Rule::Values { query: Template::builtin("q"), condition: "value < 0.25".parse().unwrap() };
        let requests: Vec<MeasurementRequest> =
            (0..150).map(|n| request(Some(&format!("m{n:03}")), rule.clone())).collect();
        let results: Vec<[QueryResult; 1]> =
            (0..150).map(|n| [QueryResult::Values(vec![f64::from(n) / 500.0])]).collect();
        let samples: Vec<_> = requests
            .iter()
            .zip(&results)
            .map(|(request, results)| {
                request.record_measurement(&crate::Samples::default(), &request.metric().unwrap().rule.measure(results))
            })
            .collect();
        let completed = requests.iter().zip(&results).zip(&samples);
        let completed: Vec<_> = completed
            .map(|((request, results), samples)| CompletedMeasurement { request, results, sample: Some(samples) })
            .collect();
        let round = build_round(&completed).unwrap();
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
        let rule = Rule::Values { query: Template::builtin("q"), condition: "value >= 1".parse().unwrap() };
        let request = request(None, rule);
        let samples = request.record_measurement(&crate::Samples::default(), &Measurement::inconclusive("no answer"));
        let results = [QueryResult::Failed("no answer".to_owned())];
        let round =
            build_round(&[CompletedMeasurement { request: &request, results: &results, sample: Some(&samples) }])
                .unwrap();
        let errors = &round.metrics["errors"];
        assert_eq!((errors.unknown, errors.spread, errors.at_least), (1, None, Some(1.0)));
    }
}
