//! The dashboard's first view in Chromium, with an empty cache.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::browser::{Browser, Theme};
use crate::fleet::Fleet;
use crate::meter::print_row;

/// Returns the milliseconds from the start of the navigation to the first frame in which a selector matches and no section
/// is loading, and the text of the page.
const FIRST_VIEW: &str = "const [selector, done] = arguments;
    const isReady = () => document.querySelector(selector) && !document.body.innerText.includes('Loading…');
    const finish = () => done([Math.round(performance.now()), document.body.innerText]);
    const frame = () => requestAnimationFrame(() => isReady() ? setTimeout(finish) : frame());
    frame();";
/// Time for the browser to finish starting, or for the page to adapt to a new width.
const BROWSER_DELAY: Duration = Duration::from_secs(2);

pub async fn measure(fleet: &Fleet) -> Result<()> {
    fleet.waiting_for.replace("the browser".to_owned());
    let url = fleet.playground.state().dashboard.context("the playground has no dashboard")?;
    let upstream = url.trim_start_matches("http://").trim_end_matches('/');
    let (meter, selector) = (fleet.meter(), &fleet.arguments.ready_selector);
    for (theme, name) in [(Theme::Light, "light"), (Theme::Dark, "dark")] {
        let (listener, bytes) = (TcpListener::bind("127.0.0.1:0").await?, Arc::new(AtomicUsize::new(0)));
        let address = format!("http://{}/", listener.local_addr()?);
        let _proxy = AbortOnDropHandle::new(tokio::spawn(proxy(listener, upstream.to_owned(), Arc::clone(&bytes))));
        let browser = Browser::open_with(fleet.playground.dir(), theme).await;
        sleep(BROWSER_DELAY).await;
        let (millis, _) = load_page(&browser, &address, selector).await?;
        let kilobytes = bytes.load(Ordering::Relaxed) / 1000;
        let height = browser.run("return document.documentElement.scrollHeight;").await?;
        let value = format!("{millis}ms; {kilobytes} kB transferred; {height} pixels high");
        print_row(&format!("dashboard first view, {name} theme"), value);
        if std::env::var_os("SCREENSHOTS").is_some() {
            for (width, device) in [(1280, "wide"), (390, "phone")] {
                browser.page.set_window_size(width, 1300).await?;
                for page in ["view=rollouts", "view=matrix", "rollout=service-001", "view=clusters"] {
                    browser.page.goto(&format!("{address}#{page}")).await?;
                    sleep(BROWSER_DELAY / 2).await;
                    browser.save_screenshot(&format!("scale-{}-{name}-{device}", page.replace('=', "-"))).await;
                }
            }
        }
        browser.page.clone().close().await?;
    }
    print_row("  controller", meter.read());
    Ok(())
}

/// Opens a page, and returns the milliseconds until its first view, and its text. Fails if it shows an error instead.
pub async fn load_page(browser: &Browser, url: &str, selector: &str) -> Result<(f64, String)> {
    browser.page.goto(url).await?;
    let view = browser.page.execute_async(FIRST_VIEW, vec![json!(selector)]).await;
    let view = view.with_context(|| format!("the page is still loading, or nothing on it matches {selector}"))?;
    let (millis, text): (f64, String) = serde_json::from_value(view)?;
    ensure!(!text.contains("Unable to load") && !text.contains("Failed to load"), "the page shows an error: {text}");
    Ok((millis, text))
}

/// Counts the bytes that the dashboard sends. The browser's own count omits responses that are still streaming.
async fn proxy(listener: TcpListener, upstream: String, bytes: Arc<AtomicUsize>) -> Result<()> {
    let mut connections = JoinSet::new();
    loop {
        let (client, _) = listener.accept().await?;
        connections.spawn(forward(client, TcpStream::connect(&upstream).await?, Arc::clone(&bytes)));
    }
}

async fn forward(mut client: TcpStream, mut server: TcpStream, bytes: Arc<AtomicUsize>) -> std::io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((mut requests, mut to_client), (mut responses, mut to_server)) = (client.split(), server.split());
    let download = async {
        let mut buffer = vec![0; 1 << 16];
        while let count @ 1.. = responses.read(&mut buffer).await? {
            bytes.fetch_add(count, Ordering::Relaxed);
            to_client.write_all(&buffer[..count]).await?;
        }
        Ok(())
    };
    tokio::select! {
        result = download => result,
        result = tokio::io::copy(&mut requests, &mut to_server) => result.map(drop),
    }
}
