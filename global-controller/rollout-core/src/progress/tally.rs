//! Groups and counts the members of a [`Campaign`] (the latest run or the catch-up) by their progress. The result is a
//! [`Tally`], which covers the members in started waves.
//!
//! Decisions, waiting reasons and the status all read the same tally, so they cannot disagree. The tally is updated
//! incrementally, one member at a time.

use crds::{FailureTolerance, ReportOutcome};

use super::reports::current_report;
use crate::common::format;
use crate::common::member_groups::MemberGroups;
use crate::model::stability::{Instability, MAX_POD_FAILURES};
use crate::{
    Campaign, FailureRules, Inputs, Map, MemberPhase, MemberRecord, Millis, Outage, Reachability, RollbackCheck, Run,
    RunPhase,
};

/// How long a member's report may take to arrive after its first heartbeat. Equal to the unreachable timeout.
const REPORT_GRACE_MILLIS: Millis = 15_000;

/// The category of a member in a started wave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MemberCategory {
    /// The member is healthy and reachable. Only these members count as evidence for advancing a step.
    Healthy,
    /// The member is reachable and has been observed, but has not been assigned the revision yet.
    Ready,
    /// The member has no `Observe` assignment yet, or one with outdated values.
    NotRequested,
    /// The member has an `Observe` assignment and has not reported yet.
    Observing,
    /// The member lacks the workload or one of its containers.
    WorkloadMissing,
    /// The member was not assigned the revision, and a placeholder in a query has no value for it.
    PlaceholderUnresolved,
    /// The member's API server rejected the change.
    Rejected,
    /// Argo CD or Flux reverts the workload to the state in Git. No deadline applies.
    ManagedByGitOps,
    /// The member was healthy and has become unhealthy.
    Unhealthy,
    /// The member exceeded its progress deadline, by the controller's clock or its agent's, or another field manager
    /// keeps changing its workload. With automatic rollback, this category and `UnhealthyTooLong` count as failures.
    Overdue,
    /// The member has been unhealthy for too long.
    UnhealthyTooLong,
    /// The member failed and is rolling back, within its deadline.
    RollingBack,
    /// The member failed and was assigned a rollback. It has rolled back, is unreachable, or exceeded its deadline.
    RollbackEnded,
    /// The member is rolling back from an earlier run, within its deadline. That rollback must finish first.
    EarlierRollback,
    /// The member is applying the revision, within its deadline.
    Applying,
    /// The member was assigned the revision, but old pods must be deleted manually first. No deadline applies.
    AwaitingPodDeletion,
    /// The member was assigned the revision and is unreachable.
    UnreachableAssigned,
    /// The member was not assigned the revision and is unreachable.
    UnreachableUnassigned,
    /// The member is cordoned and was not assigned the revision. It counts against no budget and blocks no step.
    Cordoned,
    /// The member is reachable but was not assigned the revision because its agent is too old.
    AgentTooOld,
    /// The member is reachable but was not assigned the revision because a variable has no usable value for it.
    VariableUnresolved,
    /// The member is reachable, and waits for a deployment window or the end of a freeze. No deadline applies.
    WindowClosed,
    /// The member is reachable, and a policy blocks its update until the policy or the rollout is corrected.
    PolicyHeld,
    /// A new leader has not received a heartbeat from the member yet.
    AwaitingHeartbeat,
}

/// The members in a campaign's started waves, each in exactly one category.
#[derive(Clone, Debug)]
pub(crate) struct Tally {
    /// The members by category, in plan order.
    pub groups: MemberGroups<MemberCategory>,
    /// What each member contributes to the counters, by position.
    member_flags: Vec<CounterFlags>,
    /// The counters of each stage of the run.
    stages: Vec<StageCounts>,
    key: TallyKey,
    /// The number of members that were assigned the revision.
    pub assigned: usize,
    /// The number of assigned members that are neither healthy nor unreachable. After the run ends, this excludes
    /// members with unrepaired drift and members that need manual pod deletion again.
    pub updating: usize,
    /// The number of unreachable members that were updating when last seen.
    pub unreachable_updating: usize,
    /// The number of members that were healthy in a finished run and need manual pod deletion again. No update is in
    /// progress on them, so nothing waits for them.
    awaiting_pod_deletion_again: usize,
}

