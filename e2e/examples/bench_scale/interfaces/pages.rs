//! The pages of the dashboard in Chromium, each loaded as from a link.

use anyhow::{Context as _, Result};

use super::hub::Hub;
use super::timings::{Sample, Scope, Timings};
use crate::browser::Browser;
use crate::dashboard::load_page;

/// The URL fragments of the pages that have no tab.
const DETAILS: [(&str, Scope); 3] = [
    ("#rollout={name}", Scope::OneRollout),
    ("#run={uid}/{run}", Scope::OneRollout),
    ("#cluster={cluster}", Scope::Other),
];
const LIST_TABS: &str = "return [...document.querySelectorAll('.tabs a')].map((tab) => tab.getAttribute('href'));";

/// Takes all samples of each page.
pub async fn time(hub: &Hub, timings: &mut Timings) -> Result<()> {
    let fleet = &hub.fleet;
    fleet.waiting_for.replace("the browser".to_owned());
    let url = fleet.playground.state().dashboard.context("the playground has no dashboard")?;
    let (browser, selector) = (Browser::open(fleet.playground.dir()).await, &fleet.arguments.ready_selector);
    load_page(&browser, &url, selector).await?;
    let tabs: Vec<String> = serde_json::from_value(browser.run(LIST_TABS).await?)?;
    anyhow::ensure!(!tabs.is_empty(), "the dashboard has no tabs");
    for sample in 0..fleet.arguments.samples {
        for (fragment, scope) in tabs.iter().map(|tab| (tab.as_str(), Scope::Other)).chain(DETAILS) {
            // A change of the fragment alone would not load the page again.
            browser.page.goto("about:blank").await?;
            let view = load_page(&browser, &format!("{url}{}", hub.expand(fragment, sample)), selector).await;
            let result = view.map(|(millis, text)| Sample { seconds: millis / 1000.0, size: text.len() });
            timings.record(&format!("page {fragment}"), scope, result);
        }
    }
    Ok(browser.page.clone().close().await?)
}
