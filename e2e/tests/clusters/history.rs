//! Run history of a successful and a rolled-back run, in the dashboard and the API, including after the rollout is
//! deleted.

pub mod changes;
mod report;

use crds::{Phase, RunDetails, RunList, RunOutcome};
use e2e::harness::TestDir;
use e2e::playground::{ALL_MEMBERS, Options, Playground};
use fantoccini::Locator;
use serde_json::{Value, json};

use crate::common::browser::{Browser, Theme};
use crate::common::{HIGH_TRAFFIC, apply, controllers, eventually, rollout, start_fleet, stop_fleet, wait_for_phase};

const MEMBERS: [&str; 3] = ["prod-ap-south", "prod-eu-west", "prod-us-east"];
/// An image with a 99.9% success rate.
const GOOD: &str = "registry.example.com/checkout:v2-e1";
/// An image with a 92% success rate.
const BAD: &str = "registry.example.com/checkout:v3-e80";

fn checkout(image: &str) -> String {
    let targets =
        "clusterSelector: {matchLabels: {env: prod}}\n  analysis: {interval: 5, successRate: {minimum: 99.5%}}";
    rollout("checkout", targets, image, "{canary: {steps: [{setWeight: 10, pause: 15}], soak: 10}}")
}

async fn run_details(playground: &Playground, uid: &str, run: i64) -> RunDetails {
    let url = controllers::dashboard_url(playground);
    let response = reqwest::get(format!("{url}/api/v1/runs/{uid}/{run}")).await.unwrap();
    response.error_for_status().unwrap().json().await.unwrap()
}

