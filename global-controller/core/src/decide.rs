//! One decision: a pure function from a rollout's state and its inputs to the next state and the commands that bring it
//! about.
//!
//! ```text
//! recover ─▶ actions ─▶ fit ─▶ settle ─▶ judge ─▶ advance ─▶ assign ─▶ explain
//! ```
//!
//! Each step has a file. They are taken for the latest run first, then for members that catch up with what was accepted
//! before it. What a step can't finish, because a transaction bears only so much, it leaves to the next decision and
//! says `more`.

mod actions;
mod advance;
mod assign;
mod assignment;
mod claims;
mod clock;
mod deletion;
mod domains;
mod draft;
mod explain;
mod fit;
mod gate;
mod judge;
mod membership;
mod missing;
mod recover;
mod rollback;
mod settle;

use std::collections::BTreeSet;

use crds::IfMissing;

use draft::{Draft, Leftover};
pub(crate) use fit::new_run;

use crate::campaign::Which;
use crate::plan::{Order, order};
use crate::{Command, Decision, DesiredState, Inputs, MemberStage, Millis, Rollout, RolloutState};

/// Decides what to do next.
///
/// Deciding again on the outcome with unchanged input changes nothing: the state is equal, there are no
/// commands, and `more` is false. While `more` is true that holds for the last of the decisions.
pub fn decide(state: &RolloutState, inputs: &Inputs) -> Decision {
    Decider::default().decide(state, inputs, News::Everything)
}

/// The news since the decision before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// Everything may be new.
    Everything,
    /// The reports of these members' agents, and what the commit of the decision before has changed; nothing else.
    Reports(BTreeSet<String>),
}

/// Decides about one rollout time and again, and remembers where its members are: so a report costs no more in a fleet
/// of ten thousand. What it decides is what [`decide`] does.
#[derive(Clone, Debug, Default)]
pub struct Decider(Option<Memory>);

/// The findings of a decision that are still true for the next one, as far as only reports are new.
#[derive(Clone, Debug)]
struct Memory {
    /// Number of the decision, and the time that it was taken at.
    decided: (u64, Millis),
    order: Order,
    leftover: Leftover,
}

impl Decider {
    /// True if the next decision looks only at those who have reported, should nothing else be new.
    pub fn remembers(&self) -> bool {
        self.0.is_some()
    }

    /// Decides what to do next. Between two calls the decision before was committed, or there was nothing to commit.
    pub fn decide(&mut self, state: &RolloutState, inputs: &Inputs, news: News) -> Decision {
        let inputs = inputs.not_before(state.header.decided_at);
        let known =
            self.0.take().filter(|known| known.decided.0 == state.header.decisions && inputs.now >= known.decided.1);
        let after_news = match (news, known) {
            (News::Reports(news), Some(Memory { order, leftover, .. })) => {
                let mut draft = Draft::after(state, &inputs, leftover, news);
                let order = take_steps(&mut draft, Some(order));
                (!concerns_everybody(&draft)).then_some((draft, order))
            }
            _ => None,
        };
        let (draft, order) = after_news.unwrap_or_else(|| {
            let mut draft = Draft::new(state, &inputs);
            let order = take_steps(&mut draft, None);
            (draft, order)
        });
        let order = order.filter(|_| is_calm(&draft));
        let (decision, mut leftover) = explain::explain(draft, state);
        // Its commit changes their records and assignments.
        leftover.news.extend(decision.commands.iter().filter_map(member_of).chain(&decision.changed_members).cloned());
        let decided = (decision.state.header.decisions, inputs.now);
        self.0 = order.map(|order| Memory { decided, order, leftover });
        decision
    }
}

/// True if reports have led to something that needs a look at all members: the end of the run, after which those matter
/// who joined too late for it, or the begin of a catch-up.
fn concerns_everybody(draft: &Draft<'_>) -> bool {
    draft.has_ended() || fit::has_newcomers(draft, draft.news.iter().flatten().chain(&draft.changed))
}

/// True if nothing but reports can matter next.
fn is_calm(draft: &Draft<'_>) -> bool {
    let Draft { state, inputs, .. } = draft;
    let wanted = inputs.desired.rollout().and_then(|rollout| rollout.payload.as_ref());
    let skips = wanted.is_some_and(|payload| payload.content.if_missing() == IfMissing::Skip);
    let is_steady = state.run().is_some() && !draft.has_ended() && state.catch_up.is_none() && !skips;
    let undisturbed = inputs.actions.is_empty() && inputs.hub.rewound.is_none();
    is_steady && undisturbed && state.header.hold.is_none() && state.header.contested_with.is_empty()
}

fn member_of(command: &Command) -> Option<&String> {
    match command {
        Command::Assign { member, .. } | Command::Forget { member } | Command::TakeUp { member } => Some(member),
        Command::Claim { .. }
        | Command::Release { .. }
        | Command::AcceptHub
        | Command::Announce { .. }
        | Command::ReleaseFinalizer => None,
    }
}

