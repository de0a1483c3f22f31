//! The client for one Prometheus server, with a concurrency limit, retries and a circuit breaker.

use std::time::Duration;

use parking_lot::Mutex;
use prometheus_query::{
    AttemptResult, EvalTimes, QueryFailure, QueryOutput, QueryRequest, QueryResponse, ServerHealth, send_query,
};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::circuit_breaker::CircuitBreaker;
use crate::common::backoff::Backoff;
use crate::common::metrics::QueryMetrics;
use crate::config::remote::{CredentialPurpose, RequestError, RequestSetup, Secrets, ServerClient};
use crate::config::{Server, SourceConfig};

/// Backoff before the first retry. It doubles for each further retry.
const INITIAL_BACKOFF: Duration = Duration::from_millis(200);

/// A Prometheus server that gates may query, called a source in the configuration.
pub(super) struct Source {
    config: SourceConfig,
    client: ServerClient,
    permits: Semaphore,
    breaker: Mutex<CircuitBreaker>,
    /// The last failure that the breaker counted, which explains an open circuit.
    last_failure: Mutex<String>,
    metrics: QueryMetrics,
}

impl Source {
    pub(super) fn new(config: SourceConfig, secrets: Secrets, metrics: QueryMetrics) -> Self {
        metrics.set_circuit_open(&config.name, false);
        let SourceConfig { address, tls, credentials, headers, .. } = config.clone();
        let server = Server { address: address.to_string(), tls, credentials, headers };
        Self {
            client: ServerClient::new(&server, secrets, CredentialPurpose::Prometheus),
            permits: Semaphore::new(config.max_concurrent),
            breaker: Mutex::new(CircuitBreaker::new(config.timeout)),
            last_failure: Mutex::default(),
            config,
            metrics,
        }
    }

    pub(super) fn config(&self) -> &SourceConfig {
        &self.config
    }

    /// Runs a query, retrying until it gets a response or `deadline` passes.
    pub(super) async fn query(&self, query: &str, times: EvalTimes, deadline: Instant) -> QueryResponse {
        let started = Instant::now();
        let response = match tokio::time::timeout_at(deadline, self.permits.acquire()).await {
            Ok(_permit) => self.query_with_retries(QueryRequest { query, times }, deadline).await,
            Err(_) => QueryResponse::failed(QueryFailure::Busy),
        };
        let result = match &response {
            QueryResponse::Instant(QueryOutput::Failed(failure)) => failure.label(),
            QueryResponse::Instant(QueryOutput::Vector(_) | QueryOutput::Scalar(_)) | QueryResponse::Range(_) => "ok",
        };
        self.metrics.record_query(&self.config.name, result, started.elapsed());
        response
    }

    async fn query_with_retries(&self, request: QueryRequest<'_>, deadline: Instant) -> QueryResponse {
        let mut last_response = QueryResponse::failed(QueryFailure::CircuitOpen(self.last_failure.lock().clone()));
        let mut backoff = Backoff::new(INITIAL_BACKOFF, Duration::MAX);
        for retries_left in (0..=self.config.retries).rev() {
            // Check this before the breaker, because missing credentials say nothing about the server.
            let setup = match await_credentials(self.client.authorize(), deadline).await {
                Ok(ready) => ready,
                Err(failure) => return QueryResponse::failed(failure),
            };
            if !self.with_breaker(|breaker| breaker.try_acquire(Instant::now())) {
                return last_response;
            }
            let (response, health) = self.attempt(&setup, request, deadline).await;
            match health {
                ServerHealth::Healthy => self.with_breaker(CircuitBreaker::record_success),
                ServerHealth::Unhealthy => self.record_failure(&response),
                ServerHealth::Unknown => {}
            }
            let delay = backoff.next_delay();
            if health != ServerHealth::Unhealthy || retries_left == 0 || Instant::now() + delay >= deadline {
                return response;
            }
            last_response = response;
            tokio::time::sleep(delay).await;
        }
        last_response
    }

    fn record_failure(&self, response: &QueryResponse) {
        if let QueryResponse::Instant(QueryOutput::Failed(failure)) = response {
            *self.last_failure.lock() = match failure {
                // The server's message may quote another tenant's query.
                QueryFailure::Http { status, .. } => format!("server returned HTTP {status}"),
                _ => failure.to_string(),
            };
        }
        self.with_breaker(|breaker| breaker.record_failure(Instant::now()));
    }

    /// Sends the query, and repeats it once if the server rejects credentials for which there are newer ones.
    async fn attempt(&self, setup: &RequestSetup, request: QueryRequest<'_>, deadline: Instant) -> AttemptResult {
        let outcome = self.send(setup, request, deadline).await;
        let QueryResponse::Instant(QueryOutput::Failed(QueryFailure::Http { status, .. })) = outcome.0 else {
            return outcome;
        };
        match await_credentials(self.client.renew_if_rejected(setup, status), deadline).await {
            Ok(Some(renewed)) => self.send(&renewed, request, deadline).await,
            Ok(None) => outcome,
            Err(failure) => (QueryResponse::failed(failure), outcome.1),
        }
    }

    async fn send(&self, setup: &RequestSetup, request: QueryRequest<'_>, deadline: Instant) -> AttemptResult {
        let RequestSetup { client, headers } = setup;
        let attempt_timeout = self.config.timeout.min(deadline.saturating_duration_since(Instant::now()));
        let mut outcome =
            send_query(client.clone(), &self.config.address, headers.clone(), request, attempt_timeout).await;
        if attempt_timeout < self.config.timeout
            && outcome == (QueryResponse::failed(QueryFailure::Timeout), ServerHealth::Unhealthy)
        {
            // The attempt had less than the full timeout, so do not blame the server.
            outcome.1 = ServerHealth::Unknown;
        }
        outcome
    }

    /// Runs `update` on the circuit breaker, then logs and exports any state change.
    fn with_breaker<T>(&self, update: impl FnOnce(&mut CircuitBreaker) -> T) -> T {
        let mut breaker = self.breaker.lock();
        let was_closed = breaker.is_closed();
        let result = update(&mut breaker);
        let is_closed = breaker.is_closed();
        drop(breaker);
        if was_closed != is_closed {
            self.metrics.set_circuit_open(&self.config.name, !is_closed);
            let source = &self.config.name;
            if is_closed {
                tracing::info!(source, "Prometheus recovered; circuit breaker closed");
            } else {
                tracing::warn!(source, "Prometheus failed repeatedly; circuit breaker opened");
            }
        }
        result
    }
}

async fn await_credentials<T>(
    loading: impl Future<Output = Result<T, RequestError>>,
    deadline: Instant,
) -> Result<T, QueryFailure> {
    match tokio::time::timeout_at(deadline, loading).await {
        Ok(Ok(loaded)) => Ok(loaded),
        Ok(Err(RequestError::Outage(message))) => Err(QueryFailure::Unreachable(message)),
        Ok(Err(RequestError::Misconfigured(message))) => Err(QueryFailure::Misconfigured(message)),
        Err(_) => Err(QueryFailure::Unreachable("timed out waiting for credentials".to_owned())),
    }
}