/// The numbers of one stage's members in started waves, as defined for the whole [`Tally`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StageCounts {
    pub assigned: usize,
    pub updating: usize,
    pub unreachable_updating: usize,
    pub healthy: usize,
    pub ready: usize,
    pub failed: usize,
    pub blocked_by_policy: usize,
}

impl StageCounts {
    /// Adds a member to the counters, or with a `sign` of -1 removes it.
    fn add(&mut self, flags: CounterFlags, sign: isize) {
        for (counter, applies) in [
            (&mut self.assigned, flags.assigned),
            (&mut self.updating, flags.updating),
            (&mut self.unreachable_updating, flags.unreachable_updating),
            (&mut self.healthy, flags.category == Some(MemberCategory::Healthy)),
            (
                &mut self.blocked_by_policy,
                matches!(flags.category, Some(MemberCategory::WindowClosed | MemberCategory::PolicyHeld)),
            ),
            (&mut self.ready, flags.category == Some(MemberCategory::Ready)),
            (
                &mut self.failed,
                matches!(flags.category, Some(MemberCategory::RollingBack | MemberCategory::RollbackEnded)),
            ),
        ] {
            *counter = counter.saturating_add_signed(sign * isize::from(applies));
        }
    }
}

/// The counters that a member contributes to.
#[derive(Clone, Copy, Debug, Default)]
// Each flag feeds a separate counter.
#[allow(clippy::struct_excessive_bools)]
struct CounterFlags {
    stage: usize,
    category: Option<MemberCategory>,
    assigned: bool,
    updating: bool,
    unreachable_updating: bool,
    awaits_pod_deletion_again: bool,
}

/// The properties of a run that member categories depend on. If they change, the tally must be rebuilt.
#[derive(Clone, Debug, PartialEq)]
struct TallyKey {
    number: i64,
    is_finished: bool,
    has_succeeded: bool,
    /// The user who expedited the run, while it is progressing.
    expedited_by: Option<String>,
    rules: FailureRules,
    leading_since: Millis,
}

impl TallyKey {
    fn of(run: &Run, inputs: &Inputs) -> Self {
        Self {
            number: run.number,
            is_finished: run.is_finished(),
            has_succeeded: run.phase == RunPhase::Succeeded,
            expedited_by: run.expedited_by.clone().filter(|_| run.is_progressing()),
            rules: run.strategy.failure_rules,
            leading_since: inputs.leading_since,
        }
    }
}

impl Tally {
    /// Builds the tally from all members in the started waves.
    pub fn of(campaign: &Campaign, records: &Map<MemberRecord>, inputs: &Inputs) -> Self {
        let mut tally = Self {
            groups: MemberGroups::new(&campaign.members, campaign.wave_end),
            member_flags: vec![CounterFlags::default(); campaign.started_members().len()],
            stages: vec![StageCounts::default(); campaign.run.stages.len()],
            key: TallyKey::of(&campaign.run, inputs),
            assigned: 0,
            updating: 0,
            unreachable_updating: 0,
            awaiting_pod_deletion_again: 0,
        };
        for (position, name) in campaign.started_members().iter().enumerate() {
            tally.update_member(position, name, &campaign.run, records, inputs);
        }
        tally
    }

    /// Returns whether the tally still matches the campaign, so that only members with a changed record or report need
    /// to be refreshed.
    pub fn is_valid_for(&self, campaign: &Campaign, inputs: &Inputs) -> bool {
        self.groups.is_valid_for(&campaign.members, campaign.wave_end)
            && self.key == TallyKey::of(&campaign.run, inputs)
    }

