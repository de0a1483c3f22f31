//! Rule 97: what a rollback cannot recreate is deleted after the verdict, wave by wave.

use crds::{ActionKind, Phase};
use rollout_core::Reachability;

use crate::effective_gate::healthy;
use crate::simulation::Simulation;
use crate::simulation::policies::freeze;
use crate::simulation::service::{Load, Pods};
use crate::simulation::stages::{numbered, staged};

const STEPS: &str = "steps: [{setWeight: 30, pause: 120}, {setWeight: 60, pause: 120}]";
const MANIFESTS: &str = "[{apiVersion: apps/v1, kind: Deployment, metadata: {namespace: shop, name: checkout}, \
    spec: {template: {spec: {containers: [{name: app, image: 'shop:v2'}]}}}}]";

/// Returns a rollout whose revision drops a Service on every member.
fn dropping(members: &str, stages: &[(&str, &str)]) -> Simulation {
    let mut sim = staged(members, stages);
    sim.edit(|spec| spec.manifests = Some(MANIFESTS.to_owned()));
    sim.agents.values_mut().for_each(|agent| agent.has_dropped_service = true);
    sim
}

fn succeed(sim: &mut Simulation) {
    sim.start_service(healthy);
    sim.serve_until(1800, |sim| sim.phase() == Phase::Succeeded || !deleted(sim).is_empty(), healthy);
    assert_eq!(sim.phase(), Phase::Succeeded, "nothing is deleted before the verdict");
}

/// Returns the members that no longer have the Service.
fn deleted(sim: &Simulation) -> Vec<String> {
    sim.agents.iter().filter(|(_, agent)| !agent.has_dropped_service).map(|(name, _)| name.clone()).collect()
}

/// Returns the number of members without the Service after each wave.
fn count_waves(sim: &mut Simulation, mut advance: impl FnMut(&mut Simulation)) -> Vec<usize> {
    let mut counts = vec![deleted(sim).len()];
    for _ in 0..100 {
        advance(sim);
        counts.push(deleted(sim).len());
        assert!(sim.reason() != "done" || counts.last() == Some(&sim.agents.len()), "done after {counts:?}");
    }
    counts.dedup();
    counts.retain(|count| *count > 0);
    counts
}

#[test]
fn rule_97_deletions_follow_the_stages_and_steps_after_the_success() {
    let mut sim = dropping(&format!("dev1 {}", numbered("prod", 10)), &[("dev", "soak: 60"), ("prod", STEPS)]);
    succeed(&mut sim);
    sim.serve(10, healthy);
    assert_eq!((deleted(&sim), sim.condition("Ready").status), (vec!["dev1".to_owned()], Some(false)));
    assert_eq!(count_waves(&mut sim, |sim| sim.serve(10, healthy)), [1, 2, 4, 7, 11]);
    assert_eq!((sim.reason(), sim.runs_started()), ("done", 1));
}

#[test]
fn rule_97_deletions_without_a_gate_still_wait_between_waves() {
    let mut sim = dropping("prod1 prod2 prod3", &[("prod", "")]);
    sim.settle();
    assert_eq!((sim.phase(), sim.reason(), deleted(&sim).len()), (Phase::Succeeded, "Cleanup", 1));
    sim.advance(59);
    sim.settle();
    assert_eq!(deleted(&sim).len(), 1);
    sim.advance(1);
    sim.settle();
    assert_eq!((sim.reason(), deleted(&sim).len()), ("done", 3));
}

#[test]
fn rule_97_deletion_that_causes_errors_stops_at_the_first_member() {
    let mut sim = dropping(&numbered("prod", 4), &[("prod", STEPS)]);
    succeed(&mut sim);
    let load =
        |pods: Pods<'_>| if pods.member == "prod01" { Load::new(20.0, 20.0).failing(0.5) } else { healthy(pods) };
    sim.serve(900, load);
    assert_eq!((sim.reason(), deleted(&sim)), ("CatchUpHeld", vec!["prod01".to_owned()]));
    assert_eq!(sim.assignments["prod01"].spec.intent, crds::Intent::Rollback);
}

#[test]
fn rule_97_deletions_wait_for_the_rollback_window() {
    let mut sim = dropping("prod1 prod2", &[("prod", "soak: 60")]);
    sim.edit(|spec| spec.rollback = Some("{window: 600}".to_owned()));
    succeed(&mut sim);
    sim.serve(570, healthy);
    assert_eq!((sim.reason(), deleted(&sim).len()), ("done", 0));
    sim.serve(240, healthy);
    assert_eq!((sim.reason(), deleted(&sim).len()), ("done", 2));
}

#[test]
fn rule_97_rollback_of_a_run_finds_every_object() {
    let mut sim = dropping(&numbered("prod", 4), &[("prod", STEPS)]);
    sim.start_service(healthy);
    sim.serve(200, healthy);
    sim.submit_action(ActionKind::Abort);
    sim.serve(300, healthy);
    assert_eq!((sim.phase(), deleted(&sim).len()), (Phase::RolledBack, 0));
}

#[test]
fn rule_97_pause_freeze_and_cordon_stop_deletions() {
    let blocks: [fn(&mut Simulation, bool); 3] = [
        |sim, is_on| sim.edit(|spec| spec.paused = is_on),
        |sim, is_on| sim.set_policies(is_on.then(freeze)),
        |sim, is_on| sim.cordon("prod2", is_on),
    ];
    for block in blocks {
        let mut sim = dropping("prod1 prod2", &[("prod", "soak: 60")]);
        succeed(&mut sim);
        block(&mut sim, true);
        sim.serve(300, healthy);
        assert_eq!(deleted(&sim), ["prod1"]);
        block(&mut sim, false);
        sim.serve(120, healthy);
        assert_eq!((sim.reason(), deleted(&sim).len()), ("done", 2));
    }
}

#[test]
fn rule_97_member_that_is_lost_after_its_deletion_stops_the_waves() {
    let losses: [fn(&mut Simulation); 3] = [
        |sim| sim.set_unreachable("dev1"),
        |sim| sim.set_reachability("dev1", Reachability::Unknown),
        |sim| sim.cordon("dev1", true),
    ];
    for lose in losses {
        let mut sim = dropping("dev1 prod1", &[("dev", "soak: 60"), ("prod", "soak: 60")]);
        succeed(&mut sim);
        lose(&mut sim);
        sim.serve(300, healthy);
        assert_eq!((sim.reason(), deleted(&sim)), ("Cleanup", vec!["dev1".to_owned()]));
    }
}

#[test]
fn rule_97_failed_later_run_does_not_let_production_delete_first() {
    let mut sim = dropping("dev1 prod1", &[("dev", "soak: 60"), ("prod", "soak: 60")]);
    sim.edit(|spec| spec.rollback = Some("{window: 300}".to_owned()));
    succeed(&mut sim);
    sim.edit(|spec| spec.manifests = Some(MANIFESTS.replace("v2", "v3")));
    sim.serve(30, healthy);
    sim.submit_action(ActionKind::Abort);
    sim.serve(600, healthy);
    assert_eq!((sim.phase(), deleted(&sim).len()), (Phase::RolledBack, 0));
}

#[test]
fn rule_97_deferred_member_does_not_hide_the_waves() {
    let mut sim = dropping("prod1 prod2 prod3", &[("prod", "")]);
    sim.cordon("prod3", true);
    sim.settle();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "Cleanup"));
}
