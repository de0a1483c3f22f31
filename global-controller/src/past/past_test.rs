//! The past as it is written to the journal of a real store, and told from there.

use crds::{MetricRound, Revision, RunList, Verdict};
use rollout_core::GateId;

use super::*;
use crate::clock;
use crate::test_replica::Replica;

/// A rollout after so many runs, which have all ended.
fn after(name: &str, uid: &str, runs: i64) -> RolloutState {
    let mut state = RolloutState::new(name, uid);
    (state.header.decisions, state.header.decided_at) = (unsigned(runs), clock::now_millis());
    state.history.runs.extend((1..=runs).map(|number| PastRun {
        number,
        revision: Revision(uid.to_owned()),
        generation: number,
        started_at: 1,
        finished_at: Some(2),
        outcome: Some(RunOutcome::Succeeded),
        reason: String::new(),
    }));
    state
}

/// Writes the decision that ends the runs after the first number, up to the second.
async fn end(replica: &Replica, name: &str, uid: &str, (from, to): (i64, i64)) {
    replica.write(vec![ended(&after(name, uid, from), &after(name, uid, to)).unwrap().unwrap()]).await;
}

fn numbers(list: &RunList) -> Vec<i64> {
    list.runs.iter().map(|record| record.run.run).collect()
}

fn sample(step: usize, at: Millis) -> (SampleKey, Sample) {
    let sample = Sample {
        gate: GateId { run: 1, step, began_at: 0 },
        revision: Revision("7a".to_owned()),
        at,
        verdict: Verdict::Pass,
        found: String::new(),
        passed: 1,
        failed: 0,
        unknown: 0,
        comparison: None,
        asked: Vec::new(),
    };
    (SampleKey { metric: "errors".to_owned(), member: None, background: false }, sample)
}

#[test]
fn a_run_is_kept_by_the_decision_that_ends_it_and_by_no_other() {
    let over = after("checkout", "u", 2);
    let mut open = over.clone();
    open.history.runs[1].outcome = None;
    assert_eq!(ended(&after("checkout", "u", 1), &open).unwrap(), None);
    assert!(ended(&open, &over).unwrap().is_some());
    assert_eq!(ended(&over, &over).unwrap(), None);
    assert_eq!(abandoned(&over).unwrap(), None);
}

#[test]
fn a_cursor_names_no_rollout_that_was_not_asked_for_and_repeats_no_run() {
    let mut next = None;
    for (at, name, expected) in
        [(9, None, "10/"), (8, None, "9/"), (8, Some("mine"), "8/mine"), (8, None, "8/mine"), (7, None, "8/")]
    {
        told::move_past(&mut next, at, name);
        assert_eq!(next.as_deref(), Some(expected));
    }
}

#[test]
fn the_run_of_a_deleted_rollout_has_an_end() {
    let mut state = after("checkout", "u", 1);
    (state.history.runs[0].outcome, state.history.runs[0].finished_at) = (None, None);
    let Some(Op::Put { value, .. }) = abandoned(&state).unwrap() else { panic!("nothing is kept") };
    let [record]: [RunRecord; 1] = serde_json::from_slice(&value).unwrap();
    assert_eq!((record.run.outcome, record.run.finished_at.is_some()), (Some(RunOutcome::Abandoned), true));
}

