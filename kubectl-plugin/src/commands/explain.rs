//! `explain`: describes what a rollout is waiting for and suggests next steps.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use anyhow::Result;
use clap::Args;
use clap_complete::engine::ArgValueCandidates;
use crds::{
    ActionKind, ClusterScopeRollout, ClusterScopeRolloutStatus, NextStep, Phase, Reason, Revision, WaitingOnStatus,
};
use jiff::Timestamp;
use kube::ResourceExt as _;
use rollout_client::revision::{find_info, format_revision};
use rollout_client::run::{format_command, format_step, has_earlier_runs, is_retry_optional, runs_with_action};
use rollout_client::{HubClient, rollback};

use crate::arguments::{parse_rollout_name, rollout_names};
use crate::namespaces::Namespaces;
use crate::output::{
    format_health, format_notes, format_stage, format_title, format_waiting, format_waiting_run, other_runs,
    sanitize_line, wrap,
};
use crate::time::format_relative;

/// Maximum number of clusters listed.
const MAX_LISTED_CLUSTERS: usize = 10;

/// Maximum length of `status.clusters`.
const MAX_CLUSTERS_IN_STATUS: usize = 50;

/// The width of the titles.
const TITLE_WIDTH: usize = 10;

/// Explain what a rollout is waiting for and suggest next steps
#[derive(Debug, Args)]
pub(crate) struct ExplainArguments {
    /// Name of the rollout
    #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name)]
    pub name: String,
    #[command(flatten)]
    pub namespaces: Namespaces,
    /// Also print the Prometheus queries and the reports of further clusters
    #[arg(short, long)]
    pub verbose: bool,
}

/// Whether to print queries and details.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verbosity {
    Brief,
    Verbose,
}

/// Lines that have a title and a value.
struct Lines(String);

impl Lines {
    /// Writes one line of any length, so that it can be copied.
    fn write(&mut self, title: &str, value: &str) {
        // Writing to a `String` cannot fail.
        let _ = writeln!(self.0, "{title:<TITLE_WIDTH$} {}", sanitize_line(value));
    }

    fn wrap(&mut self, title: &str, value: &str) {
        self.0 += &wrap(&format!("{title:<TITLE_WIDTH$} "), value);
    }
}

/// Prints the explanation of a rollout.
pub(crate) async fn run(hub: &HubClient, arguments: &ExplainArguments) -> Result<()> {
    let verbosity = if arguments.verbose { Verbosity::Verbose } else { Verbosity::Brief };
    let rollout = hub.rollout(&arguments.name).await?;
    print!("{}", format_explanation(&rollout, verbosity, Timestamp::now()));
    Ok(())
}

