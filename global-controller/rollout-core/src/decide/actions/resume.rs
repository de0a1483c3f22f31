//! The `Resume` action continues a run that is on hold, after a store loss, after an earlier revision was rejected,
//! after an undo by hand, before it deletes all workloads, because a member reported that it would be unable to roll back, or because the gate leaves the decision to a user.

use super::{ActionProgress, ActionResult, check_not_before_store_loss, check_rollout, format_author, target_run};
use crate::action_checks::{ResumeEffect, check_not_deleted, check_resume, check_revision};
use crate::action_effects::{STORE_HOLD_RELEASE, describe_release};
use crate::common::{MemberName, RunId, RunNumber, Timestamp, format};
use crate::decide::build_assignment;
use crate::decide::draft::Draft;
use crate::holds::may_end_phase;
use crate::model::run::UpdatedBefore;
use crate::model::{ActionInfo, ClusterContent, EventKind, Removal, RollbackCheck, Run, RunPhase, Waiver};
use crate::planning::image_holds::held_payloads;
use crate::progress::category::Category;
use crate::waiting::WaitingOn;

pub(super) fn handle_resume(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft.inputs)?;
    check_rollout(draft, action)?;
    let latest = draft.state.header.runs_started;
    let named = RunNumber::new(action.spec.run);
    // After a store loss, recovery may have found only the run's number. There is then no revision to check, and an
    // action that names this number is accepted.
    if latest == RunNumber::NONE
        && let Some((held, _)) = draft.state.header.revisions.holds().next()
    {
        // An image that was rolled back in a deleted rollout keeps the first run from starting (rule 51).
        check_revision(&action.spec.revision, held, "the spec")?;
    } else if draft.state.run().is_some() || latest != named {
        let run = target_run(draft, action)?;
        check_revision(&action.spec.revision, &run.revision, "the run")?;
    }
    check_not_before_store_loss(draft, action)?;
    let id = draft.state.runs.iter().find(|run| run.number == named).map(|run| run.id);
    let waiting = id.and_then(|id| find_hold(draft, id));
    let (subject, effect) = match check_resume(named, waiting.as_ref(), &draft.state)? {
        ResumeEffect::ReleaseStoreHold => {
            draft.state.header.rebuilt_at = None;
            (format!("Run {latest}"), STORE_HOLD_RELEASE.to_owned())
        }
        ResumeEffect::ReleaseRevisions { rejected } => {
            let effect = describe_release(&rejected, &draft.state, draft.inputs);
            release_revisions(draft);
            ("Rollout".to_owned(), effect)
        }
        ResumeEffect::Reapply(id) => (format!("Run {}", action.spec.run), reapply_undone(draft, id)),
        ResumeEffect::Waive(id, waiver) => {
            let now = draft.inputs.now;
            draft.update_run(id, |run, _| apply_waiver(run, waiver, now));
            draft.discard_tally();
            (format!("Run {}", action.spec.run), waiver.describe().to_owned())
        }
    };
    draft.emit_event(EventKind::Normal, "Resumed", &format!("{subject} resumed {}. {effect}", format_author(action)));
    // Undone members beyond this batch keep the hold, so the next decision continues the action.
    Ok(if draft.has_more { ActionProgress::Pending } else { ActionProgress::Applied(effect) })
}

/// Ends the holds of all revisions, and allows their images in later revisions too.
fn release_revisions(draft: &mut Draft<'_>) {
    let mut images = std::mem::take(&mut draft.state.header.rolled_back_images);
    for payload in held_payloads(&draft.state, draft.inputs) {
        images.allow(payload);
    }
    draft.state.header.rolled_back_images = images;
    draft.state.header.revisions.release_holds(|_| true);
}

/// Observes the undone members again, so that their update passes the same checks as a new one (rule 22).
fn reapply_undone(draft: &mut Draft<'_>, id: RunId) -> String {
    let Some(view) = draft.run_view(id) else { return String::new() };
    let repeats_pause = view.in_stage(view.run.stage_index, Category::Undone).next().is_some();
    let to = view.run.revision.clone();
    let mut members: Vec<MemberName> = view.members(Category::Undone).cloned().collect();
    members.retain(|name| draft.reserve_member(name));
    for name in &members {
        let Some(record) = draft.record_mut(name) else { continue };
        let from = record.previous().and_then(|previous| previous.revision.clone());
        record.content = ClusterContent::Changing { from, to: to.clone() };
        record.stage = None;
        build_assignment::recall(draft, name);
    }
    if repeats_pause {
        draft.update_run(id, |run, _| run.phase = RunPhase::Updating);
    }
    let pause = if repeats_pause { " The pause of the current step starts over." } else { "" };
    format!("Revision {} is applied again to {}.{pause}", to.short(), format::named_clusters(&members))
}

/// Returns what a run waits for, if it is in progress.
fn find_hold(draft: &mut Draft<'_>, id: RunId) -> Option<WaitingOn> {
    let view = draft.run_view(id).filter(|view| view.run.is_progressing())?;
    may_end_phase(view).err()
}

/// Records what the user has accepted.
fn apply_waiver(run: &mut Run, waiver: Waiver, now: Timestamp) {
    match waiver {
        Waiver::RollbackCheck => run.rollback_check = RollbackCheck::Waived,
        Waiver::Removal => run.removal = Removal::Confirmed,
        Waiver::MovedTag => run.moved_tag = None,
        Waiver::MissingMetrics => run.gating.waivers.missing_metrics = true,
        Waiver::FailingBaseline => run.gating.waivers.failing_baseline = Some(now),
        Waiver::PodCanary => run.gating.waivers.pod_canary = true,
        Waiver::CanaryTraffic => run.gating.waivers.canary_traffic = UpdatedBefore(Some(now)),
        Waiver::Traffic => run.gating.waivers.traffic = UpdatedBefore(Some(now)),
        Waiver::Duration => run.gating.waivers.duration = UpdatedBefore(Some(now)),
        Waiver::EarlierStages => run.gating.waivers.earlier_stages = true,
    }
}
