//! `replay`: what the gate would have done to past releases. The crate `replay` finds and judges them.

mod arguments;
mod gate_files;
mod html;
mod page_file;
mod progress;
mod sources;
mod summary;
mod tables;
#[cfg(test)]
mod testing;

use anyhow::{Context as _, Result};
use replay::Options;

pub(crate) use self::arguments::ReplayArguments;
use self::gate_files::GateFiles;
use self::page_file::PageFile;
use self::progress::ProgressPrinter;
use self::sources::OpenSource;
use crate::arguments::{Connection, Format};
use crate::output;

/// Maximum number of releases with charts in a page. They take a few megabytes, which an email still carries.
const MAX_CHARTS: usize = 200;

/// Replays the period and prints the report. No verdict is an error.
pub(crate) async fn run(connection: &Connection, arguments: &ReplayArguments) -> Result<()> {
    let period = arguments.resolve_period(jiff::Timestamp::now())?;
    let page_file = arguments.html.as_deref().map(PageFile::check).transpose()?;
    let files = if arguments.filename.is_empty() { None } else { Some(GateFiles::read(&arguments.filename)?) };
    let namespace = arguments.workload_namespace.clone().or_else(|| files.as_ref()?.first_namespace());
    let OpenSource { source, name, labels, defaults, language } =
        sources::open(connection, arguments, namespace.as_deref()).await?;
    let options = Options {
        namespace: arguments.workload_namespace.clone(),
        workload: arguments.workload.clone(),
        since: period.start,
        until: period.end,
        labels: arguments.override_labels(labels)?,
        requires_cluster_label: arguments.cluster_label.is_some(),
        defaults,
        rollout: files.map(|files| files.resolve(language)).transpose()?,
        concurrency: arguments.concurrency.into(),
        max_charts: if page_file.is_some() { MAX_CHARTS } else { 0 },
    };
    let printer = ProgressPrinter::new();
    let result = replay::replay(&*source, &options, &|progress| printer.print(progress)).await;
    printer.clear();
    let mut report = result.with_context(|| format!("failed to replay from {name}"))?;
    if arguments.has_end() {
        report.notes.push("A revert after --until is not seen.".to_owned());
    }
    // A closed pipe must not lose the page, and a full disk must not lose the report.
    let written = page_file.map(|file| file.write(&html::render_page(&report, &period)?)).transpose();
    match arguments.output {
        Format::Table => print!("{}", tables::format_report(&report, arguments.workload.is_some())?),
        format => output::print(&report, format)?,
    }
    written.map(drop)
}
