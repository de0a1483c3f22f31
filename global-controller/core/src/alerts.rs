//! The alerts about a rollout: facts that decisions raise and end, so that whoever leads knows the same ones, and since
//! when.
//!
//! ```text
//! decide ──▶ header.alerts: fact, since, until ──▶ alerts ──▶ labels, texts, times ──▶ Alertmanager
//! ```
//!
//! A fact has the same labels for as long as it lasts: what changes meanwhile, such as numbers and names, is in the
//! text.

use std::collections::BTreeMap;

use crds::{Revision, Verdict};
use serde::{Deserialize, Serialize};

use crate::campaign::Which;
use crate::picture::Picture;
use crate::tally::Place;
use crate::waiting::{catch_up_hold, choose};
use crate::{DesiredState, Inputs, Millis, PayloadWords, RefusedBy, RolloutState, Run, Stage, WaitingOn, words};

/// Facts that are over and stay known, so that whoever leads next can tell it. A run ends a handful.
const MAX_ENDED: usize = 16;
/// The time for which it is told that a fact is over, in milliseconds. Alertmanagers forget whom they told of what
/// after five days.
const TOLD_FOR: Millis = 24 * 60 * 60 * 1000;

/// The kind of a fact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AlertKind {
    /// A gate of the run has failed, and the payload is still wanted.
    GateFailed,
    /// Members are going back to what they ran before.
    RollingBack,
    /// Members are back at what they ran before, and the payload is still wanted: the fleet doesn't run what the
    /// specification says.
    RolledBack,
    /// Members did not go back within their deadline.
    RollbackIncomplete,
    /// The run does not go on by itself, for a reason that has no kind of its own.
    Held,
    /// More members are silent than may be.
    MembersUnreachable,
    /// A person has to approve the step.
    ApprovalWaiting,
}

/// The severity of an alert, as most routes of Alertmanagers know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Somebody should look now.
    Critical,
    /// Somebody should look today.
    Warning,
    /// Somebody is waited for.
    Info,
}

/// A fact about a rollout, with what tells it from others. All of it becomes labels.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Fact {
    /// The kind of the fact.
    pub kind: AlertKind,
    /// Run and revision that it is about; none where no run to what is wanted has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<(i64, Revision)>,
    /// The step, from 1, where another step is another fact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<usize>,
    /// The reason why the run holds, as [`WaitingOn::reason`] says.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A fact with its times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RaisedAlert {
    /// The fact.
    pub fact: Fact,
    /// The time at which the fact began.
    pub since: Millis,
    /// The time at which the fact ended; none while it lasts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Millis>,
}

/// The facts of a rollout: those that last, a handful as there is at most one of each kind, and one of a catch-up
/// beside the latest run, and the latest of those that are over. Each is in it once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Alerts(pub Vec<RaisedAlert>);

/// An alert as it is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alert {
    /// The kind of the fact.
    pub kind: AlertKind,
    /// The labels that name the alert: the same for as long as the fact lasts.
    pub labels: BTreeMap<String, String>,
    /// The summary of what happened, in a line.
    pub summary: String,
    /// The description of what happened, with numbers and names, at most 1024 characters.
    pub description: String,
    /// The time at which the fact began.
    pub since: Millis,
    /// The time at which the fact ended; none while it lasts.
    pub until: Option<Millis>,
}

impl AlertKind {
    const ALL: [Self; 7] = [
        Self::GateFailed,
        Self::RollingBack,
        Self::RolledBack,
        Self::RollbackIncomplete,
        Self::Held,
        Self::MembersUnreachable,
        Self::ApprovalWaiting,
    ];

    /// True if an alert of this name is one of ours.
    pub(crate) fn is_name(name: &str) -> bool {
        Self::ALL.iter().any(|kind| kind.name() == name)
    }

    /// The label `alertname`.
    pub fn name(self) -> &'static str {
        match self {
            Self::GateFailed => "RolloutGateFailed",
            Self::RollingBack => "RolloutRollingBack",
            Self::RolledBack => "RolloutRolledBack",
            Self::RollbackIncomplete => "RolloutRollbackIncomplete",
            Self::Held => "RolloutHeld",
            Self::MembersUnreachable => "RolloutMembersUnreachable",
            Self::ApprovalWaiting => "RolloutApprovalWaiting",
        }
    }

    /// The severity of an alert of this kind.
    pub fn severity(self) -> Severity {
        match self {
            Self::GateFailed | Self::RollbackIncomplete => Severity::Critical,
            Self::RollingBack | Self::RolledBack | Self::Held | Self::MembersUnreachable => Severity::Warning,
            Self::ApprovalWaiting => Severity::Info,
        }
    }

    fn summary(self, rollout: &str, brought: Option<&PayloadWords>) -> String {
        let change = brought.map_or_else(|| "the change".to_owned(), |it| format!("the change of {}", it.workload));
        let what = match self {
            Self::GateFailed => format!("{change} has failed its gate"),
            Self::RollingBack => format!("{change} is being taken back"),
            Self::RolledBack => brought.map_or_else(|| format!("{change} was taken back"), PayloadWords::is_back),
            Self::RollbackIncomplete => format!("{change} could not be taken back everywhere"),
            Self::Held => format!("{change} does not go on by itself"),
            Self::MembersUnreachable => format!("{change} waits for unreachable members"),
            Self::ApprovalWaiting => format!("{change} waits for approval"),
        };
        format!("rollout {rollout}: {what}")
    }
}

