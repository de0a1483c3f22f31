//! The dashboard's action API: which actions a user may perform on a rollout, and performing them.
//!
//! The server identifies the user by adding a [`HubClient`] with that user's credentials to the request extensions. A
//! request without one is read-only.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use axum::extract::{DefaultBodyLimit, Path, Query};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use crds::{ActionOutcome, FullPayload, Scopes};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::action::{self, ActionRequest};
use crate::hub::MAX_PARSED_BYTES;
use crate::outcomes::wait_for_outcome;
use crate::revision::version_in_status;
use crate::spec::{self, Preconditions};
use crate::{HubClient, pause, undo};

/// CSRF protection header that the dashboard sends with each action. Other origins cannot set it without CORS approval.
pub const CSRF_HEADER: &str = "x-rollout-page";
/// The RBAC verbs that dashboard actions require in the rollout's [`Scopes`]: the namespaces and cluster-scoped kinds
/// that it changes.
const VERBS: [&str; 6] = ["deploy", "approve", "abort", "expedite", "retry", "resume"];
/// Listed with the verbs if the user may also roll back a finished run, which can restore objects in further scopes.
pub const ROLLBACK_PERMISSION: &str = "rollback";
/// The verbs of the actions on a selection of rollouts.
const BULK_VERBS: [&str; 2] = ["deploy", "abort"];
/// How long to wait for an action's outcome before reporting it as pending.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum body size. An undo request includes a payload of up to one megabyte.
const MAX_BODY_BYTES: usize = 2 * 1024 * 1024;

/// An error response: the status code and a message for the user.
type ErrorResponse = (StatusCode, String);

/// The response of `/api/v1/me`.
#[derive(Debug, Serialize)]
struct CurrentUser {
    /// The username according to the API server, or `None` if no user is logged in.
    user: Option<String>,
    /// The [`BULK_VERBS`] that the user has in any scope, if they were requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    verbs: Option<Vec<&'static str>>,
}

#[derive(Debug, Deserialize)]
struct CurrentUserQuery {
    #[serde(default)]
    verbs: bool,
}

/// The dashboard button that was clicked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
enum Button {
    Approve,
    Abort,
    Rollback,
    Expedite,
    Retry,
    Resume,
    Pause,
    Continue,
    Undo,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ActionBody {
    rollout: String,
    button: Button,
    /// The run and step that the user was looking at: the latest run, or one in `status.runs`.
    run: i64,
    step: i32,
    /// The stage that the user was looking at. An approval requires it if the rollout has stages, because step numbers
    /// repeat in each stage.
    #[serde(default)]
    stage: Option<String>,
    /// The revision that the user was looking at. Rollback, Expedite and Retry require it, because the run does not imply it.
    #[serde(default)]
    revision: Option<String>,
    /// The ID of the effect that the dialog described.
    #[serde(default)]
    effect: String,
    /// What else the dialog depends on.
    #[serde(default)]
    preconditions: Preconditions,
    /// Whether the dialog warned that the rollback deletes a first installation.
    #[serde(default)]
    uninstall: bool,
    #[serde(default)]
    reason: String,
    /// Whether to respond without waiting for the outcome. A user has few concurrent requests, so while the controller is
    /// slow, the actions on a selection would otherwise keep each other from reaching the hub.
    #[serde(default)]
    no_wait: bool,
    /// The [`FullPayload`] to restore, for an undo. It is parsed only after its size is checked.
    #[serde(default)]
    payload: Option<Box<RawValue>>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ActionResponse {
    /// `Applied` or `Pending`. A rejection is an error response.
    outcome: ActionOutcome,
    message: String,
    /// The UID of the `RolloutAction`, by which the rollout's page lists its outcome. `None` for a change to the spec.
    action_uid: Option<String>,
}

/// Returns the routes. They read the user from the request extensions.
pub fn routes() -> Router {
    Router::new()
        .route("/api/v1/me", get(get_current_user))
        .route("/api/v1/rollouts/{name}/permissions", get(get_permissions))
        .route("/api/v1/actions", post(post_action))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
}

async fn get_current_user(
    user_client: Option<Extension<HubClient>>,
    Query(query): Query<CurrentUserQuery>,
) -> Result<Json<CurrentUser>, ErrorResponse> {
    let Some(Extension(hub)) = user_client else { return Ok(Json(CurrentUser { user: None, verbs: None })) };
    let user = hub.username().await.map_err(|error| (StatusCode::UNAUTHORIZED, format!("{error:#}")))?;
    let verbs = if query.verbs { Some(list_bulk_verbs(&hub).await) } else { None };
    Ok(Json(CurrentUser { user: Some(user), verbs }))
}

async fn list_bulk_verbs(hub: &HubClient) -> Vec<&'static str> {
    let mut verbs = Vec::new();
    for verb in BULK_VERBS {
        // A failed check must not hide a button during an incident. The dialog checks each rollout again.
        if can_in_any_scope(hub, verb).await.unwrap_or(true) {
            verbs.push(verb);
        }
    }
    verbs
}

async fn can_in_any_scope(hub: &HubClient, verb: &str) -> Result<bool> {
    // Only RBAC can list a user's rules, and another authorizer may have admitted an administrator.
    Ok(hub.can_in_scope(verb, crds::NAMESPACES_RESOURCE, "*").await?
        || hub.granted_scopes(&[verb]).await? != Scopes::default())
}

/// Returns the verbs that the user has on a rollout.
async fn get_permissions(
    user_client: Option<Extension<HubClient>>,
    Path(name): Path<String>,
) -> Result<Json<Vec<&'static str>>, ErrorResponse> {
    let Some(Extension(hub)) = user_client else { return Ok(Json(Vec::new())) };
    let bad_gateway = |error: anyhow::Error| (StatusCode::BAD_GATEWAY, format!("{error:#}"));
    let rollout = hub.rollout_for_action(&name).await.map_err(bad_gateway)?;
    let scopes = Scopes::from_rollout(&rollout);
    let mut verbs = Vec::new();
    for verb in VERBS {
        if hub.can_in_scopes(verb, &scopes).await.map_err(bad_gateway)? {
            verbs.push(verb);
        }
    }
    let further = rollout.status.map(|status| status.rollback_scopes).unwrap_or_default();
    if verbs.contains(&"abort")
        && (further.is_empty() || hub.can_in_scopes("abort", &further).await.map_err(bad_gateway)?)
    {
        verbs.push(ROLLBACK_PERMISSION);
    }
    // Pause, resume and undo patch the rollout itself, so `deploy` also requires the `patch` verb on it.
    if !hub.can("patch", Some(&name)).await.map_err(bad_gateway)? {
        verbs.retain(|verb| *verb != "deploy");
    }
    Ok(Json(verbs))
}

