//! Runs a real Prometheus on loopback that scrapes only the configured targets.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use serde_json::json;

use crate::assets::{Assets, Tool};
use crate::disk;
use crate::part::{Part, Readiness, http_client};
use crate::ports::Port;
use crate::process::Launch;

/// Scrape interval. Rate windows must span several scrapes, and pauses in tests last only seconds.
const SCRAPE_INTERVAL: &str = "1s";

/// A Prometheus instance. Start and stop it through its [`Part`].
#[derive(Debug)]
pub struct Prometheus {
    part: Arc<Part>,
    url: String,
    _port: Port,
}

/// One series of a query result.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    /// Labels of the series.
    pub labels: BTreeMap<String, String>,
    /// Sample value. May be NaN or infinite.
    pub value: f64,
}

/// Settings of a Prometheus instance.
#[derive(Clone, Debug)]
pub struct PrometheusSetup<'a> {
    /// Dedicated data directory, created if missing. Any `*.rules.yaml` files in it are loaded at startup.
    pub dir: &'a Path,
    /// Log directory.
    pub logs: &'a Path,
    /// Scrape targets, as pairs of job name and `host:port`.
    pub targets: &'a [(&'a str, String)],
    /// YAML for `--web.config.file` (TLS and authentication). If set, readiness is not probed, because that would need
    /// credentials.
    pub web: Option<&'a str>,
}

impl Prometheus {
    /// Writes the configuration and reserves a port. Does not start the process.
    pub fn prepare(assets: &Assets, setup: &PrometheusSetup<'_>) -> Result<Self> {
        Self::prepare_with_flags(assets, setup, &[])
    }

    /// Like [`Self::prepare`], with further command-line flags.
    pub(crate) fn prepare_with_flags(assets: &Assets, setup: &PrometheusSetup<'_>, flags: &[&str]) -> Result<Self> {
        let PrometheusSetup { dir, logs, targets, web } = setup;
        disk::create_dir(dir)?;
        let port = Port::reserve()?;
        let address = format!("127.0.0.1:{}", port.number());
        let scheme = if web.is_some_and(|web| web.contains("tls_server_config")) { "https" } else { "http" };
        let url = format!("{scheme}://{address}");
        let mut launch = Launch::new(assets.path(Tool::Prometheus))
            .arg("--config.file")
            .arg(write_file(dir, "prometheus.yml", &render_config(targets)?)?)
            .arg("--storage.tsdb.path")
            .arg(dir.join("data"))
            .arg("--web.enable-admin-api")
            .args(flags)
            .args(["--web.listen-address", &address, "--web.external-url", &url, "--log.level", "warn"]);
        let mut ready = Readiness::Http { url: format!("{url}/-/ready"), ca: None };
        if let Some(web) = web {
            launch = launch.arg("--web.config.file").arg(write_file(dir, "web.yml", web)?);
            ready = Readiness::Immediate;
        }
        Ok(Self { part: Part::new("prometheus", launch, logs, ready), url, _port: port })
    }

    /// Returns the process as a playground part.
    pub fn part(&self) -> &Arc<Part> {
        &self.part
    }

    /// Returns the base URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Runs an instant query that returns a vector.
    pub async fn query(&self, promql: &str) -> Result<Vec<Series>> {
        run_query(&self.url, &[("query", promql)]).await
    }

    /// Runs an instant query at the given RFC 3339 time.
    pub async fn query_at(&self, promql: &str, at: &str) -> Result<Vec<Series>> {
        run_query(&self.url, &[("query", promql), ("time", at)]).await
    }

    /// Deletes the samples that the series of a selector have had so far.
    pub async fn delete_samples(&self, selector: &str) -> Result<()> {
        let request = http_client(None)?.post(format!("{}/api/v1/admin/tsdb/delete_series", self.url));
        request.query(&[("match[]", selector)]).send().await?.error_for_status()?;
        Ok(())
    }
}

async fn run_query(url: &str, parameters: &[(&str, &str)]) -> Result<Vec<Series>> {
    let promql = parameters.first().map_or("", |(_, promql)| promql);
    let request = http_client(None)?.get(format!("{url}/api/v1/query")).query(parameters);
    let response: ApiResponse = request.send().await?.json().await.context("Prometheus returned invalid JSON")?;
    let data =
        response.data.with_context(|| format!("query {promql} failed: {}", response.error.unwrap_or_default()))?;
    ensure!(data.kind == "vector", "query {promql} returned a {}, expected a vector", data.kind);
    let elements: Vec<VectorElement> =
        serde_json::from_value(data.result).context("failed to parse the result vector")?;
    elements.into_iter().map(VectorElement::into_series).collect()
}

fn write_file(dir: &Path, name: &str, text: &str) -> Result<PathBuf> {
    let file = dir.join(name);
    disk::write(&file, text)?;
    Ok(file)
}

fn render_config(targets: &[(&str, String)]) -> Result<String> {
    let jobs: Vec<_> = targets
        .iter()
        .map(|(job, target)| json!({"job_name": job, "static_configs": [{"targets": [target]}]}))
        .collect();
    let all = json!({"global": {"scrape_interval": SCRAPE_INTERVAL, "evaluation_interval": SCRAPE_INTERVAL}, "rule_files": ["*.rules.yaml"], "scrape_configs": jobs});
    crds::yaml::to_string(&all).context("failed to write Prometheus's configuration")
}

#[derive(Deserialize)]
struct ApiResponse {
    data: Option<QueryData>,
    error: Option<String>,
}

#[derive(Deserialize)]
struct QueryData {
    #[serde(rename = "resultType")]
    kind: String,
    result: serde_json::Value,
}

#[derive(Deserialize)]
struct VectorElement {
    metric: BTreeMap<String, String>,
    /// Timestamp and unparsed value.
    value: (f64, String),
}

impl VectorElement {
    fn into_series(self) -> Result<Series> {
        let (_, text) = self.value;
        let value = text.parse().with_context(|| format!("\"{text}\" is not a number"))?;
        Ok(Series { labels: self.metric, value })
    }
}
