//! `/v1`: the API for agents and peer replicas. Each client is identified by its certificate ([`Peer`]).

#[cfg(test)]
mod agent_test;
mod batch_writer;
mod binding;
mod bundles;
mod discard;
pub(crate) mod enrollment;
pub(crate) mod ingest;
pub(crate) mod problems;
mod query_results;
pub(crate) mod rate_limit;
pub(crate) mod reports;
#[cfg(test)]
mod reports_test;
mod store_rewind;
pub(crate) mod uploads;
#[cfg(test)]
mod uploads_test;

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Query, Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use crds::{Heartbeats, MemberQueryResponse, RegisterRequest, Reports, Upload};
use futures::StreamExt as _;
use mtls::{CloseConnection, Peer, Role, buffer_body};
use serde::Deserialize;
use store::Store;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::analysis::MemberQueries;
use crate::cache::{Liveness, SharedHub, SharedMirror};
use crate::common::clock::{self, millis};
use crate::common::keys;
use crate::common::metrics::Metrics;
use crate::common::records::put;
use crate::context::Context;
use crate::delivery::stream::StreamService;
use crate::ha::clock_skew::TimeResponse;
use crate::ha::heartbeats::{HeartbeatResponse, MAX_HEARTBEATS};
use crate::server::agent::batch_writer::BatchWriter;
use crate::server::agent::ingest::{IngestState, commit_or_reject};
use crate::server::agent::rate_limit::{WriteBudgets, WriteKind};
use crate::server::auth::member::{self, MemberAuth, StreamPeer};
use crate::server::error::ApiError;
use crate::server::guard;

/// Maximum body size. Fits 10,000 heartbeats of members with long names.
const MAX_BODY_BYTES: usize = 2 * 1024 * 1024;
/// Maximum length of a version string, matching the `MemberCluster` schema.
const MAX_VERSION_CHARS: usize = 64;
/// Maximum number of namespaces in a registration, matching the limit of the preset `namespaces`.
const MAX_NAMESPACES: usize = 50;

/// Returns the routes for agents and peer replicas.
pub(crate) fn router(context: &Context, budgets: Arc<WriteBudgets>, peer_client: reqwest::Client) -> Router {
    let Context { id, caches, store, metrics, member_queries, partitioned, .. } = context;
    let ingest = IngestState {
        hub: Arc::clone(&caches.hub),
        mirror: Arc::clone(&caches.mirror),
        store: store.clone(),
        metrics: Arc::clone(metrics),
        budgets,
    };
    let heartbeats = HeartbeatState {
        liveness: Arc::clone(&caches.liveness),
        member_queries: Arc::clone(member_queries),
        partitioned: partitioned.subscribe(),
    };
    let samples =
        SampleState { id: id.clone(), store: store.clone(), member_queries: Arc::clone(member_queries), peer_client };
    let bindings = (ingest.clone(), Arc::clone(&caches.streams));
    Router::new()
        .route("/v1/register", post(register))
        .route("/v1/reports", post(post_reports).with_state((ingest.clone(), BatchWriter::new(store.clone()))))
        .route("/v1/uploads", post(post_upload))
        .route("/v1/bundles", post(bundles::fetch_bundle).with_state((ingest.clone(), Arc::clone(&context.payloads))))
        .with_state(ingest)
        .route("/v1/bind", post(binding::bind).with_state(bindings))
        .route("/v1/heartbeats", post(post_heartbeats).with_state(heartbeats))
        .route("/v1/problems", post(problems::post_problem).with_state(problems::ProblemStore::new(context)))
        .route("/v1/samples", post(post_samples).with_state(samples))
        .route("/v1/assignments", post(stream_assignments).with_state(context.stream_service()))
        .route("/v1/discard", post(discard::discard).with_state((Arc::clone(caches), store.clone())))
        .route("/v1/time", get(get_time))
        .layer(middleware::from_fn_with_state(MemberAuth::new(context), member::read_binding))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
}

/// State of `/v1/heartbeats`.
#[derive(Clone)]
struct HeartbeatState {
    liveness: Arc<Liveness>,
    member_queries: Arc<MemberQueries>,
    partitioned: watch::Receiver<bool>,
}

/// State of `/v1/samples`.
#[derive(Clone)]
struct SampleState {
    /// The ID of this replica.
    id: String,
    store: Store,
    member_queries: Arc<MemberQueries>,
    /// The HTTP client that forwards query results to the leader.
    peer_client: reqwest::Client,
}

/// Path prefixes that only replicas may call.
const REPLICA_ONLY_PATHS: [&str; 3] = ["/raft/", "/v1/time", "/v1/discard"];

/// Adds authorization to `routes`. Only replicas may call replica routes, and removed members may call nothing.
///
/// The checks run before the request body is read.
pub(crate) fn with_authorization(
    hub_cache: Arc<SharedHub>,
    mirror: Arc<SharedMirror>,
    metrics: Arc<Metrics>,
    routes: Router,
) -> Router {
    routes
        .layer(middleware::from_fn_with_state((hub_cache, mirror), authorize_peer))
        .layer(middleware::from_fn_with_state((metrics, "agents"), guard::count_rejections))
}

async fn authorize_peer(
    State((hub_cache, mirror)): State<(Arc<SharedHub>, Arc<SharedMirror>)>,
    Extension(peer): Extension<Peer>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    match member::check_certificate(&hub_cache, &mirror, &peer) {
        Err(rejection @ ApiError::Forbidden(_)) => return Ok((Extension(CloseConnection), rejection).into_response()),
        // A replica that is starting keeps the connection. Otherwise the fleet would repeat its handshakes until it is ready.
        result => result?,
    }
    let path = request.uri().path();
    if peer.role != Role::Replica && REPLICA_ONLY_PATHS.iter().any(|prefix| path.starts_with(prefix)) {
        return Err(ApiError::Forbidden(format!("'{}' is not a replica", peer.name)));
    }
    // The body of a stream never ends. Its data is discarded, and flow control bounds what is unread.
    Ok(if path == "/v1/assignments" { next.run(request).await } else { buffer_body(request, next).await })
}

