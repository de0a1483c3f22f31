//! Rules 9 and 44: steps that wait for approval, and which approvals are valid.

use crds::{ActionKind, GateMode, Phase, ReportOutcome};
use rollout_core::{RunPhase, WaitingOn};

use crate::simulation::{Simulation, Spec, claims};

const STEPS: &str = "[{setWeight: 50, pause: 60, approval: Required}]";

/// Returns two members. The first is updated and its pause has ended.
fn awaiting_approval() -> Simulation {
    let mut sim = Simulation::with_targets(&["m1", "m2"], STEPS);
    sim.settle();
    sim.advance(60);
    sim.settle();
    sim
}

#[test]
fn rule_09_step_waits_for_approval_after_its_pause_and_shows_the_command() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], STEPS);
    let lines = sim.decide();
    assert!(lines[1].ends_with("(1 new); at most 1 updating at once; requires approval"), "{lines:?}");
    sim.settle();
    assert_eq!((sim.reason(), sim.phase()), ("Pause", Phase::Verifying));
    sim.advance(60);
    let message = "Waiting for approval of step 1 of 2: 1 cluster healthy. To approve, run: kubectl clusterrollout approve checkout --step 1 --revision v2";
    assert_eq!(sim.decide(), [format!("Normal ApprovalRequired: {message}")]);
    let message = message.replace("v2", sim.status.revision.as_ref().unwrap().short());
    assert_eq!((sim.reason(), sim.message(), sim.phase()), ("Approval", message, Phase::Holding));
    assert_eq!(sim.summary().status.approval, Some(crds::Approval::Required));
    let stalled = sim.condition("Stalled");
    assert_eq!(stalled.status, Some(false), "waiting for approval is not a fault");
    sim.advance(86_400);
    assert_eq!(sim.decide(), [""; 0], "an approval has no timeout");
}

#[test]
fn rule_09_approval_advances_the_step_once() {
    let mut sim = awaiting_approval();
    let approval = sim.submit_action(ActionKind::Approve);
    let lines = sim.decide();
    assert_eq!(lines[0], "Normal Approved: Step 1 of run 1 approved by alice (testing)");
    assert!(lines.iter().any(|line| line == "Observe m2: run 1 v2"), "{lines:?}");
    assert_eq!(sim.outcome_of(&approval), "Applied: Step 1 is approved, and the run continues");
    assert_eq!(sim.decide(), [""; 0]);
    sim.run_to_completion();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_09_step_without_pause_waits_for_approval_once_healthy() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, approval: Required}]");
    sim.gates.when_unconfigured = GateMode::Hold;
    sim.settle();
    assert_eq!(sim.reason(), "Approval");
    sim.submit_action(ActionKind::Approve);
    sim.run_to_completion();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_09_approval_during_the_pause_applies_at_its_end() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], STEPS);
    sim.settle();
    let approval = sim.submit_action(ActionKind::Approve);
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!((sim.outcome_of(&approval).as_str(), sim.reason()), ("Pending", "Pause"));
    sim.advance(60);
    let lines = sim.decide();
    assert_eq!(lines[0], "Normal Approved: Step 1 of run 1 approved by alice (testing)", "no approval is requested");
    assert_eq!(sim.outcome_of(&approval), "Applied: Step 1 is approved, and the run continues");
}

#[test]
fn rule_09_approval_does_not_override_unhealthy_member_or_manual_pause() {
    let mut sim = awaiting_approval();
    sim.send_report_with_message("m1", ReportOutcome::Progressing, "a pod died");
    sim.decide();
    let approval = sim.submit_action(ActionKind::Approve);
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!((sim.reason(), sim.phase()), ("MemberUnhealthy", Phase::Verifying));
    sim.edit(|spec| spec.paused = true);
    sim.send_report("m1", ReportOutcome::Healthy);
    sim.decide();
    assert_eq!((sim.reason(), sim.outcome_of(&approval).as_str()), ("Paused", "Pending"));
    sim.edit(|spec| spec.paused = false);
    sim.hub_fresh = false;
    sim.decide();
    assert_eq!(sim.outcome_of(&approval), "Pending", "the view of an unreachable hub may be stale");
    sim.hub_fresh = true;
    sim.decide();
    assert_eq!(sim.outcome_of(&approval), "Applied: Step 1 is approved, and the run continues");
}

