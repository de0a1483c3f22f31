//! Prebuilds the control plane and monitoring tools for `make` and CI, and prints their paths.

use std::process::ExitCode;

use anyhow::Result;
use e2e::assets::{Assets, Tool};
use e2e::progress::Progress;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    e2e::exit(run().await)
}

async fn run() -> Result<ExitCode> {
    // The remaining tools are slow to build and only used by `make test-others`.
    let tools =
        [&Tool::CLUSTERS[..], &[Tool::Prometheus, Tool::Promtool, Tool::Alertmanager, Tool::DockerRegistry]].concat();
    let assets = Assets::ensure(&tools, &Progress::stderr()).await?;
    for tool in tools {
        println!("{}", assets.path(tool).display());
    }
    Ok(ExitCode::SUCCESS)
}
