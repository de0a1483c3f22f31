//! Shares the concurrent requests to a source among tenants, so that slow requests delay only their own tenant.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::common::fair_pool::NamedSemaphores;

/// How long all permits must be held before a request exceeds the limit. A healthy source frees one much sooner.
const MAX_WAIT_FOR_OTHERS: Duration = Duration::from_secs(1);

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
