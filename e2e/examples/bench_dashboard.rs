//! The dashboard of a large fleet: how much is sent before it is seen, how long that takes, and what one more viewer costs.
//!
//! `make bench-dashboard`. A hub, one real controller as it is delivered, fake agents (they answer at once, and there is
//! no cluster behind them) of 10,000 members or as many as the first argument says, and a real Chromium. `PICTURES` names
//! a folder for pictures of the pages, in both themes and as wide as a phone.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

#[path = "../tests/clusters/common/browser.rs"]
mod browser;

use std::path::Path;
use std::time::{Duration, Instant};

use browser::{Browser, Theme};
use e2e::harness::{TestFolder, wait_for};
use e2e::playground::{Options, Playground};
use e2e::process::processor_seconds;
use e2e::progress::Progress;
use tokio::time::sleep;

const MEMBERS: usize = 10_000;
const PATIENCE: Duration = Duration::from_mins(5);
/// First views in each theme, each in a browser of its own.
const VIEWS: usize = 3;
/// Pages that look at once.
const VIEWERS: u32 = 200;
const WATCHED: Duration = Duration::from_secs(30);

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
    mutual_tls::raise_open_files();
    let folder = TestFolder::new("bench-dashboard").unwrap();
    let mut playground = Playground::up(Options::new(folder.path(), 1, 1), Progress::stderr()).await.unwrap();
    let began = Instant::now();
    playground.add_fakes(members).await.unwrap();
    println!(
        "{members} members have joined after {:.0?}, of which the controller worked {:.0} s",
        began.elapsed(),
        worked(&playground)
    );

    let (began, before, kubectl) = (Instant::now(), worked(&playground), playground.kubectl());
    assert!(kubectl.apply(ROLLOUT).await.unwrap().success);
    wait_for("the first wave", PATIENCE, || async {
        let reason = kubectl.ok(&["get", "csro", "checkout", "-o=jsonpath={.status.waitingOn.reason}"]).await?;
        Ok(if reason == "Pause" { Ok(()) } else { Err(reason) })
    })
    .await
    .unwrap();
    println!(
        "a tenth of them is updated after {:.0?}, of which the controller worked {:.0} s",
        began.elapsed(),
        worked(&playground) - before
    );

    let address = playground.state().dashboard.unwrap();
    for theme in [Theme::Light, Theme::Dark] {
        for view in 1..=VIEWS {
            let browser = first_view(folder.path(), theme, &address).await;
            if view == VIEWS {
                look_at_pages(&browser, &format!("{members}-{theme:?}").to_lowercase()).await;
            }
            browser.page.clone().close().await.unwrap();
        }
    }

    let address = format!("{}/api/v1/events", address.trim_end_matches('/'));
    let client = reqwest::Client::builder().tls_certs_only([]).build().unwrap();
    let mut response = client.get(&address).header("accept-encoding", "gzip").send().await.unwrap();
    let mut bytes = 0;
    // The snapshot comes at once, and nothing else within a second.
    while let Ok(Ok(Some(chunk))) = tokio::time::timeout(Duration::from_millis(300), response.chunk()).await {
        bytes += chunk.len();
    }
    println!("the fleet of {members} members is {bytes} bytes");
    drop(response);

    let alone = watch(&playground).await;
    let viewers: Vec<_> = (0..VIEWERS).map(|_| tokio::spawn(look(client.clone(), address.clone()))).collect();
    sleep(Duration::from_secs(5)).await;
    let watched = watch(&playground).await;
    for viewer in viewers {
        viewer.abort();
    }
    println!("the controller works {alone:.2} % of a core with no viewer, {watched:.2} % with {VIEWERS}");
    playground.stop().await;
}

/// Opens the page with an empty cache, and prints when rollout, grid and table were painted, by the browser's own clock.
async fn first_view(folder: &Path, theme: Theme, address: &str) -> Browser {
    let browser = Browser::open_with(folder, theme).await;
    // The browser's own start is not the page's.
    sleep(Duration::from_secs(3)).await;
    browser.page.goto(address).await.unwrap();
    let painted = "const [done] = arguments;
        const isThere = () => ['[data-rollout]', '#groups canvas', 'tr[data-member]'].every((one) => document.querySelector(one));
        const frame = () => requestAnimationFrame(() => isThere() ? setTimeout(() => done(Math.round(performance.now()))) : frame());
        frame();";
    let millis = browser.page.execute_async(painted, vec![]).await.unwrap();
    let sizes = "return performance.getEntriesByType('resource').concat(performance.getEntriesByType('navigation'))
        .reduce((sum, one) => sum + one.transferSize, 0);";
    println!(
        "{theme:?}: everything is painted after {millis} ms; the page itself is {} bytes",
        browser.run(sizes).await.unwrap()
    );
    browser
}

/// Checks the fleet's page and that of the run, wide and on a phone, and saves their pictures.
async fn look_at_pages(browser: &Browser, name: &str) {
    for page in ["fleet", "run"] {
        if page == "run" {
            browser.run("document.querySelector('[data-rollout] .card-foot a').click();").await.unwrap();
            browser.until("the run", "return document.querySelector('#run-timeline [data-stage]') !== null;").await;
        }
        for (width, device) in [(1280, "wide"), (390, "phone")] {
            browser.page.set_window_size(width, 1300).await.unwrap();
            // The grid follows the width with the next second.
            sleep(Duration::from_millis(1500)).await;
            let name = format!("{page}-{name}-{device}");
            browser.save_picture(&name).await;
            assert_eq!(browser.faults(&name).await, [""; 0]);
        }
    }
}

async fn look(client: reqwest::Client, address: String) {
    let mut response = client.get(address).header("accept-encoding", "gzip").send().await.unwrap();
    while let Ok(Some(_)) = response.chunk().await {}
}

/// The part of a core that the controller uses, in percent.
async fn watch(playground: &Playground) -> f64 {
    let (began, before) = (Instant::now(), worked(playground));
    sleep(WATCHED).await;
    100.0 * (worked(playground) - before) / began.elapsed().as_secs_f64()
}

/// The seconds of processor time that the controller has used.
fn worked(playground: &Playground) -> f64 {
    let controller = playground.pid("controller-1").unwrap().expect("a controller that runs");
    processor_seconds(&controller.to_string()).unwrap()
}
