//! Runs the hub's queries in the member, each through its provider, and sends the results to the hub.

mod job;
mod payload;
pub mod prometheus;
mod web;

use std::sync::Arc;
use std::time::Duration;

use analysis_provider::{NamedSemaphores, Provider as _, run_calls};
use crds::{AssignedWorkload, Check, CheckSpec, MemberQuery, MemberQueryResponse, ProviderQuery, QueryResult, Verdict};
use futures::FutureExt as _;
use kube::Client;
use prometheus_query::with_causes;
use serde_json::json;
use tokio::sync::Semaphore;
use tracing::Instrument as _;

use crate::apply::Applier;
use crate::apply::policy::Policy;
use crate::cluster::{limits, workload};
use crate::common::metrics::Metrics;
use crate::hub::HubClient;
use crate::hub::unknown_event::ReceivedQueries;
use job::{JobProvider, JobQuery};
use prometheus::{MemberPrometheus, MetricQuery, PrometheusProvider, ResultKind};
use web::WebProvider;

/// The timeout of one query, which is the hub's timeout minus the round trip.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// The time that a query may wait for its turn, which is what remains of the hub's timeout.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(3);
/// The time reserved for sending the results to the hub.
const RESPONSE_MARGIN: Duration = Duration::from_secs(1);
/// The maximum number of concurrent batches. Each rollout has at most one in flight.
const MAX_CONCURRENT_BATCHES: usize = 256;
/// The maximum number of concurrent checks in one namespace, so that a tenant whose Service hangs delays no other
/// tenant. Each tenant's queries to Prometheus have a separate limit of the same size.
const MAX_CALLS_PER_NAMESPACE: usize = 16;
/// The maximum number of queries per batch, which matches the hub's limit.
const MAX_QUERIES: usize = 64;

/// Runs member queries from the hub.
pub struct QueryRunner {
    member: String,
    hub: Arc<HubClient>,
    /// The client for the member's API server, which verifies the cluster ID before each write.
    client: Client,
    policy: Policy,
    jobs: JobProvider,
    prometheus: Option<PrometheusProvider>,
    permits: Arc<Semaphore>,
    namespace_permits: NamedSemaphores,
    metrics: Arc<Metrics>,
}

