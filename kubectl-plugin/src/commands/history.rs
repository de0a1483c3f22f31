//! `history` and `undo`: lists the runs of a rollout and restores the payload of an earlier one.

use anyhow::{Result, bail};
use clap::Args;
use clap_complete::engine::ArgValueCandidates;
use crds::{ActionKind, Content, FullPayload, RolloutHistory, RunOutcome, RunSummary};
use jiff::Timestamp;
use rollout_client::HubClient;
use rollout_client::revision::version_in_history;
use rollout_client::undo::{running_ahead_of_spec, select_revision, write_payload};

use super::runs::{self, RunOutput};
use crate::arguments::{Connection, ControllerOptions, Format, ROLLBACK_COMPARISON, parse_rollout_name, rollout_names};
use crate::controller;
use crate::namespaces::Namespaces;
use crate::output;
use crate::port_forward::connect_to_controller;
use crate::time::format_relative;

/// Column headers of the run table.
const HEADER: [&str; 10] =
    ["RUN", "VERSION", "REVISION", "OUTCOME", "STARTED", "FINISHED", "PAYLOAD", "STRATEGY", "EXPEDITED-BY", "REASON"];

/// View the run history of a rollout
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # List the recent runs of the rollout checkout, newest first
  kubectl clusterrollout history checkout

  # View the details of run 3
  kubectl clusterrollout history checkout --run=3")]
pub(crate) struct HistoryArguments {
    /// Name of the rollout. With --all or --run, the rollout may have been deleted
    #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name)]
    pub name: String,
    #[command(flatten)]
    pub namespaces: Namespaces,
    /// Show the details of the run with this number, including its events and measurements
    #[arg(long, value_name = "NUMBER", conflicts_with = "all")]
    pub run: Option<i64>,
    /// With --run, also print the queries of failed metrics
    #[arg(long, requires = "run")]
    pub verbose: bool,
    /// List all retained runs, not only those that `undo` can restore
    #[arg(long)]
    pub all: bool,
    #[command(flatten)]
    pub controller: ControllerOptions,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
}

/// Restore an earlier revision in the spec
///
/// Writes the payload of that revision back into the spec of the rollout: its images, manifests or fields, along with
/// its variants, overrides, health checks and version. The change is then rolled out like any other, except that a
/// return to the accepted revision rolls back the runs in progress at once.
///
/// In a queue or a pipeline, the default is to revert only the newest revision. The earlier runs continue.
///
/// Fails if Argo CD or Flux sets the payload from Git. Revert the commit, or use rollback.
#[derive(Debug, Args)]
#[command(after_help = format!("{ROLLBACK_COMPARISON}

Examples:
  # Roll back to the previous accepted revision
  kubectl clusterrollout undo checkout

  # Roll back to a specific revision
  kubectl clusterrollout undo checkout --to-revision=ccaf0e5"))]
pub(crate) struct UndoArguments {
    /// Name of the rollout
    #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name)]
    pub name: String,
    #[command(flatten)]
    pub namespaces: Namespaces,
    #[command(flatten)]
    pub controller: ControllerOptions,
    /// The revision to roll back to: its version, or at least 7 characters of its hash. Defaults to the revision that is in
    /// progress ahead of the spec's, or else to the last accepted one that differs from the spec
    #[arg(long, value_name = "REVISION")]
    pub to_revision: Option<String>,
    /// Allow a quarantined revision. It is rolled out only after a retry
    #[arg(long, requires = "to_revision")]
    pub quarantined: bool,
}

/// Prints one run, all retained runs, or the runs that `undo` can restore.
pub(crate) async fn run(connection: &Connection, arguments: &HistoryArguments) -> Result<()> {
    let HistoryArguments { name, output, verbose, .. } = arguments;
    let address = connect_to_controller(connection, &arguments.controller).await?;
    match arguments.run {
        Some(number) => {
            runs::print_run(&address.url, name, number, RunOutput { format: *output, verbose: *verbose }).await
        }
        None if arguments.all => runs::print_all(&address.url, name, *output).await,
        None => print_history(&address.url, name, *output).await,
    }
}

/// Prints the runs, newest first.
async fn print_history(controller_url: &str, name: &str, format: Format) -> Result<()> {
    let history = controller::get_history(controller_url, name).await?;
    match format {
        Format::Table if history.runs.is_empty() => println!("No runs found for rollout {name}."),
        Format::Table => print!("{}", format_table(&history, Timestamp::now())),
        Format::Json | Format::Yaml => output::print(&history, format)?,
    }
    Ok(())
}

/// Writes the payload of an earlier revision into the spec.
pub(crate) async fn undo(hub: &HubClient, connection: &Connection, arguments: &UndoArguments) -> Result<()> {
    let name = &arguments.name;
    let address = connect_to_controller(connection, &arguments.controller).await?;
    let controller_url = &address.url;
    let rollout = hub.rollout(name).await?;
    let history = controller::get_history(controller_url, name).await?;
    let (revision, payload) =
        select_revision(&rollout, &history, arguments.to_revision.as_deref(), arguments.quarantined)?;
    let full_payload = match payload.content {
        Content::Images(_) | Content::Fields(_) => FullPayload { payload: payload.clone(), manifests: Vec::new() },
        Content::Manifests(_) => controller::get_payload(controller_url, name, revision).await?,
    };
    let label = revision.with_version(&payload.info.version);
    if !full_payload.is_complete() {
        bail!("the manifests of revision {label} are no longer available");
    }
    Box::pin(write_payload(hub, rollout.clone(), &full_payload)).await?;
    println!("clusterscoperollout/{name} spec restored to revision {label}");
    if running_ahead_of_spec(&rollout, &history) == Some(revision) {
        println!(
            "Only the newest revision is reverted, and the run of {label} continues. To roll that run back, run: {}",
            ActionKind::Abort.format_command(name, Some(revision.short()))
        );
    }
    if history.quarantined_revisions.contains(revision) {
        println!(
            "The revision is quarantined. To roll it out, run: {}",
            ActionKind::Retry.format_command(name, Some(revision.short()))
        );
    }
    Ok(())
}

