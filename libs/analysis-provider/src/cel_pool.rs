//! Runs the CEL expressions of health checks and web checks off the async runtime, with bounded concurrency.
//!
//! The limits are process-wide, because a remote agent serves many members. A rollout evaluates one object at a time
//! across all members, and the queues are first in, first out. A rollout therefore waits for at most one bounded
//! evaluation of each other rollout, however many members and objects the other rollout has.

use std::sync::LazyLock;

use tokio::sync::Semaphore;

use crate::NamedSemaphores;

/// The maximum number of concurrent evaluations. Two use at most twice [`cel_health::MAX_MEMORY_BYTES`], which is half
/// of the member chart's memory limit, and one costly rollout leaves a slot for the others.
const MAX_CONCURRENT_EVALUATIONS: usize = 2;

static SLOTS: Semaphore = Semaphore::const_new(MAX_CONCURRENT_EVALUATIONS);
/// The lock of each rollout that is evaluating or waiting, by name.
static TURNS: LazyLock<NamedSemaphores> = LazyLock::new(|| NamedSemaphores::new(1));

/// Waits for the rollout's turn and a free slot, and runs blocking work. Returns `None` during shutdown.
pub async fn run_in_turn<T: Send + 'static>(rollout: &str, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let permits = (TURNS.get(rollout).acquire_owned().await.ok()?, SLOTS.acquire().await.ok()?);
    let task = tokio::task::spawn_blocking(move || {
        // The work continues if the reconcile is canceled, so the work owns the permits.
        let _permits = permits;
        work()
    });
    task.await.ok()
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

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
        assert!(TURNS.get("costly").try_acquire().is_err(), "the rollout's other members wait");
        assert_eq!(run_in_turn("other", || 1).await, Some(1));
        let _second = occupy_slot("also-costly").await;
        assert_eq!(SLOTS.available_permits(), 0);
        drop(first);
        assert_eq!(run_in_turn("costly", || 1).await, Some(1));
    }
}
