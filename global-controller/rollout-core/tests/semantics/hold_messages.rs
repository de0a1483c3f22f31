//! A hold says whether users may be affected, the evidence, the exposure and the safe command, in this order.

use crds::{Phase, QueryResult, Verdict, WaitingOnStatus};
use rollout_core::{AlertKind, DataState, MeasurementRequest, check_data, record_results};

use crate::simulation::metrics::{canaries, of_thousand};
use crate::simulation::service::{Ingestion, Load, Pods};
use crate::simulation::stages::staged;
use crate::simulation::{Simulation, Spec, events};

const STEPS: &str = "[{setWeight: 10, pause: 300}, {setWeight: 50, pause: 300}]";
const POD_STEPS: &str = "[{setWeight: 10, pods: 1, pause: 300}, {setWeight: 50, pause: 300}]";
const ABORT: &str = "kubectl clusterrollout abort checkout --revision 2821cde --reason REASON";
const MAY_HANG: &str = "Users may be affected: requests may hang";
const CORDON_REACH: &str = "A cordon stops the rollouts of every service on the cluster";

/// Too few requests to tell a hang from a quiet night.
fn thin(_: Pods<'_>) -> Load {
    Load::new(0.4, 100.0)
}

fn busy(_: Pods<'_>) -> Load {
    Load::new(20.0, 100.0)
}

fn hang(pods: Pods<'_>) -> Load {
    if pods.tag == "v2" { Load::default() } else { thin(pods) }
}

