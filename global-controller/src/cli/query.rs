//! `global-controller query`: runs a query against a configured Prometheus the way a gate does, to test the
//! configuration.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tokio::time::Instant;

use crate::analysis::{Labels, QueryMetrics, QueryOutput, Sources};
use crate::cli::store::{CONFIG_ENV, ID_ENV, read_config};
use crate::common::clock;
use crate::config::remote::Secrets;
use crate::config::{Credentials, SecretSource, SourceConfig, hub_client};

/// Overall query timeout, including retries. Kept short because the command is interactive.
const TIMEOUT: Duration = Duration::from_mins(2);

/// Arguments of `global-controller query`.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Path to the controller's YAML configuration file.
    #[arg(long, env = CONFIG_ENV)]
    config: PathBuf,
    /// ID of this replica, one of store.replicas. Overrides the configuration file.
    #[arg(long, env = ID_ENV)]
    id: Option<String>,
    /// Name of an entry in prometheus.sources. Defaults to the first entry.
    #[arg(long)]
    source: Option<String>,
    /// The query to run. Placeholders are not expanded.
    query: String,
}

/// Returns whether the source needs a connection to the hub for its credentials.
fn reads_secrets(source: &SourceConfig) -> bool {
    let client_secret = match &source.credentials {
        Credentials::Secret { .. } => return true,
        Credentials::OAuth2(oauth2) => Some(&oauth2.client_secret),
        Credentials::None | Credentials::BearerFile(_) | Credentials::Basic { .. } => None,
    };
    source.headers.secret_sources().chain(client_secret).any(|value| matches!(value, SecretSource::SecretRef { .. }))
}

/// Runs the query and prints one line per series. Returns an error if the query fails.
pub async fn run(arguments: Arguments) -> Result<()> {
    let Arguments { config: path, id, source, query } = arguments;
    let config = read_config(&path, id.as_deref())?;
    let source = find_source(&config.settings.sources, source.as_deref())?;
    let _ = rustls::crypto::ring::default_provider().install_default();
    let secrets = if reads_secrets(source) {
        Secrets::new(hub_client(&config).await?, &config.hub.namespace)
    } else {
        Secrets::none()
    };
    let sources = Sources::new(std::slice::from_ref(source), secrets, QueryMetrics::default());
    match sources.query(&source.name, &query, clock::now_millis(), Instant::now() + TIMEOUT).await {
        QueryOutput::Failed(failure) => bail!("query to source '{}' failed: {failure}", source.name),
        QueryOutput::Scalar(value) => println!("{value}"),
        QueryOutput::Vector(series) if series.is_empty() => eprintln!("no series"),
        QueryOutput::Vector(series) => {
            for (labels, value) in &series {
                println!("{} {value}", format_labels(labels));
            }
        }
    }
    Ok(())
}

fn find_source<'a>(sources: &'a [SourceConfig], name: Option<&str>) -> Result<&'a SourceConfig> {
    let Some(name) = name else {
        return sources.first().context("no prometheus.sources are configured");
    };
    let found = sources.iter().find(|source| source.name == name);
    found.with_context(|| {
        let names: Vec<_> = sources.iter().map(|source| source.name.as_str()).collect();
        format!("source '{name}' not found; available sources: {}", names.join(", "))
    })
}

/// Formats labels in Prometheus notation.
fn format_labels(labels: &Labels) -> String {
    let pairs: Vec<_> = labels.iter().map(|(name, value)| format!("{name}={value:?}")).collect();
    format!("{{{}}}", pairs.join(","))
}
