//! Bootstraps a new store, but only once every initial replica reports that it is empty.
//!
//! Each replica generates an incarnation when it creates its data directory. The first replica that finds all others
//! empty persists all incarnations as the [`Formation`] (the store's initial membership), and the others adopt it. A
//! replica that loses its data returns with a different incarnation and is not admitted, because it has forgotten its
//! votes. If replicas have fixed names, as in a `StatefulSet`, it waits until the leader adds it as a new replica.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use super::{Poller, enter_store, joining, recovery_options, start_deferred};
use crate::api::error_chain;
use crate::config::OpenError;
use crate::disk::identity::{Formation, RestoreMarker};
use crate::disk::recover;
use crate::embedded::lifecycle::data_loss::data_loss_message;
use crate::embedded::replica::ReplicaState;
use crate::embedded::replica::inbox::Command;
use crate::embedded::replica::roster::Roster;
use crate::embedded::transport::hello::{self, Hello};
use crate::restore;

/// Interval between polls of the peers. Short, because polling is cheap and a new store should elect a leader quickly.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time in which the other replicas usually get a volume, pull the image and start.
const USUAL_STARTUP: Duration = Duration::from_mins(2);

/// How this replica becomes part of a store, as determined by polling its peers.
enum JoinPlan {
    /// This replica is one of the founding replicas.
    Bootstrap(Formation),
    /// This replica was added to an existing store. Holds the store's initial membership, its current membership, and
    /// the Raft ID assigned to this replica.
    Join(Formation, Roster, u64),
}

/// Why this replica is not part of a store yet.
enum Blocker {
    /// The other replicas are not ready, as in any installation.
    Peers(String),
    /// This replica's data does not belong to the store of its peers.
    OwnData(String),
}

/// Polls the peers until this replica can bootstrap or join a store, then starts it.
pub(crate) async fn run(shared: Arc<ReplicaState>, commands: Receiver<Command>) {
    let mut poller = Poller::every(POLL_INTERVAL);
    let started = std::time::Instant::now();
    let plan = loop {
        match poll_peers(&shared).await {
            Ok(plan) => break plan,
            Err(_) if !poller.should_log() => {}
            Err(Blocker::Peers(reason)) if started.elapsed() < USUAL_STARTUP => {
                tracing::info!(reason, "waiting for the other replicas");
            }
            Err(Blocker::Peers(reason)) => tracing::warn!(
                reason,
                "store is not bootstrapped yet; if most volumes are lost, see 'Recovering from quorum loss' in docs/operations/disaster-recovery.md"
            ),
            Err(Blocker::OwnData(reason)) => tracing::warn!(reason, "store is not bootstrapped yet"),
        }
        if !poller.wait(&shared).await {
            return;
        }
    };
    let enter = move |shared: &ReplicaState| match plan {
        JoinPlan::Bootstrap(formation) => {
            tracing::info!(members = ?formation.members, "store bootstrapped");
            bootstrap(shared, formation)
        }
        JoinPlan::Join(formation, roster, raft_id) => joining::join(shared, formation, roster, raft_id),
    };
    start_deferred(shared, commands, enter).await;
}

/// Writes the initial state of a new store, which is identical on all founding replicas.
pub(super) fn bootstrap(shared: &ReplicaState, formation: Formation) -> Result<(), OpenError> {
    let restored = formation.restored.clone();
    enter_store(shared, formation, shared.raft_id(), |identity| {
        let path = shared.layout.root().to_owned();
        let options = recovery_options(shared, identity);
        match restored {
            None => recover::bootstrap(&shared.layout, &options).map_err(|source| OpenError::Recover { path, source }),
            Some(restored) => restore::bootstrap(&shared.layout, &restored, &options)
                .map_err(|source| OpenError::Restore { path, source }),
        }
    })
}

