//! Reads recorded decisions from a running controller, a stopped replica's data directory, or an exported file.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::ArgGroup;
use serde::{Deserialize, Serialize};
use store::inspect;

use crate::common::keys::{self, Key};
use crate::common::records::{DecisionPage, RolloutDecision};

/// Version of the export format. Readers reject higher versions.
const FORMAT_VERSION: u32 = 1;

/// Number of records per read from a data directory.
const PAGE_SIZE: usize = 50;
/// Timeout of one request, which the controller serves from the store.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Where to read decisions from.
#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("source").required(true).args(["url", "data_dir", "file"])))]
pub(crate) struct Source {
    /// Base URL of a running controller's dashboard listener, for example `http://127.0.0.1:8080`.
    #[arg(long)]
    url: Option<String>,
    /// Data directory (dataDir) of a stopped replica. The directory is not modified.
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// A file written by `decisions export`.
    #[arg(long)]
    file: Option<PathBuf>,
    /// Only include decisions for this rollout.
    #[arg(long)]
    rollout: Option<String>,
}

/// The contents of an exported file.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ExportFile {
    format: u32,
    /// Version of the binary that wrote the file.
    written_by: String,
    /// The decisions, sorted by rollout and number.
    pub(crate) decisions: Vec<RolloutDecision>,
}

impl ExportFile {
    fn new(mut decisions: Vec<RolloutDecision>) -> Self {
        let sort_key = |entry: &RolloutDecision| {
            (entry.record.decision.rollout.clone(), entry.uid.clone(), entry.record.decision.number)
        };
        decisions.sort_by_key(sort_key);
        Self { format: FORMAT_VERSION, written_by: env!("CARGO_PKG_VERSION").to_owned(), decisions }
    }
}

impl Source {
    /// Reads the decisions.
    pub(crate) async fn read(self) -> Result<ExportFile> {
        let Self { url, data_dir, file, rollout } = self;
        let mut exported = match (url, data_dir, file) {
            (Some(url), _, _) => ExportFile::new(fetch_decisions(&url, rollout.as_deref()).await?),
            (_, Some(dir), _) => ExportFile::new(read_data_dir(&dir)?),
            (_, _, Some(file)) => read_file(&file)?,
            (None, None, None) => bail!("one of --url, --data-dir or --file is required"),
        };
        if let Some(name) = rollout {
            exported.decisions.retain(|entry| entry.record.decision.rollout == name);
            ensure!(!exported.decisions.is_empty(), "no decisions found for rollout '{name}'");
        }
        Ok(exported)
    }
}

async fn fetch_decisions(url: &str, rollout: Option<&str>) -> Result<Vec<RolloutDecision>> {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let url = url.trim_end_matches('/');
    let builder = reqwest::Client::builder().timeout(TIMEOUT);
    // Plain HTTP needs no CA certificates, and the machine may not have any.
    let builder = if url.starts_with("https:") { builder } else { builder.tls_certs_only([]) };
    let client = builder.build().context("failed to create the HTTP client")?;
    if let Some(name) = rollout {
        let rollout_decisions = fetch_rollout_decisions(&client, url, name).await?;
        return rollout_decisions.with_context(|| format!("rollout '{name}' not found at {url}"));
    }
    let mut decisions = Vec::new();
    for name in list_rollouts(&client, url).await? {
        // Skip a rollout that was deleted after it was listed.
        decisions.extend(fetch_rollout_decisions(&client, url, &name).await?.unwrap_or_default());
    }
    Ok(decisions)
}

async fn list_rollouts(client: &reqwest::Client, url: &str) -> Result<BTreeSet<String>> {
    #[derive(Deserialize)]
    struct NamedObject {
        name: String,
    }
    #[derive(Default, Deserialize)]
    struct Page {
        items: Vec<NamedObject>,
        total: usize,
    }
    let (url, mut names) = (format!("{url}/api/v1/rollouts"), Vec::new());
    loop {
        let offset = names.len().to_string();
        let page: Page = get_json(client, &url, &[("sort", "name"), ("offset", &offset)]).await?.unwrap_or_default();
        let is_last = page.items.is_empty() || names.len() + page.items.len() >= page.total;
        names.extend(page.items.into_iter().map(|item| item.name));
        if is_last {
            return Ok(names.into_iter().collect());
        }
    }
}

/// Fetches the decisions of a rollout. Returns `None` if the rollout does not exist.
async fn fetch_rollout_decisions(
    client: &reqwest::Client,
    url: &str,
    rollout: &str,
) -> Result<Option<Vec<RolloutDecision>>> {
    let mut decisions: Vec<RolloutDecision> = Vec::new();
    loop {
        let after = decisions.last().map_or(0, |last| last.record.decision.number).to_string();
        let query = [("rollout", rollout), ("after", &after)];
        let page = get_json(client, &format!("{url}/api/v1/decisions/replay"), &query).await?;
        let Some(DecisionPage { decisions: batch, more }) = page else { return Ok(None) };
        let more = more && !batch.is_empty();
        decisions.extend(batch);
        if !more {
            return Ok(Some(decisions));
        }
    }
}

/// Fetches and parses a JSON response. Returns `None` on 404.
async fn get_json<T: for<'de> Deserialize<'de>>(
    client: &reqwest::Client,
    url: &str,
    query: &[(&str, &str)],
) -> Result<Option<T>> {
    let response = client.get(url).query(query).send().await.with_context(|| format!("request to {url} failed"))?;
    let status = response.status();
    let body = response.bytes().await.with_context(|| format!("failed to read the response from {url}"))?;
    if status == reqwest::StatusCode::NOT_FOUND {
        return Ok(None);
    }
    ensure!(status.is_success(), "{url} returned {status}: {}", String::from_utf8_lossy(&body));
    serde_json::from_slice(&body).map(Some).with_context(|| format!("failed to parse the response from {url}"))
}

fn read_data_dir(dir: &Path) -> Result<Vec<RolloutDecision>> {
    let contents = inspect::contents(dir, &std::env::temp_dir())?;
    let (mut decisions, mut after) = (Vec::new(), None::<String>);
    loop {
        let (items, more) = contents.page(keys::DECISIONS, after.as_deref(), PAGE_SIZE);
        after = items.last().map(|item| item.key.clone());
        for item in items {
            let Some(Key::Decision { uid, .. }) = Key::parse(&item.key) else { continue };
            let record = serde_json::from_slice(&crate::common::records::to_json(&item.value));
            let record = record.with_context(|| format!("failed to decode record '{}'", item.key))?;
            decisions.push(RolloutDecision { uid: uid.to_owned(), record });
        }
        if !more {
            return Ok(decisions);
        }
    }
}

fn read_file(file: &Path) -> Result<ExportFile> {
    let text = std::fs::read(file).with_context(|| format!("failed to read '{}'", file.display()))?;
    let exported: ExportFile = serde_json::from_slice(&text)
        .with_context(|| format!("'{}' is not a `decisions export` file", file.display()))?;
    let format_version = exported.format;
    ensure!(
        format_version <= FORMAT_VERSION,
        "'{}' has format version {format_version}, but this binary supports up to {FORMAT_VERSION}",
        file.display()
    );
    Ok(exported)
}
