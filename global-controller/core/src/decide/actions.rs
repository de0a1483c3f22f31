//! The actions of people on a run: each is taken up once, and is done or refused in the decision that remembers it.

mod abort;
mod accept_hub;
mod approve;
mod resume;
mod retry;

use crds::{ActionKind, ActionOutcome, Revision};

use super::draft::Draft;
use crate::words::{MAX_MESSAGE_CHARS, bounded};
use crate::{ActionFacts, DesiredState, HandledAction, Hold, Millis, Run};

pub(super) use approve::{approve_step, ask};
pub(super) use retry::try_again;

/// Actions that are taken up in one decision: their Events and outcomes are part of one record.
const MAX_ACTIONS_PER_DECISION: usize = 16;
/// Characters of a person's reason that an Event repeats; the object has all of it.
const MAX_WHY_CHARS: usize = 200;

/// The outcome of an action that fits.
enum Verdict {
    /// The action waits for its time.
    Pending,
    /// The action is done; the text says what follows.
    Applied(String),
}

/// The reason for which an action does not fit, and what to do instead.
struct Refusal(String);

type ActionVerdict = Result<Verdict, Refusal>;

/// Takes up all but approvals, before anything else is decided.
pub(super) fn take_up(draft: &mut Draft<'_>) {
    settle_each(draft, |draft, action| match action.spec.action {
        ActionKind::Approve => Ok(Verdict::Pending),
        ActionKind::Abort => abort::judge(draft, action),
        ActionKind::Retry => retry::judge(draft, action),
        ActionKind::Resume => resume::judge(draft, action),
        ActionKind::AcceptHub => Err(Refusal("the hub did not go back: there is nothing to accept".to_owned())),
    });
}

/// Takes up an acceptance of the hub, and refuses all else, while it is not known whether the hub still says what
/// people want. What it says that people do may have been done long ago.
pub(super) fn take_up_rewound(draft: &mut Draft<'_>) {
    settle_each(draft, |draft, action| {
        match action.spec.action {
        ActionKind::AcceptHub => accept_hub::judge(draft, action),
        ActionKind::Approve | ActionKind::Abort | ActionKind::Retry | ActionKind::Resume => Err(Refusal(
            "the hub went back, so this may have been done long ago: accept the hub, look at the run, and create another action"
                .to_owned(),
        )),
    }
    });
}

/// Refuses approvals that can't count any more. It comes last: a step may have gone on in this decision.
pub(super) fn refuse_approvals(draft: &mut Draft<'_>) {
    settle_each(draft, |draft, action| match action.spec.action {
        ActionKind::Approve => approve::judge(draft, action),
        ActionKind::Abort | ActionKind::Retry | ActionKind::Resume | ActionKind::AcceptHub => Ok(Verdict::Pending),
    });
}

fn settle_each(draft: &mut Draft<'_>, judge: impl Fn(&mut Draft<'_>, &ActionFacts) -> ActionVerdict) {
    let room = room(draft);
    let mut settled = 0;
    for action in &draft.inputs.actions {
        if draft.more || settled == room || is_handled(draft, action) {
            continue;
        }
        if settled == MAX_ACTIONS_PER_DECISION {
            draft.more = true;
            return;
        }
        let (outcome, message) = match judge(draft, action) {
            Ok(Verdict::Pending) => continue,
            Ok(Verdict::Applied(message)) => (ActionOutcome::Applied, message),
            Err(Refusal(message)) => (ActionOutcome::Refused, message),
        };
        settled += 1;
        settle(draft, action, outcome, &message);
    }
}

/// The number of actions that can be taken up. While the hub's watch is silent, what it last said may be old: an action
/// may have an outcome there that is not seen here.
fn room(draft: &Draft<'_>) -> usize {
    if draft.inputs.hub_fresh { draft.state.header.handled.room(&draft.inputs.actions) } else { 0 }
}

fn is_handled(draft: &Draft<'_>, action: &ActionFacts) -> bool {
    draft.state.header.handled.get(&action.uid).is_some()
}

