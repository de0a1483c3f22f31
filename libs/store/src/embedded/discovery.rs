//! Refreshes the roster (the newest known membership) when an unknown peer connects.
//!
//! A lagging replica does not know which replicas joined after its last entry, and cannot catch up without admitting
//! them. It queries the replicas in its roster and its configuration, and never trusts the unknown peer itself.

use std::sync::Arc;
use std::time::Duration;

use crate::embedded::replica::ReplicaState;
use crate::embedded::transport::hello;

/// Minimum interval between refreshes, so that a persistent unknown peer costs one round per second.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// Refreshes the roster whenever an unknown peer is rejected. The caller cancels this task when the store is closed.
pub(crate) async fn refresh_roster_on_unknown_peer(shared: Arc<ReplicaState>) {
    loop {
        shared.unknown_peer_seen.notified().await;
        poll_peers(&shared).await;
        tokio::time::sleep(REFRESH_INTERVAL).await;
    }
}

async fn poll_peers(shared: &ReplicaState) {
    let identity = shared.identity();
    for peer in shared.known_peers() {
        let Ok(hello) = hello::handshake(shared, &peer).await else { continue };
        if hello.formation != identity.formation {
            continue;
        }
        let Some(roster) = hello.roster else { continue };
        let known_incarnation = shared.roster.borrow().by_name(&hello.id).map(|peer| peer.incarnation);
        // A peer that lists this exact replica is as trustworthy as one in the local roster.
        let was_removed = roster.retired.get(&identity.number) == Some(&identity.id);
        if known_incarnation == Some(hello.incarnation) || roster.contains(&identity) || was_removed {
            shared.update_roster(roster);
        }
    }
}
