//! Lets an agent make one connection attempt at a time, with one backoff for all of its requests.
//!
//! An HTTP client opens a connection for every request that finds none. After a restart of the controller, each retry loop of
//! each agent would start its own TLS handshakes, and together they would keep any from finishing.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{Client, ClientBuilder, RequestBuilder, Response};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use tower::BoxError;
use tower::util::MapFutureLayer;

/// Timeout for connecting. A handshake takes two round trips, which is under a second even between continents.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for connecting grows to this while all replicas fail. They may be overloaded, and an abandoned handshake
/// wastes their work. gRPC waits as long.
const MAX_CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of failures of every replica before the timeout grows. One URL can be a load balancer with a dead backend.
const FAILURES_BEFORE_GROWTH: u32 = 2;
/// How long a new connection may take to respond before other attempts start. The task that opened it may be suspended.
const RESPONSE_ALLOWANCE: Duration = Duration::from_secs(3);
/// The first delay between attempts to reach one replica. A failover takes about a second.
const MIN_BACKOFF: Duration = Duration::from_millis(200);
/// The longest delay between attempts to reach one replica. A longer one would delay rollbacks.
const MAX_BACKOFF: Duration = Duration::from_secs(5);

tokio::task_local! {
    /// How long the current request may take to connect. With `None`, it may only use an open connection.
    static TIME_TO_CONNECT: Option<Duration>;
}

/// The reason why a request has no response.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SendError {
    /// The connection or the request failed.
    #[error(transparent)]
    Http(Arc<reqwest::Error>),
    /// The replica did not respond in time.
    #[error("no response within {}s", .0.as_secs())]
    Timeout(Duration),
    /// The request was not sent, because an attempt to connect has just failed.
    #[error("not connected")]
    NotConnected(#[source] Arc<Self>),
}

impl From<reqwest::Error> for SendError {
    fn from(error: reqwest::Error) -> Self {
        Self::Http(Arc::new(error))
    }
}

impl SendError {
    /// Returns true if the replica may have received the request.
    pub fn may_have_been_sent(&self) -> bool {
        match self {
            Self::Http(error) => !error.is_connect(),
            Self::Timeout(_) => true,
            Self::NotConnected(_) => false,
        }
    }
}

/// Sends requests to a fixed number of replicas, which are identified by an index modulo that number. Clones share their
/// connections and attempts.
#[derive(Clone, Debug)]
pub struct Dialer {
    client: Client,
    state: watch::Sender<Attempts>,
}

#[derive(Debug)]
struct Attempts {
    /// The time at which the attempt in progress stops blocking others.
    busy_until: Option<Instant>,
    /// For each replica, its failed attempts since its last response. Never empty.
    failures: Vec<Option<Failure>>,
}

#[derive(Clone, Debug)]
struct Failure {
    count: u32,
    retry_at: Instant,
    error: Arc<SendError>,
}

/// The right to connect. Dropping it lets the next attempt start.
struct Attempt<'a> {
    state: &'a watch::Sender<Attempts>,
    busy_until: Instant,
    connect_timeout: Duration,
}

impl Dialer {
    /// Prepares a client for a dialer, which then decides when it connects and for how long.
    pub fn configure(builder: ClientBuilder) -> ClientBuilder {
        let layer = MapFutureLayer::new(connect_if_allowed);
        builder.connect_timeout(MAX_CONNECT_TIMEOUT).dns_resolver(RotatingResolver).connector_layer(layer)
    }

    /// Creates a dialer. Without [`Self::configure`], `client` connects whenever a request needs it.
    pub fn new(client: Client, replicas: usize) -> Self {
        Self { client, state: watch::Sender::new(Attempts { busy_until: None, failures: vec![None; replicas.max(1)] }) }
    }

    /// Returns the first replica from `first` on that is not in backoff. Waits at most 5s for one.
    pub async fn next_replica(&self, first: usize) -> usize {
        let mut changes = self.state.subscribe();
        let (replica, retry_at) = changes.borrow_and_update().find_earliest(first);
        if let Some(retry_at) = retry_at {
            // Only a response ends a backoff early.
            let _ = timeout_at(retry_at, changes.wait_for(|state| state.failure(replica).is_none())).await;
        }
        replica
    }

