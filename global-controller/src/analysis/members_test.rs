//! Tests for measurements through agents that respond correctly, incorrectly or not at all.

use crds::{AgentInfo, MemberQueryResponse};

use super::*;
use crate::common::keys;
use crate::common::records::put;
use crate::testing::environment::member_names;
use crate::testing::gate::{due_measurements, metric, replica_with_analysis, replica_with_open_gate};
use crate::testing::replica::TestReplica;

/// Returns a gate with metrics "a" and "b" over two members with the given `hasPrometheus` values, if they have registered.
async fn replica_with_agents(flags: [Option<bool>; 2]) -> TestReplica {
    let replica = replica_with_open_gate(2, &[metric("a", "1m"), metric("b", "1m")], None).await;
    for (name, has_prometheus) in member_names(2).iter().zip(flags) {
        let Some(has_prometheus) = has_prometheus else { continue };
        let info = AgentInfo { has_prometheus, ..AgentInfo::default() };
        replica.write(vec![put(keys::info(name), &info).unwrap()]).await;
    }
    replica
}

/// Returns the results by metric and then by member. `agents` lists (member, the values that its agent responds with).
async fn collect_results(replica: &TestReplica, agents: &[(&str, &[f64])]) -> Vec<QueryResult> {
    let mut due = due_measurements(replica).requests;
    due.sort_by_key(rollout_core::MeasurementRequest::key);
    let keys: Vec<_> = due.iter().map(rollout_core::MeasurementRequest::key).collect();
    let requests: Vec<_> =
        due.iter().zip(&keys).map(|(request, key)| (key.member().unwrap().as_str(), &request.queries[0])).collect();
    let streams: Vec<_> = agents.iter().map(|(member, _)| replica.caches.streams.subscribe(member)).collect();
    let responding = async {
        for ((member, values), stream) in agents.iter().zip(&streams) {
            assert!(stream.has_changed().unwrap(), "the stream of {member} was not woken");
            let [member_query]: [_; 1] = replica.member_queries.take_unsent(member, Instant::now()).try_into().unwrap();
            assert_eq!((member_query.queries.len(), member_query.at_millis), (2, due[0].at.as_millis()));
            assert!(member_query.queries.iter().all(|query| format!("{query:?}").contains(member)), "{member_query:?}");
            let results = values.iter().map(|value| QueryResult::Values(vec![*value])).collect();
            assert!(replica.member_queries.complete(MemberQueryResponse {
                member: (*member).to_owned(),
                id: member_query.id,
                results
            }));
        }
    };
    let agents = AgentQueries {
        tenant: "",
        caches: &replica.caches,
        pending: &replica.member_queries,
        metrics: &replica.metrics.queries,
    };
    let querying = agents.run(&requests, due[0].at);
    // The first future is polled first and starts all queries before it waits.
    futures::future::join(querying, responding).await.0
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_27_query_waits_on_the_hub_while_the_agent_has_no_permit() {
    let replica = replica_with_agents([Some(true), Some(false)]).await;
    let earlier = replica.member_queries.permits.acquire("m000", "", 16).await.unwrap();
    let due = due_measurements(&replica).requests;
    let queries = [("m000", &due[0].queries[0])];
    let measurer = replica.measurer();
    let agents = measurer.agent_queries("");
    let mut querying = Box::pin(agents.run(&queries, due[0].at));
    for (permit, sent) in [(Some(earlier), 0), (None, 1)] {
        assert!(futures::poll!(&mut querying).is_pending());
        assert_eq!(replica.member_queries.take_unsent("m000", Instant::now()).len(), sent);
        drop(permit);
    }
    drop(querying);
    replica.close().await;
}

fn value(value: f64) -> QueryResult {
    QueryResult::Values(vec![value])
}

#[tokio::test(flavor = "multi_thread")]
async fn each_member_gets_one_query_and_its_own_results() {
    let replica = replica_with_agents([Some(true); 2]).await;
    let results = collect_results(&replica, &[("m001", &[2.0, 4.0]), ("m000", &[1.0, 3.0])]).await;
    assert_eq!(results, [1.0, 2.0, 3.0, 4.0].map(value));
    replica.close().await;
}

/// Returns what an agent with `api_level` is sent for the default gate, and the results of `good` and `total`.
async fn count_through_agent(
    api_level: i32,
    respond: fn(&ProviderQuery) -> QueryResult,
) -> (Vec<ProviderQuery>, Vec<QueryResult>) {
    let replica = replica_with_analysis(1, serde_json::json!({}), None).await;
    let info = AgentInfo { has_prometheus: true, api_level, ..AgentInfo::default() };
    replica.write(vec![put(keys::info("m000"), &info).unwrap()]).await;
    let due = due_measurements(&replica).requests;
    let responding = async {
        let [sent]: [_; 1] = replica.member_queries.take_unsent("m000", Instant::now()).try_into().unwrap();
        let results = sent.queries.iter().map(respond).collect();
        replica.member_queries.complete(MemberQueryResponse { member: "m000".to_owned(), id: sent.id, results });
        sent.queries
    };
    let measurer = replica.measurer();
    let (results, sent) =
        futures::future::join(crate::analysis::providers::run_requests(&measurer, "", &due), responding).await;
    replica.close().await;
    (sent, results[0][..2].to_vec())
}

fn is_by_outcome(query: &ProviderQuery) -> bool {
    matches!(query, ProviderQuery::Requests { .. })
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_gets_one_query_for_good_and_total() {
    let respond = |query: &ProviderQuery| {
        QueryResult::Values(if is_by_outcome(query) { vec![10.0, 9.0, 8.0, 7.0, 6.0] } else { Vec::new() })
    };
    let (sent, results) = count_through_agent(crds::AGENT_API_LEVEL, respond).await;
    assert_eq!(sent.iter().filter(|query| is_by_outcome(query)).count(), 1, "{sent:?}");
    assert_eq!(results, [value(9.0), value(10.0)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_49_agent_of_the_first_release_gets_a_query_for_each_count() {
    let respond = |query: &ProviderQuery| match query {
        ProviderQuery::Metric(text) if text.contains(r#"code!~"5..""#) => value(9.0),
        _ => value(10.0),
    };
    let (sent, results) = count_through_agent(crds::FIRST_API_LEVEL, respond).await;
    assert!(!sent.iter().any(is_by_outcome), "{sent:?}");
    assert_eq!(results, [value(9.0), value(10.0)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_27_invalid_response_does_not_affect_other_members() {
    let replica = replica_with_agents([Some(true); 2]).await;
    for values in [&[0.0][..], &[0.0, 0.0, 0.0]] {
        let results = collect_results(&replica, &[("m000", values), ("m001", &[2.0, 4.0])]).await;
        assert!(matches!(results[..], [QueryResult::Failed(_), _, QueryResult::Failed(_), _]), "{results:?}");
        assert_eq!((&results[1], &results[3]), (&value(2.0), &value(4.0)));
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_49_agent_without_prometheus_support_gets_no_query() {
    let replica = replica_with_agents([None, Some(false)]).await;
    assert!(matches!(collect_results(&replica, &[]).await[..2], [QueryResult::Failed(_), QueryResult::Failed(_)]));
    assert!(member_names(2).iter().all(|member| replica.member_queries.take_unsent(member, Instant::now()).is_empty()));
    replica.close().await;
}
