//! Loads histories into a real Prometheus or VictoriaMetrics on loopback.

use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::model::History;
use super::samples::SampleWriter;
use super::spec::HOUR;
use crate::assets::{Assets, Tool};
use crate::disk;
use crate::part::{Part, Readiness, http_client};
use crate::ports::Port;
use crate::process::{Launch, Process, tail};
use crate::progress::Progress;
use crate::prometheus::{Prometheus, PrometheusSetup};

/// The period of one file of samples. promtool parses a file once for each block, so this is one of its block sizes.
/// The benchmark's file has 2.5 GB.
const BLOCK: u32 = 54 * HOUR;
/// Timeout for loading one file, which takes about a minute in the benchmark.
const LOAD_DEADLINE: Duration = Duration::from_mins(20);
/// The file that marks a directory whose data is complete.
const LOADED_MARKER: &str = "loaded";

/// The software that serves a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    /// Prometheus, with blocks from promtool.
    Prometheus,
    /// VictoriaMetrics, through its import API.
    VictoriaMetrics,
}

/// A running server with histories. Dropping it kills the process.
#[derive(Debug)]
pub struct Server(Running);

#[derive(Debug)]
enum Running {
    Prometheus(Prometheus),
    VictoriaMetrics { part: Arc<Part>, url: String, _port: Port },
}

impl Server {
    /// Starts a server in `dir`, and loads the histories unless an earlier call has loaded that directory.
    pub async fn start(backend: Backend, dir: &Path, histories: &[History], progress: &Progress) -> Result<Self> {
        let is_loaded = dir.join(LOADED_MARKER).exists();
        if !is_loaded {
            // An interrupted call may have left a part of the data.
            let _ = fs::remove_dir_all(dir.join("data"));
        }
        disk::create_dir(dir)?;
        let tools: &[Tool] = match backend {
            Backend::Prometheus => &[Tool::Prometheus, Tool::Promtool],
            Backend::VictoriaMetrics => &[Tool::VictoriaMetrics],
        };
        let assets = Assets::ensure(tools, progress).await?;
        let server = Self::prepare(backend, &assets, dir)?;
        if !is_loaded {
            server.load(&assets, dir, histories, progress).await?;
            disk::write(&dir.join(LOADED_MARKER), "")?;
        }
        server.part().start().await?;
        Ok(server)
    }

    /// Returns the base URL.
    pub fn url(&self) -> &str {
        match &self.0 {
            Running::Prometheus(prometheus) => prometheus.url(),
            Running::VictoriaMetrics { url, .. } => url,
        }
    }

    /// Returns the process.
    pub fn part(&self) -> &Part {
        match &self.0 {
            Running::Prometheus(prometheus) => prometheus.part(),
            Running::VictoriaMetrics { part, .. } => part,
        }
    }

    fn prepare(backend: Backend, assets: &Assets, dir: &Path) -> Result<Self> {
        if backend == Backend::Prometheus {
            let setup = PrometheusSetup { dir, logs: dir, targets: &[], web: None };
            // The second flag turns off compactions, whose CPU time a benchmark would count.
            let flags = ["--storage.tsdb.retention.time=50y", "--storage.tsdb.max-block-duration=2h"];
            return Ok(Self(Running::Prometheus(Prometheus::prepare_with_flags(assets, &setup, &flags)?)));
        }
        let port = Port::reserve()?;
        let address = format!("127.0.0.1:{}", port.number());
        let url = format!("http://{address}");
        let launch = Launch::new(assets.path(Tool::VictoriaMetrics))
            .args(["-httpListenAddr", &address, "-retentionPeriod=50y", "-storageDataPath"])
            .arg(dir.join("data"));
        let ready = Readiness::Http { url: format!("{url}/health"), ca: None };
        Ok(Self(Running::VictoriaMetrics { part: Part::new("victoria-metrics", launch, dir, ready), url, _port: port }))
    }

    /// Loads the samples block by block, and leaves the server stopped.
    async fn load(&self, assets: &Assets, dir: &Path, histories: &[History], progress: &Progress) -> Result<()> {
        let start = histories.iter().map(|history| history.spec.start()).min().context("no history to load")?;
        let end = histories.iter().map(|history| history.spec.end).max().unwrap_or(start);
        let mut writers: Vec<_> = histories.iter().map(SampleWriter::new).collect();
        let file = dir.join("samples.txt");
        let blocks = start / BLOCK..end.div_ceil(BLOCK);
        for (block, number) in blocks.clone().zip(1_u32..) {
            progress.line(format!("Loading the history, part {number} of {}", blocks.len()));
            write_block(&mut writers, (block + 1) * BLOCK, &file)
                .with_context(|| format!("failed to write \"{}\"", file.display()))?;
            match &self.0 {
                Running::Prometheus(_) => create_block(assets, &file, dir).await?,
                Running::VictoriaMetrics { part, url, .. } => {
                    part.start().await?;
                    import(url, &file).await.context("failed to import the history into VictoriaMetrics")?;
                }
            }
            fs::remove_file(&file).with_context(|| format!("failed to remove \"{}\"", file.display()))?;
        }
        self.part().stop().await;
        Ok(())
    }
}

fn write_block(writers: &mut [SampleWriter<'_>], until: u32, file: &Path) -> std::io::Result<()> {
    let mut out = BufWriter::new(File::create(file)?);
    for writer in writers {
        writer.write_until(until, &mut out)?;
    }
    out.write_all(b"# EOF\n")?;
    out.flush()
}

async fn create_block(assets: &Assets, file: &Path, dir: &Path) -> Result<()> {
    let launch = Launch::new(assets.path(Tool::Promtool))
        .args(["tsdb", "create-blocks-from", "openmetrics", "--quiet"])
        .arg(format!("--max-block-duration={BLOCK}s"))
        .arg(file)
        .arg(dir.join("data"));
    let log = dir.join("promtool.log");
    let promtool = Process::start(&launch, &log)?;
    let status = tokio::time::timeout(LOAD_DEADLINE, promtool.wait()).await.context("promtool timed out")?;
    ensure!(status.is_some_and(|status| status.success()), "promtool failed to load the history:\n{}", tail(&log, 10));
    Ok(())
}

async fn import(url: &str, file: &Path) -> Result<()> {
    let client = http_client(None)?;
    let samples = tokio::fs::File::open(file).await?;
    let import = client.post(format!("{url}/api/v1/import/prometheus")).body(samples);
    import.timeout(LOAD_DEADLINE).send().await?.error_for_status()?;
    let flush = client.get(format!("{url}/internal/force_flush"));
    flush.timeout(LOAD_DEADLINE).send().await?.error_for_status()?;
    Ok(())
}
