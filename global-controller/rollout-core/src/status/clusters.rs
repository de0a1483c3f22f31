//! Builds the list of members that need attention, most severe first.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use crds::{ClusterStatus, ReportOutcome};

use super::StatusView;
use crate::analysis::assess::delayed::find_delay;
use crate::analysis::describe::delays::describe_delay;
use crate::common::{MAX_CLUSTERS_IN_STATUS, MemberName, ShortList, format};
use crate::holds::rollback::describe_remaining;
use crate::model::{MemberPhase, MemberRecord, Run};
use crate::planning::claims::find_contested;
use crate::planning::selection::{list_missing, select_members};
use crate::planning::untested::untested_content;
use crate::progress::category::Category;
use crate::progress::reports::{MemberProblem, NO_REPORT_YET};
use crate::progress::rollback::RollbackCategory;
use crate::progress::tally::Group;
use crate::progress::view::RunView;
use crate::target::{Member, Selection};
use crate::waiting::WaitingOn;

const NO_HEARTBEAT: &str = "No heartbeat received by the current leader yet";

/// The maximum length of a member's message, as set by the schema.
const MAX_CLUSTER_MESSAGE_CHARS: usize = 512;

/// Returns `status.clusters`. The list is bounded and a member's first entry wins, so the order here is the severity.
pub(super) fn clusters_needing_attention(view: &StatusView<'_>) -> Vec<ClusterStatus> {
    let state = view.state();
    let inputs = view.inputs();
    let mut list = ClusterList::default();
    for (name, text) in state.plan.iter().filter_map(|name| Some((name, inputs.mismatch(name)?))) {
        list.add(name, "ClusterMismatch", text);
    }
    for member in &view.members.drifted {
        list.add_problem(member.outcome.map_or("", ReportOutcome::as_str), member);
    }
    add_blocking_problems(view, &mut list);
    for (category, name) in view.rollout_view.rollbacks(&RollbackCategory::REMAINING).take(MAX_CLUSTERS_IN_STATUS) {
        let member_state = match category {
            RollbackCategory::NoTarget => "Failed",
            RollbackCategory::Fallback => "RollingBack",
            _ => continue,
        };
        let cause = describe_remaining(view.rollout_view, category, name).cause;
        list.add(name, member_state, &format!("Not rolled back: {cause}"));
    }
    if let Some(rollout) = inputs.desired.rollout() {
        let missing = list_missing(rollout, &inputs.members);
        list.add_all(&missing, "TargetMissing", "Listed in spec.targetClusters, but no MemberCluster has this name");
        for (holder, names) in &find_contested(rollout, inputs) {
            let text = format!("Claimed by rollout {holder}; excluded until the claim is released");
            list.add_all(names, "Conflicted", &text);
        }
    }
    let deferred = view.rollout_view.names(Group::Rollback(RollbackCategory::Deferred));
    list.add_all(&deferred.first, "Unreachable", "Agent unreachable; rollback deferred until it reconnects");
    add_unreachable_members(view, &mut list);
    let cordoned = names_in(view, Category::Cordoned);
    list.add_all(&cordoned, "Cordoned", "Cordoned; update deferred until the cluster is uncordoned");
    add_unresolved_members(view, &mut list);
    add_blocked_by_policy(view, Category::PolicyHeld, &mut list);
    let too_old = names_in(view, Category::AgentTooOld);
    list.add_all(&too_old, "AgentTooOld", "Agent too old for this revision. Upgrade the agent.");
    for (member_state, category) in
        [("UpdateBlocked", Category::AwaitingPodDeletion), ("Progressing", Category::Applying)]
    {
        live_runs(view).for_each(|run| list.add_problems(member_state, &run.problems(category)));
    }
    add_delayed_members(view, &mut list);
    for name in state.skipped_members() {
        list.add(name, "Skipped", &skipped_message(view, name));
    }
    let failed = names_in(view, Category::RollbackEnded);
    for name in view.failed_members().into_iter().chain(&failed) {
        list.add(name, "RolledBack", &rolled_back_message(view, name));
    }
    for held in live_runs(view).filter(|view| view.run.is_finished() && view.run.is_catch_up_held()) {
        let pending = held.pending_members();
        list.add_all(&pending, "Deferred", "Update to the accepted revision deferred: the catch-up is on hold");
    }
    if let Some(latest) = view.latest() {
        list.add_all(&latest.names(Category::AwaitingHeartbeat).first, "Unknown", NO_HEARTBEAT);
    }
    let unknown_rollbacks = view.rollout_view.names(Group::Rollback(RollbackCategory::AwaitingHeartbeat));
    list.add_all(&unknown_rollbacks.first, "Unknown", NO_HEARTBEAT);
    for category in [Category::NotRequested, Category::Observing] {
        list.add_all(&names_in(view, category), "Observing", "Waiting for the agent to report the current state");
    }
    add_blocked_by_policy(view, Category::WindowClosed, &mut list);
    for name in view.partial_members() {
        list.add(name, "Partial", &partial_message(view, name));
    }
    add_members_with_caveats(view, &mut list);
    add_members_behind(view, &mut list);
    add_members_ahead(view, &mut list);
    for cluster in &mut list.clusters {
        // An error that blocks the agent ends each message about its member (rule 38).
        if let Some(problem) = inputs.problem(&MemberName::from(&cluster.name)) {
            let message = format!("{}. Blocked: {problem}", cluster.message.trim_end_matches('.'));
            cluster.message = format::truncate_middle(&message, MAX_CLUSTER_MESSAGE_CHARS);
        }
    }
    list.clusters
}

