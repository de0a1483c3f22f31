//! `global-controller store …`: tools for the embedded store of a running or stopped controller.
//!
//! Each subcommand is a file of its own: its arguments, and what it does with them. What they print goes to standard
//! output, as text or JSON; errors go to the caller.

mod backup;
mod inspect;
mod members;
mod output;
mod restore;

use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use clap::Subcommand;
use mutual_tls::Role;

use crate::certificates::Own;
use crate::config::Config;

/// The variables by which a pod of the chart names its configuration and itself, so that `kubectl exec` needn't.
pub(crate) const CONFIG: &str = "CONTROLLER_CONFIG";
pub(crate) const ID: &str = "CONTROLLER_ID";
/// The name of a file that stands for standard input or output.
const STREAM: &str = "-";

/// The subcommands for the store.
#[derive(Debug, Subcommand)]
pub enum StoreCommand {
    /// Writes the store's state as it is now to a new file.
    Backup(backup::Arguments),
    /// Prepares this replica's empty folder from a backup, as the beginning of a new store.
    Restore(restore::Arguments),
    /// Shows what a replica's folder, or a running store, holds, and what is damaged.
    Inspect(inspect::Arguments),
    /// Shows and changes who belongs to the running store.
    #[command(subcommand)]
    Members(members::MembersCommand),
}

/// Runs the subcommand.
pub async fn run(command: StoreCommand) -> Result<()> {
    match command {
        StoreCommand::Backup(arguments) => backup::run(arguments).await,
        StoreCommand::Restore(arguments) => restore::run(&arguments),
        StoreCommand::Inspect(arguments) => inspect::run(arguments).await,
        StoreCommand::Members(command) => members::run(command).await,
    }
}

/// The controller's configuration, as every subcommand that needs it takes it.
#[derive(Debug, clap::Args)]
struct ConfigArguments {
    /// Configuration of the controller: a YAML file.
    #[arg(long, env = CONFIG)]
    config: PathBuf,
    /// Id of this replica, one of store.replicas; wins over the file's.
    #[arg(long, env = ID)]
    id: Option<String>,
}

impl ConfigArguments {
    fn read(&self) -> Result<Config> {
        read_config(&self.config, self.id.as_deref())
    }
}

/// Reads the configuration that a command line names.
pub(crate) fn read_config(path: &std::path::Path, id: Option<&str>) -> Result<Config> {
    Config::read(path, id, None).with_context(|| format!("unfit configuration '{}'", path.display()))
}

/// Connects by the configuration that the command line names, else by that of the pod. For commands that take a folder
/// instead: clap would count a variable as a conflict with that.
async fn connect(config: Option<PathBuf>, id: Option<String>) -> Result<Connection> {
    let config = config.or_else(|| std::env::var_os(CONFIG).map(PathBuf::from));
    let config = config.context("either --config or a folder is needed")?;
    Connection::new(&read_config(&config, id.or_else(|| std::env::var(ID).ok()).as_deref())?).await
}

/// True if the command line must say which store is meant.
fn is_outside_of_pod() -> bool {
    std::env::var_os(CONFIG).is_none()
}

/// A connection to the replicas of a running store.
struct Connection {
    client: reqwest::Client,
    cluster: String,
    urls: Vec<String>,
}

impl Connection {
    /// A connection with this replica's own certificate.
    async fn new(config: &Config) -> Result<Self> {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let own = Own::obtain(config).await?;
        let client = mutual_tls::client(&own.identity, Role::Replica).context("failed to set up TLS")?;
        let urls = config.store.replicas.iter().map(|replica| replica.url.clone()).collect();
        Ok(Self { client, cluster: config.store.cluster.clone(), urls })
    }
}

/// Seconds since 1970 by this machine's clock.
fn now_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

#[cfg(test)]
#[path = "store_command_test.rs"]
mod tests;
