//! Prepares a pass over a manifest assignment: obtains its bundle and, if the pass is large, a slot.

use crds::{BundleRequest, Intent, ReportOutcome, RolloutAssignment};

use super::slots::{Lane, Slot};
use super::{Reconciler, bundles};
use crate::apply::errors::Error;
use crate::cluster::assignment::Assignment;
use crate::cluster::chunks::Head;

/// The heads of what the member stores for a manifest rollout.
#[derive(Default)]
pub(super) struct Heads {
    pub state: Head,
    /// `None` if the pass needs no bundle.
    pub bundle: Option<Head>,
}

impl Heads {
    pub fn is_large(&self) -> bool {
        self.state.has_chunks() || self.bundle.as_ref().is_some_and(bundles::is_large)
    }
}

impl Reconciler {
    /// Waits until the pass can start. A rollback needs neither the hub nor a bundle.
    pub(super) async fn prepare(&self, cached: &RolloutAssignment) -> Result<(Heads, Option<Slot>), Error> {
        if cached.spec.manifests.is_none() {
            return Ok(Default::default());
        }
        let assignment = Assignment::from_object(cached);
        let rollout = &cached.spec.rollout.name;
        let intent = assignment.effective_intent();
        let outcome = assignment.reported_outcome();
        let mut bundle = None;
        if assignment.is_intact
            && intent != Intent::Rollback
            && let Some(request) = BundleRequest::of(&cached.spec)
        {
            bundle = Some(self.bundles.ensure(&request, &self.slots).await?);
        }
        let state = self.applier.state_store.read_own_head(rollout).await?;
        let lane = match (intent, outcome) {
            (_, Some(ReportOutcome::Healthy | ReportOutcome::Reverted)) | (Intent::Withdraw, _) => Lane::Recheck,
            (Intent::Rollback, _) => Lane::Rollback,
            _ => Lane::Apply,
        };
        let heads = Heads { state, bundle };
        let slot = if heads.is_large() { Some(self.slots.acquire(lane).await) } else { None };
        self.bundles.index_all().await?;
        Ok((heads, slot))
    }

    /// Waits until a newer assignment has replaced this one.
    pub(super) async fn superseded(&self, cached: &RolloutAssignment) {
        let latest = || self.cache.get(&cached.spec.rollout.name);
        let mut changes = self.cache.subscribe();
        // Cannot fail: the cache owns the sender.
        let _ = changes.wait_for(|()| latest().is_some_and(|latest| latest.spec.fence > cached.spec.fence)).await;
    }
}
