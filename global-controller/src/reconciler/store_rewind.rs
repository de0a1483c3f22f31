//! Detects a store rewind (the store reverting to older contents) from the hub: a rollout's status shows a run that the
//! store does not know (rule 41).
//!
//! Evidence from members is collected by the agent API.

use crds::Fence;
use kube::ResourceExt as _;
use rollout_core::{MemberInfo, MemberMap, is_recovering};
use store::{Precondition, Store, TermFence};

use super::Driver;
use crate::cache::store_loss::StoreLoss;
use crate::common::records::{RewindEvidence, put};
use crate::common::{clock, keys};

impl Driver<'_> {
    /// Returns evidence of a store rewind if the rollout's status on the hub shows a later run, or a later end of a
    /// run, than the store. This is conclusive because a status is only computed from committed records. Returns `None`
    /// while the rollout is being recovered, because the store is still catching up.
    pub(super) fn detect_rewind(&self, uid: &str, members: &MemberMap<MemberInfo>) -> Option<RewindEvidence> {
        let object = self.caches.hub.read().rollout_by_uid(uid).cloned()?;
        let status = object.status.as_ref()?;
        let loss =
            StoreLoss::detect(status, self.caches.mirror.read().rollout(uid).map(|stored| &stored.state.header))?;
        let snapshot = self.caches.snapshot(uid, members);
        // Nothing is adopted while the hub is marked as restored, so each new epoch would detect the same loss again.
        if snapshot.inputs.hub.restored.is_some() || is_recovering(&snapshot.state, &snapshot.inputs) {
            return None;
        }
        let revision = i64::try_from(self.caches.mirror.read().revision).unwrap_or(i64::MAX);
        let fence = Fence { epoch: self.epoch, generation: revision };
        let message = format!("status of rollout {}: {}", object.name_any(), loss.message());
        Some(RewindEvidence { fence, message, at: clock::now() })
    }
}

/// Records evidence from the hub, unless some is already stored.
///
/// The write carries the leader-term fence. A deposed leader's mirror lags behind the statuses that its successor
/// writes, so its evidence may be false.
pub(super) async fn record_hub_evidence(
    store: &Store,
    term_fence: TermFence,
    evidence: RewindEvidence,
) -> anyhow::Result<()> {
    tracing::error!(fence = %evidence.fence, source = evidence.message, "store rewind detected: the store is behind the hub");
    let key = keys::REWIND.to_owned();
    let operation = put(key.clone(), &evidence)?;
    store.txn(Some(term_fence), vec![Precondition::Absent { key }], vec![operation]).await?;
    Ok(())
}