/// Polls every peer once. Returns how to become part of a store, or everything that still prevents it.
async fn poll_peers(shared: &ReplicaState) -> Result<JoinPlan, Blocker> {
    let identity = shared.identity();
    let mut members: BTreeMap<String, u64> = [(identity.id.clone(), identity.incarnation)].into();
    let mut restored = identity.restored.clone();
    let mut blockers = Vec::new();
    for peer in shared.config.other_replicas() {
        let hello = match hello::handshake(shared, peer).await {
            Ok(hello) => hello,
            Err(error) => {
                blockers.push(format!("{}: {}", peer.id, error_chain(&error)));
                continue;
            }
        };
        if let Some(formation) = hello.formation {
            let is_founder = formation.members.get(&identity.id) == Some(&identity.incarnation);
            if is_founder || identity.restored.is_some() || !shared.config.has_fixed_names() {
                return adopt_formation(shared, &peer.id, formation, hello.roster.as_ref())
                    .map(JoinPlan::Bootstrap)
                    .map_err(Blocker::OwnData);
            }
            let roster = hello.roster.unwrap_or_default();
            let added = roster.by_name(&identity.id).filter(|added| added.incarnation == identity.incarnation);
            if let Some(raft_id) = added.map(|added| added.number) {
                return Ok(JoinPlan::Join(formation, roster, raft_id));
            }
            blockers.push(format!("{} belongs to a store whose leader has not added this replica yet", peer.id));
            continue;
        }
        match agree_on_backup(restored.as_ref(), &hello) {
            Ok(agreed) => {
                restored = agreed;
                members.insert(hello.id, hello.incarnation);
            }
            Err(reason) => blockers.push(format!("{}: {reason}", peer.id)),
        }
    }
    if blockers.is_empty() {
        Ok(JoinPlan::Bootstrap(Formation { members, restored }))
    } else {
        Err(Blocker::Peers(blockers.join("; ")))
    }
}

/// Returns the backup, if any, from which this replica and an unbootstrapped peer would start, or the reason why they
/// cannot bootstrap together.
fn agree_on_backup(own: Option<&RestoreMarker>, hello: &Hello) -> Result<Option<RestoreMarker>, String> {
    if hello.joins {
        return Err("peer is configured to join a store, not to bootstrap one".to_owned());
    }
    RestoreMarker::merge(own, hello.restored.as_ref())
}

/// Adopts the formation that a peer has persisted, if it includes this replica.
fn adopt_formation(
    shared: &ReplicaState,
    from: &str,
    formation: Formation,
    roster: Option<&Roster>,
) -> Result<Formation, String> {
    let identity = shared.identity();
    if let Some(own) = &identity.restored
        && formation.restored.as_ref().is_none_or(|theirs| theirs.checksum != own.checksum)
    {
        return Err(format!(
            "this replica was restored from backup {}, but {from} belongs to a store that was not; restore every replica \
             from the same file, or start this one with an empty data directory as a new replica of that store",
            own.checksum
        ));
    }
    if let Some(data_loss) = data_loss_message(&identity, from, Some(&formation), roster) {
        return Err(data_loss);
    }
    let mut ids = shared.config.replica_names();
    ids.sort();
    if !formation.members.keys().eq(ids.iter()) {
        return Err(format!(
            "{from} belongs to a store that was bootstrapped with {:?}, but the configuration lists {ids:?}; to join that \
             store, configure this replica to join and add it",
            formation.members
        ));
    }
    Ok(formation)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_configured_to_join_blocks_bootstrap() {
        let hello = |joins| Hello {
            write_error: None,
            cluster: "test".to_owned(),
            id: "controller-2".to_owned(),
            incarnation: 5,
            formation: None,
            number: 2,
            joins,
            roster: None,
            restored: None,
        };
        assert_eq!(agree_on_backup(None, &hello(false)), Ok(None));
        let reason = agree_on_backup(None, &hello(true)).unwrap_err();
        assert!(reason.contains("is configured to join"), "{reason}");
    }
}
