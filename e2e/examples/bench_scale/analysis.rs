//! The cost of measuring every member's success rate on a real Prometheus during a pause.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use crds::{ActionKind, Phase};
use e2e::playground::ALL_MEMBERS;
use e2e::playground::fakes::Behavior;
use parking_lot::Mutex;
use serde_json::json;

use crate::fleet::Fleet;
use crate::meter::print_row;
use crate::options::Arguments;
use crate::proxy::{Proxy, Query};
use crate::rollouts::{GATE_PAUSE, LONG_PAUSE, payload};

/// The workload that has traffic before its first rollout.
const NAME: &str = "checkout";
/// The default measurement interval.
const INTERVAL_SECONDS: f64 = 30.0;

pub async fn measure(arguments: &Arguments) -> Result<()> {
    let (fleet, proxy) = Proxy::start_fleet(arguments.clone()).await?;
    let log = Arc::<Mutex<Vec<Query>>>::default();
    let received = Arc::clone(&log);
    proxy.serve(move |upstream, query| {
        received.lock().push(query.clone());
        async move { upstream.send(&query).await }
    });
    fleet.supervise(wait_for_baselines(&fleet)).await?;
    // Matching the member by regex prevents batching.
    let per_member = json!({"successRate": {
        "good": r#"sum(increase(http_requests_total{cluster=~"{{cluster}}",code!~"5.."}[{{window}}]))"#,
        "total": r#"sum(increase(http_requests_total{cluster=~"{{cluster}}"}[{{window}}]))"#,
    }});
    for (label, version, analysis) in [("default gate", "v2", None), ("per-member queries", "v3", Some(per_member))] {
        let mut spec = payload(NAME, version, 0);
        spec["clusterSelector"] = json!({"matchLabels": {"fake": "true"}});
        if let Some(analysis) = analysis {
            spec["analysis"] = analysis;
        }
        let phase = async {
            fleet.apply(NAME, spec, LONG_PAUSE).await?;
            fleet.wait_for_version(NAME, version, arguments.members.get()).await;
            fleet.wait_for_phase(NAME, Phase::Verifying).await?;
            fleet.settle().await;
            log.lock().clear();
            let usage = fleet.measure_window().await;
            let load = describe_load(&log.lock(), usage.seconds);
            print_row(&format!("analysis, {label}"), format!("{usage}; {load}"));
            fleet.request_action(NAME, ActionKind::Abort).await?;
            fleet.wait_for_phase(NAME, Phase::RolledBack).await
        };
        fleet.supervise(phase).await?;
    }
    fleet.supervise(measure_gated_services(&fleet)).await?;
    fleet.keep_if_requested().await;
    Ok(())
}

/// Rolls out all services, each with a gate on every member, and again with the gate required by a policy. They all
/// read the metrics of [`NAME`].
async fn measure_gated_services(fleet: &Fleet) -> Result<()> {
    let analysis = json!({"successRate": {
        "good": r#"sum(increase(http_requests_total{cluster="{{cluster}}",workload="checkout",code!~"5.."}[{{window}}]))"#,
        "total": r#"sum(increase(http_requests_total{cluster="{{cluster}}",workload="checkout"}[{{window}}]))"#,
    }});
    // Nothing reads the services' own series. Simulating and scraping 200,000 of them would take one of two cores.
    let behavior = Behavior { frozen_traffic: true, delay_millis: fleet.arguments.delay_millis, ..Behavior::default() };
    fleet.playground.fakes().set_behaviors(&[(ALL_MEMBERS, behavior)]).await?;
    let meter = fleet.meter();
    fleet.apply_gated_services("v2", Some(&analysis), GATE_PAUSE).await?;
    fleet.wait_for_services("v2").await?;
    print_row("rollout to all with a 60s gate: Succeeded", meter.read());
    Ok(())
}

/// Waits until all members have served enough requests for a baseline, without which the gate sends fewer queries.
async fn wait_for_baselines(fleet: &Fleet) -> Result<()> {
    let query = format!(r#"sum by (cluster) (increase(http_requests_total{{workload="{NAME}"}}[10m])) > 500"#);
    fleet.waiting_for.replace("enough requests for a baseline".to_owned());
    while fleet.playground.prometheus()?.query(&query).await?.len() < fleet.arguments.members.get() {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}

/// Returns the number of selectors. Each has one matcher for the cluster.
fn count_selectors(query: &Query) -> usize {
    query.text.matches("cluster=").count()
}

fn list_clusters(query: &Query) -> impl Iterator<Item = &str> {
    let matcher = query.text.split_once("cluster=").and_then(|(_, rest)| rest.split('"').nth(1));
    matcher.into_iter().flat_map(|names| names.split('|'))
}

/// Describes the queries of `seconds`. The numbers per batch depend neither on how many rounds those included, nor on how the
/// members were divided into batches.
fn describe_load(log: &[Query], seconds: f64) -> String {
    let measurements: BTreeSet<_> =
        log.iter().flat_map(|query| list_clusters(query).map(|cluster| (&query.time, cluster))).collect();
    let per_round =
        |weight: fn(&Query) -> usize| log.iter().map(weight).sum::<usize>() as f64 * INTERVAL_SECONDS / seconds;
    let per_batch = |weight: fn(&Query) -> usize| {
        log.iter().map(|query| weight(query) * list_clusters(query).count()).sum::<usize>() as f64
            / measurements.len() as f64
    };
    format!(
        "{:.0} queries with {:.0} selectors per round, {:.1} with {:.1} per batch",
        per_round(|_| 1),
        per_round(count_selectors),
        per_batch(|_| 1),
        per_batch(count_selectors)
    )
}
