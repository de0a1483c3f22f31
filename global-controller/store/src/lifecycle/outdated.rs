//! Folders of an earlier store, where names are fixed.
//!
//! Volumes are kept when pods are scaled away. If the first replica begins a new store meanwhile, they hold a majority of
//! the old one, and would elect a second leader when their pods return. The first replica is part of every store, so its
//! store is the latest.

use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use super::{Rounds, start_later};
use crate::config::ReplicaConfig;
use crate::handle::ReplicaState;
use crate::inbox::Command;
use crate::transport::hello::{self, Hello};

/// Pause between two questions: only a person changes the answer.
const ROUND_PAUSE: Duration = Duration::from_secs(2);

/// The finding that this replica's store was replaced.
#[derive(Debug, thiserror::Error)]
#[error(
    "{first} belongs to another store than this replica's folder, which is left over from an earlier one: delete this \
     pod's claim and the pod, as under 'When a volume is lost' in docs/operations.md"
)]
pub(crate) struct OutdatedFolder {
    first: String,
}

/// Checks this replica's folder against what another one says of itself.
pub(crate) fn check(shared: &ReplicaState, hello: &Hello) -> Result<(), OutdatedFolder> {
    let is_first = first(shared).is_some_and(|first| first.id == hello.id);
    if is_first && hello.formation.is_some() && hello.formation != shared.identity().formation {
        return Err(OutdatedFolder { first: hello.id.clone() });
    }
    Ok(())
}

/// Asks the first replica, and checks by its answer; none without an answer.
pub(super) async fn ask(shared: &ReplicaState) -> Option<Result<(), OutdatedFolder>> {
    Some(check(shared, &hello::ask(shared, first(shared)?).await.ok()?))
}

/// Keeps the replica out until the first one belongs to no other store any more. Its folder stays as it is.
pub(super) async fn wait(shared: Arc<ReplicaState>, commands: Receiver<Command>) {
    let mut rounds = Rounds::every(ROUND_PAUSE);
    loop {
        match ask(&shared).await {
            Some(Ok(())) => return start_later(shared, commands, |_| Ok(())).await,
            Some(Err(error)) if rounds.explains() => tracing::error!(%error, "this replica doesn't start"),
            Some(Err(_)) | None => {}
        }
        if !rounds.next(&shared).await {
            return;
        }
    }
}

/// The first replica, if names are fixed and it is not this one.
fn first(shared: &ReplicaState) -> Option<&ReplicaConfig> {
    let config = &shared.config;
    config.config.replicas.first().filter(|first| config.has_fixed_names() && first.id != config.own.id)
}
