//! Recovery after store loss or a store rewind (rule 42).
//!
//! Members first upload their assignments. Then every known run is adopted, that is, rebuilt in the store from those
//! uploads and the rollout's status on the hub. Only then do other decisions resume. Otherwise a new rollout could
//! claim the members of a run that has not been recovered yet.

use std::time::Duration;

use rollout_core::{Reachability, is_recovering};
use store::{TxnOutcome, WriteError};
use tokio::time::Instant;

use super::{Driver, RETRY_DELAY, ReconcileOutcome, StopReason};
use crate::cache::Caches;
use crate::common::keys;
use crate::common::records::{RecoveryRecord, put};

/// Poll interval while waiting for member uploads.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum wait for member uploads. Members known to be unreachable are skipped, but a new leader needs 45s to
/// determine that. Connected members get an upload request every 10s. A member that uploads later is processed then and
/// gets no assignment until it has.
const UPLOAD_TIMEOUT: Duration = Duration::from_mins(1);
/// Maximum commit attempts per rollout. The decision loop retries afterwards.
const MAX_ATTEMPTS: u32 = 20;
/// A first installation takes these steps too, and its log must not suggest that anything was lost.
const LOG_TARGET: &str = "global_controller::reconciler";

impl Driver<'_> {
    /// Recovers lost state. Returns `None` when recovery is complete or unnecessary and decisions may start. Otherwise
    /// returns the reason why this replica must stop.
    pub(super) async fn recover(&mut self) -> Option<StopReason> {
        let open_recovery = self.caches.mirror.read().recovery.filter(|recovery| recovery.open)?;
        tracing::info!(target: LOG_TARGET, epoch = open_recovery.epoch, "waiting for members to upload their assignments");
        wait_for_uploads(self.caches).await;
        for uid in self.caches.rollout_uids() {
            if let Some(stop_reason) = self.adopt_run(&uid).await {
                return Some(stop_reason);
            }
        }
        self.finish_recovery(open_recovery).await
    }

    async fn adopt_run(&mut self, uid: &str) -> Option<StopReason> {
        if self.caches.unreadable_hold(uid).is_some() {
            return None;
        }
        let mut failures = 0;
        while failures < MAX_ATTEMPTS {
            let members = self.checked_member_facts().await;
            let snapshot = self.caches.snapshot(uid, &members);
            if !is_recovering(&snapshot.state, &snapshot.inputs) || !self.is_managed(uid) {
                return None;
            }
            match self.reconcile(uid, &members).await {
                ReconcileOutcome::Requeue => {}
                ReconcileOutcome::Fenced => return Some(StopReason::Fenced),
                ReconcileOutcome::Done => {
                    failures += 1;
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
        tracing::error!(uid, "failed to adopt rollout; will retry later");
        None
    }

    async fn finish_recovery(&self, open_recovery: RecoveryRecord) -> Option<StopReason> {
        loop {
            match self.mark_closed(open_recovery).await {
                Ok(TxnOutcome::Committed { revision }) => {
                    self.caches.mirror.wait_for(revision).await;
                    tracing::info!(target: LOG_TARGET, epoch = open_recovery.epoch, "the store is in sync with the members");
                    return None;
                }
                // The transaction has no conditions, so only the leader-term fence can have failed: there is a new
                // leader.
                Ok(_) => return Some(StopReason::Fenced),
                Err(error) => {
                    tracing::warn!(%error, "failed to mark recovery as complete; retrying");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    async fn mark_closed(&self, open_recovery: RecoveryRecord) -> Result<TxnOutcome, WriteError> {
        let closed = RecoveryRecord { open: false, ..open_recovery };
        let operation = put(keys::RECOVERY.to_owned(), &closed)
            .map_err(|error| WriteError::Invalid { reason: error.to_string() })?;
        self.store.txn(Some(self.term_fence), Vec::new(), vec![operation]).await
    }
}

/// Waits up to [`UPLOAD_TIMEOUT`] for all reachable members to upload and for the specs of started rollouts to be
/// validated. Also waits without limit for the hub to be listed, because rollout statuses are the other source
/// of recovered state.
async fn wait_for_uploads(caches: &Caches) {
    let deadline = Instant::now() + UPLOAD_TIMEOUT;
    loop {
        let is_waiting = (has_pending_uploads(caches) || has_unvalidated_runs(caches)) && Instant::now() < deadline;
        if caches.hub.read().is_fresh(Instant::now()) && !is_waiting {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns true if a rollout with a run to adopt is waiting for validation.
fn has_unvalidated_runs(caches: &Caches) -> bool {
    let hub = caches.hub.read();
    hub.rollouts().any(|(_, object)| {
        let is_unresolved =
            object.metadata.uid.as_ref().is_some_and(|uid| hub.templates.pending_since.contains_key(uid));
        (is_unresolved || object.unvalidated_since().is_some())
            && object.status.as_ref().is_some_and(|status| status.run > 0)
    })
}

/// Returns true if any member may still upload its assignments.
fn has_pending_uploads(caches: &Caches) -> bool {
    let facts = caches.member_facts();
    facts.values().any(|facts| !facts.uploaded && facts.reachable != Reachability::Unreachable)
}

#[cfg(test)]
#[path = "recovery_test.rs"]
mod recovery_test;
