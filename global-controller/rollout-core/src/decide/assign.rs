//! Writes the assignments that bring members to their targets, as far as the holds and the limits allow.

use std::collections::BTreeSet;

use super::domains::DomainLimits;
use super::draft::Draft;
use super::{build_assignment, delayed, release};
use crate::analysis::assess::preflight::admit_members;
use crate::analysis::probe::late_members::lacks_baseline;
use crate::common::{MemberName, RunId, format};
use crate::holds::rollback::may_fall_back_after_deletion;
use crate::holds::{may_follow_spec, may_observe, may_update};
use crate::model::{
    ContentId, Effect, EventKind, MemberPhase, MemberRecord, NoOpCheck, RollbackCheck, Run, UpdateStatus,
};
use crate::planning::untested::untested_content;
use crate::progress::category::Category;
use crate::progress::reports::current_report;
use crate::progress::tally::Group;
use crate::progress::upkeep::{Upkeep, changed_policy};
use crate::progress::view::{RolloutView, RunView};

/// Corrects the assignments that are out of date, and releases the members that have left.
pub(super) fn maintain_assignments(draft: &mut Draft<'_>) {
    if may_follow_spec(&draft.state, draft.inputs).is_ok() {
        // A member stays in this group until it acknowledges its withdrawal. Visit the whole group, because a batch
        // could consist only of members that are already waiting.
        let leavers: Vec<MemberName> = draft.view().tally.members(Group::Upkeep(Upkeep::Release)).cloned().collect();
        for name in leavers {
            release::withdraw_member(draft, &name, release::Snapshot::Delete);
        }
        for name in draft.next_batch(Group::Upkeep(Upkeep::Replan)) {
            if draft.reserve_member(&name) {
                build_assignment::replan(draft, &name);
            }
        }
    }
    for name in draft.next_batch(Group::Upkeep(Upkeep::Recall)) {
        if draft.reserve_member(&name) {
            build_assignment::recall(draft, &name);
        }
    }
    for name in draft.next_batch(Group::Upkeep(Upkeep::Reissue)) {
        let record = draft.state.members.get(&name);
        if let Some(policy) = record.and_then(|record| changed_policy(&name, record, &draft.state, draft.inputs))
            && draft.reserve_member(&name)
        {
            build_assignment::reissue(draft, &name, policy);
        }
    }
}

/// Assigns `Observe` and then `Apply` to the members that lack the revision of their run.
pub(super) fn assign_updates(draft: &mut Draft<'_>) {
    for id in draft.live_run_ids() {
        if draft.is_current() {
            assign_observe(draft, id);
            if draft.state.find_run(id).is_some_and(|run| run.no_op_check == NoOpCheck::Off) {
                delayed::postpone_failing_members(draft, id);
            }
        }
        if draft.is_current() {
            assign_apply(draft, id);
        }
    }
}

/// Assigns `Observe` to all admitted members at once. This changes nothing and reveals missing workloads early.
fn assign_observe(draft: &mut Draft<'_>, id: RunId) {
    let Some(view) = draft.run_view(id).filter(|view| view.rollout.tally.count(Group::Unobserved(id)) > 0) else {
        return;
    };
    let is_paused = match may_observe(view) {
        Ok(rollout) => rollout.paused && view.run.is_progressing(),
        Err(_) if may_fall_back_after_deletion(view) => false,
        Err(_) => return,
    };
    let state = view.rollout.state;
    // A run that is paused from its start still observes its first step. Once it is under way, a pause stops that too.
    if is_paused && (view.run.step_number() > 1 || view.total().assigned > 0) {
        return;
    }
    // `Observe` stops drift repair, so a paused run leaves the members alone that the rollout has updated.
    let unobserved = view.rollout.tally.members(Group::Unobserved(id));
    let members = unobserved.filter(|name| !is_paused || state.members.get(*name).is_none_or(is_unchanged));
    let members: Vec<MemberName> = members.take(view.rollout.inputs.batch_size + 1).cloned().collect();
    let run = view.run.clone();
    let mut catching_up = Vec::new();
    for name in members {
        if !draft.reserve_member(&name) {
            break;
        }
        let is_new = draft.state.phase_in(&run, &name) != MemberPhase::Observing;
        build_assignment::observe(draft, &run, &name);
        if is_new && run.stage_at(draft.inputs.stage_of(&run, &name, None)).has_succeeded() {
            catching_up.push(name);
        }
    }
    report_catch_up(draft, &run, &catching_up);
}

