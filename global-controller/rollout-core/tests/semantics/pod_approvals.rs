//! Rule 9: an approval guards a weight and a pod count. No admission policy applies here, so a user can make any edit.

use crds::ActionKind::{Abort, Approve, Expedite, Resume, Rollback};

use crate::simulation::policies::freeze;
use crate::simulation::stages::staged;
use crate::simulation::{Simulation, Spec};

const GUARDED: &str = "[{setWeight: 100, pods: 2, pause: 60, approval: Required}]";
const GUARDED_LATER: &str = "[{setWeight: 50, pods: 1, pause: 60}, {setWeight: 100, pods: 2, approval: Required}]";
const UNSUPPORTED: &str = "PodCanaryUnsupported";

/// Steps that update more than two pods of a cluster before their first approval.
const WEAKER: [&str; 7] = [
    "[{setWeight: 100, approval: Required}]",
    "[{setWeight: 100, pods: 3, approval: Required}]",
    "[{setWeight: 100, pods: '90%', approval: Required}]",
    "[{setWeight: 50, approval: Required}]",
    "[{setWeight: 99}, {setWeight: 100, pods: 2, approval: Required}]",
    "[{setWeight: 100, pods: '100%'}, {setWeight: 100, pods: 2, approval: Required}]",
    "[{setWeight: 100, pods: 2}, {setWeight: 100, approval: Required}]",
];

/// Returns a rollout of v2 to m01 and m02, which have ten pods each.
fn rollout(steps: &str) -> Simulation {
    let mut sim = Simulation::with_fleet(2, Spec::selecting(steps).with(|spec| spec.soak_seconds = Some(0)));
    for agent in sim.agents.values_mut() {
        agent.desired = 10;
    }
    sim
}

fn add_obstacle(sim: &mut Simulation, member: &str) {
    sim.agents.get_mut(member).unwrap().pod_canary_support.obstacle = Some("the strategy is Recreate".to_owned());
}

fn edit_steps(sim: &mut Simulation, steps: &str) {
    sim.edit(|spec| steps.clone_into(&mut spec.steps));
}

/// Lets time pass, and asserts the waiting reason and the number of pods of each member that do not run v1.
#[track_caller]
fn assert_new_pods(sim: &mut Simulation, reason: &str, expected: [i32; 2]) {
    sim.run_for(300);
    let counts = sim.agents.values().zip(sim.running_images()).map(|(agent, image)| match agent.canary() {
        Some(pods) if pods.old.ids[0] == "v1" => pods.new.count,
        _ if image == "shop:v1" => 0,
        _ => agent.desired,
    });
    let context = format!("{}: {}", sim.spec.steps, sim.message());
    assert_eq!((sim.reason(), counts.collect()), (reason, expected.to_vec()), "{context}");
}

#[test]
fn rule_09_no_edit_updates_more_pods_than_a_pending_approval_allows() {
    for (steps, seconds, pods) in [(GUARDED, 0, [2, 2]), (GUARDED, 60, [2, 2]), (GUARDED_LATER, 0, [1, 0])] {
        for (weaker, loses_store) in WEAKER.into_iter().flat_map(|steps| [(steps, false), (steps, true)]) {
            let mut sim = rollout(steps);
            sim.run_for(seconds);
            edit_steps(&mut sim, weaker);
            if loses_store {
                sim.lose_and_adopt();
                sim.resolve_hold(Resume);
            }
            assert_new_pods(&mut sim, "Approval", pods);
            // A second edit does not start from the weaker steps.
            edit_steps(&mut sim, "[{setWeight: 100, pause: 1, approval: Required}]");
            assert_new_pods(&mut sim, "Approval", pods);
            sim.auto_approve = true;
            assert_new_pods(&mut sim, "done", [10, 10]);
        }
    }
}

#[test]
fn rule_09_edit_within_the_approved_pods_needs_no_further_approval() {
    let mut sim = rollout("[{setWeight: 50, approval: Required}, {setWeight: 100, pods: 2, approval: Required}]");
    sim.settle();
    sim.apply_action(Approve, "v2");
    edit_steps(&mut sim, "[{setWeight: 40}, {setWeight: 100, pods: 1, approval: Required}]");
    assert_new_pods(&mut sim, "Approval", [10, 2]);
    assert_eq!(sim.status.step, 2);
}

