//! Compares what each dialog names with what the members then run, also if the spec changes while it is open (rule 44).

use crds::Phase;
use e2e::harness::TestDir;
use e2e::playground::{Playground, samples};
use serde_json::json;

use super::{card_script, click, press_confirm};
use crate::common::browser::Browser;
use crate::common::{
    EAST, WEST, apply, checkout_states, eventually, rollout, set_image_manually, shared, wait_for_phase,
    wait_for_reason, wait_for_status,
};

/// Each release stops after the first of the two members.
const STRATEGY: &str = "{minReadySeconds: 0, canary: {steps: [{setWeight: 50, approval: Required}], soak: 0}}";
/// Fails the first request for the permissions and the history, and delays actions until `window.gate` resolves.
const FAULTY_NETWORK: &str = "const original = fetch;
    const failing = new Set(['permissions', 'history']);
    window.fetch = async (url, options) => {
        if (failing.delete(url.split('/').at(-1))) return new Response('bad gateway', {status: 502});
        if (url.endsWith('/actions')) await window.gate;
        return original(url, options);
    };";

#[test]
#[ignore = "make test-long"]
fn rule_44_members_run_what_each_dialog_names() {
    shared::TWO.run(async |playground| {
        let dir = TestDir::new("dashboard-actions").unwrap();
        let browser = Browser::open(dir.path()).await;
        let (_proxy, url) = e2e::demo::serve_dashboard(playground).await.unwrap();
        browser.page.goto(&url).await.unwrap();
        browser.run(FAULTY_NETWORK).await.unwrap();
        let user = User { playground, browser: &browser };
        user.release("v2").await;
        browser.run("location.hash = '#rollout=checkout';").await.unwrap();

        actions_on_a_run_do_not_reach_the_next_one(&user).await;
        retry_names_the_revision_of_the_spec(&user).await;
        restore_spares_a_hotfix(&user).await;
        rollback_and_pause_spare_a_hotfix(&user).await;
        action_without_a_controller_is_pending(&user).await;
        browser.page.clone().close().await.unwrap();
    });
}

async fn actions_on_a_run_do_not_reach_the_next_one(user: &User<'_>) {
    for (action, shown, next) in
        [("Approve", "v2", "v3"), ("Abort", "v3", "v4"), ("Expedite", "v4", "v5"), ("Pause", "v5", "v6")]
    {
        user.open(action, shown).await;
        user.release(next).await;
        user.confirm_refused().await;
        user.expect_fleet([next, "v1"]).await;
    }
    user.act("Approve", "v6").await;
    user.expect_fleet(["v6", "v6"]).await;
    wait_for_phase(user.playground, "checkout", Phase::Succeeded).await;
}

async fn retry_names_the_revision_of_the_spec(user: &User<'_>) {
    for tag in ["v7", "v8"] {
        user.release(tag).await;
        assert!(user.act("Abort", tag).await.contains("return to revision v6 ("));
        wait_for_phase(user.playground, "checkout", Phase::RolledBack).await;
        user.expect_fleet(["v6", "v6"]).await;
    }
    user.wait_for("card.querySelector('h2').textContent === 'checkout v6 (v8 rolled back)'").await;
    user.set_spec("v7").await;
    assert!(!user.open("Retry", "v7").await.contains("v8"));
    user.set_spec("v8").await;
    user.confirm_refused().await;
    user.set_spec("v7").await;
    user.act("Retry", "v7").await;
    user.expect_fleet(["v7", "v6"]).await;
}

async fn restore_spares_a_hotfix(user: &User<'_>) {
    let restore = "[...document.querySelectorAll('#releases li')].find((item) => item.textContent.includes('accepted'))?.querySelector('button')";
    user.open_with(restore, "v6").await;
    user.release("v9").await;
    user.confirm_refused().await;
    user.expect_fleet(["v9", "v6"]).await;
    let text = user.open_with(restore, "v6").await;
    assert!(text.contains("run v9 (") && text.contains("rolled back at once"), "{text}");
    user.confirm_applied().await;
    user.expect_fleet(["v6", "v6"]).await;
    user.wait_for("card.dataset.phase === 'Succeeded' && card.querySelector('.step').textContent.includes('skipped')")
        .await;
}

