//! Tests against a real Prometheus that batched queries give each member the same result as individual queries.

use e2e::harness::{TestDir, wait_for};
use global_controller::analysis::{Labels, QueryOutput, SourceQuery, run_queries};
use rollout_core::{MEMBER_MARK, MemberPattern, Query};
use server_client::Secrets;
use tokio::time::Instant;

use super::common::{TIMEOUT, config, sources_with_metrics};
use super::exporter::{member_name, start_prometheus};

const MEMBERS: usize = 250;
/// Per-member query templates, with `$` for the member's name.
const QUERIES: [&str; 18] = [
    r#"sum(increase(requests_total{cluster="$",code!~"5.."}[8s])) or vector(0)"#,
    r#"sum(increase(requests_total{cluster="$"}[8s]))"#,
    r#"sum(rate(requests_total{cluster="$",code=~"5.."}[8s])) / sum(rate(requests_total{cluster="$"}[8s]))"#,
    r#"requests_total{cluster="$",code="200"}"#,
    r#"requests_total{cluster="$"}"#,
    r#"max by (code) (requests_total{cluster="$"})"#,
    r#"count without (code) (requests_total{cluster="$"})"#,
    r#"histogram_quantile(0.9, sum by (le) (rate(latency_bucket{cluster="$"}[8s])))"#,
    r#"requests_total{cluster="$"} / on (job) group_left () sum by (job) (requests_total{cluster="$"})"#,
    r#"requests_total{cluster="$",code="500"} / on (job) requests_total{cluster="$",code="200"}"#,
    r#"time() - max(timestamp(requests_total{cluster="$"}))"#,
    r#"max(max_over_time(rate(requests_total{cluster="$"}[4s])[8s:2s])) > 0"#,
    r#"quantile(0.5, requests_total{cluster="$"}) * 2"#,
    r#"sum(requests_total{cluster="$",code="500"}) or sum(requests_total{cluster="$",code="200"})"#,
    r#"sum by (class) (label_replace(requests_total{cluster="$"}, "class", "error", "code", "5.."))"#,
    // These cannot be batched, because batching would change their results.
    r#"absent(requests_total{cluster="$"})"#,
    r#"topk(1, requests_total{cluster="$"})"#,
    r#"sum(requests_total{cluster="$"} unless sum by (code, instance, job) (requests_total{cluster="$"}))"#,
];

fn query(template: &str, member: usize) -> Query {
    let pattern = MemberPattern { marked: template.replace('$', MEMBER_MARK).into(), value: member_name(member) };
    Query {
        target: rollout_core::QueryTarget::default(),
        check: None,
        count: None,
        wants_labels: false,
        text: template.replace('$', &member_name(member)).into(),
        member_pattern: Some(pattern),
    }
}

/// Formats a result for comparison, so that NaN equals itself. The member label is dropped, because the caller already
/// knows it.
fn format_for_comparison(result: &QueryOutput) -> String {
    match result {
        QueryOutput::Vector(series) => {
            let without_member_label = |(labels, value): &(Labels, f64)| {
                let other_labels = labels.iter().filter(|(name, _)| name.as_str() != "cluster");
                (other_labels.map(|(name, value)| (name.clone(), value.clone())).collect::<Labels>(), *value)
            };
            format!("{:?}", series.iter().map(without_member_label).collect::<Vec<_>>())
        }
        other => format!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_23_batched_queries_match_individual_queries() {
    let dir = TestDir::new("vectors").unwrap();
    let prometheus = start_prometheus(&dir, MEMBERS).await;
    wait_for("ten scrapes", TIMEOUT, || async {
        let scrape_counts =
            prometheus.query("count_over_time(requests_total{cluster=\"m-1\",code=\"200\"}[1m])").await?;
        let has_enough_scrapes = scrape_counts.first().is_some_and(|series| series.value >= 10.0);
        Ok(if has_enough_scrapes { Ok(()) } else { Err(format!("{scrape_counts:?}")) })
    })
    .await
    .unwrap();

    let (sources, metrics) = sources_with_metrics(config(prometheus.url()), Secrets::none());
    // Evaluate before the latest scrape, so that all queries see the same samples.
    let now = i64::try_from(std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs()).unwrap();
    let at = (now - 2) * 1000;
    let queries: Vec<Query> =
        QUERIES.iter().flat_map(|template| (0..MEMBERS).map(|member| query(template, member))).collect();
    let requests: Vec<SourceQuery<'_>> =
        queries.iter().map(|query| SourceQuery { source: "central", tenant: "", query, at_millis: at }).collect();
    let batched = run_queries(&sources, &requests).await;
    assert_eq!(batched.len(), requests.len());
    // Three requests per batchable query, and one per member for the others.
    assert_eq!(metrics.success_count("central"), 15 * 3 + 3 * 250, "number of requests");
    let mut with_series = 0;
    for (request, batched) in requests.iter().zip(&batched) {
        let individual = sources.query(request.source, "", &request.query.text, at, Instant::now() + TIMEOUT).await;
        assert_eq!(format_for_comparison(batched), format_for_comparison(&individual), "{}", request.query.text);
        with_series += usize::from(matches!(individual, QueryOutput::Vector(series) if !series.is_empty()));
    }
    assert!(with_series > requests.len() / 2, "{with_series} of {} have series", requests.len());
    prometheus.part().stop().await;
}
