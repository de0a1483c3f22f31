//! Evaluates an active gate from all of its measurements.

use std::collections::BTreeSet;

use crds::{OnNoData, Verdict};

use super::describe::{describe_pass, describe_spreading};
use super::received_alerts::alert_failure;
use super::run::Subject;
use super::series::{PodScope, Series, is_unreachable_key};
use super::table::{Action, PauseResult, UnchangedClusters, decide};
use super::unchanged::{UnchangedSample, is_any_suspect};
use super::{AnalysisRun, TWO_SCRAPES, UNDECIDED_GRACE};
use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::gate::baseline::TrafficFinding;
use crate::gate::finding::Finding;
use crate::gate::sample::CheckPhase;
use crate::gate::{QueryEvidence, Sample};
use crate::model::{Clock, Inputs, RolloutState, Run, RunPhase};
use crate::progress::crashes::find_recent_crash;

/// The number of intervals after which a sample is too old to pass a gate.
const STALE_INTERVALS: i64 = 3;
/// The longest time that a slow source can add to that age. Without it, a round that takes longer would never pass a pause.
const MAX_DELAY: TimeDelta = TimeDelta::from_mins(10);
/// The message for a gate that has no members to evaluate.
const NO_MEMBERS_MESSAGE: &str = "no updated cluster is healthy, reachable and scaled above zero";

/// The message for a gate whose only evidence would be the absence of alerts.
const NO_ALERT_MESSAGE: &str = "the controller has never received an alert, so their absence shows nothing; route the Watchdog alert to its webhook";

/// The evaluation of a gate. Decisions, waiting reasons and the status are all derived from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GateEvaluation {
    /// The verdict. `Pass` lets the step advance and `Fail` fails the gate. Measuring continues while this is `None`.
    pub verdict: Option<Verdict>,
    /// The evidence for the verdict, as a lowercase fragment to embed in messages.
    pub text: String,
    /// Whether the timer has expired, so that only the gate is blocking the run.
    pub is_expired: bool,
    /// Whether the gate cannot pass until a user retries, because a check has ended without evidence.
    pub needs_retry: bool,
    /// Whether a query fails or finds nothing. A few requests are not enough for a pass, but more will come.
    pub is_blind: bool,
    /// See [`AnalysisRun::yields_at`].
    pub yields_at: Timestamp,
    /// The time until which insufficient evidence is not reported as a hold.
    pub grace_ends_at: Timestamp,
    /// The queries and evaluation time of the deciding series, if that series did not pass.
    pub evidence: QueryEvidence,
}

impl GateEvaluation {
    /// Evaluates the gate of a run in progress. Returns `None` if no pause or soak is being measured and no alert or series
    /// has failed.
    pub fn of(run: &Run, state: &RolloutState, inputs: &Inputs) -> Option<Self> {
        // Once prod has passed a pause, a failure in staging only holds the run (rule 83).
        let can_reject = |stage: usize| !run.has_later_evidence(stage);
        if let Some(text) = alert_failure(run, Subject::Run, can_reject, state, inputs) {
            return Some(Self::failed(text, QueryEvidence::default()));
        }
        let evaluation = AnalysisRun::of_pause(run).map(|pause| Self::evaluate_active(&pause, state, inputs));
        if evaluation.as_ref().is_some_and(|evaluation| evaluation.failure().is_some()) {
            return evaluation;
        }
        Self::failure_outside_pause(run, Subject::Run, can_reject, state, inputs)
            .or_else(|| Self::failure_on_unreachable(run, Subject::Run, can_reject, state, inputs))
            .or_else(|| Some(evaluation?.with_earlier_stages(run, state, inputs)))
    }

    /// Returns the evaluation of a run in progress, if its gate has failed.
    pub fn find_failure(run: &Run, state: &RolloutState, inputs: &Inputs) -> Option<Self> {
        Self::of(run, state, inputs).filter(|evaluation| evaluation.failure().is_some())
    }

