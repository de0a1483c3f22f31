//! `/api/v1/clusters/{cluster}/changes`: what rollouts changed on one cluster (rule 78).

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use crds::{ChangeGap, ClusterChanges, DeadlineState, Intent, PendingChange, ReportOutcome, RolloutAssignmentSpec};
use rollout_core::{TimeDelta, Timestamp};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{RouteState, read_error_response};
use crate::cache::mirror::Mirror;
use crate::common::clock;
use crate::common::records::RecoveryCause;
use crate::server::ErrorResponse;
use crate::server::auth::visibility::{Grants, Visibility};
use crate::server::view::Text;
use crate::status::history::changes;

/// Default and maximum number of changes per response. A change takes about 500 bytes.
const CHANGE_LIMITS: (usize, usize) = (500, 5_000);
/// The default period: six hours.
const DEFAULT_SECONDS: u32 = 6 * 3_600;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct ChangesQuery {
    /// The length of the period, which ends now.
    since_seconds: Option<u32>,
    /// Maximum number of changes to return, 1 to 5000.
    limit: Option<usize>,
}

pub(super) async fn list_changes(
    State(RouteState { hub, mirror, store, query_permits, .. }): State<RouteState>,
    Extension(visibility): Extension<Visibility>,
    Extension(grants): Extension<Arc<Grants>>,
    Path(cluster): Path<String>,
    Query(query): Query<ChangesQuery>,
) -> Result<Json<Value>, ErrorResponse> {
    // The semaphore is never closed.
    let _permit = query_permits.acquire().await;
    let since = clock::now() - TimeDelta::from_secs(query.since_seconds.unwrap_or(DEFAULT_SECONDS).into());
    let limit = query.limit.unwrap_or(CHANGE_LIMITS.0).clamp(1, CHANGE_LIMITS.1);
    let exists = hub.read().member(&cluster).is_some();
    // Read before the journal, so that an assignment that is applied in between is not missing from both.
    let (pending, gaps, is_visible) = {
        let mirror = mirror.read();
        if !mirror.is_consistent() {
            return Err((StatusCode::SERVICE_UNAVAILABLE, "this replica is loading the store; try again".to_owned()));
        }
        let assignments = mirror
            .assignments_of(&cluster)
            .filter(|(rollout, spec)| visibility.includes_uid(rollout, &spec.rollout.uid));
        let pending = assignments.filter_map(|(_, spec)| find_pending(&mirror, spec)).collect();
        let gaps = [agent_gap(&mirror, &cluster, exists), store_gap(&mirror, since), visibility_gap(&visibility)];
        (pending, gaps, exists && may_see(&mirror, &visibility, &cluster))
    };
    let list = changes::list_changes(&store, &cluster, |rollout| visibility.includes(rollout), since, limit).await;
    let mut list = ClusterChanges { pending, ..list.map_err(read_error_response)? };
    list.changes.retain(|change| grants.may_read(&hub, &mirror, &change.into()));
    if !is_visible && list.changes.is_empty() {
        let message = format!("cluster \"{cluster}\" not found. To list clusters, run: kubectl get memberclusters");
        return Err((StatusCode::NOT_FOUND, message));
    }
    list.gaps.extend(gaps.into_iter().flatten());
    let mut body = json!(list);
    body["gapTexts"] = list.gaps.into_iter().map(|gap| json!(Text(gap.message))).collect();
    Ok(Json(body))
}

/// Returns whether the user may see all rollouts, or one that includes the cluster.
fn may_see(mirror: &Mirror, visibility: &Visibility, cluster: &str) -> bool {
    let states = mirror.rollout_uids().filter_map(|uid| Some(&mirror.rollout(uid)?.state));
    *visibility == Visibility::All
        || states
            .filter(|state| visibility.includes_uid(&state.header.name, &state.header.uid))
            .any(|state| state.members.contains_key(cluster) || state.plan.iter().any(|member| member == cluster))
}

/// Describes an update or rollback that the agent has not reported as applied.
fn find_pending(mirror: &Mirror, spec: &RolloutAssignmentSpec) -> Option<PendingChange> {
    let RolloutAssignmentSpec { member, rollout, revision, intent, fence, .. } = spec;
    let report = mirror.report(member, &rollout.name).filter(|report| report.rollout.uid == rollout.uid);
    let message = match report {
        _ if !matches!(intent, Intent::Apply | Intent::Rollback) => return None,
        Some(report) if report.value().applied_hash == spec.content_hash() => return None,
        Some(report) if report.value().fence == *fence => {
            let status = report.value();
            let is_reverted =
                status.deadline.as_ref().is_some_and(|deadline| deadline.state == DeadlineState::Exceeded);
            if is_reverted || status.outcome == ReportOutcome::Healthy {
                return None;
            }
            format!("{}: {}", status.outcome.as_str(), status.message)
        }
        _ => "No report yet; the agent may have applied it".to_owned(),
    };
    Some(PendingChange { rollout: rollout.name.clone(), revision: revision.clone(), intent: *intent, message })
}

fn gap(reason: &str, message: &str) -> ChangeGap {
    ChangeGap { reason: reason.to_owned(), message: message.to_owned() }
}

/// Returns the reason why the cluster's agent may not have reported all its changes.
fn agent_gap(mirror: &Mirror, cluster: &str, exists: bool) -> Option<ChangeGap> {
    if !exists {
        return Some(gap("ClusterDeleted", "The MemberCluster was deleted, so its agent no longer reports changes"));
    }
    let member = mirror.member(cluster).cloned().unwrap_or_default();
    if member.problem.is_some() || member.reachability.is_none_or(|record| !record.reachable) {
        let message =
            "The cluster's agent is unreachable or blocked, and may have made changes that it has not reported";
        return Some(gap("Unreachable", message));
    }
    None
}

fn store_gap(mirror: &Mirror, since: Timestamp) -> Option<ChangeGap> {
    let reset = describe_store_reset(mirror, since)?;
    Some(gap("StoreReset", &format!("{reset}, so earlier changes may be missing")))
}

/// Says when the store was created or restored, if that was at or after `since`.
pub(super) fn describe_store_reset(mirror: &Mirror, since: Timestamp) -> Option<String> {
    let recovery = mirror.recovery.filter(|recovery| recovery.at >= since)?;
    let event = match recovery.cause {
        RecoveryCause::Rebuilt => "created",
        RecoveryCause::Restored | RecoveryCause::Rewound => "restored to an earlier state",
    };
    let at = recovery.at.to_time().0;
    Some(format!("The controller's store was {event} at {at}"))
}

fn visibility_gap(visibility: &Visibility) -> Option<ChangeGap> {
    (*visibility != Visibility::All).then(|| gap("Restricted", "Only the rollouts that you may view are listed"))
}
