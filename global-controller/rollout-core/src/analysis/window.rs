//! Evaluates the rollback window, in which the analysis of a successful run continues (rule 58).

use crds::{RollbackMode, Verdict};

use super::AnalysisRun;
use super::holds::find_series_hold;
use super::received_alerts::alert_failure;
use super::run::Subject;
use super::verdict::GateEvaluation;
use crate::gate::QueryEvidence;
use crate::model::{Inputs, RolloutState, Run};
use crate::progress::crashes::find_crash_loop;

/// A container, an alert or a series that has failed in the rollback window.
pub(crate) struct WindowFailure {
    pub evaluation: GateEvaluation,
    /// Why the failure is only reported, or `None` if it starts a rollback.
    pub no_rollback_reason: Option<&'static str>,
}

/// Returns the most serious failure in an open rollback window.
pub(crate) fn window_failure(state: &RolloutState, inputs: &Inputs) -> Option<WindowFailure> {
    let run = state.run_in_window()?;
    if let Some(evaluation) = failure_in(run, |stage| !run.has_later_pass(stage), state, inputs) {
        return Some(WindowFailure { evaluation, no_rollback_reason: manual_rollback_reason(state, inputs) });
    }
    // If staging fails after prod has passed its pause, that is no reason to roll back prod (rule 83).
    if run.has_later_pass(0)
        && let Some(evaluation) = failure_in(run, |stage| run.has_later_pass(stage), state, inputs)
    {
        return Some(WindowFailure { evaluation, no_rollback_reason: Some("only an earlier stage fails") });
    }
    let text = find_series_hold(run, Subject::Window, state, inputs)?.text;
    let evaluation = GateEvaluation::failed(text, QueryEvidence::default());
    Some(WindowFailure { evaluation, no_rollback_reason: Some("the revision may not be the cause") })
}

/// Returns a failure in a stage whose index `is_wanted`.
fn failure_in(
    run: &Run,
    is_wanted: impl Fn(usize) -> bool,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<GateEvaluation> {
    if let Some(text) = find_crash_loop(run, &is_wanted, state, inputs) {
        return Some(GateEvaluation::failed(text, QueryEvidence::default()));
    }
    match alert_failure(run, Subject::Window, &is_wanted, state, inputs) {
        Some(text) => {
            Some(GateEvaluation::failed(format!("{text} during the rollback window"), QueryEvidence::default()))
        }
        None => GateEvaluation::failure_outside_pause(run, Subject::Window, &is_wanted, state, inputs)
            .or_else(|| GateEvaluation::failure_on_unreachable(run, Subject::Window, &is_wanted, state, inputs)),
    }
}

/// Returns why every failure in the rollback window is only reported, or `None` if one can start a rollback.
fn manual_rollback_reason(state: &RolloutState, inputs: &Inputs) -> Option<&'static str> {
    let run = state.successful_run()?;
    let rules = inputs.desired.rollout().map_or(run.rules, |rollout| rollout.failures);
    if rules.mode == RollbackMode::Manual {
        return Some("rollback.mode is Manual");
    }
    let is_first = state.previous_revision().is_none();
    (is_first && run.payload.manifests().is_some())
        .then_some("a rollback would uninstall the first revision of the manifests")
}

/// Returns the verdict, the description and the queries of the worst result in an open rollback window.
pub(crate) fn window_result(state: &RolloutState, inputs: &Inputs) -> Option<(Option<Verdict>, String, QueryEvidence)> {
    let run = state.run_in_window()?;
    if let Some(WindowFailure { evaluation: failure, .. }) = window_failure(state, inputs) {
        return Some((failure.verdict, failure.text, failure.evidence));
    }
    let without_queries = |verdict, text: &str| (Some(verdict), text.to_owned(), QueryEvidence::default());
    let stages = AnalysisRun::of_stages(run);
    let results = stages.iter().filter(|active| active.subject == Subject::Window).filter_map(|active| {
        if let Some((verdict, text)) = active.alert_hold(state, inputs) {
            return Some(without_queries(verdict, &text));
        }
        let Some(worst) = active.judged_series(state, inputs).into_iter().max_by_key(|one| severity(one.verdict()))
        else {
            let needs_series = active.gate.metrics.iter().any(|metric| active.measures(metric) && !metric.is_implied);
            let has_passed = active.has_alert_evidence(inputs) && !needs_series;
            return has_passed.then(|| without_queries(Verdict::Pass, "no matching alert is firing"));
        };
        // A failed measurement within the failure limit does not fail the gate.
        let verdict =
            worst.verdict().map(|verdict| if verdict == Verdict::Fail { Verdict::Inconclusive } else { verdict });
        Some((verdict, worst.describe(), worst.query_evidence()))
    });
    let unmeasured = "nothing is measured during the rollback window: it needs an analysis or a default metric source, and a reachable cluster with pods";
    let worst = results.max_by_key(|(verdict, ..)| severity(*verdict));
    Some(worst.unwrap_or_else(|| without_queries(Verdict::NoData, unmeasured)))
}

/// Ranks results from best to worst. A series that has not been measured yet keeps the window from showing a pass.
fn severity(verdict: Option<Verdict>) -> u8 {
    match verdict {
        Some(Verdict::Pass) => 0,
        None => 1,
        Some(Verdict::Fail | Verdict::Inconclusive | Verdict::NoData) => 2,
    }
}
