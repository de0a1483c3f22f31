//! A read-only view of a rollout for reporting: its state, its inputs, and a [`Tally`] (the members grouped and counted
//! by progress) for each [`crate::Campaign`] (the latest run or the catch-up).
//!
//! Waiting reasons, alerts and the status are all derived from the same view, so they cannot disagree. Tallies are
//! computed lazily, at most once.

use std::cell::OnceCell;

use crate::model::campaign::CampaignKind;
use crate::progress::reports::{current_report, member_problem, rollback_problems};
use crate::progress::rollback::{RollbackCategory, RollbackProgress};
use crate::progress::tally::{MemberCategory, Tally};
use crate::{Inputs, MemberProblem, RolloutState, ShortList};

/// A read-only view of a rollout for reporting.
pub(crate) struct RolloutView<'a> {
    pub state: &'a RolloutState,
    pub inputs: &'a Inputs,
    latest: OnceCell<Option<Tally>>,
    catch_up: OnceCell<Option<Tally>>,
    rollback_progress: OnceCell<RollbackProgress>,
    /// Whether the view is for a decision, which uses only the messages of holds.
    pub is_for_decision: bool,
    /// Whether the plan is known to have exactly the selected members, with all their claims.
    pub is_plan_current: bool,
}

/// Member tallies that can be reused while they are valid.
#[derive(Clone, Debug, Default)]
pub(crate) struct CachedTallies {
    pub latest: Option<Tally>,
    pub catch_up: Option<Tally>,
    pub rollback_progress: Option<RollbackProgress>,
}

impl<'a> RolloutView<'a> {
    /// Creates a view with no tallies computed yet.
    pub fn new(state: &'a RolloutState, inputs: &'a Inputs) -> Self {
        Self {
            state,
            inputs,
            latest: OnceCell::new(),
            catch_up: OnceCell::new(),
            rollback_progress: OnceCell::new(),
            is_for_decision: false,
            is_plan_current: false,
        }
    }

    /// Creates a view for a decision, reusing the tallies that the decision has computed.
    pub fn for_decision(state: &'a RolloutState, inputs: &'a Inputs, cached: CachedTallies) -> Self {
        let CachedTallies { latest, catch_up, rollback_progress } = cached;
        let to_cell =
            |existing: Option<Tally>| existing.map_or_else(OnceCell::new, |to_cell| OnceCell::from(Some(to_cell)));
        let rollback_progress = rollback_progress.map_or_else(OnceCell::new, OnceCell::from);
        Self {
            state,
            inputs,
            latest: to_cell(latest),
            catch_up: to_cell(catch_up),
            rollback_progress,
            is_for_decision: true,
            is_plan_current: false,
        }
    }

    /// Returns the tallies computed so far.
    pub fn into_tallies(self) -> CachedTallies {
        let Self { latest, catch_up, rollback_progress, .. } = self;
        CachedTallies {
            latest: latest.into_inner().flatten(),
            catch_up: catch_up.into_inner().flatten(),
            rollback_progress: rollback_progress.into_inner(),
        }
    }

    /// Returns the tally of a campaign, or `None` if the campaign does not exist.
    pub fn tally(&self, kind: CampaignKind) -> Option<&Tally> {
        let cell = match kind {
            CampaignKind::Latest => &self.latest,
            CampaignKind::CatchUp => &self.catch_up,
        };
        let build_tally =
            || self.state.campaign(kind).map(|campaign| Tally::of(campaign, &self.state.members, self.inputs));
        cell.get_or_init(build_tally).as_ref()
    }

    /// Returns the rollback progress of the updated members.
    pub fn rollback_progress(&self) -> &RollbackProgress {
        self.rollback_progress.get_or_init(|| RollbackProgress::of(self.state, self.inputs))
    }

    /// Returns the number of members of the latest run in a category.
    pub fn count(&self, category: MemberCategory) -> usize {
        self.tally(CampaignKind::Latest).map_or(0, |tally| tally.count(category))
    }

    /// Returns the members in the latest run's started waves that have neither reached the revision nor failed.
    pub fn pending_members(&self) -> Vec<&str> {
        let candidates =
            self.tally(CampaignKind::Latest).into_iter().flat_map(|tally| tally.groups.not_in(MemberCategory::Healthy));
        candidates.map(String::as_str).filter(|name| self.state.phase_of(name).is_pending()).collect()
    }

    /// Lists `total` members that are progressing normally. In a decision, returns only their count.
    ///
    /// A decision emits no Event about these members, and listing them would dominate its cost.
    pub fn list_unless_deciding<T>(&self, total: usize, list: impl FnOnce() -> ShortList<T>) -> ShortList<T> {
        if self.is_for_decision { ShortList { first: Vec::new(), total } } else { list() }
    }

    /// Returns the members of a campaign in a category.
    pub fn names(&self, kind: CampaignKind, category: MemberCategory) -> ShortList<String> {
        let Some(tally) = self.tally(kind) else { return ShortList::default() };
        let first = tally.groups.in_category(category).take(ShortList::<String>::MAX_ITEMS).cloned().collect();
        ShortList { first, total: tally.count(category) }
    }

    /// Returns the members of a campaign in a category, with their latest reports.
    pub fn problems(&self, kind: CampaignKind, category: MemberCategory) -> ShortList<MemberProblem> {
        let Some(campaign) = self.state.campaign(kind) else { return ShortList::default() };
        let ShortList { first, total } = self.names(kind, category);
        if matches!(category, MemberCategory::RollingBack | MemberCategory::EarlierRollback) {
            return ShortList { first: rollback_problems(&first, self.inputs), total };
        }
        let to_problem = |name: &String| {
            let phase = campaign.phase_of(&self.state.members, name);
            member_problem(name, current_report(&campaign.run, name, phase, self.inputs).map(|(_, report)| report))
        };
        ShortList { first: first.iter().map(to_problem).collect(), total }
    }

    /// Returns the updated members in a rollback category.
    pub fn rollback_names(&self, category: RollbackCategory) -> ShortList<String> {
        let first = self
            .rollback_progress()
            .groups
            .in_category(category)
            .take(ShortList::<String>::MAX_ITEMS)
            .cloned()
            .collect();
        ShortList { first, total: self.rollback_progress().count(category) }
    }

    /// Returns the updated members in a rollback category, with their latest reports.
    pub fn rollback_problems(&self, category: RollbackCategory) -> ShortList<MemberProblem> {
        let ShortList { first, total } = self.rollback_names(category);
        ShortList { first: rollback_problems(&first, self.inputs), total }
    }
}
