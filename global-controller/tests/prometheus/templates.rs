//! Tests the verdicts of `examples/templates` on a real Prometheus with backfilled series.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use crds::{QueryResult, Verdict};
use e2e::assets::{Assets, Tool};
use e2e::harness::TestDir;
use e2e::progress::Progress;
use e2e::prometheus::{Prometheus, PrometheusSetup};
use global_controller::analysis::Sources;
use rollout_core::{GateSettings, Rule};
use serde::Deserialize;
use serde_json::Value;

use super::common::{config, run_query, sources, values};

/// The Unix time at which `run_query` evaluates.
pub const END: usize = 1_700_000_000;
/// The time between samples, in seconds. It exceeds Prometheus's lookback, so an omitted sample is an absent series.
const STEP: usize = 360;

/// The cases of one template. `templates.yaml` describes the format.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Suite {
    template: String,
    metric: String,
    labels: String,
    cases: Vec<Case>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    name: String,
    verdict: Verdict,
    up: Option<String>,
    series: Vec<(String, String)>,
}

#[tokio::test(flavor = "multi_thread")]
async fn shipped_templates_pass_only_on_healthy_series() {
    let suites: Vec<Suite> = crds::yaml::from_str(include_str!("templates.yaml")).unwrap();
    let templates = e2e::repository().join("examples/templates");
    let shipped: BTreeSet<_> = std::fs::read_dir(&templates).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert_eq!(shipped, suites.iter().map(|suite| templates.join(&suite.template)).collect());

    let dir = TestDir::new("templates").unwrap();
    let prometheus = start_backfilled(&dir, &to_open_metrics(&suites)).await;
    let sources = sources(config(prometheus.url()));
    for suite in &suites {
        let text = std::fs::read_to_string(templates.join(&suite.template)).unwrap();
        let template: Value = crds::yaml::from_str(&text).unwrap();
        for case in &suite.cases {
            let (verdict, detail) = measure(&sources, &template["spec"], &case.name).await;
            assert_eq!(verdict, case.verdict, "{}, {}: {detail}", suite.template, case.name);
        }
    }
}

fn to_open_metrics(suites: &[Suite]) -> String {
    let mut text = String::new();
    for Suite { template, metric, labels, cases } in suites {
        for Case { name, up, series, .. } in cases {
            let target = format!(r#"job="{template}",instance="{name}""#);
            let up = (format!("up{{{target}}}"), up.as_deref().unwrap_or("1 1 1 1"));
            let series =
                series.iter().map(|(own, samples)| (format!("{metric}{{{target},{labels},{own}}}"), samples.as_str()));
            for (series, samples) in series.chain([up]) {
                for (index, value) in samples.split(' ').enumerate().filter(|(_, value)| *value != "_") {
                    writeln!(text, "{} {value} {}", series.replace('$', name), END - (3 - index) * STEP).unwrap();
                }
            }
        }
    }
    text + "# EOF\n"
}

pub async fn start_backfilled(test_dir: &TestDir, samples: &str) -> Prometheus {
    let assets = Assets::ensure(&[Tool::Prometheus, Tool::Promtool], &Progress::stderr()).await.unwrap();
    let dir = test_dir.path();
    std::fs::write(dir.join("samples"), samples).unwrap();
    let mut promtool = tokio::process::Command::new(assets.path(Tool::Promtool));
    promtool.args(["tsdb", "create-blocks-from", "openmetrics", "samples", "data"]).current_dir(dir);
    let output = promtool.output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    let prometheus =
        Prometheus::prepare(&assets, &PrometheusSetup { dir, logs: dir, targets: &[], web: None }).unwrap();
    prometheus.part().start().await.unwrap();
    prometheus
}

/// Measures the workload `checkout` in `namespace`, with the default arguments.
async fn measure(sources: &Sources, spec: &Value, namespace: &str) -> (Verdict, String) {
    let render = |text: &Value| {
        let mut text = text.as_str().unwrap().to_owned();
        for argument in spec["args"].as_array().unwrap() {
            let placeholder = format!("{{{{args.{}}}}}", argument["name"].as_str().unwrap());
            text = text.replace(&placeholder, argument["value"].as_str().unwrap());
        }
        text.replace("{{namespace}}", namespace)
            .replace("{{workload}}", "checkout")
            .replace("{{cluster}}", "east")
            .replace("{{window}}", &format!("{}s", 3 * STEP))
    };
    let (rule, queries) = if let Some(rate) = spec.get("successRate") {
        let (good, total, defaults) =
            (render(&rate["good"]), render(&rate["total"]), GateSettings::default().success_rate);
        let rule = Rule::SuccessRate {
            good: good.parse().unwrap(),
            total: total.parse().unwrap(),
            minimum: render(&rate["minimum"]).parse().unwrap(),
            min_requests: defaults.min_requests,
        };
        (rule, vec![good, total])
    } else {
        let (query, condition) = (render(&spec["metrics"][0]["query"]), render(&spec["metrics"][0]["condition"]));
        (Rule::Values { query: query.parse().unwrap(), condition: condition.parse().unwrap() }, vec![query])
    };
    let mut results = Vec::new();
    for query in queries {
        results.push(QueryResult::Values(values(&run_query(sources, &query).await)));
    }
    rollout_core::measure_once(rule, &results)
}
