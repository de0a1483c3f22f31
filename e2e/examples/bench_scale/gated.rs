//! Two releases of every service with the default gate, of which a limited number is in progress at a time.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use crds::{Phase, Verdict};
use e2e::playground::fakes::Behavior;
use e2e::playground::{ALL_MEMBERS, Rule};
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::fleet::Fleet;
use crate::meter::print_row;
use crate::options::Arguments;
use crate::proxy::{HttpResponse, Proxy, Query, Upstream};
use crate::rollouts::{SERVICE_PREFIX, service_name};

/// The number of rollouts that are in progress at a time.
const IN_PROGRESS: usize = 100;
/// The pause of each release, and the interval of its gate, in seconds. With the default of 30s, the phase would take
/// an hour. A round has the same queries and samples with either.
const PAUSE_SECONDS: u32 = 15;
const INTERVAL_SECONDS: u32 = 5;
/// The time for which Prometheus scrapes real data. It is longer than the pause, so that every range of a gate is full.
const RECORDING: Duration = Duration::from_secs(30);
/// The workload that every fake has traffic for.
const RECORDED_WORKLOAD: &str = "checkout";
/// The size at which the stored answers are discarded. Queries differ in their windows and batches, so their number has no bound.
const MAX_ANSWER_BYTES: usize = 256 * 1024 * 1024;

pub async fn measure(arguments: &Arguments) -> Result<()> {
    let (fleet, proxy) = Proxy::start_fleet(arguments.clone()).await?;
    let source = Arc::new(FakeSource::record(&fleet).await?);
    let shared = Arc::clone(&source);
    proxy.serve(move |upstream, query| Arc::clone(&shared).answer(upstream, query));
    for (label, version) in [("first", "v2"), ("second", "v3")] {
        let phase = async {
            let meter = fleet.meter();
            let releases = futures::stream::iter(0..arguments.rollouts.get());
            releases
                .map(|index| release(&fleet, index, version))
                .buffer_unordered(IN_PROGRESS)
                .try_collect::<()>()
                .await?;
            let queries = source.queries.swap(0, Ordering::Relaxed);
            print_row(&format!("default gate, {label} release"), format!("{}; {queries} queries", meter.read()));
            Ok(())
        };
        fleet.supervise(phase).await?;
    }
    fleet.settle().await;
    print_row("default gate, idle afterward", fleet.measure_window().await);
    fleet.keep_if_requested().await;
    Ok(())
}

/// Releases a version of one service, and waits until it has succeeded. Fails if its gate passed no metric.
async fn release(fleet: &Fleet, index: usize, version: &str) -> Result<()> {
    let analysis = json!({"interval": INTERVAL_SECONDS});
    fleet.apply_service(index, version, Some(&analysis), PAUSE_SECONDS).await?;
    // A hundred waiters that poll all the time would take a core from the controller.
    let name = service_name(index);
    while fleet.ledger().count(&name, version) < fleet.arguments.selected() {
        sleep(Duration::from_secs(1)).await;
    }
    sleep(Duration::from_secs(PAUSE_SECONDS.into())).await;
    while !fleet.has_phase(&name, Phase::Succeeded).await? {
        sleep(Duration::from_secs(1)).await;
    }
    let gate = fleet.rollouts().get(&name).await?.status.and_then(|status| status.gate);
    let verdict = gate.as_ref().and_then(|gate| gate.verdict);
    ensure!(verdict == Some(Verdict::Pass), "{name} succeeded without passing a metric: {gate:?}");
    Ok(())
}

/// Stands in for a Prometheus that has every service on every member. A real one evaluates each distinct query once, for
/// [`RECORDED_WORKLOAD`] and at a fixed time. Sample times are shifted, so that the data is never late.
struct FakeSource {
    /// The fixed time, in seconds since the epoch.
    time: f64,
    answers: Mutex<Answers>,
    queries: AtomicUsize,
}