async fn post_action(
    user_client: Option<Extension<HubClient>>,
    headers: HeaderMap,
    Json(body): Json<ActionBody>,
) -> Result<Json<ActionResponse>, ErrorResponse> {
    if !headers.contains_key(CSRF_HEADER) {
        return Err((
            StatusCode::FORBIDDEN,
            format!("missing header {CSRF_HEADER}: actions are only accepted from the dashboard"),
        ));
    }
    let Some(Extension(hub)) = user_client else {
        return Err((
            StatusCode::UNAUTHORIZED,
            "login required. Log in, or open the dashboard with: kubectl clusterrollout dashboard".into(),
        ));
    };
    let response = Box::pin(perform_action(&hub, &body)).await;
    response.map(Json).map_err(|error| (StatusCode::UNPROCESSABLE_ENTITY, format!("{error:#}")))
}

async fn perform_action(hub: &HubClient, body: &ActionBody) -> Result<ActionResponse> {
    let ActionBody { rollout: name, preconditions, .. } = body;
    let revision = body.revision.as_deref();
    let required_revision = || revision.context("the request names no revision. Reload the page").map(Some);
    let request = match body.button {
        Button::Pause => {
            return Ok(await_spec(hub, body, pause::set_paused(hub, name, true, preconditions).await?).await);
        }
        Button::Continue => return Ok(await_spec(hub, body, pause::resume(hub, name, preconditions).await?).await),
        Button::Undo => return Ok(await_spec(hub, body, restore_payload(hub, body).await?).await),
        Button::Approve => {
            let stage = body.stage.as_deref().unwrap_or_default();
            ActionRequest::Approve { stage: Some(stage), step: Some(body.step), revision }
        }
        Button::Abort => ActionRequest::Abort { revision },
        Button::Rollback => ActionRequest::Rollback { revision: required_revision()?, uninstall: body.uninstall },
        Button::Expedite => ActionRequest::Expedite { revision: required_revision()? },
        Button::Retry => ActionRequest::Retry { catch_up: false, revision: required_revision()? },
        Button::Resume => ActionRequest::Resume { revision },
    };
    submit_and_wait(hub, request, body).await
}

