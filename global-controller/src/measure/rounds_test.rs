//! Rounds of measurements over a real store: the samples that are written, and those that must not be.

#![allow(clippy::unwrap_used)]

use std::path::Path;

use axum::http::StatusCode;
use crds::Verdict;

use super::*;
use crate::measure::test_gate::{Prometheus, due, gated, metric, numbers};
use crate::test_world::{self, until};

/// A gate with one metric over two members, of which the first passes and the second fails.
async fn two_members(folder: &Path) -> Arc<World> {
    let prometheus = Prometheus::start(|query| Ok(numbers(query))).await;
    gated(folder, 2, &[metric("errors", "{{window}}")], Some(&prometheus)).await
}

fn fence(world: &World) -> Fence {
    world.store.leadership().borrow().fence.unwrap()
}

fn rounds(world: &Arc<World>) -> Rounds {
    let (world, fence) = (Arc::clone(world), fence(world));
    Rounds { world, fence, due: BTreeMap::new(), under_way: HashMap::new(), tasks: JoinSet::new() }
}

fn uids() -> BTreeSet<String> {
    ["u".to_owned()].into()
}

async fn take(world: &Arc<World>, asked: DueMeasurements) -> WriteOutcome {
    round(Arc::clone(world), fence(world), "u".to_owned(), asked).await
}

/// The verdicts in the store, by metric and then by member.
async fn verdicts(world: &World) -> Vec<Verdict> {
    let page = world.store.range(&keys::samples_of("u"), None, 500).await.unwrap();
    page.items.iter().map(|item| serde_json::from_slice::<Sample>(&item.value).unwrap().verdict).collect()
}

