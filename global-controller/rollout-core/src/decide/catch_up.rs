//! Records the verdicts on members that catch up with the accepted revision. One that fails rolls back alone (rule 35).

use super::draft::Draft;
use super::judge;
use crate::analysis::catch_up::{CatchUpResult, judge_catch_ups};
use crate::analysis::preflight::late_members::list_lacking_baselines;
use crate::common::{MemberName, format};
use crate::model::{CatchUp, EventKind};

/// Ends the measurement of the members that have passed or failed.
pub(super) fn record_results(draft: &mut Draft<'_>) {
    // The gate is evaluated only on complete records.
    let Some(id) = draft.state.accepted_run().filter(|_| !draft.has_more).map(|run| run.id) else { return };
    let results = draft.run_view(id).map(judge_catch_ups).unwrap_or_default();
    let results: Vec<(MemberName, _)> = results.into_iter().map(|(name, result)| (name.clone(), result)).collect();
    let mut passed = Vec::new();
    for (name, result) in results {
        match result {
            CatchUpResult::Failed(text) => {
                let event = format!("Cluster {name} failed the analysis of its catch-up: {text}");
                judge::fail_member(draft, id, &name, &event, text);
            }
            CatchUpResult::Ended(state) if draft.reserve_member(&name) => {
                draft.update_record(id, &name, |record| record.catch_up = state);
                passed.extend(state.is_none().then_some(name));
            }
            CatchUpResult::Ended(_) | CatchUpResult::Pending { .. } | CatchUpResult::Held { .. } => {}
        }
    }
    if !passed.is_empty() {
        let message = format!("Catch-up passed the analysis on {}", format::named_clusters(&passed));
        draft.emit_run_event(id, EventKind::Normal, "CatchUpPassed", &message);
    }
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
