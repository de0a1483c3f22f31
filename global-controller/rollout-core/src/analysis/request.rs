//! Measurement requests: the queries to run, and how their results are recorded.

pub(crate) mod data_checks;

use crds::{Check, QueryResult, Revision, Verdict};

use super::baselines::BaselineProbe;
use super::data_end::DataCheck;
use super::series::{PodScope, find_sample, unreachable_key};
use crate::common::{RunId, StageName, TimeDelta, Timestamp};
use crate::gate::baseline::{BaselinePeriod, Discovery, ObservedPods, TrafficFinding};
use crate::gate::finding::Finding;
use crate::gate::measure::{format_number, parse_request_counts};
use crate::gate::sample::{CheckPhase, RECOVERY_PASSES};
use crate::gate::{
    CheckProgress, GateId, Measurement, Metric, Query, RateLimits, Requests, Rule, Sample, SampleKey, Samples,
    SeriesHistory,
};
use crate::model::Run;

/// Ends the evidence of a ratio that is empty although its denominator is not.
const EMPTY_NUMERATOR: &str =
    "the denominator has data, so write (NUMERATOR or vector(0)) / DENOMINATOR if a missing series means zero";

/// The measurements to take now, and the time at which the next one is due.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DueMeasurements {
    /// The measurements to take now.
    pub requests: Vec<MeasurementRequest>,
    /// The series of earlier gates that are no longer measured. Their samples may be deleted.
    pub obsolete: Vec<SampleKey>,
    /// The time at which the next measurement after `requests` is due, or `None` if no gate is active.
    pub next_at: Option<Timestamp>,
    /// Like `next_at`, but only for the series of updated members, and so without preflights.
    pub next_series_at: Option<Timestamp>,
}

impl DueMeasurements {
    /// Ensures that the measurements are computed again no later than `at`.
    pub(super) fn wake_at(&mut self, at: Timestamp) {
        self.next_at = self.next_at.into_iter().chain([at]).min();
    }
}

/// A request to take one measurement.
#[derive(Clone, Debug, PartialEq)]
pub struct MeasurementRequest {
    /// The series.
    pub key: SampleKey,
    /// The gate that the measurement counts toward.
    pub gate: GateId,
    /// The stage of the measured members, which the run may have left.
    pub stage: StageName,
    /// The 1-based step number under which the history lists the measurement.
    pub(crate) step_number: usize,
    /// The analysis that the gate is a part of.
    pub(crate) analysis: GateId,
    /// The number of success rate series that could fail the run.
    pub(crate) rate_count: u32,
    /// The seconds after a pass during which one blip can explain failures, so that they do not count.
    pub(crate) blip_seconds: i64,
    /// Whether a later run may have caused a failure, which then does not count against the failure limit.
    pub(crate) is_ambiguous: bool,
    /// The revision being measured.
    pub revision: Revision,

    /// The queries to run. The measurement needs one result per query.
    pub queries: Vec<Query>,
    /// The purposes of the last queries, which follow those of the metric's rule.
    pub(crate) extra_roles: Vec<QueryRole>,
    pub(crate) context: SeriesContext,
    /// The evaluation time of the queries. It is earlier than that of its round if the data is late, and for the baseline of an
    /// unchanged cluster.
    pub at: Timestamp,
    /// The time by which a preflight is evaluated before its round, because the data is late.
    pub lag: TimeDelta,
    /// The queries to run first. [`Self::check_data`] reads their results.
    pub data_checks: Vec<DataCheck>,
    /// The seconds for which the revision has been measurable. A longer query range would include earlier data.
    pub window_seconds: i64,
    /// The reason why the queries must not be sent, if their ranges would not measure the new revision (rule 25).
    pub range_violation: Option<String>,
    pub(crate) purpose: RequestPurpose,
    /// Why there are no queries, if a placeholder has no value.
    pub(crate) unresolved: Option<String>,
}

