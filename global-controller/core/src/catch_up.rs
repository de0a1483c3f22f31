//! The catch-up with what was accepted before a run that was given up (rule 35): whether there is one, and who is in
//! it.

use std::sync::Arc;

use crds::{OnDrift, Revision};

use crate::waves::raise_limits;
use crate::{Campaign, OnConflict, Payload, RolloutState, Run, Stage, Strategy};

/// The catch-up that goes on, or one that might begin, as long as the latest run was given up and what it would bring
/// may be delivered.
pub(crate) fn after_given_up(state: &RolloutState) -> Option<Campaign> {
    let latest = state.run().filter(|run| matches!(run.stage, Stage::RolledBack | Stage::Failed | Stage::GivenUp))?;
    let revision = state.header.accepted_revision.as_ref().filter(|accepted| **accepted != latest.revision)?;
    if state.header.quarantine.contains(revision) {
        return None;
    }
    let known = state.catch_up.as_ref().filter(|catch_up| catch_up.run.revision == *revision).cloned();
    known.or_else(|| Some(Campaign::new(accepted_run(state, latest, revision)?, Vec::new())))
}

/// The run whose revision was accepted, to be caught up with. It bears what the later one did.
fn accepted_run(state: &RolloutState, latest: &Run, revision: &Revision) -> Option<Run> {
    let content = state.history.payloads.get(revision)?.clone();
    let succeeded = state.history.last_success(revision).filter(|past| past.number < latest.number)?;
    let payload = Payload { revision: revision.clone(), content };
    Some(Run {
        finished_at: succeeded.finished_at,
        step: latest.strategy.steps.len(),
        stage: Stage::Succeeded,
        changed_members: true,
        // The rollout stands as its latest run has left it: drift is only reported, once a member has arrived (22).
        strategy: Strategy { on_drift: OnDrift::Report, on_conflict: OnConflict::Refuse, ..latest.strategy.clone() },
        ..Run::new(succeeded.number, payload, succeeded.started_at)
    })
}

impl Campaign {
    /// Makes a member that was told something in a catch-up one of the waves begun.
    pub(crate) fn begin(&mut self, name: &str) {
        if self.begun().iter().any(|begun| begun == name) {
            return;
        }
        let members = Arc::make_mut(&mut self.members);
        members.retain(|member| member != name);
        members.insert(self.wave_end, name.to_owned());
        self.wave_end += 1;
        raise_limits(&mut self.run, self.wave_end);
        self.run.caught_up += 1;
    }
}
