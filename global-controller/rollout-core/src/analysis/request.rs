//! Measurement requests: the queries to run, and how their results are recorded.

use crds::{Check, QueryResult, Revision, Verdict};

use crate::gate::comparison::{COMPARISON_REQUIREMENT, ComparisonLimits, GroupMember};
use crate::gate::sample::CheckPhase;
use crate::{CheckProgress, GateId, Measurement, Metric, Millis, Query, Rule, Run, Sample, SampleKey, Samples};

/// The measurements to take now, and the time at which the next one is due.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DueMeasurements {
    /// The measurements to take now.
    pub requests: Vec<MeasurementRequest>,
    /// The series of earlier gates that are no longer measured. Their samples may be deleted.
    pub obsolete: Vec<SampleKey>,
    /// The time at which the next measurement after `requests` is due, or `None` if no gate is active.
    pub next_at: Option<Millis>,
}

impl DueMeasurements {
    /// Ensures that the measurements are computed again no later than `at`.
    pub(super) fn wake_at(&mut self, at: Millis) {
        self.next_at = self.next_at.into_iter().chain([at]).min();
    }
}

/// A request to take one measurement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeasurementRequest {
    /// The series.
    pub key: SampleKey,
    /// The gate that the measurement counts toward.
    pub gate: GateId,
    /// The stage under which the history lists the measurement.
    pub(crate) stage: String,
    /// The 1-based step number under which the history lists the measurement.
    pub(crate) step_number: usize,
    /// The key and gate of the background series for this metric, if the measurement also counts toward it.
    pub(crate) background_series: Option<(SampleKey, GateId)>,
    /// The revision being measured.
    pub revision: Revision,

    /// The queries to run. The measurement needs one result per query.
    pub queries: Vec<Query>,
    /// The evaluation time of the queries.
    pub at: Millis,
    /// The seconds for which the revision has been measurable. A longer query range would include earlier data.
    pub window_seconds: i64,
    /// The reason why the queries must not be sent, if their ranges would not measure the new revision (rule 25).
    pub range_violation: Option<String>,
    pub(crate) purpose: RequestPurpose,
    /// The members being compared, with two queries each. Empty for other metrics.
    pub(crate) compared: Vec<GroupMember>,

    /// Why there are no queries, if a placeholder has no value.
    pub(crate) unresolved: Option<String>,
}

/// What the results of a request are used for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RequestPurpose {
    Measure(Box<Metric>),
    /// The results are not compared with a condition.
    Preflight(PreflightCheck),
    /// The request cancels a check whose gate has ended.
    Cancel,
}

/// What the preflight of one member checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PreflightCheck {
    /// Identifies the source and the queries, so that a result for other queries does not count.
    pub hash: String,
    /// The metric of each query.
    pub metrics: Vec<PreflightMetric>,
    /// Why alerts for the member could be missed, if its watchdog is overdue.
    pub missing_watchdog: Option<String>,
}

/// The metric that a query of a preflight belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PreflightMetric {
    pub name: String,
    pub requires_one_series: bool,
}

impl PreflightMetric {
    /// Returns what is wrong with a result. `Fail` is a rejected query, `Inconclusive` an unreachable source and
    /// `NoData` an empty result.
    fn find_problem(&self, result: &QueryResult) -> Option<(Verdict, String)> {
        let name = &self.name;
        match result {
            QueryResult::Failed(reason) => Some((Verdict::Fail, format!("{name}: {reason}"))),
            QueryResult::Unavailable(reason) => Some((Verdict::Inconclusive, format!("{name}: {reason}"))),
            QueryResult::Running(_) | QueryResult::Finished(..) => None,
            QueryResult::Values(values) if values.is_empty() => Some((Verdict::NoData, name.clone())),
            QueryResult::Values(values) => {
                // Every measurement would be inconclusive, and a bad revision would stay on the member.
                let count = values.iter().filter(|value| !value.is_nan()).count();
                (self.requires_one_series && count > 1)
                    .then(|| (Verdict::Fail, format!("{name}: {count} series, expected 1; aggregate the query")))
            }
        }
    }
}

impl PreflightCheck {
    /// Returns the worst result and the index of the first query that has it.
    fn measure(&self, results: &[QueryResult]) -> (Measurement, Option<usize>) {
        let find = |wanted: Verdict| {
            let found = results.iter().zip(&self.metrics).enumerate().filter_map(|(index, (result, metric))| {
                let (verdict, detail) = metric.find_problem(result)?;
                (verdict == wanted).then(|| (index, format!("metric {detail}")))
            });
            let (indices, mut details): (Vec<usize>, Vec<String>) = found.unzip();
            details.dedup();
            // A failure holds the run, so the next one is reported once the first is fixed. A warning does not.
            let detail = if wanted == Verdict::NoData { details.join(", ") } else { details.first()?.clone() };
            Some((Measurement::of_check(wanted, &detail), Some(*indices.first()?)))
        };
        find(Verdict::Fail)
            .or_else(|| find(Verdict::Inconclusive))
            .or_else(|| Some((Measurement::inconclusive(self.missing_watchdog.as_ref()?), None)))
            .or_else(|| find(Verdict::NoData))
            .unwrap_or_else(|| (Measurement::new(Verdict::Pass, "all queries returned series"), None))
    }
}

