//! Outgoing alerts: their conditions, labels, start times and end times.

use crds::{ActionKind, Phase};
use rollout_core::{Alert, AlertKind, OwnerLabels, Reachability, Severity, Timestamp, namespace_label};

use crate::simulation::metrics::{canaries, configured, of_thousand};
use crate::simulation::stages::staged;
use crate::simulation::{Simulation, Spec};

impl Simulation {
    /// Returns the firing alerts, each as its name and distinguishing labels.
    pub fn firing_alerts(&self) -> Vec<String> {
        self.alerts()
            .iter()
            .filter(|alert| alert.until.is_none())
            .map(|alert| self.replace_hashes(format_alert(alert)))
            .collect()
    }

    fn resolved_alerts(&self) -> Vec<String> {
        self.alerts()
            .iter()
            .filter(|alert| alert.until.is_some())
            .map(|alert| self.replace_hashes(format_alert(alert)))
            .collect()
    }
}

/// Formats an alert briefly, as in `RolloutHeld run=1 reason=GateNoData`.
fn format_alert(alert: &Alert) -> String {
    let labels = ["run", "step", "reason"].into_iter().filter_map(|name| Some((name, alert.labels.get(name)?)));
    labels.fold(alert.labels["alertname"].clone(), |text, (name, value)| format!("{text} {name}={value}"))
}

/// Returns four members with two canaries and a 60s pause. The success rate fails on both.
fn failing_canary(analysis: &str) -> Simulation {
    let mut sim = canaries(60, analysis);
    sim.edit(|spec| spec.soak_seconds = None);
    sim.run_for(15);
    assert_eq!(sim.firing_alerts(), [""; 0], "a pause raises no alert");
    sim.stub_on_updated("success-rate", &of_thousand(940.0));
    sim
}

#[test]
fn rule_29_failed_gate_and_rollback_alert_immediately_and_rolled_back_fires_until_next_run() {
    let mut sim = failing_canary("{interval: 10}");
    sim.advance(5);
    sim.measure();
    sim.decide();
    let started_at = sim.now;
    assert_eq!(sim.phase(), Phase::RollingBack);
    assert_eq!(sim.firing_alerts(), ["RolloutGateFailed run=1", "RolloutRollingBack run=1"]);
    let failed = sim.alert(AlertKind::GateFailed);
    assert_eq!(
        (failed.since, failed.labels["severity"].as_str()),
        (started_at, "warning"),
        "the rollback is the remedy"
    );
    assert_eq!(failed.summary, "Rollout checkout failed its gate (Deployment shop/checkout)");
    assert!(
        failed.description.contains("success-rate failed on cluster m1 (94%, minimum 99.5%, 1000 requests)"),
        "{failed:?}"
    );
    assert_eq!(sim.replace_hashes(failed.labels["revision"].clone()), "v2");

    sim.advance(3);
    sim.settle();
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert_eq!(sim.firing_alerts(), ["RolloutRolledBack run=1"], "a completed rollback pages no one");
    let mut resolved = sim.resolved_alerts();
    resolved.sort();
    assert_eq!(resolved, ["RolloutGateFailed run=1", "RolloutRollingBack run=1"]);
    for kind in [AlertKind::GateFailed, AlertKind::RollingBack] {
        assert_eq!((sim.alert(kind).since, sim.alert(kind).until), (started_at, Some(sim.now)));
    }
    assert_eq!(sim.alert(AlertKind::GateFailed).labels, failed.labels);
    let rolled_back = sim.alert(AlertKind::RolledBack);
    assert_eq!(rolled_back.summary, "Rollout checkout was rolled back (Deployment shop/checkout)");
    let suffix = "minimum 99.5%, 1000 requests). Revision 2821cde (app=shop:v2) is quarantined. For details, run: kubectl clusterrollout explain checkout";
    assert!(rolled_back.description.ends_with(suffix), "{}", rolled_back.description);

    sim.advance(3600);
    sim.start_term();
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!(sim.firing_alerts().len(), 1, "a new leader sends the same alert");
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.decide();
    assert_eq!(sim.firing_alerts(), [""; 0]);
    assert_eq!(sim.resolved_alerts().len(), 3);
    sim.advance(25 * 3600);
    assert_eq!(sim.resolved_alerts(), [""; 0], "resolved alerts are dropped after a day");
}

#[test]
fn rule_29_alert_resolves_on_retry_or_payload_removal() {
    let mut sim = failing_canary("{interval: 10}");
    sim.run_for(10);
    assert_eq!(sim.firing_alerts(), ["RolloutRolledBack run=1"]);
    sim.stub_metric("success-rate", Some("m2"), of_thousand(1000.0));
    sim.submit_action(ActionKind::Retry);
    sim.settle();
    assert_eq!(sim.firing_alerts(), [""; 0]);

    let mut sim = failing_canary("{interval: 10}");
    sim.run_for(10);
    sim.edit(|spec| spec.image = None);
    sim.settle();
    assert_eq!(sim.firing_alerts(), [""; 0]);
}

