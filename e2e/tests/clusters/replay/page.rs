//! The page of `--html` in a browser.

use serde_json::json;

use super::{load, one_bad_release};
use crate::common::browser::Browser;

#[tokio::test]
async fn rule_100_page_opens_from_a_file_and_shows_a_chart_without_any_request() {
    let past = load([one_bad_release("shop")]).await;
    let file = past.dir.path().join("replay.html");
    let output = past.run("shop", &["--html", file.to_str().unwrap()]).await;
    assert!(output.success, "{}", output.stderr);
    past.server.part().stop().await;

    let browser = Browser::open(past.dir.path()).await;
    browser.page.goto(&format!("file://{}", file.display())).await.unwrap();
    browser.wait_until("the workload", "return document.body.innerText.includes('cart');").await;
    let has_chart = "for (const details of document.querySelectorAll('details')) details.open = true;
        return [...document.querySelectorAll('canvas')].some((chart) => chart.getBoundingClientRect().width > 100);";
    browser.wait_until("a chart", has_chart).await;
    // A request that the page's policy blocks has no timing entry, so the elements are checked too.
    let requests = "const requested = performance.getEntriesByType('resource').map((entry) => entry.name);
        const linked = [...document.querySelectorAll('[src], link[href]')].map((one) => one.src || one.href);
        return [...requested, ...linked].filter((url) => !url.startsWith('data:'));";
    assert_eq!(browser.run(requests).await.unwrap(), json!([]));
}
