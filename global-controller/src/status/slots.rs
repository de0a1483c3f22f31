//! Limits concurrent writes to the hub by the size of the written object.
//!
//! The API server parses the whole object for every write, and continues after the client has given up. Each size has
//! its own slots, so that writes to large objects neither pile up there nor delay writes to small ones.

use std::time::Duration;

use anyhow::Result;
use tokio::sync::Semaphore;

use crate::cache::hub::ObjectSize;
use crate::common::HUB_REQUEST_TIMEOUT;

/// Timeout of a write to a larger object: as long as the client's read timeout of 30s allows. Cancelling a write wastes
/// the API server's work, and a write that is always cancelled would keep a rollout from being deleted.
const LARGE_REQUEST_TIMEOUT: Duration = Duration::from_secs(29);

/// A write got no response in time.
#[derive(Debug, thiserror::Error)]
#[error("request to the hub timed out")]
pub(super) struct TimedOut;

/// The slots for writes to objects of each size.
pub(super) struct WriteSlots {
    small: Semaphore,
    large: Semaphore,
    oversized: Semaphore,
    pub timeout: Duration,
    pub large_timeout: Duration,
}

impl Default for WriteSlots {
    fn default() -> Self {
        Self {
            small: Semaphore::new(8),
            // The API server needs up to 100 MiB for each of these writes, and gigabytes for an oversized object.
            large: Semaphore::new(2),
            oversized: Semaphore::new(1),
            timeout: HUB_REQUEST_TIMEOUT,
            large_timeout: LARGE_REQUEST_TIMEOUT,
        }
    }
}

impl WriteSlots {
    /// Runs `write` when a slot for an object of this size is free. Fails with [`TimedOut`] if it takes too long.
    pub async fn run<T>(&self, size: ObjectSize, write: impl Future<Output = Result<T>>) -> Result<T> {
        let (slots, timeout) = match size {
            ObjectSize::Small => (&self.small, self.timeout),
            ObjectSize::Large => (&self.large, self.large_timeout),
            ObjectSize::Oversized => (&self.oversized, self.large_timeout),
        };
        // The semaphores are never closed.
        let _slot = slots.acquire().await;
        if let Ok(result) = tokio::time::timeout(timeout, write).await {
            return result;
        }
        if size != ObjectSize::Small {
            // Keep the slot while the API server is probably still working on the request.
            tokio::time::sleep(timeout).await;
        }
        Err(TimedOut.into())
    }
}
