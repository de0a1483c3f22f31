//! The alerts that a rollout has raised, as stored in its header.

use std::collections::{BTreeMap, BTreeSet};

use crds::{Reason, Revision};
use serde::{Deserialize, Serialize};

use super::owner::OwnerLabels;
use crate::common::{RunNumber, StageName, TimeDelta, Timestamp};

/// The maximum number of resolved alerts that are stored, so that the next leader can still send them. A run resolves
/// only a few.
const MAX_RESOLVED: usize = 16;
/// A hold that returns within this time after it ended is flapping (rule 71).
const FLAPPING_PERIOD: TimeDelta = TimeDelta::from_mins(10);
/// The name of the alert that `check --notify` sends.
pub const TEST_ALERT_NAME: &str = "RolloutTest";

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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Users may be hurt until someone acts.
    Critical,
    /// Needs attention today.
    Warning,
    /// Nothing is wrong.
    #[default]
    Info,
}

/// The identity of an alert. Every field determines a label, so a change resolves the alert and raises another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AlertKey {
    /// The kind of the alert.
    pub kind: AlertKind,
    /// The run number and revision, or `None` if no run has started for the desired revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<(RunNumber, Revision)>,
    /// The stage that the alert is about, if the run has stages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<StageName>,
    /// The 1-based step number, for alerts that are raised separately for each step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<usize>,
    /// The reason the run is on hold, as in the rollout's status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// The namespaces that the alert is about, as [`super::namespace_label`] formats them.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Whether users may be hurt until someone acts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_harmful: bool,
}

impl AlertKey {
    /// Returns the severity of the alert.
    pub fn severity(&self) -> Severity {
        match self.kind {
            AlertKind::RollbackIncomplete => Severity::Critical,
            AlertKind::ApprovalWaiting => Severity::Info,
            _ if self.is_harmful => Severity::Critical,
            _ => Severity::Warning,
        }
    }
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
    /// The labels that the rollout had when the alert was raised. A release may change them, which must not page again.
    #[serde(default, skip_serializing_if = "OwnerLabels::is_empty")]
    pub labels: OwnerLabels,
    /// Whether the alert has returned within ten minutes of its end, and has not stayed resolved for that long since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_flapping: bool,
}

impl RaisedAlert {
    /// Returns whether the alert fires, or its end is too recent to be reported.
    pub(crate) fn is_open(&self) -> bool {
        self.until.is_none() || self.is_flapping
    }

    /// Returns when a resolved alert stops flapping.
    fn settles_at(&self) -> Option<Timestamp> {
        self.until.filter(|_| self.is_flapping).map(|until| until + FLAPPING_PERIOD)
    }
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
        name == TEST_ALERT_NAME || Self::ALL.iter().any(|kind| kind.name() == name)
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

    /// Returns whether an alert of this kind can stand for a hold.
    fn may_be_hold(self) -> bool {
        matches!(self, Self::Held | Self::MembersUnreachable | Self::GateFailed)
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

    /// Returns the times at which resolved alerts stop flapping.
    pub(crate) fn settle_times(&self) -> impl Iterator<Item = Option<Timestamp>> {
        self.0.iter().map(RaisedAlert::settles_at)
    }

    pub(crate) fn is_firing(&self, key: &AlertKey) -> bool {
        self.0.iter().any(|raised| raised.key == *key && raised.until.is_none())
    }

    /// Raises the alerts that are not already firing, each with its text. A resolved alert that recurs gets a new start time.
    pub(crate) fn raise(&mut self, texts: BTreeMap<AlertKey, String>, labels: &OwnerLabels, now: Timestamp) {
        for (key, text) in texts {
            if self.is_firing(&key) {
                continue;
            }
            let ended_at = self.0.iter().find(|raised| raised.key == key).and_then(|raised| raised.until);
            let is_flapping = key.kind.may_be_hold() && ended_at.is_some_and(|until| now - until < FLAPPING_PERIOD);
            self.0.retain(|raised| raised.key != key);
            let labels = labels.clone();
            self.0.push(RaisedAlert { key, since: now, until: None, text: Some(text), labels, is_flapping });
        }
    }

    /// Resolves the alerts that are not in `firing`, and evicts the oldest resolved alerts.
    pub(crate) fn resolve_others(&mut self, firing: &BTreeSet<AlertKey>, now: Timestamp) {
        for raised in self.0.iter_mut().filter(|raised| raised.until.is_none() && !firing.contains(&raised.key)) {
            raised.until = Some(now);
            raised.text = None;
        }
        for raised in self.0.iter_mut().filter(|raised| raised.settles_at().is_some_and(|at| at <= now)) {
            raised.is_flapping = false;
        }
        // The firing alerts come first, and then the resolved ones, oldest first.
        self.0.sort_by_key(|raised| (raised.until, raised.since));
        let first_resolved = self.0.partition_point(|raised| raised.until.is_none());
        let first_kept = self.0.len().saturating_sub(MAX_RESOLVED).max(first_resolved);
        self.0.drain(first_resolved..first_kept);
    }
}
