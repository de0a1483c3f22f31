//! The sentences about received alerts.

use super::series::AMBIGUOUS_SUFFIX;
use crate::analysis::assess::alerts::{AlertDoubt, FiringAlerts};
use crate::common::format;
use crate::gate::alerts::MissingWatchdog;

/// The evidence for the pass of a gate that has only alerts.
pub(super) const NO_ALERT_FIRES: &str = "no matching alert is firing";

/// Formats alerts as "1 alert fired (`HighLatency` on cluster staging)".
pub(super) fn describe_firing(FiringAlerts(alerts): &FiringAlerts<'_>) -> String {
    let names = alerts.iter().map(|(alert, member)| match member {
        Some(member) => format!("{} on cluster {member}", alert.name()),
        None => alert.name().to_owned(),
    });
    let noun = if alerts.len() == 1 { "alert fired" } else { "alerts fired" };
    format!("{} {noun} ({})", alerts.len(), format::list(&names.collect::<Vec<_>>()))
}

pub(super) fn describe_missing_watchdog(MissingWatchdog { rule, members }: &MissingWatchdog) -> String {
    format!(
        "watchdog alert {} was not received from {} for {}, so other alerts may be missed",
        rule.alertname,
        format::named_clusters(members),
        format::duration(rule.timeout_seconds.into())
    )
}

pub(super) fn describe_doubt(doubt: &AlertDoubt<'_>) -> String {
    match doubt {
        AlertDoubt::Lost => {
            "alerts that started during this run were dropped at the controller's size or count limit, so a \
             failure may be missed. Fix the alert route, then abort and retry the rollout"
                .to_owned()
        }
        AlertDoubt::MissingWatchdog(missing) => describe_missing_watchdog(missing),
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
