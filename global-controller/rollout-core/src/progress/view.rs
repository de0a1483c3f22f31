//! Read-only views of a rollout and of one of its runs, from which holds, alerts and the status are derived.

use std::collections::BTreeSet;

use super::category::Category;
use super::reports::{MemberProblem, current_report, member_problem, rollback_problems};
use super::rollback::RollbackCategory;
use super::tally::{Group, StageCounts, Tally};
use crate::common::{MemberName, ShortList};
use crate::model::{
    CatchUp, ContentId, Inputs, MemberPhase, NoOpCheck, RollbackCheck, RolloutState, Run, RunPhase, Weight,
};
use crate::planning::untested::retested_content;

/// A rollout's state and inputs, with the tally of its members.
#[derive(Clone, Copy)]
pub(crate) struct RolloutView<'a> {
    pub state: &'a RolloutState,
    pub inputs: &'a Inputs,
    pub tally: &'a Tally,
    /// Whether the view is for a decision, which has already synced the plan and uses only the messages of holds.
    pub is_for_decision: bool,
}

/// The members that one run is responsible for.
#[derive(Clone, Copy)]
pub(crate) struct RunView<'a> {
    pub run: &'a Run,
    pub rollout: RolloutView<'a>,
}

impl<'a> RolloutView<'a> {
    pub fn new(state: &'a RolloutState, inputs: &'a Inputs, tally: &'a Tally) -> Self {
        Self { state, inputs, tally, is_for_decision: false }
    }

    /// Narrows the view to one run.
    pub fn of(self, run: &'a Run) -> RunView<'a> {
        RunView { run, rollout: self }
    }

    /// Returns the first members of a group.
    pub fn names(&self, group: Group) -> ShortList<MemberName> {
        let first = self.tally.members(group).take(ShortList::<MemberName>::MAX_ITEMS).cloned().collect();
        ShortList { first, total: self.tally.count(group) }
    }

    /// Returns the number of members in any of these rollback categories.
    pub fn count_rollbacks(&self, categories: &[RollbackCategory]) -> usize {
        categories.iter().map(|category| self.tally.count(Group::Rollback(*category))).sum()
    }

    /// Returns the members in any of these rollback categories.
    pub fn rollbacks<'c>(
        &self,
        categories: &'c [RollbackCategory],
    ) -> impl Iterator<Item = (RollbackCategory, &'a MemberName)> + use<'a, 'c> {
        let tally = self.tally;
        categories.iter().flat_map(move |one| tally.members(Group::Rollback(*one)).map(move |name| (*one, name)))
    }

    /// Returns the number of members that have a rejected revision, are rolling back or have just done so.
    pub fn rollback_total(&self) -> usize {
        self.count_rollbacks(&RollbackCategory::IN_PROGRESS)
            + self.count_rollbacks(&RollbackCategory::REMAINING)
            + self.count_rollbacks(&[RollbackCategory::RolledBack])
    }

    /// Returns the first members in a rollback category, with their latest reports.
    pub fn rollback_problems(&self, category: RollbackCategory) -> ShortList<MemberProblem> {
        let ShortList { first, total } = self.names(Group::Rollback(category));
        ShortList { first: rollback_problems(&first, self.inputs), total }
    }

    /// Lists `total` members that are progressing normally. A decision emits no Event about them, and listing them would dominate
    /// its cost, so it gets only their count.
    pub fn list_unless_deciding<T>(&self, total: usize, list: impl FnOnce() -> ShortList<T>) -> ShortList<T> {
        if self.is_for_decision { ShortList { first: Vec::new(), total } } else { list() }
    }
}

impl<'a> RunView<'a> {
    /// Returns the number of members in a category.
    pub fn count(&self, category: Category) -> usize {
        self.rollout.tally.count(Group::Progress(self.run.id, category))
    }

    /// Returns the members in a category, in plan order.
    pub fn members(&self, category: Category) -> impl Iterator<Item = &'a MemberName> + use<'a> {
        self.rollout.tally.members(Group::Progress(self.run.id, category))
    }

    /// Returns the members of one stage in a category, in plan order.
    pub fn in_stage(&self, index: usize, category: Category) -> impl Iterator<Item = &'a MemberName> + use<'a> {
        let tally = self.rollout.tally;
        let has_one_stage = self.run.stages.len() == 1;
        self.members(category).filter(move |name| {
            has_one_stage || tally.progress_of(name).is_some_and(|progress| progress.stage == index)
        })
    }

    /// Returns the category of a member, if the run is responsible for it.
    pub fn category_of(&self, name: &MemberName) -> Option<Category> {
        let progress = self.rollout.tally.progress_of(name)?;
        (progress.run == self.run.id).then_some(progress.category)
    }

    /// Returns the members that have fallen behind their wave, in plan order (rule 93).
    pub fn delayed(&self) -> impl Iterator<Item = &'a MemberName> + use<'a> {
        self.rollout.tally.members(Group::Delayed(self.run.id))
    }

    /// Returns the members whose catch-up is in this state, in plan order (rule 35).
    pub fn catching_up(&self, state: CatchUp) -> impl Iterator<Item = &'a MemberName> + use<'a> {
        self.rollout.tally.members(Group::CatchUp(self.run.id, state))
    }

    /// Returns the first members in a category.
    pub fn names(&self, category: Category) -> ShortList<MemberName> {
        self.rollout.names(Group::Progress(self.run.id, category))
    }

    /// Returns the first members in a category, with their latest reports.
    pub fn problems(&self, category: Category) -> ShortList<MemberProblem> {
        let ShortList { first, total } = self.names(category);
        if matches!(category, Category::RollingBack | Category::EarlierRollback) {
            return ShortList { first: rollback_problems(&first, self.rollout.inputs), total };
        }
        ShortList { first: first.iter().map(|name| self.problem_of(name)).collect(), total }
    }