impl Severity {
    /// The label `severity`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Info => "info",
        }
    }
}

impl Alerts {
    /// True if there are no facts, neither lasting ones nor ended ones.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Notes facts that are new. One that was over and is there again begins anew.
    pub(crate) fn raise<'a>(&mut self, facts: impl Iterator<Item = &'a Fact>, now: Millis) {
        for fact in facts {
            if self.0.iter().any(|raised| raised.fact == *fact && raised.until.is_none()) {
                continue;
            }
            self.0.retain(|raised| raised.fact != *fact);
            self.0.push(RaisedAlert { fact: fact.clone(), since: now, until: None });
        }
    }

    /// Ends those that are not among the facts, and forgets the oldest of those that are over.
    pub(crate) fn end_others(&mut self, facts: &BTreeMap<Fact, String>, now: Millis) {
        for raised in self.0.iter_mut().filter(|raised| raised.until.is_none()) {
            raised.until = (!facts.contains_key(&raised.fact)).then_some(now);
        }
        let ended = self.0.iter().filter(|raised| raised.until.is_some()).count();
        let mut surplus = ended.saturating_sub(MAX_ENDED);
        self.0.sort_by_key(|raised| (raised.until, raised.since));
        self.0.retain(|raised| {
            let goes = surplus > 0 && raised.until.is_some();
            surplus -= usize::from(goes);
            !goes
        });
    }
}

impl Fact {
    fn of(kind: AlertKind, run: Option<&Run>) -> Self {
        let run = run.map(|run| (run.number, run.revision.clone()));
        Self { kind, run, step: None, reason: None }
    }

    fn labels(&self, rollout: &str) -> BTreeMap<String, String> {
        let Self { kind, run, step, reason } = self;
        let always = [("alertname", kind.name()), ("rollout", rollout), ("severity", kind.severity().as_str())];
        let mut labels: BTreeMap<String, String> = always.map(|(name, value)| (name.into(), value.into())).into();
        if let Some((number, revision)) = run {
            labels.insert("run".to_owned(), number.to_string());
            labels.insert("revision".to_owned(), revision.to_string());
        }
        labels.extend(step.map(|step| ("step".to_owned(), step.to_string())));
        labels.extend(reason.clone().map(|reason| ("reason".to_owned(), reason)));
        labels
    }
}

/// All that there is to tell of a rollout: what its state has committed, in the words of now.
pub fn alerts(state: &RolloutState, inputs: &Inputs) -> Vec<Alert> {
    let (raised, now) = (&state.header.alerts.0, inputs.now);
    if raised.iter().all(|raised| is_old_news(raised, now)) {
        return Vec::new();
    }
    let inputs = inputs.not_before(state.header.decided_at);
    let picture = Picture::new(state, &inputs);
    let waiting = choose::of(&picture);
    let catch_up = catch_up_hold(&picture, waiting.as_ref());
    let mut texts = facts(&picture, waiting.as_ref(), catch_up.as_ref());
    let told = raised.iter().filter(|raised| !is_old_news(raised, now));
    let alert = |RaisedAlert { fact, since, until }: &RaisedAlert| Alert {
        kind: fact.kind,
        labels: fact.labels(&state.header.name),
        summary: fact.kind.summary(&state.header.name, brought(fact, state, &inputs).as_ref()),
        description: match until {
            Some(_) => "this is over".to_owned(),
            None => described(&texts.remove(fact).unwrap_or_default(), &state.header.name),
        },
        since: *since,
        until: *until,
    };
    told.map(alert).collect()
}

/// The text of a fact, and the command that tells more. Of a long text the middle goes, never the command.
fn described(text: &str, rollout: &str) -> String {
    let next = format!(". Next: kubectl clusterrollout explain {rollout}");
    let room = words::MAX_MESSAGE_CHARS.saturating_sub(next.chars().count());
    format!("{}{next}", words::bounded(text, room))
}

/// The payload of a fact's run, or else the one that is asked for.
fn brought(fact: &Fact, state: &RolloutState, inputs: &Inputs) -> Option<PayloadWords> {
    let campaigns = state.latest.iter().chain(&state.catch_up).map(|campaign| &campaign.run);
    let run = campaigns.into_iter().find(|run| fact.run.as_ref().is_some_and(|(number, _)| *number == run.number));
    let asked =
        || inputs.desired.rollout()?.payload.as_ref().map(|asked| PayloadWords::of(&asked.revision, &asked.content));
    run.map(|run| PayloadWords::of(&run.revision, &run.payload)).or_else(asked)
}

