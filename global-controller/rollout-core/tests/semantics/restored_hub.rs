//! Rule 43: a hub that was restored from an older backup, and a rollout that is missing from the hub.

use crds::{ActionKind, Phase, ReportOutcome};
use rollout_core::{AlertKind, RunPhase, detect_hub_restore};

use crate::simulation::{Simulation, Spec};

const TWO_STEPS: &str = "[{setWeight: 50, pause: 60}]";

/// Returns a simulation in which v2 has succeeded and the first of two members runs v3 in its pause, along with the v2
/// spec.
fn in_second_run() -> (Simulation, Spec) {
    let mut sim = Simulation::with_targets(&["m1", "m2"], TWO_STEPS);
    sim.run_to_completion();
    let before = sim.spec.clone();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.settle();
    assert_eq!((sim.reason(), sim.running_images()), ("Pause", vec!["shop:v3".to_owned(), "shop:v2".to_owned()]));
    (sim, before)
}

fn assert_on_hold(sim: &mut Simulation) {
    sim.advance(100_000);
    sim.settle();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Holding, "HubRestored"), "{}", sim.message());
    assert_eq!(sim.running_images(), ["shop:v3", "shop:v2"], "no member was updated");
}

#[test]
fn rule_43_lower_generation_holds_until_a_user_accepts_the_hub() {
    let (mut sim, before) = in_second_run();
    sim.restore_hub(before);
    let lines = sim.settle();
    assert!(lines[0].starts_with("Warning HubRestored: Hub restored from an older backup: rollout checkout has generation 1 but previously had generation 2."), "{lines:?}");
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert_on_hold(&mut sim);
    let lines = sim.resolve_hold(ActionKind::AcceptHub);
    assert!(lines.contains(&"AcceptHub".to_owned()), "{lines:?}");
    sim.run_to_completion();
    assert_eq!(
        (sim.phase(), sim.running_images()),
        (Phase::Succeeded, vec!["shop:v2".to_owned(); 2]),
        "the restored spec supersedes the run"
    );
    assert_eq!(sim.runs_started(), 3);
}

#[test]
fn rule_43_different_spec_with_the_same_generation_holds() {
    let (mut sim, before) = in_second_run();
    sim.restore_hub(Spec { generation: 2, image: Some("v4".to_owned()), ..before });
    assert_on_hold(&mut sim);
    assert!(sim.message().contains("had a different spec at that generation"), "{}", sim.message());
    sim.resolve_hold(ActionKind::AcceptHub);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.running_images()), (Phase::Succeeded, vec!["shop:v4".to_owned(); 2]));
}

#[test]
fn rule_43_rollout_missing_from_a_restored_hub_is_not_withdrawn() {
    let (mut sim, _) = in_second_run();
    sim.restore_hub_without_object();
    sim.hub.replaced = true;
    assert_on_hold(&mut sim);
    assert_eq!(sim.claimed_members().len(), 2);
    sim.hub.accept();
    sim.run_to_completion();
    assert!(sim.state.is_fully_deleted(), "once the hub is accepted, the rollout counts as deleted");
    assert_eq!(sim.running_images(), ["shop:v3", "shop:v2"], "no workload changes");
}

#[test]
fn rule_43_rollout_whose_finalizer_was_visibly_removed_is_deleted_normally() {
    let (mut sim, _) = in_second_run();
    (sim.deleted, sim.hub.gone, sim.hub.finalizer_released, sim.spec.generation) = (true, true, true, 0);
    sim.run_to_completion();
    assert!(sim.state.is_fully_deleted());
}

#[test]
fn rule_43_member_missing_from_the_backup_is_kept_until_the_hub_is_accepted() {
    let (mut sim, before) = in_second_run();
    sim.restore_hub(before);
    let lost = sim.members["m1"].clone();
    sim.delete_member("m1");
    assert_on_hold(&mut sim);
    assert!(sim.state.members.contains_key("m1"));
    sim.members.insert("m1".into(), lost);
    sim.resolve_hold(ActionKind::AcceptHub);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.running_images()), (Phase::Succeeded, vec!["shop:v2".to_owned(); 2]));
}

