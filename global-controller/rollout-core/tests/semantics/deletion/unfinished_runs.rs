//! Rules 34 and 36: deleting a rollout or a member in the middle of a run leaves the accepted revision.

use crds::{Intent, Phase};
use rollout_core::Reachability;

use crate::simulation::stages::staged;
use crate::simulation::{Simulation, Spec};

const STEPS: &str = "[{setWeight: 60, pause: 60}]";

/// Returns m1 to m3 after v2 has succeeded. v3 has reached m1 and m2, and is in its pause.
fn in_second_run(steps: &str) -> Simulation {
    let mut sim = Simulation::new(Spec::selecting(steps), &["m1", "m2", "m3"]);
    sim.run_to_completion();
    sim.release_image("v3");
    sim.assert_fleet("Pause", "v3 v3 v2");
    sim
}

fn set_manifests(sim: &mut Simulation, color: &str) {
    let metadata = "{namespace: shop, name: web}";
    let manifests = format!("[{{apiVersion: v1, kind: ConfigMap, metadata: {metadata}, data: {{color: {color}}}}}]");
    sim.edit(|spec| spec.manifests = Some(manifests));
}

/// Adds a member that has none of the objects.
fn add_empty_member(sim: &mut Simulation, name: &str) {
    sim.add_member(name, "prod");
    sim.agents.get_mut(name).unwrap().healthy = false;
}

/// Returns a first revision of manifests that has taken over objects on m1 and installed them on m2.
fn first_manifests() -> Simulation {
    let mut sim = Simulation::new(Spec::selecting("[{setWeight: 100, pause: 60}]"), &["m1"]);
    "by-hand".clone_into(&mut sim.agents.get_mut("m1").unwrap().objects);
    add_empty_member(&mut sim, "m2");
    set_manifests(&mut sim, "red");
    sim.settle();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("Pause", 2));
    sim
}

fn delete(sim: &mut Simulation) {
    sim.deleted = true;
    sim.run_to_completion();
    assert!(sim.state.is_fully_deleted(), "{}", sim.message());
}

#[test]
fn rule_34_deletion_returns_to_the_accepted_revision_and_quarantines_nothing() {
    for rollback in ["{}", "{mode: Manual}", "{maxConcurrency: 1}"] {
        let mut sim = in_second_run(STEPS);
        sim.edit(|spec| spec.rollback = Some(rollback.to_owned()));
        sim.release_image("v4");
        sim.deleted = true;
        assert!(!sim.decide_commands().iter().any(|command| command.starts_with("Withdraw")));
        assert!(!sim.state.header.finalizer_released);
        delete(&mut sim);
        assert_eq!(sim.running_tags(), "v2 v2 v2");
        assert!(sim.claims.rejections.is_empty() && sim.claims.retained.is_empty());
    }
}

#[test]
fn rule_34_deletion_undoes_a_takeover_that_has_no_accepted_revision() {
    let mut sim = Simulation::in_first_pause();
    delete(&mut sim);
    assert_eq!(sim.running_tags(), "v1 v1");
}

#[test]
fn rule_34_deletion_undoes_every_run_of_a_pipeline() {
    let mut sim = staged("dev1 eu1", &[("dev", "soak: 30"), ("eu", "soak: 600")]);
    sim.edit(|spec| spec.pipeline = true);
    sim.run_to_completion();
    sim.release_image("v3");
    sim.run_for(40);
    sim.release_image("v4");
    assert_eq!(sim.running_tags(), "v4 v3");
    delete(&mut sim);
    assert_eq!(sim.running_tags(), "v2 v2");
}

#[test]
fn rule_34_orphaning_and_a_deletion_past_the_finalizer_change_no_workload() {
    let mut orphaned = in_second_run(STEPS);
    let mut forced = orphaned.clone();
    orphaned.orphan();
    forced.lose_object();
    forced.hub.finalizer_released = true;
    for mut sim in [orphaned, forced] {
        delete(&mut sim);
        assert_eq!(sim.running_tags(), "v3 v3 v2");
    }
}

#[test]
fn rule_34_deletion_keeps_a_first_installation() {
    let mut sim = first_manifests();
    let installed = sim.agents["m2"].objects.clone();
    delete(&mut sim);
    assert_eq!((sim.agents["m1"].objects.as_str(), &sim.agents["m2"].objects), ("by-hand", &installed));
}

#[test]
fn rule_34_member_that_was_installed_with_the_unfinished_revision_gets_the_accepted_one() {
    let mut sim = first_manifests();
    sim.run_to_completion();
    let accepted = sim.agents["m1"].objects.clone();
    set_manifests(&mut sim, "blue");
    sim.settle();
    add_empty_member(&mut sim, "m3");
    sim.edit(|spec| spec.soak_seconds = Some(600));
    sim.settle();
    assert_eq!(sim.applied_members().len(), 3);
    delete(&mut sim);
    assert!(sim.agents.values().all(|agent| agent.objects == accepted));
}

#[test]
fn rule_34_unreachable_member_delays_no_deletion_and_rolls_back_when_it_returns() {
    let mut sim = in_second_run(STEPS);
    sim.set_unreachable("m2");
    sim.deleted = true;
    sim.settle();
    assert!(sim.state.header.finalizer_released);
    sim.set_reachability("m2", Reachability::Reachable);
    delete(&mut sim);
    assert_eq!(sim.running_tags(), "v2 v2 v2");
}

#[test]
fn rule_36_member_that_is_deleted_in_a_run_is_restored_and_released() {
    for steps in [STEPS, "[{setWeight: 60, pods: 1, pause: 60}]"] {
        let mut sim = in_second_run(steps);
        assert!(["m1", "m3"].iter().all(|name| sim.state.needs_agent(&(*name).into())));
        sim.begin_member_deletion("m1");
        sim.begin_member_deletion("m3");
        sim.settle();
        assert_eq!(sim.running_tags(), "v2 v3 v2");
        assert!(sim.agents["m1"].held.is_none());
        assert!(["m1", "m3"].iter().all(|name| sim.agents[*name].assignment.is_none()));
        sim.run_to_completion();
        assert_eq!((sim.phase(), sim.running_tags().as_str()), (Phase::Succeeded, "v2 v3 v2"));
        assert_eq!(sim.status.counts.failed, 0);
        assert!(!sim.state.needs_agent(&"m2".into()));
    }
}

#[test]
fn rule_36_member_that_is_deleted_keeps_a_first_installation() {
    let mut sim = first_manifests();
    let installed = sim.agents["m2"].objects.clone();
    sim.begin_member_deletion("m2");
    sim.settle();
    assert_eq!((&sim.agents["m2"].objects, sim.assignments.contains_key("m2")), (&installed, false));
}

#[test]
fn rule_36_member_whose_rollback_is_stuck_is_released_anyway() {
    let mut sim = in_second_run(STEPS);
    sim.begin_member_deletion("m1");
    sim.decide();
    assert_eq!(sim.assignments["m1"].spec.intent, Intent::Rollback);
    sim.advance(120);
    sim.decide();
    assert_eq!(sim.assignments["m1"].spec.intent, Intent::Withdraw);
}