/// Returns the multi-line explanation.
fn format_explanation(rollout: &ClusterScopeRollout, verbosity: Verbosity, now: Timestamp) -> String {
    let name = rollout.name_any();
    let empty_status = ClusterScopeRolloutStatus::default();
    let status = rollout.status.as_ref().unwrap_or(&empty_status);
    let mut lines = Lines(format!("{}: {}\n", format_title(&name, status), format_summary(status)));
    if Some(status.observed_generation) != rollout.metadata.generation {
        lines.wrap("Note:", "the controller has not observed the latest spec change yet");
    }
    if rollout.metadata.deletion_timestamp.is_some() {
        lines.wrap("Note:", "the rollout is being deleted; a rollback in progress finishes first");
    }
    match &status.waiting_on {
        Some(waiting) => lines.wrap("Waiting:", &format_waiting(waiting, now)),
        None if status.phase == Some(Phase::Succeeded) => lines.wrap("Waiting:", "<none> (the rollout is complete)"),
        None => {}
    }
    if let Some(info) = status.revision.as_ref().and_then(|revision| find_info(status, revision)) {
        for (title, value) in [("Commit:", &info.commit), ("Source:", &info.source)] {
            if !value.is_empty() {
                lines.wrap(title, value);
            }
        }
    }
    for run in other_runs(status) {
        lines.wrap("Run:", &format_waiting_run(run, now));
    }
    for note in format_notes(status, |time| format_relative(time, now)) {
        lines.wrap("Note:", &note);
    }
    for policy in &status.policies {
        lines.wrap("Policy:", &format!("{}: {}", policy.name, policy.requirements));
    }
    for stage in &status.stages {
        lines.wrap("Stage:", &format_stage(stage, status));
    }
    write_evidence(&mut lines, &name, status);
    if !status.available_actions.is_empty() {
        let names: Vec<&str> = status.available_actions.iter().copied().map(ActionKind::as_str).collect();
        lines.wrap("Actions:", &names.join(", "));
    }
    let mut steps = required_steps(&name, status);
    for step in optional_steps(rollout, status) {
        if steps.iter().all(|listed| listed.command != step.command) {
            steps.push(step);
        }
    }
    for step in steps {
        lines.wrap("Next:", &step.to_string());
    }
    write_details(&mut lines, status, verbosity);
    if status.run > 0
        && let Some(uid) = rollout.metadata.uid.as_ref()
    {
        lines.wrap("Trace:", &crds::trace_id(uid, status.run));
    }
    lines.0
}

fn all_waits(status: &ClusterScopeRolloutStatus) -> impl Iterator<Item = &WaitingOnStatus> {
    status.waiting_on.iter().chain(other_runs(status).map(|run| &run.waiting_on))
}

/// Writes the gate and the clusters, without the texts that are already shown.
fn write_evidence(lines: &mut Lines, name: &str, status: &ClusterScopeRolloutStatus) {
    let mut shown = all_waits(status).map(WaitingOnStatus::message_with_steps).collect::<String>().to_lowercase();
    let mut is_new = |text: &str| {
        let text = text.trim_end_matches('.').to_lowercase();
        let is_repeated = shown.contains(&text);
        shown.push_str(&text);
        !is_repeated
    };
    if let Some(gate) = &status.gate {
        if is_new(&gate.message) {
            lines.wrap("Gate:", &gate.message);
        }
        for warning in &gate.warnings {
            lines.wrap("Warning:", warning);
        }
    }
    for member in status.clusters.iter().take(MAX_LISTED_CLUSTERS) {
        let message = if is_new(&member.message) { format!(": {}", member.message) } else { String::new() };
        lines.wrap("Cluster:", &format!("{}: {}{message}", member.name, member.state));
    }
    let unlisted_count = status.clusters.len().saturating_sub(MAX_LISTED_CLUSTERS);
    if unlisted_count > 0 {
        let bound = if status.clusters.len() < MAX_CLUSTERS_IN_STATUS { "" } else { "at least " };
        lines.write(
            "",
            &format!("and {bound}{unlisted_count} more (see {})", crds::command!("kubectl describe csro {name}", name)),
        );
    }
}

fn write_details(lines: &mut Lines, status: &ClusterScopeRolloutStatus, verbosity: Verbosity) {
    let mut queries: BTreeSet<&String> = all_waits(status).flat_map(|waiting| &waiting.queries).collect();
    queries.extend(status.gate.iter().flat_map(|gate| &gate.queries));
    let details: BTreeSet<&String> = all_waits(status).flat_map(|waiting| &waiting.details).collect();
    if verbosity == Verbosity::Verbose {
        for detail in details {
            lines.wrap("Detail:", detail);
        }
        for query in queries {
            lines.write("Query:", query);
        }
    } else if !queries.is_empty() || !details.is_empty() {
        let subject = if queries.is_empty() { "details" } else { "queries" };
        lines.write("More:", &format!("add --verbose to show the {subject}"));
    }
}

