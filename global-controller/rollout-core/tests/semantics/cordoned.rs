//! Rules 24 and 37: cordoned members are excluded from new waves.

use crds::Phase;

use crate::simulation::{Simulation, Spec};

const STEPS: &str = "[{setWeight: 50, pause: 60}]";

#[test]
fn rule_37_cordoned_member_is_deferred_without_using_a_budget() {
    let mut sim = Simulation::with_targets(&["m1", "m2", "m3", "m4"], STEPS);
    sim.cordon("m2", true);
    sim.settle();
    assert_eq!(sim.started_members().len(), 2, "the cordoned member counts toward the weight and is not replaced");
    assert_eq!(sim.reason(), "Pause");
    assert_eq!(sim.state_of("m2"), "Cordoned: Cordoned; update deferred until the cluster is uncordoned");
    let lines = sim.run_to_completion();
    assert!(lines.iter().all(|line| !line.contains(" m2:")), "a cordoned member is not even observed: {lines:?}");
    assert_eq!(sim.phase(), Phase::Succeeded);
    let counts = sim.summary().status.counts;
    assert_eq!((counts.total, counts.healthy, counts.deferred, counts.not_started), (4, 3, 1, 0));
    assert_eq!(sim.reason(), "Deferred");
    assert!(sim.message().starts_with("Update deferred on cluster m2: cordoned. Revision"), "{}", sim.message());
    assert!(sim.message().ends_with("is applied to each cluster when it is uncordoned."), "{}", sim.message());

    sim.cordon("m2", false);
    sim.run_to_completion();
    assert_eq!(sim.applied_members().len(), 4);
    assert_eq!(sim.waiting_on(), None);
}

#[test]
fn rule_24_fully_cordoned_first_wave_holds_without_substitutes() {
    let mut sim = Simulation::with_targets(&["m1", "m2", "m3", "m4"], "[{setWeight: 25, pause: 60}]");
    sim.cordon("m1", true);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Holding, "Cordoned"));
    assert!(sim.message().contains("cluster m1: no other cluster can be updated in this step"), "{}", sim.message());
    assert!(sim.applied_members().is_empty());
    sim.cordon("m1", false);
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
}

#[test]
fn rule_37_unreachable_and_cordoned_members_are_reported_separately() {
    let spec = Spec::new(&["m1", "m2", "m3", "m4"], STEPS).with(|spec| spec.max_unreachable = Some("1".to_owned()));
    let mut sim = Simulation::new(spec, &["m1", "m2", "m3", "m4"]);
    sim.set_unreachable("m3");
    sim.cordon("m4", true);
    let lines = sim.run_to_completion();
    let succeeded = lines.iter().find(|line| line.contains("Succeeded")).unwrap();
    assert!(
        succeeded.ends_with("; 1 deferred (unreachable): m3; 1 deferred (cordoned): m4; not measured"),
        "{succeeded}"
    );
    let message = sim.message();
    assert!(message.contains("m3: unreachable; and on cluster m4: cordoned"), "{message}");
}

#[test]
fn rule_37_assignment_made_before_the_cordon_continues() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], STEPS);
    sim.settle();
    assert!(sim.applied_members().contains("m1"));
    sim.cordon("m1", true);
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded, "the cordoned member counts as healthy");
    assert_eq!(sim.waiting_on(), None);
}
