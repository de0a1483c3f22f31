use std::time::Duration;

use crds::{AssignmentEvent, MemberQuery, QueryResult};
use futures::StreamExt as _;
use serde_json::json;
use tokio::time::Instant;
use tower::ServiceExt as _;

use super::*;
use crate::testing::environment::with_timeout;
use crate::testing::replica::TestReplica;
use crate::testing::requests::TestRequest;

/// Returns the next member query on an assignment stream.
async fn next_query(lines: &mut axum::body::BodyDataStream) -> MemberQuery {
    loop {
        let chunk = with_timeout(lines.next()).await.unwrap().unwrap();
        for event in serde_json::Deserializer::from_slice(&chunk).into_iter() {
            if let AssignmentEvent::Query(query) = event.unwrap() {
                return query;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn member_is_queried_over_its_stream_and_can_only_respond_for_itself() {
    let replica = TestReplica::mirrored().await;
    let response =
        replica.routes(Role::Member, "m1").oneshot(TestRequest::post("/v1/assignments", &json!(null)).0).await.unwrap();
    assert_eq!(response.status(), 200);
    let mut lines = response.into_body().into_data_stream();

    let pending = replica
        .member_queries
        .start_query("m1", "", vec![crds::ProviderQuery::Metric("up".to_owned())], 7, Instant::now())
        .unwrap();
    replica.caches.streams.wake("m1");
    let MemberQuery { id, at_millis, queries, .. } = next_query(&mut lines).await;
    assert_eq!((at_millis, queries), (7, vec![crds::ProviderQuery::Metric("up".to_owned())]));

    let values = vec![QueryResult::Values(vec![1.0])];
    let results = MemberQueryResponse { member: "m1".to_owned(), id, results: values.clone() };
    assert_eq!(replica.post_as("m2", "/v1/samples", &json!(results)).await, 403);
    let foreign = MemberQueryResponse { member: "m2".to_owned(), ..results.clone() };
    assert_eq!(replica.post_as("m2", "/v1/samples", &json!(foreign)).await, 204, "accepted but ignored");
    // Simulates forwarding by a follower.
    TestRequest::post("/v1/samples", &json!(results))
        .send(&replica.routes(Role::Replica, "c2"))
        .await
        .assert_contains(204, "");
    assert_eq!(pending.results(Duration::from_secs(1)).await, Ok(values));
    let many = MemberQueryResponse { results: vec![QueryResult::Values(Vec::new()); MAX_RESULTS + 1], ..results };
    assert_eq!(replica.post_as("m1", "/v1/samples", &json!(many)).await, 422);
    replica.close().await;
}
