//! Assesses the rollback window, in which the analysis of a successful run continues (rule 58).

use crds::{RollbackMode, Verdict};

use super::alerts::{AlertDoubt, find_alert_doubt};
use super::assessment::{Assessment, Stage};
use super::failure::{Failure, find_alerts, find_outside_pause, find_unjudged};
use super::hold::{Hold, find_table_hold};
use crate::analysis::series::state::Series;
use crate::gate::QueryEvidence;
use crate::model::run::subject::Subject;
use crate::model::{Inputs, RolloutState};
use crate::progress::crashes::find_crash_loop;

/// The most serious problem in a rollback window.
pub(crate) struct WindowFailure<'a> {
    pub problem: WindowProblem<'a>,
    /// Why the problem is only reported, or `None` if it starts a rollback.
    pub only_reported: Option<OnlyReported>,
}

/// What has gone wrong in a rollback window.
pub(crate) enum WindowProblem<'a> {
    /// A container keeps crashing, as its agent has described.
    CrashLoop(String),
    Failure(Failure<'a>),
    Hold(Hold<'a>),
}

/// Why a problem in the rollback window starts no rollback.
#[derive(Clone, Copy)]
pub(crate) enum OnlyReported {
    ManualMode,
    /// The accepted revision is the first one of the manifests.
    WouldUninstall,
    /// A later stage has passed (rule 83).
    EarlierStage,
    /// The problem would only hold a run in progress.
    MayHaveOtherCause,
}

/// The worst result in a rollback window.
pub(crate) enum WindowResult<'a> {
    NotMeasured,
    /// The gate has only alerts, and none fires.
    NoAlertFires,
    Alerts(AlertDoubt<'a>),
    Series(Box<Series<'a>>),
    Failed(WindowProblem<'a>),
}

impl WindowProblem<'_> {
    pub fn queries(&self) -> QueryEvidence {
        if let Self::Failure(failure) = self { failure.queries() } else { QueryEvidence::default() }
    }
}

impl WindowResult<'_> {
    pub fn verdict(&self) -> Option<Verdict> {
        match self {
            Self::NotMeasured => Some(Verdict::NoData),
            Self::NoAlertFires => Some(Verdict::Pass),
            Self::Alerts(doubt) => doubt.verdict(),
            // A failed measurement within the failure limit does not fail the gate.
            Self::Series(series) if series.verdict() == Some(Verdict::Fail) => Some(Verdict::Inconclusive),
            Self::Series(series) => series.verdict(),
            Self::Failed(_) => Some(Verdict::Fail),
        }
    }

    pub fn queries(&self) -> QueryEvidence {
        match self {
            Self::Series(series) => series.query_evidence(),
            Self::Failed(problem) => problem.queries(),
            Self::NotMeasured | Self::NoAlertFires | Self::Alerts(_) => QueryEvidence::default(),
        }
    }
}

pub(super) fn find_window_failure<'a>(gate: &Assessment<'a>) -> Option<WindowFailure<'a>> {
    let run = gate.run;
    if let Some(problem) = find_problem(gate, |stage| !run.has_later_pass(stage)) {
        return Some(WindowFailure { problem, only_reported: find_rollback_obstacle(gate.state, gate.inputs) });
    }
    // If staging fails after prod has passed its pause, that is no reason to roll back prod (rule 83).
    if run.has_later_pass(0)
        && let Some(problem) = find_problem(gate, |stage| run.has_later_pass(stage))
    {
        return Some(WindowFailure { problem, only_reported: Some(OnlyReported::EarlierStage) });
    }
    let problem = WindowProblem::Hold(find_table_hold(gate, Subject::Window)?);
    Some(WindowFailure { problem, only_reported: Some(OnlyReported::MayHaveOtherCause) })
}

/// Returns a problem in a stage whose index `is_wanted`.
fn find_problem<'a>(gate: &Assessment<'a>, is_wanted: impl Fn(usize) -> bool) -> Option<WindowProblem<'a>> {
    if let Some(crash) = find_crash_loop(gate.run, &is_wanted, gate.state, gate.inputs) {
        return Some(WindowProblem::CrashLoop(crash));
    }
    find_alerts(gate, Subject::Window, &is_wanted)
        .or_else(|| find_outside_pause(gate, Subject::Window, &is_wanted))
        .or_else(|| find_unjudged(gate, Subject::Window, &is_wanted))
        .map(WindowProblem::Failure)
}

/// Returns why every failure in the rollback window is only reported, or `None` if one can start a rollback.
fn find_rollback_obstacle(state: &RolloutState, inputs: &Inputs) -> Option<OnlyReported> {
    let run = state.successful_run()?;
    let rules = inputs.desired.rollout().map_or(run.rules, |rollout| rollout.failures);
    if rules.mode == RollbackMode::Manual {
        return Some(OnlyReported::ManualMode);
    }
    let is_first = state.previous_revision().is_none();
    (is_first && run.payload.manifests().is_some()).then_some(OnlyReported::WouldUninstall)
}

pub(super) fn find_window_result<'a>(gate: &Assessment<'a>) -> WindowResult<'a> {
    if let Some(failure) = find_window_failure(gate) {
        return WindowResult::Failed(failure.problem);
    }
    let stages = gate.stages().filter(|stage| stage.active.subject == Subject::Window);
    let results = stages.filter_map(|stage| find_stage_result(gate, stage));
    results.max_by_key(|result| severity(result.verdict())).unwrap_or(WindowResult::NotMeasured)
}

fn find_stage_result<'a>(gate: &Assessment<'a>, stage: &Stage<'a>) -> Option<WindowResult<'a>> {
    let active = &stage.active;
    if let Some(doubt) = find_alert_doubt(active, gate.state, gate.inputs) {
        return Some(WindowResult::Alerts(doubt));
    }
    if let Some(worst) = stage.judged().iter().max_by_key(|series| severity(series.verdict())) {
        return Some(WindowResult::Series(Box::new(worst.clone())));
    }
    let needs_series = active.gate.metrics.iter().any(|metric| active.measures(metric) && !metric.is_implied);
    (!active.gate.alerts.is_empty() && !needs_series).then_some(WindowResult::NoAlertFires)
}

/// Ranks results from best to worst. A series that has not been measured yet keeps the window from showing a pass.
fn severity(verdict: Option<Verdict>) -> u8 {
    match verdict {
        Some(Verdict::Pass) => 0,
        None => 1,
        Some(Verdict::Fail | Verdict::Inconclusive | Verdict::NoData) => 2,
    }
}
