//! Alerts that fail a gate, and the watchdog alert that distinguishes missing alerts from health.

use crds::{ActionKind, GateMode, Phase, Verdict};
use rollout_core::{
    AlertQuery, AlertReading, AlertReadings, AlertmanagerAnswer, AlertmanagerProblem, FiringAlert, MemberPhase,
    Timestamp, alert_queries, awaits_alert_read,
};

use crate::simulation::metrics::{canaries, configured, unconfigured};
use crate::simulation::{Simulation, secs};

const CRITICAL: (&str, &str) = ("severity", "critical");

/// Returns four members with two canaries and a 60s pause. Prometheus is neither configured nor needed.
fn fixture(alerts: &str) -> Simulation {
    let mut sim = canaries(60, &format!("{{alerts: {alerts}}}"));
    sim.gates = unconfigured(GateMode::Hold);
    sim
}

#[test]
fn rule_29_alert_on_updated_member_rolls_back_the_fleet() {
    let mut sim = fixture("{match: {severity: critical}}");
    sim.run_for(10);
    assert_eq!(sim.reason(), "Pause");
    sim.fire_alert("1", &[("alertname", "Errors"), CRITICAL, ("cluster", "m2")], 5);
    let lines = sim.decide();
    let started = lines.iter().find(|line| line.contains("RollbackStarted")).unwrap();
    assert!(
        started.starts_with("Warning RollbackStarted: Run 1 failed: 1 alert fired (Errors on cluster m2). All"),
        "{started}"
    );
    sim.settle();
    assert_eq!(sim.phase(), Phase::RolledBack);
    for member in ["m1", "m2"] {
        assert!(matches!(sim.state.phase_of(&member.into()), MemberPhase::RolledBack { .. }), "{member}");
    }
    let firing: Vec<_> = sim
        .alerts()
        .iter()
        .filter(|alert| alert.until.is_none())
        .map(|alert| alert.labels["alertname"].clone())
        .collect();
    assert_eq!(firing, ["RolloutRolledBack"]);
}

#[test]
fn rule_29_alert_fails_the_gate_at_any_point_of_the_run() {
    let mut sim = fixture("{match: {severity: critical}}");
    sim.observe_and_assign(&["m1", "m2"]);
    sim.fire_alert("1", &[("alertname", "Errors"), CRITICAL, ("cluster", "m1")], 0);
    let lines = sim.decide();
    assert!(lines.iter().any(|line| line.contains("RollbackStarted")), "{lines:?}");
}

#[test]
fn unrelated_alerts_are_ignored() {
    let mut sim = fixture("{match: {severity: critical}, watchdog: {silentSeconds: 600}}");
    sim.fire_alert("w", &[("alertname", "Watchdog"), CRITICAL, ("rollout", "checkout")], 9_999);
    sim.run_for(10);
    let others: [&[(&str, &str)]; 6] = [
        &[("alertname", "Errors"), CRITICAL, ("cluster", "m3")],
        &[("alertname", "Errors"), ("severity", "warning"), ("cluster", "m1")],
        &[("alertname", "Errors"), CRITICAL, ("instance", "m1")],
        &[("alertname", "Errors"), CRITICAL, ("rollout", "another")],
        &[("alertname", "RolloutHeld"), CRITICAL, ("rollout", "checkout")],
        &[("alertname", "Watchdog"), CRITICAL, ("cluster", "m1")],
    ];
    for (number, labels) in others.iter().enumerate() {
        sim.fire_alert(&number.to_string(), labels, 0);
    }
    sim.run_for(50);
    assert_eq!(sim.reason(), "Soak", "the alert on m3 started before its assignment");
    sim.resolve_alert("0");
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn alert_matches_by_rollout_label_or_custom_cluster_label() {
    let mut sim = fixture("{match: {severity: critical}, clusterLabel: site}");
    sim.run_for(10);
    sim.fire_alert("1", &[("alertname", "Errors"), CRITICAL, ("site", "m1")], 0);
    sim.fire_alert("2", &[("alertname", "Latency"), CRITICAL, ("rollout", "checkout")], 0);
    let lines = sim.decide();
    assert!(lines.iter().any(|line| line.contains("2 alerts fired (Errors on cluster m1, Latency)")), "{lines:?}");
}

#[test]
fn rule_32_manual_mode_holds_while_the_alert_fires() {
    let mut sim = fixture("{match: {severity: critical}}");
    sim.edit(|spec| {
        spec.rollback = Some("{mode: Manual}".to_owned());
        spec.max_concurrency = Some("1".to_owned());
    });
    sim.observe_and_assign(&["m1", "m2"]);
    sim.fire_alert("1", &[("alertname", "Errors"), CRITICAL, ("cluster", "m1")], 0);
    sim.settle();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("GateFailed", 1));
    sim.resolve_alert("1");
    sim.run_for(60);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_27_pause_ends_only_with_a_read_that_began_after_it() {
    for (is_firing, reason) in [(false, "Soak"), (true, "Quarantined")] {
        let mut sim = fixture("{match: {severity: critical}}");
        sim.run_for(59);
        sim.stall_alert_reads();
        assert!(!awaits_alert_read(&sim.state, &sim.inputs()));
        if is_firing {
            sim.fire_alert("1", &[("alertname", "Errors"), CRITICAL, ("cluster", "m1")], 0);
        }
        sim.run_for(5);
        sim.assert_fleet("Measurement", "v2 v2 v1 v1");
        assert!(awaits_alert_read(&sim.state, &sim.inputs()));
        sim.alertmanager.stalled = None;
        sim.settle();
        assert_eq!(sim.reason(), reason);
    }
}

#[test]
fn rule_27_new_leader_reads_before_an_approved_step_ends() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60, approval: Required}]");
    sim.set_analysis("{alerts: {match: {severity: critical}}}");
    sim.run_for(60);
    sim.alertmanager.stalled = Some(AlertReadings::new());
    sim.submit_action(ActionKind::Approve);
    sim.settle();
    sim.assert_fleet("Measurement", "v2 v1");
    assert!(awaits_alert_read(&sim.state, &sim.inputs()));
    sim.alertmanager.stalled = None;
    sim.settle();
    sim.assert_fleet("Soak", "v2 v2");
}

