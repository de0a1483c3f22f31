//! Puts a rollout on hold while one of its records cannot be read. A decision on the others could mistake a cluster's
//! current state for its previous state, and a status from them would overwrite the checkpoint that a rebuild needs.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use crds::{ActionKind, WaitingOnStatus};
use rollout_core::{ConditionSummary, RolloutName, Summary, WaitingOn, checkpoint_format};

use super::Caches;
use super::hub::HubRollout;
use super::mirror::Mirror;
use crate::common::records::format::{self, NewerFormat};

impl Caches {
    /// Returns the hold of a rollout that has an unreadable record.
    pub fn unreadable_hold(&self, uid: &str) -> Option<WaitingOn> {
        let object = self.hub.read().rollout_by_uid(uid).cloned();
        let mirror = self.mirror.read();
        if mirror.unreadable.count() > 0 {
            let mut keys = mirror.unreadable.keys_holding(uid, &find_name(object.as_deref(), &mirror, uid));
            if let Some(key) = keys.next() {
                let error = mirror.unreadable.get(key)?.error.clone();
                return Some(WaitingOn::RecordsUnreadable { record: key.clone(), error, others: keys.count() });
            }
        }
        let object = object.filter(|_| self.may_adopt_checkpoint(&mirror, uid))?;
        let newer: NewerFormat = format::check(checkpoint_format(object.status.as_ref()?)?).err()?;
        Some(WaitingOn::RecordsUnreadable {
            record: "status.checkpoint".to_owned(),
            error: newer.evidence(),
            others: 0,
        })
    }

    /// Returns whether the runs may have to be rebuilt from the checkpoint without a user's request. Until a leader
    /// decides, the store may have been restored and not have its new epoch yet.
    fn may_adopt_checkpoint(&self, mirror: &Mirror, uid: &str) -> bool {
        let Some(stored) = mirror.rollout(uid) else { return true };
        let header = &stored.state.header;
        if header.rebuild_requested_at.is_some() {
            return false;
        }
        let is_deciding = self.deciding_since.load(Ordering::Relaxed) > 0;
        mirror.epoch != Some(header.epoch) || (!is_deciding && header.rebuilt_at.is_none())
    }

    /// Returns the previous status of a rollout with the hold, if it has an unreadable record.
    pub(super) fn unreadable_summary(&self, uid: &str) -> Option<Summary> {
        let hold = self.unreadable_hold(uid)?;
        let object = self.hub.read().rollout_by_uid(uid).cloned()?;
        let name = RolloutName::from(object.metadata.name.as_ref()?);
        let waiting = WaitingOnStatus {
            next_steps: hold.next_steps(&name),
            ..WaitingOnStatus::new(hold.reason(), hold.message(&name))
        };
        let states = [
            ("Accepted", None),
            ("Ready", Some(false)),
            ("Reconciling", Some(false)),
            ("Stalled", Some(true)),
            ("Degraded", None),
            ("Complete", Some(false)),
        ];
        let conditions = states.map(|(kind, status)| ConditionSummary {
            kind,
            status,
            reason: waiting.reason.to_string(),
            message: waiting.message.clone(),
        });
        let mut status = object.status.clone().unwrap_or_default();
        let mut actions = std::mem::take(&mut status.available_actions);
        actions.retain(|action| matches!(action, ActionKind::Abort | ActionKind::Rollback));
        actions.push(ActionKind::Resume);
        actions.sort_unstable();
        status.clear_available_actions();
        status.available_actions = actions;
        for run in &mut status.runs {
            run.waiting_on = waiting.clone();
        }
        status.waiting_on = Some(waiting);
        Some(Summary { status, conditions: conditions.into(), held_runs: BTreeSet::new() })
    }

    /// Returns the unreadable keys that put any rollout on hold.
    pub fn keys_holding_rollouts(&self) -> BTreeSet<String> {
        let mut keys = BTreeSet::new();
        for uid in self.rollout_uids() {
            let object = self.hub.read().rollout_by_uid(&uid).cloned();
            let mirror = self.mirror.read();
            keys.extend(mirror.unreadable.keys_holding(&uid, &find_name(object.as_deref(), &mirror, &uid)).cloned());
        }
        keys
    }
}

/// Returns the name of a rollout from any source that has it, or else its UID.
pub(crate) fn find_name(object: Option<&HubRollout>, mirror: &Mirror, uid: &str) -> String {
    if let Some(name) = object.and_then(|object| object.metadata.name.clone()) {
        return name;
    }
    if let Some(stored) = mirror.partial_rollout(uid).filter(|stored| !stored.state.header.name.is_empty()) {
        return stored.state.header.name.to_string();
    }
    if let Some(assignment) = mirror.assignments_by_rollout(uid).values().next() {
        return assignment.rollout.name.clone();
    }
    let claims = mirror.claims().held_by(uid);
    let claim = claims.values().next().and_then(|claims| claims.values().next());
    claim.map_or_else(|| uid.to_owned(), |claim| claim.rollout.to_string())
}
