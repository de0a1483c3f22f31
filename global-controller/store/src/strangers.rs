//! Looking for a newer membership when someone turns up who isn't in the one known here.
//!
//! A replica that lags doesn't know who joined after its last entry, and can't catch up without letting them in. It
//! asks the members that it knows, and those that its configuration names; it never takes a stranger's own word.

use std::sync::Arc;
use std::time::Duration;

use crate::handle::ReplicaState;
use crate::transport::hello;

/// Pause between two rounds, so that a stranger who keeps knocking costs one round a second.
const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// Asks whenever a stranger was refused; whoever runs it ends it when the store is closed.
pub(crate) async fn look_for_newer_membership(shared: Arc<ReplicaState>) {
    loop {
        shared.strangers.notified().await;
        ask_all(&shared).await;
        tokio::time::sleep(ROUND_PAUSE).await;
    }
}

async fn ask_all(shared: &ReplicaState) {
    let identity = shared.identity();
    for peer in shared.peers_to_ask() {
        let Ok(hello) = hello::ask(shared, &peer).await else { continue };
        let Some(roster) = hello.roster.filter(|_| hello.formation == identity.formation) else { continue };
        let known = shared.roster.borrow().by_id(&hello.id).map(|peer| peer.incarnation);
        // One that knows exactly this replica tells the truth as well as one that is known here.
        let was_removed = roster.retired.get(&identity.number) == Some(&identity.id);
        if known == Some(hello.incarnation) || roster.has(&identity) || was_removed {
            shared.learn(roster);
        }
    }
}
