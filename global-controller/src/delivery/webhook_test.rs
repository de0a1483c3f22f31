//! Tests for posting assignments to a fake agent webhook with scripted responses.

use std::collections::VecDeque;
use std::sync::Mutex;

use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use crds::{MemberCluster, Report, RolloutAssignmentStatus};
use serde_json::json;

use super::*;
use crate::common::keys;
use crate::common::records::{EnrollmentRecord, put};
use crate::testing::environment::{serve, with_timeout};
use crate::testing::objects::{EPOCH, assignment_spec, closed_policy, empty_header, set};
use crate::testing::replica::TestReplica;

/// A fake agent with a webhook.
#[derive(Clone, Default)]
struct Agent {
    /// The generations of the received assignments.
    received: Arc<Mutex<Vec<i64>>>,
    /// The next response codes. Once they run out, the agent accepts everything.
    responses: Arc<Mutex<VecDeque<StatusCode>>>,
}

impl Agent {
    async fn listen(&self) -> String {
        let agent = self.clone();
        let handler = move |Json(assignment): Json<RolloutAssignment>| {
            agent.received.lock().unwrap().push(assignment.spec.fence.generation);
            let response = agent.responses.lock().unwrap().pop_front().unwrap_or(StatusCode::OK);
            async move { response }
        };
        serve(Router::new().route("/reconcile", post(handler))).await + "/"
    }
}

/// A pusher that only runs when the test drives it, so that no post is outstanding during an assertion.
struct TestPusher {
    pusher: Pusher,
    changes: Subscription,
    agent: Agent,
}

impl TestPusher {
    /// Creates the pusher of a new leader, which starts with a full resync. Member `m1` has this agent's webhook.
    async fn new(replica: &TestReplica, agent: Agent) -> Self {
        let spec = json!({"connection": {"endpoint": agent.listen().await}});
        replica.caches.hub.update(|hub| hub.put(MemberCluster::new("m1", serde_json::from_value(spec).unwrap())));
        let clients: ClientFactory = Arc::new(|_, _| Ok(reqwest::Client::new()));
        let pusher = Pusher::new(replica.assignment_source(), Arc::clone(&replica.metrics), clients);
        Self { pusher, changes: replica.caches.bus.subscribe(|_| true), agent }
    }

    /// Runs until nothing is pending and returns all generations that the agent has received.
    async fn run_until_idle(&mut self) -> Vec<i64> {
        self.pusher.enqueue(self.changes.take_dirty());
        with_timeout(async {
            while !self.pusher.pending.is_empty() {
                self.pusher.step(&mut self.changes).await;
            }
        })
        .await;
        self.agent.received.lock().unwrap().clone()
    }
}

/// Writes an assignment with the given epoch and returns its generation.
async fn assign(replica: &TestReplica, rollout: &str, epoch: i64) -> i64 {
    let spec = set(assignment_spec("m1", rollout, rollout), "fence.epoch", epoch);
    replica.write(vec![put(keys::assignment("m1", rollout), &spec).unwrap()]).await;
    replica.caches.mirror.read().assignment("m1", rollout).unwrap().fence.generation
}

#[tokio::test(flavor = "multi_thread")]
async fn assignment_is_retried_until_accepted_or_superseded() {
    let agent = Agent::default();
    agent.responses.lock().unwrap().extend([StatusCode::SERVICE_UNAVAILABLE, StatusCode::OK, StatusCode::CONFLICT]);
    let replica = TestReplica::with_records(Vec::new()).await;
    let mut pusher = TestPusher::new(&replica, agent).await;
    let first = assign(&replica, "a", EPOCH).await;
    assert_eq!(pusher.run_until_idle().await, [first, first], "the first post was rejected");
    let second = assign(&replica, "a", EPOCH).await;
    assert_eq!(
        pusher.run_until_idle().await,
        [first, first, second],
        "a conflict means that the agent has a newer assignment"
    );
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_41_stale_epoch_and_reported_assignments_are_not_posted() {
    let agent = Agent::default();
    let replica = TestReplica::with_records(Vec::new()).await;
    let mut pusher = TestPusher::new(&replica, agent).await;
    assign(&replica, "old", EPOCH - 1).await;
    let reported = assign(&replica, "reported", EPOCH).await;
    assert_eq!(pusher.run_until_idle().await, [reported]);
    let fence = Fence { epoch: EPOCH, generation: reported };
    let status = RolloutAssignmentStatus { fence, ..RolloutAssignmentStatus::default() };
    let rollout = "reported".to_owned();
    let report =
        Report { member: "m1".to_owned(), rollout_uid: rollout.clone(), rollout, run: 1, on_behalf_of: None, status };
    replica.write(vec![put(keys::report("m1", "reported"), &report).unwrap()]).await;
    // A new leader does a full resync.
    let mut next = TestPusher::new(&replica, Agent::default()).await;
    assert_eq!(next.run_until_idle().await, [0; 0]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn webhook_client_requires_the_latest_enrollment() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let mut pusher = TestPusher::new(&replica, Agent::default()).await;
    let record = EnrollmentRecord { enrolled_at: 100, ..EnrollmentRecord::default() };
    replica.write(vec![put(keys::enrollment("m1"), &record).unwrap()]).await;
    pusher.pusher.client_factory = Arc::new(|member, valid_from| {
        assert_eq!((member, valid_from), ("m1", 100));
        Ok(reqwest::Client::new())
    });
    let generation = assign(&replica, "a", EPOCH).await;
    assert_eq!(pusher.run_until_idle().await, [generation]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_77_blocked_update_is_not_posted() {
    let replica = TestReplica::with_records(vec![empty_header("a")]).await;
    replica.set_rollouts(Vec::new());
    let mut pusher = TestPusher::new(&replica, Agent::default()).await;
    for (closed, intent, total) in [("m1", "Apply", 0), ("m1", "Rollback", 1), ("m2", "Apply", 2)] {
        replica.caches.hub.update(|hub| hub.put(closed_policy(closed)));
        replica.put(keys::assignment("m1", "a"), &set(assignment_spec("m1", "a", "a"), "intent", intent)).await;
        assert_eq!(pusher.run_until_idle().await.len(), total, "{intent} while {closed} is closed");
    }
    replica.close().await;
}
