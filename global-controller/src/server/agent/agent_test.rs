//! Tests of the agent and peer routes: authorization by certificate, registration and heartbeats.

use std::sync::Arc;
use std::time::Duration;

use axum::routing::get;
use axum::{Extension, Router};
use mtls::{BodyLimiter, BodyLimits, CloseConnection, Peer, Role};
use serde_json::{Value, json};
use tokio::time::Instant;
use tower::ServiceExt as _;

use super::{router, with_authorization};
use crate::common::keys;
use crate::common::records::{EnrollmentRecord, put};
use crate::ha::heartbeats::MAX_HEARTBEATS;
use crate::server::agent::rate_limit::WriteKind;
use crate::testing::environment::with_timeout;
use crate::testing::objects::{assignment_spec, set};
use crate::testing::replica::TestReplica;
use crate::testing::requests::TestRequest;

/// Returns the agent routes and a stub Raft route behind the authorization layer, as seen by a connection from `peer`.
fn routes_for_peer(replica: &TestReplica, peer: Peer) -> Router {
    let routes = router(&replica.context, Arc::clone(&replica.budgets), reqwest::Client::new());
    let routes = routes.route("/raft/backup", get(|| async {}));
    let routes = with_authorization(
        Arc::clone(&replica.caches.hub),
        Arc::clone(&replica.caches.mirror),
        Arc::clone(&replica.metrics),
        routes,
    );
    let limits = BodyLimits { max_bytes: usize::MAX, small_bytes: 0, max_large_bodies: 1 };
    routes.layer(Extension(peer)).layer(Extension(BodyLimiter::new(limits, Arc::default())))
}

fn heartbeat(member: &str, age_millis: u64) -> TestRequest {
    TestRequest::post("/v1/heartbeats", &json!({"heartbeats": [{"member": member, "ageMillis": age_millis}]}))
}

fn registration(member: &str, nodes: i32) -> Value {
    let info = json!({"agentVersion": "1", "kubernetesVersion": "v1.34", "nodes": nodes, "readyNodes": 0,
                      "apiLevel": 1, "hasPrometheus": false});
    json!({"member": member, "info": info})
}

