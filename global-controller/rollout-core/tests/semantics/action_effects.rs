//! Rule 44: a dialog describes what the action does, and the action is rejected once it would do something else.

use crds::ActionKind::{self, Abort, Approve, Resume, Retry, Rollback};
use rollout_core::{ActionEffect, RunNumber, StepBypass, describe_action, describe_restore, list_steps};

use crate::simulation::stages::{APPROVAL, staged};
use crate::simulation::{Simulation, Spec};

/// Returns a rollout whose accepted revision is v2, and whose v3 is on the first of two members.
fn in_second_release() -> Simulation {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 50, pause: 60}]"));
    sim.run_to_completion();
    sim.release_image("v3");
    sim.assert_fleet("Pause", "v3 v2");
    sim
}

fn describe(sim: &Simulation, action: ActionKind, tag: &str) -> ActionEffect {
    describe_action(action, RunNumber::new(sim.status.run), &sim.revision_of(tag), &sim.state, &sim.inputs()).unwrap()
}

/// Submits an action with the effect that was shown, and returns its outcome.
fn confirm(sim: &mut Simulation, action: ActionKind, tag: &str, shown: &ActionEffect) -> String {
    let revision = sim.revision_of(tag);
    let uid = sim.submit_action_with(action, |spec| {
        spec.revision = revision;
        spec.effect.clone_from(&shown.id);
    });
    sim.settle();
    let outcome = sim.outcome_of(&uid);
    sim.publish_outcomes();
    outcome
}

#[track_caller]
fn assert_changed(outcome: &str) {
    assert!(outcome.starts_with("Rejected: The rollout has changed"), "{outcome}");
}

#[test]
fn rule_44_retry_names_the_revision_of_the_spec() {
    let mut sim = in_second_release();
    sim.apply_action(Abort, "v3");
    sim.release_image("v4");
    sim.apply_action(Abort, "v4");
    sim.release_image("v3");
    let shown = describe(&sim, Retry, "v3");
    assert!(shown.text.starts_with("Releases revision v3 ("), "{shown:?}");
    assert!(confirm(&mut sim, Retry, "v3", &shown).starts_with("Applied"));
    sim.assert_fleet("Pause", "v3 v2");
}

#[test]
fn rule_44_retry_of_a_cluster_does_not_end_a_later_quarantine() {
    let spec = Spec::selecting("[{setWeight: 50}]").with(|spec| {
        spec.rollback = Some("{mode: Manual}".to_owned());
        spec.deadline_seconds = Some(30);
    });
    let mut sim = Simulation::with_fleet(2, spec);
    sim.agents.get_mut("m01").unwrap().never_healthy = true;
    sim.settle();
    sim.run_for(120);
    let shown = describe(&sim, Retry, "v2");
    sim.apply_action(Abort, "v2");
    sim.run_to_completion();
    assert_changed(&confirm(&mut sim, Retry, "v2", &shown));
    assert_eq!(sim.status.quarantined_revisions, [sim.revision_of("v2")]);
}

#[test]
fn rule_44_resume_does_not_end_another_hold() {
    let mut sim = in_second_release();
    sim.undo_by_hand("m01");
    sim.settle();
    let shown = describe(&sim, Resume, "v3");
    sim.lose_and_adopt();
    assert_changed(&confirm(&mut sim, Resume, "v3", &shown));
    assert_eq!(sim.reason(), "StoreRebuilt");
}

#[test]
fn rule_44_rollback_names_its_target_and_is_rejected_after_a_hotfix() {
    let mut sim = in_second_release();
    sim.run_to_completion();
    let shown = describe(&sim, Rollback, "v3");
    assert!(shown.text.contains("return to revision v2 ("), "{shown:?}");
    sim.release_image("v4");
    assert_changed(&confirm(&mut sim, Rollback, "v3", &shown));
    sim.assert_fleet("Pause", "v4 v3");
}

#[test]
fn rule_44_progress_does_not_outdate_a_rollback() {
    let mut sim = in_second_release();
    let shown = describe(&sim, Rollback, "v3");
    sim.run_to_completion();
    assert!(confirm(&mut sim, Rollback, "v3", &shown).starts_with("Applied"));
    assert_eq!(sim.running_tags(), "v2 v2");
}

#[test]
fn rule_44_approval_of_a_full_update_does_not_approve_its_step() {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 100, pods: 1, approval: Required}]"));
    sim.agents.get_mut("m01").unwrap().pod_canary_support.obstacle = Some("the strategy is Recreate".to_owned());
    sim.settle();
    let shown = describe(&sim, Approve, "v2");
    assert!(shown.text.starts_with("Updates all pods"), "{shown:?}");
    assert!(confirm(&mut sim, Approve, "v2", &shown).starts_with("Applied"));
    assert_changed(&confirm(&mut sim, Approve, "v2", &shown));
}

#[test]
fn rule_79_approval_names_the_earlier_run_that_it_replaces() {
    let mut sim = staged("qa1 prod1", &[("qa", ""), ("prod", APPROVAL)]);
    sim.edit(|spec| spec.pipeline = true);
    sim.run_to_completion();
    assert!(!describe(&sim, Approve, "v2").text.contains("replaces"));
    sim.release_image("v3");
    sim.run_to_completion();
    let text = describe(&sim, Approve, "v3").text;
    assert!(text.starts_with("Approves revision v3 (") && text.contains("It replaces v2 ("), "{text}");
}

#[test]
fn rule_06_restore_does_what_its_description_says() {
    let mut accepted_v3 = in_second_release();
    accepted_v3.run_to_completion();
    let mut queue = in_second_release();
    queue.run_to_completion();
    queue.edit(|spec| spec.queue = true);
    queue.release_image("v4");
    let mut quarantine = in_second_release();
    quarantine.apply_action(Abort, "v3");
    quarantine.release_image("v2");
    for (sim, tag, expected, tags) in [
        (&mut in_second_release(), "v2", "rolled back at once", "v2 v2"),
        (&mut accepted_v3, "v2", "A new run rolls it out step by step", "v2 v3"),
        (&mut queue, "v2", "It is queued", "v4 v3"),
        (&mut quarantine, "v3", "until someone retries it", "v2 v2"),
    ] {
        let text = describe_restore(&sim.revision_of(tag), &sim.state, &sim.inputs()).unwrap();
        assert!(text.contains(expected), "{text}");
        sim.release_image(tag);
        assert_eq!(sim.running_tags(), tags, "{text}");
        assert_eq!(describe_restore(&sim.revision_of(tag), &sim.state, &sim.inputs()), None);
    }
}

#[test]
fn rule_52_steps_of_a_revert_are_shown_as_skipped() {
    let first_step = |sim: &Simulation| list_steps(sim.state.run().unwrap(), &sim.state, &sim.inputs())[0][0].bypass;
    let mut sim = in_second_release();
    assert_eq!(first_step(&sim), None);
    sim.release_image("v2");
    assert_eq!(first_step(&sim), Some(StepBypass::Skipped));
}
