//! The sentences about the alerts in Alertmanager.

use super::series::AMBIGUOUS_SUFFIX;
use crate::analysis::assess::alert_coverage::AlertGap;
use crate::analysis::assess::alerts::{AlertDoubt, FiringAlerts};
use crate::common::{Diagnosis, format};
use crate::gate::AlertmanagerProblem;

/// The evidence for the pass of a gate that has only alerts.
pub(super) const NO_ALERT_FIRES: &str = "no matching alert is firing";

/// The next step for an alert gate on a hub without an Alertmanager.
pub(crate) const ADD_ALERTMANAGER: &str = "Add it to alerts.alertmanagers in the controller configuration";

/// Formats alerts as "1 alert fired (`HighLatency` on cluster staging)".
pub(super) fn describe_firing(FiringAlerts(alerts): &FiringAlerts<'_>) -> String {
    let names = alerts.iter().map(|(alert, member)| match member {
        Some(member) => format!("{} on cluster {member}", alert.name()),
        None => alert.name().to_owned(),
    });
    let noun = if alerts.len() == 1 { "alert fired" } else { "alerts fired" };
    format!("{} {noun} ({})", alerts.len(), format::list(&names.collect::<Vec<_>>()))
}

pub(crate) fn describe_gap(gap: &AlertGap<'_>) -> Diagnosis {
    let (text, remedy) = match gap {
        AlertGap::Unread => return Diagnosis::new("reading the alerts from Alertmanager"),
        AlertGap::Unconfigured => ("no Alertmanager is configured".to_owned(), ADD_ALERTMANAGER),
        AlertGap::Alertmanager { address, problem: AlertmanagerProblem::Failed(reason) } => (
            format!("cannot read the alerts of Alertmanager {address}: {reason}"),
            "Restore it, or correct alerts.alertmanagers in the controller configuration. Replicas with the same haGroup stand in for each other",
        ),
        AlertGap::Alertmanager { address, problem: AlertmanagerProblem::TooLarge { mebibytes } } => (
            format!("Alertmanager {address} has over {mebibytes} MiB of alerts that may concern the release"),
            "Stop the flood of alerts, or narrow match and namespaces in spec.analysis.alerts",
        ),
        AlertGap::Alertmanager { address, problem: AlertmanagerProblem::WarmingUp { until } } => (
            format!("Alertmanager {address} has just started, and may lack alerts until {}", format::time(*until)),
            "Wait for Prometheus to resend its alerts (alerts.warmUpSeconds in the controller configuration)",
        ),
        AlertGap::MissingWatchdog { rule, members } => (
            format!(
                "watchdog alert {} was not received from {} for {}, so other alerts may be missed",
                rule.alertname,
                format::named_clusters(members),
                format::duration(rule.timeout_seconds.into())
            ),
            "Check that Prometheus sends it to one of alerts.alertmanagers, and resends it within watchdog.silentSeconds",
        ),
    };
    Diagnosis::new(text).with_remedy(remedy, None)
}

pub(super) fn describe_doubt(doubt: &AlertDoubt<'_>) -> String {
    match doubt {
        AlertDoubt::Gap(gap) => describe_gap(gap).text,
        AlertDoubt::Ambiguous(alert) => format!("alert {} is firing{AMBIGUOUS_SUFFIX}", alert.name()),
        AlertDoubt::Unattributed { alert, label } => format!(
            "alert {} is firing in a namespace of the release, but its label {label} names no MemberCluster. Correct the label or spec.analysis.alerts.clusterLabel",
            alert.name()
        ),
        AlertDoubt::Older(alerts) => format!(
            "{} before the update and did not resolve, which could hide a failure. Resolve the cause, or expedite the rollout",
            describe_firing(alerts)
        ),
    }
}