fn reasons(run_details: &RunDetails) -> Vec<&str> {
    run_details.decisions.iter().flat_map(|decision| &decision.events).map(|event| event.reason.as_str()).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn run_history_has_metrics_and_events_and_outlives_rollout() {
    let dir = TestDir::new("history").unwrap();
    let rules = json!([{"apiGroups": [""], "resources": ["configmaps"]}]);
    let playground =
        start_fleet(Options::new(dir.path(), 3, 1).named(&MEMBERS).with_prometheus().with_manifests("settings", rules))
            .await;
    let kubectl = playground.kubectl();
    playground.set_traffic_rules(&[(ALL_MEMBERS, HIGH_TRAFFIC)]).unwrap();
    apply(&playground, &checkout(GOOD)).await;
    wait_for_phase(&playground, "checkout", Phase::Succeeded).await;
    apply(&playground, &checkout(BAD)).await;
    wait_for_phase(&playground, "checkout", Phase::RolledBack).await;
    let uid = kubectl.ok(&["get", "csro", "checkout", "-o=jsonpath={.metadata.uid}"]).await.unwrap();

    let good = run_details(&playground, &uid, 1).await;
    assert_eq!((good.record.run.outcome, good.record.members), (Some(RunOutcome::Succeeded), 3));
    assert_eq!(good.record.payload, [format!("app={GOOD}")]);
    let (first, last) = (reasons(&good)[0], *reasons(&good).last().unwrap());
    assert_eq!((first, last), ("RunStarted", "Succeeded"));
    let bad = run_details(&playground, &uid, 2).await;
    assert!(reasons(&bad).contains(&"RollbackStarted"), "{:?}", reasons(&bad));
    assert!(!bad.record.run.info.version.is_empty(), "{bad:?}");
    let failed = bad.rounds.iter().map(|round| &round.metrics["success-rate"]).find(|measured| measured.failed > 0);
    let failed = failed.expect("no failed round");
    assert_eq!((failed.unit, failed.at_least), (Some(crds::MetricUnit::Ratio), Some(0.995)));
    assert!(failed.spread.unwrap()[0] < 0.95 && failed.members.len() == 1, "{failed:?}");

    let mut violations = Vec::new();
    viewers_share_the_queries_of_a_chart(&playground).await;
    for theme in [Theme::Light, Theme::Dark] {
        violations.extend(check_pages(&playground, dir.path(), theme, &uid).await);
    }
    assert!(violations.is_empty(), "{violations:#?}");

    kubectl.ok(&["delete", "csro", "checkout"]).await.unwrap();
    let url = controllers::dashboard_url(&playground);
    eventually("the rollout to be deleted", || async {
        let remaining = reqwest::get(format!("{url}/api/v1/rollouts")).await?.text().await?;
        Ok(if remaining.contains("checkout") { Err(remaining) } else { Ok(()) })
    })
    .await;
    let runs: RunList =
        reqwest::get(format!("{url}/api/v1/runs?rollout=checkout")).await.unwrap().json().await.unwrap();
    assert_eq!(runs.runs.iter().map(|record| record.run.run).collect::<Vec<_>>(), [2, 1]);
    playground.kill_part("controller-1").await.unwrap();
    playground.start_part("controller-1").await.unwrap();
    let later = run_details(&playground, &uid, 2).await;
    // The history may now also record the deletion.
    assert!(reasons(&later).starts_with(&reasons(&bad)), "{:?}", reasons(&later));
    assert_eq!(later.rounds.len(), bad.rounds.len());
    assert_eq!(later.record.run, bad.record.run);
    changes::rule_78_changes_outlive_their_rollout(&playground).await;
    tokio::join!(
        changes::rule_78_authors_cannot_be_forged_or_left_stale(&playground),
        changes::rule_78_mutating_policy_names_only_who_changed_the_payload(&playground)
    );
    stop_fleet(playground).await;
}

async fn viewers_share_the_queries_of_a_chart(playground: &Playground) {
    const VIEWERS: u32 = 100;
    let url = format!("{}/api/v1/rollouts/checkout/runs/2/charts/old-version", controllers::dashboard_url(playground));
    let before = count_range_queries(playground).await;
    for _ in 0..VIEWERS {
        let ranges: Value = reqwest::get(&url).await.unwrap().json().await.unwrap();
        assert_eq!((&ranges[0]["period"], &ranges[0]["metric"]), (&json!("before"), &json!("success-rate")));
        let rate = ranges[0]["points"].as_array().and_then(|points| points.last()?[1].as_f64());
        assert!(rate.is_some_and(|rate| (0.995..=1.0).contains(&rate)), "{ranges}");
    }
    let sent = count_range_queries(playground).await - before;
    assert!((1..VIEWERS).contains(&sent), "{VIEWERS} viewers caused {sent} range queries");
}

/// Returns the number of range queries that Prometheus has answered.
async fn count_range_queries(playground: &Playground) -> u32 {
    let url = format!("{}/metrics", playground.state().prometheus.unwrap().trim_end_matches('/'));
    let metrics = reqwest::get(url).await.unwrap().text().await.unwrap();
    let series = r#"prometheus_http_requests_total{code="200",handler="/api/v1/query_range"} "#;
    metrics.lines().find_map(|line| line.strip_prefix(series)?.parse().ok()).unwrap_or(0)
}

/// The page of the rolled-back run has the failed value, and the old version before the run and after its rollback.
const SHOWS_ROLLBACK: &str = "const chart = document.querySelector('#rollout-charts [data-metric=success-rate]');
    return document.querySelector('.verdict.tone-bad') !== null && chart?.dataset.tone === 'bad'
        && parseFloat(chart.querySelector('.value b').textContent) < 95 && chart.querySelector('canvas') !== null
        && ['before', 'after'].every((period) => chart.dataset.ranges.includes(period))
        && document.querySelectorAll('.step [data-state=rolledBack]').length === 1;";

/// The report has a row for the namespace, with its releases, successes and stops.
const SHOWS_REPORT: &str = "const cells = [...document.querySelectorAll('#report-rows tr > *')];
    return document.getElementById('report-region').checkVisibility()
        && cells.slice(0, 4).map((cell) => cell.textContent).join() === 'shop,2,1,1';";

async fn check_pages(playground: &Playground, dir: &std::path::Path, theme: Theme, uid: &str) -> Vec<String> {
    let mut violations = Vec::new();
    let browser = Browser::open_with(dir, theme).await;
    let url = playground.state().dashboard.unwrap();
    browser.page.goto(&url).await.unwrap();
    browser.wait_until("the first view", "return document.body.dataset.ready === 'true';").await;
    browser.page.find(Locator::Css("#history summary")).await.unwrap().click().await.unwrap();
    browser.wait_until("both runs", "return document.querySelectorAll('#history-runs a').length === 2;").await;
    let name = format!("{theme:?}").to_lowercase();
    for (width, device) in [(1280, "wide"), (390, "phone")] {
        browser.page.set_window_size(width, 900).await.unwrap();
        for (page, fragment) in [
            ("rollouts", String::new()),
            ("matrix", "view=matrix".to_owned()),
            ("rollout", "rollout=checkout".to_owned()),
            ("clusters", "view=clusters".to_owned()),
            ("report", "view=report&by=namespace".to_owned()),
            ("cluster", format!("cluster={}", playground.member_names()[0])),
        ] {
            browser.page.goto(&format!("{url}#{fragment}")).await.unwrap();
            browser.wait_until(page, &format!("return document.body.dataset.page === '{page}';")).await;
            if page == "rollout" {
                browser.wait_until("the evidence of the rollback", SHOWS_ROLLBACK).await;
            }
            if page == "report" {
                browser.wait_until("two releases, of which one was stopped", SHOWS_REPORT).await;
            }
            if page == "cluster" {
                let script =
                    "return document.querySelector('#changes [data-kind=Update]')?.innerText.includes('<unknown>');";
                browser.wait_until("the changes", script).await;
            }
            violations.extend(browser.accessibility_violations(&format!("{page}, {name}, {device}")).await);
            browser.save_screenshot(&format!("{page}-{name}-{device}")).await;
        }
        browser.page.goto(&format!("{url}#run={uid}/2")).await.unwrap();
        let is_rendered = "return document.getElementById('run').dataset.outcome === 'RolledBack'
            && document.querySelectorAll('figure[data-metric=\"success-rate\"] canvas').length > 0
            && document.querySelector('#run-timeline [data-phase=RollingBack]') !== null
            && document.querySelector('#run-evidence a')?.href.includes('g0.end_input=') === true
            && [...document.querySelectorAll('#run-timeline li')].every((item) => item.scrollWidth <= item.clientWidth + 1)
            && document.querySelector('#run-events [data-reason=RollbackStarted]') !== null;";
        browser.wait_until("the run", is_rendered).await;
        browser.run("document.querySelectorAll('details').forEach((details) => (details.open = true));").await.unwrap();
        violations.extend(browser.accessibility_violations(&format!("a run, {name}, {device}")).await);
        browser
            .run("document.querySelectorAll('details').forEach((details) => (details.open = false));")
            .await
            .unwrap();
        browser.save_screenshot(&format!("run-{name}-{device}")).await;
    }
    tokio::time::timeout(std::time::Duration::from_secs(10), browser.page.clone().close()).await.unwrap().unwrap();
    violations
}

/// Asserts that the page of a rollout's first run lists this result of a Job or web check.
pub async fn assert_check_is_shown(playground: &Playground, rollout: &str, evidence: &str) {
    let uid = playground.kubectl().ok(&["get", "csro", rollout, "-o=jsonpath={.metadata.uid}"]).await.unwrap();
    let browser = Browser::open(playground.dir()).await;
    browser.page.goto(&format!("{}/#run={uid}/1", controllers::dashboard_url(playground))).await.unwrap();
    let script = format!("return document.getElementById('run-charts').innerText.includes({});", json!(evidence));
    browser.wait_until(evidence, &script).await;
    browser.save_screenshot(rollout).await;
    assert_eq!(browser.accessibility_violations(rollout).await, [""; 0]);
    browser.page.clone().close().await.unwrap();
}
