//! `store inspect`: inspects a stopped replica's data directory, or the replicas of a running store.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::ArgGroup;
use serde::Serialize;
use store::KeyValue;
use store::backup::{self, Backup};
use store::inspect::{self, Inspection, LogRange, StateSummary};

use super::output::{self, OutputFormat};
use super::{Connection, connect, is_outside_of_pod};

/// Number of keys read per page.
const PAGE_SIZE: usize = 10_000;

/// Arguments of `store inspect`.
#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("source").required(is_outside_of_pod()).args(["dir", "config"])))]
#[command(group(ArgGroup::new("query").args(["keys", "get"])))]
pub struct Arguments {
    /// Data directory of a stopped replica. The directory is not modified.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Path to the configuration file of a running controller. Shows all reachable replicas.
    #[arg(long)]
    config: Option<PathBuf>,
    /// ID of the replica whose certificate to use. Overrides the configuration file.
    #[arg(long, conflicts_with = "dir")]
    id: Option<String>,
    /// List keys with their revision and value size, optionally filtered by prefix. For a running store, this downloads
    /// the entire state.
    #[arg(long, value_name = "PREFIX", num_args = 0..=1, default_missing_value = "")]
    keys: Option<String>,
    /// Print the raw value of a key.
    #[arg(long, value_name = "KEY")]
    get: Option<String>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: OutputFormat,
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    let Arguments { dir, config, id, keys, get, output } = arguments;
    let source = match dir {
        Some(dir) => Source::Dir(dir),
        None => Source::Running(connect(config, id).await?),
    };
    match (keys, get) {
        (None, None) => print_replicas(&source, output).await,
        (_, Some(key)) => {
            let contents = source.contents().await?;
            let found = contents.get(&key).with_context(|| format!("key '{key}' not found"))?;
            output::write_stdout(&crate::common::records::to_json(&found.value))
        }
        (Some(prefix), None) => list_keys(&source.contents().await?, &prefix, output),
    }
}

enum Source {
    Dir(PathBuf),
    Running(Connection),
}

impl Source {
    async fn contents(&self) -> Result<Backup> {
        let temp_dir = std::env::temp_dir();
        match self {
            Self::Dir(dir) => Ok(inspect::contents(dir, &temp_dir)?),
            Self::Running(connection) => fetch_contents(connection, &temp_dir).await,
        }
    }
}

async fn fetch_contents(connection: &Connection, temp_dir: &Path) -> Result<Backup> {
    let file = temp_dir.join(format!("store-contents-{}", std::process::id()));
    let Connection { client, cluster, urls } = connection;
    let fetched = backup::fetch(client, cluster, urls, &file).await;
    let contents = fetched.and_then(|_| Backup::read(&file));
    let _ = std::fs::remove_file(&file);
    Ok(contents?)
}

#[derive(Serialize)]
struct ReplicaInspection {
    replicas: Vec<Inspection>,
    unreachable: Vec<String>,
}

async fn print_replicas(source: &Source, output: OutputFormat) -> Result<()> {
    let inspection = match source {
        Source::Dir(dir) => {
            let found = inspect::dir(dir, &std::env::temp_dir())?;
            ReplicaInspection { replicas: vec![found], unreachable: Vec::new() }
        }
        Source::Running(Connection { client, cluster, urls }) => {
            let (replicas, unreachable) = inspect::live(client, cluster, urls).await?;
            ReplicaInspection { replicas, unreachable }
        }
    };
    output.print(&inspection, |ReplicaInspection { replicas, unreachable }| {
        let mut text = replicas.iter().map(format_inspection).collect::<Vec<_>>().join("\n");
        for reason in unreachable {
            let _ = write!(text, "\nunreachable {reason}");
        }
        text
    })
}

fn format_inspection(inspection: &Inspection) -> String {
    let Inspection { cluster, id, number, incarnation, formation, restored_from, .. } = inspection;
    let mut lines = vec![format!("replica     {id}, number {number}, incarnation {incarnation}, cluster {cluster}")];
    lines.push(match (formation, restored_from) {
        (Some(founding_replicas), _) => {
            let founding_replicas: Vec<_> =
                founding_replicas.iter().map(|(id, incarnation)| format!("{id} ({incarnation})")).collect();
            format!("formed      with {}", founding_replicas.join(", "))
        }
        (None, Some(backup)) => format!("not formed  waiting to start from backup {backup}"),
        (None, None) => "not formed  waiting for the other replicas".to_owned(),
    });
    lines.extend(inspection.leader.as_ref().map(|leader| format!("leader      {leader}")));
    lines.extend(inspection.hard_state.map(|hard_state| {
        format!("hard state  term {}, vote {}, commit index {}", hard_state.term, hard_state.vote, hard_state.commit)
    }));
    lines.extend(inspection.log.map(|log| format!("log         {}", format_log_range(&log))));
    lines.extend(inspection.state.as_ref().map(|state| format!("state       {}", contents(state))));
    for snapshot in &inspection.snapshots {
        let validity =
            snapshot.problem.as_ref().map_or_else(|| "valid".to_owned(), |problem| format!("CORRUPT: {problem}"));
        let state_summary = snapshot
            .contents
            .as_ref()
            .map(|state_summary| format!(", {}", contents(state_summary)))
            .unwrap_or_default();
        lines.push(format!("snapshot    {}: {validity}{state_summary}", snapshot.file));
    }
    lines.extend(inspection.problems.iter().map(|problem| format!("PROBLEM     {problem}")));
    lines.join("\n") + "\n"
}

fn format_log_range(LogRange { first, last, last_term, bytes }: &LogRange) -> String {
    let entries = if first > last { "empty".to_owned() } else { format!("{first} to {last}, {bytes} bytes") };
    format!("{entries}, ends at index {last} of term {last_term}")
}

fn contents(state: &StateSummary) -> String {
    let StateSummary { term, index, revision, epoch, keys } = state;
    format!("index {index} of term {term}, revision {revision}, epoch {epoch}, {keys} keys")
}

#[derive(Serialize)]
struct ListedKey {
    key: String,
    revision: u64,
    bytes: usize,
}

fn list_keys(contents: &Backup, prefix: &str, output: OutputFormat) -> Result<()> {
    let mut keys: Vec<ListedKey> = Vec::new();
    loop {
        let (items, more) = contents.page(prefix, keys.last().map(|last| last.key.as_str()), PAGE_SIZE);
        let page_keys =
            items.into_iter().map(|KeyValue { key, value, revision }| ListedKey { key, revision, bytes: value.len() });
        keys.extend(page_keys);
        if !more {
            break;
        }
    }
    output.print(&keys, |keys| {
        let lines = keys.iter().map(|ListedKey { key, revision, bytes }| format!("{revision:>12} {bytes:>9} {key}"));
        format!("    revision     bytes key\n{}", lines.collect::<Vec<_>>().join("\n"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_range_shows_its_end_even_when_empty() {
        let text = |first| format_log_range(&LogRange { first, last: 9, last_term: 4, bytes: 70 });
        assert_eq!(text(7), "7 to 9, 70 bytes, ends at index 9 of term 4");
        assert_eq!(text(10), "empty, ends at index 9 of term 4");
    }
}