async fn rollback_and_pause_spare_a_hotfix(user: &User<'_>) {
    let User { playground, browser } = *user;
    user.release("v10").await;
    user.act("Expedite", "v10").await;
    user.act("Approve", "v10").await;
    wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    user.open("Rollback", "v10").await;
    user.release("v11").await;
    user.confirm_refused().await;
    user.expect_fleet(["v11", "v10"]).await;

    pause_cannot_be_canceled_once_it_is_sent(user).await;
    user.open("Continue", "v11").await;
    user.set_spec("v12").await;
    wait_for_status(playground, "checkout", "to start the run of v12", |status| status.version == "v12").await;
    user.confirm_refused().await;
    user.expect_fleet(["v11", "v10"]).await;
    user.act("Continue", "v12").await;
    user.expect_fleet(["v12", "v10"]).await;

    wait_for_reason(playground, "checkout", "Approval").await;
    set_image_manually(playground, EAST, &samples::image("checkout", "v10")).await;
    user.act("Resume", "v12").await;
    user.expect_fleet(["v12", "v10"]).await;

    click(browser, "#tab-rollouts").await;
    click(browser, ".select[name=checkout]").await;
    let bulk = "document.querySelector('#selection [value=Rollback]')";
    user.open_with(bulk, "roll back from v12").await;
    user.release("v13").await;
    user.confirm_refused().await;
    assert!(user.open_with(bulk, "roll back from v13").await.contains(" to v10 ("));
    user.confirm_applied().await;
    user.expect_fleet(["v10", "v10"]).await;
    click(browser, "tr[data-rollout] a").await;
    assert!(user.act("Rollback", "v10").await.contains("return to revision v6 ("));
    user.expect_fleet(["v6", "v6"]).await;
}

async fn pause_cannot_be_canceled_once_it_is_sent(user: &User<'_>) {
    let browser = user.browser;
    click(browser, ".menu summary").await;
    user.open("Pause", "v11").await;
    browser.run("window.gate = new Promise((resolve) => (window.openGate = resolve));").await.unwrap();
    press_confirm(browser).await;
    // Escape and navigation close the dialog in this way.
    browser.run("document.getElementById('action-dialog').close();").await.unwrap();
    let is_locked =
        "return document.getElementById('action-dialog').open && document.getElementById('action-cancel').disabled;";
    browser.wait_until("a dialog that waits for its outcome", is_locked).await;
    browser.run("window.openGate();").await.unwrap();
    assert_eq!(user.read_outcome().await, "");
    user.wait_for(
        "/paused/i.test(card.querySelector('.verdict h3').textContent) && !card.querySelector('.menu [open]')",
    )
    .await;
}

async fn action_without_a_controller_is_pending(user: &User<'_>) {
    let User { playground, browser } = *user;
    wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    user.release("v14").await;
    user.open("Abort", "v14").await;
    browser.run("document.getElementById('action-reason').value = '   ';").await.unwrap();
    press_confirm(browser).await;
    let is_missing = browser.run("return document.getElementById('action-reason').validity.valueMissing;").await;
    assert_eq!(is_missing.unwrap(), json!(true), "spaces are no reason");

    playground.kill_part("controller-1").await.unwrap();
    let outcome = user.confirm().await;
    assert!(outcome.starts_with("Not applied yet: abort checkout v14 ("), "{outcome}");
    click(browser, "#action-cancel").await;
    user.wait_for("card.querySelector('#action-notes').textContent.startsWith('Not applied yet: Abort')").await;
    playground.start_part("controller-1").await.unwrap();
    user.expect_fleet(["v6", "v6"]).await;
    user.wait_for("card.dataset.phase === 'RolledBack' && card.querySelector('#action-notes').textContent === ''")
        .await;
}

