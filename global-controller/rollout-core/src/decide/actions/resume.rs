//! The `Resume` action continues a run that is on hold, after a store loss, after an earlier revision was rejected,
//! after an undo by hand, before it deletes all workloads, because a member reported that it would be unable to roll back, or because the gate leaves the decision to a user.

use super::{ActionProgress, ActionResult, check_not_before_store_loss, check_rollout, format_author, target_run};
use crate::action_checks::{ResumeEffect, check_not_deleted, check_resume, check_revision};
use crate::common::{MemberName, RunId, RunNumber, Timestamp, format};
use crate::decide::build_assignment;
use crate::decide::draft::Draft;
use crate::holds::may_end_phase;
use crate::model::run::UpdatedBefore;
use crate::model::{ActionInfo, ClusterContent, EventKind, Removal, RollbackCheck, Run, RunPhase, Waiver};
use crate::planning::image_holds::{held_images, held_payloads};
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
            let effect = "The run continues by restarting its current step or finishing its rollback.";
            (format!("Run {latest}"), effect.to_owned())
        }
        ResumeEffect::ReleaseRevisions { rejected } => {
            let effect = match held_images(&draft.state, draft.inputs).as_slice() {
                [] => format!("The revisions that were submitted after {} continue.", rejected.short()),
                [image] => format!("Rolled-back image {image} is allowed again, and the held revisions continue."),
                images => format!(
                    "Rolled-back images {} are allowed again, and the held revisions continue.",
                    format::list(images)
                ),
            };
            release_revisions(draft);
            ("Rollout".to_owned(), effect)
        }
        ResumeEffect::Reapply(id) => (format!("Run {}", action.spec.run), reapply_undone(draft, id)),
        ResumeEffect::Waive(id, waiver) => {
            let now = draft.inputs.now;
            let effect = draft.update_run(id, |run, _| apply_waiver(run, waiver, now)).unwrap_or_default();
            draft.discard_tally();
            (format!("Run {}", action.spec.run), effect.to_owned())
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

/// Records what the user has accepted, and describes the effect.
fn apply_waiver(run: &mut Run, waiver: Waiver, now: Timestamp) -> &'static str {
    match waiver {
        Waiver::RollbackCheck => {
            run.rollback_check = RollbackCheck::Waived;
            "The run continues. A rollback will leave behind any changes that cannot be reverted."
        }
        Waiver::Removal => {
            run.removal = Removal::Confirmed;
            "The run deletes the objects that its revision drops, wave by wave."
        }
        Waiver::MovedTag => {
            run.moved_tag = None;
            "The run continues with the builds that its clusters have pulled so far."
        }
        Waiver::MissingMetrics => {
            run.gating.waivers.missing_metrics = true;
            "The run continues. Its gate passes only if the revision adds request metrics."
        }
        Waiver::FailingBaseline => {
            run.gating.waivers.failing_baseline = Some(now);
            "The run updates clusters that are already failing. They must meet the minimum with the revision."
        }
        Waiver::PodCanary => {
            run.gating.waivers.pod_canary = true;
            "The run continues. It updates all pods of the clusters that cannot have a pod canary."
        }
        Waiver::CanaryTraffic => {
            run.gating.waivers.canary_traffic = UpdatedBefore(Some(now));
            "The current canary pods need no traffic. Their clusters are measured again after the next step."
        }
        Waiver::Traffic => {
            run.gating.waivers.traffic = UpdatedBefore(Some(now));
            "The clusters that are updated so far may have less traffic. Errors still fail the run."
        }
        Waiver::Duration => {
            run.gating.waivers.duration = UpdatedBefore(Some(now));
            "The clusters that are updated so far may be slower. Errors still fail the run."
        }
        Waiver::EarlierStages => {
            run.gating.waivers.earlier_stages = true;
            "The run continues, and ignores failures that only earlier stages show."
        }
    }
}