    /// Recategorizes one member.
    pub fn refresh_member(&mut self, name: &str, run: &Run, records: &Map<MemberRecord>, inputs: &Inputs) {
        if let Some(position) = self.groups.position(name) {
            self.update_member(position, name, run, records, inputs);
        }
    }

    fn update_member(&mut self, position: usize, name: &str, run: &Run, records: &Map<MemberRecord>, inputs: &Inputs) {
        let default_record = MemberRecord::new(run.number);
        let (category, flags, due) = categorize_member(run, name, records.get(name).unwrap_or(&default_record), inputs);
        let (category, edge) = apply_policies(category, run, name, records.get(name), inputs);
        self.groups.set(position, Some(category), due.into_iter().chain(edge).min());
        let flags =
            CounterFlags { stage: inputs.stage_of(run, name, records.get(name)), category: Some(category), ..flags };
        let Some(before) = self.member_flags.get_mut(position).map(|stored| std::mem::replace(stored, flags)) else {
            return;
        };
        for (flags, sign) in [(before, -1), (flags, 1)] {
            if let Some(counts) = self.stages.get_mut(flags.stage) {
                counts.add(flags, sign);
            }
        }
        let adjust = |total: usize, before: bool, now: bool| total + usize::from(now) - usize::from(before);
        self.assigned = adjust(self.assigned, before.assigned, flags.assigned);
        self.updating = adjust(self.updating, before.updating, flags.updating);
        self.unreachable_updating =
            adjust(self.unreachable_updating, before.unreachable_updating, flags.unreachable_updating);
        self.awaiting_pod_deletion_again =
            adjust(self.awaiting_pod_deletion_again, before.awaits_pod_deletion_again, flags.awaits_pod_deletion_again);
    }

    /// Returns the number of members in a category.
    pub fn count(&self, category: MemberCategory) -> usize {
        self.groups.count(category)
    }

    /// Returns the counters of the stage with this index.
    pub fn stage(&self, index: usize) -> StageCounts {
        self.stages.get(index).copied().unwrap_or_default()
    }

    /// Returns the members of one stage in a category, in plan order.
    pub fn in_stage(&self, index: usize, category: MemberCategory) -> impl Iterator<Item = &String> {
        let stage_of = |name: &str| Some(self.member_flags.get(self.groups.position(name)?)?.stage);
        self.groups.in_category(category).filter(move |name| self.stages.len() == 1 || stage_of(name) == Some(index))
    }

    /// Returns the number of healthy members that are evidence for the current step: those of its stage. An
    /// `approvalBefore`, an empty stage and a restoring run have no members of their own, so all stages count.
    pub fn evidence(&self, run: &Run) -> usize {
        if run.restoring || run.step_number() == 0 || run.stage().members == 0 {
            self.count(MemberCategory::Healthy)
        } else {
            self.stage(run.stage_index).healthy
        }
    }

    /// Returns the position and name of the next member, at or after `from`, that may need an `Observe` assignment.
    pub fn next_to_observe(&self, from: usize) -> Option<(usize, String)> {
        let categories = [
            MemberCategory::NotRequested,
            MemberCategory::WorkloadMissing,
            MemberCategory::Rejected,
            MemberCategory::ManagedByGitOps,
            MemberCategory::UnreachableAssigned,
            MemberCategory::UnreachableUnassigned,
            MemberCategory::Cordoned,
            MemberCategory::AgentTooOld,
            MemberCategory::AwaitingHeartbeat,
            MemberCategory::EarlierRollback,
        ];
        self.groups.next_in(&categories, from)
    }