/// The members that need attention. The first entry for a member wins.
///
/// The API server treats the list as a map keyed by name and rejects a status with duplicates. A member can qualify
/// twice: after its `MemberCluster` is deleted, it is both missing and unreachable until the state is updated.
#[derive(Default)]
struct ClusterList {
    clusters: Vec<ClusterStatus>,
    seen: BTreeSet<MemberName>,
}

impl ClusterList {
    fn add(&mut self, name: &MemberName, state: &str, message: &str) {
        if self.clusters.len() < MAX_CLUSTERS_IN_STATUS && self.seen.insert(name.clone()) {
            let message = format::truncate_middle(message, MAX_CLUSTER_MESSAGE_CHARS);
            self.clusters.push(ClusterStatus { name: name.to_string(), state: state.to_owned(), message });
        }
    }

    fn add_all<T: Borrow<MemberName>>(&mut self, names: &[T], state: &str, message: &str) {
        for name in names {
            self.add(name.borrow(), state, message);
        }
    }

    fn add_problems(&mut self, state: &str, members: &ShortList<MemberProblem>) {
        members.first.iter().for_each(|member| self.add_problem(state, member));
    }

    fn add_problem(&mut self, state: &str, problem: &MemberProblem) {
        let outcome = problem.outcome.map_or(NO_REPORT_YET, ReportOutcome::as_str);
        let message = match problem.message.as_str() {
            "" => format::capitalize(outcome),
            reported if outcome == state => reported.to_owned(),
            reported => format!("{outcome}: {reported}"),
        };
        self.add(&problem.name, state, &message);
    }
}

/// Returns the live runs, newest first.
fn live_runs<'a>(view: &'a StatusView<'_>) -> impl Iterator<Item = RunView<'a>> {
    view.state().live_runs().rev().map(|run| view.rollout_view.of(run))
}

/// Returns the first few members of each live run in a category.
fn names_in(view: &StatusView<'_>, category: Category) -> Vec<MemberName> {
    live_runs(view).flat_map(|run| run.names(category).first).collect()
}

/// Adds the members whose problems block other members, most severe first.
fn add_blocking_problems(view: &StatusView<'_>, list: &mut ClusterList) {
    list.add_problems("Failed", &view.rollout_view.rollback_problems(RollbackCategory::Overdue));
    for (state, category) in [
        ("ProgressDeadlineExceeded", Category::Overdue),
        ("MemberFailed", Category::UnhealthyTooLong),
        ("WorkloadMissing", Category::WorkloadMissing),
        ("Rejected", Category::Rejected),
        ("ManagedByGitOps", Category::ManagedByGitOps),
        ("Unhealthy", Category::Unhealthy),
    ] {
        live_runs(view).for_each(|run| list.add_problems(state, &run.problems(category)));
    }
    list.add_problems("RollingBack", &view.rollout_view.rollback_problems(RollbackCategory::RollingBack));
    live_runs(view).for_each(|run| list.add_problems("RollingBack", &run.problems(Category::EarlierRollback)));
}

