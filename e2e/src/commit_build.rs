//! The binaries and charts of an earlier commit, for tests of upgrades.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;

use crate::binaries::ProductBinaries;
use crate::repository;

/// What an earlier commit ships.
#[derive(Clone, Debug)]
pub struct CommitBuild {
    /// The binaries.
    pub binaries: ProductBinaries,
    /// The commit's `deploy` directory, with its charts and CRDs.
    pub deploy: PathBuf,
}

impl CommitBuild {
    /// Returns the build from the cache. `scripts/build-commit` creates it first if it is missing.
    pub async fn ensure(commit: &str) -> Result<Self> {
        let mut script = Command::new(repository().join("scripts/build-commit"));
        script.arg(commit).stdout(Stdio::piped()).kill_on_drop(true);
        let output = script.spawn().context("failed to run scripts/build-commit")?.wait_with_output().await?;
        ensure!(output.status.success(), "failed to build commit {commit}");
        let dir = PathBuf::from(String::from_utf8(output.stdout)?.trim_end());
        Ok(Self { binaries: ProductBinaries::in_dir(&dir), deploy: dir.join("deploy") })
    }
}
