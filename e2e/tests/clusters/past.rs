//! The past of rollouts: a run that was measured and one that was taken back, on the page, by command and after their rollout
//! is gone.

use crds::{Phase, RunList, RunOutcome, RunStory};
use e2e::harness::TestFolder;
use e2e::playground::{EVERYBODY, Options, Playground};
use fantoccini::Locator;

use crate::common::browser::{Browser, Theme};
use crate::common::{BUSY, apply, controllers, down, eventually, rollout, until_phase, up};

const MEMBERS: [&str; 3] = ["prod-ap-south", "prod-eu-west", "prod-us-east"];
/// 99.9 % of its requests succeed.
const GOOD: &str = "registry.example.com/checkout:v2-e1";
/// 92 % succeed.
const BAD: &str = "registry.example.com/checkout:v3-e80";

fn checkout(image: &str) -> String {
    let more = "clusterSelector: {matchLabels: {env: prod}}\n  analysis: {interval: 5, successRate: {minimum: 99.5%}}";
    rollout("checkout", more, image, "{canary: {steps: [{setWeight: 10, pause: 15}], soakSeconds: 10}}")
}

async fn story(playground: &Playground, uid: &str, run: i64) -> RunStory {
    let url = controllers::url(playground);
    let answer = reqwest::get(format!("{url}/api/v1/runs/{uid}/{run}")).await.unwrap();
    answer.error_for_status().unwrap().json().await.unwrap()
}

fn reasons(story: &RunStory) -> Vec<&str> {
    story.decisions.iter().flat_map(|decision| &decision.events).map(|event| event.reason.as_str()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_is_told_with_curves_and_reasons_also_when_its_rollout_is_gone() {
    let folder = TestFolder::new("past").unwrap();
    let playground = up(Options::new(folder.path(), 3, 1).named(&MEMBERS).with_prometheus()).await;
    let kubectl = playground.kubectl();
    playground.shape_traffic(&[(EVERYBODY, BUSY)]).unwrap();
    apply(&playground, &checkout(GOOD)).await;
    until_phase(&playground, "checkout", Phase::Succeeded).await;
    apply(&playground, &checkout(BAD)).await;
    until_phase(&playground, "checkout", Phase::RolledBack).await;
    let uid = kubectl.ok(&["get", "csro", "checkout", "-o=jsonpath={.metadata.uid}"]).await.unwrap();

    let good = story(&playground, &uid, 1).await;
    assert_eq!((good.record.run.outcome, good.record.members), (Some(RunOutcome::Succeeded), 3));
    assert_eq!(good.record.payload, [format!("app={GOOD}")]);
    let (first, last) = (reasons(&good)[0], *reasons(&good).last().unwrap());
    assert_eq!((first, last), ("RunStarted", "Succeeded"));
    let bad = story(&playground, &uid, 2).await;
    assert!(reasons(&bad).contains(&"RollbackStarted"), "{:?}", reasons(&bad));
    let failed = bad.rounds.iter().map(|round| &round.metrics["success-rate"]).find(|measured| measured.failed > 0);
    let failed = failed.expect("no failed round");
    assert_eq!((failed.is_share, failed.at_least), (true, Some(0.995)));
    assert!(failed.spread.unwrap()[0] < 0.95 && failed.members.len() == 1, "{failed:?}");

    let mut faults = Vec::new();
    take_picture(&playground, folder.path(), &uid).await;
    for theme in [Theme::Light, Theme::Dark] {
        faults.extend(look_at_the_page(&playground, folder.path(), theme, &uid).await);
    }
    assert!(faults.is_empty(), "{faults:#?}");

    kubectl.ok(&["delete", "csro", "checkout"]).await.unwrap();
    let url = controllers::url(&playground);
    eventually("the rollout to be gone", || async {
        let left = reqwest::get(format!("{url}/api/v1/rollouts")).await?.text().await?;
        Ok(if left == "[]" { Ok(()) } else { Err(left) })
    })
    .await;
    let runs: RunList =
        reqwest::get(format!("{url}/api/v1/runs?rollout=checkout")).await.unwrap().json().await.unwrap();
    assert_eq!(runs.runs.iter().map(|record| record.run.run).collect::<Vec<_>>(), [2, 1]);
    playground.kill_part("controller-1").await.unwrap();
    playground.start_part("controller-1").await.unwrap();
    let later = story(&playground, &uid, 2).await;
    // And that the rollout was deleted.
    assert!(reasons(&later).starts_with(&reasons(&bad)), "{:?}", reasons(&later));
    assert_eq!(later.rounds.len(), bad.rounds.len());
    assert_eq!(later.record.run, bad.record.run);
    down(playground).await;
}

/// The picture in the docs: the run that went well.
async fn take_picture(playground: &Playground, folder: &std::path::Path, uid: &str) {
    let browser = Browser::open(folder).await;
    browser.page.goto(&format!("{}#run={uid}/1", playground.state().dashboard.unwrap())).await.unwrap();
    browser.until("the good run", "return document.querySelector('figure canvas') !== null;").await;
    browser.save_picture("run").await;
    browser.page.clone().close().await.unwrap();
}

async fn look_at_the_page(playground: &Playground, folder: &std::path::Path, theme: Theme, uid: &str) -> Vec<String> {
    let mut faults = Vec::new();
    let browser = Browser::open_with(folder, theme).await;
    let url = playground.state().dashboard.unwrap();
    browser.page.goto(&url).await.unwrap();
    browser.until("the fleet", "return document.querySelectorAll('#groups canvas').length > 0;").await;
    browser.page.find(Locator::Css("#past summary")).await.unwrap().click().await.unwrap();
    browser.until("both runs", "return document.querySelectorAll('#past-runs a').length === 2;").await;
    let name = format!("{theme:?}").to_lowercase();
    for (width, device) in [(1280, "wide"), (390, "phone")] {
        browser.page.set_window_size(width, 900).await.unwrap();
        browser.page.goto(&url).await.unwrap();
        browser.until("the rollout", "return document.querySelector('[data-rollout] .card-foot a') !== null;").await;
        faults.extend(browser.faults(&format!("the fleet, {name}, {device}")).await);
        browser.save_picture(&format!("fleet-{name}-{device}")).await;
        browser.page.goto(&format!("{url}#run={uid}/2")).await.unwrap();
        let told = "return document.getElementById('run').dataset.outcome === 'RolledBack'
            && document.querySelectorAll('figure[data-metric=\"success-rate\"] canvas').length > 0
            && document.querySelector('#run-timeline [data-stage=RollingBack]') !== null
            && document.querySelector('#run-events [data-reason=RollbackStarted]') !== null;";
        browser.until("the run", told).await;
        browser.run("document.querySelectorAll('details').forEach((one) => (one.open = true));").await.unwrap();
        faults.extend(browser.faults(&format!("a run, {name}, {device}")).await);
        browser.run("document.querySelectorAll('details').forEach((one) => (one.open = false));").await.unwrap();
        browser.save_picture(&format!("run-{name}-{device}")).await;
    }
    tokio::time::timeout(std::time::Duration::from_secs(10), browser.page.clone().close()).await.unwrap().unwrap();
    faults
}
