//! Implements `make demo`: runs rollouts in a playground and displays their progress.

mod recording;
mod scenario;
mod screen;
mod snapshot;
mod view;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use tokio::process::Child;
use tokio::time::sleep;

pub use scenario::Scenario;
pub use screen::Screen;
pub use view::ColorMode;

use crate::disk;
use crate::playground::{Playground, samples};
use crate::progress::format_duration;
use scenario::NAME;
use snapshot::{Observer, Snapshot};

/// Timeout of one rollout on a busy machine. Each normally takes less than three minutes.
const DEADLINE: Duration = Duration::from_mins(10);
/// Refresh interval of the display, short enough for a smooth countdown.
const REFRESH_INTERVAL: Duration = Duration::from_millis(500);
/// Query for the members that serve requests. If some still have no traffic after `TRAFFIC_TIMEOUT`, the demo proceeds
/// anyway, and the rollout status explains the missing traffic.
const TRAFFIC_QUERY: &str = "sum by (cluster) (increase(http_requests_total[15s])) > 0";
const TRAFFIC_TIMEOUT: Duration = Duration::from_secs(30);

/// Applies the scenario's rollout, displays progress until it finishes, awaits approval or times out, and
/// prints a summary.
///
/// Returns true if it ended as expected according to both the hub and every member's API server. In that case, it
/// also writes the scenario's recording, if one was requested.
pub async fn run_scenario(playground: &Playground, scenario: &Scenario, screen: &Screen) -> Result<bool> {
    let file = playground.dir().join(format!("{NAME}.yaml"));
    disk::write(&file, &scenario.manifest)?;
    wait_for_traffic(playground).await?;
    print_introduction(scenario, &file, screen);
    let output = playground.kubectl().apply(&scenario.manifest).await?;
    if !output.success {
        bail!("the API server rejected the rollout: {}", output.stderr);
    }
    screen.line(output.stdout.trim());
    screen.line("");
    let observer = Observer::new(playground, scenario).await?;
    let started = Instant::now();
    let snapshots = watch_rollout(&observer, screen, started).await;
    let last = snapshots.last().context("the rollout was not observed")?;
    screen.finish();
    let elapsed = started.elapsed();
    print_summary(playground, scenario, last, elapsed, screen).await?;
    if !last.matches_expected(scenario) {
        return Ok(false);
    }
    if let Some(file) = &scenario.recording {
        let title = format!("$ kubectl apply -f {NAME}.yaml   # {}", scenario.new_image);
        disk::write(file, &recording::render_svg(&title, &snapshots)?)?;
    }
    Ok(true)
}

/// Waits until Prometheus has seen requests on every member. A rollout applied earlier would start on hold, and that
/// warning should not be the first thing the demo shows.
async fn wait_for_traffic(playground: &Playground) -> Result<()> {
    let (prometheus, members) = (playground.prometheus()?, playground.member_names().len());
    let started = Instant::now();
    while prometheus.query(TRAFFIC_QUERY).await?.len() < members && started.elapsed() < TRAFFIC_TIMEOUT {
        sleep(REFRESH_INTERVAL).await;
    }
    Ok(())
}

/// Displays the rollout until it stops, and returns every snapshot. `DEADLINE` limits them to 1,200.
async fn watch_rollout(observer: &Observer, screen: &Screen, started: Instant) -> Vec<Snapshot> {
    let mut snapshots = Vec::new();
    loop {
        let snapshot = observer.snapshot(started.elapsed()).await;
        screen.show(
            &view::render_table(&snapshot, screen.color_mode()),
            &view::render_changes(snapshots.last(), &snapshot),
        );
        if screen.is_quiet() {
            screen.line(&view::render_status(&snapshot));
        }
        let has_stopped = snapshot.is_finished || snapshot.awaits_approval();
        snapshots.push(snapshot);
        if has_stopped || started.elapsed() > DEADLINE {
            return snapshots;
        }
        sleep(REFRESH_INTERVAL).await;
    }
}

