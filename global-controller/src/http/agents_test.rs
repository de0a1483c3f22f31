//! The routes of agents and replicas: what each certificate opens, introductions and heartbeats.

use std::sync::Arc;
use std::time::Duration;

use axum::routing::get;
use axum::{Extension, Router};
use mutual_tls::{Bodies, LastAnswer, Peer, Role};
use serde_json::{Value, json};
use tokio::time::Instant;
use tower::ServiceExt as _;

use super::agents::{checked, router};
use super::test_calls::Call;
use crate::budgets::Write;
use crate::keys;
use crate::presence::MAX_HEARTBEATS;
use crate::records::{EnrolmentRecord, put};
use crate::test_objects::set;
use crate::test_replica::Replica;
use crate::test_world::in_time;

/// The routes with their checks and a route of the store, as a connection with this certificate has them.
fn connect(replica: &Replica, peer: Peer) -> Router {
    let routes = router(Arc::clone(&replica.world), Arc::clone(&replica.budgets), reqwest::Client::new());
    let routes = routes.route("/raft/backup", get(|| async {}));
    let routes = checked(Arc::clone(&replica.pictures), Arc::clone(&replica.metrics), routes);
    routes.layer(Extension(peer)).layer(Extension(Bodies::new(1, usize::MAX, Arc::default())))
}

fn heartbeat(member: &str, age_millis: u64) -> Call {
    Call::post("/v1/heartbeats", &json!({"heartbeats": [{"member": member, "ageMillis": age_millis}]}))
}

fn introduction(member: &str, nodes: i32) -> Value {
    let info = json!({"agentVersion": "1", "kubernetesVersion": "v1.34", "nodes": nodes, "readyNodes": 0});
    json!({"member": member, "info": info})
}

