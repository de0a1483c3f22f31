//! Decides whether the gate of a run in progress has failed, and otherwise whether its pause or soak may end.

use crds::{OnNoData, Verdict};

use super::alerts::{AlertDoubt, find_alert_doubt};
use super::assessment::{Assessment, Stage};
use super::failure::{Failure, find_alerts, find_outside_pause, find_unjudged};
use super::findings::{finding_of, pause_result_of};
use super::sort::has_had_time_to_appear;
use super::summary::{PassSummary, summarize_pass};
use super::table::{Action, PauseResult};
use crate::analysis::series::run::AnalysisRun;
use crate::analysis::series::state::{PodScope, Series};
use crate::analysis::series::timing::UNDECIDED_GRACE;
use crate::common::Timestamp;
use crate::gate::QueryEvidence;
use crate::gate::finding::Finding;
use crate::model::run::subject::Subject;
use crate::model::{Inputs, RolloutState};

/// The state of the gate of a run in progress.
pub(crate) enum Outcome<'a> {
    /// Nothing has failed, and no pause or soak is being measured.
    NoPause,
    InPause(PauseReport<'a>),
    Failed(Failure<'a>),
}

/// The state of a pause or soak whose gate has not failed.
pub(crate) struct PauseReport<'a> {
    /// `Pass` lets the step advance. Measuring continues while this is `None`. Never `Fail`.
    pub verdict: Option<Verdict>,
    pub basis: Basis<'a>,
    /// The queries and evaluation time of the deciding series, if that series did not pass.
    pub queries: QueryEvidence,
    /// Whether the gate cannot pass until a user retries, because a check has ended without evidence.
    pub needs_retry: bool,
    /// Whether a query fails or finds nothing. A few requests are not enough for a pass, but more will come.
    is_blind: bool,
    /// See [`AnalysisRun::yields_at`].
    yields_at: Timestamp,
    /// The time until which insufficient evidence is not reported as a hold.
    grace_ends_at: Timestamp,
}

/// The evidence for the verdict of a pause.
pub(crate) enum Basis<'a> {
    /// No updated member can be measured.
    NoMembers,
    /// No user has asked for a metric, and there are no requests (rule 96).
    NoRequests,
    /// No updated member has requests, which a user has accepted.
    Waived,
    /// The gate has only alerts, and none fires.
    NoAlertFires,
    Alerts(AlertDoubt<'a>),
    /// The series has not passed.
    Series(Box<Series<'a>>),
    /// The series has not failed, but lacks some of its `required` measurements.
    Incomplete {
        series: Box<Series<'a>>,
        required: u32,
    },
    Passed(PassSummary<'a>),
}

impl Outcome<'_> {
    pub fn verdict(&self) -> Option<Verdict> {
        match self {
            Self::NoPause => None,
            Self::InPause(pause) => pause.verdict,
            Self::Failed(_) => Some(Verdict::Fail),
        }
    }

    /// Returns the queries behind the verdict.
    pub fn queries(&self) -> QueryEvidence {
        match self {
            Self::NoPause => QueryEvidence::default(),
            Self::InPause(pause) => pause.queries.clone(),
            Self::Failed(failure) => failure.queries(),
        }
    }
}

impl<'a> PauseReport<'a> {
    /// Returns whether the step may advance.
    pub fn passes(&self) -> bool {
        self.verdict == Some(Verdict::Pass)
    }

    /// Returns whether the gate has lacked evidence for longer than its grace period.
    pub fn is_hold(&self, now: Timestamp) -> bool {
        matches!(self.verdict, Some(Verdict::Inconclusive | Verdict::NoData)) && now >= self.grace_ends_at
    }

    /// Returns whether the gate is on hold for another reason than low traffic (rule 56).
    pub(super) fn may_need_fix(&self, now: Timestamp) -> bool {
        // If v2 has a soak of ten seconds, one inconclusive measurement at its end must not let a queued v3 replace it.
        let stays_inconclusive = self.verdict == Some(Verdict::Inconclusive) && now >= self.yields_at;
        self.is_hold(now) && (self.is_blind || stays_inconclusive)
    }

    /// Replaces the verdict with that of one series.
    fn decided_by(self, series: &Series<'a>, verdict: Option<Verdict>) -> Self {
        Self { verdict, basis: Basis::Series(Box::new(series.clone())), queries: series.query_evidence(), ..self }
    }
}

/// Returns the state of a gate, given its `failure` if it has one.
pub(super) fn find_outcome<'a>(gate: &Assessment<'a>, failure: Option<&Failure<'a>>) -> Outcome<'a> {
    match (failure, gate.pause()) {
        (Some(failure), _) => Outcome::Failed(failure.clone()),
        (None, Some(pause)) => Outcome::InPause(assess_pause(gate, pause)),
        (None, None) => Outcome::NoPause,
    }
}

pub(super) fn find_failure<'a>(gate: &Assessment<'a>) -> Option<Failure<'a>> {
    // Once prod has passed a pause, a failure in staging only holds the run (rule 83).
    let can_reject = |stage: usize| !gate.run.has_later_evidence(stage);
    find_alerts(gate, Subject::Run, can_reject)
        .or_else(|| find_failure_in_pause(gate.pause_at_risk()?, gate.inputs.now))
        .or_else(|| find_outside_pause(gate, Subject::Run, can_reject))
        .or_else(|| find_unjudged(gate, Subject::Run, can_reject))
}

