//! Explains why members still have a rejected revision (rule 30).

use std::collections::BTreeMap;

use crate::common::{MemberName, ShortList, format};
use crate::model::{Inputs, Payload, Rollout, RolloutState, Run, RunPhase};
use crate::planning::image_holds::held_images;
use crate::planning::patience::has_fix;
use crate::planning::policy::policy_block;
use crate::planning::untested::untested_content;
use crate::progress::reports::{MemberProblem, member_problem, rollback_problems};
use crate::progress::rollback::RollbackCategory;
use crate::progress::view::{RolloutView, RunView};
use crate::target::rejected_revision;
use crate::waiting::{PayloadDescription, WaitingOn};

/// Returns whether the accepted run of a deleted rollout may update the members that have a rejected revision (rule 34).
pub(crate) fn may_fall_back_after_deletion(view: RunView<'_>) -> bool {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let is_hub_current = inputs.hub_fresh && inputs.hub.restored.is_none();
    let is_rolling_back = state.header.deleting && state.rolling_back_run().is_some();
    is_rolling_back && is_hub_current && run.is_finished() && !run.is_catch_up_held()
}

/// Checks that each stage of a new run has a member on which its revision has not failed (rule 33). Any other could not pass.
pub(super) fn check_failed_clusters(
    payload: &Payload,
    rollout: &Rollout,
    members: &[MemberName],
    state: &RolloutState,
    inputs: &Inputs,
) -> Result<(), WaitingOn> {
    let failed = &state.header.failed_clusters;
    if failed.count(&payload.revision) == 0 {
        return Ok(());
    }
    let mut stages = BTreeMap::<usize, Vec<&MemberName>>::new();
    for name in members {
        stages.entry(rollout.pipeline.position_of(name, inputs.labels_of(name))).or_default().push(name);
    }
    let has_failed = |names: &&Vec<&MemberName>| names.iter().all(|name| failed.contains(&payload.revision, name));
    let Some(names) = stages.values().find(has_failed) else { return Ok(()) };
    Err(WaitingOn::NeedsRetry {
        is_quarantined: false,
        payload: PayloadDescription::of(&payload.revision, &payload.content),
        cause: format!("the revision has failed on {} in an earlier run", format::named_clusters(names)),
        member: names.first().copied().cloned(),
    })
}

/// Returns the waiting reason for a run that is rolling back, if there is one.
pub(crate) fn rollback_in_progress(view: RolloutView<'_>) -> Option<WaitingOn> {
    let RolloutView { state, inputs, .. } = view;
    let run = state.rolling_back_run()?;
    let count = view.count_rollbacks(&[RollbackCategory::RollingBack, RollbackCategory::Overdue]);
    let members = view.list_unless_deciding(count, || {
        view.rollback_problems(RollbackCategory::RollingBack).concat(view.rollback_problems(RollbackCategory::Overdue))
    });
    let rolled_back = view.count_rollbacks(&[RollbackCategory::RolledBack]);
    Some(WaitingOn::Rollback {
        members,
        cause: run.describe_failure(),
        rolled_back,
        updated: view.rollback_total(),
        has_next_revision: has_fix(state, inputs),
        held_images: held_images(state, inputs),
    })
}

/// Returns the waiting reason for the members that may have a rejected revision although no run is rolling back.
pub(crate) fn incomplete_rollback(view: RolloutView<'_>) -> Option<WaitingOn> {
    let RolloutView { state, inputs, .. } = view;
    if state.rolling_back_run().is_some() || state.header.rebuilt_at.is_some() {
        return None;
    }
    let failed = state.runs.iter().rfind(|run| run.phase == RunPhase::Failed);
    let found: ShortList<_> = unrestored_members(view).collect();
    let (category, name) = found.first.first()?;
    let first = found.first.iter().map(|(category, name)| describe_remaining(view, *category, name)).collect();
    let members = ShortList { first, total: found.total };
    // `REMAINING` is listed first, so all members are still on their way. Without a rejected run, that is only a wait.
    if RollbackCategory::IN_PROGRESS.contains(category) && !state.runs.iter().any(Run::is_rolled_back) {
        return Some(WaitingOn::MemberRollback { members });
    }
    let rejected = rejected_revision(name, state, inputs);
    let revision = rejected.or(failed.map(|run| &run.revision))?;
    let revision = PayloadDescription::format_revision(revision, state);
    let run = state.runs.iter().rfind(|run| run.is_rolled_back());
    Some(WaitingOn::RollbackIncomplete { members, revision, cause: run.map(Run::describe_failure).unwrap_or_default() })
}

/// Returns the members that still have a rejected revision, starting with those that are not rolling back.
pub(crate) fn unrestored_members(view: RolloutView<'_>) -> impl Iterator<Item = (RollbackCategory, &MemberName)> {
    let RolloutView { state, inputs, .. } = view;
    let has_failed_run = state.runs.iter().any(|run| run.phase == RunPhase::Failed);
    // A member whose failure `maxFailures` tolerates rolls back while its run continues. Its revision is not rejected,
    // so it does not count as an incomplete rollback.
    view.rollbacks(&RollbackCategory::REMAINING)
        .chain(view.rollbacks(&RollbackCategory::IN_PROGRESS))
        .filter(move |(_, name)| has_failed_run || rejected_revision(name, state, inputs).is_some())
}

/// Returns a member with what keeps it from rolling back.
pub(crate) fn describe_remaining(
    view: RolloutView<'_>,
    category: RollbackCategory,
    name: &MemberName,
) -> MemberProblem {
    let RolloutView { state, inputs, .. } = view;
    let block = state.accepted_run().and_then(|run| policy_block(run, name, state.members.get(name), inputs));
    let has_untested_content =
        state.accepted_run().is_some_and(|run| untested_content(run, name, state, inputs).is_some());
    let cause = match (category, block) {
        (RollbackCategory::NoTarget, _) if !inputs.is_selected(name) => {
            "it is deselected, and has not confirmed its withdrawal; reconnect its agent, or delete its MemberCluster".to_owned()
        }
        // If v3 is rejected on a member whose variant of the accepted v2 never ran, only steps may deliver it (rule
        // 80).
        (RollbackCategory::NoTarget, _) if has_untested_content => {
            "no cluster has passed its variant or overrides of the accepted revision; set the spec to a working revision, so that steps test them".to_owned()
        }
        (RollbackCategory::NoTarget, _) => {
            "it has no earlier state to restore, and cannot get an accepted revision; set the spec to a working revision"
                .to_owned()
        }
        _ if state.is_unreported(name, inputs) => {
            "it has not reported since the store was lost; reconnect its agent, or deselect it".to_owned()
        }
        _ if !inputs.is_reachable(name) => "its agent is unreachable".to_owned(),
        (RollbackCategory::Fallback, _) if inputs.is_cordoned(name) => {
            "it needs an update to the accepted revision, but is cordoned".to_owned()
        }
        (RollbackCategory::Fallback, Some(block)) => {
            format!("it has never run the accepted revision, and a policy blocks that update ({})", block.reason())
        }
        (RollbackCategory::Fallback, None) => "its update to another revision has not finished".to_owned(),
        _ => return rollback_problems([name], inputs).remove(0),
    };
    MemberProblem { cause, ..member_problem(name, None) }
}
