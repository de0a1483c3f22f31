//! Processes user actions. Each action is processed once, and is applied or rejected in the same decision that records
//! its outcome.

mod accept_hub;
mod approve;
mod expedite;
mod resume;
mod retry;
mod rollback;

use crds::{ActionKind, ActionOutcome, Revision};

use super::authors::record_action;
use super::draft::Draft;
use crate::common::format::{MAX_MESSAGE_CHARS, truncate_middle};
use crate::recovery::is_store_behind;
use crate::{ActionInfo, DesiredState, HandledAction, Millis, Run, find_action_mismatch};

pub(super) use approve::approve_step;
pub(super) use retry::apply_retries;

/// The maximum number of actions processed in one decision. Their Events and outcomes share one record.
const MAX_ACTIONS_PER_DECISION: usize = 16;
/// The maximum length of a user's reason in an Event. The action object has the full text.
const MAX_REASON_CHARS: usize = 200;

/// The result of a valid action.
enum ActionProgress {
    /// The action cannot be applied yet.
    Pending,
    /// The action was applied. The text describes its effect.
    Applied(String),
    /// What the action asks for has already happened, so its user is not recorded as the author.
    Repeated(String),
}

/// The message for a rejected action: the reason, and what to do instead.
struct Rejection(String);

type ActionResult = Result<ActionProgress, Rejection>;

/// Processes all actions except approvals. Runs before the other phases.
pub(super) fn process_actions(draft: &mut Draft<'_>) {
    if draft.inputs.hub.restored.is_some() {
        return process_actions_on_restored_hub(draft);
    }
    process_each(draft, |draft, action| match action.spec.action {
        ActionKind::Approve => Ok(ActionProgress::Pending),
        ActionKind::Abort => rollback::handle_abort(draft, action),
        ActionKind::Rollback => rollback::handle_rollback(draft, action),
        ActionKind::Expedite => expedite::handle_expedite(draft, action),
        ActionKind::Retry => retry::handle_retry(draft, action),
        ActionKind::Resume => resume::handle_resume(draft, action),
        ActionKind::AcceptHub => {
            Err(Rejection("The hub was not restored from a backup, so there is nothing to accept".to_owned()))
        }
    });
}

/// Processes actions while a hub restore has not been accepted. Only `AcceptHub` and, if the store is current, `Abort`
/// and `Rollback` are applied. Actions from before the hold may be from the backup, and may already have been applied.
fn process_actions_on_restored_hub(draft: &mut Draft<'_>) {
    let can_roll_back = !is_store_behind(&draft.state, draft.inputs) && !draft.state.header.deleting;
    let since = draft.inputs.hub.restored.as_ref().map_or(Millis::MAX, |restore| restore.since);
    process_each(draft, |draft, action| {
        let rejection = match action.spec.action {
            _ if was_created_before(action, since) => {
                "The action was created before the hub restore was detected, so it may already have been applied. Check the hub and create a new action."
            }
            ActionKind::AcceptHub => return accept_hub::handle_accept_hub(draft, action),
            ActionKind::Abort if can_roll_back => return rollback::handle_abort(draft, action),
            ActionKind::Rollback if can_roll_back => return rollback::handle_rollback(draft, action),
            ActionKind::Abort | ActionKind::Rollback => {
                "The hub was restored from a backup, and the controller's store does not have the current state of this run. Accept the hub, check the run, and create a new action."
            }
            ActionKind::Approve | ActionKind::Expedite | ActionKind::Retry | ActionKind::Resume => {
                "The hub was restored from a backup, so the spec may be outdated. Accept the hub, check the run, and create a new action."
            }
        };
        Err(Rejection(rejection.to_owned()))
    });
}

/// Rejects approvals that can no longer apply. Runs last, because the step may have advanced in this decision.
pub(super) fn reject_stale_approvals(draft: &mut Draft<'_>) {
    process_each(draft, |draft, action| match action.spec.action {
        ActionKind::Approve => approve::check_approval(draft, action),
        _ => Ok(ActionProgress::Pending),
    });
}

fn process_each(draft: &mut Draft<'_>, handle: impl Fn(&mut Draft<'_>, &ActionInfo) -> ActionResult) {
    let max_actions = remaining_capacity(draft);
    let mut processed_count = 0;
    for action in &draft.inputs.actions {
        if draft.has_more || processed_count == max_actions || is_handled(draft, action) {
            continue;
        }
        if processed_count == MAX_ACTIONS_PER_DECISION {
            draft.has_more = true;
            return;
        }
        let (outcome, message) = match handle(draft, action) {
            Ok(ActionProgress::Repeated(message)) => (ActionOutcome::Applied, message),
            Ok(ActionProgress::Pending) => continue,
            Ok(ActionProgress::Applied(message)) => {
                record_action(&mut draft.state, &action.spec, draft.inputs.now);
                (ActionOutcome::Applied, message)
            }
            Err(Rejection(message)) => (ActionOutcome::Rejected, message),
        };
        processed_count += 1;
        draft.discard_tally();
        record_outcome(draft, action, outcome, &message);
    }
}

