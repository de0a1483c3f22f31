//! Runs the CEL expressions of health checks and web checks off the async runtime, with bounded concurrency.
//!
//! The limits are process-wide, because a remote agent serves many members. A rollout evaluates one object at a time
//! across all members, and the queues are first in, first out. A rollout therefore waits for at most one bounded
//! evaluation of each other rollout, however many members and objects the other rollout has.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, Semaphore};

/// The maximum number of concurrent evaluations. Two use at most twice [`cel_health::MAX_MEMORY_BYTES`], which is half
/// of the member chart's memory limit, and one costly rollout leaves a slot for the others.
const MAX_CONCURRENT_EVALUATIONS: usize = 2;

static SLOTS: Semaphore = Semaphore::const_new(MAX_CONCURRENT_EVALUATIONS);
/// The lock of each rollout that is evaluating or waiting, by name.
static TURNS: Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>> = Mutex::new(BTreeMap::new());

/// Waits for the rollout's turn and a free slot, and runs blocking work. Returns `None` during shutdown.
pub async fn run_in_turn<T: Send + 'static>(rollout: &str, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let permits = (wait_for_turn(rollout).await, SLOTS.acquire().await.ok()?);
    let task = tokio::task::spawn_blocking(move || {
        // The work continues if the reconcile is canceled, so the work owns the permits.
        let _permits = permits;
        work()
    });
    task.await.ok()
}

async fn wait_for_turn(rollout: &str) -> OwnedMutexGuard<()> {
    let turn = {
        let mut turns = TURNS.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(rollout).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(rollout.to_owned(), Arc::downgrade(&turn));
        turn
    };
    turn.lock_owned().await
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    /// Occupies a slot until the result is dropped. The reconcile that asked for the work is canceled.
    async fn occupy_slot(rollout: &'static str) -> mpsc::Sender<()> {
        let ((release, released), (start, started)) = (mpsc::channel(), oneshot::channel());
        let task = tokio::spawn(run_in_turn(rollout, move || (start.send(()), released.recv())));
        started.await.unwrap();
        task.abort();
        release
    }

    #[tokio::test]
    async fn costly_rollout_occupies_one_of_the_limited_slots() {
        let first = occupy_slot("costly").await;
        assert!(wait_for_turn("costly").now_or_never().is_none(), "the rollout's other members wait");
        assert_eq!(run_in_turn("other", || 1).await, Some(1));
        let _second = occupy_slot("also-costly").await;
        assert_eq!(SLOTS.available_permits(), 0);
        drop(first);
        assert_eq!(run_in_turn("costly", || 1).await, Some(1));
    }
}