fn find_failure_in_pause<'a>(pause: &Stage<'a>, now: Timestamp) -> Option<Failure<'a>> {
    if let Some(series) = pause.judged().iter().find(|series| series.exceeds_failure_limit()) {
        return Some(Failure::of(series));
    }
    let series = pause.judged().iter().find(|series| fails_without_data(series, &pause.active, now))?;
    Some(Failure::NoData(Box::new(series.clone())))
}

/// Assesses a pause in which nothing has failed. Before its timer expires, the only verdict is that of a check without evidence.
fn assess_pause<'a>(gate: &Assessment<'a>, pause: &Stage<'a>) -> PauseReport<'a> {
    let Assessment { state, inputs, .. } = *gate;
    let active = &pause.active;
    let mut report = assess_series(gate, pause);
    let mut skipped = pause.sorted().skipped.iter();
    if report.passes()
        && let Some(early) = skipped.find(|series| !has_had_time_to_appear(series, active.ends_at, state))
    {
        report = report.decided_by(early, None);
    }
    // An unread Alertmanager or an older alert only withholds a pass. It must not replace the verdict of a metric.
    let may_pass = active.is_expired(inputs.now) && report.verdict.is_none_or(|verdict| verdict == Verdict::Pass);
    if may_pass && let Some(doubt) = find_alert_doubt(active, state, inputs) {
        return PauseReport { verdict: doubt.verdict(), basis: Basis::Alerts(doubt), ..report };
    }
    if report.passes()
        && let Some(series) = find_undecided_in_earlier_stage(gate, active.stage)
    {
        return report.decided_by(series, (!is_within_grace(series, active)).then_some(Verdict::Inconclusive));
    }
    report
}

/// Returns the report of a pause according to its judged series.
fn assess_series<'a>(gate: &Assessment<'a>, pause: &Stage<'a>) -> PauseReport<'a> {
    let active = &pause.active;
    let now = gate.inputs.now;
    let is_expired = active.is_expired(now);
    let report = PauseReport {
        verdict: None,
        basis: Basis::NoMembers,
        queries: QueryEvidence::default(),
        needs_retry: false,
        is_blind: pause.judged().iter().any(Series::is_blind),
        yields_at: active.yields_at(),
        grace_ends_at: active.grace_ends_at(),
    };
    if pause.judged().is_empty() {
        let (verdict, basis) = assess_without_series(active, gate.state, gate.inputs);
        return PauseReport { verdict: is_expired.then_some(verdict), basis, ..report };
    }
    if let Some(series) = pause.judged().iter().find(|series| series.needs_retry()) {
        return PauseReport { needs_retry: true, ..report }.decided_by(series, Some(Verdict::Inconclusive));
    }
    let (awaited, left) = split_awaited(gate, pause);
    let report = PauseReport { is_blind: awaited.iter().any(|series| series.is_blind()), ..report };
    // An undecided series may only need time, so one without a usable result is reported first.
    let unpassed = awaited.iter().filter(|series| series.verdict().is_some_and(|verdict| verdict != Verdict::Pass));
    if let Some(series) = unpassed.min_by_key(|one| (is_undecided(one), one.verdict() == Some(Verdict::NoData))) {
        // The table soon holds for a silent cluster, with better advice than that for missing data.
        let is_silent = finding_of(active, series, now) == Finding::Silent;
        let is_final = series.has_had_time(active) && !is_within_grace(series, active) && !is_silent;
        // A failed measurement within the failure limit does not fail the gate.
        let lacks_data = series.verdict() == Some(Verdict::NoData) && !series.has_failures();
        let verdict = if lacks_data { Verdict::NoData } else { Verdict::Inconclusive };
        return report.decided_by(series, (is_expired && is_final).then_some(verdict));
    }
    if let Some(&series) = awaited.iter().find(|series| !series.is_complete(active, now)) {
        let required = series.metric.required_measurements(active.run.pause_seconds());
        let basis = Basis::Incomplete { series: Box::new(series.clone()), required };
        return PauseReport { basis, queries: series.query_evidence(), ..report };
    }
    let basis = Basis::Passed(summarize_pass(active, &awaited, &left));
    PauseReport { verdict: is_expired.then_some(Verdict::Pass), basis, ..report }
}

