//! Rule 22: an undo by hand holds a run in progress until `resume`. After a success, it stays until `retry`.

use crds::{ActionKind, Phase};
use rollout_core::Reachability;

use crate::pod_canary::assert_pods;
use crate::simulation::policies::freeze;
use crate::simulation::{Simulation, Spec, events};

const POD_STEPS: &str = "[{setWeight: 50, pods: 1, pause: 60}, {setWeight: 50, pause: 60}]";
const CLUSTER_STEPS: &str = "[{setWeight: 50, pause: 60}]";

/// Returns a rollout of v2 to m01 and m02, 45s into its first pause.
fn started(steps: &str) -> Simulation {
    let mut sim = Simulation::with_fleet(2, Spec::selecting(steps).with(|spec| spec.soak_seconds = Some(0)));
    for agent in sim.agents.values_mut() {
        agent.desired = 4;
    }
    sim.settle();
    sim.run_for(45);
    sim
}

fn undone(steps: &str) -> Simulation {
    let mut sim = started(steps);
    sim.undo_by_hand("m01");
    sim.settle();
    sim
}

#[test]
fn rule_22_undo_holds_the_run_until_resume_repeats_the_pause() {
    for (steps, pods) in [(POD_STEPS, "v1+1*v2 v1"), (CLUSTER_STEPS, "v2 v1")] {
        let mut sim = started(steps);
        sim.undo_by_hand("m01");
        assert_eq!(events(&sim.settle(), "MemberUndone").len(), 1);
        sim.run_for(5000);
        assert_pods(&sim, "ManualUndo", "v1 v1");
        assert_eq!((sim.phase(), sim.status.counts.failed), (Phase::Holding, 0));
        assert!(sim.message().contains("cluster m01: kubectl set app to shop:v1"), "{}", sim.message());
        assert!(sim.status.available_actions.contains(&ActionKind::Resume));

        sim.submit_action(ActionKind::Resume);
        sim.settle();
        sim.run_for(59);
        assert_pods(&sim, "Pause", pods);
        sim.run_to_completion();
        assert_pods(&sim, "done", "v2 v2");
    }
}

#[test]
fn rule_22_abort_after_an_undo_rolls_back_the_other_clusters() {
    for resumes in [false, true] {
        let mut sim = undone("[{setWeight: 100, pause: 600}]");
        assert_pods(&sim, "ManualUndo", "v1 v2");
        if resumes {
            sim.submit_action(ActionKind::Resume);
            sim.settle();
            assert_pods(&sim, "Pause", "v2 v2");
        }
        sim.submit_action(ActionKind::Abort);
        sim.run_to_completion();
        assert_pods(&sim, "Quarantined", "v1 v1");
    }
}

#[test]
fn rule_22_undo_holds_through_an_outage_and_a_store_loss() {
    let mut sim = undone(CLUSTER_STEPS);
    sim.set_unreachable("m01");
    sim.run_for(100);
    assert_pods(&sim, "ManualUndo", "v1 v1");
    sim.set_reachability("m01", Reachability::Reachable);
    sim.lose_store();
    sim.upload_all();
    sim.settle();
    sim.submit_action(ActionKind::Resume);
    sim.run_for(5000);
    assert_pods(&sim, "ManualUndo", "v1 v1");
}

#[test]
fn rule_22_resume_after_an_undo_waits_for_a_freeze() {
    for steps in [POD_STEPS, CLUSTER_STEPS] {
        let mut sim = undone(steps);
        sim.set_policies([freeze()]);
        sim.submit_action(ActionKind::Resume);
        sim.run_for(100);
        assert_pods(&sim, "Frozen", "v1 v1");
    }
}

#[test]
fn rule_22_fix_supersedes_an_undone_run() {
    let mut sim = undone(POD_STEPS);
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.run_to_completion();
    assert_pods(&sim, "done", "v3 v3");
}

#[test]
fn rule_22_undo_does_not_start_a_queued_revision() {
    let mut sim = started(CLUSTER_STEPS);
    sim.edit(|spec| (spec.queue, spec.image) = (true, Some("v3".to_owned())));
    sim.settle();
    sim.undo_by_hand("m01");
    sim.run_for(5000);
    assert_pods(&sim, "ManualUndo", "v1 v1");

    sim.submit_action(ActionKind::Abort);
    sim.run_for(100);
    sim.edit(|spec| spec.image = Some("v4".to_owned()));
    sim.run_to_completion();
    assert_pods(&sim, "done", "v4 v4");
}

#[test]
fn rule_22_one_resume_covers_more_undone_members_than_a_batch() {
    let spec = Spec::selecting("[{setWeight: 100, pause: 600}]");
    let mut sim = Simulation::with_fleet(2 * rollout_core::MIN_BATCH_SIZE + 1, spec);
    sim.settle();
    sim.run_for(100);
    for member in sim.agents.keys().cloned().collect::<Vec<_>>() {
        sim.undo_by_hand(&member);
    }
    sim.settle();
    assert_eq!(sim.reason(), "ManualUndo");
    sim.submit_action(ActionKind::Resume);
    sim.settle();
    sim.run_for(100);
    assert_eq!(sim.reason(), "Pause");
}

/// Returns a fleet that has succeeded with v2, and whose m01 is back at v1.
fn undone_after_success() -> Simulation {
    let mut sim = started(CLUSTER_STEPS);
    sim.run_to_completion();
    sim.undo_by_hand("m01");
    assert_eq!(events(&sim.settle(), "MemberUndone").len(), 1);
    sim
}

#[test]
fn rule_22_undo_after_a_success_alerts_until_a_retry() {
    for is_frozen in [false, true] {
        let mut sim = undone_after_success();
        sim.run_for(5000);
        assert_pods(&sim, "Drifted", "v1 v2");
        assert_eq!((sim.phase(), sim.status.counts.healthy), (Phase::Succeeded, 1));
        assert_eq!(sim.firing_alerts(), ["RolloutHeld run=1 reason=Drifted"]);

        sim.set_policies(is_frozen.then(freeze));
        sim.submit_action(ActionKind::Retry);
        sim.run_to_completion();
        assert_pods(&sim, "done", "v2 v2");
        sim.submit_action(ActionKind::Rollback);
        sim.run_to_completion();
        assert_pods(&sim, "Quarantined", "v1 v1");
    }
}

#[test]
fn rule_22_undo_after_a_success_outlasts_a_store_loss() {
    let mut sim = undone_after_success();
    sim.lose_store();
    sim.upload_all();
    sim.run_for(5000);
    assert_pods(&sim, "Drifted", "v1 v2");
}

#[test]
fn rule_22_new_revision_follows_an_undo_after_a_success_and_rolls_back_to_it() {
    for (tag, reason, pods) in [("v3", "done", "v3 v3"), ("bad", "Quarantined", "v1 v2")] {
        let mut sim = undone_after_success();
        sim.edit(|spec| spec.image = Some(tag.to_owned()));
        sim.run_to_completion();
        sim.run_for(5000);
        assert_pods(&sim, reason, pods);
    }
}
