//! Shares the concurrent requests to a source among tenants, so that slow requests delay only their own tenant.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::common::fair_pool::NamedSemaphores;

/// How long all permits must be held before a request exceeds the limit. A healthy source frees one much sooner.
const MAX_WAIT_FOR_OTHERS: Duration = Duration::from_secs(1);

/// Distinguishes a queue that moves slowly from one whose server hangs. Only the first is worth waiting in.
pub(super) struct QueueProgress {
    /// The time without a response after which a wait ends. At least the timeout of a request.
    max_silence: Duration,
    /// The time of the last response, by the name of the queue, such as a tenant.
    responded_at: Mutex<HashMap<String, Instant>>,
}

impl QueueProgress {
    pub fn new(max_silence: Duration) -> Self {
        Self { max_silence, responded_at: Mutex::default() }
    }

    pub fn record_response(&self, queue: &str) {
        let mut responded_at = self.responded_at.lock();
        if responded_at.len() == responded_at.capacity() {
            responded_at.retain(|_, at| at.elapsed() < self.max_silence);
        }
        responded_at.insert(queue.to_owned(), Instant::now());
    }

    /// Returns whether no queue has had a response lately, although one has been expected `since` then.
    pub fn is_silent(&self, since: Instant) -> bool {
        let is_old = |at: &Instant| at.elapsed() >= self.max_silence;
        is_old(&since) && self.responded_at.lock().values().all(is_old)
    }

    /// Waits for `turn` as long as the queue gets responses. `since` is the time from which they are expected.
    pub async fn wait<T>(&self, queue: &str, mut since: Instant, turn: impl Future<Output = T>) -> Option<T> {
        let mut turn = std::pin::pin!(turn);
        loop {
            if let Ok(permit) = tokio::time::timeout_at(since + self.max_silence, &mut turn).await {
                return Some(permit);
            }
            since = self.responded_at.lock().get(queue).copied().filter(|at| *at > since)?;
        }
    }
}

/// The concurrency limit of one source.
pub(super) struct SourcePermits {
    shared: Arc<Semaphore>,
    /// The time at which a shared permit was last acquired.
    acquired_at: Mutex<Instant>,
    /// A tenant gets at most half of the shared permits.
    per_tenant: NamedSemaphores,
    /// One permit for each tenant beyond the limit, for when several slow tenants hold all the others.
    reserved: NamedSemaphores,
}

impl SourcePermits {
    pub fn new(max_concurrent: usize) -> Self {
        Self {
            shared: Arc::new(Semaphore::new(max_concurrent)),
            acquired_at: Mutex::new(Instant::now()),
            per_tenant: NamedSemaphores::new(max_concurrent.div_ceil(2)),
            reserved: NamedSemaphores::new(1),
        }
    }

    /// Waits until the tenant may send a request. Hold the result until the request ends.
    pub async fn acquire(&self, tenant: &str) -> [Option<OwnedSemaphorePermit>; 2] {
        let own = self.per_tenant.get(tenant).acquire_owned().await;
        let stalled_at = *self.acquired_at.lock() + MAX_WAIT_FOR_OTHERS;
        let reserved = async {
            tokio::time::sleep_until(stalled_at).await;
            self.reserved.get(tenant).acquire_owned().await
        };
        let turn = tokio::select! {
            biased;
            permit = Arc::clone(&self.shared).acquire_owned() => {
                *self.acquired_at.lock() = Instant::now();
                permit
            }
            permit = reserved => permit,
        };
        // The semaphores are never closed.
        [own.ok(), turn.ok()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn rule_27_wait_lasts_while_its_own_queue_gets_responses() {
        let progress = QueueProgress::new(Duration::from_mins(1));
        let since = Instant::now().checked_sub(Duration::from_secs(61)).unwrap();
        assert!(progress.is_silent(since) && !progress.is_silent(Instant::now()));
        progress.record_response("shop");
        assert!(!progress.is_silent(since));
        let turn = || tokio::time::sleep(Duration::from_millis(20));
        assert_eq!(progress.wait("shop", since, turn()).await, Some(()));
        assert_eq!(progress.wait("hanging", since, std::future::pending::<()>()).await, None);
    }

    #[tokio::test]
    async fn slow_tenants_delay_only_the_first_request_of_another() {
        let permits = SourcePermits::new(2);
        let _slow = [permits.acquire("slow").await, permits.acquire("slower").await];
        permits.acquire("shop").await;
        // If each of these waited for the others, they would take many times the timeout.
        let later_requests = async {
            for _ in 0..500 {
                permits.acquire("shop").await;
            }
        };
        tokio::time::timeout(MAX_WAIT_FOR_OTHERS * 60, later_requests).await.unwrap();
    }
}