/// Returns the verdict at the end of a pause that has no series to judge.
fn assess_without_series<'a>(active: &AnalysisRun<'_>, state: &RolloutState, inputs: &Inputs) -> (Verdict, Basis<'a>) {
    if !active.gate.metrics.iter().all(|metric| metric.is_implied) {
        let is_waived = is_waived(active, state, inputs);
        return if is_waived { (Verdict::Pass, Basis::Waived) } else { (Verdict::NoData, Basis::NoMembers) };
    }
    if active.gate.alerts.is_empty() {
        (Verdict::Pass, Basis::NoRequests)
    } else if active.measurable_members(state, inputs).is_empty() {
        (Verdict::NoData, Basis::NoMembers)
    } else {
        (Verdict::Pass, Basis::NoAlertFires)
    }
}

/// Returns the judged series that a stage waits for, and the undecided ones that it leaves behind (rule 92).
fn split_awaited<'s, 'a>(gate: &Assessment<'a>, stage: &'s Stage<'a>) -> (Vec<&'s Series<'a>>, Vec<&'s Series<'a>>) {
    let ruling = gate.ruling(stage);
    // If the gate waits for another cluster anyway, its message must name that one.
    let waits_for_other = ruling.findings.updated.iter().any(|cluster| cluster.pause == PauseResult::Open);
    let may_leave = ruling.action == Action::Advance || waits_for_other;
    let is_left =
        |series| may_leave && pause_result_of(&stage.active, series, gate.inputs.now) == PauseResult::PassedBefore;
    stage.judged().iter().partition(|series| !is_left(series))
}

/// Returns a series of another stage that may be about to fail.
fn find_undecided_in_earlier_stage<'s, 'a>(gate: &'s Assessment<'a>, current: usize) -> Option<&'s Series<'a>> {
    gate.stages().filter(|stage| stage.active.stage != current && !stage.is_ignored()).find_map(|stage| {
        let (awaited, _) = split_awaited(gate, stage);
        awaited.into_iter().find(|series| is_undecided(series))
    })
}

/// Returns whether a user has accepted the loss of traffic on every updated member of the stage.
fn is_waived(active: &AnalysisRun<'_>, state: &RolloutState, inputs: &Inputs) -> bool {
    let in_stage = state
        .records_in(active.run)
        .filter(|(name, record)| inputs.stage_of(active.run, name, Some(record)) == active.stage);
    let mut updated = in_stage.filter(|(_, record)| record.phase.is_assigned()).peekable();
    updated.peek().is_some() && updated.all(|(_, record)| active.run.gating.waivers.covers_traffic(record))
}

/// Returns whether the series ended without data and that counts as a failure. A pod canary without traffic
/// is not attributed to the revision.
fn fails_without_data(series: &Series<'_>, active: &AnalysisRun<'_>, now: Timestamp) -> bool {
    let fails_on_no_data = series.metric.schedule.on_no_data == OnNoData::Rollback
        && !series.is_ambiguous
        && series.scope != PodScope::Canary;
    // A source that was down has a gap in its data, which says nothing about the revision.
    let gap = series.metric.schedule.rate_window();
    if series.sample.is_some_and(|sample| sample.at < sample.history.errored_at + gap) {
        return false;
    }
    fails_on_no_data
        && active.is_expired(now)
        && series.has_had_time(active)
        && series.verdict() == Some(Verdict::NoData)
}

/// Returns whether the series has data, and needs only more measurements to pass or to fail.
fn is_undecided(series: &Series<'_>) -> bool {
    series.sample.is_some_and(|sample| match sample.verdict {
        Verdict::Fail => true,
        // A query that has failed counts no requests.
        Verdict::Inconclusive => sample.has_counted(),
        Verdict::Pass | Verdict::NoData => false,
    })
}

/// Returns whether the series is undecided, but not for long enough to need attention.
fn is_within_grace(series: &Series<'_>, active: &AnalysisRun<'_>) -> bool {
    let Some(sample) = series.sample else { return false };
    // At one request in five seconds, the default soak is over long before `minRequests` have arrived.
    let is_collecting = series.is_implied() && sample.verdict == Verdict::NoData && sample.history.rate.has_traffic();
    if !is_undecided(series) && !is_collecting {
        return false;
    }
    // A retry can begin long after the end of the pause.
    let updated_at = series.attempt.is_delayed().then_some(series.since);
    let since = sample.history.passed_at.max(active.ends_at).max(updated_at).unwrap_or(Timestamp::EPOCH);
    sample.at < since + UNDECIDED_GRACE
}
