//! Signs that the store went back: a member knows of assignments that it never gave, or the hub of a run that it
//! doesn't know (rule 41).
//!
//! A member's word is written down, and stops that member: what it was told nobody knows. All others stop when a second
//! member says it too, see [`World::told_epoch`].

use crds::Fence;
use federated_store::{TxnOutcome, When};

use super::refusal::Refusal;
use crate::driver::is_credible;
use crate::metrics::OfMember;
use crate::records::{Ahead, Proof, put};
use crate::world::World;
use crate::{clock, keys};

/// Refuses an epoch that can't be: nobody may use up those that there are, or take a member's fence to where no
/// assignment follows.
pub(super) fn check_epoch(world: &World, member: &str, epoch: i64) -> Result<(), Refusal> {
    let known = world.pictures.mirror().epoch.is_some_and(|own| epoch <= own);
    if known || is_credible(epoch, clock::now_millis()) {
        return Ok(());
    }
    let refused = world.metrics.epochs_refused.get_or_create(&OfMember::new(member)).inc();
    let reason = format!(
        "member '{member}' tells of epoch {epoch}: epochs are seconds since 1970, at most a day ahead, so this one was made up"
    );
    if refused == 0 {
        tracing::error!(
            member,
            epoch,
            "a member tells of an epoch that can't be, and is refused; more of it is counted"
        );
    }
    Err(Refusal::Unfit(reason))
}

/// True if a member's fence is above all that the store has given; that is then written down. `told` says where it was
/// seen, for people.
pub(super) async fn notice(world: &World, member: &str, fence: Fence, told: &str) -> Result<bool, Refusal> {
    let Some((epoch, unchanged)) = epoch_behind(world, fence).await? else { return Ok(false) };
    // One without MemberCluster has no say; and once is enough, as long as the epoch is the same.
    if world.pictures.hub().member(member).is_none() || world.pictures.mirror().is_ahead(member) {
        return Ok(true);
    }
    tracing::error!(member, %fence, told, "a member knows of an assignment that the store never gave: it is told nothing new");
    world.metrics.members_ahead.get_or_create(&OfMember::new(member)).inc();
    let ahead = Ahead { under: epoch, fence, at: clock::now_millis() };
    let operation = put(keys::ahead(member), &ahead).map_err(|error| Refusal::Unfit(error.to_string()))?;
    match world.store.txn(None, vec![unchanged], vec![operation]).await {
        // A conflict: the epoch was raised just now, and answers all that showed before that the store went back.
        Ok(TxnOutcome::Committed { .. } | TxnOutcome::Conflict { .. } | TxnOutcome::Fenced) => Ok(true),
        Err(error) => Err(unavailable(&error)),
    }
}

/// Writes down what the hub shows, unless there is such a proof. Only the leader may: the mirror of a deposed one is
/// behind the statuses that the next one writes.
pub(crate) async fn record(world: &World, leader: federated_store::Fence, proof: Proof) -> Result<(), Refusal> {
    tracing::error!(fence = %proof.fence, told = proof.told, "the store went back: it is behind what the hub knows");
    let key = keys::WENT_BACK.to_owned();
    let operation = put(key.clone(), &proof).map_err(|error| Refusal::Unfit(error.to_string()))?;
    match world.store.txn(Some(leader), vec![When::Absent { key }], vec![operation]).await {
        Ok(TxnOutcome::Committed { .. } | TxnOutcome::Conflict { .. } | TxnOutcome::Fenced) => Ok(()),
        Err(error) => Err(unavailable(&error)),
    }
}

/// The epoch as it stands, and the condition that it does, where a fence is above all that the store has given. The
/// mirror may lag behind what another replica has told the agent, so the store itself is asked before anybody is
/// alarmed. A store without epoch has given no assignments, and gets its epoch first.
async fn epoch_behind(world: &World, fence: Fence) -> Result<Option<(i64, When)>, Refusal> {
    let mirrored = {
        let mirror = world.pictures.mirror();
        mirror.epoch.map(|epoch| own(epoch, mirror.revision))
    };
    if mirrored.is_some_and(|own| fence <= own) {
        return Ok(None);
    }
    let Some(found) = world.store.get(keys::EPOCH).await.map_err(|error| unavailable(&error))? else {
        return Ok(None);
    };
    let page = world.store.range(keys::EPOCH, None, 1).await.map_err(|error| unavailable(&error))?;
    let epoch: Option<i64> = serde_json::from_slice(&found.value).ok();
    let unchanged = When::At { key: keys::EPOCH.to_owned(), revision: found.revision };
    Ok(epoch.filter(|epoch| fence > own(*epoch, page.revision)).map(|epoch| (epoch, unchanged)))
}

/// The highest fence that a store can have given.
fn own(epoch: i64, revision: u64) -> Fence {
    Fence { epoch, generation: i64::try_from(revision).unwrap_or(i64::MAX) }
}

fn unavailable(error: &dyn std::fmt::Display) -> Refusal {
    Refusal::Unavailable(error.to_string())
}

#[cfg(test)]
#[path = "went_back_test.rs"]
mod tests;
