//! Tests of writing history to the journal of a real store and reading it back.

use crds::{MeasurementRound, MetricRound, Revision, RunList};
use rollout_core::{RunNumber, Timestamp};

use super::*;
use crate::common::clock;
use crate::testing::replica::TestReplica;

/// Returns the state of a rollout with `runs` finished runs.
fn state_after_runs(name: &str, uid: &str, runs: i64) -> RolloutState {
    let mut state = RolloutState::new(&name.into(), uid);
    (state.header.decisions, state.header.decided_at) = (runs.try_into().unwrap(), clock::now());
    state.history.runs.extend((1..=runs).map(|number| RunHistoryEntry {
        number: RunNumber::new(number),
        revision: Revision(uid.into()),
        generation: number,
        started_at: Timestamp::from_millis(1),
        finished_at: Some(Timestamp::from_millis(2)),
        outcome: Some(RunOutcome::Succeeded),
        reason: String::new(),
        expedited_by: None,
        authors: rollout_core::RunAuthors::default(),
        strategy: None,
        facts: None,
    }));
    state
}

/// Writes the decision that finishes the runs after `from`, up to and including `to`.
async fn finish_runs(replica: &TestReplica, name: &str, uid: &str, from: i64, to: i64) {
    replica
        .write(vec![
            record_finished_runs(&state_after_runs(name, uid, from), &state_after_runs(name, uid, to))
                .unwrap()
                .unwrap(),
        ])
        .await;
}

fn numbers(list: &RunList) -> Vec<i64> {
    list.runs.iter().map(|record| record.run.run).collect()
}

/// Returns the first round of a gate in run 1.
fn first_round(round: MeasurementRound) -> HistoryRound {
    HistoryRound { run: RunNumber::new(1), round, previous_at: None }
}

#[test]
fn run_is_recorded_only_by_the_decision_that_finishes_it() {
    let finished = state_after_runs("checkout", "u", 2);
    let mut unfinished = finished.clone();
    unfinished.history.runs[1].outcome = None;
    assert_eq!(record_finished_runs(&state_after_runs("checkout", "u", 1), &unfinished).unwrap(), None);
    assert!(record_finished_runs(&unfinished, &finished).unwrap().is_some());
    assert_eq!(record_finished_runs(&finished, &finished).unwrap(), None);
    assert_eq!(record_abandoned_run(&finished).unwrap(), None);
}

#[test]
fn rule_101_superseded_run_keeps_its_own_labels() {
    let owned_by = |team: &str, runs| {
        let mut state = state_after_runs("checkout", "u", runs);
        state.header.labels = rollout_core::OwnerLabels::select(&[("team".to_owned(), team.to_owned())].into());
        state
    };
    let mut before = owned_by("shop", 1);
    before.history.runs[0].outcome = None;
    let mut after = owned_by("pay", 2);
    after.history.runs[0].outcome = Some(RunOutcome::Superseded);
    let Some(Op::Put { value, .. }) = record_finished_runs(&before, &after).unwrap() else {
        panic!("no run was recorded")
    };
    let records: [RunRecord; 2] = serde_json::from_slice(&value).unwrap();
    assert_eq!(records.map(|record| record.labels["team"].clone()), ["shop", "pay"]);
}

#[test]
fn abandoned_run_has_an_outcome_and_finish_time() {
    let mut state = state_after_runs("checkout", "u", 1);
    (state.history.runs[0].outcome, state.history.runs[0].finished_at) = (None, None);
    let Some(Op::Put { value, .. }) = record_abandoned_run(&state).unwrap() else { panic!("no run was recorded") };
    let [record]: [RunRecord; 1] = serde_json::from_slice(&value).unwrap();
    assert_eq!((record.run.outcome, record.run.finished_at.is_some()), (Some(RunOutcome::Abandoned), true));
}

