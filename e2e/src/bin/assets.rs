//! Builds the programs of control planes and metrics ahead of time, for `make` and CI, and prints where they are.

use std::process::ExitCode;

use anyhow::Result;
use e2e::assets::{Assets, Program};
use e2e::progress::Progress;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    e2e::exit(run().await)
}

async fn run() -> Result<ExitCode> {
    // All others take long to compile, and only `make test-others` runs them.
    let programs = [&Program::CLUSTERS[..], &[Program::Prometheus, Program::Promtool, Program::Alertmanager]].concat();
    let assets = Assets::ensure(&programs, &Progress::stderr()).await?;
    for program in programs {
        println!("{}", assets.path(program).display());
    }
    Ok(ExitCode::SUCCESS)
}