#[test]
fn rule_09_all_approvals_of_a_step_are_applied() {
    let mut sim = awaiting_approval();
    let first = sim.submit_action(ActionKind::Approve);
    let second = sim.submit_action_with(ActionKind::Approve, |spec| spec.user = "bob".to_owned());
    sim.decide();
    assert_eq!(
        [sim.outcome_of(&first), sim.outcome_of(&second)],
        ["Applied: Step 1 is approved, and the run continues"; 2]
    );
}

#[test]
fn rule_09_approval_must_match_run_step_and_revision() {
    let mut sim = awaiting_approval();
    let run = sim.submit_action_with(ActionKind::Approve, |spec| spec.run = 2);
    let step = sim.submit_action_with(ActionKind::Approve, |spec| spec.step = 2);
    let revision = sim.submit_action_with(ActionKind::Approve, |spec| spec.revision = crds::Revision("other".into()));
    let name = sim.submit_action_with(ActionKind::Approve, |spec| spec.rollout.name = "mine".to_owned());
    let lines = sim.decide();
    assert_eq!(lines.len(), 4, "{lines:?}");
    assert!(
        lines.iter().all(|line| line.starts_with("Normal ActionRejected: Approve by alice rejected. ")),
        "{lines:?}"
    );
    assert_eq!(sim.reason(), "Approval");
    for (uid, message) in [
        (run, "The action is for run 2, but the latest run is 1. Check that run and create a new action for it."),
        (step, "The approval is for step 2, but run 1 is at step 1. Check that step and approve it if required."),
        (
            revision,
            "The action is for revision other, but the run has revision v2. Check that revision and create a new action for it.",
        ),
        (
            name,
            "The action names rollout \"mine\", but UID 11e8-b0a7 belongs to rollout \"checkout\". Create an action with the name and UID of the same rollout.",
        ),
    ] {
        assert_eq!(sim.outcome_of(&uid), format!("Rejected: {message}"));
    }
}

#[test]
fn rule_09_approval_of_past_or_ungated_step_is_rejected() {
    let mut sim = Simulation::with_targets(
        &["m1", "m2", "m3"],
        "[{setWeight: 30, pause: 60}, {setWeight: 60, approval: Required}]",
    );
    sim.settle();
    let early = sim.submit_action(ActionKind::Approve);
    sim.decide();
    assert_eq!(
        sim.outcome_of(&early),
        "Rejected: Step 1 of run 1 does not set approval: Required, so there is nothing to approve. To see what it waits for, use the explain command."
    );
    sim.advance(60);
    sim.settle();
    sim.submit_action(ActionKind::Approve);
    let late = sim.submit_action_with(ActionKind::Approve, |spec| spec.step = 1);
    sim.settle();
    assert!(sim.outcome_of(&late).starts_with("Rejected: The approval is for step 1, but run 1 is at step "));
    sim.run_to_completion();
    let after_finish = sim.submit_action(ActionKind::Approve);
    sim.decide();
    assert_eq!(
        sim.outcome_of(&after_finish),
        "Rejected: Run 1 is no longer progressing, so there is nothing to approve"
    );
}

#[test]
fn rule_09_new_payload_needs_a_new_approval() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], STEPS);
    sim.settle();
    let approval = sim.submit_action(ActionKind::Approve);
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.decide();
    assert!(sim.outcome_of(&approval).starts_with("Rejected: The action is for run 1, but the latest run is 2"));
    sim.settle();
    sim.advance(60);
    sim.settle();
    assert_eq!(sim.reason(), "Approval");
}

#[test]
fn rule_01_added_approval_applies_to_the_current_step_and_outlives_its_removal() {
    let mut sim = Simulation::in_first_pause();
    sim.edit(|spec| STEPS.clone_into(&mut spec.steps));
    sim.run_to_completion();
    assert_eq!(sim.reason(), "Approval");
    assert_eq!(sim.state.run().unwrap().phase, RunPhase::AwaitingApproval);
    sim.edit(|spec| "[{setWeight: 50, pause: 60}]".clone_into(&mut spec.steps));
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("Approval", 1));
    sim.submit_action(ActionKind::Approve);
    sim.run_to_completion();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_09_step_without_new_members_still_waits_for_approval() {
    let steps = "[{setWeight: 50}, {setWeight: 50, approval: Required}]";
    let mut sim = Simulation::new(Spec::new(&["m1", "m2"], steps), &["m1", "m2"]);
    sim.settle();
    let wait = sim.waiting_on();
    assert!(matches!(wait, Some(WaitingOn::Approval { step: 2, steps: 3, members: 1, .. })), "{wait:?}");
}

