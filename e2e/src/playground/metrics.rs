//! Prometheus and its scrape target, the traffic simulator.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use kube::Client;
use tokio_util::task::AbortOnDropHandle;

use super::traffic::Traffic;
use crate::assets::{Assets, Tool};
use crate::poll::wait_for;
use crate::progress::Progress;
use crate::prometheus::{Prometheus, PrometheusSetup};

/// Timeout for the first scrape. The scrape interval is 1s.
const SCRAPE_DEADLINE: Duration = Duration::from_mins(1);

/// A Prometheus instance and the simulated traffic it scrapes.
#[derive(Debug)]
pub(super) struct Metrics {
    pub(super) prometheus: Prometheus,
    pub(super) traffic: Arc<Traffic>,
}

impl Metrics {
    /// Creates the directory and reserves ports. Does not start any process.
    pub(super) fn prepare(assets: &Assets, dir: &Path, logs: &Path) -> Result<Self> {
        let traffic = Arc::new(Traffic::prepare(dir)?);
        let targets = [("traffic", traffic.target())];
        let setup = PrometheusSetup { dir: &dir.join("prometheus"), logs, targets: &targets, web: None };
        let prometheus = Prometheus::prepare(assets, &setup)?;
        Ok(Self { prometheus, traffic })
    }

    /// Waits until Prometheus has scraped at least one request counter.
    pub(super) async fn wait_for_scrape(&self) -> Result<()> {
        wait_for("Prometheus to scrape the simulated traffic", SCRAPE_DEADLINE, || async {
            let series = self.prometheus.query("count(http_requests_total)").await?;
            Ok(if series.is_empty() { Err("no series".to_owned()) } else { Ok(()) })
        })
        .await
    }
}

/// Prometheus and simulated traffic for clusters that are not part of a playground. Dropping it stops both.
#[derive(Debug)]
pub struct StandaloneMetrics {
    metrics: Metrics,
    _tasks: Vec<AbortOnDropHandle<()>>,
}

impl StandaloneMetrics {
    /// Starts both in `dir`, for the given members by name. Returns after the first scrape.
    pub async fn start(dir: &Path, members: BTreeMap<String, Client>) -> Result<Self> {
        let progress = Progress::stderr();
        let assets = Assets::ensure(&[Tool::Prometheus], &progress).await?;
        let metrics = Metrics::prepare(&assets, dir, &dir.join("logs"))?;
        let tasks = metrics.traffic.start(members, &progress).await?;
        let started = Self { metrics, _tasks: tasks.into_iter().map(AbortOnDropHandle::new).collect() };
        started.prometheus().part().start().await?;
        started.metrics.wait_for_scrape().await?;
        Ok(started)
    }

    /// Returns the Prometheus instance.
    pub fn prometheus(&self) -> &Prometheus {
        &self.metrics.prometheus
    }
}