    /// Returns whether a member problem or an empty stage blocks all further updates.
    pub fn blocks_progress(&self, run: &Run) -> bool {
        let blocking = [
            MemberCategory::PlaceholderUnresolved,
            MemberCategory::WorkloadMissing,
            MemberCategory::Rejected,
            MemberCategory::ManagedByGitOps,
            MemberCategory::Unhealthy,
            MemberCategory::Overdue,
            MemberCategory::UnhealthyTooLong,
        ];
        matches!(run.rollback_check, RollbackCheck::Rejected { .. })
            || run.empty_stage().is_some()
            || blocking.iter().any(|category| self.count(*category) > 0)
            || self.count(MemberCategory::UnreachableAssigned) > run.limits.unreachable
    }

    /// Returns the number of failed members that were assigned a rollback, finished or not.
    pub fn rollback_count(&self) -> usize {
        self.count(MemberCategory::RollingBack) + self.count(MemberCategory::RollbackEnded)
    }

    /// Returns the number of unreachable members. A step proceeds without them if they fit within `maxUnreachable`.
    pub fn unreachable_count(&self) -> usize {
        self.count(MemberCategory::UnreachableAssigned) + self.count(MemberCategory::UnreachableUnassigned)
    }

    /// Returns the number of members outside the current stage that a policy blocks. They are catching up, so a step
    /// proceeds without them.
    pub fn deferred_by_policy(&self, run: &Run) -> usize {
        self.count(MemberCategory::WindowClosed) + self.count(MemberCategory::PolicyHeld)
            - self.stage(run.stage_index).blocked_by_policy
    }

    /// Returns how many more members of a stage may be assigned the revision.
    ///
    /// The first member to receive manifests is updated alone, because it runs the rollback check for the others. With
    /// `Strict`, the number of updating members is limited to the remaining failure budget plus the one failure that
    /// ends the run. Unreachable members count toward that limit because their next report may be a failure.
    pub fn capacity(&self, run: &Run, index: usize) -> usize {
        let (stage, counts) = (run.stage_at(index), self.stage(index));
        let is_first =
            run.rollback_check == RollbackCheck::Pending && run.payload.workload().is_none() && run.is_progressing();
        let capacity = if is_first {
            1_usize.saturating_sub(self.updating)
        } else if run.is_restoring() {
            let limit = run.strategy.failure_rules.rollback_concurrency.resolve_ceil(self.member_flags.len());
            limit.max(1).saturating_sub(self.updating)
        } else {
            stage.concurrency_limit.saturating_sub(counts.updating)
        };
        match run.strategy.failure_rules.tolerance {
            FailureTolerance::Soft => capacity,
            FailureTolerance::Strict => {
                let possibly_failed = stage.failures + counts.updating + counts.unreachable_updating;
                capacity.min((stage.failure_limit + 1).saturating_sub(possibly_failed))
            }
        }
    }

    /// Returns whether a stage has a ready member and the capacity to update it.
    pub fn can_update(&self, run: &Run, index: usize) -> bool {
        self.stage(index).ready > 0 && self.capacity(run, index) > 0
    }

    /// Returns whether no reachable member in the started waves is still updating or rolling back.
    pub fn is_settled(&self) -> bool {
        let in_progress = [
            MemberCategory::Applying,
            MemberCategory::Overdue,
            MemberCategory::Rejected,
            MemberCategory::RollingBack,
            MemberCategory::EarlierRollback,
        ];
        let unassigned = [
            MemberCategory::Ready,
            MemberCategory::NotRequested,
            MemberCategory::Observing,
            MemberCategory::AwaitingHeartbeat,
        ];
        let settled = self.count(MemberCategory::AwaitingPodDeletion) == self.awaiting_pod_deletion_again;
        settled && in_progress.iter().chain(&unassigned).all(|category| self.count(*category) == 0)
    }
}

