//! A page never shows as current what is not: after a failover or a restart, for another filter, or in a gap of a chart.

use crds::Phase;
use e2e::harness::TestDir;
use e2e::playground::Playground;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::{click, show};
use crate::common::browser::Browser;
use crate::common::{V2, apply, assert_fails, controllers, rollout, shared, wait_for_approval, wait_for_phase};
use crate::prometheus_faults::{Proxy, ProxyMode};

/// Records each distinct content of the list that the page calls live.
const RECORD_LIVE_VIEWS: &str = "window.liveViews = new Set();
    const text = (selector) => [...document.querySelectorAll(selector)].map((node) => node.textContent).join();
    new MutationObserver(() => {
        if (text('#connection') !== 'Live' || text('#table-note') === 'Loading…') return;
        liveViews.add(`${parseInt(text('#members-summary'))} clusters: ${text('#table tbody :is(.name, .phase)')}`);
    }).observe(document.body, {subtree: true, childList: true, attributes: true});";
const IS_LIVE: &str = "return document.getElementById('connection').textContent === 'Live';";
const IS_STALE: &str = "return !document.getElementById('stale-banner').hidden;";

/// Keeps the latest chart of the success rate.
const RECORD_CHART: &str = "const Chart = uPlot;
    window.uPlot = Object.assign(function (options, data, parent) {
        const chart = new Chart(options, data, parent);
        if (parent.closest('[data-metric=success-rate]')) window.lastChart = chart;
        return chart;
    }, Chart);";
/// Returns whether the new version's line has pixels at all, and whether it has any between its two most distant measurements.
const FIND_LINE: &str = "const chart = window.lastChart;
    const index = chart.series.findIndex((series) => series.class === 'series-new');
    const color = parseInt(chart.series[index].stroke(chart, index).slice(1), 16) * 256 + 255;
    const hasLine = (from, to) => {
        const pixels = new DataView(chart.ctx.getImageData(from, 0, to - from, chart.ctx.canvas.height).data.buffer);
        return Array.from({length: pixels.byteLength / 4}, (_, pixel) => pixels.getUint32(pixel * 4)).includes(color);
    };
    const times = chart.data[0].filter((_, at) => typeof chart.data[index][at] === 'number');
    const positions = times.map((time) => chart.valToPos(time, 'x', true));
    const [from, to] = positions.slice(1).map((end, at) => [positions[at], end]).sort((a, b) => b[1] - b[0] - a[1] + a[0])[0];
    return [hasLine(0, chart.ctx.canvas.width), to - from < 20 || hasLine(from + 8, to - 8)];";

/// Forwards each new connection to the chosen controller, as a Service does.
struct Service {
    url: String,
    backend: watch::Sender<String>,
}

impl Service {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (backend, chosen) = watch::channel(String::new());
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let address = chosen.borrow().clone();
                tokio::spawn(async move {
                    tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(address).await?).await
                });
            }
        });
        Self { url, backend }
    }

    fn choose(&self, playground: &Playground, controller: &str) {
        let (_, url) = playground.controllers().into_iter().find(|(id, _)| id == controller).unwrap();
        self.backend.send_replace(url.trim_start_matches("http://").to_owned());
    }
}

#[test]
fn open_page_is_stale_or_right_during_a_failover_and_a_restart() {
    shared::FAKES.run(async |playground| {
        let strategy =
            "{stages: [{name: prod, clusterSelector: {matchLabels: {env: prod}}, approvalBefore: Required}]}";
        apply(playground, &rollout("failover", "clusterSelector: {matchLabels: {env: prod}}", V2, strategy)).await;
        wait_for_approval(playground, "failover", "prod", 0).await;
        let leader = controllers::leader(playground).await;
        let service = Service::start().await;
        service.choose(playground, &leader);
        let dir = TestDir::new("dashboard-failover").unwrap();
        let browser = Browser::open(dir.path()).await;
        browser.page.goto(&service.url).await.unwrap();
        browser
            .wait_until("the approval", "return document.querySelector('#table .phase.tone-person') !== null;")
            .await;
        browser.run(RECORD_LIVE_VIEWS).await.unwrap();

        playground.kill_part(&leader).await.unwrap();
        browser.wait_until("stale data", IS_STALE).await;
        let survivor = controllers::ids(playground).into_iter().find(|id| *id != leader).unwrap();
        service.choose(playground, &survivor);
        browser.wait_until("the data of another replica", IS_LIVE).await;
        playground.start_part(&leader).await.unwrap();

        replica_without_a_quorum_serves_no_empty_cache(playground, &browser, &service, &survivor).await;
        let views = browser.run("return [...liveViews];").await.unwrap();
        assert_eq!(views, json!(["3 clusters: failover,✎ Awaiting approval"]));
        playground.plugin().ok(&["approve", "failover", "--stage", "prod"]).await.unwrap();
        wait_for_phase(playground, "failover", Phase::Succeeded).await;
        browser
            .wait_until("the success", "return document.getElementById('table').innerText.includes('Succeeded');")
            .await;

        chart_has_no_line_through_a_gap(&browser).await;
        browser.page.clone().close().await.unwrap();
    });
}

