//! Groups all members of a rollout by how far they are from their [target](crate::target).
//!
//! Decisions and the status read the same [`Tally`], so they cannot disagree. It is updated one member at a time, so the cost
//! of a report does not grow with the fleet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::category::{Category, Progress, assess_progress, next_observation};
use super::cleanup::Cleanup;
use super::rollback::{RollbackCategory, assess_rollback};
use super::upkeep::{Upkeep, assess_upkeep};
use crate::common::{MemberName, RunId, Timestamp};
use crate::model::{CatchUp, Inputs, RolloutState};
use crate::target::{Member, Selection};

/// A set of members. A member is in at most one group of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Group {
    /// The members with this progress toward a run's revision.
    Progress(RunId, Category),
    /// The members that need an `Observe` assignment from a run.
    Unobserved(RunId),
    /// The members that have fallen behind their wave in a run (rule 93).
    Delayed(RunId),
    /// The members whose catch-up with a run is in this state (rule 35).
    CatchUp(RunId, CatchUp),
    /// The members whose deferred deletions for a run are in this state (rule 97).
    Cleanup(RunId, Cleanup),
    /// The members with this progress away from a rejected revision.
    Rollback(RollbackCategory),
    /// The members whose assignment is out of date in this way.
    Upkeep(Upkeep),
}

/// The members of a rollout in their groups. Each group is in plan order, followed by the members outside the plan.
#[derive(Clone, Debug)]
pub(crate) struct Tally {
    plan: Arc<Vec<MemberName>>,
    /// The members outside the plan that have a record, or have not reported since a store loss.
    others: Vec<MemberName>,
    /// The positions of all members, sorted by name.
    by_name: Vec<usize>,
    /// The entry of each position. A position is an index into `plan` followed by `others`.
    entries: Vec<Entry>,
    groups: BTreeMap<Group, BTreeSet<usize>>,
    /// The [`Entry::due`] of each position that has one, earliest first.
    due_times: BTreeSet<(Timestamp, usize)>,
    /// The counters by run and stage index, and under [`Self::ALL_STAGES`].
    stages: BTreeMap<(RunId, usize), StageCounts>,
}

/// What the tally knows about one member.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Entry {
    progress: Option<Progress>,
    rollback: Option<RollbackCategory>,
    upkeep: Option<Upkeep>,
    /// The time at which the member must be examined again without new input.
    due: Option<Timestamp>,
}

/// The numbers of members that a run has admitted in one stage, or in all of them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StageCounts {
    pub total: usize,
    pub assigned: usize,
    /// The members that count against `maxConcurrency`.
    pub updating: usize,
    pub healthy: usize,
    pub ready: usize,
    pub failed: usize,
    pub delayed: usize,
    pub blocked_by_policy: usize,
    pub cleanup_due: usize,
    pub cleanup_started: usize,
    pub cleanup_done: usize,
}

impl StageCounts {
    /// Adds a member to the counters, or with a `sign` of -1 removes it.
    fn add(&mut self, progress: Progress, sign: isize) {
        let category = progress.category;
        for (counter, applies) in [
            (&mut self.total, true),
            (&mut self.assigned, progress.is_assigned),
            (&mut self.updating, progress.is_updating),
            (&mut self.healthy, category == Category::Healthy),
            (&mut self.ready, category == Category::Ready),
            (&mut self.failed, matches!(category, Category::RollingBack | Category::RollbackEnded)),
            (&mut self.delayed, progress.is_delayed),
            (&mut self.blocked_by_policy, matches!(category, Category::WindowClosed | Category::PolicyHeld)),
            (&mut self.cleanup_due, progress.cleanup == Some(Cleanup::Due)),
            (&mut self.cleanup_started, progress.cleanup == Some(Cleanup::Started)),
            (&mut self.cleanup_done, progress.cleanup == Some(Cleanup::Done)),
        ] {
            *counter = counter.saturating_add_signed(sign * isize::from(applies));
        }
    }
}

impl Entry {
    fn of(member: &Member<'_>) -> Self {
        let target = member.target();
        let (progress, progress_due) = assess_progress(member, target).unzip();
        let rollback_due = member.rollback_deadline();
        let due_times = [progress_due.flatten(), rollback_due, next_observation(member)];
        Self {
            progress,
            rollback: assess_rollback(member, target),
            upkeep: assess_upkeep(member, target),
            due: due_times.into_iter().flatten().filter(|at| *at > member.inputs.now).min(),
        }
    }

    fn groups(self) -> impl Iterator<Item = Group> {
        let progress = self.progress.map(|progress| Group::Progress(progress.run, progress.category));
        let unobserved = self.progress.filter(|progress| progress.needs_observe).map(|one| Group::Unobserved(one.run));
        let delayed = self.progress.filter(|progress| progress.is_delayed).map(|one| Group::Delayed(one.run));
        let catch_up = self.progress.and_then(|one| Some(Group::CatchUp(one.run, one.catch_up?)));
        let cleanup = self.progress.and_then(|one| Some(Group::Cleanup(one.run, one.cleanup?)));
        let rollback = self.rollback.map(Group::Rollback);
        [progress, unobserved, delayed, catch_up, cleanup, rollback, self.upkeep.map(Group::Upkeep)]
            .into_iter()
            .flatten()
    }
}

