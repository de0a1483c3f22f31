//! A Prometheus of our own on loopback: real, with nothing scraped but what it is told.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use serde_json::json;

use crate::assets::{Assets, Program};
use crate::disk;
use crate::part::{Part, Ready, http_client};
use crate::ports::Port;
use crate::process::Launch;

/// Pause between two scrapes. Windows of rates must span several scrapes, and here pauses last seconds.
const SCRAPE_EVERY: &str = "1s";

/// A Prometheus, started and stopped as its part is.
#[derive(Debug)]
pub struct Prometheus {
    part: Arc<Part>,
    url: String,
    _port: Port,
}

/// One series of an answer.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    /// Labels of the series.
    pub labels: BTreeMap<String, String>,
    /// Value of the series; may be NaN or infinite.
    pub value: f64,
}

/// The Prometheus that is to be started.
#[derive(Clone, Debug)]
pub struct Setup<'a> {
    /// Folder for the Prometheus alone; it is created. Files `*.rules.yaml` that are in it at the start are its rules.
    pub dir: &'a Path,
    /// Folder of its log.
    pub logs: &'a Path,
    /// The server's targets: pairs of job and `host:port`.
    pub targets: &'a [(&'a str, String)],
    /// The protection of its listener, as YAML of its `--web.config.file`. Then nobody but who may ask can tell when it
    /// is ready.
    pub web: Option<&'a str>,
}

impl Prometheus {
    /// Writes its configuration and takes a port; starts nothing.
    pub fn prepare(assets: &Assets, setup: &Setup<'_>) -> Result<Self> {
        let Setup { dir, logs, targets, web } = setup;
        disk::create_folder(dir)?;
        let port = Port::take()?;
        let address = format!("127.0.0.1:{}", port.number());
        let scheme = if web.is_some_and(|web| web.contains("tls_server_config")) { "https" } else { "http" };
        let url = format!("{scheme}://{address}");
        let mut launch = Launch::new(assets.path(Program::Prometheus))
            .arg("--config.file")
            .arg(written(dir, "prometheus.yml", &configuration(targets)?)?)
            .arg("--storage.tsdb.path")
            .arg(dir.join("data"))
            .args(["--web.listen-address", &address, "--web.external-url", &url, "--log.level", "warn"]);
        let mut ready = Ready::Http { url: format!("{url}/-/ready"), ca: None };
        if let Some(web) = web {
            launch = launch.arg("--web.config.file").arg(written(dir, "web.yml", web)?);
            ready = Ready::AtOnce;
        }
        Ok(Self { part: Part::new("prometheus", launch, logs, ready), url, _port: port })
    }

    /// The process, as a part of the playground.
    pub fn part(&self) -> &Arc<Part> {
        &self.part
    }

    /// Base URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The present result of an instant query that yields a vector.
    pub async fn query(&self, promql: &str) -> Result<Vec<Series>> {
        ask(&self.url, &[("query", promql)]).await
    }

    /// The result of such a query at a moment, as RFC 3339 writes it.
    pub async fn query_at(&self, promql: &str, at: &str) -> Result<Vec<Series>> {
        ask(&self.url, &[("query", promql), ("time", at)]).await
    }
}

async fn ask(url: &str, parameters: &[(&str, &str)]) -> Result<Vec<Series>> {
    let promql = parameters.first().map_or("", |(_, promql)| promql);
    let request = http_client(None)?.get(format!("{url}/api/v1/query")).query(parameters);
    let answer: ApiAnswer = request.send().await?.json().await.context("Prometheus answered with no JSON")?;
    let data = answer.data.with_context(|| format!("no answer to {promql}: {}", answer.error.unwrap_or_default()))?;
    ensure!(data.kind == "vector", "{promql} yields a {}, not a vector", data.kind);
    let found: Vec<VectorElement> = serde_json::from_value(data.result).context("a vector that can't be read")?;
    found.into_iter().map(VectorElement::into_series).collect()
}

fn written(dir: &Path, name: &str, text: &str) -> Result<PathBuf> {
    let file = dir.join(name);
    disk::write(&file, text)?;
    Ok(file)
}

fn configuration(targets: &[(&str, String)]) -> Result<String> {
    let jobs: Vec<_> = targets
        .iter()
        .map(|(job, target)| json!({"job_name": job, "static_configs": [{"targets": [target]}]}))
        .collect();
    let all = json!({"global": {"scrape_interval": SCRAPE_EVERY, "evaluation_interval": SCRAPE_EVERY}, "rule_files": ["*.rules.yaml"], "scrape_configs": jobs});
    crds::yaml::to_string(&all).context("failed to write Prometheus's configuration")
}

#[derive(Deserialize)]
struct ApiAnswer {
    data: Option<Data>,
    error: Option<String>,
}

#[derive(Deserialize)]
struct Data {
    #[serde(rename = "resultType")]
    kind: String,
    result: serde_json::Value,
}

#[derive(Deserialize)]
struct VectorElement {
    metric: BTreeMap<String, String>,
    /// Time, and the value as text.
    value: (f64, String),
}

impl VectorElement {
    fn into_series(self) -> Result<Series> {
        let (_, text) = self.value;
        let value = text.parse().with_context(|| format!("\"{text}\" is no number"))?;
        Ok(Series { labels: self.metric, value })
    }
}
