//! The notifications that a decision causes (rule 71).
//!
//! They follow from the decision's Events and alerts and are not part of it, so receivers do not affect decisions.

use std::collections::BTreeSet;

use crds::{Reason, Revision};
use serde::{Deserialize, Serialize};

use super::alerts::format_description;
use crate::common::{RunNumber, StageName, TimeDelta, Timestamp, format};
use crate::model::{AlertKind, Cause, Command, Decision, Event, Failure, RaisedAlert, RolloutState, Run, targets_of};
use crate::waiting::PayloadDescription;

/// A hold that returns within this time after it ended is flapping, and is not reported again.
const FLAPPING_PERIOD: TimeDelta = TimeDelta::from_mins(10);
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
    /// All members have rolled back.
    RolledBack,
    /// A run ended without success, and members may still run its revision.
    Failed,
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
    /// The named stage that succeeded or is waiting for approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<StageName>,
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
        let namespaces = run.into_iter().flat_map(|run| targets_of(&run.payload)).map(|target| target.namespace);
        Self {
            event,
            reason: reason.to_owned(),
            message: format::truncate_middle(message, format::MAX_MESSAGE_CHARS),
            namespaces: namespaces.filter(|namespace| !namespace.is_empty()).collect(),
            run: run.filter(|run| event != NotificationEvent::OnHold || !run.is_finished()).map(NotifiedRun::of),
            stage: None,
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
    let mut found = Vec::new();
    for run in &decision.state.runs {
        found.extend(report_progress(before.runs.iter().find(|old| old.number == run.number), run, decision));
    }
    let raised = decision.state.header.alerts.0.iter().filter(|alert| is_new(alert, before));
    found.extend(raised.filter_map(|alert| report_hold(alert, decision)));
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
        let progressed = |event, stage: Option<&StageName>| RolloutNotification {
            stage: stage.filter(|name| !name.is_empty()).cloned(),
            ..RolloutNotification::new(event, reason.as_str(), message, Some(run))
        };
        let failed = |event, reason: &str| {
            let message = format!("{}. Cause: {}", message.trim_end_matches('.'), run.describe_failure());
            let message = format_description(&message, &decision.state.header.name);
            RolloutNotification::new(event, reason, &message, Some(run))
        };
        Some(match reason {
            Reason::RunStarted => progressed(NotificationEvent::Started, None),
            Reason::ApprovalRequired => progressed(NotificationEvent::ApprovalNeeded, Some(run.stage_name())),
            Reason::StageSucceeded => {
                progressed(NotificationEvent::StageCompleted, completed.next().map(|stage| &stage.name))
            }
            Reason::Succeeded | Reason::NothingToDo => progressed(NotificationEvent::Succeeded, None),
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

/// Returns whether the decision raised `alert`, and the alert is not flapping.
fn is_new(alert: &RaisedAlert, before: &RolloutState) -> bool {
    let attempt_started_at = last_attempt_started_at(before).unwrap_or(Timestamp::EPOCH);
    // If a user retries and the same hold returns a minute later, that is news (rule 71).
    let is_recent = |old: &RaisedAlert| {
        old.until.is_none_or(|until| alert.since - until < FLAPPING_PERIOD && old.since >= attempt_started_at)
    };
    alert.until.is_none() && !before.header.alerts.0.iter().any(|old| old.key == alert.key && is_recent(old))
}

/// Returns when the latest run started or was last retried.
fn last_attempt_started_at(state: &RolloutState) -> Option<Timestamp> {
    let entry = state.history.runs.last()?;
    let retries = entry.authors.actions.iter().filter(|action| action.kind == crds::ActionKind::Retry);
    retries.map(|action| action.at).chain([entry.started_at]).max()
}

/// Returns the notification for a new alert, if it means that the rollout is on hold.
fn report_hold(RaisedAlert { key, .. }: &RaisedAlert, decision: &Decision) -> Option<RolloutNotification> {
    let state = &decision.state;
    let mut runs = state.runs.iter();
    let run = key.run.as_ref().and_then(|(number, _)| runs.find(|run| run.number == *number));
    let reason = match key.kind {
        AlertKind::Held => key.reason.clone()?,
        AlertKind::MembersUnreachable => Reason::MemberUnreachable,
        // A failed gate is a hold only if nothing rolls back, as with `rollback.mode: Manual` (rules 32 and 58).
        AlertKind::GateFailed if run?.is_accepted() && run?.is_finished() => Reason::DegradedAfterSuccess,
        AlertKind::GateFailed if run?.is_progressing() => Reason::GateFailed,
        _ => return None,
    };
    let event = events(decision).rfind(|event| event.reason == reason && !reason.is_confidential());
    let mut message = event.map_or_else(|| format!("On hold: {reason}"), |event| event.message.clone());
    // The explain command needs the rollout object.
    if reason != Reason::RolloutMissing {
        message = format_description(&message, &state.header.name);
    }
    Some(RolloutNotification::new(NotificationEvent::OnHold, reason.as_str(), &message, run))
}
