//! Rule 95: samples that arrive late are late, not missing. `promises.rs` has whole releases under each lag.

use crds::{ActionKind, Phase};
use rollout_core::{DataState, Timestamp};

use crate::simulation::service::{Ingestion, Load, Pods};
use crate::simulation::{Simulation, Spec, secs};

const STEPS: &str = "[{setWeight: 50, pause: 300}]";
/// The seconds from the first request until the rollout is applied.
const START: i64 = 600;

fn calm(_: Pods<'_>) -> Load {
    Load::new(20.0, 100.0)
}

/// Returns a rollout of v2 to two members that has not started.
fn rollout(ingestion: Ingestion, before: impl Fn(Pods<'_>) -> Load) -> Simulation {
    let mut sim = Simulation::with_fleet(2, Spec::selecting(STEPS));
    sim.edit(|spec| spec.soak_seconds = Some(300));
    sim.start_service(before);
    sim.service.as_mut().unwrap().ingestion = Some(ingestion);
    sim
}

#[track_caller]
fn assert_message(sim: &Simulation, expected: &str) {
    assert!(sim.message().contains(expected), "{}", sim.message());
}

#[test]
fn rule_95_pause_waits_for_the_data_of_its_end_and_says_how_late_that_is() {
    let mut sim = rollout(Ingestion { lag: 120, ..Ingestion::default() }, calm);
    let fails_at_the_end =
        |pods: Pods<'_>| calm(pods).failing(if pods.tag == "v2" && pods.age >= 280 { 0.5 } else { 0.0 });
    sim.serve(400, fails_at_the_end);
    assert_eq!((sim.running_tags().as_str(), sim.status.phase), ("v2 v1", Some(Phase::Verifying)));
    assert_message(&sim, "its data is 2m late");
    sim.serve(60, fails_at_the_end);
    sim.assert_fleet("Quarantined", "v1 v1");
}

#[test]
fn rule_95_errors_of_the_previous_revision_are_never_read_for_the_new_one() {
    let broken_before = |pods: Pods<'_>| calm(pods).failing(if pods.tag == "v1" { 0.5 } else { 0.0 });
    let mut sim = rollout(Ingestion { lag: 120, ..Ingestion::default() }, broken_before);
    sim.resume_if_failing();
    sim.serve(1200, broken_before);
    sim.assert_fleet("done", "v2 v2");
}

#[test]
fn rule_95_data_that_is_over_five_minutes_old_holds_and_is_no_evidence() {
    let mut sim = rollout(Ingestion { stall: START + 200..START + 1000, ..Ingestion::default() }, calm);
    sim.edit(|spec| spec.analysis = Some("{onNoData: Rollback, successRate: {}}".to_owned()));
    sim.serve(480, calm);
    assert_eq!(sim.status.phase, Some(Phase::Verifying), "{}", sim.message());
    assert_message(&sim, "passed on cluster m01");
    sim.serve(420, calm);
    sim.assert_fleet("GateNoData", "v2 v1");
    assert_message(&sim, "latest sample is 11m");
    sim.serve(900, calm);
    sim.assert_fleet("done", "v2 v2");
}

#[test]
fn rule_95_hang_of_the_only_exporter_holds_and_names_both_causes() {
    let mut sim = rollout(Ingestion { is_pushed: true, is_alone: true, ..Ingestion::default() }, calm);
    let hang = |pods: Pods<'_>| if pods.tag == "v2" && pods.age >= 200 { Load::default() } else { calm(pods) };
    sim.serve(200 + 360, hang);
    sim.assert_fleet("GateNoData", "v2 v1");
    assert_message(&sim, "its metrics are delayed, or the workload hangs");
}

#[test]
fn rule_95_workload_without_neighbors_passes_on_its_own_late_samples() {
    let mut sim =
        rollout(Ingestion { lag: 90, scrape: 60, is_pushed: true, is_alone: true, ..Ingestion::default() }, calm);
    sim.serve(1200, calm);
    sim.assert_fleet("done", "v2 v2");
}

#[test]
fn rule_95_cluster_whose_data_has_stopped_is_not_updated() {
    let mut sim = rollout(Ingestion { stall: START - 400..START + 100, ..Ingestion::default() }, calm);
    sim.serve(60, calm);
    sim.assert_fleet("NoRequestMetrics", "v1 v1");
    assert_message(&sim, "earlier requests but no current samples");
    sim.serve(120, calm);
    sim.assert_fleet("Pause", "v2 v1");
}

#[test]
fn rule_26_healthy_cluster_without_series_waits_although_others_have_theirs() {
    for (blind, tags) in [("m01", "v1 v1"), ("m02", "v2 v1")] {
        let load = |pods: Pods<'_>| if pods.member == blind { Load::default() } else { calm(pods) };
        let mut sim = rollout(Ingestion::default(), load);
        sim.serve(600, load);
        sim.assert_fleet("NoRequestMetrics", tags);
        assert_message(&sim, &format!("on cluster {blind}"));
        sim.apply_action(ActionKind::Resume, "v2");
        sim.serve(10, load);
        assert_ne!(sim.running_tags(), tags);
    }
}

#[test]
fn rule_95_data_that_stays_too_old_is_not_checked_in_a_loop() {
    let mut sim = rollout(Ingestion::default(), calm);
    sim.serve(60, calm);
    // As in a server whose lookback is longer than five minutes, the end of the data is known and advances.
    for _ in 0..20 {
        sim.serve_ticks(6, calm);
        let end = crds::QueryResult::Values(vec![(sim.now - secs(360) - Timestamp::EPOCH).as_secs_f64()]);
        let mut ends = Vec::new();
        for mut request in sim.due_measurements().requests {
            assert_eq!(rollout_core::check_data(&mut request, std::slice::from_ref(&end), &mut ends), DataState::Late);
        }
        assert!(!ends.is_empty());
        sim.evidence.extend(ends);
        assert_eq!(sim.due_measurements().requests, []);
    }
}