const APPROVAL: &str = "{setWeight: 50, approval: Required}";
const PLAIN: &str = "{setWeight: 50}";

/// Returns four members, two of which are updated and wait for the approval in `steps`.
fn half_updated(steps: &str) -> Simulation {
    let mut sim = Simulation::with_fleet(4, Spec::selecting(steps));
    assert_waits_at_half(&mut sim);
    sim
}

#[track_caller]
fn assert_waits_at_half(sim: &mut Simulation) {
    sim.run_to_completion();
    let updated = sim.running_images().iter().filter(|image| *image != "shop:v1").count();
    assert_eq!((sim.reason(), updated), ("Approval", 2), "{}", sim.spec.steps);
}

#[track_caller]
fn assert_one_approval_finishes(sim: &mut Simulation) {
    sim.submit_action(ActionKind::Approve);
    sim.run_to_completion();
    assert_eq!(sim.reason(), "done", "{}", sim.spec.steps);
}

#[test]
fn rule_09_reordering_steps_does_not_skip_an_approval() {
    let mut sim = half_updated(&format!("[{APPROVAL}]"));
    for steps in [format!("[{PLAIN}, {APPROVAL}]"), format!("[{APPROVAL}, {PLAIN}]")] {
        sim.edit(|spec| spec.steps = steps);
        assert_waits_at_half(&mut sim);
    }
    assert_one_approval_finishes(&mut sim);
}

#[test]
fn rule_09_run_retains_an_approval_that_its_steps_no_longer_have() {
    for steps in ["[{setWeight: 100}]", "[{setWeight: 1}]", "[{setWeight: 50}]", "[{setWeight: 30}, {setWeight: 70}]"] {
        let mut sim = half_updated(&format!("[{{setWeight: 10}}, {PLAIN}, {APPROVAL}]"));
        sim.edit(|spec| steps.clone_into(&mut spec.steps));
        assert_waits_at_half(&mut sim);
        assert_one_approval_finishes(&mut sim);
    }
}

#[test]
fn rule_09_and_42_adopted_run_keeps_its_approvals() {
    let reordered = format!("[{APPROVAL}, {{setWeight: 100}}]");
    for steps_during_loss in [reordered.as_str(), "[{setWeight: 100}]", "[{setWeight: 101}]"] {
        let mut sim = half_updated(&format!("[{PLAIN}, {APPROVAL}]"));
        sim.edit(|spec| steps_during_loss.clone_into(&mut spec.steps));
        sim.lose_and_adopt();
        sim.edit(|spec| spec.steps = spec.steps.replace("101", "100"));
        sim.resolve_hold(ActionKind::Resume);
        assert_waits_at_half(&mut sim);
        sim.auto_approve = true;
        sim.run_to_completion();
        assert_eq!(sim.reason(), "done");
    }
}

#[test]
fn rule_09_superseding_run_updates_the_same_members_before_its_approval() {
    let mut sim = half_updated(&format!("[{{setWeight: 25}}, {APPROVAL}]"));
    sim.edit(|spec| {
        spec.image = Some("v3".to_owned());
        spec.targets = vec!["m04".to_owned(), "m03".to_owned()];
    });
    assert_waits_at_half(&mut sim);
    assert_eq!(sim.running_images(), ["shop:v3", "shop:v3", "shop:v1", "shop:v1"]);
}

#[test]
fn rule_09_superseding_run_waits_for_the_claim_on_an_updated_member() {
    let mut sim = half_updated(&format!("[{APPROVAL}]"));
    claims::retain(&mut sim.claims.held, |_| false);
    sim.claim_for("other", "m01");
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.runs_started()), ("Conflicted", 1));
    sim.release_claims("other");
    assert_waits_at_half(&mut sim);
}
