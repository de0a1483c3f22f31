//! Processes user actions. Each action is processed once, and is applied or rejected in the same decision that records
//! its outcome.
//!
//! A handler checks that the action names the current state, asks [`crate::action_checks`] whether it applies, and
//! carries it out.

mod accept_hub;
mod approve;
mod expedite;
mod resume;
mod retry;
mod rollback;

use crds::{ActionKind, ActionOutcome};

use super::authors::record_action;
use super::draft::Draft;
use crate::action_checks::{Rejection, RestoredHub};
use crate::action_effects::describe_action;
use crate::common::format::{MAX_MESSAGE_CHARS, truncate_middle};
use crate::common::{RunNumber, Timestamp};
use crate::model::{ActionInfo, EventKind, HandledAction, Run, check_action_target};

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

type ActionResult = Result<ActionProgress, Rejection>;

/// Processes all actions except the approvals that end a step. Runs before the other phases.
pub(super) fn process_actions(draft: &mut Draft<'_>) {
    if draft.inputs.hub.restored.is_some() {
        return process_actions_on_restored_hub(draft);
    }
    process_each(draft, handle_action);
}

fn handle_action(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_effect(draft, action)?;
    match action.spec.action {
        ActionKind::Approve => Ok(approve::approve_full_update(draft, action)),
        ActionKind::Abort => rollback::handle_abort(draft, action),
        ActionKind::Rollback => rollback::handle_rollback(draft, action),
        ActionKind::Expedite => expedite::handle_expedite(draft, action),
        ActionKind::Retry => retry::handle_retry(draft, action),
        ActionKind::Resume => resume::handle_resume(draft, action),
        ActionKind::AcceptHub if draft.inputs.hub.restored.is_some() => accept_hub::handle_accept_hub(draft, action),
        ActionKind::AcceptHub => {
            Err(Rejection("The hub was not restored from a backup, so there is nothing to accept".to_owned()))
        }
    }
}

/// Checks that an action still has the effect that was described to its user. If it has none, its handler says why.
fn check_effect(draft: &Draft<'_>, action: &ActionInfo) -> Result<(), Rejection> {
    let spec = &action.spec;
    if spec.effect.is_empty() {
        return Ok(());
    }
    match describe_action(spec.action, RunNumber::new(spec.run), &spec.revision, &draft.state, draft.inputs) {
        Some(effect) if effect.id != spec.effect => Err(Rejection(format!(
            "The rollout has changed since the action was described. Review it and create a new action, which now has this effect: {}",
            effect.text
        ))),
        _ => Ok(()),
    }
}

/// Processes actions while a hub restore has not been accepted. Only `AcceptHub` and, if the store is current, `Abort`
/// and `Rollback` are applied. Actions from before the hold may be from the backup, and may already have been applied.
fn process_actions_on_restored_hub(draft: &mut Draft<'_>) {
    let restored_hub = RestoredHub::of(&draft.state, draft.inputs);
    let since = draft.inputs.hub.restored.as_ref().map_or(Timestamp::MAX, |restore| restore.since);
    process_each(draft, |draft, action| {
        if was_created_before(action, since) {
            return Err(Rejection(
                "The action was created before the hub restore was detected, so it may already have been applied. Check the hub and create a new action."
                    .to_owned(),
            ));
        }
        restored_hub.check(action.spec.action)?;
        handle_action(draft, action)
    });
}

/// Rejects approvals that can no longer apply. Runs last, because the step may have advanced in this decision.
pub(super) fn reject_stale_approvals(draft: &mut Draft<'_>) {
    process_each(draft, |draft, action| match action.spec.action {
        ActionKind::Approve => approve::check_approval(draft, action),
        _ => Ok(ActionProgress::Pending),
    });
}

/// Passes each new action to `handle`, and records its outcome unless it stays pending.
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

/// Stores the outcome of an action, so that it is not processed again. A rejection also gets an Event.
fn record_outcome(draft: &mut Draft<'_>, action: &ActionInfo, outcome: ActionOutcome, message: &str) {
    let message = truncate_middle(message, MAX_MESSAGE_CHARS);
    if outcome == ActionOutcome::Rejected {
        let text = format!("{} by {} rejected. {message}", action.spec.action.as_str(), action.spec.user);
        draft.emit_event(EventKind::Normal, "ActionRejected", &text);
    }
    let at = draft.inputs.now;
    let unpublished = &draft.inputs.actions;
    let rejection = crds::ManualRejection::of(&action.spec).filter(|_| outcome == ActionOutcome::Applied);
    let handled = HandledAction { uid: action.uid.clone(), outcome, message, at, rejection };
    draft.state.header.handled.push(handled, unpublished);
}

/// Checks that the action names this rollout and its current scopes. The action's creator was authorized for the scopes
/// that the action lists.
fn check_rollout(draft: &Draft<'_>, action: &ActionInfo) -> Result<(), Rejection> {
    check_action_target(&action.spec, &draft.state.header.name, &draft.inputs.hub.scopes)
        .map_err(|mismatch| Rejection(mismatch.0))
}

/// Returns the run that the action names, which must be the latest or in progress.
fn target_run<'c>(draft: &'c Draft<'_>, action: &ActionInfo) -> Result<&'c Run, Rejection> {
    check_rollout(draft, action)?;
    let spec = &action.spec;
    let number = RunNumber::new(spec.run);
    let is_target = |run: &&Run| {
        // If an edit has replaced run 4 with its successor 5, an abort of run 4 still stops the revision.
        let names_predecessor = run.spans(number) && spec.revision == run.revision;
        run.number == number || (spec.action == ActionKind::Abort && names_predecessor)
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

/// Rejects an action that was created before the hold after a store loss, because it may already have been applied.
fn check_not_before_store_loss(draft: &Draft<'_>, action: &ActionInfo) -> Result<(), Rejection> {
    let Some(since) = draft.state.header.rebuilt_at else { return Ok(()) };
    if was_created_before(action, since) {
        return Err(Rejection(
            "The action was created before the controller's store was lost, so it may already have been applied. Check the run and create a new action."
                .to_owned(),
        ));
    }
    Ok(())
}

/// Returns whether the action was created before `since`, compared in whole seconds like hub timestamps.
fn was_created_before(action: &ActionInfo, since: Timestamp) -> bool {
    action.created_at < Timestamp::from_secs(since.as_secs())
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
