//! Dashboard tests in a real Chromium, from an empty fleet to a finished rollout and a killed agent.

mod actions;
mod holds;
mod search;
mod stale_data;
mod verdicts;

use std::time::Duration;

use crate::common::accounts;
use crate::common::browser::Browser;
use crate::common::docs::Shell;
use crate::common::{
    V2, apply, kubectl_on, rollout, rollout_of, start_fleet, stop_fleet, wait_for_phase, wait_for_reason,
};
use crds::Phase;
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground, samples};
use fantoccini::Locator;
use serde_json::json;

const SHOWS_FREEZE: &str = "document.body.innerText.includes('Frozen by ines: <b>INC-7 · Clusters env in (prod,qa), namespaces shop, until 2099-06-1')";
const MEMBERS: [&str; 3] = ["prod-ap-south", "prod-eu-west", "prod-us-east"];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn dashboard_updates_live_and_shows_killed_agent_as_unreachable() {
    let dir = TestDir::new("dashboard").unwrap();
    let playground = start_fleet(Options::new(dir.path(), 3, 1).named(&MEMBERS)).await;
    let browser = Browser::open(dir.path()).await;
    let (_proxy, url) = e2e::demo::serve_dashboard(&playground).await.unwrap();
    browser.page.goto(&url).await.unwrap();
    click(&browser, "#tab-clusters").await;
    // A reload would clear this marker.
    browser.run("window.loadedOnce = true;").await.unwrap();
    browser
        .wait_until(
            "all members as reachable",
            "return document.querySelectorAll('tr[data-member][data-stale=\"false\"]').length === 3;",
        )
        .await;
    browser.run("location.hash = '#rollout=checkout';").await.unwrap();
    browser.wait_until("no rollout", "return document.body.innerText.includes('not found');").await;

    let strategy = "{canary: {steps: [{setWeight: 10, pause: 6}, {setWeight: 50}], soak: 1}}";
    apply(&playground, &rollout("checkout", "clusterSelector: {matchLabels: {env: prod}}", V2, strategy)).await;
    browser
        .wait_until("one member healthy", &card_script("card.dataset.healthy === '1' && card.dataset.total === '3'"))
        .await;
    wait_for_reason(&playground, "checkout", "Pause").await;
    browser.wait_until("the waiting reason", &card_script("card.querySelector('[data-reason=Pause]') !== null")).await;
    browser
        .wait_until(
            "the rollout as succeeded",
            &card_script("card.dataset.phase === 'Succeeded' && card.dataset.healthy === '3'"),
        )
        .await;
    let is_gray = "card.querySelector('.verdict').dataset.verdict === 'Succeeded, not measured'
        && card.querySelector('.verdict.tone-good, .step.tone-good') === null";
    browser.wait_until("a success without analysis", &card_script(is_gray)).await;
    click(&browser, "#rollout-clusters").await;
    let updated = format!("return document.querySelectorAll('tr[data-member][data-image=\"{V2}\"]').length === 3;");
    browser.wait_until("every member's new image", &updated).await;

    playground.kill_part("prod-eu-west/agent").await.unwrap();
    let row = "const row = document.querySelector('tr[data-member=\"prod-eu-west\"]');";
    browser
        .wait_until(
            "prod-eu-west as unreachable",
            &format!("{row} return row.dataset.stale === 'true' && row.textContent.includes('Unreachable');"),
        )
        .await;
    let others = "return document.querySelectorAll('tr[data-member][data-stale=\"false\"]').length === 2;";
    assert_eq!(browser.run(others).await.unwrap(), json!(true), "the other members stay reachable");
    playground.start_part("prod-eu-west/agent").await.unwrap();
    browser.wait_until("prod-eu-west as reachable", &format!("{row} return row.dataset.stale === 'false';")).await;

    let freeze = ["freeze", "-l", "env in (prod,qa)", "-n", "shop", "--until=2099-06-15T12:00Z", "--reason=<b>INC-7"];
    playground.plugin().ok(&[&freeze[..], &["--as=ines", "--as-group=system:masters"]].concat()).await.unwrap();
    browser.wait_until("the freeze banner", &format!("return {SHOWS_FREEZE};")).await;
    browser.save_screenshot("freeze").await;

    assert_eq!(browser.run("return window.loadedOnce === true;").await.unwrap(), json!(true), "the page was reloaded");
    search_leads_to_workloads_and_releases(&browser).await;
    url_keeps_the_view(&browser).await;
    assert!(confirm_action(&browser, "Rollback", "the demo's buttons work").await.contains("revert the change"));
    let ladder = "card.querySelectorAll('.step [data-state=rolledBack]').length === 3";
    browser.wait_until("the rollback in the ladder", &card_script(ladder)).await;
    playground.plugin().ok(&["unfreeze", "--all"]).await.unwrap();
    browser.wait_until("no freeze banner", "return document.getElementById('freezes').innerText === '';").await;
    selected_rollouts_are_paused_and_rolled_back(&playground, &browser).await;
    let heading = browser.page.find(Locator::Css("h1")).await.unwrap().text().await.unwrap();
    assert_eq!(heading, "playground");
    playground.kill_part("controller-1").await.unwrap();
    browser.wait_until("the connection-lost banner", "return !document.getElementById('stale-banner').hidden;").await;
    tokio::time::timeout(Duration::from_secs(10), browser.page.clone().close()).await.unwrap().unwrap();
    stop_fleet(playground).await;
}

