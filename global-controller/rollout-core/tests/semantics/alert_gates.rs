//! Alerts that fail a gate, and the watchdog alert that distinguishes missing alerts from health.

use std::collections::BTreeMap;

use crds::{ActionKind, GateMode, Phase, Verdict};
use rollout_core::{LOST_ALERTS_PREFIX, MemberPhase, ReceivedAlert};

use crate::simulation::metrics::{canaries, configured, unconfigured};
use crate::simulation::{Simulation, secs};

impl Simulation {
    /// Receives an alert that started firing `seconds_ago`.
    pub fn fire_alert(&mut self, fingerprint: &str, labels: &[(&str, &str)], seconds_ago: i64) {
        let labels: BTreeMap<_, _> = labels.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let starts_at = self.now - secs(seconds_ago);
        let alert = ReceivedAlert { labels, starts_at, ended_at: None, received_at: self.now };
        self.received_alerts.insert(fingerprint.to_owned(), alert);
    }

    fn resolve_alert(&mut self, fingerprint: &str) {
        let now = self.now;
        self.received_alerts.get_mut(fingerprint).unwrap().ended_at = Some(now);
    }
}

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
fn rule_27_lost_alert_holds_only_a_run_that_it_could_have_failed() {
    let mut sim = fixture("{match: {severity: critical}}");
    sim.run_for(10);
    sim.fire_alert(LOST_ALERTS_PREFIX, &[], 5);
    sim.run_for(60);
    assert_eq!(sim.reason(), "GateNoData");
    for action in [ActionKind::Abort, ActionKind::Retry] {
        sim.submit_action(action);
        sim.settle();
    }
    sim.run_for(70);
    sim.run_through_soak();
    assert_eq!(sim.reason(), "done", "the alert is older than the new run");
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
    sim.fire_alert("2", &[("alertname", "Watchdog"), ("cluster", "m3")], 0);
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
        sim.fire_alert(&format!("{LOST_ALERTS_PREFIX}1"), &[("namespace", "store")], 0);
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