/// Adds the remaining members that lack the accepted revision after the latest run has ended.
fn add_members_behind(view: &StatusView<'_>, list: &mut ClusterList) {
    let state = view.state();
    let inputs = view.inputs();
    let Some((accepted, rollout)) = state.accepted_run().zip(inputs.desired.rollout()) else { return };
    if !state.run().is_some_and(Run::is_finished) {
        return;
    }
    for name in select_members(rollout, &inputs.members).members {
        // A planned member has the revision only in another variant.
        let record = state.members.get(&name).filter(|record| record.phase != MemberPhase::Planned);
        if record.is_some_and(|one| one.content.converged_revision() == Some(&accepted.revision)) {
            continue;
        }
        let run = Member::new(&name, Selection::Planned, state, inputs).run;
        if run.is_some_and(Run::is_candidate) {
            continue;
        }
        if run.is_some() {
            list.add(&name, "Deferred", &format!("Not updated to accepted revision {} yet", accepted.revision.short()));
        } else if let Some(content) = untested_content(accepted, &name, state, inputs) {
            let text = format!(
                "No cluster has passed {}; the next run updates the cluster",
                content.describe(&accepted.payload)
            );
            list.add(&name, "StageNotReached", &text);
        } else {
            let stage = &inputs.stage_in_spec(rollout, &name).name;
            let text = format!("The accepted revision has not passed stage {stage}; the next run updates the cluster");
            list.add(&name, "StageNotReached", &text);
        }
    }
}

/// Adds the members that took a revision in progress with them when they were relabeled for a later stage.
fn add_members_ahead(view: &StatusView<'_>, list: &mut ClusterList) {
    let state = view.state();
    let inputs = view.inputs();
    for (name, record) in state.members.iter() {
        let Some(run) = state.find_run(record.run).filter(|run| run.is_candidate()) else { continue };
        let index = inputs.stage_of(run, name, None);
        // If dev1 got v2 and is then relabeled for prod, it runs v2 although the run has admitted no member of prod.
        let is_reached = index < run.stage_index || (index == run.stage_index && !run.admitted.is_empty());
        if record.content.revision() == Some(&run.revision)
            && !is_reached
            && !run.stage_at(index).has_succeeded()
            && inputs.is_selected(name)
        {
            let text =
                format!("Runs {}, which has not entered its stage {}", run.revision_name(), run.stage_at(index).name);
            list.add(name, "AheadOfStage", &text);
        }
    }
}

/// Adds the members that have fallen behind their wave (rule 93).
fn add_delayed_members(view: &StatusView<'_>, list: &mut ClusterList) {
    for live in live_runs(view) {
        // A closed window explains more than the delay does.
        let is_blocked = |name: &&MemberName| live.category_of(name) == Some(Category::WindowClosed);
        for name in live.delayed().filter(|name| !is_blocked(name)).take(MAX_CLUSTERS_IN_STATUS) {
            let Some(delay) = find_delay(live, name).map(describe_delay) else { continue };
            let state = match (delay.is_retry, delay.is_baseline_failing) {
                (true, _) => "Retrying",
                (false, true) => "BaselineFailing",
                (false, false) => "Progressing",
            };
            list.add(name, state, &format!("The cluster {}", delay.text));
        }
    }
}

fn add_blocked_by_policy(view: &StatusView<'_>, category: Category, list: &mut ClusterList) {
    for live in live_runs(view) {
        for name in &live.names(category).first {
            if let Some(waiting) = WaitingOn::for_policies(live.run, [name], &view.state().members, view.inputs()) {
                list.add(name, waiting.reason().as_str(), &waiting.message(view.name()));
            }
        }
    }
}

/// Adds the members that have no value for a variable, or for a placeholder in a query.
fn add_unresolved_members(view: &StatusView<'_>, list: &mut ClusterList) {
    for live in live_runs(view) {
        for name in live.names(Category::VariableUnresolved).first {
            let problem = view.inputs().find_variable_problem(&live.run.payload, &name).unwrap_or_default();
            let has_variant = view.inputs().variant_of(&live.run.payload, &name).is_some();
            let state = if has_variant { "PlaceholderUnresolved" } else { "VariantMissing" };
            list.add(&name, state, &format!("Not updated: {}", problem.text_with_remedy()));
        }
    }
    list.add_all(
        &names_in(view, Category::PodCanaryUnsupported),
        "PodCanaryUnsupported",
        "Not updated: the step sets pods, but the update cannot be limited to some pods",
    );
    list.add_all(
        &names_in(view, Category::PlaceholderUnresolved),
        "PlaceholderUnresolved",
        "Not updated: a placeholder in a query has no value for this cluster",
    );
}

