//! Evaluates alerts received from Alertmanager: which of them fail a gate, and whether the alerting pipeline still works.

use std::collections::BTreeMap;

use crds::{ObjectRef, Verdict};

use crate::analysis::series::run::AnalysisRun;
use crate::common::{MemberName, Timestamp};
use crate::gate::alerts::MissingWatchdog;
use crate::gate::{AlertRule, LOST_ALERTS_PREFIX, ReceivedAlert};
use crate::model::run::subject::Subject;
use crate::model::{AlertKind, Inputs, Outage, RolloutState, Run};
use crate::planning::withholding::is_withheld;

/// The label that contains a rollout name.
const ROLLOUT: &str = "rollout";

/// Alerts that fire, each with the updated member that it names. Never empty.
#[derive(Clone)]
pub(crate) struct FiringAlerts<'a>(pub Vec<(&'a ReceivedAlert, Option<&'a String>)>);

/// Why alerts keep a gate from passing, although none of them has failed it.
#[derive(Clone)]
pub(crate) enum AlertDoubt<'a> {
    /// The controller has dropped a firing alert that could have failed the gate.
    Lost,
    MissingWatchdog(MissingWatchdog),
    /// An alert names only the rollout, and a later run takes the blame (rule 79).
    Ambiguous(&'a ReceivedAlert),
    /// An alert has started in a namespace of the release, but this label of it names no member.
    Unattributed {
        alert: &'a ReceivedAlert,
        label: String,
    },
    /// Alerts from before the update cannot fail the gate, but would hide the same ones if the revision caused them.
    Older(FiringAlerts<'a>),
}

impl AlertDoubt<'_> {
    pub fn verdict(&self) -> Verdict {
        match self {
            Self::Lost | Self::MissingWatchdog(_) => Verdict::NoData,
            Self::Ambiguous(_) | Self::Unattributed { .. } | Self::Older(_) => Verdict::Inconclusive,
        }
    }
}

/// Returns whether an alert has the required labels. The watchdog and this controller's own alerts never match.
fn is_match(rule: &AlertRule, alert: &ReceivedAlert) -> bool {
    let has_label = |(name, value): (&String, &String)| alert.labels.get(name) == Some(value);
    let watchdog = rule.watchdog.as_ref().is_some_and(|watchdog| watchdog.alertname == alert.name());
    !watchdog && !AlertKind::is_own_name(alert.name()) && rule.labels.iter().all(has_label)
}

fn names_member(rule: &AlertRule, alert: &ReceivedAlert, inputs: &Inputs) -> bool {
    alert.labels.get(&rule.cluster_label).is_some_and(|name| inputs.members.contains_key(name.as_str()))
}

/// Returns whether a matching alert fires, but names neither a member nor a rollout.
pub(crate) fn is_unattributed(rule: &AlertRule, alert: &ReceivedAlert, inputs: &Inputs) -> bool {
    alert.is_firing()
        && is_match(rule, alert)
        && !names_member(rule, alert, inputs)
        && !alert.labels.contains_key(ROLLOUT)
}

/// Returns whether an alert is about the release, as far as its `rollout` and `namespace` labels show (rule 29).
fn concerns(rule: &AlertRule, alert: &ReceivedAlert, run: &Run, state: &RolloutState, inputs: &Inputs) -> bool {
    // An alert for the rollout `cart` counts for `checkout` only if the rule matches on that label itrule.
    if alert.labels.get(ROLLOUT).is_some_and(|rollout| state.header.name != *rollout) {
        return rule.labels.contains_key(ROLLOUT);
    }
    let Some(namespace) = alert.namespace() else { return true };
    let includes = |names: &[String]| names.iter().any(|name| name == namespace || name == "*");
    let is_managed_on = |member: &MemberName| {
        let observed = inputs.report(member).and_then(|(_, report)| report.workload.as_ref());
        observed.is_some_and(|observed| includes(&observed.target_namespaces))
    };
    if let Some(matched) = rule.labels.get(ReceivedAlert::NAMESPACE) {
        return matched == namespace;
    }
    if includes(&rule.namespaces) || deploys_to(&run.payload, namespace) {
        return true;
    }
    match alert.labels.get(&rule.cluster_label) {
        Some(member) => is_managed_on(&member.into()),
        None => state.records_in(run).any(|(name, _)| is_managed_on(name)),
    }
}

