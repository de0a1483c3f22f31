//! The catch-up to the revision that was accepted before a failed run (rule 35): when it exists, and which members it
//! includes.
//!
//! The catch-up is a second [`Campaign`] next to the latest run. It delivers that revision to members that joined late
//! or were unreachable.

use std::sync::Arc;

use crds::{OnDrift, Revision};

use crate::{Campaign, OnConflict, Payload, RolloutState, Run, RunPhase, Strategy};

/// Returns the current catch-up, or a new empty one, if the latest run failed and the accepted revision may still be
/// delivered.
pub(crate) fn catch_up_after_failure(state: &RolloutState) -> Option<Campaign> {
    let latest =
        state.run().filter(|run| matches!(run.phase, RunPhase::RolledBack | RunPhase::Failed | RunPhase::Halted))?;
    let revision = state.header.accepted_revision.as_ref().filter(|accepted| **accepted != latest.revision)?;
    if state.header.quarantine.contains(revision) {
        return None;
    }
    let existing = state.catch_up.as_ref().filter(|catch_up| catch_up.run.revision == *revision).cloned();
    existing.or_else(|| Some(Campaign::new(accepted_run(state, latest, revision)?, Vec::new())))
}

/// Reconstructs the run of the accepted revision for the catch-up. It uses the limits of the latest run.
fn accepted_run(state: &RolloutState, latest: &Run, revision: &Revision) -> Option<Run> {
    let content = state.history.payloads.get(revision)?.clone();
    let successful_run = state.history.last_success(revision).filter(|entry| entry.number < latest.number)?;
    let payload = Payload { revision: revision.clone(), content };
    let mut run = Run {
        finished_at: successful_run.finished_at,
        step: latest.strategy.steps.len(),
        phase: RunPhase::Succeeded,
        changed_members: true,
        completes_rollback: latest.failure.after_success,
        previous_namespaces: latest.previous_namespaces.clone(),
        // The latest run failed, so drift is only reported once a member has converged (rule 22).
        strategy: Strategy { on_drift: OnDrift::Report, on_conflict: OnConflict::Reject, ..latest.strategy.clone() },
        ..Run::new(successful_run.number, payload, successful_run.started_at)
    };
    run.set_pipeline(&latest.pipeline, |_| Vec::new());
    Some(run)
}

impl Campaign {
    /// Moves a member that has a catch-up assignment into the started waves. The caller recounts the stages.
    pub(crate) fn mark_started(&mut self, name: &str) {
        if self.started_members().iter().any(|started| started == name) {
            return;
        }
        let members = Arc::make_mut(&mut self.members);
        members.retain(|member| member != name);
        members.insert(self.wave_end, name.to_owned());
        self.wave_end += 1;

        self.run.caught_up += 1;
    }
}
