//! `changes`: what rollouts changed on one cluster.

use anyhow::Result;
use clap::Args;
use clap_complete::engine::ArgValueCandidates;
use crds::{ChangeKind, ClusterChange, PendingChange, Seconds};

use crate::arguments::{Connection, ControllerOptions, Format, member_names};
use crate::port_forward::connect_to_controller;
use crate::{controller, output};

const HEADER: [&str; 8] = ["TIME", "ROLLOUT", "KIND", "REVISION", "OUTCOME", "AUTHOR", "CHANGE", "NOTES"];
const PENDING_HEADER: [&str; 4] = ["ROLLOUT", "INTENT", "REVISION", "MESSAGE"];

/// List the changes that rollouts made to a cluster
///
/// Lists updates, rollbacks and drift repairs with their authors, newest first, including those of deleted rollouts.
/// Prints a warning if the list may be incomplete.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # List what changed on the cluster prod-eu in the last six hours
  kubectl clusterrollout changes --cluster prod-eu --since 6h")]
pub(crate) struct ChangesArguments {
    /// Name of the member cluster
    #[arg(long, value_name = "NAME", add = ArgValueCandidates::new(member_names))]
    pub cluster: String,
    /// List the changes that were reported within this period, such as 30m, 6h or 7d
    #[arg(long, value_name = "DURATION", default_value = "6h")]
    pub since: Seconds,
    /// Maximum number of changes to list (1 to 5000)
    #[arg(long, value_name = "NUMBER", default_value_t = 500, value_parser = clap::value_parser!(u16).range(1..=5000))]
    pub limit: u16,
    #[command(flatten)]
    pub controller: ControllerOptions,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
}

/// Prints the changes, newest first. The reasons why some may be missing go to standard error.
pub(crate) async fn run(connection: &Connection, arguments: &ChangesArguments) -> Result<()> {
    let ChangesArguments { cluster, since, limit, controller, output: format } = arguments;
    let address = connect_to_controller(connection, controller).await?;
    let list = controller::list_changes(&address.url, cluster, since.to_duration(), *limit).await?;
    match format {
        Format::Json | Format::Yaml => output::print(&list, *format)?,
        Format::Table if list.changes.is_empty() => {
            println!("No changes recorded on cluster {cluster} in this period.");
        }
        Format::Table => print_table(HEADER, list.changes.iter().map(|change| change_row(change, &list.changes))),
    }
    if *format == Format::Table && !list.pending.is_empty() {
        println!("\nAssigned but not confirmed as applied:");
        print_table(PENDING_HEADER, list.pending.iter().map(pending_row));
    }
    for gap in &list.gaps {
        eprintln!("Warning: the list may be incomplete. {}.", output::sanitize_line(&gap.message));
    }
    Ok(())
}

fn print_table<const COLUMNS: usize>(header: [&str; COLUMNS], rows: impl Iterator<Item = [String; COLUMNS]>) {
    let mut lines = vec![header.map(str::to_owned)];
    lines.extend(rows);
    print!("{}", output::align_columns(&lines, &["NOTES"]));
}

fn change_row(change: &ClusterChange, changes: &[ClusterChange]) -> [String; 8] {
    let undoes_change = |other: &ClusterChange| {
        matches!(other.kind, ChangeKind::Rollback | ChangeKind::AgentRollback)
            && (&other.uid, &other.revision) == (&change.uid, &change.revision)
            && other.run == change.run
            && other.time.0 >= change.time.0
    };
    let is_update = matches!(change.kind, ChangeKind::Update | ChangeKind::CatchUp);
    let suffix = if is_update && changes.iter().any(undoes_change) { ", then rolled back" } else { "" };
    let notes = change.notes.iter().chain([&change.message]).filter(|note| !note.is_empty());
    [
        change.time.0.to_string(),
        change.rollout.clone(),
        format!("{:?}", change.kind),
        change.revision.short().to_owned(),
        format!("{:?}{suffix}", change.outcome),
        change.author.to_string(),
        change.summary.clone(),
        notes.cloned().collect::<Vec<_>>().join("; "),
    ]
}

fn pending_row(PendingChange { rollout, revision, intent, message }: &PendingChange) -> [String; 4] {
    [rollout.as_str(), intent.as_str(), revision.short(), message.as_str()].map(str::to_owned)
}
