//! The measurement of a member that gets the revision after its stage has passed (rule 35).

use crds::{ActionKind, Phase};
use rollout_core::{AlertKind, Reachability};

use crate::effective_gate::healthy;
use crate::simulation::service::{Load, Pods};
use crate::simulation::stages::staged;
use crate::simulation::{Simulation, Spec, images};

/// Returns a rollout that has succeeded on prod1 and prod2. The cluster prod3 has `load`, and is about to be selected.
fn succeeded(edit: impl FnOnce(&mut Spec), load: impl Fn(Pods<'_>) -> Load + Copy) -> Simulation {
    let mut sim = staged("prod1 prod2 prod3", &[("prod", "steps: [{setWeight: 50, pause: 120}]")]);
    sim.edit(edit);
    sim.delete_member("prod3");
    sim.start_service(load);
    sim.serve_until(900, |sim| sim.phase() == Phase::Succeeded, load);
    sim.assert_fleet("done", "v2 v2 v1");
    sim
}

/// Returns healthy traffic, except for v2 on prod3.
fn on_late_member(new: Load) -> impl Fn(Pods<'_>) -> Load + Copy {
    move |pods| if (pods.member, pods.tag) == ("prod3", "v2") { new } else { healthy(pods) }
}

fn half_failing() -> impl Fn(Pods<'_>) -> Load + Copy {
    on_late_member(Load::new(20.0, 20.0).failing(0.5))
}

fn firing(sim: &Simulation) -> Vec<AlertKind> {
    sim.alerts().into_iter().filter(|alert| alert.until.is_none()).map(|alert| alert.kind).collect()
}

#[test]
fn rule_35_rollout_is_not_ready_until_a_late_member_has_passed() {
    let mut sim = succeeded(|_| (), healthy);
    sim.join("prod3");
    sim.serve(110, healthy);
    sim.assert_fleet("Measurement", "v2 v2 v2");
    assert_eq!((sim.phase(), sim.condition("Ready").status), (Phase::Succeeded, Some(false)));
    sim.serve(60, healthy);
    sim.assert_fleet("done", "v2 v2 v2");
    assert_eq!((sim.status.unmeasured.len(), sim.runs_started()), (0, 1));
    assert!(!rollout_core::is_measured(&sim.state));
}

#[test]
fn rule_35_late_member_that_fails_rolls_back_alone_and_alerts() {
    let faults = [Load::new(20.0, 20.0).failing(0.5), Load::default().with_client_errors(20.0), Load::new(20.0, 200.0)];
    for (fault, window) in faults.into_iter().zip([3600, 0, 0]) {
        let load = on_late_member(fault);
        let mut sim = succeeded(|spec| spec.rollback = Some(format!("{{window: {window}}}")), load);
        sim.join("prod3");
        sim.serve(600, load);
        sim.assert_fleet("CatchUpHeld", "v2 v2 v1");
        assert_eq!(firing(&sim), [AlertKind::Held]);
        assert!(sim.message().contains("failed on cluster prod3 ("), "{}", sim.message());

        sim.apply_action(ActionKind::Retry, "v2");
        sim.serve(300, healthy);
        sim.assert_fleet("done", "v2 v2 v2");
        assert_eq!(firing(&sim), []);
    }
}

#[test]
fn rule_35_failure_within_the_budget_alerts_too() {
    let mut sim = succeeded(|spec| spec.max_failures = Some("1".to_owned()), half_failing());
    sim.join("prod3");
    sim.serve(300, half_failing());
    sim.assert_fleet("done", "v2 v2 v1");
    assert!(sim.alert(AlertKind::GateFailed).description.contains("success-rate failed on cluster prod3"));
}

#[test]
fn rule_35_late_member_only_holds_with_manual_rollback() {
    let mut sim = succeeded(|spec| spec.rollback = Some("{mode: Manual}".to_owned()), half_failing());
    sim.join("prod3");
    sim.serve(300, half_failing());
    sim.assert_fleet("GateFailed", "v2 v2 v2");
    assert_eq!(firing(&sim), [AlertKind::Held]);
    sim.serve(120, healthy);
    sim.apply_action(ActionKind::Retry, "v2");
    sim.serve(150, healthy);
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_35_late_member_that_hangs_is_rolled_back() {
    let load = on_late_member(Load::default());
    let mut sim = succeeded(|_| (), load);
    sim.join("prod3");
    sim.serve(360, load);
    assert_eq!((sim.reason(), sim.count_running("v2")), ("CatchUpHeld", sim.agents.len() - 1));
}

#[test]
fn rule_35_late_member_whose_thin_traffic_stops_holds_until_it_is_cordoned() {
    let load = |pods: Pods<'_>| match (pods.member, pods.tag) {
        ("prod3", "v2") => Load::default(),
        ("prod3", _) => Load::new(0.7, 20.0),
        _ => healthy(pods),
    };
    let mut sim = succeeded(|_| (), load);
    sim.join("prod3");
    sim.serve(360, load);
    assert_eq!((sim.reason(), firing(&sim)), ("GateInconclusive", vec![AlertKind::Held]));
    sim.cordon("prod3", true);
    sim.settle();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_27_late_member_passes_only_with_a_read_of_alertmanager_after_its_pause() {
    let mut sim = succeeded(|spec| spec.analysis = Some("{alerts: {match: {severity: critical}}}".to_owned()), healthy);
    sim.join("prod3");
    sim.serve(110, healthy);
    sim.stall_alert_reads();
    sim.serve(60, healthy);
    sim.assert_fleet("Measurement", "v2 v2 v2");
    sim.alertmanager.stalled = None;
    sim.alertmanager.problem = Some(rollout_core::AlertmanagerProblem::Failed("HTTP 503".to_owned()));
    sim.settle();
    sim.assert_fleet("GateNoData", "v2 v2 v2");
    sim.alertmanager.problem = None;
    sim.settle();
    sim.assert_fleet("done", "v2 v2 v2");
}

#[test]
fn rule_35_alert_or_lost_health_fails_a_late_member() {
    let faults: [fn(&mut Simulation); 2] = [
        |sim| sim.fire_alert("2", &[("alertname", "Down"), ("severity", "critical"), ("cluster", "prod3")], 0),
        |sim| sim.agents.get_mut("prod3").unwrap().never_healthy = true,
    ];
    for fault in faults {
        let mut sim =
            succeeded(|spec| spec.analysis = Some("{alerts: {match: {severity: critical}}}".to_owned()), healthy);
        sim.join("prod3");
        sim.serve(30, healthy);
        fault(&mut sim);
        sim.serve(90, healthy);
        assert_eq!(sim.running_tags(), "v2 v2 v1");
    }
}

#[test]
fn rule_35_new_cluster_without_users_is_reported_as_not_measured() {
    let load = |pods: Pods<'_>| if pods.member == "prod3" { Load::default() } else { healthy(pods) };
    let mut sim = succeeded(|_| (), load);
    sim.join("prod3");
    sim.serve(180, load);
    sim.assert_fleet("done", "v2 v2 v2");
    assert_eq!(sim.status.unmeasured, ["the catch-up of cluster prod3 (no requests to judge)"]);
}

#[test]
fn rule_35_member_that_already_runs_the_revision_is_not_measured() {
    let mut sim = succeeded(|_| (), healthy);
    sim.agents.get_mut("prod3").unwrap().live_images = Some(images("v2"));
    sim.join("prod3");
    sim.settle();
    sim.assert_fleet("done", "v2 v2 v2");
}

#[test]
fn rule_35_member_that_was_out_of_contact_during_its_update_is_measured_when_it_returns() {
    let mut sim = staged("prod1 prod2 prod3", &[("prod", "soak: 60")]);
    sim.edit(|spec| (spec.max_unreachable, spec.min_ready_seconds) = (Some("1".to_owned()), Some(20)));
    sim.start_service(half_failing());
    sim.settle();
    sim.set_unreachable("prod3");
    sim.serve(200, half_failing());
    assert_eq!((sim.phase(), sim.running_tags()), (Phase::Succeeded, "v2 v2 v2".to_owned()));
    sim.set_reachability("prod3", Reachability::Reachable);
    sim.serve(200, half_failing());
    sim.assert_fleet("CatchUpHeld", "v2 v2 v1");
}

#[test]
fn rule_35_member_that_joins_during_the_last_pause_is_measured() {
    let mut sim = staged("prod1 prod2 prod3", &[("prod", "steps: [{setWeight: 100, pause: 60}], soak: 0")]);
    sim.delete_member("prod3");
    sim.start_service(half_failing());
    sim.serve(30, half_failing());
    sim.join("prod3");
    sim.serve(200, half_failing());
    sim.assert_fleet("CatchUpHeld", "v2 v2 v1");
}

#[test]
fn rule_35_catch_up_is_measured_while_a_later_revision_is_in_progress() {
    let mut sim = staged("staging1 prod1 prod3", &[("staging", ""), ("prod", "approvalBefore: Required")]);
    sim.delete_member("prod3");
    sim.auto_approve = true;
    sim.start_service(half_failing());
    sim.serve(300, half_failing());
    sim.auto_approve = false;
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.serve(120, half_failing());
    sim.join("prod3");
    sim.settle();
    assert_eq!(sim.running_tags(), "v2 v2 v3");
    sim.serve(120, half_failing());
    sim.assert_fleet("Approval", "v2 v1 v3");
}
