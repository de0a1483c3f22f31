//! One series of an active gate, with what is stored about it.

use std::sync::Arc;

use crds::{CopyOnWrite, MeasuredWorkload, PodGroup, Verdict};

use super::baselines::find_baseline;
use super::run::AnalysisRun;
use super::timing::TWO_SCRAPES;
use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::gate::baseline::{BaselinePeriod, COMPARABLE_FOR, Discovery};
use crate::gate::evidence::check::CheckPhase;
use crate::gate::{DataEnd, Metric, QueryEvidence, Sample, SeriesKey, SeriesName, View};
use crate::model::pod_canary::MeasuredCanary;
use crate::model::run::subject::Subject;
use crate::model::{Attempt, Inputs, RolloutState, Run};
use crate::planning::policy::policy_block;

/// The number of intervals after which a sample is too old to pass a gate.
const STALE_INTERVALS: i64 = 3;
/// The longest time that a slow source can add to that age. Without it, a round that takes longer would never pass a pause.
const MAX_DELAY: TimeDelta = TimeDelta::from_mins(10);

/// The pods that a series measures. During a pod canary, a workload has two series, so that neither hides the other (rule 90).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PodScope {
    /// All pods, which have one revision.
    #[default]
    Updated,
    /// The canary pods and the old pods together.
    Mixed,
    /// Only the canary pods.
    Canary,
}

/// One metric, and one member and workload if the metric selects them.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools)] // The flags are independent facts.
pub(crate) struct Series<'a> {
    /// The variant of the member. Empty without one.
    pub variant: &'a str,
    pub run: &'a Run,
    /// The index of the stage whose members are measured.
    pub stage: usize,
    pub subject: Subject,
    pub metric: Arc<Metric>,
    pub key: SeriesKey,
    pub workload: Option<MeasuredWorkload>,
    /// Whether the metric also has series for other workloads.
    pub has_siblings: bool,
    /// Whether the series also measures the members of a later run. It can then hold this run, but not reject it (rule 79).
    pub is_ambiguous: bool,
    /// The time since which the series has been measurable: when its member, or the last of its members, became
    /// healthy. During an update, it is the time of the assignment.
    pub since: Timestamp,
    /// The time at which the member was assigned the pods that are measured, or the epoch.
    pub assigned_at: Timestamp,
    /// The attempt of the member. `First` for a fleet-wide series.
    pub attempt: Attempt,
    /// The start of the measurement schedule. The first measurement is one interval later.
    pub first_at: Timestamp,
    /// The sample of the series in this gate.
    pub sample: Option<&'a Sample>,
    /// The latest sample of the series in any gate of this analysis.
    pub latest: Option<&'a Sample>,
    /// Where the member's data ended, if that has been late.
    pub data_end: Option<&'a DataEnd>,
    /// What the workload did on the member before its update.
    pub baseline: Option<BaselinePeriod>,
    /// Whether a user has accepted that the member differs from its baseline.
    pub is_waived: bool,
    pub scope: PodScope,
    /// The pod canary of the workload, unless the scope is `Updated`.
    pub canary: Option<MeasuredCanary>,
    /// The pods of the whole workload without those that drain, or `None` for all. Set only to render queries.
    pub pods: Option<CopyOnWrite<PodGroup>>,
    /// Whether the canary is expected to get so few requests that only gross faults are checked.
    pub is_quiet: bool,
}