async fn search_leads_to_workloads_and_releases(browser: &Browser) {
    browser.run(&format!("location.hash = '#search={V2}';")).await.unwrap();
    let found = "return document.querySelector('.matches')?.textContent.includes('Runs on prod-') === true;";
    browser.wait_until("the clusters that run the image", found).await;
    click(browser, "tr[data-rollout] a").await;
    let workload = format!("card.querySelector('.workload')?.textContent.includes('{V2}') === true");
    browser.wait_until("the workload", &card_script(&workload)).await;
    let release = "card.querySelector('.release')?.textContent.includes('Succeeded, accepted') === true";
    browser.wait_until("the release", &card_script(release)).await;
    click(browser, "#rollout-clusters").await;
    browser.wait_until("the clusters", "return !document.getElementById('table-section').hidden;").await;
}

/// Releases two more workloads to the first member, and acts on all rows of the list. `checkout` is already rolled back.
async fn selected_rollouts_are_paused_and_rolled_back(playground: &Playground, browser: &Browser) {
    let workloads = &samples::WORKLOADS[1..];
    for (kind, name) in workloads {
        let image = samples::image(name, "v2");
        let payload = format!("workload: {{kind: {kind}, namespace: shop, name: {name}, images: {{app: '{image}'}}}}");
        let strategy = "{minReadySeconds: 0, canary: {steps: [{setWeight: 10, approval: Required}]}}";
        apply(playground, &rollout_of(name, &format!("targetClusters: {MEMBERS:?}"), &payload, strategy)).await;
    }
    for (_, name) in workloads {
        wait_for_reason(playground, name, "Approval").await;
    }
    browser.run("location.hash = '#namespace=shop';").await.unwrap();
    browser.wait_until("three rows", "return document.querySelectorAll('tbody .select').length === 3;").await;

    click(browser, ".select[name=checkout]").await;
    click(browser, ".select[name=ledger]").await;
    let effects = confirm_dialog(browser, "#selection [value=Pause]", None).await;
    assert!(effects.starts_with("checkout: skipped, no run in progress\nledger: pause\n"), "{effects}");
    click(browser, ".select[name=checkout]").await;
    wait_for_phase(playground, "ledger", Phase::Paused).await;
    let paused = ["get", "csro", "-o=jsonpath={.items[?(@.spec.paused==true)].metadata.name}"];
    assert_eq!(playground.kubectl().ok(&paused).await.unwrap(), "ledger");

    browser.wait_until("no selection", "return document.getElementById('selection').hidden;").await;
    click(browser, "thead .select").await;
    let effects = confirm_dialog(browser, "#selection [value=Rollback]", Some("one incident")).await;
    assert!(effects.starts_with("checkout: skipped, nothing to roll back\nedge: roll back from v2"), "{effects}");
    for (kind, name) in workloads {
        wait_for_phase(playground, name, Phase::RolledBack).await;
        let get =
            ["-n=shop", "get", &format!("{kind}/{name}"), "-o=jsonpath={.spec.template.spec.containers[0].image}"];
        assert_eq!(kubectl_on(playground, MEMBERS[0], &get).await, samples::image(name, "v1"));
    }
}

