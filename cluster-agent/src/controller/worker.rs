//! The Lease holder's worker loop, which takes assignments from the queue and reconciles them concurrently.

use std::collections::HashMap;
use std::sync::Arc;

use tokio::task::{Id, JoinError, JoinSet};
use tracing::Instrument as _;

use super::queue::{Requeue, WorkQueue};
use crate::apply::errors::Error;
use crate::cluster::assignment_cache::AssignmentCache;
use crate::cluster::limits;
use crate::controller::reconcile::Reconciler;

/// The maximum number of concurrent reconciles. Each one waits for a few requests to the local API server.
/// Reconciles that have a slot or wait for one do not count, so large payloads cannot occupy all workers.
const MAX_CONCURRENT_RECONCILES: usize = 16;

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
            name = queue.next(|name| cache.is_rolling_back(name)), if running.len() < limit => {
                let (reconciler, rollout) = (Arc::clone(&reconciler), name.clone());
                let work = async move { reconciler.reconcile(&rollout).await };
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
