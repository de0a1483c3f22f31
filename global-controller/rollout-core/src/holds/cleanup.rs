//! Decides when the deferred deletions of the accepted revision may go ahead, and on how many members (rule 97).

use crate::model::Run;
use crate::progress::cleanup::Cleanup;
use crate::progress::tally::Group;
use crate::progress::view::{RolloutView, RunView};
use crate::waiting::WaitingOn;

/// Returns the accepted run if it has deletions left, and nothing but a user can still reject it.
///
/// A later revision may have the objects again, and the members that it has reached no longer report them.
pub(crate) fn find_run_to_clean_up(view: RolloutView<'_>) -> Option<RunView<'_>> {
    let state = view.state;
    let run = state.accepted_run().filter(|run| view.tally.count(Group::Cleanup(run.id, Cleanup::Due)) > 0)?;
    let is_final = run.window_ends_at().is_none() && state.runs.iter().all(Run::is_finished);
    let is_latest = run.number == state.header.runs_started
        && view.inputs.desired.rollout().is_some_and(|rollout| rollout.revision() == Some(&run.revision));
    (is_final && is_latest).then(|| view.of(run))
}

/// Returns the index of the first stage with deletions left, and how many more of its members the current wave has.
///
/// The first wave is one member, and the others follow the weights of the stage's steps. Suppose 20 members have a Service to delete, and
/// the steps are 10% and 50%. The waves then end at 1, 2, 10 and 20 members.
pub(crate) fn find_wave(view: RunView<'_>) -> Option<(usize, usize)> {
    let mut stages = (0..view.run.stages.len()).map(|index| (index, view.stage(index)));
    let (index, counts) = stages.find(|(_, counts)| counts.cleanup_due + counts.cleanup_started > 0)?;
    let reached = counts.cleanup_started + counts.cleanup_done;
    let total = counts.cleanup_due + reached;
    let steps = view.run.pipeline.stage_at(index).steps.iter().map(|step| step.weight.of(total));
    let end = [1].into_iter().chain(steps).find(|end| *end > counts.cleanup_done).unwrap_or(total);
    Some((index, end.saturating_sub(reached)))
}

/// Checks that no member has deletions left that could go ahead.
pub(crate) fn check_cleanup(view: RolloutView<'_>) -> Result<(), WaitingOn> {
    let Some(RunView { run, .. }) = find_run_to_clean_up(view) else { return Ok(()) };
    if super::may_observe(view.of(run))?.paused {
        return Err(WaitingOn::Paused { remaining: None });
    }
    Err(WaitingOn::Cleanup {
        members: view.names(Group::Cleanup(run.id, Cleanup::Started)),
        remaining: view.tally.count(Group::Cleanup(run.id, Cleanup::Due)),
    })
}
