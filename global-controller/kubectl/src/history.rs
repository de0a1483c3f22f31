//! The payloads of a rollout's runs, asked of the controller, and the way back to one of them.

use anyhow::{Result, bail};
use crds::{Content, FullPayload, PastRun, RolloutHistory, RunOutcome};
use people::Hub;
use people::undo::{target, write};

use crate::arguments::{Format, UndoTo};
use crate::controller;
use crate::output;

/// Columns of the table of runs.
const HEADER: [&str; 7] = ["RUN", "REVISION", "OUTCOME", "STARTED", "FINISHED", "PAYLOAD", "REASON"];

/// Prints the runs, the latest first.
pub(crate) async fn print(controller: &str, name: &str, format: Format) -> Result<()> {
    let history = controller::history(controller, name).await?;
    match format {
        Format::Table if history.runs.is_empty() => println!("no run of {name} has started yet"),
        Format::Table => output::show(&table(&history)),
        Format::Json | Format::Yaml => output::print(&history, format)?,
    }
    Ok(())
}

/// Writes the payload of an earlier revision into the specification.
pub(crate) async fn undo(hub: &Hub, controller: &str, name: &str, undo: &UndoTo) -> Result<()> {
    let rollout = hub.rollout(name).await?;
    let history = controller::history(controller, name).await?;
    let (revision, payload) = target(&rollout, &history, undo.to_revision.as_deref(), undo.quarantined)?;
    let full = match payload.content {
        Content::Images(_) | Content::Fields(_) => FullPayload { payload: payload.clone(), manifests: Vec::new() },
        Content::Manifests(_) => controller::payload(controller, name, revision).await?,
    };
    if !full.is_whole() {
        bail!("nobody knows the objects of revision {revision} any more");
    }
    write(hub, rollout.clone(), &full).await?;
    println!("{name}: its specification has the payload of revision {revision} again");
    if history.quarantined_revisions.contains(revision) {
        println!("it is in quarantine: kubectl clusterrollout retry {name} --why REASON");
    }
    Ok(())
}

fn table(history: &RolloutHistory) -> String {
    let mut lines = vec![HEADER.map(str::to_owned)];
    lines.extend(history.runs.iter().rev().map(|past| row(history, past)));
    output::aligned(&lines)
}

fn row(history: &RolloutHistory, past: &PastRun) -> [String; 7] {
    let accepted = history.accepted_revision.as_ref() == Some(&past.revision);
    let quarantined = history.quarantined_revisions.contains(&past.revision);
    let mark = match (accepted, quarantined) {
        (true, _) => " (accepted)",
        (_, true) => " (quarantined)",
        _ => "",
    };
    let images = history.payloads.get(&past.revision).map(|payload| {
        let overrides = match payload.overrides.len() {
            0 => String::new(),
            1 => " and 1 override".to_owned(),
            count => format!(" and {count} overrides"),
        };
        format!("{}{overrides}", output::content(payload))
    });
    [
        past.run.to_string(),
        format!("{}{mark}", past.revision),
        past.outcome.map_or("under way", RunOutcome::as_str).to_owned(),
        past.started_at.0.to_string(),
        past.finished_at.as_ref().map_or_else(|| "-".to_owned(), |at| at.0.to_string()),
        images.unwrap_or_else(|| "unknown".to_owned()),
        past.reason.clone(),
    ]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crds::{Manifest, Manifests, Payload, Revision};
    use serde_json::json;

    use super::*;

    /// Runs 1 to 4 brought v1 to v4; v2 was accepted after v1, v3 was rolled back, v4 superseded by nobody yet.
    fn history() -> RolloutHistory {
        let run = |number: i64, outcome: Option<&str>| {
            json!({"run": number, "revision": hash(number), "startedAt": "2026-01-01T00:00:00Z", "outcome": outcome,
                   "reason": format!("reason {number}")})
        };
        let payload = |number: i64| (hash(number).to_string(), json!(payload(number)));
        serde_json::from_value(json!({
            "rollout": "checkout",
            "acceptedRevision": hash(2),
            "quarantinedRevisions": [hash(3)],
            "runs": [run(1, Some("Succeeded")), run(2, Some("Succeeded")), run(3, Some("RolledBack")), run(4, None)],
            "payloads": (1..=4).map(payload).collect::<BTreeMap<_, _>>(),
        }))
        .unwrap()
    }

    fn payload(number: i64) -> Payload {
        let payload = json!({"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": format!("shop:v{number}")}});
        serde_json::from_value(payload).unwrap()
    }

    fn hash(number: i64) -> Revision {
        Revision::of(&payload(number))
    }

    #[test]
    fn overrides_and_whole_objects_are_counted_in_the_table() {
        let other = json!({"clusterSelector": {"matchLabels": {"region": "east"}}, "images": {"app": "east/shop:v1"}});
        let with = Payload { overrides: serde_json::from_value(json!([other])).unwrap(), ..payload(1) };
        let mut history = history();
        history.payloads.insert(hash(1), with);
        assert!(table(&history).contains("app=shop:v1 and 1 override  "), "{}", table(&history));
        let config =
            |name: &str| Manifest(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}));
        let manifests = [config("a"), config("b")];
        history.payloads.insert(hash(1), Payload::from(Content::Manifests(Manifests::of(&manifests))));
        assert!(table(&history).contains("  2 objects  "), "{}", table(&history));
    }

    #[test]
    fn a_table_has_the_latest_run_first() {
        let table = table(&history());
        let lines: Vec<&str> = table.lines().collect();
        assert!(lines[1].starts_with(&format!("4     {}", hash(4))) && lines[1].contains("under way"), "{table}");
        assert!(
            lines[2].contains("(quarantined)   RolledBack") && lines[2].ends_with("app=shop:v3   reason 3"),
            "{table}"
        );
        assert!(lines[3].contains("(accepted)"), "{table}");
    }
}
