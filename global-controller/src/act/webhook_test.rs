//! Posts to the webhook of an agent, which answers as it is told.

#![allow(clippy::unwrap_used)]

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Mutex;

use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use crds::{MemberCluster, Report, RolloutAssignmentStatus};
use serde_json::json;
use tokio::net::TcpListener;

use super::*;
use crate::keys;
use crate::mirror::follow;
use crate::records::put;
use crate::test_world::{open, write};

const EPOCH: i64 = 7;
const PATIENCE: Duration = Duration::from_secs(20);

/// An agent with a webhook.
#[derive(Clone, Default)]
struct Agent {
    /// The generations of the assignments that it got.
    got: Arc<Mutex<Vec<i64>>>,
    /// Its next answers; then it takes everything.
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
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, Router::new().route("/reconcile", post(take))).await });
        url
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

/// A world with one member that has this webhook, to which assignments are posted.
async fn pushing(folder: &Path, agent: &Agent) -> (Arc<World>, CancellationToken) {
    let (world, stop) = (open(folder).await, CancellationToken::new());
    tokio::spawn(follow(Arc::clone(&world), stop.clone()));
    let spec = json!({"connection": {"endpoint": agent.listen().await}});
    world.pictures.change_hub(|hub| hub.put(MemberCluster::new("m1", serde_json::from_value(spec).unwrap())));
    write(&world, vec![put(keys::EPOCH.to_owned(), &EPOCH).unwrap()]).await;
    tokio::spawn(run(Arc::clone(&world), Arc::new(|_| Ok(reqwest::Client::new())), stop.clone()));
    (world, stop)
}

/// Writes an assignment of this epoch; tells its generation.
async fn assign(world: &World, rollout: &str, epoch: i64) -> i64 {
    let spec = json!({
        "member": "m1", "rollout": {"name": rollout, "uid": rollout, "run": 1}, "revision": "7a", "intent": "Observe",
        "fence": {"epoch": epoch, "generation": 0}, "deadlineSeconds": 600,
    });
    write(world, vec![put(keys::assignment("m1", rollout), &spec).unwrap()]).await;
    world.pictures.mirror().assignment("m1", rollout).unwrap().spec.fence.generation
}

#[tokio::test(flavor = "multi_thread")]
async fn an_assignment_is_posted_until_the_agent_has_it_or_something_newer() {
    let (folder, agent) = (tempfile::tempdir().unwrap(), Agent::default());
    agent.answers.lock().unwrap().extend([StatusCode::SERVICE_UNAVAILABLE, StatusCode::OK, StatusCode::CONFLICT]);
    let (world, stop) = pushing(folder.path(), &agent).await;
    let first = assign(&world, "a", EPOCH).await;
    assert_eq!(agent.after(2).await, [first, first], "the first was refused");
    let second = assign(&world, "a", EPOCH).await;
    assert_eq!(agent.after(3).await, [first, first, second], "a conflict means that it has something newer");
    stop.cancel();
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_41_nothing_of_an_earlier_epoch_is_posted_nor_what_was_answered() {
    let (folder, agent) = (tempfile::tempdir().unwrap(), Agent::default());
    let (world, stop) = pushing(folder.path(), &agent).await;
    assign(&world, "old", EPOCH - 1).await;
    let answered = assign(&world, "answered", EPOCH).await;
    assert_eq!(agent.after(1).await, [answered]);
    let fence = Fence { epoch: EPOCH, generation: answered };
    let status = RolloutAssignmentStatus { fence, ..RolloutAssignmentStatus::default() };
    let rollout = "answered".to_owned();
    let report =
        Report { member: "m1".to_owned(), rollout_uid: rollout.clone(), rollout, run: 1, stands_for: None, status };
    write(&world, vec![put(keys::report("m1", "answered"), &report).unwrap()]).await;
    // A new leader looks at everything.
    stop.cancel();
    let (stop, next) = (CancellationToken::new(), Agent::default());
    let spec = json!({"connection": {"endpoint": next.listen().await}});
    world.pictures.change_hub(|hub| hub.put(MemberCluster::new("m1", serde_json::from_value(spec).unwrap())));
    let pusher = tokio::spawn(run(Arc::clone(&world), Arc::new(|_| Ok(reqwest::Client::new())), stop.clone()));
    tokio::task::yield_now().await;
    world.pictures.bus.send(crate::bus::Change::Everything);
    assert_eq!(next.after(0).await, [0; 0]);
    stop.cancel();
    pusher.await.unwrap();
    world.store.clone().close().await;
}