fn format_summary(status: &ClusterScopeRolloutStatus) -> String {
    let phase = status.phase_summary().unwrap_or("not observed yet");
    if status.run == 0 {
        return format!("{phase}, no run has started");
    }
    if status.phase == Some(Phase::RolledBack) {
        return format!("{phase}, run {}, {}", status.run, format_health(status));
    }
    if is_held_before_update(status) {
        let step = format_step(&status.stage, &status.step_summary);
        return format!("{phase}, run {}, {step}, no cluster updated yet", status.run);
    }
    if status.finished_at.is_some() && status.counts.assigned == 0 && status.phase == Some(Phase::Holding) {
        return format!("{phase} after run {}", status.run);
    }
    let counts = &status.counts;
    let partial = if counts.partial == 0 { String::new() } else { format!(" ({} partial)", counts.partial) };
    format!(
        "{phase}, run {}, {} ({}%), {} of {} clusters updated{partial}",
        status.run,
        format_step(&status.stage, &status.step_summary),
        status.weight,
        counts.healthy,
        counts.total
    )
}

/// Returns whether the latest run waits before its first update. After a restore, the counts cannot show that.
pub(super) fn is_held_before_update(status: &ClusterScopeRolloutStatus) -> bool {
    matches!(status.phase, Some(Phase::Holding | Phase::Paused))
        && status.finished_at.is_none()
        && status.counts.assigned + status.counts.rolled_back == 0
        && ![Reason::HubRestored, Reason::StoreRebuilt].iter().any(|reason| is_waiting_on(status, reason))
}

fn is_waiting_on(status: &ClusterScopeRolloutStatus, reason: &Reason) -> bool {
    status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason == *reason)
}

/// Returns the controller's next steps for the rollout and its runs. In a pipeline, each names its run's version.
pub(super) fn required_steps(name: &str, status: &ClusterScopeRolloutStatus) -> Vec<NextStep> {
    let mut steps = Vec::new();
    if status.phase == Some(Phase::RolledBack) && status.waiting_on.as_ref().is_some_and(|one| one.reason.is_hold()) {
        let command = crds::command!("kubectl clusterrollout history {name} --run {run}", name, run = status.run);
        steps.push(command_step("To see the evidence, run".into(), command));
    }
    let mut seen = BTreeSet::new();
    for waiting in all_waits(status) {
        let prefix = match status.runs.iter().find(|run| run.waiting_on == *waiting) {
            Some(run) if has_earlier_runs(status) => format!("{}: ", run.revision.with_version(&run.version)),
            _ => String::new(),
        };
        for step in waiting.next_steps.iter().filter(|step| seen.insert(step.to_string())) {
            let description = sanitize_line(&format!("{prefix}{}", step.description));
            steps.push(NextStep { description, command: step.command.clone() });
        }
    }
    steps
}

fn command_step(description: String, command: String) -> NextStep {
    NextStep { description, command: Some(command) }
}

/// Returns the commands that abort the runs in progress.
fn abort_steps(name: &str, status: &ClusterScopeRolloutStatus) -> Vec<NextStep> {
    let mut steps = Vec::new();
    if has_earlier_runs(status) {
        for run in runs_with_action(status, ActionKind::Abort) {
            let description = format!("Abort {} and roll back its clusters", run.revision.with_version(&run.version));
            steps.push(command_step(description, format_command(name, ActionKind::Abort, run)));
        }
    } else if status.available_actions.contains(&ActionKind::Abort) {
        let nothing_updated = status.counts.assigned == 0 && status.counts.rolled_back == 0;
        let description = if nothing_updated && !is_waiting_on(status, &Reason::HubRestored) {
            "Abort (no cluster has been updated yet)"
        } else {
            "Abort and roll back all clusters"
        };
        steps.push(command_step(
            description.into(),
            ActionKind::Abort.format_command(name, status.revision.as_ref().map(Revision::short)),
        ));
    }
    steps
}