#[test]
fn rule_43_restore_detected_on_one_rollout_holds_all_others() {
    let (mut sim, _) = in_second_run();
    sim.hub.restored = Some((sim.now, "search is gone".to_owned()));
    assert_on_hold(&mut sim);
    assert!(sim.message().contains("backup: search is gone."), "{}", sim.message());
    sim.hub.accept();
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.running_images()), (Phase::Succeeded, vec!["shop:v3".to_owned(); 2]));
}

#[test]
fn rule_43_other_actions_and_accept_hub_from_the_backup_are_rejected() {
    let (mut sim, before) = in_second_run();
    let old = sim.submit_action(ActionKind::AcceptHub);
    let old_abort = sim.submit_action(ActionKind::Abort);
    sim.advance(5);
    sim.restore_hub(before);
    let others = [ActionKind::Approve, ActionKind::Retry, ActionKind::Resume].map(|kind| sim.submit_action(kind));
    let earlier_run = sim.submit_action_with(ActionKind::Abort, |spec| spec.run = 1);
    assert_on_hold(&mut sim);
    for action in [old, old_abort] {
        assert!(sim.outcome_of(&action).contains("created before the hub restore was detected"));
    }
    for action in others.iter().chain([&earlier_run]) {
        assert!(sim.outcome_of(action).starts_with("Rejected"), "{}", sim.outcome_of(action));
    }
    sim.resolve_hold(ActionKind::AcceptHub);
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
    let late = sim.submit_action(ActionKind::AcceptHub);
    sim.settle();
    assert!(sim.outcome_of(&late).contains("there is nothing to accept"), "{}", sim.outcome_of(&late));
}

#[test]
fn rule_43_rollout_missing_from_the_backup_is_deleted_when_the_hub_is_accepted() {
    let (mut sim, _) = in_second_run();
    sim.restore_hub_without_object();
    sim.resolve_hold(ActionKind::AcceptHub);
    let before = sim.running_images();
    sim.run_to_completion();
    assert!(
        sim.state.is_fully_deleted() && sim.claimed_members().is_empty(),
        "a new rollout with the same name can claim the members"
    );
    assert_eq!(sim.running_images(), before, "no workload changes");
}

#[test]
fn rule_43_deletion_after_the_backup_is_undone_when_the_hub_is_accepted() {
    let (mut sim, _) = in_second_run();
    sim.set_unreachable("m2");
    let before = sim.spec.clone();
    sim.deleted = true;
    sim.edit(|_| ());
    sim.settle();
    assert!(sim.state.header.finalizer_released, "an unreachable member does not delay the deletion");
    sim.deleted = false;
    sim.restore_hub(before);
    sim.settle();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Holding, "HubRestored"));
    sim.resolve_hold(ActionKind::AcceptHub);
    sim.set_reachability("m2", rollout_core::Reachability::Reachable);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.running_images()), (Phase::Succeeded, vec!["shop:v3".to_owned(); 2]));
}

#[test]
fn rule_43_deletion_after_success_is_undone_and_members_catch_up() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], TWO_STEPS);
    sim.run_to_completion();
    sim.set_unreachable("m2");
    let before = sim.spec.clone();
    sim.deleted = true;
    sim.edit(|_| ());
    sim.settle();
    sim.deleted = false;
    sim.restore_hub(before);
    sim.settle();
    sim.resolve_hold(ActionKind::AcceptHub);
    sim.set_reachability("m2", rollout_core::Reachability::Reachable);
    sim.run_to_completion();
    assert_eq!(
        (sim.phase(), sim.reason(), sim.running_images()),
        (Phase::Succeeded, "done", vec!["shop:v2".to_owned(); 2])
    );
    assert_eq!(sim.summary().status.counts.healthy, 2);
}