impl Series<'_> {
    /// Returns whether the workload is one of several in the payload, and may therefore serve no requests (rule 26).
    pub(crate) fn is_optional(&self) -> bool {
        self.has_siblings && self.metric.workloads.is_empty()
    }

    /// Returns the member, if this is its success rate or its duration. The table judges these series (rule 92).
    pub(crate) fn judged_member(&self) -> Option<&MemberName> {
        self.key.member.as_ref().filter(|_| self.metric.rule.counts_requests())
    }

    /// Returns whether the series is measured at an earlier time, because its data is late.
    pub(crate) fn is_late(&self) -> bool {
        self.data_end.is_some_and(DataEnd::is_late)
    }

    /// Returns whether it is a finding if the requests or the data stop. The only requests in staging may be those of a load
    /// test, which ends with its pause.
    pub(crate) fn expects_requests(&self, active: &AnalysisRun<'_>) -> bool {
        match active.subject {
            Subject::Run => active.stage == self.run.stage_index || self.baseline.is_some(),
            Subject::CatchUp => true,
            Subject::Window => false,
        }
    }

    /// Returns whether the member is unreachable, or all of them for a fleet-wide series (rule 37).
    pub(crate) fn is_unreachable(&self) -> bool {
        self.key.view == View::Unreachable
    }

    /// Returns whether the member's pods are still being replaced (rule 23).
    pub(crate) fn is_updating(&self) -> bool {
        self.key.view == View::Updating
    }

    /// Returns whether the series may lack data. A cluster that has just joined often has no users yet, whatever the metric.
    pub(crate) fn is_implied(&self) -> bool {
        self.metric.is_implied || self.subject == Subject::CatchUp
    }

    /// Returns the name of the success rate series of this workload.
    pub(crate) fn rate_series(&self) -> SeriesName {
        SeriesName { metric: self.metric.rate_name().into(), workload: self.key.name.workload.clone() }
    }

    /// Returns what is known about the workload's instrumentation on an updated member.
    pub(crate) fn discovery(&self, member: &MemberName, state: &RolloutState, inputs: &Inputs) -> Discovery {
        if self.metric.built_in.is_none() {
            return Discovery::default();
        }
        let rate = SeriesKey { name: self.rate_series(), member: Some(member.clone()), ..self.key };
        let measured =
            inputs.evidence.latest_sample(&rate).filter(|sample| sample.gate.run.is_at_or_after(self.run.id));
        let before = find_baseline(self.run, member, &rate.name, state, inputs).map(|baseline| baseline.discovery);
        let is_usable = |found: &Discovery| *found != Discovery::default() && self.metric.accepts(*found);
        measured.map(|sample| sample.history.discovery).into_iter().chain(before).find(is_usable).unwrap_or_default()
    }

    /// Returns whether the baseline was already old at the member's update, as when that replaced a revision on hold.
    pub(crate) fn is_baseline_stale(&self, state: &RolloutState) -> bool {
        let record = self.key.member.as_ref().and_then(|member| state.members.get(member));
        record
            .zip(self.baseline)
            .is_some_and(|(record, baseline)| record.assigned_at > Some(baseline.at + COMPARABLE_FOR))
    }

    /// Returns the member of a Job that must not start yet. A successor may have Jobs that were not part of the member's update, so
    /// they wait for its policies like an update. Any Job waits for a freeze (rule 67).
    pub(crate) fn find_blocked_job(&self, inputs: &Inputs) -> Option<&MemberName> {
        if !self.metric.rule.runs_once() || self.sample.is_some() {
            return None;
        }
        let member = self.key.member.as_ref()?;
        let block = policy_block(self.run, member, None, inputs)?;
        (block.is_freeze() || self.run.is_successor()).then_some(member)
    }

    /// Returns whether the series has exceeded its failure limit.
    pub(crate) fn exceeds_failure_limit(&self) -> bool {
        self.latest.is_some_and(|sample| sample.history.has_failed)
    }

    /// Returns whether the series has passed a pause of its member's own, which has ended at this time.
    pub(crate) fn has_passed_since(&self, ends_at: Timestamp) -> bool {
        self.latest.is_some_and(|latest| {
            latest.verdict == Verdict::Pass
                && latest.at >= ends_at
                && latest.history.passes >= self.metric.schedule.min_samples
                && !latest.history.has_failed
        })
    }

    /// Returns whether the pods get no more requests. The users may have been moved away.
    pub(crate) fn has_lost_traffic(&self) -> bool {
        self.latest.is_some_and(|latest| latest.history.traffic.has_dropped())
    }

    /// Returns whether the series has failed, and the only evidence is that answers are missing.
    pub(crate) fn has_failed_by_silence(&self) -> bool {
        self.latest.is_some_and(Sample::has_failed_by_silence)
    }

    /// Returns whether the series has all the measurements that the pause needs, and the last one is current.
    pub(crate) fn is_complete(&self, active: &AnalysisRun<'_>, now: Timestamp) -> bool {
        let required = self.metric.required_measurements(active.run.pause_seconds());
        self.is_final(active) && !self.is_stale(now) && self.count_with_data() >= required
    }

    /// Returns the verdict of the latest measurement in this gate. A check that is still running has none.
    pub(crate) fn verdict(&self) -> Option<Verdict> {
        if self.is_running() {
            return None;
        }
        self.sample.map(|sample| sample.verdict)
    }

    /// Returns whether requests have failed beyond the error budget, however few they are.
    pub(crate) fn has_failures(&self) -> bool {
        self.latest.is_some_and(|latest| latest.history.rate.is_over_budget())
    }

    pub(crate) fn is_running(&self) -> bool {
        self.sample.and_then(Sample::check_phase) == Some(CheckPhase::Running)
    }

    /// Returns whether a check has ended without a pass or a failure. It does not run again in this gate.
    pub(crate) fn needs_retry(&self) -> bool {
        self.sample.and_then(Sample::check_phase) == Some(CheckPhase::Finished) && self.count_with_data() == 0
    }

    pub(crate) fn count_with_data(&self) -> u32 {
        self.sample.map_or(0, Sample::count_with_data)
    }

    /// Returns whether the latest measurement was taken at or after the end of the pause, or is that of a check that
    /// runs once.
    fn is_final(&self, active: &AnalysisRun<'_>) -> bool {
        self.sample.is_some_and(|sample| {
            self.metric.rule.runs_once() || active.ends_at.is_some_and(|ends_at| sample.at >= ends_at)
        })
    }

    /// Returns whether the latest measurement is final, and late enough to have data. A member that is retried or reconnects after
    /// the end of the pause is measured at once, before its new pods have been scraped.
    pub(crate) fn has_had_time(&self, active: &AnalysisRun<'_>) -> bool {
        let needed = TWO_SCRAPES.min(TimeDelta::from_secs(active.run.pause_seconds().into()));
        let is_late_enough = |sample: &Sample| self.metric.rule.runs_once() || sample.at >= self.since + needed;
        self.is_final(active) && self.sample.is_some_and(is_late_enough)
    }

    /// Returns whether the series should have data by now, but its query fails or finds none. A few requests are data.
    pub(crate) fn is_blind(&self) -> bool {
        let Some(latest) = self.latest.filter(|_| !self.metric.rule.runs_once()) else { return false };
        // If prod became healthy ten seconds ago, its new pods may not have been scraped yet. Once the series has passed, or two
        // scrapes are due, that no longer explains an empty result.
        let is_overdue = latest.history.passed_at >= Some(self.since) || latest.at >= self.since + TWO_SCRAPES;
        let is_empty = latest.verdict == Verdict::NoData && !latest.has_requests() && !self.is_quiet;
        is_overdue && (is_empty || latest.has_errored())
    }

    /// Returns whether the latest measurement is too old to reflect the current state.
    fn is_stale(&self, now: Timestamp) -> bool {
        !self.metric.rule.runs_once() && self.sample.is_none_or(|sample| self.is_too_old(sample, now))
    }

    pub(crate) fn is_too_old(&self, sample: &Sample, now: Timestamp) -> bool {
        let received_at = sample.at + TimeDelta::from_secs(sample.delay_seconds.into()).min(MAX_DELAY);
        !self.metric.rule.runs_once() && received_at + self.metric.schedule.interval() * STALE_INTERVALS < now
    }

    /// Returns the queries and evaluation time of the latest measurement.
    pub(crate) fn query_evidence(&self) -> QueryEvidence {
        QueryEvidence { member: self.key.member.clone(), ..self.latest.map(Sample::query_evidence).unwrap_or_default() }
    }
}