impl FakeSource {
    /// Lets Prometheus scrape healthy traffic, and then stops the simulation.
    async fn record(fleet: &Fleet) -> Result<Self> {
        let behavior =
            Behavior { frozen_traffic: true, delay_millis: fleet.arguments.delay_millis, ..Behavior::default() };
        fleet.playground.fakes().set_behaviors(&[(ALL_MEMBERS, behavior)]).await?;
        let healthy = Rule { rps: Some(1000.0), error_permille: Some(0.0), ..Rule::NONE };
        fleet.playground.set_traffic_rules(&[(ALL_MEMBERS, healthy)])?;
        sleep(RECORDING).await;
        let time = (jiff::Timestamp::now().as_second() - 1) as f64;
        fleet.playground.set_traffic_rules(&[(ALL_MEMBERS, Rule { silent: Some(true), ..Rule::NONE })])?;
        Ok(Self { time, answers: Mutex::default(), queries: AtomicUsize::new(0) })
    }

    async fn answer(self: Arc<Self>, upstream: Upstream, query: Query) -> HttpResponse {
        self.queries.fetch_add(1, Ordering::Relaxed);
        let (status, body) = self.evaluate(&upstream, &query.text).await;
        (status, shift_sample_times(&query, &body, self.time).unwrap_or(body))
    }

    async fn evaluate(&self, upstream: &Upstream, text: &str) -> HttpResponse {
        let query = Query { time: self.time.to_string(), text: rename_services(text) };
        if let Some(known) = self.answers.lock().by_query.get(&query.text) {
            return known.clone();
        }
        let answer = upstream.send(&query).await;
        if answer.0.is_success() {
            self.answers.lock().insert(query.text, answer.clone());
        }
        answer
    }
}

/// The answers of the real Prometheus.
#[derive(Default)]
struct Answers {
    by_query: HashMap<String, HttpResponse>,
    bytes: usize,
}

impl Answers {
    fn insert(&mut self, query: String, answer: HttpResponse) {
        if self.bytes >= MAX_ANSWER_BYTES {
            *self = Self::default();
        }
        self.bytes += query.len() + answer.1.len();
        self.by_query.insert(query, answer);
    }
}

/// Shifts the sample times in a response from `evaluated_at` to the time of the query. Returns `None` if it has no such times.
///
/// The gate waits until the latest sample reaches the time that it measures (rule 95). Each of its queries with `timestamp` returns
/// seconds since the epoch.
fn shift_sample_times(query: &Query, body: &str, evaluated_at: f64) -> Option<String> {
    if !query.text.contains("timestamp(") {
        return None;
    }
    let shift = query.time.parse::<f64>().ok()? - evaluated_at;
    let mut response: Value = serde_json::from_str(body).ok()?;
    for series in response.pointer_mut("/data/result")?.as_array_mut()? {
        let value = series.pointer_mut("/value/1")?;
        let time: f64 = value.as_str()?.parse().ok()?;
        *value = (time + shift).to_string().into();
    }
    Some(response.to_string())
}

/// Replaces the name of every service in a query with [`RECORDED_WORKLOAD`].
fn rename_services(query: &str) -> String {
    let mut parts = query.split(SERVICE_PREFIX);
    let mut renamed = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        renamed += RECORDED_WORKLOAD;
        renamed += part.trim_start_matches(|character: char| character.is_ascii_digit());
    }
    renamed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_answers_are_bounded() {
        let mut answers = Answers::default();
        answers.insert("old".to_owned(), HttpResponse::default());
        answers.bytes = MAX_ANSWER_BYTES;
        answers.insert("new".to_owned(), HttpResponse::default());
        assert_eq!((answers.by_query.len(), answers.bytes), (1, 3));
    }

    #[test]
    fn sample_times_move_with_the_query() {
        let vector = |time: &str| json!({"data": {"result": [{"metric": {"cluster": "a"}, "value": [1000, time]}]}});
        let shift = |text: &str| {
            let query = Query { time: "1060".to_owned(), text: text.to_owned() };
            shift_sample_times(&query, &vector("998.5").to_string(), 1000.0)
        };
        assert_eq!(shift("max(timestamp(up))"), Some(vector("1058.5").to_string()));
        assert_eq!(shift("sum(increase(http_requests_total[2m]))"), None);
    }
}
