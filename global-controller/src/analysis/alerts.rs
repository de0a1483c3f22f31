//! Reads the alerts that gates watch from the configured Alertmanagers (rule 27).
//!
//! The leader reads in rounds, while any run has an alert gate. A round sends each distinct query once, however many
//! rollouts have it. Only if that returns too much, it asks for the namespaces of each rollout, so that a flood of alerts in
//! one namespace blinds no gate of another. Readings are not stored: a new leader reads again before any gate passes.

mod client;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use rollout_core::{
    AlertQueries, AlertReading, AlertReadings, AlertmanagerAnswer, AlertmanagerProblem, FiringAlert, TimeDelta,
    Timestamp, alert_queries, awaits_alert_read,
};
use server_client::Secrets;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::client::{Client, Filter};
use crate::cache::bus::Notification;
use crate::cache::{Caches, SharedSettings};
use crate::common::clock;
use crate::config::AlertsConfig;

/// The time between two rounds. It delays the end of each pause, and the rollback for an alert.
const INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of concurrent requests to one Alertmanager. By default, it serves at least eight.
const MAX_CONCURRENT_READS: usize = 4;
/// Timeout of all queries to one Alertmanager together, so that no reading stays in use for long.
const QUERIES_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a query that has returned too much is sent only by namespace.
const FLOOD_PERIOD: Duration = Duration::from_mins(1);

/// The clients of the configured Alertmanagers.
pub(crate) struct Alertmanagers {
    settings: Arc<SharedSettings>,
    secrets: Secrets,
    /// The clients, and the configuration that they were built for.
    clients: Mutex<(AlertsConfig, Arc<[Client]>)>,
}

/// What a round passes on to the next.
#[derive(Default)]
struct Memory {
    readings: BTreeMap<Filter, AlertReading>,
    /// The filters that have returned too much, each with the time at which it is tried again.
    flooded: BTreeMap<Filter, Instant>,
}

impl Memory {
    /// Returns the filter that serves each query of a rollout.
    fn list_filters(&self, queries: &AlertQueries) -> impl Iterator<Item = Filter> {
        queries.iter().map(|(query, namespaces)| {
            let shared = Filter { query: query.clone(), namespaces: None };
            if self.flooded.contains_key(&shared) {
                Filter { namespaces: namespaces.clone(), ..shared }
            } else {
                shared
            }
        })
    }

    fn select_readings(&self, queries: &AlertQueries) -> AlertReadings {
        let find_reading = |filter: Filter| self.readings.get(&filter).map(|reading| (filter.query, reading.clone()));
        self.list_filters(queries).filter_map(find_reading).collect()
    }
}

impl Alertmanagers {
    pub fn new(settings: Arc<SharedSettings>, secrets: Secrets) -> Self {
        Self { settings, secrets, clients: Mutex::default() }
    }

    /// Returns new readings for the queries of one rollout.
    pub async fn read_once(&self, queries: &AlertQueries) -> AlertReadings {
        let mut memory = Memory::default();
        self.read_round(&[queries], &mut memory).await;
        memory.select_readings(queries)
    }

    /// Replaces the readings in `memory` with new ones for the queries of these rollouts.
    async fn read_round(&self, rollouts: &[&AlertQueries], memory: &mut Memory) {
        let now = Instant::now();
        memory.flooded.retain(|_, until| *until > now);
        let filters = rollouts.iter().flat_map(|queries| memory.list_filters(queries)).collect();
        let mut readings = self.read_filters(filters, &memory.readings).await;
        for (filter, reading) in &readings {
            if matches!(reading.problem, Some((_, AlertmanagerProblem::TooLarge { .. }))) {
                memory.flooded.entry(filter.clone()).or_insert(now + FLOOD_PERIOD);
            }
        }
        let filters = rollouts.iter().flat_map(|queries| memory.list_filters(queries));
        let narrower = filters.filter(|filter| !readings.contains_key(filter)).collect();
        readings.extend(self.read_filters(narrower, &memory.readings).await);
        memory.readings = readings;
    }

    async fn read_filters(
        &self,
        filters: BTreeSet<Filter>,
        previous: &BTreeMap<Filter, AlertReading>,
    ) -> BTreeMap<Filter, AlertReading> {
        let settings = self.settings.get();
        let config = &settings.alerts;
        if filters.is_empty() || config.alertmanagers.is_empty() {
            return BTreeMap::new();
        }
        let clients = self.current_clients(config);
        let at = clock::now();
        let by_client = join_all(clients.iter().map(|client| ask(client, &filters, config, at))).await;
        let mut by_client: Vec<_> = by_client.into_iter().map(Vec::into_iter).collect();
        let readings = filters.into_iter().map(|filter| {
            let answers = by_client.iter_mut().filter_map(Iterator::next).collect();
            let reading = AlertReading::merge(&filter.query, at, answers, previous.get(&filter));
            (filter, reading)
        });
        readings.collect()
    }

