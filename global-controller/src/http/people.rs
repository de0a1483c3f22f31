//! `/` and `/api/v1`: for people and their programs. [`login`] says who may look; what an Alertmanager tells needs a token
//! of its own.

use std::sync::Arc;

use axum::extract::{FromRef, Query, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Extension, Json, Router, middleware};
use crds::{DecisionRecord, Leader};
use federated_store::{KeyValue, ReadError, Store};
use mutual_tls::{Bodies, gather};
use serde::Deserialize;
use tokio::sync::Semaphore;

use super::events::{self, Pages};
use super::login::{self, Login};
use super::sight::Sight;
use super::{ErrorAnswer, alerts, dashboard, guard, history, plan, runs, uid_of};
use crate::act::objects::Payloads;
use crate::board::{Board, ClusterView, RolloutView};
use crate::decisions_command::{PAGE as REPLAYABLE_AT_ONCE, RolloutDecision, TakenPage};
use crate::pictures::Pictures;
use crate::records::read;
use crate::remote::Secrets;
use crate::world::World;
use crate::{keys, past};

/// Decisions of one answer unless the question says otherwise, and at most.
const DECISIONS: (usize, usize) = (100, 1_000);

/// Decisions that are read at once.
const PAGE: usize = 500;
/// Such answers that are put together at once.
const READERS: usize = 2;
/// Bodies that are read, or worked on, at once, and the largest of any route.
const BODIES: (usize, usize) = (32, 2 * 1024 * 1024);

/// The state of the routes.
#[derive(Clone)]
pub(super) struct RouteState {
    pub pictures: Arc<Pictures>,
    pub store: Store,
    pub payloads: Arc<Payloads>,
    pages: Pages,
    /// Questions that read thousands of records at once.
    pub readers: Arc<Semaphore>,
}

impl FromRef<RouteState> for Pages {
    fn from_ref(shared: &RouteState) -> Self {
        shared.pages.clone()
    }
}

/// Routes for people. `is_for_this_host`: the page is reached through this host alone, where nobody logs in.
pub(crate) fn router(
    world: &World,
    board: Arc<Board>,
    secrets: Secrets,
    login: Login,
    is_for_this_host: bool,
) -> Router {
    let World { pictures, store, metrics, sources, payloads, .. } = world;
    let bodies = Bodies::new(BODIES.0, BODIES.1, Arc::clone(&metrics.refusals.people));
    let webhook = alerts::route(Arc::clone(pictures), store.clone(), Arc::clone(metrics), secrets);
    let planner = plan::route(Arc::clone(pictures), Arc::clone(sources));
    let shared = RouteState {
        pictures: Arc::clone(pictures),
        store: store.clone(),
        payloads: Arc::clone(payloads),
        pages: Pages::new(board),
        readers: Arc::new(Semaphore::new(READERS)),
    };
    let routes = Router::new()
        .route("/api/v1/leader", get(leader))
        .route("/api/v1/rollouts", get(rollouts))
        .route("/api/v1/rollouts/{name}/history", get(history::serve))
        .route("/api/v1/rollouts/{name}/payloads/{revision}", get(history::payload))
        .route("/api/v1/clusters", get(clusters))
        .route("/api/v1/decisions", get(decisions))
        .route("/api/v1/decisions/replay", get(replayable))
        .route("/api/v1/runs", get(runs::list))
        .route("/api/v1/runs/{uid}/{run}", get(runs::story))
        .route("/api/v1/events", get(events::serve))
        .merge(dashboard::router())
        .with_state(shared)
        .route("/api/v1/plan", planner)
        .merge(people::page::routes())
        .merge(login.routes())
        .layer(middleware::from_fn(gather))
        .layer(Extension(bodies))
        .layer(middleware::from_fn_with_state(login, login::check))
        // Alertmanagers have a token of their own.
        .route("/api/v1/alerts", webhook);
    let routes = if is_for_this_host { routes.layer(middleware::from_fn(guard::check_host)) } else { routes };
    routes.layer(middleware::from_fn_with_state((Arc::clone(metrics), "people"), guard::count))
}