/// A sample that the gate would write, with its key.
fn sample(world: &World) -> (SampleKey, Sample) {
    due(world).asks[0].measured(&rollout_core::Samples::new(), &Measurement::inconclusive("none")).remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_23_a_new_leader_measures_a_gate_that_was_open_before_and_each_member_gets_its_own_verdict() {
    let folder = tempfile::tempdir().unwrap();
    let (world, stop) = (two_members(folder.path()).await, CancellationToken::new());
    let measuring = tokio::spawn(run(Arc::clone(&world), fence(&world), stop.clone()));
    until("samples", || !world.pictures.mirror().samples("u").is_empty()).await;
    assert_eq!(verdicts(&world).await, [Verdict::Pass, Verdict::Fail]);
    stop.cancel();
    measuring.await.unwrap();
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_23_a_series_is_measured_once_in_an_interval_however_many_notices_come() {
    let folder = tempfile::tempdir().unwrap();
    let world = two_members(folder.path()).await;
    let mut rounds = rounds(&world);
    rounds.start(uids());
    rounds.start(uids());
    assert_eq!(rounds.tasks.len(), 1, "not beside the round that is under way");
    let ended = rounds.tasks.join_next_with_id().await.unwrap();
    assert_eq!(rounds.settle(ended), Some(uids()), "notices that came meanwhile were dropped");
    rounds.start(uids());
    assert!(rounds.tasks.is_empty() && rounds.changed(Dirty::default()).is_empty());
    *rounds.due.get_mut("u").unwrap() -= 3_600_000;
    assert_eq!(rounds.changed(Dirty::default()), uids(), "the next interval needs no notice");
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_25_a_query_that_would_see_the_old_revision_is_not_asked_and_the_others_are() {
    let folder = tempfile::tempdir().unwrap();
    let prometheus = Prometheus::start(|query| Ok(numbers(query))).await;
    let world = gated(folder.path(), 2, &[metric("long", "2h"), metric("short", "1h")], Some(&prometheus)).await;
    take(&world, due(&world)).await;
    assert_eq!(verdicts(&world).await, [Verdict::Inconclusive, Verdict::Inconclusive, Verdict::Pass, Verdict::Fail]);
    assert!(prometheus.asked().iter().all(|query| query.contains("short")), "{:?}", prometheus.asked());
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_27_a_prometheus_that_is_down_neither_passes_nor_fails_nor_counts_as_no_data() {
    let folder = tempfile::tempdir().unwrap();
    let prometheus = Prometheus::start(|_| Err(StatusCode::SERVICE_UNAVAILABLE)).await;
    let world = gated(folder.path(), 2, &[metric("errors", "1m")], Some(&prometheus)).await;
    take(&world, due(&world)).await;
    assert_eq!(verdicts(&world).await, [Verdict::Inconclusive; 2], "NoData may begin a rollback");
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn more_samples_than_one_transaction_bears_are_all_written() {
    let folder = tempfile::tempdir().unwrap();
    let prometheus = Prometheus::start(|query| Ok(numbers(query))).await;
    let metrics = ["a", "b", "c", "d"].map(|name| metric(name, "1m"));
    let world = gated(folder.path(), 30, &metrics, Some(&prometheus)).await;
    assert_eq!(take(&world, due(&world)).await, WriteOutcome::Yes);
    assert_eq!(verdicts(&world).await.len(), 120);
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_was_fenced_writes_no_sample_and_stops_measuring() {
    let folder = tempfile::tempdir().unwrap();
    let world = two_members(folder.path()).await;
    let measuring = run(Arc::clone(&world), Fence(fence(&world).0 - 1), CancellationToken::new());
    tokio::time::timeout(Duration::from_mins(1), measuring).await.unwrap();
    assert_eq!(verdicts(&world).await, []);
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollout_that_goes_while_it_is_measured_leaves_no_sample_and_no_timer_behind() {
    let folder = tempfile::tempdir().unwrap();
    let world = two_members(folder.path()).await;
    let (asked, before) = (due(&world), world.pictures.mirror().clone());
    test_world::write(&world, vec![Op::Delete { key: keys::header("u") }]).await;
    assert_eq!(take(&world, asked.clone()).await, WriteOutcome::Yes, "nothing is to be tried again");
    let mut rounds = rounds(&world);
    rounds.due.insert("u".to_owned(), 0);
    rounds.start(uids());
    assert!(rounds.due.is_empty());
    // The mirror may not show the deletion yet.
    world.pictures.replace_mirror(before);
    assert_eq!(take(&world, asked).await, WriteOutcome::No);
    assert_eq!(verdicts(&world).await, []);
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sample_of_a_gate_that_is_over_is_removed_although_nothing_is_due() {
    let folder = tempfile::tempdir().unwrap();
    let world = two_members(folder.path()).await;
    let (key, sample) = sample(&world);
    take(&world, due(&world)).await;
    test_world::write(&world, operations("u", &[(SampleKey { background: true, ..key }, sample)], &[])).await;
    let mut rounds = rounds(&world);
    rounds.start(uids());
    rounds.tasks.join_next().await.unwrap().unwrap();
    assert_eq!(verdicts(&world).await, [Verdict::Pass, Verdict::Fail]);
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_round_that_panics_is_counted_and_taken_again_after_a_pause() {
    let folder = tempfile::tempdir().unwrap();
    let world = test_world::open(folder.path()).await;
    let (mut rounds, began) = (rounds(&world), clock::now_millis());
    let task = rounds.tasks.spawn(async { std::panic::resume_unwind(Box::new("as a parser does")) });
    rounds.under_way.insert(task.id(), "u".to_owned());
    let ended = rounds.tasks.join_next_with_id().await.unwrap();
    assert_eq!(rounds.settle(ended), Some(BTreeSet::new()));
    assert!(rounds.under_way.is_empty() && rounds.due["u"] >= began + RETRY_PAUSE_MILLIS);
    assert_eq!(world.metrics.invariant_violations.get(), 1);
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollout_at_whose_gate_the_controller_panics_is_not_looked_at_without_a_pause() {
    let folder = tempfile::tempdir().unwrap();
    let world = two_members(folder.path()).await;
    let (key, sample) = sample(&world);
    // The time of the next measurement overflows.
    test_world::write(&world, operations("u", &[(key, Sample { at: Millis::MAX, ..sample })], &[])).await;
    let (mut rounds, began) = (rounds(&world), clock::now_millis());
    rounds.due.insert("u".to_owned(), began);
    rounds.start(uids());
    assert_eq!(world.metrics.invariant_violations.get(), 1);
    assert!(rounds.due["u"] >= began + RETRY_PAUSE_MILLIS, "the loop would spin");
    world.store.clone().close().await;
}
