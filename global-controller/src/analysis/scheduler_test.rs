//! Tests for measurement rounds with a real store: which samples are written and which must not be.

use axum::http::StatusCode;
use crds::Verdict;
use rollout_core::{Evidence, QueryTarget, Sample, SeriesKey, SeriesName, TimeDelta, Timestamp};

use super::*;
use crate::common::keys;
use crate::testing::environment::wait_until;
use crate::testing::gate::{
    FakePrometheus, due_measurements, member_series, metric, replica_with_analysis, replica_with_open_gate,
};
use crate::testing::replica::TestReplica;

/// Returns a gate with one metric over two members. The first passes and the second fails.
async fn replica_with_two_members() -> TestReplica {
    let prometheus = FakePrometheus::start(|query| Ok(member_series(query))).await;
    replica_with_open_gate(2, &[metric("errors", "{{window}}")], Some(&prometheus)).await
}

fn scheduler(replica: &TestReplica) -> RoundScheduler {
    let (measurer, fence) = (replica.measurer(), replica.fence);
    RoundScheduler {
        measurer,
        term_fence: fence,
        next_due_at: BTreeMap::new(),
        queue: RoundQueue::default(),
        in_flight: HashMap::new(),
        tasks: JoinSet::new(),
    }
}

fn uids() -> BTreeSet<String> {
    ["u".to_owned()].into()
}

async fn run_one_round(replica: &TestReplica, measurements: DueMeasurements) -> WriteOutcome {
    run_round(replica.measurer(), replica.fence, "u".to_owned(), measurements).await
}

/// Returns the stored verdicts, by metric and then by member.
async fn verdicts(replica: &TestReplica) -> Vec<Verdict> {
    let page = replica.store.range(&keys::samples_of("u"), None, 500).await.unwrap();
    page.items
        .iter()
        .map(|item| serde_json::from_slice::<Sample>(&crate::common::records::to_json(&item.value)).unwrap().verdict)
        .collect()
}