async fn leader(State(Pages { board, .. }): State<Pages>) -> Json<Leader> {
    Json(board.leader())
}

async fn rollouts(
    State(Pages { board, .. }): State<Pages>,
    Extension(sight): Extension<Sight>,
) -> Json<Vec<RolloutView>> {
    Json(board.rollouts().into_iter().filter(|rollout| sight.has(&rollout.name)).collect())
}

async fn clusters(
    State(Pages { board, .. }): State<Pages>,
    Extension(sight): Extension<Sight>,
) -> Json<Vec<ClusterView>> {
    let all = board.clusters();
    Json(match sight {
        Sight::All => all,
        Sight::Only(names) => all.iter().filter_map(|cluster| cluster.narrowed(&names)).collect(),
    })
}

#[derive(Deserialize)]
struct DecisionsQuery {
    /// metadata.name of a rollout; its decisions only.
    rollout: Option<String>,
    /// The most decisions to answer, 1 to 1000.
    limit: Option<usize>,
    /// Number of a decision of `rollout`: those before it.
    before: Option<u64>,
}

/// The latest decisions of a rollout, or those of all, by time; read from the store, linearizable. Those of one rollout go on
/// in the journal, page by page.
async fn decisions(
    State(RouteState { pictures, store, readers, .. }): State<RouteState>,
    Query(query): Query<DecisionsQuery>,
) -> Result<Json<Vec<DecisionRecord>>, ErrorAnswer> {
    // Nobody closes it.
    let _turn = readers.acquire().await;
    let limit = query.limit.unwrap_or(DECISIONS.0).clamp(1, DECISIONS.1);
    let uid = query.rollout.as_ref().map(|name| uid_of(&pictures, name)).transpose()?;
    if uid.is_none() && query.before.is_some() {
        return Err((
            StatusCode::UNPROCESSABLE_ENTITY,
            "before: each rollout numbers its own decisions, so name one".to_owned(),
        ));
    }
    let prefix = uid.as_deref().map_or_else(|| keys::DECISIONS.to_owned(), keys::decisions_of);
    let mut records = past::recent_decisions(&store, &prefix, PAGE).await.map_err(unread)?;
    let before = query.before.unwrap_or(u64::MAX);
    let oldest = records.first().map(|record| (record.run, record.number.min(before)));
    records.retain(|record| record.number < before);
    if let Some((uid, oldest)) = uid.zip(oldest).filter(|_| records.len() < limit) {
        records.extend(past::older_decisions(&store, &uid, oldest, limit - records.len()).await.map_err(unread)?);
    }
    // Clocks of leaders differ, so the decisions of one rollout go by their numbers.
    records.sort_by_key(|record| (query.rollout.is_none().then_some(record.at), record.number));
    Ok(Json(records.split_off(records.len().saturating_sub(limit))))
}

#[allow(clippy::needless_pass_by_value)] // As map_err hands it over.
pub(super) fn unread(error: ReadError) -> ErrorAnswer {
    (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

#[derive(Deserialize)]
struct ReplayableQuery {
    /// metadata.name of a rollout.
    rollout: String,
    /// Number of a decision: those after it.
    #[serde(default)]
    after: u64,
}

/// Decisions of a rollout with what they were taken on, in their order, at most 50.
async fn replayable(
    State(RouteState { pictures, store, .. }): State<RouteState>,
    Query(query): Query<ReplayableQuery>,
) -> Result<Json<TakenPage>, ErrorAnswer> {
    let ReplayableQuery { rollout, after } = query;
    let uid = uid_of(&pictures, &rollout)?;
    let after = keys::decision(&uid, after);
    let page = store.range(&keys::decisions_of(&uid), Some(&after), REPLAYABLE_AT_ONCE).await.map_err(unread)?;
    let read = |item: &KeyValue| Some(RolloutDecision { uid: uid.clone(), record: read(&item.key, &item.value)? });
    Ok(Json(TakenPage { decisions: page.items.iter().filter_map(read).collect(), more: page.more }))
}