    /// Withholds a pass while a series of an earlier stage may be about to fail.
    fn with_earlier_stages(self, run: &Run, state: &RolloutState, inputs: &Inputs) -> Self {
        if !self.passes() {
            return self;
        }
        let Some(current) = AnalysisRun::of_pause(run) else { return self };
        let stages = AnalysisRun::of_stages(run);
        for earlier in stages.iter().filter(|one| one.stage != current.stage && !run.ignores_failures_in(one.stage)) {
            let mut all_series = earlier.judged_series(state, inputs);
            earlier.remove_undecided(&mut all_series, state, inputs);
            for series in all_series {
                if series.is_undecided() {
                    let verdict = (!series.is_within_grace(&current)).then_some(Verdict::Inconclusive);
                    return Self { verdict, text: series.describe(), evidence: series.query_evidence(), ..self };
                }
            }
        }
        self
    }

    /// Returns the failed evaluation of a stage whose evidence a later stage outweighs (rule 83).
    pub(super) fn failure_in_earlier_stage(run: &Run, state: &RolloutState, inputs: &Inputs) -> Option<Self> {
        if !run.has_later_pass(0) {
            return None;
        }
        let is_outweighed = |stage: usize| run.has_later_evidence(stage);
        let alert = alert_failure(run, Subject::Run, is_outweighed, state, inputs);
        let alert = alert.map(|text| Self::failed(text, QueryEvidence::default()));
        alert.or_else(|| Self::failure_outside_pause(run, Subject::Run, is_outweighed, state, inputs))
    }

    /// Returns the failed evaluation if a series has exceeded its failure limit in a stage that is in no pause, and whose index
    /// `is_wanted`.
    pub(super) fn failure_outside_pause(
        run: &Run,
        subject: Subject,
        is_wanted: impl Fn(usize) -> bool,
        state: &RolloutState,
        inputs: &Inputs,
    ) -> Option<Self> {
        // Every decision asks, and listing the series is far more work than this.
        let id = run.analysis_id();
        inputs.samples.values().find(|sample| sample.history.has_failed && sample.history.analysis == id)?;
        let stages = AnalysisRun::of_stages(run).into_iter().filter(|active| active.subject == subject);
        stages.filter(|active| active.is_outside_pause && is_wanted(active.stage)).find_map(|active| {
            let all_series = active.series(state, inputs);
            let failed = all_series.iter().find(|series| series.exceeds_failure_limit())?;
            Some(Self::failed(failed.describe_failure(), failed.query_evidence()))
        })
    }

    /// Returns the failed evaluation if the unreachable members of a stage whose index `is_wanted` reject the revision (rule 37).
    pub(super) fn failure_on_unreachable(
        run: &Run,
        subject: Subject,
        is_wanted: impl Fn(usize) -> bool,
        state: &RolloutState,
        inputs: &Inputs,
    ) -> Option<Self> {
        // Every decision asks, and listing the series is far more work than this.
        let is_failing = |sample: &Sample| sample.history.has_failed && sample.verdict == Verdict::Fail;
        inputs.samples.iter().find(|(key, sample)| is_failing(sample) && is_unreachable_key(key))?;
        let stages = AnalysisRun::of_stages(run);
        stages.iter().filter(|active| active.subject == subject && is_wanted(active.stage)).find_map(|active| {
            let failed = active.find_unreachable_failure(state, inputs)?;
            Some(Self::failed(failed.describe_failure(), failed.query_evidence()))
        })
    }