/// Returns a sample that the gate would write, with its key.
fn sample(replica: &TestReplica) -> (SeriesKey, Sample) {
    let fact = record_results(&due_measurements(replica).requests[0], &Evidence::default(), &[]);
    let Some(Fact::Series(key, sample)) = fact else { panic!("{fact:?} is no sample") };
    (key, sample)
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_23_new_leader_measures_open_gate_per_member() {
    let (replica, stop) = (replica_with_two_members().await, CancellationToken::new());
    let measuring = tokio::spawn(run(replica.measurer(), replica.fence, stop.clone()));
    wait_until("samples", || !replica.caches.mirror.read().evidence("u").series.is_empty()).await;
    assert_eq!(verdicts(&replica).await, [Verdict::Pass, Verdict::Fail]);
    stop.cancel();
    measuring.await.unwrap();
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_23_series_is_measured_once_per_interval() {
    let replica = replica_with_two_members().await;
    let mut scheduler = scheduler(&replica);
    scheduler.start_rounds(uids());
    scheduler.start_rounds(uids());
    assert_eq!(scheduler.tasks.len(), 1, "no second round while one is in flight");
    let finished = scheduler.tasks.join_next_with_id().await.unwrap();
    assert_eq!(
        scheduler.handle_finished(finished),
        Some(uids()),
        "the rollout is checked again because notifications were dropped meanwhile"
    );
    scheduler.start_rounds(uids());
    assert!(scheduler.tasks.is_empty() && scheduler.affected_rollouts(DirtySet::default()).is_empty());
    *scheduler.next_due_at.get_mut("u").unwrap() -= TimeDelta::from_secs(3_600);
    assert_eq!(scheduler.affected_rollouts(DirtySet::default()), uids(), "the next interval needs no notification");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_27_round_waits_once_for_a_busy_source_and_is_evaluated_when_it_starts() {
    let replica = replica_with_two_members().await;
    let mut scheduler = scheduler(&replica);
    let round = describe_round(&replica.measurer(), "u", &due_measurements(&replica));
    for other in 0..MIN_SLOTS / 2 {
        assert!(scheduler.queue.push(other.to_string(), round.clone()));
    }
    scheduler.start_rounds(uids());
    scheduler.start_rounds(uids());
    assert!(scheduler.tasks.is_empty());
    assert_eq!(scheduler.queue.backlog(Instant::now())["central"].0, 9);
    let queued_at = clock::now();
    wait_until("the clock to advance", || clock::now() > queued_at).await;
    scheduler.queue.finish("0");
    scheduler.start_rounds(BTreeSet::new());
    scheduler.tasks.join_next().await.unwrap().unwrap();
    assert_eq!(verdicts(&replica).await, [Verdict::Pass, Verdict::Fail]);
    assert!(replica.caches.mirror.read().evidence("u").series.values().all(|sample| sample.at > queued_at));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_25_query_with_excessive_lookback_is_skipped() {
    let prometheus = FakePrometheus::start(|query| Ok(member_series(query))).await;
    let replica = replica_with_open_gate(2, &[metric("long", "2h"), metric("short", "1h")], Some(&prometheus)).await;
    run_one_round(&replica, due_measurements(&replica)).await;
    assert_eq!(verdicts(&replica).await, [Verdict::Inconclusive, Verdict::Inconclusive, Verdict::Pass, Verdict::Fail]);
    assert!(prometheus.queries().iter().all(|query| query.contains("short")), "{:?}", prometheus.queries());
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_27_prometheus_outage_is_inconclusive() {
    let prometheus = FakePrometheus::start(|_| Err(StatusCode::SERVICE_UNAVAILABLE)).await;
    let replica = replica_with_open_gate(2, &[metric("errors", "1m")], Some(&prometheus)).await;
    run_one_round(&replica, due_measurements(&replica)).await;
    assert_eq!(verdicts(&replica).await, [Verdict::Inconclusive; 2], "NoData could trigger a rollback");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sample_ingested_between_good_and_total_does_not_fail_the_gate() {
    use std::sync::atomic::{AtomicBool, Ordering};
    static IS_INGESTED: AtomicBool = AtomicBool::new(false);
    let prometheus = FakePrometheus::start(|query| {
        let is_low = query.contains("broken") || (query.contains("late") && !IS_INGESTED.swap(true, Ordering::SeqCst));
        Ok(serde_json::json!({"resultType": "scalar", "result": [1, if is_low { "900" } else { "1000" }]}))
    })
    .await;
    for (good, verdict) in [("late", Verdict::Pass), ("broken", Verdict::Fail)] {
        let [good, total] =
            [good, "all"].map(|name| metric(name, "{{window}}")["query"].to_string().replace("rate", "increase"));
        let analysis = format!(r#"{{"defaultGate": false, "successRate": {{"good": {good}, "total": {total}}}}}"#);
        let replica = replica_with_analysis(1, serde_json::from_str(&analysis).unwrap(), Some(&prometheus)).await;
        run_one_round(&replica, due_measurements(&replica)).await;
        assert_eq!(verdicts(&replica).await, [verdict]);
        replica.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn default_gate_counts_the_requests_of_all_members_once_even_if_one_fails() {
    let prometheus = FakePrometheus::start(|query| {
        let series = |member, outcome| {
            serde_json::json!({"metric": {"cluster": member, "outcome": outcome}, "value": [1, "5000"]})
        };
        let all = [series("m000", "success"), series("m001", "success"), series("m001", "server_error")];
        let result = if query.contains("outcome") { &all[..] } else { &[] };
        Ok(serde_json::json!({"resultType": "vector", "result": result}))
    })
    .await;
    let replica = replica_with_analysis(3, serde_json::json!({}), Some(&prometheus)).await;
    run_one_round(&replica, due_measurements(&replica)).await;
    let counts: Vec<_> = prometheus.queries().into_iter().filter(|query| query.contains(" unless ")).collect();
    assert_eq!(counts.len(), 1, "{counts:?}");
    let samples = replica.caches.mirror.read().evidence("u").series;
    let sample_of = |member: &str| {
        &samples[&SeriesKey::new(SeriesName::new(rollout_core::SUCCESS_RATE, None), Some(&member.into()))]
    };
    let verdicts = ["m000", "m001", "m002"].map(|member| sample_of(member).verdict);
    assert_eq!(verdicts, [Verdict::Pass, Verdict::Fail, Verdict::NoData]);
    let shown = &sample_of("m001").queries;
    assert!(shown.len() > 1 && shown.iter().all(|query| query.starts_with("sum((")), "{shown:?}");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn samples_are_split_across_transactions() {
    let prometheus = FakePrometheus::start(|query| Ok(member_series(query))).await;
    let metrics = ["a", "b", "c", "d"].map(|name| metric(name, "1m"));
    let replica = replica_with_open_gate(30, &metrics, Some(&prometheus)).await;
    assert_eq!(run_one_round(&replica, due_measurements(&replica)).await, WriteOutcome::Written);
    assert_eq!(verdicts(&replica).await.len(), 120);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fenced_leader_writes_no_samples_and_stops() {
    let replica = replica_with_two_members().await;
    let measuring = run(replica.measurer(), TermFence(replica.fence.0 - 1), CancellationToken::new());
    tokio::time::timeout(Duration::from_mins(1), measuring).await.unwrap();
    assert_eq!(verdicts(&replica).await, []);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_deleted_during_round_leaves_no_sample_or_timer() {
    let replica = replica_with_two_members().await;
    let (measurements, before) = (due_measurements(&replica), replica.caches.mirror.read().clone());
    replica.write([keys::plan("u"), keys::header("u")].map(|key| Op::Delete { key }).into()).await;
    assert_eq!(run_one_round(&replica, measurements.clone()).await, WriteOutcome::Written, "there is nothing to retry");
    let mut scheduler = scheduler(&replica);
    scheduler.next_due_at.insert("u".to_owned(), Timestamp::EPOCH);
    scheduler.start_rounds(uids());
    assert!(scheduler.next_due_at.is_empty());
    // The mirror may not show the deletion yet.
    replica.caches.mirror.replace(before);
    assert_eq!(run_one_round(&replica, measurements).await, WriteOutcome::Failed);
    assert_eq!(verdicts(&replica).await, []);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn obsolete_sample_is_deleted_when_nothing_is_due() {
    let replica = replica_with_two_members().await;
    let (key, sample) = sample(&replica);
    run_one_round(&replica, due_measurements(&replica)).await;
    replica
        .write(fact_ops(
            "u",
            &[Fact::Series(
                SeriesKey { name: SeriesName::new("removed", None), ..key },
                Sample { history: rollout_core::SeriesHistory::default().into(), ..sample },
            )],
            &[],
        ))
        .await;
    let mut scheduler = scheduler(&replica);
    scheduler.start_rounds(uids());
    scheduler.tasks.join_next().await.unwrap().unwrap();
    assert_eq!(verdicts(&replica).await, [Verdict::Pass, Verdict::Fail]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_82_samples_are_deleted_after_their_run_but_not_during_its_rollback() {
    use crate::common::records::{HeaderRecord, put};
    use rollout_core::RunPhase;
    let replica = replica_with_two_members().await;
    run_one_round(&replica, due_measurements(&replica)).await;
    for (phase, remaining) in [(RunPhase::RollingBack, 2), (RunPhase::RolledBack, 0)] {
        let mut header = HeaderRecord::of(&replica.caches.mirror.read().rollout("u").unwrap().state);
        header.run.as_mut().unwrap().phase = phase;
        replica.write(vec![put(keys::header("u"), &header).unwrap()]).await;
        let mut scheduler = scheduler(&replica);
        scheduler.start_rounds(uids());
        while scheduler.tasks.join_next().await.is_some() {}
        assert_eq!(verdicts(&replica).await.len(), remaining, "{phase:?}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn panicked_round_is_counted_and_retried_after_delay() {
    let replica = TestReplica::unsynced().await;
    let (mut scheduler, started_at) = (scheduler(&replica), clock::now());
    let task = scheduler.tasks.spawn(async { std::panic::resume_unwind(Box::new("simulated parser panic")) });
    scheduler.in_flight.insert(task.id(), "u".to_owned());
    let finished = scheduler.tasks.join_next_with_id().await.unwrap();
    assert_eq!(scheduler.handle_finished(finished), Some(BTreeSet::new()));
    assert!(scheduler.in_flight.is_empty() && scheduler.next_due_at["u"] >= started_at + RETRY_DELAY);
    assert_eq!(replica.metrics.invariant_violations.get(), 1);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn panicking_gate_is_retried_after_delay() {
    let replica = replica_with_two_members().await;
    let (key, sample) = sample(&replica);
    // The time of the next measurement overflows.
    replica.write(fact_ops("u", &[Fact::Series(key, Sample { at: Timestamp::MAX, ..sample })], &[])).await;
    let (mut scheduler, started_at) = (scheduler(&replica), clock::now());
    scheduler.next_due_at.insert("u".to_owned(), started_at);
    scheduler.start_rounds(uids());
    assert_eq!(replica.metrics.invariant_violations.get(), 1);
    assert!(scheduler.next_due_at["u"] >= started_at + RETRY_DELAY, "the loop would spin");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_54_same_query_gets_the_result_of_its_own_target() {
    let replica = replica_with_two_members().await;
    let mut requests = vec![due_measurements(&replica).requests.remove(0); 3];
    requests[0].queries[0].target = QueryTarget::Source("unknown".to_owned());
    requests[1].queries[0].target = QueryTarget::Member("m000".to_owned());
    let results = run_requests(&replica.measurer(), "", &requests).await;
    let has_values: Vec<bool> = results.iter().map(|each| matches!(each[0], QueryResult::Values(_))).collect();
    assert_eq!(has_values, [false, false, true], "{results:?}");
    replica.close().await;
}
