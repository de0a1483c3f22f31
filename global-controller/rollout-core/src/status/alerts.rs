//! Alerts about a rollout. Decisions raise and resolve alerts in the persisted state, so every leader sees the same
//! alerts with the same start times.
//!
//! ```text
//! decide ──▶ header.alerts: key, times, first text ──▶ alerts ──▶ labels, texts, times ──▶ Alertmanager
//! ```
//!
//! An alert keeps the same labels while it fires. Details that change, such as counts and names, go in the description.

use std::collections::{BTreeMap, BTreeSet};

use crds::{Reason, Verdict};

use super::reason::{catch_up_hold, degraded_after_success, earlier_reasons, select_reason};
use super::wait::{format_wait, may_hurt_users};
use crate::common::{MemberName, RolloutName, TimeDelta, Timestamp, format};
use crate::holds::members::unreachable_reason;
use crate::holds::rollback::{incomplete_rollback, unrestored_members};
use crate::holds::{check_gate, may_observe};
use crate::model::{
    AlertKey, AlertKind, CatchUp, Inputs, RaisedAlert, RolloutState, Run, RunPhase, Severity, namespace_label,
    targets_of,
};
use crate::planning::next_run::run_ahead_of_queue;
use crate::planning::policy::PolicyBlock;
use crate::progress::category::Category;
use crate::progress::tally::Tally;
use crate::progress::view::{RolloutView, RunView};
use crate::waiting::{PayloadDescription, WaitingOn, explain_hint};

/// How long a resolved alert continues to be sent. Alertmanager expires its notification log after
/// five days.
const RESOLVED_RETENTION: TimeDelta = TimeDelta::from_days(1);

/// An alert in the form in which it is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alert {
    /// The kind of the alert.
    pub kind: AlertKind,
    /// The severity, which is also a label.
    pub severity: Severity,
    /// The identifying labels, which do not change while the alert fires.
    pub labels: BTreeMap<String, String>,
    /// A one-line summary.
    pub summary: String,
    /// A description with counts and names, at most 1024 characters.
    pub description: String,
    /// The time at which the alert started firing.
    pub since: Timestamp,
    /// The time at which the alert was resolved, or `None` while it fires.
    pub until: Option<Timestamp>,
}

/// Why an alert fires. Describing a wait may read the record of every member, so a decision does that only for a new alert.
pub(crate) enum AlertCause<'a> {
    Text(String),
    Wait(Box<WaitingOn>, Option<&'a Run>),
}

impl<'a> AlertCause<'a> {
    fn wait(waiting: WaitingOn, run: Option<&'a Run>) -> Self {
        Self::Wait(Box::new(waiting), run)
    }

    pub fn describe(&self, view: RolloutView<'_>) -> String {
        match self {
            Self::Text(text) => format::truncate_middle(text, format::MAX_MESSAGE_CHARS),
            Self::Wait(waiting, run) => format_wait(view, waiting, *run),
        }
    }
}

impl AlertKind {
    fn summary(self, rollout: &RolloutName, payload: Option<&PayloadDescription>) -> String {
        let event = match self {
            Self::GateFailed => "failed its gate",
            Self::RollingBack => "is rolling back",
            Self::RolledBack => "was rolled back",
            Self::RollbackIncomplete => "could not be rolled back on all clusters",
            Self::Held => "is on hold",
            Self::MembersUnreachable => "is waiting for unreachable clusters",
            Self::ApprovalWaiting => "is waiting for approval",
        };
        let suffix = payload.map(|content| format!(" ({})", content.workload)).unwrap_or_default();
        format!("Rollout {rollout} {event}{suffix}")
    }
}

impl AlertKey {
    /// Returns the key of an alert about the stage that `run` has reached. Without a run, the alert is about the spec.
    fn of(kind: AlertKind, run: Option<&Run>, inputs: &Inputs) -> Self {
        Self {
            kind,
            run: run.map(|run| (run.number, run.revision.clone())),
            stage: run.map(|run| run.stage_name().clone()).filter(|name| !name.is_empty()),
            step: None,
            reason: None,
            namespace: namespace_label(&run.map_or_else(|| inputs.hub.scopes.namespaces.clone(), list_namespaces)),
            is_harmful: false,
        }
    }