/// The purpose of a query that only some measurements need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueryRole {
    /// Counts the requests without a client or server error.
    Successful,
    /// Counts the requests of the last day.
    Lookback,
    /// Searches for the workload's instrumentation.
    Discovery,
    /// Measures a cluster without the revision, or the old pods beside a canary.
    Control,
    /// Measures the pods of a series before their canary: `good`, `total`, `successful` and `duration`.
    Earlier,
    /// Evaluates the denominator of a ratio that was empty.
    Denominator,
    /// Counts the good requests, and then all requests, in the later half of the window.
    Recent,
    /// Takes a baseline that no update waits for.
    Baseline,
}

/// What a measurement needs to know about its series.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
// The flags are independent facts.
#[allow(clippy::struct_excessive_bools)]
pub(crate) struct SeriesContext {
    pub run: RunId,
    pub discovery: Discovery,
    pub baseline: Option<BaselinePeriod>,
    /// Whether the baseline was so old at the update that the time of day can explain any difference.
    pub is_baseline_stale: bool,
    /// Whether a drop in traffic holds the run.
    pub may_hold: bool,
    /// Whether it is a finding if the requests stop at a later time.
    pub expects_requests: bool,
    /// Whether the revision is accepted, and the measurement belongs to its rollback window (rule 58).
    pub is_in_window: bool,
    /// Whether the member lacks the revision (rule 92).
    pub is_unchanged: bool,
    /// Whether the member has passed, and nothing waits for its verdict, so that a short burst is tolerated (rule 83).
    pub has_passed: bool,
    /// Whether a failure only holds the run, and therefore ends when the series recovers (rule 83).
    pub can_recover: bool,
    /// The number of updated members on which the workload is slow, if it is on this one.
    pub slow_members: u32,
    /// The number of updated members that have a baseline for its duration.
    pub timed_members: u32,
    /// Whether the pods have replaced a pod canary that has passed.
    pub is_promoted: bool,
    /// The time at which the member was assigned the pods that are measured. Earlier samples are of other pods.
    pub assigned_at: Timestamp,
    /// Set once the pause has ended, to the number of measurements with which the series passes it.
    pub required_measurements: Option<u32>,
    /// The limit of the workload's pod canary.
    pub pod_limit: Option<crds::IntOrPercent>,
    pub scope: PodScope,
    /// How the measured pods relate to those of the baseline.
    pub pods: ObservedPods,
    /// The requests to a whole workload in the last window before its canary, if it had any.
    pub before_update: Option<Requests>,
    /// Whether the canary is expected to get so few requests that only gross faults are checked (rule 90).
    pub is_quiet: bool,
    /// The length of the pause, if a quiet canary may pass it.
    pub quiet_pause_seconds: Option<f64>,
    /// Whether the member is unreachable, so that the sample is stored apart from its others (rule 37).
    pub is_unreachable: bool,
}

/// What the results of a request are used for.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum RequestPurpose {
    Measure(Box<Metric>),
    /// The results are not compared with a condition.
    Preflight(PreflightCheck),
    /// The request cancels a check whose gate has ended.
    Cancel,
}

/// What the preflight of one member checks.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PreflightCheck {
    /// Identifies the source and the queries, so that a result for other queries does not count.
    pub hash: String,
    /// The metric of each query.
    pub metrics: Vec<PreflightMetric>,
    /// Why alerts for the member could be missed, if its watchdog is overdue.
    pub missing_watchdog: Option<String>,
    pub probes: Vec<BaselineProbe>,
    /// The indices in `probes` of the default gate's workloads.
    pub default_gate: std::ops::Range<usize>,
}

/// The metric that a query of a preflight belongs to.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PreflightMetric {
    pub name: String,
    pub requires_one_series: bool,
    /// See [`Metric::is_implied`].
    pub is_implied: bool,
    /// Whether the metric measures several workloads, of which only one has to serve requests.
    pub has_optional_workloads: bool,
    /// The purpose of the query, unless it is one of the metric's rule. Only those are expected to return series.
    pub role: Option<QueryRole>,
}

