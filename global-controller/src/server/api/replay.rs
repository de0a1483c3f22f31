//! `/api/v1/replay`: lets the plugin's `replay` query a Prometheus source, within the namespaces in which the caller may deploy.

mod access;
mod confine;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use crds::{ReplayFailure, ReplayOutput, ReplayQuery, ReplayRange, ReplaySource};
use prometheus_query::{QueryFailure, QueryOutput, QueryRange, QueryRequest};
use rollout_core::GateSettings;
use serde::Deserialize;
use serde_json::json;
use tokio::time::Instant;

use self::access::{Caller, Permissions};
use self::confine::confine_query;
use crate::analysis::Sources;
use crate::cache::Caches;
use crate::context::Context;
use crate::server::ErrorResponse;

/// Maximum length of a query. It is twice that of a replay's longest one.
const MAX_QUERY_BYTES: usize = 32 * 1024;
/// Maximum number of steps in a range. It is twice that of a replay's longest one.
const MAX_STEPS: i64 = 4_000;
/// Timeout of a query with its retries, including the wait for its turn.
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);

struct Forwarder {
    caches: Arc<Caches>,
    sources: Arc<Sources>,
    permissions: Permissions,
}

#[derive(Deserialize)]
struct SourceParameters {
    /// The name of the source. Defaults to the first.
    name: Option<String>,
    /// A namespace that will be replayed. Defaults to all.
    namespace: Option<String>,
}

pub(super) fn routes(context: &Context) -> Router {
    let forwarder = Forwarder {
        caches: Arc::clone(&context.caches),
        sources: Arc::clone(&context.sources),
        permissions: Permissions::default(),
    };
    Router::new()
        .route("/api/v1/replay/source", get(get_source))
        .route("/api/v1/replay/query", post(post_query))
        .with_state(Arc::new(forwarder))
}

async fn get_source(
    State(forwarder): State<Arc<Forwarder>>,
    caller: Caller,
    Query(SourceParameters { name, namespace }): Query<SourceParameters>,
) -> Result<Json<ReplaySource>, ErrorResponse> {
    if namespace.as_ref().is_some_and(|namespace| !crds::is_dns_label(namespace)) {
        return Err((StatusCode::UNPROCESSABLE_ENTITY, "namespace must be a DNS label".to_owned()));
    }
    let gates = Arc::clone(&forwarder.caches.settings.get().gates);
    let name = name.or_else(|| gates.sources.first().cloned()).unwrap_or_default();
    let allowed = gates.namespaces.get(&name);
    if !forwarder.permissions.is_administrator(&caller, allowed).await? {
        let namespaces = BTreeSet::from_iter(namespace);
        forwarder.permissions.require_namespaces(&caller, &namespaces, allowed).await?;
    }
    require_source(&gates, &name)?;
    let labels = gates.labels_in(&name);
    Ok(Json(ReplaySource {
        cluster_label: labels.cluster.clone(),
        namespace_label: labels.namespace.clone(),
        pod_label: labels.pod.clone(),
        query_language: gates.query_languages.get(&name).copied().unwrap_or_default(),
        default_gate: json!(gates.success_rate),
        name,
    }))
}

async fn post_query(
    State(forwarder): State<Arc<Forwarder>>,
    caller: Caller,
    Json(request): Json<ReplayQuery>,
) -> Result<Json<ReplayOutput>, ErrorResponse> {
    check_bounds(&request).map_err(|problem| (StatusCode::UNPROCESSABLE_ENTITY, problem))?;
    let ReplayQuery { source, mut query, at_millis, range } = request;
    let gates = Arc::clone(&forwarder.caches.settings.get().gates);
    let allowed = gates.namespaces.get(&source);
    if !forwarder.permissions.is_administrator(&caller, allowed).await? {
        let confined = confine_query(&query, &gates.labels_in(&source).namespace);
        let confined = confined.map_err(|error| (StatusCode::FORBIDDEN, error.to_string()))?;
        forwarder.permissions.require_namespaces(&caller, &confined.namespaces, allowed).await?;
        query = confined.query;
    }
    require_source(&gates, &source)?;
    let range = range.map(|ReplayRange { start_millis, step_seconds }| QueryRange { start_millis, step_seconds });
    let request = QueryRequest { query: &query, at_millis, range };
    let output = forwarder.sources.query_for_replay(&source, request, Instant::now() + QUERY_TIMEOUT).await;
    Ok(Json(encode_output(output, &forwarder.sources.address(&source).unwrap_or_default())))
}

