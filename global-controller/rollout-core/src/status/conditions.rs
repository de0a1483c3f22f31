//! Builds the conditions, following kstatus conventions. `Reconciling`, `Stalled` and `Degraded` are true in abnormal
//! states, and `Ready` is true when the rollout is done.

use crds::{Reason, WaitKind};

use super::reason::degraded_after_success;
use super::wait::format_wait;
use super::{ConditionSummary, StatusView};
use crate::analysis::describe::warnings::readiness_probe_warning;
use crate::common::{MemberName, format};
use crate::holds::rollback::incomplete_rollback;
use crate::model::stability::Instability;
use crate::model::{DesiredState, Effect, MemberPhase, Rollout, Run, RunPhase, StageProgress};
use crate::planning::image_holds::find_blocking_image;
use crate::planning::next_run::starvation_warning;
use crate::progress::category::Category;
use crate::progress::crashes::find_recent_crash;
use crate::progress::reports::{MemberProblem, member_problem};
use crate::waiting::WaitingOn;

/// The maximum number of excluded hooks that the `Accepted` condition names. Typical names then fit in its message.
const MAX_LISTED_HOOKS: usize = 12;

pub(super) fn build_conditions(view: &StatusView<'_>) -> Vec<ConditionSummary> {
    vec![
        accepted_condition(view),
        ready_condition(view),
        reconciling_condition(view),
        stalled_condition(view),
        degraded_condition(view),
        complete_condition(view),
    ]
}

fn accepted_condition(view: &StatusView<'_>) -> ConditionSummary {
    match (&view.inputs().desired, &view.waiting) {
        (DesiredState::Invalid { .. }, Some(waiting)) => waiting_condition("Accepted", false, waiting, view),
        (DesiredState::Present { rollout }, Some(waiting @ WaitingOn::SourceMissing { .. }))
            if rollout.lacks_strategy() =>
        {
            waiting_condition("Accepted", false, waiting, view)
        }
        (DesiredState::Present { .. }, Some(waiting @ WaitingOn::NoPayload)) => {
            waiting_condition("Accepted", true, waiting, view)
        }
        (DesiredState::Present { rollout }, _) => {
            let unmeasured = rollout.describe_health_only().map(str::to_owned);
            let hooks = rollout.hooks.describe_excluded(MAX_LISTED_HOOKS).map(|text| format::capitalize(&text));
            let parts = ["Spec is valid".to_owned()]
                .into_iter()
                .chain(starvation_warning(view.state()))
                .chain(rollout.pipeline.resolution.warnings.iter().map(|text| format::capitalize(text)))
                .chain(hooks)
                .chain(unmeasured)
                .chain(readiness_probe_warning(&view.state().plan, view.inputs()))
                .chain(mutable_tag_warning(rollout));
            condition("Accepted", Some(true), "Valid", &parts.collect::<Vec<_>>().join(". "))
        }
        _ => condition("Accepted", Some(true), "Valid", "Spec is valid"),
    }
}

/// Returns a warning about the images that have no digest. Images inside manifests are not checked.
fn mutable_tag_warning(rollout: &Rollout) -> Option<String> {
    let images = &rollout.payload.as_ref()?.content.workload()?.images;
    // A variable at the end may supply the digest.
    let mut tagged: Vec<&String> =
        images.values().filter(|image| !image.contains('@') && !image.ends_with('}')).collect();
    tagged.sort();
    tagged.dedup();
    let list = format::list_of(format::fit_list(&tagged), tagged.len());
    match tagged.len() {
        0 => None,
        1 => Some(format!("Image {list} has no digest, so its tag may later refer to a different image")),
        _ => Some(format!("Images {list} have no digest, so their tags may later refer to different images")),
    }
}

