//! Keeps `reference.snap` in sync with the registry. `scripts/reference` generates the metrics reference from it.

use std::time::Duration;

use crds::ClusterScopeRolloutStatus;
use rollout_core::{Alert, AlertKind, OwnerLabels, RunNumber, Severity, Timestamp};
use serde_json::json;

use super::*;

/// Returns metrics with one series in every family, because the registry omits empty families.
fn populated_metrics() -> Metrics {
    let metrics = Metrics::new();
    metrics.reconcile.get_or_create(&PhaseLabels { phase: "Progressing", result: "ok" }).observe(1.0);
    metrics.hub_objects_unreadable.get_or_create(&ObjectLabels::new::<crds::ClusterScopeRollout>("checkout")).set(1);
    metrics.epochs_rejected.get_or_create(&MemberLabels::new("prod-us")).inc();
    metrics.members_ahead.get_or_create(&MemberLabels::new("prod-us")).inc();
    metrics.requests_rejected.get_or_create(&ResponseLabels { listener: "agents", status: 403 }).inc();
    metrics.ca_secret_unusable.get_or_create(&SecretLabels { secret: "rollout-member-ca" }).set(0);
    metrics.ca_secret_restores.get_or_create(&SecretLabels { secret: "rollout-member-ca" }).inc();
    metrics.queries.record_query("central", "ok", Duration::from_secs(1));
    metrics.queries.set_backlog(&[("central", (1, Duration::from_secs(1)))].into());
    metrics.alerts.record_post("alertmanager", true);
    metrics.notifications.record_post("chat", true);
    metrics.notifications.record_drops("chat", notifications::DropReason::Expired, 1);
    metrics.notifications.set_pending("chat", 1);
    let status = json!({
        "run": 1, "step": 1, "stepSummary": "1/1", "phase": "Succeeded", "counts": {"total": 1, "healthy": 1},
        "stage": "prod", "stages": [{"name": "prod", "phase": "Succeeded", "total": 1, "healthy": 1}],
        "startedAt": "1970-01-01T00:00:00Z", "finishedAt": "1970-01-01T00:01:00Z",
        "gate": {"verdict": "Pass", "message": ""}, "waitingOn": {"reason": "Pause", "message": ""},
    });
    let status = serde_json::from_value(status).unwrap();
    metrics.rollouts.record_status(
        "checkout",
        &ClusterScopeRolloutStatus::default(),
        &status,
        Timestamp::from_secs(60),
    );
    let owner = OwnerLabels::select(&[("team".to_owned(), "checkout".to_owned())].into());
    metrics.rollouts.record_owner("checkout", &["shop".to_owned()].into(), &owner);
    metrics.alerts.set_firing(&[Alert {
        kind: AlertKind::Held,
        severity: Severity::Warning,
        labels: owner.to_prometheus(&[
            ("alertname", "RolloutHeld"),
            ("namespace", "shop"),
            ("reason", "Drifted"),
            ("rollout", "checkout"),
            ("severity", "warning"),
            ("stage", "prod"),
        ]),
        summary: String::new(),
        description: String::new(),
        since: Timestamp::EPOCH,
        until: None,
    }]);
    let run = |outcome| rollout_core::RunHistoryEntry {
        number: RunNumber::new(1),
        revision: crds::Revision("7a".into()),
        generation: 1,
        started_at: Timestamp::EPOCH,
        finished_at: Some(Timestamp::from_secs(60)),
        outcome,
        reason: String::new(),
        expedited_by: None,
        authors: rollout_core::RunAuthors::default(),
        strategy: None,
        facts: None,
    };
    metrics.rollouts.record_outcomes("checkout", &[run(None)], &[run(Some(crds::RunOutcome::Succeeded))]);
    metrics
}

/// Leaves out buckets, and the initial zeros of a family with several series, whose order is random.
fn is_shown(line: &str) -> bool {
    let is_zero = line.ends_with(" 0\n") || line.ends_with(" 0.0\n");
    let is_initial = is_zero && (line.contains("outcome=") || line.contains("verdict="));
    !is_initial && !line.contains("_bucket{")
}

#[test]
fn metrics_match_the_reference_snapshot() {
    let metrics = populated_metrics();
    // `Metrics::encode` would sample the resident memory, which differs between runs.
    let mut text = String::new();
    encode(&mut text, &metrics.registry).unwrap();
    // The registry lists its metrics, including empty families, only in its debug output.
    for descriptor in format!("{:?}", metrics.registry).split("Descriptor { name: \"").skip(1) {
        let help = descriptor.split('"').nth(2).unwrap();
        assert!(text.contains(help), "add a series to populated_metrics for the metric \"{help}\"");
    }
    let actual: String = text.split_inclusive('\n').filter(|line| is_shown(line)).collect();
    insta::with_settings!({
        snapshot_path => ".",
        prepend_module_to_snapshot => false,
        description => "Run make fix to update this snapshot and the metrics reference.",
    }, {
        insta::assert_snapshot!("reference", actual);
    });
}
