//! Leader election with a leased key. The replica that creates the key is the leader, and the key's create revision is
//! the leader-term fence ([`TermFence`]).
//!
//! Each round reads the key. If it is absent, this replica tries to create it and reads the result in the next round,
//! so lost responses need no special handling. If this replica holds the key, it renews the lease. Otherwise it watches
//! the key.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Compare, CompareOp, KeyValue, PutOptions, Txn, TxnOp, WatchOptions};
use serde::{Deserialize, Serialize};
use store_node::TermFence;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::EtcdState;
use super::failure::RequestError;
use super::lease::Lease;
use super::reading::{header_revision, to_unsigned};
use crate::api::Leadership;
use crate::config::etcd::EtcdConfig;

/// Timeout for one request, after which another etcd member is tried.
const ATTEMPT_DEADLINE: Duration = Duration::from_secs(1);
/// Minimum interval between log messages about a failing election.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// Delay before the next round after a failure or an ended watch.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Timeout for revoking the lease. After that, the lease is left to expire.
const REVOKE_DEADLINE: Duration = Duration::from_secs(2);

/// The value of the leader key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Candidate {
    id: String,
    url: String,
}

/// The leader key as read from etcd.
struct LeaderKey {
    candidate: Option<Candidate>,
    term: u64,
    lease: i64,
}

/// This replica's participation in the election.
pub(super) struct Election {
    shared: Arc<EtcdState>,
    own_candidate: Candidate,
    lease_duration: Duration,
    lease: Option<Lease>,
}

impl Election {
    pub(super) fn new(shared: Arc<EtcdState>, config: &EtcdConfig) -> Self {
        let own = Candidate { id: config.id.clone(), url: config.url.clone() };
        Self { shared, own_candidate: own, lease_duration: config.lease, lease: None }
    }

    /// Runs the election until the store is closed. The lease is revoked only on a graceful shutdown.
    pub(super) async fn run(mut self) {
        let shared = Arc::clone(&self.shared);
        let revoke = tokio::select! {
            biased;
            () = shared.closed.cancelled() => false,
            () = shared.resigned.cancelled() => true,
            () = self.run_rounds() => false,
        };
        // Clear the leadership first, so that nothing in this process still acts as the leader.
        self.shared.leadership.send_replace(Leadership::default());
        if revoke {
            let _ = timeout(REVOKE_DEADLINE, self.revoke_lease()).await;
        }
    }

    async fn run_rounds(&mut self) {
        let mut last_logged: Option<Instant> = None;
        loop {
            if let Err(failure) = self.run_round().await {
                // A single failure is normal, for example when etcd elects a new leader of its own.
                if last_logged.is_none_or(|last_logged| last_logged.elapsed() > LOG_INTERVAL) {
                    tracing::warn!(%failure, "leader election round failed; there is no leader while etcd is unavailable");
                    last_logged = Some(Instant::now());
                }
                self.publish_no_leader();
                sleep(RETRY_DELAY).await;
            }
        }
    }

    async fn run_round(&mut self) -> Result<(), RequestError> {
        let (leader_key, read_revision) = self.read_leader_key().await?;
        match leader_key {
            None => self.try_create_leader_key().await,
            Some(leader_key) => match self.lease {
                Some(lease) if lease.id == leader_key.lease => self.lead(&leader_key, lease).await,
                _ => self.follow(&leader_key, read_revision).await,
            },
        }
    }

    /// Returns the leader key and the revision at which it was read. While this replica leads, the read times out when
    /// its lease may expire, so that it stops leading before another replica can start.
    async fn read_leader_key(&self) -> Result<(Option<LeaderKey>, u64), RequestError> {
        let deadline = match self.lease {
            Some(lease) if self.shared.leadership.borrow().fence.is_some() => lease.valid_until(),
            _ => Instant::now() + self.lease_duration,
        };
        let mut last_error = "no response".to_owned();
        let read = async {
            loop {
                let mut client = self.shared.connection.kv().await;
                match timeout(ATTEMPT_DEADLINE, client.get(self.shared.keys.leader(), None)).await {
                    Ok(Ok(mut response)) => {
                        let leader_key = response.take_kvs().first().map(LeaderKey::parse);
                        return (leader_key, header_revision(response.header()));
                    }
                    Ok(Err(error)) => last_error = error.to_string(),
                    Err(_) => last_error = format!("no response within {}s", ATTEMPT_DEADLINE.as_secs()),
                }
                sleep(RETRY_DELAY).await;
            }
        };
        let read = timeout_at(deadline, read).await;
        read.map_err(|_| RequestError::Retryable(format!("failed to read the leader key: {last_error}")))
    }

