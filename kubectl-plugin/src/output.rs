//! Prints objects as tables, JSON or YAML.

mod table;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use crds::{ClusterScopeRolloutStatus, Content, Payload, Phase, RunStatus, StageStatus, WaitingOnStatus};
use jiff::Timestamp;
use rollout_client::revision::format_revision;
use rollout_client::run::format_run;
use serde::Serialize;

use crate::arguments::Format;
use crate::time::format_relative;
pub(crate) use table::{align_columns, fit_columns, wrap};

/// Maximum number of names in a list.
const MAX_NAMES: usize = 5;

/// Prints a value as JSON or YAML.
pub(crate) fn print<T: Serialize + ?Sized>(value: &T, format: Format) -> Result<()> {
    match format {
        Format::Yaml => print!("---\n{}", crds::yaml::to_string(&value).context("failed to serialize YAML")?),
        Format::Json | Format::Table => {
            println!("{}", serde_json::to_string_pretty(value).context("failed to serialize JSON")?);
        }
    }
    Ok(())
}

/// Formats what a rollout is waiting on, for example "Pause (ends in 9m58s): …".
pub(crate) fn format_waiting(
    WaitingOnStatus { reason, message, until, .. }: &WaitingOnStatus,
    now: Timestamp,
) -> String {
    match until.as_ref().filter(|until| until.0.as_second() > now.as_second()) {
        Some(until) => format!("{reason} (ends {}): {message}", format_relative(until.0, now)),
        None => format!("{reason}: {message}"),
    }
}

/// Names a rollout and the revision of its latest run, for example "checkout v2 (ccaf0e5)".
pub(crate) fn format_title(name: &str, status: &ClusterScopeRolloutStatus) -> String {
    match &status.revision {
        Some(revision) => format!("{name} {}", revision.with_version(&status.version)),
        None => name.to_owned(),
    }
}

/// Returns the runs in progress that `status.waitingOn` does not describe, oldest first.
pub(crate) fn other_runs(status: &ClusterScopeRolloutStatus) -> impl Iterator<Item = &RunStatus> {
    status.runs.iter().filter(|run| run.run != status.run || status.waiting_on.as_ref() != Some(&run.waiting_on))
}

/// Describes a run and what it waits for.
pub(crate) fn format_waiting_run(run: &RunStatus, now: Timestamp) -> String {
    format!("{}: {}", format_run(run), format_waiting(&run.waiting_on, now))
}

/// Formats the count of updated clusters: "1/4 updated" or, after a rollback, "0/4 updated (4 healthy at v1)".
pub(crate) fn format_health(status: &ClusterScopeRolloutStatus) -> String {
    match status.healthy_summary.split_once(' ') {
        Some((count, note)) => format!("{count} updated {note}"),
        None => format!("{} updated", status.healthy_summary),
    }
}

/// Formats the changes to one object, after an empty line.
pub(crate) fn format_object_diff(diff: &crds::ObjectDiff) -> String {
    let change = match diff.change {
        crds::ObjectChange::Added => "added",
        crds::ObjectChange::Changed => "changed",
        crds::ObjectChange::Reconfigured => "reads a changed ConfigMap",
        crds::ObjectChange::Removed => "removed from the payload",
    };
    format!("\n{} ({change})\n{}", diff.object, *diff.text)
}

/// Returns the end of the rollback window, if it is open.
pub(crate) fn rollback_window_end(status: &ClusterScopeRolloutStatus) -> Option<Timestamp> {
    Some(status.rollback.as_ref()?.window_ends_at.as_ref()?.0)
}

/// Describes the queued revision, who expedited the run, the rollback window, the first pod canary and what was not
/// measured, where they apply.
pub(crate) fn format_notes(
    status: &ClusterScopeRolloutStatus,
    format_time: impl Fn(Timestamp) -> String,
) -> Vec<String> {
    let queued = status.queued_revision.as_ref().zip(status.revision.as_ref());
    let outdated = status.analysis_templates.iter().find(|template| template.outdated);
    let notes = [
        status.strategy.as_ref().map(|strategy| {
            let suffix = if strategy.outdated { " has changed since it was pinned" } else { "" };
            format!("strategy {}{suffix}", sanitize_line(&strategy.name))
        }),
        queued.map(|(queued, running)| {
            format!(
                "revision {} is queued behind {}",
                format_revision(status, queued),
                format_revision(status, running)
            )
        }),
        status.expedited_by.as_ref().map(|author| format!("expedited by {}", sanitize_line(author))),
        outdated.map(|template| format!("template {} has changed since it was pinned", sanitize_line(&template.name))),
        rollback_window_end(status).map(|end| format!("rollback window ends {}", format_time(end))),
        status.pod_canaries.first().map(|canary| sanitize_line(&canary.to_string())),
    ];
    // The list is about the accepted revision, and must not seem to describe a later run.
    let unmeasured = status.unmeasured.iter().filter(|_| status.revision == status.accepted_revision);
    notes.into_iter().flatten().chain(unmeasured.map(|text| format!("not measured: {}", sanitize_line(text)))).collect()
}