/// Returns a member's category, the counters it contributes to, and the time at which the category changes without new
/// input.
fn categorize_member(
    run: &Run,
    name: &str,
    record: &MemberRecord,
    inputs: &Inputs,
) -> (MemberCategory, CounterFlags, Option<Millis>) {
    let (now, phase) = (inputs.now, run.phase_of(record));
    if phase.is_rollback_assigned() {
        let (category, due) = rollback_category(run, name, phase, inputs);
        return (category, CounterFlags::default(), due);
    }
    if let Some(deadline) = earlier_rollback_deadline(run, name, record, inputs).filter(|deadline| *deadline > now) {
        return match inputs.reachability(name) {
            Reachability::Unreachable => (MemberCategory::UnreachableUnassigned, CounterFlags::default(), None),
            Reachability::Unknown => (MemberCategory::AwaitingHeartbeat, CounterFlags::default(), None),
            Reachability::Reachable => (MemberCategory::EarlierRollback, CounterFlags::default(), Some(deadline)),
        };
    }
    if inputs.is_blocked_by_cordon(name, phase) {
        return (MemberCategory::Cordoned, CounterFlags::default(), None);
    }
    let (unreachable, is_idle) = (inputs.is_unreachable(name), is_idle_after_run(run, phase, record));
    let flags = CounterFlags {
        assigned: phase.is_assigned(),
        updating: phase.is_updating() && !unreachable && !is_idle,
        unreachable_updating: phase.is_updating() && unreachable,
        ..CounterFlags::default()
    };
    match inputs.reachability(name) {
        // A member that has not uploaded its assignments may also have been assigned the revision.
        Reachability::Unreachable if phase.is_assigned() || !inputs.has_uploaded(name) => {
            return (MemberCategory::UnreachableAssigned, flags, None);
        }
        Reachability::Unreachable => return (MemberCategory::UnreachableUnassigned, flags, None),
        Reachability::Unknown => return (MemberCategory::AwaitingHeartbeat, flags, None),
        Reachability::Reachable if !phase.is_assigned() && inputs.is_agent_too_old(run, name) => {
            return (MemberCategory::AgentTooOld, flags, None);
        }
        Reachability::Reachable if !phase.is_assigned() && lacks_variable(run, name, Some(record), inputs) => {
            return (MemberCategory::VariableUnresolved, flags, None);
        }
        Reachability::Reachable if phase == MemberPhase::Observing && inputs.has_outdated_observation(run, name) => {
            return (MemberCategory::NotRequested, flags, None);
        }
        Reachability::Reachable => {}
    }
    let outcome = current_report(run, name, phase, inputs).map(|(_, report)| report.outcome);
    // A member without the workload has nothing that could fail or roll back.
    let fails_at = fails_at(run, phase, record, (outcome, inputs.leading_since));
    let fails_at = fails_at.filter(|_| outcome != Some(ReportOutcome::WorkloadMissing));
    let has_failed = fails_at.is_some_and(|at| at <= now);
    let ready_at = record.ready_since.filter(|_| phase.is_updating());
    let ready_at = ready_at.map(|since| since + run.strategy.failure_rules.min_ready_millis()).filter(|at| *at > now);
    let due = fails_at.filter(|_| !has_failed).into_iter().chain(ready_at).min();
    let category = match (phase, outcome) {
        (MemberPhase::Healthy { .. }, _) => MemberCategory::Healthy,
        (_, Some(ReportOutcome::WorkloadMissing)) => MemberCategory::WorkloadMissing,
        (MemberPhase::Applying { .. }, _) if has_failed => MemberCategory::Overdue,
        (MemberPhase::Unhealthy { .. }, _) if has_failed => MemberCategory::UnhealthyTooLong,
        (_, Some(ReportOutcome::Rejected)) => MemberCategory::Rejected,
        (_, Some(ReportOutcome::ManagedByGitOps)) => MemberCategory::ManagedByGitOps,
        (MemberPhase::Applying { .. } | MemberPhase::Unhealthy { .. }, Some(ReportOutcome::ManualPodDeletion)) => {
            return (
                MemberCategory::AwaitingPodDeletion,
                CounterFlags { awaits_pod_deletion_again: is_idle, ..flags },
                due,
            );
        }
        (MemberPhase::Unhealthy { .. }, _) if record.ready_since.is_none() => MemberCategory::Unhealthy,
        (MemberPhase::Applying { .. } | MemberPhase::Unhealthy { .. }, _) => MemberCategory::Applying,
        (MemberPhase::Observing, _) if run.find_unresolved(name, Some(record), inputs).is_some() => {
            MemberCategory::PlaceholderUnresolved
        }
        (MemberPhase::Observing, Some(ReportOutcome::Observed)) => MemberCategory::Ready,
        (MemberPhase::Observing, _) => MemberCategory::Observing,
        _ => MemberCategory::NotRequested,
    };
    (category, flags, due)
}

