//! Records the verdicts on members that catch up with the accepted revision. One that fails rolls back alone (rule 35).

use super::draft::Draft;
use super::judge;
use crate::analysis::assess::catch_up::CatchUpResult;
use crate::analysis::assess::report::GateReport;
use crate::analysis::describe::report::describe_failure;
use crate::analysis::probe::late_members::list_lacking_baselines;
use crate::common::{MemberName, format};
use crate::model::{CatchUp, EventKind};
use crate::progress::view::RunView;

/// Ends the measurement of the members that have passed or failed.
pub(super) fn record_results(draft: &mut Draft<'_>) {
    // The gate is evaluated only on complete records.
    let Some(id) = draft.state.accepted_run().filter(|_| !draft.has_more).map(|run| run.id) else { return };
    let results = draft.run_view(id).map(list_results).unwrap_or_default();
    let mut passed = Vec::new();
    for (name, result) in results {
        match result {
            Err(text) => {
                let event = format!("Cluster {name} failed the analysis of its catch-up: {text}");
                judge::fail_member(draft, id, &name, &event, text);
            }
            Ok(state) if draft.reserve_member(&name) => {
                draft.update_record(id, &name, |record| record.catch_up = state);
                passed.extend(state.is_none().then_some(name));
            }
            Ok(_) => {}
        }
    }
    if !passed.is_empty() {
        let message = format!("Catch-up passed the analysis on {}", format::named_clusters(&passed));
        draft.emit_run_event(id, EventKind::Normal, "CatchUpPassed", &message);
    }
}

/// Returns the state that each member keeps once its measurement ends, or the evidence of its failure.
fn list_results(view: RunView<'_>) -> Vec<(MemberName, Result<Option<CatchUp>, String>)> {
    let results = GateReport::of_view(view).catch_ups(view).into_iter().filter_map(|(name, result)| match result {
        CatchUpResult::Ended(state) => Some((name.clone(), Ok(state))),
        CatchUpResult::Failed(failure) => Some((name.clone(), Err(describe_failure(&failure)))),
        CatchUpResult::Pending { .. } | CatchUpResult::Held(_) => None,
    });
    results.collect()
}

/// Records whether the accepted run has anything to measure, so that the scheduler need not read its members to find out.
pub(super) fn record_activity(draft: &mut Draft<'_>) {
    let Some(id) = draft.state.accepted_run().filter(|_| draft.is_current()).map(|run| run.id) else { return };
    let is_active = draft.run_view(id).is_some_and(|view| {
        view.catching_up(CatchUp::Measuring).next().is_some() || list_lacking_baselines(view).next().is_some()
    });
    if let Some(run) = draft.state.find_run_mut(id)
        && run.gating.has_catch_up != is_active
    {
        run.gating.has_catch_up = is_active;
        // A member that reconnects may already have the measurements for a verdict.
        draft.needs_replan |= is_active;
    }
}
