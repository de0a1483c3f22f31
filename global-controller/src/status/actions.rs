//! Publishes the outcomes of user actions and deletes old actions.

use anyhow::Result;
use crds::{ActionOutcome, ClusterScopeRollout, RolloutAction, RolloutActionStatus, Scopes};
use kube::api::{DeleteParams, GetParams, Preconditions, Request};
use kube::{Client, Resource as _, ResourceExt as _};
use rollout_core::{RolloutName, TimeDelta, Timestamp, check_action_target};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::slots::WriteSlots;
use super::write::{write_outcome, write_status};
use crate::cache::hub::HubCache;
use crate::cache::hub::actions::{created_at, has_outcome};
use crate::cache::{SharedHub, SharedMirror};
use crate::common::clock;

/// Number of completed actions retained per rollout, newest first. Actions that belong to no rollout share one such limit.
const MAX_RETAINED: usize = 200;
/// Retention time of a completed action.
const RETENTION: TimeDelta = TimeDelta::from_days(30);
/// Maximum number of actions deleted per pass. Passes run once a minute.
const DELETE_BATCH_SIZE: usize = 50;

/// Updates the status of one action. Returns false if it was already up to date.
pub(super) async fn publish(hub: &SharedHub, mirror: &SharedMirror, client: &Client, name: &str) -> Result<bool> {
    let Some(action) = hub.read().actions().get(name).filter(|action| !has_outcome(action)).cloned() else {
        return Ok(false);
    };
    let status = match (committed_status(mirror, &action), name_and_scopes(hub, mirror, &action)) {
        (Some(status), _) => Some(status),
        (None, Some((name, scopes))) => match check_action_target(&action.spec, &name, &scopes) {
            Err(mismatch) => {
                let hub = hub.read();
                let message = match hub.rollout_by_uid(&action.spec.rollout.uid) {
                    Some(_) => mismatch.0,
                    None => format!("rollout {name} no longer exists on the hub"),
                };
                hub.is_fresh(tokio::time::Instant::now()).then(|| rejected_status(message))
            }
            Ok(()) => pending_status(&action),
        },
        (None, None) => unknown_rollout_status(hub, client, &action).await?,
    };
    let Some(status) = status.filter(|status| action.status.as_ref() != Some(status)) else { return Ok(false) };
    write_status(client, &*action, &status).await
}

/// Returns the status of an action whose outcome is in the store.
fn committed_status(mirror: &SharedMirror, action: &RolloutAction) -> Option<RolloutActionStatus> {
    let mirror = mirror.read();
    let handled = mirror.rollout(&action.spec.rollout.uid)?.state.header.handled.get(action.uid()?.as_str())?;
    Some(RolloutActionStatus {
        outcome: handled.outcome,
        message: handled.message.clone(),
        at: Some(handled.at.to_time()),
    })
}

/// Returns the name and scopes of the action's rollout, if it exists. The decision loop handles the actions that match
/// both. A rollout that is only in the store has no scopes.
fn name_and_scopes(hub: &SharedHub, mirror: &SharedMirror, action: &RolloutAction) -> Option<(RolloutName, Scopes)> {
    let uid = &action.spec.rollout.uid;
    let on_hub = name_and_scopes_on_hub(&hub.read(), uid);
    on_hub.or_else(|| Some((mirror.read().rollout(uid)?.state.header.name.clone(), Scopes::default())))
}

fn name_and_scopes_on_hub(hub: &HubCache, uid: &str) -> Option<(RolloutName, Scopes)> {
    let rollout = hub.rollout_by_uid(uid)?;
    Some((rollout.metadata.name.as_ref()?.into(), rollout.scopes()))
}

fn rejected_status(message: String) -> RolloutActionStatus {
    RolloutActionStatus { outcome: ActionOutcome::Rejected, message, at: Some(clock::now().to_time()) }
}

/// Returns the pending status of an approval, which may wait a long time. Other actions are handled immediately and get
/// `None`.
fn pending_status(action: &RolloutAction) -> Option<RolloutActionStatus> {
    let message = action.spec.describe_wait()?;
    Some(RolloutActionStatus { outcome: ActionOutcome::Pending, message, at: None })
}

/// Returns the status of an action for an unknown rollout. The rollout and action watches are not synchronized, so the
/// hub is checked first.
async fn unknown_rollout_status(
    hub: &SharedHub,
    client: &Client,
    action: &RolloutAction,
) -> Result<Option<RolloutActionStatus>> {
    let name = &action.spec.rollout.name;
    let target_uid = &action.spec.rollout.uid;
    let current_uid = fetch_rollout_uid(client, name).await?;
    if current_uid.as_ref() == Some(target_uid) || !hub.read().is_fresh(tokio::time::Instant::now()) {
        return Ok(None);
    }
    let message = match current_uid {
        Some(uid) => format!(
            "The action targets rollout \"{name}\" with uid {target_uid}, but the current rollout has uid {uid}. Review it and create a new action."
        ),
        None => format!("Rollout \"{name}\" with uid {target_uid} not found. To list rollouts, run: kubectl get csro"),
    };
    Ok(Some(rejected_status(message)))
}

