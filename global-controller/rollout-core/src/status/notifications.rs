//! The notifications that a decision causes (rule 71).
//!
//! They follow from the decision's Events and alerts and are not part of it, so receivers do not affect decisions.

use std::collections::{BTreeMap, BTreeSet};

use crds::{Reason, Revision, RevisionInfo};
use serde::{Deserialize, Serialize};

use super::alerts::{format_description, list_namespaces};
use crate::common::{RunNumber, StageName, Timestamp, format};
use crate::model::{
    AlertKey, AlertKind, Cause, Command, Decision, Event, Failure, RaisedAlert, RolloutState, Run, RunPhase, Severity,
};
use crate::waiting::PayloadDescription;

/// Maximum length of a payload's description, which is one line in a chat.
const MAX_PAYLOAD_CHARS: usize = 256;

/// What a notification reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum NotificationEvent {
    /// A run started.
    Started,
    /// A step or stage is waiting for approval.
    ApprovalNeeded,
    /// A named stage succeeded.
    StageCompleted,
    /// A run succeeded.
    Succeeded,
    /// The rollout cannot start or continue without an operator or a fix.
    OnHold,
    /// A hold that was reported has ended.
    HoldEnded,
    /// All members have rolled back.
    RolledBack,
    /// A run ended without success, and members may still run its revision.
    Failed,
}

impl NotificationEvent {
    /// Returns whether the event is about a hold, which can concern the spec instead of a run.
    pub fn is_about_hold(self) -> bool {
        matches!(self, Self::OnHold | Self::HoldEnded)
    }
}

/// A message about a rollout for external receivers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RolloutNotification {
    /// What happened.
    pub event: NotificationEvent,
    /// The machine-readable cause. For a hold, this is the waiting reason.
    pub reason: String,
    /// The human-readable details, at most 1024 characters. Tenants and members control parts of it.
    pub message: String,
    /// The namespaces of the run's payload. The controller adds those of the spec to a hold.
    pub namespaces: BTreeSet<String>,
    /// The run, or `None` for a hold while no run is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<NotifiedRun>,
    /// The stage that the event is about, if there is a run with stages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<StageName>,
    /// The severity of the alert about the same event, or `Info` if there is none.
    #[serde(default)]
    pub severity: Severity,
    /// The commit and the source of the revision. The controller adds those of the spec if no run has started for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<RevisionInfo>,
}

/// The run that a notification is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotifiedRun {
    /// The run number, starting at 1.
    pub number: RunNumber,
    /// The hash of the payload.
    pub revision: Revision,
    /// The display name of the revision. Empty if it has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub version: String,
    /// A description such as "Deployment shop/checkout at ccaf0e5 (app=shop:v3)", at most 256 characters.
    pub payload: String,
    /// Whether the revision was accepted although no analysis had passed.
    #[serde(default, rename = "notMeasured", skip_serializing_if = "std::ops::Not::not")]
    pub is_unmeasured: bool,
}

impl RolloutNotification {
    fn new(event: NotificationEvent, reason: &str, message: &str, run: Option<&Run>) -> Self {
        Self {
            event,
            reason: reason.to_owned(),
            message: format::truncate_middle(message, format::MAX_MESSAGE_CHARS),
            namespaces: run.map(list_namespaces).unwrap_or_default(),
            run: run.filter(|run| event != NotificationEvent::OnHold || !run.is_finished()).map(NotifiedRun::of),
            stage: run.map(|run| run.stage_name().clone()).filter(|name| !name.is_empty()),
            severity: match event {
                NotificationEvent::Failed => Severity::Critical,
                NotificationEvent::OnHold | NotificationEvent::RolledBack => Severity::Warning,
                _ => Severity::Info,
            },
            origin: run.map(|run| RevisionInfo::clone(&run.payload.info)),
        }
    }
}

