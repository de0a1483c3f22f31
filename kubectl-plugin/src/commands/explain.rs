//! `explain`: describes what a rollout is waiting for and suggests next steps. No I/O.

use std::fmt::Write as _;

use crds::{ActionKind, ClusterScopeRollout, ClusterScopeRolloutStatus, Phase, Reason};
use jiff::Timestamp;
use kube::ResourceExt as _;
use rollout_client::revision::{find_info, format_revision};
use rollout_client::rollback;
use rollout_client::run::{
    format_command, format_step, has_earlier_runs, is_retry_optional, runs_to_retry, runs_with_action, shared_hold,
};

use crate::output::{
    format_health, format_notes, format_stage, format_title, format_waiting, format_waiting_run, other_runs,
};
use crate::time::format_relative;

/// Maximum number of clusters listed.
const MAX_LISTED_CLUSTERS: usize = 10;

/// What a user can do, and the command that does it.
type NextStep = (String, String);

/// Returns the multi-line explanation.
pub(crate) fn format_explanation(rollout: &ClusterScopeRollout, now: Timestamp) -> String {
    let name = rollout.name_any();
    let empty_status = ClusterScopeRolloutStatus::default();
    let status = rollout.status.as_ref().unwrap_or(&empty_status);
    let mut text = format!("{}: {}\n", format_title(&name, status), format_summary(status));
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
    if let Some(info) = status.revision.as_ref().and_then(|revision| find_info(status, revision)) {
        for (title, value) in [("Commit:", &info.commit), ("Source:", &info.source)] {
            if !value.is_empty() {
                write_line(title, value);
            }
        }
    }
    for run in other_runs(status) {
        write_line("Run:", &format_waiting_run(run, now));
    }
    for note in format_notes(status, |time| format_relative(time, now)) {
        write_line("Note:", &note);
    }
    for policy in &status.policies {
        write_line("Policy:", &format!("{}: {}", policy.name, crate::output::sanitize_line(&policy.requirements)));
    }
    for stage in &status.stages {
        write_line("Stage:", &format_stage(stage, status));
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
    if !status.available_actions.is_empty() {
        let names: Vec<&str> = status.available_actions.iter().copied().map(ActionKind::as_str).collect();
        write_line("Actions:", &names.join(", "));
    }
    let fixes = required_steps(rollout, status).into_iter().chain(permissions_step(&name, status));
    for (description, command) in fixes.chain(optional_steps(rollout, status)) {
        write_line("Next:", &format!("{description}: {command}"));
    }
    if status.run > 0
        && let Some(uid) = rollout.metadata.uid.as_ref()
    {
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

fn is_waiting_on(status: &ClusterScopeRolloutStatus, reason: &Reason) -> bool {
    status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason == *reason)
}

/// Returns the actions that the rollout or one of its runs is waiting for.
pub(super) fn required_steps(rollout: &ClusterScopeRollout, status: &ClusterScopeRolloutStatus) -> Vec<NextStep> {
    let name = rollout.name_any();
    if status.available_actions.contains(&ActionKind::AcceptHub) {
        return vec![(
            "Accept the restored hub".into(),
            format!("kubectl clusterrollout accept-hub {name} --reason REASON"),
        )];
    }
    let mut steps = Vec::new();
    for run in runs_with_action(status, ActionKind::Approve) {
        let description = format!("Approve {}", run.revision.with_version(&run.version));
        steps.push((description, format_command(&name, ActionKind::Approve, run)));
    }
    steps.extend(resume_steps(&name, status));
    steps.extend(retry_steps(&name, status));
    if is_waiting_on(status, &Reason::VariantMissing) {
        let command = "kubectl get memberclusters --show-labels";
        steps.push(("Compare the labels with spec.variants".into(), command.into()));
    }
    if rollout.spec.paused {
        steps.push(("Resume the rollout".into(), format!("kubectl clusterrollout resume {name}")));
    }
    steps
}

fn resume_steps(name: &str, status: &ClusterScopeRolloutStatus) -> Vec<NextStep> {
    let hold = shared_hold(status);
    if hold.is_none() && has_earlier_runs(status) {
        let steps = runs_with_action(status, ActionKind::Resume).into_iter().map(|run| {
            let description = format!("Accept this and continue {}", run.revision.with_version(&run.version));
            (description, format_command(name, ActionKind::Resume, run))
        });
        return steps.collect();
    }
    if !status.available_actions.contains(&ActionKind::Resume) {
        return Vec::new();
    }
    let description = match hold {
        Some(Reason::StoreRebuilt) => "Resume from the current step",
        None if status.phase == Some(Phase::Holding) => "Accept this and continue",
        // While the rejected revision is still rolling back, no waiting reason names this hold.
        _ => "Resume if the held revisions are not affected",
    };
    vec![(description.into(), format!("kubectl clusterrollout resume {name} --reason REASON"))]
}

fn retry_steps(name: &str, status: &ClusterScopeRolloutStatus) -> Vec<NextStep> {
    let runs = runs_to_retry(status);
    let mut steps = Vec::new();
    for run in &runs {
        let description = format!("Retry {} after fixing the cause", run.revision.with_version(&run.version));
        steps.push((description, format_command(name, ActionKind::Retry, run)));
    }
    let is_listed = runs.iter().any(|run| run.run == status.run);
    if is_listed || is_retry_optional(status) || !status.available_actions.contains(&ActionKind::Retry) {
        return steps;
    }
    let description = match status.waiting_on.as_ref().map(|waiting| &waiting.reason) {
        // A retry is possible but bad advice: it rolls out a revision that some clusters could not roll back from.
        Some(Reason::RollbackIncomplete) => return steps,
        Some(Reason::StoreRebuilt) => "Restart from the first step",
        _ => "Retry after fixing the cause",
    };
    steps.push((description.into(), format!("kubectl clusterrollout retry {name} --reason REASON")));
    steps
}

/// Returns the command for clusters that rejected the change. The status does not say whether permissions are the cause.
fn permissions_step(name: &str, status: &ClusterScopeRolloutStatus) -> Option<NextStep> {
    let rejected = status.clusters.iter().filter(|member| member.state == "Rejected");
    let contexts = rejected.map(|member| member.name.as_str()).collect::<Vec<_>>().join(",");
    let command = format!(
        "kubectl get csro {name} -o yaml | kubectl clusterrollout permissions -f - --apply --contexts {contexts}"
    );
    (!contexts.is_empty()).then(|| ("If the agent lacks permissions, grant them in these contexts".into(), command))
}

/// Returns the other actions that the user can take now.
fn optional_steps(rollout: &ClusterScopeRollout, status: &ClusterScopeRolloutStatus) -> Vec<NextStep> {
    let name = rollout.name_any();
    let in_progress = matches!(
        status.phase,
        Some(Phase::Progressing | Phase::Verifying | Phase::Paused | Phase::Holding) if status.run > 0
    );
    let mut steps = Vec::new();
    if has_earlier_runs(status) {
        for run in runs_with_action(status, ActionKind::Abort) {
            let description = format!("Abort {} and roll back its clusters", run.revision.with_version(&run.version));
            steps.push((description, format_command(&name, ActionKind::Abort, run)));
        }
    } else if status.available_actions.contains(&ActionKind::Abort) {
        let nothing_updated = status.counts.assigned == 0 && status.counts.rolled_back == 0;
        let description = if nothing_updated && !is_waiting_on(status, &Reason::HubRestored) {
            "Abort (no cluster has been updated yet)"
        } else {
            "Abort and roll back all clusters"
        };
        steps.push((description.into(), format!("kubectl clusterrollout abort {name} --reason REASON")));
    }
    if is_waiting_on(status, &Reason::HubRestored) {
        return steps;
    }
    if !rollout.spec.paused && (in_progress || has_earlier_runs(status)) {
        steps.insert(0, ("Pause the rollout".into(), format!("kubectl clusterrollout pause {name}")));
    }
    if status.available_actions.contains(&ActionKind::Retry) && is_retry_optional(status) {
        let command = format!("kubectl clusterrollout retry {name} --reason REASON");
        steps.push(("Continue with the current strategy and analysis templates".into(), command));
    }
    let expeditable = runs_with_action(status, ActionKind::Expedite);
    for run in expeditable.into_iter().filter(|run| run.waiting_on.reason == Reason::StageBusy) {
        let description =
            format!("Let {} overtake, and skip its pauses and soaks", run.revision.with_version(&run.version));
        steps.push((description, format_command(&name, ActionKind::Expedite, run)));
    }
    if let Some(queued) = &status.queued_revision
        && status.actions_of(queued).contains(&ActionKind::Expedite)
    {
        let revision = queued.short();
        let command = format!("kubectl clusterrollout expedite {name} --revision {revision} --reason REASON");
        steps.push(("Skip the queue, pauses and soaks".into(), command));
    }
    if let Some(accepted) = &status.rollback
        && status.actions_of(&accepted.revision).contains(&ActionKind::Rollback)
    {
        let description =
            format!("Roll back if the accepted revision {} is faulty", format_revision(status, &accepted.revision));
        steps.push((description, rollback::format_command(rollout, &accepted.revision)));
    }
    steps
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn explain(phase: &str, reason: &str, actions: &[&str]) -> String {
        let mut object = json!({
            "apiVersion": "rollout.example.com/v1alpha1",
            "kind": "ClusterScopeRollout",
            "metadata": {"name": "checkout", "generation": 3},
            "spec": {"targetClusters": ["east"], "paused": phase == "Paused",
                     "rolloutStrategy": {"canary": {"steps": [{"setWeight": 10, "approval": "Required"}]}}},
            "status": {"observedGeneration": 3, "phase": phase, "run": 2, "step": 1, "stepSummary": "1/2", "weight": 10,
                       "healthySummary": "4/4 at ab12cd3", "availableActions": actions,
                       "counts": {"assigned": 1, "healthy": 1, "total": 4}, "waitingOn": {"reason": reason, "message": "details"}},
        });
        if phase == "Holding" {
            let waiting = &object["status"]["waitingOn"];
            object["status"]["runs"] =
                json!([{"run": 2, "revision": "b", "version": "v2", "step": 1, "waitingOn": waiting}]);
            object["status"]["runs"][0]["availableActions"] = json!(actions);
        }
        format_explanation(&serde_json::from_value(object).unwrap(), Timestamp::UNIX_EPOCH)
    }

    #[test]
    fn step_awaiting_approval_suggests_approve_pause_and_abort() {
        assert_eq!(
            explain("Holding", "Approval", &["Approve", "Abort"]),
            "checkout: Holding, run 2, step 1/2 (10%), 1 of 4 clusters healthy\n\
             Waiting:   Approval: details\n\
             Actions:   Approve, Abort\n\
             Next:      Approve v2 (b): kubectl clusterrollout approve checkout --step 1 --revision b\n\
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
            explain("RolledBack", "Quarantined", &["Retry"]),
            "checkout: RolledBack, run 2, healthy: 4/4 at ab12cd3\n\
             Waiting:   Quarantined: details\n\
             Actions:   Retry\n\
             Next:      Retry after fixing the cause: kubectl clusterrollout retry checkout --reason REASON\n"
        );
    }

    #[test]
    fn holds_after_a_rejection_suggest_the_action_that_releases_them() {
        assert!(explain("Holding", "EarlierRevisionRejected", &["Resume"]).contains("resume checkout --reason REASON"));
        assert!(explain("Failed", "StageFailed", &["Retry"]).contains("retry checkout --reason REASON"));
    }

    #[test]
    fn incomplete_rollback_suggests_no_retry() {
        let text = explain("Failed", "RollbackIncomplete", &["Retry"]);
        assert!(text.contains("Waiting:   RollbackIncomplete: details"), "{text}");
        assert!(!text.contains("kubectl"), "{text}");
    }

    #[test]
    fn failed_gate_in_manual_mode_suggests_retry_and_abort() {
        let text = explain("Holding", "GateFailed", &["Abort", "Retry"]);
        for command in ["retry checkout --revision b --reason REASON", "abort checkout --reason REASON"] {
            assert!(text.contains(command), "no {command} in {text}");
        }
    }

    #[test]
    fn rule_44_unlisted_action_is_not_suggested() {
        let text = explain("Holding", "GateFailed", &[]);
        assert!(!text.contains("--reason"), "{text}");
    }

    #[test]
    fn paused_rollout_suggests_resume() {
        let text = explain("Paused", "Paused", &["Abort"]);
        assert!(text.contains("Resume the rollout: kubectl clusterrollout resume checkout"), "{text}");
        assert!(!text.contains("pause checkout"), "{text}");
    }

    #[test]
    fn stage_queue_and_rollback_window_are_shown_with_their_commands() {
        let status = json!({
            "phase": "Holding", "run": 2, "stage": "prod", "stepSummary": "0/1", "revision": "b", "queuedRevision": "c",
            "expeditedBy": "alice", "rollback": {"revision": "a", "windowEndsAt": "1970-01-01T00:05:00Z"},
            "waitingOn": {"reason": "Approval", "message": ""},
            "runs": [{"run": 2, "revision": "b", "stage": "prod", "waitingOn": {"reason": "Approval", "message": ""},
                      "availableActions": ["Approve"]}],
            "revisions": [{"revision": "a", "availableActions": ["Rollback"]}, {"revision": "c", "availableActions": ["Expedite"]}],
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

    #[test]
    fn rule_79_every_run_in_progress_is_explained() {
        let run = |number: i64, reason: &str, action: &str| {
            json!({"run": number, "revision": format!("r{number}"), "version": format!("v{number}"), "stage": "prod",
                   "step": 1, "waitingOn": {"reason": reason, "message": "m"}, "availableActions": [action, "Abort"]})
        };
        let status = json!({
            "phase": "Pending", "run": 2, "revision": "r2", "version": "v2",
            "runs": [run(1, "Approval", "Approve"), run(2, "StageBusy", "Expedite")],
            "revisions": [{"revision": "r2", "commit": "0a1b"}], "waitingOn": {"reason": "VariantMissing", "message": ""},
        });
        let object = json!({"metadata": {"name": "r"}, "spec": {"rolloutStrategy": {}}, "status": status});
        let text = format_explanation(&serde_json::from_value(object).unwrap(), Timestamp::UNIX_EPOCH);
        for expected in [
            "r v2 (r2): Pending",
            "Commit:    0a1b",
            "v1 (r1), run 1, stage prod, step 1: Approval: m",
            "v2 (r2), run 2, stage prod, step 1: StageBusy: m",
            "approve r --stage prod --step 1 --revision r1",
            "--show-labels",
            "abort r --revision r1",
            "expedite r --revision r2",
        ] {
            assert!(text.contains(expected), "no {expected} in {text}");
        }
    }

    #[test]
    fn rule_79_commands_for_one_run_parse() {
        let run = json!({"run": 1, "revision": "r1", "stage": "prod", "waitingOn": {"reason": "Soak", "message": ""}});
        let run = serde_json::from_value(run).unwrap();
        for action in ActionKind::ALL.into_iter().filter(|action| *action != ActionKind::AcceptHub) {
            let command = format_command("r", action, &run);
            <crate::arguments::Arguments as clap::Parser>::try_parse_from(command.split(' ').skip(1)).unwrap();
        }
    }
}
