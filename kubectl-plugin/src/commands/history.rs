//! `history` and `undo`: lists the runs of a rollout and restores the payload of an earlier one.

use anyhow::{Result, bail};
use crds::{Content, FullPayload, RolloutHistory, RunOutcome, RunSummary};
use jiff::Timestamp;
use rollout_client::HubClient;
use rollout_client::revision::version_in_history;
use rollout_client::undo::{running_ahead_of_spec, select_revision, write_payload};

use crate::arguments::{Format, UndoArguments};
use crate::controller;
use crate::output;
use crate::time::format_relative;

/// Column headers of the run table.
const HEADER: [&str; 10] =
    ["RUN", "VERSION", "REVISION", "OUTCOME", "STARTED", "FINISHED", "PAYLOAD", "STRATEGY", "EXPEDITED-BY", "REASON"];

/// Prints the runs, newest first.
pub(crate) async fn print_history(controller_url: &str, name: &str, format: Format) -> Result<()> {
    let history = controller::get_history(controller_url, name).await?;
    match format {
        Format::Table if history.runs.is_empty() => println!("No runs found for rollout {name}."),
        Format::Table => output::print_sanitized(&format_table(&history, Timestamp::now())),
        Format::Json | Format::Yaml => output::print(&history, format)?,
    }
    Ok(())
}

/// Writes the payload of an earlier revision into the spec.
pub(crate) async fn undo(hub: &HubClient, controller_url: &str, name: &str, arguments: &UndoArguments) -> Result<()> {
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
            "Only the newest revision is reverted, and the run of {label} continues. To roll that run back, run: kubectl clusterrollout abort {name} --revision {} --reason REASON",
            revision.short()
        );
    }
    if history.quarantined_revisions.contains(revision) {
        println!(
            "The revision is quarantined. To roll it out, run: kubectl clusterrollout retry {name} --reason REASON"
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
