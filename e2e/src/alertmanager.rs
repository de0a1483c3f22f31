//! Runs a real, single-instance Alertmanager on loopback, configured to notify quickly.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result};
use serde::Deserialize;
use serde_json::json;

use crate::assets::{Assets, Tool};
use crate::disk;
use crate::part::{Part, Readiness, http_client};
use crate::ports::Port;
use crate::process::Launch;

/// Value of `group_wait` and `group_interval`. Short, because pauses in tests last only seconds.
const GROUP_WAIT: &str = "1s";
/// Longer than any test, so that a duplicate notification indicates a bug.
const REPEAT_INTERVAL: &str = "1h";

/// An Alertmanager instance. Start and stop it through its [`Part`].
#[derive(Debug)]
pub struct Alertmanager {
    part: Arc<Part>,
    url: String,
    config_file: PathBuf,
    _port: Port,
}

/// Settings of an Alertmanager instance.
#[derive(Clone, Debug)]
pub struct AlertmanagerSetup<'a> {
    /// Name of the [`Part`], such as `alertmanager-1`. It also names the log file.
    pub name: &'a str,
    /// Dedicated data directory. Created if missing.
    pub dir: &'a Path,
    /// Log directory.
    pub logs: &'a Path,
}

/// A currently active alert.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ActiveAlert {
    /// Labels that identify the alert.
    pub labels: BTreeMap<String, String>,
    /// Annotations that describe the alert.
    pub annotations: BTreeMap<String, String>,
    /// Alertmanager's identifier of the alert.
    pub fingerprint: String,
    /// Start time, unparsed.
    pub starts_at: String,
    /// Time of the last update, unparsed.
    pub updated_at: String,
}

impl Alertmanager {
    /// Reserves a port and writes a configuration without webhooks. Does not start the process.
    pub fn prepare(assets: &Assets, setup: &AlertmanagerSetup<'_>) -> Result<Self> {
        let AlertmanagerSetup { name, dir, logs } = setup;
        disk::create_dir(dir)?;
        let file = dir.join("alertmanager.yml");
        let port = Port::reserve()?;
        let address = format!("127.0.0.1:{}", port.number());
        let url = format!("http://{address}");
        let launch = Launch::new(assets.path(Tool::Alertmanager))
            .arg("--config.file")
            .arg(&file)
            .arg("--storage.path")
            .arg(dir.join("data"))
            .args(["--web.listen-address", &address, "--web.external-url", &url, "--cluster.listen-address", ""]);
        let ready = Readiness::Http { url: format!("{url}/-/ready"), ca: None };
        let alertmanager = Self { part: Part::new(name, launch, logs, ready), url, config_file: file, _port: port };
        alertmanager.set_webhooks(&[])?;
        Ok(alertmanager)
    }

    /// Makes these webhooks receive all alerts, one per notification. Takes effect on the next start.
    pub fn set_webhooks(&self, urls: &[String]) -> Result<()> {
        let webhooks: Vec<_> = urls.iter().map(|url| json!({"url": url, "send_resolved": true})).collect();
        self.set_config(&json!({
            "route": {
                "receiver": "users",
                "group_by": ["..."],
                "group_wait": GROUP_WAIT,
                "group_interval": GROUP_WAIT,
                "repeat_interval": REPEAT_INTERVAL,
            },
            "receivers": [{"name": "users", "webhook_configs": webhooks}],
        }))
    }

    /// Replaces the configuration file. Takes effect on the next start.
    pub fn set_config(&self, config: &serde_json::Value) -> Result<()> {
        let text = crds::yaml::to_string(config).context("failed to write Alertmanager's configuration")?;
        disk::write(&self.config_file, text)
    }

    /// Returns the process as a playground part.
    pub fn part(&self) -> &Arc<Part> {
        &self.part
    }

    /// Returns the base URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the currently firing alerts.
    pub async fn alerts(&self) -> Result<Vec<ActiveAlert>> {
        let response =
            http_client(None)?.get(format!("{}/api/v2/alerts", self.url)).send().await?.error_for_status()?;
        response.json().await.context("failed to parse the alerts returned by Alertmanager")
    }

    /// Posts alerts as Prometheus does. `alerts` is a list in the Alertmanager API format.
    pub async fn post(&self, alerts: &serde_json::Value) -> Result<()> {
        let request = http_client(None)?.post(format!("{}/api/v2/alerts", self.url)).json(alerts);
        request.send().await?.error_for_status().map(drop).context("Alertmanager rejected the alerts")
    }
}