fn ready_condition(view: &StatusView<'_>) -> ConditionSummary {
    if let Some(queued) = view.queued_revision() {
        let name = view.name();
        let queued = queued.short();
        let payload = view.inputs().desired.rollout().and_then(|rollout| rollout.payload.as_ref());
        let next = match payload.and_then(|payload| find_blocking_image(view.state(), payload)) {
            Some(found) => format!("It then goes on hold, because a user rolled back image {}.", found.image),
            None => format!(
                "To start it now, abort that run, or run: {}",
                crds::command!(
                    "kubectl clusterrollout expedite {name} --revision {queued} --reason REASON",
                    name,
                    queued
                )
            ),
        };
        let text = format!("Revision {queued} is queued until run {} ends. {next}", view.state().header.runs_started);
        return condition("Ready", Some(false), Reason::Queued.as_str(), &text);
    }
    if let Some(waiting) = &view.waiting {
        return waiting_condition("Ready", false, waiting, view);
    }
    // Only a rollout that has succeeded or is deleted waits for nothing.
    let latest = match view.latest() {
        Some(latest) if view.is_done() => latest,
        _ => return condition("Ready", Some(false), "Deleted", "Assignments withdrawn from all clusters"),
    };
    let names = |categories: &[Category]| -> Vec<MemberName> {
        categories.iter().flat_map(|category| latest.members(*category)).cloned().collect()
    };
    let failed = view.failed_members();
    let unhealthy =
        names(&[Category::UnhealthyTooLong, Category::Unhealthy, Category::WorkloadMissing, Category::Rejected]);
    if !unhealthy.is_empty() {
        let text = format!(
            "Workload no longer healthy on {}. The run has already finished. Check the workload's pods and Events there.",
            format::named_clusters(&unhealthy)
        );
        return condition("Ready", Some(false), "MemberUnhealthy", &text);
    }
    let unreachable = names(&[Category::UnreachableAssigned, Category::AwaitingHeartbeat]);
    if !unreachable.is_empty() {
        let text = format!(
            "Health unknown on {}: no recent heartbeat. Check the agent's logs and its connection to the hub.",
            format::named_clusters(&unreachable)
        );
        return condition("Ready", None, "MemberUnreachable", &text);
    }
    let awaiting = latest.problems(Category::AwaitingPodDeletion);
    if !awaiting.is_empty() {
        let waiting = &WaitingOn::UpdateBlocked { members: awaiting };
        return waiting_condition("Ready", false, waiting, view);
    }
    let partial = format::partial_suffix(&view.partial_members());
    let text = format!(
        "Rollout succeeded: {} healthy{partial}{}",
        format::clusters(latest.total().healthy),
        format::tolerated_suffix(&failed)
    );
    condition("Ready", Some(true), "Succeeded", &text)
}

fn reconciling_condition(view: &StatusView<'_>) -> ConditionSummary {
    match &view.waiting {
        None => condition("Reconciling", Some(false), "Done", "Nothing left to reconcile"),
        // `Stalled` has the cause and the next steps, so `kubectl describe` need not repeat them.
        Some(waiting) if waiting.is_hold() => {
            condition("Reconciling", Some(false), waiting.reason().as_str(), "On hold; see the Stalled condition")
        }
        Some(waiting) => {
            let is_idle = waiting.reason().kind() == Some(WaitKind::Idle);
            waiting_condition("Reconciling", !is_idle, waiting, view)
        }
    }
}

fn stalled_condition(view: &StatusView<'_>) -> ConditionSummary {
    match view.waiting.as_ref().filter(|waiting| waiting.is_hold()) {
        Some(waiting) => waiting_condition("Stalled", true, waiting, view),
        None => condition("Stalled", Some(false), "NotStalled", "No intervention needed"),
    }
}

/// Returns the `Degraded` condition, which covers the run and, while it is on hold, the catch-up.
fn degraded_condition(view: &StatusView<'_>) -> ConditionSummary {
    let of_run = run_degraded_condition(view);
    let Some((run, hold)) = &view.catch_up_hold else { return of_run };
    let text = format!("{}. {}", of_run.message, format_wait(view.rollout_view, hold, Some(run)));
    condition(of_run.kind, of_run.status, &of_run.reason, &text)
}