#[tokio::test(flavor = "multi_thread")]
async fn older_decisions_are_told_across_runs_page_by_page() {
    let replica = Replica::open().await;
    for (run, number) in [(0, 1), (1, 2), (1, 3), (3, 4), (3, 5)] {
        let record = DecisionRecord { number, run, at: clock::now_millis(), ..DecisionRecord::default() };
        replica.write(vec![decided("u", &record).unwrap()]).await;
    }
    for (before, expected) in [(6, &[5, 4][..]), (5, &[4, 3]), (2, &[1]), (1, &[])] {
        let found = older_decisions(&replica.store, "u", (3, before), 2).await.unwrap();
        assert_eq!(found.iter().map(|record| record.number).collect::<Vec<_>>(), expected);
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_round_that_failed_outlives_the_details_and_is_in_the_longest_curve() {
    let (replica, began) = (Replica::open().await, clock::now_millis() - MINUTE);
    end(&replica, "checkout", "u", (0, 1)).await;
    let mut lasting = 0;
    for at in began..began + 400 {
        let metric = MetricRound { failed: u32::from(at == began + 2), ..MetricRound::default() };
        let round = Round { at, step: 1, metrics: [("errors".to_owned(), metric)].into() };
        let operations = measured("u", &round, &[sample(0, at)].into_iter().collect(), &[sample(0, at)]).unwrap();
        lasting += operations.len() - 1;
        replica.write(operations).await;
    }
    let rounds = story(&replica.pictures, &replica.store, "u", 1).await.unwrap().unwrap().rounds;
    assert_eq!((lasting, rounds.len(), rounds.iter().filter(|round| round.has_failure()).count()), (1, 201, 1));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_tell_each_run_of_a_rollout_once_the_latest_first() {
    let replica = Replica::open().await;
    for runs in [(0, 1), (1, 2), (2, 4), (4, 5)] {
        end(&replica, "checkout-eu", "other", runs).await;
        end(&replica, "checkout", "u", runs).await;
    }
    replica.put(RUNS.key(unsigned(clock::now_millis()), "checkout_u_x"), &"garbage").await;
    let first = list(&replica.store, |name| name == "checkout", None, 2).await.unwrap();
    assert_eq!(numbers(&first), [5, 4, 3], "the runs of one decision stay together");
    let rest = list(&replica.store, |name| name == "checkout", first.next.as_deref(), 10).await.unwrap();
    assert_eq!((numbers(&rest), rest.next), (vec![2, 1], None));
    assert_eq!(list(&replica.store, |_| true, None, 100).await.unwrap().runs.len(), 10);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_story_has_nothing_of_another_run_or_of_a_recreated_rollout() {
    let replica = Replica::open().await;
    end(&replica, "checkout", "u", (0, 2)).await;
    end(&replica, "checkout", "u2", (0, 3)).await;
    for (uid, run, number) in [("u", 1, 1), ("u", 2, 2), ("u2", 1, 3)] {
        let record = DecisionRecord { number, run, at: clock::now_millis(), ..DecisionRecord::default() };
        // A reader finds a decision in both places if it is moved between the two reads.
        replica.put(crate::keys::decision(uid, number), &record).await;
        replica.write(vec![decided(uid, &record).unwrap()]).await;
    }
    let told = story(&replica.pictures, &replica.store, "u", 1).await.unwrap().unwrap();
    assert_eq!((told.record.uid.as_str(), told.record.run.run), ("u", 1));
    assert_eq!(told.decisions.iter().map(|one| one.number).collect::<Vec<_>>(), [1]);
    assert_eq!(story(&replica.pictures, &replica.store, "u", 3).await.unwrap(), None);
    replica.close().await;
}

#[test]
fn only_the_first_round_of_a_minute_or_of_a_gate_is_kept_for_good() {
    let before: Samples = [sample(0, MINUTE)].into_iter().collect();
    for (step, at, books) in [(0, 2 * MINUTE - 1, 1), (0, 2 * MINUTE, 2), (1, MINUTE + 1, 2)] {
        let operations = measured("u", &Round { at, ..Round::default() }, &before, &[sample(step, at)]).unwrap();
        assert_eq!(operations.len(), books, "step {step} at {at}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_curve_is_thinned_evenly_and_ends_with_its_last_round_in_full() {
    let (replica, began) = (Replica::open().await, clock::now_millis() - MINUTE);
    end(&replica, "checkout", "u", (0, 1)).await;
    let metric = MetricRound { members: [("m1".to_owned(), 0.5)].into(), ..MetricRound::default() };
    let mut operations = Vec::new();
    for at in began..began + 400 {
        let round = Round { at, step: 1, metrics: [("errors".to_owned(), metric.clone())].into() };
        operations.extend(measured("u", &round, &Samples::new(), &[sample(0, at)]).unwrap());
    }
    for some in operations.chunks(100) {
        replica.write(some.to_vec()).await;
    }
    let rounds = story(&replica.pictures, &replica.store, "u", 1).await.unwrap().unwrap().rounds;
    let times: Vec<Millis> = rounds.iter().map(|round| round.at - began).collect();
    assert_eq!(times, (1..400).step_by(2).collect::<Vec<Millis>>());
    assert!(rounds[0].metrics["errors"].members.is_empty());
    assert_eq!(rounds[199].metrics["errors"], metric);
    replica.close().await;
}