#[test]
fn rule_09_new_revision_and_expedite_keep_the_pod_count() {
    let mut sim = rollout(GUARDED);
    sim.settle();
    sim.release_image("v3");
    sim.apply_action(Expedite, "v3");
    assert_new_pods(&mut sim, "Approval", [2, 2]);
}

#[test]
fn rule_89_no_edit_promotes_a_canary_during_a_freeze() {
    for weaker in WEAKER {
        let mut sim = rollout("[{setWeight: 100, pods: 2, pause: 60}]");
        sim.settle();
        sim.set_policies([freeze()]);
        edit_steps(&mut sim, weaker);
        assert_new_pods(&mut sim, "Frozen", [2, 2]);
    }
}

#[test]
fn rule_09_only_an_approver_accepts_a_full_update_before_an_approval() {
    let mut sim = rollout(GUARDED);
    add_obstacle(&mut sim, "m01");
    assert_new_pods(&mut sim, UNSUPPORTED, [0, 0]);
    assert_eq!(sim.status.available_actions, [Approve, Abort, Rollback, Expedite]);
    sim.assert_rejected(Resume, "v2");
    sim.apply_action(Expedite, "v2");
    assert_new_pods(&mut sim, UNSUPPORTED, [0, 0]);
    sim.apply_action(Approve, "v2");
    assert_new_pods(&mut sim, "Approval", [10, 2]);
}

#[test]
fn rule_09_approved_full_update_covers_one_step() {
    let mut sim = rollout(GUARDED_LATER);
    add_obstacle(&mut sim, "m01");
    add_obstacle(&mut sim, "m02");
    assert_new_pods(&mut sim, UNSUPPORTED, [0, 0]);
    sim.apply_action(Approve, "v2");
    assert_new_pods(&mut sim, UNSUPPORTED, [10, 0]);
}

#[test]
fn rule_09_early_approval_accepts_no_full_update() {
    let mut sim = rollout(GUARDED);
    add_obstacle(&mut sim, "m01");
    sim.decide();
    let early = sim.submit_action(Approve);
    sim.advance(2);
    assert_new_pods(&mut sim, UNSUPPORTED, [0, 0]);
    assert_eq!(sim.outcome_of(&early), "Pending");
}

#[test]
fn rule_09_resume_in_an_earlier_stage_accepts_no_full_update_before_an_approval() {
    let prod = format!("steps: {GUARDED}");
    // In dev, a step updates all pods before the approval anyway.
    let dev = "steps: [{setWeight: 100, pods: 1}, {setWeight: 100, approval: Required}], soak: 0";
    let mut sim = staged("dev1 prod1", &[("dev", dev), ("prod", &prod)]);
    add_obstacle(&mut sim, "dev1");
    add_obstacle(&mut sim, "prod1");
    sim.settle();
    sim.apply_action(Resume, "v2");
    sim.apply_action(Approve, "v2");
    sim.assert_fleet(UNSUPPORTED, "v2 v1");
}

#[test]
fn rule_09_canary_is_not_skipped_before_an_approval() {
    let mut earlier = rollout(GUARDED);
    earlier.settle();
    // The member was registered again during a canary.
    let mut sim = rollout(GUARDED);
    let mut agent = earlier.agents["m01"].clone();
    agent.assignment = None;
    sim.agents.insert("m01".to_owned(), agent);
    assert_new_pods(&mut sim, UNSUPPORTED, [2, 0]);
    sim.apply_action(Approve, "v2");
    assert_new_pods(&mut sim, "Approval", [10, 2]);
}

#[test]
fn rule_09_rollback_does_not_wait_for_the_approval_of_a_full_update() {
    let mut sim = rollout(GUARDED_LATER);
    add_obstacle(&mut sim, "m02");
    assert_new_pods(&mut sim, UNSUPPORTED, [2, 0]);
    sim.apply_action(Abort, "v2");
    assert_new_pods(&mut sim, "Quarantined", [0, 0]);
}
