//! The sentences that describe measurements, findings and actions. No decision reads them.

use std::collections::BTreeSet;

use crds::Verdict;

use super::AnalysisRun;
use super::excuses::Excuse;
use super::run::Subject;
use super::series::{PodScope, Series, format_workload};
use super::unchanged::UnchangedSample;
use crate::common::{MemberName, TimeDelta, format};
use crate::gate::baseline::{BaselinePeriod, DurationMeasurement, Responses};
use crate::gate::finding::Finding;
use crate::gate::measure::{format_number, format_rate, format_seconds};
use crate::gate::{Gate, Metric, QueryEvidence, RateLimits, SampleKey};
use crate::model::{Inputs, Run};

/// Ends the evidence of a success rate that only the minimum applies to.
pub(crate) const NO_BASELINE: &str = "; no baseline";
/// Ends the description of a failure that holds an earlier run of a pipeline instead of rejecting it.
pub(super) const AMBIGUOUS_SUFFIX: &str =
    "; it names no cluster, so a later revision may be the cause. If it is not, roll this one back";

impl Series<'_> {
    /// Formats the message for a query that finds no requests to a healthy workload.
    fn describe_no_requests(&self) -> String {
        let location = self.key.member.as_ref().map(|member| format!(" on cluster {member}")).unwrap_or_default();
        let workload = self.workload.as_ref().map_or_else(|| format::workload(&self.run.payload), format_workload);
        let pods = if self.scope == PodScope::Canary { "the canary pods of " } else { "" };
        let failures = self.latest.map(|latest| latest.history.rate.describe_earlier_failures()).unwrap_or_default();
        format!("no requests to {pods}{workload} found{location}{failures}")
    }

    /// Formats where the series is measured, such as " on cluster staging". A fleet-wide series names its stage.
    fn format_location(&self) -> String {
        let cluster = match (&self.key.member, &self.run.stage_at(self.stage).name) {
            (Some(cluster), _) => format!(" on cluster {cluster}"),
            (None, stage) if stage.is_empty() => String::new(),
            (None, stage) => format!(" in stage {stage}"),
        };
        let workload = self.workload.as_ref().filter(|_| self.has_siblings);
        let workload = workload.map(|workload| format!(" for {}", format_workload(workload))).unwrap_or_default();
        let is_in_window = self.subject == Subject::Window && self.run.is_finished();
        let period = if is_in_window { " during the rollback window" } else { "" };
        let pods = match self.scope {
            PodScope::Updated => "",
            PodScope::Mixed => " across the canary and the old pods",
            PodScope::Canary => " in the pod canary",
        };
        format!("{workload}{pods}{cluster}{period}")
    }

    /// Formats the latest measurement: "metric latency passed on cluster staging (0.1, expected value < 0.25)".
    pub(super) fn describe(&self) -> String {
        let text = self.describe_sample();
        match self.data_end.filter(|data| data.is_late() && !data.is_too_old()) {
            Some(data) => format!("{text}; its data is {} late", format::duration(data.lag().as_secs())),
            None => text,
        }
    }

    fn describe_sample(&self) -> String {
        let name = &self.metric.name;
        let location = self.format_location();
        let Some(sample) = self.sample else { return format!("metric {name} has not been measured{location} yet") };
        if sample.total_is_empty && !sample.queries.is_empty() {
            return format!("metric {name} has no data: {}", self.describe_no_requests());
        }
        let outcome = match sample.verdict {
            _ if self.is_running() => "is running",
            Verdict::Pass => "passed",
            Verdict::Fail => "failed",
            Verdict::Inconclusive => "is inconclusive",
            Verdict::NoData if self.has_failures() => "has failures, but too few requests for a verdict",
            Verdict::NoData => "has no data",
        };
        let is_excused = self.is_ambiguous && sample.verdict == Verdict::Fail;
        let doubt = if is_excused { AMBIGUOUS_SUFFIX } else { "" };
        format!("metric {name} {outcome}{location} ({}){doubt}", sample.detail)
    }

    /// Formats the latest measurement in any gate, without its verdict: "metric mean-duration on cluster staging (mean 40ms,
    /// baseline 20ms)".
    pub(crate) fn describe_latest(&self) -> String {
        let detail = self.latest.map_or("", |latest| &latest.detail);
        format!("metric {}{} ({detail})", self.metric.name, self.format_location())
    }

    /// Formats a series that exceeded its failure limit: "metric success-rate failed on cluster staging (96.96%,
    /// minimum 99.5%, 998 requests)".
    pub(crate) fn describe_failure(&self) -> String {
        let Some(sample) = self.latest else { return self.describe() };
        let limit = self.metric.failure_limit();
        let prefix = if sample.verdict == Verdict::Fail { "" } else { "latest measurement: " };
        let counts = if limit > 0 {
            format!("; {} failed measurements, {limit} allowed", self.failure_count())
        } else {
            String::new()
        };
        let circumstance = match (self.is_unreachable, &self.key.member) {
            (true, Some(_)) => " while its agent was unreachable",
            (true, None) => " while the agents were unreachable",
            (false, _) if self.judged_member().is_some() && self.attempt.has_failed_once() => {
                ", for the second time in this run"
            }
            (false, _) => "",
        };
        let location = self.format_location();
        format!("metric {} failed{location} ({prefix}{}{counts}){circumstance}", self.metric.name, sample.detail)
    }

    /// Formats a series that has not failed, but still lacks some of its `required` measurements.
    pub(super) fn describe_progress(&self, required: u32) -> String {
        if self.metric.rule.runs_once() {
            return self.describe();
        }
        format!("{}; {} of {required} measurements taken", self.describe(), self.count_with_data().min(required))
    }
}