fn age(replica: &Replica, member: &str) -> Option<Duration> {
    replica.pictures.presence().age(member, Instant::now())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_replicas_reach_the_store_and_each_refusal_is_counted() {
    let replica = Replica::with(Vec::new()).await;
    for (role, status) in [(Role::Replica, 200), (Role::Member, 403), (Role::Host, 403)] {
        let routes = connect(&replica, Peer::new(role, "m1"));
        for path in ["/raft/backup", "/v1/time"] {
            assert_eq!(Call::get(path).to(&routes).await.status, status, "{role:?} {path}");
        }
    }
    let member = connect(&replica, Peer::new(Role::Member, "m1"));
    for path in ["//raft/backup", "/v1/../raft/backup", "/%72aft/backup"] {
        assert_eq!(Call::get(path).to(&member).await.status, 404, "{path}");
    }
    let figures = replica.metrics.encode().unwrap();
    let counted: Vec<&str> = figures.lines().filter(|line| line.contains("requests_refused_total")).collect();
    assert_eq!(counted, ["rollout_controller_requests_refused_total{listener=\"agents\",status=\"403\"} 4"]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_removed_loses_its_connection_before_its_body_is_read() {
    let replica = Replica::with(Vec::new()).await;
    let routes = connect(&replica, Peer::new(Role::Member, "m1"));
    assert_eq!(heartbeat("m1", 0).to(&routes).await.status, 204);
    replica.pictures.change_hub(|hub| hub.remove_member("m1"));
    let answer = in_time(routes.oneshot(Call::endless("/v1/reports").0)).await.unwrap();
    assert_eq!(answer.status(), 403);
    assert!(answer.extensions().get::<LastAnswer>().is_some());
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_of_an_earlier_enrolment_opens_nothing() {
    let latest = EnrolmentRecord { enrolled_at: 100, token: String::new(), key: String::new(), at: 0 };
    let replica = Replica::with(vec![put(keys::enrolment("m1"), &latest).unwrap()]).await;
    // The mirror may not show the enrolment of 101 yet; 0 is a certificate of another authority.
    for (enrolled_at, status) in [(99, 403), (100, 204), (101, 204), (0, 204)] {
        let routes = connect(&replica, Peer { enrolled_at, ..Peer::new(Role::Member, "m1") });
        assert_eq!(heartbeat("m1", 0).to(&routes).await.status, status, "{enrolled_at}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_else_speaks_or_listens_for_a_member_on_any_route() {
    let replica = Replica::with(Vec::new()).await;
    replica.pictures.change_hub(|hub| hub.add_member("m10"));
    let report = json!({"member": "m10", "rollout": "r", "rolloutUid": "u", "status": {}});
    let upload = json!({"member": "m10", "seen": {"epoch": 1, "generation": 1}, "assignments": [], "complete": true});
    for (role, name) in [(Role::Member, "m1"), (Role::Host, "m10"), (Role::Replica, "m10")] {
        let routes = connect(&replica, Peer::new(role, name));
        let calls = [
            Call::post("/v1/register", &introduction("m10", 1)),
            Call::post("/v1/reports", &json!({"reports": [report]})),
            Call::post("/v1/uploads", &upload),
            Call::get("/v1/assignments?member=m10"),
        ];
        for call in calls.into_iter().chain((role != Role::Replica).then(|| heartbeat("m10", 0))) {
            let path = call.0.uri().clone();
            assert_eq!(call.to(&routes).await.status, 403, "{role:?} {path}");
        }
    }
    assert_eq!(age(&replica, "m10"), None);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_introduction_is_cut_to_the_schema_and_written_once() {
    let replica = Replica::with(Vec::new()).await;
    let long = set(introduction("m1", 1), "info.agentVersion", "€".repeat(100));
    assert_eq!(replica.hear("m1", "/v1/register", &long).await, 204);
    assert_eq!(replica.stored(&keys::info("m1")).await.unwrap()["agentVersion"], "€".repeat(64));
    replica.catch_up().await;
    let before = replica.written().await;
    assert_eq!(replica.hear("m1", "/v1/register", &long).await, 204);
    assert_eq!(replica.written().await, before);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_beyond_its_budget_may_repeat_its_introduction_and_not_change_it() {
    let replica = Replica::with(vec![put(keys::info("m1"), &introduction("m1", 1)["info"]).unwrap()]).await;
    replica.budgets.spend("m1", Write::Register, Instant::now() + Duration::from_hours(1)).unwrap();
    assert_eq!(replica.hear("m1", "/v1/register", &introduction("m1", 2)).await, 429);
    assert!(age(&replica, "m1").is_some(), "it is alive all the same");
    assert_eq!(replica.hear("m1", "/v1/register", &introduction("m1", 1)).await, 204);
    assert_eq!(replica.stored(&keys::info("m1")).await.unwrap()["nodes"], 1);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_is_cut_off_sends_agents_to_another_one() {
    let replica = Replica::with(Vec::new()).await;
    let routes = connect(&replica, Peer::new(Role::Member, "m1"));
    replica.cut_off.send_replace(true);
    replica.close().await;
    heartbeat("m1", 0).to(&routes).await.says(503, "go to another one");
    assert_eq!(Call::post("/v1/register", &introduction("m1", 1)).to(&routes).await.status, 503);
    assert_eq!(Call::get("/v1/assignments").to(&routes).await.status, 503, "an empty list would withdraw everything");
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_keep_their_age_only_from_a_replica_and_only_it_learns_of_the_fleet() {
    const HOUR: u64 = 3_600_000;
    let replica = Replica::with(Vec::new()).await;
    let answer = heartbeat("m1", HOUR).to(&connect(&replica, Peer::new(Role::Member, "m1"))).await;
    assert_eq!((answer.status, answer.text.as_str()), (204, ""));
    let follower = connect(&replica, Peer::new(Role::Replica, "c2"));
    let ages = heartbeat("m2", HOUR).to(&follower).await.json();
    assert_eq!(["m1", "m2"].map(|member| ages["ageMillis"][member].as_u64().unwrap() / HOUR), [0, 1]);
    assert_eq!(heartbeat("m3", u64::MAX).to(&follower).await.status, 200, "no age overflows");
    let many = json!({"heartbeats": vec![json!({"member": "m4"}); MAX_HEARTBEATS + 1]});
    Call::post("/v1/heartbeats", &many).to(&follower).await.says(422, "at most");
    assert_eq!(age(&replica, "m4"), None);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_question_goes_to_the_replica_that_its_member_spoke_to_last() {
    let replica = Replica::with(Vec::new()).await;
    let follower = connect(&replica, Peer::new(Role::Replica, "c2"));
    heartbeat("m1", 0).to(&follower).await.json();
    heartbeat("m1", 0).to(&connect(&replica, Peer::new(Role::Member, "m1"))).await.says(204, "");
    // So that no question grows stale on a slow machine.
    let later = Instant::now() + Duration::from_hours(1);
    let inquiries = &replica.inquiries;
    let _open = ["m1", "m2"].map(|member| inquiries.open(member, (vec!["up".to_owned()], 7), later).unwrap());
    let answer = heartbeat("m2", 0).to(&follower).await.json();
    assert_eq!(answer["inquiries"].as_object().unwrap().keys().collect::<Vec<_>>(), ["m2"]);
    replica.close().await;
}
