//! The Lease holder's worker loop, which takes assignments from the queue and reconciles them concurrently.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crds::{Intent, RolloutAssignment};
use futures::FutureExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::Instant;
use tracing::Instrument as _;

use super::queue::{Priority, Requeue, WorkQueue};
use crate::apply::errors::Error;
use crate::cluster::assignment_cache::{AssignmentCache, current_status, is_active};
use crate::cluster::{limits, request_gate};
use crate::controller::reconcile::Reconciler;

/// The maximum number of concurrent reconciles. Each one waits for a few requests to the local API server.
/// Reconciles that have a slot or wait for one do not count, so large payloads cannot occupy all workers.
const MAX_CONCURRENT_RECONCILES: usize = 16;
/// The number of concurrent requests that all reconciles share, beyond one each. Eight from each reconcile would queue in
/// a slow API server, in front of the Lease renewal and of any rollback.
const SHARED_REQUESTS: usize = 8;
/// How long a reconcile gives way to rollbacks. One that hangs in a tenant's webhook must not stop other tenants.
const MAX_YIELD: Duration = Duration::from_secs(30);

/// Runs the worker loop. Never returns. Dropping the future cancels the running reconciles.
pub async fn run(cache: Arc<AssignmentCache>, queue: Arc<WorkQueue>, reconciler: Arc<Reconciler>) {
    reconciler.reported_rollouts.clear();
    reconciler.responses.clear();
    queue.restart(|| cache.names());
    let mut running = JoinSet::new();
    let mut names: HashMap<Id, String> = HashMap::new();
    let mut slot_users = reconciler.slots.users();
    let shared_requests = Arc::new(Semaphore::new(SHARED_REQUESTS));
    loop {
        let limit = MAX_CONCURRENT_RECONCILES + *slot_users.borrow_and_update();
        tokio::select! {
            Ok(()) = slot_users.changed() => {}
            name = queue.next(limit, |name| find_priority(&cache, name)) => {
                let work = reconcile(Arc::clone(&reconciler), name.clone(), Arc::clone(&shared_requests));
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

fn find_priority(cache: &AssignmentCache, rollout: &str) -> Priority {
    if cache.is_rolling_back(rollout) {
        return Priority::Rollback;
    }
    // Reconciles that give way to a rollback keep their workers.
    match cache.get(rollout) {
        Some(assignment) if assignment.spec.intent == Intent::Apply && is_active(&assignment) => Priority::Update,
        _ => Priority::Normal,
    }
}

/// Reconciles one assignment. Its requests wait for the Lease, and for the new rollbacks of other assignments.
async fn reconcile(
    reconciler: Arc<Reconciler>,
    rollout: String,
    shared_requests: Arc<Semaphore>,
) -> Result<Requeue, Error> {
    let own_request = Arc::new(Semaphore::new(1));
    let turn = Arc::new(Turn { reconciler, rollout, own_request, shared_requests, yields_until: OnceLock::new() });
    let shared = Arc::clone(&turn);
    let gate = Box::new(move || Arc::clone(&shared).wait().boxed());
    request_gate::scope(gate, Box::pin(turn.reconciler.reconcile(&turn.rollout))).await
}

/// One reconcile's access to the API server.
struct Turn {
    reconciler: Arc<Reconciler>,
    rollout: String,
    /// Lets this reconcile continue while the requests of another hang in a webhook.
    own_request: Arc<Semaphore>,
    shared_requests: Arc<Semaphore>,
    yields_until: OnceLock<Instant>,
}

impl Turn {
    async fn wait(self: Arc<Self>) -> Option<OwnedSemaphorePermit> {
        let cache = &self.reconciler.cache;
        let mut permit = None;
        if !cache.is_rolling_back(&self.rollout) {
            permit = tokio::select! {
                biased;
                own = Arc::clone(&self.own_request).acquire_owned() => own.ok(),
                shared = Arc::clone(&self.shared_requests).acquire_owned() => shared.ok(),
            };
        }
        let mut changes = cache.subscribe();
        while cache.has_new_rollback() && !cache.is_rolling_back(&self.rollout) {
            let until = *self.yields_until.get_or_init(|| {
                Instant::now() + cache.get(&self.rollout).map_or(Duration::ZERO, |own| yield_time(&own))
            });
            if Instant::now() >= until || tokio::time::timeout_at(until, changes.changed()).await.is_err() {
                break;
            }
        }
        self.reconciler.lease_watch.clone().acquired().await;
        permit
    }
}

/// Returns how long a reconcile may give way to rollbacks without changing its own verdict. The hub would take late
/// reports on an applied revision for a lack of progress.
fn yield_time(assignment: &RolloutAssignment) -> Duration {
    match assignment.spec.intent {
        Intent::Observe | Intent::Withdraw => MAX_YIELD,
        Intent::Apply if current_status(assignment).is_none() => {
            MAX_YIELD.min(Duration::from_secs(assignment.spec.deadline_seconds.unsigned_abs()) / 10)
        }
        Intent::Apply | Intent::Rollback => Duration::ZERO,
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
    use crate::cluster::assignment::fixtures::{assignment, with_status};

    #[test]
    fn rule_62_rollbacks_of_others_cannot_make_an_update_miss_its_deadline() {
        let mut update = assignment(5);
        update.spec.deadline_seconds = 30;
        assert_eq!(yield_time(&update), Duration::from_secs(3));
        assert_eq!(yield_time(&with_status(&update.spec, crds::ReportOutcome::Progressing, None)), Duration::ZERO);
    }

    #[tokio::test]
    async fn panic_fails_only_one_assignment() {
        let panicked = tokio::spawn(async { std::panic::resume_unwind(Box::new("a bug")) }).await;
        assert_eq!(to_requeue("checkout", panicked), Requeue::Backoff);
    }
}