impl NotifiedRun {
    fn of(run: &Run) -> Self {
        let description = PayloadDescription::of(&run.revision, &run.payload);
        let payload = format!("{} at {}", description.workload, description.revision_with_content());
        let payload = format::truncate_middle(&payload, MAX_PAYLOAD_CHARS);
        Self {
            number: run.number,
            revision: run.revision.clone(),
            version: run.payload.info.version.clone(),
            payload,
            is_unmeasured: run.is_unmeasured(),
        }
    }
}

/// Returns the notifications of a decision, in order. `before` is the state that it started from. The cost does not
/// depend on the number of members.
pub fn notifications(before: &RolloutState, decision: &Decision) -> Vec<RolloutNotification> {
    let mut found = report_ended_holds(before, &decision.state);
    for run in &decision.state.runs {
        found.extend(report_progress(before.runs.iter().find(|old| old.number == run.number), run, decision));
    }
    let raised = decision.state.header.alerts.0.iter().filter(|alert| is_new(alert, before));
    found.extend(raised.filter_map(|alert| report_hold(alert, &decision.state)));
    found
}

fn events(decision: &Decision) -> impl DoubleEndedIterator<Item = &Event> {
    decision.commands.iter().filter_map(|command| match command {
        Command::EmitEvent { event } => Some(event),
        _ => None,
    })
}

/// Returns the notifications about one run. `before` is the same run before the decision.
fn report_progress(before: Option<&Run>, run: &Run, decision: &Decision) -> Vec<RolloutNotification> {
    let had_succeeded = |name: &StageName| {
        before.iter().flat_map(|old| &old.stages).any(|stage| stage.name == *name && stage.has_succeeded())
    };
    // The Events are read backward, because a new run can also inherit earlier stages as succeeded.
    let mut completed = run.stages.iter().rev().filter(|stage| stage.has_succeeded() && !had_succeeded(&stage.name));
    let report = |Event { reason, message, .. }: &Event| {
        let progressed = |event| RolloutNotification::new(event, reason.as_str(), message, Some(run));
        let failed = |event, reason: &str| {
            let message = format!("{}. Cause: {}", message.trim_end_matches('.'), run.describe_failure());
            let message = format_description(&message, &decision.state.header.name);
            RolloutNotification::new(event, reason, &message, Some(run))
        };
        Some(match reason {
            Reason::RunStarted => progressed(NotificationEvent::Started),
            Reason::ApprovalRequired => progressed(NotificationEvent::ApprovalNeeded),
            Reason::StageSucceeded => RolloutNotification {
                stage: completed.next().map(|stage| stage.name.clone()).filter(|name| !name.is_empty()),
                ..progressed(NotificationEvent::StageCompleted)
            },
            Reason::Succeeded | Reason::NothingToDo => progressed(NotificationEvent::Succeeded),
            Reason::RolledBack | Reason::RevertCompleted => failed(NotificationEvent::RolledBack, rollback_reason(run)),
            Reason::RollbackIncomplete => failed(NotificationEvent::Failed, reason.as_str()),
            _ => return None,
        })
    };
    let mut found: Vec<_> =
        events(decision).rev().filter(|event| event.run == Some(run.number)).filter_map(report).collect();
    found.reverse();
    found
}

fn rollback_reason(run: &Run) -> &'static str {
    match &run.failure {
        Some(Failure { cause: Cause::Revert, .. }) => "Reverted",
        Some(Failure { after_success: true, .. }) => "RolledBackAfterSuccess",
        Some(Failure { cause: Cause::User(_), .. }) => "Aborted",
        Some(Failure { cause: Cause::Analysis(_) | Cause::Unattributed(_), .. }) => "GateFailed",
        Some(Failure { cause: Cause::Members, .. }) | None => "MembersFailed",
    }
}

/// Returns whether the decision raised `alert`, and receivers do not already believe that it fires.
fn is_new(alert: &RaisedAlert, before: &RolloutState) -> bool {
    let attempt_started_at = last_attempt_started_at(before).unwrap_or(Timestamp::EPOCH);
    // If a user retries and the same hold returns a minute later, that is news (rule 71).
    let is_known = |old: &RaisedAlert| old.until.is_none() || (old.is_flapping && old.since >= attempt_started_at);
    alert.until.is_none() && !before.header.alerts.0.iter().any(|old| old.key == alert.key && is_known(old))
}