    /// Returns the key of an alert about a wait.
    fn of_wait(kind: AlertKind, view: RolloutView<'_>, run: Option<&Run>, waiting: &WaitingOn) -> Self {
        let mut key = Self::of(kind, run, view.inputs);
        key.reason = (kind == AlertKind::Held).then(|| waiting.reason());
        let Some(run) = run else { return key };
        key.is_harmful = may_hurt_users(waiting, run);
        // Any other hold may quote the spec, which can have other namespaces than the run.
        if kind == AlertKind::Held && !key.is_harmful {
            key.namespace = namespace_label(&(&list_namespaces(run) | &view.inputs.hub.scopes.namespaces));
        }
        if run.is_progressing() {
            return key;
        }
        if kind == AlertKind::RollbackIncomplete {
            let members: Vec<&MemberName> = unrestored_members(view).map(|(_, name)| name).collect();
            return key.in_stage_of(view.of(run), &members);
        }
        let members = waiting.affected_members();
        if members.first.len() == members.len() {
            return key.in_stage_of(view.of(run), &members.first);
        }
        // Any of the members that the wait does not name may be in production.
        key.in_stage(run, run.stages.iter().rposition(|stage| stage.members > 0))
    }

    /// Moves the alert to the last stage of these members, if any. A run that has reached prod can have drift in staging.
    fn in_stage_of(self, view: RunView<'_>, members: &[&MemberName]) -> Self {
        let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
        let stages = members.iter().map(|name| inputs.stage_of(run, name, state.members.get(*name)));
        self.in_stage(run, stages.max())
    }

    fn in_stage(self, run: &Run, index: Option<usize>) -> Self {
        let Some(index) = index else { return self };
        Self { stage: Some(run.stage_at(index).name.clone()).filter(|name| !name.is_empty()), ..self }
    }
}

/// Returns the namespaces of a run's objects. A run that retires a service has those of the objects that it deletes.
pub(super) fn list_namespaces(run: &Run) -> BTreeSet<String> {
    let mut namespaces = if run.payload.is_empty() {
        run.previous_namespaces.clone()
    } else {
        targets_of(&run.payload).into_iter().map(|target| target.namespace).collect()
    };
    namespaces.remove("");
    namespaces
}

fn build_labels(raised: &RaisedAlert, state: &RolloutState) -> BTreeMap<String, String> {
    let key = &raised.key;
    let run = key.run.as_ref();
    raised.labels.to_prometheus(&[
        ("alertname", key.kind.name()),
        ("severity", key.severity().as_str()),
        ("rollout", state.header.name.as_str()),
        // Another team can take the name of a deleted rollout.
        ("uid", state.header.uid.as_str()),
        ("namespace", key.namespace.as_str()),
        ("stage", key.stage.as_deref().unwrap_or_default()),
        ("run", &run.map(|(number, _)| number.to_string()).unwrap_or_default()),
        ("revision", &run.map(|(_, revision)| revision.to_string()).unwrap_or_default()),
        ("step", &key.step.map(|step| step.to_string()).unwrap_or_default()),
        ("reason", key.reason.as_ref().map(Reason::as_str).unwrap_or_default()),
    ])
}

/// Returns the alerts to send for a rollout: those in the committed state, with up-to-date descriptions.
pub fn alerts(state: &RolloutState, inputs: &Inputs) -> Vec<Alert> {
    let raised = &state.header.alerts.0;
    let now = inputs.now;
    if raised.iter().all(|raised| is_expired(raised, now)) {
        return Vec::new();
    }
    let inputs = inputs.not_before(state.header.decided_at);
    let tally = Tally::of(state, &inputs);
    let view = RolloutView::new(state, &inputs, &tally);
    let waiting = select_reason(view);
    let catch_up = catch_up_hold(view, waiting.as_ref());
    let causes = firing_alerts(view, waiting.as_ref(), catch_up.as_ref());
    let unexpired_alerts = raised.iter().filter(|raised| !is_expired(raised, now));
    unexpired_alerts.map(|raised| build_alert(raised, causes.get(&raised.key), view)).collect()
}

