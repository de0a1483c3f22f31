//! Tests of how runs are joined into releases, selected and counted.

use crds::{ReleaseCounts, RunRecord, time_from_millis};
use rollout_core::Timestamp;
use serde_json::{Value, json};

use super::aggregate::{ReportedRun, Summary, aggregate};
use super::selection::{GroupBy, Selection};

/// Run N starts at second N * 1,000, and ends 100 seconds later.
fn start_millis(number: i64) -> i64 {
    number * 1_000_000
}

/// Returns a run of rollout `cart` without facts. An empty outcome stands for a run in progress.
fn old_run(number: i64, revision: &str, outcome: &str) -> Value {
    let mut record = json!({
        "rollout": "cart", "uid": "u", "run": number, "revision": revision, "scopes": {"namespaces": ["shop"]},
        "startedAt": time_from_millis(start_millis(number)),
    });
    if !outcome.is_empty() {
        record["outcome"] = json!(outcome);
        record["finishedAt"] = json!(time_from_millis(start_millis(number) + 100_000));
    }
    record
}

/// Returns a run that has changed a member, unless `facts` says otherwise.
fn run(number: i64, revision: &str, outcome: &str, facts: &Value) -> Value {
    let mut record = old_run(number, revision, outcome);
    record["facts"] = json!({"hasChanged": true});
    if outcome == "Succeeded" || facts["stop"]["afterSuccess"] == true {
        record["facts"]["succeededAt"] = json!(start_millis(number) + 100_000);
    }
    record["facts"].as_object_mut().unwrap().extend(facts.as_object().unwrap().clone());
    record
}

fn success(number: i64, revision: &str) -> Value {
    run(number, revision, "Succeeded", &json!({}))
}

fn stopped(number: i64, revision: &str, cause: &str, stage: &str) -> Value {
    run(number, revision, "RolledBack", &json!({"stop": {"cause": cause, "stage": stage}}))
}

fn rolled_back_later(number: i64, revision: &str, kind: &str, cause: &str) -> Value {
    let stop = json!({"cause": cause, "stage": "prod", "afterSuccess": true});
    run(number, revision, "RolledBack", &json!({"kind": kind, "stop": stop}))
}

fn continued(number: i64, revision: &str, kind: &str) -> Value {
    run(number, revision, "Succeeded", &json!({"kind": kind}))
}

/// Aggregates records that are given oldest first, at the time at which run 20 would start.
fn summarize(records: &[Value], selection: &Selection, since_millis: i64) -> Summary {
    let runs = records.iter().rev().map(|record| {
        let record: RunRecord = serde_json::from_value(record.clone()).unwrap();
        let groups = selection.find_groups(&record);
        ReportedRun::new(record, groups)
    });
    aggregate(runs.collect(), Timestamp::from_millis(since_millis), Timestamp::from_millis(start_millis(20)))
}

fn total(records: &[Value]) -> ReleaseCounts {
    summarize(records, &Selection::default(), 0).total
}

fn releases_by_row(summary: &Summary) -> Vec<(&str, usize)> {
    summary.rows.iter().map(|row| (row.name.as_str(), row.counts.releases)).collect()
}

#[test]
fn empty_history_has_no_rows_and_no_median() {
    assert_eq!(summarize(&[], &Selection::default(), 0), Summary::default());
}

#[test]
fn rule_101_takeovers_and_returns_to_the_accepted_revision_are_not_releases() {
    let unchanged = json!({"hasChanged": false});
    assert_eq!(total(&[run(1, "v1", "", &unchanged)]).releases, 0);
    let counts = total(&[
        run(1, "v1", "Succeeded", &unchanged),
        run(2, "v2", "Reverted", &json!({"stop": {"cause": "Revert", "stage": "staging"}})),
        continued(3, "v1", "Successor"),
        run(4, "v3", "Succeeded", &unchanged),
    ]);
    let stopped_by_stage = [("staging".to_owned(), 1)].into();
    assert_eq!(counts, ReleaseCounts { releases: 1, stopped: 1, stopped_by_stage, ..ReleaseCounts::default() });
}

#[test]
fn rule_101_retry_that_passes_makes_one_release_and_a_false_alarm_of_the_gate() {
    for (cause, likely_false_alarms) in [("Gate", 1), ("Members", 0), ("User", 0)] {
        let expected = ReleaseCounts {
            releases: 1,
            succeeded: 1,
            stopped: 1,
            stopped_by_stage: [("prod".to_owned(), 1)].into(),
            likely_false_alarms,
            median_seconds_to_production: Some(1_100),
            ..ReleaseCounts::default()
        };
        assert_eq!(total(&[stopped(2, "v2", cause, "prod"), continued(3, "v2", "Retry")]), expected, "{cause}");
    }
    let fixed = total(&[stopped(2, "v2", "Gate", "prod"), success(3, "v3")]);
    assert_eq!((fixed.releases, fixed.likely_false_alarms), (2, 0));
}

