//! The verdicts of four simultaneous releases under the default gate, and the screenshots of the documentation.

use crds::WorkloadKind;
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground, samples};

use super::{click, confirm_action, show};
use crate::common::browser::{Browser, Theme};
use crate::common::{
    V1, apply, member_kubectl, members_with, rollout, rollout_of, start_fleet, stop_fleet, wait_for_phase,
    wait_for_reason, wait_for_status,
};
use crate::default_gate::wait_for_baseline;

const MEMBERS: [&str; 3] = ["canary-eu", "prod-eu", "prod-us"];
const README_STEPS: &str = "{canary: {steps: [{setWeight: 10, pods: 1, pause: 5m}, {setWeight: 10, pause: 5m},
    {setWeight: 50, pause: 5m}]}}";
const STAGES: &str = "{stages: [{name: canary, targetClusters: [canary-eu], soak: 1m},
    {name: prod, targetClusters: [prod-eu, prod-us], approvalBefore: Required, soak: 5m}]}";

/// Has its own fleet, because it adds workloads, and a slow canary has five minutes to warm up.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn slow_canary_is_at_risk_beside_a_good_release_a_rollback_and_an_approval() {
    let dir = TestDir::new("verdicts").unwrap();
    let playground = start_fleet(Options::new(dir.path(), 3, 1).named(&MEMBERS).with_prometheus()).await;
    release_services(&playground).await;
    let (_proxy, url) = e2e::demo::serve_dashboard(&playground).await.unwrap();
    let browser = Browser::open_with(dir.path(), Theme::Light).await;
    browser.page.goto(&url).await.unwrap();

    browser.page.set_window_size(1280, 640).await.unwrap();
    let verdicts = "return [...document.querySelectorAll('tr[data-rollout]')]
        .map((row) => row.dataset.rollout + row.querySelector('.phase').lastChild.textContent).join()
        === 'checkout At risk,ledger Awaiting approval,orders Rolled back,cart Going well';";
    for (fragment, page, screenshot) in [("view=matrix", "matrix", "versions"), ("", "rollouts", "dashboard")] {
        show(&browser, fragment, &format!("return document.body.dataset.page === '{page}';")).await;
        browser.wait_until("the verdicts, the most urgent first", verdicts).await;
        browser.save_screenshot(screenshot).await;
    }

    browser.page.set_window_size(1280, 920).await.unwrap();
    show(&browser, "rollout=ledger", "return document.querySelector('.verdict.tone-person') !== null;").await;
    click(&browser, "#verdict [data-action=Approve]").await;
    let review = "const text = (selector) => document.querySelector(selector)?.textContent ?? '';
        return text('[data-measured=canary]').includes('on canary-eu') && text('#review .added') !== ''
            && text('[data-measured=prod]').includes('Not updated yet');";
    browser.wait_until("whose measurements they are", review).await;
    browser.save_screenshot("approval").await;

    let is_slow = "const chart = document.querySelector('#rollout-charts [data-metric=mean-duration]');
        return document.querySelector('.verdict').dataset.verdict === 'At risk' && chart?.dataset.tone === 'risk'
            && chart.textContent.includes('10× slower') && chart.dataset.ranges === 'before,during'
            && document.querySelector('.pods')?.textContent === '1 new 3 old ';";
    show(&browser, "rollout=checkout", is_slow).await;
    browser.save_screenshot("rollout").await;
    assert_eq!(browser.accessibility_violations("a slow canary").await, [""; 0]);
    confirm_action(&browser, "Abort", "too slow").await;
    wait_for_phase(&playground, "checkout", crds::Phase::RolledBack).await;
    assert_eq!(members_with(&playground, V1).await, MEMBERS);
    browser.page.clone().close().await.unwrap();
    stop_fleet(playground).await;
}

/// Starts the releases, and waits until the good one has passed two steps.
async fn release_services(playground: &Playground) {
    for member in MEMBERS {
        let workloads = ["cart", "orders"].map(|name| samples::workload(WorkloadKind::Deployment, name, "v1"));
        member_kubectl(playground, member).apply_unvalidated(&workloads.concat()).await.unwrap();
    }
    wait_for_baseline(playground).await;
    let targets = format!("targetClusters: {MEMBERS:?}");
    let short_steps = README_STEPS.replacen("5m", "1m", 2);
    for (kind, name, tag, strategy) in [
        (WorkloadKind::Deployment, "cart", "v2", short_steps.as_str()),
        (WorkloadKind::Deployment, "orders", "v2-e30", README_STEPS),
        (WorkloadKind::StatefulSet, "ledger", "v2", STAGES),
    ] {
        let image = samples::image(name, tag);
        let payload = format!("workload: {{kind: {kind}, namespace: shop, name: {name}, images: {{app: '{image}'}}}}");
        apply(playground, &rollout_of(name, &targets, &payload, strategy)).await;
    }
    apply(playground, &rollout("checkout", &targets, &samples::image("checkout", "v2-l200"), README_STEPS)).await;
    wait_for_reason(playground, "ledger", "Approval").await;
    wait_for_status(playground, "cart", "to reach step 3", |status| status.step == 3).await;
}
