//! Posts to the webhook of an agent, which answers as it is told.

use std::collections::VecDeque;
use std::sync::Mutex;

use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use crds::{MemberCluster, Report, RolloutAssignmentStatus};
use serde_json::json;

use super::*;
use crate::keys;
use crate::records::put;
use crate::test_objects::{EPOCH, assigned, set};
use crate::test_replica::Replica;
use crate::test_world::serve;

const PATIENCE: Duration = Duration::from_secs(20);

/// An agent with a webhook.
#[derive(Clone, Default)]
struct Agent {
    /// The generations of the assignments that it got.
    got: Arc<Mutex<Vec<i64>>>,
    /// The agent's next answers; then it takes everything.
    answers: Arc<Mutex<VecDeque<StatusCode>>>,
}

impl Agent {
    async fn listen(&self) -> String {
        let agent = self.clone();
        let take = move |Json(assignment): Json<RolloutAssignment>| {
            agent.got.lock().unwrap().push(assignment.spec.fence.generation);
            let answer = agent.answers.lock().unwrap().pop_front().unwrap_or(StatusCode::OK);
            async move { answer }
        };
        serve(Router::new().route("/reconcile", post(take))).await + "/"
    }

    /// Waits until it got so many posts, and a little longer for one too many.
    async fn after(&self, posts: usize) -> Vec<i64> {
        let patience = Instant::now() + PATIENCE;
        while self.got.lock().unwrap().len() < posts && Instant::now() < patience {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        self.got.lock().unwrap().clone()
    }
}

/// A replica with one member that has this webhook, to which assignments are posted.
async fn pushing(agent: &Agent) -> Replica {
    let replica = Replica::mirrored().await;
    let spec = json!({"connection": {"endpoint": agent.listen().await}});
    replica.pictures.change_hub(|hub| hub.put(MemberCluster::new("m1", serde_json::from_value(spec).unwrap())));
    replica.write(vec![put(keys::EPOCH.to_owned(), &EPOCH).unwrap()]).await;
    tokio::spawn(run(Arc::clone(&replica.world), Arc::new(|_| Ok(reqwest::Client::new())), replica.stop.clone()));
    replica
}

/// Writes an assignment of this epoch; tells its generation.
async fn assign(replica: &Replica, rollout: &str, epoch: i64) -> i64 {
    let spec = set(assigned("m1", rollout, rollout), "fence.epoch", epoch);
    replica.write(vec![put(keys::assignment("m1", rollout), &spec).unwrap()]).await;
    replica.pictures.mirror().assignment("m1", rollout).unwrap().spec.fence.generation
}

#[tokio::test(flavor = "multi_thread")]
async fn an_assignment_is_posted_until_the_agent_has_it_or_something_newer() {
    let agent = Agent::default();
    agent.answers.lock().unwrap().extend([StatusCode::SERVICE_UNAVAILABLE, StatusCode::OK, StatusCode::CONFLICT]);
    let replica = pushing(&agent).await;
    let first = assign(&replica, "a", EPOCH).await;
    assert_eq!(agent.after(2).await, [first, first], "the first was refused");
    let second = assign(&replica, "a", EPOCH).await;
    assert_eq!(agent.after(3).await, [first, first, second], "a conflict means that it has something newer");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_41_nothing_of_an_earlier_epoch_is_posted_nor_what_was_answered() {
    let agent = Agent::default();
    let replica = pushing(&agent).await;
    assign(&replica, "old", EPOCH - 1).await;
    let answered = assign(&replica, "answered", EPOCH).await;
    assert_eq!(agent.after(1).await, [answered]);
    let fence = Fence { epoch: EPOCH, generation: answered };
    let status = RolloutAssignmentStatus { fence, ..RolloutAssignmentStatus::default() };
    let rollout = "answered".to_owned();
    let report =
        Report { member: "m1".to_owned(), rollout_uid: rollout.clone(), rollout, run: 1, stands_for: None, status };
    replica.write(vec![put(keys::report("m1", "answered"), &report).unwrap()]).await;
    // A new leader looks at everything.
    replica.stop.cancel();
    let (stop, next) = (CancellationToken::new(), Agent::default());
    let spec = json!({"connection": {"endpoint": next.listen().await}});
    replica.pictures.change_hub(|hub| hub.put(MemberCluster::new("m1", serde_json::from_value(spec).unwrap())));
    let pusher = tokio::spawn(run(Arc::clone(&replica.world), Arc::new(|_| Ok(reqwest::Client::new())), stop.clone()));
    tokio::task::yield_now().await;
    replica.pictures.bus.send(crate::bus::Notice::Everything);
    assert_eq!(next.after(0).await, [0; 0]);
    stop.cancel();
    pusher.await.unwrap();
    replica.close().await;
}
