//! Rules 29, 32, 33 and 44: abort and retry, and exactly-once processing of actions.

use crds::{ActionKind, ActionOutcome, Phase};
use rollout_core::RunPhase;

use crate::simulation::{Simulation, Spec, images, secs};

/// Returns three members with distinct images. m01 is updated and the pause is running.
fn one_updated(rollback: Option<&str>) -> Simulation {
    let spec = Spec::selecting("[{setWeight: 10, pause: 300}]").with(|spec| {
        spec.rollback = rollback.map(str::to_owned);
        spec.deadline_seconds = Some(30);
    });
    let mut sim = Simulation::with_fleet(3, spec);
    for (member, tag) in [("m01", "v1"), ("m02", "v1-hotfix"), ("m03", "v0")] {
        sim.agents.get_mut(member).unwrap().live_images = Some(images(tag));
    }
    sim.settle();
    assert_eq!(sim.reason(), "Pause");
    sim
}

/// Returns a rollout whose canary has failed and rolled back.
fn rolled_back() -> Simulation {
    let mut sim =
        Simulation::with_fleet(3, Spec::selecting("[{setWeight: 10}]").with(|spec| spec.deadline_seconds = Some(30)));
    sim.agents.get_mut("m01").unwrap().never_healthy = true;
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
    sim
}

/// Returns a succeeded rollout of four members in which m02 failed within the budget.
fn succeeded_with_one_failure() -> Simulation {
    let spec = Spec::selecting("[{setWeight: 50}]").with(|spec| {
        spec.max_failures = Some("1".to_owned());
        spec.deadline_seconds = Some(30);
    });
    let mut sim = Simulation::with_fleet(4, spec);
    sim.agents.get_mut("m02").unwrap().never_healthy = true;
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "done"));
    assert_eq!(sim.agents["m02"].live_images, Some(images("v1")));
    sim
}

#[test]
fn rule_44_abort_rolls_back_the_fleet_and_quarantines_the_revision() {
    let mut sim = one_updated(None);
    let abort = sim.submit_action(ActionKind::Abort);
    assert_eq!(
        sim.decide(),
        [
            "Warning Aborted: Run 1 aborted by alice (testing). All updated clusters are being rolled back. Revision v2 is quarantined.",
            "Rollback m01: run 1 v1, previous v1",
        ]
    );
    assert_eq!((sim.phase(), sim.condition("Degraded").reason.as_str()), (Phase::RollingBack, "RollingBack"));
    assert!(sim.outcome_of(&abort).starts_with("Applied: All updated clusters are being rolled back"));
    sim.run_to_completion();
    assert_eq!(
        (sim.phase(), sim.reason(), sim.condition("Degraded").reason.as_str()),
        (Phase::RolledBack, "Quarantined", "Aborted")
    );
    for (member, tag) in [("m01", "v1"), ("m02", "v1-hotfix"), ("m03", "v0")] {
        assert_eq!(sim.agents[member].live_images, Some(images(tag)), "{member}");
    }
}

#[test]
fn rule_44_action_authorized_for_other_scopes_is_rejected() {
    let mut sim = one_updated(None);
    let abort = sim.submit_action_with(ActionKind::Abort, |spec| spec.scopes.namespaces = ["pay".to_owned()].into());
    sim.decide();
    assert!(
        sim.outcome_of(&abort).starts_with("Rejected: The action's scopes (spec.scopes: namespaces pay) differ"),
        "{}",
        sim.outcome_of(&abort)
    );
    assert_eq!(sim.reason(), "Pause");
}

#[test]
fn rule_44_action_with_mismatched_name_and_uid_is_rejected() {
    for lost in [false, true] {
        let mut sim = one_updated(None);
        if lost {
            // After a store loss, the run's object is unknown.
            sim.lose_and_adopt();
        }
        for action in [ActionKind::Resume, ActionKind::Abort] {
            let forged = sim.submit_action_with(action, |spec| "another".clone_into(&mut spec.rollout.name));
            sim.decide();
            let outcome = sim.outcome_of(&forged);
            assert!(outcome.starts_with("Rejected: The action names rollout \"another\""), "{outcome}");
        }
    }
}

