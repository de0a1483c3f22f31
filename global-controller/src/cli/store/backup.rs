//! `store backup`: backs up a running store, or the data directory of a stopped replica.

use std::fs::File;
use std::io::{IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use store::backup::{self, Backup, Entries, Summary};

use super::output::{self, OutputFormat};
use super::{STDIO_PATH, check_format, connect, is_outside_of_pod, now_seconds};

/// Arguments of `store backup`.
#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("source").required(is_outside_of_pod()).args(["from_dir", "config"])))]
pub struct Arguments {
    /// Path to a replica's configuration file, for its client certificate. Any reachable replica serves the backup.
    #[arg(long)]
    config: Option<PathBuf>,
    /// ID of that replica. Overrides the configuration file.
    #[arg(long)]
    id: Option<String>,
    /// Read the data directory of a stopped or leaderless replica instead of a running store.
    #[arg(long, conflicts_with_all = ["config", "id"])]
    from_dir: Option<PathBuf>,
    /// Include log entries that are not known to be committed (requires --from-dir).
    ///
    /// Use this when quorum is lost. Among the data directories of a majority of replicas, the one whose log ends with
    /// the highest term, and then the highest index, contains every acknowledged write. The summary of each backup
    /// shows its term and index.
    #[arg(long, requires = "from_dir", conflicts_with = "config")]
    all_entries: bool,
    /// Output file, which must not exist. Use "-" to write the backup to stdout and the summary to stderr.
    #[arg(long)]
    to: PathBuf,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: OutputFormat,
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    if arguments.to != Path::new(STDIO_PATH) {
        return arguments.output.print(&create_backup(&arguments, &arguments.to).await?, output::summary);
    }
    let mut stdout = std::io::stdout();
    ensure!(
        !stdout.is_terminal(),
        "cannot write a backup to a terminal: redirect the output to a file, and run kubectl exec without -t"
    );
    // Write to a temporary file first, so that the backup is fully verified before any of it is sent.
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let path = dir.path().join("backup");
    let summary = create_backup(&arguments, &path).await?;
    let mut file = File::open(&path).context("failed to read the backup")?;
    drop(dir);
    std::io::copy(&mut file, &mut stdout)
        .and_then(|_| stdout.flush())
        .context("failed to write the backup to stdout")?;
    eprintln!("{}", arguments.output.render(&summary, output::summary)?);
    Ok(())
}

/// Writes the backup. Records of a newer format are copied too, because that does not interpret them.
async fn create_backup(arguments: &Arguments, to: &Path) -> Result<Summary> {
    let summary = copy_store(arguments, to).await?;
    if let Err(error) = check_format(&Backup::read(to)?) {
        eprintln!("warning: this release cannot restore the backup: {error:#}");
    }
    Ok(summary)
}

async fn copy_store(arguments: &Arguments, to: &Path) -> Result<Summary> {
    if let Some(dir) = &arguments.from_dir {
        let entries = if arguments.all_entries { Entries::All } else { Entries::Committed };
        return Ok(backup::from_data_dir(dir, entries, to, &std::env::temp_dir(), now_seconds())?);
    }
    let connection = connect(arguments.config.clone(), arguments.id.clone()).await?;
    Ok(backup::fetch(&connection.client, &connection.cluster, &connection.urls, to).await?)
}