/// Formats the message for a gate that has passed, quoting the first series, success rate and duration.
pub(super) fn describe_pass(
    active: &AnalysisRun<'_>,
    all_series: &[Series<'_>],
    undecided: &BTreeSet<MemberName>,
) -> String {
    let duration = all_series.iter().skip(1).find(|series| series.metric.rule.max_slowdown().is_some());
    // The message must say if only gross faults were checked.
    let quiet = all_series.iter().find(|series| series.is_quiet && series.metric.rule.is_success_rate());
    let rate = quiet.or_else(|| all_series.iter().find(|series| series.metric.rule.is_success_rate()));
    let other = all_series.first().filter(|series| !series.metric.rule.is_success_rate());
    let mut parts: Vec<String> = [other, rate, duration].into_iter().flatten().map(Series::describe).collect();
    if all_series.len() > parts.len() {
        parts.push(format!("{} more series passed", all_series.len() - parts.len()));
    }
    parts.extend(describe_idle_workloads(active, all_series));
    parts.extend(describe_untimed_members(active, all_series));
    let mut rates = active.gate.metrics.iter().filter(|metric| metric.rule.is_success_rate());
    parts.extend(rates.find_map(|rate| describe_skipped_checks(&active.gate, rate)));
    if !undecided.is_empty() {
        let names = format::named_clusters(&Vec::from_iter(undecided));
        parts.push(format!("undecided on {names}, but most clusters and the pooled rate pass"));
    }
    parts.join("; ")
}

/// Names the checks of the default gate that a success rate lacks by its settings.
pub(crate) fn describe_skipped_checks(gate: &Gate, rate: &Metric) -> Option<String> {
    // The built-in queries beside a user's own make up for what those lack.
    let built_in = gate.metrics.iter().find(|metric| metric.built_in.is_some() && metric.rule.is_success_rate());
    let is_timed = built_in.into_iter().chain([rate]).any(|one| gate.duration_of(one).is_some() && one.is_per_member());
    let text = match (built_in.is_some(), is_timed) {
        (true, true) => return None,
        (true, false) => "duration not checked: maxSlowdown is Unlimited",
        (false, true) => "client errors and traffic not checked: good and total replace the built-in queries",
        (false, false) => {
            "duration, client errors and traffic not checked: good and total replace the built-in queries"
        }
    };
    Some(text.to_owned())
}

/// Names the workloads that were judged on no member.
fn describe_idle_workloads(active: &AnalysisRun<'_>, all_series: &[Series<'_>]) -> Option<String> {
    let rate = all_series.iter().find(|series| series.is_optional())?;
    let mut idle = active.run.workloads_of(rate.metric, rate.variant);
    idle.retain(|workload| all_series.iter().all(|series| series.workload != *workload));
    let names: Vec<String> = idle.iter().flatten().map(format_workload).collect();
    (!names.is_empty()).then(|| format!("too few requests to judge {}", names.join(", ")))
}

/// Names the members whose duration the gate would check if they had a baseline for it.
fn describe_untimed_members(active: &AnalysisRun<'_>, all_series: &[Series<'_>]) -> Option<String> {
    let duration = active.gate.metrics.iter().find(|metric| metric.rule.max_slowdown().is_some())?;
    let rates = all_series.iter().filter(|series| series.metric.name == duration.rate_name());
    let untimed = rates.filter(|series| series.baseline.is_none_or(|baseline| baseline.duration.is_none()));
    let members: BTreeSet<_> = untimed.filter_map(Series::judged_member).collect();
    let names = format::named_clusters(&Vec::from_iter(&members));
    (!members.is_empty())
        .then(|| format!("duration not checked on {names}: too few successful requests before the update"))
}

/// Says that the unchanged clusters fail, quoting the worst of them.
pub(super) fn describe_spreading(unchanged: &UnchangedSample<'_>) -> String {
    let worst = unchanged.members.iter().rev().filter_map(|member| unchanged.find_worst(member));
    let example = worst.max_by_key(|(_, sample)| sample.history.finding).map(|(key, sample)| {
        format!(
            ": metric {} on cluster {} ({})",
            metric_name(&key),
            key.member.clone().unwrap_or_default(),
            sample.detail
        )
    });
    format!(
        "most clusters without the revision have begun to fail since the first update{}",
        example.unwrap_or_default()
    )
}

