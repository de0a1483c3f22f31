//! Formats the pipeline of a rollout: what each stage runs, the revisions that wait, and the next commands. No I/O.

use std::fmt::Write as _;

use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus, Reason, Revision, RunStatus, StageStatus, WaitingOnStatus};
use jiff::Timestamp;
use kube::ResourceExt as _;
use rollout_client::revision::{find_info, format_revision};

use crate::commands::explain::{is_held_before_update, required_steps};
use crate::controller::StageTotals;
use crate::output::{align_columns, format_waiting, sanitize_line};
use crate::time::format_remaining;

const HEADER: [&str; 7] = ["STAGE", "VERSION", "HEALTHY", "WAITING", "TIME-LEFT", "COMMIT", "SOURCE"];

/// A stage or a revision.
#[derive(Default)]
struct Row<'a> {
    stage: &'a str,
    revision: Option<&'a Revision>,
    /// The versions that the clusters report, which are shown if there is no revision.
    reported: String,
    healthy: String,
    waiting: Option<&'a WaitingOnStatus>,
}

/// Returns the sections that apply, each after an empty line.
pub(super) fn format_pipeline(rollout: &ClusterScopeRollout, reported: &[StageTotals], now: Timestamp) -> String {
    let Some(status) = &rollout.status else { return String::new() };
    let stages: Vec<Row<'_>> = status.stages.iter().map(|stage| stage_row(status, stage, reported)).collect();
    let mut revisions: Vec<Row<'_>> = status.runs.iter().filter(|run| !has_entered(status, run)).map(run_row).collect();
    if stages.is_empty() && revisions.is_empty() && status.revision.is_some() {
        let is_rolled_back = status.phase == Some(crds::Phase::RolledBack)
            || status.revision.as_ref().is_some_and(|revision| status.quarantined_revisions.contains(revision))
                && status.phase == Some(crds::Phase::Holding);
        let running = if is_rolled_back { &status.accepted_revision } else { &status.revision };
        revisions.extend(running.as_ref().map(|revision| Row { revision: Some(revision), ..Row::default() }));
    }
    let queued = WaitingOnStatus::new(Reason::Queued, String::new());
    if let Some(revision) = &status.queued_revision {
        revisions.push(Row { revision: Some(revision), waiting: Some(&queued), ..Row::default() });
    }
    let mut text = String::new();
    // Writing to a `String` cannot fail.
    if !stages.is_empty() {
        let _ = write!(text, "\n{}", format_rows(status, stages, now));
    }
    if !revisions.is_empty() {
        let title = if status.stages.is_empty() && (status.runs.is_empty() || !is_held_before_update(status)) {
            ""
        } else {
            "Waiting revisions:\n"
        };
        let _ = write!(text, "\n{title}{}", format_rows(status, revisions, now));
    }
    let mut footer = String::new();
    if let Some(waiting) =
        status.waiting_on.as_ref().filter(|one| status.runs.iter().all(|run| run.waiting_on != **one))
    {
        let _ = writeln!(footer, "Waiting: {}", format_waiting(waiting, now));
    }
    for canary in &status.pod_canaries {
        let _ = writeln!(footer, "Pod canary: {}", sanitize_line(&canary.to_string()));
    }
    // The table counts such a cluster under its stage's version or in its former stage.
    for cluster in status.clusters.iter().filter(|cluster| cluster.state == "AheadOfStage") {
        let _ = writeln!(footer, "Warning: cluster {}: {}", cluster.name, cluster.message);
    }
    for step in required_steps(&rollout.name_any(), status) {
        let _ = writeln!(footer, "Next: {step}");
    }
    if footer.is_empty() { text } else { format!("{text}\n{footer}") }
}

/// Returns whether the stage of a run already runs its revision.
fn has_entered(status: &ClusterScopeRolloutStatus, run: &RunStatus) -> bool {
    let stage = status.stages.iter().find(|stage| stage.name == run.stage);
    stage.and_then(|stage| stage.running.as_ref()).is_some_and(|running| running.revision == run.revision)
}

