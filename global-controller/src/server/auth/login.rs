//! Authentication and authorization for the dashboard.
//!
//! Both are delegated to the hub API server. The user's token is sent to the hub, and hub RBAC determines what the user
//! may see and do. The token is persisted only in a cookie in the user's browser.
//!
//! No login is required on loopback. It is only reachable through `kubectl port-forward`, which the hub has already
//! authorized.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{Extensions, HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{AppendHeaders, IntoResponse, Response};
use axum::{Json, Router, routing};
use crds::short_sha256;
use kube::Config;
use parking_lot::{Mutex, MutexGuard};
use rollout_client::{HubClient, UnauthenticatedError};
use serde::Deserialize;
use tokio::time::Instant;

use super::review_queue::{Caller, ReviewQueue};
use super::visibility::{Grants, REQUIREMENT, Visibility};
use crate::cache::SharedHub;
use crate::server::dashboard;

/// Name of the cookie that holds the token.
const TOKEN_COOKIE: &str = "rollout-token";
/// Name of a script-readable cookie that lets the dashboard know when to offer logout.
const LOGGED_IN_COOKIE: &str = "rollout-logged-in";
/// Cookie lifetime in seconds. The token may expire sooner.
const COOKIE_SECONDS: u32 = 12 * 3_600;
/// How long the result of a token check is cached.
const TOKEN_CACHE_TTL: Duration = Duration::from_secs(30);
/// Maximum number of cached tokens. Larger than any realistic number of dashboard users.
const MAX_CACHED_TOKENS: usize = 2_000;
/// Maximum number of cached tokens at which a denial is still cached. Made-up tokens must leave room for valid ones.
const MAX_CACHED_DENIALS: usize = MAX_CACHED_TOKENS / 2;
/// Maximum number of concurrent token checks against the hub, for known tokens and for unknown ones.
const MAX_CONCURRENT_CHECKS: usize = 16;
/// Paths that need no login, in addition to the static files: login, current user and current leader.
const PUBLIC_PATHS: [&str; 3] = ["/api/v1/login", "/api/v1/me", "/api/v1/leader"];

/// Authenticates requests to the dashboard listener.
#[derive(Clone)]
pub(crate) struct Authenticator {
    /// Connection settings for the hub.
    hub_config: Arc<Config>,
    /// The rollouts, whose scopes decide who sees them.
    hub: Arc<SharedHub>,
    /// Whether a token is required.
    login_required: bool,
    cache: Arc<Mutex<BTreeMap<String, (Instant, AuthDecision)>>>,
    /// When the hub last accepted each token, by hash. Outlives the cache, so that a user who returns to an open page
    /// does not wait behind made-up tokens. It grants no access.
    known_tokens: Arc<Mutex<BTreeMap<String, Instant>>>,
    reviews: Arc<ReviewQueue>,
}

/// The result of checking a token against the hub.
#[derive(Clone)]
enum AuthDecision {
    /// The token is valid and the user may see these rollouts.
    Allowed(HubClient, Arc<Grants>, Username),
    Denied(StatusCode, String),
}

/// The name that the hub gives the user. A request without a token, through a port-forward or a proxy, has none.
#[derive(Clone)]
pub(crate) struct Username(pub Arc<str>);

/// A user's session, used to revalidate responses that outlive the token cache.
#[derive(Clone)]
pub(crate) struct Session {
    authenticator: Authenticator,
    token: String,
    visibility: Visibility,
}

impl Session {
    /// Identifies the token without revealing it. Two tokens of one user can have different groups.
    pub fn token_hash(&self) -> String {
        short_sha256(&self.token)
    }

    /// Resolves when the token becomes invalid or its visibility changes. A hub outage does not end the session.
    pub async fn wait_until_invalid(self) {
        loop {
            tokio::time::sleep(TOKEN_CACHE_TTL).await;
            if !self.is_valid().await {
                return;
            }
        }
    }

    async fn is_valid(&self) -> bool {
        match self.authenticator.check_token(&self.token, Caller::Known).await {
            AuthDecision::Allowed(_, grants, _) => grants.resolve(&self.authenticator.hub) == self.visibility,
            AuthDecision::Denied(status, _) => status.is_server_error(),
        }
    }
}

#[derive(Deserialize)]
struct LoginRequest {
    token: String,
}

