//! Rule 42: an empty store adopts the state of the hub and the members.

use crds::{ActionKind, Phase, ReportOutcome};
use rollout_core::{Reachability, RunPhase};

use crate::simulation::{Simulation, images};

const TWO_STEPS: &str = "[{setWeight: 50, pause: 60}]";

/// Returns two members. The first runs v2 and its pause is running.
fn mid_run() -> Simulation {
    let mut sim = Simulation::with_targets(&["m1", "m2"], TWO_STEPS);
    sim.settle();
    assert_eq!((sim.reason(), sim.running_images()), ("Pause", vec!["shop:v2".to_owned(), "shop:v1".to_owned()]));
    sim
}

/// Returns two members. The first failed on bad5 and has rolled back.
fn rolled_back() -> Simulation {
    let mut sim = Simulation::with_targets(&["m1", "m2"], TWO_STEPS);
    sim.edit(|spec| spec.image = Some("bad5".to_owned()));
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
    sim
}

#[test]
fn rule_42_succeeded_rollout_is_adopted_with_its_accepted_revision() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], TWO_STEPS);
    sim.run_to_completion();
    let before = sim.summary().status;
    let lines = sim.lose_and_adopt();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "done"), "{lines:?}");
    let after = sim.summary().status;
    assert_eq!((after.accepted_revision, after.revision, after.run), (before.accepted_revision, before.revision, 1));
    assert_eq!(after.counts.healthy, 2);
    assert_eq!(sim.claimed_members().len(), 2);
}

#[test]
fn rule_42_member_with_unreported_reassignment_rolls_back_to_its_healthy_state() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], TWO_STEPS);
    sim.run_to_completion();
    for agent in sim.agents.values_mut() {
        // As after an earlier store loss: the same assignment has a new fence, and the report refers to the old one.
        agent.assignment.as_mut().unwrap().spec.fence.generation += 1;
    }
    sim.lose_store();
    sim.edit(|spec| spec.image = Some("bad5".to_owned()));
    sim.status.observed_generation = sim.spec.generation;
    sim.upload_all();
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.runs_started()), (Phase::RolledBack, 2));
    assert_eq!(sim.running_images(), ["shop:v2", "shop:v2"]);
}

#[test]
fn rule_42_rolled_back_rollout_stays_rolled_back_and_quarantined() {
    let mut sim = rolled_back();
    sim.lose_and_adopt();
    assert_eq!((sim.phase(), sim.reason()), (Phase::RolledBack, "Quarantined"));
    sim.advance(10_000);
    sim.run_to_completion();
    assert_eq!(sim.running_images(), ["shop:v1", "shop:v1"]);
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.runs_started()), (Phase::Succeeded, 2));
}

#[test]
fn rule_42_run_in_progress_holds_for_a_user_and_updates_no_member() {
    let mut sim = mid_run();
    let lines = sim.lose_and_adopt();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Holding, "StoreRebuilt"), "{lines:?}");
    assert!(sim.message().contains("To resume, run"), "{}", sim.message());
    sim.advance(100_000);
    assert_eq!(sim.settle(), Vec::<String>::new());
    assert_eq!(sim.running_images(), ["shop:v2", "shop:v1"]);
    let is_forbidden = |line: &String| line.starts_with("Apply m2") || line.starts_with("Rollback");
    assert!(!lines.iter().any(is_forbidden), "{lines:?}");
}

#[test]
fn rule_42_resume_repeats_the_step_and_succeeds() {
    let mut sim = mid_run();
    sim.lose_and_adopt();
    let lines = sim.resolve_hold(ActionKind::Resume);
    assert!(lines.iter().any(|line| line.contains("PauseStarted")), "{lines:?}");
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.running_images()), (Phase::Succeeded, vec!["shop:v2".to_owned(); 2]));
}

#[test]
fn rule_42_abort_rolls_each_member_back_to_its_uploaded_previous_state() {
    let mut sim = Simulation::with_targets(&["m1", "m2", "m3"], "[{setWeight: 60, pause: 60}]");
    sim.edit(|spec| spec.max_concurrency = Some("3".to_owned()));
    for (member, tag) in [("m1", "v1-one"), ("m2", "v1-two"), ("m3", "v1-three")] {
        sim.agents.get_mut(member).unwrap().live_images = Some(images(tag));
    }
    sim.settle();
    assert_eq!(sim.running_images(), ["shop:v2", "shop:v2", "shop:v1-three"]);
    sim.lose_and_adopt();
    sim.resolve_hold(ActionKind::Abort);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::RolledBack, "Quarantined"));
    assert_eq!(sim.running_images(), ["shop:v1-one", "shop:v1-two", "shop:v1-three"]);
}

