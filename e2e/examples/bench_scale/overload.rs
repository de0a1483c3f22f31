//! The default gate on a Prometheus with half the capacity that the gates need.
//!
//! A proxy first counts the queries of one round. It then serves half of what all gates need, by limiting its concurrency and adding
//! latency. It recognizes a round by the workload in a query and the evaluation time.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use crds::Phase;
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::fleet::Fleet;
use crate::meter::print_row;
use crate::options::Arguments;
use crate::proxy::{HttpResponse, Proxy, Query, Upstream};
use crate::rollouts::{LONG_PAUSE, payload, service_name};

/// With fewer rollouts, the proxy's latency would approach the timeout of a query.
const ROLLOUTS: NonZeroUsize = NonZeroUsize::new(80).unwrap();
/// The members of one batch cost the same number of queries, so a few suffice.
const MEMBERS: NonZeroUsize = NonZeroUsize::new(10).unwrap();
/// The queries that the proxy serves at once, which is one namespace's share of the default `maxConcurrent`.
const CONCURRENCY: usize = 8;
/// The default measurement interval.
const INTERVAL: Duration = Duration::from_secs(30);
/// The shortest baseline covers 30s. Without one, a round has no query for the duration.
const BASELINE_PERIOD: Duration = Duration::from_secs(35);
const OVERLOAD_DURATION: Duration = Duration::from_secs(130);
/// The workload whose round is counted while the others start. It has traffic before its first rollout.
const PROBE: &str = "checkout";
/// A version at which 10% of the requests fail.
const BAD_VERSION: &str = "v3-e100";

struct Throttle {
    permits: Semaphore,
    latency: Mutex<Duration>,
    /// By workload and evaluation time.
    rounds: Mutex<BTreeMap<(String, String), Round>>,
}

struct Round {
    started_at: Instant,
    answered: usize,
}

pub async fn measure(arguments: &Arguments) -> Result<()> {
    let arguments = Arguments { members: MEMBERS, rollouts: ROLLOUTS, selected: None, ..arguments.clone() };
    let (fleet, proxy) = Proxy::start_fleet(arguments).await?;
    let permits = Semaphore::new(CONCURRENCY);
    let throttle = Arc::new(Throttle { permits, latency: Mutex::default(), rounds: Mutex::default() });
    let shared = Arc::clone(&throttle);
    proxy.serve(move |upstream, query| forward(Arc::clone(&shared), upstream, query));
    fleet.supervise(open_gates(&fleet, &throttle)).await?;
    fleet.supervise(overload(&fleet, &throttle)).await?;
    fleet.keep_if_requested().await;
    Ok(())
}

/// Serves one query. If the controller gives up first, the query is not counted as answered.
async fn forward(throttle: Arc<Throttle>, upstream: Upstream, query: Query) -> HttpResponse {
    let mut workloads = (0..ROLLOUTS.get()).map(service_name).chain([PROBE.to_owned()]);
    let key = (workloads.find(|name| query.text.contains(name)).unwrap_or_default(), query.time.clone());
    throttle.rounds.lock().entry(key.clone()).or_insert(Round { started_at: Instant::now(), answered: 0 });
    let _permit = throttle.permits.acquire().await;
    let latency = *throttle.latency.lock();
    let (answer, ()) = tokio::join!(upstream.send(&query), sleep(latency));
    throttle.rounds.lock().entry(key).and_modify(|round| round.answered += 1);
    answer
}

/// Puts all services into a long pause, and lets the proxy record a round of the probe.
async fn open_gates(fleet: &Fleet, throttle: &Throttle) -> Result<()> {
    release(fleet, PROBE, "v2").await?;
    fleet.wait_for_phase(PROBE, Phase::Verifying).await?;
    throttle.rounds.lock().clear();
    // The first version creates the workloads, whose traffic is the baseline.
    fleet.apply_services("v1").await?;
    fleet.wait_for_services("v1").await?;
    sleep(BASELINE_PERIOD).await;
    fleet.apply_gated_services("v2", None, LONG_PAUSE).await?;
    fleet.wait_for_updates("v2", fleet.arguments.assignments()).await;
    for index in 0..ROLLOUTS.get() {
        fleet.wait_for_phase(&service_name(index), Phase::Verifying).await?;
    }
    fleet.wait_for_count("a round of the probe", 1, || count_per_round(throttle)).await;
    Ok(())
}

/// Returns the number of queries in a finished round of the probe, or 0 before the first.
fn count_per_round(throttle: &Throttle) -> usize {
    let rounds = throttle.rounds.lock();
    let finished =
        rounds.iter().filter(|((workload, _), round)| workload == PROBE && round.started_at.elapsed().as_secs() > 1);
    finished.map(|(_, round)| round.answered).max().unwrap_or(0)
}

async fn release(fleet: &Fleet, name: &str, version: &str) -> Result<()> {
    let mut spec = payload(name, version, 0);
    spec["clusterSelector"] = json!({"matchLabels": {"fake": "true"}});
    fleet.apply(name, spec, LONG_PAUSE).await
}

