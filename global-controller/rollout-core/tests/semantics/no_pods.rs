//! Members whose workload is scaled to zero are healthy, but provide no evidence for a gate.

use crds::Phase;

use crate::simulation::Simulation;
use crate::simulation::metrics::{canaries, key, no_series};

fn scale(sim: &mut Simulation, member: &str, pods: i32) {
    sim.agents.get_mut(member).unwrap().desired = pods;
}

#[test]
fn rule_19_member_scaled_to_zero_is_excluded_from_the_gate() {
    let mut sim = canaries(60, "{interval: 10, onNoData: Rollback}");
    scale(&mut sim, "m1", 0);
    sim.stub_metric("success-rate", Some("m1"), no_series());
    let lines = sim.run_for(60);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done", "{lines:?}");
    assert!(!sim.evidence.series.contains_key(&key("success-rate", Some("m1"))), "the member is not queried");
    assert!(
        lines.iter().any(|line| line.contains("Gate passed: metric success-rate passed on cluster m2")),
        "{lines:?}"
    );
}

#[test]
fn rule_24_gate_is_no_data_if_all_members_are_scaled_to_zero() {
    for analysis in ["{interval: 10}", "{interval: 10, metrics: [{name: queue, query: queue, condition: 'value < 9'}]}"]
    {
        let mut sim = canaries(60, analysis);
        scale(&mut sim, "m1", 0);
        scale(&mut sim, "m2", 0);
        sim.run_for(120);
        assert_eq!((sim.reason(), sim.phase()), ("GateNoData", Phase::Holding), "{analysis}");
        assert!(
            sim.message().contains("no updated cluster is healthy, reachable and scaled above zero"),
            "{}",
            sim.message()
        );
        scale(&mut sim, "m2", 1);
        sim.run_for(60);
        sim.run_through_soak();
        assert_eq!(sim.reason(), "done", "{analysis}: one member with pods is enough");
    }
}

#[test]
fn rule_24_alert_gate_is_no_data_if_all_members_are_scaled_to_zero() {
    let mut sim = canaries(60, "{alerts: {match: {severity: critical}}}");
    scale(&mut sim, "m1", 0);
    scale(&mut sim, "m2", 0);
    sim.run_for(60);
    assert_eq!(sim.reason(), "GateNoData");
}

#[test]
fn rule_19_member_scaled_to_zero_during_the_pause_is_no_longer_measured() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.run_for(25);
    scale(&mut sim, "m1", 0);
    sim.stub_metric("success-rate", Some("m1"), no_series());
    sim.run_for(35);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done", "{}", sim.message());
}