#[tokio::test(flavor = "multi_thread")]
async fn older_decisions_are_paged_across_runs() {
    let replica = TestReplica::open().await;
    for (run, number) in [(0, 1), (1, 2), (1, 3), (3, 4), (3, 5)] {
        let record = DecisionRecord { number, run, at: clock::now().as_millis(), ..DecisionRecord::default() };
        replica.write(record_decision("u", &record).unwrap()).await;
    }
    for (before, expected) in [(6, &[5, 4][..]), (5, &[4, 3]), (2, &[1]), (1, &[])] {
        let found = older_decisions(&replica.store, "u", 3, before, 2).await.unwrap();
        assert_eq!(found.iter().map(|record| record.number).collect::<Vec<_>>(), expected);
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_round_is_retained_long_term_and_survives_downsampling() {
    let (replica, started) = (TestReplica::open().await, (clock::now() - MINUTE).as_millis());
    finish_runs(&replica, "checkout", "u", 0, 1).await;
    let mut long_term = 0;
    for at in started..started + 400 {
        let metric = MetricRound { failed: u32::from(at == started + 2), ..MetricRound::default() };
        let round =
            MeasurementRound { at, stage: String::new(), step: 1, metrics: [("errors".to_owned(), metric)].into() };
        let round = HistoryRound { previous_at: Some(Timestamp::from_millis(at)), ..first_round(round) };
        let operations = record_round("u", &round).unwrap();
        long_term += operations.len() - 1;
        replica.write(operations).await;
    }
    let rounds = run_details(&replica.caches.mirror, &replica.store, "u", 1).await.unwrap().unwrap().rounds;
    assert_eq!((long_term, rounds.len(), rounds.iter().filter(|round| round.has_failure()).count()), (1, 201, 1));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stages_that_are_measured_together_keep_their_own_rounds() {
    let (replica, at) = (TestReplica::open().await, (clock::now() - MINUTE).as_millis());
    finish_runs(&replica, "checkout", "u", 0, 1).await;
    for stage in ["staging", "prod"] {
        let round = MeasurementRound { at, stage: stage.to_owned(), ..MeasurementRound::default() };
        replica.write(record_round("u", &first_round(round)).unwrap()).await;
    }
    let rounds = run_details(&replica.caches.mirror, &replica.store, "u", 1).await.unwrap().unwrap().rounds;
    assert_eq!(rounds.iter().map(|round| round.stage.as_str()).collect::<Vec<_>>(), ["prod", "staging"]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn run_pages_list_each_run_once_newest_first() {
    let replica = TestReplica::open().await;
    for (from, to) in [(0, 1), (1, 2), (2, 4), (4, 5)] {
        finish_runs(&replica, "checkout-eu", "other", from, to).await;
        finish_runs(&replica, "checkout", "u", from, to).await;
    }
    replica.put(RUNS_PARTITION.key(journal_time(clock::now()), "checkout_u_x"), &"garbage").await;
    let first = list_runs(&replica.store, |name| name == "checkout", None, 2).await.unwrap();
    assert_eq!(numbers(&first), [5, 4, 3], "runs finished by one decision stay on one page");
    let rest = list_runs(&replica.store, |name| name == "checkout", first.next.as_deref(), 10).await.unwrap();
    assert_eq!((numbers(&rest), rest.next), (vec![2, 1], None));
    assert_eq!(list_runs(&replica.store, |_| true, None, 100).await.unwrap().runs.len(), 10);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn run_details_exclude_other_runs_and_recreated_rollouts() {
    let replica = TestReplica::open().await;
    finish_runs(&replica, "checkout", "u", 0, 2).await;
    finish_runs(&replica, "checkout", "u2", 0, 3).await;
    for (uid, run, number) in [("u", 1, 1), ("u", 2, 2), ("u2", 1, 3)] {
        let record = DecisionRecord { number, run, at: clock::now().as_millis(), ..DecisionRecord::default() };
        // A decision appears in both places if it is archived between the two reads.
        replica.put(crate::common::keys::decision(uid, number), &record).await;
        replica.write(record_decision(uid, &record).unwrap()).await;
    }
    let details = run_details(&replica.caches.mirror, &replica.store, "u", 1).await.unwrap().unwrap();
    assert_eq!((details.record.uid.as_str(), details.record.run.run), ("u", 1));
    assert_eq!(details.decisions.iter().map(|decision| decision.number).collect::<Vec<_>>(), [1]);
    assert_eq!(run_details(&replica.caches.mirror, &replica.store, "u", 3).await.unwrap(), None);
    replica.close().await;
}

#[test]
fn only_the_first_round_of_a_minute_or_gate_is_retained_long_term() {
    let minute = MINUTE.as_millis();
    let earlier = Some(Timestamp::from_millis(minute));
    for (previous_at, at, partitions) in [(earlier, 2 * minute - 1, 1), (earlier, 2 * minute, 2), (None, minute + 1, 2)]
    {
        let round = HistoryRound { previous_at, ..first_round(MeasurementRound { at, ..MeasurementRound::default() }) };
        assert_eq!(record_round("u", &round).unwrap().len(), partitions, "{round:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn many_rounds_are_downsampled_evenly_and_last_round_keeps_member_values() {
    let (replica, started) = (TestReplica::open().await, (clock::now() - MINUTE).as_millis());
    finish_runs(&replica, "checkout", "u", 0, 1).await;
    let metric = MetricRound { members: [("m1".to_owned(), 0.5)].into(), ..MetricRound::default() };
    let mut operations = Vec::new();
    for at in started..started + 400 {
        let round = MeasurementRound {
            at,
            stage: String::new(),
            step: 1,
            metrics: [("errors".to_owned(), metric.clone())].into(),
        };
        operations.extend(record_round("u", &first_round(round)).unwrap());
    }
    for batch in operations.chunks(100) {
        replica.write(batch.to_vec()).await;
    }
    let rounds = run_details(&replica.caches.mirror, &replica.store, "u", 1).await.unwrap().unwrap().rounds;
    let times: Vec<i64> = rounds.iter().map(|round| round.at - started).collect();
    assert_eq!(times, (1..400).step_by(2).collect::<Vec<i64>>());
    assert!(rounds[0].metrics["errors"].members.is_empty());
    assert_eq!(rounds[199].metrics["errors"], metric);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_57_run_that_is_rolled_back_after_success_is_listed_once() {
    let replica = TestReplica::open().await;
    let rolled_back = Some(RunOutcome::RolledBack);
    for (uid, outcomes) in [("reopened", vec![None, rolled_back]), ("direct", vec![rolled_back])] {
        finish_runs(&replica, uid, uid, 0, 1).await;
        finish_runs(&replica, uid, uid, 1, 2).await;
        let mut state = state_after_runs(uid, uid, 2);
        for outcome in outcomes {
            let before = state.clone();
            state.header.decisions += 1;
            state.history.runs[0].outcome = outcome;
            replica.write(vec![record_finished_runs(&before, &state).unwrap().unwrap()]).await;
        }
        let (mut listed, mut next) = (Vec::new(), Some(String::new()));
        while let Some(cursor) = next {
            let page = list_runs(&replica.store, |name| name == uid, Some(&cursor), 1).await.unwrap();
            listed.extend(page.runs.iter().map(|record| (record.run.run, record.run.outcome)));
            next = page.next;
        }
        assert_eq!(listed, [(1, rolled_back), (2, Some(RunOutcome::Succeeded))]);
        let details = run_details(&replica.caches.mirror, &replica.store, uid, 1).await.unwrap().unwrap();
        assert_eq!(details.record.run.outcome, rolled_back);
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_79_decision_is_listed_under_each_run_that_it_concerns() {
    use rollout_core::{Command, Decision, Event, EventKind, RunPhase};

    let replica = TestReplica::open().await;
    finish_runs(&replica, "checkout", "u", 0, 3).await;
    let before = crate::testing::objects::pipeline_state(&vec![serde_json::json!({}); 3]);
    let mut state = before.clone();
    state.runs[0].phase = RunPhase::AwaitingApproval;
    let commands =
        [("ApprovalRequired", Some(RunNumber::new(1))), ("Paused", None)].map(|(reason, run)| Command::EmitEvent {
            event: Event {
                kind: EventKind::Normal,
                reason: reason.into(),
                message: String::new(),
                run,
                evidence: [].into(),
            },
        });
    let decision =
        Decision { state, commands: commands.into(), changed_members: [].into(), has_more: false, wake_at: None };
    let record = records::decision_record(&before, &decision, clock::now(), "c", 1);
    replica.write(record_decision("u", &DecisionRecord { number: 1, ..record.clone() }).unwrap()).await;
    replica.put(crate::common::keys::decision("u", 2), &DecisionRecord { number: 2, ..record }).await;
    for (run, expected) in
        [(1, vec!["AwaitingApproval ApprovalRequired"; 2]), (2, vec![]), (3, vec!["Updating Paused"; 2])]
    {
        let details = run_details(&replica.caches.mirror, &replica.store, "u", run).await.unwrap().unwrap();
        let events = details
            .decisions
            .iter()
            .flat_map(|decision| decision.events.iter().map(|event| format!("{} {}", decision.phase, event.reason)));
        assert_eq!(events.collect::<Vec<_>>(), expected, "run {run}");
    }
    assert_eq!(older_decisions(&replica.store, "u", 3, 9, 9).await.unwrap().len(), 1);
    replica.close().await;
}
