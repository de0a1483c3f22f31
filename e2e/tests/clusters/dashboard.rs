//! The dashboard as a person sees it: in a real Chromium, from an empty fleet to a finished rollout and a dead agent.

use std::time::Duration;

use crate::common::accounts;
use crate::common::browser::Browser;
use crate::common::pages::Shell;
use crate::common::{V2, apply, down, rollout, rollout_of, until_waiting, up};
use e2e::harness::TestFolder;
use e2e::playground::{Options, Playground};
use fantoccini::Locator;
use serde_json::json;

const MEMBERS: [&str; 3] = ["prod-ap-south", "prod-eu-west", "prod-us-east"];

#[tokio::test(flavor = "multi_thread")]
async fn the_page_follows_a_rollout_without_a_reload_and_shows_a_killed_agent_as_silent() {
    let folder = TestFolder::new("dashboard").unwrap();
    let playground = up(Options::new(folder.path(), 3, 1).named(&MEMBERS)).await;
    let browser = Browser::open(folder.path()).await;
    browser.page.goto(&playground.state().dashboard.unwrap()).await.unwrap();
    // Gone after a reload.
    browser.run("window.loadedOnce = true;").await.unwrap();
    browser
        .until(
            "all members heard",
            "return document.querySelectorAll('tr[data-member][data-stale=\"false\"]').length === 3;",
        )
        .await;
    browser.until("no rollout", "return document.querySelectorAll('[data-rollout]').length === 0;").await;

    let strategy = "{canary: {steps: [{setWeight: 10, pause: 3}, {setWeight: 50}], soakSeconds: 1}}";
    apply(&playground, &rollout("checkout", "clusterSelector: {matchLabels: {env: prod}}", V2, strategy)).await;
    browser.until("one member healthy", &card("card.dataset.healthy === '1' && card.dataset.total === '3'")).await;
    until_waiting(&playground, "checkout", "Pause").await;
    browser.until("why it waits", &card("card.textContent.includes('Pause between steps')")).await;
    browser.save_picture("dashboard").await;
    browser.until("the end", &card("card.dataset.phase === 'Succeeded' && card.dataset.healthy === '3'")).await;
    let updated = format!("return document.querySelectorAll('tr[data-member][data-image=\"{V2}\"]').length === 3;");
    browser.until("every member's new image", &updated).await;

    playground.kill_part("prod-eu-west/agent").await.unwrap();
    let row = "const row = document.querySelector('tr[data-member=\"prod-eu-west\"]');";
    browser
        .until(
            "prod-eu-west grey",
            &format!("{row} return row.dataset.stale === 'true' && row.textContent.includes('silent');"),
        )
        .await;
    let others = "return document.querySelectorAll('tr[data-member][data-stale=\"false\"]').length === 2;";
    assert_eq!(browser.run(others).await.unwrap(), json!(true), "the others are heard");
    playground.start_part("prod-eu-west/agent").await.unwrap();
    browser.until("prod-eu-west back", &format!("{row} return row.dataset.stale === 'false';")).await;

    assert_eq!(browser.run("return window.loadedOnce === true;").await.unwrap(), json!(true), "the page was reloaded");
    browser.run("location.hash = '#filter=eu-west';").await.unwrap();
    browser
        .until("the member that a link names", "return document.querySelectorAll('tr[data-member]').length === 1;")
        .await;
    a_square_follows_every_change_of_its_member(&browser).await;
    let heading = browser.page.find(Locator::Css("h1")).await.unwrap().text().await.unwrap();
    assert_eq!(heading, "playground");
    playground.kill_part("controller-1").await.unwrap();
    browser.until("that the connection is lost", "return !document.getElementById('stale-banner').hidden;").await;
    tokio::time::timeout(Duration::from_secs(10), browser.page.clone().close()).await.unwrap().unwrap();
    down(playground).await;
}