/// Describes a stage. A free stage waits for the same as the oldest run at its entry.
fn stage_row<'a>(status: &'a ClusterScopeRolloutStatus, stage: &'a StageStatus, reported: &[StageTotals]) -> Row<'a> {
    let totals = reported.iter().filter(|totals| totals.stage == stage.name);
    let versions = totals.flat_map(|totals| &totals.versions).filter_map(|(version, _)| version.as_deref());
    let runs = status.runs.iter().filter(|run| run.stage == stage.name);
    let run = runs.min_by_key(|run| !has_entered(status, run));
    let healthy = stage.running.as_ref().map_or_else(|| "-".to_owned(), |running| running.healthy.to_string());
    Row {
        stage: &stage.name,
        revision: stage.running.as_ref().map(|running| &running.revision),
        reported: sanitize_line(&versions.collect::<Vec<_>>().join(", ")),
        healthy: format!("{healthy}/{}", stage.total),
        waiting: run.map(|run| &run.waiting_on),
    }
}

fn run_row(run: &RunStatus) -> Row<'_> {
    Row { stage: &run.stage, revision: Some(&run.revision), waiting: Some(&run.waiting_on), ..Row::default() }
}

fn format_rows(status: &ClusterScopeRolloutStatus, rows: Vec<Row<'_>>, now: Timestamp) -> String {
    let mut lines = vec![HEADER.map(str::to_owned)];
    for Row { stage, revision, reported, healthy, waiting } in rows {
        let info = revision.and_then(|revision| find_info(status, revision)).cloned().unwrap_or_default();
        let until = waiting.and_then(|waiting| waiting.until.as_ref());
        let seconds_left = until.map(|until| until.0.as_second() - now.as_second()).filter(|seconds| *seconds > 0);
        lines.push([
            stage.to_owned(),
            revision.map_or(reported, |revision| format_revision(status, revision)),
            healthy,
            waiting.map(|waiting| waiting.reason.to_string()).unwrap_or_default(),
            seconds_left.map(format_remaining).unwrap_or_default(),
            info.commit,
            info.source,
        ]);
    }
    align_columns(&lines, &HEADER)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn format(status: &Value) -> String {
        let object = json!({"metadata": {"name": "shop"}, "spec": {"rolloutStrategy": {}}, "status": status});
        let reported = ["prod", "edge"].map(|stage| StageTotals {
            stage: stage.to_owned(),
            versions: vec![(Some("v0".to_owned()), 1), (None, 1)],
        });
        format_pipeline(&serde_json::from_value(object).unwrap(), &reported, Timestamp::UNIX_EPOCH)
    }

    #[test]
    fn rule_79_pipeline_shows_each_stage_and_the_waiting_revisions() {
        let soak = json!({"reason": "Soak", "message": "", "until": "1970-01-01T00:05:00Z"});
        let status = json!({
            "run": 3, "revision": "c", "waitingOn": soak,
            "revisions": [{"revision": "a", "version": "v1"}, {"revision": "b", "version": "v2", "commit": "0a1b"},
                          {"revision": "c", "version": "v3"}],
            "runs": [{"run": 2, "revision": "b", "version": "v2", "stage": "prod", "waitingOn": {"reason": "Approval", "message": "",
                      "nextSteps": [{"description": "To approve, run", "command": "approve"}]},
                      "availableActions": ["Approve"]},
                     {"run": 3, "revision": "c", "stage": "qa", "step": 1, "waitingOn": soak}],
            "stages": [{"name": "qa", "phase": "Progressing", "total": 1, "running": {"revision": "c", "healthy": 1}},
                       {"name": "prod", "phase": "Pending", "total": 4, "running": {"revision": "a", "healthy": 3}},
                       {"name": "edge", "phase": "Pending", "total": 2}],
        });
        let expected = "
STAGE   VERSION   HEALTHY   WAITING    TIME-LEFT
qa      v3 (c)    1/1       Soak       5m
prod    v1 (a)    3/4       Approval   -
edge    v0        -/2       -          -

Waiting revisions:
STAGE   VERSION   WAITING    COMMIT
prod    v2 (b)    Approval   0a1b

Next: v2 (b): To approve, run: approve
";
        assert_eq!(format(&status), expected);
    }

    #[test]
    fn rule_81_rollout_without_stages_shows_its_source_and_hold() {
        let status = json!({
            "run": 1, "revision": "a", "revisions": [{"revision": "a", "version": "v1", "source": "https://example.com"}],
            "waitingOn": {"reason": "Quarantined", "message": "m", "nextSteps": [{"description": "Retry"}]},
        });
        let expected = "
VERSION   SOURCE
v1 (a)    https://example.com

Waiting: Quarantined: m
Next: Retry.
";
        assert_eq!(format(&status), expected);
    }
}