/// Returns the other actions that the user can take now.
fn optional_steps(rollout: &ClusterScopeRollout, status: &ClusterScopeRolloutStatus) -> Vec<NextStep> {
    let name = rollout.name_any();
    let in_progress = matches!(
        status.phase,
        Some(Phase::Progressing | Phase::Verifying | Phase::Paused | Phase::Holding) if status.run > 0
    );
    let mut steps = abort_steps(&name, status);
    if is_waiting_on(status, &Reason::HubRestored) {
        return steps;
    }
    if rollout.spec.paused {
        steps.insert(
            0,
            command_step("End the pause".into(), crds::command!("kubectl clusterrollout resume {name}", name)),
        );
    } else if in_progress || has_earlier_runs(status) {
        steps.insert(
            0,
            command_step("Pause the rollout".into(), crds::command!("kubectl clusterrollout pause {name}", name)),
        );
    }
    if status.available_actions.contains(&ActionKind::Retry) && is_retry_optional(status) {
        let command = ActionKind::Retry.format_command(&name, status.revision.as_ref().map(Revision::short));
        steps.push(command_step("Continue with the current strategy and analysis templates".into(), command));
    }
    let expeditable = runs_with_action(status, ActionKind::Expedite);
    for run in expeditable.into_iter().filter(|run| run.waiting_on.reason == Reason::StageBusy) {
        let description =
            format!("Let {} overtake, and skip its pauses and soaks", run.revision.with_version(&run.version));
        steps.push(command_step(description, format_command(&name, ActionKind::Expedite, run)));
    }
    if let Some(queued) = &status.queued_revision
        && status.actions_of(queued).contains(&ActionKind::Expedite)
    {
        let command = ActionKind::Expedite.format_command(&name, Some(queued.short()));
        steps.push(command_step("Skip the queue, pauses and soaks".into(), command));
    }
    if let Some(accepted) = &status.rollback
        && status.revision.as_ref() == Some(&accepted.revision)
        && status.actions_of(&accepted.revision).contains(&ActionKind::Rollback)
    {
        let effect = if rollback::is_first_installation(rollout, &accepted.revision) {
            "Delete what this first installation created on all clusters"
        } else {
            "Roll back"
        };
        let description =
            format!("{effect} if the accepted revision {} is faulty", format_revision(status, &accepted.revision));
        steps.push(command_step(description, rollback::format_command(rollout, &accepted.revision)));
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
                       "healthySummary": "0/4 (4 healthy at ab12cd3)", "availableActions": actions,
                       "counts": {"assigned": 1, "healthy": 1, "total": 4}, "waitingOn": {"reason": reason, "message": "details"}},
        });
        if phase == "Holding" {
            let waiting = &object["status"]["waitingOn"];
            object["status"]["runs"] =
                json!([{"run": 2, "revision": "b", "version": "v2", "step": 1, "waitingOn": waiting}]);
            object["status"]["runs"][0]["availableActions"] = json!(actions);
        }
        format_explanation(&serde_json::from_value(object).unwrap(), Verbosity::Brief, Timestamp::UNIX_EPOCH)
    }

    #[test]
    fn step_awaiting_approval_also_suggests_pause_and_abort() {
        assert_eq!(
            explain("Holding", "Approval", &["Approve", "Abort"]),
            "checkout: Holding, run 2, step 1/2 (10%), 1 of 4 clusters updated\n\
             Waiting:   Approval: details\n\
             Actions:   Approve, Abort\n\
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
            format_summary(&status).ends_with("3 of 4 clusters updated (2 partial)"),
            "{}",
            format_summary(&status)
        );
    }

    #[test]
    fn only_the_controller_recommends_a_retry_after_a_failure() {
        assert_eq!(
            explain("RolledBack", "Quarantined", &["Retry"]),
            "checkout: RolledBack, run 2, 0/4 updated (4 healthy at ab12cd3)\n\
             Waiting:   Quarantined: details\n\
             Actions:   Retry\n\
             Next:      To see the evidence, run: kubectl clusterrollout history checkout --run 2\n"
        );
    }

    #[test]
    fn evidence_and_commands_appear_once_and_queries_on_request() {
        let evidence =
            "metric success-rate has no data: no requests to Deployment backend/cart found on cluster prod-eu";
        let abort = "kubectl clusterrollout abort r --revision b --reason REASON";
        let status = json!({
            "phase": "Holding", "run": 1, "revision": "b", "availableActions": ["Abort"],
            "waitingOn": {"reason": "GateNoData", "message": format!("Gate has no data after the pause: {evidence}."),
                          "queries": ["sum(up)"], "nextSteps": [{"description": "word ".repeat(18), "command": abort}]},
            "gate": {"message": evidence, "queries": ["sum(up)"]},
            "clusters": [{"name": "prod-eu", "state": "Rejected", "message": evidence}],
        });
        let object = json!({"metadata": {"name": "r"}, "spec": {"rolloutStrategy": {}}, "status": status});
        let rollout = serde_json::from_value(object).unwrap();
        let brief = format_explanation(&rollout, Verbosity::Brief, Timestamp::UNIX_EPOCH);
        for (text, count) in [("success-rate", 1), (abort, 1), ("--verbose", 1), ("sum(up)", 0), ("permissions", 0)] {
            assert_eq!(brief.matches(text).count(), count, "{text} in {brief}");
        }
        let verbose = format_explanation(&rollout, Verbosity::Verbose, Timestamp::UNIX_EPOCH);
        assert_eq!(verbose.matches("sum(up)").count(), 1, "{verbose}");
    }

    #[test]
    fn rule_44_unlisted_action_is_not_suggested() {
        let text = explain("Holding", "GateFailed", &[]);
        assert!(!text.contains("--reason"), "{text}");
    }

    #[test]
    fn paused_rollout_suggests_resume() {
        let text = explain("Paused", "Paused", &["Abort"]);
        assert!(text.contains("End the pause: kubectl clusterrollout resume checkout"), "{text}");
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
        let text =
            format_explanation(&serde_json::from_value(object).unwrap(), Verbosity::Brief, Timestamp::UNIX_EPOCH);
        for expected in [
            "stage prod, step 0/1",
            "revision c is queued behind b",
            "expedited by alice",
            "rollback window ends in 5m",
            "expedite r --revision c",
            "no cluster updated yet",
        ] {
            assert!(text.contains(expected), "no {expected} in {text}");
        }
        assert!(!text.contains("rollback r"), "{text}");
    }

    #[test]
    fn latest_revision_can_be_rolled_back_and_a_capped_list_gives_a_lower_bound() {
        let status = json!({
            "phase": "Succeeded", "run": 1, "revision": "a", "rollback": {"revision": "a"},
            "revisions": [{"revision": "a", "availableActions": ["Rollback"]}],
            "clusters": vec![json!({"name": "m", "state": "Rejected", "message": ""}); MAX_CLUSTERS_IN_STATUS],
        });
        let object = json!({"metadata": {"name": "r"}, "spec": {"rolloutStrategy": {}}, "status": status});
        let text =
            format_explanation(&serde_json::from_value(object).unwrap(), Verbosity::Brief, Timestamp::UNIX_EPOCH);
        assert!(text.contains("rollback r --revision a") && text.contains("and at least 40 more"), "{text}");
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
        let text =
            format_explanation(&serde_json::from_value(object).unwrap(), Verbosity::Brief, Timestamp::UNIX_EPOCH);
        for expected in [
            "r v2 (r2): Pending",
            "Commit:    0a1b",
            "v1 (r1), run 1, stage prod, step 1: Approval: m",
            "v2 (r2), run 2, stage prod, step 1: StageBusy: m",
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
            <crate::cli::Arguments as clap::Parser>::try_parse_from(command.split(' ').skip(1)).unwrap();
        }
    }
}