    async fn try_create_leader_key(&mut self) -> Result<(), RequestError> {
        self.publish_no_leader();
        let connection = &self.shared.connection;
        let mut leases = connection.lease().await;
        let mut client = connection.kv().await;
        let granted = timeout(ATTEMPT_DEADLINE, Lease::grant(&mut leases, self.lease_duration)).await;
        let lease = granted.map_err(|_| RequestError::Indeterminate("lease grant timed out".to_owned()))??;
        self.lease = Some(lease);
        let key = self.shared.keys.leader();
        let value =
            serde_json::to_vec(&self.own_candidate).map_err(|error| RequestError::Rejected(error.to_string()))?;
        let put = TxnOp::put(key, value, Some(PutOptions::new().with_lease(lease.id)));
        let txn = Txn::new().when([Compare::create_revision(key, CompareOp::Equal, 0)]).and_then([put]);
        // The next round reads the result, even if the response is lost.
        match timeout(ATTEMPT_DEADLINE, client.txn(txn)).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => return Err(error.into()),
            Err(_) => return Err(RequestError::Indeterminate("campaign transaction timed out".to_owned())),
        }
        Ok(())
    }

    /// Acts as the leader until the next lease renewal completes.
    async fn lead(&mut self, leader_key: &LeaderKey, lease: Lease) -> Result<(), RequestError> {
        let mut leases = self.shared.connection.lease().await;
        let is_valid = Instant::now() < lease.valid_until();
        if is_valid {
            let leader = Some(self.own_candidate.id.clone());
            let url = Some(self.own_candidate.url.clone());
            let term = leader_key.term;
            self.publish(Leadership { leader, url, term, fence: Some(TermFence(term)), stalled: false });
            sleep_until(lease.renew_at()).await;
        } else {
            self.publish_no_leader();
        }
        // No fence is published for a lease that may have expired, so its renewal can take longer.
        let deadline = if is_valid { lease.valid_until() } else { Instant::now() + self.lease_duration };
        match timeout_at(deadline, lease.renew(&mut leases)).await {
            Ok(Some(renewed)) => self.lease = Some(renewed),
            Ok(None) => {
                tracing::warn!("leader lease expired");
                self.lease = None;
                self.publish_no_leader();
                sleep(RETRY_DELAY).await;
            }
            Err(_) => return Err(RequestError::Retryable("leader lease renewal timed out".to_owned())),
        }
        Ok(())
    }

    /// Acts as a follower until the leader key changes or one lease duration passes.
    async fn follow(&mut self, leader_key: &LeaderKey, read_revision: u64) -> Result<(), RequestError> {
        let (leader, url) = match &leader_key.candidate {
            Some(Candidate { id, url }) => (Some(id.clone()), Some(url.clone())),
            None => (None, None),
        };
        self.publish(Leadership { leader, url, term: leader_key.term, ..Leadership::default() });
        if self.lease.is_some() {
            let _ = timeout(ATTEMPT_DEADLINE, self.revoke_lease()).await;
        }
        let mut watches = self.shared.connection.watch().await;
        let next = i64::try_from(read_revision.saturating_add(1)).unwrap_or(i64::MAX);
        let options = WatchOptions::new().with_start_revision(next);
        let changed = async {
            let mut events = watches.watch(self.shared.keys.leader(), Some(options)).await?;
            while let Some(message) = events.message().await? {
                if message.canceled() {
                    break;
                }
                if !message.events().is_empty() {
                    return Ok::<bool, RequestError>(true);
                }
            }
            Ok(false)
        };
        if !matches!(timeout(self.lease_duration, changed).await, Ok(Ok(true)) | Err(_)) {
            sleep(RETRY_DELAY).await;
        }
        Ok(())
    }

    async fn revoke_lease(&mut self) {
        let Some(lease) = self.lease.take() else { return };
        let mut leases = self.shared.connection.lease().await;
        if let Err(error) = leases.revoke(lease.id).await {
            tracing::debug!(%error, "failed to revoke lease; it will expire");
        }
    }

    fn publish_no_leader(&self) {
        let term = self.shared.leadership.borrow().term;
        self.publish(Leadership { term, ..Leadership::default() });
    }

    fn publish(&self, leadership: Leadership) {
        self.shared.leadership.send_if_modified(|published| {
            let differs = *published != leadership;
            *published = leadership;
            differs
        });
    }
}

impl LeaderKey {
    fn parse(key_value: &KeyValue) -> Self {
        let candidate = serde_json::from_slice(key_value.value()).ok();
        if candidate.is_none() {
            tracing::warn!("leader key has an unrecognized value");
        }
        Self { candidate, term: to_unsigned(key_value.create_revision()), lease: key_value.lease() }
    }
}