/// Takes all steps but the last. Tells the members that the rollout means, where they were looked at; they are `known`
/// when only reports are new.
fn take_steps(draft: &mut Draft<'_>, known: Option<Order>) -> Option<Order> {
    if recover::hold(draft) {
        return None;
    }
    recover::remember(draft);
    if recover::learn(draft) {
        return None;
    }
    actions::take_up(draft);
    let held = draft.state.header.hold.is_some();
    let order = match &draft.inputs.desired {
        DesiredState::Deleted { .. } => {
            deletion::proceed(draft);
            None
        }
        DesiredState::Present { rollout } if held => {
            // Or another rollout would take members that this one is in the middle of.
            let order = order(rollout, &draft.inputs.members);
            claims::take(draft, rollout, &order, false);
            note(draft);
            None
        }
        DesiredState::Invalid { .. } if held => {
            note(draft);
            None
        }
        DesiredState::Invalid { .. } => {
            watch(draft);
            None
        }
        DesiredState::Present { rollout } => match known {
            Some(order) => {
                fit::follow_specification(draft, rollout);
                advance_latest(draft, rollout, &order);
                tell_latest(draft, rollout);
                Some(order)
            }
            None => go_on(draft, rollout),
        },
    };
    actions::refuse_approvals(draft);
    order
}

/// Notes what members say while nothing moves until a person decides.
fn note(draft: &mut Draft<'_>) {
    settle::settle(draft, Which::Latest);
    settle::settle(draft, Which::CatchUp);
}

/// Does what nothing stops, not even an invalid object: members that fail return, and a rollback goes on.
fn watch(draft: &mut Draft<'_>) {
    clock::hold(draft, true);
    settle::settle(draft, Which::Latest);
    judge::judge(draft, Which::Latest);
    rollback::proceed(draft);
    settle::settle(draft, Which::CatchUp);
    judge::judge(draft, Which::CatchUp);
    assign::follow_standing(draft, Which::CatchUp);
    claims::release_unstarted(draft);
    assign::follow_standing(draft, Which::Latest);
}

/// Takes the steps of a valid rollout whose members may have changed. Tells which it means, unless there is more to be
/// done about them.
fn go_on(draft: &mut Draft<'_>, rollout: &Rollout) -> Option<Order> {
    let order = order(rollout, &draft.inputs.members);
    let ours = fit::fit_latest(draft, rollout, &order);
    advance_latest(draft, rollout, &order);
    catch_up(draft, rollout, &ours.members);
    let is_left = membership::withdraw_leavers(draft, &order, &ours.contested);
    draft.more |= fit::has_newcomers(draft, &ours.members);
    claims::release_unneeded(draft, rollout, &order);
    // Else there is more to be done about everybody.
    let is_complete = !is_left && !draft.more && !claims::holds_dropped(draft, rollout);
    tell_latest(draft, rollout);
    is_complete.then_some(order)
}

fn advance_latest(draft: &mut Draft<'_>, rollout: &Rollout, order: &Order) {
    settle::settle(draft, Which::Latest);
    judge::judge(draft, Which::Latest);
    rollback::proceed(draft);
    actions::try_again(draft, Which::Latest, rollout);
    advance::take_steps(draft, rollout, order);
    advance::take_along(draft, Which::Latest, rollout);
}

fn tell_latest(draft: &mut Draft<'_>, rollout: &Rollout) {
    assign::follow_standing(draft, Which::Latest);
    assign::tell(draft, Which::Latest, rollout);
}

/// Takes the steps of the catch-up beside the latest run. `ours` are the members that the rollout means and has the
/// claim on.
fn catch_up(draft: &mut Draft<'_>, rollout: &Rollout, ours: &[String]) {
    let is_open = fit::fit_catch_up(draft, rollout, ours);
    settle::settle(draft, Which::CatchUp);
    judge::judge(draft, Which::CatchUp);
    if is_open {
        actions::try_again(draft, Which::CatchUp, rollout);
        take_skipped(draft);
        advance::take_along(draft, Which::CatchUp, rollout);
    }
    assign::follow_standing(draft, Which::CatchUp);
    if is_open {
        assign::tell(draft, Which::CatchUp, rollout);
    }
}

/// Takes members into the catch-up that were left out of the accepted run itself, as they have the workload by now.
fn take_skipped(draft: &mut Draft<'_>) {
    let Some(campaign) = &draft.state.catch_up else { return };
    let skipped = |name: &&String| campaign.stage_of(&draft.state.members, name) == MemberStage::Skipped;
    for name in campaign.members.iter().filter(skipped).cloned().collect::<Vec<_>>() {
        if draft.may_change(&name) {
            draft.change_record(Which::CatchUp, &name, |record| record.stage = MemberStage::Planned);
        }
    }
}
