use std::time::Duration;

use crds::{AssignmentEvent, Inquiry, QueryResult};
use futures::StreamExt as _;
use serde_json::json;
use tokio::time::Instant;
use tower::ServiceExt as _;

use super::*;
use crate::http::test_calls::Call;
use crate::test_replica::Replica;

/// The next inquiry on a stream of assignments.
async fn inquiry(lines: &mut axum::body::BodyDataStream) -> Inquiry {
    loop {
        let line = tokio::time::timeout(Duration::from_secs(5), lines.next()).await.unwrap().unwrap().unwrap();
        if let AssignmentEvent::Ask(inquiry) = serde_json::from_slice(&line).unwrap() {
            return inquiry;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_asked_over_its_stream_and_answers_for_itself_alone() {
    let replica = Replica::unread().await;
    let answer = replica.routes(Role::Member, "m1").oneshot(Call::get("/v1/assignments").0).await.unwrap();
    assert_eq!(answer.status(), 200);
    let mut lines = answer.into_body().into_data_stream();

    let waiting = replica.inquiries.open("m1", (vec!["up".to_owned()], 7), Instant::now()).unwrap();
    replica.pictures.streams.wake("m1");
    let Inquiry { id, at_millis, queries, .. } = inquiry(&mut lines).await;
    assert_eq!((at_millis, queries), (7, vec!["up".to_owned()]));

    let found = vec![QueryResult::Values(vec!["1".to_owned()])];
    let finding = Finding { member: "m1".to_owned(), id, answers: found.clone() };
    assert_eq!(replica.hear("m2", "/v1/samples", &json!(finding)).await, 403);
    let foreign = Finding { member: "m2".to_owned(), ..finding.clone() };
    assert_eq!(replica.hear("m2", "/v1/samples", &json!(foreign)).await, 204, "and counts for nothing");
    // As a follower hands it on.
    Call::post("/v1/samples", &json!(finding)).to(&replica.routes(Role::Replica, "c2")).await.says(204, "");
    assert_eq!(waiting.answers(Duration::from_secs(1)).await, Ok(found));
    let many = Finding { answers: vec![QueryResult::Values(Vec::new()); MAX_ANSWERS + 1], ..finding };
    assert_eq!(replica.hear("m1", "/v1/samples", &json!(many)).await, 422);
    replica.close().await;
}