/// Returns a rollout to ten members of ten pods, which have served `before` for ten minutes.
fn rollout(steps: &str, before: impl Fn(Pods<'_>) -> Load) -> Simulation {
    let mut sim = Simulation::with_fleet(10, Spec::selecting(steps).with(|spec| spec.soak_seconds = Some(300)));
    sim.is_thorough = false;
    for agent in sim.agents.values_mut() {
        agent.desired = 10;
    }
    sim.start_service(before);
    sim
}

fn serve_until_hold(sim: &mut Simulation, load: impl Fn(Pods<'_>) -> Load) {
    sim.serve_until(2400, |sim| sim.status.phase == Some(Phase::Holding), load);
}

/// Asserts the reason and the parts around the evidence, and returns the wait.
#[track_caller]
fn assert_frame(sim: &Simulation, reason: &str, impact: &str, exposure: &str) -> WaitingOnStatus {
    let waiting = sim.summary().status.waiting_on.unwrap();
    assert_eq!(waiting.reason.as_str(), reason, "{}", waiting.message);
    assert!(waiting.message.starts_with(impact), "{}", waiting.message);
    assert!(waiting.message.ends_with(&format!(". Exposed: {exposure}.")), "{}", waiting.message);
    waiting
}

/// Asserts that the status, the conditions and the alert have the same text, that abort is its first step, and that it pages.
#[track_caller]
fn assert_abort_is_first(sim: &Simulation, waiting: &WaitingOnStatus, alert: AlertKind) {
    assert_eq!(waiting.next_steps[0].command.as_deref(), Some(ABORT), "{waiting:?}");
    assert_eq!(sim.alert(alert).labels["severity"], "critical");
    let start = format!("{} {}", waiting.message, waiting.next_steps[0]);
    for text in [sim.condition("Stalled").message, sim.alert(alert).description] {
        assert!(text.starts_with(&start), "{text}");
        assert_eq!(text.matches(ABORT).count(), 1, "{text}");
    }
}

#[test]
fn silent_pod_canary_may_hang_and_exposes_one_pod() {
    let mut sim = rollout(POD_STEPS, thin);
    serve_until_hold(&mut sim, hang);
    let waiting = assert_frame(&sim, "PodCanaryNoTraffic", MAY_HANG, "1 of 11 pods on 1 of 10 clusters (m01)");
    assert_abort_is_first(&sim, &waiting, AlertKind::Held);
    assert!(sim.message().contains("resume checkout"), "{}", sim.message());

    let decisions = sim.state.header.decisions;
    sim.advance(5);
    sim.settle();
    assert_eq!(sim.summary().status.waiting_on, Some(waiting), "only a measurement changes the text");
    assert_eq!(sim.state.header.decisions, decisions);
}

#[test]
fn gate_does_not_pass_beside_lost_traffic_and_a_pause_does_not_hide_it() {
    let mut sim = rollout(STEPS, thin);
    serve_until_hold(&mut sim, hang);
    let exposure = "all pods on 1 of 10 clusters (m01)";
    let waiting = assert_frame(&sim, "TrafficDropped", MAY_HANG, exposure);
    assert_abort_is_first(&sim, &waiting, AlertKind::Held);
    let gate = sim.summary().status.gate.unwrap();
    assert_eq!(gate.verdict, Some(Verdict::Inconclusive));
    assert!(waiting.message.to_lowercase().contains(&gate.message.to_lowercase()), "{gate:?}");

    sim.edit(|spec| spec.paused = true);
    sim.settle();
    let waiting = assert_frame(&sim, "Paused", MAY_HANG, exposure);
    assert!(waiting.message.contains("Traffic dropped"), "{}", waiting.message);
    assert_eq!(waiting.next_steps[0].command.as_deref(), Some(ABORT));
}

#[test]
fn gate_does_not_pass_while_the_old_version_fails() {
    let mut sim = rollout(STEPS, busy);
    serve_until_hold(&mut sim, |pods| {
        busy(pods).failing(if pods.tag == "v1" && pods.elapsed > 620 { 0.2 } else { 0.0 })
    });
    let exposure = "all pods on 1 of 10 clusters (m01)";
    let waiting = assert_frame(&sim, "UnchangedClustersFailing", "Users are probably affected.", exposure);
    assert_abort_is_first(&sim, &waiting, AlertKind::Held);
    let gate = sim.summary().status.gate.unwrap();
    assert!(gate.verdict == Some(Verdict::Inconclusive) && !gate.message.contains("passed"), "{gate:?}");
}

#[test]
fn failed_gate_advises_abort_before_retry() {
    let mut sim = rollout(STEPS, busy);
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    serve_until_hold(&mut sim, |pods| busy(pods).failing(if pods.tag == "v2" { 0.06 } else { 0.0 }));
    let waiting =
        assert_frame(&sim, "GateFailed", "Users are probably affected.", "all pods on 1 of 10 clusters (m01)");
    assert_abort_is_first(&sim, &waiting, AlertKind::GateFailed);
}

#[test]
fn exposure_adds_the_pod_canary_to_the_clusters_of_earlier_steps() {
    let steps = "[{setWeight: 10, pause: 300}, {setWeight: 30, pods: 1, pause: 300}, {setWeight: 50, pause: 300}]";
    let mut sim = rollout(steps, thin);
    serve_until_hold(&mut sim, thin);
    let exposure = "all pods on 1 of 10 clusters, and 2 of 22 pods on 2 more (m01, m02, m03)";
    assert_frame(&sim, "PodCanaryNoTraffic", MAY_HANG, exposure);
}

#[test]
fn event_of_a_hold_has_the_text_of_the_status() {
    let mut sim = staged("staging1 prod1", &[("staging", "soak: 300"), ("prod", "soak: 300")]);
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    sim.set_analysis("{interval: 10}");
    sim.settle();
    sim.degrade("staging1");
    let lines = sim.run_for(120);
    let waiting =
        assert_frame(&sim, "GateFailed", "Users are probably affected.", "all pods on 1 of 2 clusters (staging1)");
    assert_abort_is_first(&sim, &waiting, AlertKind::GateFailed);
    assert!(events(&lines, "GateFailed")[0].ends_with(&sim.replace_hashes(sim.message())), "{lines:#?}");
}

#[test]
fn metrics_that_stop_name_the_cluster_and_the_reach_of_its_cordon() {
    let mut sim = rollout(STEPS, busy);
    let ingestion = Ingestion { stall: 800..5000, member: Some("m01".to_owned()), ..Ingestion::default() };
    sim.service.as_mut().unwrap().ingestion = Some(ingestion);
    serve_until_hold(&mut sim, busy);
    let waiting = assert_frame(&sim, "GateNoData", MAY_HANG, "all pods on 1 of 10 clusters (m01)");
    assert_abort_is_first(&sim, &waiting, AlertKind::Held);
    let cordon = waiting.next_steps.last().unwrap();
    assert_eq!(cordon.command.as_deref(), Some("kubectl clusterrollout cordon m01"));
    assert!(cordon.description.starts_with(CORDON_REACH), "{cordon}");
}

#[test]
fn outage_of_the_monitoring_is_no_evidence_that_users_are_affected() {
    let mut sim = rollout(STEPS, busy);
    sim.service.as_mut().unwrap().ingestion = Some(Ingestion { stall: 800..5000, ..Ingestion::default() });
    serve_until_hold(&mut sim, busy);
    assert!(sim.message().starts_with(MAY_HANG), "{}", sim.message());
}

#[test]
fn service_that_is_normally_below_the_minimum_is_told_to_lower_it() {
    let usual = |pods: Pods<'_>| busy(pods).failing(0.01);
    let mut sim = rollout(STEPS, usual);
    sim.serve(60, usual);
    let impact = "Users may be affected, but on a cluster without this revision.";
    assert_frame(&sim, "BaselineFailing", impact, "0 of 10 clusters");
    let message = sim.message();
    let positions = ["lower spec.analysis.successRate.minimum", "resume checkout", CORDON_REACH];
    assert!(positions.map(|text| message.find(text).expect(&message)).is_sorted(), "{message}");
    assert!(!message.contains("abort"), "a rollback would change nothing: {message}");

    sim.edit(|spec| spec.analysis = Some("{successRate: {minimum: '98%'}}".to_owned()));
    sim.serve(120, usual);
    assert_eq!(sim.count_running("v2"), 1, "{}", sim.message());
}

#[test]
fn hold_before_the_first_update_affects_no_users() {
    let mut sim = rollout(STEPS, |_| Load::default());
    serve_until_hold(&mut sim, |_| Load::default());
    assert_frame(&sim, "NoRequestMetrics", "This revision affects no users.", "0 of 10 clusters");
    assert_eq!(sim.alert(AlertKind::Held).labels["severity"], "warning");
    assert!(!sim.message().contains("abort"), "{}", sim.message());
}

#[test]
fn gate_that_cannot_measure_does_not_vouch_for_users() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.run_for(5);
    sim.stub_on_updated("success-rate", &vec![QueryResult::Failed("query timed out".to_owned()); 2]);
    sim.run_for(1200);
    let exposure = "all pods on 2 of 4 clusters (m1, m2)";
    let waiting = assert_frame(&sim, "GateInconclusive", "Users may be affected.", exposure);
    assert_abort_is_first(&sim, &waiting, AlertKind::Held);
}

#[test]
fn rule_95_empty_answer_to_the_data_check_is_not_old_data() {
    let mut sim = rollout(STEPS, busy);
    for _ in 0..10 {
        sim.decide();
        sim.reconcile_agents();
        let mut facts = Vec::new();
        for mut request in sim.due_measurements().requests.into_iter().filter(MeasurementRequest::is_preflight) {
            let empty = vec![QueryResult::Values(Vec::new()); request.data_checks.len()];
            assert_eq!(check_data(&mut request, &empty, &mut facts), DataState::Ready);
            let service = sim.service.as_ref().unwrap();
            let answers = request.queries.iter().map(|query| service.evaluate(&query.text, request.at, sim.now));
            facts.extend(record_results(&request, &sim.evidence, &answers.collect::<Option<Vec<_>>>().unwrap()));
        }
        sim.evidence.extend(facts);
    }
    assert_eq!((sim.reason(), sim.count_running("v2")), ("Pause", 1), "{}", sim.message());
}

#[test]
fn firing_alert_keeps_its_text_until_it_is_resolved() {
    let mut sim = canaries(60, "{interval: 10}");
    sim.run_for(15);
    sim.stub_on_updated("success-rate", &of_thousand(940.0));
    sim.advance(5);
    sim.measure();
    sim.decide();
    let raised = sim.state.header.alerts.clone();
    let kinds = [AlertKind::GateFailed, AlertKind::RollingBack];
    let before = kinds.map(|kind| sim.alert(kind));
    sim.settle();
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert!(sim.state.header.alerts.0.iter().all(|alert| alert.until.is_none() || alert.text.is_none()));

    // A decision that leaves work for the next one can end the rollback, but resolves no alert.
    sim.state.header.alerts = raised;
    assert_eq!(kinds.map(|kind| sim.alert(kind)), before);

    // The records of an earlier release have no text.
    let mut stored = serde_json::to_value(&sim.state.header.alerts).unwrap();
    for alert in stored.as_array_mut().unwrap() {
        alert.as_object_mut().unwrap().remove("text").unwrap();
    }
    sim.state.header.alerts = serde_json::from_value(stored).unwrap();
    let alert = sim.alert(AlertKind::RollingBack);
    assert!(alert.description.starts_with(&alert.summary), "{alert:?}");
}

#[test]
fn invalid_spec_does_not_end_the_critical_alert_of_a_run() {
    let mut sim = rollout(STEPS, thin);
    serve_until_hold(&mut sim, hang);
    sim.notifications.clear();
    sim.edit(|spec| spec.steps = "[{setWeight: 101}]".to_owned());
    sim.serve(60, hang);
    assert_eq!(sim.reason(), "Invalid");
    let alerts = sim.alerts();
    let critical = alerts.iter().filter(|alert| alert.until.is_none() && alert.labels["severity"] == "critical");
    assert_eq!(critical.map(|alert| alert.labels["reason"].as_str()).collect::<Vec<_>>(), ["TrafficDropped"]);
    assert!(sim.notifications.iter().all(|sent| sent.reason == "Invalid"), "{:?}", sim.notifications);
}