impl QueryRunner {
    /// Creates a runner. Without `prometheus`, every metric query fails with a message that none is configured.
    pub fn new(member: &str, hub: Arc<HubClient>, prometheus: Option<MemberPrometheus>, applier: &Applier) -> Self {
        let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_BATCHES));
        Self {
            member: member.to_owned(),
            hub,
            client: applier.client.clone(),
            policy: applier.policy.clone(),
            jobs: JobProvider::new(applier),
            prometheus: prometheus.map(PrometheusProvider::new),
            permits,
            namespace_permits: NamedSemaphores::new(MAX_CALLS_PER_NAMESPACE),
            metrics: Arc::clone(&applier.metrics),
        }
    }

    /// Returns true if a Prometheus is configured.
    pub fn has_prometheus(&self) -> bool {
        self.prometheus.is_some()
    }

    /// Deletes the Jobs of runs that have ended. Only the Lease holder calls this. Never returns.
    pub async fn run_cleanup(self: Arc<Self>) {
        self.jobs.run_cleanup().await;
    }

    /// Runs a batch in a separate task so that it does not block the stream.
    ///
    /// If too many batches are in flight, the batch is dropped, and the hub repeats it at the next measurement.
    pub fn spawn_batch(self: &Arc<Self>, batch: ReceivedQueries) {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            self.metrics.record_member_query("dropped");
            return tracing::warn!(
                id = batch.id,
                "dropped a member query; {MAX_CONCURRENT_BATCHES} are already in flight"
            );
        };
        let runner = Arc::clone(self);
        let task = async move {
            let _permit = permit;
            let MemberQuery { id, tenant, at_millis, timeout_millis, queries } = batch;
            let timeout = Duration::from_millis(timeout_millis);
            let limit = timeout.checked_sub(RESPONSE_MARGIN).unwrap_or(timeout).min(QUERY_TIMEOUT);
            let results = runner.run_queries(&tenant, &queries, at_millis, limit).await;
            let response = MemberQueryResponse { member: runner.member.clone(), id, results };
            match runner.hub.post("/v1/samples", &response).await {
                Ok(()) => runner.metrics.record_member_query("sent"),
                Err(error) => {
                    runner.metrics.record_member_query("failed");
                    tracing::warn!(error = with_causes(&error), "failed to send query results to the hub");
                }
            }
        };
        tokio::spawn(limits::hold_buffers(task).in_current_span());
    }

    async fn run_queries(
        &self,
        tenant: &str,
        queries: &[Option<ProviderQuery>],
        at_millis: i64,
        timeout: Duration,
    ) -> Vec<QueryResult> {
        if queries.len() > MAX_QUERIES {
            return vec![
                QueryResult::Failed(format!("the agent accepts at most {MAX_QUERIES} queries"));
                queries.len()
            ];
        }
        run_calls(
            queries.iter().map(|query| self.run_query(tenant, query.as_ref(), at_millis, timeout).boxed()).collect(),
        )
        .await
    }

    async fn run_query(
        &self,
        tenant: &str,
        query: Option<&ProviderQuery>,
        at_millis: i64,
        timeout: Duration,
    ) -> QueryResult {
        let Some(query) = query else {
            return QueryResult::Failed(
                "the agent does not know this query; upgrade it to the hub's release".to_owned(),
            );
        };
        let namespace = if let ProviderQuery::Check(check) = query { check.spec.namespace() } else { None };
        let permits = self.namespace_permits.get(namespace.unwrap_or(tenant));
        let Ok(_permit) = tokio::time::timeout(QUEUE_TIMEOUT, permits.acquire()).await else {
            return QueryResult::Unavailable(format!(
                "{MAX_CALLS_PER_NAMESPACE} slow measurements are already running"
            ));
        };
        let (text, wanted) = match query {
            ProviderQuery::Metric(text) => (text, ResultKind::Values),
            ProviderQuery::Requests { by_outcome } => (by_outcome, ResultKind::Requests),
            ProviderQuery::Labels { labels_of } => (labels_of, ResultKind::Labels),
            ProviderQuery::Check(check) => return limits::hold_responses(self.run_check(check, timeout)).await,
            ProviderQuery::Images(target) => return limits::hold_responses(self.read_images(target)).await,
            ProviderQuery::Payload(query) => {
                return limits::hold_responses(payload::check_payload(&self.client, &self.policy, query)).await;
            }
        };
        match &self.prometheus {
            Some(provider) => provider.start(&MetricQuery { text, wanted, at_millis, timeout }).await,
            None => QueryResult::Failed("the agent has no --prometheus-url".to_owned()),
        }
    }

    async fn read_images(&self, target: &AssignedWorkload) -> QueryResult {
        if let Err(denied) = self.policy.check_images(target) {
            return QueryResult::Failed(denied.to_string());
        }
        match workload::read(&self.client, target).await {
            Ok(live) => QueryResult::Finished(Verdict::Pass, json!(live.map(|live| live.images())).to_string()),
            Err(error) => QueryResult::Unavailable(with_causes(&error)),
        }
    }

    /// Calls the provider of a check, which must return within `timeout`.
    async fn run_check(&self, check: &Check, timeout: Duration) -> QueryResult {
        match &check.spec {
            CheckSpec::Job(job) => self.jobs.call(check.operation, &JobQuery { check, job, timeout }).await,
            CheckSpec::Web(web) => {
                let provider =
                    WebProvider { client: &self.client, policy: &self.policy, rollout: &check.rollout, timeout };
                provider.call(check.operation, web).await
            }
        }
    }
}
