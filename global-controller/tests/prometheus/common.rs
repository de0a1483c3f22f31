//! Shared test helpers for configuring sources and running queries.

use std::time::Duration;

use e2e::assets::{Assets, Tool};
use e2e::progress::Progress;
use global_controller::analysis::{QueryFailure, QueryMetrics, QueryOutput, Sources};
use global_controller::{Credentials, Headers, ServerTls, SourceConfig};
use server_client::Secrets;
use tokio::time::Instant;

/// A timeout longer than any of these tests needs on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(30);

pub fn config(address: &str) -> SourceConfig {
    SourceConfig {
        name: "central".to_owned(),
        address: prometheus_query::Address::parse(address).unwrap(),
        external_url: None,
        query_language: crds::QueryLanguage::PromQl,
        labels: rollout_core::SourceLabels::default(),
        tls: ServerTls::default(),
        credentials: Credentials::None,
        headers: Headers::default(),
        timeout: Duration::from_secs(10),
        retries: 0,
        max_concurrent: 8,
        namespaces: std::collections::BTreeSet::new(),
    }
}

/// Returns [`Sources`] with `config` as the only source.
pub fn sources(config: SourceConfig) -> Sources {
    sources_with(config, Secrets::none())
}

pub fn sources_with(config: SourceConfig, secrets: Secrets) -> Sources {
    sources_with_metrics(config, secrets).0
}

/// Returns a single source and its metrics.
pub fn sources_with_metrics(config: SourceConfig, secrets: Secrets) -> (Sources, QueryMetrics) {
    e2e::install_crypto_provider();
    let metrics = QueryMetrics::default();
    (Sources::new(&[config], secrets, metrics.clone()), metrics)
}

/// Runs `query` at a fixed historical time.
pub async fn run_query(sources: &Sources, query: &str) -> QueryOutput {
    sources.query("central", "", query, 1_700_000_000_250, Instant::now() + TIMEOUT).await
}

pub async fn expect_failure(sources: &Sources, query: &str) -> QueryFailure {
    match run_query(sources, query).await {
        QueryOutput::Failed(failure) => failure,
        result => panic!("{query} unexpectedly succeeded: {result:?}"),
    }
}

/// Returns whether the tests run Prometheus 2, which cannot store dotted names. `make test-others` runs a later version.
pub async fn is_prometheus_2() -> bool {
    let assets = Assets::ensure(&[Tool::Prometheus], &Progress::stderr()).await.unwrap();
    let version = std::process::Command::new(assets.path(Tool::Prometheus)).arg("--version").output().unwrap();
    String::from_utf8_lossy(&[version.stdout, version.stderr].concat()).contains("version 2.")
}

/// Returns a series as promtool reads it. A dotted name is quoted.
pub fn format_series(name: &str, labels: &str) -> String {
    let series = if name.contains('.') { format!("{{'{name}',{labels}}}") } else { format!("{name}{{{labels}}}") };
    series.replace('\'', "\"")
}

/// Returns the values of a vector, sorted by labels.
pub fn values(result: &QueryOutput) -> Vec<f64> {
    match result {
        QueryOutput::Vector(series) => series.iter().map(|(_, value)| *value).collect(),
        other => panic!("not a vector: {other:?}"),
    }
}