/// Halves the capacity just after a bad release has reached its members, and just before a good one needs its preflight.
async fn overload(fleet: &Fleet, throttle: &Throttle) -> Result<()> {
    let per_round = count_per_round(throttle);
    let needed = (per_round * ROLLOUTS.get()) as f64 / INTERVAL.as_secs_f64();
    let latency = Duration::from_secs_f64(CONCURRENCY as f64 / (needed / 2.0));
    let capacity = format!("{CONCURRENCY} at a time, {:.1} s each", latency.as_secs_f64());
    print_row(
        "overload: demand; capacity",
        format!("{per_round} queries per round, {needed:.1} per second; {capacity}"),
    );
    let [bad, good] = [0, 1].map(service_name);
    release(fleet, &bad, BAD_VERSION).await?;
    fleet.wait_for_version(&bad, BAD_VERSION, MEMBERS.get()).await;
    *throttle.latency.lock() = latency;
    throttle.rounds.lock().clear();
    let (started, before, meter) = (Instant::now(), scrape(fleet).await?, fleet.meter());
    let mut backlog = [0.0_f64; 2];
    let mut rolled_back_after = None;
    let mut released_at = None;
    let mut updated_after = None;
    fleet.waiting_for.replace("the end of the overload".to_owned());
    while started.elapsed() < OVERLOAD_DURATION {
        sleep(Duration::from_secs(2)).await;
        // By then, the first rounds are waiting.
        if released_at.is_none() && started.elapsed() > INTERVAL * 2 / 3 {
            release(fleet, &good, "v3").await?;
            released_at = Some(Instant::now());
        }
        if fleet.ledger().count(&bad, BAD_VERSION) == 0 {
            rolled_back_after.get_or_insert(started.elapsed());
        }
        if fleet.ledger().count(&good, "v3") > 0 {
            updated_after = updated_after.or(released_at.map(|at| at.elapsed()));
        }
        let metrics = scrape(fleet).await?;
        for (peak, name) in backlog.iter_mut().zip(["analysis_backlog_seconds", "analysis_backlog_rollouts"]) {
            *peak = peak.max(sum(&metrics, name, ""));
        }
    }
    let after = scrape(fleet).await?;
    let count =
        |label| sum(&after, "prometheus_queries_total", label) - sum(&before, "prometheus_queries_total", label);
    print_row("overload: queries that succeed", format!("{} of {}; {}", count("\"ok\""), count(""), meter.read()));
    print_rounds(throttle, per_round, &[bad, good, PROBE.to_owned()]);
    let describe =
        |after: Option<Duration>| after.map_or("no".to_owned(), |after| format!("after {} s", after.as_secs()));
    print_row("overload: bad release rolled back", describe(rolled_back_after));
    print_row("overload: new release passes its preflight", describe(updated_after));
    print_row("overload: good releases rolled back; on hold", count_harmed(fleet).await?);
    print_row("overload: peak backlog", format!("{:.0} s, {} rollouts", backlog[0], backlog[1]));
    Ok(())
}

/// Prints how many rounds got all their answers, and the time between those of one rollout.
fn print_rounds(throttle: &Throttle, per_round: usize, excluded: &[String]) {
    let mut complete: BTreeMap<&str, Vec<Instant>> = BTreeMap::new();
    let mut total = 0;
    let rounds = throttle.rounds.lock();
    for ((workload, _), round) in rounds.iter().filter(|((workload, _), _)| !excluded.contains(workload)) {
        let is_complete = round.answered >= per_round;
        // A later round may still be running.
        total += usize::from(is_complete || round.started_at.elapsed() > INTERVAL);
        if is_complete {
            complete.entry(workload).or_default().push(round.started_at);
        }
    }
    let count: usize = complete.values().map(Vec::len).sum();
    let never = ROLLOUTS.get() + 1 - excluded.len() - complete.len();
    print_row("overload: rounds that complete", format!("{count} of {total} sent; {never} rollouts had none"));
    let mut gaps: Vec<_> = complete.values().flat_map(|starts| starts.windows(2).map(|two| two[1] - two[0])).collect();
    gaps.sort();
    if let Some(longest) = gaps.last() {
        let median = gaps[gaps.len() / 2].as_secs();
        print_row(
            "overload: time between complete rounds",
            format!("median {median} s, longest {} s", longest.as_secs()),
        );
    }
}

/// Formats the numbers of good releases that were rolled back, and that are on hold.
async fn count_harmed(fleet: &Fleet) -> Result<String> {
    let mut phases = Vec::new();
    for index in 1..ROLLOUTS.get() {
        phases.extend(fleet.rollouts().get(&service_name(index)).await?.status.and_then(|status| status.phase));
    }
    let count = |wanted: &[Phase]| phases.iter().filter(|phase| wanted.contains(phase)).count();
    Ok(format!("{}; {}", count(&[Phase::RollingBack, Phase::RolledBack, Phase::Failed]), count(&[Phase::Holding])))
}

async fn scrape(fleet: &Fleet) -> Result<String> {
    fleet.playground.metrics(&fleet.playground.leader().await?.id.unwrap_or_default()).await
}

/// Returns the sum of the series of a controller metric whose labels contain `label`.
fn sum(metrics: &str, name: &str, label: &str) -> f64 {
    let prefix = format!("clusterrollout_controller_{name}{{");
    let lines = metrics.lines().filter(|line| line.starts_with(&prefix) && line.contains(label));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).fold(0.0, |sum, value| sum + value)
}