impl Authenticator {
    /// Creates an authenticator that checks tokens against this hub.
    pub fn new(hub_config: Config, hub: Arc<SharedHub>, login_required: bool) -> Self {
        Self {
            hub_config: Arc::new(hub_config),
            hub,
            login_required,
            cache: Arc::default(),
            known_tokens: Arc::default(),
            reviews: Arc::new(ReviewQueue::new(MAX_CONCURRENT_CHECKS)),
        }
    }

    /// Returns the login and logout routes.
    pub fn routes(&self) -> Router {
        let handlers = routing::post(log_in).delete(log_out);
        Router::new().route("/api/v1/login", handlers).with_state(self.clone())
    }

    async fn check_token(&self, token: &str, caller: Caller) -> AuthDecision {
        let hash = short_sha256(token);
        let now = Instant::now();
        if let Some((_, decision)) =
            self.cache().get(&hash).filter(|(checked_at, _)| now.duration_since(*checked_at) < TOKEN_CACHE_TTL)
        {
            return decision.clone();
        }
        let caller = if self.known_tokens.lock().contains_key(&hash) { Caller::Known } else { caller };
        let _permit = match self.reviews.acquire(caller).await {
            Ok(permit) => permit,
            Err(error) => return AuthDecision::Denied(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        };
        let decision = self.review_token(token).await;
        self.update_known_tokens(&hash, &decision);
        let mut cache = self.cache();
        cache.retain(|_, (checked_at, _)| now.duration_since(*checked_at) < TOKEN_CACHE_TTL);
        let limit = if matches!(decision, AuthDecision::Allowed(..)) { MAX_CACHED_TOKENS } else { MAX_CACHED_DENIALS };
        if cache.len() < limit {
            cache.insert(hash, (now, decision.clone()));
        }
        decision
    }

    fn update_known_tokens(&self, hash: &str, decision: &AuthDecision) {
        let mut known_tokens = self.known_tokens.lock();
        match decision {
            AuthDecision::Allowed(..) => drop(known_tokens.insert(hash.to_owned(), Instant::now())),
            // A hub outage says nothing about the token.
            AuthDecision::Denied(status, _) if status.is_server_error() => {}
            AuthDecision::Denied(..) => drop(known_tokens.remove(hash)),
        }
        if known_tokens.len() > MAX_CACHED_TOKENS
            && let Some(oldest) = known_tokens.values().min().copied()
        {
            known_tokens.retain(|_, accepted_at| *accepted_at > oldest);
        }
    }

    async fn review_token(&self, token: &str) -> AuthDecision {
        let hub_client = match hub_client_with_token(&self.hub_config, token) {
            Ok(hub_client) => hub_client,
            Err(error) => return AuthDecision::Denied(StatusCode::BAD_REQUEST, format!("malformed token: {error}")),
        };
        match async { anyhow::Ok((hub_client.username().await?, Grants::of_user(&hub_client).await?)) }.await {
            Ok((user, Some(grants))) => AuthDecision::Allowed(hub_client, Arc::new(grants), Username(user.into())),
            Ok((user, None)) => {
                let message = format!("user \"{user}\" cannot view rollouts: {REQUIREMENT}");
                AuthDecision::Denied(StatusCode::FORBIDDEN, message)
            }
            Err(error) => {
                let (status, message) = auth_error_response(&error);
                AuthDecision::Denied(status, message)
            }
        }
    }

    fn cache(&self) -> MutexGuard<'_, BTreeMap<String, (Instant, AuthDecision)>> {
        self.cache.lock()
    }
}

/// Adds the user's hub client, name, grants, visibility and session to the request extensions, or rejects the request.
pub(crate) async fn authenticate(
    State(authenticator): State<Authenticator>,
    mut request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path();
    let is_public = PUBLIC_PATHS.contains(&path) || dashboard::is_static_file(path);
    let caller = Caller::unknown(request.extensions());
    let decision_and_token = match token(request.headers()) {
        Some(token) => Some((authenticator.check_token(&token, caller).await, token)),
        None => None,
    };
    match decision_and_token {
        Some((AuthDecision::Allowed(hub_client, grants, username), token)) => {
            let visibility = grants.resolve(&authenticator.hub);
            if !is_public && !visibility.allows_path(path) {
                let message = format!("you cannot view the requested rollouts, or they do not exist: {REQUIREMENT}");
                return (StatusCode::FORBIDDEN, message).into_response();
            }
            let extensions = request.extensions_mut();
            extensions.insert(hub_client);
            extensions.insert(username);
            extensions.insert(visibility.clone());
            extensions.insert(grants);
            extensions.insert(Session { authenticator, token, visibility });
        }
        Some((AuthDecision::Denied(status, message), _)) if !is_public => return (status, message).into_response(),
        None if !authenticator.login_required => {
            request.extensions_mut().insert(Visibility::All);
            request.extensions_mut().insert(Arc::new(Grants::All));
        }
        None if !is_public => {
            return (StatusCode::UNAUTHORIZED, "login required: provide a token for the hub cluster").into_response();
        }
        _ => {}
    }
    next.run(request).await
}