#[test]
fn rule_44_abort_works_with_manual_mode_invalid_spec_or_no_updates() {
    let mut sim = one_updated(Some("{mode: Manual}"));
    sim.submit_action(ActionKind::Abort);
    assert!(sim.decide().contains(&"Rollback m01: run 1 v1, previous v1".to_owned()));
    let mut sim = one_updated(None);
    sim.edit(|spec| "[{setWeight: 101}]".clone_into(&mut spec.steps));
    sim.submit_action(ActionKind::Abort);
    sim.settle();
    assert_eq!(sim.state.run().unwrap().phase, RunPhase::RolledBack);
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50}]");
    sim.decide();
    sim.submit_action(ActionKind::Abort);
    sim.settle();
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_44_abort_of_finished_run_is_rejected_with_guidance() {
    let abort_outcome = |sim: &mut Simulation| {
        let abort = sim.submit_action(ActionKind::Abort);
        sim.decide();
        sim.outcome_of(&abort)
    };
    let mut sim = one_updated(None);
    sim.submit_action(ActionKind::Abort);
    sim.decide();
    assert_eq!(abort_outcome(&mut sim), "Rejected: Run 1 is already rolling back. Wait for the rollback to finish.");
    sim.run_to_completion();
    assert_eq!(abort_outcome(&mut sim), "Rejected: Run 1 was already rolled back, so there is nothing to abort");
    let mut sim = succeeded_with_one_failure();
    assert_eq!(
        abort_outcome(&mut sim),
        "Rejected: Run 1 has already succeeded. To roll it back, use the rollback command."
    );
    sim.deleted = true;
    assert!(abort_outcome(&mut sim).starts_with("Rejected: The rollout is being deleted"));
}

#[test]
fn rule_44_abort_ignores_step_mismatch() {
    let mut sim = one_updated(None);
    let abort = sim.submit_action_with(ActionKind::Abort, |spec| spec.step = 2);
    sim.decide();
    assert!(sim.outcome_of(&abort).starts_with("Applied"));
}

#[test]
fn rule_29_retry_lifts_quarantine_and_starts_a_new_run() {
    let mut sim = rolled_back();
    sim.agents.get_mut("m01").unwrap().never_healthy = false;
    let retry = sim.submit_action(ActionKind::Retry);
    let lines = sim.decide();
    assert_eq!(
        lines[..2],
        [
            "Normal Retried: Run 1 retried by alice (testing). Revision v2 is released from quarantine. Run 2 starts once nothing blocks it.",
            "Normal RunStarted: Run 2 started: updating 3 clusters to revision v2",
        ]
    );
    assert!(sim.outcome_of(&retry).starts_with("Applied: Revision v2 is released from quarantine"));
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.state.header.revisions.quarantined().count()), (Phase::Succeeded, 0));
    assert!(sim.agents.values().all(|agent| agent.live_images == Some(images("v2"))));
}

#[test]
fn rule_29_failed_retry_is_quarantined_again() {
    let mut sim = rolled_back();
    sim.submit_action(ActionKind::Retry);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::RolledBack, "Quarantined"));
    assert_eq!(sim.runs_started(), 2);
    assert_eq!(sim.agents["m01"].live_images, Some(images("v1")));
}

#[test]
fn rule_29_retry_waits_for_run_preconditions() {
    let mut sim = rolled_back();
    sim.edit(|spec| spec.targets = vec!["m09".to_owned()]);
    sim.submit_action(ActionKind::Retry);
    sim.decide();
    assert_eq!((sim.reason(), sim.phase(), sim.runs_started()), ("TargetMissing", Phase::Pending, 1));
    let second_retry = sim.submit_action(ActionKind::Retry);
    sim.decide();
    assert!(sim.outcome_of(&second_retry).contains("Its run starts automatically once nothing blocks it"));
    sim.add_member("m09", "prod");
    sim.agents.get_mut("m01").unwrap().never_healthy = false;
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.runs_started()), (Phase::Succeeded, 2));
}