#[test]
fn rule_34_deleted_rollout_alerts_only_while_rolling_back() {
    let mut sim = failing_canary("{interval: 10}");
    sim.advance(5);
    sim.measure();
    sim.decide();
    sim.deleted = true;
    sim.decide();
    assert_eq!(sim.firing_alerts(), ["RolloutGateFailed run=1", "RolloutRollingBack run=1"]);
    sim.settle();
    assert_eq!(sim.firing_alerts(), [""; 0]);
}

#[test]
fn rule_32_manual_mode_alerts_on_failed_gate_without_rollback() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    sim.edit(|spec| {
        spec.analysis = Some("{interval: 10}".to_owned());
        spec.rollback = Some("{mode: Manual}".to_owned());
    });
    sim.gates = configured();
    sim.stub_metric("success-rate", Some("m1"), of_thousand(900.0));
    sim.run_for(20);
    assert_eq!((sim.reason(), sim.firing_alerts()), ("GateFailed", vec!["RolloutGateFailed run=1".to_owned()]));
    assert_eq!(sim.alert(AlertKind::GateFailed).labels["severity"], "critical");
}

#[test]
fn rule_26_hold_alert_has_its_reason_and_resolves_with_it() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    sim.edit(|spec| spec.analysis = Some("{interval: 10}".to_owned()));
    sim.gates = configured();
    let few_requests = vec![crds::QueryResult::Values(vec![10.0]), crds::QueryResult::Values(vec![10.0])];
    sim.stub_metric("success-rate", Some("m1"), few_requests);
    sim.run_for(60);
    assert_eq!(sim.firing_alerts(), ["RolloutHeld run=1 reason=GateNoData"]);
    let held = sim.alert(AlertKind::Held);
    assert!(held.description.contains("0 of 10 requests failed, minRequests is 100"), "{held:?}");
    sim.stub_metric("success-rate", Some("m1"), of_thousand(1000.0));
    sim.run_for(120);
    assert_eq!(sim.firing_alerts(), [""; 0]);
    assert_eq!(sim.resolved_alerts(), ["RolloutHeld run=1 reason=GateNoData"]);
}

#[test]
fn hold_before_the_first_run_has_no_run_label() {
    let mut sim = Simulation::with_targets(&["m1", "nowhere"], "[{setWeight: 50}]");
    sim.delete_member("nowhere");
    sim.settle();
    assert_eq!(sim.firing_alerts(), ["RolloutHeld reason=TargetMissing"]);
    assert!(sim.alert(AlertKind::Held).description.contains("MemberCluster not found for cluster nowhere"));
    sim.add_member("nowhere", "prod");
    sim.settle();
    assert_eq!(sim.firing_alerts(), [""; 0]);
}

#[test]
fn rule_09_approval_alert_has_the_step_label() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, approval: Required}]");
    sim.settle();
    assert_eq!(sim.firing_alerts(), ["RolloutApprovalWaiting run=1 step=1"]);
    let waiting = sim.alert(AlertKind::ApprovalWaiting);
    assert!(waiting.description.contains("kubectl clusterrollout approve checkout --step 1"), "{waiting:?}");
    assert_eq!(waiting.labels["severity"], "info");
    sim.submit_action(ActionKind::Approve);
    sim.settle();
    assert_eq!(sim.firing_alerts(), [""; 0]);
}

#[test]
fn rule_37_too_many_unreachable_members_raise_one_alert() {
    let spec = Spec::selecting("[{setWeight: 100, pause: 60}]")
        .with(|spec| (spec.max_concurrency, spec.max_unreachable) = (Some("4".to_owned()), Some("1".to_owned())));
    let mut sim = Simulation::with_fleet(4, spec);
    sim.observe_and_assign(&["m01", "m02", "m03", "m04"]);
    sim.set_unreachable("m01");
    sim.decide();
    assert_eq!(sim.firing_alerts(), [""; 0], "one unreachable member is allowed");
    sim.set_unreachable("m02");
    sim.decide();
    assert_eq!(sim.firing_alerts(), ["RolloutMembersUnreachable run=1"]);
    let (before, labels) = (sim.now, sim.alert(AlertKind::MembersUnreachable).labels);
    sim.advance(60);
    sim.set_unreachable("m03");
    sim.decide();
    let unreachable = sim.alert(AlertKind::MembersUnreachable);
    assert_eq!((unreachable.since, unreachable.labels), (before, labels), "the alert keeps its identity");
    assert!(unreachable.description.contains("m01, m02, m03"), "{}", unreachable.description);
    for member in ["m01", "m02", "m03"] {
        sim.set_reachability(member, Reachability::Reachable);
    }
    sim.decide();
    assert_eq!(sim.firing_alerts(), [""; 0]);
}