fn run_degraded_condition(view: &StatusView<'_>) -> ConditionSummary {
    if let Some(incomplete) = incomplete_rollback(view.rollout_view).filter(WaitingOn::is_hold) {
        return waiting_condition("Degraded", true, &incomplete, view);
    }
    let state = view.state();
    // If v3 is on hold because v2 was rolled back, the condition describes the failure of v2 (rule 57).
    let is_held = state.run().is_some_and(|latest| state.is_held(latest));
    let rejected = state.runs.iter().rfind(|run| is_held && run.is_rolled_back());
    let Some(run) = state.rolling_back_run().or(rejected).or(state.run()) else {
        return condition("Degraded", Some(false), "NotDegraded", "No run has started");
    };
    if let Some(degraded) = degraded_after_success(state, view.inputs()) {
        return waiting_condition("Degraded", true, &degraded, view);
    }
    let failed = view.failed_members();
    let drifted = &view.members.drifted;
    let unhealthy = describe_failing_members(view, run);
    let number = run.number;
    let revision = run.revision.short();
    match run.phase {
        RunPhase::RollingBack | RunPhase::RolledBack if run.is_reverted() => {
            condition("Degraded", Some(false), "NotDegraded", &format!("Run {number} was reverted and has not failed"))
        }
        RunPhase::RollingBack => {
            let text = format!("Run {number} (revision {revision}) is rolling back: {}", run.describe_failure());
            condition("Degraded", Some(true), "RollingBack", &text)
        }
        RunPhase::RolledBack => {
            let text = format!("Run {number} (revision {revision}) was rolled back: {}", run.describe_failure());
            condition("Degraded", Some(true), rolled_back_reason(run), &text)
        }
        RunPhase::Failed => {
            let text = format!(
                "Run {number} (revision {revision}) failed and could not be rolled back on all clusters: {}",
                run.describe_failure()
            );
            condition("Degraded", Some(true), "RollbackIncomplete", &text)
        }
        _ if run.failures() > 0 => {
            let names = if failed.is_empty() { String::new() } else { format!(" ({})", format::list(&failed)) };
            let text = format!(
                "Update failed on {}{names}, {} allowed by maxFailures",
                format::clusters(run.failures()),
                run.stages.iter().filter(|stage| stage.failures > 0).map(StageProgress::failure_limit).sum::<usize>()
            );
            condition("Degraded", Some(true), "MembersFailed", &text)
        }
        _ if failed.iter().any(|name| state.has_failed_before(run, name)) => {
            let text = format!("Revision {revision} has failed on {} before", format::named_clusters(&failed));
            condition("Degraded", Some(true), "MembersFailed", &text)
        }
        _ if !drifted.is_empty() => {
            let reports: Vec<String> = drifted.iter().map(MemberProblem::format_with_report).collect();
            let text = format!(
                "Drift detected on {}: {}",
                format::clusters(drifted.len()),
                format::list_bounded(&reports, format::MAX_PROBLEMS)
            );
            condition("Degraded", Some(true), "MembersDrifted", &text)
        }
        _ if !unhealthy.is_empty() => {
            let is_first = view.state().previous_revision().is_none();
            let effect = if is_first && run.payload.manifests().is_some() {
                "delete what this first revision created on all clusters"
            } else {
                "return to the previous revision"
            };
            let text = format!(
                "Workload unhealthy after run {number} succeeded: {}. To {effect}, run: {}",
                format::list_bounded(&unhealthy, format::MAX_PROBLEMS),
                crds::command!(
                    "kubectl clusterrollout rollback {name} --revision {revision} --reason REASON",
                    name = view.name(),
                    revision
                )
            );
            condition("Degraded", Some(true), "MemberUnhealthy", &text)
        }
        _ => condition("Degraded", Some(false), "NotDegraded", &format!("No cluster has failed in run {number}")),
    }
}