/// Returns a member's category under its policies, and the next time at which one of their windows opens or closes.
fn apply_policies(
    category: MemberCategory,
    run: &Run,
    name: &str,
    record: Option<&MemberRecord>,
    inputs: &Inputs,
) -> (MemberCategory, Option<Millis>) {
    if inputs.hub.policies.is_empty() || record.is_some_and(|record| !run.phase_of(record).is_pending()) {
        return (category, None);
    }
    let is_unobserved = matches!(category, MemberCategory::NotRequested | MemberCategory::Observing);
    let is_next = category == MemberCategory::Ready
        || (is_unobserved && !run.may_revert(record))
        || (inputs.is_reachable(name) && record.is_some_and(|record| inputs.is_withheld(run, name, record)));
    let category = match is_next.then(|| inputs.policy_block(run, name, record)).flatten() {
        Some(block) if block.is_hold() => MemberCategory::PolicyHeld,
        Some(_) => MemberCategory::WindowClosed,
        None => category,
    };
    (category, inputs.next_policy_edge(run, name))
}

/// Returns whether a member waits for the value of a variable. A member that failed in the run only rolls back.
pub(crate) fn lacks_variable(run: &Run, name: &str, record: Option<&MemberRecord>, inputs: &Inputs) -> bool {
    record.is_none_or(|record| record.failed_in != run.number)
        && inputs.find_variable_problem(&run.payload, name).is_some()
}

fn rollback_category(run: &Run, name: &str, phase: MemberPhase, inputs: &Inputs) -> (MemberCategory, Option<Millis>) {
    let MemberPhase::RollingBack { since } = phase else { return (MemberCategory::RollbackEnded, None) };
    let deadline = since.max(inputs.leading_since) + run.strategy.failure_rules.deadline_millis();
    if deadline > inputs.now && !inputs.is_unreachable(name) {
        (MemberCategory::RollingBack, Some(deadline))
    } else {
        (MemberCategory::RollbackEnded, None)
    }
}

/// Returns whether a member was healthy in a finished run and now has unrepaired drift or needs manual pod deletion
/// again. No update is in progress on such a member.
fn is_idle_after_run(run: &Run, phase: MemberPhase, record: &MemberRecord) -> bool {
    run.is_finished()
        && (record.drifted || record.awaits_pod_deletion)
        && matches!(phase, MemberPhase::Unhealthy { .. })
}

/// Returns the time until which an earlier run's rollback blocks new assignments to a member. The block lasts
/// indefinitely while the member is not reachable.
///
/// A new assignment would replace the rollback and leave the member on the revision that it was meant to leave.
pub(crate) fn earlier_rollback_deadline(
    run: &Run,
    name: &str,
    record: &MemberRecord,
    inputs: &Inputs,
) -> Option<Millis> {
    match record.phase {
        _ if record.run == run.number || !record.phase.has_pending_rollback() => None,
        MemberPhase::RollingBack { since } if inputs.is_reachable(name) => {
            Some(since.max(inputs.leading_since) + run.strategy.failure_rules.deadline_millis())
        }
        _ => Some(Millis::MAX),
    }
}