/// Returns whether this rollout has not updated a member, although a deleted one may have (rule 51).
fn is_unchanged(record: &MemberRecord) -> bool {
    record.updated() == UpdateStatus::No || (record.inherited().is_some() && record.assigned_at.is_none())
}

fn report_catch_up(draft: &mut Draft<'_>, run: &Run, members: &[MemberName]) {
    if members.is_empty() {
        return;
    }
    let names = format::named_clusters(members);
    let revision = run.revision.short();
    let message = if run.is_accepted() {
        format!("Catch-up started on {names}: applying accepted revision {revision} from run {}", run.number)
    } else {
        format!("Catch-up started on {names}: the stage has already succeeded with revision {revision}")
    };
    draft.emit_run_event(run.id, EventKind::Normal, "CatchUpStarted", &message);
}

/// Assigns `Apply` to the observed members, and promotes the pod canaries that the step has outgrown.
///
/// Members that are still updating from a superseded run do not count against the concurrency limit until this run
/// admits them. Otherwise a bad revision that is stuck on a member of a later step would block its own fix.
fn assign_apply(draft: &mut Draft<'_>, id: RunId) {
    let Some(view) = draft.run_view(id).filter(|view| view.count(Category::Ready) > 0) else { return };
    if may_update(view).is_err() {
        return;
    }
    let run = view.run.clone();
    let inputs = draft.inputs;
    for stage in 0..run.stages.len() {
        for name in draft.run_view(id).map(|view| next_members(view, stage)).unwrap_or_default() {
            // Of the assigned members, only a pod canary is ready for more.
            if draft.state.phase_in(&run, &name).is_assigned() {
                if draft.reserve_member(&name) {
                    build_assignment::promote(draft, &run, &name);
                }
                continue;
            }
            let reported = current_report(&run, &name, MemberPhase::Observing, inputs);
            let Some(observed) = reported.and_then(|(_, report)| report.workload.as_ref()) else { continue };
            if !draft.reserve_member(&name) {
                return;
            }
            build_assignment::apply(draft, &run, &name, observed);
            let is_same =
                inputs.runs_revision(&run, &name, &observed.images) || (run.was_no_op() && observed.matches_payload);
            let effect = if is_same { Effect::Confirmed } else { Effect::Changed };
            if let Some(run) = draft.state.find_run_mut(id) {
                run.effect = run.effect.max(effect);
            }
        }
    }
}

/// Returns the untested content for which no member has run the rollback check yet (rule 29). Images have no such
/// check.
fn unchecked_contents(run: &Run) -> BTreeSet<ContentId> {
    if run.payload.workload().is_some() || run.rollback_check == RollbackCheck::Waived {
        return BTreeSet::new();
    }
    &run.contents.planned - &run.contents.rollback_checked
}

/// Returns the members of a stage that are updated now, within the limits and as far as the preflight allows (rule 26).
fn next_members(view: RunView<'_>, stage: usize) -> Vec<MemberName> {
    if !view.can_update(stage) {
        return Vec::new();
    }
    let RolloutView { state, inputs, .. } = view.rollout;
    let mut ready: Box<dyn Iterator<Item = &MemberName>> = Box::new(view.in_stage(stage, Category::Ready));
    if view.run.stage_at(stage).has_succeeded() {
        // A member that waits for its baseline keeps its place, so that the members after it need not be examined.
        let lacks_baseline = lacks_baseline(view, stage);
        ready = Box::new(ready.take_while(move |name| !lacks_baseline(name)));
    } else if stage == view.run.stage_index {
        ready = Box::new(ready.filter(admit_members(view)));
    }
    let unchecked = unchecked_contents(view.run);
    let mut being_checked = BTreeSet::new();
    if !unchecked.is_empty() {
        let applying = view.members(Category::Applying);
        being_checked.extend(applying.filter_map(|name| state.members.get(name)?.untested_content));
    }
    let mut domains = DomainLimits::of(view);
    let limit = view.capacity(stage).min(inputs.batch_size + 1);
    let mut members = Vec::new();
    while members.len() < limit
        && let Some(name) = ready.next()
    {
        // If eu-1 and eu-2 get the same new variant, eu-2 waits until eu-1 has run the rollback check (rule 80). So do
        // the members after eu-2, because the preflight covers only the next members in the plan.
        if let Some(content) = untested_content(view.run, name, state, inputs)
            && unchecked.contains(&content)
            && !being_checked.insert(content)
        {
            break;
        }
        if domains.as_mut().is_none_or(|domains| domains.reserve(name)) {
            members.push(name.clone());
        }
    }
    members
}
