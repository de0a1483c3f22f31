//! The Lease holder's worker loop, which takes assignments from the queue and reconciles them concurrently.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt as _;
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::Instant;
use tracing::Instrument as _;

use super::queue::{Requeue, WorkQueue};
use crate::apply::errors::Error;
use crate::cluster::assignment_cache::AssignmentCache;
use crate::cluster::{limits, request_gate};
use crate::controller::reconcile::Reconciler;

/// The maximum number of concurrent reconciles. Each one waits for a few requests to the local API server.
/// Reconciles that have a slot or wait for one do not count, so large payloads cannot occupy all workers.
const MAX_CONCURRENT_RECONCILES: usize = 16;
/// How long a reconcile gives way to rollbacks. One that hangs in a tenant's webhook must not stop other tenants.
const MAX_YIELD: Duration = Duration::from_secs(30);

/// Runs the worker loop. Never returns. Dropping the future cancels the running reconciles.
pub async fn run(cache: Arc<AssignmentCache>, queue: Arc<WorkQueue>, reconciler: Arc<Reconciler>) {
    reconciler.reported_rollouts.clear();
    queue.restart(|| cache.names());
    let mut running = JoinSet::new();
    let mut names: HashMap<Id, String> = HashMap::new();
    let mut slot_users = reconciler.slots.users();
    loop {
        let limit = MAX_CONCURRENT_RECONCILES + *slot_users.borrow_and_update();
        tokio::select! {
            Ok(()) = slot_users.changed() => {}
            name = queue.next(limit, |name| cache.is_rolling_back(name)) => {
                let work = reconcile(Arc::clone(&reconciler), name.clone());
                let started = running.spawn(limits::hold_responses(work).in_current_span());
                names.insert(started.id(), name);
            }
            Some(joined) = running.join_next_with_id() => {
                let id = joined.as_ref().map_or_else(JoinError::id, |(id, _)| *id);
                let Some(name) = names.remove(&id) else { continue };
                queue.finish(&name, to_requeue(&name, joined.map(|(_, result)| result)));
            }
        }
    }
}

/// Reconciles one assignment. Its requests wait for the Lease, and for the new rollbacks of other assignments.
async fn reconcile(reconciler: Arc<Reconciler>, rollout: String) -> Result<Requeue, Error> {
    let turn = Arc::new(Turn { reconciler, rollout, yields_until: OnceLock::new() });
    let shared = Arc::clone(&turn);
    let gate = Box::new(move || Arc::clone(&shared).wait().boxed());
    request_gate::scope(gate, turn.reconciler.reconcile(&turn.rollout)).await
}

/// One reconcile's access to the API server.
struct Turn {
    reconciler: Arc<Reconciler>,
    rollout: String,
    yields_until: OnceLock<Instant>,
}

impl Turn {
    async fn wait(self: Arc<Self>) {
        let cache = &self.reconciler.cache;
        let mut changes = cache.subscribe();
        while cache.has_new_rollback() && !cache.is_rolling_back(&self.rollout) {
            let until = *self.yields_until.get_or_init(|| Instant::now() + MAX_YIELD);
            if Instant::now() >= until || tokio::time::timeout_at(until, changes.changed()).await.is_err() {
                break;
            }
        }
        self.reconciler.lease_watch.clone().acquired().await;
    }
}

/// Converts the result of a reconcile task. A panic fails only that assignment.
fn to_requeue(rollout: &str, joined: Result<Result<Requeue, Error>, JoinError>) -> Requeue {
    match joined {
        Ok(Ok(requeue)) => requeue,
        // The reconciler has already logged the error.
        Ok(Err(_)) => Requeue::Backoff,
        Err(error) => {
            tracing::error!(rollout, %error, "reconcile panicked");
            Requeue::Backoff
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn panic_fails_only_one_assignment() {
        let panicked = tokio::spawn(async { std::panic::resume_unwind(Box::new("a bug")) }).await;
        assert_eq!(to_requeue("checkout", panicked), Requeue::Backoff);
    }
}
