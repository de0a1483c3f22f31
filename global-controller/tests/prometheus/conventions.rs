//! Tests which series the shipped queries select, on a real Prometheus.

use std::fmt::Write as _;

use crds::{MeasuredFrom, MeasuredWorkload, MetricConvention, QueryResult};
use e2e::harness::TestDir;
use global_controller::analysis::{SourceQuery, Sources, run_queries};
use rollout_core::{
    Instrumentation, MEMBER_MARK, MemberPattern, PodLabels, Query, Search, SearchQuery, Template, pod_name_pattern,
};

use super::common::{config, format_series, is_prometheus_2, run_query, sources, values};
use super::outcomes::{render, run_all};
use super::templates::{END, start_backfilled};

/// Each convention's counter, with the labels of a successful, a failed and an ignored series.
const SERIES: [(MetricConvention, &str, [&str; 3]); 5] = [
    (MetricConvention::Prometheus, "http_requests_total", ["code='404'", "code='503'", "status='500'"]),
    (
        MetricConvention::OpenTelemetry,
        "http_server_request_duration_seconds_count",
        [
            "http_response_status_code='200'",
            "http_response_status_code='500'",
            "http_response_status_code='200',http_route='/healthz'",
        ],
    ),
    (
        MetricConvention::Micrometer,
        "http_server_requests_seconds_count",
        ["status='200'", "status='500'", "status='200',uri='/actuator/health'"],
    ),
    (
        MetricConvention::Istio,
        "istio_requests_total",
        [
            "reporter='destination',response_code='200'",
            "reporter='destination',response_code='200',grpc_response_status='14'",
            "reporter='source',response_code='503'",
        ],
    ),
    (
        MetricConvention::Linkerd,
        "response_total",
        [
            "direction='inbound',classification='success'",
            "direction='inbound',classification='failure'",
            "direction='outbound',classification='failure'",
        ],
    ),
];