impl MeasurementRequest {
    /// Returns a request for the current step of a run, without queries.
    pub(super) fn new(run: &Run, key: SampleKey, gate: GateId, purpose: RequestPurpose, at: Millis) -> Self {
        Self {
            key,
            gate,
            stage: run.stage_name().to_owned(),
            step_number: run.step_number(),
            background_series: None,
            revision: run.revision.clone(),
            queries: Vec::new(),
            at,
            window_seconds: 0,
            range_violation: None,
            purpose,
            compared: Vec::new(),
            unresolved: None,
        }
    }

    /// Returns the metric, unless the request is a preflight or a cancellation.
    pub(crate) fn metric(&self) -> Option<&Metric> {
        if let RequestPurpose::Measure(metric) = &self.purpose { Some(metric) } else { None }
    }

    /// Returns the samples updated with the results of all queries.
    pub fn record_results(&self, before: &Samples, results: &[QueryResult]) -> Vec<(SampleKey, Sample)> {
        if let Some(reason) = &self.unresolved {
            return self.record_measurement(before, &Measurement::inconclusive(reason));
        }
        let metric = match &self.purpose {
            RequestPurpose::Measure(metric) => metric,
            RequestPurpose::Preflight(check) => {
                return vec![(self.key.clone(), self.record_preflight(check, before, results))];
            }
            RequestPurpose::Cancel => return self.record_cancellation(before, results).into_iter().collect(),
        };
        let (Some(limits), Rule::Drop { good, total, .. }) = (ComparisonLimits::of(&metric.rule), &metric.rule) else {
            let mut samples = self.record_measurement(before, &metric.rule.measure(results));
            if let Some((_, sample)) = samples.first_mut().filter(|_| metric.rule.runs_once()) {
                sample.check = self.check_progress(results);
            }
            return samples;
        };
        if !(good.is_comparable() && total.is_comparable()) {
            return self.record_measurement(
                before,
                &Measurement::inconclusive(&format!("good and total {COMPARISON_REQUIREMENT}")),
            );
        }
        let previous_sample = Sample::if_in_gate(before.get(&self.key), self.gate, &self.revision);
        let mut comparison = previous_sample.and_then(|sample| sample.comparison.clone()).unwrap_or_default();
        let measured =
            comparison.add_results((&self.compared, results), limits, (self.at, metric.schedule.interval_millis()));
        let mut samples = self.record_measurement(before, &measured);
        if let Some((_, sample)) = samples.first_mut() {
            sample.comparison = Some(comparison);
        }
        samples
    }

    /// Returns whether the results are those of a success rate that is below its minimum.
    pub fn is_failed_rate(&self, results: &[QueryResult]) -> bool {
        let rate = self.metric().filter(|metric| matches!(metric.rule, Rule::SuccessRate { .. }));
        rate.is_some_and(|metric| metric.rule.measure(results).verdict == Verdict::Fail)
    }

    fn check_progress(&self, results: &[QueryResult]) -> Option<Box<CheckProgress>> {
        let check = self.queries.first()?.check.as_deref()?;
        let handle = Check { spec: check.spec.to_handle(), ..check.clone() };
        Some(Box::new(CheckProgress { handle, phase: CheckPhase::after(check.operation, results.first()) }))
    }

    /// Forgets a canceled check, unless an outage prevented the cancellation.
    fn record_cancellation(&self, before: &Samples, results: &[QueryResult]) -> Option<(SampleKey, Sample)> {
        let check = self.check_progress(results).filter(|_| matches!(results, [QueryResult::Unavailable(_)]));
        Some((self.key.clone(), Sample { at: self.at, check, ..before.get(&self.key)?.clone() }))
    }

    /// Returns whether this is a preflight, which runs before the member has the revision.
    pub fn is_preflight(&self) -> bool {
        matches!(self.purpose, RequestPurpose::Preflight(_))
    }

    fn record_preflight(&self, check: &PreflightCheck, before: &Samples, results: &[QueryResult]) -> Sample {
        let (measured, index) = check.measure(results);
        let index = index.filter(|index| self.queries.get(*index).is_some_and(|query| query.check.is_none()));
        let query = index.and_then(|index| self.queries.get(index..=index)).unwrap_or_default();
        // The counts are those of consecutive attempts with one result.
        let is_repeated = |sample: &&Sample| sample.preflight_hash == check.hash && sample.verdict == measured.verdict;
        let before = before.get(&self.key).filter(is_repeated);
        let sample = Sample::with_measurement(before, (self.gate, &self.revision), measured, (query, self.at));
        Sample { preflight_hash: check.hash.clone(), ..sample }
    }

    /// Returns the samples updated with a precomputed measurement, for when no query was sent.
    pub fn record_measurement(&self, before: &Samples, measured: &Measurement) -> Vec<(SampleKey, Sample)> {
        let own_series = (self.key.clone(), self.gate);
        let sample = |(key, gate): (SampleKey, GateId)| {
            let sample = Sample::with_measurement(
                before.get(&key),
                (gate, &self.revision),
                measured.clone(),
                (&self.queries, self.at),
            );
            (key, sample)
        };
        [Some(own_series), self.background_series.clone()].into_iter().flatten().map(sample).collect()
    }
}