    /// Evaluates the gate of a pause or soak.
    fn evaluate_active(active: &AnalysisRun<'_>, state: &RolloutState, inputs: &Inputs) -> Self {
        let SortedSeries { judged: mut all_series, skipped } = active.sort_series(state, inputs);
        let is_expired = active.is_expired(inputs.now);
        let is_all_implied = active.gate.metrics.iter().all(|metric| metric.is_implied);
        let mut result = if all_series.is_empty() && is_all_implied {
            evaluate_without_series(active, state, inputs, is_expired)
        } else if all_series.is_empty() && active.is_waived(state, inputs) {
            let text = "no updated cluster has requests, which a user has accepted".to_owned();
            SeriesVerdict::without_series(is_expired.then_some(Verdict::Pass), text)
        } else {
            evaluate_series(active, &mut all_series, state, inputs)
        };
        if result.verdict == Some(Verdict::Pass)
            && let Some(early) = skipped.iter().find(|series| !series.has_had_time_to_appear(active.ends_at, state))
        {
            result = SeriesVerdict::of(early, None, early.describe());
        }
        let SeriesVerdict { verdict, text, evidence } = result;
        // A missing watchdog or an older alert only withholds a pass. It must not replace the verdict of a metric.
        let may_pass = is_expired && verdict.is_none_or(|verdict| verdict == Verdict::Pass);
        let alert_hold = if may_pass { active.alert_hold(state, inputs) } else { None };
        let (verdict, text) = alert_hold.map_or((verdict, text), |(verdict, text)| (Some(verdict), text));
        Self {
            verdict,
            text,
            is_expired,
            needs_retry: all_series.iter().any(Series::needs_retry),
            is_blind: all_series.iter().any(Series::is_blind),
            yields_at: active.yields_at(),
            grace_ends_at: active.grace_ends_at(),
            evidence,
        }
    }

    /// Creates a failed evaluation, which does not depend on the timer.
    pub(crate) fn failed(text: String, evidence: QueryEvidence) -> Self {
        let verdict = Some(Verdict::Fail);
        Self {
            verdict,
            text,
            is_expired: false,
            needs_retry: false,
            is_blind: false,
            yields_at: Timestamp::EPOCH,
            grace_ends_at: Timestamp::EPOCH,
            evidence,
        }
    }

    /// Returns whether the step may advance.
    pub fn passes(&self) -> bool {
        self.is_expired && self.verdict == Some(Verdict::Pass)
    }

    /// Returns whether the gate has lacked evidence for longer than its grace period.
    pub fn is_hold(&self, now: Timestamp) -> bool {
        matches!(self.verdict, Some(Verdict::Inconclusive | Verdict::NoData)) && now >= self.grace_ends_at
    }

    /// Returns whether the gate has failed, or is on hold for another reason than low traffic (rule 56).
    pub fn may_need_fix(&self, now: Timestamp) -> bool {
        // If v2 has a soak of ten seconds, one inconclusive measurement at its end must not let a queued v3 replace it.
        let stays_inconclusive = self.verdict == Some(Verdict::Inconclusive) && now >= self.yields_at;
        self.failure().is_some() || (self.is_hold(now) && (self.is_blind || stays_inconclusive))
    }

    /// Returns the cause if the gate has failed.
    pub fn failure(&self) -> Option<&str> {
        (self.verdict == Some(Verdict::Fail)).then_some(self.text.as_str())
    }
}

/// Describes a recent crash, a failed measurement or missing requests that keep the current step from ending, if it otherwise could.
pub(crate) fn find_step_delay(run: &Run, state: &RolloutState, inputs: &Inputs) -> Option<String> {
    let can_end = match run.phase {
        _ if run.stage().is_expedited => false,
        RunPhase::Pausing(Clock::Running { ends_at }) | RunPhase::Soaking(Clock::Running { ends_at }) => {
            ends_at <= inputs.now
        }
        RunPhase::Updating => run.pause_seconds() == 0,
        RunPhase::AwaitingApproval => true,
        _ => false,
    };
    if !can_end {
        return None;
    }
    find_recent_crash(run, state, inputs)
        .or_else(|| find_bad_measurement(run, state, inputs))
        .or_else(|| find_silent_unchanged(run, state, inputs))
}

/// Describes unchanged clusters that have just fallen silent. The release may have hung the old version, and the next step
/// would widen it before row 4 holds (rule 92).
fn find_silent_unchanged(run: &Run, state: &RolloutState, inputs: &Inputs) -> Option<String> {
    if run.may_be_fix() || !is_any_suspect(inputs) {
        return None;
    }
    let unchanged = UnchangedSample::of(run, state, inputs);
    unchanged.findings().is_mostly_silent().then(|| describe_spreading(&unchanged))
}