fn format_table(history: &RolloutHistory, now: Timestamp) -> String {
    let mut lines = vec![HEADER.map(str::to_owned)];
    lines.extend(history.runs.iter().rev().map(|run| format_row(history, run, now)));
    output::align_columns(&lines, &["VERSION", "STRATEGY", "EXPEDITED-BY"])
}

fn format_row(history: &RolloutHistory, run: &RunSummary, now: Timestamp) -> [String; 10] {
    let accepted = history.accepted_revision.as_ref() == Some(&run.revision);
    let quarantined = history.quarantined_revisions.contains(&run.revision);
    let suffix = match (accepted, quarantined) {
        (true, _) => " (accepted)",
        (_, true) => " (quarantined)",
        _ => "",
    };
    let payload_summary = history.payloads.get(&run.revision).map(|payload| {
        let overrides = match payload.overrides.len() {
            0 => String::new(),
            1 => " and 1 override".to_owned(),
            count => format!(" and {count} overrides"),
        };
        format!("{}{overrides}", output::format_payload(payload))
    });
    [
        run.run.to_string(),
        version_in_history(history, &run.revision).to_owned(),
        format!("{}{suffix}", run.revision.short()),
        run.outcome.map_or("InProgress", RunOutcome::as_str).to_owned(),
        format_relative(run.started_at.0, now),
        run.finished_at.as_ref().map_or_else(|| "-".to_owned(), |at| format_relative(at.0, now)),
        payload_summary.unwrap_or_else(|| "<unknown>".to_owned()),
        run.strategy.clone().unwrap_or_default(),
        run.expedited_by.as_deref().map(output::sanitize_line).unwrap_or_default(),
        run.reason.clone(),
    ]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crds::{Manifest, Manifests, Payload, Revision};
    use serde_json::json;

    use super::*;

    /// Runs 1 to 4 deliver v1 to v4. v1 and v2 succeeded, v3 was rolled back, and v4 is in progress.
    fn history() -> RolloutHistory {
        let run = |number: i64, outcome: Option<&str>| {
            json!({"run": number, "revision": revision(number), "startedAt": "2026-01-01T00:00:00Z", "outcome": outcome,
                   "reason": format!("reason {number}")})
        };
        let payload = |number: i64| (revision(number).to_string(), json!(payload(number)));
        serde_json::from_value(json!({
            "rollout": "checkout",
            "acceptedRevision": revision(2),
            "quarantinedRevisions": [revision(3)],
            "runs": [run(1, Some("Succeeded")), run(2, Some("Succeeded")), run(3, Some("RolledBack")), run(4, None)],
            "payloads": (1..=4).map(payload).collect::<BTreeMap<_, _>>(),
        }))
        .unwrap()
    }

    fn now() -> Timestamp {
        "2026-01-01T00:05:00Z".parse().unwrap()
    }

    fn payload(number: i64) -> Payload {
        let payload = json!({"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": format!("shop:v{number}")}});
        serde_json::from_value(payload).unwrap()
    }

    fn revision(number: i64) -> Revision {
        Revision::of(&payload(number))
    }

    #[test]
    fn table_counts_overrides_and_manifests() {
        let regional_override =
            json!({"clusterSelector": {"matchLabels": {"region": "east"}}, "images": {"app": "east/shop:v1"}});
        let with_override =
            Payload { overrides: serde_json::from_value(json!([regional_override])).unwrap(), ..payload(1) };
        let mut history = history();
        history.payloads.insert(revision(1), with_override);
        assert!(
            format_table(&history, now()).contains("app=shop:v1 and 1 override  "),
            "{}",
            format_table(&history, now())
        );
        let config =
            |name: &str| Manifest(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}));
        let manifests = [config("a"), config("b")];
        history.payloads.insert(revision(1), Payload::from(Content::Manifests(Manifests::of(&manifests))));
        assert!(format_table(&history, now()).contains("  2 objects  "), "{}", format_table(&history, now()));
    }

    #[test]
    fn table_lists_the_newest_run_first() {
        let table = format_table(&history(), now());
        let lines: Vec<&str> = table.lines().collect();
        assert!(
            lines[1].starts_with(&format!("4     {} ", revision(4).short()))
                && lines[1].contains("InProgress   5m ago"),
            "{table}"
        );
        assert!(
            lines[2].contains("(quarantined)   RolledBack") && lines[2].ends_with("app=shop:v3   reason 3"),
            "{table}"
        );
        assert!(lines[3].contains("(accepted)"), "{table}");
    }

    #[test]
    fn rule_81_table_leads_with_the_version() {
        let mut history = history();
        history.payloads.get_mut(&revision(4)).unwrap().info.version = "1.4".to_owned();
        let table = format_table(&history, now());
        assert!(table.starts_with("RUN   VERSION   REVISION") && table.contains("\n4     1.4  "), "{table}");
    }
}
