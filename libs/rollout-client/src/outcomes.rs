//! Waits for the outcomes of actions. A user who may watch actions needs one watch for any number of them.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use crds::{ActionOutcome, RolloutAction};
use futures::{StreamExt as _, stream};
use kube::ResourceExt as _;
use kube::api::{WatchEvent, WatchParams};
use tokio::time::Instant;

use crate::action::outcome;
use crate::recent_actions::{RETRY_DELAY, wait_in_status};
use crate::{HubClient, with_timeout};

/// Maximum number of actions that are read separately at once, so that a large selection does not flood the API server.
const CONCURRENCY: usize = 32;

/// Waits up to `timeout` for the action's outcome, and returns the latest state of the action.
pub async fn wait_for_outcome(hub: &HubClient, created: RolloutAction, timeout: Duration) -> Result<RolloutAction> {
    let mut latest = None;
    wait_for_outcomes(hub, vec![created], timeout, |_, result| latest = Some(result)).await?;
    latest.context("the action was not read")?
}

/// Calls `report` with the name of its rollout and the latest state of each action, once it has an outcome or `timeout`
/// has passed.
///
/// # Errors
///
/// Fails without any report if the permission to watch actions cannot be checked.
pub async fn wait_for_outcomes(
    hub: &HubClient,
    created: Vec<RolloutAction>,
    timeout: Duration,
    mut report: impl FnMut(String, Result<RolloutAction>),
) -> Result<()> {
    if timeout.is_zero() || created.is_empty() {
        for action in created {
            report(action.spec.rollout.name.clone(), Ok(action));
        }
        return Ok(());
    }
    let deadline = Instant::now() + timeout;
    if !hub.can_watch_actions().await? {
        read_each(created, |action| wait_in_status(hub, action, deadline), &mut report).await;
        return Ok(());
    }
    let mut pending = created.into_iter().map(|action| (action.name_any(), action)).collect();
    if let Ok(Ok(())) = tokio::time::timeout_at(deadline, watch_pending(hub, &mut pending, &mut report)).await {
        return Ok(());
    }
    // A watch can lose its connection unnoticed, or start at a version that a restarted API server no longer has.
    let fetch = |action: RolloutAction| async move { with_timeout(hub.actions().get(&action.name_any())).await };
    read_each(pending.into_values().collect(), fetch, &mut report).await;
    Ok(())
}

async fn read_each<F: Future<Output = Result<RolloutAction>>>(
    actions: Vec<RolloutAction>,
    read: impl Fn(RolloutAction) -> F,
    report: &mut impl FnMut(String, Result<RolloutAction>),
) {
    let reads = stream::iter(actions).map(|action| {
        let rollout = action.spec.rollout.name.clone();
        let latest = read(action);
        async move { (rollout, latest.await) }
    });
    let mut results = reads.buffer_unordered(CONCURRENCY);
    while let Some((rollout, result)) = results.next().await {
        report(rollout, result);
    }
}