impl Tally {
    /// The index under which the counters of all stages are kept.
    pub const ALL_STAGES: usize = usize::MAX;

    /// Examines all members.
    pub fn of(state: &RolloutState, inputs: &Inputs) -> Self {
        let mut tally = Self {
            plan: Arc::clone(&state.plan),
            others: Vec::new(),
            by_name: Vec::new(),
            entries: Vec::new(),
            groups: BTreeMap::new(),
            due_times: BTreeSet::new(),
            stages: BTreeMap::new(),
        };
        // The plan is indexed first, so that `position` finds the members outside it.
        tally.index_names();
        let mut others: BTreeSet<&MemberName> = state.members.keys().collect();
        // After a store loss, a selected member without a record may still have a rejected revision (rule 42).
        if state.header.has_lost_store {
            let silent = inputs.members.iter().filter(|(_, info)| !info.uploaded).map(|(name, _)| name);
            others.extend(silent.filter(|name| state.is_unreported(name, inputs)));
        }
        others.retain(|name| tally.position(name).is_none());
        if !others.is_empty() {
            tally.others = others.into_iter().cloned().collect();
            tally.index_names();
        }
        tally.entries = vec![Entry::default(); tally.by_name.len()];
        for position in 0..tally.entries.len() {
            tally.update(position, state, inputs);
        }
        tally
    }

    /// Rebuilds `by_name`.
    fn index_names(&mut self) {
        let mut by_name: Vec<usize> = (0..self.plan.len() + self.others.len()).collect();
        by_name.sort_by_key(|position| self.name(*position));
        self.by_name = by_name;
    }

    fn name(&self, position: usize) -> Option<&MemberName> {
        self.plan.get(position).or_else(|| self.others.get(position - self.plan.len()))
    }

    fn position(&self, name: &MemberName) -> Option<usize> {
        let found = self.by_name.binary_search_by_key(&Some(name), |position| self.name(*position));
        self.by_name.get(found.ok()?).copied()
    }

    /// Examines one member again, after its record or its inputs have changed.
    pub fn refresh(&mut self, name: &MemberName, state: &RolloutState, inputs: &Inputs) {
        if let Some(position) = self.position(name) {
            self.update(position, state, inputs);
        }
    }

    /// Examines the member at a position, and moves it from its old groups and counters to its new ones.
    fn update(&mut self, position: usize, state: &RolloutState, inputs: &Inputs) {
        let Some(name) = self.name(position) else { return };
        let selection =
            if position < self.plan.len() { Selection::Planned } else { Selection::of_unplanned(name, inputs) };
        let next = Entry::of(&Member::new(name, selection, state, inputs));
        let before = std::mem::replace(&mut self.entries[position], next);
        if before == next {
            return;
        }
        for group in before.groups() {
            self.groups.entry(group).or_default().remove(&position);
        }
        for group in next.groups() {
            self.groups.entry(group).or_default().insert(position);
        }
        if let Some(due) = before.due {
            self.due_times.remove(&(due, position));
        }
        self.due_times.extend(next.due.map(|due| (due, position)));
        for (progress, sign) in [(before.progress, -1), (next.progress, 1)] {
            let Some(progress) = progress else { continue };
            for stage in [progress.stage, Self::ALL_STAGES] {
                self.stages.entry((progress.run, stage)).or_default().add(progress, sign);
            }
        }
    }

    /// Returns the number of members in a group.
    pub fn count(&self, group: Group) -> usize {
        self.groups.get(&group).map_or(0, BTreeSet::len)
    }

    /// Returns the members of a group.
    pub fn members(&self, group: Group) -> impl Iterator<Item = &MemberName> {
        self.groups.get(&group).into_iter().flatten().filter_map(|position| self.name(*position))
    }

    /// Returns the members of a run in all categories but `Healthy`.
    pub fn unhealthy_members(&self, run: RunId) -> impl Iterator<Item = (&MemberName, Category)> {
        let mut found = BTreeMap::new();
        for (group, positions) in &self.groups {
            if let Group::Progress(id, category) = *group
                && id == run
                && category != Category::Healthy
            {
                found.extend(positions.iter().map(|position| (*position, category)));
            }
        }
        found.into_iter().filter_map(|(position, category)| Some((self.name(position)?, category)))
    }

    /// Returns a member's progress, if a run is responsible for it.
    pub fn progress_of(&self, name: &MemberName) -> Option<Progress> {
        self.entries.get(self.position(name)?)?.progress
    }

    /// Returns the counters of a run's stage with this index, or of [all stages](Self::ALL_STAGES).
    pub fn counts(&self, run: RunId, stage: usize) -> StageCounts {
        self.stages.get(&(run, stage)).copied().unwrap_or_default()
    }

    /// Returns the earliest time at which a member must be examined again without new input.
    pub fn next_due(&self) -> Option<Timestamp> {
        self.due_times.first().map(|(due, _)| *due)
    }

    /// Returns the members that must be examined again by `now`.
    pub fn due_until(&self, now: Timestamp) -> impl Iterator<Item = &MemberName> {
        let due = self.due_times.iter().take_while(move |(due, _)| *due <= now);
        due.filter_map(|(_, position)| self.name(*position))
    }
}
