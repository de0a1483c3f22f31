//! Stores the error that blocks a member's agent, for the `Blocked` condition and the waiting messages.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use crds::{AgentProblem, ProblemReport};
use mtls::{CloseConnection, Peer, Role};
use rollout_core::Reachability;
use store::Op;

use super::ingest::{IngestState, commit_or_reject};
use super::rate_limit::{WriteBudgets, WriteKind};
use crate::cache::Liveness;
use crate::common::keys;
use crate::common::records::put;
use crate::context::Context;
use crate::server::auth::member::authorize;
use crate::server::error::ApiError;

/// Writes the problems of members to the store.
#[derive(Clone)]
pub(crate) struct ProblemStore {
    ingest: IngestState,
    liveness: Arc<Liveness>,
}

impl ProblemStore {
    pub fn new(Context { caches, store, metrics, .. }: &Context) -> Self {
        let ingest = IngestState {
            hub: Arc::clone(&caches.hub),
            mirror: Arc::clone(&caches.mirror),
            store: store.clone(),
            metrics: Arc::clone(metrics),
            budgets: Arc::new(WriteBudgets::default()),
        };
        Self { ingest, liveness: Arc::clone(&caches.liveness) }
    }

    /// Like [`Self::record`], but a standby's problem blocks nothing while another process serves the member.
    pub async fn record_from_standby(&self, member: &str, problem: Option<AgentProblem>) -> Result<(), ApiError> {
        if self.liveness.reachability(&self.ingest.mirror, member) == Reachability::Reachable {
            return Ok(());
        }
        self.record(member, problem).await
    }

    /// Stores or clears a member's problem.
    pub async fn record(&self, member: &str, problem: Option<AgentProblem>) -> Result<(), ApiError> {
        let IngestState { mirror, store, .. } = &self.ingest;
        let problem = problem.map(|problem| AgentProblem::new(problem.reason, &problem.message));
        if mirror.read().member(member).and_then(|stored| stored.problem.as_ref()) == problem.as_ref() {
            return Ok(());
        }
        // A recovery is never delayed. There are at most as many recoveries as problems.
        let operation = match problem {
            Some(problem) => {
                self.ingest.check_rate_limit(member, WriteKind::Problem)?;
                put(keys::problem(member), &problem)?
            }
            None => Op::Delete { key: keys::problem(member) },
        };
        commit_or_reject(store, Vec::new(), vec![operation]).await
    }
}

pub(super) async fn post_problem(
    State(problems): State<ProblemStore>,
    Extension(peer): Extension<Peer>,
    Json(ProblemReport { member, problem, standby, .. }): Json<ProblemReport>,
) -> Result<Response, ApiError> {
    authorize(&problems.ingest.hub, &peer, &member)?;
    let result = if standby {
        problems.record_from_standby(&member, problem).await
    } else {
        problems.record(&member, problem).await
    };
    // Every node of a member has a standby pod, and their idle connections would use up the member's limit.
    let close = (standby && peer.role == Role::Member).then_some(Extension(CloseConnection));
    Ok((close, result.map(|()| StatusCode::NO_CONTENT)).into_response())
}