/// Describes a failed last measurement or missing requests in a stage that is in no pause. In a pause, the gate reports them.
fn find_bad_measurement(run: &Run, state: &RolloutState, inputs: &Inputs) -> Option<String> {
    let is_bad = |sample: &Sample| sample.verdict == Verdict::Fail || sample.history.finding.lacks_requests();
    inputs.samples.values().find(|sample| is_bad(sample))?;
    // In a pause, `with_earlier_stages` waits for a failed measurement, and turns a long wait into a hold.
    let is_in_pause = AnalysisRun::of_pause(run).is_some();
    let stages = AnalysisRun::of_stages(run);
    stages.iter().filter(|one| one.is_outside_pause && !run.ignores_failures_in(one.stage)).find_map(|analysis| {
        let all_series = analysis.judged_series(state, inputs);
        let mut tolerated = all_series.iter().filter(|series| !series.exceeds_failure_limit());
        let has_failed = |series: &Series<'_>| !is_in_pause && series.verdict() == Some(Verdict::Fail);
        tolerated
            .find(|series| has_failed(series) || analysis.finding_of(series, inputs.now).lacks_requests())
            .map(Series::describe)
    })
}

/// The combined result of all series of a gate.
struct SeriesVerdict {
    verdict: Option<Verdict>,
    text: String,
    evidence: QueryEvidence,
}

impl SeriesVerdict {
    /// Creates a result that one series decided.
    fn of(series: &Series<'_>, verdict: Option<Verdict>, text: String) -> Self {
        Self { verdict, text, evidence: series.query_evidence() }
    }

    /// Creates a result that no single series decided.
    fn without_series(verdict: Option<Verdict>, text: String) -> Self {
        Self { verdict, text, evidence: QueryEvidence::default() }
    }
}

/// Evaluates all series. Before the timer expires, the only possible verdicts are a failure and a check that has
/// ended without evidence.
fn evaluate_series(
    active: &AnalysisRun<'_>,
    all_series: &mut Vec<Series<'_>>,
    state: &RolloutState,
    inputs: &Inputs,
) -> SeriesVerdict {
    let now = inputs.now;
    let is_expired = active.is_expired(now);
    if let Some(series) = all_series.iter().find(|series| series.exceeds_failure_limit()) {
        return SeriesVerdict::of(series, Some(Verdict::Fail), series.describe_failure());
    }
    if all_series.is_empty() {
        return SeriesVerdict::without_series(is_expired.then_some(Verdict::NoData), NO_MEMBERS_MESSAGE.to_owned());
    }
    if let Some(series) = all_series.iter().find(|series| series.fails_without_data(active, is_expired)) {
        let text = format!("missing data counts as a failure (onNoData is Rollback): {}", series.describe());
        return SeriesVerdict::of(series, Some(Verdict::Fail), text);
    }
    if let Some(series) = all_series.iter().find(|series| series.needs_retry()) {
        return SeriesVerdict::of(series, Some(Verdict::Inconclusive), series.describe());
    }
    let excused = active.remove_undecided(all_series, state, inputs);
    // An undecided series may only need time, so one without a usable result is reported first.
    let unpassed = all_series.iter().filter(|series| series.verdict().is_some_and(|verdict| verdict != Verdict::Pass));
    if let Some(series) =
        unpassed.min_by_key(|series| (series.is_undecided(), series.verdict() == Some(Verdict::NoData)))
    {
        // The table soon holds for a silent cluster, with better advice than that for missing data.
        let is_silent = active.finding_of(series, now) == Finding::Silent;
        let is_final = series.has_had_time(active) && !series.is_within_grace(active) && !is_silent;
        // A failed measurement within the failure limit does not fail the gate.
        let lacks_data = series.verdict() == Some(Verdict::NoData) && !series.has_failures();
        let verdict = if lacks_data { Verdict::NoData } else { Verdict::Inconclusive };
        return SeriesVerdict::of(series, (is_expired && is_final).then_some(verdict), series.describe());
    }
    if let Some(series) = all_series.iter().find(|series| !series.is_complete(active, now)) {
        let required = series.metric.required_measurements(active.run.pause_seconds());
        return SeriesVerdict::of(series, None, series.describe_progress(required));
    }
    SeriesVerdict::without_series(is_expired.then_some(Verdict::Pass), describe_pass(active, all_series, &excused))
}

