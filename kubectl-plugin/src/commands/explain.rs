//! `explain`: describes what a rollout is waiting for and suggests next steps. No I/O.

use std::fmt::Write as _;

use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus, Phase, Revision};
use jiff::Timestamp;
use kube::ResourceExt as _;
use rollout_client::action::format_step;
use rollout_client::rollback;

use crate::output::{format_health, format_notes, format_stage, format_waiting};
use crate::time::format_relative;

/// Waiting reasons for which a retry helps.
///
/// `RollbackIncomplete` is excluded, because a retry would roll out a revision that some members could not be rolled
/// back from.
const RETRIABLE_REASONS: [&str; 8] = [
    "Quarantined",
    "StageFailed",
    "CatchUpHeld",
    "ProgressDeadlineExceeded",
    "MemberFailed",
    "GateFailed",
    "DegradedAfterSuccess",
    "ManagedByGitOps",
];
/// Maximum number of clusters listed.
const MAX_LISTED_CLUSTERS: usize = 10;

/// Returns the multi-line explanation.
pub(crate) fn format_explanation(rollout: &ClusterScopeRollout, now: Timestamp) -> String {
    let name = rollout.name_any();
    let empty_status = ClusterScopeRolloutStatus::default();
    let status = rollout.status.as_ref().unwrap_or(&empty_status);
    let mut text = format!("{name}: {}\n", format_summary(status));
    let mut write_line = |title: &str, value: &str| {
        // Writing to a `String` cannot fail.
        let _ = writeln!(text, "{title:<10} {value}");
    };
    if Some(status.observed_generation) != rollout.metadata.generation {
        write_line("Note:", "the controller has not observed the latest spec change yet");
    }
    if rollout.metadata.deletion_timestamp.is_some() {
        write_line("Note:", "the rollout is being deleted; a rollback or the analysis of a policy finishes first");
    }
    match &status.waiting_on {
        Some(waiting) => write_line("Waiting:", &format_waiting(waiting, now)),
        None if status.phase == Some(Phase::Succeeded) => write_line("Waiting:", "<none> (the rollout is complete)"),
        None => {}
    }
    for note in format_notes(status, |time| format_relative(time, now)) {
        write_line("Note:", &note);
    }
    for policy in &status.policies {
        write_line("Policy:", &format!("{}: {}", policy.name, crate::output::sanitize_line(&policy.requirements)));
    }
    for stage in &status.stages {
        write_line("Stage:", &format_stage(stage, status.phase));
    }
    if let Some(gate) = &status.gate {
        write_line("Gate:", &gate.message);
        for warning in &gate.warnings {
            write_line("Warning:", warning);
        }
    }
    for member in status.clusters.iter().take(MAX_LISTED_CLUSTERS) {
        write_line("Cluster:", &format!("{}: {}: {}", member.name, member.state, member.message));
    }
    let unlisted_count = status.clusters.len().saturating_sub(MAX_LISTED_CLUSTERS);
    if unlisted_count > 0 {
        write_line("", &format!("and {unlisted_count} more (see kubectl describe csro {name})"));
    }
    for (description, command) in next_steps(rollout, status) {
        write_line("Next:", &format!("{description}: {command}"));
    }
    if let Some(uid) = rollout.metadata.uid.as_ref().filter(|_| status.run > 0) {
        write_line("Trace:", &crds::trace_id(uid, status.run));
    }
    text
}

fn format_summary(status: &ClusterScopeRolloutStatus) -> String {
    let phase = status.phase.map_or("not observed yet", Phase::as_str);
    if status.run == 0 {
        return format!("{phase}, no run has started");
    }
    if status.phase == Some(Phase::RolledBack) {
        return format!("{phase}, run {}, {}", status.run, format_health(status));
    }
    let counts = &status.counts;
    let partial = if counts.partial == 0 { String::new() } else { format!(" ({} partial)", counts.partial) };
    format!(
        "{phase}, run {}, {} ({}%), {} of {} clusters healthy{partial}",
        status.run,
        format_step(&status.stage, &status.step_summary),
        status.weight,
        counts.healthy,
        counts.total
    )
}