fn settle(draft: &mut Draft<'_>, action: &ActionFacts, outcome: ActionOutcome, message: &str) {
    let message = bounded(message, MAX_MESSAGE_CHARS);
    if outcome == ActionOutcome::Refused {
        let text = format!("{} by {} refused: {message}", action.spec.action.as_str(), action.spec.who);
        draft.announce(crate::EventKind::Normal, "ActionRefused", &text);
    }
    let (at, untold) = (draft.inputs.now, &draft.inputs.actions);
    draft.state.header.handled.push(HandledAction { uid: action.uid.clone(), outcome, message, at }, untold);
}

/// Checks that the action is about this rollout and where it changes something: whoever created it was asked for rights
/// in the places that it tells.
fn check_rollout(draft: &Draft<'_>, action: &ActionFacts) -> Result<(), Refusal> {
    check_name(draft, action)?;
    let (told, own) = (&action.spec.places, &draft.inputs.hub.places);
    if told == own {
        return Ok(());
    }
    Err(Refusal(format!(
        "it tells of other places (spec.places: {told}) than those where the rollout changes something ({own}): create another one by kubectl clusterrollout"
    )))
}

/// Checks that the action names this rollout.
fn check_name(draft: &Draft<'_>, action: &ActionFacts) -> Result<(), Refusal> {
    let (told, header) = (&action.spec.rollout.name, &draft.state.header);
    if *told == header.name {
        return Ok(());
    }
    Err(Refusal(format!(
        "it names rollout \"{told}\", but uid {} is that of rollout \"{}\": create one with name and uid of the same rollout",
        header.uid, header.name
    )))
}

/// The run that the action is for, if that is the latest of the rollout.
fn fitting_run<'c>(draft: &'c Draft<'_>, action: &ActionFacts) -> Result<&'c Run, Refusal> {
    check_rollout(draft, action)?;
    let spec = &action.spec;
    match draft.state.run() {
        Some(run) if run.number == spec.run => Ok(run),
        Some(run) => Err(Refusal(format!(
            "it is for run {}, but the latest is run {}: look at that, and create another action for it",
            spec.run, run.number
        ))),
        None => Err(Refusal(format!("it is for run {}, but no run has started: wait for the first", spec.run))),
    }
}

fn check_revision(action: &ActionFacts, revision: &Revision, whose: &str) -> Result<(), Refusal> {
    let meant = &action.spec.revision;
    if meant == revision {
        return Ok(());
    }
    Err(Refusal(format!(
        "it is for revision {meant}, but that of {whose} is {revision}: look at it, and create another action for that"
    )))
}

/// The hold that the action is to end, if there is one. What a person did before it began says nothing about it:
/// perhaps it was done already, which the store that was lost knew.
fn hold_to_end(draft: &Draft<'_>, action: &ActionFacts) -> Result<Option<Hold>, Refusal> {
    let Some(hold) = draft.state.header.hold else { return Ok(None) };
    let Hold::StoreRebuilt { since } = hold;
    if is_before(action, since) {
        return Err(Refusal(
            "it was created before the controller's store was lost, and may have been done then: look at the run, and create another action"
                .to_owned(),
        ));
    }
    Ok(Some(hold))
}

/// True if the action was created before a moment, in the whole seconds that objects of the hub have.
fn is_before(action: &ActionFacts, since: Millis) -> bool {
    action.created_at < since.div_euclid(1000) * 1000
}

fn check_present(draft: &Draft<'_>) -> Result<(), Refusal> {
    match draft.inputs.desired {
        DesiredState::Deleted { .. } => Err(Refusal(
            "the rollout is being deleted: its run goes nowhere any more, so nothing is to be done".to_owned(),
        )),
        DesiredState::Present { .. } | DesiredState::Invalid { .. } => Ok(()),
    }
}

/// The person and the reason in words: " by alice: the reason", as far as it was given.
fn by(action: &ActionFacts) -> String {
    format!("by {}{}", action.spec.who, why(action))
}

/// The person's reason in words: " (the reason)", or nothing.
fn why(action: &ActionFacts) -> String {
    let why = bounded(&action.spec.why, MAX_WHY_CHARS);
    if why.is_empty() { why } else { format!(" ({why})") }
}
