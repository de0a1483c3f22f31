//! Lets the members delete what the accepted revision has dropped and a rollback could not recreate, wave by wave (rule 97).

use super::build_assignment;
use super::domains::DomainLimits;
use super::draft::Draft;
use crate::common::{MemberName, format};
use crate::holds::cleanup::{find_run_to_clean_up, find_wave};
use crate::holds::may_observe;
use crate::model::EventKind;
use crate::progress::category::Category;
use crate::progress::cleanup::Cleanup;
use crate::progress::tally::Group;
use crate::progress::view::RunView;

/// Permits the deferred deletions on the next members of the current wave.
pub(super) fn assign_deletions(draft: &mut Draft<'_>) {
    if !draft.is_current() {
        return;
    }
    let Some(view) = find_run_to_clean_up(draft.view()) else { return };
    if !may_observe(view).is_ok_and(|rollout| !rollout.paused) || view.count(Category::AwaitingHeartbeat) > 0 {
        return;
    }
    let mut members = next_members(view);
    if members.is_empty() {
        return;
    }
    let run = view.run.clone();
    members.retain(|name| draft.reserve_member(name));
    for name in &members {
        build_assignment::permit_deletions(draft, &run, name);
    }
    if !members.is_empty() {
        let (revision, names) = (run.revision.short(), format::named_clusters(&members));
        let message = format!("Deleting the objects that revision {revision} has dropped on {names}");
        draft.emit_run_event(run.id, EventKind::Normal, "CleanupStarted", &message);
    }
}

/// Returns the members of the current wave that can start now, within the limits of an update.
fn next_members(view: RunView<'_>) -> Vec<MemberName> {
    let Some((stage, room)) = find_wave(view) else { return Vec::new() };
    let limit = room.min(view.capacity(stage)).min(view.rollout.inputs.batch_size + 1);
    if limit == 0 {
        return Vec::new();
    }
    let tally = view.rollout.tally;
    let mut domains = DomainLimits::of(view);
    let due = tally.members(Group::Cleanup(view.run.id, Cleanup::Due));
    due.filter(|name| tally.progress_of(name).is_some_and(|progress| progress.stage == stage))
        .filter(|name| domains.as_mut().is_none_or(|domains| domains.reserve(name)))
        .take(limit)
        .cloned()
        .collect()
}
