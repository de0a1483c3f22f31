//! Rule 51: previous states survive the deletion and re-creation of a rollout. Rule 30: a member that still runs the
//! rejected revision is never reported as rolled back.

use crds::{ActionKind, Phase};
use rollout_core::{Reachability, TimeDelta};

use crate::simulation::{Simulation, Spec, images};

const MEMBERS: [&str; 3] = ["m1", "m2", "m3"];
const STEPS: &str = "[{setWeight: 30}, {setWeight: 60, pause: 60}]";

/// Returns a rollout that has updated m1 and m2 to v2 and is in its pause.
fn in_second_step() -> Simulation {
    let mut sim = Simulation::with_targets(&MEMBERS, STEPS);
    sim.settle();
    assert_eq!(sim.running_tags(), "v2 v2 v1");
    sim
}

fn set_by_hand(sim: &mut Simulation, member: &str, tag: &str) {
    sim.agents.get_mut(member).unwrap().live_images = Some(images(tag));
}

/// Runs a revision that fails on the first member.
fn fail(sim: &mut Simulation) {
    sim.edit(|spec| spec.image = Some("bad".to_owned()));
    sim.run_to_completion();
}

#[test]
fn rule_51_rollback_asks_for_a_person_if_an_inherited_member_was_changed_by_hand() {
    let mut sim = in_second_step();
    assert!(sim.recreate());
    set_by_hand(&mut sim, "m2", "fix");
    fail(&mut sim);
    assert_eq!((sim.reason(), sim.running_tags().as_str()), ("RollbackIncomplete", "v1 fix v1"));
    assert!(sim.message().contains("m2"), "{}", sim.message());

    // The next run observes the member again, so its rollback restores the change.
    sim.release_image("v3");
    sim.submit_action(ActionKind::Abort);
    sim.run_to_completion();
    assert_eq!(sim.running_tags(), "v1 fix v1");
    sim.release_image("v4");
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.running_tags().as_str()), (Phase::Succeeded, "v4 v4 v4"));
}

#[test]
fn rule_51_rollback_of_a_recreated_rollout_restores_the_last_known_good_state() {
    type Change = fn(&mut Simulation);
    let rows: [(&str, Change, Change, &str); 7] = [
        ("nothing else happens", |_| {}, |_| {}, "v1 v1 v1"),
        ("the run had succeeded", |sim| drop(sim.run_to_completion()), |_| {}, "v2 v2 v2"),
        ("the order is reversed", |_| {}, |sim| sim.edit(|spec| spec.targets.reverse()), "v1 v1 v1"),
        ("the canary is changed by hand", |_| {}, |sim| set_by_hand(sim, "m1", "fix"), "fix v1 v1"),
        (
            "the rollout is recreated twice more, before and after its agents act",
            |_| {},
            |sim| {
                sim.decide();
                assert!(sim.recreate());
                sim.edit(|spec| spec.image = Some("v3".to_owned()));
                sim.settle();
                assert!(sim.recreate());
            },
            "v1 v1 v1",
        ),
        (
            "the run was holding for a manual rollback",
            |sim| {
                sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
                fail(sim);
                assert_eq!((sim.phase(), sim.running_tags().as_str()), (Phase::Holding, "bad v2 v1"));
            },
            |sim| sim.edit(|spec| spec.rollback = None),
            "v1 v1 v1",
        ),
        (
            "the rollback was incomplete",
            |sim| {
                sim.submit_action(ActionKind::Abort);
                sim.decide();
                sim.reconcile_agent("m1");
                sim.advance(3_600);
                sim.decide();
                assert_eq!((sim.reason(), sim.running_tags().as_str()), ("RollbackIncomplete", "v1 v2 v1"));
            },
            |_| {},
            "v1 v1 v1",
        ),
    ];
    for (case, before, after, expected) in rows {
        let mut sim = in_second_step();
        before(&mut sim);
        assert!(sim.recreate(), "{case}");
        after(&mut sim);
        fail(&mut sim);
        assert_eq!((sim.phase(), sim.running_tags().as_str()), (Phase::RolledBack, expected), "{case}");
        assert!(sim.claims.retained.is_empty(), "{case}");
    }
}

