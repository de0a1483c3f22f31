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

#[tokio::test(flavor = "multi_thread")]
async fn pages_tell_each_run_of_a_rollout_once_the_latest_first() {
    let replica = Replica::open().await;
    for runs in [(0, 1), (1, 2), (2, 4), (4, 5)] {
        end(&replica, "checkout-eu", "other", runs).await;
        end(&replica, "checkout", "u", runs).await;
    }
    replica.put(RUNS.key(unsigned(clock::now_millis()), "checkout_u_x"), &"garbage").await;
    let first = list(&replica.store, Some("checkout"), None, 2).await.unwrap();
    assert_eq!(numbers(&first), [5, 4, 3], "the runs of one decision stay together");
    let rest = list(&replica.store, Some("checkout"), first.next.as_deref(), 10).await.unwrap();
    assert_eq!((numbers(&rest), rest.next), (vec![2, 1], None));
    assert_eq!(list(&replica.store, None, None, 100).await.unwrap().runs.len(), 10);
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
