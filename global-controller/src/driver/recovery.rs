//! The recovery after the store was lost or went back: first the members tell what they have, then every run that is
//! known of is adopted, then everything else is decided (rule 42). A rollout that has not started could else take the
//! members of one that nobody knows of yet.

use std::time::Duration;

use federated_store::{TxnOutcome, WriteError};
use rollout_core::{Reachability, is_recovering};
use tokio::time::Instant;

use super::{Driver, RETRY_PAUSE, StopReason, Turn};
use crate::keys;
use crate::pictures::Pictures;
use crate::records::{RecoveryRecord, put};

/// The pause between two looks at which members have told.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The longest wait for members to tell what they have. Nobody waits for a member that is known to be unreachable, but
/// a new leader needs 45 s to know that; members in contact are asked every 10 s. A member that tells later is taken up
/// then, and gets no assignment before.
const PATIENCE: Duration = Duration::from_mins(1);
/// Attempts at one rollout that can't be committed; the loop that decides goes on trying.
const ATTEMPTS: u32 = 20;

impl Driver<'_> {
    /// Learns anew what was lost. `None`: that is done, or there was nothing to learn, and deciding may begin. Else the
    /// reason why this replica must stop deciding.
    pub(super) async fn recover(&mut self) -> Option<StopReason> {
        let open = self.world.pictures.mirror().recovery.filter(|recovery| recovery.open)?;
        tracing::warn!(epoch = open.epoch, cause = ?open.cause, "nothing is decided until members have told what they have");
        await_uploads(&self.world.pictures).await;
        for uid in self.world.pictures.rollouts() {
            if let Some(ended) = self.adopt(&uid).await {
                return Some(ended);
            }
        }
        self.close(open).await
    }

    async fn adopt(&mut self, uid: &str) -> Option<StopReason> {
        let mut failures = 0;
        while failures < ATTEMPTS {
            let members = self.members().await;
            let look = self.world.pictures.look(uid, &members);
            if !is_recovering(&look.state, &look.inputs) || !self.is_ours(uid) {
                return None;
            }
            match self.turn(uid, &members).await {
                Turn::Again => {}
                Turn::Fenced => return Some(StopReason::Fenced),
                Turn::Done => {
                    failures += 1;
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
        tracing::error!(uid, "a rollout could not be adopted; it is tried again later");
        None
    }

    async fn close(&self, open: RecoveryRecord) -> Option<StopReason> {
        loop {
            match self.mark_closed(open).await {
                Ok(TxnOutcome::Committed { revision }) => {
                    self.world.pictures.await_mirror(revision).await;
                    tracing::info!(epoch = open.epoch, "what was lost is adopted as far as it is known");
                    return None;
                }
                // The transaction has no conditions that could fail, only the fence: so there is a new leader.
                Ok(_) => return Some(StopReason::Fenced),
                Err(error) => {
                    tracing::warn!(%error, "failed to write that what was lost is adopted; trying again");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    async fn mark_closed(&self, open: RecoveryRecord) -> Result<TxnOutcome, WriteError> {
        let closed = RecoveryRecord { open: false, ..open };
        let operation = put(keys::RECOVERY.to_owned(), &closed)
            .map_err(|error| WriteError::Invalid { reason: error.to_string() })?;
        self.world.store.txn(Some(self.fence), Vec::new(), vec![operation]).await
    }
}

/// Waits until all members that can be reached have told, at most [`PATIENCE`], and until the hub was listed, without a
/// limit: its statuses are half of what is known.
async fn await_uploads(pictures: &Pictures) {
    let patience = Instant::now() + PATIENCE;
    loop {
        let waits = is_awaited(pictures) && Instant::now() < patience;
        if pictures.hub().is_fresh(Instant::now()) && !waits {
            return;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// True if any member may still tell what it has.
fn is_awaited(pictures: &Pictures) -> bool {
    let facts = pictures.member_facts();
    facts.values().any(|facts| !facts.uploaded && facts.reachable != Reachability::Unreachable)
}

#[cfg(test)]
#[path = "recovery_test.rs"]
mod recovery_test;