/// Searches, follows links through every page, and returns to the search with the back button.
async fn url_keeps_the_view(browser: &Browser) {
    let shows = async |page: &str, rows: usize, text: &str| {
        let script = format!(
            "return document.body.dataset.page === '{page}' && document.querySelectorAll('#table tbody tr').length === {rows}
                && document.getElementById('table').textContent.includes('{text}') && {SHOWS_FREEZE};"
        );
        browser.wait_until(&format!("{text} in {rows} rows of the {page} page"), &script).await;
    };
    browser.page.find(Locator::Id("search")).await.unwrap().send_keys("eu-west").await.unwrap();
    shows("rollout", 1, "prod-eu-west").await;
    let links = [
        ("tr[data-member] a", "cluster", V2),
        ("#tab-rollouts", "rollouts", "Succeeded"),
        ("#tab-matrix", "matrix", "v2"),
        ("a.cell", "rollout", "prod-ap-south"),
    ];
    for (link, page, text) in links {
        click(browser, link).await;
        shows(page, 1, text).await;
    }
    for _ in links {
        browser.page.back().await.unwrap();
    }
    shows("rollout", 1, "prod-eu-west").await;
    browser.page.refresh().await.unwrap();
    shows("rollout", 1, "prod-eu-west").await;
    assert_eq!(browser.run("return document.getElementById('search').value;").await.unwrap(), json!("eu-west"));
}

async fn show(browser: &Browser, fragment: &str, is_shown: &str) {
    browser.run(&format!("location.hash = '#{fragment}';")).await.unwrap();
    browser.wait_until(fragment, is_shown).await;
}