/// Returns when the latest run started or was last retried.
fn last_attempt_started_at(state: &RolloutState) -> Option<Timestamp> {
    let entry = state.history.runs.last()?;
    let retries = entry.authors.actions.iter().filter(|action| action.kind == crds::ActionKind::Retry);
    retries.map(|action| action.at).chain([entry.started_at]).max()
}

fn find_run<'a>(key: &AlertKey, state: &'a RolloutState) -> Option<&'a Run> {
    let (number, _) = key.run.as_ref()?;
    state.runs.iter().find(|run| run.number == *number)
}

/// Returns the waiting reason of an alert that means that the rollout is on hold.
fn hold_reason(key: &AlertKey, state: &RolloutState) -> Option<Reason> {
    let run = find_run(key, state);
    match key.kind {
        AlertKind::Held => key.reason.clone(),
        AlertKind::MembersUnreachable => Some(Reason::MemberUnreachable),
        // A failed gate is a hold only if nothing rolls back, as with `rollback.mode: Manual` (rules 32 and 58).
        AlertKind::GateFailed if run?.is_accepted() && run?.is_finished() => Some(Reason::DegradedAfterSuccess),
        AlertKind::GateFailed if run?.is_progressing() => Some(Reason::GateFailed),
        _ => None,
    }
}

/// Returns the notification for a new alert, if it means that the rollout is on hold.
fn report_hold(RaisedAlert { key, text, .. }: &RaisedAlert, state: &RolloutState) -> Option<RolloutNotification> {
    let reason = hold_reason(key, state)?;
    let mut message =
        text.clone().filter(|_| !reason.is_confidential()).unwrap_or_else(|| format!("On hold: {reason}"));
    // The explain command needs the rollout object.
    if reason != Reason::RolloutMissing {
        message = format_description(&message, &state.header.name);
    }
    let notification =
        RolloutNotification::new(NotificationEvent::OnHold, reason.as_str(), &message, find_run(key, state));
    Some(RolloutNotification { stage: key.stage.clone(), severity: key.severity(), ..notification })
}

/// Returns the holds that receivers believe to be in effect, by their reasons.
fn list_open_holds(state: &RolloutState) -> BTreeMap<Reason, &AlertKey> {
    let open = state.header.alerts.0.iter().filter(|alert| alert.is_open());
    open.filter_map(|alert| Some((hold_reason(&alert.key, state)?, &alert.key))).collect()
}

/// Returns a notification for each reason that no longer holds any run. A hold that only changes its severity, its stage
/// or its run has not ended.
fn report_ended_holds(before: &RolloutState, after: &RolloutState) -> Vec<RolloutNotification> {
    let remaining = list_open_holds(after);
    let mut found = Vec::new();
    for (reason, key) in list_open_holds(before) {
        if remaining.contains_key(&reason) {
            continue;
        }
        let run = find_run(key, after);
        let message = format!("The hold {reason} has ended.{}", describe_sequel(run, after, !remaining.is_empty()));
        let run = run.or_else(|| find_run(key, before));
        let notification = RolloutNotification::new(NotificationEvent::HoldEnded, reason.as_str(), &message, run);
        found.push(RolloutNotification { stage: key.stage.clone(), ..notification });
    }
    found
}

/// Returns a sentence if the end of a hold does not mean that its run continues.
fn describe_sequel(run: Option<&Run>, state: &RolloutState, has_other_hold: bool) -> &'static str {
    match run {
        Some(run) if run.is_rolled_back() => " The run was rejected.",
        Some(run) if run.phase == RunPhase::Superseded => " A later run has replaced this one.",
        _ if has_other_hold => " The rollout is on hold for another reason.",
        _ if state.header.deleting => " The rollout is being deleted.",
        _ if state.header.paused => " The rollout is paused.",
        _ => "",
    }
}
