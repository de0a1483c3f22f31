//! The load of the default gate on Prometheus. The sizing page has these numbers.

use std::collections::BTreeSet;

use rollout_core::{Evidence, MeasurementRequest, PlanPreflight, Query, preview};

use crate::simulation::service::{Load, Pods};
use crate::simulation::{Simulation, Spec};

fn load(_: Pods<'_>) -> Load {
    Load::new(110.0, 100.0)
}

fn fleet(steps: &str) -> Simulation {
    let mut sim = Simulation::with_fleet(8, Spec::selecting(steps));
    sim.is_thorough = false;
    for agent in sim.agents.values_mut() {
        agent.desired = 10;
    }
    sim.start_service(load);
    sim
}

/// Returns the number of queries and selectors after batching.
fn count<'a>(queries: impl Iterator<Item = &'a Query>) -> (usize, usize) {
    let batches: BTreeSet<_> = queries.map(|query| query.member_pattern.as_ref().unwrap().marked.as_str()).collect();
    (batches.len(), batches.iter().map(|text| text.matches("namespace=").count()).sum())
}

fn queries_of(requests: &[MeasurementRequest]) -> impl Iterator<Item = &Query> {
    requests.iter().flat_map(|request| &request.queries)
}

/// Returns the requests of a round in which all windows are full.
fn later_round(steps: &str) -> Vec<MeasurementRequest> {
    let mut sim = fleet(steps);
    sim.serve(240, load);
    sim.serve_ticks(3, load);
    sim.due_measurements().requests.into_iter().filter(|request| !request.is_preflight()).collect()
}

#[test]
fn round_has_two_queries_with_six_selectors_including_the_unchanged_clusters() {
    let requests = later_round("[{setWeight: 25, pause: 600}]");
    let clusters: BTreeSet<_> =
        queries_of(&requests).map(|query| &query.member_pattern.as_ref().unwrap().value).collect();
    assert_eq!(clusters.len(), 2 + 5);
    assert_eq!(count(queries_of(&requests)), (2, 6));
}

#[test]
fn rule_95_round_has_one_more_query_for_the_end_of_the_data() {
    let requests = later_round("[{setWeight: 25, pause: 600}]");
    assert_eq!(count(requests.iter().flat_map(|request| &request.data_checks).map(|check| &check.query)).0, 1);
}

#[test]
fn pod_canary_counts_the_requests_of_each_group_of_pods_once() {
    let requests = later_round("[{setWeight: 10, pods: 1, pause: 600}]");
    assert_eq!(count(queries_of(&requests)), (7, 19));
}

#[test]
fn preflight_counts_the_requests_of_each_period_once() {
    let sim = fleet("[{setWeight: 25, pause: 600}]");
    let (rollout, inputs) = (sim.rollout().unwrap(), sim.inputs());
    let plan = preview(&sim.state, rollout, &inputs);
    let requests = PlanPreflight::of(&plan, &sim.state, rollout, &inputs).unwrap().requests(&Evidence::default());
    let is_discovery = |query: &&Query| query.text.starts_with("floor(") || query.text.starts_with("count(");
    assert_eq!(count(queries_of(&requests).filter(|query| !is_discovery(query))), (9, 23));
    assert_eq!(count(queries_of(&requests).filter(is_discovery)), (7, 84));
}
