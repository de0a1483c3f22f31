//! Builds the list of members that need attention, most severe first.
//!
//! The list covers both of a rollout's campaigns (see [`crate::Campaign`]): the latest run, and the catch-up to the
//! last accepted revision.

use std::collections::BTreeSet;

use crds::{ClusterStatus, ReportOutcome};

use super::StatusView;
use crate::common::format;
use crate::model::campaign::CampaignKind;
use crate::planning::claims::ClaimAvailability;
use crate::progress::rollback::{RollbackCategory, members_without_known_good};
use crate::progress::tally::MemberCategory;
use crate::status::waiting::NO_REPORT_YET;
use crate::{
    MAX_CLUSTERS_IN_STATUS, MemberProblem, MemberSelection, Run, RunPhase, ShortList, WaitingOn, select_members,
};

/// The maximum length of a member's message, as set by the schema.
const MAX_CLUSTER_MESSAGE_CHARS: usize = 512;

pub(super) fn clusters_needing_attention(view: &StatusView<'_>) -> Vec<ClusterStatus> {
    let (state, inputs) = (view.state(), view.inputs());
    let mut list = ClusterList::default();
    for (name, text) in state.planned_members().iter().filter_map(|name| Some((name, inputs.mismatch(name)?))) {
        list.add(name, "ClusterMismatch", text);
    }
    for member in &view.drifted_members {
        list.add_problem(member.outcome.map_or("", ReportOutcome::as_str), member);
    }
    add_blocking_problems(view, &mut list);
    list.add_all(
        &members_without_known_good(state, inputs),
        "Failed",
        "Not rolled back: no state from before this revision is known",
    );
    if let Some(rollout) = inputs.desired.rollout() {
        let MemberSelection { members, missing } = select_members(rollout, &inputs.members);
        list.add_all(&missing, "TargetMissing", "Listed in spec.targetClusters, but no MemberCluster has this name");
        for (holder, names) in &ClaimAvailability::of(rollout, &members, &inputs.claims).contested {
            let text = format!("Claimed by rollout {holder}; excluded until the claim is released");
            list.add_all(names, "Conflicted", &text);
        }
    }
    list.add_all(
        &view.rollout_view.rollback_names(RollbackCategory::Deferred).first,
        "Unreachable",
        "Agent unreachable; rollback deferred until it reconnects",
    );
    add_unreachable_members(view, &mut list);
    list.add_all(
        &latest_names(view, MemberCategory::Cordoned),
        "Cordoned",
        "Cordoned; update deferred until the cluster is uncordoned",
    );
    add_unresolved_members(view, &mut list);
    add_blocked_by_policy(view, MemberCategory::PolicyHeld, &mut list);
    list.add_all(
        &names_in_both_campaigns(view, MemberCategory::AgentTooOld),
        "AgentTooOld",
        "Agent too old for this revision. Upgrade the agent.",
    );
    for (member_state, category) in
        [("ManualPodDeletion", MemberCategory::AwaitingPodDeletion), ("Progressing", MemberCategory::Applying)]
    {
        for kind in [CampaignKind::Latest, CampaignKind::CatchUp] {
            list.add_problems(member_state, &view.rollout_view.problems(kind, category));
        }
    }
    for name in state.skipped_members() {
        list.add(name, "Skipped", &skipped_message(view, name));
    }
    let (catch_up_failed, catch_up_blocked) = view.catch_up_failures();
    for name in view.failed_members().into_iter().chain(catch_up_failed) {
        list.add(name, "RolledBack", &rolled_back_message(view, name));
    }
    add_members_of_skipped_stages(view, &mut list);
    list.add_all(&catch_up_blocked, "Deferred", "Update to the accepted revision deferred: the catch-up is on hold");
    list.add_all(
        &latest_names(view, MemberCategory::AwaitingHeartbeat),
        "Unknown",
        "No heartbeat received by the current leader yet",
    );
    list.add_all(
        &view.rollout_view.rollback_names(RollbackCategory::AwaitingHeartbeat).first,
        "Unknown",
        "No heartbeat received by the current leader yet",
    );
    add_unobserved_members(view, &mut list);
    add_blocked_by_policy(view, MemberCategory::WindowClosed, &mut list);
    for name in view.partial_members() {
        list.add(name, "Partial", &partial_message(view, name));
    }
    add_members_with_retained_objects(view, &mut list);
    for cluster in &mut list.clusters {
        if let Some(problem) = inputs.problem(&cluster.name) {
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
    seen: BTreeSet<String>,
}

impl ClusterList {
    fn add(&mut self, name: &str, state: &str, message: &str) {
        if self.clusters.len() < MAX_CLUSTERS_IN_STATUS && self.seen.insert(name.to_owned()) {
            let message = format::truncate_middle(message, MAX_CLUSTER_MESSAGE_CHARS);
            self.clusters.push(ClusterStatus { name: name.to_owned(), state: state.to_owned(), message });
        }
    }

    fn add_all<T: AsRef<str>>(&mut self, names: &[T], state: &str, message: &str) {
        for name in names {
            self.add(name.as_ref(), state, message);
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

fn latest_names(view: &StatusView<'_>, category: MemberCategory) -> Vec<String> {
    view.rollout_view.names(CampaignKind::Latest, category).first
}

fn names_in_both_campaigns(view: &StatusView<'_>, category: MemberCategory) -> Vec<String> {
    view.rollout_view
        .names(CampaignKind::Latest, category)
        .concat(view.rollout_view.names(CampaignKind::CatchUp, category))
        .first
}

/// Adds the members whose problems block other members, most severe first.
fn add_blocking_problems(view: &StatusView<'_>, list: &mut ClusterList) {
    let rollout_view = &view.rollout_view;
    let mut add = |state: &str, members: ShortList<MemberProblem>| list.add_problems(state, &members);
    add("Failed", rollout_view.rollback_problems(RollbackCategory::Overdue));
    for (state, category) in [
        ("ProgressDeadlineExceeded", MemberCategory::Overdue),
        ("MemberFailed", MemberCategory::UnhealthyTooLong),
        ("WorkloadMissing", MemberCategory::WorkloadMissing),
        ("Rejected", MemberCategory::Rejected),
        ("ManagedByGitOps", MemberCategory::ManagedByGitOps),
    ] {
        add(state, rollout_view.problems(CampaignKind::Latest, category));
    }
    for (state, category) in [
        ("ProgressDeadlineExceeded", MemberCategory::Overdue),
        ("WorkloadMissing", MemberCategory::WorkloadMissing),
        ("Rejected", MemberCategory::Rejected),
        ("ManagedByGitOps", MemberCategory::ManagedByGitOps),
    ] {
        add(state, rollout_view.problems(CampaignKind::CatchUp, category));
    }
    add("Unhealthy", rollout_view.problems(CampaignKind::Latest, MemberCategory::Unhealthy));
    add("RollingBack", rollout_view.rollback_problems(RollbackCategory::RollingBack));
    add("RollingBack", rollout_view.problems(CampaignKind::Latest, MemberCategory::EarlierRollback));
}

/// Adds the members that cannot catch up, because the accepted revision has not passed their stage (rule 55).
fn add_members_of_skipped_stages(view: &StatusView<'_>, list: &mut ClusterList) {
    let campaigns = view.state().latest.iter().chain(&view.state().catch_up);
    for campaign in campaigns.filter(|campaign| campaign.run.phase == RunPhase::Succeeded) {
        for name in campaign.unstarted_members() {
            let stage = campaign.run.stage_at(view.inputs().stage_of(&campaign.run, name, None));
            if !stage.has_succeeded() && !stage.name.is_empty() {
                let text = format!(
                    "The accepted revision has not passed stage {}; the next run updates the cluster",
                    stage.name
                );
                list.add(name, "StageNotReached", &text);
            }
        }
    }
}

fn add_blocked_by_policy(view: &StatusView<'_>, category: MemberCategory, list: &mut ClusterList) {
    for kind in [CampaignKind::Latest, CampaignKind::CatchUp] {
        let Some(campaign) = view.state().campaign(kind).filter(|campaign| !campaign.run.is_failed_or_aborted()) else {
            continue;
        };
        for name in &view.rollout_view.names(kind, category).first {
            if let Some(waiting) = WaitingOn::for_policies(&campaign.run, [name], &view.state().members, view.inputs())
            {
                list.add(name, waiting.reason(), &waiting.message(view.name()));
            }
        }
    }
}

/// Adds the members that have no value for a variable, or for a placeholder in a query.
fn add_unresolved_members(view: &StatusView<'_>, list: &mut ClusterList) {
    for kind in [CampaignKind::Latest, CampaignKind::CatchUp] {
        let Some(campaign) = view.state().campaign(kind).filter(|campaign| campaign.run.evaluates_members()) else {
            continue;
        };
        for name in view.rollout_view.names(kind, MemberCategory::VariableUnresolved).first {
            let problem = view.inputs().find_variable_problem(&campaign.run.payload, &name).unwrap_or_default();
            list.add(&name, "PlaceholderUnresolved", &format!("Not updated: {problem}"));
        }
    }
    list.add_all(
        &names_in_both_campaigns(view, MemberCategory::PlaceholderUnresolved),
        "PlaceholderUnresolved",
        "Not updated: a placeholder in a query has no value for this cluster",
    );
}

fn add_unreachable_members(view: &StatusView<'_>, list: &mut ClusterList) {
    let Some(tally) = view.rollout_view.tally(CampaignKind::Latest) else { return };
    let mut unreachable = tally.groups.names(MemberCategory::UnreachableAssigned);
    unreachable.extend(tally.groups.names(MemberCategory::UnreachableUnassigned));
    let is_tolerated = |run: &Run| run.phase == RunPhase::Succeeded || unreachable.len() <= run.limits.unreachable;
    if view.state().run().is_some_and(is_tolerated) {
        let deferred: BTreeSet<&String> = view.deferred_members().into_iter().collect();
        let names: Vec<&String> = unreachable.iter().filter(|name| deferred.contains(name)).collect();
        list.add_all(&names, "Deferred", "Agent unreachable; update deferred until it reconnects");
    }
    list.add_all(&unreachable, "Unreachable", "Agent unreachable");
}

fn add_unobserved_members(view: &StatusView<'_>, list: &mut ClusterList) {
    // Members that are catching up to the previously accepted revision no longer belong to the latest run.
    let catches_up =
        |name: &String| view.state().catch_up.as_ref().is_some_and(|catch_up| catch_up.members.contains(name));
    let names_in =
        |kind, category| view.rollout_view.tally(kind).map(|tally| tally.groups.names(category)).unwrap_or_default();
    let unobserved_names = |kind| {
        [MemberCategory::NotRequested, MemberCategory::Observing].map(|category| names_in(kind, category)).concat()
    };
    let mut names = unobserved_names(CampaignKind::Latest);
    names.retain(|name| !catches_up(name));
    names.extend(unobserved_names(CampaignKind::CatchUp));
    list.add_all(&names, "Observing", "Waiting for the agent to report the current state");
}

fn add_members_with_retained_objects(view: &StatusView<'_>, list: &mut ClusterList) {
    let Some(run) = view.state().run().filter(|run| run.payload.manifests().is_some()) else { return };
    // During a run, the status changes too often to read all reports.
    let count = if run.is_finished() { usize::MAX } else { MAX_CLUSTERS_IN_STATUS };
    for name in view.state().planned_members().iter().take(count) {
        let workload = view.inputs().report(name).and_then(|(_, report)| report.workload.as_ref());
        if let Some(retained) = workload.and_then(|workload| workload.retained.as_ref()) {
            match list.clusters.iter_mut().find(|cluster| cluster.name == *name && cluster.state == "RolledBack") {
                Some(cluster) => {
                    let message = format!("{}; {}", cluster.message.trim_end_matches('.'), retained.message);
                    cluster.message = format::truncate_middle(&message, MAX_CLUSTER_MESSAGE_CHARS);
                }
                None => list.add(name, "Retained", &retained.message),
            }
        }
    }
}

/// Returns the message for a skipped member. The workload may have been created since, too late for this run.
fn skipped_message(view: &StatusView<'_>, name: &str) -> String {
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
fn partial_message(view: &StatusView<'_>, name: &str) -> String {
    let reported = view.inputs().report(name).map(|(_, report)| report.message.as_str());
    reported.unwrap_or("Healthy; a partition keeps pods of an older template").to_owned()
}

/// Returns the message for a member that has rolled back. Members that are still rolling back are already listed.
fn rolled_back_message(view: &StatusView<'_>, name: &str) -> String {
    let images =
        view.state().members.get(name).and_then(|record| record.previous.as_ref()).map(|previous| &previous.images);
    let images: Vec<String> =
        images.into_iter().flat_map(|images| images.iter()).map(|(name, image)| format!("{name}={image}")).collect();
    let suffix = if images.is_empty() { String::new() } else { format!(": {}", format::list(&images)) };
    format!("Rolled back to the previous state{suffix}")
}