/// Reports and removes each action that gets an outcome or is deleted. `pending` has the actions by name.
///
/// The watch starts at the creation of the first action. It therefore misses no outcome, and needs no list of the hub's actions.
async fn watch_pending(
    hub: &HubClient,
    pending: &mut BTreeMap<String, RolloutAction>,
    report: &mut impl FnMut(String, Result<RolloutAction>),
) -> Result<()> {
    const FAILURE: &str = "failed to watch RolloutActions";
    let mut version = find_earliest_version(pending).context(FAILURE)?;
    let mut parameters = WatchParams::default();
    if pending.len() == 1 {
        parameters.field_selector = pending.keys().next().map(|name| format!("metadata.name={name}"));
    }
    loop {
        let mut events = with_timeout(hub.actions().watch(&parameters, &version)).await.context(FAILURE)?.boxed();
        while let Some(event) = events.next().await {
            let (action, is_deleted) = match event {
                Ok(WatchEvent::Added(action) | WatchEvent::Modified(action)) => (action, false),
                Ok(WatchEvent::Deleted(action)) => (action, true),
                Ok(WatchEvent::Bookmark(bookmark)) => {
                    version = bookmark.metadata.resource_version;
                    continue;
                }
                Ok(WatchEvent::Error(status)) => return Err(anyhow!(status.message).context(FAILURE)),
                // The unreadable action of another user must not end the wait. `kube` reads its event as an empty status.
                Err(kube::Error::Api(status)) if status.code == 0 => continue,
                Err(error) => return Err(anyhow::Error::from(error).context(FAILURE)),
            };
            version = action.resource_version().unwrap_or(version);
            let name = action.name_any();
            let has_outcome = outcome(&action).0 != ActionOutcome::Pending;
            if (has_outcome || is_deleted) && pending.remove(&name).is_some() {
                let rollout = action.spec.rollout.name.clone();
                report(
                    rollout,
                    if has_outcome { Ok(action) } else { Err(anyhow!("RolloutAction {name} was deleted")) },
                );
            }
            if pending.is_empty() {
                return Ok(());
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// The versions of one resource are decimal numbers without leading zeros, which increase.
fn find_earliest_version(actions: &BTreeMap<String, RolloutAction>) -> Result<String> {
    let versions = actions.values().filter_map(RolloutAction::resource_version);
    versions.min_by_key(|version| (version.len(), version.clone())).context("the hub returned no resourceVersion")
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use axum::http::Uri;
    use axum::routing::{get, post};
    use axum::{Json, Router};
    use serde_json::{Value, json};

    use super::*;

    const ACTIONS: &str = "/apis/rollout.example.com/v1alpha1/rolloutactions";

    fn action(name: &str, version: u32, outcome: &str) -> Value {
        let spec = json!({"rollout": {"name": name, "uid": "u"}, "run": 1, "step": 1, "revision": "a",
                          "action": "Abort", "user": "ada"});
        let metadata = json!({"name": name, "resourceVersion": version.to_string()});
        json!({"metadata": metadata, "spec": spec, "status": {"outcome": outcome}})
    }

    /// Returns a hub that answers each watch with the next list of events, and the queries of those watches.
    fn hub(mut watches: Vec<Vec<(&'static str, Value)>>) -> (HubClient, Arc<Mutex<Vec<String>>>) {
        watches.reverse();
        let watches = Arc::new(Mutex::new(watches));
        let queries = Arc::<Mutex<Vec<String>>>::default();
        let received = Arc::clone(&queries);
        let watch = move |uri: Uri| {
            received.lock().unwrap().push(uri.query().unwrap().to_owned());
            let events = watches.lock().unwrap().pop().unwrap_or_default().into_iter();
            let lines = events.map(|(kind, object)| json!({"type": kind, "object": object}).to_string() + "\n");
            std::future::ready(lines.collect::<String>())
        };
        let allowed = json!({"metadata": {}, "spec": {}, "status": {"allowed": true}});
        let routes: Router = Router::new()
            .route(ACTIONS, get(watch))
            .route(&format!("{ACTIONS}/missed"), get(async || Json(action("missed", 20, "Applied"))))
            .route("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", post(async move || Json(allowed)));
        (HubClient::new(kube::Client::new(routes, "default")), queries)
    }

    fn created(name: &str, version: u32) -> RolloutAction {
        serde_json::from_value(action(name, version, "Pending")).unwrap()
    }

    #[tokio::test]
    async fn one_watch_follows_all_actions_from_the_first_creation_and_resumes() {
        let first = vec![
            ("ADDED", action("a", 10, "Pending")),
            ("ADDED", json!({"spec": "unreadable"})),
            ("MODIFIED", action("foreign", 12, "Applied")),
            ("MODIFIED", action("b", 13, "Rejected")),
        ];
        let second = vec![("MODIFIED", action("a", 14, "Applied")), ("DELETED", action("c", 15, "Pending"))];
        let (hub, queries) = hub(vec![first, second]);
        let mut results = Vec::new();
        let report =
            |name: String, result: Result<RolloutAction>| results.push((name, result.ok().map(|one| outcome(&one).0)));
        let actions = vec![created("a", 10), created("b", 9), created("c", 11)];
        Box::pin(wait_for_outcomes(&hub, actions, Duration::from_mins(1), report)).await.unwrap();
        let expected = [("b", Some(ActionOutcome::Rejected)), ("a", Some(ActionOutcome::Applied)), ("c", None)];
        assert_eq!(results, expected.map(|(name, outcome)| (name.to_owned(), outcome)));
        let queries = queries.lock().unwrap();
        let versions: Vec<_> = queries.iter().map(|query| query.split_once("resourceVersion=").unwrap().1).collect();
        assert_eq!(versions, ["9", "13"]);
    }

    #[tokio::test]
    async fn single_action_is_watched_by_name_and_read_again_at_the_timeout() {
        let (hub, queries) = hub(Vec::new());
        let latest = Box::pin(wait_for_outcome(&hub, created("missed", 9), Duration::from_millis(200))).await.unwrap();
        assert_eq!(outcome(&latest).0, ActionOutcome::Applied);
        assert!(queries.lock().unwrap().iter().all(|query| query.contains("fieldSelector=metadata.name%3Dmissed")));
    }
}
