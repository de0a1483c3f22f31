//! Runs `kubectl clusterrollout replay` as a user would who has no cluster.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result};
use jiff::{SignedDuration, Timestamp};
use tokio::process::{Child, Command};

use super::spec::Spec;
use crate::kubectl::Output;

/// Timeout of one replay. It only catches hangs.
const DEADLINE: Duration = Duration::from_mins(20);

/// The plugin's binary. It runs without a kubeconfig, a proxy or any other setting of the caller.
#[derive(Clone, Debug)]
pub struct Plugin {
    binary: PathBuf,
    home: PathBuf,
}

impl Plugin {
    /// Creates a runner whose home directory is `home`.
    pub fn new(binary: &Path, home: &Path) -> Self {
        Self { binary: binary.to_path_buf(), home: home.to_path_buf() }
    }

    /// Starts a replay of the namespace and the period of a history, from the server at `url`.
    pub fn start(&self, url: &str, spec: &Spec, arguments: &[&str]) -> Result<Child> {
        let mut command = Command::new(&self.binary);
        command.args(["replay", "--prometheus", url, "-n", &spec.namespace]);
        command.args(["--since", &format_time(spec.start()), "--until", &format_time(spec.end)]).args(arguments);
        command.env_clear().env("HOME", &self.home).kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().with_context(|| format!("failed to run \"{}\"", self.binary.display()))
    }

    /// Waits for the end of a replay. A nonzero exit code is not an error.
    pub async fn finish(replay: Child) -> Result<Output> {
        Ok(tokio::time::timeout(DEADLINE, replay.wait_with_output()).await.context("the replay timed out")??.into())
    }

    /// Like [`Self::start`], and waits for the output.
    pub async fn run(&self, url: &str, spec: &Spec, arguments: &[&str]) -> Result<Output> {
        Self::finish(self.start(url, spec, arguments)?).await
    }
}

/// Formats Unix seconds as in RFC 3339.
pub fn format_time(seconds: u32) -> String {
    (Timestamp::UNIX_EPOCH + SignedDuration::from_secs(seconds.into())).to_string()
}
