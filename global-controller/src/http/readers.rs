//! Programs that read this controller's figures: each shows a token of the hub, which is asked whether it may `get` the
//! path, as Kubernetes' own components do. Figures name every member and rollout.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use crds::short_sha256;
use kube::Config;
use people::UnknownUser;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::login::{bearer, failure, hub_as};

/// The time for which a yes of the hub counts.
const KNOWN_FOR: Duration = Duration::from_mins(1);
/// The time for which it counts when the hub can't be asked: figures are needed most in a bad night.
const TRUSTED_FOR: Duration = Duration::from_hours(24);
/// Tokens that are known at a time.
const MAX_KNOWN: usize = 100;
/// Unknown tokens that the hub is asked about side by side.
const ASKED_AT_ONCE: usize = 4;
/// The time that the hub has for its answer: half of what Prometheus gives a scrape.
const DEADLINE: Duration = Duration::from_secs(5);

/// The check of programs that read figures.
pub(crate) struct Readers {
    /// The hub's address.
    hub: Config,
    /// The times at which the hub last said yes, by hash of token and path.
    known: Mutex<BTreeMap<String, Instant>>,
    turns: Semaphore,
}

impl Readers {
    pub fn new(hub: Config) -> Arc<Self> {
        Arc::new(Self { hub, known: Mutex::default(), turns: Semaphore::new(ASKED_AT_ONCE) })
    }

    async fn check(&self, token: &str, path: &str) -> Result<(), (StatusCode, String)> {
        let key = short_sha256(&format!("{path} {token}"));
        let age = |known: &BTreeMap<String, Instant>| known.get(&key).map(Instant::elapsed);
        if age(&self.known()).is_some_and(|age| age < KNOWN_FOR) {
            return Ok(());
        }
        let asked = async {
            // Nobody closes it.
            let _turn = self.turns.acquire().await;
            hub_as(&self.hub, token)?.may_read(path).await
        };
        match timeout(DEADLINE, asked).await.unwrap_or_else(|late| Err(late.into())) {
            Ok(true) => {
                let mut known = self.known();
                known.retain(|_, at| at.elapsed() < TRUSTED_FOR);
                if known.len() < MAX_KNOWN {
                    known.insert(key, Instant::now());
                }
                Ok(())
            }
            Ok(false) => {
                self.known().remove(&key);
                let why = format!(
                    "the token's user may not read {path}: give it a role with nonResourceURLs [{path}] and the verb get"
                );
                Err((StatusCode::FORBIDDEN, why))
            }
            Err(error) if error.is::<UnknownUser>() => {
                self.known().remove(&key);
                Err(failure(&error))
            }
            Err(_) if age(&self.known()).is_some_and(|age| age < TRUSTED_FOR) => Ok(()),
            Err(error) => Err(failure(&error)),
        }
    }

    fn known(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Instant>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Refuses programs that may not read the path.
pub(super) async fn check(State(readers): State<Arc<Readers>>, request: Request, next: Next) -> Response {
    let Some(token) = bearer(request.headers()).map(str::to_owned) else {
        let why = "show a token of the hub (Authorization: Bearer), or set operations.login to false";
        return (StatusCode::UNAUTHORIZED, why).into_response();
    };
    match readers.check(&token, request.uri().path()).await {
        Ok(()) => next.run(request).await,
        Err(refused) => refused.into_response(),
    }
}

#[cfg(test)]
#[path = "readers_test.rs"]
mod tests;
