//! Joining a store that exists: waiting until its members say that this replica belongs to it.

use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use super::forming::lost_folder;
use super::{Rounds, enter_store, recovery, start_later};
use crate::config::{OpenError, ReplicaConfig};
use crate::disk::identity::Formation;
use crate::disk::recover;
use crate::handle::ReplicaState;
use crate::inbox::Command;
use crate::roster::Roster;
use crate::transport::hello;

/// Pause between two rounds of questions: each is refused, and noted in the members' logs, until someone adds this
/// replica.
const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// Asks until a member knows this replica, and starts it then, from nothing.
pub(crate) async fn run(shared: Arc<ReplicaState>, commands: Receiver<Command>) {
    let mut rounds = Rounds::every(ROUND_PAUSE);
    let (formation, roster) = loop {
        match ask_all(&shared).await {
            Ok(found) => break found,
            Err(reason) if rounds.explains() => explain(&shared.config.own, &reason),
            Err(_) => {}
        }
        if !rounds.next(&shared).await {
            return;
        }
    };
    start_later(shared, commands, move |shared| join(shared, formation, roster, shared.number())).await;
}

fn explain(own: &ReplicaConfig, reason: &str) {
    let ReplicaConfig { id, number, url } = own;
    tracing::warn!(
        reason,
        "waiting to be added to the store; to add this replica run, with the configuration of a member of the store as \
         FILE (its certificate is needed, this replica's is not let in): global-controller store members add --number \
         {number} --id {id} --url {url} --config FILE"
    );
}

/// Writes the beginning of a replica that joins a store: it knows of no vote, and gets everything else from a leader.
pub(super) fn join(shared: &ReplicaState, formation: Formation, roster: Roster, number: u64) -> Result<(), OpenError> {
    tracing::info!(members = ?roster.members, "this replica was added to the store");
    enter_store(shared, formation, number, |joined| {
        let path = shared.layout.root().to_owned();
        let options = recovery(shared, joined);
        recover::join(&shared.layout, &options).map_err(|source| OpenError::Recover { path, source })
    })?;
    // Only now: the number that it had before may be that of a replica which was removed.
    shared.learn(roster);
    Ok(())
}

/// One round of questions: the store's formation and members once one of these knows this replica, or what each said.
async fn ask_all(shared: &ReplicaState) -> Result<(Formation, Roster), String> {
    let identity = shared.identity();
    let mut reasons = Vec::new();
    for peer in shared.config.others() {
        match hello::ask(shared, peer).await {
            Ok(hello) => match (hello.formation, hello.roster) {
                (Some(formation), Some(roster)) if roster.has(&identity) => return Ok((formation, roster)),
                (Some(formation), roster) => {
                    let lost = lost_folder(&identity, &peer.id, Some(&formation), roster.as_ref());
                    reasons.push(lost.unwrap_or_else(|| format!("{} doesn't know this replica yet", peer.id)));
                }
                (None, _) => reasons.push(format!("{} belongs to no store yet", peer.id)),
            },
            Err(error) => reasons.push(format!("{}: {}", peer.id, hello::describe(&error))),
        }
    }
    Err(reasons.join("; "))
}