#[test]
fn rule_101_success_that_a_user_rolls_back_or_undoes_is_a_miss() {
    let undo = |outcome| run(3, "v1", outcome, &json!({"undoes": "v2"}));
    for records in [
        [success(2, "v2"), rolled_back_later(2, "v2", "New", "User")],
        [success(2, "v2"), rolled_back_later(3, "v2", "Successor", "User")],
        [success(2, "v2"), undo("Succeeded")],
    ] {
        let counts = total(&records);
        assert_eq!((counts.releases, counts.succeeded, counts.stopped, counts.likely_misses), (1, 1, 0, 1));
    }
    assert_eq!(total(&[success(2, "v2"), undo("")]).likely_misses, 0);
    let gate_was_right = total(&[stopped(2, "v2", "Gate", "prod"), rolled_back_later(3, "v2", "Retry", "User")]);
    assert_eq!((gate_was_right.likely_false_alarms, gate_was_right.likely_misses), (0, 1));
}

#[test]
fn rollback_by_the_gate_in_the_window_is_a_stop_and_no_miss() {
    let counts = total(&[rolled_back_later(2, "v2", "New", "Gate")]);
    assert_eq!((counts.stopped, counts.stopped_after_success, counts.stopped_by_stage.len()), (1, 1, 0));
    assert_eq!((counts.likely_misses, counts.likely_false_alarms), (0, 0));
}

#[test]
fn successors_share_a_release_and_add_their_holds() {
    let counts = total(&[
        run(2, "v2", "Superseded", &json!({"heldMillis": 30_000})),
        run(3, "v2", "Succeeded", &json!({"kind": "Successor", "heldMillis": 12_000})),
        continued(4, "v2", "Successor"),
        run(5, "v3", "Superseded", &json!({})),
        success(6, "v4"),
        run(7, "v5", "", &json!({"heldMillis": 1_000, "heldSince": start_millis(20) - 7_000})),
    ]);
    let expected = ReleaseCounts {
        releases: 4,
        succeeded: 2,
        superseded: 1,
        in_progress: 1,
        held_seconds: 50,
        median_seconds_to_production: Some(600),
        ..ReleaseCounts::default()
    };
    assert_eq!(counts, expected);
}

#[test]
fn release_belongs_to_the_period_in_which_it_started() {
    let records = [stopped(2, "v2", "Gate", ""), continued(3, "v2", "Retry"), success(4, "v3")];
    for found in [&records[..], &records[1..]] {
        let counts = summarize(found, &Selection::default(), start_millis(2) + 50_000).total;
        assert_eq!((counts.releases, counts.stopped), (1, 0));
    }
}

#[test]
fn recreated_rollout_shares_its_row_but_not_its_releases() {
    let mut recreated = success(2, "v2");
    recreated["uid"] = json!("other");
    let summary = summarize(&[stopped(2, "v2", "Gate", ""), recreated], &Selection::default(), 0);
    assert_eq!(releases_by_row(&summary), [("cart", 2)]);
    assert_eq!(summary.total.likely_false_alarms, 0);
}

#[test]
fn rows_follow_namespaces_and_labels_and_the_total_counts_each_release_once() {
    let mut records = [success(2, "v2"), success(3, "v3"), success(4, "v4")];
    records[0]["scopes"] = json!({"namespaces": ["pay", "shop"]});
    records[0]["labels"] = json!({"team": "a"});
    records[2]["scopes"] = json!({"kinds": ["namespace"]});
    let by = |text: &str| Selection { by: text.parse().unwrap(), ..Selection::default() };
    let selector = crds::parse_selector("team!=a").ok();
    for (selection, rows, releases) in [
        (by("namespace"), vec![("", 1), ("pay", 1), ("shop", 2)], 3),
        (by("team"), vec![("", 2), ("a", 1)], 3),
        (Selection { namespaces: ["pay".to_owned()].into(), ..by("namespace") }, vec![("pay", 1)], 1),
        (Selection { selector, ..by("rollout") }, vec![("cart", 2)], 2),
    ] {
        let summary = summarize(&records, &selection, 0);
        assert_eq!((releases_by_row(&summary), summary.total.releases), (rows, releases), "{selection:?}");
    }
    assert!("a b".parse::<GroupBy>().is_err());
}

#[test]
fn runs_without_facts_are_counted_from_their_outcomes() {
    let mut rolled_back = old_run(6, "v3", "RolledBack");
    rolled_back["rolledBackBy"] = json!("ada");
    let records = [
        old_run(1, "v1", "Succeeded"),
        old_run(2, "v2", "RolledBack"),
        old_run(3, "v2", "Superseded"),
        old_run(4, "v2", "Succeeded"),
        old_run(5, "v2", "Succeeded"),
        rolled_back,
    ];
    let Summary { total, without_facts, .. } = summarize(&records, &Selection::default(), 0);
    let expected = ReleaseCounts {
        releases: 2,
        succeeded: 2,
        stopped: 1,
        likely_misses: 1,
        median_seconds_to_production: Some(2_100),
        ..ReleaseCounts::default()
    };
    assert_eq!((total, without_facts), (expected, 2));
}

#[test]
fn rule_101_immediate_success_without_facts_is_not_a_release() {
    // The run that released v1 ended before the period.
    let mut returned = old_run(6, "v1", "Succeeded");
    returned["finishedAt"] = returned["startedAt"].clone();
    let counts = total(&[old_run(5, "v2", "Reverted"), returned]);
    assert_eq!(counts, ReleaseCounts { releases: 1, stopped: 1, ..ReleaseCounts::default() });
}