/// The grid is drawn again only when it would look different, which each pair of states must.
async fn a_square_follows_every_change_of_its_member(browser: &Browser) {
    let script = "const [done] = arguments;
        import('./fleet.js').then(({drawFleet}) => {
            const said = (tone) => {
                drawFleet([{name: 'm', entry: {data: {}}, verdict: {worst: {tone}}}], {version: -2});
                return document.querySelector('#groups canvas').getAttribute('aria-label');
            };
            const tones = ['good', 'busy', 'calm', 'bad'];
            done(tones.flatMap((from) => tones.filter((to) => from !== to && said(from) === said(to)).map((to) => [from, to])));
        }).catch((error) => done(String(error)));";
    assert_eq!(browser.page.execute_async(script, vec![]).await.unwrap(), json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn people_log_in_with_what_the_hub_knows_of_them_and_see_the_buttons_that_they_may_press() {
    let folder = TestFolder::new("login").unwrap();
    let playground = up(Options { login: true, ..Options::new(folder.path(), 1, 1) }).await;
    let kubectl = playground.kubectl();
    kubectl.apply_server_side(accounts::PEOPLE).await.unwrap();
    let strategy = "{canary: {steps: [{setWeight: 100, approval: Required}], soakSeconds: 0}}";
    apply(&playground, &rollout("checkout", "clusterSelector: {matchLabels: {env: prod}}", V2, strategy)).await;
    until_waiting(&playground, "checkout", "Approval").await;
    let browser = Browser::open(folder.path()).await;
    browser.page.goto(&playground.state().dashboard.unwrap()).await.unwrap();
    let token = async |name| accounts::token(&kubectl, name).await;

    browser.log_in("nobody").await;
    browser.until("why not", "return document.body.textContent.includes(\"doesn't take this token\");").await;
    browser.log_in(&token("nemo").await).await;
    browser.until("why not", "return document.body.textContent.includes('may not see rollouts');").await;
    let rows = "return document.querySelectorAll('tr[data-member]').length;";
    assert_eq!(browser.run(rows).await.unwrap(), json!(0), "nothing is seen without a login");

    browser.log_in(&token("vera").await).await;
    browser.until("the rollout", &card("card.textContent.includes('Approval')")).await;
    browser.until("her name", "return document.getElementById('user').textContent.endsWith(':vera');").await;
    let rights = "return fetch('api/v1/rollouts/checkout/rights').then((answer) => answer.json());";
    assert_eq!(browser.run(rights).await.unwrap(), json!([]));
    assert_eq!(browser.run("return document.querySelectorAll('[data-act]').length;").await.unwrap(), json!(0));
    let by_hand = "return fetch('api/v1/press', {
        method: 'POST', headers: {'content-type': 'application/json', 'x-rollout-page': '1'},
        body: JSON.stringify({rollout: 'checkout', button: 'Approve', run: 1, step: 1}),
    }).then((answer) => answer.text());";
    let refused = browser.run(by_hand).await.unwrap().to_string();
    assert!(refused.contains("may not approve rollout"), "{refused}");

    browser.page.find(Locator::Id("log-out")).await.unwrap().click().await.unwrap();
    browser.log_in(&token("alba").await).await;
    assert!(press(&browser, "Abort", "too early").await.starts_with("The run ends now."));
    browser.until("the way back", &card("card.dataset.phase === 'RolledBack'")).await;
    press(&browser, "Retry", "now it is time").await;
    assert_eq!(press(&browser, "Approve", "").await, "The step that waits for a person goes on.");
    browser.until("the end", &card("card.dataset.phase === 'Succeeded'")).await;
    let alba = "system:serviceaccount:people:alba";
    assert_eq!(kubectl.ok(&["get", "ra", "-o=jsonpath={.items[*].spec.who}"]).await.unwrap(), [alba; 3].join(" "));
    let shell = Shell::new(folder.path(), &[playground.dir()]).with("CLUSTERROLLOUT_TOKEN", token("vera").await);
    let history = shell.run("kubectl clusterrollout history checkout --run 2").await;
    assert!(history.lines().any(|line| line.contains("Approved") && line.contains(alba)), "{history}");

    browser.page.find(Locator::Id("log-out")).await.unwrap().click().await.unwrap();
    browser.log_in(&token("una").await).await;
    a_person_sees_the_rollouts_that_they_may_get_and_no_other(&playground, &browser).await;
    tokio::time::timeout(Duration::from_secs(10), browser.page.clone().close()).await.unwrap().unwrap();
}

/// Presses a button and confirms it; answers what the page said that it would do.
async fn press(browser: &Browser, button: &str, why: &str) -> String {
    let selector = format!("[data-act={button}]");
    browser
        .until(
            button,
            &format!("return !document.getElementById('act').open && document.querySelector('{selector}') !== null;"),
        )
        .await;
    // In one go, as the page may draw the buttons anew at any time.
    browser.run(&format!("document.querySelector('{selector}').click();")).await.unwrap();
    let said = browser.page.find(Locator::Id("act-text")).await.unwrap().text().await.unwrap();
    assert_eq!(browser.faults(button).await, [""; 0]);
    browser.page.find(Locator::Id("act-why")).await.unwrap().send_keys(why).await.unwrap();
    browser.page.find(Locator::Id("act-do")).await.unwrap().click().await.unwrap();
    said
}

async fn a_person_sees_the_rollouts_that_they_may_get_and_no_other(playground: &Playground, browser: &Browser) {
    browser.until("her page", "return document.body.dataset.connection === 'live';").await;
    let basket = "workload: {kind: Deployment, namespace: shop, name: basket, images: {app: basket}}";
    let strategy = "{canary: {steps: [{setWeight: 100}]}}";
    apply(playground, &rollout_of("basket", "clusterSelector: {matchLabels: {env: prod}}", basket, strategy)).await;
    browser
        .until(
            "its member",
            "return document.querySelector('tr[data-member]')?.textContent.includes('shop/basket') === true;",
        )
        .await;
    let cards =
        browser.run("return [...document.querySelectorAll('[data-rollout]')].map((card) => card.dataset.rollout);");
    assert_eq!(cards.await.unwrap(), json!(["basket"]));
    assert_eq!(browser.run("return document.body.textContent.includes('checkout');").await.unwrap(), json!(false));
    let uid = playground.kubectl().ok(&["get", "csro", "checkout", "-o=jsonpath={.metadata.uid}"]).await.unwrap();
    let run = format!("runs/{uid}/1");
    let narrowed = [("rollouts", 200), ("clusters", 200), ("runs", 200), ("rollouts/basket/history", 200)];
    for (path, status) in
        narrowed.into_iter().chain([(run.as_str(), 404), ("rollouts/checkout/history", 403), ("decisions", 403)])
    {
        let ask = format!(
            "return fetch('api/v1/{path}').then(async (answer) => [answer.status, (await answer.text()).includes('checkout')]);"
        );
        assert_eq!(browser.run(&ask).await.unwrap(), json!([status, false]), "{path}");
    }
}

fn card(condition: &str) -> String {
    format!(
        "const card = document.querySelector('[data-rollout=\"checkout\"]'); return card !== null && ({condition});"
    )
}
