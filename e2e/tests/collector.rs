//! One trace from the decision about a run to its end in the members, in a real OpenTelemetry Collector.
//!
//! `make test-others` runs this: it compiles the collector.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use std::path::Path;

use common::{PATIENCE, V2, V3, apply, down, rollout, until_phase, up};
use crds::{Phase, trace_id};
use e2e::assets::{Assets, Program};
use e2e::harness::{TestFolder, wait_for};
use e2e::part::{Part, Ready};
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

/// The spans in the collector's log, each as its lines.
fn spans(log: &str) -> Vec<&str> {
    log.split("\nSpan #").skip(1).collect()
}

/// The value of a line such as `    Name           : decide`.
fn field<'a>(span: &'a str, name: &str) -> &'a str {
    let line = span.lines().find_map(|line| line.trim().strip_prefix(name)?.trim_start().strip_prefix(": "));
    line.unwrap_or_default().trim()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_is_one_trace_over_all_programs_and_outlives_a_dead_collector() {
    let folder = TestFolder::new("collector").unwrap();
    let assets = Assets::ensure(&[Program::Otelcol], &Progress::stderr()).await.unwrap();
    let port = Port::take().unwrap();
    let address = format!("127.0.0.1:{}", port.number());
    let config = folder.path().join("collector.yaml");
    std::fs::write(&config, CONFIG.replace("ADDRESS", &address)).unwrap();
    let launch = Launch::new(assets.path(Program::Otelcol)).arg(format!("--config=file:{}", config.display()));
    let logs = folder.path().join("collector");
    std::fs::create_dir(&logs).unwrap();
    let collector = Part::new("collector", launch, &logs, Ready::AtOnce);
    collector.start().await.unwrap();

    let playground = up(Options { collector: Some(address), ..Options::new(folder.path(), 2, 1) }).await;
    let strategy = "{canary: {steps: [{setWeight: 50, pause: 2}], soakSeconds: 1}}";
    let checkout = |image| rollout("checkout", "clusterSelector: {matchLabels: {env: prod}}", image, strategy);
    apply(&playground, &checkout(V2)).await;
    until_phase(&playground, "checkout", Phase::Succeeded).await;
    let kubectl = playground.kubectl();
    let uid = kubectl.ok(&["get", "csro", "checkout", "-o=jsonpath={.metadata.uid}"]).await.unwrap();
    let trace = trace_id(&uid, 1);

    let log = logs.join("collector.log");
    // An API server that strangers may ask begins a trace of its own, and links it.
    let of_api_server = |span: &str| field(span, "Name").starts_with("PATCH /apis/apps/v1/") && span.contains(&trace);
    wait_for("the whole trace", PATIENCE, || async {
        let text = read(&log);
        let all = spans(&text);
        let ours: Vec<&str> = all.iter().copied().filter(|span| field(span, "Trace ID") == trace).collect();
        let names: Vec<&str> = ours.iter().map(|span| field(span, "Name")).collect();
        let wanted = ["checkout, run 1", "decide", "assign", "accept", "apply", "report"];
        let missing: Vec<&&str> = wanted.iter().filter(|name| !names.contains(name)).collect();
        let links = all.iter().any(|span| field(span, "Name") == "send reports" && span.contains(&trace));
        let linked = all.iter().any(|span| of_api_server(span));
        if missing.is_empty() && links && linked {
            return Ok(Ok(()));
        }
        Ok(Err(format!("missing {missing:?}, reports linked: {links}, API server linked: {linked}; found {names:?}")))
    })
    .await
    .unwrap();
    for program in ["controller-1", "member-1-agent", "member-2-agent"] {
        let text = read(&folder.path().join("logs").join(format!("{program}.log")));
        assert!(text.contains(&trace), "{program} doesn't name the trace");
    }

    collector.stop().await;
    apply(&playground, &checkout(V3)).await;
    until_phase(&playground, "checkout", Phase::Succeeded).await;
    down(playground).await;
}