async fn click(browser: &Browser, selector: &str) {
    let script = format!("const link = document.querySelector('{selector}'); link?.click(); return link !== null;");
    browser.wait_until(selector, &script).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dashboard_login_shows_only_permitted_actions() {
    let dir = TestDir::new("login").unwrap();
    let playground = start_fleet(Options { login: true, ..Options::new(dir.path(), 1, 1) }).await;
    let kubectl = playground.kubectl();
    kubectl.apply_server_side(accounts::USERS).await.unwrap();
    let strategy = "{stages: [{name: prod, clusterSelector: {matchLabels: {env: prod}}, approvalBefore: Required}]}";
    apply(&playground, &rollout("checkout", "clusterSelector: {matchLabels: {env: prod}}", V2, strategy)).await;
    wait_for_reason(&playground, "checkout", "Approval").await;
    let browser = Browser::open(dir.path()).await;
    browser.page.goto(&format!("{}#rollout=checkout", playground.state().dashboard.unwrap())).await.unwrap();
    let token = async |name| accounts::token(&kubectl, name).await;

    browser.log_in("invalid-token").await;
    browser
        .wait_until(
            "the invalid-token error",
            "return document.body.textContent.includes('the hub rejected the token');",
        )
        .await;
    browser.log_in(&token("nemo").await).await;
    browser
        .wait_until("the permission error", "return document.body.textContent.includes('cannot view rollouts');")
        .await;
    let rows = "return document.querySelectorAll('tr[data-member]').length;";
    assert_eq!(browser.run(rows).await.unwrap(), json!(0), "nothing is visible without a login");

    browser.log_in(&token("vera").await).await;
    browser.wait_until("the rollout", &card_script("card.textContent.includes('Awaiting approval')")).await;
    browser.wait_until("the user name", "return document.getElementById('user').textContent.endsWith(':vera');").await;
    let permissions = "return fetch('api/v1/rollouts/checkout/permissions').then((response) => response.json());";
    assert_eq!(browser.run(permissions).await.unwrap(), json!([]));
    let offered = "return [...document.querySelectorAll('[data-action]')].map((button) => button.dataset.action);";
    assert_eq!(browser.run(offered).await.unwrap(), json!(["Review"]));
    click(&browser, "#verdict [data-action=Review]").await;
    let diff = format!("return document.querySelector('#review .added')?.textContent.includes('{V2}') === true;");
    browser.wait_until("the diff of the stage", &diff).await;
    assert_eq!(browser.accessibility_violations("the review").await, [""; 0]);
    click(&browser, "#action-cancel").await;
    let direct_request = "return fetch('api/v1/actions', {
        method: 'POST', headers: {'content-type': 'application/json', 'x-rollout-page': '1'},
        body: JSON.stringify({rollout: 'checkout', button: 'Approve', run: 1, stage: 'prod', step: 0}),
    }).then((response) => response.text());";
    let rejection = browser.run(direct_request).await.unwrap().to_string();
    assert!(rejection.contains("may not approve rollout"), "{rejection}");
    click(&browser, "#tab-rollouts").await;
    browser.wait_until("the list", "return document.querySelector('tr[data-rollout]') !== null;").await;
    assert_eq!(browser.run("return document.querySelectorAll('.select').length;").await.unwrap(), json!(0));
    click(&browser, "tr[data-rollout] a").await;

    browser.page.find(Locator::Id("log-out")).await.unwrap().click().await.unwrap();
    browser.log_in(&token("alba").await).await;
    assert!(confirm_action(&browser, "Abort", "too early").await.starts_with("Aborts the run of revision"));
    browser.wait_until("the rollout as rolled back", &card_script("card.dataset.phase === 'RolledBack'")).await;
    confirm_action(&browser, "Retry", "now it is time").await;
    let approval = confirm_action(&browser, "Approve", "").await;
    assert!(approval.starts_with("Approves revision v2 (") && approval.contains("for stage prod"), "{approval}");
    browser.wait_until("the rollout as succeeded", &card_script("card.dataset.phase === 'Succeeded'")).await;
    stage_is_shown_and_run_rolls_back_after_success(&browser).await;
    let alba = "system:serviceaccount:users:alba";
    assert_eq!(
        kubectl.ok(&["get", "rolloutaction", "-o=jsonpath={.items[*].spec.user}"]).await.unwrap(),
        [alba; 4].join(" ")
    );
    let shell = Shell::new(dir.path(), &[playground.dir()]).with_env("CLUSTERROLLOUT_TOKEN", token("vera").await);
    let history = shell.run("kubectl clusterrollout history checkout --run 2").await;
    assert!(history.lines().any(|line| line.contains("Approved") && line.contains(alba)), "{history}");

    browser.page.find(Locator::Id("log-out")).await.unwrap().click().await.unwrap();
    browser.log_in(&token("una").await).await;
    user_sees_only_permitted_rollouts(&playground, &browser).await;
    tokio::time::timeout(Duration::from_secs(10), browser.page.clone().close()).await.unwrap().unwrap();
}

async fn stage_is_shown_and_run_rolls_back_after_success(browser: &Browser) {
    let stage = card_script("card.querySelector('[data-stage=prod]')?.dataset.state === 'done'");
    browser.wait_until("the stage as succeeded", &stage).await;
    let version = "card.querySelector('.version').textContent === 'v2' && !card.querySelector('[data-action=Retry]')";
    browser.wait_until("the stage's version, and no retry", &card_script(version)).await;
    click(browser, "[data-stage=prod] h4 a").await;
    let row = "document.querySelector('tr[data-member]')";
    browser
        .wait_until(
            "the member's stage",
            &format!("return {row}?.querySelector('[data-label=Stage]').textContent === 'prod';"),
        )
        .await;
    assert!(confirm_action(browser, "Rollback", "memory leak").await.starts_with("Rolls back revision"));
    let rolled_back = format!("card.dataset.phase === 'RolledBack' && {row}.dataset.image !== '{V2}'");
    browser.wait_until("the rollback after success", &card_script(&rolled_back)).await;
    browser.wait_until("the link to the evidence", &card_script("card.querySelector('.evidence-link') !== null")).await;
    click(browser, ".next-steps summary").await;
    // Each redraw removes attributes that the page did not set.
    browser.run("document.querySelector('.next-steps').dataset.old = 'true';").await.unwrap();
    let is_open = card_script("card.querySelector('.next-steps:not([data-old]) [open] .copy') !== null");
    browser.wait_until("a command that stays expanded after a redraw", &is_open).await;
}

