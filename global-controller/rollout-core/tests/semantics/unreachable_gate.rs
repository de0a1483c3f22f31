//! Gates with gaps: members whose agents are unreachable (rule 37), and a source that is behind (rule 27).

use crds::{Phase, QueryResult};
use rollout_core::{Reachability, record_results};

use crate::simulation::metrics::{canaries, key, no_series, of_thousand, single_value};
use crate::simulation::service::Load;
use crate::simulation::{Simulation, events};

const UPDATED: [&str; 2] = ["m1", "m2"];
const ALL: [&str; 4] = ["m1", "m2", "m3", "m4"];
const ERRORS: &str = "{metrics: [{name: errors, query: 'errors{cluster=\"{{cluster}}\"}', condition: value < 1}]}";

/// Returns two canaries that have passed the first minute of a 10m pause.
fn measured(analysis: &str) -> Simulation {
    let mut sim = canaries(600, analysis);
    sim.start_traffic(&ALL, 100.0, 0.0);
    sim.run_for(60);
    sim
}

fn set_all(sim: &mut Simulation, members: &[&str], reachability: Reachability) {
    for member in members {
        sim.set_reachability(member, reachability);
    }
}

fn is_rejected(sim: &Simulation) -> bool {
    sim.state.header.revisions.quarantined().count() > 0
}

#[test]
fn rule_37_bad_release_is_rejected_while_no_agent_is_connected() {
    let fleet_wide = "{metrics: [{name: errors, query: errors, condition: value < 1}]}";
    for reachability in [Reachability::Unreachable, Reachability::Unknown] {
        for analysis in ["", ERRORS, fleet_wide] {
            let mut sim = measured(analysis);
            set_all(&mut sim, &ALL, reachability);
            sim.start_traffic(&UPDATED, 100.0, 0.3);
            sim.stub_on_updated("errors", &single_value(5.0));
            sim.stub_metric("errors", None, single_value(5.0));
            let [started] = events(&sim.run_for(90), "RollbackStarted").try_into().expect(analysis);
            assert!(started.contains("unreachable"), "{started}");
            set_all(&mut sim, &ALL, Reachability::Reachable);
            sim.settle();
            sim.assert_fleet("Quarantined", "v1 v1 v1 v1");
        }
    }
}

#[test]
fn rule_37_clusters_that_are_unreachable_alone_must_keep_failing() {
    for is_down in [false, true] {
        let mut sim = measured("");
        set_all(&mut sim, &UPDATED, Reachability::Unreachable);
        sim.start_traffic(&UPDATED, 100.0, 0.5);
        sim.run_for(30);
        if is_down {
            sim.start_traffic(&UPDATED, 0.0, 0.0);
        }
        sim.run_for(300);
        assert_eq!(is_rejected(&sim), !is_down);
    }
}

#[test]
fn rule_37_last_errors_of_a_dead_region_reject_nothing_while_a_query_can_still_see_them() {
    let analysis =
        "{metrics: [{name: errors, query: 'errors{cluster=\"{{cluster}}\"}[{{window}}]', condition: value < 1}]}";
    let mut sim = measured(analysis);
    set_all(&mut sim, &["m1", "m2", "m3"], Reachability::Unreachable);
    sim.stub_on_updated("errors", &single_value(5.0));
    sim.run_for(600);
    assert!(!is_rejected(&sim));
    sim.run_for(3_600);
    assert!(is_rejected(&sim));
}

#[test]
fn rule_37_outage_that_unreachable_clusters_share_quarantines_nothing() {
    let usual = Load::new(100.0, 100.0);
    let mut sim = Simulation::with_targets(&ALL, "[{setWeight: 50, pause: 600}]");
    sim.start_service(|_| usual);
    sim.serve(60, |_| usual);
    set_all(&mut sim, &ALL, Reachability::Unreachable);
    sim.serve(600, |_| usual.failing(0.3));
    assert!(!is_rejected(&sim));
    set_all(&mut sim, &ALL, Reachability::Reachable);
    sim.settle();
    sim.assert_fleet("RetryRequired", "v1 v1 v1 v1");
}

#[test]
fn rule_37_cluster_that_is_down_neither_rejects_nor_blocks_a_good_release() {
    let cases = [
        ("{onNoData: Rollback}", "success-rate", no_series()),
        ("", "success-rate", of_thousand(0.0)),
        (ERRORS, "errors", single_value(5.0)),
    ];
    for (analysis, metric, results) in cases {
        for reconnects in [false, true] {
            let mut sim = measured(analysis);
            sim.edit(|spec| spec.max_unreachable = Some(u8::from(!reconnects).to_string()));
            sim.set_unreachable("m1");
            sim.stub_metric(metric, Some("m1"), results.clone());
            sim.run_for(540);
            if reconnects {
                sim.stubbed_results.clear();
                sim.set_reachability("m1", Reachability::Reachable);
                sim.run_for(600);
            }
            sim.run_through_soak();
            assert_eq!((sim.phase(), sim.count_running("v2")), (Phase::Succeeded, 4), "{analysis}: {}", sim.message());
        }
    }
}

