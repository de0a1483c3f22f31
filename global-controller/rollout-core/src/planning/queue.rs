//! Hides a queued revision from the run in progress (rule 56).

use std::sync::Arc;

use crds::OnNewRevision;

use super::dependencies::dependency_wait;
use crate::{DesiredState, Inputs, Payload, Rollout, RolloutState, Run};

/// The number of consecutive superseded runs from which a rollout warns. Two are common while a user fixes a mistake.
const SUPERSEDED_RUNS_WARNING: u32 = 3;

impl RolloutState {
    /// Returns the inputs as decisions and the status see them. Their time is not before the last decision. While a
    /// revision is queued, the spec has the payload, strategy and analysis of the current run, so that no other code
    /// needs to know about the queue.
    pub fn effective_inputs(&self, inputs: &Inputs) -> Inputs {
        let mut effective = inputs.not_before(self.header.decided_at);
        if let Some((run, rollout)) = self.run_ahead_of_queue(inputs).zip(inputs.desired.rollout())
            && let Some(queued) = &rollout.payload
        {
            let content = run.payload.with_if_missing(queued.content.if_missing());
            let rollout = Rollout {
                payload: Some(Payload { revision: run.revision.clone(), content }),
                queued: Some(queued.revision.clone()),
                pipeline: Arc::clone(&run.pipeline),
                pinned_pipeline: None,
                failures: run.strategy.failure_rules.with_rollback_of(rollout.failures),
                ..Rollout::clone(rollout)
            };
            effective.desired = DesiredState::Present { rollout: Arc::new(rollout) };
        }
        effective
    }

    /// Returns the run that the spec's revision is queued behind, if any.
    pub(crate) fn run_ahead_of_queue(&self, inputs: &Inputs) -> Option<&Run> {
        let pinned = self.run()?.pipeline.resolution.strategy.as_ref().map(|strategy| strategy.on_new_revision);
        let rollout = inputs
            .desired
            .rollout()
            .filter(|rollout| pinned.unwrap_or(rollout.on_new_revision) == OnNewRevision::Queue)?;
        let revision = &rollout.payload.as_ref()?.revision;
        let run = self
            .run()
            .filter(|run| run.revision != *revision && !run.is_finished() && !run.is_rolled_back() && !run.restoring)?;
        let allows_expedite = |name: &String| inputs.policies_for(run, name).all(|policy| policy.allow_expedite);
        let is_expedited = self.header.expedited.as_ref().is_some_and(|(expedited, _)| expedited == revision)
            && dependency_wait(self, rollout, inputs).is_none()
            && self.planned_members().iter().all(allows_expedite);
        // A run from a store backup may be outdated, and one that was adopted without its spec or templates cannot continue.
        let is_usable = inputs.recovery.as_ref().is_none_or(|recovery| recovery.epoch == self.header.epoch)
            && !run.pipeline.stages.is_empty()
            && run.pipeline.resolution.problem.is_none()
            && run.has_complete_payload();
        // The corrected stages usually arrive together with a new payload.
        let cannot_start = !run.has_assigned && run.empty_stage().is_some();
        let cannot_finish = rollout.has_other_strategy(&run.pipeline) && self.waits_for_strategy_of(rollout, inputs);
        (is_usable && !cannot_start && !cannot_finish && !is_expedited && !self.is_revert(revision)).then_some(run)
    }

    /// Returns a warning if several runs in a row were superseded before they reached all members.
    pub(crate) fn starvation_warning(&self) -> Option<String> {
        let count = self.header.superseded_runs;
        (count >= SUPERSEDED_RUNS_WARNING).then(|| {
            format!(
                "The last {count} runs were superseded before they reached all clusters. To let each run finish, set spec.rolloutStrategy.onNewRevision to Queue"
            )
        })
    }
}