fn build_alert(raised: &RaisedAlert, cause: Option<&AlertCause<'_>>, view: RolloutView<'_>) -> Alert {
    let RaisedAlert { key, since, until, text, .. } = raised;
    let header = &view.state.header;
    let summary = key.kind.summary(&header.name, describe_payload(key, view.state, view.inputs).as_ref());
    let description = if until.is_some() {
        "Resolved".to_owned()
    } else {
        // An alert fires until a complete decision resolves it, which can be a while after its cause has ended.
        let text = cause.map(|cause| cause.describe(view)).or_else(|| text.clone()).unwrap_or_else(|| summary.clone());
        // The explain command needs the rollout object.
        if header.missing_since.is_some() { text } else { format_description(&text, &header.name) }
    };
    let labels = build_labels(raised, view.state);
    Alert { kind: key.kind, severity: key.severity(), labels, summary, description, since: *since, until: *until }
}

/// Appends the `explain` command to an alert's text. A long text is shortened in the middle so that the command is
/// never cut.
pub(super) fn format_description(text: &str, rollout: &RolloutName) -> String {
    let hint = explain_hint(rollout);
    let max_chars = format::MAX_MESSAGE_CHARS.saturating_sub(hint.chars().count());
    format!("{}{hint}", format::truncate_middle(text.trim_end_matches('.'), max_chars))
}

/// Describes the payload of the alert's run, falling back to the desired payload.
fn describe_payload(key: &AlertKey, state: &RolloutState, inputs: &Inputs) -> Option<PayloadDescription> {
    let run = state.runs.iter().find(|run| key.run.as_ref().is_some_and(|(number, _)| *number == run.number));
    if let Some(run) = run {
        return Some(PayloadDescription::of(&run.revision, &run.payload));
    }
    let desired = inputs.desired.rollout()?.payload.as_ref()?;
    Some(PayloadDescription::of(&desired.revision, &desired.content))
}

fn is_expired(raised: &RaisedAlert, now: Timestamp) -> bool {
    raised.until.is_some_and(|until| until + RESOLVED_RETENTION < now)
}