    fn current_clients(&self, config: &AlertsConfig) -> Arc<[Client]> {
        let mut cached = self.clients.lock();
        if cached.0 != *config {
            let clients = config.alertmanagers.iter().map(|receiver| Client::new(receiver, self.secrets.clone()));
            *cached = (config.clone(), clients.collect());
        }
        Arc::clone(&cached.1)
    }
}

/// Returns the answer of one Alertmanager to each filter, in a read that begins `at` a time.
async fn ask(
    client: &Client,
    filters: &BTreeSet<Filter>,
    config: &AlertsConfig,
    at: Timestamp,
) -> Vec<AlertmanagerAnswer> {
    let answer = |alerts: Vec<FiringAlert>, problem: Option<AlertmanagerProblem>| AlertmanagerAnswer {
        address: client.address.clone(),
        ha_group: config.ha_groups.get(&client.address).cloned(),
        alerts,
        problem,
    };
    // An Alertmanager that hangs costs one timeout, and not one for each filter.
    if let Err(problem) = client.read_start_time().await {
        return vec![answer(Vec::new(), Some(problem)); filters.len()];
    }
    let reads: Vec<_> = filters.iter().map(|filter| client.read_alerts(filter)).collect();
    let in_time = stream::iter(reads).buffered(MAX_CONCURRENT_READS).take_until(tokio::time::sleep(QUERIES_TIMEOUT));
    let mut results: Vec<_> = in_time.collect().await;
    let overdue = format!("the queries of all alert gates take over {}s", QUERIES_TIMEOUT.as_secs());
    results.resize(filters.len(), Err(AlertmanagerProblem::Failed(overdue)));
    // This comes last, so that it also shows a restart during the read.
    let status_problem = match client.read_start_time().await {
        Ok(started_at) => {
            let until = started_at + TimeDelta::from_duration(config.warm_up);
            (at < until).then_some(AlertmanagerProblem::WarmingUp { until })
        }
        Err(problem) => Some(problem),
    };
    let answers = results.into_iter().map(|result| match result {
        Ok(alerts) => answer(alerts, status_problem.clone()),
        Err(problem) => answer(Vec::new(), Some(problem)),
    });
    answers.collect()
}

/// Keeps the readings in the caches current while this replica is the leader.
pub(crate) async fn run(caches: Arc<Caches>, alertmanagers: Arc<Alertmanagers>, stop: CancellationToken) {
    let mut memory = Memory::default();
    let rounds = async {
        loop {
            refresh_readings(&caches, &alertmanagers, &mut memory).await;
            tokio::time::sleep(INTERVAL).await;
        }
    };
    stop.run_until_cancelled(rounds).await;
    caches.alerts.lock().clear();
}

/// Runs one round, and notifies the rollouts whose decisions it can change.
async fn refresh_readings(caches: &Caches, alertmanagers: &Alertmanagers, memory: &mut Memory) {
    let queries = list_queries(caches);
    alertmanagers.read_round(&queries.values().collect::<Vec<_>>(), memory).await;
    let current: BTreeMap<_, _> =
        queries.into_iter().map(|(uid, queries)| (uid, memory.select_readings(&queries))).collect();
    // The readings are published first. A pause that ends after the check below then finds them by itself.
    let mut previous = std::mem::replace(&mut *caches.alerts.lock(), current.clone());
    for (uid, readings) in current {
        let before = previous.remove(&uid).unwrap_or_default();
        if has_changed(&before, &readings) || awaits_read(caches, &uid, before) {
            caches.bus.send(Notification::Rollout { uid });
        }
    }
}

/// Returns the queries of each rollout that has any, by UID.
fn list_queries(caches: &Caches) -> BTreeMap<String, AlertQueries> {
    let uids: Vec<String> = caches.mirror.read().rollouts_watching_alerts().cloned().collect();
    let find_queries = |uid: &str| {
        let snapshot = caches.snapshot(uid, &caches.member_facts());
        alert_queries(&snapshot.state, &snapshot.inputs)
    };
    uids.into_iter()
        .filter_map(|uid| caches.catch_panic(&uid, || find_queries(&uid)).map(|found| (uid, found)))
        .collect()
}

fn has_changed(before: &AlertReadings, after: &AlertReadings) -> bool {
    let is_same = |(old, new): (&AlertReading, &AlertReading)| old.alerts == new.alerts && old.problem == new.problem;
    !before.keys().eq(after.keys()) || !before.values().zip(after.values()).all(is_same)
}

/// Returns whether a rollout has been waiting for newer readings than these.
fn awaits_read(caches: &Caches, uid: &str, readings: AlertReadings) -> bool {
    let check = || {
        let mut snapshot = caches.snapshot(uid, &caches.member_facts());
        snapshot.inputs.alerts = readings;
        awaits_alert_read(&snapshot.state, &snapshot.inputs)
    };
    caches.catch_panic(uid, check).unwrap_or(false)
}

#[cfg(test)]
#[path = "alerts/alerts_test.rs"]
mod tests;