/// Returns the actions that the user can take now, each with its command.
fn next_steps(rollout: &ClusterScopeRollout, status: &ClusterScopeRolloutStatus) -> Vec<(&'static str, String)> {
    let name = rollout.name_any();
    let retry_command = || format!("kubectl clusterrollout retry {name} --reason REASON");
    let is_waiting_on = |reason: &str| status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason == reason);
    let in_progress = matches!(
        status.phase,
        Some(Phase::Progressing | Phase::Verifying | Phase::Paused | Phase::Holding) if status.run > 0
    );
    let succeeded_with_failures = status.phase == Some(Phase::Succeeded) && status.counts.failed > 0;
    let mut steps = Vec::new();
    if is_waiting_on("Approval") {
        let description = if status.step == 0 { "Approve the stage" } else { "Approve the step" };
        let stage = if status.stage.is_empty() { String::new() } else { format!(" --stage {}", status.stage) };
        let revision = status.revision.as_ref().map(|one| format!(" --revision {}", one.short())).unwrap_or_default();
        steps.push((
            description,
            format!("kubectl clusterrollout approve {name}{stage} --step {}{revision}", status.step),
        ));
    }
    if RETRIABLE_REASONS.iter().any(|reason| is_waiting_on(reason)) || succeeded_with_failures {
        steps.push(("Retry after fixing the cause", retry_command()));
    }
    if is_waiting_on("HubRestored") {
        steps.push(("Accept the restored hub", format!("kubectl clusterrollout accept-hub {name} --reason REASON")));
        if in_progress && status.finished_at.is_none() {
            steps.push((
                "Abort and roll back all clusters",
                format!("kubectl clusterrollout abort {name} --reason REASON"),
            ));
        }
        return steps;
    }
    if is_waiting_on("StoreRebuilt") {
        steps.push(("Resume from the current step", format!("kubectl clusterrollout resume {name} --reason REASON")));
        steps.push(("Restart from the first step", retry_command()));
    }
    if is_waiting_on("EarlierRevisionRejected") {
        steps.push((
            "Resume if this revision is not affected",
            format!("kubectl clusterrollout resume {name} --reason REASON"),
        ));
    }
    if rollout.spec.paused {
        steps.push(("Resume the rollout", format!("kubectl clusterrollout resume {name}")));
    } else if in_progress {
        steps.push(("Pause the rollout", format!("kubectl clusterrollout pause {name}")));
    }
    if in_progress && status.finished_at.is_none() {
        let nothing_updated = status.counts.assigned == 0 && status.counts.rolled_back == 0;
        let description = if nothing_updated {
            "Abort (no cluster has been updated yet)"
        } else {
            "Abort and roll back all clusters"
        };
        steps.push((description, format!("kubectl clusterrollout abort {name} --reason REASON")));
    }
    if let Some(revision) = status.queued_revision.as_ref().map(Revision::short) {
        let command = format!("kubectl clusterrollout expedite {name} --revision {revision} --reason REASON");
        steps.push(("Skip the queue, pauses and soaks", command));
    }
    if let Some(accepted) = &status.rollback {
        let command = rollback::format_command(rollout, &accepted.revision);
        steps.push(("Roll back if the accepted revision is faulty", command));
    }
    steps
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn explain(phase: &str, reason: &str, paused: bool) -> String {
        let object = json!({
            "apiVersion": "rollout.example.com/v1alpha1",
            "kind": "ClusterScopeRollout",
            "metadata": {"name": "checkout", "generation": 3},
            "spec": {"targetClusters": ["east"], "paused": paused,
                     "rolloutStrategy": {"canary": {"steps": [{"setWeight": 10, "approval": "Required"}]}}},
            "status": {"observedGeneration": 3, "phase": phase, "run": 2, "step": 1, "stepSummary": "1/2", "weight": 10,
                       "healthySummary": "4/4 at ab12cd3",
                       "counts": {"assigned": 1, "healthy": 1, "total": 4}, "waitingOn": {"reason": reason, "message": "details"}},
        });
        format_explanation(&serde_json::from_value(object).unwrap(), Timestamp::UNIX_EPOCH)
    }

    #[test]
    fn step_awaiting_approval_suggests_approve_pause_and_abort() {
        assert_eq!(
            explain("Holding", "Approval", false),
            "checkout: Holding, run 2, step 1/2 (10%), 1 of 4 clusters healthy\n\
             Waiting:   Approval: details\n\
             Next:      Approve the step: kubectl clusterrollout approve checkout --step 1\n\
             Next:      Pause the rollout: kubectl clusterrollout pause checkout\n\
             Next:      Abort and roll back all clusters: kubectl clusterrollout abort checkout --reason REASON\n"
        );
    }

    #[test]
    fn rule_18_partial_members_are_counted() {
        let counts = crds::Counts { healthy: 3, partial: 2, total: 4, ..crds::Counts::default() };
        let status = ClusterScopeRolloutStatus {
            phase: Some(Phase::Succeeded),
            run: 2,
            counts,
            ..ClusterScopeRolloutStatus::default()
        };
        assert!(
            format_summary(&status).ends_with("3 of 4 clusters healthy (2 partial)"),
            "{}",
            format_summary(&status)
        );
    }

    #[test]
    fn rolled_back_rollout_suggests_only_retry() {
        assert_eq!(
            explain("RolledBack", "Quarantined", false),
            "checkout: RolledBack, run 2, healthy: 4/4 at ab12cd3\n\
             Waiting:   Quarantined: details\n\
             Next:      Retry after fixing the cause: kubectl clusterrollout retry checkout --reason REASON\n"
        );
    }

    #[test]
    fn holds_after_a_rejection_suggest_the_action_that_releases_them() {
        assert!(explain("Holding", "EarlierRevisionRejected", false).contains("resume checkout --reason REASON"));
        assert!(explain("Failed", "StageFailed", false).contains("retry checkout --reason REASON"));
    }

    #[test]
    fn incomplete_rollback_suggests_no_retry() {
        let text = explain("Failed", "RollbackIncomplete", false);
        assert!(text.contains("Waiting:   RollbackIncomplete: details"), "{text}");
        assert!(!text.contains("kubectl"), "{text}");
    }

    #[test]
    fn failed_gate_in_manual_mode_suggests_retry_and_abort() {
        let text = explain("Holding", "GateFailed", false);
        for command in ["retry checkout --reason REASON", "abort checkout --reason REASON"] {
            assert!(text.contains(command), "no {command} in {text}");
        }
    }

    #[test]
    fn paused_rollout_suggests_resume() {
        let text = explain("Paused", "Paused", true);
        assert!(text.contains("Resume the rollout: kubectl clusterrollout resume checkout"), "{text}");
        assert!(!text.contains("pause checkout"), "{text}");
    }

    #[test]
    fn stage_queue_and_rollback_window_are_shown_with_their_commands() {
        let status = json!({
            "phase": "Holding", "run": 2, "stage": "prod", "stepSummary": "0/1", "revision": "b", "queuedRevision": "c",
            "expeditedBy": "alice", "rollback": {"revision": "a", "windowEndsAt": "1970-01-01T00:05:00Z"},
            "waitingOn": {"reason": "Approval", "message": ""},
        });
        let object = json!({"metadata": {"name": "r"}, "spec": {"rolloutStrategy": {}}, "status": status});
        let text = format_explanation(&serde_json::from_value(object).unwrap(), Timestamp::UNIX_EPOCH);
        for expected in [
            "stage prod, step 0/1",
            "revision c is queued behind b",
            "expedited by alice",
            "rollback window ends in 5m",
            "approve r --stage prod --step 0 --revision b",
            "expedite r --revision c",
            "rollback r --revision a",
        ] {
            assert!(text.contains(expected), "no {expected} in {text}");
        }
    }
}
