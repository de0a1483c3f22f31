//! Checks with a real OpenTelemetry Collector that a run is one trace, from the controller's decision to the members.
//!
//! Run with `make test-others`, which builds the collector.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use std::path::Path;

use common::{TIMEOUT, V2, V3, apply, rollout, start_fleet, stop_fleet, wait_for_phase};
use crds::{Phase, trace_id};
use e2e::assets::{Assets, Tool};
use e2e::harness::{TestDir, wait_for};
use e2e::part::{Part, Readiness};
use e2e::playground::Options;
use e2e::ports::Port;
use e2e::process::Launch;
use e2e::progress::Progress;

const CONFIG: &str = "
receivers: {otlp: {protocols: {grpc: {endpoint: 'ADDRESS'}}}}
exporters: {debug: {verbosity: detailed}}
service:
  telemetry: {metrics: {level: none}}
  pipelines: {traces: {receivers: [otlp], exporters: [debug]}}
";

fn read(file: &Path) -> String {
    std::fs::read_to_string(file).unwrap_or_default()
}

/// Splits the collector's log into one text block per span.
fn spans(log: &str) -> Vec<&str> {
    log.split("\nSpan #").skip(1).collect()
}

/// Returns the value of a line such as `    Name           : decide`.
fn span_field<'a>(span: &'a str, name: &str) -> &'a str {
    let line = span.lines().find_map(|line| line.trim().strip_prefix(name)?.trim_start().strip_prefix(": "));
    line.unwrap_or_default().trim()
}

#[tokio::test(flavor = "multi_thread")]
async fn run_is_one_trace_and_survives_collector_outage() {
    let dir = TestDir::new("collector").unwrap();
    let assets = Assets::ensure(&[Tool::Otelcol], &Progress::stderr()).await.unwrap();
    let port = Port::reserve().unwrap();
    let address = format!("127.0.0.1:{}", port.number());
    let config = dir.path().join("collector.yaml");
    std::fs::write(&config, CONFIG.replace("ADDRESS", &address)).unwrap();
    let launch = Launch::new(assets.path(Tool::Otelcol)).arg(format!("--config=file:{}", config.display()));
    let logs = dir.path().join("collector");
    std::fs::create_dir(&logs).unwrap();
    let collector = Part::new("collector", launch, &logs, Readiness::Immediate);
    collector.start().await.unwrap();

    let playground = start_fleet(Options { collector: Some(address), ..Options::new(dir.path(), 2, 1) }).await;
    let strategy = "{canary: {steps: [{setWeight: 50, pause: 2}], soak: 1}}";
    let checkout = |image| rollout("checkout", "clusterSelector: {matchLabels: {env: prod}}", image, strategy);
    apply(&playground, &checkout(V2)).await;
    wait_for_phase(&playground, "checkout", Phase::Succeeded).await;
    let kubectl = playground.kubectl();
    let uid = kubectl.ok(&["get", "csro", "checkout", "-o=jsonpath={.metadata.uid}"]).await.unwrap();
    let trace = trace_id(&uid, 1);

    let log = logs.join("collector.log");
    // A publicly reachable API server starts its own trace and links to the caller's.
    let is_api_server_span =
        |span: &str| span_field(span, "Name").starts_with("PATCH /apis/apps/v1/") && span.contains(&trace);
    wait_for("the complete trace", TIMEOUT, || async {
        let text = read(&log);
        let all = spans(&text);
        let in_trace: Vec<&str> = all.iter().copied().filter(|span| span_field(span, "Trace ID") == trace).collect();
        let names: Vec<&str> = in_trace.iter().map(|span| span_field(span, "Name")).collect();
        let expected = ["checkout, run 1", "decide", "assign", "accept", "apply", "report"];
        let missing_spans: Vec<&&str> = expected.iter().filter(|name| !names.contains(name)).collect();
        let reports_linked = all.iter().any(|span| span_field(span, "Name") == "send reports" && span.contains(&trace));
        let api_server_linked = all.iter().any(|span| is_api_server_span(span));
        if missing_spans.is_empty() && reports_linked && api_server_linked {
            return Ok(Ok(()));
        }
        Ok(Err(format!("missing {missing_spans:?}, reports linked: {reports_linked}, API server linked: {api_server_linked}; found {names:?}")))
    })
    .await
    .unwrap();
    for component in ["controller-1", "member-1-agent", "member-2-agent"] {
        let text = read(&dir.path().join("logs").join(format!("{component}.log")));
        assert!(text.contains(&trace), "the log of {component} does not contain the trace ID");
    }

    collector.stop().await;
    apply(&playground, &checkout(V3)).await;
    wait_for_phase(&playground, "checkout", Phase::Succeeded).await;
    stop_fleet(playground).await;
}