fn list_problems() -> [(AlertmanagerProblem, &'static str); 3] {
    [
        (AlertmanagerProblem::Failed("HTTP 403".to_owned()), "correct alerts.alertmanagers"),
        (AlertmanagerProblem::TooLarge { mebibytes: 16 }, "narrow match"),
        (AlertmanagerProblem::WarmingUp { until: Timestamp::from_secs(2_000_000_000) }, "alerts.warmUpSeconds"),
    ]
}

#[test]
fn rule_27_alertmanager_that_may_lack_alerts_holds_the_first_update_and_the_pause() {
    for (problem, remedy) in list_problems() {
        let assert_held = |sim: &Simulation, reason, fleet| {
            sim.assert_fleet(reason, fleet);
            let waiting = sim.status.waiting_on.as_ref().unwrap();
            assert_eq!(sim.phase(), Phase::Holding);
            assert!(waiting.message.contains("http://alertmanager:9093"), "{waiting:?}");
            assert!(waiting.next_steps.iter().any(|step| step.description.contains(remedy)), "{waiting:?}");
        };
        let mut sim = fixture("{match: {severity: critical}}");
        sim.alertmanager.problem = Some(problem.clone());
        sim.run_for(10);
        assert_held(&sim, "SourceUnreachable", "v1 v1 v1 v1");
        sim.alertmanager.problem = None;
        sim.run_for(10);
        sim.alertmanager.problem = Some(problem);
        sim.run_for(10);
        let warnings = sim.summary().status.gate.unwrap().warnings;
        assert!(warnings.iter().any(|warning| warning.contains(remedy)), "{warnings:?}");
        sim.run_for(600);
        assert_held(&sim, "GateNoData", "v2 v2 v1 v1");
        sim.alertmanager.problem = None;
        sim.settle();
        sim.run_through_soak();
        assert_eq!(sim.reason(), "done");
    }
}

#[test]
fn rule_29_alert_in_an_incomplete_reading_fails_the_gate() {
    let mut sim = fixture("{match: {severity: critical}}");
    sim.run_for(10);
    sim.alertmanager.problem = Some(AlertmanagerProblem::WarmingUp { until: sim.now + secs(150) });
    sim.fire_alert("1", &[("alertname", "Errors"), CRITICAL, ("cluster", "m1")], 0);
    sim.settle();
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_27_alert_gate_needs_a_configured_alertmanager() {
    let mut sim = fixture("{match: {severity: critical}}");
    sim.gates.has_alertmanager = false;
    sim.settle();
    sim.assert_fleet("SourceMissing", "v1 v1 v1 v1");
    let waiting = sim.status.waiting_on.clone().unwrap();
    assert!(waiting.next_steps[0].description.contains("alerts.alertmanagers"), "{waiting:?}");
    sim.gates.has_alertmanager = true;
    sim.run_for(10);
    sim.gates.has_alertmanager = false;
    sim.run_for(600);
    sim.assert_fleet("GateNoData", "v2 v2 v1 v1");
}

#[test]
fn rule_27_only_a_run_in_progress_has_queries_and_they_name_its_namespaces() {
    let list_namespaces = |sim: &Simulation| -> Vec<Option<Vec<String>>> {
        alert_queries(&sim.state, &sim.inputs()).into_values().map(|names| names.map(Vec::from_iter)).collect()
    };
    let mut sim = fixture("{match: {severity: critical}, namespaces: [db]}");
    assert_eq!(list_namespaces(&sim), []);
    sim.agents.get_mut("m1").unwrap().target_namespaces = vec!["through-flux".to_owned()];
    sim.run_for(10);
    assert_eq!(list_namespaces(&sim), [Some(["db", "shop", "through-flux"].map(str::to_owned).to_vec())]);
    sim.run_for(50);
    sim.run_through_soak();
    assert_eq!((sim.phase(), list_namespaces(&sim)), (Phase::Succeeded, Vec::new()));

    let mut sim = fixture("{match: {severity: critical}, namespaces: ['*'], watchdog: {}}");
    sim.settle();
    assert_eq!(list_namespaces(&sim), [None, None]);
}

/// Returns an alert that was last received at 100s, and expires at 340s.
fn alert_since(seconds: i64) -> FiringAlert {
    let [starts_at, updated_at, ends_at] = [seconds, 100, 340].map(Timestamp::from_secs);
    FiringAlert { labels: [("alertname".to_owned(), "Errors".to_owned())].into(), starts_at, updated_at, ends_at }
}

/// Returns the answer of an Alertmanager, which is unreachable if it has no list of alerts.
fn answer(address: &str, ha_group: Option<&str>, alerts: Option<Vec<FiringAlert>>) -> AlertmanagerAnswer {
    let problem = alerts.is_none().then(|| AlertmanagerProblem::Failed("refused".to_owned()));
    let ha_group = ha_group.map(str::to_owned);
    AlertmanagerAnswer { address: address.to_owned(), ha_group, alerts: alerts.unwrap_or_default(), problem }
}

fn merge(seconds: i64, answers: Vec<AlertmanagerAnswer>, previous: Option<&AlertReading>) -> AlertReading {
    AlertReading::merge(&AlertQuery::Matching([].into()), Timestamp::from_secs(seconds), answers, previous)
}

#[test]
fn rule_27_only_a_replica_of_the_same_group_stands_in_for_an_alertmanager() {
    for (own, other, is_complete) in [
        (Some("eu"), Some("eu"), true),
        (Some("eu"), Some("us"), false),
        (None, Some("eu"), false),
        (None, None, false),
    ] {
        let reading = merge(100, vec![answer("a", own, None), answer("b", other, Some(vec![alert_since(50)]))], None);
        assert_eq!(reading.problem.map(|(address, _)| address), (!is_complete).then(|| "a".to_owned()));
        assert_eq!(*reading.alerts, [alert_since(50)]);
    }
    assert!(merge(100, vec![answer("a", Some("eu"), None), answer("b", Some("eu"), None)], None).problem.is_some());
}

#[test]
fn rule_29_alert_keeps_its_earliest_start_while_it_fires() {
    let listing = |address, seconds| answer(address, None, Some(vec![alert_since(seconds)]));
    let first = merge(100, vec![listing("a", 60), listing("b", 50)], None);
    assert_eq!(*first.alerts, [alert_since(50)]);
    assert_eq!(*merge(102, vec![listing("a", 40)], Some(&first)).alerts, [alert_since(40)]);
    let outage = merge(102, vec![answer("a", None, None)], Some(&first));
    assert_eq!(*merge(104, vec![listing("a", 90)], Some(&outage)).alerts, [alert_since(50)]);
    assert_eq!(*merge(340, vec![answer("a", None, None)], Some(&outage)).alerts, [], "the alert has expired");

    let resolved = merge(102, vec![answer("a", None, Some(Vec::new()))], Some(&first));
    assert_eq!(*merge(104, vec![listing("a", 90)], Some(&resolved)).alerts, [alert_since(90)]);
    assert_eq!(*merge(100, vec![listing("a", 9_999)], None).alerts, [alert_since(100)], "a start in the future");
}

#[test]
fn rule_27_member_whose_watchdog_has_ended_does_not_fall_back_to_that_of_the_fleet() {
    let mut sim = fixture("{match: {severity: critical}, watchdog: {silentSeconds: 600}}");
    sim.fire_alert("all", &[("alertname", "Watchdog")], 9_999);
    sim.fire_alert("m2", &[("alertname", "Watchdog"), ("cluster", "m2")], 9_999);
    sim.run_for(10);
    let before = sim.inputs().alerts;
    sim.resolve_alert("m2");
    sim.advance(50);
    let mut readings = sim.inputs().alerts;
    for (query, reading) in &mut readings {
        let answers = vec![answer("a", None, Some(reading.alerts.to_vec()))];
        *reading = AlertReading::merge(query, sim.now, answers, before.get(query));
    }
    sim.alertmanager.stalled = Some(readings);
    sim.settle();
    assert!(sim.message().contains("not received from cluster m2"), "{}", sim.message());
}

#[test]
fn rule_27_missing_watchdog_is_no_data() {
    let mut sim = fixture("{match: {severity: critical}, watchdog: {silentSeconds: 90}}");
    sim.run_for(60);
    assert_eq!((sim.reason(), sim.applied_members().len()), ("SourceUnreachable", 0), "never received");
    assert!(sim.message().contains("alert Watchdog was not received from cluster m1 for 90s"), "{}", sim.message());
    assert_eq!(sim.phase(), Phase::Holding);
    sim.fire_alert("w", &[("alertname", "Watchdog")], 9_999);
    sim.run_for(90);
    sim.fire_alert("w", &[("alertname", "Watchdog")], 9_999);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done");

    let mut sim = self::fixture("{match: {severity: critical}, watchdog: {silentSeconds: 30}}");
    sim.fire_alert("w", &[("alertname", "Watchdog")], 9_999);
    sim.run_for(29);
    assert_eq!(sim.reason(), "Pause");
    sim.run_for(31);
    assert_eq!(sim.reason(), "GateNoData", "the last watchdog is stale");
    sim.fire_alert("w", &[("alertname", "Watchdog")], 9_999);
    sim.resolve_alert("w");
    sim.settle();
    assert_eq!(sim.reason(), "GateNoData", "a resolved watchdog counts as missing");
}

#[test]
fn rule_27_per_member_watchdog_takes_precedence() {
    let mut sim = fixture("{match: {severity: critical}, watchdog: {silentSeconds: 90}}");
    sim.fire_alert("all", &[("alertname", "Watchdog")], 9_999);
    sim.fire_alert("m2", &[("alertname", "Watchdog"), ("cluster", "m2")], 9_999);
    sim.run_for(45);
    sim.fire_alert("all", &[("alertname", "Watchdog")], 9_999);
    sim.advance(50);
    sim.settle();
    assert_eq!(sim.reason(), "GateNoData");
    assert!(sim.message().contains("not received from cluster m2 for 90s"), "{}", sim.message());
    let gate = sim.summary().status.gate.unwrap();
    assert_eq!(gate.verdict, Some(Verdict::NoData));
}

#[test]
fn rule_09_watchdog_is_required_while_awaiting_approval() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60, approval: Required}]");
    sim.edit(|spec| {
        spec.analysis = Some("{alerts: {match: {severity: critical}, watchdog: {silentSeconds: 90}}}".to_owned());
        spec.soak_seconds = Some(0);
    });
    sim.gates = unconfigured(GateMode::Hold);
    sim.fire_alert("w", &[("alertname", "Watchdog")], 9_999);
    sim.run_for(60);
    assert_eq!(sim.reason(), "Approval");
    sim.run_for(40);
    assert_eq!(sim.reason(), "GateNoData");
    sim.submit_action(ActionKind::Approve);
    sim.settle();
    assert_eq!(sim.reason(), "GateNoData", "an approval does not override the gate");
    sim.fire_alert("w", &[("alertname", "Watchdog")], 9_999);
    sim.settle();
    assert_ne!(sim.reason(), "GateNoData");
}