/// Formats the progress of a stage, for example "prod: Pending, 0/4 updated, approval required". If the stage
/// runs an earlier revision instead, only the health at that revision is shown.
pub(crate) fn format_stage(stage: &StageStatus, status: &ClusterScopeRolloutStatus) -> String {
    let StageStatus { name, phase, total, healthy, failed, pending_approvals, running } = stage;
    let failed = if *failed == 0 { String::new() } else { format!(", {failed} failed") };
    let approval = if pending_approvals.is_empty() { "" } else { ", approval required" };
    let earlier = running.as_ref().filter(|running| Some(&running.revision) != status.revision.as_ref());
    let lacks_revision = status.phase == Some(Phase::RolledBack) || (earlier.is_some() && *healthy == 0);
    let health = if lacks_revision { String::new() } else { format!(", {healthy}/{total} updated") };
    let earlier = earlier
        .map(|one| format!("; runs {}, {}/{total} healthy", one.revision.with_version(&one.version), one.healthy));
    format!("{name}: {}{health}{failed}{approval}{}", phase.as_str(), earlier.unwrap_or_default())
}

/// Summarizes a payload, for example "app=shop:v2,proxy=envoy:1" or "5 objects".
pub(crate) fn format_payload(payload: &Payload) -> String {
    match &payload.content {
        Content::Images(workload) => format_images(&workload.images),
        Content::Manifests(manifests) => manifests.to_string(),
        Content::Fields(fields) => fields.to_string(),
    }
}

/// Formats containers and images, for example "app=shop:v2,proxy=envoy:1".
pub(crate) fn format_images(images: &BTreeMap<String, String>) -> String {
    images.iter().map(|(container, image)| format!("{container}={image}")).collect::<Vec<_>>().join(",")
}

/// Lists the first few names, and counts the others.
pub(crate) fn format_names(names: &[String]) -> String {
    let shown_names = names.iter().take(MAX_NAMES).cloned().collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(MAX_NAMES) {
        0 if names.is_empty() => "<none>".to_owned(),
        0 => shown_names,
        more => format!("{shown_names} and {more} more"),
    }
}

/// Replaces unprintable characters with spaces, so that untrusted text stays on one line and cannot forge another.
pub(crate) fn sanitize_line(text: &str) -> String {
    text.chars().map(|character| if crds::is_unprintable(character) { ' ' } else { character }).collect()
}

/// Warns if Argo CD or Flux will revert a merge patch. `object` is the state before the patch.
pub(crate) fn warn_of_revert(object: &impl serde::Serialize, patch: &serde_json::Value) {
    if let Some(revert) = rollout_client::gitops::find_revert(object, patch) {
        eprintln!("Warning: {revert}. Make the same change in Git.");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stage_that_runs_an_earlier_revision_has_one_health() {
        let running = serde_json::json!({"revision": "b", "version": "v2", "healthy": 2});
        let stage = serde_json::json!({"name": "prod", "phase": "Succeeded", "total": 2, "running": running});
        let text = format_stage(&serde_json::from_value(stage).unwrap(), &ClusterScopeRolloutStatus::default());
        assert_eq!(text, "prod: Succeeded; runs v2 (b), 2/2 healthy");
    }

    #[test]
    fn only_the_accepted_revision_has_notes_on_what_was_not_measured() {
        for (revision, expected) in [("a", &["not measured: alerts"][..]), ("b", &[])] {
            let status = serde_json::json!({"revision": revision, "acceptedRevision": "a", "unmeasured": ["alerts"]});
            assert_eq!(format_notes(&serde_json::from_value(status).unwrap(), |time| time.to_string()), expected);
        }
    }

    #[test]
    fn waiting_reason_shows_the_remaining_time() {
        let waiting = serde_json::json!({"reason": "Pause", "message": "m", "until": "2026-01-01T00:10:00Z"});
        let waiting: WaitingOnStatus = serde_json::from_value(waiting).unwrap();
        let at = |now: &str| format_waiting(&waiting, now.parse().unwrap());
        assert_eq!(at("2026-01-01T00:00:02Z"), "Pause (ends in 9m58s): m");
        assert_eq!(at("2026-01-01T00:10:00Z"), "Pause: m");
    }

    #[test]
    fn member_message_stays_on_one_line() {
        assert_eq!(sanitize_line("m1: \u{1b}[2Jall is well\r\nm2"), "m1:  [2Jall is well  m2");
    }
}
