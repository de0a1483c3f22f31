//! Last step: what people are told, and when the next decision is due.

use super::draft::{Draft, Leftover};
use crate::campaign::Which;
use crate::decision::{Decision, EventKind};
use crate::gates::OpenGate;
use crate::picture::Picture;
use crate::waiting::{catch_up_hold, choose};
use crate::{Clock, Millis, RolloutState, Stage, WaitingOn, alerts, history};

/// Completes a decision: past runs, holds that are new, alerts, its number and time. What the next one can use is
/// handed on.
pub(super) fn explain(mut draft: Draft<'_>, before: &RolloutState) -> (Decision, Leftover) {
    let keep = draft.inputs.desired.rollout().map(|rollout| rollout.past_runs);
    draft.more |= history::follow(&mut draft.state, before, keep);
    if draft.more {
        // Only the run's own stage says anything while there is more to change.
        let facts = alerts::facts_of_run(&draft.state, draft.inputs);
        draft.state.header.alerts.raise(facts.keys(), draft.inputs.now);
    } else {
        tell(&mut draft);
    }
    let wake_at = wake_at(&mut draft);
    let findings = draft.take_findings();
    let Draft { mut state, inputs, more, commands, mut changed, left: news, unsettled, outdated, .. } = draft;
    changed.retain(|member| state.members.get(member) != before.members.get(member));
    let same = commands.is_empty() && changed.is_empty() && is_same_beside_members(&state, before);
    if !same {
        state.header.decisions += 1;
        state.header.decided_at = inputs.now;
    }
    (
        Decision { state, commands, changed_members: changed, more, wake_at },
        Leftover { findings, news, unsettled, outdated },
    )
}

fn is_same_beside_members(state: &RolloutState, before: &RolloutState) -> bool {
    let RolloutState { header, latest, catch_up, members: _, history } = state;
    (header, latest, catch_up, history) == (&before.header, &before.latest, &before.catch_up, &before.history)
}

fn tell(draft: &mut Draft<'_>) {
    let findings = draft.take_findings();
    let picture = Picture::for_decision(&draft.state, draft.inputs, findings);
    let waiting = choose::of(&picture);
    let catch_up = catch_up_hold(&picture, waiting.as_ref());
    let facts = alerts::facts(&picture, waiting.as_ref(), catch_up.as_ref());
    let findings = picture.into_findings();
    draft.keep_findings(findings);
    let hold = waiting.filter(WaitingOn::holds);
    let known = draft.state.header.held_for.take();
    draft.state.header.held_for = announce_hold(draft, known.as_deref(), hold.as_ref());
    let known = draft.state.header.catch_up_held_for.take();
    draft.state.header.catch_up_held_for = announce_hold(draft, known.as_deref(), catch_up.as_ref());
    let header = &mut draft.state.header;
    header.alerts.raise(facts.keys(), draft.inputs.now);
    header.alerts.end_others(&facts, draft.inputs.now);
}

/// Announces a hold when its reason comes up, not again while it lasts; and tells what is known from now on.
fn announce_hold(draft: &mut Draft<'_>, known: Option<&str>, hold: Option<&WaitingOn>) -> Option<String> {
    let hold = hold?;
    if known != Some(hold.reason()) {
        let message = hold.message(&draft.state.header.name);
        draft.announce(EventKind::Warning, hold.reason(), &message);
    }
    Some(hold.reason().to_owned())
}

/// The time at which to decide again if nothing is observed until then.
fn wake_at(draft: &mut Draft<'_>) -> Option<Millis> {
    let (inputs, deleted) = (draft.inputs, draft.inputs.desired.is_deleted());
    // Nothing moves until a person decides.
    let held = inputs.hub.rewound.is_some() || (draft.state.header.hold.is_some() && !deleted);
    let run = draft.state.run().filter(|_| !held)?;
    let clock = match run.stage {
        Stage::Pausing(Clock::Running { ends_at }) | Stage::Soaking(Clock::Running { ends_at }) => Some(ends_at),
        _ => None,
    };
    let gate = OpenGate::of(run).map(|gate| gate.patience_ends_at());
    let silence = OpenGate::of(run).and_then(|gate| gate.watchdog_falls_silent(inputs));
    let (judges, returns) = (run.judges(), run.stage == Stage::RollingBack || deleted);
    let deadline = if returns {
        draft.returns().roster.next_due()
    } else if judges {
        draft.tally(Which::Latest).and_then(|tally| tally.roster.next_due())
    } else {
        None
    };
    let catch_up = if deleted { None } else { draft.tally(Which::CatchUp).and_then(|tally| tally.roster.next_due()) };
    [clock, deadline, catch_up, gate, silence].into_iter().flatten().filter(|at| *at > inputs.now).min()
}