/// The series of a gate, by whether it waits for them.
pub(super) struct SortedSeries<'a> {
    pub judged: Vec<Series<'a>>,
    /// The series that no user has asked for, and that have nothing to measure (rule 96).
    pub skipped: Vec<Series<'a>>,
}

impl<'a> AnalysisRun<'a> {
    /// Returns the series without those of workloads that serve no requests, unless a member has no other (rule 26).
    pub(crate) fn judged_series(&'a self, state: &RolloutState, inputs: &'a Inputs) -> Vec<Series<'a>> {
        self.sort_series(state, inputs).judged
    }

    pub(super) fn sort_series(&'a self, state: &RolloutState, inputs: &'a Inputs) -> SortedSeries<'a> {
        let mut all_series = self.series(state, inputs);
        // What a series showed before its data stopped is no evidence any more, unless it had failed (rule 95).
        for series in &mut all_series {
            if let Some(data) = series.data_end.filter(|data| data.is_too_old())
                && series.expects_requests(self)
                && !series.exceeds_failure_limit()
            {
                series.sample = Some(data.0);
                series.latest = Some(data.0);
            }
        }
        remove_idle(&mut all_series, Series::is_idle);
        let skipped = all_series.extract_if(.., |series| series.is_skipped()).collect();
        all_series.retain(|series| !series.is_accepted_without_data());
        // A user who drains a cluster and cordons it does not expect requests there.
        all_series.retain(|series| {
            let lacks_requests = series.latest.is_some_and(|latest| latest.history.finding.lacks_requests());
            !(lacks_requests && series.key.member.as_ref().is_some_and(|member| inputs.is_cordoned(member)))
        });
        // A duration passes without requests, so it is no evidence by itself.
        if all_series.iter().all(|one| one.metric.rule.max_slowdown().is_some() && one.verdict() == Some(Verdict::Pass))
        {
            all_series.clear();
        }
        SortedSeries { judged: all_series, skipped }
    }

    /// Removes the undecided series that the gate does not wait for, and returns their members (rule 92).
    fn remove_undecided(
        &self,
        all_series: &mut Vec<Series<'_>>,
        state: &RolloutState,
        inputs: &Inputs,
    ) -> BTreeSet<MemberName> {
        // A failure that spreads rolls the run back or holds it before the gate's pass matters.
        let findings = self.collect_findings(all_series, UnchangedClusters::default(), state, inputs);
        // If the gate waits for another cluster anyway, its message must name that one.
        let waits_for_other = findings.updated.iter().any(|cluster| cluster.pause == PauseResult::Open);
        if decide(&findings) != Action::Advance && !waits_for_other {
            return BTreeSet::new();
        }
        let removed =
            all_series.extract_if(.., |series| self.pause_result_of(series, inputs.now) == PauseResult::PassedBefore);
        removed.filter_map(|series| series.key.member).collect()
    }

    /// Returns whether a user has accepted the loss of traffic on every updated member of the stage.
    fn is_waived(&self, state: &RolloutState, inputs: &Inputs) -> bool {
        let in_stage = state
            .records_in(self.run)
            .filter(|(name, record)| inputs.stage_of(self.run, name, Some(record)) == self.stage);
        let mut updated = in_stage.filter(|(_, record)| record.phase.is_assigned()).peekable();
        updated.peek().is_some() && updated.all(|(_, record)| self.run.gating.waivers.covers_traffic(record))
    }
}

/// Removes the series that are `is_idle`, except on a member whose workloads all are.
pub(crate) fn remove_idle<'a>(all_series: &mut Vec<Series<'a>>, is_idle: impl Fn(&Series<'a>) -> bool) {
    let mut ignored = BTreeSet::new();
    for siblings in
        all_series.chunk_by(|one, next| one.metric.name == next.metric.name && one.key.member == next.key.member)
    {
        for idle in siblings.iter().filter(|series| is_idle(series)) {
            if siblings.iter().any(|other| other.workload != idle.workload && !is_idle(other)) {
                ignored.insert(idle.key.clone());
            }
        }
    }
    all_series.retain(|series| !ignored.contains(&series.key));
}

