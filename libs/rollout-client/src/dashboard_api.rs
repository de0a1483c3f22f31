//! The dashboard's action API: which actions a user may perform on a rollout, and performing them.
//!
//! The server identifies the user by adding a [`HubClient`] with that user's credentials to the request extensions. A
//! request without one is read-only.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use axum::extract::{DefaultBodyLimit, Path};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use crds::{ActionOutcome, FullPayload, Scopes};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::action::{self, ActionRequest};
use crate::hub::MAX_PARSED_BYTES;
use crate::{HubClient, pause, undo};

/// CSRF protection header that the dashboard sends with each action. Other origins cannot set it without CORS approval.
pub const CSRF_HEADER: &str = "x-rollout-page";
/// The RBAC verbs that dashboard actions require in the rollout's [`Scopes`]: the namespaces and cluster-scoped kinds
/// that it changes.
const VERBS: [&str; 6] = ["deploy", "approve", "abort", "expedite", "retry", "resume"];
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
    /// The revision that the user was looking at. Rollback and Expedite require it, and a retry goes by the run alone.
    #[serde(default)]
    revision: Option<String>,
    /// Whether the dialog warned that the rollback deletes a first installation.
    #[serde(default)]
    uninstall: bool,
    #[serde(default)]
    reason: String,
    /// The [`FullPayload`] to restore, for an undo. It is parsed only after its size is checked.
    #[serde(default)]
    payload: Option<Box<RawValue>>,
}

#[derive(Debug, Serialize)]
struct ActionResponse {
    message: String,
}

/// Returns the routes. They read the user from the request extensions.
pub fn routes() -> Router {
    Router::new()
        .route("/api/v1/me", get(get_current_user))
        .route("/api/v1/rollouts/{name}/permissions", get(get_permissions))
        .route("/api/v1/actions", post(post_action))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
}

async fn get_current_user(user_client: Option<Extension<HubClient>>) -> Result<Json<CurrentUser>, ErrorResponse> {
    let Some(Extension(hub)) = user_client else { return Ok(Json(CurrentUser { user: None })) };
    let user = hub.username().await.map_err(|error| (StatusCode::UNAUTHORIZED, format!("{error:#}")))?;
    Ok(Json(CurrentUser { user: Some(user) }))
}

/// Returns the verbs that the user has on a rollout.
async fn get_permissions(
    user_client: Option<Extension<HubClient>>,
    Path(name): Path<String>,
) -> Result<Json<Vec<&'static str>>, ErrorResponse> {
    let Some(Extension(hub)) = user_client else { return Ok(Json(Vec::new())) };
    let bad_gateway = |error: anyhow::Error| (StatusCode::BAD_GATEWAY, format!("{error:#}"));
    let scopes = Scopes::from_rollout(&hub.rollout_for_action(&name).await.map_err(bad_gateway)?);
    let mut verbs = Vec::new();
    for verb in VERBS {
        if hub.can_in_scopes(verb, &scopes).await.map_err(bad_gateway)? {
            verbs.push(verb);
        }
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
    let message = Box::pin(perform_action(&hub, body))
        .await
        .map_err(|error| (StatusCode::UNPROCESSABLE_ENTITY, format!("{error:#}")))?;
    Ok(Json(ActionResponse { message }))
}

async fn perform_action(hub: &HubClient, body: ActionBody) -> Result<String> {
    let ActionBody { rollout: name, button, run, step, stage, revision, uninstall, reason, payload } = body;
    let revision = revision.as_deref();
    let request = match button {
        Button::Pause => return pause::set_paused(hub, &name, true).await,
        Button::Continue => return pause::resume(hub, &name).await,
        Button::Undo => {
            let payload = payload.context("undo requires a payload")?;
            ensure!(crds::parsed_size(payload.get().as_bytes()) <= MAX_PARSED_BYTES, "the payload is too large");
            let payload: FullPayload = serde_json::from_str(payload.get()).context("invalid payload")?;
            Box::pin(undo::write_payload(hub, hub.rollout(&name).await?, &payload)).await?;
            return Ok(format!("clusterscoperollout/{name} spec restored to the earlier revision"));
        }
        Button::Approve => {
            ActionRequest::Approve { stage: Some(stage.as_deref().unwrap_or_default()), step: Some(step), revision }
        }
        Button::Rollback => {
            ActionRequest::Rollback { revision: Some(revision.context("rollback requires a revision")?), uninstall }
        }
        Button::Expedite => {
            ActionRequest::Expedite { revision: Some(revision.context("expedite requires a revision")?) }
        }
        Button::Abort => ActionRequest::Abort { revision },
        // On the latest run, a retry is for the revision of the spec, which may not have started.
        Button::Retry => ActionRequest::Retry { catch_up: false, revision: None },
        Button::Resume if hub.rollout_for_action(&name).await?.spec.paused => return pause::resume(hub, &name).await,
        Button::Resume => ActionRequest::Resume { revision },
    };
    // The dashboard may be stale, and the action must not apply to a different run.
    let (created_action, version) = action::create_action(hub, &name, request, Some(run), &reason).await?;
    let latest_action = action::wait_for_outcome(hub, created_action, OUTCOME_TIMEOUT).await?;
    if action::outcome(&latest_action).0 == ActionOutcome::Rejected {
        bail!(action::format_outcome(&latest_action, &version));
    }
    Ok(action::format_outcome(&latest_action, &version))
}
