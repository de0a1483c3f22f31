//! User actions on a run, and the log of their outcomes.

use std::collections::BTreeSet;

use crds::{ActionKind, ActionOutcome, ActionRecord, ManualRejection, RolloutActionSpec, Scopes};
use serde::{Deserialize, Serialize};

use crate::common::format::{MAX_MESSAGE_CHARS, truncate_middle};
use crate::common::{RolloutName, Timestamp};

/// The maximum number of action outcomes that a rollout stores. Every decision writes the log, and this covers a day of
/// user activity.
const MAX_HANDLED: usize = 64;

/// A `RolloutAction` on the hub.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActionInfo {
    /// The action's `metadata.uid`.
    pub uid: String,
    /// The action's `metadata.creationTimestamp`, or the epoch if it has none.
    pub created_at: Timestamp,
    /// The action's spec, which says what to do to which run.
    pub spec: RolloutActionSpec,
}

/// The message for an action that does not match its rollout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActionMismatch(pub String);

/// Checks that an action lists the name and the scopes of the rollout whose UID it has.
///
/// The API server authorizes an action only for the name and scopes that the action lists, so an action that does not
/// match may come from any tenant. `AcceptHub` is authorized by name alone.
///
/// # Errors
///
/// Fails if the name differs, or a scope is missing.
pub fn check_action_target(
    action: &RolloutActionSpec,
    name: &RolloutName,
    scopes: &Scopes,
) -> Result<(), ActionMismatch> {
    let requested = &action.rollout.name;
    let uid = &action.rollout.uid;
    // A rollout without scopes takes an action that lists none, which needs permission in all scopes.
    let is_authorized = action.scopes.covers(scopes) && action.scopes.is_empty() == scopes.is_empty();
    let message = if name != requested {
        format!(
            "The action names rollout \"{requested}\", but UID {uid} belongs to rollout \"{name}\". Create an action with the name and UID of the same rollout."
        )
    } else if action.action != ActionKind::AcceptHub && !is_authorized {
        format!(
            "The action's scopes (spec.scopes: {}) differ from those that it would change ({scopes}). Use the kubectl plugin to create a new action.",
            action.scopes
        )
    } else {
        return Ok(());
    };
    Err(ActionMismatch(truncate_middle(&message, MAX_MESSAGE_CHARS)))
}

/// The outcome of an action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HandledAction {
    /// The action's `metadata.uid`.
    pub uid: String,
    /// `Applied` or `Rejected`.
    pub outcome: ActionOutcome,
    /// The human-readable message, at most 1024 characters. Cleared by a later action once the hub object has the
    /// message.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The time at which the action was processed.
    pub at: Timestamp,
    /// What the action has rejected, if it is an abort or a rollback that was applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejection: Option<ManualRejection>,
}

/// The outcomes of the last 64 actions, oldest first. An action in the log is never processed again.
///
/// An entry is not evicted until its outcome has been published to the hub.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ActionLog(Vec<HandledAction>);

impl ActionLog {
    /// Returns the outcome of an action, or `None` if it was not processed or has been evicted.
    pub fn get(&self, uid: &str) -> Option<&HandledAction> {
        self.0.iter().find(|action| action.uid == uid)
    }

    /// Returns the last actions for the status, oldest first.
    pub fn list_recent(&self) -> Vec<ActionRecord> {
        let recent = self.0.iter().skip(self.0.len().saturating_sub(ActionRecord::MAX_IN_STATUS)).cloned();
        let to_record = |HandledAction { uid, outcome, message, rejection, at: _ }| ActionRecord {
            uid,
            outcome,
            message,
            rejection,
        };
        recent.map(to_record).collect()
    }

    /// Returns whether the log is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns how many more actions fit in the log without evicting any of the `unpublished` ones.
    pub(crate) fn remaining_capacity(&self, unpublished: &[ActionInfo]) -> usize {
        let pinned = unpublished.iter().filter(|action| self.get(&action.uid).is_some()).count();
        MAX_HANDLED.saturating_sub(pinned)
    }

    /// Appends an outcome. Clears the messages of published entries and evicts the oldest of them if the log is full.
    pub fn push(&mut self, action: HandledAction, unpublished: &[ActionInfo]) {
        let unpublished: BTreeSet<&str> = unpublished.iter().map(|action| action.uid.as_str()).collect();
        for entry in self.0.iter_mut().filter(|entry| !unpublished.contains(entry.uid.as_str())) {
            entry.message.clear();
        }
        while self.0.len() >= MAX_HANDLED
            && let Some(oldest) = self.0.iter().position(|entry| !unpublished.contains(entry.uid.as_str()))
        {
            self.0.remove(oldest);
        }
        self.0.push(action);
    }
}