impl PreflightMetric {
    /// Returns what is wrong with a result. `Fail` is a rejected query, `Inconclusive` an unreachable source and
    /// `NoData` an empty result.
    fn find_problem(&self, result: &QueryResult) -> Option<(Verdict, String)> {
        let name = &self.name;
        match result {
            // The denominator is cut out of the query's text, so it may be no valid query.
            _ if self.role == Some(QueryRole::Denominator) => None,
            // No update waits for these queries.
            _ if self.role == Some(QueryRole::Baseline) => None,
            // A source that rejects these queries leaves the member without a baseline, but can still measure it.
            QueryResult::Values(_) | QueryResult::Failed(_) if self.role.is_some() => None,
            QueryResult::Failed(reason) => Some((Verdict::Fail, format!("{name}: {reason}"))),
            QueryResult::Unavailable(reason) => Some((Verdict::Inconclusive, format!("{name}: {reason}"))),
            QueryResult::Labels(_)
            | QueryResult::Running(_)
            | QueryResult::Finished(..)
            | QueryResult::Diagnosed(_) => None,
            QueryResult::Values(values) if values.is_empty() => {
                (!self.is_implied).then(|| (Verdict::NoData, name.clone()))
            }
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
    /// Returns whether the default gate would lack series for a workload that it needs.
    fn lacks_series(&self, results: &[QueryResult]) -> bool {
        let mut probes = self.probes.get(self.default_gate.clone()).unwrap_or_default().iter();
        let Some(first) = probes.clone().next() else { return false };
        if self.metrics.get(first.queries.start).is_some_and(|metric| metric.has_optional_workloads) {
            return probes.all(|probe| probe.has_no_series(results));
        }
        probes.any(|probe| probe.has_no_series(results))
    }

    /// Returns the worst result and the index of the first query that has it.
    fn measure(&self, results: &[QueryResult]) -> (Measurement, Option<usize>) {
        let has_series = |name: &String| {
            let mut own =
                results.iter().zip(&self.metrics).filter(|(_, metric)| metric.name == *name && metric.role.is_none());
            own.any(|(result, _)| result.values().is_ok_and(|values| !values.is_empty()))
        };
        let find = |wanted: Verdict| {
            let found = results.iter().zip(&self.metrics).enumerate().filter_map(|(index, (result, metric))| {
                let (verdict, detail) = metric.find_problem(result)?;
                // If the web server of a chart has series, its worker needs none (rule 26).
                if verdict == Verdict::NoData && metric.has_optional_workloads && has_series(&metric.name) {
                    return None;
                }
                let is_denominator = |next: &PreflightMetric| next.role == Some(QueryRole::Denominator);
                let has_denominator = verdict == Verdict::NoData
                    && self.metrics.get(index + 1).is_some_and(is_denominator)
                    && results.get(index + 1).and_then(QueryResult::first_number).is_some();
                let hint = if has_denominator { format!("; {EMPTY_NUMERATOR}") } else { String::new() };
                (verdict == wanted).then(|| (index, format!("metric {detail}{hint}")))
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
    pub(crate) fn new(run: &Run, key: SampleKey, gate: GateId, purpose: RequestPurpose, at: Timestamp) -> Self {
        Self {
            key,
            gate,
            stage: run.stage_name().clone(),
            step_number: run.step_number(),
            analysis: gate,
            rate_count: 1,
            blip_seconds: 0,
            is_ambiguous: false,
            revision: run.revision.clone(),
            queries: Vec::new(),
            extra_roles: Vec::new(),
            context: SeriesContext { run: run.id, ..SeriesContext::default() },
            at,
            lag: TimeDelta::ZERO,
            data_checks: Vec::new(),
            window_seconds: 0,
            range_violation: None,
            purpose,
            unresolved: None,
        }
    }

    /// Returns the metric, unless the request is a preflight or a cancellation.
    pub(crate) fn metric(&self) -> Option<&Metric> {
        if let RequestPurpose::Measure(metric) = &self.purpose { Some(metric) } else { None }
    }

    /// Returns the results of the queries with this role.
    pub(super) fn results_of<'r>(
        &'r self,
        role: QueryRole,
        results: &'r [QueryResult],
    ) -> impl Iterator<Item = &'r QueryResult> {
        let extra = results.iter().skip(self.queries.len().saturating_sub(self.extra_roles.len()));
        extra.zip(&self.extra_roles).filter(move |(_, other)| **other == role).map(|(result, _)| result)
    }

    /// Returns the sample of the series, updated with the results of all queries. `None` if a canceled check has none.
    pub fn record_results(&self, before: &Samples, results: &[QueryResult]) -> Option<(SampleKey, Sample)> {
        if self.context.is_unreachable {
            let (request, before) = self.as_reachable(before);
            return request.record_results(&before, results).map(|(key, sample)| (unreachable_key(&key), sample));
        }
        if let Some(reason) = &self.unresolved {
            return Some(self.record_measurement(before, &Measurement::inconclusive(reason)));
        }
        let sample = match &self.purpose {
            RequestPurpose::Measure(metric) => match self.refine_context(results) {
                Ok(None) => self.record_metric(metric, before, results),
                Ok(Some(context)) => Self { context, ..self.clone() }.record_metric(metric, before, results),
                Err(measured) => return Some(self.record_measurement(before, &measured)),
            },
            RequestPurpose::Preflight(check) => self.record_preflight(check, before, results),
            RequestPurpose::Cancel => return self.record_cancellation(before, results),
        };
        Some((self.key.clone(), sample))
    }

    /// Returns the request and the samples with which the series of an unreachable member is recorded like any other.
    fn as_reachable(&self, before: &Samples) -> (Self, Samples) {
        let latest = find_sample(before, &self.key, true).map(|sample| (self.key.clone(), sample.clone()));
        let context = SeriesContext { is_unreachable: false, ..self.context };
        (Self { context, ..self.clone() }, latest.into_iter().collect())
    }

    fn record_metric(&self, metric: &Metric, before: &Samples, results: &[QueryResult]) -> Sample {
        if let Rule::SuccessRate { minimum, min_requests, .. } = metric.rule {
            let limits = RateLimits { minimum, min_requests, series: self.rate_count };
            return self.record_rate(metric, limits, before, results);
        }
        if let Some(max_slowdown) = metric.rule.max_slowdown() {
            let mut history = self.history(before);
            let measured = self.measure_duration(metric, max_slowdown, &mut history, results);
            return self.record_passed_pause(self.next_sample(before, history, measured).with_undecided());
        }
        self.record_value_or_check(metric, before, results)
    }

    /// Records a query with a condition, a Job or a web check.
    fn record_value_or_check(&self, metric: &Metric, before: &Samples, results: &[QueryResult]) -> Sample {
        let mut check = if metric.rule.runs_once() { self.check_progress(results) } else { None };
        let own = results.get(..results.len().saturating_sub(self.extra_roles.len())).unwrap_or_default();
        let mut measured = metric.rule.measure(own);
        if let Some(check) = &mut check {
            let previous = Sample::if_in_gate(before.get(&self.key), self.gate, &self.revision);
            check.record_diagnosis(previous, own, &mut measured);
        }
        let has_denominator = self.results_of(QueryRole::Denominator, results).any(|one| one.first_number().is_some());
        if has_denominator && own == [QueryResult::Values(Vec::new())] {
            measured.detail = format!("{}; {EMPTY_NUMERATOR}", measured.detail);
        }
        // A quiet canary may get no request at all, and a later pause measures its whole cluster (rule 90).
        if self.context.is_quiet && self.context.scope == PodScope::Canary && measured.verdict == Verdict::NoData {
            measured = Measurement::new(Verdict::Pass, &format!("not checked: {}", measured.detail));
        }
        if let Some(value) = self.context.baseline.and_then(|baseline| baseline.value)
            && matches!(measured.verdict, Verdict::Pass | Verdict::Fail)
        {
            measured.detail = format!("{}; baseline {}", measured.detail, format_number(value));
        }
        Sample { check, ..self.next_sample(before, self.history(before), measured) }
    }

    fn record_rate(&self, metric: &Metric, limits: RateLimits, before: &Samples, results: &[QueryResult]) -> Sample {
        let mut history = self.history(before);
        let (measured, is_burst) = self.measure_rate(metric, limits, &mut history, results);
        let mut sample = self.count_sample(before, history, measured, is_burst);
        if history.traffic.finding == TrafficFinding::Refused && sample.verdict == Verdict::Fail {
            // `good` includes client errors, so it does not show this failure. Show `successful` and `total` instead.
            let queries: Vec<Query> = self.queries.iter().skip(1).take(2).rev().cloned().collect();
            sample.queries = Sample::store_queries(&queries);
        }
        let sample = self.record_passed_pause(sample);
        let has_no_requests = parse_request_counts(results).is_ok_and(|window| window.total <= 0.0);
        if has_no_requests && !self.context.is_quiet { sample } else { sample.with_undecided() }
    }

    fn record_passed_pause(&self, mut sample: Sample) -> Sample {
        let is_complete = self.context.required_measurements.is_some_and(|count| sample.count_with_data() >= count);
        if is_complete && sample.verdict == Verdict::Pass {
            sample.history.passed_pause = Some(self.gate.started_at);
        }
        sample
    }

    /// Returns the evidence that this measurement adds to. A promotion or a retry restarts it (rules 90 and 93).
    fn history(&self, before: &Samples) -> SeriesHistory {
        let pod_limit = self.context.pod_limit;
        let stored = before.get(&self.key).filter(|sample| sample.is_of_pods(self.context.assigned_at, pod_limit));
        if let Some(latest) = Sample::if_in_analysis(stored, self.analysis, &self.revision) {
            // A measurement that cannot be evaluated sets no finding. It confirms no pass, and ends no doubt.
            return SeriesHistory { finding: latest.history.finding.max(Finding::Pending), ..*latest.history };
        }
        // If the analysis restarts at night, the traffic of the day is no longer the usual one.
        let same_update = stored
            .filter(|sample| sample.revision == self.revision && sample.gate.run.is_at_or_after(self.context.run));
        let mut traffic = same_update.map(|sample| sample.history.traffic).unwrap_or_default();
        // If a rollback window is reopened at night, the samples that showed the traffic after the update are gone.
        traffic.has_served |= same_update.is_none() && self.context.has_passed;
        SeriesHistory { analysis: self.analysis, traffic, pod_limit, ..SeriesHistory::default() }
    }

    /// Like [`Self::count_sample`], but excuses a blip (rule 23) or a burst on a member that has passed (rule 83).
    fn next_sample(&self, before: &Samples, mut history: SeriesHistory, measured: Measurement) -> Sample {
        let is_blip =
            history.passed_at.is_some_and(|passed_at| self.at < passed_at + TimeDelta::from_secs(self.blip_seconds));
        let mut is_burst = false;
        if self.context.has_passed && self.metric().is_some_and(Metric::tolerates_blips) {
            if measured.verdict == Verdict::Pass {
                history.bursts.record_recovery();
            }
            history.bursts.end_if_over(self.at, self.at);
            is_burst = measured.verdict == Verdict::Fail && history.bursts.excuses(self.at);
        }
        self.count_sample(before, history, measured, is_blip || is_burst)
    }

    /// Returns the sample with one more measurement. A failure that `is_excused` does not count against the limit.
    fn count_sample(
        &self,
        before: &Samples,
        mut history: SeriesHistory,
        measured: Measurement,
        is_excused: bool,
    ) -> Sample {
        // If staging fails after prod has passed, ten passes of staging end the hold (rule 83).
        if self.context.can_recover && history.passes + 1 >= RECOVERY_PASSES && measured.verdict == Verdict::Pass {
            history.failures = 0;
        }
        if measured.verdict != Verdict::Fail || !(is_excused || self.is_ambiguous) {
            history.count(measured.verdict, self.at, self.metric().map_or(0, Metric::failure_limit));
        }
        // An inconclusive measurement that counted nothing had no usable result, as when the source is down.
        if measured.verdict == Verdict::Inconclusive && history.counted_at != Some(self.at) {
            history.errored_at = self.at;
        }
        let previous = before.get(&self.key).filter(|sample| sample.at >= self.context.assigned_at);
        Sample {
            history: history.into(),
            ..Sample::with_measurement(previous, self.gate, &self.revision, measured, &self.queries, self.at)
        }
    }

    /// Returns whether the results are those of a success rate that is below its minimum, according to two separate
    /// queries. The built-in `good` and `total` are sent as one.
    pub fn is_failed_rate(&self, results: &[QueryResult]) -> bool {
        if self.queries.first().is_some_and(|good| good.count.is_some()) {
            return false;
        }
        let Some(Rule::SuccessRate { minimum, .. }) = self.metric().map(|metric| &metric.rule) else { return false };
        parse_request_counts(results).is_ok_and(|window| window.exceeds(1.0 - minimum.ratio()))
    }

    /// Returns the state of the request's check after this operation, with the handle that polls or cancels it.
    fn check_progress(&self, results: &[QueryResult]) -> Option<Box<CheckProgress>> {
        let check = self.queries.first()?.check.as_deref()?;
        let handle = Check { spec: check.spec.to_handle(), ..check.clone() };
        Some(Box::new(CheckProgress {
            handle,
            phase: CheckPhase::after(check.operation, results.first()),
            diagnosis: None,
        }))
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

    /// Records that the cluster has no recent sample for a series of a preflight.
    pub(super) fn mark_without_data(&mut self, series: &str) {
        let RequestPurpose::Preflight(check) = &mut self.purpose else { return };
        for probe in check.probes.iter_mut().filter(|probe| probe.series == series) {
            probe.lacks_recent_data = true;
        }
    }

    fn record_preflight(&self, check: &PreflightCheck, before: &Samples, results: &[QueryResult]) -> Sample {
        let (measured, index) = check.measure(results);
        let index = index.filter(|index| self.queries.get(*index).is_some_and(|query| query.check.is_none()));
        let query = index.and_then(|index| self.queries.get(index..=index)).unwrap_or_default();
        // The counts are those of consecutive attempts with one result.
        let is_repeated = |sample: &&Sample| sample.preflight_hash == check.hash && sample.verdict == measured.verdict;
        let before = before.get(&self.key).filter(is_repeated);
        let mut sample =
            Sample::with_measurement(before, self.gate, &self.revision, measured, query, self.at + self.lag);
        sample.lag_seconds = u32::try_from(self.lag.as_secs_ceil()).unwrap_or(u32::MAX);
        sample.preflight_hash.clone_from(&check.hash);
        sample.total_is_empty = check.lacks_series(results);
        let has_error = matches!(sample.verdict, Verdict::Fail | Verdict::Inconclusive);
        for probe in &check.probes {
            let (mut baseline, needs_repeat) =
                if has_error { (probe.unread(), false) } else { probe.read(results, self.at) };
            if sample.total_is_empty && !needs_repeat {
                baseline.mismatch = probe.find_mismatch(results, self.at).map(Box::new);
            }
            sample.baselines.insert(probe.series.clone(), baseline);
            if needs_repeat {
                // Without its hash, the sample matches no queries, so the preflight is due again at once.
                sample.preflight_hash.clear();
            }
        }
        sample
    }

    /// Returns the sample updated with a precomputed measurement, for when no query was sent.
    pub fn record_measurement(&self, before: &Samples, measured: &Measurement) -> (SampleKey, Sample) {
        if self.context.is_unreachable {
            let (request, before) = self.as_reachable(before);
            return (unreachable_key(&self.key), request.record_measurement(&before, measured).1);
        }
        (self.key.clone(), self.next_sample(before, self.history(before), measured.clone()))
    }
}
