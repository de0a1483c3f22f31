//! Handles `/v1/bind`: stores which cluster an agent reaches, and returns whether it may act there (rule 53).

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::{Extension, Json};
use crds::{BindRequest, Binding, is_dns_label};
use mtls::{Peer, Role};
use rollout_core::{TimeDelta, Timestamp};

use super::ingest::{IngestState, commit_or_reject};
use super::rate_limit::WriteKind;
use crate::cache::StreamWakers;
use crate::cache::binding::{BindingState, is_current, record_after_sighting};
use crate::common::records::{Sighting, put};
use crate::common::{clock, keys};
use crate::server::auth::member;
use crate::server::error::ApiError;

/// How long a request waits for the leader to bind the member. It is well within the agent's timeout of 5s.
const DECISION_TIMEOUT: Duration = Duration::from_secs(2);
/// The age at which the sighting of a wrong cluster is written again.
const RENEW_AFTER: TimeDelta = TimeDelta::from_secs(10);
/// The age at which the bound cluster's agent replaces that sighting, because two renewals were missed. Otherwise the
/// condition would flap while two clusters use the same certificate.
const EXPIRE_AFTER: TimeDelta = TimeDelta::from_secs(30);

pub(super) async fn bind(
    State((ingest, wakers)): State<(IngestState, Arc<StreamWakers>)>,
    Extension(peer): Extension<Peer>,
    Json(request): Json<BindRequest>,
) -> Result<Json<Binding>, ApiError> {
    let BindRequest { member, cluster_id, owner } = &request;
    member::authorize(&ingest.hub, &peer, member)?;
    if !Binding::is_valid_id(cluster_id) || owner.as_ref().is_some_and(|owner| !is_dns_label(&owner.member)) {
        return Err(ApiError::Invalid("clusterID is not a UID, or owner.member is not a cluster name".to_owned()));
    }
    let mut changes = wakers.subscribe(member);
    if needs_sighting(&ingest, &request, peer.role) {
        ingest.check_rate_limit(member, WriteKind::Sighting)?;
        let sighting = Sighting { request: request.clone(), at: clock::now() };
        commit_or_reject(&ingest.store, Vec::new(), vec![put(keys::sighting(member), &sighting)?]).await?;
    }
    let decided = async { while verdict(&ingest, &request).is_none() && changes.changed().await.is_ok() {} };
    let _ = tokio::time::timeout(DECISION_TIMEOUT, decided).await;
    let undecided = || Err(ApiError::Unavailable(format!("the leader has not bound cluster '{member}' yet")));
    verdict(&ingest, &request).unwrap_or_else(undecided).map(Json)
}

/// Returns whether the request must be stored as the member's sighting.
fn needs_sighting(ingest: &IngestState, request: &BindRequest, role: Role) -> bool {
    let mirror = ingest.mirror.read();
    let bindings = &mirror.bindings;
    // The agent of a replaced cluster may still be running. It is refused, but must not hold up its successor.
    let is_replaced = bindings.record(&request.member).is_some_and(|record| {
        !request.cluster_id.is_empty()
            && !record.binding.cluster_id.is_empty()
            && record.former_id.as_ref() == Some(&request.cluster_id)
    });
    let reachability = mirror.member(&request.member).and_then(|member| member.reachability.as_ref());
    if role == Role::Member && is_replaced && reachability.is_some_and(|record| record.reachable) {
        return false;
    }
    let Some(stored) = bindings.sighting(&request.member) else { return true };
    let age = clock::now() - stored.at;
    // Remote agents share one kubeconfig, so their latest sighting is the only one.
    let may_be_copy =
        role == Role::Member && matches!(BindingState::of(bindings, &request.member), BindingState::Changed { .. });
    if stored.request == *request {
        return may_be_copy && age >= RENEW_AFTER;
    }
    !may_be_copy || age >= EXPIRE_AFTER
}

/// Returns the answer to an agent, or `None` if the leader has yet to decide.
fn verdict(ingest: &IngestState, request: &BindRequest) -> Option<Result<Binding, ApiError>> {
    let BindRequest { member, cluster_id, .. } = request;
    let hub = ingest.hub.read();
    let mirror = ingest.mirror.read();
    let record = mirror.bindings.record(member)?;
    if hub.member(member).is_some_and(|object| !is_current(Some(record), object, clock::now())) {
        return None;
    }
    if let Err(text) = BindingState::for_agent(Some(record), Some(cluster_id)).check_may_act(member) {
        return Some(Err(ApiError::NotBound(text)));
    }
    // A member without an ID may still turn out to be a duplicate.
    let sighting = Sighting { request: request.clone(), at: Timestamp::EPOCH };
    let is_decided = record_after_sighting(&mirror.bindings, record.clone(), &sighting) == *record;
    is_decided.then(|| Ok(record.binding.clone()))
}