/// Someone who releases with kubectl, and acts in the browser.
#[derive(Clone, Copy)]
struct User<'a> {
    playground: &'a Playground,
    browser: &'a Browser,
}

impl User<'_> {
    /// Sets the image tag in the spec, and waits until the controller has seen it.
    async fn set_spec(&self, tag: &str) {
        let targets = format!("targetClusters: [{EAST}, {WEST}]");
        apply(self.playground, &rollout("checkout", &targets, &samples::image("checkout", tag), STRATEGY)).await;
        wait_for_status(self.playground, "checkout", "to be observed", |status| status.run > 0).await;
    }

    async fn release(&self, tag: &str) {
        self.set_spec(tag).await;
        let is_waiting = |status: &crds::ClusterScopeRolloutStatus| {
            status.version == tag && status.available_actions.contains(&crds::ActionKind::Approve)
        };
        wait_for_status(self.playground, "checkout", "to wait for approval", is_waiting).await;
    }

    async fn expect_fleet(&self, tags: [&str; 2]) {
        let expected = tags.map(|tag| samples::image("checkout", tag));
        eventually(&format!("the members to run {tags:?}"), || async {
            let images: Vec<String> =
                checkout_states(self.playground).await.into_iter().map(|(_, image, _)| image).collect();
            Ok(if images == expected { Ok(()) } else { Err(format!("{images:?}")) })
        })
        .await;
    }

    async fn wait_for(&self, condition: &str) {
        self.browser.wait_until(condition, &card_script(condition)).await;
    }

    /// Opens and confirms the dialog of an action on the revision with this tag, and returns its text.
    async fn act(&self, action: &str, tag: &str) -> String {
        let text = self.open(action, tag).await;
        self.confirm_applied().await;
        text
    }

    /// Waits for the hub's run first. A script can click the hidden buttons of an earlier visit, and their dialog is refused.
    async fn open(&self, action: &str, tag: &str) -> String {
        let run = wait_for_status(self.playground, "checkout", "to have a run", |status| status.run > 0).await.run;
        self.wait_for(&format!("card.dataset.run === '{run}'")).await;
        self.open_with(&format!("document.querySelector('[data-action={action}]')"), tag).await
    }

    /// Clicks the button that a script returns until its dialog names the revision, because the page lags the hub.
    async fn open_with(&self, button: &str, name: &str) -> String {
        let script = format!(
            "const dialog = document.getElementById('action-dialog');
            if (dialog.open && document.getElementById('action-text').textContent.includes('{name} (')) return true;
            dialog.close();
            {button}?.click();
            return false;"
        );
        self.browser.wait_until(&format!("a dialog for {name} from {button}"), &script).await;
        let text = self.browser.run("return document.getElementById('action-text').textContent;").await.unwrap();
        text.as_str().unwrap().to_owned()
    }

    async fn confirm_applied(&self) {
        assert_eq!(self.confirm().await, "");
    }

    async fn confirm_refused(&self) {
        let outcome = self.confirm().await;
        let is_refusal = ["nothing was changed", "rejected", "cannot "].iter().any(|text| outcome.contains(text));
        assert!(is_refusal, "{outcome:?}");
        click(self.browser, "#action-cancel").await;
    }

    async fn confirm(&self) -> String {
        self.browser.run("document.getElementById('action-reason').value = 'testing';").await.unwrap();
        press_confirm(self.browser).await;
        self.read_outcome().await
    }

    /// Returns the message of the dialog once its request has ended, or an empty string if the dialog has closed.
    async fn read_outcome(&self) -> String {
        self.browser.wait_until("the outcome", "return !document.getElementById('action-cancel').disabled;").await;
        let script = "return document.getElementById('action-dialog').open ? document.getElementById('action-note').textContent : '';";
        self.browser.run(script).await.unwrap().as_str().unwrap().to_owned()
    }
}
