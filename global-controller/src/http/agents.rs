//! `/v1`: the routes that agents call, and those that replicas call of each other. The certificate says who calls.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Query, Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use crds::{Finding, Heartbeats, Register, Reports, Upload};
use mutual_tls::{LastAnswer, Peer, Role, gather};
use serde::Deserialize;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

use crate::act::stream;
use crate::budgets::{Budgets, Write};
use crate::clock::{self, millis};
use crate::http::intake::{Intake, write};
use crate::http::refusal::Refusal;
use crate::http::{guard, reports, samples, speakers, uploads};
use crate::keys;
use crate::metrics::Metrics;
use crate::pictures::Pictures;
use crate::presence::{Ages, MAX_HEARTBEATS};
use crate::records::put;
use crate::skew::Time;
use crate::world::World;

/// Largest body: 10,000 heartbeats of members with long names.
const MAX_BODY_BYTES: usize = 2 * 1024 * 1024;
/// Characters of a version that are kept; the schema of `MemberCluster` allows as many.
const MAX_VERSION_CHARS: usize = 64;

/// Routes for agents and peers.
pub(crate) fn router(world: Arc<World>, budgets: Arc<Budgets>, replicas: reqwest::Client) -> Router {
    let intake = Intake {
        pictures: Arc::clone(&world.pictures),
        store: world.store.clone(),
        metrics: Arc::clone(&world.metrics),
        inquiries: Arc::clone(&world.inquiries),
        budgets,
    };
    Router::new()
        .route("/v1/register", post(register))
        .route("/v1/reports", post(report))
        .route("/v1/uploads", post(upload))
        .with_state(intake)
        .route("/v1/heartbeats", post(heartbeats))
        .route("/v1/samples", post(samples).layer(Extension(replicas)))
        .route("/v1/assignments", get(assignments))
        .route("/v1/time", get(time))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .with_state(world)
}

/// Paths that are for replicas alone.
const OF_REPLICAS: [&str; 2] = ["/raft/", "/v1/time"];

/// Refuses members on the routes of replicas, and those that are not of this fleet any more on all, before their bodies
/// are read.
pub(crate) fn checked(pictures: Arc<Pictures>, metrics: Arc<Metrics>, routes: Router) -> Router {
    routes
        .layer(middleware::from_fn(gather))
        .layer(middleware::from_fn_with_state(pictures, check))
        .layer(middleware::from_fn_with_state((metrics, "agents"), guard::count))
}

async fn check(
    State(pictures): State<Arc<Pictures>>,
    Extension(peer): Extension<Peer>,
    request: Request,
    next: Next,
) -> Result<Response, Refusal> {
    if let Err(why) = pictures.check_certificate(&peer) {
        return Ok((Extension(LastAnswer), Refusal::Forbidden(why)).into_response());
    }
    let path = request.uri().path();
    if peer.role != Role::Replica && OF_REPLICAS.iter().any(|of_replicas| path.starts_with(of_replicas)) {
        return Err(Refusal::Forbidden(format!("'{}' is no replica", peer.name)));
    }
    Ok(next.run(request).await)
}

async fn register(
    State(intake): State<Intake>,
    Extension(peer): Extension<Peer>,
    Json(Register { member, mut info }): Json<Register>,
) -> Result<StatusCode, Refusal> {
    speakers::hear(&intake.pictures, &intake.inquiries, &peer, [member.as_str()])?;
    for version in [&mut info.agent_version, &mut info.kubernetes_version] {
        *version = version.chars().take(MAX_VERSION_CHARS).collect();
    }
    if intake.pictures.mirror().member(&member).and_then(|known| known.info.as_ref()) == Some(&info) {
        return Ok(StatusCode::NO_CONTENT);
    }
    intake.spend(&member, Write::Register)?;
    let operation = put(keys::info(&member), &info)?;
    write(&intake.store, Vec::new(), vec![operation]).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn heartbeats(
    State(world): State<Arc<World>>,
    Extension(peer): Extension<Peer>,
    Json(Heartbeats { heartbeats }): Json<Heartbeats>,
) -> Result<Response, Refusal> {
    if *world.cut_off.borrow() {
        return Err(Refusal::Unavailable("this replica is cut off from the others; go to another one".to_owned()));
    }
    if heartbeats.len() > MAX_HEARTBEATS {
        return Err(Refusal::Unfit(format!("{} heartbeats, at most {MAX_HEARTBEATS}", heartbeats.len())));
    }
    if peer.role != Role::Replica {
        speakers::hear(&world.pictures, &world.inquiries, &peer, heartbeats.iter().map(|one| one.member.as_str()))?;
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let now = Instant::now();
    let brought: Vec<String> = heartbeats.iter().map(|one| one.member.clone()).collect();
    let inquiries = world.inquiries.hand(&peer.name, &brought, now);
    world.pictures.hear_elsewhere(heartbeats.into_iter().map(|one| (one.member, one.age_millis)));
    let age_millis =
        world.pictures.presence().ages(Instant::now()).map(|(name, age)| (name.clone(), millis(age))).collect();
    Ok(Json(Ages { age_millis, inquiries }).into_response())
}

async fn report(
    State(intake): State<Intake>,
    Extension(peer): Extension<Peer>,
    Json(Reports { reports }): Json<Reports>,
) -> Result<StatusCode, Refusal> {
    speakers::hear(&intake.pictures, &intake.inquiries, &peer, reports.iter().map(|one| one.member.as_str()))?;
    reports::accept(&intake, reports).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn upload(
    State(intake): State<Intake>,
    Extension(peer): Extension<Peer>,
    Json(upload): Json<Upload>,
) -> Result<StatusCode, Refusal> {
    let named = upload.assignments.iter().map(|assignment| assignment.spec.member.as_str());
    // One upload is of one member.
    if let Some(other) = named.clone().find(|name| *name != upload.member) {
        return Err(Refusal::Forbidden(format!("the upload of '{}' has an assignment of '{other}'", upload.member)));
    }
    speakers::hear(&intake.pictures, &intake.inquiries, &peer, [upload.member.as_str()])?;
    uploads::accept(&intake, upload).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn samples(
    State(world): State<Arc<World>>,
    Extension(peer): Extension<Peer>,
    Extension(replicas): Extension<reqwest::Client>,
    Json(finding): Json<Finding>,
) -> Result<StatusCode, Refusal> {
    if peer.role != Role::Replica {
        speakers::hear(&world.pictures, &world.inquiries, &peer, [finding.member.as_str()])?;
    }
    samples::accept(&world.id, &world.store, &world.inquiries, &replicas, peer.role, finding).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The time of this replica, for the other replicas, which compare their clocks with it.
async fn time() -> Json<Time> {
    Json(Time { unix_millis: clock::now_millis() })
}

/// The member that a stream is for; agents needn't say it.
#[derive(Deserialize)]
struct Listener {
    member: Option<String>,
}

async fn assignments(
    State(world): State<Arc<World>>,
    Extension(peer): Extension<Peer>,
    Query(Listener { member }): Query<Listener>,
) -> Result<Response, Refusal> {
    let member = member.unwrap_or_else(|| peer.name.clone());
    speakers::hear(&world.pictures, &world.inquiries, &peer, [member.as_str()])?;
    let lines = stream::open(world, peer, member).await?;
    let mut response = Response::new(Body::from_stream(ReceiverStream::new(lines)));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/jsonl"));
    Ok(response)
}
