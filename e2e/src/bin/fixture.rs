//! Records the fixture of a stored format. See `e2e/fixtures/README.md`.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use clap::Parser;
use e2e::commit_build::CommitBuild;
use e2e::fixture::{Fixture, fixtures_dir, fleet_options};
use e2e::playground::Playground;
use e2e::progress::Progress;
use serde_json::json;
use tokio::process::Command;

/// Run rollouts with the binaries and charts of a commit, and save what they store in e2e/fixtures/format-FORMAT.
#[derive(Parser)]
struct Arguments {
    /// Number of the format.
    format: u32,
    /// The commit that writes this format.
    commit: String,
}

#[tokio::main]
async fn main() -> ExitCode {
    e2e::exit(record(Arguments::parse()).await.map(|()| ExitCode::SUCCESS))
}

async fn record(arguments: Arguments) -> Result<()> {
    let format = arguments.format;
    let dir = Fixture::of_format(format).dir;
    ensure!(!dir.exists(), "format {format} is already recorded, and a fixture is never replaced");
    let build = CommitBuild::ensure(&arguments.commit).await?;
    let mut options = fleet_options(&std::env::temp_dir().join(format!("clusterrollout-format-{format}")));
    // The Secret does not exist, so the notifications stay in the outbox.
    let receiver = json!({"name": "chat", "type": "Slack", "addressSecretRef": {"name": "chat", "key": "url"}});
    options.hub_values.insert("notifications".to_owned(), json!({"receivers": [receiver]}));
    options.alertmanagers = 1;
    options.commit = Some(build.clone());

    let unfinished = Fixture { dir: dir.with_extension("unfinished") };
    if unfinished.dir.exists() {
        println!("Continuing with \"{}\". Delete it to start over.", unfinished.dir.display());
    } else {
        let playground = Playground::up(options.clone(), Progress::stdout()).await?;
        run_stage("rollouts", playground, &arguments, &build).await?;
    }
    // A second fleet shows that the fixture can be loaded, before it is pinned.
    let playground = Playground::up(options, Progress::stdout()).await?;
    unfinished.load(&playground).await?;
    run_stage("faults", playground, &arguments, &build).await
}

/// Runs a stage of the script `record`, and stops the fleet.
async fn run_stage(stage: &str, playground: Playground, arguments: &Arguments, build: &CommitBuild) -> Result<()> {
    let mut script = Command::new(fixtures_dir().join("record"));
    script.args([stage, &arguments.format.to_string(), &arguments.commit]);
    script.env("DEPLOY", &build.deploy).env("FLEET", playground.dir());
    script.env("PLAYGROUND", std::env::current_exe()?.with_file_name("playground"));
    let status = script.kill_on_drop(true).status().await?;
    playground.stop().await;
    ensure!(status.success(), "failed to record the {stage}");
    Ok(())
}
