//! Forwards heartbeats from followers to the leader, which responds with the heartbeat ages of all members.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use crds::{Heartbeat, Heartbeats, MemberQuery};
use serde::{Deserialize, Serialize};
use store::Leadership;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::analysis::MemberQueries;
use crate::cache::{Liveness, StreamWakers};
use crate::common::clock::millis;
use crate::context::Context;

/// Forwarding interval. It is short compared to the 15s heartbeat timeout and long compared to the cost of a request.
const FORWARD_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout of one request, which sends a few kilobytes to a nearby process.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of heartbeats per request, as defined by the API.
pub(crate) const MAX_HEARTBEATS: usize = 10_000;

/// The leader's response to forwarded heartbeats.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HeartbeatResponse {
    /// Milliseconds since each member's last heartbeat on any replica.
    pub age_millis: HashMap<String, u64>,
    /// Queries for the members whose streams are on the forwarding replica.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub member_queries: BTreeMap<String, Vec<MemberQuery>>,
}

/// Exchanges heartbeats and member queries with the leader.
pub(crate) struct Forwarder {
    liveness: Arc<Liveness>,
    streams: Arc<StreamWakers>,
    member_queries: Arc<MemberQueries>,
    http_client: reqwest::Client,
}

impl Forwarder {
    pub fn new(Context { caches, member_queries, .. }: &Context, http_client: reqwest::Client) -> Self {
        let liveness = Arc::clone(&caches.liveness);
        let streams = Arc::clone(&caches.streams);
        Self { liveness, streams, member_queries: Arc::clone(member_queries), http_client }
    }

    /// Forwards heartbeats whenever another replica is the leader, until `stop` is canceled.
    pub async fn run(self, replica_id: String, leadership: watch::Receiver<Leadership>, stop: CancellationToken) {
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(FORWARD_INTERVAL) => {}
            }
            let leadership = leadership.borrow().clone();
            if leadership.leader.as_deref() == Some(replica_id.as_str()) {
                continue;
            }
            let Some(url) = leadership.url else {
                continue;
            };
            if let Err(error) = self.forward_heartbeats(&url).await {
                tracing::debug!(
                    error = crate::common::logging::with_causes(&error),
                    "failed to forward heartbeats to the leader"
                );
            }
        }
    }

    async fn forward_heartbeats(&self, leader_url: &str) -> reqwest::Result<()> {
        let unforwarded = self.liveness.lock().take_unforwarded(Instant::now());
        for batch in unforwarded.chunks(MAX_HEARTBEATS) {
            self.send_batch(leader_url, batch).await?;
        }
        if unforwarded.is_empty() { self.send_batch(leader_url, &[]).await } else { Ok(()) }
    }

    async fn send_batch(&self, leader_url: &str, batch: &[(String, Duration)]) -> reqwest::Result<()> {
        let heartbeats =
            batch.iter().map(|(member, age)| Heartbeat { member: member.clone(), age_millis: millis(*age) });
        let body = Heartbeats { heartbeats: heartbeats.collect() };
        let url = format!("{}/v1/heartbeats", leader_url.trim_end_matches('/'));
        let response =
            self.http_client.post(url).timeout(REQUEST_TIMEOUT).json(&body).send().await?.error_for_status()?;
        let HeartbeatResponse { age_millis, member_queries: forwarded } = response.json().await?;
        let now = Instant::now();
        for (member, queries) in forwarded {
            self.member_queries.enqueue(&member, queries, now);
            self.streams.wake(&member);
        }
        self.liveness.record_remote_heartbeats(age_millis);
        Ok(())
    }
}

#[cfg(test)]
#[path = "heartbeats_test.rs"]
mod tests;
