//! Signs that the store went back: a member knows of assignments that it never gave, or the hub of a run that it
//! doesn't know (rule 41).
//!
//! A member's word is written down, and stops that member: what it was told nobody knows. All others stop when a second
//! member says it too, see [`Pictures::told_epoch`].

use crds::Fence;
use federated_store::{Store, When};

use super::refusal::Refusal;
use crate::driver::is_credible;
use crate::metrics::{Metrics, OfMember};
use crate::pictures::Pictures;
use crate::records::{Ahead, Proof, put};
use crate::{clock, keys};

/// Refuses an epoch that can't be: nobody may use up those that there are, or take a member's fence to where no
/// assignment follows.
pub(super) fn check_epoch(pictures: &Pictures, metrics: &Metrics, member: &str, epoch: i64) -> Result<(), Refusal> {
    let known = pictures.mirror().epoch.is_some_and(|own| epoch <= own);
    if known || is_credible(epoch, clock::now_millis()) {
        return Ok(());
    }
    let refused = metrics.epochs_refused.get_or_create(&OfMember::new(member)).inc();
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
pub(super) async fn notice(
    pictures: &Pictures,
    store: &Store,
    metrics: &Metrics,
    member: &str,
    fence: Fence,
    told: &str,
) -> Result<bool, Refusal> {
    let Some((epoch, unchanged)) = epoch_behind(pictures, store, fence).await? else { return Ok(false) };
    // One without MemberCluster has no say; and once is enough, as long as the epoch is the same.
    if pictures.hub().member(member).is_none() || pictures.mirror().is_ahead(member) {
        return Ok(true);
    }
    tracing::error!(member, %fence, told, "a member knows of an assignment that the store never gave: it is told nothing new");
    metrics.members_ahead.get_or_create(&OfMember::new(member)).inc();
    let ahead = Ahead { under: epoch, fence, at: clock::now_millis() };
    let operation = put(keys::ahead(member), &ahead)?;
    // A conflict: the epoch was raised just now, and answers all that showed before that the store went back.
    store.txn(None, vec![unchanged], vec![operation]).await?;
    Ok(true)
}

/// Writes down what the hub shows, unless there is such a proof. Only the leader may: the mirror of a deposed one is
/// behind the statuses that the next one writes.
pub(crate) async fn record(store: &Store, leader: federated_store::TermFence, proof: Proof) -> Result<(), Refusal> {
    tracing::error!(fence = %proof.fence, told = proof.told, "the store went back: it is behind what the hub knows");
    let key = keys::WENT_BACK.to_owned();
    let operation = put(key.clone(), &proof)?;
    store.txn(Some(leader), vec![When::Absent { key }], vec![operation]).await?;
    Ok(())
}

/// The epoch as it stands, and the condition that it does, where a fence is above all that the store has given. The
/// mirror may lag behind what another replica has told the agent, so the store itself is asked before anybody is
/// alarmed. A store without epoch has given no assignments, and gets its epoch first.
async fn epoch_behind(pictures: &Pictures, store: &Store, fence: Fence) -> Result<Option<(i64, When)>, Refusal> {
    let mirrored = {
        let mirror = pictures.mirror();
        mirror.epoch.map(|epoch| own(epoch, mirror.revision))
    };
    if mirrored.is_some_and(|own| fence <= own) {
        return Ok(None);
    }
    let Some(found) = store.get(keys::EPOCH).await? else {
        return Ok(None);
    };
    let page = store.range(keys::EPOCH, None, 1).await?;
    let epoch: Option<i64> = serde_json::from_slice(&found.value).ok();
    let unchanged = When::At { key: keys::EPOCH.to_owned(), revision: found.revision };
    Ok(epoch.filter(|epoch| fence > own(*epoch, page.revision)).map(|epoch| (epoch, unchanged)))
}

/// The highest fence that a store can have given.
fn own(epoch: i64, revision: u64) -> Fence {
    Fence { epoch, generation: i64::try_from(revision).unwrap_or(i64::MAX) }
}

#[cfg(test)]
#[path = "went_back_test.rs"]
mod tests;