fn print_introduction(scenario: &Scenario, file: &Path, screen: &Screen) {
    screen.line("");
    screen.line(scenario.explanation);
    screen.line("");
    for line in scenario.manifest.lines() {
        screen.line(&format!("    {line}"));
    }
    screen.line("");
    screen.line(&format!("$ kubectl apply -f {}", file.display()));
}

async fn print_summary(
    playground: &Playground,
    scenario: &Scenario,
    last: &Snapshot,
    elapsed: Duration,
    screen: &Screen,
) -> Result<()> {
    let verdict = if last.matches_expected(scenario) { "as expected" } else { "with an UNEXPECTED result" };
    screen.line("");
    if last.awaits_approval() {
        screen.line(&format!("Rollout {NAME} awaits approval {verdict} after {}", format_duration(elapsed)));
        screen.line("");
        screen.line(&format!("$ kubectl clusterrollout get {NAME}"));
        screen.line(&playground.plugin().ok(&["get", NAME]).await?);
        return Ok(());
    }
    screen.line(&format!(
        "Rollout {NAME} finished {verdict}: {} after {} at step {}",
        last.phase,
        format_duration(elapsed),
        last.step
    ));
    for line in view::render_summary(last, scenario) {
        screen.line(&line);
    }
    let path = "jsonpath={.status.waitingOn}";
    let status = playground.kubectl().run(&["get", "csro", NAME, "-o", path]).await?;
    if !status.stdout.trim().is_empty() {
        let waiting: crds::WaitingOnStatus = serde_json::from_str(&status.stdout).context("parsing the status")?;
        screen.line(&format!("Status: {}", waiting.message));
        for step in &waiting.next_steps {
            screen.line(&format!("Next: {step}"));
        }
    }
    let table = playground.kubectl().run(&["get", "csro", NAME]).await?;
    screen.line("");
    screen.line("$ kubectl get csro");
    screen.line(table.stdout.trim_end());
    screen.line(table.stderr.trim_end());
    Ok(())
}

/// Runs `kubectl clusterrollout dashboard`, so that the buttons act with the hub's admin credentials. Returns the
/// process, which ends when it is dropped, and the URL.
pub async fn serve_dashboard(playground: &Playground) -> Result<(Child, String)> {
    // Prefer a follower, because the demo suggests stopping the leader.
    let leader = playground.leader().await.ok().and_then(|leader| leader.id);
    let controller = playground.controllers().into_iter().min_by_key(|(id, _)| Some(id) == leader.as_ref());
    let (_, controller) = controller.context("the playground has no controllers")?;
    let (process, url) = playground.plugin().start(&["dashboard", "--port=0", "--controller", &controller]).await?;
    ensure!(!url.is_empty(), "the dashboard command printed no URL");
    Ok((process, url))
}

/// Prints the dashboard URL and three copy-and-paste commands to try while the playground runs.
pub async fn print_next_steps(playground: &Playground, dashboard: &str, screen: &Screen) {
    let leader = playground.leader().await.ok().and_then(|leader| leader.id);
    let leader = leader.unwrap_or_else(|| "controller-1".to_owned());
    let kubectl = display_path(&playground.dir().join("kubectl"));
    // Use the binary next to this one, which avoids another build.
    let binary = std::env::current_exe().map(|demo| demo.with_file_name("playground")).unwrap_or_default();
    let (binary, dir) = (display_path(&binary), display_path(playground.dir()));
    let image = samples::image("checkout", "v5");
    screen.line(&format!("Dashboard: {dashboard}"));
    screen.line("Review and approve v4 in the dashboard, or first try these commands in another terminal:");
    for (description, command) in [
        ("Roll out the next image to staging", format!("{kubectl} clusterrollout set image checkout app={image}")),
        (
            "Stop the leader controller and watch another replica take over",
            format!("{binary} stop {leader} --dir {dir}"),
        ),
        ("Show the version in each stage", format!("{kubectl} clusterrollout get checkout")),
    ] {
        screen.line("");
        screen.line(&format!("  # {description}"));
        screen.line(&format!("  {command}"));
    }
    screen.line("");
}

/// Returns the path relative to the current directory if it is inside it, and unchanged otherwise.
fn display_path(path: &Path) -> String {
    let current_dir = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(current_dir).unwrap_or(path).display().to_string()
}
