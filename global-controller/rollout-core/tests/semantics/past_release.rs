//! The gate judges a release that has already happened, from the times of its updates and the results of queries alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use rollout_core::{
    DataState, Evidence, Judgment, MeasurementRequest, Release, ReleasedCluster, Update, check_data, record_results,
};

use crate::simulation::service::{Load, Pods, TICK};
use crate::simulation::{Simulation, Spec, secs};

/// Updates the first of three clusters without a gate, and serves 20 minutes of requests. Then returns the first verdict of the
/// gate on that history, and its seconds since the update.
fn judge_afterward(load: impl Fn(Pods<'_>) -> Load + Copy) -> (Judgment, i64) {
    let mut sim = Simulation::with_fleet(3, Spec::selecting("[{setWeight: 33, pause: 300}]"));
    sim.start_service(load);
    let update = Update { started_at: sim.now, healthy_at: sim.now + secs(TICK), settled_at: None };
    sim.agents.get_mut("m01").unwrap().live_images = Some(crate::simulation::images("v2"));
    sim.serve_ticks(1200 / TICK, load);

    let to_cluster = |name: String| ReleasedCluster {
        update: (name == "m01").then_some(update),
        name: name.into(),
        labels: BTreeMap::new(),
    };
    let clusters = sim.member_names().into_iter().map(to_cluster).collect();
    let release = Release::new(sim.rollout().unwrap(), Arc::new(sim.gates.clone()), clusters).unwrap();
    let mut evidence = Evidence::default();
    while let requests @ [_, ..] = release.baselines_due(&evidence).as_slice() {
        run_requests(&sim, requests, &mut evidence);
    }
    for seconds in 0..1200 {
        let now = update.started_at + secs(seconds);
        run_requests(&sim, &release.measurements_due(&evidence, now).requests, &mut evidence);
        match release.judge(&evidence, now) {
            Judgment::Measuring => {}
            judgment => return (judgment, seconds),
        }
    }
    (Judgment::Measuring, 1200)
}

/// Answers requests from the history, as it was at their evaluation time.
fn run_requests(sim: &Simulation, requests: &[MeasurementRequest], evidence: &mut Evidence) {
    let evaluate =
        |query: &rollout_core::Query, at| sim.service.as_ref().unwrap().evaluate(&query.text, at, at).unwrap();
    let mut facts = Vec::new();
    for mut request in requests.iter().cloned() {
        let ends: Vec<_> = request.data_checks.iter().map(|check| evaluate(&check.query, check.at)).collect();
        if check_data(&mut request, &ends, &mut facts) == DataState::Ready {
            let results: Vec<_> = request.queries.iter().map(|query| evaluate(query, request.at)).collect();
            facts.extend(record_results(&request, evidence, &results));
        }
    }
    evidence.extend(facts);
}

/// Returns a load that `change` modifies on the pods of v2.
fn on_new_pods(change: impl Fn(Load) -> Load + Copy) -> impl Fn(Pods<'_>) -> Load + Copy {
    move |pods| if pods.tag == "v2" { change(Load::new(20.0, 100.0)) } else { Load::new(20.0, 100.0) }
}

#[test]
fn good_release_passes_at_the_end_of_its_pause() {
    let (judgment, seconds) = judge_afterward(on_new_pods(|load| load));
    assert!(matches!(&judgment, Judgment::Pass(evidence) if evidence.contains("baseline 100%")), "{judgment:?}");
    assert_eq!(seconds, TICK + 300);
}

#[test]
fn errors_slowness_and_a_hang_roll_back() {
    let (errors, seconds) = judge_afterward(on_new_pods(|load| load.failing(0.2)));
    assert!(matches!(errors, Judgment::RollBack(_)) && seconds <= 60, "{errors:?} after {seconds}s");
    let (slowness, _) = judge_afterward(on_new_pods(|_| Load::new(20.0, 500.0)));
    assert!(matches!(&slowness, Judgment::RollBack(evidence) if evidence.contains("baseline 100ms")), "{slowness:?}");
    let (hang, _) = judge_afterward(on_new_pods(|_| Load::default()));
    assert!(matches!(&hang, Judgment::RollBack(evidence) if evidence.contains("0 successful requests")), "{hang:?}");
}