/// Starts one replica by itself, which keeps its caches empty until the others return.
async fn replica_without_a_quorum_serves_no_empty_cache(
    playground: &Playground,
    browser: &Browser,
    service: &Service,
    replica: &str,
) {
    for id in controllers::ids(playground) {
        playground.kill_part(&id).await.unwrap();
    }
    playground.launch_part(replica).await.unwrap();
    browser
        .wait_until("the reason", "return document.getElementById('page-note').innerText.includes('still loading');")
        .await;
    let shown = "return [document.body.dataset.connection, document.querySelectorAll('#table tbody tr').length];";
    assert_eq!(browser.run(shown).await.unwrap(), json!(["lost", 1]));
    for command in [&["get", "--image", "checkout"][..], &["history", "failover"]] {
        let output = playground.plugin().run(&[command, &["--controller", &service.url]].concat()).await.unwrap();
        assert_fails(&output, &["still loading"]);
    }

    show(browser, "namespace=shop", "return document.getElementById('table-note').textContent === 'Loading…';").await;
    assert_eq!(browser.run(shown).await.unwrap(), json!(["lost", 0]), "the rows are those of another filter");
    click(browser, "#history summary").await;
    let history = "const text = document.getElementById('history-runs').textContent;";
    browser.wait_until("no history", &format!("{history} return text.includes('Failed to load');")).await;

    let others: Vec<_> = controllers::ids(playground).into_iter().filter(|id| id != replica).collect();
    for id in &others {
        playground.start_part(id).await.unwrap();
    }
    browser.wait_until("current data", IS_LIVE).await;
    browser.wait_until("the history", &format!("{history} return !/Failed to load|Loading/.test(text);")).await;
}

/// The old version has a point every 5s, also in the gap, where rounds have no value or are missing.
async fn chart_has_no_line_through_a_gap(browser: &Browser) {
    browser.run(RECORD_CHART).await.unwrap();
    for has_rounds_in_gap in [true, false] {
        let rounds = (0..12).filter_map(|number| {
            let value = if number < 4 { 1.0 } else { 0.9 };
            let is_in_gap = (4..9).contains(&number);
            let spread = (!is_in_gap).then_some([value; 3]);
            let metric = json!({"unit": "Ratio", "finding": "passing", "spread": spread});
            (has_rounds_in_gap || !is_in_gap)
                .then(|| json!({"at": number * 30_000, "metrics": {"success-rate": metric}}))
        });
        let points: Value = (0..70).map(|number| json!([number * 5 + 1, 0.8])).collect();
        let ranges = json!([{"metric": "success-rate", "period": "during", "cluster": "a", "points": points}]);
        let run = json!({"rounds": rounds.collect::<Value>(), "ranges": ranges, "version": "v2"});
        let draw = format!(
            "const parent = document.body.appendChild(document.createElement('div'));
            return import('/chart.js').then(({{drawCharts}}) => drawCharts(parent, {run}));"
        );
        browser.run(&draw).await.unwrap();
        assert_eq!(browser.run(FIND_LINE).await.unwrap(), json!([true, false]), "{has_rounds_in_gap}");
    }
}

#[test]
#[ignore = "make test-long"]
fn page_names_a_prometheus_that_hangs_and_leaves_a_gap() {
    shared::TWO_WITH_PROMETHEUS.run(async |playground| {
        let (proxy, url) = Proxy::start(playground.prometheus().unwrap().url()).await;
        let sources = json!([{"name": "central", "address": url, "timeoutSeconds": 2, "retries": 0}]);
        playground.configure(|config| config["prometheus"]["sources"] = sources).await.unwrap();
        let dir = TestDir::new("dashboard-hang").unwrap();
        let browser = Browser::open(dir.path()).await;
        browser.page.goto(&format!("{}/#rollout=checkout", controllers::dashboard_url(playground))).await.unwrap();
        browser.run(RECORD_CHART).await.unwrap();
        // The gate cannot collect this many samples, so it keeps measuring.
        let targets = "targetClusters: [member-1, member-2]\n  analysis: {interval: 5, minSamples: 1000}";
        apply(playground, &rollout("checkout", targets, V2, "{canary: {steps: [{setWeight: 50, pause: 5}]}}")).await;
        let figure = "const figure = document.querySelector('[data-metric=success-rate] .value b')?.textContent ?? '';";
        let has_value = format!("{figure} return figure.endsWith('%');");
        browser.wait_until("a measurement", &has_value).await;

        proxy.set_mode(ProxyMode::Hang);
        let names_source = "const banner = document.querySelector('.verdict');
            return banner.dataset.reason === 'GateInconclusive'
                && banner.querySelector('.advice').textContent.includes(\"Prometheus source 'central' is unavailable\");";
        browser.wait_until("the source in the banner", names_source).await;
        browser.wait_until("no value", &format!("{figure} return figure === '–';")).await;
        let lacks_old = "return document.getElementById('rollout-charts').innerText.includes('The old version is not shown');";
        browser.wait_until("why the old version is missing", lacks_old).await;
        browser.wait_until("a live page", IS_LIVE).await;

        proxy.set_mode(ProxyMode::Forward);
        browser.wait_until("the next measurement", &has_value).await;
        assert_eq!(browser.run(FIND_LINE).await.unwrap(), json!([true, false]));
        browser.page.clone().close().await.unwrap();
    });
}
