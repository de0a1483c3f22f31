//! Tests that the query for requests by outcome has the results of the five counts that it replaces, and the queries that
//! are built from the same selectors.

use std::fmt::Write as _;

use analysis_provider::Provider as _;
use crds::RequestOutcome::{self, ClientError, Redirect, ServerError, Success, Unanswered};
use crds::{MeasuredFrom, MetricConvention, QueryResult};
use e2e::harness::TestDir;
use global_controller::analysis::{SourceQuery, Sources};
use rollout_core::{BuiltInQueries, Instrumentation, MEMBER_MARK, MemberPattern, Query, RequestCount, Template};
use server_client::Secrets;

use super::common::{config, format_series, is_prometheus_2, sources_with_metrics};
use super::templates::{END, start_backfilled};

const STEADY: &str = "1 2 3 4 5 6 7";
const ABSENT: &str = "_";
/// Each cluster's samples of a successful series, a failing one, and all others. The window has the last four.
const CLUSTERS: [(&str, [&str; 3]); 12] = [
    ("steady", [STEADY; 3]),
    ("absent", [ABSENT; 3]),
    ("idle", ["5 5 5 5 5 5 5"; 3]),
    ("only-successes", [STEADY, ABSENT, ABSENT]),
    ("only-errors", [ABSENT, STEADY, ABSENT]),
    ("first-errors", [STEADY, "_ _ _ _ 3 3 3", "_ _ _ _ _ _ 2"]),
    ("first-successes", ["_ _ _ _ _ 1 4", STEADY, ABSENT]),
    ("new-pod", ["_ _ _ _ _ 1 4", "_ _ _ _ _ _ 2", "_ _ _ _ 1 2 3"]),
    ("restarted", ["5 6 7 8 1 2 3", "5 6 7 8 _ _ 1", "5 6 7 8 9 0 1"]),
    ("deleted", ["1 2 3 4 5", "1 2", "1 2 3 4"]),
    ("nan-errors", [STEADY, "1 2 3 4 5 6 NaN", STEADY]),
    ("nan-successes", ["1 2 3 4 5 6 NaN", STEADY, STEADY]),
];

