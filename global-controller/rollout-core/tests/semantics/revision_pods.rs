//! Rule 25: while pods of another revision drain, the queries of a gate select the pods of its own.

use std::collections::BTreeSet;

use crds::RevisionPods;
use rollout_core::{MeasurementRequest, Query};

use crate::simulation::service::{Load, Pods};
use crate::simulation::{Simulation, Spec};

const ONE_CLUSTER: &str = "[{setWeight: 25, pause: 600}]";

fn load(_: Pods<'_>) -> Load {
    Load::new(110.0, 100.0)
}

/// Returns a rollout whose first measurement is due. The pods of all members drain slowly.
fn measuring(members: usize, spec: Spec) -> Simulation {
    let mut sim = Simulation::with_fleet(members, spec);
    sim.is_thorough = false;
    for agent in sim.agents.values_mut() {
        agent.desired = 10;
        agent.drains_slowly = true;
    }
    sim.start_service(load);
    sim.serve(0, load);
    sim.serve_ticks(3, load);
    sim
}

fn requests(sim: &Simulation) -> Vec<MeasurementRequest> {
    sim.due_measurements().requests.into_iter().filter(|request| !request.is_preflight()).collect()
}

/// Returns the pods that a query selects: `all`, or their templates as in `v1+v2`.
fn selected_pods(query: &Query) -> String {
    let Some((_, pattern)) = query.text.split_once("pod=~\"checkout-(") else { return "all".to_owned() };
    let endings = pattern.split_once(')').unwrap().0.split('|');
    endings.map(|ending| ending.split('-').next().unwrap()).collect::<Vec<_>>().join("+")
}

/// Returns the pods that the queries for a metric select on a member.
fn selections(sim: &Simulation, metric: &str, member: &str) -> Vec<String> {
    let requests = requests(sim);
    let queries =
        requests.iter().filter(|request| request.key().encode() == metric).flat_map(|request| &request.queries);
    let wanted = queries.filter(|query| query.text.contains(&format!("cluster=\"{member}\"")));
    wanted.map(selected_pods).collect::<BTreeSet<_>>().into_iter().collect()
}

fn own_selections(sim: &Simulation, metric: &str) -> Vec<String> {
    selections(sim, metric, "m01")
}

fn report_templates(sim: &mut Simulation, member: &str, templates: &[&str]) {
    let mut report = sim.reports[member].clone();
    report.workload.as_mut().unwrap().revision_pods[0].templates = templates.iter().map(ToString::to_string).collect();
    sim.reports.insert(member.into(), report);
}

#[test]
fn rule_25_updated_cluster_is_measured_by_the_pods_of_its_revision() {
    let mut sim = measuring(4, Spec::selecting(ONE_CLUSTER));
    assert_eq!(own_selections(&sim, "mean-duration"), ["v2"]);
    // The requests that the draining pods still answer are not missing.
    assert_eq!(own_selections(&sim, "success-rate"), ["all", "v2"]);
    assert_eq!(selections(&sim, "success-rate:(unchanged-1)", "m04"), ["all"]);
    report_templates(&mut sim, "m01", &["v2", "restarted"]);
    assert_eq!(own_selections(&sim, "success-rate"), ["all", "v2+restarted"]);
}

#[test]
fn rule_25_custom_query_selects_the_pods_of_the_revision() {
    let query =
        r#"sum(increase(http_requests_total{cluster="{{cluster}}",namespace="shop",pod=~"{{pods}}"}[{{window}}]))"#;
    let analysis = format!("{{metrics: [{{name: load, query: '{query}', condition: value < 1000000}}]}}");
    let sim = measuring(4, Spec::selecting(ONE_CLUSTER).with(|spec| spec.analysis = Some(analysis)));
    assert_eq!(own_selections(&sim, "load"), ["v2"]);
}

#[test]
fn rule_25_all_pods_are_measured_unless_the_agent_names_valid_ones() {
    let mut sim = measuring(4, Spec::selecting(ONE_CLUSTER));
    for templates in [&[][..], &["v2", ".*"], &["v2"; RevisionPods::MAX_TEMPLATES + 1]] {
        report_templates(&mut sim, "m01", templates);
        assert_eq!(own_selections(&sim, "success-rate"), ["all"], "{templates:?}");
    }
    sim.agents.get_mut("m01").unwrap().drains_slowly = false;
    sim.reconcile_agents();
    assert_eq!(own_selections(&sim, "success-rate"), ["all"]);
}

#[test]
fn rule_25_whole_workload_beside_a_canary_is_its_new_and_old_pods() {
    let mut sim = measuring(4, Spec::selecting("[{setWeight: 25, pods: 1, pause: 300}, {setWeight: 25, pause: 600}]"));
    assert_eq!(own_selections(&sim, "success-rate"), ["v2+v1"]);
    assert_eq!(own_selections(&sim, "success-rate:canary"), ["v1", "v2"]);
    sim.serve_until(600, |sim| sim.agents["m01"].held.is_none(), load);
    sim.serve_ticks(3, load);
    assert_eq!(own_selections(&sim, "success-rate"), ["all", "v2"]);
}

#[test]
fn rule_25_clusters_with_different_templates_share_their_queries() {
    let mut sim = measuring(64, Spec::selecting("[{setWeight: 100, pause: 600}]"));
    let members: Vec<String> = sim.agents.keys().map(ToString::to_string).collect();
    for member in &members {
        report_templates(&mut sim, member, &[member]);
    }
    let mut batches = BTreeSet::new();
    let mut measured = 0;
    for request in requests(&sim).iter().filter(|request| request.key().encode() == "success-rate") {
        let pattern = request.queries[0].member_pattern.as_ref().unwrap();
        assert!(selected_pods(&request.queries[0]).split('+').any(|template| template == pattern.value));
        batches.insert(pattern.marked.to_string());
        measured += 1;
    }
    assert_eq!((measured, batches.len()), (64, 2));
}
