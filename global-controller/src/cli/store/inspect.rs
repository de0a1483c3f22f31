//! `store inspect`: prints one value of a running store.

use anyhow::{Context as _, Result};
use store::backup::{self, Backup};

use super::{ConfigArguments, Connection, check_format, output};
use crate::common::records;

/// Arguments of `store inspect`.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    config: ConfigArguments,
    /// The key whose value to print.
    #[arg(long, value_name = "KEY")]
    get: String,
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    let Arguments { config, get: key } = arguments;
    let Connection { client, cluster, urls } = Connection::new(&config.read()?).await?;
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let file = dir.path().join("backup");
    backup::fetch(&client, &cluster, &urls, &file).await?;
    let contents = Backup::read(&file)?;
    check_format(&contents).context("cannot inspect the store")?;
    let found = contents.get(&key).with_context(|| format!("key '{key}' not found"))?;
    output::write_stdout(&records::to_json(&found.value))
}