/// Clicks an action button, confirms the dialog, and returns the dialog's text.
async fn confirm_action(browser: &Browser, button: &str, reason: &str) -> String {
    confirm_dialog(browser, &format!("[data-action={button}]"), Some(reason)).await
}

async fn confirm_dialog(browser: &Browser, selector: &str, reason: Option<&str>) -> String {
    browser
        .wait_until(
            selector,
            &format!("return !document.getElementById('action-dialog').open && document.querySelector('{selector}') !== null;"),
        )
        .await;
    // Find and click in one script, because the page may re-render the buttons at any time.
    browser.run(&format!("document.querySelector('{selector}').click();")).await.unwrap();
    browser.wait_until("the dialog", "return document.getElementById('action-dialog').open;").await;
    let dialog_text = browser.page.find(Locator::Id("action-text")).await.unwrap().text().await.unwrap();
    assert_eq!(browser.accessibility_violations(selector).await, [""; 0]);
    if let Some(reason) = reason {
        browser.page.find(Locator::Id("action-reason")).await.unwrap().send_keys(reason).await.unwrap();
    }
    press_confirm(browser).await;
    dialog_text
}

/// An approval can be confirmed only once its review has loaded.
pub(crate) async fn press_confirm(browser: &Browser) {
    browser.wait_until("an enabled button", "return !document.getElementById('action-confirm').disabled;").await;
    browser.page.find(Locator::Id("action-confirm")).await.unwrap().click().await.unwrap();
}

async fn user_sees_only_permitted_rollouts(playground: &Playground, browser: &Browser) {
    browser.wait_until("the denial", "return document.body.innerText.includes('cannot view the requested');").await;
    click(browser, "#tab-rollouts").await;
    browser.wait_until("a live connection", "return document.body.dataset.connection === 'live';").await;
    let basket = "workload: {kind: Deployment, namespace: shop, name: basket, images: {app: basket}}";
    let strategy = "{canary: {steps: [{setWeight: 100}]}}";
    apply(playground, &rollout_of("basket", "clusterSelector: {matchLabels: {env: prod}}", basket, strategy)).await;
    browser
        .wait_until(
            "the visible rollout",
            "return document.querySelector('tr[data-rollout]')?.textContent.includes('shop/basket') === true;",
        )
        .await;
    let cards =
        browser.run("return [...document.querySelectorAll('[data-rollout]')].map((card) => card.dataset.rollout);");
    assert_eq!(cards.await.unwrap(), json!(["basket"]));
    assert_eq!(browser.run("return document.body.textContent.includes('checkout');").await.unwrap(), json!(false));
    let uid = playground.kubectl().ok(&["get", "csro", "checkout", "-o=jsonpath={.metadata.uid}"]).await.unwrap();
    let run = format!("runs/{uid}/1");
    let filtered =
        [("rollouts", 200), ("matrix", 200), ("clusters", 200), ("runs", 200), ("rollouts/basket/history", 200)];
    for (path, status) in filtered.into_iter().chain([
        (run.as_str(), 404),
        ("rollouts/checkout/runs/2/charts/measurements", 403),
        ("rollouts/checkout/runs/2/charts/old-version", 403),
        ("rollouts/checkout/history", 403),
        ("rollouts/checkout", 403),
        ("decisions", 403),
    ]) {
        let script = format!(
            "return fetch('api/v1/{path}').then(async (response) => [response.status, (await response.text()).includes('checkout')]);"
        );
        assert_eq!(browser.run(&script).await.unwrap(), json!([status, false]), "{path}");
    }
}

fn card_script(condition: &str) -> String {
    format!(
        "const card = document.querySelector('#rollout[data-name=checkout]:not([hidden])'); return card !== null && ({condition});"
    )
}
