//! Reconciles the membership with a list of replicas that have fixed names, such as the pods of a `StatefulSet`.
//!
//! The leader makes the same changes as an administrator would, one at a time and with the same checks. A replica that
//! lost its data is removed and added again under a new Raft ID, so no vote is cast twice. A desired replica is never
//! removed just for being unreachable.
//!
//! The roster is the newest membership that this replica knows. The formation is the initial membership, and is absent
//! until the replica belongs to a store.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use futures::future::join_all;
use store_node::{MembershipChange, ReplicaInfo, Role};
use tokio::time::Instant;

use crate::api::WriteError;
use crate::config::ReplicaConfig;
use crate::embedded::EmbeddedStore;
use crate::embedded::replica::ReplicaState;
use crate::embedded::replica::roster::Roster;
use crate::embedded::transport::hello;
use crate::protocol::{CHANGE_DEADLINE, MembershipRequest, MembershipResponse, ReplicaStatus};

impl EmbeddedStore {
    /// Makes one membership change toward the `desired` replicas, ignoring their Raft IDs.
    ///
    /// Returns true if a change was made, and false if none is needed or this replica is not the leader. If all changes
    /// are rejected, returns the error of the most urgent one.
    pub async fn resize(&self, desired: &[ReplicaConfig]) -> Result<bool, WriteError> {
        let shared = self.shared();
        if shared.leadership.borrow().fence.is_none() {
            return Ok(false);
        }
        let deadline = Instant::now() + CHANGE_DEADLINE;
        let MembershipResponse::Members(statuses) =
            shared.handle_membership_request(&MembershipRequest::List, deadline).await?
        else {
            return Ok(false);
        };
        let roster = shared.applied_roster();
        let empty_incarnations = empty_replicas(shared, desired, &statuses).await;
        let mut rejection = None;
        for change in plan_changes(desired, &statuses, &roster, &empty_incarnations) {
            match shared.propose_membership_change(change.clone(), deadline).await {
                Ok(MembershipResponse::Members(_)) => {
                    tracing::info!(?change, "store membership changed");
                    return Ok(true);
                }
                Ok(MembershipResponse::NotLeader) => return Ok(false),
                Err(error @ WriteError::NotApplied { .. }) => rejection = rejection.or(Some(error)),
                Err(error) => return Err(error),
            }
        }
        rejection.map_or(Ok(false), Err)
    }

    /// Returns true once this replica knows that it was removed.
    pub fn is_removed(&self) -> bool {
        self.shared().removed.load(Ordering::Relaxed)
    }

    /// Returns true if this replica is a voter in its own roster.
    pub fn is_voter(&self) -> bool {
        let shared = self.shared();
        shared.peer_by_raft_id(shared.raft_id()).is_some_and(|own| own.role == Role::Voter)
    }

    /// Returns true if this replica has bootstrapped or joined a store and has not been removed.
    pub fn belongs_to_store(&self) -> bool {
        self.shared().identity().formation.is_some() && !self.is_removed()
    }
}

/// Returns the incarnations of the desired replicas that report an empty data directory, by name.
async fn empty_replicas(
    shared: &ReplicaState,
    desired: &[ReplicaConfig],
    statuses: &[ReplicaStatus],
) -> BTreeMap<String, u64> {
    let inactive =
        desired.iter().filter(|replica| !statuses.iter().any(|status| status.id == replica.id && is_active(status)));
    let responses = join_all(inactive.map(|replica| hello::handshake(shared, replica))).await;
    let empty_incarnations =
        responses.into_iter().flatten().filter(|hello| hello.formation.is_none() && hello.restored.is_none());
    empty_incarnations.map(|hello| (hello.id, hello.incarnation)).collect()
}

fn is_active(status: &ReplicaStatus) -> bool {
    status.progress.is_some_and(|progress| progress.active)
}

/// Returns the needed changes, most urgent first: remove dead replicas, add and promote new ones, then remove live
/// replicas, the leader last.
fn plan_changes(
    desired: &[ReplicaConfig],
    statuses: &[ReplicaStatus],
    roster: &Roster,
    empty_incarnations: &BTreeMap<String, u64>,
) -> Vec<MembershipChange> {
    let mut dead_removals = Vec::new();
    let mut additions = Vec::new();
    let mut removals = Vec::new();
    for status in statuses {
        let raft_id = status.number;
        let is_desired = desired.iter().any(|replica| replica.id == status.id);
        // A newly added replica is also empty, but its incarnation matches the roster.
        let reported = empty_incarnations.get(&status.id).zip(roster.by_raft_id(raft_id));
        let lost_data = reported.is_some_and(|(incarnation, known)| *incarnation != known.incarnation);
        if lost_data || (!is_desired && !is_active(status)) {
            dead_removals.push(MembershipChange::Remove { raft_id });
        } else if !is_desired {
            removals.insert(if status.leader { removals.len() } else { 0 }, MembershipChange::Remove { raft_id });
        } else if status.role == Role::Learner && is_active(status) {
            additions.push(MembershipChange::Promote { raft_id });
        }
    }
    for ReplicaConfig { id, url, raft_id: _ } in desired.iter().filter(|replica| roster.by_name(&replica.id).is_none())
    {
        if let Some(incarnation) = empty_incarnations.get(id) {
            let info = ReplicaInfo { name: id.clone(), url: url.clone(), incarnation: *incarnation };
            additions.push(MembershipChange::AddLearner { raft_id: roster.unused_raft_id(), info });
        }
    }
    [dead_removals, additions, removals].concat()
}
