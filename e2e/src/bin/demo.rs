//! Starts a local fleet, rolls out one good and three bad images with live progress, and ends with a pipeline that awaits
//! approval.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;
use clap::builder::{FalseyValueParser, RangedU64ValueParser};
use e2e::demo::{Scenario, Screen, print_next_steps, run_scenario, serve_dashboard};
use e2e::playground::{Options, Playground};
use e2e::progress::Progress;
use e2e::repository;
use e2e::signals::Signals;

/// Run five rollouts across real local clusters. The first succeeds. The next three are rolled back automatically: one
/// fails requests, one never becomes ready, and one is slow. The last passes staging and awaits your approval.
#[derive(Parser)]
struct Arguments {
    /// Number of member clusters, at least 2.
    #[arg(long, default_value_t = 4, value_parser = RangedU64ValueParser::<usize>::new().range(2..))]
    members: usize,
    /// Number of controller replicas: 1, 3 or 5.
    #[arg(long, default_value_t = 3)]
    controllers: usize,
    /// Directory for data, logs and state.json [default: .playground in the repository].
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Exit after the rollouts. The exit code is 0 only if every rollout ended as expected on every cluster.
    #[arg(long, env = "ONCE", value_parser = FalseyValueParser::new())]
    once: bool,
    /// Save the rollback of the image that fails requests in this file, as an animated SVG image.
    #[arg(long, value_name = "FILE")]
    record: Option<PathBuf>,
}

#[tokio::main]
async fn main() -> ExitCode {
    e2e::exit(run().await)
}

async fn run() -> Result<ExitCode> {
    let Arguments { members, controllers, dir, once, record } = Arguments::parse();
    let mut signals = Signals::new()?;
    let screen = Screen::new();
    let lines = screen.clone();
    let progress = Progress::new(move |line| lines.line(line));
    let reminders = tokio::spawn(screen.clone().report_silence());
    let dir = dir.unwrap_or_else(|| repository().join(".playground"));
    let options = Options::new(dir, members, controllers).with_prometheus();
    let playground = tokio::select! {
        playground = Playground::up(options, progress.clone()) => playground?,
        () = signals.recv() => {
            progress.line("Interrupted during startup. All processes were stopped.");
            return Ok(ExitCode::FAILURE);
        }
    };
    let outcome = tokio::select! {
        outcome = run_scenarios(&playground, &screen, record) => Some(outcome),
        () = signals.recv() => None,
    };
    reminders.abort();
    screen.finish();
    if let Some(Err(error)) = &outcome {
        screen.line(&format!("Demo failed: {error:#}"));
    }
    if !once && outcome.is_some() {
        let (_proxy, dashboard) = serve_dashboard(&playground).await?;
        print_next_steps(&playground, &dashboard, &screen).await;
        screen.line("The playground is still running. Press Ctrl-C to stop it.");
        signals.recv().await;
    }
    let oom_killer = playground.oom_killer().clone();
    playground.stop().await;
    let as_expected = matches!(outcome, Some(Ok(true))) && oom_killer.kills().is_empty();
    Ok(if as_expected { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs the scenarios in order, each starting from the previous one's state. Returns true if all ended as expected.
async fn run_scenarios(playground: &Playground, screen: &Screen, recording: Option<PathBuf>) -> Result<bool> {
    let mut as_expected = true;
    for scenario in [
        Scenario::good(),
        Scenario::failing_requests(recording),
        Scenario::never_ready(),
        Scenario::slow_requests(),
        Scenario::pipeline(),
    ] {
        as_expected &= run_scenario(playground, &scenario, screen).await?;
    }
    Ok(as_expected)
}
