//! Converts measurements to numeric values for charts. Verdicts do not depend on these values.
//!
//! A round ([`MeasurementRound`]) holds the measurements taken at one time, and is one point in a chart.

use std::collections::BTreeMap;

use crds::{CheckResult, MeasurementRound, MetricRound, MetricUnit, QueryResult, Verdict};

use super::baselines::read_value;
use super::request::MeasurementRequest;
use crate::gate::baseline::{DurationMeasurement, median};
use crate::gate::measure::parse_request_counts;
use crate::gate::sample::CheckPhase;
use crate::gate::{Rule, Sample, SampleKey};

/// The maximum number of per-member values that a round stores for each metric.
const MAX_MEMBERS: usize = 100;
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
    /// Returns the sample that the history shows. A preflight, a cancellation and an unfinished check have none.
    pub fn recorded_sample(&self) -> Option<&'a (SampleKey, Sample)> {
        let is_finished = |sample: &Sample| sample.check_phase().is_none_or(|phase| phase == CheckPhase::Finished);
        self.sample.filter(|(_, sample)| self.request.metric().is_some() && is_finished(sample))
    }
}

/// Combines the measurements taken at one time into a round for the history. Returns `None` if nothing was measured.
pub fn build_round(completed: &[CompletedMeasurement<'_>]) -> Option<MeasurementRound> {
    let first = completed.iter().find(|item| item.recorded_sample().is_some())?;
    let step = i64::try_from(first.request.step_number).unwrap_or(i64::MAX);
    let mut values: BTreeMap<&str, Vec<(String, f64, Verdict)>> = BTreeMap::new();
    let mut baselines: BTreeMap<&str, Vec<f64>> = BTreeMap::new();
    let mut round = MeasurementRound {
        at: first.request.at.as_millis(),
        stage: first.request.stage.to_string(),
        step,
        metrics: BTreeMap::new(),
    };
    for item in completed {
        let Some(((key, sample), metric)) = item.recorded_sample().zip(item.request.metric()) else { continue };
        let metric_round = round.metrics.entry(metric.name.clone()).or_insert_with(|| empty_round(&metric.rule));
        let count = match sample.verdict {
            Verdict::Pass => &mut metric_round.passed,
            Verdict::Fail => &mut metric_round.failed,
            Verdict::Inconclusive | Verdict::NoData => &mut metric_round.unknown,
        };
        *count += 1;
        if metric.rule.check().is_some() {
            add_check(&mut metric_round.checks, key, sample);
        } else if sample.verdict == Verdict::Fail && metric_round.queries.is_empty() {
            metric_round.queries.clone_from(&sample.queries);
        }
        let Some((value, control)) = chart_values(item, sample) else { continue };
        metric_round.control = control;
        if let (Some(control), Rule::Drop { max_drop, .. }) = (control, &metric.rule) {
            metric_round.at_least = Some(control - max_drop.ratio());
        }
        let context = item.request.refine_context(item.results).ok().flatten().unwrap_or(item.request.context);
        let baseline = context.baseline.and_then(|baseline| match metric.rule {
            Rule::SuccessRate { .. } => Some(baseline.requests.success_rate()),
            Rule::Duration { .. } => baseline.duration,
            _ => baseline.value,
        });
        baselines.entry(&metric.name).or_default().extend(baseline);
        if let Some((baseline, max_slowdown)) = baseline.zip(metric.rule.max_slowdown()) {
            // Each member has its own limit. A value above the line is above all of them.
            let limit = DurationMeasurement::limit(baseline, max_slowdown);
            metric_round.at_most = Some(metric_round.at_most.map_or(limit, |other| other.max(limit)));
        }
        let member = key.member.clone().unwrap_or_default();
        values.entry(&metric.name).or_default().push((member.to_string(), value, sample.verdict));
    }
    for (metric, mut values) in values {
        let Some(metric_round) = round.metrics.get_mut(metric) else { continue };
        metric_round.baseline = baselines.remove(metric).and_then(median);
        values.sort_by(|(_, item, _), (_, other, _)| item.total_cmp(other));
        let value_at = |index: usize| values.get(index).map_or(0.0, |(_, value, _)| *value);
        metric_round.spread = Some([value_at(0), value_at(values.len() / 2), value_at(values.len() - 1)]);
        // With only an upper limit, as for a latency, the highest values are the worst.
        if metric_round.at_least.is_none() && metric_round.at_most.is_some() {
            values.reverse();
        }
        // Failed members first, then those closest to the threshold. The sort is stable.
        values.sort_by_key(|(_, _, verdict)| *verdict != Verdict::Fail);
        let member_values = values.into_iter().filter(|(member, ..)| !member.is_empty()).take(MAX_MEMBERS);
        for (member, value, _) in member_values {
            // A member with several workloads shows the worst.
            metric_round.members.entry(member).or_insert(value);
        }
    }
    Some(round)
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
        // The threshold depends on the control group.
        Rule::Drop { .. } => MetricRound { unit: Some(MetricUnit::Ratio), ..MetricRound::default() },
        Rule::Values { condition, .. } => {
            let (at_least, at_most) = condition.bounds();
            MetricRound { at_least, at_most, ..MetricRound::default() }
        }
    }
}

/// Returns `(value of the measurement, value of the control group)`, or `None` if there is no finite value. Only a
/// comparison has a control group value.
fn chart_values(completed: &CompletedMeasurement<'_>, sample: &Sample) -> Option<(f64, Option<f64>)> {
    let (value, control) = match (&completed.request.metric()?.rule, completed.results) {
        (Rule::SuccessRate { .. }, results) => {
            (parse_request_counts(results).ok().filter(|window| window.total > 0.0)?.success_rate(), None)
        }
        (Rule::Drop { .. }, _) => {
            let (updated, control) = sample.comparison.as_ref()?.success_rates()?;
            (updated, Some(control))
        }
        (Rule::Duration { .. }, [duration, ..]) => (duration.first_number()?, None),
        (Rule::Values { condition, .. }, results) => (read_value(condition, results)?, None),
        _ => return None,
    };
    value.is_finite().then_some((value, control))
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
            workloads: Vec::new(),
            source: crate::MetricSource::default(),
            schedule: crate::AnalysisSchedule::default(),
        };
        let key = SampleKey { metric: metric.name.clone(), member: member.map(Into::into) };
        MeasurementRequest {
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
            compared: Vec::new(),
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
        assert_eq!(errors.members.len(), 100);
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
