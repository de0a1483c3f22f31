//! Prometheus and what it scrapes.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

use super::folder::Folder;
use super::traffic::Traffic;
use crate::assets::Assets;
use crate::harness::wait_for;
use crate::prometheus::{Prometheus, Setup};

/// Time that the first scrape may take: one comes each second.
const SCRAPE_DEADLINE: Duration = Duration::from_mins(1);

/// A Prometheus and the traffic that it sees.
#[derive(Debug)]
pub(super) struct Metrics {
    pub(super) prometheus: Prometheus,
    pub(super) traffic: Arc<Traffic>,
}

impl Metrics {
    /// Makes the folder and takes ports; starts nothing.
    pub(super) fn prepare(assets: &Assets, folder: &Folder) -> Result<Self> {
        let traffic = Arc::new(Traffic::prepare(folder.path())?);
        let targets = [("traffic", traffic.target())];
        let dir = folder.path().join("prometheus");
        let setup = Setup { dir: &dir, logs: &folder.logs(), targets: &targets, web: None };
        let prometheus = Prometheus::prepare(assets, &setup)?;
        Ok(Self { prometheus, traffic })
    }

    /// Waits until Prometheus has seen the counters of somebody.
    pub(super) async fn await_scrape(&self) -> Result<()> {
        wait_for("Prometheus to see the simulated traffic", SCRAPE_DEADLINE, || async {
            let seen = self.prometheus.query("count(http_requests_total)").await?;
            Ok(if seen.is_empty() { Err("no series".to_owned()) } else { Ok(()) })
        })
        .await
    }
}
