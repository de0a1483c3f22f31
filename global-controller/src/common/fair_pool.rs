//! Runs CPU-bound work whose size a tenant controls, off the async runtime and fairly between tenants.

use std::sync::Arc;

pub(crate) use analysis_provider::NamedSemaphores;
use tokio::sync::Semaphore;

/// Maximum number of jobs that run at once. Each can hold a few parsed copies of a payload, about 30 MiB in all.
const THREADS: usize = 3;
/// Maximum number of jobs that one queue admits at once. Less than [`THREADS`], so that no queue can take every thread,
/// and more than one, so that a slow job does not stop its queue.
const JOBS_PER_QUEUE: usize = 2;

/// A few threads that queues take turns on. However many jobs a queue has, a job of another queue waits for at most
/// [`JOBS_PER_QUEUE`] of them.
pub(crate) struct FairPool {
    threads: Arc<Semaphore>,
    queues: NamedSemaphores,
}

impl Default for FairPool {
    fn default() -> Self {
        Self { threads: Arc::new(Semaphore::new(THREADS)), queues: NamedSemaphores::new(JOBS_PER_QUEUE) }
    }
}

impl FairPool {
    /// Runs `job` on a blocking thread once each of `queues` has admitted it, in that order. List a queue before the
    /// queue that it is a part of. A panic in `job` continues in the caller.
    pub async fn run<T: Send + 'static>(&self, queues: &[&str], job: impl FnOnce() -> T + Send + 'static) -> T {
        let mut permits = Vec::new();
        for &name in queues {
            // The semaphores are never closed, and they admit waiters in order.
            permits.extend(self.queues.get(name).acquire_owned().await.ok());
        }
        permits.extend(Arc::clone(&self.threads).acquire_owned().await.ok());
        // The job owns the permits, because it continues if the caller is cancelled.
        run_blocking(move || {
            let _permits = permits;
            job()
        })
        .await
    }
}

/// Runs `job` on a blocking thread at once. A panic in `job` continues in the caller.
pub(crate) async fn run_blocking<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(job).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down and is about to drop the caller.
        Err(Err(_)) => std::future::pending().await,
    }
}