/// Maps a failed token check to a response. A hub outage must not be reported as an invalid token.
pub(crate) fn auth_error_response(error: &anyhow::Error) -> (StatusCode, String) {
    if error.is::<UnauthenticatedError>() {
        (StatusCode::UNAUTHORIZED, format!("the hub rejected the token: {error:#}"))
    } else {
        (StatusCode::BAD_GATEWAY, format!("hub request failed: {error:#}"))
    }
}

/// Returns a hub client that authenticates with `token` only. Any credentials in `config` are dropped.
pub(crate) fn hub_client_with_token(config: &Config, token: &str) -> Result<HubClient, kubeconfig::Error> {
    Ok(HubClient::new(kubeconfig::connect_with_token(config, token)?.build()))
}

/// Returns the bearer token from the `Authorization` header.
pub(crate) fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    headers.get(header::AUTHORIZATION)?.to_str().ok()?.strip_prefix("Bearer ")
}

/// Returns the token from the `Authorization` header, as set by a proxy, or else from the login cookie.
fn token(headers: &HeaderMap) -> Option<String> {
    let lines = headers.get_all(header::COOKIE).into_iter().filter_map(|line| line.to_str().ok());
    let cookie = || {
        lines
            .flat_map(|line| line.split(';'))
            .find_map(|pair| pair.trim().strip_prefix(TOKEN_COOKIE)?.strip_prefix('='))
    };
    bearer_token(headers).or_else(cookie).map(str::to_owned).filter(|token| !token.is_empty())
}

async fn log_in(
    State(authenticator): State<Authenticator>,
    extensions: Extensions,
    Json(LoginRequest { token }): Json<LoginRequest>,
) -> Response {
    let token = token.trim();
    // Allow only the characters of a bearer token. Others, such as `;`, could inject cookie attributes.
    let is_well_formed =
        !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte));
    if !is_well_formed {
        return (StatusCode::BAD_REQUEST, "malformed token").into_response();
    }
    match authenticator.check_token(token, Caller::unknown(&extensions)).await {
        AuthDecision::Denied(status, message) => (status, message).into_response(),
        AuthDecision::Allowed(..) => cookie_response(token, COOKIE_SECONDS),
    }
}

async fn log_out() -> Response {
    cookie_response("", 0)
}

fn cookie_response(token: &str, seconds: u32) -> Response {
    let attributes = format!("Path=/; Secure; SameSite=Strict; Max-Age={seconds}");
    let cookies =
        [format!("{TOKEN_COOKIE}={token}; HttpOnly; {attributes}"), format!("{LOGGED_IN_COOKIE}=1; {attributes}")];
    (StatusCode::NO_CONTENT, AppendHeaders(cookies.map(|cookie| (header::SET_COOKIE, cookie)))).into_response()
}

#[cfg(test)]
#[path = "login_test.rs"]
mod login_test;

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn token_is_read_only_from_the_bearer_header_or_login_cookie() {
        let token_with_header = |name: header::HeaderName, value: &str| {
            token(&[(name, HeaderValue::from_str(value).unwrap())].into_iter().collect())
        };
        assert_eq!(token_with_header(header::AUTHORIZATION, "Bearer abc"), Some("abc".to_owned()));
        assert_eq!(token_with_header(header::AUTHORIZATION, "Basic abc"), None);
        assert_eq!(token_with_header(header::COOKIE, "theme=dark; rollout-token=a.b=; x=1"), Some("a.b=".to_owned()));
        assert_eq!(token_with_header(header::COOKIE, "rollout-tokens=abc"), None);
        assert_eq!(token_with_header(header::COOKIE, "rollout-token="), None);
    }
}
