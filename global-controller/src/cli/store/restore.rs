//! `store restore`: run once per replica, with the same backup file, before starting any of them.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use serde::Serialize;
use store::backup::{self, Backup, Summary};
use store::restore::{self, Request};
use tempfile::NamedTempFile;

use super::output::{self, OutputFormat};
use super::{ConfigArguments, STDIO_PATH, check_format, now_seconds};
use crate::common::keys;

/// Arguments of `store restore`.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    config_source: ConfigArguments,
    /// The backup file. Use "-" to read from stdin.
    #[arg(long)]
    from: PathBuf,
    /// Stage the restore for this replica's next start, which must happen within an hour. The current data directory is
    /// kept as DIR.previous. The replica may keep running, as kubectl exec requires.
    #[arg(long)]
    at_next_start: bool,
    /// Cluster name in the backup, if the store has been renamed since.
    #[arg(long)]
    renamed_from: Option<String>,
    /// Highest epoch seen elsewhere, such as in an agent's status. The backup's epoch and the current time are always
    /// considered.
    #[arg(long, default_value_t = 0)]
    known_epoch: u64,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: OutputFormat,
}

#[derive(Serialize)]
struct RestoreResult {
    replica: String,
    dir: PathBuf,
    epoch: u64,
    backup: Summary,
}

pub(super) fn run(arguments: &Arguments) -> Result<()> {
    let Arguments { config_source, from, at_next_start, renamed_from, known_epoch, output } = arguments;
    let config = config_source.read()?;
    if config.store.etcd.is_some() {
        bail!("the store is etcd; restore it with etcdctl");
    }
    let stdin_file = (from.as_os_str() == STDIO_PATH).then(read_stdin).transpose()?;
    let from = stdin_file.as_ref().map_or(from.as_path(), NamedTempFile::path);
    let backup = Backup::read(from).context("invalid backup; nothing was changed")?;
    check_format(&backup).context("cannot restore the backup; nothing was changed")?;
    let highest_epoch = (*known_epoch).max(backup.summary().epoch).max(assignment_epoch(&backup)?);
    let epoch = restore::next_epoch(now_seconds(), highest_epoch);
    let replica = config.store.replicas.iter().find(|replica| replica.id == config.id);
    let request = Request {
        cluster: config.store.cluster.clone(),
        renamed_from: renamed_from.clone(),
        id: config.id.clone(),
        raft_id: replica.context("this replica is not listed in store.replicas")?.raft_id,
        data_dir: config.data_dir.clone(),
        epoch,
    };
    let prepare = if *at_next_start { restore::prepare_staged } else { restore::prepare };
    prepare(&backup, &request)?;
    let start_instruction = if *at_next_start { "within an hour restart" } else { "start" };
    let restored = RestoreResult { replica: config.id, dir: config.data_dir, epoch, backup: backup.summary().clone() };
    output.print(&restored, |RestoreResult { replica, dir, epoch, backup }| {
        format!(
            "{}\nrestored  replica {replica} in {}, epoch {epoch} (the highest among all replicas applies)\n\
             next      restore the other replicas from the same file, then {start_instruction} all of them",
            output::summary(backup),
            dir.display()
        )
    })
}

/// Copies stdin to a temporary file.
fn read_stdin() -> Result<NamedTempFile> {
    let file = NamedTempFile::new().context("failed to create a temporary file")?;
    let result = backup::receive(std::io::stdin(), file.path());
    result.context("incomplete backup on stdin (kubectl exec requires -i); nothing was changed")?;
    Ok(file)
}

/// Returns the assignment epoch that the controller stored in the backup.
fn assignment_epoch(backup: &Backup) -> Result<u64> {
    let Some(entry) = backup.get(keys::EPOCH) else { return Ok(0) };
    serde_json::from_slice(&entry.value).with_context(|| format!("'{}' in the backup is not a number", keys::EPOCH))
}
