//! Decides whose series a caller may read, by the verb that admission requires for the queries of a rollout (rule 46).

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::time::Duration;

use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::StatusCode;
use axum::http::request::Parts;
use crds::NAMESPACES_RESOURCE;
use parking_lot::Mutex;
use rollout_client::HubClient;
use tokio::time::Instant;

use crate::server::ErrorResponse;
use crate::server::auth::login::{Session, auth_error_response};
use crate::server::guard::is_local;

/// How long an access review is reused, as is the check of a token. A replay sends thousands of queries in a minute.
const REVIEW_TTL: Duration = Duration::from_secs(30);
/// Maximum number of cached reviews. A replay needs two.
const MAX_REVIEWS: usize = 2_000;
/// Maximum number of namespaces in one query, as in one rollout. Each needs a review.
const MAX_NAMESPACES: usize = 16;

/// The sender of a request.
pub(super) enum Caller {
    /// A user with a hub token, who has the permissions of that token on any port.
    User { token_hash: String, hub: HubClient },
    /// A port-forward without a token, which the hub has authorized.
    PortForward,
}

impl Caller {
    fn identify(Parts { extensions, headers, .. }: &Parts) -> Result<Self, ErrorResponse> {
        if let Some((session, hub)) = extensions.get::<Session>().zip(extensions.get::<HubClient>()) {
            return Ok(Self::User { token_hash: session.token_hash(), hub: hub.clone() });
        }
        match extensions.get::<ConnectInfo<SocketAddr>>() {
            Some(ConnectInfo(peer)) if is_local(*peer, headers) => Ok(Self::PortForward),
            _ => Err((StatusCode::UNAUTHORIZED, "a replay requires a login".to_owned())),
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = ErrorResponse;

    fn from_request_parts(parts: &mut Parts, _: &S) -> impl Future<Output = Result<Self, ErrorResponse>> + Send {
        std::future::ready(Self::identify(parts))
    }
}

/// The recent access reviews, by the hash of the token and the namespace.
#[derive(Default)]
pub(super) struct Permissions(Mutex<HashMap<(String, String), (Instant, bool)>>);

impl Permissions {
    /// Returns true if the caller may send any query to a source that is restricted to the `allowed` namespaces, or to none.
    pub async fn is_administrator(
        &self,
        caller: &Caller,
        allowed: Option<&BTreeSet<String>>,
    ) -> Result<bool, ErrorResponse> {
        match caller {
            Caller::PortForward if allowed.is_none() => Ok(true),
            _ => self.may_deploy(caller, "*").await,
        }
    }

    /// Fails unless there are namespaces, the caller may deploy in each, and the source is `allowed` for each.
    pub async fn require_namespaces(
        &self,
        caller: &Caller,
        namespaces: &BTreeSet<String>,
        allowed: Option<&BTreeSet<String>>,
    ) -> Result<(), ErrorResponse> {
        let denied = |message: String| Err((StatusCode::FORBIDDEN, message));
        if namespaces.is_empty() {
            return denied("replaying all namespaces requires the deploy verb on all of them; name one with -n".into());
        }
        if namespaces.len() > MAX_NAMESPACES {
            return denied(format!("the query reads {} namespaces, maximum {MAX_NAMESPACES}", namespaces.len()));
        }
        for namespace in namespaces {
            if !self.may_deploy(caller, namespace).await? {
                return denied(format!("replaying namespace {namespace} requires the deploy verb on it"));
            }
            if allowed.is_some_and(|allowed| !allowed.contains(namespace)) {
                return denied(format!("the Prometheus source is restricted to namespaces other than {namespace}"));
            }
        }
        Ok(())
    }

    async fn may_deploy(&self, caller: &Caller, namespace: &str) -> Result<bool, ErrorResponse> {
        let Caller::User { token_hash, hub } = caller else {
            let message = "the Prometheus source is restricted to namespaces: querying it requires a login";
            return Err((StatusCode::UNAUTHORIZED, message.to_owned()));
        };
        let key = (token_hash.clone(), namespace.to_owned());
        let cached = self.0.lock().get(&key).copied();
        if let Some((_, is_allowed)) = cached.filter(|(reviewed_at, _)| reviewed_at.elapsed() < REVIEW_TTL) {
            return Ok(is_allowed);
        }
        let review = hub.can_in_scope("deploy", NAMESPACES_RESOURCE, namespace).await;
        let is_allowed = review.map_err(|error| auth_error_response(&error))?;
        let mut reviews = self.0.lock();
        reviews.retain(|_, (reviewed_at, _)| reviewed_at.elapsed() < REVIEW_TTL);
        // Denials of made-up namespaces must leave room for the reviews of real replays.
        let limit = if is_allowed || namespace == "*" { MAX_REVIEWS } else { MAX_REVIEWS / 2 };
        if reviews.len() < limit {
            reviews.insert(key, (Instant::now(), is_allowed));
        }
        Ok(is_allowed)
    }
}
