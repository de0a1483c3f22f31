//! Shell completion: clap's for the binary itself, and the kubectl plugin protocol for `kubectl clusterrollout`.

use std::ffi::OsString;

use anyhow::{Context as _, Result};
use clap::{Args, Command};
use clap_complete::engine::complete;

/// The script that kubectl runs to complete plugin commands, if it is on the `PATH`.
pub(crate) const KUBECTL_SCRIPT: &str = "#!/bin/sh\n\
    # Save this as kubectl_complete-clusterrollout on your PATH, and make it executable.\n\
    exec kubectl-clusterrollout complete -- \"$@\"\n";
/// The completion directive that disables the fallback to file names.
const NO_FILE_COMPLETION: &str = ":4";

/// Print completion candidates for kubectl
#[derive(Debug, Args)]
#[command(hide = true)]
pub(crate) struct CompleteArguments {
    /// The command line typed so far
    #[arg(last = true)]
    pub words: Vec<String>,
}

/// Prints the completions of the last word in the format that kubectl expects.
pub(crate) fn print_candidates(mut command: Command, words: Vec<String>) -> Result<()> {
    let last_word_index = words.len().max(1);
    let arguments = [OsString::from("kubectl-clusterrollout")].into_iter().chain(words.into_iter().map(OsString::from));
    let candidates =
        complete(&mut command, arguments.collect(), last_word_index, None).context("failed to complete the command")?;
    for candidate in candidates.iter().filter(|candidate| !candidate.is_hide_set()) {
        let help = candidate.get_help().map(|help| format!("\t{help}")).unwrap_or_default();
        println!("{}{help}", candidate.get_value().to_string_lossy());
    }
    println!("{NO_FILE_COMPLETION}");
    Ok(())
}