#[test]
fn rule_29_retry_of_revision_quarantined_before_a_later_run() {
    let mut sim = rolled_back();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.agents.get_mut("m01").unwrap().never_healthy = false;
    sim.run_to_completion();
    sim.edit(|spec| spec.image = Some("v2".to_owned()));
    sim.settle();
    assert_eq!(sim.reason(), "Quarantined");
    sim.submit_action(ActionKind::Retry);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.runs_started()), (Phase::Succeeded, 3));
    assert!(sim.agents.values().all(|agent| agent.live_images == Some(images("v2"))));
}

#[test]
fn rule_44_retry_must_match_the_spec_revision() {
    let mut sim = rolled_back();
    let other = sim.submit_action_with(ActionKind::Retry, |spec| spec.revision = crds::Revision("other".into()));
    sim.decide();
    assert_eq!(
        sim.outcome_of(&other),
        "Rejected: The action is for revision other, but the spec has revision v2. Check that revision and create a new action for it."
    );
}

#[test]
fn rule_44_retry_during_rollback_is_rejected() {
    let mut sim = one_updated(None);
    sim.submit_action(ActionKind::Abort);
    sim.decide();
    let retry = sim.submit_action(ActionKind::Retry);
    sim.decide();
    assert_eq!(sim.outcome_of(&retry), "Rejected: Run 1 is rolling back. Retry after it ends.");
}

#[test]
fn rule_32_retry_of_held_run_restarts_deadlines_of_failed_members() {
    let spec = Spec::selecting("[{setWeight: 10}]").with(|spec| {
        spec.rollback = Some("{mode: Manual}".to_owned());
        spec.deadline_seconds = Some(30);
    });
    let mut sim = Simulation::with_fleet(2, spec);
    sim.agents.get_mut("m01").unwrap().never_healthy = true;
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.wake_at), ("ProgressDeadlineExceeded", None));
    let retry = sim.submit_action(ActionKind::Retry);
    let lines = sim.decide();
    assert_eq!(
        lines,
        [
            "Normal Retried: Run 1 retried by alice (testing). The progress deadline restarts on cluster m01.",
            "Apply m01: run 1 v2 over v1, previous v1",
        ]
    );
    assert!(sim.outcome_of(&retry).starts_with("Applied"));
    assert_eq!((sim.reason(), sim.wake_at), ("MemberHealth", Some(sim.now + secs(30))));
    sim.agents.get_mut("m01").unwrap().never_healthy = false;
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
}

#[test]
fn rule_32_retry_without_failures_is_rejected() {
    for rollback in [None, Some("{mode: Manual}")] {
        let mut sim = one_updated(rollback);
        let retry = sim.submit_action(ActionKind::Retry);
        assert_eq!(sim.decide_commands(), [""; 0]);
        assert_eq!(
            sim.outcome_of(&retry),
            "Rejected: No cluster or gate has failed in run 1, so there is nothing to retry"
        );
    }
}

#[test]
fn rule_33_retry_reassigns_revision_to_tolerated_failures() {
    let mut sim = succeeded_with_one_failure();
    sim.agents.get_mut("m02").unwrap().never_healthy = false;
    let retry = sim.submit_action(ActionKind::Retry);
    assert_eq!(
        sim.decide(),
        [
            "Normal Retried: Run 1 retried by alice (testing). Revision v2 is applied again to cluster m02.",
            "Observe m02: run 1 v2",
            "Normal CatchUpStarted: Catch-up started on cluster m02: applying accepted revision v2 from run 1",
        ]
    );
    assert!(sim.outcome_of(&retry).starts_with("Applied"));
    assert_eq!(sim.summary().status.counts.failed, 0);
    sim.run_to_completion();
    assert_eq!(sim.agents["m02"].live_images, Some(images("v2")));
    assert_eq!((sim.phase(), sim.condition("Degraded").reason.as_str()), (Phase::Succeeded, "NotDegraded"));
}

#[test]
fn rule_33_retried_member_rolls_back_to_state_changed_in_between() {
    let mut sim = succeeded_with_one_failure();
    sim.agents.get_mut("m02").unwrap().live_images = Some(images("v1-hotfix"));
    sim.submit_action(ActionKind::Retry);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "done"));
    assert_eq!(sim.agents["m02"].live_images, Some(images("v1-hotfix")));
}

