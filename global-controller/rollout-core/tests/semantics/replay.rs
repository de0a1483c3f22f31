//! Decision replay: the contents of a record, and the effect of modifying one.
//!
//! The simulation already checks that every decision in every other test replays identically.

use crds::{Fence, ReportOutcome};
use rollout_core::decide;
use rollout_core::replay::{InputsDiff, RecordedInputs, RecordingGap, ReplayOutcome, Replayer, digest};

use crate::simulation::{Simulation, Spec};

/// Returns a base record, the difference to the next decision, and that decision's digest.
fn record_two_decisions(sim: &mut Simulation) -> (RecordedInputs, InputsDiff, String) {
    let inputs = sim.inputs().relevant_to(&sim.state);
    let base = RecordedInputs::Base { state: Box::new(sim.state.clone()), inputs: Box::new(inputs.clone()) };
    let first = sim.propose();
    sim.commit(first.clone());
    let fence = sim.assignments.values().map(|assignment| assignment.spec.fence).max().unwrap_or_default();
    sim.send_report("a", ReportOutcome::Observed);
    let mut predicted = inputs;
    predicted.apply_commands(&first.commands, fence);
    let diff = predicted.diff_to(&sim.inputs(), fence);
    let second = sim.propose();
    (base, diff, digest(&sim.state, &second))
}

fn replay_digest(replayer: &mut Replayer, recorded: &RecordedInputs) -> String {
    match replayer.next(recorded) {
        ReplayOutcome::Decided { digest, .. } => digest,
        other => panic!("{other:?}"),
    }
}

#[test]
fn guarantee_7_record_contains_only_changes_and_replays_identically() {
    let mut sim = Simulation::with_targets(&["a", "b"], "[{setWeight: 50}]");
    let (base, diff, expected) = record_two_decisions(&mut sim);
    // The previous decision's assignment and claim are derived during replay. The report must be recorded.
    assert!(diff.assignments.is_empty() && diff.held.is_empty() && diff.members.is_empty());
    assert_eq!(diff.reports.set.keys().collect::<Vec<_>>(), ["a"]);
    let mut replayer = Replayer::default();
    replay_digest(&mut replayer, &base);
    assert_eq!(replay_digest(&mut replayer, &RecordedInputs::Difference { inputs: Box::new(diff) }), expected);
}

#[test]
fn modified_record_replays_differently() {
    let mut sim = Simulation::with_targets(&["a", "b"], "[{setWeight: 50}]");
    let (base, mut diff, expected) = record_two_decisions(&mut sim);
    diff.fence = Fence { epoch: 1, generation: 99 };
    let mut replayer = Replayer::default();
    replay_digest(&mut replayer, &base);
    let found = replay_digest(&mut replayer, &RecordedInputs::Difference { inputs: Box::new(diff) });
    assert_ne!(found, expected, "a report on a different assignment is ignored");
}

#[test]
fn difference_without_a_base_is_not_replayed() {
    let mut sim = Simulation::with_targets(&["a", "b"], "[{setWeight: 50}]");
    let (base, diff, _) = record_two_decisions(&mut sim);
    let diff = RecordedInputs::Difference { inputs: Box::new(diff) };
    let mut replayer = Replayer::default();
    assert!(matches!(replayer.next(&diff), ReplayOutcome::MissingBase));
    replay_digest(&mut replayer, &base);
    let gap = RecordedInputs::NotReplayable { reason: RecordingGap::TooLarge };
    assert!(matches!(replayer.next(&gap), ReplayOutcome::Unrecorded(RecordingGap::TooLarge)));
    assert!(matches!(replayer.next(&diff), ReplayOutcome::MissingBase));
}

#[test]
fn base_reports_drift_from_the_replayed_state() {
    let mut sim = Simulation::with_targets(&["a", "b"], "[{setWeight: 50}]");
    let (base, _, _) = record_two_decisions(&mut sim);
    let mut replayer = Replayer::default();
    replay_digest(&mut replayer, &base);
    let mut state = sim.state.clone();
    state.latest.as_mut().unwrap().wave_end = 2;
    let inputs = sim.inputs().relevant_to(&state);
    let edited = RecordedInputs::Base { state: Box::new(state), inputs: Box::new(inputs) };
    let ReplayOutcome::Decided { drift, .. } = replayer.next(&edited) else {
        panic!("a base record is self-contained")
    };
    assert_eq!(drift, ["latest.waveEnd: 2, replayed 1"]);
}

#[test]
fn unselected_members_are_not_recorded_and_affect_no_decision() {
    let mut sim = Simulation::new(Spec::selecting("[{setWeight: 50}]"), &["a", "b"]);
    sim.add_member("unselected", "test");
    let inputs = sim.inputs().relevant_to(&sim.state);
    assert_eq!(inputs.members.keys().collect::<Vec<_>>(), ["a", "b"]);
    let with_all = sim.propose();
    assert_eq!(decide(&sim.state, &inputs), with_all);
}
