//! The data of a rollout page's charts. All viewers of a run share one result, so more of them cause no more work (ADR 27).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::get;
use axum::{Extension, Router};
use crds::judge_rounds;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use prometheus_query::{QueryOutput, QueryRange, QueryRequest};
use rollout_core::{OldVersionQuery, RunNumber, list_old_version_queries};
use serde::Deserialize;
use serde_json::{Value, json};
use store::Store;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::Instant;

use super::read_error_response;
use crate::analysis::Sources;
use crate::cache::Caches;
use crate::common::fair_pool::NamedSemaphores;
use crate::context::Context;
use crate::server::auth::visibility::{Grants, RevisionRef};
use crate::server::gzip::SharedBody;
use crate::server::view::list_marks;
use crate::server::{ErrorResponse, rollout_uid};
use crate::status::history::run_details;

/// A result is kept for at least this many times as long as it took, so a long run or a busy Prometheus is read less often.
const COST_FACTOR: u32 = 10;
/// Maximum number of results of each kind that are computed at once.
const MAX_CONCURRENT: usize = 2;
/// Timeout for all range queries of a run.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The approximate maximum number of points in a range.
const MAX_POINTS: i64 = 60;

/// The kinds of data. They are requested apart, so that a slow Prometheus does not delay the recorded measurements.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Kind {
    Measurements,
    OldVersion,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    uid: String,
    run: RunNumber,
    kind: Kind,
}

type SharedResult = Shared<BoxFuture<'static, Result<SharedBody, ErrorResponse>>>;

/// Limits the results of one kind that are computed at once. No tenant can take every permit.
struct Permits {
    tenants: NamedSemaphores,
    shared: Semaphore,
}

impl Permits {
    fn new() -> Self {
        Self { tenants: NamedSemaphores::new(MAX_CONCURRENT - 1), shared: Semaphore::new(MAX_CONCURRENT) }
    }

    /// Waits for the tenant's turn. The permits last until the result is dropped.
    async fn acquire(&self, tenant: &str) -> Option<(OwnedSemaphorePermit, SemaphorePermit<'_>)> {
        // The semaphores are never closed.
        let own = self.tenants.get(tenant).acquire_owned().await.ok()?;
        Some((own, self.shared.acquire().await.ok()?))
    }
}

struct Charts {
    caches: Arc<Caches>,
    store: Store,
    sources: Arc<Sources>,
    reads: Permits,
    queries: Permits,
    /// Has entries only for the runs that rollouts keep, and only until they expire.
    results: Mutex<HashMap<Key, SharedResult>>,
}

pub(super) fn routes(context: &Context) -> Router {
    let charts = Charts {
        caches: Arc::clone(&context.caches),
        store: context.store.clone(),
        sources: Arc::clone(&context.sources),
        reads: Permits::new(),
        queries: Permits::new(),
        results: Mutex::default(),
    };
    Router::new().route("/api/v1/rollouts/{name}/runs/{run}/charts/{kind}", get(get_data)).with_state(Arc::new(charts))
}

async fn get_data(
    State(charts): State<Arc<Charts>>,
    Path((name, run, kind)): Path<(String, RunNumber, Kind)>,
    Extension(grants): Extension<Arc<Grants>>,
    headers: HeaderMap,
) -> Result<Response, ErrorResponse> {
    let key = Key { uid: rollout_uid(&charts.caches.hub, &name)?, run, kind };
    let Some(revision) = charts.read_run(&key, |run| run.revision.clone()) else {
        return Err((StatusCode::NOT_FOUND, format!("run {run} of rollout {name} not found")));
    };
    let Caches { hub, mirror, .. } = &*charts.caches;
    grants.require_revision(hub, mirror, &RevisionRef::new(&name, &key.uid, &revision))?;
    let tenant = charts.caches.hub.read().rollout(&name).map(|rollout| rollout.tenant()).unwrap_or_default();
    let start = || Arc::clone(&charts).start(key.clone(), tenant);
    let result = charts.results.lock().entry(key.clone()).or_insert_with(start).clone();
    Ok(result.await?.into_response(&headers))
}

impl Charts {
    /// Returns the number under which a run started. An edit to the strategy gives it a new one.
    fn find_first_number(&self, key: &Key) -> Option<RunNumber> {
        self.read_run(key, |run| run.id.first_number())
    }