/// Returns whether a payload itself changes a namespace. The one that holds an Argo CD or Flux object does not count.
fn deploys_to(payload: &crds::Payload, namespace: &str) -> bool {
    let is_in_namespace = |object: &ObjectRef| match object.kind.as_str() {
        "Namespace" => object.name == namespace,
        _ => object.namespace == namespace && !object.deploys_other_objects(),
    };
    payload.workload().is_some_and(|workload| workload.namespace == namespace)
        || payload.objects().iter().any(is_in_namespace)
}

/// Returns the matching alerts that fail the gate of a stage whose index `is_wanted`.
///
/// An alert for a member counts if it started after that member was assigned the revision. An alert for the rollout
/// counts if it started after the run. An older alert may be the very problem that the run fixes (rule 29).
pub(super) fn alert_failure<'a>(
    run: &Run,
    subject: Subject,
    is_wanted: impl Fn(usize) -> bool,
    state: &RolloutState,
    inputs: &'a Inputs,
) -> Option<FiringAlerts<'a>> {
    let mut stages = (0..run.stages.len()).filter(|index| {
        let has_alerts =
            run.pipeline.analysis_of(*index).is_some_and(|one| one.parts().any(|part| part.alerts.is_some()));
        has_alerts && run.can_reject(subject, *index) && is_wanted(*index)
    });
    stages.find_map(|index| {
        run.gate_of(index)?.alerts.iter().find_map(|rule| stage_alert_failure(run, subject, index, rule, state, inputs))
    })
}

/// Like [`alert_failure`], for one rule and the members of one stage.
fn stage_alert_failure<'a>(
    run: &Run,
    subject: Subject,
    stage: usize,
    rule: &AlertRule,
    state: &RolloutState,
    inputs: &'a Inputs,
) -> Option<FiringAlerts<'a>> {
    let assignment_times: BTreeMap<&MemberName, Timestamp> = state
        .records_in(run)
        .filter(|(name, record)| {
            inputs.stage_of(run, name, Some(record)) == stage && run.counts_for(subject, stage, record)
        })
        // If a freeze keeps v2 from a cluster, an alert that starts there meanwhile is not caused by v2 (rule 77).
        .filter(|(name, record)| record.outage != Outage::Withheld && !is_withheld(run, name, record, inputs))
        .map(|(name, record)| (name, record.assigned_at.unwrap_or(Timestamp::EPOCH)))
        .collect();
    // An edit in the rollback window starts a successor, which must not hide an alert.
    let first =
        state.history.runs.iter().find(|entry| entry.number == run.id.first_number() && subject == Subject::Window);
    let since = first.map_or(run.started_at, |entry| entry.started_at);
    find_firing_alerts(rule, subject, &assignment_times, since, run, state, inputs)
}

/// Like [`alert_failure`], for one rule and the alerts that started at `since` or later.
fn find_firing_alerts<'a>(
    rule: &AlertRule,
    subject: Subject,
    assignment_times: &BTreeMap<&MemberName, Timestamp>,
    since: Timestamp,
    run: &Run,
    state: &RolloutState,
    inputs: &'a Inputs,
) -> Option<FiringAlerts<'a>> {
    let mut firing = Vec::new();
    let is_new = |alert: &&ReceivedAlert| alert.is_firing() && alert.starts_at >= since;
    for alert in inputs.alerts.values().filter(is_new).filter(|alert| is_match(rule, alert)) {
        let started_after_assignment =
            |name: &MemberName| assignment_times.get(name).is_some_and(|assigned_at| alert.starts_at >= *assigned_at);
        let member =
            alert.labels.get(&rule.cluster_label).filter(|name| started_after_assignment(&MemberName::from(*name)));
        // In a pipeline, an alert on a member concerns only the run that has updated it.
        let is_of_other_run = names_member(rule, alert, inputs)
            && inputs.desired.rollout().is_some_and(|rollout| run.is_pipelined(rollout));
        // An alert that names only the rollout is blamed on the newest run that has updated a member (rule 79).
        let names_rollout = !state.is_overtaken(run)
            && !run.is_masked(subject)
            && !is_of_other_run
            && alert.labels.get(ROLLOUT).is_some_and(|name| state.header.name == *name);
        if (member.is_none() && !names_rollout) || !concerns(rule, alert, run, state, inputs) {
            continue;
        }
        firing.push((alert, member));
    }
    (!firing.is_empty()).then_some(FiringAlerts(firing))
}

/// Returns whether the gate has an alert rule, and an alert has ever reached the controller. The last one is always kept.
pub(super) fn has_alert_evidence(active: &AnalysisRun<'_>, inputs: &Inputs) -> bool {
    !active.gate.alerts.is_empty() && !inputs.alerts.is_empty()
}