/// Adds the unreachable members. One is only `Deferred` if it lacks the revision and the run continues without it.
fn add_unreachable_members(view: &StatusView<'_>, list: &mut ClusterList) {
    for live in live_runs(view) {
        let unreachable = live.names(Category::UnreachableAssigned).concat(live.names(Category::UnreachableUnassigned));
        let is_tolerated = live.run.is_finished() || unreachable.len() <= live.run.unreachable_limit();
        for name in &unreachable.first {
            if is_tolerated && !matches!(view.state().phase_in(live.run, name), MemberPhase::Healthy { .. }) {
                list.add(name, "Deferred", "Agent unreachable; update deferred until it reconnects");
            } else {
                list.add(name, "Unreachable", "Agent unreachable");
            }
        }
    }
}

/// Adds the members that are healthy or have rolled back, but with untested configuration, old faults or retained objects.
fn add_members_with_caveats(view: &StatusView<'_>, list: &mut ClusterList) {
    let Some(run) = view.state().run() else { return };
    // During a run, the status changes too often to read all reports.
    let count = if run.is_finished() { usize::MAX } else { MAX_CLUSTERS_IN_STATUS };
    for name in view.state().plan.iter().take(count) {
        let Some(workload) = view.inputs().report(name).and_then(|(_, report)| report.workload.as_ref()) else {
            continue;
        };
        for (state, text) in [
            ("ConfigUntested", workload.untested_config.as_ref()),
            ("Excused", workload.excused.as_ref()),
            ("Retained", workload.retained.as_ref().map(|retained| &retained.message)),
        ] {
            let Some(text) = text else { continue };
            match list.clusters.iter_mut().find(|cluster| *name == cluster.name) {
                // A member has only one entry, so a cluster that rolled back and retained a volume shows both in it.
                Some(cluster) if ["RolledBack", "ConfigUntested", "Excused"].contains(&cluster.state.as_str()) => {
                    let message = format!("{}; {text}", cluster.message.trim_end_matches('.'));
                    cluster.message = format::truncate_middle(&message, MAX_CLUSTER_MESSAGE_CHARS);
                }
                _ => list.add(name, state, text),
            }
        }
    }
}

/// Returns the message for a skipped member. The workload may have been created since, too late for this run.
fn skipped_message(view: &StatusView<'_>, name: &MemberName) -> String {
    let report = view.inputs().report(name).map(|(_, report)| report);
    match report {
        Some(report) if report.outcome == ReportOutcome::Observed => {
            "Workload now exists; the cluster receives the accepted revision after the run".to_owned()
        }
        Some(report) => format!("Skipped (ifMissing is Skip): {}", report.message),
        None => "Skipped (ifMissing is Skip): the workload did not exist when last checked".to_owned(),
    }
}

/// Returns the message for a healthy member whose update partition keeps old pods. A user set the partition
/// deliberately, so such members are listed last.
fn partial_message(view: &StatusView<'_>, name: &MemberName) -> String {
    let reported = view.inputs().report(name).map(|(_, report)| report.message.as_str());
    reported.unwrap_or("Healthy; a partition keeps pods of an older template").to_owned()
}

/// Returns the message for a member that has rolled back. Members that are still rolling back are already listed.
fn rolled_back_message(view: &StatusView<'_>, name: &MemberName) -> String {
    if let Some(run) = view.state().live_runs().rfind(|run| view.state().has_failed_before(run, name)) {
        return format!("Revision {} has failed on this cluster before, and needs a retry", run.revision.short());
    }
    let images = view.state().members.get(name).and_then(MemberRecord::previous).map(|previous| &previous.images);
    let images: Vec<String> =
        images.into_iter().flat_map(|images| images.iter()).map(|(name, image)| format!("{name}={image}")).collect();
    let suffix = if images.is_empty() { String::new() } else { format!(": {}", format::list(&images)) };
    format!("Rolled back to the previous state{suffix}")
}