    /// Returns whether a later stage than that of a member has passed a pause (rule 83).
    pub fn is_outweighed(&self, name: &MemberName) -> bool {
        // A catch-up that fails rolls back only its own member, so no other stage speaks against that.
        let progress = self.rollout.tally.progress_of(name).filter(|progress| progress.catch_up.is_none());
        progress.is_some_and(|progress| self.run.has_later_evidence(progress.stage))
    }

    /// Like [`Self::problems`], without the members that a later stage outweighs.
    pub fn decisive_problems(&self, category: Category) -> ShortList<MemberProblem> {
        // If no stage after the first has passed a pause, no member is outweighed, and the tally has the total.
        if !self.run.has_later_pass(0) {
            return self.problems(category);
        }
        let ShortList { first, total } = self.members(category).filter(|name| !self.is_outweighed(name)).collect();
        ShortList { first: first.into_iter().map(|name| self.problem_of(name)).collect(), total }
    }

    /// Returns a member with its agent's report on its assignment in the run.
    pub fn problem_of(&self, name: &MemberName) -> MemberProblem {
        let phase = self.rollout.state.phase_in(self.run, name);
        member_problem(name, current_report(self.run, name, phase, self.rollout.inputs).map(|(_, report)| report))
    }

    /// Returns the counters of the stage with this index.
    pub fn stage(&self, index: usize) -> StageCounts {
        self.rollout.tally.counts(self.run.id, index)
    }

    /// Returns the counters of all stages together.
    pub fn total(&self) -> StageCounts {
        self.stage(Tally::ALL_STAGES)
    }

    /// Returns the members that have neither reached the revision nor failed.
    pub fn pending_members(&self) -> Vec<&'a MemberName> {
        let others = self.rollout.tally.unhealthy_members(self.run.id);
        let pending = others.filter(|(name, category)| {
            let phase = self.rollout.state.phase_in(self.run, name);
            let has_failed = matches!(category, Category::RollingBack | Category::RollbackEnded);
            !has_failed && (phase.is_pending() || phase.is_rollback_assigned())
        });
        pending.map(|(name, _)| name).collect()
    }

    /// Returns the members with unrepaired drift, if this is the latest run and it has succeeded (rule 22). An unreachable
    /// member counts as it last reported.
    pub fn drifted_members(&self) -> Vec<&'a MemberName> {
        let RolloutView { state, tally, .. } = self.rollout;
        if self.run.phase != RunPhase::Succeeded || self.run.number < state.header.runs_started {
            return Vec::new();
        }
        let is_drifted = |name: &&MemberName| {
            let phase = state.phase_in(self.run, name);
            matches!(phase, MemberPhase::Unhealthy { .. } | MemberPhase::RolledBack { .. })
                && state.members.get(*name).is_some_and(|record| record.drifted)
        };
        tally.unhealthy_members(self.run.id).map(|(name, _)| name).filter(is_drifted).collect()
    }

    /// Returns the number of healthy members that are evidence for the current step: those of its stage. An
    /// `approvalBefore` and an empty stage have no members of their own, so all stages count.
    pub fn evidence(&self) -> usize {
        if self.run.step_number() == 0 || self.run.stage().members == 0 {
            return self.total().healthy;
        }
        if !self.run.is_retesting() {
            return self.stage(self.run.stage_index).healthy;
        }
        // If the stage runs again for variants a and b, a healthy member with a is no evidence for b (rule 80).
        let (healthy, others): (Vec<_>, Vec<_>) =
            self.admitted_evidence().partition(|(_, category)| *category == Category::Healthy);
        let proven: BTreeSet<_> = healthy.iter().map(|(content, _)| content).collect();
        let is_complete =
            others.iter().all(|(content, category)| *category == Category::RollbackEnded || proven.contains(content));
        // At the full weight, no further member depends on the evidence.
        if is_complete || self.run.weight() == Weight::FULL { healthy.len() } else { 0 }
    }

    /// Returns the content and the category of each admitted member that the stage runs again for.
    pub fn admitted_evidence(&self) -> impl Iterator<Item = (ContentId, Category)> {
        let RolloutView { state, inputs, tally, .. } = self.rollout;
        self.run.admitted.iter().filter_map(move |name| {
            Some((retested_content(self.run, name, state, inputs)?, tally.progress_of(name)?.category))
        })
    }

    /// Returns how many more members of a stage may be assigned the revision.
    pub fn capacity(&self, index: usize) -> usize {
        let run = self.run;
        if run.is_progressing() && run.no_op_check != NoOpCheck::Off {
            return 0;
        }
        // The first member to receive manifests is updated alone, because it runs the rollback check for the others.
        if run.rollback_check == RollbackCheck::Pending && run.payload.workload().is_none() && run.is_candidate() {
            return 1_usize.saturating_sub(self.total().updating);
        }
        run.stage_at(index).concurrency_limit().saturating_sub(self.stage(index).updating)
    }

    /// Returns whether a member has a problem that can last for long, and that blocks the updates of a run in progress.
    pub fn has_problems(&self) -> bool {
        let lasting = [
            Category::PlaceholderUnresolved,
            Category::PodCanaryUnsupported,
            Category::WorkloadMissing,
            Category::Rejected,
            Category::ManagedByGitOps,
            Category::Undone,
        ];
        lasting.into_iter().any(|category| self.count(category) > 0)
            || self.count(Category::UnreachableAssigned) > self.run.unreachable_limit()
    }

    /// Returns whether a stage has a ready member and the capacity to update it.
    pub fn can_update(&self, index: usize) -> bool {
        self.stage(index).ready > 0 && self.capacity(index) > 0
    }
}