/// Returns the alerts about one member that have started since it was assigned the revision.
pub(super) fn find_member_alerts<'a>(
    active: &AnalysisRun<'_>,
    name: &MemberName,
    state: &RolloutState,
    inputs: &'a Inputs,
) -> Option<FiringAlerts<'a>> {
    let since = state.members.get(name)?.assigned_at?;
    let times = BTreeMap::from([(name, since)]);
    let mut rules = active.gate.alerts.iter();
    rules.find_map(|rule| find_firing_alerts(rule, active.subject, &times, since, active.run, state, inputs))
}

pub(super) fn find_alert_doubt<'a>(
    active: &AnalysisRun<'_>,
    state: &RolloutState,
    inputs: &'a Inputs,
) -> Option<AlertDoubt<'a>> {
    let run = active.run;
    active.gate.alerts.iter().find_map(|rule| {
        let members = active.measurable_members(state, inputs);
        if has_lost_alerts(rule, run, state, inputs) {
            return Some(AlertDoubt::Lost);
        }
        if let Some(missing) = rule.missing_watchdog(members.keys().copied(), &inputs.alerts, inputs.now) {
            return Some(AlertDoubt::MissingWatchdog(missing));
        }
        if let Some(alert) = find_ambiguous_alert(rule, run, state, inputs) {
            return Some(AlertDoubt::Ambiguous(alert));
        }
        if let Some(alert) = find_unattributed_alert(rule, run, state, inputs) {
            return Some(AlertDoubt::Unattributed { alert, label: rule.cluster_label.clone() });
        }
        let from_any_time = members.into_keys().map(|name| (name, Timestamp::MIN)).collect();
        find_firing_alerts(rule, active.subject, &from_any_time, Timestamp::MIN, run, state, inputs)
            .map(AlertDoubt::Older)
    })
}

/// Returns whether the controller dropped a firing alert that could have failed a gate. One that started before the run could not.
fn has_lost_alerts(rule: &AlertRule, run: &Run, state: &RolloutState, inputs: &Inputs) -> bool {
    let mut losses = inputs.alerts.iter().filter(|(key, _)| key.starts_with(LOST_ALERTS_PREFIX));
    losses.any(|(_, loss)| loss.starts_at >= run.started_at && concerns(rule, loss, run, state, inputs))
}

/// Returns an alert that names only the rollout, if this run is in progress and a later one takes the blame (rule 79).
fn find_ambiguous_alert<'i>(
    rule: &AlertRule,
    run: &Run,
    state: &RolloutState,
    inputs: &'i Inputs,
) -> Option<&'i ReceivedAlert> {
    // If v3 is in prod and v4 in dev, an alert without a cluster rejects v4. It may be about v3 too, so v3 must not pass.
    if !run.is_progressing() || !state.is_overtaken(run) {
        return None;
    }
    inputs.alerts.values().find(|alert| {
        alert.is_firing()
            && alert.labels.get(ROLLOUT).is_some_and(|name| state.header.name == *name)
            && is_match(rule, alert)
            && !names_member(rule, alert, inputs)
            && concerns(rule, alert, run, state, inputs)
    })
}

/// Returns an alert that has started in a namespace of the release during the run, if its cluster is unknown.
///
/// Once any alert names a member, the label is known to work, and other values are clusters outside the fleet.
fn find_unattributed_alert<'i>(
    rule: &AlertRule,
    run: &Run,
    state: &RolloutState,
    inputs: &'i Inputs,
) -> Option<&'i ReceivedAlert> {
    let found = inputs.alerts.values().find(|alert| {
        alert.starts_at >= run.started_at
            && alert.namespace().is_some()
            && is_unattributed(rule, alert, inputs)
            && concerns(rule, alert, run, state, inputs)
    })?;
    let is_label_proven = || inputs.alerts.values().any(|alert| names_member(rule, alert, inputs));
    (run.is_progressing() && !is_label_proven()).then_some(found)
}

/// Returns the earliest time at which a watchdog becomes overdue unless it is received again.
pub(super) fn next_watchdog_expiry(active: &AnalysisRun<'_>, inputs: &Inputs) -> Option<Timestamp> {
    let expiries = active.gate.alerts.iter().flat_map(|rule| &rule.watchdog).flat_map(|watchdog| {
        let watchdogs = inputs.alerts.values().filter(|alert| alert.name() == watchdog.alertname && alert.is_firing());
        watchdogs.map(|alert| watchdog.expires_at(alert))
    });
    expiries.filter(|at| *at > inputs.now).min()
}
