//! The hub's `RolloutAction` objects, indexed by rollout.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::{ActionOutcome, RolloutAction};
use kube::ResourceExt as _;
use rollout_core::{ActionInfo, Timestamp};

type ByName = BTreeMap<String, Arc<RolloutAction>>;

/// All actions on the hub. Looking up a rollout only touches its own actions.
#[derive(Debug, Default)]
pub(crate) struct ActionIndex {
    /// Actions by the rollout UID in their spec, then by name.
    by_rollout: BTreeMap<String, ByName>,
    /// The rollout UID of each action, by action name.
    rollout_uids: BTreeMap<String, String>,
}

impl ActionIndex {
    /// Inserts an action, replacing any with the same name.
    pub fn put(&mut self, action: RolloutAction) {
        let name = action.name_any();
        self.remove(&name);
        let rollout_uid = action.spec.rollout.uid.clone();
        self.rollout_uids.insert(name.clone(), rollout_uid.clone());
        self.by_rollout.entry(rollout_uid).or_default().insert(name, Arc::new(action));
    }

    /// Removes an action.
    pub fn remove(&mut self, name: &str) {
        let Some(rollout_uid) = self.rollout_uids.remove(name) else { return };
        if let Some(actions) = self.by_rollout.get_mut(&rollout_uid) {
            actions.remove(name);
            if actions.is_empty() {
                self.by_rollout.remove(&rollout_uid);
            }
        }
    }

    /// Returns an action by name.
    pub fn get(&self, name: &str) -> Option<&Arc<RolloutAction>> {
        self.by_rollout.get(self.rollout_uids.get(name)?)?.get(name)
    }

    /// Returns the UIDs of the rollouts that have actions.
    pub fn rollout_uids(&self) -> impl Iterator<Item = &String> {
        self.by_rollout.keys()
    }

    /// Returns the actions of a rollout, sorted by name.
    pub fn for_rollout(&self, rollout_uid: &str) -> impl Iterator<Item = &Arc<RolloutAction>> {
        self.by_rollout.get(rollout_uid).into_iter().flat_map(BTreeMap::values)
    }

    /// Returns the actions of a rollout that have no outcome on the hub yet, in creation order.
    pub fn pending(&self, rollout_uid: &str) -> Vec<ActionInfo> {
        let pending = self.for_rollout(rollout_uid).filter(|action| !has_outcome(action));
        let mut infos: Vec<ActionInfo> = pending
            .map(|action| ActionInfo {
                uid: action.uid().unwrap_or_default(),
                created_at: created_at(action),
                spec: action.spec.clone(),
            })
            .collect();
        infos.sort_by(|a, b| (a.created_at, &a.uid).cmp(&(b.created_at, &b.uid)));
        infos
    }
}

/// Returns true if the action's status on the hub has an outcome.
pub(crate) fn has_outcome(action: &RolloutAction) -> bool {
    action.status.as_ref().is_some_and(|status| status.outcome != ActionOutcome::Pending)
}

/// Returns the creation time, or the epoch if it is not set.
pub(crate) fn created_at(action: &RolloutAction) -> Timestamp {
    action.metadata.creation_timestamp.as_ref().map_or(Timestamp::EPOCH, Timestamp::from_time)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn action(name: &str, rollout: &str, second: u8, outcome: Option<&str>) -> RolloutAction {
        let status = outcome.map(|outcome| json!({"outcome": outcome}));
        let object = json!({
            "apiVersion": "rollout.example.com/v1alpha1",
            "kind": "RolloutAction",
            "metadata": {"name": name, "uid": format!("uid-{name}"), "creationTimestamp": format!("2026-01-01T00:00:{second:02}Z")},
            "spec": {"rollout": {"name": "checkout", "uid": rollout}, "run": 1, "step": 1, "revision": "r",
                     "action": "Approve", "user": "alice"},
            "status": status,
        });
        serde_json::from_value(object).unwrap()
    }

    fn pending(actions: &ActionIndex, rollout_uid: &str) -> Vec<String> {
        actions.pending(rollout_uid).into_iter().map(|infos| infos.uid).collect()
    }

    #[test]
    fn rule_44_pending_actions_are_ordered_by_creation_time_then_uid() {
        let mut actions = ActionIndex::default();
        for (name, second) in [("c", 1), ("b", 1), ("a", 2)] {
            actions.put(action(name, "u1", second, None));
        }
        actions.put(action("other", "u2", 0, Some("Pending")));
        actions.put(action("done", "u1", 0, Some("Rejected")));
        assert_eq!(pending(&actions, "u1"), ["uid-b", "uid-c", "uid-a"]);
        assert_eq!(pending(&actions, "u2"), ["uid-other"]);
    }

    #[test]
    fn removed_or_recreated_action_leaves_no_entries() {
        let mut actions = ActionIndex::default();
        actions.put(action("a", "u1", 1, None));
        actions.put(action("a", "u2", 1, None));
        assert_eq!((pending(&actions, "u1").len(), pending(&actions, "u2").len()), (0, 1));
        actions.remove("a");
        actions.remove("a");
        assert_eq!((actions.rollout_uids().count(), actions.get("a")), (0, None));
    }
}
