//! The buttons of the dashboard: what a person may do to a rollout, and doing it.
//!
//! Whoever serves the page says in each request's extensions who the person is, as a [`Hub`] with that person's
//! credentials. A request without one may look, if it came this far, and do nothing.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use axum::extract::{DefaultBodyLimit, Path};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use crds::{ActionOutcome, FullPayload, Places};
use serde::{Deserialize, Serialize};

use crate::act::{self, Deed};
use crate::{Hub, pause, undo};

/// Header that the page sends with what it wants to be done. A foreign page can't, unless the server allowed it.
pub const PAGE_HEADER: &str = "x-rollout-page";
/// The verbs that the buttons need in the places of the rollout.
const VERBS: [&str; 5] = ["deploy", "approve", "abort", "retry", "resume"];
/// The time to wait for the outcome of an action; then the page says that it is pending.
const PATIENCE: Duration = Duration::from_secs(10);
/// Largest body: an undo brings a payload along, of at most a megabyte.
const MAX_BODY_BYTES: usize = 2 * 1024 * 1024;

/// The reason why something was not done, in words for the person.
type PressRefusal = (StatusCode, String);

/// The person who looks at the page.
#[derive(Debug, Serialize)]
struct Me {
    /// The user's name, as the API server knows it; none: nobody is logged in.
    user: Option<String>,
}

/// The button that was pressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
enum Button {
    Approve,
    Abort,
    Retry,
    Resume,
    Pause,
    Continue,
    Undo,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ButtonPress {
    rollout: String,
    button: Button,
    /// Run and step that the person saw.
    run: i64,
    step: i32,
    #[serde(default)]
    why: String,
    /// The payload to go back to, for an undo.
    #[serde(default)]
    payload: Option<FullPayload>,
}

#[derive(Debug, Serialize)]
struct PressAnswer {
    message: String,
}

/// The routes, which find the person in the extensions.
pub fn routes() -> Router {
    Router::new()
        .route("/api/v1/me", get(me))
        .route("/api/v1/rollouts/{name}/rights", get(rights))
        .route("/api/v1/press", post(press))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
}

async fn me(person: Option<Extension<Hub>>) -> Result<Json<Me>, PressRefusal> {
    let Some(Extension(hub)) = person else { return Ok(Json(Me { user: None })) };
    let user = hub.who().await.map_err(|error| (StatusCode::UNAUTHORIZED, format!("{error:#}")))?;
    Ok(Json(Me { user: Some(user) }))
}

/// The verbs that the person has on a rollout.
async fn rights(
    person: Option<Extension<Hub>>,
    Path(name): Path<String>,
) -> Result<Json<Vec<&'static str>>, PressRefusal> {
    let Some(Extension(hub)) = person else { return Ok(Json(Vec::new())) };
    let unanswered = |error: anyhow::Error| (StatusCode::BAD_GATEWAY, format!("{error:#}"));
    let places = Places::of(&hub.rollout(&name).await.map_err(unanswered)?.spec);
    let mut verbs = Vec::new();
    for verb in VERBS {
        if hub.may_in(verb, &places).await.map_err(unanswered)? {
            verbs.push(verb);
        }
    }
    // Pause, its end and undo change the rollout itself.
    if !hub.may("patch", Some(&name)).await.map_err(unanswered)? {
        verbs.retain(|verb| *verb != "deploy");
    }
    Ok(Json(verbs))
}

async fn press(
    person: Option<Extension<Hub>>,
    headers: HeaderMap,
    Json(pressed): Json<ButtonPress>,
) -> Result<Json<PressAnswer>, PressRefusal> {
    if !headers.contains_key(PAGE_HEADER) {
        return Err((
            StatusCode::FORBIDDEN,
            format!("only the page itself may do that: header {PAGE_HEADER} is missing"),
        ));
    }
    let Some(Extension(hub)) = person else {
        return Err((
            StatusCode::UNAUTHORIZED,
            "log in first, or open the page by kubectl clusterrollout dashboard".into(),
        ));
    };
    let message = act(&hub, pressed).await.map_err(|error| (StatusCode::UNPROCESSABLE_ENTITY, format!("{error:#}")))?;
    Ok(Json(PressAnswer { message }))
}

async fn act(hub: &Hub, pressed: ButtonPress) -> Result<String> {
    let ButtonPress { rollout: name, button, run, step, why, payload } = pressed;
    let rollout = hub.rollout(&name).await?;
    let at = rollout.status.as_ref().map_or((0, 0), |status| (status.run, status.step));
    let deed = match button {
        Button::Pause => return pause::set(hub, &name, true).await,
        Button::Continue => return pause::end(hub, &name).await,
        Button::Undo => {
            let payload = payload.context("nobody said what to go back to")?;
            undo::write(hub, rollout, &payload).await?;
            return Ok(format!("{name}: its specification has the earlier payload again"));
        }
        // Who has looked away for a minute would do it to another run.
        _ if at.0 != run => bail!("run {run} was meant, but {name} is at run {} by now: nothing was done", at.0),
        Button::Approve => Deed::Approve { step: Some(step) },
        Button::Abort => Deed::Abort,
        Button::Retry => Deed::Retry { catch_up: false },
        Button::Resume => Deed::Resume,
    };
    let created = act::create(hub, &name, deed, &why).await?;
    let seen = act::follow(hub, created, PATIENCE).await?;
    if act::outcome(&seen).0 == ActionOutcome::Refused {
        bail!(act::words(&seen));
    }
    Ok(act::words(&seen))
}
