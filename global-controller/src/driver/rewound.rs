//! The check, before anything is decided, that the hub did not go back: once it is written down that it did, every
//! rollout holds until a person accepts it (rule 43).

use federated_store::{TxnOutcome, WriteError};
use rollout_core::{DesiredState, HubFacts, Map, MemberFacts, went_back};
use tokio::time::Instant;

use super::commit::hub_condition;
use super::{Driver, RETRY_PAUSE};
use crate::pictures::Pictures;
use crate::records::{HubRecord, Rewind, put};
use crate::{clock, keys};

impl Driver<'_> {
    /// The facts about the members. The look at the rollouts comes after it: a hub that lacks members has been found
    /// out by then.
    pub(super) async fn members(&self) -> Map<MemberFacts> {
        loop {
            let members = self.world.pictures.member_facts();
            let known = self.world.pictures.mirror().hub.rewound.is_some();
            let Some(told) = hub_went_back(&self.world.pictures).filter(|_| !known) else { return members };
            tracing::error!(
                told,
                "the hub was restored from an older backup: everything holds until a person accepts it"
            );
            match self.record(told).await {
                Ok(TxnOutcome::Committed { revision }) => self.world.pictures.await_mirror(revision).await,
                // Another leader decides, and whatever is decided here is not committed any more.
                Ok(TxnOutcome::Fenced) => return members,
                Ok(TxnOutcome::Conflict { .. }) => tokio::time::sleep(RETRY_PAUSE).await,
                Err(error) => {
                    tracing::warn!(%error, "failed to write that the hub went back; nothing is decided before that");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    async fn record(&self, told: String) -> Result<TxnOutcome, WriteError> {
        let accepted = self.world.pictures.mirror().hub.accepted;
        let record = HubRecord { accepted, rewound: Some(Rewind { since: clock::now_millis(), told }) };
        let operation =
            put(keys::HUB.to_owned(), &record).map_err(|error| WriteError::Invalid { reason: error.to_string() })?;
        let condition = hub_condition(&self.world.pictures);
        self.world.store.txn(Some(self.fence), vec![condition], vec![operation]).await
    }
}

/// The proof that the hub went back, if there is one.
fn hub_went_back(pictures: &Pictures) -> Option<String> {
    let hub = pictures.hub();
    let mirror = pictures.mirror();
    // What was seen before this leader's own list may be older than what the leader before it decided on.
    if !hub.is_fresh(Instant::now()) {
        return None;
    }
    let gone = DesiredState::Deleted { generation: 0 };
    mirror.rollouts().find_map(|uid| {
        let header = &mirror.rollout(uid)?.state.header;
        let object = hub.rollout_by_uid(uid);
        let spec = object.map(|object| object.hash().clone());
        let (let_go, accepted) = (hub.has_ended(uid), mirror.hub.accepted);
        let facts = HubFacts { spec, let_go, accepted, ..HubFacts::default() };
        went_back(header, object.map_or(&gone, |object| object.desired()), &facts)
    })
}