#[test]
fn rule_51_unreachable_member_rolls_back_when_it_reconnects() {
    let mut sim = in_second_step();
    sim.set_unreachable("m2");
    assert!(sim.recreate());
    fail(&mut sim);
    assert_eq!(sim.state_of("m2"), "Unreachable: Agent unreachable; rollback deferred until it reconnects");
    sim.set_reachability("m2", Reachability::Reachable);
    sim.settle();
    assert_eq!(sim.running_tags(), "v1 v1 v1");
}

#[test]
fn rule_51_retained_states_expire_and_belong_to_their_objects() {
    let mut sim = in_second_step();
    assert!(sim.recreate());
    let workload = "{kind: Deployment, namespace: pay, name: checkout, images: {app: 'shop:v3'}}";
    sim.edit(|spec| spec.workload = Some(workload.to_owned()));
    sim.decide();
    assert!(sim.state.members.values().all(|record| record.previous().is_none()));
    let expired_after = |days: i64| sim.claims.retained.expired(sim.now + TimeDelta::from_days(days)).count();
    assert_eq!((expired_after(6), expired_after(7)), (0, 2));
}

#[test]
fn rule_30_member_that_already_ran_the_revision_is_not_reported_as_rolled_back() {
    let mut sim = Simulation::new(Spec::new(&MEMBERS, STEPS), &MEMBERS);
    set_by_hand(&mut sim, "m1", "bad");
    sim.agents.get_mut("m1").unwrap().healthy = false;
    fail(&mut sim);
    let counts = sim.summary().status.counts;
    assert_eq!((sim.phase(), sim.reason(), counts.rolled_back), (Phase::Failed, "RollbackIncomplete", 0));
    assert!(sim.message().contains("cluster m1: it has no earlier state to restore"), "{}", sim.message());
    assert!(sim.state_of("m1").starts_with("Failed: Not rolled back"));
    // The rejected revision does not stay the rollback target.
    set_by_hand(&mut sim, "m1", "fix");
    sim.edit(|spec| spec.image = Some("bad-2".to_owned()));
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.running_tags().as_str()), (Phase::RolledBack, "fix v1 v1"));
}

#[test]
fn rule_51_member_that_was_still_catching_up_keeps_its_previous_state() {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 10}]"));
    sim.run_to_completion();
    sim.add_member("m03", "prod");
    sim.agents.get_mut("m03").unwrap().never_healthy = true;
    sim.settle();
    assert_eq!(sim.running_tags(), "v2 v2 v2");
    assert!(sim.recreate());
    fail(&mut sim);
    assert_eq!((sim.phase(), sim.running_tags().as_str()), (Phase::RolledBack, "v2 v2 v1"));
}

#[test]
fn rule_11_rollout_that_is_recreated_paused_observes_its_members() {
    let mut sim = in_second_step();
    assert!(sim.recreate());
    sim.edit(|spec| spec.paused = true);
    sim.settle();
    assert_eq!((sim.phase(), sim.summary().status.clusters), (Phase::Paused, Vec::new()));
}

#[test]
fn rule_51_recreation_with_the_previous_state_follows_the_steps() {
    let mut sim = in_second_step();
    assert!(sim.recreate());
    sim.edit(|spec| {
        spec.image = Some("v1".to_owned());
        spec.steps = "[{setWeight: 30, approval: Required}]".to_owned();
    });
    sim.settle();
    assert_eq!((sim.running_tags().as_str(), sim.reason()), ("v1 v2 v1", "Approval"));
    assert_eq!(sim.state.header.revisions.quarantined().count(), 0);
}
