//! Handles requests to list, add, promote and remove the store's replicas.
//!
//! Names are resolved against the [`Roster`], which is the membership as of a log index.

use std::collections::BTreeMap;
use std::time::Duration;

use store_node::{MembershipChange, MembershipOutcome, Progress, ReplicaInfo, Role};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::api::{WriteError, error_chain, not_applied, unknown};
use crate::config::ReplicaConfig;
use crate::embedded::replica::ReplicaState;
use crate::embedded::replica::inbox::Command;
use crate::embedded::replica::roster::Roster;
use crate::embedded::transport::hello::{self, Hello};
use crate::embedded::transport::journal::PeerError;
use crate::embedded::transport::{journal, members};
use crate::journal::current_listings;
use crate::protocol::{CHANGE_DEADLINE, MembershipRequest, MembershipResponse, ReplicaProgress, ReplicaStatus};

/// Delay before retrying a change that is blocked by another one.
const RETRY_DELAY: Duration = Duration::from_millis(50);

impl ReplicaState {
    /// Sends a membership request to the leader, which may be this replica.
    pub(crate) async fn route_membership_request(
        &self,
        request: MembershipRequest,
    ) -> Result<Vec<ReplicaStatus>, WriteError> {
        let deadline = Instant::now() + CHANGE_DEADLINE;
        let mut leadership = self.leadership.subscribe();
        loop {
            let leader = self.await_leader(&mut leadership, deadline).await?;
            let response = if leader == self.config.own_replica.id {
                self.handle_membership_request(&request, deadline).await?
            } else {
                members::forward(self, &leader, &request, deadline).await?
            };
            match response {
                MembershipResponse::Members(members) => return Ok(members),
                MembershipResponse::NotLeader => self.wait_before_retry(&mut leadership, deadline).await?,
            }
        }
    }

    /// Handles a membership request if this replica is the leader.
    pub(crate) async fn handle_membership_request(
        &self,
        request: &MembershipRequest,
        deadline: Instant,
    ) -> Result<MembershipResponse, WriteError> {
        let change = match request {
            MembershipRequest::List => return self.list_replicas(deadline).await,
            MembershipRequest::AddLearner { number: raft_id, id, url } => {
                self.validate_new_replica(*raft_id, id, url).await?
            }
            MembershipRequest::Promote { id } => MembershipChange::Promote { raft_id: self.raft_id_of(id)? },
            MembershipRequest::Remove { id } => MembershipChange::Remove { raft_id: self.raft_id_of(id)? },
        };
        self.propose_membership_change(change, deadline).await
    }

    /// Proposes a change if this replica is the leader, waiting for any change in progress.
    pub(crate) async fn propose_membership_change(
        &self,
        change: MembershipChange,
        deadline: Instant,
    ) -> Result<MembershipResponse, WriteError> {
        if let MembershipChange::Remove { raft_id } = change {
            self.check_journal_survives_removal(raft_id).await?;
        }
        loop {
            match self.propose(|reply| Command::ChangeMembership { change: change.clone(), reply }, deadline).await? {
                MembershipOutcome::Applied(_) => return self.list_replicas_without_read_index(deadline).await,
                MembershipOutcome::NotLeader => return Ok(MembershipResponse::NotLeader),
                MembershipOutcome::Rejected { reason }
                    if !reason.is_temporary() || Instant::now() + RETRY_DELAY >= deadline =>
                {
                    return Err(not_applied(reason.to_string()));
                }
                MembershipOutcome::Rejected { .. } => tokio::time::sleep(RETRY_DELAY).await,
                MembershipOutcome::Unknown => return Err(unknown("leader changed")),
            }
        }
    }

    /// Rejects removing a replica that holds journal files which a quorum of the remaining voters still lacks. An
    /// unreachable replica counts as holding no files.
    async fn check_journal_survives_removal(&self, raft_id: u64) -> Result<(), WriteError> {
        let listings = current_listings(&self.table);
        if listings.is_empty() {
            return Ok(());
        }
        let listing_error = |replica: &str, reason: &str| {
            not_applied(format!("failed to list the journal files of '{replica}' ({reason}); retry in a minute"))
        };
        let own_raft_id = self.raft_id();
        let members = self.roster.borrow().members.clone();
        let mut leaving_digests = None;
        let mut remaining_digests = Vec::new();
        for peer in members.iter().filter(|peer| peer.number == raft_id || peer.role == Role::Voter) {
            let digests = if peer.number != own_raft_id {
                journal::list_files(self, peer).await
            } else if self.journal.is_loaded() {
                Ok(self.journal.intact_digests())
            } else {
                return Err(listing_error(&peer.id, "it is still starting"));
            };
            let digests = match digests {
                Ok(digests) => digests,
                Err(PeerError::Unreachable) => BTreeMap::new(),
                Err(PeerError::Busy(reason)) => return Err(listing_error(&peer.id, &reason)),
            };
            if peer.number == raft_id { leaving_digests = Some(digests) } else { remaining_digests.push(digests) }
        }
        let leaving_digests = leaving_digests.unwrap_or_default();
        let is_on_quorum = |name: &String, digest: &String| {
            remaining_digests.iter().filter(|digests| digests.get(name) == Some(digest)).count()
                > remaining_digests.len() / 2
        };
        let at_risk = listings.iter().filter(|(name, listing)| {
            leaving_digests.get(*name) == Some(&listing.digest) && !is_on_quorum(name, &listing.digest)
        });
        match at_risk.count() {
            0 => Ok(()),
            count => Err(not_applied(format!(
                "the remaining replicas are still fetching {count} journal files; retry in a minute"
            ))),
        }
    }

