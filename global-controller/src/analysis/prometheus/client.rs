//! The client for one Prometheus server, with a concurrency limit and retries.
//!
//! It has no circuit breaker, because one tenant's slow queries would open it for all.

use std::time::Duration;

use prometheus_query::{QueryFailure, QueryOutput, QueryRequest, ServerHealth};
use tokio::time::Instant;

use crate::analysis::permits::{QueueProgress, SourcePermits};
use crate::common::backoff::Backoff;
use crate::common::metrics::QueryMetrics;
use crate::config::{Server, SourceConfig};
use server_client::{CredentialPurpose, Secrets, ServerClient};

/// Backoff before the first retry. It doubles for each further retry.
const INITIAL_BACKOFF: Duration = Duration::from_millis(200);
/// Timeout of a gate's query with all its retries, from when it gets its permit. It equals the default interval.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a query may take.
#[derive(Clone, Copy, Debug)]
pub(super) enum TimeLimit {
    /// Until this time, including the wait for a permit.
    Deadline(Instant),
    /// [`REQUEST_TIMEOUT`], after a wait that lasts while the server responds to the tenant. Holds the start of the round.
    AfterWaitSince(Instant),
}

/// A Prometheus server that gates may query, called a source in the configuration.
pub(super) struct Source {
    config: SourceConfig,
    client: ServerClient,
    permits: SourcePermits,
    progress: QueueProgress,
    metrics: QueryMetrics,
}

impl Source {
    pub(super) fn new(config: SourceConfig, secrets: Secrets, metrics: QueryMetrics) -> Self {
        metrics.add_source(&config.name);
        let SourceConfig { address, tls, credentials, headers, .. } = config.clone();
        let server = Server { address: address.to_string(), tls, credentials, headers };
        Self {
            client: ServerClient::new(&server, secrets, CredentialPurpose::Prometheus),
            permits: SourcePermits::new(config.max_concurrent),
            progress: QueueProgress::new(REQUEST_TIMEOUT),
            config,
            metrics,
        }
    }

    pub(super) fn config(&self) -> &SourceConfig {
        &self.config
    }

    /// Returns whether the server has responded to no query lately, although some have waited `since` then.
    pub(super) fn is_silent(&self, since: Instant) -> bool {
        self.progress.is_silent(since)
    }

    /// Runs a query, retrying until it gets a response or reaches its `limit`.
    pub(super) async fn query(&self, tenant: &str, request: QueryRequest<'_>, limit: TimeLimit) -> QueryOutput {
        let started = Instant::now();
        let turn = self.permits.acquire(tenant);
        let (permits, deadline) = match limit {
            TimeLimit::Deadline(deadline) => (tokio::time::timeout_at(deadline, turn).await.ok(), deadline),
            TimeLimit::AfterWaitSince(since) => {
                let permits = self.progress.wait(tenant, since, turn).await;
                (permits, Instant::now() + REQUEST_TIMEOUT)
            }
        };
        let response = if permits.is_some() {
            self.query_with_retries(request, deadline).await
        } else {
            QueryOutput::Failed(QueryFailure::Busy)
        };
        if !matches!(&response, QueryOutput::Failed(failure) if failure.is_outage()) {
            self.progress.record_response(tenant);
        }
        let result = match &response {
            QueryOutput::Failed(failure) => failure.label(),
            QueryOutput::Vector(_) | QueryOutput::Scalar(_) | QueryOutput::Range(_) => "ok",
        };
        self.metrics.record_query(&self.config.name, result, started.elapsed());
        response
    }

    async fn query_with_retries(&self, request: QueryRequest<'_>, deadline: Instant) -> QueryOutput {
        let mut backoff = Backoff::new(INITIAL_BACKOFF, Duration::MAX);
        let mut retries_left = self.config.retries;
        loop {
            let attempt = self.client.query(&self.config.address, request, self.config.timeout, deadline).await;
            let (response, health) = match attempt {
                Ok(attempt) => attempt,
                Err(failure) => return QueryOutput::Failed(failure),
            };
            let delay = backoff.next_delay();
            if health == ServerHealth::Healthy || retries_left == 0 || Instant::now() + delay >= deadline {
                return response;
            }
            retries_left -= 1;
            tokio::time::sleep(delay).await;
        }
    }
}
