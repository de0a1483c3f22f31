//! `GET /api/v1/rollouts/{name}/runs/{run}/diff`: what a run in progress changes on the members of its stage.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{ConnectInfo, Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use crds::{Payload, PlannedDiff, Revision};
use rollout_client::HubClient;
use rollout_core::{MemberName, Rollout, RunNumber, Transition, transitions};

use super::diff::{Payloads, compute_diffs, previous_revisions};
use super::payloads::MAX_REVISIONS;
use super::planner::Planner;
use crate::cache::{Caches, Snapshot};
use crate::server::auth::visibility::{Grants, RevisionRef};
use crate::server::guard::is_local;
use crate::server::{ErrorResponse, rollout_uid};

/// Returns the diffs, largest group of members first.
///
/// Whoever may read the revisions can read their inline payloads. Artifacts and the values of variables require the deploy verb, as
/// in a plan (rule 63).
pub(super) async fn get_diff(
    State(planner): State<Planner>,
    Path((name, number)): Path<(String, RunNumber)>,
    ConnectInfo(client_address): ConnectInfo<SocketAddr>,
    user_client: Option<Extension<HubClient>>,
    Extension(grants): Extension<Arc<Grants>>,
    headers: HeaderMap,
) -> Result<Json<Vec<PlannedDiff>>, ErrorResponse> {
    let caches = Arc::clone(&planner.measurer.caches);
    let uid = rollout_uid(&caches.hub, &name)?;
    let _permit = planner.reserve_payload_read()?;
    let job_uid = uid.clone();
    let find = move || StageChange::of(&caches.snapshot(&job_uid, &caches.member_facts()), number);
    let StageChange { revision, is_restricted, transitions } = planner.pool.run(&[&uid], find).await?;
    let previous = previous_revisions(&transitions).into_iter().filter(|other| **other != revision);
    let revisions: BTreeSet<&Revision> = previous.take(MAX_REVISIONS - 1).chain([&revision]).collect();
    let Caches { hub, mirror, .. } = &*planner.measurer.caches;
    // A previous revision that is no longer stored reveals nothing.
    let is_stored = |revision: &Revision| {
        mirror.read().rollout(&uid).is_some_and(|stored| !stored.state.scopes_of(revision).is_empty())
    };
    for revision in revisions.iter().filter(|revision| is_stored(revision)) {
        grants.require_revision(hub, mirror, &RevisionRef::new(&name, &uid, revision))?;
    }
    let mut payloads = Payloads::new();
    if is_restricted {
        let reader = planner.reader(user_client.as_deref(), is_local(client_address, &headers));
        reader.read_revisions(&uid, revisions, &mut payloads).await?;
    } else {
        for revision in revisions {
            let stored = planner.payloads.get(&uid, revision).await;
            let full = stored.map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
            payloads.extend(full.filter(|full| full.is_complete()).map(|full| (revision.clone(), (full, None))));
        }
    }
    Ok(Json(planner.pool.run(&[&uid], move || compute_diffs(transitions, &payloads)).await))
}

/// What the members of a run's stage have, and what they would receive.
struct StageChange {
    revision: Revision,
    /// Whether any payload of the rollout has an artifact or variables.
    is_restricted: bool,
    transitions: BTreeMap<Transition, Vec<MemberName>>,
}

impl StageChange {
    fn of(Snapshot { state, inputs, .. }: &Snapshot, number: RunNumber) -> Result<Self, ErrorResponse> {
        let not_found = || (StatusCode::NOT_FOUND, format!("run {number} is not in progress"));
        let run = state.active_runs().find(|run| run.number == number).ok_or_else(not_found)?;
        let invalid = || (StatusCode::CONFLICT, "the spec is invalid or waits for validation".to_owned());
        let spec = inputs.desired.rollout().ok_or_else(invalid)?;
        let members = state.plan.iter().filter(|member| state.stage_of(member, inputs) == run.stage_name());
        let rollout = Rollout {
            payload: Some(rollout_core::Payload { revision: run.revision.clone(), content: run.payload.clone() }),
            targets: members.cloned().collect(),
            selectors: Vec::new(),
            ..Rollout::clone(spec)
        };
        let is_restricted = |payload: &Payload| payload.artifact().is_some() || !payload.substitute.is_empty();
        Ok(Self {
            revision: run.revision.clone(),
            is_restricted: state.history.payloads.values().chain([&run.payload]).any(is_restricted),
            transitions: transitions(state, &rollout, inputs),
        })
    }
}
