//! `/api/v1/rollouts/{name}/history`: the run history of a rollout, served from this replica's store mirror, and the
//! payloads of its revisions.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use crds::{FullPayload, Revision, RolloutHistory, RunOutcome};
use rollout_core::{RolloutState, RunHistoryEntry};
use serde_json::{Value, json};

use super::{RouteState, read_error_response};
use crate::server::auth::visibility::{Grants, RevisionRef};
use crate::server::{ErrorResponse, rollout_uid};
use crate::status::history::to_api_run;

/// Returns the history of a rollout, without the revisions that the user may not read. It is empty if no decision has been made yet.
pub(super) async fn get_history(
    State(RouteState { hub, mirror, .. }): State<RouteState>,
    Extension(grants): Extension<Arc<Grants>>,
    Path(name): Path<String>,
) -> Result<Json<Value>, ErrorResponse> {
    let uid = rollout_uid(&hub, &name)?;
    let stored = mirror.read().rollout(&uid).map(|stored| stored.state.clone());
    let state = stored.unwrap_or_else(|| RolloutState::new(&name.as_str().into(), &uid));
    let may_read = |revision: &Revision| grants.may_read(&hub, &mirror, &RevisionRef::new(&name, &uid, revision));
    Ok(Json(build_history_page(&state, may_read)))
}

/// Returns the full payload of one revision, using a quorum read.
pub(super) async fn get_payload(
    State(RouteState { hub, mirror, payloads, .. }): State<RouteState>,
    Extension(grants): Extension<Arc<Grants>>,
    Path((name, revision)): Path<(String, String)>,
) -> Result<Json<FullPayload>, ErrorResponse> {
    let uid = rollout_uid(&hub, &name)?;
    let revision = Revision(revision.into());
    grants.require_revision(&hub, &mirror, &RevisionRef::new(&name, &uid, &revision))?;
    let payload = payloads.get(&uid, &revision).await.map_err(read_error_response)?;
    let not_found = || (StatusCode::NOT_FOUND, format!("payload of revision {revision} not found"));
    payload.map(|full| Json((*full).clone())).ok_or_else(not_found)
}

/// Returns [`RolloutHistory`] with the fields for the dashboard.
fn build_history_page(state: &RolloutState, may_read: impl Fn(&Revision) -> bool) -> Value {
    let of_runs = state.history.runs.iter().map(|run| &run.revision);
    let mut readable: BTreeSet<&Revision> = of_runs.chain(state.history.payloads.keys()).collect();
    readable.retain(|revision| may_read(revision));
    let runs: Vec<_> = state.history.runs.iter().filter(|run| readable.contains(&run.revision)).collect();
    let mut history = to_api_history(state, &runs);
    history.payloads.retain(|revision, _| readable.contains(revision));
    let mut page = json!(history);
    for (index, run) in runs.iter().enumerate() {
        page["runs"][index]["mark"] = json!(find_mark(state, run));
        page["runs"][index]["isRestorable"] = json!(is_restorable(state, &run.revision));
    }
    page
}

fn find_mark(state: &RolloutState, run: &RunHistoryEntry) -> Option<&'static str> {
    if state.header.revisions.is_quarantined(&run.revision) {
        return Some("quarantined");
    }
    let is_accepted = state.accepted_revision() == Some(&run.revision) && run.outcome == Some(RunOutcome::Succeeded);
    is_accepted.then_some("accepted")
}

/// Returns whether the payload of a revision is known, and neither the latest run nor a run in progress has it.
fn is_restorable(state: &RolloutState, revision: &Revision) -> bool {
    let is_current = state.active_runs().chain(state.run()).any(|run| run.revision == *revision);
    !is_current && state.history.payloads.contains_key(revision)
}

fn to_api_history(state: &RolloutState, runs: &[&RunHistoryEntry]) -> RolloutHistory {
    let RolloutState { header, history, .. } = state;
    RolloutHistory {
        rollout: header.name.to_string(),
        uid: header.uid.clone(),
        accepted_revision: state.accepted_revision().cloned(),
        quarantined_revisions: header.revisions.quarantined().cloned().collect(),
        runs: runs.iter().map(|run| to_api_run(state, run)).collect(),
        payloads: history.payloads.clone(),
    }
}

#[cfg(test)]
mod tests {
    use rollout_core::{RunNumber, RunPhase, Timestamp};

    use super::*;
    use crate::testing::objects::pipeline_state;

    #[test]
    fn revision_is_restorable_once_its_run_has_ended_and_is_not_the_latest() {
        let mut state = pipeline_state(&[json!({}), json!({})]);
        let earlier = state.runs[0].revision.clone();
        state.runs[1].revision = Revision("7a".into());
        assert!(!is_restorable(&state, &earlier));
        state.runs[0].phase = RunPhase::Succeeded;
        assert!(is_restorable(&state, &earlier));
        assert!(!is_restorable(&state, &Revision("unknown".into())));
        state.runs.truncate(1);
        assert!(!is_restorable(&state, &earlier));
    }

    #[test]
    fn history_has_rfc3339_times_and_marks() {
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
            facts: None,
        });
        state.record_event(&Revision("7a".into()), rollout_core::RevisionEvent::Failed);
        assert_eq!(
            build_history_page(&state, |_| true),
            json!({
                "rollout": "checkout",
                "uid": "u",
                "quarantinedRevisions": ["7a"],
                "runs": [{
                    "run": 2, "revision": "7a", "startedAt": "2026-01-01T00:00:00Z", "finishedAt": "2026-01-01T00:01:00Z",
                    "outcome": "RolledBack", "reason": "1 member failed, 0 allowed",
                    "mark": "quarantined", "isRestorable": false,
                }],
                "payloads": {},
            })
        );
    }
}
