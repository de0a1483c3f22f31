//! The login: who looks at the page, and whether they may.
//!
//! People prove themselves to the hub's API server, not to us: whatever they show, a token of theirs, goes there, and what
//! they may see and do is what it allows them. Nothing of it is kept but a cookie in their own browser.
//!
//! On loopback nobody has to log in: only `kubectl port-forward` leads there, for which the hub has checked a right.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{AppendHeaders, IntoResponse, Response};
use axum::{Json, Router, routing};
use crds::short_sha256;
use kube::config::AuthInfo;
use kube::{Client, Config};
use people::{Hub, UnknownUser};
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::dashboard;
use super::sight::Sight;

/// Name of the cookie with the token.
const COOKIE: &str = "rollout-token";
/// Name of a cookie that scripts may read, by which the page knows that there is somebody to log out.
const LOGGED_IN_COOKIE: &str = "rollout-logged-in";
/// Seconds for which a browser keeps it; the token may end sooner.
const COOKIE_SECONDS: u32 = 12 * 3_600;
/// The time for which an answer of the hub about a token counts.
const KNOWN_FOR: Duration = Duration::from_secs(30);
/// The most tokens that are cached: more than a dashboard has users.
const MAX_KNOWN: usize = 2_000;
/// Unknown tokens that the hub is asked about side by side.
const ASKED_AT_ONCE: usize = 16;
/// The paths that need no login, beside the page itself, which asks for one: who looks, and which replica leads.
const OPEN: [&str; 3] = ["/api/v1/login", "/api/v1/me", "/api/v1/leader"];

/// The check of each request of people.
#[derive(Clone)]
pub(crate) struct Login {
    /// The hub's address.
    hub: Arc<Config>,
    /// True if nobody may look without a token.
    required: bool,
    known: Arc<Mutex<BTreeMap<String, (Instant, Verdict)>>>,
    turns: Arc<Semaphore>,
}

/// The hub's answer about a token.
#[derive(Clone)]
enum Verdict {
    /// The person may see these rollouts.
    Welcome(Hub, Sight),
    Refused(StatusCode, String),
}

/// The login of one person, for an answer that lasts longer than a verdict.
#[derive(Clone)]
pub(super) struct Session {
    login: Login,
    token: String,
    sight: Sight,
}

impl Session {
    /// Returns when the token has ended, or shows other rollouts than before. A hub that is away ends nothing.
    pub async fn ended(self) {
        loop {
            tokio::time::sleep(KNOWN_FOR).await;
            if !self.lasts().await {
                return;
            }
        }
    }

    async fn lasts(&self) -> bool {
        match self.login.judge(&self.token).await {
            Verdict::Welcome(_, sight) => sight == self.sight,
            Verdict::Refused(status, _) => status.is_server_error(),
        }
    }
}

#[derive(Deserialize)]
struct Credentials {
    token: String,
}

impl Login {
    /// Asks the hub at this address.
    pub fn new(hub: Config, required: bool) -> Self {
        Self { hub: Arc::new(hub), required, known: Arc::default(), turns: Arc::new(Semaphore::new(ASKED_AT_ONCE)) }
    }

    /// The routes by which people log in and out.
    pub fn routes(&self) -> Router {
        let entrance = routing::post(log_in).delete(log_out);
        Router::new().route("/api/v1/login", entrance).with_state(self.clone())
    }

    async fn judge(&self, token: &str) -> Verdict {
        let hash = short_sha256(token);
        let now = Instant::now();
        if let Some((_, verdict)) = self.known().get(&hash).filter(|(at, _)| now.duration_since(*at) < KNOWN_FOR) {
            return verdict.clone();
        }
        let Ok(_turn) = self.turns.acquire().await else {
            // The semaphore is never closed.
            return Verdict::Refused(StatusCode::SERVICE_UNAVAILABLE, "the controller is stopping".to_owned());
        };
        let verdict = self.ask(token).await;
        let mut known = self.known();
        known.retain(|_, (at, _)| now.duration_since(*at) < KNOWN_FOR);
        if known.len() < MAX_KNOWN {
            known.insert(hash, (now, verdict.clone()));
        }
        verdict
    }

    async fn ask(&self, token: &str) -> Verdict {
        let hub = match hub_as(&self.hub, token) {
            Ok(hub) => hub,
            Err(error) => return Verdict::Refused(StatusCode::BAD_REQUEST, format!("this is no token: {error}")),
        };
        match async { anyhow::Ok((hub.who().await?, Sight::of(&hub).await?)) }.await {
            Ok((_, Some(sight))) => Verdict::Welcome(hub, sight),
            Ok((who, None)) => {
                let why = format!("user \"{who}\" may not see rollouts: ask for the verb get on clusterscoperollouts");
                Verdict::Refused(StatusCode::FORBIDDEN, why)
            }
            Err(error) => {
                let (status, why) = failure(&error);
                Verdict::Refused(status, why)
            }
        }
    }

