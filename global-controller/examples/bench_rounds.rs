//! Benchmarks the controller's cost of one measurement round, with batched queries and with one query per member.
//!
//! Run it with `make bench-rounds`. A real Prometheus scrapes counters for all members every second. Rounds run back to
//! back and use the default success rate, which takes two queries per member. CPU time covers only the querying thread,
//! not Prometheus or the exporter. The last column is the share of one core at one round per 30 seconds.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::cast_precision_loss)]

#[allow(dead_code)] // Some helpers are only used by the tests.
#[path = "../tests/prometheus/common.rs"]
mod common;
#[path = "../tests/prometheus/exporter.rs"]
mod exporter;

use std::time::{Duration, Instant};

use e2e::harness::TestDir;
use e2e::process::cpu_seconds;
use global_controller::SourceConfig;
use global_controller::analysis::{QueryMetrics, QueryOutput, SourceQuery, Sources, run_queries};
use rollout_core::{MEMBER_MARK, MemberPattern, Query};
use server_client::Secrets;

const FLEET_SIZES: [usize; 3] = [50, 500, 2000];
/// Number of rounds per measurement.
const ROUNDS: u32 = 10;
/// Time for Prometheus to collect enough samples to fill the query window.
const WARM_UP: Duration = Duration::from_secs(15);
/// Default interval between rounds, in seconds.
const ROUND_INTERVAL_SECONDS: f64 = 30.0;

const GOOD_QUERY: &str = r#"sum(increase(requests_total{cluster="$",code!~"5.."}[10s])) or vector(0)"#;
const TOTAL_QUERY: &str = r#"sum(increase(requests_total{cluster="$"}[10s]))"#;

/// The average cost of one round.
struct Cost {
    seconds: f64,
    cpu_seconds: f64,
    queries: f64,
}

fn main() {
    // The exporter has its own runtime, so that this thread's CPU time covers only the queries.
    let exporter_runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let query_runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    println!(
        "{:>8} {:>22} {:>10} {:>12} {:>14} {:>16}",
        "members", "mode", "queries", "s/round", "CPU ms", "% of a core"
    );
    for members in FLEET_SIZES {
        let dir = TestDir::new("rounds").unwrap();
        let prometheus = exporter_runtime.block_on(exporter::start_prometheus(&dir, members));
        std::thread::sleep(WARM_UP);
        let config = SourceConfig { retries: 2, ..common::config(prometheus.url()) };
        let sources_and_metrics = common::sources_with_metrics(config, Secrets::none());
        let batched = query_runtime.block_on(measure(&sources_and_metrics, members, true));
        let per_member = query_runtime.block_on(measure(&sources_and_metrics, members, false));
        for (mode, cost) in [("batched", &batched), ("per member", &per_member)] {
            println!(
                "{members:>8} {mode:>22} {:>10.0} {:>12.3} {:>14.1} {:>16.2}",
                cost.queries,
                cost.seconds,
                cost.cpu_seconds * 1000.0,
                100.0 * cost.cpu_seconds / ROUND_INTERVAL_SECONDS
            );
        }
        println!(
            "{members:>8} {:>22} {:>10.3} {:>12.3} {:>14.3}",
            "ratio",
            batched.queries / per_member.queries,
            batched.seconds / per_member.seconds,
            batched.cpu_seconds / per_member.cpu_seconds
        );
        exporter_runtime.block_on(prometheus.part().stop());
    }
}

async fn measure((sources, metrics): &(Sources, QueryMetrics), members: usize, batched: bool) -> Cost {
    let member_pattern = |template: &str, member: usize| MemberPattern {
        marked: template.replace('$', MEMBER_MARK).into(),
        value: exporter::member_name(member),
    };
    let query = |template: &str, member: usize| Query {
        target: rollout_core::QueryTarget::default(),
        check: None,
        count: None,
        wants_labels: false,
        text: template.replace('$', &exporter::member_name(member)).into(),
        member_pattern: batched.then(|| member_pattern(template, member)),
    };
    let queries: Vec<Query> =
        (0..members).flat_map(|member| [query(GOOD_QUERY, member), query(TOTAL_QUERY, member)]).collect();
    let thread_cpu_seconds = || cpu_seconds("thread-self").unwrap();
    let (started, cpu_seconds, queries_before) =
        (Instant::now(), thread_cpu_seconds(), metrics.success_count("central"));
    for _ in 0..ROUNDS {
        let at = i64::try_from(std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
        let requests: Vec<SourceQuery<'_>> =
            queries.iter().map(|query| SourceQuery { source: "central", tenant: "", query, at_millis: at }).collect();
        for result in run_queries(sources, &requests).await {
            assert!(matches!(result, QueryOutput::Vector(_)), "{result:?}");
        }
    }
    let rounds = f64::from(ROUNDS);
    Cost {
        seconds: started.elapsed().as_secs_f64() / rounds,
        cpu_seconds: (thread_cpu_seconds() - cpu_seconds) / rounds,
        queries: (metrics.success_count("central") - queries_before) as f64 / rounds,
    }
}