    fn read_run<T>(&self, key: &Key, read: impl FnOnce(&rollout_core::Run) -> T) -> Option<T> {
        let mirror = self.caches.mirror.read();
        Some(read(mirror.rollout(&key.uid)?.state.runs.iter().find(|run| run.number == key.run)?))
    }

    /// Computes a result, and removes it when it expires. It has its own task, so canceling a request cannot repeat the work.
    fn start(self: Arc<Self>, key: Key, tenant: String) -> SharedResult {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        tokio::spawn(async move {
            let (permits, lifetime) = match key.kind {
                Kind::Measurements => (&self.reads, Duration::from_secs(2)),
                Kind::OldVersion => (&self.queries, Duration::from_secs(15)),
            };
            let permit = permits.acquire(&tenant).await;
            let started = Instant::now();
            let result = match key.kind {
                Kind::Measurements => self.read_measurements(&key).await,
                Kind::OldVersion => Ok(self.query_old_version(&key).await),
            };
            let _ = sender.send(result.map(|data| SharedBody::new("application/json", data.to_string().into())));
            drop(permit);
            tokio::time::sleep(lifetime.max(started.elapsed() * COST_FACTOR)).await;
            self.results.lock().remove(&key);
        });
        let on_shutdown = |_| Err((StatusCode::SERVICE_UNAVAILABLE, "the controller is stopping".to_owned()));
        receiver.map(move |result| result.unwrap_or_else(on_shutdown)).boxed().shared()
    }

    /// Returns `rounds` and `marks` as on the run's page, without the parts that grow with the fleet.
    async fn read_measurements(&self, key: &Key) -> Result<Value, ErrorResponse> {
        let mut rounds = Vec::new();
        let mut marks = Vec::new();
        for number in self.find_first_number(key).filter(|first| *first != key.run).into_iter().chain([key.run]) {
            let details = run_details(&self.caches.mirror, &self.store, &key.uid, number.get()).await;
            let Some(details) = details.map_err(read_error_response)? else { continue };
            rounds.extend(details.rounds);
            marks.extend(list_marks(&details.decisions));
        }
        for metric in rounds.iter_mut().flat_map(|round| round.metrics.values_mut()) {
            metric.keep_worst_members();
            metric.queries.clear();
        }
        Ok(json!({"rounds": judge_rounds(&rounds), "marks": marks}))
    }

    /// Returns one entry per query. If the query failed, the entry has an `error` instead of `points`.
    async fn query_old_version(&self, key: &Key) -> Value {
        let queries = self.caches.catch_panic(&key.uid, || {
            let snapshot = self.caches.snapshot(&key.uid, &self.caches.member_facts());
            let run = snapshot.state.runs.iter().find(|run| run.number == key.run)?;
            Some(list_old_version_queries(run, &snapshot.state, &snapshot.inputs))
        });
        let deadline = Instant::now() + QUERY_TIMEOUT;
        let mut ranges = Vec::new();
        for query in queries.flatten().unwrap_or_default() {
            let OldVersionQuery { metric, unit, period, cluster, source, text, window_seconds, range: [start, end] } =
                query;
            let step_seconds = ((end - start).as_secs() / MAX_POINTS).max(5);
            let range = Some(QueryRange { start_millis: start.as_millis(), step_seconds });
            let request = QueryRequest { query: &text, at_millis: end.as_millis(), range };
            let mut entry = json!({"metric": metric, "unit": unit, "period": period, "cluster": cluster, "windowSeconds": window_seconds});
            match self.sources.query_for_chart(&source, request, deadline).await {
                QueryOutput::Range(series) => {
                    entry["points"] = json!(series.first().map_or(&[][..], |(_, points)| points));
                }
                QueryOutput::Failed(failure) => {
                    entry["error"] = json!(format!("Prometheus source '{source}': {failure}"));
                }
                QueryOutput::Vector(_) | QueryOutput::Scalar(_) => {}
            }
            ranges.push(entry);
        }
        json!(ranges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_tenant_cannot_take_every_permit() {
        let permits = Permits::new();
        let _slow = permits.acquire("namespaces/shop").await;
        let mut queued = Box::pin(permits.acquire("namespaces/shop"));
        assert!(queued.as_mut().now_or_never().is_none());
        let other = permits.acquire("namespaces/bank").now_or_never();
        assert!(other.is_some());
        assert!(permits.acquire("namespaces/mail").now_or_never().is_none());
    }
}