    fn known(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, (Instant, Verdict)>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Puts the person, their sight and their session into the request's extensions, or refuses the request.
pub(crate) async fn check(State(login): State<Login>, mut request: Request, next: Next) -> Response {
    let path = request.uri().path();
    let is_open = OPEN.contains(&path) || dashboard::is_file(path);
    let judged = match token(request.headers()) {
        Some(token) => Some((login.judge(&token).await, token)),
        None => None,
    };
    match judged {
        Some((Verdict::Welcome(_, sight), _)) if !is_open && !sight.admits(path) => {
            let why = "this is about rollouts that you may not see: ask for the verb get on clusterscoperollouts";
            return (StatusCode::FORBIDDEN, why).into_response();
        }
        Some((Verdict::Welcome(hub, sight), token)) => {
            let extensions = request.extensions_mut();
            extensions.insert(hub);
            extensions.insert(sight.clone());
            extensions.insert(Session { login, token, sight });
        }
        Some((Verdict::Refused(status, why), _)) if !is_open => return (status, why).into_response(),
        None if !login.required => drop(request.extensions_mut().insert(Sight::All)),
        None if !is_open => {
            return (StatusCode::UNAUTHORIZED, "log in first, with a token of yours for the hub").into_response();
        }
        _ => {}
    }
    next.run(request).await
}

/// The answer to somebody whose token the hub gave no verdict on. An outage must not look like a wrong token.
pub(super) fn failure(error: &anyhow::Error) -> (StatusCode, String) {
    if error.is::<UnknownUser>() {
        (StatusCode::UNAUTHORIZED, format!("the hub doesn't take this token: {error:#}"))
    } else {
        (StatusCode::BAD_GATEWAY, format!("the hub can't be asked: {error:#}"))
    }
}

/// The hub as the holder of a token may see it; whatever rights the configuration has are left out.
pub(super) fn hub_as(config: &Config, token: &str) -> kube::Result<Hub> {
    let mut config = config.clone();
    config.auth_info = AuthInfo { token: Some(token.to_owned().into()), ..AuthInfo::default() };
    Ok(Hub::new(Client::try_from(config)?))
}

/// The token in the header for it.
pub(super) fn bearer(headers: &HeaderMap) -> Option<&str> {
    headers.get(header::AUTHORIZATION)?.to_str().ok()?.strip_prefix("Bearer ")
}

/// The token in a header, as a proxy passes it on, or in our cookie.
fn token(headers: &HeaderMap) -> Option<String> {
    let lines = headers.get_all(header::COOKIE).into_iter().filter_map(|line| line.to_str().ok());
    let cookie =
        || lines.flat_map(|line| line.split(';')).find_map(|one| one.trim().strip_prefix(COOKIE)?.strip_prefix('='));
    bearer(headers).or_else(cookie).map(str::to_owned).filter(|token| !token.is_empty())
}

async fn log_in(State(login): State<Login>, Json(Credentials { token }): Json<Credentials>) -> Response {
    let token = token.trim();
    // Other characters could add attributes to the cookie.
    let is_sound =
        !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte));
    if !is_sound {
        return (StatusCode::BAD_REQUEST, "this is no token").into_response();
    }
    match login.judge(token).await {
        Verdict::Refused(status, why) => (status, why).into_response(),
        Verdict::Welcome(..) => cookies(token, COOKIE_SECONDS),
    }
}

async fn log_out() -> Response {
    cookies("", 0)
}

fn cookies(token: &str, seconds: u32) -> Response {
    let common = format!("Path=/; Secure; SameSite=Strict; Max-Age={seconds}");
    let both = [format!("{COOKIE}={token}; HttpOnly; {common}"), format!("{LOGGED_IN_COOKIE}=1; {common}")];
    (StatusCode::NO_CONTENT, AppendHeaders(both.map(|cookie| (header::SET_COOKIE, cookie)))).into_response()
}

#[cfg(test)]
#[path = "login_test.rs"]
mod login_test;

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn a_token_is_found_in_a_header_or_in_our_cookie_alone() {
        let with = |name: header::HeaderName, value: &str| {
            token(&[(name, HeaderValue::from_str(value).unwrap())].into_iter().collect())
        };
        assert_eq!(with(header::AUTHORIZATION, "Bearer abc"), Some("abc".to_owned()));
        assert_eq!(with(header::AUTHORIZATION, "Basic abc"), None);
        assert_eq!(with(header::COOKIE, "theme=dark; rollout-token=a.b=; x=1"), Some("a.b=".to_owned()));
        assert_eq!(with(header::COOKIE, "rollout-tokens=abc"), None);
        assert_eq!(with(header::COOKIE, "rollout-token="), None);
    }
}
