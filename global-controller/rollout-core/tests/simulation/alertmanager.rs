//! A simulated Alertmanager, and the leader's reads of it.

use std::collections::BTreeMap;

use rollout_core::{
    AlertQuery, AlertReading, AlertReadings, AlertmanagerAnswer, AlertmanagerProblem, FiringAlert, Inputs, Timestamp,
    alert_queries,
};

use super::{Simulation, secs};

#[derive(Clone, Default)]
pub struct Alertmanager {
    /// The firing alerts, under names that tests choose.
    pub alerts: BTreeMap<String, FiringAlert>,
    pub problem: Option<AlertmanagerProblem>,
    /// The readings that the leader has, if its reads have stalled. Otherwise it reads before every decision.
    pub stalled: Option<AlertReadings>,
}

impl Simulation {
    /// Sends Alertmanager an alert that started firing `seconds_ago`.
    pub fn fire_alert(&mut self, name: &str, labels: &[(&str, &str)], seconds_ago: i64) {
        let labels = labels.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let starts_at = self.now - secs(seconds_ago);
        let alert = FiringAlert { labels, starts_at, updated_at: self.now, ends_at: Timestamp::MAX };
        self.alertmanager.alerts.insert(name.to_owned(), alert);
    }

    pub fn resolve_alert(&mut self, name: &str) {
        self.alertmanager.alerts.remove(name).expect("the alert fires");
    }

    /// Makes one read now, and no more until `stalled` is cleared.
    pub fn stall_alert_reads(&mut self) {
        self.alertmanager.stalled = None;
        self.alertmanager.stalled = Some(self.inputs().alerts);
    }

    pub(super) fn read_alerts(&self, inputs: &Inputs) -> AlertReadings {
        let Alertmanager { alerts, problem, stalled } = &self.alertmanager;
        let read = |query: AlertQuery| {
            let address = "http://alertmanager:9093".to_owned();
            let alerts = alerts.values().filter(|alert| is_selected(&query, alert)).cloned().collect();
            let answer = AlertmanagerAnswer { address, ha_group: None, alerts, problem: problem.clone() };
            let reading = AlertReading::merge(&query, self.now, vec![answer], None);
            (query, reading)
        };
        stalled.clone().unwrap_or_else(|| alert_queries(&self.state, inputs).into_keys().map(read).collect())
    }
}

fn is_selected(query: &AlertQuery, alert: &FiringAlert) -> bool {
    match query {
        AlertQuery::Matching(labels) => labels.iter().all(|(name, value)| alert.labels.get(name) == Some(value)),
        AlertQuery::Watchdog(name) => alert.labels["alertname"] == *name,
    }
}