#[test]
fn rule_42_retry_restarts_from_the_first_step() {
    let mut sim = Simulation::with_targets(&["m1", "m2", "m3"], "[{setWeight: 30}, {setWeight: 60, pause: 60}]");
    sim.settle();
    assert_eq!(sim.state.run().unwrap().step, 1);
    sim.lose_and_adopt();
    assert_eq!(sim.state.run().unwrap().step, 1);
    let lines = sim.resolve_hold(ActionKind::Retry);
    assert!(lines.iter().any(|line| line.contains("from its first step")), "{lines:?}");
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
}

#[test]
fn rule_42_abort_created_before_the_store_is_rebuilt_is_applied() {
    let mut sim = mid_run();
    let abort = sim.submit_action(ActionKind::Abort);
    sim.advance(5);
    sim.lose_and_adopt();
    sim.settle();
    assert!(sim.outcome_of(&abort).starts_with("Applied"), "{}", sim.outcome_of(&abort));
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_42_action_created_before_the_loss_is_rejected() {
    let mut sim = mid_run();
    let early = sim.submit_action(ActionKind::Resume);
    sim.advance(5);
    sim.lose_and_adopt();
    assert_eq!(sim.reason(), "StoreRebuilt");
    assert!(sim.outcome_of(&early).contains("created before the controller's store was lost"));
    let resume = sim.submit_action(ActionKind::Resume);
    sim.settle();
    assert!(sim.outcome_of(&resume).starts_with("Applied"), "{}", sim.outcome_of(&resume));
    let second_resume = sim.submit_action(ActionKind::Resume);
    sim.settle();
    assert!(
        sim.outcome_of(&second_resume).contains("there is nothing to resume"),
        "{}",
        sim.outcome_of(&second_resume)
    );
}

#[test]
fn rule_42_rollback_in_progress_holds_and_finishes_on_resume() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 100}]");
    sim.edit(|spec| {
        spec.max_concurrency = Some("2".to_owned());
        spec.rollback = Some("{maxConcurrency: 1}".to_owned());
        spec.image = Some("bad5".to_owned());
    });
    sim.settle();
    sim.now = sim.wake_at.unwrap();
    sim.decide();
    assert_eq!(sim.phase(), Phase::RollingBack);
    sim.lose_and_adopt();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Holding, "StoreRebuilt"));
    sim.resolve_hold(ActionKind::Resume);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.running_images()), (Phase::RolledBack, vec!["shop:v1".to_owned(); 2]));
}

#[test]
fn rule_42_spec_changed_during_the_loss_holds_even_after_a_finished_run() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], TWO_STEPS);
    sim.run_to_completion();
    sim.lose_store();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.upload_all();
    sim.settle();
    assert_eq!(sim.reason(), "StoreRebuilt");
    assert_eq!(sim.running_images(), ["shop:v2", "shop:v2"]);
    sim.resolve_hold(ActionKind::Resume);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.running_images()), (Phase::Succeeded, vec!["shop:v3".to_owned(); 2]));
}

#[test]
fn rule_42_member_without_upload_is_listed_and_adopted_later() {
    let mut sim = mid_run();
    sim.set_unreachable("m1");
    sim.lose_and_adopt();
    assert_eq!(sim.reason(), "StoreRebuilt");
    assert!(sim.message().contains("No assignments received yet from cluster m1. "), "{}", sim.message());
    assert!(!sim.state.members.contains_key("m1"));
    sim.resolve_hold(ActionKind::Resume);
    sim.run_to_completion();
    assert_eq!(sim.reason(), "MemberUnreachable", "its state is unknown");
    sim.set_reachability("m1", Reachability::Reachable);
    assert_eq!(sim.settle(), Vec::<String>::new(), "a member gets no assignment before it has uploaded");
    sim.upload("m1");
    sim.settle();
    let previous = sim.state.members["m1"].previous().cloned().unwrap();
    assert_eq!(previous.images, images("v1").into(), "the previous state must not be the canary image");
    sim.resolve_hold(ActionKind::Resume);
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
}