/// Evaluates a gate that has no series to judge, and needs none. No alert is firing, or the gate would already have failed.
fn evaluate_without_series(
    active: &AnalysisRun<'_>,
    state: &RolloutState,
    inputs: &Inputs,
    is_expired: bool,
) -> SeriesVerdict {
    let (verdict, text) = if active.gate.alerts.is_empty() {
        (Verdict::Pass, "no requests to measure")
    } else if active.measurable_members(state, inputs).is_empty() {
        (Verdict::NoData, NO_MEMBERS_MESSAGE)
    } else if active.has_alert_evidence(inputs) {
        (Verdict::Pass, "no matching alert is firing")
    } else {
        (Verdict::NoData, NO_ALERT_MESSAGE)
    };
    SeriesVerdict::without_series(is_expired.then_some(verdict), text.to_owned())
}

impl Series<'_> {
    /// Returns whether the series has exceeded its failure limit.
    pub(crate) fn exceeds_failure_limit(&self) -> bool {
        self.latest.is_some_and(|sample| sample.history.has_failed)
    }

    /// Returns whether the series has passed a pause of its member's own, which has ended at this time.
    pub(super) fn has_passed_since(&self, ends_at: Timestamp) -> bool {
        self.latest.is_some_and(|latest| {
            latest.verdict == Verdict::Pass
                && latest.at >= ends_at
                && latest.history.passes >= self.metric.schedule.min_samples
                && !latest.history.has_failed
        })
    }

    /// Returns whether the pods get no more requests. The users may have been moved away.
    pub(super) fn has_lost_traffic(&self) -> bool {
        self.latest.is_some_and(|latest| latest.history.traffic.finding == TrafficFinding::Dropped)
    }

    /// Returns whether all pods of a workload with a pod canary have lost their requests.
    pub(super) fn has_lost_traffic_beside_canary(&self) -> bool {
        self.scope == PodScope::Mixed && self.has_lost_traffic()
    }

    /// Returns whether the series has all the measurements that the pause needs, and the last one is current.
    pub(super) fn is_complete(&self, active: &AnalysisRun<'_>, now: Timestamp) -> bool {
        let required = self.metric.required_measurements(active.run.pause_seconds());
        self.is_final(active) && !self.is_stale(now) && self.count_with_data() >= required
    }

    /// Returns whether the series ended without data and that counts as a failure. A pod canary without traffic
    /// is not attributed to the revision.
    fn fails_without_data(&self, active: &AnalysisRun<'_>, is_expired: bool) -> bool {
        let fails_on_no_data = self.metric.schedule.on_no_data == OnNoData::Rollback
            && !self.is_ambiguous
            && self.scope != PodScope::Canary;
        // A source that was down has a gap in its data, which says nothing about the revision.
        let gap = self.metric.schedule.rate_window();
        if self.sample.is_some_and(|sample| sample.at < sample.history.errored_at + gap) {
            return false;
        }
        fails_on_no_data && is_expired && self.has_had_time(active) && self.verdict() == Some(Verdict::NoData)
    }

    /// Returns the verdict of the latest measurement in this gate. A check that is still running has none.
    pub(super) fn verdict(&self) -> Option<Verdict> {
        if self.is_running() {
            return None;
        }
        self.sample.map(|sample| sample.verdict)
    }

    /// Returns whether requests have failed beyond the error budget, however few they are.
    pub(super) fn has_failures(&self) -> bool {
        self.latest.is_some_and(|latest| latest.history.rate.is_over_budget())
    }

    /// Returns whether the workload has too few requests to wait for, and neither fails them nor has fallen silent.
    fn is_idle(&self) -> bool {
        let Some(Sample { verdict: Verdict::NoData, history, at, .. }) = self.sample else { return false };
        let has_some_requests = history.counted_at == Some(*at) && history.rate.has_traffic();
        self.is_optional() && !history.rate.is_over_budget() && (has_some_requests || history.is_serving == Some(false))
    }

    /// Returns whether the workload has no data, and is not known to have served requests. The gate finds out whether it
    /// [is idle](Self::is_idle) only after a whole window, and again in each pause.
    pub(crate) fn may_be_idle(&self) -> bool {
        let Some(Sample { verdict: Verdict::NoData, history, .. }) = self.latest else { return false };
        let has_served =
            history.is_serving == Some(true) || self.baseline.is_some_and(|baseline| baseline.requests.total > 0.0);
        self.is_optional() && self.metric.rule.is_success_rate() && !has_served && !history.rate.is_over_budget()
    }

    /// Returns whether the workload has lost its requests, and a user has accepted that.
    fn is_accepted_without_data(&self) -> bool {
        let lacks_data = self.latest.is_some_and(|latest| latest.verdict == Verdict::NoData);
        let has_fallen_silent =
            self.latest.is_some_and(|latest| latest.history.silent_since.is_some() && !latest.total_is_empty);
        // If prod was drained and a user resumed, it needs no requests. The same `resume` does not cover a workload whose series
        // are merely absent, which may be a fault of the monitoring.
        self.is_waived && lacks_data && (self.has_lost_traffic() || has_fallen_silent || self.scope == PodScope::Canary)
    }

    /// Returns whether the series has data, and needs only more measurements to pass or to fail.
    fn is_undecided(&self) -> bool {
        self.sample.is_some_and(|sample| match sample.verdict {
            Verdict::Fail => true,
            // A query that has failed counts no requests.
            Verdict::Inconclusive => sample.history.counted_at == Some(sample.at),
            Verdict::Pass | Verdict::NoData => false,
        })
    }

    /// Returns whether the series is undecided, but not for long enough to need attention.
    fn is_within_grace(&self, active: &AnalysisRun<'_>) -> bool {
        let Some(sample) = self.sample else { return false };
        // At one request in five seconds, the default soak is over long before `minRequests` have arrived.
        let is_collecting = self.is_implied() && sample.verdict == Verdict::NoData && sample.history.rate.has_traffic();
        if !self.is_undecided() && !is_collecting {
            return false;
        }
        // A retry can begin long after the end of the pause.
        let updated_at = self.attempt.is_delayed().then_some(self.since);
        let since = sample.history.passed_at.max(active.ends_at).max(updated_at).unwrap_or(Timestamp::EPOCH);
        sample.at < since + UNDECIDED_GRACE
    }

    pub(super) fn is_running(&self) -> bool {
        self.sample.and_then(Sample::check_phase) == Some(CheckPhase::Running)
    }

    /// Returns whether a check has ended without a pass or a failure. It does not run again in this gate.
    pub(crate) fn needs_retry(&self) -> bool {
        self.sample.and_then(Sample::check_phase) == Some(CheckPhase::Finished) && self.count_with_data() == 0
    }

    pub(super) fn failure_count(&self) -> u32 {
        self.latest.map_or(0, |sample| sample.history.failures)
    }

    pub(super) fn count_with_data(&self) -> u32 {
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
    fn has_had_time(&self, active: &AnalysisRun<'_>) -> bool {
        let needed = TWO_SCRAPES.min(TimeDelta::from_secs(active.run.pause_seconds().into()));
        let is_late_enough = |sample: &Sample| self.metric.rule.runs_once() || sample.at >= self.since + needed;
        self.is_final(active) && self.sample.is_some_and(is_late_enough)
    }

    /// Returns whether the series should have data by now, but its query fails or finds none. A few requests are data.
    pub(crate) fn is_blind(&self) -> bool {
        let Some(Sample { verdict, history, at, .. }) = self.latest else { return false };
        if self.metric.rule.runs_once() {
            return false;
        }
        let has_requests = history.counted_at == Some(*at) && history.rate.has_traffic();
        // If prod became healthy ten seconds ago, its new pods may not have been scraped yet. Once the series has passed, or two
        // scrapes are due, that no longer explains an empty result.
        let is_overdue = history.passed_at >= Some(self.since) || *at >= self.since + TWO_SCRAPES;
        let is_empty = *verdict == Verdict::NoData && !has_requests && !self.is_quiet;
        is_overdue && (is_empty || history.errored_at == *at)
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