/// Returns all alerts that should fire now, each with its cause. `catch_up` is the reason the catch-up is on hold, if it
/// is.
pub(crate) fn firing_alerts<'a>(
    view: RolloutView<'a>,
    waiting: Option<&WaitingOn>,
    catch_up: Option<&WaitingOn>,
) -> BTreeMap<AlertKey, AlertCause<'a>> {
    let state = view.state;
    let inputs = view.inputs;
    let mut firing: BTreeMap<_, _> =
        run_alerts(state, inputs).into_iter().map(|(key, text)| (key, AlertCause::Text(text))).collect();
    let current_run = state.run().filter(|run| is_desired(run, state, inputs));
    let mut add = |key: AlertKey, cause: AlertCause<'a>| {
        firing.entry(key).or_insert(cause);
    };
    let earlier = earlier_reasons(view);
    let current = current_run.map(|run| (run, waiting));
    for (run, waiting) in earlier.iter().map(|(run, reason)| (*run, Some(reason))).chain(current) {
        if let Some(unreachable) = unreachable_members(view, run, waiting) {
            let key = AlertKey::of_wait(AlertKind::MembersUnreachable, view, Some(run), &unreachable);
            add(key, AlertCause::wait(unreachable, Some(run)));
        }
        // Fire for as long as the step awaits approval, not only while the latest measurements pass, because measurements
        // fluctuate.
        if run.phase == RunPhase::AwaitingApproval && !state.header.paused {
            let members = view.of(run).total().assigned;
            let key = AlertKey {
                step: Some(run.step_number()),
                ..AlertKey::of(AlertKind::ApprovalWaiting, Some(run), inputs)
            };
            add(key, AlertCause::wait(WaitingOn::approval(run, members, view.state), Some(run)));
        }
    }
    for (key, cause) in state.active_runs().flat_map(|run| harm_alerts(view, run)) {
        add(key, cause);
    }
    if let Some(hold) = catch_up {
        let key = AlertKey::of_wait(AlertKind::Held, view, state.accepted_run(), hold);
        add(key, AlertCause::wait(hold.clone(), state.accepted_run()));
    }
    if let Some(run) = state.accepted_run()
        && let Some((key, text)) = failed_catch_up_alert(view.of(run))
    {
        add(key, AlertCause::Text(text));
    }
    if let Some(degraded) = degraded_after_success(state, inputs) {
        let run = state.successful_run();
        add(AlertKey::of_wait(AlertKind::GateFailed, view, run, &degraded), AlertCause::wait(degraded, run));
    }
    if let Some(incomplete) = incomplete_rollback(view).filter(WaitingOn::is_hold) {
        let run = state.runs.iter().rfind(|run| run.is_rolled_back());
        add(
            AlertKey::of_wait(AlertKind::RollbackIncomplete, view, run, &incomplete),
            AlertCause::wait(incomplete, run),
        );
    }
    let current = waiting.map(|waiting| (current_run, waiting));
    for (run, waiting) in earlier.iter().map(|(run, reason)| (Some(*run), reason)).chain(current) {
        if let Some(key) = hold_alert(view, run, waiting) {
            add(key, AlertCause::wait(waiting.clone(), run));
        }
    }
    // While a cluster may still run v2, no alert may say that v2 was rolled back.
    if matches!(waiting, Some(WaitingOn::RollbackIncomplete { .. })) {
        firing.retain(|key, _| key.kind != AlertKind::RolledBack);
    }
    firing
}

/// Returns the alerts that say that a run in progress may hurt users. No other waiting reason may hide or end them.
fn harm_alerts<'a>(view: RolloutView<'a>, run: &'a Run) -> Vec<(AlertKey, AlertCause<'a>)> {
    let mut found = Vec::new();
    if let Err(hold) = check_gate(view.of(run))
        && let Some(key) = hold_alert(view, Some(run), &hold)
    {
        found.push((key, AlertCause::wait(hold, Some(run))));
    }
    // With an invalid spec or a restored hub, the run's other holds are not evaluated, so nothing shows that they have ended.
    for raised in view.state.header.alerts.0.iter().filter(|raised| raised.until.is_none() && raised.key.is_harmful) {
        let is_about_run = raised.key.run.as_ref().is_some_and(|(number, _)| *number == run.number);
        if is_about_run && may_observe(view.of(run)).is_err() {
            found.push((raised.key.clone(), AlertCause::Text(raised.text.clone().unwrap_or_default())));
        }
    }
    found
}

/// Returns the alert for members that have failed in their catch-up, unless the hold for too many of them already alerts (rule 35).
fn failed_catch_up_alert(view: RunView<'_>) -> Option<(AlertKey, String)> {
    let failed: Vec<_> = view.catching_up(CatchUp::Failed).collect();
    (!failed.is_empty() && !view.run.is_catch_up_held() && !view.rollout.inputs.desired.is_deleted()).then(|| {
        let revision = view.run.revision_name();
        let failures = view.run.describe_member_failures();
        let text = format!(
            "Rolled back {}, which failed in the catch-up with revision {revision} ({failures})",
            format::named_clusters(&failed)
        );
        (AlertKey::of(AlertKind::GateFailed, Some(view.run), view.rollout.inputs).in_stage_of(view, &failed), text)
    })
}

