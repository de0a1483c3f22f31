//! The alerts that a rollout has raised, as stored in its header.

use std::collections::{BTreeMap, BTreeSet};

use crds::{Reason, Revision};
use serde::{Deserialize, Serialize};

use crate::common::{RunNumber, StageName, Timestamp};

/// The maximum number of resolved alerts that are stored, so that the next leader can still send them. A run resolves
/// only a few.
const MAX_RESOLVED: usize = 16;

/// The kind of an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AlertKind {
    /// A gate of the run failed, and the payload is still in the spec.
    GateFailed,
    /// Members are rolling back.
    RollingBack,
    /// Members have rolled back and the payload is still in the spec, so the fleet does not match the spec.
    RolledBack,
    /// Some members did not roll back before their deadline.
    RollbackIncomplete,
    /// The run is on hold for a reason that has no dedicated alert kind.
    Held,
    /// More members are unreachable than allowed.
    MembersUnreachable,
    /// The step is waiting for approval.
    ApprovalWaiting,
}

/// The severity of an alert, using the values common in Alertmanager routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Needs attention now.
    Critical,
    /// Needs attention today.
    Warning,
    /// The rollout is waiting for a user.
    Info,
}

/// The identity of an alert. Every field becomes a label.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AlertKey {
    /// The kind of the alert.
    pub kind: AlertKind,
    /// The run number and revision, or `None` if no run has started for the desired revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<(RunNumber, Revision)>,
    /// The name of the stage that `step` belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<StageName>,
    /// The 1-based step number, for alerts that are raised separately for each step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<usize>,
    /// The reason the run is on hold, as in the rollout's status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
}

/// An alert with its start and end times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RaisedAlert {
    /// The identity of the alert.
    pub key: AlertKey,
    /// The time at which the alert started firing.
    pub since: Timestamp,
    /// The time at which the alert was resolved, or `None` while it fires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// The text with which the alert was raised, while it fires. It is sent if the cause has ended before the alert. Updating
    /// it would need a commit for every measurement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
}

/// The firing and recently resolved alerts of a rollout, each listed once.
///
/// At most one alert of each kind fires, plus one for a catch-up that runs alongside the latest run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Alerts(pub Vec<RaisedAlert>);

impl AlertKind {
    const ALL: [Self; 7] = [
        Self::GateFailed,
        Self::RollingBack,
        Self::RolledBack,
        Self::RollbackIncomplete,
        Self::Held,
        Self::MembersUnreachable,
        Self::ApprovalWaiting,
    ];

    /// Returns whether `name` is the name of an alert that this controller sends.
    pub(crate) fn is_own_name(name: &str) -> bool {
        Self::ALL.iter().any(|kind| kind.name() == name)
    }

    /// Returns the value of the `alertname` label.
    pub fn name(self) -> &'static str {
        match self {
            Self::GateFailed => "RolloutGateFailed",
            Self::RollingBack => "RolloutRollingBack",
            Self::RolledBack => "RolloutRolledBack",
            Self::RollbackIncomplete => "RolloutRollbackIncomplete",
            Self::Held => "RolloutHeld",
            Self::MembersUnreachable => "RolloutMembersUnreachable",
            Self::ApprovalWaiting => "RolloutApprovalWaiting",
        }
    }

    /// Returns the severity of alerts of this kind.
    pub fn severity(self) -> Severity {
        match self {
            Self::GateFailed | Self::RollbackIncomplete => Severity::Critical,
            Self::RollingBack | Self::RolledBack | Self::Held | Self::MembersUnreachable => Severity::Warning,
            Self::ApprovalWaiting => Severity::Info,
        }
    }
}

impl Severity {
    /// Returns the value of the `severity` label.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Info => "info",
        }
    }
}

impl Alerts {
    /// Returns whether there are no alerts, firing or resolved.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the time since which a run has been on hold for this reason, if it still is.
    pub(crate) fn held_since(&self, run: RunNumber, reason: &Reason) -> Option<Timestamp> {
        let is_hold = |key: &AlertKey| {
            key.reason.as_ref() == Some(reason) && key.run.as_ref().is_some_and(|(number, _)| *number == run)
        };
        self.0.iter().find(|raised| raised.until.is_none() && is_hold(&raised.key)).map(|raised| raised.since)
    }

    pub(crate) fn is_firing(&self, key: &AlertKey) -> bool {
        self.0.iter().any(|raised| raised.key == *key && raised.until.is_none())
    }

    /// Raises the alerts that are not already firing, each with its text. A resolved alert that recurs gets a new start time.
    pub(crate) fn raise(&mut self, texts: BTreeMap<AlertKey, String>, now: Timestamp) {
        for (key, text) in texts {
            if self.is_firing(&key) {
                continue;
            }
            self.0.retain(|raised| raised.key != key);
            self.0.push(RaisedAlert { key, since: now, until: None, text: Some(text) });
        }
    }

    /// Resolves the alerts that are not in `firing`, and evicts the oldest resolved alerts.
    pub(crate) fn resolve_others(&mut self, firing: &BTreeSet<AlertKey>, now: Timestamp) {
        for raised in self.0.iter_mut().filter(|raised| raised.until.is_none() && !firing.contains(&raised.key)) {
            raised.until = Some(now);
            raised.text = None;
        }
        // The firing alerts come first, and then the resolved ones, oldest first.
        self.0.sort_by_key(|raised| (raised.until, raised.since));
        let first_resolved = self.0.partition_point(|raised| raised.until.is_none());
        let first_kept = self.0.len().saturating_sub(MAX_RESOLVED).max(first_resolved);
        self.0.drain(first_resolved..first_kept);
    }
}