    /// Fails while the attempts to reach every replica keep failing, for a caller that must not wait for the next one.
    pub fn check_reachable(&self) -> Result<(), SendError> {
        let state = self.state.borrow();
        let Some(latest) = state.failures.iter().flatten().max_by_key(|failure| failure.retry_at) else {
            return Ok(());
        };
        let is_retrying = state.busy_until.is_some() || latest.retry_at.elapsed() < MAX_BACKOFF;
        if is_retrying && state.fewest_failures() > 0 {
            return Err(SendError::NotConnected(Arc::clone(&latest.error)));
        }
        Ok(())
    }

    /// Sends a request to a replica, and waits for the response's headers for `limit`, plus the extra time of a slow attempt.
    ///
    /// Without an open connection, the request waits for the attempt in progress. It then uses that connection, fails if
    /// the replica is in backoff, or connects. `build` creates the request for each try, and is given its time limit.
    pub async fn send(
        &self,
        replica: usize,
        limit: Duration,
        build: impl Fn(&Client, Duration) -> RequestBuilder,
    ) -> Result<Response, SendError> {
        let mut changes = self.state.subscribe();
        let attempt = loop {
            changes.mark_unchanged();
            match self.try_send(replica, build(&self.client, limit), limit, None).await {
                Err(SendError::Http(error)) if is_connecting_denied(&error) => {}
                result => return result,
            }
            if let Some(failure) = self.state.borrow().backoff(replica) {
                return Err(SendError::NotConnected(Arc::clone(&failure.error)));
            }
            match self.start_attempt(&changes) {
                Ok(attempt) => break attempt,
                Err(busy_until) => drop(timeout_at(busy_until, changes.changed()).await),
            }
        };
        let limit = limit + attempt.connect_timeout.saturating_sub(CONNECT_TIMEOUT);
        // In TLS 1.3, the client finishes its handshake first. Only a response shows that the replica kept the connection.
        let result = self.try_send(replica, build(&self.client, limit), limit, Some(attempt.connect_timeout)).await;
        if let Err(error) = &result {
            self.state.send_modify(|state| state.record_failure(replica, error.clone()));
        }
        result
    }

    async fn try_send(
        &self,
        replica: usize,
        request: RequestBuilder,
        limit: Duration,
        time_to_connect: Option<Duration>,
    ) -> Result<Response, SendError> {
        let sending = TIME_TO_CONNECT.scope(time_to_connect, async { request.send().await });
        let response = timeout(limit, sending).await.map_err(|_| SendError::Timeout(limit))??;
        self.state.send_if_modified(|state| state.failure_mut(replica).take().is_some());
        Ok(response)
    }

    /// Starts an attempt, unless one is in progress or has ended since the last `changes`. The error is the time to wait for.
    fn start_attempt(&self, changes: &watch::Receiver<Attempts>) -> Result<Attempt<'_>, Instant> {
        let now = Instant::now();
        let mut result = Err(now);
        self.state.send_if_modified(|state| {
            if let Some(busy_until) = state.busy_until.filter(|until| *until > now) {
                result = Err(busy_until);
            } else if !changes.has_changed().unwrap_or(false) {
                let connect_timeout = state.connect_timeout();
                let busy_until = now + connect_timeout + RESPONSE_ALLOWANCE;
                state.busy_until = Some(busy_until);
                result = Ok(Attempt { state: &self.state, busy_until, connect_timeout });
            }
            // No request waits for an attempt to start.
            false
        });
        result
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.state.send_modify(|state| {
            state.busy_until.take_if(|until| *until == self.busy_until);
        });
    }
}

impl Attempts {
    fn failure(&self, replica: usize) -> Option<&Failure> {
        self.failures[replica % self.failures.len()].as_ref()
    }

    fn failure_mut(&mut self, replica: usize) -> &mut Option<Failure> {
        let index = replica % self.failures.len();
        &mut self.failures[index]
    }

    fn backoff(&self, replica: usize) -> Option<&Failure> {
        self.failure(replica).filter(|failure| failure.retry_at > Instant::now())
    }

    /// Returns the replica from `first` on that can be tried soonest, and the end of its backoff.
    fn find_earliest(&self, first: usize) -> (usize, Option<Instant>) {
        let replicas = (0..self.failures.len()).map(|offset| first.wrapping_add(offset));
        let times = replicas.map(|replica| (replica, self.backoff(replica).map(|failure| failure.retry_at)));
        times.min_by_key(|(_, retry_at)| *retry_at).unwrap_or((first, None))
    }