/// The labels of a series, and the outcome of its requests if they count. `$` is the status label, and `@` that of the error's type.
type Status = (&'static str, Option<RequestOutcome>);

/// Each list starts with a successful series and a failing one.
const HTTP: [Status; 12] = [
    // Micrometer has a label `outcome` of its own.
    ("$='200',outcome='success'", Some(Success)),
    ("$='500',outcome='success'", Some(ServerError)),
    ("$='101'", Some(Success)),
    ("$='304'", Some(Success)),
    ("$='302'", Some(Redirect)),
    ("$='307'", Some(Redirect)),
    ("$='3xx'", Some(Redirect)),
    ("$='404'", Some(ClientError)),
    ("$='4xx'", Some(ClientError)),
    ("$='499'", Some(Unanswered)),
    ("$='5xx'", Some(ServerError)),
    ("$='0'", None),
];
const WITHOUT_STATUS: &str = "method='GET'";
const OPEN_TELEMETRY: [Status; 6] = [
    (WITHOUT_STATUS, Some(Unanswered)),
    ("@='RuntimeError'", Some(Unanswered)),
    ("$='200',@='java.io.IOException'", Some(Unanswered)),
    ("$='404',@='404'", Some(ClientError)),
    ("$='500',@='500'", Some(ServerError)),
    ("$='500',@='RuntimeError'", Some(ServerError)),
];
const GRPC: [Status; 13] = [
    ("$='OK'", Some(Success)),
    ("$='14'", Some(ServerError)),
    ("$='0'", Some(Success)),
    ("$='ok'", Some(Success)),
    ("$='5'", Some(ClientError)),
    ("$='10'", Some(ClientError)),
    ("$='NotFound'", Some(ClientError)),
    ("$='1'", Some(Unanswered)),
    ("$='Canceled'", Some(Unanswered)),
    ("$='CANCELLED'", Some(Unanswered)),
    ("$='UNAVAILABLE'", Some(ServerError)),
    ("$='DeadlineExceeded'", Some(ServerError)),
    (WITHOUT_STATUS, None),
];
const ISTIO: [Status; 15] = [
    ("$='200'", Some(Success)),
    ("$='503'", Some(ServerError)),
    ("$='304'", Some(Success)),
    ("$='307'", Some(Redirect)),
    ("$='404'", Some(ClientError)),
    ("$='499'", Some(Unanswered)),
    ("$='0'", Some(Unanswered)),
    ("$='200',grpc_response_status='0'", Some(Success)),
    ("$='200',grpc_response_status='5'", Some(ClientError)),
    ("$='200',grpc_response_status='1'", Some(Unanswered)),
    ("$='0',grpc_response_status='5'", Some(Unanswered)),
    ("$='200',grpc_response_status='14'", Some(ServerError)),
    ("$='0',grpc_response_status='14'", Some(ServerError)),
    ("$='503',grpc_response_status='1'", Some(ServerError)),
    (WITHOUT_STATUS, None),
];
const LINKERD: [Status; 12] = [
    ("$='success'", Some(Success)),
    ("$='failure'", Some(ServerError)),
    ("$='success',status_code='304'", Some(Success)),
    ("$='success',status_code='307'", Some(Redirect)),
    ("$='success',status_code='404'", Some(ClientError)),
    ("$='success',status_code='503'", Some(ClientError)),
    ("$='success',status_code='499'", Some(Unanswered)),
    ("$='success',grpc_status='0'", Some(Success)),
    ("$='success',grpc_status='5'", Some(ClientError)),
    ("$='success',grpc_status='1'", Some(Unanswered)),
    ("$='failure',status_code='499'", Some(ServerError)),
    (WITHOUT_STATUS, None),
];

fn is_native(instrumentation: Instrumentation) -> bool {
    instrumentation.to_string().ends_with("(native)")
}

/// Returns each classic instrumentation that Prometheus can store and then one native one, with a namespace.
async fn list_instrumentations() -> Vec<(String, Instrumentation)> {
    let has_dotted_names = !is_prometheus_2().await;
    let all = Instrumentation::all().filter(|one| has_dotted_names || !one.counter().contains('.'));
    let (native, classic): (Vec<_>, Vec<_>) = all.partition(|one| is_native(*one));
    let chosen = classic.into_iter().chain(native.into_iter().take(1));
    chosen.enumerate().map(|(index, one)| (format!("n{index}"), one)).collect()
}

fn list_statuses(instrumentation: Instrumentation) -> Vec<Status> {
    match instrumentation.convention() {
        MetricConvention::Prometheus | MetricConvention::Micrometer => [&HTTP[..], &[(WITHOUT_STATUS, None)]].concat(),
        MetricConvention::OpenTelemetry => [&HTTP[..], &OPEN_TELEMETRY].concat(),
        MetricConvention::Grpc => GRPC.into(),
        MetricConvention::Istio => ISTIO.into(),
        MetricConvention::Linkerd => LINKERD.into(),
    }
}

/// Returns a series of the request counter. `place` has the labels for the cluster, the namespace and the pod.
fn format_counter(instrumentation: Instrumentation, place: &str, (labels, _): Status) -> String {
    let text = instrumentation.to_string();
    let label = text.split(' ').nth(2).unwrap();
    let labels = if label.contains('.') {
        labels.replace('$', &format!("'{label}'")).replace('@', "'error.type'")
    } else {
        labels.replace('$', label).replace('@', "error_type")
    };
    format_series(instrumentation.counter(), &format!("{place},reporter='destination',direction='inbound',{labels}"))
}

/// Returns the factor of a status's samples. Each is a power of two, so that a sum tells its statuses.
fn weigh(index: usize) -> f64 {
    f64::from(1_u32 << index)
}

/// Returns the samples of all instrumentations, each in its own namespace.
fn render_samples(instrumentations: &[(String, Instrumentation)]) -> String {
    let mut text = String::new();
    for (namespace, instrumentation) in instrumentations {
        for (cluster, shapes) in CLUSTERS {
            let place = format!("cluster='{cluster}',namespace='{namespace}',pod='shop-0'");
            for (index, status) in list_statuses(*instrumentation).into_iter().enumerate() {
                let series = format_counter(*instrumentation, &place, status);
                for (at, value) in (END - 180..).step_by(30).zip(shapes[index.min(2)].split(' ')) {
                    if let Ok(value) = value.parse::<f64>() {
                        writeln!(text, "{series} {} {at}", value * weigh(index)).unwrap();
                    }
                }
            }
        }
    }
    text + "# EOF\n"
}

/// Renders a template as a measurement on the hub does.
pub fn render(template: &Template, cluster: &str, namespace: &str, pods: &str) -> Query {
    let substitute = |template: &Template, cluster: &str| {
        let text = template.as_str().replace("{{cluster}}", cluster).replace("{{namespace}}", namespace);
        text.replace("{{window}}", "120s").replace("{{pods}}", pods).into()
    };
    let sent = template.count().map_or(template, |count| &count.by_outcome);
    Query {
        text: substitute(template, cluster),
        count: template.count().map(|count| RequestCount { by_outcome: substitute(sent, cluster), worst: count.worst }),
        member_pattern: Some(MemberPattern { marked: substitute(sent, MEMBER_MARK), value: cluster.into() }),
        ..Query::default()
    }
}

/// Returns the result of each query at a time in Unix milliseconds.
pub async fn run_all_at(sources: &Sources, queries: &[Query], at_millis: i64) -> Vec<QueryResult> {
    let input: Vec<_> =
        queries.iter().map(|query| SourceQuery { source: "central", tenant: "", query, at_millis }).collect();
    sources.start_all(&input).await
}

/// Returns the values of each query as text, so that NaN equals itself and the order of additions does not matter.
pub async fn run_all(sources: &Sources, queries: &[Query]) -> Vec<String> {
    let results = run_all_at(sources, queries, i64::try_from(END).unwrap() * 1000 + 250).await;
    results.iter().map(|result| format!("{:.6?}", result.values().unwrap())).collect()
}

/// Returns the five counts, from that of the best outcome to that of all requests.
pub fn list_counts(queries: &BuiltInQueries) -> [&Template; 5] {
    [&queries.direct, &queries.successful, &queries.answered, &queries.good, &queries.total]
}

/// Returns the sum of the weights of the statuses whose outcome satisfies the predicate.
fn sum_weights(instrumentation: Instrumentation, predicate: impl Fn(RequestOutcome) -> bool) -> f64 {
    let statuses = list_statuses(instrumentation).into_iter().enumerate();
    statuses.filter(|(_, (_, outcome))| outcome.is_some_and(&predicate)).map(|(index, _)| weigh(index)).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_26_requests_by_outcome_equal_the_separate_counts() {
    let instrumentations = list_instrumentations().await;
    let dir = TestDir::new("outcomes").unwrap();
    let prometheus = start_backfilled(&dir, &render_samples(&instrumentations)).await;
    let (sources, metrics) = sources_with_metrics(config(prometheus.url()), Secrets::none());
    for (namespace, instrumentation) in instrumentations {
        let now = instrumentation.queries(MeasuredFrom::Hub);
        let earlier = instrumentation.earlier_queries(MeasuredFrom::Hub, 120, 30);
        let templates: Vec<_> = list_counts(now).into_iter().chain(&earlier[..3]).collect();
        let mut queries = Vec::new();
        for (cluster, _) in CLUSTERS {
            queries.extend(templates.iter().map(|template| render(template, cluster, &namespace, "shop-0")));
        }

        let before = metrics.success_count("central");
        let batched = run_all(&sources, &queries).await;
        assert_eq!(metrics.success_count("central") - before, 2, "{instrumentation}: one request per period");
        let single: Vec<_> = queries.iter().map(|query| Query { member_pattern: None, ..query.clone() }).collect();
        assert_eq!(run_all(&sources, &single).await, batched, "{instrumentation}");
        let shown: Vec<_> = single.into_iter().map(|query| Query { count: None, ..query }).collect();
        for ((query, expected), found) in shown.iter().zip(run_all(&sources, &shown).await).zip(&batched) {
            assert_eq!(*found, expected, "{}", query.text);
        }

        // The first cluster is the steady one, whose series each grow by their weight four times in the window.
        for (worst, found) in [Success, Redirect, ClientError, Unanswered, ServerError].into_iter().zip(&batched) {
            let expected = 4.0 * sum_weights(instrumentation, |outcome| outcome <= worst);
            assert_eq!(*found, format!("[{expected:.6}]"), "{instrumentation}: up to {worst:?}");
        }
        let failures = sum_weights(instrumentation, |outcome| outcome > Redirect) / 30.0;
        let worst_pod = run_all(&sources, &[render(&now.worst_pod, "steady", &namespace, "shop-0")]).await;
        assert_eq!(worst_pod, [format!("[{failures:.6}]")], "{instrumentation}");
    }
}

/// A cluster's requests per second to each of two pods, until four minutes ago and since, and its `worst_pod` and `usual_fall`.
/// The second pod fails as many requests as it answers.
const TRAFFIC: [(&str, [usize; 2], [&str; 2]); 4] = [
    ("steady", [2, 2], ["[2.000000]", "[1.000000]"]),
    ("falling", [4, 1], ["[1.000000]", "[0.250000]"]),
    ("starting", [0, 3], ["[3.000000]", "[]"]),
    ("idle", [0, 0], ["[0.000000]", "[]"]),
];

fn render_traffic(instrumentations: &[(String, Instrumentation)]) -> String {
    let mut text = String::new();
    for (namespace, instrumentation) in instrumentations {
        let statuses = list_statuses(*instrumentation);
        for (cluster, [before, since], _) in TRAFFIC {
            for (pod, status) in [(0, statuses[0]), (1, statuses[0]), (1, statuses[1])] {
                let place = format!("cluster='{cluster}',namespace='{namespace}',pod='shop-{pod}'");
                let series = format_counter(*instrumentation, &place, status);
                let mut requests = 10_000;
                for at in (END - 600..=END).step_by(30) {
                    requests += 30 * if at > END - 240 { since } else { before };
                    writeln!(text, "{series} {requests} {at}").unwrap();
                }
            }
        }
    }
    text + "# EOF\n"
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_26_worst_pod_and_usual_fall_are_measured_for_all_clusters_at_once() {
    let instrumentations = list_instrumentations().await;
    let dir = TestDir::new("traffic").unwrap();
    let prometheus = start_backfilled(&dir, &render_traffic(&instrumentations)).await;
    let (sources, metrics) = sources_with_metrics(config(prometheus.url()), Secrets::none());
    let expected = TRAFFIC.map(|(.., expected)| expected).concat();
    for (namespace, instrumentation) in instrumentations {
        let BuiltInQueries { worst_pod, usual_fall, .. } = instrumentation.queries(MeasuredFrom::Hub);
        let of_cluster = |cluster| [worst_pod, usual_fall].map(|one| render(one, cluster, &namespace, "shop-.+"));
        let queries = TRAFFIC.map(|(cluster, ..)| of_cluster(cluster)).concat();

        let before = metrics.success_count("central");
        assert_eq!(run_all(&sources, &queries).await, expected, "{instrumentation}");
        assert_eq!(metrics.success_count("central") - before, 2, "{instrumentation}: one request per query");
        let single: Vec<_> = queries.into_iter().map(|query| Query { member_pattern: None, ..query }).collect();
        assert_eq!(run_all(&sources, &single).await, expected, "{instrumentation}");
    }
}