    fn raft_id_of(&self, id: &str) -> Result<u64, WriteError> {
        let roster = self.applied_roster();
        if roster.was_removed(id) {
            return Err(not_applied(format!("'{id}' was removed")));
        }
        let found = roster.by_name(id).map(|peer| peer.number);
        found.ok_or_else(|| not_applied(format!("'{id}' is not a replica of this store")))
    }

    /// Validates a new replica with a handshake. It must be empty, or it could vote based on state from another store.
    async fn validate_new_replica(&self, raft_id: u64, id: &str, url: &str) -> Result<MembershipChange, WriteError> {
        let candidate = ReplicaConfig { id: id.to_owned(), raft_id, url: url.to_owned() };
        if !url.starts_with("https://") {
            return Err(not_applied(format!("URL '{url}' must use https")));
        }
        // Lagging replicas would report the new replica as removed.
        if self.applied_roster().was_removed(id) {
            return Err(not_applied(format!("replica '{id}' was removed and its name cannot be reused")));
        }
        let handshake = hello::handshake(self, &candidate).await;
        let hello = handshake.map_err(|error| not_applied(format!("'{id}' at '{url}': {}", error_chain(&error))))?;
        if let Err(reason) = check_candidate(&hello, raft_id) {
            return Err(not_applied(format!("'{id}' {reason}")));
        }
        let info = ReplicaInfo { name: candidate.id, url: candidate.url, incarnation: hello.incarnation };
        Ok(MembershipChange::AddLearner { raft_id, info })
    }

    async fn list_replicas(&self, deadline: Instant) -> Result<MembershipResponse, WriteError> {
        self.wait_for_read_index(deadline).await.map_err(|error| not_applied(error.to_string()))?;
        self.list_replicas_without_read_index(deadline).await
    }

    async fn list_replicas_without_read_index(&self, deadline: Instant) -> Result<MembershipResponse, WriteError> {
        let (reply, receiver) = oneshot::channel();
        if self.inbox.try_send(Command::Progress { reply }).is_err() {
            return Err(not_applied("replica is overloaded or closed"));
        }
        let progress = timeout_at(deadline, receiver).await.ok().and_then(Result::ok).unwrap_or_default();
        let leader = self.leadership.borrow().leader.clone();
        Ok(MembershipResponse::Members(build_replica_statuses(self.applied_roster(), &progress, leader.as_deref())))
    }
}

/// Checks that the replica can be added under this Raft ID.
fn check_candidate(hello: &Hello, raft_id: u64) -> Result<(), String> {
    if let Some(formation) = &hello.formation {
        return Err(format!("is not empty: it belongs to a store bootstrapped by {:?}", formation.members));
    }
    if let Some(restored) = &hello.restored {
        return Err(format!("is not empty: it was restored from backup {} to start a new store", restored.checksum));
    }
    if hello.number != raft_id {
        return Err(format!("is configured with number {}", hello.number));
    }
    if !hello.joins {
        return Err("is not configured to join a store".to_owned());
    }
    Ok(())
}

fn build_replica_statuses(roster: Roster, progress: &[Progress], leader: Option<&str>) -> Vec<ReplicaStatus> {
    let last = progress.iter().map(|progress| progress.matched).max().unwrap_or(0);
    let progress_of = |raft_id: u64| progress.iter().find(|progress| progress.raft_id == raft_id);
    let members = roster.members.into_iter().map(|peer| ReplicaStatus {
        number: peer.number,
        leader: leader == Some(peer.id.as_str()),
        id: peer.id,
        url: peer.url,
        role: peer.role,
        progress: progress_of(peer.number).map(|Progress { matched, active, .. }| ReplicaProgress {
            matched: *matched,
            lag: last - matched,
            active: *active,
        }),
    });
    members.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::identity::RestoreMarker;

    #[test]
    fn only_empty_replica_configured_to_join_can_be_added() {
        let hello = Hello {
            cluster: "test".to_owned(),
            id: "controller-4".to_owned(),
            incarnation: 9,
            formation: None,
            number: 4,
            joins: true,
            roster: None,
            restored: None,
            write_error: None,
        };
        assert_eq!(check_candidate(&hello, 4), Ok(()));
        assert_eq!(check_candidate(&hello, 5), Err("is configured with number 4".to_owned()));
        let bootstrapping = Hello { joins: false, ..hello.clone() };
        assert_eq!(check_candidate(&bootstrapping, 4), Err("is not configured to join a store".to_owned()));
        let restored = Hello { restored: Some(RestoreMarker { checksum: "sum".to_owned(), epoch: 1 }), ..hello };
        let reason = check_candidate(&restored, 4).unwrap_err();
        assert!(reason.contains("is not empty: it was restored from backup sum"), "{reason}");
    }
}
