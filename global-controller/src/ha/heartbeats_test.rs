//! Tests for heartbeat forwarding against the real routes of a leader.

use mtls::Role;

use super::*;
use crate::testing::environment::{member_names, serve};
use crate::testing::replica::TestReplica;

/// Two replicas with separate stores. Heartbeats never reach the store.
struct ReplicaPair {
    leader: TestReplica,
    follower: TestReplica,
    url: String,
}

impl ReplicaPair {
    async fn new() -> Self {
        let (leader, follower) = tokio::join!(TestReplica::unsynced(), TestReplica::unsynced());
        let url = serve(leader.routes(Role::Replica, "follower")).await;
        Self { leader, follower, url }
    }

    /// Runs `prepare` and forwards once. Repeats both if the request times out on a busy machine.
    async fn forward_once<T>(&self, prepare: impl Fn() -> T) {
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let forwarder = Forwarder::new(&self.follower, client);
        let deadline = Instant::now() + Duration::from_mins(1);
        loop {
            let _prepared = prepare();
            let Err(error) = forwarder.forward_heartbeats(&self.url).await else {
                return;
            };
            assert!(error.is_timeout() && Instant::now() < deadline, "{error}");
        }
    }

    async fn close(self) {
        self.leader.close().await;
        self.follower.close().await;
    }
}

fn age(replica: &TestReplica, member: &str) -> Duration {
    replica.caches.liveness.lock().heartbeat_age(member, Instant::now()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_38_forwarding_preserves_heartbeat_age() {
    let (pair, old) = (ReplicaPair::new().await, Duration::from_secs(20));
    pair.forward_once(|| pair.leader.caches.liveness.record_remote_heartbeats([("there".to_owned(), 20_000)])).await;
    assert!(age(&pair.follower, "there") >= old, "a follower without agents also learns about other members");
    assert_eq!(
        pair.follower.caches.liveness.lock().take_unforwarded(Instant::now()),
        [],
        "a remote heartbeat is not forwarded back"
    );
    pair.forward_once(|| pair.follower.caches.liveness.lock().record_local_heartbeat("here", Instant::now() - old))
        .await;
    assert!(age(&pair.leader, "here") >= old);
    pair.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_are_forwarded_in_batches() {
    let (pair, members) = (ReplicaPair::new().await, member_names(MAX_HEARTBEATS + 1));
    pair.forward_once(|| {
        for member in &members {
            pair.follower.caches.liveness.record_local_heartbeat(member);
        }
    })
    .await;
    assert_eq!(pair.leader.caches.liveness.lock().heartbeat_ages(Instant::now()).count(), members.len());
    pair.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_query_wakes_stream_on_follower() {
    let pair = ReplicaPair::new().await;
    let stream = pair.follower.caches.streams.subscribe("m");
    let start_query = || {
        pair.follower.caches.liveness.record_local_heartbeat("m");
        pair.leader
            .member_queries
            .start_query("m", "", vec![crds::ProviderQuery::Metric("up".to_owned())], 7, Instant::now())
            .unwrap()
    };
    pair.forward_once(start_query).await;
    assert!(stream.has_changed().unwrap());
    assert_eq!(
        pair.follower.member_queries.take_unsent("m", Instant::now())[0].queries,
        [crds::ProviderQuery::Metric("up".to_owned())]
    );
    pair.close().await;
}