#[test]
fn rule_24_alert_gate_without_healthy_members_is_no_data() {
    let mut sim = fixture("{match: {severity: critical}}");
    sim.run_for(10);
    sim.edit(|spec| spec.max_unreachable = Some("4".to_owned()));
    for member in ["m1", "m2"] {
        sim.set_unreachable(member);
    }
    sim.run_for(60);
    assert_ne!(sim.reason(), "done");
    assert_eq!(sim.summary().status.gate.unwrap().verdict, Some(Verdict::NoData));
}

#[test]
fn alerts_and_metrics_form_one_gate() {
    let mut sim = fixture("{match: {severity: critical}}");
    sim.edit(|spec| {
        spec.analysis = Some("{interval: 10, successRate: {}, alerts: {match: {severity: critical}}}".to_owned());
    });
    assert_eq!(sim.reason(), "SourceMissing");
    sim.gates = configured();
    let lines = sim.run_for(60);
    assert!(
        lines.iter().any(|line| line.contains("Gate passed: metric success-rate passed on cluster m1")),
        "{lines:?}"
    );
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_26_alert_gate_warns_if_alerts_could_be_missed() {
    let mut sim = fixture("{match: {severity: critical}}");
    sim.fire_alert("1", &[("alertname", "Errors"), CRITICAL, ("cluster", "eks-m1")], 0);
    sim.settle();
    let [unattributed, unverified] = sim.summary().status.gate.unwrap().warnings.try_into().unwrap();
    assert!(unattributed.contains("its label cluster names no MemberCluster"), "{unattributed}");
    assert!(unverified.contains("spec.analysis.alerts.watchdog"), "{unverified}");
}

#[test]
fn rule_29_alert_of_an_unknown_cluster_holds_the_gate_until_some_alert_names_a_member() {
    let mut sim = fixture("{match: {severity: critical}}");
    sim.run_for(10);
    sim.fire_alert("1", &[("alertname", "Errors"), CRITICAL, ("cluster", "eks-m1"), ("namespace", "shop")], 0);
    sim.run_for(300);
    assert_eq!((sim.reason(), sim.count_running("v2")), ("GateInconclusive", 2));
    assert!(sim.message().contains("names no MemberCluster"), "{}", sim.message());
    sim.fire_alert("2", &[("alertname", "Errors"), CRITICAL, ("cluster", "m3"), ("namespace", "store")], 0);
    sim.run_for(300);
    assert_eq!(sim.phase(), Phase::Succeeded);
}

#[test]
fn rule_25_placeholder_in_an_alert_matcher_is_invalid() {
    for alerts in
        ["{match: {cluster: '{{cluster}}'}}", "{match: {team: '${TEAM}'}}", "{match: {a: b}, clusterLabel: $label}"]
    {
        assert!(fixture(alerts).rollout().is_err(), "{alerts}");
    }
}

#[test]
fn rule_29_alert_about_another_namespace_or_rollout_counts_only_if_included() {
    for (rule, label, reason) in [
        ("{match: {severity: critical}}", ("namespace", "store"), "done"),
        ("{match: {severity: critical}}", ("rollout", "other"), "done"),
        ("{match: {severity: critical}}", ("namespace", "shop"), "Quarantined"),
        ("{match: {severity: critical}}", ("namespace", "through-flux"), "Quarantined"),
        ("{match: {severity: critical}, namespaces: ['*']}", ("namespace", "store"), "Quarantined"),
        ("{match: {namespace: store}}", ("namespace", "store"), "Quarantined"),
        ("{match: {rollout: other}}", ("rollout", "other"), "Quarantined"),
    ] {
        let mut sim = fixture(rule);
        sim.agents.get_mut("m1").unwrap().target_namespaces = vec!["through-flux".to_owned()];
        sim.run_for(10);
        sim.fire_alert("1", &[("alertname", "Errors"), CRITICAL, ("cluster", "m1"), label], 0);
        sim.run_for(50);
        sim.run_through_soak();
        assert_eq!(sim.reason(), reason, "{rule} {label:?}");
    }
}

#[test]
fn rule_29_older_alert_holds_until_it_resolves_or_the_run_is_expedited() {
    for is_expedited in [false, true] {
        let mut sim = fixture("{match: {severity: critical}}");
        sim.fire_alert("1", &[("alertname", "Errors"), CRITICAL, ("cluster", "m1")], 100);
        sim.run_for(90);
        sim.assert_fleet("GateInconclusive", "v2 v2 v1 v1");
        if is_expedited {
            sim.apply_action(ActionKind::Expedite, "v2");
        } else {
            sim.resolve_alert("1");
        }
        sim.run_for(90);
        sim.assert_fleet("done", "v2 v2 v2 v2");
    }
}
