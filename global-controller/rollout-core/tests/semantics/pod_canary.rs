//! Rules 89 and 90: a step with `pods` updates a part of each workload, which the gate also measures by itself.

use crds::{ActionKind, Phase};
use rollout_core::Reachability;

use crate::simulation::policies::freeze;
use crate::simulation::service::{Load, Pods};
use crate::simulation::stages::staged;
use crate::simulation::{Agent, Simulation, Spec};
use crate::validation::invalid_fields;

const STEPS: &str = "[{setWeight: 50, pods: 1, pause: 60}, {setWeight: 50, pause: 60}]";
const ALL_CLUSTERS: &str = "[{setWeight: 100, pods: 1, pause: 60}]";
const CANARY: &str = "v1+1*v2 v1";

/// Returns a rollout of v2 to m01 and m02, which have ten pods each.
fn rollout(steps: &str) -> Simulation {
    let mut sim = Simulation::with_fleet(2, Spec::selecting(steps).with(|spec| spec.soak_seconds = Some(0)));
    for agent in sim.agents.values_mut() {
        agent.desired = 10;
    }
    sim
}

fn started(steps: &str) -> Simulation {
    let mut sim = rollout(steps);
    sim.settle();
    sim
}

/// Returns what each member runs. `v1+2*v2` stands for two pods of v2 beside the pods of v1.
pub fn running_pods(sim: &Simulation) -> String {
    let describe = |agent: &Agent| match agent.canary() {
        Some(pods) => format!("{}+{}*{}", pods.old.ids[0], pods.new.count, pods.new.ids[0]),
        None => agent.live_images.as_ref().unwrap()["app"].replace("shop:", ""),
    };
    sim.agents.values().map(describe).collect::<Vec<_>>().join(" ")
}

#[track_caller]
pub fn assert_pods(sim: &Simulation, reason: &str, pods: &str) {
    assert_eq!((sim.reason(), running_pods(sim).as_str()), (reason, pods), "{}", sim.message());
}

#[track_caller]
fn assert_completes(sim: &mut Simulation, pods: &str) {
    sim.run_to_completion();
    assert_pods(sim, "done", pods);
    assert_eq!(sim.status.counts.failed, 0);
}

#[test]
fn rule_89_next_step_promotes_the_canary() {
    let mut sim = started(STEPS);
    sim.run_for(59);
    assert_pods(&sim, "Pause", CANARY);
    sim.run_for(1);
    assert_pods(&sim, "Pause", "v2 v1");
    assert_completes(&mut sim, "v2 v2");
}

#[test]
fn rule_89_percentage_widens_the_canary_and_an_implicit_step_ends_it() {
    let mut sim = started("[{setWeight: 50, pods: 1, pause: 60}, {setWeight: 100, pods: '25%', pause: 60}]");
    sim.run_for(60);
    assert_pods(&sim, "Pause", "v1+3*v2 v1+3*v2");
    assert_completes(&mut sim, "v2 v2");
}

#[test]
fn rule_89_updated_cluster_is_never_narrowed() {
    let sim = started("[{setWeight: 50}, {setWeight: 100, pods: 1, pause: 60}]");
    assert_pods(&sim, "Pause", "v2 v1+1*v2");
    assert_eq!(sim.assignments["m01"].spec.pod_limit, None);
}

#[test]
fn rule_89_wider_step_with_fewer_pods_keeps_the_larger_canary() {
    let mut sim = started("[{setWeight: 50, pods: 3, pause: 60}, {setWeight: 100, pods: 1, pause: 60}]");
    let limit = sim.assignments["m01"].spec.pod_limit.clone();
    sim.run_for(60);
    assert_pods(&sim, "Pause", "v1+3*v2 v1+1*v2");
    assert_eq!(sim.assignments["m01"].spec.pod_limit, limit);
    assert_completes(&mut sim, "v2 v2");
}

#[test]
fn rule_89_skipped_canary_is_reported() {
    let mut sim = rollout(STEPS);
    sim.agents.get_mut("m01").unwrap().held = started(STEPS).agents["m01"].held.clone();
    sim.decide();
    sim.reconcile_agents();
    let lines = sim.decide();
    assert!(lines.iter().any(|line| line.contains("PodCanarySkipped")), "{lines:#?}");
}

#[test]
fn rule_89_promotion_respects_max_concurrency() {
    let mut sim = rollout(ALL_CLUSTERS);
    sim.edit(|spec| spec.max_concurrency = Some("1".to_owned()));
    sim.settle();
    sim.agents.get_mut("m01").unwrap().never_healthy = true;
    sim.advance(60);
    sim.decide();
    sim.settle();
    assert_eq!(running_pods(&sim), "v2 v1+1*v2");
    sim.agents.get_mut("m01").unwrap().never_healthy = false;
    assert_completes(&mut sim, "v2 v2");
}

#[test]
fn rule_89_freeze_stops_a_promotion_that_is_not_delivered() {
    for is_assigned in [false, true] {
        let mut sim = started(STEPS);
        sim.advance(60);
        if is_assigned {
            sim.decide();
            assert_eq!(sim.assignments["m01"].spec.pod_limit, None);
        }
        sim.set_policies([freeze()]);
        sim.run_for(900);
        assert_eq!(running_pods(&sim), CANARY, "assigned: {is_assigned}");
        sim.set_policies([]);
        assert_completes(&mut sim, "v2 v2");
    }
}

