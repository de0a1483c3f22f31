//! Tests for query batching: the number of requests, and how results are attributed when a server fails.

use axum::http::StatusCode;
use crds::QueryResult;
use rollout_core::{MEMBER_MARK, MemberPattern};
use serde_json::json;

use super::*;
use crate::analysis::QueryMetrics;
use crate::testing::environment::member_names;
use crate::testing::gate::{FakePrometheus, member_series};
use server_client::Secrets;

fn query(member: &str) -> Query {
    let marked = format!(r#"sum(errors{{cluster="{MEMBER_MARK}"}})"#);
    Query {
        target: rollout_core::QueryTarget::default(),
        check: None,
        count: None,
        wants_labels: false,
        text: marked.replace(MEMBER_MARK, member).into(),
        member_pattern: Some(MemberPattern { marked: marked.into(), value: member.to_owned() }),
    }
}

fn no_sources() -> Sources {
    Sources::new(&[], Secrets::none(), QueryMetrics::default())
}

/// Returns the values of each member, or `None` where its query failed.
async fn query_member_values(prometheus: &FakePrometheus, members: usize) -> Vec<Option<Vec<f64>>> {
    let sources = Sources::new(std::slice::from_ref(&prometheus.config), Secrets::none(), QueryMetrics::default());
    let queries: Vec<Query> = member_names(members).iter().map(|name| query(name)).collect();
    let input: Vec<_> =
        queries.iter().map(|query| SourceQuery { source: "central", tenant: "", query, at_millis: 1_000 }).collect();
    let outputs = run_queries(&sources, &input).await;
    let results = queries.iter().zip(&outputs).map(|(query, output)| gate_query::read_output(query, "central", output));
    results.map(|result| if let QueryResult::Values(values) = result { Some(values) } else { None }).collect()
}

#[tokio::test]
async fn large_fleet_is_queried_in_batches_of_100_and_each_member_gets_its_own_result() {
    let prometheus = FakePrometheus::start(|query| Ok(member_series(query))).await;
    let expected: Vec<_> = (0..201).map(|number| Some(vec![f64::from(number)])).collect();
    assert_eq!(query_member_values(&prometheus, 201).await, expected);
    assert_eq!(prometheus.queries().len(), 3);
}

#[tokio::test]
async fn member_that_breaks_batch_only_fails_its_own_query() {
    let script = |query: &str| {
        if query.contains("m001") { Err(StatusCode::UNPROCESSABLE_ENTITY) } else { Ok(member_series(query)) }
    };
    assert_eq!(
        query_member_values(&FakePrometheus::start(script).await, 3).await,
        [Some(vec![0.0]), None, Some(vec![2.0])]
    );
}

#[tokio::test]
async fn rejected_batch_is_not_repeated_per_member() {
    fn reject(is_rejected: bool, query: &str) -> Result<serde_json::Value, StatusCode> {
        if is_rejected { Err(StatusCode::UNPROCESSABLE_ENTITY) } else { Ok(member_series(query)) }
    }
    let too_large = FakePrometheus::start(|query| reject(query.matches('|').count() > 20, query)).await;
    let one_broken = FakePrometheus::start(|query| reject(query.contains("m099"), query)).await;
    let invalid = FakePrometheus::start(|query| reject(true, query)).await;
    for (prometheus, measured, requests) in [(too_large, 100, 12), (one_broken, 99, 23), (invalid, 0, 4)] {
        let values = query_member_values(&prometheus, 100).await;
        let expected: Vec<_> = (0..100).map(|number| (number < measured).then(|| vec![f64::from(number)])).collect();
        assert_eq!((values, prometheus.queries().len()), (expected, requests));
    }
}

#[tokio::test]
async fn rule_27_warning_about_one_store_blinds_only_its_members() {
    // The dead store has the first, the middle and the last member.
    let script = |query: &str| {
        let mut data = member_series(query);
        if ["m000", "m050", "m099"].iter().any(|member| query.contains(member)) {
            data["warnings"] = json!(["receive series from store: connection refused"]);
        }
        Ok(data)
    };
    let values = query_member_values(&FakePrometheus::start(script).await, 100).await;
    let expected: Vec<_> =
        (0..100).map(|number| (![0, 50, 99].contains(&number)).then(|| vec![f64::from(number)])).collect();
    assert_eq!(values, expected);
}

#[tokio::test]
async fn scalar_batch_result_falls_back_to_per_member_queries() {
    let script = |query: &str| {
        Ok(if query.contains("=~") {
            json!({"resultType": "scalar", "result": [1, "9"]})
        } else {
            member_series(query)
        })
    };
    assert_eq!(query_member_values(&FakePrometheus::start(script).await, 2).await, [Some(vec![0.0]), Some(vec![1.0])]);
}

#[tokio::test]
async fn overloaded_server_is_not_queried_per_member() {
    let prometheus = FakePrometheus::start(|_| Err(StatusCode::SERVICE_UNAVAILABLE)).await;
    assert_eq!(query_member_values(&prometheus, 3).await, [None, None, None]);
    assert_eq!(prometheus.queries().len(), 1);
}

#[tokio::test]
async fn different_sources_or_times_are_not_batched() {
    let (first, second) = (query("m000"), query("m001"));
    let count = async |source, at| {
        let one = SourceQuery { source: "central", tenant: "", query: &first, at_millis: 1 };
        plan_requests(&no_sources(), &[one, SourceQuery { source, tenant: "", query: &second, at_millis: at }])
            .await
            .len()
    };
    assert_eq!([count("central", 1).await, count("other", 1).await, count("central", 2).await], [1, 2, 2]);
}

#[tokio::test]
async fn batch_with_long_names_stays_within_the_length_that_servers_accept() {
    let queries: Vec<Query> = (0..100).map(|index| query(&format!("{index:0200}"))).collect();
    let to_input = |query| SourceQuery { source: "central", tenant: "", query, at_millis: 1 };
    assert_eq!(plan_requests(&no_sources(), &queries.iter().map(to_input).collect::<Vec<_>>()).await.len(), 2);
}
