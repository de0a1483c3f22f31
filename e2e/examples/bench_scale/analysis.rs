//! The cost of measuring every member's success rate on a real Prometheus during a pause.

use anyhow::Result;
use crds::{ActionKind, Phase};
use e2e::playground::fakes::Behavior;
use e2e::playground::{ALL_MEMBERS, Options};
use serde_json::json;

use crate::fleet::Fleet;
use crate::meter::print_row;
use crate::options::Arguments;
use crate::rollouts::{GATE_PAUSE, LONG_PAUSE, payload};

/// The workload that has traffic before its first rollout.
const NAME: &str = "checkout";
/// The default measurement interval.
const INTERVAL_SECONDS: f64 = 30.0;

pub async fn measure(arguments: &Arguments) -> Result<()> {
    let fleet = Fleet::start(arguments.clone(), Options::with_prometheus).await?;
    // Matching the member by regex prevents batching.
    let per_member = json!({"successRate": {
        "good": r#"sum(increase(http_requests_total{cluster=~"{{cluster}}",code!~"5.."}[{{window}}]))"#,
        "total": r#"sum(increase(http_requests_total{cluster=~"{{cluster}}"}[{{window}}]))"#,
    }});
    for (label, version, analysis) in [("batched", "v2", None), ("per-member", "v3", Some(per_member))] {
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
            let before = count_queries(&fleet).await?;
            let usage = fleet.measure_window().await;
            let queries = (count_queries(&fleet).await? - before) * INTERVAL_SECONDS / usage.seconds;
            print_row(&format!("analysis, {label} queries"), format!("{usage}; {queries:.0} queries per round"));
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

async fn count_queries(fleet: &Fleet) -> Result<f64> {
    let metrics = fleet.playground.metrics(&fleet.playground.leader().await?.id.unwrap_or_default()).await?;
    let lines = metrics.lines().filter(|line| line.starts_with("clusterrollout_controller_prometheus_queries_total"));
    Ok(lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum())
}