/// Returns the UID of a rollout on the hub. Nothing else is parsed, because `managedFields` can be arbitrarily large.
async fn fetch_rollout_uid(client: &Client, name: &str) -> Result<Option<String>> {
    #[derive(Deserialize)]
    struct Object {
        metadata: Metadata,
    }

    #[derive(Deserialize)]
    struct Metadata {
        uid: String,
    }
    let request = Request::new(ClusterScopeRollout::url_path(&(), None)).get_metadata(name, &GetParams::default())?;
    match client.request::<Object>(request).await {
        Ok(object) => Ok(Some(object.metadata.uid)),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Deletes completed actions that exceed the retention limits.
pub(super) async fn delete_expired(hub: &SharedHub, client: &Client) {
    let mut expired = all_expired_actions(&hub.read(), clock::now());
    expired.truncate(DELETE_BATCH_SIZE);
    let slots = &WriteSlots::default();
    let deletions = expired.into_iter().map(|(name, uid)| async move {
        let size = hub.read().object_size(uid.as_deref().unwrap_or_default());
        let parameters = DeleteParams::default().preconditions(Preconditions { uid, resource_version: None });
        let delete = async {
            let request = Request::new(RolloutAction::url_path(&(), None)).delete(&name, &parameters)?;
            write_outcome(client.request::<IgnoredAny>(request).await)
        };
        // The next pass retries.
        if let Err(error) = slots.run(size, delete).await {
            tracing::warn!(name, error = format!("{error:#}"), "failed to delete an old action");
        }
    });
    futures::future::join_all(deletions).await;
}

/// Returns the name and UID of every action that exceeds a retention limit.
///
/// An action counts toward a rollout's limit only if it was applied or matches the rollout. Any tenant can create the
/// other actions, with any UID, so those must not displace a rollout's records.
fn all_expired_actions(hub: &HubCache, now: Timestamp) -> Vec<(String, Option<String>)> {
    let mut expired = Vec::new();
    let mut unmatched = Vec::new();
    for uid in hub.actions().rollout_uids() {
        let rollout = name_and_scopes_on_hub(hub, uid);
        let belongs_to_rollout = |action: &&RolloutAction| {
            action.status.as_ref().is_some_and(|status| status.outcome == ActionOutcome::Applied)
                || rollout.iter().any(|(name, scopes)| check_action_target(&action.spec, name, scopes).is_ok())
        };
        let (own, others): (Vec<&RolloutAction>, Vec<&RolloutAction>) =
            hub.actions().for_rollout(uid).map(AsRef::as_ref).partition(belongs_to_rollout);
        expired.extend(expired_actions(own.into_iter(), now));
        unmatched.extend(others);
    }
    expired.extend(expired_actions(unmatched.into_iter(), now));
    expired
}

/// Returns the name and UID of the completed `actions` that exceed the age or count limit, oldest first. Pending
/// actions never expire.
fn expired_actions<'a>(
    actions: impl Iterator<Item = &'a RolloutAction>,
    now: Timestamp,
) -> Vec<(String, Option<String>)> {
    let mut completed: Vec<&RolloutAction> =
        actions.filter(|action| has_outcome(action) && action.metadata.deletion_timestamp.is_none()).collect();
    completed.sort_by_key(|action| (created_at(action), action.uid()));
    let surplus = completed.len().saturating_sub(MAX_RETAINED);
    let completed_at = |action: &RolloutAction| {
        let at = action.status.as_ref().and_then(|status| status.at.as_ref());
        at.map_or_else(|| created_at(action), Timestamp::from_time)
    };
    let numbered = completed.into_iter().enumerate();
    let expired = numbered.filter(|(number, action)| *number < surplus || completed_at(action) + RETENTION < now);
    expired.map(|(_, action)| (action.name_any(), action.uid())).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const DAY: TimeDelta = TimeDelta::from_days(1);

    fn action(number: usize, day: i64, outcome: &str) -> RolloutAction {
        let at = (Timestamp::EPOCH + DAY * day).to_time();
        let object = json!({
            "apiVersion": "rollout.example.com/v1alpha1",
            "kind": "RolloutAction",
            "metadata": {"name": format!("a{number:03}"), "uid": number.to_string(), "creationTimestamp": at},
            "spec": {"rollout": {"name": "checkout", "uid": "u1"}, "run": 1, "step": 1, "revision": "r",
                     "action": "Approve", "user": "alice"},
            "status": {"outcome": outcome, "at": at},
        });
        serde_json::from_value(object).unwrap()
    }

    fn names(actions: &[RolloutAction], day: i64) -> Vec<String> {
        expired_actions(actions.iter(), Timestamp::EPOCH + DAY * day).into_iter().map(|(name, _)| name).collect()
    }

    #[test]
    fn rule_44_completed_actions_expire_after_30_days() {
        let actions = [action(1, 10, "Applied"), action(2, 11, "Rejected"), action(3, 1, "Pending")];
        assert_eq!(names(&actions, 40), [""; 0]);
        assert_eq!(names(&actions, 41), ["a001"]);
        assert_eq!(names(&actions, 50), ["a001", "a002"]);
    }

    #[test]
    fn rule_44_newest_200_completed_actions_are_retained() {
        let mut actions: Vec<RolloutAction> = (0..203).map(|number| action(number, 1, "Applied")).collect();
        actions.push(action(900, 0, "Pending"));
        assert_eq!(names(&actions, 2).len(), 3);
    }
}

#[cfg(test)]
#[path = "actions_test.rs"]
mod actions_test;