#[test]
fn rule_89_each_stage_of_a_pipeline_has_its_own_canary() {
    let fields = format!("steps: {ALL_CLUSTERS}, soak: 0");
    let mut sim = staged("dev1 prod1", &[("dev", &fields), ("prod", &fields)]);
    sim.edit(|spec| spec.pipeline = true);
    sim.run_for(70);
    assert_pods(&sim, "Pause", "v2 v1+1*v2");
    sim.release_image("v3");
    assert_pods(&sim, "Pause", "v2+1*v3 v1+1*v2");
    assert_completes(&mut sim, "v3 v3");
}

#[test]
fn rule_89_newer_revision_removes_the_canaries() {
    let mut sim = started(ALL_CLUSTERS);
    STEPS.clone_into(&mut sim.spec.steps);
    sim.release_image("v3");
    assert_pods(&sim, "Pause", "v1+1*v3 v1");
    assert_completes(&mut sim, "v3 v3");
}

#[test]
fn rule_89_unready_canary_is_rolled_back() {
    let mut sim = rollout(STEPS);
    sim.release_image("bad");
    assert_eq!(running_pods(&sim), "v1+1*bad v1");
    sim.run_to_completion();
    assert_pods(&sim, "Quarantined", "v1 v1");
}

#[test]
fn rule_89_deselected_canary_is_rolled_back() {
    let mut sim = started(ALL_CLUSTERS);
    sim.set_label("m01", "env", "other");
    sim.settle();
    assert_eq!(running_pods(&sim), "v1 v1+1*v2");
    assert_completes(&mut sim, "v1 v2");
}

#[test]
fn rule_89_orphaning_rolls_back_only_the_canaries() {
    let mut sim = started("[{setWeight: 50}, {setWeight: 100, pods: 1, pause: 60}]");
    sim.orphan();
    sim.settle();
    assert_eq!(running_pods(&sim), "v2 v1");
    assert!(sim.state.header.finalizer_released);
}

#[test]
fn rule_89_deletion_does_not_promote_an_unreachable_canary() {
    let mut sim = started(STEPS);
    sim.set_unreachable("m01");
    sim.deleted = true;
    sim.run_for(900);
    sim.set_reachability("m01", Reachability::Reachable);
    sim.settle();
    assert_eq!(running_pods(&sim), "v1 v1");
}

/// Returns the simulation after each decision and each round of reports, from the first canary to the success.
fn list_transitions() -> Vec<Simulation> {
    let mut sim = rollout(STEPS);
    sim.run_until_assigned("m01");
    let mut transitions = Vec::new();
    while sim.phase() != Phase::Succeeded {
        assert!(transitions.len() < 100, "{}", sim.message());
        transitions.push(sim.clone());
        if sim.reconcile_agents() {
            transitions.push(sim.clone());
        } else {
            sim.advance(30);
        }
        sim.decide();
    }
    transitions
}

#[test]
fn rule_89_leader_can_change_at_each_transition() {
    for mut sim in list_transitions() {
        sim.start_term();
        sim.set_reachability("m01", Reachability::Unknown);
        sim.decide();
        sim.set_reachability("m01", Reachability::Reachable);
        assert_completes(&mut sim, "v2 v2");
    }
}

#[test]
fn rule_89_store_can_be_lost_at_each_transition() {
    for mut sim in list_transitions() {
        let is_limited = sim.assignments["m01"].spec.pod_limit.is_some();
        sim.lose_and_adopt();
        assert!(!is_limited || running_pods(&sim).starts_with("v1"), "the store loss promoted the canary");
        if sim.phase() == Phase::Holding {
            sim.resolve_hold(ActionKind::Resume);
        }
        assert_completes(&mut sim, "v2 v2");
    }
}

#[test]
fn rule_89_unreachable_canary_catches_up_in_full() {
    let mut sim = rollout(ALL_CLUSTERS);
    sim.edit(|spec| spec.max_unreachable = Some("1".to_owned()));
    sim.settle();
    sim.set_unreachable("m02");
    sim.run_for(900);
    assert_eq!(running_pods(&sim), "v2 v1+1*v2");
    assert_ne!(sim.state_of("m02"), "");
    sim.set_reachability("m02", Reachability::Reachable);
    assert_completes(&mut sim, "v2 v2");
}

#[test]
fn rule_89_obstacle_holds_until_a_user_accepts_a_full_update() {
    let obstacle = "Deployment shop/checkout has the Recreate strategy";
    let mut sim = rollout(ALL_CLUSTERS);
    sim.agents.get_mut("m01").unwrap().pod_canary_support.obstacle = Some(obstacle.to_owned());
    sim.run_for(900);
    assert_eq!(sim.reason(), "PodCanaryUnsupported");
    assert!(!sim.agents["m01"].has_applied() && sim.message().contains(obstacle), "{}", sim.message());
    sim.apply_action(ActionKind::Resume, "v2");
    assert_pods(&sim, "Pause", "v2 v1+1*v2");
}