/// Creates the action for the run that the dialog has shown, and waits for its outcome.
async fn submit_and_wait(hub: &HubClient, request: ActionRequest<'_>, body: &ActionBody) -> Result<ActionResponse> {
    let rollout = hub.rollout_for_action(&body.rollout).await?;
    body.preconditions.check(&rollout)?;
    let mut spec = request.to_spec(&rollout, Some(body.run))?;
    spec.effect.clone_from(&body.effect);
    let version = version_in_status(&rollout.status.unwrap_or_default(), &spec.revision).to_owned();
    let created = action::submit_action(hub, spec, &hub.username().await?, &body.reason).await?;
    let timeout = if body.no_wait { Duration::ZERO } else { OUTCOME_TIMEOUT };
    // The action exists and may still be applied, so a failure to read it is no failure of the action.
    let latest = Box::pin(wait_for_outcome(hub, created.clone(), timeout)).await.unwrap_or(created);
    let outcome = action::outcome(&latest).0;
    let message = action::format_outcome(&latest, &version);
    if outcome == ActionOutcome::Rejected {
        bail!(message);
    }
    Ok(ActionResponse { outcome, message, action_uid: latest.metadata.uid })
}

async fn restore_payload(hub: &HubClient, body: &ActionBody) -> Result<String> {
    let payload = body.payload.as_ref().context("undo requires a payload")?;
    ensure!(crds::parsed_size(payload.get().as_bytes()) <= MAX_PARSED_BYTES, "the payload is too large");
    let payload: FullPayload = serde_json::from_str(payload.get()).context("invalid payload")?;
    let rollout = hub.rollout(&body.rollout).await?;
    body.preconditions.check(&rollout)?;
    Box::pin(undo::write_payload(hub, rollout, &payload)).await?;
    Ok(format!("clusterscoperollout/{} spec restored to the earlier revision", body.rollout))
}

/// Returns the outcome of a change to the spec, which is pending until the controller has seen it.
async fn await_spec(hub: &HubClient, body: &ActionBody, message: String) -> ActionResponse {
    let name = &body.rollout;
    if !body.no_wait && spec::fetch_observed(hub, name).await.is_ok_and(|rollout| spec::is_observed(&rollout)) {
        return ActionResponse { outcome: ActionOutcome::Applied, message, action_uid: None };
    }
    let message = format!("the spec of rollout {name} is changed, but the controller has not processed it yet");
    ActionResponse { outcome: ActionOutcome::Pending, message, action_uid: None }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns a hub without a controller, on which the user has every verb in the namespace `shop`.
    fn hub(status: &Value) -> HubClient {
        let workload = json!({"kind": "Deployment", "namespace": "shop", "name": "a", "images": {"app": "v2"}});
        let rollout = json!({"metadata": {"name": "r", "uid": "u", "generation": 2}, "spec": {"workload": workload}, "status": status});
        let review_access = async |Json(mut review): Json<Value>| {
            let is_allowed = review["spec"]["resourceAttributes"]["name"] != "pay";
            review["status"] = json!({"allowed": is_allowed});
            Json(review)
        };
        let user = json!({"metadata": {}, "status": {"userInfo": {"username": "ada"}}});
        let create_action = async |Json(mut action): Json<Value>| {
            action["metadata"] = json!({"name": "r-abort-x", "uid": "x"});
            Json(action)
        };
        let routes: Router = Router::new()
            .route("/apis/rollout.example.com/v1alpha1/clusterscoperollouts/r", get(async move || Json(rollout)))
            .route("/apis/rollout.example.com/v1alpha1/rolloutactions", post(create_action))
            .route("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", post(review_access))
            .route("/apis/authentication.k8s.io/v1/selfsubjectreviews", post(async move || Json(user)));
        HubClient::new(kube::Client::new(routes, "default"))
    }

    #[tokio::test]
    async fn rule_44_rollback_of_a_finished_run_needs_the_scopes_that_it_restores() {
        for (namespaces, is_allowed) in [(json!([]), true), (json!(["pay"]), false)] {
            let hub = hub(&json!({"rollbackScopes": {"namespaces": namespaces}}));
            let Json(verbs) = get_permissions(Some(Extension(hub)), Path("r".to_owned())).await.unwrap();
            assert!(verbs.contains(&"abort"));
            assert_eq!(verbs.contains(&ROLLBACK_PERMISSION), is_allowed);
        }
    }

    #[tokio::test]
    async fn action_on_a_selection_is_answered_with_its_uid_before_its_outcome() {
        let body = json!({"rollout": "r", "button": "Abort", "run": 1, "step": 1, "reason": "r", "noWait": true});
        let body: ActionBody = serde_json::from_str(&body.to_string()).unwrap();
        let response = Box::pin(perform_action(&hub(&json!({"run": 1, "revision": "7a"})), &body)).await.unwrap();
        assert_eq!((response.outcome, response.action_uid.as_deref()), (ActionOutcome::Pending, Some("x")));
    }
}