fn is_old_news(raised: &RaisedAlert, now: Millis) -> bool {
    raised.until.is_some_and(|until| until + TOLD_FOR < now)
}

/// All that is the case, each with its text. `catch_up` is what keeps members from catching up beside the latest run.
pub(crate) fn facts(
    picture: &Picture<'_>,
    waiting: Option<&WaitingOn>,
    catch_up: Option<&WaitingOn>,
) -> BTreeMap<Fact, String> {
    let (state, inputs) = (picture.state, picture.inputs);
    let name = &state.header.name;
    let mut facts = facts_of_run(state, inputs);
    let current = state.run().filter(|run| is_wanted(run, inputs));
    let mut add = |fact: Fact, text: String| {
        facts.entry(fact).or_insert(text);
    };
    if let Some(silent) = current.and_then(|run| silent(picture, run, waiting)) {
        add(Fact::of(AlertKind::MembersUnreachable, current), silent.message(name));
    }
    // As long as the step does, and not only while the latest measurements let it: what is measured comes and goes.
    if let Some(run) = current.filter(|run| run.stage == Stage::AwaitingApproval && !run.strategy.paused) {
        let members = picture.tally(Which::Latest).map_or(0, |tally| tally.assigned);
        let fact = Fact { step: Some(run.step_number()), ..Fact::of(AlertKind::ApprovalWaiting, current) };
        add(fact, WaitingOn::approval(run, members).message(name));
    }
    if let Some((campaign, hold)) = state.catch_up.as_ref().zip(catch_up) {
        let fact = Fact { reason: Some(hold.reason().to_owned()), ..Fact::of(AlertKind::Held, Some(&campaign.run)) };
        add(fact, hold.message(name));
    }
    let Some(waiting) = waiting else { return facts };
    let text = || waiting.message(name);
    match waiting {
        WaitingOn::Gate { verdict: Some(Verdict::Fail), .. } => add(Fact::of(AlertKind::GateFailed, current), text()),
        WaitingOn::RollbackIncomplete { .. } => {
            facts.retain(|fact, _| fact.kind != AlertKind::RolledBack);
            facts.insert(Fact::of(AlertKind::RollbackIncomplete, current), text());
        }
        WaitingOn::MemberUnreachable { .. } => {}
        // That of the latest run is told by that it was rolled back.
        WaitingOn::Quarantined { .. } if current.is_some_and(Run::is_rolled_back) => {}
        holds if holds.holds() => {
            add(Fact { reason: Some(holds.reason().to_owned()), ..Fact::of(AlertKind::Held, current) }, text());
        }
        _ => {}
    }
    facts
}

/// The facts that the run alone tells, each with its text, however much of a decision is left for the next one.
pub(crate) fn facts_of_run(state: &RolloutState, inputs: &Inputs) -> BTreeMap<Fact, String> {
    let returning = |run: &&Run| run.stage == Stage::RollingBack || is_wanted(run, inputs);
    let Some(run) = state.run().filter(|run| run.is_refused()).filter(returning) else {
        return BTreeMap::new();
    };
    let stage = match run.stage {
        Stage::RollingBack => Some(AlertKind::RollingBack),
        Stage::RolledBack | Stage::Failed => Some(AlertKind::RolledBack),
        _ => None,
    };
    // Once the members are back nobody has to get up for it.
    let gate =
        (run.refusal.by == RefusedBy::Gate && stage != Some(AlertKind::RolledBack)).then_some(AlertKind::GateFailed);
    let text = format!(
        "{}. Not rolled out again: {}",
        run.refusal_worded().trim_end_matches('.'),
        PayloadWords::of(&run.revision, &run.payload).what
    );
    stage.into_iter().chain(gate).map(|kind| (Fact::of(kind, Some(run)), text.clone())).collect()
}

/// True if this is the run to what is asked for.
fn is_wanted(run: &Run, inputs: &Inputs) -> bool {
    match &inputs.desired {
        DesiredState::Present { rollout } => {
            let asked = rollout.payload.as_ref().is_some_and(|payload| payload.revision == run.revision);
            asked && !run.gives_way()
        }
        DesiredState::Invalid { .. } => true,
        DesiredState::Deleted { .. } => false,
    }
}

/// The silent members, when they are more than may be; also while something else is waited for first.
fn silent(picture: &Picture<'_>, run: &Run, waiting: Option<&WaitingOn>) -> Option<WaitingOn> {
    if let Some(waiting @ WaitingOn::MemberUnreachable { .. }) = waiting {
        return Some(waiting.clone());
    }
    let allowed = run.limits.unreachable;
    let exceeded = run.goes_forward() && picture.count(Place::SilentAssigned) > allowed;
    exceeded
        .then(|| WaitingOn::MemberUnreachable { members: picture.names(Which::Latest, Place::SilentAssigned), allowed })
}
