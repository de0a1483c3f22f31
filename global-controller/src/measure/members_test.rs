//! Measurements through agents that answer well, badly, or can't be asked.

use crds::{AgentInfo, Finding};

use super::*;
use crate::keys;
use crate::measure::test_gate::{due, gated, metric};
use crate::records::put;
use crate::test_replica::Replica;
use crate::test_world::names;

/// A gate with the metrics "a" and "b", over two members whose agents say this of their Prometheus.
async fn fleet(asks: [Option<bool>; 2]) -> Replica {
    let replica = gated(2, &[metric("a", "1m"), metric("b", "1m")], None).await;
    for (name, asks_prometheus) in names(2).iter().zip(asks) {
        let info = AgentInfo { asks_prometheus, ..AgentInfo::default() };
        replica.write(vec![put(keys::info(name), &info).unwrap()]).await;
    }
    replica
}

/// The answers by metric and then by member, when these agents each answer their one inquiry with these values.
async fn answered(replica: &Replica, agents: &[(&str, &[&str])]) -> Vec<QueryAnswer> {
    let mut due = due(replica).asks;
    due.sort_by_key(|ask| ask.key.clone());
    let asks: Vec<_> = due.iter().map(|ask| (ask.key.member.as_deref().unwrap(), ask)).collect();
    let streams: Vec<_> = agents.iter().map(|(member, _)| replica.pictures.streams.subscribe(member)).collect();
    let answering = async {
        for ((member, values), stream) in agents.iter().zip(&streams) {
            assert!(stream.has_changed().unwrap(), "the stream of {member} sleeps on");
            let [inquiry]: [_; 1] = replica.inquiries.take(member, Instant::now()).try_into().unwrap();
            assert_eq!((inquiry.queries.len(), inquiry.at_millis), (2, due[0].at));
            assert!(inquiry.queries.iter().all(|query| query.contains(member)), "{inquiry:?}");
            let answers = values.iter().map(|value| QueryResult::Values(vec![(*value).to_owned()])).collect();
            assert!(replica.inquiries.settle(Finding { member: (*member).to_owned(), id: inquiry.id, answers }));
        }
    };
    let asking = answers(&replica.pictures, &replica.inquiries, &replica.metrics.questions, &asks);
    // The first is polled first, and opens all inquiries before it waits.
    futures::future::join(asking, answering).await.0.concat()
}

fn value(value: f64) -> QueryAnswer {
    QueryAnswer::Values(vec![value])
}

#[tokio::test(flavor = "multi_thread")]
async fn each_member_gets_one_inquiry_and_its_answers_go_to_its_own_series() {
    let replica = fleet([Some(true); 2]).await;
    let found = answered(&replica, &[("m001", &["2", "4"]), ("m000", &["1", "3"])]).await;
    assert_eq!(found, [1.0, 2.0, 3.0, 4.0].map(value));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_27_an_agent_that_miscounts_or_sends_no_number_spoils_no_other_members_answer() {
    let replica = fleet([Some(true); 2]).await;
    for values in [&["0"][..], &["0", "0", "0"], &["fine", ""]] {
        let found = answered(&replica, &[("m000", values), ("m001", &["2", "4"])]).await;
        assert!(matches!(found[..], [QueryAnswer::Failed(_), _, QueryAnswer::Failed(_), _]), "{found:?}");
        assert_eq!((&found[1], &found[3]), (&value(2.0), &value(4.0)));
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_49_an_agent_that_is_too_old_or_has_no_prometheus_is_sent_no_inquiry() {
    let replica = fleet([None, Some(false)]).await;
    let reasons = [Silence::Unknown, Silence::Unconfigured].map(|silence| QueryAnswer::Failed(silence.to_string()));
    assert_eq!(answered(&replica, &[]).await[..2], reasons);
    assert!(names(2).iter().all(|member| replica.inquiries.take(member, Instant::now()).is_empty()));
    replica.close().await;
}