#[test]
fn rule_89_pods_must_be_positive_and_must_not_decrease() {
    for (first, pods, is_valid) in [
        ("10", "0", false),
        ("10", "'0%'", false),
        ("10", "100001", false),
        ("50", "1", false),
        ("50, pods: 2", "1", false),
        ("50, pods: '20%'", "'10%'", false),
        ("50, pods: 1", "'10%'", true),
        ("10", "1", true),
    ] {
        let steps = format!("[{{setWeight: {first}}}, {{setWeight: 50, pods: {pods}}}]");
        let expected = if is_valid { "" } else { "spec.rolloutStrategy.canary.steps[1].pods" };
        assert_eq!(invalid_fields(|spec| spec.steps.clone_from(&steps)).join(" "), expected, "{steps}");
    }
}

fn usual() -> Load {
    Load::new(110.0, 100.0)
}

fn slow() -> Load {
    Load::new(110.0, 300.0)
}

/// Returns a rollout with the shipped default gate.
fn serving() -> Simulation {
    let mut sim = rollout("[{setWeight: 50, pods: 1, pause: 300}, {setWeight: 50, pause: 300}]");
    sim.start_service(|_| usual());
    sim
}

fn on_new_pods(load: Load) -> impl Fn(Pods<'_>) -> Load {
    move |pods| if pods.tag == "v2" { load } else { usual() }
}

fn on_first_cluster(load: Load) -> impl Fn(Pods<'_>) -> Load {
    move |pods| if pods.member == "m01" { load } else { usual() }
}

fn has_no_canary(sim: &Simulation) -> bool {
    sim.agents["m01"].held.is_none()
}

#[test]
fn rule_90_bad_canary_is_rolled_back_although_its_cluster_is_fine() {
    // The whole cluster has 99.7% successful requests, or a mean of 118ms.
    for (load, metric) in [(usual().failing(0.03), "success-rate"), (slow(), "mean-duration")] {
        let mut sim = serving();
        sim.serve_until(900, has_no_canary, on_new_pods(load));
        assert_pods(&sim, "Quarantined", "v1 v1");
        assert!(sim.message().contains(metric), "{}", sim.message());
    }
}

#[test]
fn rule_90_good_canary_passes_with_its_share_of_the_traffic() {
    let mut sim = serving();
    sim.serve_until(700, |sim| sim.reason() == "done", |_| usual());
    assert_pods(&sim, "done", "v2 v2");
}

#[test]
fn rule_90_slowdown_of_all_clusters_holds_until_it_ends() {
    let mut sim = serving();
    sim.serve(900, |_| slow());
    assert_pods(&sim, "UnchangedClustersFailing", CANARY);
    sim.serve(1500, |_| usual());
    assert_pods(&sim, "done", "v2 v2");
}

#[test]
fn rule_90_old_pods_that_use_a_changed_object_are_no_control_group() {
    for load in [usual().failing(0.1), slow()] {
        let mut sim = serving();
        sim.agents.get_mut("m01").unwrap().pod_canary_support.shared_objects = "ConfigMap shop/settings".into();
        sim.serve_until(900, has_no_canary, on_first_cluster(load));
        assert_pods(&sim, "Quarantined", "v1 v1");
    }
}

#[test]
fn rule_90_canary_without_traffic_holds_and_resume_waives_only_the_canary() {
    for (load, reason, pods) in [
        (usual(), "done", "v2 v2"),
        (usual().failing(0.03), "Quarantined", "v1 v1"),
        (Load::default(), "RetryRequired", "v1 v1"),
    ] {
        let mut sim = serving();
        sim.serve(900, |pods| usual().bypassing_canary(pods));
        assert_pods(&sim, "PodCanaryNoTraffic", CANARY);
        sim.apply_action(ActionKind::Resume, "v2");
        if !has_no_canary(&sim) {
            sim.serve_until(60, has_no_canary, |pods| usual().bypassing_canary(pods));
        }
        assert_pods(&sim, "Pause", "v2 v1");
        sim.serve(900, on_new_pods(load));
        assert_pods(&sim, reason, pods);
    }
}

#[test]
fn rule_89_canary_that_outgrows_its_limit_is_reported_once() {
    let mut sim = started(STEPS);
    for (count, expected) in [(2, true), (3, false)] {
        let report = sim.reports.get_mut("m01").unwrap();
        report.workload.as_mut().unwrap().canaries[0].new.count = count;
        assert_eq!(sim.decide().iter().any(|line| line.contains("PodCanaryGrew")), expected);
        assert_eq!(sim.status.pod_canaries[0].updated, count);
    }
}

#[test]
fn rule_89_status_counts_the_pods_of_an_unhealthy_member() {
    let mut sim = started(STEPS);
    let report = sim.reports.get_mut("m01").unwrap();
    report.outcome = crds::ReportOutcome::Progressing;
    report.workload.as_mut().unwrap().canaries[0].new.count = 6;
    sim.decide();
    assert_eq!(sim.status.pod_canaries[0].updated, 6);
}