/// Workloads with similar names in one namespace, and the name of each one's pod.
const WORKLOADS: [(&str, &str, &str); 10] = [
    ("Deployment", "shop", "shop-7d9c8b6f54-x2k9p"),
    ("Deployment", "shop-api", "shop-api-7d9c8b6f5-x2k9p"),
    ("Rollout", "shop.api", "shop.api-7d9c8b6f5-x2k9p"),
    ("DaemonSet", "shop-db", "shop-db-x2k9p"),
    ("DaemonSet", "shop-worker", "shop-worker-x2k9p"),
    ("DaemonSet", "shop", "shop-x2k9p"),
    ("StatefulSet", "shop", "shop-1"),
    ("StatefulSet", "shop-1", "shop-1-0"),
    ("KnativeService", "shop", "shop-00002-deployment-7d9c8b6f54-x2k9p"),
    (
        "Deployment",
        "shop-with-a-name-so-long-that-the-hash-is-cut-off-x",
        "shop-with-a-name-so-long-that-the-hash-is-cut-off-x-7d9c8bx2k9p",
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn rule_26_each_convention_counts_only_the_requests_of_the_workload() {
    let mut text = String::new();
    for (_, counter, labels) in SERIES {
        for (.., pod) in WORKLOADS {
            for place in
                ["cluster='east',namespace='a'", "cluster='west',namespace='a'", "cluster='east',namespace='b'"]
            {
                for (labels, per_second) in labels.into_iter().zip([1, 2, 4]) {
                    for at in (END - 300..=END).step_by(30) {
                        writeln!(text, "{counter}{{{place},pod='{pod}',{labels}}} {} {at}", at * per_second).unwrap();
                    }
                }
            }
        }
    }
    // The first errors of a running pod count. Those from before a pod's first scrape may be failed readiness probes.
    for (pod, code, since) in [(0, 200, 300), (0, 500, 60), (1, 503, 60)] {
        for at in (END - since..=END).step_by(30) {
            writeln!(text, "http_requests_total{{cluster='east',namespace='a',pod='new-{pod}',code='{code}'}} 7 {at}")
                .unwrap();
        }
    }
    let dir = TestDir::new("conventions").unwrap();
    let prometheus = start_backfilled(&dir, &(text.replace('\'', "\"") + "# EOF\n")).await;
    let sources = sources(config(prometheus.url()));
    for (convention, ..) in SERIES {
        for (kind, name, _) in WORKLOADS {
            assert_eq!(
                count_requests(&sources, convention, kind, name).await,
                "120 of 360",
                "{convention:?} {kind} {name}"
            );
        }
    }
    assert_eq!(count_requests(&sources, MetricConvention::Prometheus, "StatefulSet", "new").await, "0 of 7");
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_82_median_duration_ignores_a_spike_and_minutes_without_requests() {
    let mut text = String::new();
    for (suffix, usual, spike) in [("count", 300, 300), ("sum", 30, 900)] {
        let mut total = 0;
        for at in (END - 900..=END).step_by(30) {
            total += match END - at {
                0..30 => spike,
                420.. => 0,
                _ => usual,
            };
            let labels = "cluster='east',namespace='a',pod='shop-0',code='200'";
            writeln!(text, "http_request_duration_seconds_{suffix}{{{labels}}} {total} {at}").unwrap();
        }
    }
    let dir = TestDir::new("median-duration").unwrap();
    let prometheus = start_backfilled(&dir, &(text.replace('\'', "\"") + "# EOF\n")).await;
    let sources = sources(config(prometheus.url()));
    let queries = Instrumentation::most_common(None).queries(MeasuredFrom::Hub);
    let mean = evaluate_window(&sources, &queries.duration, "600s", "StatefulSet", "shop").await;
    let median = evaluate_window(
        &sources,
        &Instrumentation::most_common(None).queries(MeasuredFrom::Hub).median_duration,
        "600s",
        "StatefulSet",
        "shop",
    )
    .await;
    assert_eq!(format!("{mean:.1?} {median:.3?}"), "[0.3] [0.100]");
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_28_restarts_are_counted_with_and_without_kube_state_metrics() {
    let mut text = String::new();
    let restarts = "kube_pod_container_status_restarts_total";
    let mut series = vec![
        (restarts, "crashing-0".to_owned(), [0, 1, 2, 3]),
        (restarts, "old-0".to_owned(), [9; 4]),
        (restarts, "large-0".to_owned(), [0, 1, 2, 3]),
    ];
    series.extend((1..40).map(|index| (restarts, format!("large-{index}"), [0; 4])));
    series.push(("http_requests_total", "crashing-0".to_owned(), [1, 2, 3, 4]));
    series.push(("http_requests_total", "bare-0".to_owned(), [9, 7, 5, 3]));
    for (name, pod, values) in series {
        for (at, value) in (END - 90..).step_by(30).zip(values) {
            writeln!(text, r#"{name}{{cluster="east",namespace="a",pod="{pod}"}} {value} {at}"#).unwrap();
        }
    }
    let dir = TestDir::new("restarts").unwrap();
    let prometheus = start_backfilled(&dir, &(text + "# EOF\n")).await;
    let sources = sources(config(prometheus.url()));
    let query = &Instrumentation::most_common(None).queries(MeasuredFrom::Hub).restarts;
    for (name, expected) in [("crashing", "3"), ("bare", "3"), ("old", "0"), ("large", "0")] {
        assert_eq!(count(&sources, query, "StatefulSet", name).await, expected, "{name}");
    }
}

/// Each file is the `/metrics` output of a real server after 6 successful requests of 50 ms, 3 client errors, 1 server error
/// and 5 probes. Here, it gets those requests every 120s.
#[tokio::test(flavor = "multi_thread")]
async fn rule_26_recorded_instrumentations_are_found_and_measured() {
    let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/prometheus/instrumentations");
    let (mut text, mut names) = (String::new(), Vec::new());
    for file in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        let name = file.file_stem().unwrap().to_str().unwrap().to_owned();
        let mut output = std::fs::read_to_string(&file).unwrap();
        if name == "grpc-go" {
            // The probes on an admin port can outnumber the calls.
            output += r#"http_requests_total{code="200",handler="/healthz"} 100"#;
        }
        for line in output.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let (series, value) = line.rsplit_once(' ').unwrap();
            let (metric, labels) = series
                .split_once('{')
                .map_or((series, ""), |(metric, rest)| (metric, rest.trim_end_matches([',', '}'])));
            let separator = if labels.is_empty() { "" } else { "," };
            // Prometheus Operator sets `endpoint` to the name of the port, which must not be taken for a probe's route.
            let labels = labels.replace("endpoint=", "exported_endpoint=");
            let labels = format!(r#"endpoint="metrics"{separator}{labels}"#);
            for (step, at) in (10..).zip((END - 600..=END).step_by(30)) {
                let value = value.parse::<f64>().unwrap() * f64::from(step) / 4.0;
                writeln!(text, r#"{metric}{{cluster="east",namespace="a",pod="{name}-0",{labels}}} {value} {at}"#)
                    .unwrap();
            }
        }
        names.push(name);
    }
    assert!(names.len() >= 8, "{names:?}");
    let dir = TestDir::new("instrumentations").unwrap();
    let prometheus = start_backfilled(&dir, &(text + "# EOF\n")).await;
    let sources = sources(config(prometheus.url()));
    for name in names {
        let run = async |template: &Template| evaluate(&sources, template, "StatefulSet", &name).await;
        let found = discover(&sources, Search::Common, &name).await;
        let queries = found.queries(MeasuredFrom::Hub);
        let mut counts = Vec::new();
        for template in [&queries.successful, &queries.good, &queries.total] {
            counts.push(run(template).await[0].round().to_string());
        }
        assert_eq!(counts, ["6", "9", "10"], "{name}: {found}");
        let mut earlier = Vec::new();
        for template in found.earlier_queries(MeasuredFrom::Hub, 120, 200) {
            earlier.push(run(&template).await[0]);
        }
        assert_eq!(
            earlier[..3].iter().map(|count| count.round()).collect::<Vec<_>>(),
            [9.0, 10.0, 6.0],
            "{name}: {found}"
        );
        assert!(run(&queries.current_rate).await[0] > 0.0, "{name}: {found}");
        let duration = run(&queries.duration).await[0];
        assert!((earlier[3] / duration - 1.0).abs() < 0.01, "{name}: {found} took {}s earlier", earlier[3]);
        // The requests to podinfo returned at once.
        let expected = if name == "podinfo" { 0.0..0.025 } else { 0.025..0.25 };
        assert!(expected.contains(&duration), "{name}: {found} took {duration}s");
        let slowdown = run(&found.slowdown_query(MeasuredFrom::Hub, 300, 200)).await[0];
        assert!((slowdown - 1.0).abs() < 0.01, "{name}: {found} slowed down by {slowdown}");
    }
}

/// Micrometer's timers as its Prometheus registry and the receivers of OTLP name them, each with its units per second.
const MICROMETER_TIMERS: [(&str, usize); 9] = [
    ("http_server_requests_milliseconds", 1000),
    ("http_server_requests", 1000),
    ("http.server.requests", 1000),
    ("http.server.requests_milliseconds", 1000),
    ("http.server.requests_seconds", 1),
    ("grpc_server_processing_duration_seconds", 1),
    ("grpc_server_processing_duration_milliseconds", 1000),
    ("grpc.server.processing.duration", 1000),
    ("grpc.server.processing.duration_milliseconds", 1000),
];

#[tokio::test(flavor = "multi_thread")]
async fn rule_26_micrometer_is_timed_in_seconds_and_without_streams() {
    // The labels of a series, with its requests and their seconds per scrape.
    let http = [("status='200',uri='/cart'", 200, 10), ("status='200',uri='/actuator/health'", 100, 1)];
    let grpc = [
        ("statusCode='OK',methodType='UNARY'", 200, 10),
        ("statusCode='OK',methodType='SERVER_STREAMING'", 1, 60),
        ("statusCode='OK',methodType='BIDI_STREAMING'", 1, 60),
    ];
    let has_dotted_names = !is_prometheus_2().await;
    let timers = || MICROMETER_TIMERS.into_iter().filter(|(name, _)| has_dotted_names || !name.contains('.')).zip(0..);
    let mut text = String::new();
    for ((name, per_second), index) in timers() {
        for (labels, requests, seconds) in if name.starts_with("http") { &http[..] } else { &grpc[..] } {
            let labels = format!("cluster='east',namespace='a',pod='app{index}-0',{labels}");
            for (part, step) in [("count", *requests), ("sum", seconds * per_second)] {
                let series = format_series(&format!("{name}_{part}"), &labels);
                for (scrape, at) in (1..).zip((END - 300..=END).step_by(30)) {
                    writeln!(text, "{series} {} {at}", scrape * step).unwrap();
                }
            }
        }
    }
    let dir = TestDir::new("micrometer").unwrap();
    let prometheus = start_backfilled(&dir, &(text + "# EOF\n")).await;
    let sources = sources(config(prometheus.url()));
    for ((name, _), index) in timers() {
        let search = if name.contains('.') { Search::Wide(PodLabels::Configured) } else { Search::Common };
        let workload = format!("app{index}");
        let found = discover(&sources, search, &workload).await;
        assert_eq!(found.counter(), format!("{name}_count"));
        let duration = evaluate(&sources, &found.queries(MeasuredFrom::Hub).duration, "StatefulSet", &workload).await;
        assert_eq!(format!("{duration:.3?}"), "[0.050]", "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_26_other_labels_are_found_only_by_request_metrics() {
    let mut text = String::new();
    let workloads = [("counter", "response_total", true), ("other", "process_cpu_seconds_total", false)];
    for (name, metric, _) in workloads {
        let labels = format!("cluster='east',kubernetes_namespace='a',kubernetes_pod_name='{name}-0'");
        writeln!(text, "{} 1 {END}", format_series(metric, &labels)).unwrap();
    }
    let dir = TestDir::new("other-labels").unwrap();
    let prometheus = start_backfilled(&dir, &(text + "# EOF\n")).await;
    let sources = sources(config(prometheus.url()));
    for (name, _, is_found) in workloads {
        let mut found = Vec::new();
        for (query, template) in Search::Wide(PodLabels::Configured).queries(None, MeasuredFrom::Hub) {
            if query == SearchQuery::Labels(PodLabels::Kubernetes) {
                found.extend(evaluate(&sources, template, "StatefulSet", name).await);
            }
        }
        assert_eq!(!found.is_empty(), is_found, "{name}");
    }
}

/// Returns the instrumentation that a search finds for a `StatefulSet`.
async fn discover(sources: &Sources, search: Search, name: &str) -> Instrumentation {
    let mut results = Vec::new();
    for (query, template) in search.queries(None, MeasuredFrom::Hub) {
        results.push((query, QueryResult::Values(evaluate(sources, template, "StatefulSet", name).await)));
    }
    let found = search.read(results.iter().map(|(query, result)| (*query, result)));
    found.unwrap_or_else(|_| panic!("nothing found for {name}"))
}

/// Returns "GOOD of TOTAL".
async fn count_requests(sources: &Sources, convention: MetricConvention, kind: &str, name: &str) -> String {
    let queries = Instrumentation::most_common(Some(convention)).queries(MeasuredFrom::Hub);
    format!(
        "{} of {}",
        count(sources, &queries.good, kind, name).await,
        count(sources, &queries.total, kind, name).await
    )
}

/// Returns the rounded value of a query.
async fn count(sources: &Sources, template: &Template, kind: &str, name: &str) -> String {
    evaluate(sources, template, kind, name).await[0].round().to_string()
}

async fn evaluate(sources: &Sources, template: &Template, kind: &str, name: &str) -> Vec<f64> {
    evaluate_window(sources, template, "120s", kind, name).await
}

/// Returns the values of a query, which must be batched with that of another cluster.
async fn evaluate_window(sources: &Sources, template: &Template, window: &str, kind: &str, name: &str) -> Vec<f64> {
    let pods =
        pod_name_pattern(&MeasuredWorkload { kind: kind.into(), namespace: "a".into(), name: name.into() }).unwrap();
    let text = template.as_str().replace("{{namespace}}", "a").replace("{{window}}", window).replace("{{pods}}", &pods);
    let queries = ["east", "west"].map(|cluster| Query {
        text: text.replace("{{cluster}}", cluster).into(),
        member_pattern: Some(MemberPattern {
            marked: text.replace("{{cluster}}", MEMBER_MARK).into(),
            value: cluster.into(),
        }),
        ..Query::default()
    });
    let single = values(&run_query(sources, &queries[0].text).await);
    // Without their own text, the queries succeed only as a batch.
    let queries = queries.map(|query| Query { text: String::new().into(), ..query });
    let at_millis = i64::try_from(END).unwrap() * 1000 + 250;
    let batched = run_queries(
        sources,
        &queries.each_ref().map(|query| SourceQuery { source: "central", tenant: "", query, at_millis }),
    )
    .await;
    assert_eq!(values(&batched[0]), single);
    if template.count().is_some() {
        assert_eq!(run_all(sources, &[render(template, "east", "a", &pods)]).await, [format!("{single:.6?}")]);
    }
    single
}
