//! Reads the outcome of an action from its rollout. A team cannot read actions, because RBAC cannot limit that to its own.

use std::time::Duration;

use anyhow::Result;
use crds::{ActionKind, ActionOutcome, ClusterScopeRollout, RolloutAction, RolloutActionStatus, Scopes};
use futures::StreamExt as _;
use kube::ResourceExt as _;
use tokio::time::Instant;

use crate::HubClient;
use crate::hub::RolloutChanges;

/// The delay after a watch has failed or ended. For a user who may only get the rollout, it is the interval between reads.
pub(crate) const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Waits until `deadline` for the action to appear in `status.recentActions`, and returns it with its outcome, if any.
pub(crate) async fn wait_in_status(
    hub: &HubClient,
    mut action: RolloutAction,
    deadline: Instant,
) -> Result<RolloutAction> {
    let name = action.spec.rollout.name.clone();
    let mut watch = None;
    loop {
        action.status = find_status(&hub.rollout_for_action(&name).await?, &action);
        let is_finished = action.status.as_ref().is_some_and(|status| status.outcome != ActionOutcome::Pending);
        if is_finished || Instant::now() >= deadline {
            return Ok(action);
        }
        tokio::select! {
            () = wait_for_change(hub, &name, &mut watch) => {}
            () = tokio::time::sleep_until(deadline) => {}
        }
    }
}

/// Waits until the rollout may have changed. A new watch starts with the current state, so no change is missed.
async fn wait_for_change(hub: &HubClient, name: &str, watch: &mut Option<RolloutChanges>) {
    if watch.is_none() {
        *watch = hub.watch_rollout(name).await.ok();
    }
    if let Some(changes) = watch.as_mut()
        && matches!(changes.next().await, Some(Ok(())))
    {
        return;
    }
    *watch = None;
    tokio::time::sleep(RETRY_DELAY).await;
}

fn find_status(rollout: &ClusterScopeRollout, action: &RolloutAction) -> Option<RolloutActionStatus> {
    let mut recent = rollout.status.iter().flat_map(|status| &status.recent_actions);
    if let Some(record) = recent.find(|record| Some(&record.uid) == action.metadata.uid.as_ref()) {
        return Some(RolloutActionStatus { outcome: record.outcome, message: record.message.clone(), at: None });
    }
    // Such an action never reaches a decision, so the status will not list it.
    let spec = &action.spec;
    let is_outdated = rollout.uid().as_ref() != Some(&spec.rollout.uid)
        || (spec.action != ActionKind::AcceptHub && !spec.scopes.covers(&Scopes::from_rollout(rollout)));
    let message = "The rollout was recreated, or has gained a namespace. Check it and repeat the command.".to_owned();
    if is_outdated {
        return Some(RolloutActionStatus { outcome: ActionOutcome::Rejected, message, at: None });
    }
    Some(RolloutActionStatus { outcome: ActionOutcome::Pending, message: spec.describe_wait()?, at: None })
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use axum::extract::State;
    use axum::http::{StatusCode, Uri};
    use axum::routing::{get, post};
    use axum::{Json, Router};
    use serde_json::{Value, json};

    use super::*;
    use crate::action::outcome;
    use crate::outcomes::wait_for_outcome;

    const ROLLOUTS: &str = "/apis/rollout.example.com/v1alpha1/clusterscoperollouts";

    /// The kinds of the requests that the hub has received.
    type Requests = Arc<Mutex<Vec<&'static str>>>;

    /// Returns the rollout, which lists the action once it has been watched.
    async fn get_rollout(State(requests): State<Requests>) -> Json<Value> {
        let mut requests = requests.lock().unwrap();
        requests.push("get");
        let recent = if requests.contains(&"watch") { json!([{"uid": "x", "outcome": "Applied"}]) } else { json!([]) };
        let spec = json!({"rolloutStrategy": {}});
        Json(json!({"metadata": {"name": "r", "uid": "u"}, "spec": spec, "status": {"recentActions": recent}}))
    }

    async fn deny_access(State(requests): State<Requests>, Json(mut review): Json<Value>) -> Json<Value> {
        requests.lock().unwrap().push("review");
        review["status"] = json!({"allowed": false});
        Json(review)
    }

    /// Returns a hub that answers a watch of the rollout with this status code.
    fn hub(code: StatusCode, requests: &Requests) -> HubClient {
        let watch = move |State(requests): State<Requests>, uri: Uri| {
            assert!(uri.query().unwrap().contains("fieldSelector=metadata.name%3Dr"), "{uri}");
            requests.lock().unwrap().push("watch");
            std::future::ready((code, format!("{}\n", r#"{"type": "ADDED", "object": {"metadata": {}}}"#)))
        };
        let routes: Router = Router::new()
            .route(ROLLOUTS, get(watch))
            .route(&format!("{ROLLOUTS}/r"), get(get_rollout))
            .route("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", post(deny_access))
            .with_state(Arc::clone(requests));
        HubClient::new(kube::Client::new(routes, "default"))
    }

    #[tokio::test]
    async fn rule_44_team_watches_its_rollout_for_outcomes_and_asks_for_its_permission_once() {
        let spec = json!({"rollout": {"name": "r", "uid": "u"}, "run": 1, "step": 1, "revision": "a",
                          "action": "AcceptHub", "user": "ada"});
        let action = json!({"metadata": {"name": "r-x", "uid": "x"}, "spec": spec});
        for code in [StatusCode::OK, StatusCode::FORBIDDEN] {
            let requests = Requests::default();
            let hub = hub(code, &requests);
            for _ in 0..2 {
                let created = serde_json::from_value(action.clone()).unwrap();
                let latest = Box::pin(wait_for_outcome(&hub, created, Duration::from_secs(30))).await.unwrap();
                assert_eq!(outcome(&latest).0, ActionOutcome::Applied);
            }
            assert_eq!(*requests.lock().unwrap(), ["review", "get", "watch", "get", "get"], "{code}");
        }
    }
}
