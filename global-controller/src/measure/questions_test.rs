//! The number of questions that a round takes, and whose answer goes to whom when a server fails.

use axum::http::StatusCode;
use rollout_core::{About, MEMBER_MARK, QueryAnswer};
use serde_json::json;

use super::*;
use crate::measure::test_gate::{Prometheus, numbers};
use crate::measure::{Figures, plain};
use crate::remote::Secrets;
use crate::test_world::names;

fn query(member: &str) -> Query {
    let marked = format!(r#"sum(errors{{cluster="{MEMBER_MARK}"}})"#);
    Query { text: marked.replace(MEMBER_MARK, member), about: Some(About { marked, value: member.to_owned() }) }
}

/// The values that each of so many members gets; none where its question has failed.
async fn values(prometheus: &Prometheus, members: usize) -> Vec<Option<Vec<f64>>> {
    let sources = Sources::new(std::slice::from_ref(&prometheus.config), Secrets::none(), Figures::default());
    let queries: Vec<Query> = names(members).iter().map(|name| query(name)).collect();
    let wanted: Vec<_> =
        queries.iter().map(|query| WantedQuery { source: "central", query, about: Moments::At(1_000) }).collect();
    let found = answers(&sources, &wanted).await.into_iter().flatten().map(plain);
    found.map(|answer| if let QueryAnswer::Values(values) = answer { Some(values) } else { None }).collect()
}

#[tokio::test]
async fn a_large_fleet_takes_one_question_for_each_hundred_and_no_answer_goes_to_another_member() {
    let prometheus = Prometheus::start(|query| Ok(numbers(query))).await;
    let own: Vec<_> = (0..201).map(|number| Some(vec![f64::from(number)])).collect();
    assert_eq!(values(&prometheus, 201).await, own);
    assert_eq!(prometheus.asked().len(), 3);
}

#[tokio::test]
async fn a_member_whose_series_spoil_the_common_question_spoils_only_its_own_answer() {
    let script =
        |query: &str| if query.contains("m001") { Err(StatusCode::UNPROCESSABLE_ENTITY) } else { Ok(numbers(query)) };
    assert_eq!(values(&Prometheus::start(script).await, 3).await, [Some(vec![0.0]), None, Some(vec![2.0])]);
}

#[tokio::test]
async fn one_number_for_many_members_is_not_taken_for_the_value_of_each() {
    let script = |query: &str| {
        Ok(if query.contains("=~") { json!({"resultType": "scalar", "result": [1, "9"]}) } else { numbers(query) })
    };
    assert_eq!(values(&Prometheus::start(script).await, 2).await, [Some(vec![0.0]), Some(vec![1.0])]);
}

#[tokio::test]
async fn a_server_that_is_overloaded_is_not_asked_again_for_each_member() {
    let prometheus = Prometheus::start(|_| Err(StatusCode::SERVICE_UNAVAILABLE)).await;
    assert_eq!(values(&prometheus, 3).await, [None, None, None]);
    assert_eq!(prometheus.asked().len(), 1);
}

#[test]
fn queries_to_another_source_or_about_another_moment_are_never_one_question() {
    let (first, second) = (query("m000"), query("m001"));
    let count = |source, at| {
        let one = WantedQuery { source: "central", query: &first, about: Moments::At(1) };
        questions(&[one, WantedQuery { source, query: &second, about: Moments::At(at) }]).len()
    };
    assert_eq!([count("central", 1), count("other", 1), count("central", 2)], [1, 2, 2]);
}
