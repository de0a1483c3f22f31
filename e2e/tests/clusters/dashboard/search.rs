//! Searches across a large fleet, and what is left of one user's data when another logs in.

use std::collections::BTreeSet;

use crds::Phase;
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground, fakes, samples};
use serde_json::json;

use super::{click, show};
use crate::common::browser::Browser;
use crate::common::{accounts, apply, rollout_of, start_fleet, wait_for_phase, wait_for_reason};

const FAKES: usize = 200;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn image_search_leads_to_each_of_200_clusters_and_a_login_leaves_nothing_behind() {
    let dir = TestDir::new("dashboard-search").unwrap();
    let playground = start_fleet(Options { fakes: FAKES, login: true, ..Options::new(dir.path(), 0, 1) }).await;
    playground.kubectl().apply_server_side(accounts::USERS).await.unwrap();
    release(&playground, "checkout", "{setWeight: 100}").await;
    release(&playground, "cart", "{setWeight: 10, approval: Required}").await;
    playground.kubectl().ok(&["label", "csro", "cart", "team=shop"]).await.unwrap();
    let browser = Browser::open(dir.path()).await;
    browser.page.goto(&playground.state().dashboard.unwrap()).await.unwrap();
    browser.log_in(&accounts::token(&playground.kubectl(), "alba").await).await;
    wait_for_phase(&playground, "checkout", Phase::Succeeded).await;
    wait_for_reason(&playground, "cart", "Approval").await;
    assert_eq!(playground.fakes().ledger().connected(), FAKES);

    show(&browser, "search=checkout:v2", &lists_rollouts("checkout")).await;
    click(&browser, ".matches a").await;
    assert_eq!(list_clusters(&browser, FAKES).await, (0..FAKES).map(fakes::name).collect());
    show(&browser, "view=clusters&search=cart:v2", &has_note("20 clusters")).await;
    assert_eq!(browser.accessibility_violations("the clusters of an image").await, [""; 0]);
    // The clusters that the canary has not reached say what they run, so nothing is unknown.
    show(&browser, "view=clusters&search=cart:v1", &has_note("1–50 of 180 clusters")).await;
    assert_eq!(browser.run("return document.getElementById('unknown-images').innerText;").await.unwrap(), "");

    show(&browser, "search=version=v1", &lists_rollouts("cart")).await;
    selection_outlasts_a_search(&browser).await;
    show(
        &browser,
        "state=failed",
        "return document.body.innerText.includes('\"state=failed\" is not a valid filter');",
    )
    .await;
    click(&browser, "#clear-filters").await;
    browser.wait_until("all rollouts", &lists_rollouts("cart,checkout")).await;
    next_user_sees_nothing_of_the_previous_one(&playground, &browser).await;
    browser.page.clone().close().await.unwrap();
}

async fn release(playground: &Playground, name: &str, step: &str) {
    let image = samples::image(name, "v2");
    let payload = format!("workload: {{kind: Deployment, namespace: shop, name: {name}, images: {{app: '{image}'}}}}");
    let strategy = format!("{{maxConcurrency: '100%', minReadySeconds: 0, canary: {{steps: [{step}], soak: 0}}}}");
    apply(playground, &rollout_of(name, "clusterSelector: {matchLabels: {fake: 'true'}}", &payload, &strategy)).await;
}

fn has_note(text: &str) -> String {
    format!("return document.getElementById('table-note').textContent === '{text}';")
}

fn lists_rollouts(names: &str) -> String {
    format!(
        "return [...document.querySelectorAll('tr[data-rollout]')].map((row) => row.dataset.rollout).join() === '{names}';"
    )
}

/// Pages through the table, and returns the clusters that run a matching image.
async fn list_clusters(browser: &Browser, total: usize) -> BTreeSet<String> {
    let rows = "return [...document.querySelectorAll('tr[data-member]')]
        .filter((row) => row.querySelector('.matches').textContent.includes('Runs in')).map((row) => row.dataset.member);";
    let mut names = BTreeSet::new();
    for offset in (0..total).step_by(50) {
        if offset > 0 {
            click(browser, "#pager a:last-child").await;
        }
        let range = format!("{}–{} of {total} clusters", offset + 1, offset + 50);
        browser.wait_until(&range, &has_note(&range)).await;
        names.extend(serde_json::from_value::<Vec<String>>(browser.run(rows).await.unwrap()).unwrap());
    }
    names
}

async fn selection_outlasts_a_search(browser: &Browser) {
    let selection =
        "const bar = document.getElementById('selection'); return !bar.hidden && bar.firstElementChild.textContent;";
    show(browser, "search=check", &lists_rollouts("checkout")).await;
    click(browser, ".select[name=checkout]").await;
    show(browser, "search=team=shop", &lists_rollouts("cart")).await;
    assert_eq!(browser.run(selection).await.unwrap(), "1 selected, 1 not in this list");
    show(browser, "namespace=shop", &lists_rollouts("cart,checkout")).await;
    assert_eq!(browser.run(selection).await.unwrap(), json!(false));
}

/// Una may view no rollout that exists.
async fn next_user_sees_nothing_of_the_previous_one(playground: &Playground, browser: &Browser) {
    let has_history =
        |text: &str| format!("return document.getElementById('history-runs').textContent.includes('{text}');");
    let mentions_checkout = "return document.body.textContent.includes('checkout');";
    click(browser, "#history summary").await;
    browser.wait_until("the first user's runs", &has_history("checkout")).await;
    browser.run("return fetch('api/v1/login', {method: 'DELETE'}).then(() => null);").await.unwrap();
    show(browser, "sort=name", "return !document.getElementById('login').hidden;").await;
    assert_eq!(browser.run(mentions_checkout).await.unwrap(), json!(false));

    browser.log_in(&accounts::token(&playground.kubectl(), "una").await).await;
    browser.wait_until("an empty list", &has_note("There are no rollouts that you may view.")).await;
    click(browser, "#history summary").await;
    browser.wait_until("the second user's runs", &has_history("No older runs")).await;
    assert_eq!(browser.run(mentions_checkout).await.unwrap(), json!(false));
    show(browser, "view=clusters", "return document.body.innerText.includes('only the clusters of your rollouts');")
        .await;

    // Another tab logs in, which changes this one's cookie too.
    let body = json!({"token": accounts::token(&playground.kubectl(), "vera").await});
    let log_in = format!(
        "return fetch('api/v1/login', {{method: 'POST', headers: {{'content-type': 'application/json'}}, body: '{body}'}})
            .then(() => {{ location.hash = '#sort=name'; }});"
    );
    browser.run(&log_in).await.unwrap();
    browser.wait_until("the third user", "return document.getElementById('user').textContent.endsWith(':vera');").await;
}