#[test]
fn rule_42_member_that_missed_its_rollback_gets_it_after_the_loss() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 100}]");
    sim.edit(|spec| {
        spec.max_concurrency = Some("2".to_owned());
        spec.image = Some("bad5".to_owned());
    });
    sim.settle();
    sim.set_unreachable("m2");
    sim.run_to_completion();
    assert_eq!(
        (sim.phase(), sim.running_images()),
        (Phase::Failed, vec!["shop:v1".to_owned(), "shop:bad5".to_owned()])
    );
    sim.lose_and_adopt();
    assert_eq!(sim.phase(), Phase::Failed);
    sim.set_reachability("m2", Reachability::Reachable);
    sim.upload("m2");
    let lines = sim.run_to_completion();
    assert_eq!(sim.running_images(), ["shop:v1", "shop:v1"], "{lines:?}");
}

#[test]
fn rule_42_stale_status_is_not_trusted() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], TWO_STEPS);
    sim.run_to_completion();
    let old = sim.summary().status;
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.settle();
    assert_eq!(sim.running_images(), ["shop:v3", "shop:v2"]);
    sim.status = crds::ClusterScopeRolloutStatus { observed_generation: sim.spec.generation, ..old };
    sim.lose_and_adopt();
    assert_eq!((sim.reason(), sim.runs_started()), ("StoreRebuilt", 2));
    sim.resolve_hold(ActionKind::Abort);
    sim.run_to_completion();
    assert_eq!(sim.running_images(), ["shop:v2", "shop:v2"], "the abort rolls back to the accepted revision");
}

#[test]
fn rule_42_deleted_rollout_known_only_to_members_is_withdrawn() {
    let mut sim = mid_run();
    sim.deleted = true;
    let lines = sim.lose_and_adopt();
    assert!(lines.iter().any(|line| line.starts_with("Withdraw m1")), "{lines:?}");
    assert!(sim.state.is_fully_deleted());
    assert_eq!(sim.running_images(), ["shop:v1", "shop:v1"], "the unfinished run is rolled back");
}

#[test]
fn rule_42_self_reverted_member_is_not_assigned_apply_again() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], TWO_STEPS);
    sim.edit(|spec| spec.image = Some("bad5".to_owned()));
    sim.settle();
    sim.expire_agent_deadline("m1");
    let lines = sim.lose_and_adopt();
    assert!(!lines.iter().any(|line| line.starts_with("Apply")), "{lines:?}");
    assert!(lines.iter().any(|line| line.starts_with("Rollback m1")), "{lines:?}");
    assert_eq!(sim.reason(), "StoreRebuilt");
    sim.resolve_hold(ActionKind::Resume);
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack, "its failure counts");
}

#[test]
fn rule_41_older_backup_adopts_member_state_without_reverting() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], TWO_STEPS);
    sim.run_to_completion();
    let backup = sim.backup();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.run_to_completion();
    sim.restore(backup);
    sim.upload_all();
    let lines = sim.settle();
    assert!(!lines.iter().any(|line| line.to_lowercase().contains(": run 1 ")), "{lines:?}");
    assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "done"), "{lines:?}");
    assert_eq!((sim.runs_started(), sim.running_images()), (2, vec!["shop:v3".to_owned(); 2]));
}

#[test]
fn rule_41_assignments_from_a_backup_are_replaced_by_uploads() {
    let mut sim = mid_run();
    let backup = sim.backup();
    sim.set_unreachable("m1");
    sim.restore(backup);
    sim.upload_all();
    sim.settle();
    assert!(!sim.assignments.contains_key("m1"));
    sim.set_reachability("m1", Reachability::Reachable);
    sim.upload("m1");
    let lines = sim.settle();
    assert_eq!(sim.assignments["m1"].spec.fence.epoch, 2, "{lines:?}");
    assert_eq!(sim.reason(), "StoreRebuilt");
}

#[test]
fn rule_42_rollout_that_never_ran_starts_normally() {
    let mut sim = Simulation::with_targets(&["m1"], TWO_STEPS);
    sim.lose_and_adopt();
    assert_eq!((sim.reason(), sim.state.header.epoch), ("Pause", 2));
    sim.send_report("m1", ReportOutcome::Healthy);
    sim.run_to_completion();
    assert_eq!(sim.state.run().unwrap().phase, RunPhase::Succeeded);
}
