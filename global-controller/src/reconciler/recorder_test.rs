use rollout_core::Reachability;

use super::*;
use crate::common::records::RolloutDecision;
use crate::testing::scenario::Scenario;

fn kind(decision: &RolloutDecision) -> &'static str {
    match decision.record.replay.as_ref().unwrap() {
        RecordedInputs::Base { .. } => "base",
        RecordedInputs::Difference { .. } => "difference",
        RecordedInputs::NotReplayable { .. } => "nothing",
    }
}

/// Produces `count` consecutive decisions by toggling the reachability of an updating member.
fn make_decisions(scenario: &mut Scenario, count: usize) -> Vec<RolloutDecision> {
    let mut decisions = Vec::new();
    let mut unreachable = false;
    while decisions.len() < count {
        unreachable = !unreachable;
        scenario
            .set_reachability("m00000", if unreachable { Reachability::Unreachable } else { Reachability::Reachable });
        decisions.extend(scenario.decide());
    }
    decisions
}

/// Returns a rollout with one updating member.
fn updating_scenario(members: usize) -> Scenario {
    let mut scenario = Scenario::new(members);
    scenario.decide().unwrap();
    scenario.complete_assignments();
    scenario.decide().unwrap();
    scenario
}

#[test]
fn first_record_is_base_and_later_ones_are_differences() {
    let decisions = Scenario::new(2).run();
    let kinds: Vec<&str> = decisions.iter().map(kind).collect();
    assert_eq!(kinds[0], "base");
    assert!(kinds.len() > 4 && kinds[1..].iter().all(|kind| *kind == "difference"), "{kinds:?}");
}

#[test]
fn base_is_recorded_periodically() {
    let interval = usize::try_from(BASE_INTERVAL).unwrap();
    // The setup already made two decisions.
    let decisions = make_decisions(&mut updating_scenario(2), 3 * interval);
    let bases: Vec<u64> = decisions
        .iter()
        .filter(|decision| kind(decision) == "base")
        .map(|decision| decision.record.decision.number)
        .collect();
    assert_eq!(bases, [BASE_INTERVAL + 1, 2 * BASE_INTERVAL + 1, 3 * BASE_INTERVAL + 1]);
}

#[test]
fn new_leader_starts_with_base() {
    let mut scenario = updating_scenario(2);
    scenario.recorder = Recorder::default();
    assert_eq!(
        make_decisions(&mut scenario, 3).iter().map(kind).collect::<Vec<_>>(),
        ["base", "difference", "difference"]
    );
}

#[test]
fn guarantee_8_oversized_fleet_records_gap_without_retrying() {
    let mut scenario = updating_scenario(20);
    scenario.allowance = 1000;
    let next = make_decisions(&mut scenario, 3);
    assert!(next.iter().all(|decision| kind(decision) == "nothing"));
}

#[test]
fn base_is_recorded_before_the_last_one_is_archived() {
    let mut scenario = updating_scenario(2);
    scenario.allowance = 8000;
    let kinds: Vec<_> = make_decisions(&mut scenario, 30).iter().map(kind).collect();
    assert!(kinds.windows(8).all(|retained| retained.contains(&"base")), "{kinds:?}");
}