#[test]
fn rule_43_missing_rollout_holds_only_itself_and_is_deleted_after_an_hour() {
    let (mut sim, _) = in_second_run();
    sim.lose_object();
    let inputs = sim.inputs();
    assert_eq!(detect_hub_restore(&sim.state.header, &inputs.desired, &inputs.hub), None);
    let assignments = sim.assignments.clone();
    sim.settle();
    sim.advance(3_599);
    sim.settle();
    assert_eq!((sim.reason(), &sim.assignments, sim.claimed_members().len()), ("RolloutMissing", &assignments, 2));
    assert_eq!(sim.alert(AlertKind::Held).labels["reason"], "RolloutMissing");
    sim.run_to_completion();
    assert!(sim.state.is_fully_deleted() && sim.claimed_members().is_empty());
    assert_eq!(sim.running_images(), ["shop:v3", "shop:v2"], "no workload changes");
}

#[test]
fn rule_43_missing_rollout_is_deleted_once_another_replaces_it() {
    let (mut sim, _) = in_second_run();
    sim.lose_object();
    (sim.hub.replaced, sim.hub_fresh) = (true, false);
    assert_eq!(sim.settle(), [""; 0], "a stale cache may lack a rollout that exists");
    sim.hub_fresh = true;
    assert_eq!(sim.decide(), [""; 0], "the driver checks for a restore before anything is withdrawn");
    sim.settle();
    assert!(sim.state.is_fully_deleted() && sim.claimed_members().is_empty());
}

#[test]
fn rule_43_missing_rollout_finishes_its_rollback() {
    let (mut sim, _) = in_second_run();
    sim.resolve_hold(ActionKind::Abort);
    sim.lose_object();
    sim.settle();
    assert_eq!((sim.reason(), &sim.state.run().unwrap().phase), ("RolloutMissing", &RunPhase::RolledBack));
}

#[test]
fn rule_43_new_abort_rolls_back_while_the_hub_is_on_hold() {
    let (mut sim, before) = in_second_run();
    sim.restore_hub(before);
    let abort = sim.submit_action(ActionKind::Abort);
    sim.run_to_completion();
    assert!(sim.outcome_of(&abort).starts_with("Applied"), "{}", sim.outcome_of(&abort));
    assert_eq!((sim.reason(), sim.running_images()), ("HubRestored", vec!["shop:v2".to_owned(); 2]));
    assert_eq!((&sim.state.run().unwrap().phase, sim.runs_started()), (&RunPhase::RolledBack, 2));
}

#[test]
fn rule_43_failing_run_rolls_back_while_the_hub_is_on_hold() {
    let (mut sim, before) = in_second_run();
    sim.restore_hub(before);
    sim.send_report("m1", ReportOutcome::Progressing);
    sim.decide();
    sim.now = sim.wake_at.unwrap();
    sim.decide();
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.running_images()), ("HubRestored", vec!["shop:v2".to_owned(); 2]));
}

#[test]
fn rule_43_rollback_waits_for_a_member_that_is_missing_from_the_backup() {
    let (mut sim, before) = in_second_run();
    sim.restore_hub(before);
    let lost = sim.members["m1"].clone();
    sim.delete_member("m1");
    sim.submit_action(ActionKind::Abort);
    sim.run_to_completion();
    assert_eq!(sim.state.run().unwrap().phase, RunPhase::RollingBack);
    sim.members.insert("m1".into(), lost);
    sim.run_to_completion();
    assert_eq!(sim.state.run().unwrap().phase, RunPhase::RolledBack);
    assert_eq!(sim.running_images(), ["shop:v2"; 2]);
}

#[test]
fn rule_43_abort_is_rejected_if_the_store_was_restored_too() {
    let (mut sim, before) = in_second_run();
    sim.restore(sim.backup());
    sim.upload_all();
    sim.restore_hub(before);
    let abort = sim.submit_action(ActionKind::Abort);
    assert_on_hold(&mut sim);
    assert!(sim.outcome_of(&abort).starts_with("Rejected"), "{}", sim.outcome_of(&abort));
}
