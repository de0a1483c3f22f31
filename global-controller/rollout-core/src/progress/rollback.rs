//! Tracks which of a rollout's updated members have rolled back to their previous state.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::{AssignedManifests, PreviousState, ReportOutcome, RolloutAssignmentSpec, RolloutAssignmentStatus};

use super::reports::confirms_applied;
use crate::common::member_groups::MemberGroups;
use crate::{Inputs, MemberInfo, MemberPhase, MemberRecord, Millis, Reachability, RolloutState, UpdateStatus};

/// The rollback category of an updated member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RollbackCategory {
    /// The member has not been assigned a rollback.
    Unassigned,
    /// The member has not been assigned a rollback and is unreachable, so it takes no concurrency slot.
    UnassignedUnreachable,
    /// The member is rolling back, within its deadline.
    RollingBack,
    /// The member did not roll back before its deadline.
    Overdue,
    /// The member is unreachable, so its rollback is deferred.
    Deferred,
    /// The member was assigned a rollback, and a new leader has not received a heartbeat from it yet.
    AwaitingHeartbeat,
    /// The member has rolled back.
    RolledBack,
}

impl RollbackCategory {
    const ALL: [Self; 7] = [
        Self::Unassigned,
        Self::UnassignedUnreachable,
        Self::RollingBack,
        Self::Overdue,
        Self::Deferred,
        Self::AwaitingHeartbeat,
        Self::RolledBack,
    ];
}

/// The updated members, each in exactly one rollback category.
///
/// Members are in plan order, followed by those outside the plan. Members whose `MemberCluster` was deleted are
/// omitted, because they have no agent.
#[derive(Clone, Debug)]
pub(crate) struct RollbackProgress {
    /// The members by category.
    pub groups: MemberGroups<RollbackCategory>,
    planned: Arc<Vec<String>>,
    deadline_millis: Millis,
    settled_run: i64,
}

impl RollbackProgress {
    /// Categorizes all updated members.
    pub fn of(state: &RolloutState, inputs: &Inputs) -> Self {
        let planned = state.latest.as_ref().map(|latest| Arc::clone(&latest.members)).unwrap_or_default();
        let in_plan: BTreeSet<&String> = planned.iter().collect();
        let others = state.members.keys().filter(|name| !in_plan.contains(name));
        let names: Arc<Vec<String>> = Arc::new(planned.iter().chain(others).cloned().collect());
        let (groups, settled_run) = (MemberGroups::new(&names, names.len()), state.header.settled_run);
        let mut progress = Self { groups, planned, deadline_millis: deadline_millis(state), settled_run };
        for (position, name) in names.iter().enumerate() {
            progress.update_member(position, name, state, inputs);
        }
        progress
    }

    /// Returns whether this still matches the state, so that only members with a changed record or report need to be
    /// refreshed.
    pub fn is_valid_for(&self, state: &RolloutState) -> bool {
        let latest = state.latest.as_ref();
        latest.is_some_and(|latest| Arc::ptr_eq(&latest.members, &self.planned))
            && (self.deadline_millis, self.settled_run) == (deadline_millis(state), state.header.settled_run)
    }

    /// Recategorizes one member. Returns `false` if the member is not indexed, in which case a full rebuild is needed.
    pub fn refresh_member(&mut self, name: &str, state: &RolloutState, inputs: &Inputs) -> bool {
        let position = self.groups.position(name);
        if let Some(position) = position {
            self.update_member(position, name, state, inputs);
        }
        position.is_some() || !state.members.contains_key(name)
    }

    fn update_member(&mut self, position: usize, name: &str, state: &RolloutState, inputs: &Inputs) {
        let record = state.members.get(name).filter(|record| state.is_updated(record));
        let found = record.filter(|_| inputs.has_agent(name));
        let (category, due) = found.map_or((None, None), |record| {
            let (category, due) = categorize(name, record.phase, self.deadline_millis, inputs);
            (Some(category), due)
        });
        self.groups.set(position, category, due);
    }

    /// Returns the number of members in a category.
    pub fn count(&self, category: RollbackCategory) -> usize {
        self.groups.count(category)
    }

    /// Returns the total number of updated members.
    pub fn total(&self) -> usize {
        RollbackCategory::ALL.iter().map(|category| self.count(*category)).sum()
    }
}

fn deadline_millis(state: &RolloutState) -> Millis {
    state.run().map_or(0, |run| run.strategy.failure_rules.deadline_millis())
}