/// Describes the members of a successful run that are no longer healthy or have just crashed. Scaling or a node drain
/// counts only after the progress deadline.
fn describe_failing_members(view: &StatusView<'_>, run: &Run) -> Vec<String> {
    if run.phase != RunPhase::Succeeded {
        return Vec::new();
    }
    let inputs = view.inputs();
    let reachable = view.state().records_in(run).filter(|(name, _)| inputs.is_reachable(name));
    let descriptions = reachable.filter_map(|(name, record)| {
        let (_, report) = inputs.report(name)?;
        let MemberPhase::Unhealthy { since } = record.phase else { return None };
        let is_overdue = since + run.rules.progress_deadline() <= inputs.now;
        let is_failing = is_overdue || record.stability.instability() != Instability::Disrupted;
        // A member that is ready again only waits for `minReadySeconds`.
        (is_failing && record.ready_since.is_none()).then(|| member_problem(name, Some(report)).format_with_report())
    });
    descriptions.chain(find_recent_crash(run, view.state(), inputs)).collect()
}

fn complete_condition(view: &StatusView<'_>) -> ConditionSummary {
    let Some(run) = view.current_run() else {
        return condition("Complete", Some(false), "NotStarted", "No run has started for the desired revision");
    };
    if !run.is_finished() {
        return condition("Complete", Some(false), "Running", &format!("Run {} is in progress", run.number));
    }
    if run.is_rolled_back() {
        let (reason, extent) = if run.phase == RunPhase::Failed {
            ("RollbackIncomplete", "not fully ")
        } else {
            (rolled_back_reason(run), "")
        };
        let text = format!("Run {} was {extent}rolled back{}", run.number, aborted_suffix(run));
        return condition("Complete", Some(false), reason, &text);
    }
    let failed = view.failed_members();
    let mut pending = view.members_in(MemberPhase::is_pending);
    // A member that has missed its retry may have been observed for it (rule 93).
    pending.retain(|name| !failed.contains(name));
    let partial = format::partial_suffix(&view.partial_members());
    let total = format::clusters(view.state().plan.len() - failed.len() - pending.len());
    let number = run.number;
    let revision = run.revision.short();
    if !pending.is_empty() {
        let text = format!(
            "Run {number} updated {total} to revision {revision}{partial}; {} pending: {}{}",
            pending.len(),
            format::list(&pending),
            format::tolerated_suffix(&failed)
        );
        return condition("Complete", Some(false), "MembersDeferred", &text);
    }
    if !failed.is_empty() {
        let tolerated = format::tolerated_suffix(&failed);
        let text = format!("Run {number} updated {total} to revision {revision}{partial}{tolerated}");
        return condition("Complete", Some(false), "MembersFailed", &text);
    }
    // The run is complete, but the current spec may not be, for example because it is invalid or selects more members.
    if let Some(waiting) = &view.waiting {
        return waiting_condition("Complete", false, waiting, view);
    }
    let skipped = format::skipped_suffix(&view.state().skipped_members());
    let retried = format::retried_suffix(&view.state().retried_members(run));
    if run.effect == Effect::Changed {
        let text = format!(
            "Run {number} updated {total} to revision {revision}{partial}{retried}{skipped}{}",
            run.unmeasured_suffix()
        );
        return condition("Complete", Some(true), "Succeeded", &text);
    }
    let text = format!("Run {number} changed nothing: {total} already ran revision {revision}{partial}{skipped}");
    condition("Complete", Some(true), "NothingToDo", &text)
}

/// Returns the condition reason for a run that was rolled back.
fn rolled_back_reason(run: &Run) -> &'static str {
    if run.aborted_by().is_some() { "Aborted" } else { "RolledBack" }
}

/// Returns the suffix " (aborted by alice)", or an empty string if the run was not aborted.
fn aborted_suffix(run: &Run) -> String {
    run.aborted_by().map(|user| format!(" (aborted by {user})")).unwrap_or_default()
}

fn waiting_condition(kind: &'static str, status: bool, waiting: &WaitingOn, view: &StatusView<'_>) -> ConditionSummary {
    let described = view.waiting_status(waiting, view.current_run());
    // Helm, Flux and Argo CD show only a condition, so it includes the next steps.
    condition(kind, Some(status), waiting.reason().as_str(), &waiting.join_steps(described, view.name()))
}

fn condition(kind: &'static str, status: Option<bool>, reason: &str, message: &str) -> ConditionSummary {
    ConditionSummary {
        kind,
        status,
        reason: reason.to_owned(),
        message: format::truncate_middle(message, format::MAX_MESSAGE_CHARS),
    }
}
