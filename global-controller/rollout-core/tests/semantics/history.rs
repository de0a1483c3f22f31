//! Rules 2, 6 and 48: the run history of a rollout.

use crds::{ActionKind, Revision, RunOutcome};
use rollout_core::MAX_PAST_RUNS;

use crate::simulation::{Simulation, Spec, secs};

/// Returns two members that are updated one after the other.
fn fixture() -> Simulation {
    Simulation::with_fleet(
        2,
        Spec::selecting("[{setWeight: 50, pause: 60}]").with(|spec| spec.deadline_seconds = Some(30)),
    )
}

fn set_image(sim: &mut Simulation, tag: &str) {
    sim.edit(|spec| spec.image = Some(tag.to_owned()));
}

/// Formats the history, oldest first, as in "1 v2 Succeeded: reason".
fn history_lines(sim: &Simulation) -> Vec<String> {
    let line = |run: &rollout_core::RunHistoryEntry| {
        let outcome = run.outcome.map_or("in progress", RunOutcome::as_str);
        sim.replace_hashes(format!("{} {} {outcome}: {}", run.number, run.revision, run.reason))
    };
    sim.state.history.runs.iter().map(line).collect()
}

/// Returns the image tags of the stored payloads.
fn payloads(sim: &Simulation) -> Vec<String> {
    let mut tags: Vec<String> = sim
        .state
        .history
        .payloads
        .values()
        .map(|payload| payload.workload().unwrap().images["app"].replace("shop:", ""))
        .collect();
    tags.sort();
    tags
}

#[test]
fn rule_48_every_run_is_recorded_with_outcome_and_reason() {
    let mut sim = fixture();
    sim.run_to_completion();
    set_image(&mut sim, "bad1");
    sim.run_to_completion();
    set_image(&mut sim, "v3");
    sim.settle();
    set_image(&mut sim, "v4");
    sim.settle();
    sim.submit_action(ActionKind::Abort);
    sim.run_to_completion();
    set_image(&mut sim, "v5");
    sim.settle();
    assert_eq!(
        history_lines(&sim),
        [
            "1 v2 Succeeded: 2 clusters healthy; not measured",
            "2 bad1 RolledBack: cluster m01 made no progress for 30s",
            "3 v3 Superseded: superseded by run 4 (revision v4)",
            "4 v4 Aborted: aborted by alice (testing)",
            "5 v5 in progress: ",
        ]
    );
    let run = &sim.state.history.runs[1];
    assert_eq!((run.generation, run.finished_at.map(|at| at - run.started_at)), (2, Some(secs(30))));
    assert_eq!(payloads(&sim), ["bad1", "v2", "v3", "v4", "v5"]);
}

#[test]
fn rule_02_payload_is_stored_once_for_all_its_runs() {
    let mut sim = fixture();
    for tag in ["v2", "v3", "v2", "v3"] {
        set_image(&mut sim, tag);
        sim.run_to_completion();
    }
    assert_eq!(sim.state.history.runs.len(), 4);
    assert_eq!(payloads(&sim), ["v2", "v3"]);
    assert!(sim.state.history.payloads.iter().all(|(revision, payload)| Revision::of(payload) == *revision));
}

#[test]
fn rule_06_oldest_runs_and_unreferenced_payloads_are_pruned_first() {
    let mut sim = fixture();
    sim.edit(|spec| spec.history_limit = Some(2));
    sim.run_to_completion();
    for tag in ["bad1", "bad2", "bad3", "bad4"] {
        set_image(&mut sim, tag);
        sim.run_to_completion();
    }
    let numbers: Vec<i64> = sim.state.history.runs.iter().map(|run| run.number.get()).collect();
    assert_eq!(numbers, [1, 3, 4, 5], "two runs plus the latest, and the last accepted run");
    assert_eq!(payloads(&sim), ["bad2", "bad3", "bad4", "v2"]);
}

#[test]
fn rule_06_lower_limit_prunes_immediately_in_transaction_sized_batches() {
    let mut sim = fixture();
    for tag in 2..16 {
        set_image(&mut sim, &format!("v{tag}"));
        sim.run_to_completion();
    }
    assert_eq!((sim.state.history.runs.len(), payloads(&sim).len()), (14, 14));
    sim.edit(|spec| spec.history_limit = Some(1));
    let before = sim.state.history.payloads.len();
    sim.decide();
    assert_eq!((sim.more, before - sim.state.history.payloads.len()), (true, 4));
    sim.settle();
    assert_eq!((sim.state.history.runs.len(), payloads(&sim)), (2, vec!["v14".to_owned(), "v15".to_owned()]));
}

#[test]
fn guarantee_8_history_is_bounded_by_the_limit() {
    let mut sim = fixture();
    sim.edit(|spec| spec.history_limit = Some(100));
    for tag in 2..108 {
        set_image(&mut sim, &format!("v{tag}"));
        sim.settle();
    }
    assert_eq!(sim.state.history.runs.len(), MAX_PAST_RUNS + 1);
    assert!(payloads(&sim).len() <= MAX_PAST_RUNS + 2);
}

#[test]
fn rule_01_retry_of_the_same_revision_is_a_new_entry() {
    let mut sim = fixture();
    set_image(&mut sim, "bad1");
    sim.run_to_completion();
    sim.submit_action(ActionKind::Retry);
    sim.run_to_completion();
    let outcomes: Vec<_> = sim.state.history.runs.iter().map(|run| run.outcome).collect();
    assert_eq!(outcomes, [Some(RunOutcome::RolledBack); 2]);
}

#[test]
fn rule_06_adopted_run_and_known_payloads_are_recorded_again() {
    let mut sim = fixture();
    sim.run_to_completion();
    set_image(&mut sim, "v3");
    sim.settle();
    sim.lose_store();
    sim.settle();
    assert_eq!(history_lines(&sim), ["2 v3 in progress: "]);
    assert!(payloads(&sim).contains(&"v3".to_owned()));
}