#[test]
fn rule_37_unreachable_members_pass_no_gate() {
    let mut sim = measured("");
    sim.edit(|spec| spec.max_unreachable = Some("2".to_owned()));
    let before = sim.evidence.series[&key("success-rate", Some("m1"))].clone();
    set_all(&mut sim, &UPDATED, Reachability::Unreachable);
    assert_eq!(events(&sim.run_for(900), "GatePassed"), [""; 0]);
    assert_eq!(sim.evidence.series[&key("success-rate", Some("m1"))], before);
    set_all(&mut sim, &UPDATED, Reachability::Reachable);
    assert_eq!(sim.due_measurements().obsolete.len(), 2);
}

#[test]
fn rule_37_only_metrics_that_need_no_agent_and_survive_an_outage_are_measured() {
    let throughput = ERRORS.replace("value < 1", "value > 0").replace("metrics:", "defaultGate: false, metrics:");
    for (analysis, count) in [("", 2), ("{from: Member}", 0), (&throughput, 0)] {
        let mut sim = measured(analysis);
        set_all(&mut sim, &ALL, Reachability::Unreachable);
        sim.advance(30);
        assert_eq!(sim.measure().len(), count, "{analysis}");
    }
}

#[test]
fn rule_37_and_58_rollback_window_measures_unreachable_members() {
    let mut sim = canaries(60, "");
    sim.edit(|spec| spec.rollback = Some("{window: 1h}".to_owned()));
    sim.run_for(150);
    assert_eq!(sim.phase(), Phase::Succeeded);
    set_all(&mut sim, &ALL, Reachability::Unreachable);
    sim.stub_on_updated("success-rate", &of_thousand(500.0));
    sim.run_for(90);
    assert!(is_rejected(&sim));
}

/// Takes the due measurements, and stores them `seconds` later.
fn run_slow_round(sim: &mut Simulation, seconds: i64) {
    let before = sim.evidence.clone();
    sim.measure();
    let after = std::mem::replace(&mut sim.evidence, before);
    sim.advance(seconds);
    sim.settle();
    assert_ne!(sim.phase(), Phase::Holding, "{}", sim.message());
    sim.evidence = after.clone();
    let delay_seconds = u32::try_from(seconds).unwrap();
    for (key, sample) in after.series.iter() {
        sim.evidence.series.insert(key.clone(), rollout_core::Sample { delay_seconds, ..sample.clone() });
    }
    sim.settle();
}

#[test]
fn rule_23_and_27_late_rounds_only_delay_the_verdict() {
    let cases = [(0.001, 60, Phase::Succeeded), (0.03, 60, Phase::RolledBack), (0.001, 100, Phase::Succeeded)];
    for (failure_rate, seconds, phase) in cases {
        let mut sim = canaries(300, "{onNoData: Rollback}");
        sim.start_traffic(&UPDATED, 100.0, failure_rate);
        sim.settle();
        sim.advance(30);
        for _ in 0..10 {
            assert_ne!(sim.phase(), Phase::Succeeded, "the pause needs all of its measurements");
            run_slow_round(&mut sim, seconds);
        }
        sim.start_traffic(&["m3", "m4"], 100.0, failure_rate);
        sim.run_through_soak();
        assert_eq!(sim.phase(), phase, "{}", sim.message());
    }
}

#[test]
fn rule_26_expired_preflight_is_repeated_together_with_the_fresh_ones() {
    let mut sim = canaries(60, "");
    sim.decide();
    sim.send_reports(&UPDATED, crds::ReportOutcome::Observed);
    sim.decide();
    for index in [0, 1] {
        sim.advance(70);
        let requests = sim.due_measurements().requests;
        let results = vec![QueryResult::Values(vec![1.0]); requests[index].queries.len()];
        let sample = record_results(&requests[index], &sim.evidence, &results);
        sim.evidence.extend(sample);
    }
    assert_eq!(sim.due_measurements().requests.len(), 2);
}

#[test]
fn rule_37_failure_of_most_clusters_is_not_retried_because_they_are_unreachable() {
    let usual = Load::new(100.0, 100.0);
    let mut sim = Simulation::with_targets(&["m1", "m2", "m3", "m4", "m5"], "[{setWeight: 100, pause: 900}]");
    sim.start_service(|_| usual);
    sim.serve(60, |_| usual);
    set_all(&mut sim, &["m1", "m2", "m3"], Reachability::Unreachable);
    sim.serve(600, |pods| usual.failing(if pods.member <= "m3" { 0.3 } else { 0.0 }));
    assert!(is_rejected(&sim), "{}", sim.message());
}
