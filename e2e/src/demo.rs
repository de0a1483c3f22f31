//! `make demo`: a playground, rollouts, and what a person would like to see of them.

mod scenario;
mod screen;
mod snapshot;
mod view;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use serde_json::json;
use tokio::time::sleep;

pub use scenario::Scenario;
pub use screen::Screen;
pub use view::Colours;

use crate::disk;
use crate::playground::{Playground, samples};
use crate::progress::human;
use scenario::NAME;
use snapshot::{Observer, Snapshot};

/// Longest time that a rollout may take on a busy machine; each needs about a minute.
const DEADLINE: Duration = Duration::from_mins(10);
/// Pause between two pictures: short enough for a countdown that runs smoothly.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The query for members with requests, and the time after which a rollout is left to say why there are none.
const REQUESTS: &str = "sum by (cluster) (increase(http_requests_total[15s])) > 0";
const REQUESTS_PATIENCE: Duration = Duration::from_secs(30);

/// Applies the scenario's rollout, shows its progress until it ends or its deadline passes, and sums up. True when it
/// ended as it should, on the hub and on every member's own API server.
pub async fn play(playground: &Playground, scenario: &Scenario, screen: &Screen) -> Result<bool> {
    let file = playground.dir().join(format!("{NAME}.yaml"));
    disk::write(&file, &scenario.manifest)?;
    await_requests(playground).await?;
    introduce(scenario, &file, screen);
    let output = playground.kubectl().apply(&scenario.manifest).await?;
    if !output.success {
        bail!("the API server refused the rollout: {}", output.stderr);
    }
    screen.line(output.stdout.trim());
    screen.line("");
    let observer = Observer::new(playground, scenario).await?;
    let started = Instant::now();
    let last = follow(&observer, screen, started).await;
    screen.finish();
    let took = started.elapsed();
    sum_up(playground, scenario, &last, took, screen).await?;
    Ok(last.is_finished_as(scenario))
}

/// Waits until Prometheus has seen requests in each member. A rollout that comes earlier holds until then, with a warning
/// that is not the first thing to show.
async fn await_requests(playground: &Playground) -> Result<()> {
    let (prometheus, members) = (playground.prometheus()?, playground.member_names().len());
    let started = Instant::now();
    while prometheus.query(REQUESTS).await?.len() < members && started.elapsed() < REQUESTS_PATIENCE {
        sleep(LOOK_EVERY).await;
    }
    Ok(())
}

async fn follow(observer: &Observer, screen: &Screen, started: Instant) -> Snapshot {
    let mut before: Option<Snapshot> = None;
    loop {
        let snapshot = observer.look(started.elapsed()).await;
        screen.show(&view::table(&snapshot, screen.colours()), &view::changes(before.as_ref(), &snapshot));
        if snapshot.is_over || started.elapsed() > DEADLINE {
            return snapshot;
        }
        before = Some(snapshot);
        sleep(LOOK_EVERY).await;
    }
}

fn introduce(scenario: &Scenario, file: &Path, screen: &Screen) {
    screen.line("");
    screen.line(scenario.explanation);
    screen.line("");
    for line in scenario.manifest.lines() {
        screen.line(&format!("    {line}"));
    }
    screen.line("");
    screen.line(&format!("$ kubectl apply -f {}", file.display()));
}

async fn sum_up(
    playground: &Playground,
    scenario: &Scenario,
    last: &Snapshot,
    took: Duration,
    screen: &Screen,
) -> Result<()> {
    let verdict = if last.is_finished_as(scenario) { "as it should" } else { "NOT as it should" };
    screen.line("");
    screen.line(&format!("{NAME} ended {verdict}: {} after {}, at step {}", last.phase, human(took), last.step));
    for change in view::summary(last, scenario) {
        screen.line(&change);
    }
    let path = "jsonpath={.status.waitingOn.message}";
    let why = playground.kubectl().run(&["get", "csro", NAME, "-o", path]).await?;
    if !why.stdout.trim().is_empty() {
        screen.line(&format!("It says: {}", why.stdout.trim()));
    }
    let table = playground.kubectl().run(&["get", "csro", NAME]).await?;
    screen.line("");
    screen.line("$ kubectl get csro");
    screen.line(table.stdout.trim_end());
    screen.line(table.stderr.trim_end());
    Ok(())
}

/// Says what to try while the playground is up: three commands that work as printed.
pub async fn look_further(playground: &Playground, screen: &Screen) {
    let leader = playground.leader().await.ok().and_then(|leader| leader.id);
    let leader = leader.unwrap_or_else(|| "controller-1".to_owned());
    let kubectl = as_typed(&playground.dir().join("kubectl"));
    // Beside this very program; naming it saves another build.
    let program = std::env::current_exe().map(|demo| demo.with_file_name("playground")).unwrap_or_default();
    let (program, dir) = (as_typed(&program), as_typed(playground.dir()));
    let image = samples::image("checkout", "v4");
    let patch = json!({"spec": {"workload": {"images": {"app": image}}}});
    screen.line(&format!("The dashboard: {}", playground.state().dashboard.unwrap_or_default()));
    screen.line("Three things to try in another terminal, while you watch it:");
    for (what, command) in [
        ("roll out the next image", format!("{kubectl} patch csro checkout --type merge --patch '{patch}'")),
        ("end the controller that leads; another goes on", format!("{program} stop {leader} --dir {dir}")),
        ("read what happened, and why", format!("{kubectl} describe csro checkout")),
    ] {
        screen.line("");
        screen.line(&format!("  # {what}"));
        screen.line(&format!("  {command}"));
    }
    screen.line("");
}

/// A path as one would type it: from the present folder, where it lies below that.
fn as_typed(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(here).unwrap_or(path).display().to_string()
}