/// Returns how many actions can be processed. Returns 0 while the hub watch is stale, because an action may have an
/// outcome on the hub that is not visible yet.
fn remaining_capacity(draft: &Draft<'_>) -> usize {
    if draft.inputs.hub_fresh { draft.state.header.handled.remaining_capacity(&draft.inputs.actions) } else { 0 }
}

fn is_handled(draft: &Draft<'_>, action: &ActionInfo) -> bool {
    draft.state.header.handled.get(&action.uid).is_some()
}

fn record_outcome(draft: &mut Draft<'_>, action: &ActionInfo, outcome: ActionOutcome, message: &str) {
    let message = truncate_middle(message, MAX_MESSAGE_CHARS);
    if outcome == ActionOutcome::Rejected {
        let text = format!("{} by {} rejected. {message}", action.spec.action.as_str(), action.spec.user);
        draft.emit_event(crate::EventKind::Normal, "ActionRejected", &text);
    }
    let (at, unpublished) = (draft.inputs.now, &draft.inputs.actions);
    draft.state.header.handled.push(HandledAction { uid: action.uid.clone(), outcome, message, at }, unpublished);
}

/// Checks that the action names this rollout and its current scopes. The action's creator was authorized for the scopes
/// that the action lists.
fn check_rollout(draft: &Draft<'_>, action: &ActionInfo) -> Result<(), Rejection> {
    let mismatch = find_action_mismatch(&action.spec, &draft.state.header.name, &draft.inputs.hub.scopes);
    mismatch.map_or(Ok(()), |message| Err(Rejection(message)))
}

/// Returns the latest run or one in progress, if the action targets it. An abort can also name a run that it succeeds.
fn target_run<'c>(draft: &'c Draft<'_>, action: &ActionInfo) -> Result<&'c Run, Rejection> {
    check_rollout(draft, action)?;
    let spec = &action.spec;
    let is_target = |run: &&Run| {
        let is_succeeded = (run.id..run.number).contains(&spec.run) && spec.revision == run.revision;
        run.number == spec.run || (spec.action == ActionKind::Abort && is_succeeded)
    };
    if let Some(run) = draft.state.active_runs().chain(draft.state.run()).find(is_target) {
        return Ok(run);
    }
    match draft.state.run() {
        Some(run) => Err(Rejection(format!(
            "The action is for run {}, but the latest run is {}. Check that run and create a new action for it.",
            spec.run, run.number
        ))),
        None => Err(Rejection(format!(
            "The action is for run {}, but no run has started. Wait for the first run.",
            spec.run
        ))),
    }
}

fn check_revision(action: &ActionInfo, revision: &Revision, owner: &str) -> Result<(), Rejection> {
    let requested = &action.spec.revision;
    if requested == revision {
        return Ok(());
    }
    // Print both revisions in full: they must match exactly, and an abbreviated revision is a likely mistake.
    Err(Rejection(format!(
        "The action is for revision {requested}, but {owner} has revision {revision}. Check that revision and create a new action for it."
    )))
}

/// Returns whether the rollout is on hold after a store loss, so that the caller can release it.
///
/// An action created before the hold is rejected, because it may have been applied before the store was lost.
fn hold_to_release(draft: &Draft<'_>, action: &ActionInfo) -> Result<bool, Rejection> {
    let Some(since) = draft.state.header.rebuilt_at else { return Ok(false) };
    if was_created_before(action, since) {
        return Err(Rejection(
            "The action was created before the controller's store was lost, so it may already have been applied. Check the run and create a new action."
                .to_owned(),
        ));
    }
    Ok(true)
}

/// Returns whether the action was created before `since`, compared in whole seconds like hub timestamps.
fn was_created_before(action: &ActionInfo, since: Millis) -> bool {
    action.created_at < since.div_euclid(1000) * 1000
}

fn check_not_deleted(draft: &Draft<'_>) -> Result<(), Rejection> {
    match draft.inputs.desired {
        DesiredState::Deleted { .. } => {
            Err(Rejection("The rollout is being deleted, so the action has no effect".to_owned()))
        }
        DesiredState::Present { .. } | DesiredState::Invalid { .. } => Ok(()),
    }
}

/// Formats the user and the optional reason: "by alice (the reason)".
fn format_author(action: &ActionInfo) -> String {
    format!("by {}{}", action.spec.user, format_reason(action))
}

/// Formats the user's reason as " (the reason)", or as an empty string if there is none.
fn format_reason(action: &ActionInfo) -> String {
    let reason = truncate_middle(&action.spec.reason, MAX_REASON_CHARS);
    if reason.is_empty() { reason } else { format!(" ({reason})") }
}