/// Fails unless the source is configured. An address is never accepted, even if rollouts may use it.
fn require_source(gates: &GateSettings, name: &str) -> Result<(), ErrorResponse> {
    if gates.sources.iter().any(|source| source == name) {
        return Ok(());
    }
    let message = if gates.sources.is_empty() {
        "the hub has no Prometheus source".to_owned()
    } else {
        format!("the hub has no Prometheus source of that name; it has {}", gates.sources.join(", "))
    };
    Err((StatusCode::NOT_FOUND, message))
}

fn check_bounds(ReplayQuery { query, at_millis, range, .. }: &ReplayQuery) -> Result<(), String> {
    if query.len() > MAX_QUERY_BYTES {
        return Err(format!("the query has {} bytes, maximum {MAX_QUERY_BYTES}", query.len()));
    }
    let Some(ReplayRange { start_millis, step_seconds }) = *range else { return Ok(()) };
    if step_seconds < 1 || !(0..=*at_millis).contains(&start_millis) {
        return Err("a range must start before it ends, and have a step of at least 1s".to_owned());
    }
    let steps = (at_millis - start_millis) / 1000 / step_seconds;
    if steps > MAX_STEPS {
        return Err(format!("the range has {steps} steps, maximum {MAX_STEPS}"));
    }
    Ok(())
}

fn encode_output(output: QueryOutput, address: &str) -> ReplayOutput {
    match output {
        QueryOutput::Vector(series) => {
            ReplayOutput::Vector(series.into_iter().map(|(labels, value)| (labels, value.to_string())).collect())
        }
        QueryOutput::Scalar(value) => ReplayOutput::Scalar(value.to_string()),
        QueryOutput::Range(series) => {
            ReplayOutput::Range(series.into_iter().map(|(labels, points)| (labels, encode_points(&points))).collect())
        }
        QueryOutput::Failed(failure) => ReplayOutput::Failed(encode_failure(failure, address)),
    }
}

fn encode_points(points: &[(f64, f64)]) -> Vec<(f64, String)> {
    points.iter().map(|(at, value)| (*at, value.to_string())).collect()
}

/// Keeps only the message that a user needs to correct a query, without the host and port of `address`.
fn encode_failure(failure: QueryFailure, address: &str) -> ReplayFailure {
    match failure {
        QueryFailure::Timeout => ReplayFailure::Timeout,
        QueryFailure::Http { status, .. } => ReplayFailure::Http(status),
        QueryFailure::Unreachable(_) => ReplayFailure::Unreachable,
        QueryFailure::BadQuery(message) => {
            let message = crds::credentials::redact(&message);
            ReplayFailure::BadQuery(match address.split('/').nth(2) {
                Some(host) => message.replace(host, crds::credentials::REDACTED),
                None => message,
            })
        }
        QueryFailure::TooLarge { limit } => ReplayFailure::TooLarge(limit),
        QueryFailure::Warning(_) => ReplayFailure::Warning,
        QueryFailure::InvalidResponse(_) => ReplayFailure::InvalidResponse,
        QueryFailure::Busy => ReplayFailure::Busy,
        QueryFailure::Misconfigured(_) | QueryFailure::UnknownSource(_) => ReplayFailure::Misconfigured,
    }
}

#[cfg(test)]
#[path = "replay_test.rs"]
mod tests;