fn heartbeat_age(replica: &TestReplica, member: &str) -> Option<Duration> {
    replica.caches.liveness.lock().heartbeat_age(member, Instant::now())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_replicas_reach_store_routes_and_rejections_are_counted() {
    let replica = TestReplica::with_records(Vec::new()).await;
    for (role, status) in [(Role::Replica, 200), (Role::Member, 403), (Role::RemoteAgent, 403)] {
        let routes = routes_for_peer(&replica, Peer::new(role, "m1"));
        for path in ["/raft/backup", "/v1/time"] {
            assert_eq!(TestRequest::get(path).send(&routes).await.status, status, "{role:?} {path}");
        }
    }
    let member = routes_for_peer(&replica, Peer::new(Role::Member, "m1"));
    for path in ["//raft/backup", "/v1/../raft/backup", "/%72aft/backup"] {
        assert_eq!(TestRequest::get(path).send(&member).await.status, 404, "{path}");
    }
    let metrics = replica.metrics.encode().unwrap();
    let rejection_lines: Vec<&str> = metrics.lines().filter(|line| line.contains("requests_rejected_total")).collect();
    assert_eq!(
        rejection_lines,
        ["clusterrollout_controller_requests_rejected_total{listener=\"agents\",status=\"403\"} 4"]
    );
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn starting_replica_keeps_the_connections_of_members() {
    let replica = TestReplica::unsynced().await;
    let routes = routes_for_peer(&replica, Peer { enrolled_at: 1, ..Peer::new(Role::Member, "m1") });
    let request = axum::http::Request::post("/v1/heartbeats").body(axum::body::Body::empty()).unwrap();
    let response = routes.oneshot(request).await.unwrap();
    assert_eq!(response.status(), 503);
    assert!(response.extensions().get::<CloseConnection>().is_none());
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_member_is_disconnected_before_its_body_is_read() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let routes = routes_for_peer(&replica, Peer::new(Role::Member, "m1"));
    assert_eq!(heartbeat("m1", 0).send(&routes).await.status, 204);
    replica.caches.hub.update(|hub| hub.remove_member("m1"));
    let response = with_timeout(routes.oneshot(TestRequest::stalled_post("/v1/reports").0)).await.unwrap();
    assert_eq!(response.status(), 403);
    assert!(response.extensions().get::<CloseConnection>().is_some());
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_from_an_earlier_enrollment_is_rejected() {
    let latest_enrollment = EnrollmentRecord { enrolled_at: 100, ..EnrollmentRecord::default() };
    let replica = TestReplica::with_records(vec![put(keys::enrollment("m1"), &latest_enrollment).unwrap()]).await;
    // The stored enrollment time is 100. 99 is an earlier enrollment, 101 is a later one that the store mirror may not
    // show yet, and 0 is a certificate from an external CA.
    for (enrolled_at, status) in [(99, 403), (100, 204), (101, 204), (0, 204)] {
        let routes = routes_for_peer(&replica, Peer { enrolled_at, ..Peer::new(Role::Member, "m1") });
        assert_eq!(heartbeat("m1", 0).send(&routes).await.status, status, "{enrolled_at}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_peer_can_act_for_another_member_on_any_route() {
    let replica = TestReplica::with_records(Vec::new()).await;
    replica.caches.hub.update(|hub| hub.add_member("m10"));
    let report = json!({"member": "m10", "rollout": "r", "rolloutUid": "u", "run": 1, "status": {}});
    let upload =
        json!({"member": "m10", "highestFence": {"epoch": 1, "generation": 1}, "assignments": [], "complete": true});
    for (role, name) in [(Role::Member, "m1"), (Role::RemoteAgent, "m10"), (Role::Replica, "m10")] {
        let routes = routes_for_peer(&replica, Peer::new(role, name));
        let calls = [
            TestRequest::post("/v1/register", &registration("m10", 1)),
            TestRequest::post("/v1/reports", &json!({"reports": [report]})),
            TestRequest::post("/v1/uploads", &upload),
            TestRequest::post("/v1/assignments?member=m10", &json!(null)),
        ];
        for call in calls.into_iter().chain((role != Role::Replica).then(|| heartbeat("m10", 0))) {
            let path = call.0.uri().clone();
            assert_eq!(call.send(&routes).await.status, 403, "{role:?} {path}");
        }
    }
    assert_eq!(heartbeat_age(&replica, "m10"), None);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn registration_is_truncated_to_the_schema_and_written_once() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let oversized_registration = set(registration("m1", 1), "info.agentVersion", "€".repeat(100));
    assert_eq!(replica.post_as("m1", "/v1/register", &oversized_registration).await, 204);
    assert_eq!(replica.stored_value(&keys::info("m1")).await.unwrap()["agentVersion"], "€".repeat(64));
    replica.catch_up().await;
    let before = replica.key_revisions().await;
    assert_eq!(replica.post_as("m1", "/v1/register", &oversized_registration).await, 204);
    assert_eq!(replica.key_revisions().await, before);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rate_limited_member_can_repeat_but_not_change_its_registration() {
    let replica = TestReplica::with_records(vec![put(keys::info("m1"), &registration("m1", 1)["info"]).unwrap()]).await;
    replica.budgets.spend("m1", WriteKind::Register, Instant::now() + Duration::from_hours(1)).unwrap();
    assert_eq!(replica.post_as("m1", "/v1/register", &registration("m1", 2)).await, 429);
    assert!(heartbeat_age(&replica, "m1").is_some(), "a rate-limited request still counts as a heartbeat");
    assert_eq!(replica.post_as("m1", "/v1/register", &registration("m1", 1)).await, 204);
    assert_eq!(replica.stored_value(&keys::info("m1")).await.unwrap()["nodes"], 1);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partitioned_replica_redirects_agents() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let routes = routes_for_peer(&replica, Peer::new(Role::Member, "m1"));
    replica.partitioned.send_replace(true);
    replica.close().await;
    heartbeat("m1", 0).send(&routes).await.assert_contains(503, "try another replica");
    assert_eq!(TestRequest::post("/v1/register", &registration("m1", 1)).send(&routes).await.status, 503);
    assert_eq!(
        TestRequest::post("/v1/assignments", &json!(null)).send(&routes).await.status,
        503,
        "an empty list would withdraw everything"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_replicas_can_send_and_receive_heartbeat_ages() {
    const HOUR: u64 = 3_600_000;
    let replica = TestReplica::with_records(Vec::new()).await;
    let response = heartbeat("m1", HOUR).send(&routes_for_peer(&replica, Peer::new(Role::Member, "m1"))).await;
    assert_eq!((response.status, response.text.as_str()), (204, ""));
    let follower = routes_for_peer(&replica, Peer::new(Role::Replica, "c2"));
    let ages = heartbeat("m2", HOUR).send(&follower).await.json();
    assert_eq!(["m1", "m2"].map(|member| ages["ageMillis"][member].as_u64().unwrap() / HOUR), [0, 1]);
    assert_eq!(heartbeat("m3", u64::MAX).send(&follower).await.status, 200, "the age must not overflow");
    let too_many_heartbeats = json!({"heartbeats": vec![json!({"member": "m4"}); MAX_HEARTBEATS + 1]});
    TestRequest::post("/v1/heartbeats", &too_many_heartbeats).send(&follower).await.assert_contains(422, "at most");
    assert_eq!(heartbeat_age(&replica, "m4"), None);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_query_is_routed_to_the_replica_that_last_saw_the_member() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let follower = routes_for_peer(&replica, Peer::new(Role::Replica, "c2"));
    heartbeat("m1", 0).send(&follower).await.json();
    heartbeat("m1", 0).send(&routes_for_peer(&replica, Peer::new(Role::Member, "m1"))).await.assert_contains(204, "");
    // Use a distant deadline so that no query expires on a slow machine.
    let deadline = Instant::now() + Duration::from_hours(1);
    let member_queries = &replica.member_queries;
    let _open = ["m1", "m2"].map(|member| {
        member_queries.start_query(member, "", vec![crds::ProviderQuery::Metric("up".to_owned())], 7, deadline).unwrap()
    });
    let response = heartbeat("m2", 0).send(&follower).await.json();
    assert_eq!(response["memberQueries"].as_object().unwrap().keys().collect::<Vec<_>>(), ["m2"]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_53_only_the_bound_cluster_is_served_or_believed() {
    let binding = crds::Binding { serial: 7, cluster_id: "x".to_owned() };
    let record = crate::common::records::BindingRecord { binding, ..Default::default() };
    let replica = TestReplica::with_records(vec![put(keys::binding("m1"), &record).unwrap()]).await;
    let routes = replica.routes(Role::Member, "m1");
    let upload =
        json!({"member": "m1", "highestFence": {"epoch": 0, "generation": 0}, "assignments": [], "complete": true});
    for (presented, status) in [("", 412), ("7/", 412), ("7/y", 412), ("6/x", 412), ("7/x", 204)] {
        for request in
            [TestRequest::post("/v1/register", &registration("m1", 1)), TestRequest::post("/v1/uploads", &upload)]
        {
            assert_eq!(
                request.header(crds::BINDING_HEADER, presented).send(&routes).await.status,
                status,
                "{presented}"
            );
        }
    }
    assert_eq!(TestRequest::post("/v1/assignments", &json!(null)).send(&routes).await.status, 412);
    // The original keeps working, and does not hide the copy of its certificate.
    for (id, status, seen) in [("", 412, ""), ("x", 200, "x"), ("y", 412, "y"), ("x", 200, "y")] {
        assert_eq!(replica.post_as("m1", "/v1/bind", &json!({"member": "m1", "clusterID": id})).await, status, "{id}");
        replica.catch_up().await;
        assert_eq!(replica.stored_value(&keys::observed_cluster("m1")).await.unwrap()["clusterID"], seen);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn member_can_request_only_the_bundle_of_its_current_assignment() {
    let mut spec = set(assignment_spec("m1", "r", "u"), "intent", "Apply");
    (spec["workload"], spec["manifests"]) = (Value::Null, json!({"hash": "h", "bundled": true, "overrides": [1]}));
    let replica = TestReplica::with_records(vec![put(keys::assignment("m1", "r"), &spec).unwrap()]).await;
    let own = json!({"member": "m1", "rollout": "r", "revision": spec["revision"], "overrides": [1]});
    for (peer, request, status, message) in [
        ("m1", own.clone(), 503, "not stored"),
        ("m2", own.clone(), 403, "certificate"),
        ("m2", set(own.clone(), "member", "m2"), 503, "not currently assigned"),
        ("m1", set(own.clone(), "revision", "other"), 503, "not currently assigned"),
        ("m1", set(own.clone(), "overrides", vec![0]), 503, "not currently assigned"),
    ] {
        let routes = replica.routes(Role::Member, peer);
        TestRequest::post("/v1/bundles", &request).send(&routes).await.assert_contains(status, message);
    }
    replica.close().await;
}
