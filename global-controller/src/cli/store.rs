//! `global-controller store …`: tools for the embedded store of a running or stopped controller.
//!
//! Each subcommand has its own module. Results go to stdout as text or JSON, and errors are returned to the caller.

mod backup;
mod discard;
#[cfg(test)]
mod fixtures_test;
mod inspect;
mod members;
mod output;
#[cfg(test)]
mod released_test;
mod restore;

use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use clap::Subcommand;
use mtls::Role;
use store::backup::Backup;

use crate::common::keys;
use crate::common::records::format;
use crate::config::Config;
use crate::pki::ReplicaCertificate;

/// Environment variables that the chart sets for the configuration path and replica ID, so that `kubectl exec` needs no
/// flags.
const CONFIG_ENV: &str = "CONTROLLER_CONFIG";
const ID_ENV: &str = "CONTROLLER_ID";
/// The file name that means stdin or stdout.
const STDIO_PATH: &str = "-";

/// Subcommands of `global-controller store`.
#[derive(Debug, Subcommand)]
pub enum StoreCommand {
    /// Write a backup of the store to a new file.
    Backup(backup::Arguments),
    /// Initialize this replica's empty data directory from a backup, to start a new store.
    Restore(restore::Arguments),
    /// Print the value of a key in a running store. Downloads the entire state.
    Inspect(inspect::Arguments),
    /// Delete unreadable records from a running store, except those that put a rollout on hold.
    Discard(discard::Arguments),
    /// List or change the replicas of a running store.
    #[command(subcommand)]
    Members(members::MembersCommand),
}

/// Runs the subcommand.
pub async fn run(command: StoreCommand) -> Result<()> {
    match command {
        StoreCommand::Backup(arguments) => backup::run(arguments).await,
        StoreCommand::Restore(arguments) => restore::run(&arguments),
        StoreCommand::Inspect(arguments) => inspect::run(arguments).await,
        StoreCommand::Discard(arguments) => discard::run(arguments).await,
        StoreCommand::Members(command) => members::run(command).await,
    }
}

/// Arguments that locate the controller's configuration.
#[derive(Debug, clap::Args)]
struct ConfigArguments {
    /// Path to the controller's YAML configuration file.
    #[arg(long, env = CONFIG_ENV)]
    config: PathBuf,
    /// ID of this replica, one of store.replicas. Overrides the configuration file.
    #[arg(long, env = ID_ENV)]
    id: Option<String>,
}

impl ConfigArguments {
    fn read(&self) -> Result<Config> {
        read_config(&self.config, self.id.as_deref())
    }
}

/// Reads the configuration file given on the command line.
fn read_config(path: &std::path::Path, id: Option<&str>) -> Result<Config> {
    Config::read(path, id, None).with_context(|| format!("invalid configuration '{}'", path.display()))
}

/// Connects to a running store using the configuration from the command line, or else from the environment.
///
/// Commands that also accept a data directory use this instead of clap's `env` attribute, because clap would treat the
/// environment variable as an argument that conflicts with the data directory.
async fn connect(config: Option<PathBuf>, id: Option<String>) -> Result<Connection> {
    let config = config.or_else(|| std::env::var_os(CONFIG_ENV).map(PathBuf::from));
    let config = config.context("either --config or a data directory is required")?;
    Connection::new(&read_config(&config, id.or_else(|| std::env::var(ID_ENV).ok()).as_deref())?).await
}

/// Returns true if [`CONFIG_ENV`] is unset, as it is outside the controller's pod. The command line must then name a
/// configuration file or a data directory.
fn is_outside_of_pod() -> bool {
    std::env::var_os(CONFIG_ENV).is_none()
}

/// A connection to the replicas of a running store.
struct Connection {
    client: reqwest::Client,
    cluster: String,
    urls: Vec<String>,
}

impl Connection {
    /// Creates a connection that authenticates with this replica's certificate.
    async fn new(config: &Config) -> Result<Self> {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let certificate = ReplicaCertificate::obtain_for_command(config).await?;
        let client = mtls::client(&certificate.identity, Role::Replica).context("failed to set up TLS")?;
        let urls = config.store.replicas.iter().map(|replica| replica.url.clone()).collect();
        Ok(Self { client, cluster: config.store.cluster.clone(), urls })
    }
}

/// Checks that this release can read the records of a backup.
fn check_format(backup: &Backup) -> Result<()> {
    let stored = format::read(backup.get(keys::FORMAT)).with_context(|| format!("'{}' is unreadable", keys::FORMAT))?;
    Ok(stored.map_or(Ok(()), format::check)?)
}

/// Returns the current Unix time in seconds.
fn now_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

#[cfg(test)]
#[path = "store/store_test.rs"]
mod tests;