    fn fewest_failures(&self) -> u32 {
        self.failures.iter().map(|failure| failure.as_ref().map_or(0, |failure| failure.count)).min().unwrap_or(0)
    }

    /// Returns the timeout of the next attempt. It stays short while any replica responds, so that a failover is fast.
    fn connect_timeout(&self) -> Duration {
        doubled(CONNECT_TIMEOUT, self.fewest_failures().saturating_sub(FAILURES_BEFORE_GROWTH)).min(MAX_CONNECT_TIMEOUT)
    }

    fn record_failure(&mut self, replica: usize, error: SendError) {
        let earlier = self.failure(replica).map_or(0, |failure| failure.count);
        // The jitter keeps thousands of agents from retrying at the same time.
        let jitter = 0.5 + 0.5 * f64::from(random()) / f64::from(u16::MAX);
        let retry_at = Instant::now() + doubled(MIN_BACKOFF, earlier).min(MAX_BACKOFF).mul_f64(jitter);
        let failure = Failure { count: earlier.saturating_add(1), retry_at, error: Arc::new(error) };
        *self.failure_mut(replica) = Some(failure);
    }
}

fn doubled(duration: Duration, times: u32) -> Duration {
    duration.saturating_mul(2_u32.saturating_pow(times))
}

fn random() -> u16 {
    // The standard library seeds each `RandomState` differently.
    let [low, high, ..] = RandomState::new().hash_one(0).to_le_bytes();
    u16::from_le_bytes([low, high])
}

/// The error of a request that needs a connection, but may not open one.
#[derive(Debug, thiserror::Error)]
#[error("no connection is open")]
struct ConnectingDenied;

/// Wraps every attempt of a client. It runs in the task of the request that found no open connection.
async fn connect_if_allowed<T>(connecting: impl Future<Output = Result<T, BoxError>>) -> Result<T, BoxError> {
    let limit = TIME_TO_CONNECT.try_get().unwrap_or(Some(CONNECT_TIMEOUT)).ok_or(ConnectingDenied)?;
    timeout(limit, connecting).await.map_err(|_| format!("timed out after {}s", limit.as_secs()))?
}

fn is_connecting_denied(error: &reqwest::Error) -> bool {
    let mut causes = std::iter::successors(std::error::Error::source(error), |cause| (*cause).source());
    causes.any(<dyn std::error::Error>::is::<ConnectingDenied>)
}

/// Starts each attempt at a random address of the host. A short attempt would never get past a first address that is dead.
struct RotatingResolver;

impl Resolve for RotatingResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let mut addresses: Vec<_> = tokio::net::lookup_host((name.as_str(), 0)).await?.collect();
            let first = usize::from(random()) % addresses.len().max(1);
            addresses.rotate_left(first);
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fail(dialer: &Dialer, replica: usize) {
        dialer.state.send_modify(|state| state.record_failure(replica, SendError::Timeout(CONNECT_TIMEOUT)));
    }

    #[test]
    fn connect_timeout_grows_only_while_every_replica_fails() {
        let dialer = Dialer::new(crate::client(&crate::Identity::empty(), crate::Role::Replica).unwrap(), 2);
        (0..100).for_each(|_| fail(&dialer, 0));
        assert!(dialer.check_reachable().is_ok());
        assert!(dialer.state.borrow().failure(0).unwrap().retry_at <= Instant::now() + MAX_BACKOFF);
        assert_eq!(dialer.state.borrow().find_earliest(0), (1, None));
        let timeouts = [(); 8].map(|()| {
            let seconds = dialer.state.borrow().connect_timeout().as_secs();
            fail(&dialer, 1);
            seconds
        });
        assert_eq!(timeouts, [2, 2, 2, 4, 8, 16, 20, 20]);
        assert!(!dialer.check_reachable().unwrap_err().may_have_been_sent());
    }

    #[test]
    fn attempt_of_a_suspended_task_expires() {
        let dialer = Dialer::new(crate::client(&crate::Identity::empty(), crate::Role::Replica).unwrap(), 1);
        let start = || dialer.start_attempt(&dialer.state.subscribe());
        let mut suspended = start().ok().unwrap();
        assert!(start().is_err());
        suspended.busy_until = Instant::now();
        dialer.state.send_modify(|state| state.busy_until = Some(suspended.busy_until));
        let next = start().ok().unwrap();
        drop(suspended);
        assert!(start().is_err(), "the next attempt is still in progress");
        drop(next);
        assert!(start().is_ok());
    }
}
