//! Building blocks without dependencies on other modules: clock, backoff, logging, metrics, fault injection, the Event
//! queue, the pool for CPU-bound work, PromQL validation, and the store's keys and records.

pub(crate) mod backoff;
pub(crate) mod bundles;
pub(crate) mod clock;
pub(crate) mod event_queue;
pub(crate) mod fair_pool;
#[cfg_attr(not(feature = "faults"), path = "common/fault/none.rs")]
pub(crate) mod fault;
pub(crate) mod keys;
pub(crate) mod logging;
pub(crate) mod metrics;
pub(crate) mod records;

/// The timeout of one request to the hub's API server, with its retries. An overloaded one queues a request for up to 15s.
pub(crate) const HUB_REQUEST_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(20);
