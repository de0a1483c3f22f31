//! Text for people, JSON for programs.

use std::io::Write as _;

use anyhow::{Context as _, Result};
use clap::ValueEnum;
use federated_store::backup::Summary;
use serde::Serialize;

/// The format of printed results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Output {
    /// Text for people.
    #[default]
    Text,
    /// JSON for programs.
    Json,
}

impl Output {
    /// Prints a value, as `text` or as JSON.
    pub(super) fn print<T: Serialize>(self, value: &T, text: impl FnOnce(&T) -> String) -> Result<()> {
        write(format!("{}\n", self.render(value, text)?.trim_end()).as_bytes())
    }

    /// A value as `text` or as JSON.
    pub(super) fn render<T: Serialize>(self, value: &T, text: impl FnOnce(&T) -> String) -> Result<String> {
        match self {
            Self::Text => Ok(text(value)),
            Self::Json => serde_json::to_string_pretty(value).context("failed to write JSON"),
        }
    }
}

/// Writes to standard output. A reader that has gone, as `head` does, is no failure.
pub(super) fn write(bytes: &[u8]) -> Result<()> {
    match std::io::stdout().lock().write_all(bytes) {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        other => other.context("failed to write to standard output"),
    }
}

/// A backup in a few lines.
pub(super) fn summary(summary: &Summary) -> String {
    let Summary {
        cluster,
        replica,
        taken_seconds,
        term,
        index,
        revision,
        epoch,
        keys,
        bytes,
        checksum,
        missing_journal_files,
    } = summary;
    let missing = match missing_journal_files {
        0 => String::new(),
        count => format!("\nlacks     {count} files of the history: take the backup from another replica to have them"),
    };
    format!(
        "cluster   {cluster}, from replica {replica} at {taken_seconds} s after 1970\n\
         state     revision {revision}, {keys} keys, epoch {epoch}, up to index {index} of term {term}\n\
         file      {bytes} bytes, checksum {checksum}{missing}"
    )
}