fn categorize(
    name: &str,
    phase: MemberPhase,
    deadline_millis: Millis,
    inputs: &Inputs,
) -> (RollbackCategory, Option<Millis>) {
    let since = match phase {
        MemberPhase::RolledBack { .. } => return (RollbackCategory::RolledBack, None),
        MemberPhase::Deferred => return (RollbackCategory::Deferred, None),
        // The member could not report while there was no leader.
        MemberPhase::RollingBack { since } => since.max(inputs.leading_since),
        _ if inputs.is_unreachable(name) => return (RollbackCategory::UnassignedUnreachable, None),
        _ => return (RollbackCategory::Unassigned, None),
    };
    let deadline = since + deadline_millis;
    match inputs.reachability(name) {
        Reachability::Unreachable => (RollbackCategory::Deferred, None),
        Reachability::Unknown => (RollbackCategory::AwaitingHeartbeat, None),
        Reachability::Reachable if deadline <= inputs.now => (RollbackCategory::Overdue, None),
        Reachability::Reachable => (RollbackCategory::RollingBack, Some(deadline)),
    }
}

/// Converts an assignment into a rollback. For images, it restores the containers that this rollout changed. For
/// manifests, it refers to the snapshot that the agent stores.
pub(crate) fn convert_to_rollback(spec: &mut RolloutAssignmentSpec, record: &MemberRecord, previous: &PreviousState) {
    if let Some(workload) = &mut spec.workload {
        workload.images.clone_from(&previous.images);
        workload.images.retain(|container, _| record.containers.contains(container));
    }
    if let Some(manifests) = &mut spec.manifests {
        let hash = previous.snapshot.clone().unwrap_or_default();
        let health_check_exprs = std::mem::take(&mut manifests.health_check_exprs);
        let fields = manifests.fields.take();
        *manifests = AssignedManifests { hash, health_check_exprs, fields, ..AssignedManifests::default() }.into();
    }
}

/// Returns whether a report proves that the member runs its previous state and is at least as healthy as before, based
/// on the workload's status for the current generation.
pub(crate) fn proves_rollback(
    record: &MemberRecord,
    assignment: &RolloutAssignmentSpec,
    report: &RolloutAssignmentStatus,
    accepted: Option<&crds::Revision>,
) -> bool {
    let Some(previous) = &record.previous else { return false };
    let as_healthy = match report.outcome {
        ReportOutcome::Healthy => true,
        // An error is also reported as `Progressing`.
        ReportOutcome::Progressing | ReportOutcome::ManualPodDeletion => {
            !previous.healthy && report.applied_hash.is_some()
        }
        // The workload that a deleted rollout had updated no longer exists.
        ReportOutcome::WorkloadMissing => return record.inherited.is_some() && report.workload.is_none(),
        _ => false,
    };
    // A member that never had the accepted revision gets it next, also for its retained objects.
    let had_revisions = [record.healthy_revision.as_ref(), record.previous_healthy_revision.as_ref()];
    let catches_up = accepted.is_some() && !had_revisions.contains(&accepted);
    // Once a member was healthy after an update, every outdated pod runs a rejected revision. An unhealthy previous
    // state may never replace those pods.
    let runs_rejected_pods = report.workload.as_ref().is_some_and(|workload| {
        (record.replaced_previous && workload.outdated_pods)
            || workload.retained.as_ref().is_some_and(|retained| retained.runs_rejected_revision && !catches_up)
    });
    as_healthy && !runs_rejected_pods && confirms_applied(assignment, report)
}

/// Returns the members on which a rollback from the latest run cannot remove its revision, because their previous state
/// is that revision (rule 30). For example, a user applied it by hand first, or renamed an updated member.
pub(crate) fn members_without_known_good<'a>(state: &'a RolloutState, inputs: &'a Inputs) -> Vec<&'a String> {
    // A revert rejects no revision, and the next run updates these members.
    let Some(run) = state.run().filter(|run| !run.failure.reverted) else { return Vec::new() };
    let keeps_revision = |(name, record): &(&String, &MemberRecord)| {
        let is_revision = |previous: &PreviousState| {
            previous.matched_revision.as_ref() == Some(&run.revision)
                || inputs.runs_revision(run, name, &previous.images)
        };
        record.run == run.number
            && record.phase.is_rollback_assigned()
            && record.previous.as_ref().is_some_and(is_revision)
            // With overrides, a new revision may leave a member at the content of the accepted one.
            && record.accepted_hash != Some(inputs.content_for(&run.payload, name).hash())
            && inputs.has_agent(name)
    };
    let mut names: Vec<_> = state.members.iter().filter(keeps_revision).map(|(name, _)| name).collect();
    if run.is_rolled_back() && !run.orphaned_clusters.is_empty() {
        let is_orphan = |(name, member): &(&String, &MemberInfo)| {
            let is_unchanged = state.members.get(*name).is_none_or(|record| record.updated == UpdateStatus::No);
            // A member with the same ID that was bound before the update is a clone. If the new member was updated,
            // `keeps_revision` has checked its previous state, but not for the revision of a superseded run.
            let updated_at = run.orphaned_clusters.get(&member.binding.cluster_id);
            updated_at.is_some_and(|at| *at < member.binding.serial && (is_unchanged || *at < run.started_at))
        };
        names.extend(inputs.members.iter().filter(is_orphan).map(|(name, _)| name));
        names.sort_unstable();
        names.dedup();
    }
    names
}
