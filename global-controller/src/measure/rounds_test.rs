//! Rounds of measurements over a real store: the samples that are written, and those that must not be.

use axum::http::StatusCode;
use crds::Verdict;

use super::*;
use crate::measure::test_gate::{Prometheus, due, gated, metric, numbers};
use crate::test_replica::Replica;
use crate::test_world::until;

/// A gate with one metric over two members, of which the first passes and the second fails.
async fn two_members() -> Replica {
    let prometheus = Prometheus::start(|query| Ok(numbers(query))).await;
    gated(2, &[metric("errors", "{{window}}")], Some(&prometheus)).await
}

fn rounds(replica: &Replica) -> Rounds {
    let (world, fence) = (Arc::clone(&replica.world), replica.fence);
    Rounds { world, fence, due: BTreeMap::new(), under_way: HashMap::new(), tasks: JoinSet::new() }
}

fn uids() -> BTreeSet<String> {
    ["u".to_owned()].into()
}

async fn take(replica: &Replica, asked: DueMeasurements) -> WriteOutcome {
    round(Arc::clone(&replica.world), replica.fence, "u".to_owned(), asked).await
}

/// The verdicts in the store, by metric and then by member.
async fn verdicts(replica: &Replica) -> Vec<Verdict> {
    let page = replica.store.range(&keys::samples_of("u"), None, 500).await.unwrap();
    page.items.iter().map(|item| serde_json::from_slice::<Sample>(&item.value).unwrap().verdict).collect()
}

/// A sample that the gate would write, with its key.
fn sample(replica: &Replica) -> (SampleKey, Sample) {
    due(replica).asks[0].measured(&rollout_core::Samples::new(), &Measurement::inconclusive("none")).remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_23_a_new_leader_measures_a_gate_that_was_open_before_and_each_member_gets_its_own_verdict() {
    let (replica, stop) = (two_members().await, CancellationToken::new());
    let measuring = tokio::spawn(run(Arc::clone(&replica.world), replica.fence, stop.clone()));
    until("samples", || !replica.pictures.mirror().samples("u").is_empty()).await;
    assert_eq!(verdicts(&replica).await, [Verdict::Pass, Verdict::Fail]);
    stop.cancel();
    measuring.await.unwrap();
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_23_a_series_is_measured_once_in_an_interval_however_many_notices_come() {
    let replica = two_members().await;
    let mut rounds = rounds(&replica);
    rounds.start(uids());
    rounds.start(uids());
    assert_eq!(rounds.tasks.len(), 1, "not beside the round that is under way");
    let ended = rounds.tasks.join_next_with_id().await.unwrap();
    assert_eq!(rounds.settle(ended), Some(uids()), "notices that came meanwhile were dropped");
    rounds.start(uids());
    assert!(rounds.tasks.is_empty() && rounds.changed(Dirty::default()).is_empty());
    *rounds.due.get_mut("u").unwrap() -= 3_600_000;
    assert_eq!(rounds.changed(Dirty::default()), uids(), "the next interval needs no notice");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_25_a_query_that_would_see_the_old_revision_is_not_asked_and_the_others_are() {
    let prometheus = Prometheus::start(|query| Ok(numbers(query))).await;
    let replica = gated(2, &[metric("long", "2h"), metric("short", "1h")], Some(&prometheus)).await;
    take(&replica, due(&replica)).await;
    assert_eq!(verdicts(&replica).await, [Verdict::Inconclusive, Verdict::Inconclusive, Verdict::Pass, Verdict::Fail]);
    assert!(prometheus.asked().iter().all(|query| query.contains("short")), "{:?}", prometheus.asked());
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_27_a_prometheus_that_is_down_neither_passes_nor_fails_nor_counts_as_no_data() {
    let prometheus = Prometheus::start(|_| Err(StatusCode::SERVICE_UNAVAILABLE)).await;
    let replica = gated(2, &[metric("errors", "1m")], Some(&prometheus)).await;
    take(&replica, due(&replica)).await;
    assert_eq!(verdicts(&replica).await, [Verdict::Inconclusive; 2], "NoData may begin a rollback");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn more_samples_than_one_transaction_bears_are_all_written() {
    let prometheus = Prometheus::start(|query| Ok(numbers(query))).await;
    let metrics = ["a", "b", "c", "d"].map(|name| metric(name, "1m"));
    let replica = gated(30, &metrics, Some(&prometheus)).await;
    assert_eq!(take(&replica, due(&replica)).await, WriteOutcome::Yes);
    assert_eq!(verdicts(&replica).await.len(), 120);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_was_fenced_writes_no_sample_and_stops_measuring() {
    let replica = two_members().await;
    let measuring = run(Arc::clone(&replica.world), TermFence(replica.fence.0 - 1), CancellationToken::new());
    tokio::time::timeout(Duration::from_mins(1), measuring).await.unwrap();
    assert_eq!(verdicts(&replica).await, []);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollout_that_goes_while_it_is_measured_leaves_no_sample_and_no_timer_behind() {
    let replica = two_members().await;
    let (asked, before) = (due(&replica), replica.pictures.mirror().clone());
    replica.write(vec![Op::Delete { key: keys::header("u") }]).await;
    assert_eq!(take(&replica, asked.clone()).await, WriteOutcome::Yes, "nothing is to be tried again");
    let mut rounds = rounds(&replica);
    rounds.due.insert("u".to_owned(), 0);
    rounds.start(uids());
    assert!(rounds.due.is_empty());
    // The mirror may not show the deletion yet.
    replica.pictures.replace_mirror(before);
    assert_eq!(take(&replica, asked).await, WriteOutcome::No);
    assert_eq!(verdicts(&replica).await, []);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sample_of_a_gate_that_is_over_is_removed_although_nothing_is_due() {
    let replica = two_members().await;
    let (key, sample) = sample(&replica);
    take(&replica, due(&replica)).await;
    replica.write(operations("u", &[(SampleKey { background: true, ..key }, sample)], &[])).await;
    let mut rounds = rounds(&replica);
    rounds.start(uids());
    rounds.tasks.join_next().await.unwrap().unwrap();
    assert_eq!(verdicts(&replica).await, [Verdict::Pass, Verdict::Fail]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_round_that_panics_is_counted_and_taken_again_after_a_pause() {
    let replica = Replica::unread().await;
    let (mut rounds, began) = (rounds(&replica), clock::now_millis());
    let task = rounds.tasks.spawn(async { std::panic::resume_unwind(Box::new("as a parser does")) });
    rounds.under_way.insert(task.id(), "u".to_owned());
    let ended = rounds.tasks.join_next_with_id().await.unwrap();
    assert_eq!(rounds.settle(ended), Some(BTreeSet::new()));
    assert!(rounds.under_way.is_empty() && rounds.due["u"] >= began + RETRY_PAUSE_MILLIS);
    assert_eq!(replica.metrics.invariant_violations.get(), 1);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollout_at_whose_gate_the_controller_panics_is_not_looked_at_without_a_pause() {
    let replica = two_members().await;
    let (key, sample) = sample(&replica);
    // The time of the next measurement overflows.
    replica.write(operations("u", &[(key, Sample { at: Millis::MAX, ..sample })], &[])).await;
    let (mut rounds, began) = (rounds(&replica), clock::now_millis());
    rounds.due.insert("u".to_owned(), began);
    rounds.start(uids());
    assert_eq!(replica.metrics.invariant_violations.get(), 1);
    assert!(rounds.due["u"] >= began + RETRY_PAUSE_MILLIS, "the loop would spin");
    replica.close().await;
}
