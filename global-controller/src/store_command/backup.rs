//! `store backup`: from a running store by default, from the folder of a stopped replica on request.

use std::fs::File;
use std::io::{IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use federated_store::backup::{self, Entries, Summary};

use super::output::{self, Output};
use super::{STREAM, connect, is_outside_of_pod, now_seconds};

/// Arguments of `store backup`.
#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("source").required(is_outside_of_pod()).args(["from_folder", "config"])))]
pub struct Arguments {
    /// Configuration of a replica whose certificate may be used: any replica that answers gives the backup.
    #[arg(long)]
    config: Option<PathBuf>,
    /// Id of that replica; wins over the file's.
    #[arg(long)]
    id: Option<String>,
    /// Folder of a replica that doesn't run or has no leader, instead of a running store.
    #[arg(long, conflicts_with_all = ["config", "id"])]
    from_folder: Option<PathBuf>,
    /// Reads also entries that are not known to be committed in the folder (with --from-folder). For when no majority
    /// can run: of the folders of a majority, the one whose log ends with the highest term, and among those at the
    /// highest index, holds every acknowledged write. Where each ends is what 'store inspect --folder' says; the
    /// promised term doesn't count.
    #[arg(long, requires = "from_folder", conflicts_with = "config")]
    all_entries: bool,
    /// File to write; must not exist. With "-" the backup goes to standard output, and its summary to standard error.
    #[arg(long)]
    to: PathBuf,
    /// The format of the result.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    if arguments.to != Path::new(STREAM) {
        return arguments.output.print(&take(&arguments, &arguments.to).await?, output::summary);
    }
    let mut stdout = std::io::stdout();
    ensure!(
        !stdout.is_terminal(),
        "a terminal would damage the backup: redirect it to a file, and run kubectl exec without -t"
    );
    // By way of a file, so that nothing is sent before all of it was checked.
    let folder = tempfile::tempdir().context("failed to create a temporary folder")?;
    let path = folder.path().join("backup");
    let summary = take(&arguments, &path).await?;
    let mut file = File::open(&path).context("failed to read the backup")?;
    drop(folder);
    std::io::copy(&mut file, &mut stdout).and_then(|_| stdout.flush()).context("failed to send the backup")?;
    eprintln!("{}", arguments.output.render(&summary, output::summary)?);
    Ok(())
}

async fn take(arguments: &Arguments, to: &Path) -> Result<Summary> {
    if let Some(folder) = &arguments.from_folder {
        let entries = if arguments.all_entries { Entries::All } else { Entries::Committed };
        return Ok(backup::from_folder(folder, entries, to, &std::env::temp_dir(), now_seconds())?);
    }
    let connection = connect(arguments.config.clone(), arguments.id.clone()).await?;
    Ok(backup::fetch(&connection.client, &connection.cluster, &connection.urls, to).await?)
}