/// Returns the time at which a member fails unless it becomes healthy first.
///
/// A member that was unreachable, or whose report an earlier leader may have missed, gets extra time for its report to
/// arrive. A member that has never reported gets its full deadline. A member fails immediately if its agent rolled back
/// on its own or another field manager keeps changing its workload. A member that needs manual pod deletion never times
/// out.
fn fails_at(
    run: &Run,
    phase: MemberPhase,
    record: &MemberRecord,
    (outcome, leading_since): (Option<ReportOutcome>, Millis),
) -> Option<Millis> {
    let at = match phase {
        // After the run ends, only members that were never healthy in it can fail.
        MemberPhase::Unhealthy { .. } if run.is_finished() || record.ready_since.is_some() => return None,
        MemberPhase::Applying { .. } if run.is_finished() && run.phase != RunPhase::Succeeded => return None,
        MemberPhase::Applying { since } if outcome.is_some_and(is_terminal_failure) => return Some(since),
        MemberPhase::Applying { since } | MemberPhase::Unhealthy { since } if record.stability.is_crash_looping => {
            since
        }
        _ if matches!(outcome, Some(ReportOutcome::ManualPodDeletion | ReportOutcome::ManagedByGitOps)) => return None,
        // The report that ends the wait for manual pod deletion has not been recorded yet.
        _ if record.awaits_pod_deletion && outcome.is_some() => return None,
        MemberPhase::Applying { since } => {
            let started_at = if outcome.is_some() { since } else { since.max(leading_since) };
            started_at + run.strategy.failure_rules.deadline_millis()
        }
        MemberPhase::Unhealthy { since } => unhealthy_until(since, record, &run.strategy.failure_rules),
        _ => return None,
    };
    match record.outage {
        Outage::None => Some(at.max(leading_since + REPORT_GRACE_MILLIS)),
        Outage::Ongoing | Outage::Withheld => None,
        Outage::Ended { at: reconnected_at } => Some(at.max(reconnected_at.max(leading_since) + REPORT_GRACE_MILLIS)),
    }
}

/// Returns the time at which a member that has been unhealthy since `since` fails (rule 28).
fn unhealthy_until(since: Millis, record: &MemberRecord, rules: &FailureRules) -> Millis {
    let (deadline, grace_period) = (rules.deadline_millis(), rules.unhealthy_grace_period_seconds * 1000);
    match record.stability.instability() {
        Instability::Flapping => since,
        Instability::Disrupted => since + deadline,
        // Pods that alternate between failing and starting must not extend the wait without end.
        Instability::Failing(failing_since) => {
            (failing_since.unwrap_or(since).max(since) + grace_period).min(since + deadline.max(grace_period))
        }
    }
}

/// Describes why a member that was healthy has failed, as a phrase that follows "was": "unhealthy for 60s".
pub(crate) fn describe_unhealthy(record: Option<&MemberRecord>, rules: &FailureRules) -> String {
    match record.map(|record| record.stability.instability()) {
        _ if record.is_some_and(|record| record.stability.is_crash_looping) => "crashing repeatedly".to_owned(),
        Some(Instability::Flapping) => format!("unstable, with {MAX_POD_FAILURES} recent pod failures"),
        Some(Instability::Disrupted) => format!("disrupted for {}", format::duration(rules.progress_deadline_seconds)),
        _ => format!("unhealthy for {}", format::duration(rules.unhealthy_grace_period_seconds)),
    }
}

/// Returns the time at which a member fails unless it becomes healthy first, based on its current report.
pub(crate) fn progress_deadline(run: &Run, name: &str, record: &MemberRecord, inputs: &Inputs) -> Option<Millis> {
    let phase = run.phase_of(record);
    let outcome = current_report(run, name, phase, inputs).map(|(_, report)| report.outcome);
    fails_at(run, phase, record, (outcome, inputs.leading_since))
}

/// Returns whether the outcome means that the agent has stopped trying to make the member healthy.
fn is_terminal_failure(outcome: ReportOutcome) -> bool {
    matches!(outcome, ReportOutcome::Reverted | ReportOutcome::Contended | ReportOutcome::HookFailed)
}
