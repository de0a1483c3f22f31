//! The state that the requests of a route share.

use std::sync::Arc;

use axum::http::StatusCode;
use rollout_client::HubClient;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::payloads::PayloadReader;
use crate::analysis::Measurer;
use crate::analysis::alerts::Alertmanagers;
use crate::cache::hub::artifacts::ArtifactPuller;
use crate::common::fair_pool::FairPool;
use crate::context::Context;
use crate::delivery::manifests::PayloadCache;
use crate::server::ErrorResponse;

/// Maximum number of concurrent preflights, which query servers that gates depend on. All plans are one tenant of a
/// source, so they get at most half of its requests. A command of the plugin runs two.
const MAX_PREFLIGHTS: usize = 4;
/// Maximum number of concurrent plans with an artifact or a diff. Each can hold 40 MiB.
const MAX_PAYLOAD_READS: usize = 4;

#[derive(Clone)]
pub(super) struct Planner {
    pub replica_id: String,
    pub measurer: Arc<Measurer>,
    pub alertmanagers: Arc<Alertmanagers>,
    pub preflight_permits: Arc<Semaphore>,
    /// Parses and validates requests. Separate from the pool that validates the hub's rollouts, which must not wait.
    pub pool: Arc<FairPool>,
    puller: Arc<ArtifactPuller>,
    pub payloads: Arc<PayloadCache>,
    /// Limits the parsed requests that wait for a registry or a diff.
    payload_permits: Arc<Semaphore>,
}

impl Planner {
    pub fn new(context: &Context) -> Self {
        Self {
            replica_id: context.id.clone(),
            measurer: context.measurer(),
            alertmanagers: Arc::clone(&context.alertmanagers),
            preflight_permits: Arc::new(Semaphore::new(MAX_PREFLIGHTS)),
            pool: Arc::default(),
            puller: Arc::clone(&context.artifacts),
            payloads: Arc::clone(&context.payloads),
            payload_permits: Arc::new(Semaphore::new(MAX_PAYLOAD_READS)),
        }
    }

    /// Returns a permit to hold payloads in memory, unless too many requests do.
    pub fn reserve_payload_read(&self) -> Result<SemaphorePermit<'_>, ErrorResponse> {
        let busy = |_| (StatusCode::TOO_MANY_REQUESTS, "too many plans are running; try again later".to_owned());
        self.payload_permits.try_acquire().map_err(busy)
    }

    /// Returns a reader of payloads on behalf of a user.
    pub fn reader<'a>(&'a self, user_client: Option<&'a HubClient>, is_local: bool) -> PayloadReader<'a> {
        PayloadReader {
            caches: &self.measurer.caches,
            puller: &self.puller,
            stored: &self.payloads,
            user_client,
            is_local,
        }
    }
}