/// Returns the alert for a waiting reason, unless it is no hold or has an alert of its own.
fn hold_alert(view: RolloutView<'_>, run: Option<&Run>, waiting: &WaitingOn) -> Option<AlertKey> {
    let kind = match waiting {
        WaitingOn::Gate { verdict: Some(Verdict::Fail), .. } => AlertKind::GateFailed,
        WaitingOn::RollbackIncomplete { .. }
        | WaitingOn::MemberUnreachable { .. }
        | WaitingOn::DegradedAfterSuccess { .. } => return None,
        // The `RolledBack` alert already covers the quarantine of the latest run.
        WaitingOn::NeedsRetry { .. } if run.is_some_and(Run::is_rolled_back) => return None,
        // A freeze is an intended wait, but not for a hotfix.
        WaitingOn::Policy { block: PolicyBlock::Closed(_), hotfix: Some(hotfix), .. } if hotfix.is_expedited => {
            AlertKind::Held
        }
        reason if reason.is_hold() => AlertKind::Held,
        _ => return None,
    };
    Some(AlertKey::of_wait(kind, view, run, waiting))
}

/// Returns the alerts that follow from the run alone, each with its text. They are valid even if the decision is
/// incomplete.
pub(crate) fn run_alerts(state: &RolloutState, inputs: &Inputs) -> BTreeMap<AlertKey, String> {
    // A revert raises no alert (rule 52). The alert for a rolled-back v2 ends once the spec has moved on to v3.
    let is_relevant =
        |run: &&Run| !run.is_reverted() && (run.phase == RunPhase::RollingBack || is_desired(run, state, inputs));
    let rejected = state.runs.iter().filter(|run| run.is_rolled_back()).filter(is_relevant);
    let Some(run) = rejected.max_by_key(|run| run.phase == RunPhase::RollingBack) else {
        return BTreeMap::new();
    };
    let is_rolling_back = run.phase == RunPhase::RollingBack;
    let phase_alert = if is_rolling_back { AlertKind::RollingBack } else { AlertKind::RolledBack };
    // The rollback is the remedy, so neither alert is critical. One that fails raises `RollbackIncomplete`.
    let gate_alert = (run.failed_analysis().is_some() && is_rolling_back).then_some(AlertKind::GateFailed);
    let headline = if is_rolling_back { "Rolling back" } else { "Rolled back" };
    let is_quarantined = state.header.revisions.is_quarantined(&run.revision);
    let outcome =
        if run.is_accepted() && !is_quarantined { "stays accepted" } else { format::quarantine(is_quarantined) };
    let text = format!(
        "{headline}: {}. Revision {} {outcome}",
        run.describe_failure().trim_end_matches('.'),
        PayloadDescription::of(&run.revision, &run.payload).revision_with_content()
    );
    let text = format::truncate_middle(&text, format::MAX_MESSAGE_CHARS);
    std::iter::once(phase_alert)
        .chain(gate_alert)
        .map(|kind| (AlertKey::of(kind, Some(run), inputs), text.clone()))
        .collect()
}

/// Returns whether this run rolls out the desired revision, or the one that it is queued behind.
fn is_desired(run: &Run, state: &RolloutState, inputs: &Inputs) -> bool {
    match inputs.desired.rollout() {
        Some(rollout) if rollout.revision() == Some(&run.revision) => !state.awaits_rerun(run),
        Some(_) => run_ahead_of_queue(state, inputs).is_some_and(|ahead| ahead.id == run.id),
        // An invalid spec has no revision, and must not resolve the alerts of the run.
        None => !inputs.desired.is_deleted(),
    }
}

/// Returns the waiting reason for too many unreachable members, even if another reason takes precedence in the status.
fn unreachable_members(view: RolloutView<'_>, run: &Run, waiting: Option<&WaitingOn>) -> Option<WaitingOn> {
    if let Some(waiting @ WaitingOn::MemberUnreachable { .. }) = waiting {
        return Some(waiting.clone());
    }
    let view = view.of(run);
    let exceeded = run.is_progressing() && view.count(Category::UnreachableAssigned) > run.unreachable_limit();
    exceeded.then(|| unreachable_reason(view, view.names(Category::UnreachableAssigned)))
}
