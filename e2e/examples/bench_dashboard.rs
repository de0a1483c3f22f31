//! Benchmarks the dashboard with a large fleet: bytes transferred, time to first paint, and CPU cost per viewer.
//!
//! Run with `make bench-dashboard`. Uses a hub, one real controller, Chromium and fake agents for 10,000 members (or as
//! many as the first argument gives). Set `SCREENSHOTS` to a directory to save screenshots in both themes, at desktop
//! and phone width.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

#[path = "../tests/clusters/common/browser.rs"]
mod browser;

use std::path::Path;
use std::time::{Duration, Instant};

use browser::{Browser, Theme};
use e2e::harness::{TestDir, wait_for};
use e2e::playground::{Options, Playground};
use e2e::process::cpu_seconds;
use e2e::progress::Progress;
use tokio::time::sleep;

const MEMBERS: usize = 10_000;
/// The controller needs about 1.1 GiB for 10,000 members, which exceeds the chart's default limit.
const MEMORY_LIMIT: &str = "4Gi";
const TIMEOUT: Duration = Duration::from_mins(5);
/// Number of cold page loads per theme, each in a new browser.
const PAGE_LOADS: usize = 3;
/// Number of concurrent viewers.
const VIEWERS: u32 = 200;
const MEASURE_DURATION: Duration = Duration::from_secs(30);

const ROLLOUT: &str = r#"apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: checkout}
spec:
  clusterSelector: {matchLabels: {env: fake}}
  workload: {kind: Deployment, namespace: shop, name: checkout, images: {app: "registry.example.com/checkout:v2"}}
  rolloutStrategy: {maxConcurrency: "100%", canary: {steps: [{setWeight: 10, pause: 3600}], soakSeconds: 1}}
"#;

#[tokio::main]
async fn main() {
    let members = std::env::args().nth(1).map_or(MEMBERS, |text| text.parse().expect("a number of members"));
    mtls::raise_open_files();
    let dir = TestDir::new("bench-dashboard").unwrap();
    let controller_memory_limit = Some(MEMORY_LIMIT.to_owned());
    let options = Options { controller_memory_limit, ..Options::new(dir.path(), 1, 1) };
    let mut playground = Playground::up(options, Progress::stderr()).await.unwrap();
    let started = Instant::now();
    playground.add_fakes(members).await.unwrap();
    println!(
        "{members} members joined in {:.0?} (controller CPU time: {:.0}s)",
        started.elapsed(),
        controller_cpu_seconds(&playground)
    );

    let (started, before, kubectl) = (Instant::now(), controller_cpu_seconds(&playground), playground.kubectl());
    assert!(kubectl.apply(ROLLOUT).await.unwrap().success);
    wait_for("the first wave", TIMEOUT, || async {
        let reason = kubectl.ok(&["get", "csro", "checkout", "-o=jsonpath={.status.waitingOn.reason}"]).await?;
        Ok(if reason == "Pause" { Ok(()) } else { Err(reason) })
    })
    .await
    .unwrap();
    println!(
        "10% of members updated in {:.0?} (controller CPU time: {:.0}s)",
        started.elapsed(),
        controller_cpu_seconds(&playground) - before
    );

    let address = playground.state().dashboard.unwrap();
    for theme in [Theme::Light, Theme::Dark] {
        for view in 1..=PAGE_LOADS {
            let browser = measure_first_paint(dir.path(), theme, &address).await;
            if view == PAGE_LOADS {
                check_pages(&browser, &format!("{members}-{theme:?}").to_lowercase()).await;
            }
            browser.page.clone().close().await.unwrap();
        }
    }

    let address = format!("{}/api/v1/events", address.trim_end_matches('/'));
    let client = reqwest::Client::builder().tls_certs_only([]).build().unwrap();
    let mut response = client.get(&address).header("accept-encoding", "gzip").send().await.unwrap();
    let mut bytes = 0;
    // The snapshot arrives immediately, and no other event follows within a second.
    while let Ok(Ok(Some(chunk))) = tokio::time::timeout(Duration::from_millis(300), response.chunk()).await {
        bytes += chunk.len();
    }
    println!("Snapshot of {members} members: {bytes} bytes");
    drop(response);

    let idle = measure_cpu(&playground).await;
    let viewers: Vec<_> = (0..VIEWERS).map(|_| tokio::spawn(stream_events(client.clone(), address.clone()))).collect();
    sleep(Duration::from_secs(5)).await;
    let loaded = measure_cpu(&playground).await;
    for viewer in viewers {
        viewer.abort();
    }
    println!("Controller CPU usage: {idle:.2}% of a core without viewers, {loaded:.2}% with {VIEWERS}");
    playground.stop().await;
}

/// Opens the page with an empty cache and prints the time until rollout, grid and table are painted, as measured by the
/// browser.
async fn measure_first_paint(dir: &Path, theme: Theme, address: &str) -> Browser {
    let browser = Browser::open_with(dir, theme).await;
    // Exclude browser startup from the measurement.
    sleep(Duration::from_secs(3)).await;
    browser.page.goto(address).await.unwrap();
    let paint_script = "const [done] = arguments;
        const isPainted = () => ['[data-rollout]', '#groups canvas', 'tr[data-member]'].every((selector) => document.querySelector(selector));
        const frame = () => requestAnimationFrame(() => isPainted() ? setTimeout(() => done(Math.round(performance.now()))) : frame());
        frame();";
    let millis = browser.page.execute_async(paint_script, vec![]).await.unwrap();
    let size_script =
        "return performance.getEntriesByType('resource').concat(performance.getEntriesByType('navigation'))
        .reduce((sum, entry) => sum + entry.transferSize, 0);";
    println!("{theme:?}: fully painted after {millis}ms, page size {} bytes", browser.run(size_script).await.unwrap());
    browser
}

/// Checks the fleet and run pages at desktop and phone width, and saves screenshots.
async fn check_pages(browser: &Browser, name: &str) {
    for page in ["fleet", "run"] {
        if page == "run" {
            browser.run("document.querySelector('[data-rollout] .card-foot a').click();").await.unwrap();
            browser
                .wait_until("the run", "return document.querySelector('#run-timeline [data-phase]') !== null;")
                .await;
        }
        for (width, device) in [(1280, "wide"), (390, "phone")] {
            browser.page.set_window_size(width, 1300).await.unwrap();
            // The grid adapts to a new width within one second.
            sleep(Duration::from_millis(1500)).await;
            let name = format!("{page}-{name}-{device}");
            browser.save_screenshot(&name).await;
            assert_eq!(browser.accessibility_violations(&name).await, [""; 0]);
        }
    }
}

async fn stream_events(client: reqwest::Client, address: String) {
    let mut response = client.get(address).header("accept-encoding", "gzip").send().await.unwrap();
    while let Ok(Some(_)) = response.chunk().await {}
}

/// Measures the controller's CPU usage as a percentage of one core.
async fn measure_cpu(playground: &Playground) -> f64 {
    let (started, before) = (Instant::now(), controller_cpu_seconds(playground));
    sleep(MEASURE_DURATION).await;
    100.0 * (controller_cpu_seconds(playground) - before) / started.elapsed().as_secs_f64()
}

/// Returns the controller's total CPU time in seconds.
fn controller_cpu_seconds(playground: &Playground) -> f64 {
    let controller = playground.pid("controller-1").unwrap().expect("the controller is running");
    cpu_seconds(&controller.to_string()).unwrap()
}
