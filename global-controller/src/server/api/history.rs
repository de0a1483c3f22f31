//! `/api/v1/rollouts/{name}/history`: the run history of a rollout, served from this replica's store mirror, and the
//! payloads of its revisions.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use crds::{FullPayload, Revision, RolloutHistory};
use rollout_core::RolloutState;

use super::{RouteState, read_error_response};
use crate::server::{ErrorResponse, rollout_uid};
use crate::status::history::to_api_run;

/// Returns the history of a rollout. It is empty if no decision has been made yet.
pub(super) async fn get_history(
    State(RouteState { hub, mirror, .. }): State<RouteState>,
    Path(name): Path<String>,
) -> Result<Json<RolloutHistory>, ErrorResponse> {
    let uid = rollout_uid(&hub, &name)?;
    let mirror = mirror.read();
    let stored = mirror.rollout(&uid);
    Ok(Json(stored.map_or_else(
        || to_api_history(&RolloutState::new(&name.into(), &uid)),
        |stored| to_api_history(&stored.state),
    )))
}

/// Returns the full payload of one revision, using a quorum read.
pub(super) async fn get_payload(
    State(RouteState { hub, payloads, .. }): State<RouteState>,
    Path((name, revision)): Path<(String, String)>,
) -> Result<Json<FullPayload>, ErrorResponse> {
    let uid = rollout_uid(&hub, &name)?;
    let payload = payloads.get(&uid, &Revision(revision.clone().into())).await.map_err(read_error_response)?;
    let not_found = || (StatusCode::NOT_FOUND, format!("payload of revision {revision} not found"));
    payload.map(|full| Json((*full).clone())).ok_or_else(not_found)
}

fn to_api_history(state: &RolloutState) -> RolloutHistory {
    let RolloutState { header, history, .. } = state;
    RolloutHistory {
        rollout: header.name.to_string(),
        uid: header.uid.clone(),
        accepted_revision: state.accepted_revision().cloned(),
        quarantined_revisions: header.revisions.quarantined().cloned().collect(),
        runs: history.runs.iter().map(|run| to_api_run(state, run)).collect(),
        payloads: history.payloads.clone(),
    }
}

#[cfg(test)]
mod tests {
    use crds::{Revision, RunOutcome};
    use rollout_core::{RunHistoryEntry, RunNumber, Timestamp};
    use serde_json::json;

    use super::*;

    #[test]
    fn history_is_serialized_with_rfc3339_times() {
        let mut state = RolloutState::new(&"checkout".into(), "u");
        state.history.runs.push(RunHistoryEntry {
            number: RunNumber::new(2),
            revision: Revision("7a".into()),
            generation: 0,
            started_at: Timestamp::from_secs(1_767_225_600),
            finished_at: Some(Timestamp::from_secs(1_767_225_660)),
            outcome: Some(RunOutcome::RolledBack),
            reason: "1 member failed, 0 allowed".to_owned(),
            expedited_by: None,
            authors: rollout_core::RunAuthors::default(),
            strategy: None,
        });
        state.record_event(&Revision("7a".into()), rollout_core::RevisionEvent::Failed);
        assert_eq!(
            json!(to_api_history(&state)),
            json!({
                "rollout": "checkout",
                "uid": "u",
                "quarantinedRevisions": ["7a"],
                "runs": [{
                    "run": 2, "revision": "7a", "startedAt": "2026-01-01T00:00:00Z", "finishedAt": "2026-01-01T00:01:00Z",
                    "outcome": "RolledBack", "reason": "1 member failed, 0 allowed",
                }],
                "payloads": {},
            })
        );
    }
}
