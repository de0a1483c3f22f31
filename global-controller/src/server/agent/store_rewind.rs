//! Detects that the store was rewound to an earlier state, from a member that has an assignment that the store never
//! issued (rule 41).
//!
//! Such a member is "ahead": its assignment [`Fence`] (epoch and store revision) is higher than any that the store has
//! issued.
//!
//! Evidence from one member is recorded and puts only that member on hold, because its assignments are unknown. All
//! members are put on hold when a second member confirms it. See `Caches::epoch_reported_by_members`.

use crds::Fence;
use store::{Precondition, Store};

use crate::cache::{SharedHub, SharedMirror};
use crate::common::metrics::{MemberLabels, Metrics};
use crate::common::records::{AheadRecord, put};
use crate::common::{clock, keys};
use crate::reconciler::is_plausible_epoch;
use crate::server::error::ApiError;

/// Rejects an implausible epoch. Otherwise a member could exhaust the epoch range, or raise its fence beyond any future
/// assignment.
pub(super) fn check_epoch(mirror: &SharedMirror, metrics: &Metrics, member: &str, epoch: i64) -> Result<(), ApiError> {
    let was_issued = mirror.read().epoch.is_some_and(|current| epoch <= current);
    if was_issued || is_plausible_epoch(epoch, clock::now()) {
        return Ok(());
    }
    let earlier_rejections = metrics.epochs_rejected.get_or_create(&MemberLabels::new(member)).inc();
    let reason = format!(
        "cluster '{member}' reported invalid epoch {epoch}: an epoch is a Unix timestamp at most one day in the future"
    );
    if earlier_rejections == 0 {
        tracing::error!(member, epoch, "rejected an invalid epoch from a member; further occurrences are only counted");
    }
    Err(ApiError::Invalid(reason))
}

/// Returns true, and records the evidence, if the member's fence is higher than any that the store has issued. `source`
/// says where the fence was seen and is only logged.
pub(super) async fn detect_rewind(
    hub_cache: &SharedHub,
    mirror: &SharedMirror,
    store: &Store,
    metrics: &Metrics,
    member: &str,
    fence: Fence,
    source: &str,
) -> Result<bool, ApiError> {
    let Some((epoch, epoch_unchanged)) = epoch_if_fence_unissued(mirror, store, fence).await? else { return Ok(false) };
    // Ignore members without a `MemberCluster`, and record each member only once per epoch.
    if hub_cache.read().member(member).is_none() || mirror.read().is_ahead(member) {
        return Ok(true);
    }
    tracing::error!(member, %fence, source, "member has an assignment that the store never issued; it will receive no new assignments");
    metrics.members_ahead.get_or_create(&MemberLabels::new(member)).inc();
    let record = AheadRecord { store_epoch: epoch, fence, at: clock::now() };
    let operation = put(keys::ahead(member), &record)?;
    // A conflict means that the epoch was just raised, which supersedes all earlier evidence of a rewind.
    store.txn(None, vec![epoch_unchanged], vec![operation]).await?;
    Ok(true)
}

/// If `fence` is higher than any that the store has issued, returns the current epoch and a condition that it is
/// unchanged.
///
/// The mirror may lag behind an assignment that another replica sent, so the store is consulted before a rewind is
/// declared. A store without an epoch has issued no assignments and is initialized first.
async fn epoch_if_fence_unissued(
    mirror: &SharedMirror,
    store: &Store,
    fence: Fence,
) -> Result<Option<(i64, Precondition)>, ApiError> {
    let mirrored_fence = {
        let mirror = mirror.read();
        mirror.epoch.map(|epoch| highest_fence(epoch, mirror.revision))
    };
    if mirrored_fence.is_some_and(|highest| fence <= highest) {
        return Ok(None);
    }
    let Some(epoch_entry) = store.get(keys::EPOCH).await? else {
        return Ok(None);
    };
    let page = store.range(keys::EPOCH, None, 1).await?;
    let epoch: Option<i64> = serde_json::from_slice(&epoch_entry.value).ok();
    let epoch_unchanged = Precondition::AtRevision { key: keys::EPOCH.to_owned(), revision: epoch_entry.revision };
    Ok(epoch.filter(|epoch| fence > highest_fence(*epoch, page.revision)).map(|epoch| (epoch, epoch_unchanged)))
}

/// Returns the highest fence that the store can have issued.
fn highest_fence(epoch: i64, revision: u64) -> Fence {
    Fence { epoch, generation: i64::try_from(revision).unwrap_or(i64::MAX) }
}

#[cfg(test)]
#[path = "store_rewind_test.rs"]
mod tests;
