//! A membership that follows a list of replicas whose names are fixed, such as the pods of a `StatefulSet`.
//!
//! The leader makes the changes that an administrator would, one at a time and with the same checks. A replica whose
//! folder was lost is removed, and added again under a number that was never used, so no vote is cast twice. Silence
//! alone removes nobody.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use futures::future::join_all;
use store_node::{MembershipChange, ReplicaInfo, Role};
use tokio::time::Instant;

use crate::config::ReplicaConfig;
use crate::handle::{EmbeddedStore, ReplicaState, WriteError};
use crate::members::{CHANGE_DEADLINE, Member, Wish, WishAnswer};
use crate::roster::Roster;
use crate::transport::hello;

impl EmbeddedStore {
    /// Takes one step towards a store of exactly these replicas, whose numbers are ignored. True if it took one; false
    /// if none is due, or this replica doesn't lead. The error is that of the most urgent step, if all were refused.
    pub async fn resize(&self, wanted: &[ReplicaConfig]) -> Result<bool, WriteError> {
        let shared = self.shared();
        if shared.leadership.borrow().fence.is_none() {
            return Ok(false);
        }
        let deadline = Instant::now() + CHANGE_DEADLINE;
        let WishAnswer::Members(members) = shared.grant_here(&Wish::List, deadline).await? else { return Ok(false) };
        let roster = shared.applied_roster();
        let empty = empty_replicas(shared, wanted, &members).await;
        let mut refusal = None;
        for change in steps(wanted, &members, &roster, &empty) {
            match shared.make(change.clone(), deadline).await {
                Ok(WishAnswer::Members(_)) => {
                    tracing::info!(?change, "the replicas of the store have changed");
                    return Ok(true);
                }
                Ok(WishAnswer::NotLeader) => return Ok(false),
                Err(error @ WriteError::NotApplied { .. }) => refusal = refusal.or(Some(error)),
                Err(error) => return Err(error),
            }
        }
        refusal.map_or(Ok(false), Err)
    }

    /// True once this replica knows that it was removed from its store.
    pub fn is_removed(&self) -> bool {
        self.shared().removed.load(Ordering::Relaxed)
    }

    /// True if this replica has a vote, as far as it knows.
    pub fn votes(&self) -> bool {
        let shared = self.shared();
        shared.peer_by_number(shared.number()).is_some_and(|own| own.role == Role::Voter)
    }

    /// True while a store may count on this replica: it has entered one, and was not removed.
    pub fn is_member(&self) -> bool {
        self.shared().identity().formation.is_some() && !self.is_removed()
    }
}

/// The incarnations of the wanted replicas that say that their folder is new, by id.
async fn empty_replicas(shared: &ReplicaState, wanted: &[ReplicaConfig], members: &[Member]) -> BTreeMap<String, u64> {
    let unheard = wanted.iter().filter(|one| !members.iter().any(|member| member.id == one.id && is_heard(member)));
    let answers = join_all(unheard.map(|replica| hello::ask(shared, replica))).await;
    let empty = answers.into_iter().flatten().filter(|hello| hello.formation.is_none() && hello.restored.is_none());
    empty.map(|hello| (hello.id, hello.incarnation)).collect()
}

fn is_heard(member: &Member) -> bool {
    member.progress.is_some_and(|progress| progress.active)
}

/// The changes that are due, the most urgent first: votes that nobody casts go before new ones come, and votes that are
/// cast go last, the leader's at the very end.
fn steps(
    wanted: &[ReplicaConfig],
    members: &[Member],
    roster: &Roster,
    empty: &BTreeMap<String, u64>,
) -> Vec<MembershipChange> {
    let (mut useless, mut coming, mut leaving) = (Vec::new(), Vec::new(), Vec::new());
    for member in members {
        let number = member.number;
        let is_wanted = wanted.iter().any(|replica| replica.id == member.id);
        // One that was just added is empty, too, and has the incarnation that the store knows.
        let answered = empty.get(&member.id).zip(roster.by_number(number));
        let lost_its_folder = answered.is_some_and(|(incarnation, known)| *incarnation != known.incarnation);
        if lost_its_folder || (!is_wanted && !is_heard(member)) {
            useless.push(MembershipChange::Remove { number });
        } else if !is_wanted {
            leaving.insert(if member.leader { leaving.len() } else { 0 }, MembershipChange::Remove { number });
        } else if member.role == Role::Learner && is_heard(member) {
            coming.push(MembershipChange::Promote { number });
        }
    }
    for ReplicaConfig { id, url, number: _ } in wanted.iter().filter(|replica| roster.by_id(&replica.id).is_none()) {
        if let Some(incarnation) = empty.get(id) {
            let info = ReplicaInfo { name: id.clone(), url: url.clone(), incarnation: *incarnation };
            coming.push(MembershipChange::AddLearner { number: roster.unused_number(), info });
        }
    }
    [useless, coming, leaving].concat()
}
