//! Previews of rollouts, and who may have gates tried on the past.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::ConnectInfo;
use axum::{Extension, Router};
use crds::{MemberCluster, MemberClusterSpec};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::{Planner, answer, look, route};
use crate::http::test_calls::{Answer, Call, rollout};
use crate::test_objects::set;
use crate::test_replica::Replica;
use crate::test_world::{names, pictures};

/// The address of a caller at this host, and the host that it names.
const LOCAL: (&str, &str) = ("127.0.0.1:5", "localhost");

async fn ask(replica: &Replica, (address, host): (&str, &str), body: &Value) -> Answer {
    let caller = ConnectInfo(address.parse::<SocketAddr>().unwrap());
    let planner = route(Arc::clone(&replica.pictures), Arc::clone(&replica.sources));
    let routes = Router::new().route("/", planner).layer(Extension(caller));
    Call::post("/", body).header("host", host).header("x-forwarded-for", "127.0.0.1").to(&routes).await
}

fn back_test(seconds: i64) -> Value {
    json!({"rollout": rollout(), "backTestSeconds": seconds})
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_counts_the_members_that_come_with_it_and_the_fleet_learns_nothing_of_them() {
    let replica = Replica::with(Vec::new()).await;
    let before = replica.written().await;
    let rollout = set(rollout(), "spec.targetClusters", json!(["new", "m1"]));
    let body = json!({"rollout": rollout, "members": [MemberCluster::new("new", MemberClusterSpec::default())]});
    let plan = ask(&replica, LOCAL, &body).await.json();
    assert_eq!([&plan["steps"][0]["adds"], &plan["steps"][1]["adds"]], [&json!(["new"]), &json!(["m1"])], "{plan}");
    assert!(!replica.pictures.member_facts().contains_key("new"));
    assert!(replica.pictures.rollouts().is_empty());
    assert_eq!(replica.written().await, before);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_can_not_be_planned_is_told_why() {
    let replica = Replica::with(Vec::new()).await;
    for (path, value, words) in [
        ("rollout.spec.rolloutStrategy.canary.steps", json!([{"setWeight": 101}]), "setWeight"),
        ("rollout.spec.targetClusters", json!(7), "targetClusters"),
        ("rollout.metadata.deletionTimestamp", json!("2026-01-01T00:00:00Z"), "being deleted"),
        ("backTestSeconds", json!(59), "must be 60 to 2592000"),
        ("backTestSeconds", json!(i64::MAX), "must be 60 to 2592000"),
    ] {
        ask(&replica, LOCAL, &set(json!({"rollout": rollout()}), path, value)).await.says(422, words);
    }
    replica.close().await;
}

#[test]
fn a_replica_that_has_not_read_the_store_plans_nothing_since_it_knows_no_claims() {
    let looked = look(&pictures(&names(2)), serde_json::from_value(rollout()).unwrap(), &[], false);
    assert_eq!(looked.err().map(|(status, _)| status.as_u16()), Some(503));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_caller_at_this_host_has_queries_put_with_the_controllers_credentials() {
    let replica = Replica::with(Vec::new()).await;
    for caller in [("10.0.0.7:5", "localhost"), ("127.0.0.1:5", "rollouts.example.com")] {
        ask(&replica, caller, &back_test(60)).await.says(403, "port-forward");
        assert!(ask(&replica, caller, &json!({"rollout": rollout()})).await.json()["backTest"].is_null());
    }
    for caller in [LOCAL, ("[::ffff:127.0.0.1]:5", "localhost")] {
        assert!(ask(&replica, caller, &back_test(60)).await.json()["backTest"].is_object());
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_back_test_that_is_under_way_keeps_out_another_one_and_no_plan() {
    let replica = Replica::with(Vec::new()).await;
    let (pictures, sources) = (Arc::clone(&replica.pictures), Arc::clone(&replica.sources));
    let planner = Planner { pictures, sources, place: Arc::new(Semaphore::new(1)) };
    let refusal = async |body: Value| {
        answer(&planner, true, serde_json::from_value(body).unwrap()).await.err().map(|(status, _)| status.as_u16())
    };
    assert_eq!(refusal(back_test(60)).await, None);
    let _under_way = planner.place.try_acquire().unwrap();
    assert_eq!(refusal(back_test(60)).await, Some(429));
    assert_eq!(refusal(json!({"rollout": rollout()})).await, None);
    replica.close().await;
}
