//! `/api/v1/rollouts/{name}/history`: the runs that a rollout has had, as this replica's picture of the store has them.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use crds::{FullPayload, Revision, RolloutHistory};
use rollout_core::RolloutState;

use super::people::{RouteState, unread};
use super::{ErrorAnswer, uid_of};
use crate::past::told_run;

/// The history of a rollout; that of one that nothing was decided about is empty.
pub(super) async fn serve(
    State(RouteState { pictures, .. }): State<RouteState>,
    Path(name): Path<String>,
) -> Result<Json<RolloutHistory>, ErrorAnswer> {
    let uid = uid_of(&pictures, &name)?;
    let mirror = pictures.mirror();
    let stored = mirror.rollout(&uid);
    Ok(Json(stored.map_or_else(|| told(&RolloutState::new(&name, &uid)), |stored| told(&stored.state))))
}

/// The payload of one revision with all that is in it, from a majority of the store.
pub(super) async fn payload(
    State(RouteState { pictures, payloads, .. }): State<RouteState>,
    Path((name, revision)): Path<(String, String)>,
) -> Result<Json<FullPayload>, ErrorAnswer> {
    let uid = uid_of(&pictures, &name)?;
    let found = payloads.get(&uid, &Revision(revision.clone())).await.map_err(unread)?;
    let unknown = || (StatusCode::NOT_FOUND, format!("nobody knows the payload of revision {revision}"));
    found.map(|full| Json((*full).clone())).ok_or_else(unknown)
}

fn told(state: &RolloutState) -> RolloutHistory {
    let RolloutState { header, history, latest: _, catch_up: _, members: _ } = state;
    RolloutHistory {
        rollout: header.name.clone(),
        uid: header.uid.clone(),
        accepted_revision: header.accepted_revision.clone(),
        quarantined_revisions: header.quarantine.clone(),
        runs: history.runs.iter().map(told_run).collect(),
        payloads: history.payloads.clone(),
    }
}

#[cfg(test)]
mod tests {
    use crds::{Revision, RunOutcome};
    use rollout_core::PastRun;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_history_is_told_with_times_that_people_read() {
        let mut state = RolloutState::new("checkout", "u");
        state.history.runs.push(PastRun {
            number: 2,
            revision: Revision("7a".to_owned()),
            generation: 0,
            started_at: 1_767_225_600_000,
            finished_at: Some(1_767_225_660_000),
            outcome: Some(RunOutcome::RolledBack),
            reason: "1 member failed, 0 allowed".to_owned(),
        });
        state.header.quarantine.push(Revision("7a".to_owned()));
        assert_eq!(
            json!(told(&state)),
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