async fn register(
    State(ingest): State<IngestState>,
    Extension(auth): Extension<MemberAuth>,
    Extension(peer): Extension<Peer>,
    Json(RegisterRequest { member, mut info }): Json<RegisterRequest>,
) -> Result<StatusCode, ApiError> {
    auth.authorize_and_mark_seen(&peer, [member.as_str()])?;
    for version in [&mut info.agent_version, &mut info.kubernetes_version] {
        *version = version.chars().take(MAX_VERSION_CHARS).collect();
    }
    info.privileged_namespaces.retain(|name| crds::is_dns_label(name));
    info.privileged_namespaces.truncate(MAX_NAMESPACES);
    if ingest.mirror.read().member(&member).and_then(|record| record.info.as_ref()) == Some(&info) {
        return Ok(StatusCode::NO_CONTENT);
    }
    ingest.check_rate_limit(&member, WriteKind::Register)?;
    let operation = put(keys::info(&member), &info)?;
    commit_or_reject(&ingest.store, Vec::new(), vec![operation]).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn post_heartbeats(
    State(state): State<HeartbeatState>,
    Extension(auth): Extension<MemberAuth>,
    Extension(peer): Extension<Peer>,
    Json(Heartbeats { heartbeats }): Json<Heartbeats>,
) -> Result<Response, ApiError> {
    if *state.partitioned.borrow() {
        return Err(ApiError::Unavailable(
            "this replica is partitioned from its peers; try another replica".to_owned(),
        ));
    }
    if heartbeats.len() > MAX_HEARTBEATS {
        return Err(ApiError::Invalid(format!("too many heartbeats: {} (at most {MAX_HEARTBEATS})", heartbeats.len())));
    }
    if peer.role != Role::Replica {
        auth.authorize_and_mark_seen(&peer, heartbeats.iter().map(|item| item.member.as_str()))?;
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let now = Instant::now();
    let members: Vec<String> = heartbeats.iter().map(|item| item.member.clone()).collect();
    let member_queries = state.member_queries.take_for_replica(&peer.name, &members, now);
    state.liveness.record_remote_heartbeats(heartbeats.into_iter().map(|item| (item.member, item.age_millis)));
    let age_millis =
        state.liveness.lock().heartbeat_ages(Instant::now()).map(|(name, age)| (name.clone(), millis(age))).collect();
    Ok(Json(HeartbeatResponse { age_millis, member_queries }).into_response())
}

async fn post_reports(
    State((ingest, writer)): State<(IngestState, Arc<BatchWriter>)>,
    Extension(auth): Extension<MemberAuth>,
    Extension(peer): Extension<Peer>,
    Json(Reports { reports }): Json<Reports>,
) -> Result<StatusCode, ApiError> {
    auth.authorize_and_mark_seen(&peer, reports.iter().map(|item| item.member.as_str()))?;
    reports::store_reports(&ingest, &writer, reports).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn post_upload(
    State(ingest): State<IngestState>,
    Extension(auth): Extension<MemberAuth>,
    Extension(peer): Extension<Peer>,
    Json(upload): Json<Upload>,
) -> Result<StatusCode, ApiError> {
    let members = upload.assignments.iter().map(|assignment| assignment.spec.member.as_str());
    // An upload may only contain assignments of one member.
    if let Some(other_member) = members.clone().find(|name| *name != upload.member) {
        return Err(ApiError::Forbidden(format!(
            "the upload from cluster '{}' contains an assignment for cluster '{other_member}'",
            upload.member
        )));
    }
    auth.authorize_and_mark_seen(&peer, [upload.member.as_str()])?;
    uploads::store_upload(&ingest, upload).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn post_samples(
    State(state): State<SampleState>,
    Extension(auth): Extension<MemberAuth>,
    Extension(peer): Extension<Peer>,

    Json(results): Json<MemberQueryResponse>,
) -> Result<StatusCode, ApiError> {
    if peer.role != Role::Replica {
        auth.authorize_and_mark_seen(&peer, [results.member.as_str()])?;
    }
    query_results::accept_results(
        &state.id,
        &state.store,
        &state.member_queries,
        &state.peer_client,
        peer.role,
        results,
    )
    .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Returns this replica's time, which peers use to detect clock skew.
async fn get_time() -> Json<TimeResponse> {
    Json(TimeResponse { unix_millis: clock::now() })
}

/// Query parameters of the assignment stream. `member` defaults to the name in the client certificate.
#[derive(Deserialize)]
struct StreamParams {
    member: Option<String>,
}

async fn stream_assignments(
    State(streams): State<Arc<StreamService>>,
    Extension(auth): Extension<MemberAuth>,
    Extension(peer): Extension<Peer>,
    Query(StreamParams { member }): Query<StreamParams>,
    heartbeats: Body,
) -> Result<Response, ApiError> {
    let member = member.unwrap_or_else(|| peer.name.clone());
    auth.authorize_and_mark_seen(&peer, [member.as_str()])?;
    let lines = streams.open(member, StreamPeer { auth, peer }, heartbeats).await?;
    let mut response = Response::new(Body::from_stream(lines.map(Ok::<_, Infallible>)));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/jsonl"));
    Ok(response)
}