#[test]
fn rule_35_retry_resumes_held_catch_up() {
    let mut sim = succeeded_with_one_failure();
    for member in ["m05", "m06"] {
        sim.add_member(member, "prod");
    }
    sim.agents.get_mut("m05").unwrap().never_healthy = true;
    sim.run_to_completion();
    assert_eq!(sim.reason(), "CatchUpHeld");
    for agent in sim.agents.values_mut() {
        agent.never_healthy = false;
    }
    sim.submit_action(ActionKind::Retry);
    sim.run_to_completion();
    assert_eq!(sim.reason(), "done");
    assert!(sim.agents.values().all(|agent| agent.live_images == Some(images("v2"))));
}

#[test]
fn rule_33_members_still_rolling_back_are_not_retried() {
    let spec = Spec::selecting("[{setWeight: 100}]").with(|spec| {
        spec.max_failures = Some("1".to_owned());
        spec.deadline_seconds = Some(30);
        spec.max_concurrency = Some("2".to_owned());
        spec.max_unreachable = Some("1".to_owned());
    });
    let mut sim = Simulation::with_fleet(2, spec);
    sim.agents.get_mut("m02").unwrap().never_healthy = true;
    sim.settle();
    sim.advance(30);
    assert!(sim.decide().contains(&"Rollback m02: run 1 v1, previous v1".to_owned()));
    sim.set_unreachable("m02");
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
    let retry = sim.submit_action(ActionKind::Retry);
    sim.decide();
    assert_eq!(sim.outcome_of(&retry), "Rejected: Rollback still in progress on cluster m02. Retry after it finishes.");
}

#[test]
fn rule_44_action_is_applied_once_while_still_listed_on_the_hub() {
    let mut sim = rolled_back();
    sim.agents.get_mut("m01").unwrap().never_healthy = false;
    let retry = sim.submit_action(ActionKind::Retry);
    sim.decide();
    let outcome = sim.outcome_of(&retry);
    // A new leader knows only the committed state.
    sim.start_term();
    sim.settle();
    assert_eq!((sim.outcome_of(&retry), sim.runs_started()), (outcome, 2));
    sim.publish_outcomes();
    assert!(sim.actions.is_empty());
    assert_eq!(sim.settle(), [""; 0]);
}

#[test]
fn rule_44_unpublished_outcomes_are_never_dropped() {
    let mut sim = one_updated(None);
    let uids: Vec<String> = (0..100).map(|_| sim.submit_action_with(ActionKind::Abort, |spec| spec.run = 7)).collect();
    sim.settle();
    let rejected_count =
        |sim: &Simulation| uids.iter().filter(|uid| sim.outcome_of(uid).starts_with("Rejected")).count();
    assert_eq!(rejected_count(&sim), 64, "the other actions wait for capacity");
    sim.publish_outcomes();
    sim.settle();
    assert_eq!(sim.actions.len(), 36);
    let handled = |uid: &String| sim.state.header.handled.get(uid).map(|action| action.outcome);
    assert!(uids[64..].iter().all(|uid| handled(uid) == Some(ActionOutcome::Rejected)));
    assert!(uids[..36].iter().all(|uid| handled(uid).is_none()), "the oldest outcomes were evicted");
    assert!(uids[36..64].iter().all(|uid| sim.state.header.handled.get(uid).unwrap().message.is_empty()));
}

#[test]
fn rule_44_status_lists_the_actions_of_a_run_in_progress() {
    let status = one_updated(None).status;
    assert_eq!(status.available_actions, [ActionKind::Abort, ActionKind::Rollback, ActionKind::Expedite]);
    assert_eq!(status.runs[0].available_actions, status.available_actions);
}

#[test]
fn rule_44_status_lists_the_actions_of_a_run_that_has_ended() {
    assert_eq!(rolled_back().status.available_actions, [ActionKind::Retry]);
    assert_eq!(succeeded_with_one_failure().status.available_actions, [ActionKind::Rollback, ActionKind::Retry]);
}

#[test]
fn rule_44_deleted_rollout_has_no_available_actions() {
    let mut sim = one_updated(None);
    sim.deleted = true;
    assert_eq!(sim.summary().status.available_actions, []);
}