/// Describes the measurement for which a member has rolled back, and returns its queries.
pub(super) fn describe_earlier_failure(member: &MemberName, run: &Run, inputs: &Inputs) -> (String, QueryEvidence) {
    let mut own = inputs.samples.iter().filter(|(key, _)| key.member.as_ref() == Some(member));
    let (text, evidence) =
        match own.find(|(_, sample)| sample.history.has_failed && sample.history.analysis == run.analysis_id()) {
            Some((key, sample)) => (
                format!("metric {} failed on cluster {member} ({})", metric_name(key), sample.detail),
                sample.query_evidence(),
            ),
            None => (format!("cluster {member} failed the analysis and was rolled back"), QueryEvidence::default()),
        };
    (text, QueryEvidence { member: Some(member.clone()), ..evidence })
}

/// Returns the name of the metric in a key, without its workload and its pods.
fn metric_name(key: &SampleKey) -> &str {
    key.metric.split(':').next().unwrap_or_default()
}

pub(super) fn describe_excuse(excuse: Excuse) -> String {
    let tolerate = |cause: &str, remaining: TimeDelta| {
        format!("this may be {cause}, and is tolerated for another {}", format::duration(remaining.as_secs_ceil()))
    };
    match excuse {
        Excuse::OldPodsFailToo(old) => {
            format!("the old pods are at {}, so the revision may not be the cause", format_rate(old.success_rate()))
        }
        Excuse::FailedBeforeCanary(before) => {
            format!("these pods were at {} before the canary", format_rate(before.success_rate()))
        }
        Excuse::Burst => "tolerated unless it lasts over 10m, recurs or falls below 95%".to_owned(),
        Excuse::Recovering => "it was above that a moment ago".to_owned(),
        Excuse::WarmUp(remaining) => tolerate("a warm-up", remaining),
        Excuse::Spike(remaining) => tolerate("temporary", remaining),
        Excuse::RoutineSpike => "few clusters are slower, and this one was not at first".to_owned(),
        Excuse::OldPodsAreSlowToo => "pods without the revision are slower too".to_owned(),
        Excuse::OldBaseline => "the baseline is from another time of day".to_owned(),
        Excuse::UnchangedAreSlowToo => "clusters without the revision are slower too".to_owned(),
        Excuse::BeganAfterPass => {
            "this began after the cluster had passed, and no cluster without the revision is left to compare with"
                .to_owned()
        }
        Excuse::MostAreNotSlow => "most updated clusters are not slower".to_owned(),
        Excuse::NoOtherIsSlow => "it was fast after its update, and no other cluster is slower".to_owned(),
    }
}

/// Formats a duration as "mean 40ms, baseline 20ms", with the limit and the `excuse` or the advice if it is too slow.
pub(super) fn describe_duration(measured: &DurationMeasurement, finding: Finding, excuse: Option<Excuse>) -> String {
    let summary = format!("mean {}, baseline {}", format_seconds(measured.duration), format_seconds(measured.baseline));
    if finding == Finding::Passing {
        return summary;
    }
    let advice = || "raise that if this is intended, or set initialDelay for a long warm-up".to_owned();
    format!(
        "{summary}, analysis.successRate.maxSlowdown is {}x; {}",
        measured.max_slowdown,
        excuse.map_or_else(advice, describe_excuse)
    )
}

/// Compares the successful requests with their `usual_rate` per second.
pub(super) fn describe_traffic(responses: Responses, usual_rate: f64, has_new_client_errors: bool) -> String {
    let Responses { seconds, total, successful, client_errors } = responses;
    let rate = |per_second: f64| format_number((per_second * 100.0).round() / 100.0);
    let comparison =
        format!("{} successful requests per second, baseline {}", rate(successful / seconds), rate(usual_rate));
    if client_errors > successful || has_new_client_errors {
        return format!(
            "{} of {} requests got client errors; {comparison}",
            format_rate(client_errors / total),
            total.round()
        );
    }
    comparison
}

/// Describes the success rate before the update, as a suffix for the evidence.
pub(super) fn describe_baseline(
    metric: &Metric,
    baseline: Option<&BaselinePeriod>,
    limits: RateLimits,
    verdict: Verdict,
) -> String {
    let Some(BaselinePeriod { requests, duration, .. }) = baseline else {
        return if metric.built_in.is_some() { NO_BASELINE } else { "" }.to_owned();
    };
    let is_below = verdict != Verdict::Pass && requests.exceeds(1.0 - limits.minimum.ratio());
    let missed = if is_below { ", so the previous version missed the minimum too" } else { "" };
    let untimed = if metric.built_in.is_some() && duration.is_none() { "; no baseline for the duration" } else { "" };
    format!("; baseline {}{missed}{untimed}", format_rate(requests.success_rate()))
}
