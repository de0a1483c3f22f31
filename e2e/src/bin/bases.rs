//! Generates the Kustomize bases `deploy/hub` and `deploy/member` from the charts.

use std::process::ExitCode;

use anyhow::Result;
use e2e::assets::{Assets, Tool};
use e2e::bases::{chart_files, files};
use e2e::disk;
use e2e::progress::Progress;

#[tokio::main]
async fn main() -> ExitCode {
    e2e::exit(run().await)
}

async fn run() -> Result<ExitCode> {
    let assets = Assets::ensure(&[Tool::Helm], &Progress::stderr()).await?;
    for (file, text) in chart_files()? {
        disk::write(&file, text)?;
    }
    for (file, text) in files(&assets).await? {
        disk::write(&file, text)?;
    }
    Ok(ExitCode::SUCCESS)
}
