//! A rollout as it is looked at to tell people: its state, what is observed, and where its members are.
//!
//! Reasons for waiting, alerts and the status are all read from the same picture, so they can't disagree. Where members
//! are is found out once, when somebody asks.

use std::cell::OnceCell;

use crate::campaign::Which;
use crate::returns::{Returns, Way};
use crate::tally::{Place, Tally, current_report, trouble, troubles_of_return};
use crate::{Inputs, MemberTrouble, RolloutState, ShortList};

/// A rollout as it is looked at to tell people.
pub(crate) struct Picture<'a> {
    pub state: &'a RolloutState,
    pub inputs: &'a Inputs,
    latest: OnceCell<Option<Tally>>,
    catch_up: OnceCell<Option<Tally>>,
    returns: OnceCell<Returns>,
    is_for_decision: bool,
}

/// The findings about the members of a rollout, to be used again while they are still true.
#[derive(Clone, Debug, Default)]
pub(crate) struct Findings {
    pub latest: Option<Tally>,
    pub catch_up: Option<Tally>,
    pub returns: Option<Returns>,
}

impl<'a> Picture<'a> {
    /// A picture for which nothing was found out yet.
    pub fn new(state: &'a RolloutState, inputs: &'a Inputs) -> Self {
        Self {
            state,
            inputs,
            latest: OnceCell::new(),
            catch_up: OnceCell::new(),
            returns: OnceCell::new(),
            is_for_decision: false,
        }
    }

    /// A picture for a decision, with what that has found out already.
    pub fn for_decision(state: &'a RolloutState, inputs: &'a Inputs, findings: Findings) -> Self {
        let Findings { latest, catch_up, returns } = findings;
        let tally = |known: Option<Tally>| known.map_or_else(OnceCell::new, |tally| OnceCell::from(Some(tally)));
        let returns = returns.map_or_else(OnceCell::new, OnceCell::from);
        Self { state, inputs, latest: tally(latest), catch_up: tally(catch_up), returns, is_for_decision: true }
    }

    /// All that was found out.
    pub fn into_findings(self) -> Findings {
        let Self { latest, catch_up, returns, .. } = self;
        Findings {
            latest: latest.into_inner().flatten(),
            catch_up: catch_up.into_inner().flatten(),
            returns: returns.into_inner(),
        }
    }

    /// The places of the members of a campaign; none without the campaign.
    pub fn tally(&self, which: Which) -> Option<&Tally> {
        let cell = match which {
            Which::Latest => &self.latest,
            Which::CatchUp => &self.catch_up,
        };
        let find = || self.state.campaign(which).map(|one| Tally::of(one, &self.state.members, self.inputs));
        cell.get_or_init(find).as_ref()
    }

    /// The places of the touched members on their way back.
    pub fn returns(&self) -> &Returns {
        self.returns.get_or_init(|| Returns::of(self.state, self.inputs))
    }

    /// The number of members of the latest run in a place.
    pub fn count(&self, place: Place) -> usize {
        self.tally(Which::Latest).map_or(0, |tally| tally.count(place))
    }

    /// The list of so many members that are on their way as planned; for a decision only their number. A decision
    /// announces nothing about them, and their names would cost more than all else that it does.
    pub fn as_planned<T>(&self, total: usize, list: impl FnOnce() -> ShortList<T>) -> ShortList<T> {
        if self.is_for_decision { ShortList { first: Vec::new(), total } } else { list() }
    }

    /// Members of a campaign in a place.
    pub fn names(&self, which: Which, place: Place) -> ShortList<String> {
        let Some(tally) = self.tally(which) else { return ShortList::default() };
        let first = tally.roster.in_place(place).take(ShortList::<String>::MOST).cloned().collect();
        ShortList { first, total: tally.count(place) }
    }

    /// Members of a campaign in a place, and what their agents say.
    pub fn troubles(&self, which: Which, place: Place) -> ShortList<MemberTrouble> {
        let Some(campaign) = self.state.campaign(which) else { return ShortList::default() };
        let ShortList { first, total } = self.names(which, place);
        if matches!(place, Place::Returning | Place::GoingBack) {
            return ShortList { first: troubles_of_return(&first, self.inputs), total };
        }
        let said = |name: &String| {
            let stage = campaign.stage_of(&self.state.members, name);
            trouble(name, current_report(&campaign.run, name, stage, self.inputs).map(|(_, report)| report))
        };
        ShortList { first: first.iter().map(said).collect(), total }
    }

    /// Touched members on their way back.
    pub fn returning_names(&self, way: Way) -> ShortList<String> {
        let first = self.returns().roster.in_place(way).take(ShortList::<String>::MOST).cloned().collect();
        ShortList { first, total: self.returns().count(way) }
    }

    /// Touched members on their way back, and what their agents say.
    pub fn returning(&self, way: Way) -> ShortList<MemberTrouble> {
        let ShortList { first, total } = self.returning_names(way);
        ShortList { first: troubles_of_return(&first, self.inputs), total }
    }
}