#[test]
fn recurring_alert_restarts_and_resolved_alerts_are_bounded() {
    let mut sim = Simulation::with_targets(&["m1", "nowhere"], "[{setWeight: 50}]");
    for _ in 0..3 {
        sim.delete_member("nowhere");
        sim.advance(60);
        sim.edit(|spec| spec.paused = false);
        sim.settle();
        assert_eq!(sim.alerts().len(), 1);
        sim.add_member("nowhere", "prod");
        sim.edit(|spec| spec.image = None);
        sim.settle();
    }
    let mut sim = failing_canary("{interval: 10}");
    for number in 3..12 {
        sim.run_for(30);
        let since = sim.alert(AlertKind::RolledBack).since;
        assert!(since > Timestamp::EPOCH);
        sim.edit(|spec| spec.image = Some(format!("v{number}")));
        sim.settle();
        assert!(sim.alerts().len() <= 20, "{:?}", sim.alerts().len());
    }
}

fn select_labels(labels: &[(&str, &str)]) -> OwnerLabels {
    OwnerLabels::select(&labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
}

#[test]
fn bad_build_in_staging_names_its_owner_and_is_never_critical() {
    let mut sim = staged("staging1 prod1", &[("staging", "soak: 300"), ("prod", "soak: 300")]);
    sim.hub.labels = select_labels(&[("team", "checkout")]);
    sim.set_analysis("{interval: 10}");
    sim.settle();
    sim.degrade("staging1");
    sim.run_for(120);
    assert_eq!((sim.phase(), sim.alerts().len()), (Phase::RolledBack, 3));
    for alert in sim.alerts() {
        let labels = ["severity", "stage", "namespace", "team", "uid"].map(|name| alert.labels[name].as_str());
        assert_eq!(labels, ["warning", "staging", "shop", "checkout", sim.state.header.uid.as_str()]);
    }

    let before = sim.alert(AlertKind::RolledBack);
    sim.hub.labels = select_labels(&[("team", "other")]);
    sim.advance(60);
    sim.settle();
    assert_eq!(sim.alert(AlertKind::RolledBack), before, "the labels do not change while the alert fires");
}

#[test]
fn hold_after_a_success_has_the_stage_of_its_cluster() {
    for stage in ["staging", "prod"] {
        let mut sim = staged("staging1 prod1", &[("staging", ""), ("prod", "")]);
        sim.run_to_completion();
        sim.send_report(&format!("{stage}1"), crds::ReportOutcome::WorkloadMissing);
        sim.decide();
        let held = sim.alert(AlertKind::Held);
        assert_eq!((held.labels["stage"].as_str(), held.severity), (stage, Severity::Warning));
    }
}

#[test]
fn labels_of_a_rollout_get_valid_names_and_replace_none_of_the_alert() {
    let labels = [("severity", "none"), ("stage", "prod"), ("app.kubernetes.io/name", "a"), ("3d", "b"), ("empty", "")];
    let converted = select_labels(&labels).to_prometheus(&[("severity", "critical"), ("stage", "")]);
    let expected = [("_3d", "b"), ("app_kubernetes_io_name", "a"), ("severity", "critical")];
    assert_eq!(converted.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect::<Vec<_>>(), expected);

    let keys: Vec<String> = (0..500).map(|number| format!("a.io/{number}")).chain(["team".to_owned()]).collect();
    let many = select_labels(&keys.iter().map(|key| (key.as_str(), "x")).collect::<Vec<_>>()).to_prometheus(&[]);
    assert!(many.len() == 16 && many.contains_key("team"), "{many:?}");
    assert_eq!(namespace_label(&["shop".to_owned(), "a\"b".to_owned()].into()), "shop,...");
}

#[test]
fn hold_on_more_clusters_than_it_names_is_never_labeled_with_an_earlier_stage() {
    let staging = crate::simulation::stages::numbered("staging", 50);
    let mut sim = staged(&format!("{staging} prod1"), &[("staging", ""), ("prod", ""), ("dr", "optional: true")]);
    sim.is_thorough = false;
    sim.run_to_completion();
    for member in staging.split(' ').chain(["prod1"]) {
        sim.send_report(member, crds::ReportOutcome::WorkloadMissing);
    }
    for _ in 0..10 {
        sim.decide();
    }
    assert_eq!(sim.alert(AlertKind::Held).labels["stage"], "prod");
}
