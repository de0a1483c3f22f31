//! Alerts that were received from an Alertmanager: which of them fail a gate, and whether alerting still works.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Basis, Judgement, OpenGate};
use crate::alerts::AlertKind;
use crate::{Inputs, Map, Millis, RolloutState, Run, words};

/// Label that names the alert.
const ALERTNAME: &str = "alertname";
/// Label that names a rollout.
const ROLLOUT: &str = "rollout";

/// An alert as it was last received from an Alertmanager.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HeardAlert {
    /// The labels that name the alert.
    pub labels: BTreeMap<String, String>,
    /// The time since which the alert fires.
    pub starts_at: Millis,
    /// The time until which the alert fired; none while it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Millis>,
    /// The time at which the alert was last received.
    pub heard_at: Millis,
}

/// Alerts by their fingerprints.
pub type HeardAlerts = Map<HeardAlert>;

/// The rule that says which alerts fail a gate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AlertRule {
    /// Labels that an alert must have.
    pub labels: BTreeMap<String, String>,
    /// The label that names the member.
    pub cluster_label: String,
    /// An alert that always fires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchdog: Option<WatchdogRule>,
}

/// An alert that always fires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WatchdogRule {
    /// The watchdog's name, as in its label `alertname`.
    pub alertname: String,
    /// Seconds without a notification after which the watchdog counts as silent.
    pub silent_seconds: u32,
}

impl HeardAlert {
    fn name(&self) -> &str {
        self.labels.get(ALERTNAME).map_or("", String::as_str)
    }

    fn fires(&self) -> bool {
        self.ended_at.is_none()
    }
}

impl AlertRule {
    /// True if an alert has the labels, and is neither the watchdog nor one of our own, which says what became of a
    /// rollout.
    fn matches(&self, alert: &HeardAlert) -> bool {
        let has = |(name, value): (&String, &String)| alert.labels.get(name) == Some(value);
        let watchdog = self.watchdog.as_ref().is_some_and(|watchdog| watchdog.alertname == alert.name());
        !watchdog && !AlertKind::is_name(alert.name()) && self.labels.iter().all(has)
    }
}

/// The failure of a run's gate by alerts; none without one. An alert about a member counts if it began after that
/// member was told to apply, and one about the rollout if it began after the run. An older alert may be what the run is
/// to repair (rule 29).
pub(super) fn alarm(run: &Run, state: &RolloutState, inputs: &Inputs) -> Option<Judgement> {
    let rule = run.gating.gate.as_ref().filter(|_| run.goes_forward())?.alerts.as_ref()?;
    let told: BTreeMap<&str, Millis> = state
        .begun()
        .iter()
        .filter(|name| state.stage_of(name).is_assigned())
        .filter_map(|name| Some((name.as_str(), state.members.get(name)?.told_at)))
        .collect();
    let (mut texts, mut members) = (Vec::new(), BTreeSet::new());
    let began = |alert: &&HeardAlert| alert.fires() && alert.starts_at >= run.started_at;
    for alert in inputs.alerts.values().filter(began).filter(|alert| rule.matches(alert)) {
        let since = |name: &String| told.get(name.as_str()).is_some_and(|told_at| alert.starts_at >= *told_at);
        let member = alert.labels.get(&rule.cluster_label).filter(|name| since(name));
        let ours = alert.labels.get(ROLLOUT).is_some_and(|name| *name == state.header.name);
        match member {
            Some(member) => {
                texts.push(format!("{} on {member}", alert.name()));
                members.insert(member.clone());
            }
            None if ours => texts.push(alert.name().to_owned()),
            None => {}
        }
    }
    let noun = if texts.len() == 1 { "alert fires" } else { "alerts fire" };
    let text = format!("{} {noun}: {}", texts.len(), words::list(&texts));
    (!texts.is_empty()).then(|| Judgement::failed(text, members, Basis::default()))
}

impl OpenGate<'_> {
    /// The message about updated members whose watchdog is overdue, so that alerts about them may be missed. A member
    /// without a watchdog of its own has the one that names no member.
    pub(super) fn silence(&self, state: &RolloutState, inputs: &Inputs) -> Option<String> {
        let rule = self.gate.alerts.as_ref()?;
        let watchdog = rule.watchdog.as_ref()?;
        let of = |member: Option<&str>| -> Vec<&HeardAlert> {
            let named = |alert: &&HeardAlert| alert.labels.get(&rule.cluster_label).map(String::as_str) == member;
            inputs.alerts.values().filter(|alert| alert.name() == watchdog.alertname).filter(named).collect()
        };
        let general = of(None);
        let silent: Vec<&str> = self
            .updated(state, inputs)
            .into_keys()
            .filter(|member| {
                let own = of(Some(member));
                let meant = if own.is_empty() { &general } else { &own };
                !meant.iter().any(|alert| alert.fires() && watchdog.falls_silent_at(alert) > inputs.now)
            })
            .collect();
        let (name, seconds) = (&watchdog.alertname, words::seconds(watchdog.silent_seconds.into()));
        (!silent.is_empty()).then(|| {
            format!(
                "alert {name} was not received for {seconds}, so other alerts may be missed: {}",
                words::list(&silent)
            )
        })
    }

    /// The time at which the next watchdog falls silent unless it is received again.
    pub(crate) fn watchdog_falls_silent(&self, inputs: &Inputs) -> Option<Millis> {
        let watchdog = self.gate.alerts.as_ref()?.watchdog.as_ref()?;
        let meant = inputs.alerts.values().filter(|alert| alert.name() == watchdog.alertname && alert.fires());
        meant.map(|alert| watchdog.falls_silent_at(alert)).filter(|at| *at > inputs.now).min()
    }
}

impl WatchdogRule {
    fn falls_silent_at(&self, alert: &HeardAlert) -> Millis {
        alert.heard_at + i64::from(self.silent_seconds) * 1000
    }
}
