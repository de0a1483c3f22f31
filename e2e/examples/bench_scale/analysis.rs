//! The cost of measuring every member's success rate on a real Prometheus during a pause.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use axum::Router;
use axum::http::header::CONTENT_TYPE;
use crds::{ActionKind, Phase};
use e2e::playground::fakes::Behavior;
use e2e::playground::{ALL_MEMBERS, Options};
use parking_lot::Mutex;
use serde_json::json;
use tokio::net::TcpListener;

use crate::fleet::Fleet;
use crate::meter::print_row;
use crate::options::Arguments;
use crate::rollouts::{GATE_PAUSE, LONG_PAUSE, payload};

/// The workload that has traffic before its first rollout.
const NAME: &str = "checkout";
/// The default measurement interval.
const INTERVAL_SECONDS: f64 = 30.0;

pub async fn measure(arguments: &Arguments) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let prometheus_proxy = Some(format!("http://{}", listener.local_addr()?));
    let fleet = Fleet::start(arguments.clone(), |options| Options { prometheus_proxy, ..options }.with_prometheus());
    let fleet = fleet.await?;
    let log = start_proxy(&fleet, listener)?;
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

/// A query that Prometheus has received.
struct LoggedQuery {
    /// The evaluation time, which identifies the round.
    time: String,
    text: String,
}

impl LoggedQuery {
    /// Returns the number of selectors. Each has one matcher for the cluster.
    fn selectors(&self) -> usize {
        self.text.matches("cluster=").count()
    }

    fn clusters(&self) -> impl Iterator<Item = &str> {
        let matcher = self.text.split_once("cluster=").and_then(|(_, rest)| rest.split('"').nth(1));
        matcher.into_iter().flat_map(|names| names.split('|'))
    }
}

/// Forwards the controller's queries to Prometheus, and returns their log.
fn start_proxy(fleet: &Fleet, listener: TcpListener) -> Result<Arc<Mutex<Vec<LoggedQuery>>>> {
    let log = Arc::<Mutex<Vec<LoggedQuery>>>::default();
    let upstream = format!("{}/api/v1/query", fleet.playground.prometheus()?.url());
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build()?;
    let received = Arc::clone(&log);
    let forward = move |form: String| {
        let url = reqwest::Url::parse(&format!("http://form/?{form}")).unwrap();
        let field = |wanted: &str| url.query_pairs().find(|(name, _)| name == wanted).unwrap().1.into_owned();
        received.lock().push(LoggedQuery { time: field("time"), text: field("query") });
        let request = client.post(&upstream).header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(form);
        async move {
            let response = request.send().await.unwrap();
            (response.status(), response.bytes().await.unwrap())
        }
    };
    tokio::spawn(axum::serve(listener, Router::new().fallback(forward)).into_future());
    Ok(log)
}

/// Describes the queries of `seconds`. The figures per batch depend neither on how many rounds those included, nor on how the
/// members were divided into batches.
fn describe_load(log: &[LoggedQuery], seconds: f64) -> String {
    let measurements: BTreeSet<_> =
        log.iter().flat_map(|query| query.clusters().map(|cluster| (&query.time, cluster))).collect();
    let per_round =
        |weight: fn(&LoggedQuery) -> usize| log.iter().map(weight).sum::<usize>() as f64 * INTERVAL_SECONDS / seconds;
    let per_batch = |weight: fn(&LoggedQuery) -> usize| {
        log.iter().map(|query| weight(query) * query.clusters().count()).sum::<usize>() as f64
            / measurements.len() as f64
    };
    format!(
        "{:.0} queries with {:.0} selectors per round, {:.1} with {:.1} per batch",
        per_round(|_| 1),
        per_round(LoggedQuery::selectors),
        per_batch(|_| 1),
        per_batch(LoggedQuery::selectors)
    )
}
