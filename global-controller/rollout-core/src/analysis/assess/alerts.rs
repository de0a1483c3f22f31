//! Evaluates the alerts that were read from Alertmanager: which of them fail a gate, and which only keep it from passing.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use crds::Verdict;

use super::alert_coverage::{AlertCoverage, AlertGap};
use crate::analysis::probe::alerts::{ALL_NAMESPACES, managed_namespaces, own_namespaces};
use crate::analysis::series::run::AnalysisRun;
use crate::common::{MemberName, Timestamp};
use crate::gate::{AlertRule, FiringAlert};
use crate::model::run::subject::Subject;
use crate::model::{AlertKind, Inputs, Outage, RolloutState, Run};
use crate::planning::withholding::is_withheld;

/// The label that contains a rollout name.
const ROLLOUT: &str = "rollout";

/// Alerts that fire, each with the updated member that it names. Never empty.
#[derive(Clone)]
pub(crate) struct FiringAlerts<'a>(pub Vec<(&'a FiringAlert, Option<&'a String>)>);

/// Why alerts keep a gate from passing, although none of them has failed it.
#[derive(Clone)]
pub(crate) enum AlertDoubt<'a> {
    Gap(AlertGap<'a>),
    /// An alert names only the rollout, and a later run takes the blame (rule 79).
    Ambiguous(&'a FiringAlert),
    /// An alert has started in a namespace of the release, but this label of it names no member.
    Unattributed {
        alert: &'a FiringAlert,
        label: String,
    },
    /// Alerts from before the update cannot fail the gate, but would hide the same ones if the revision caused them.
    Older(FiringAlerts<'a>),
}

impl AlertDoubt<'_> {
    pub fn verdict(&self) -> Option<Verdict> {
        match self {
            Self::Gap(gap) => gap.verdict(),
            Self::Ambiguous(_) | Self::Unattributed { .. } | Self::Older(_) => Some(Verdict::Inconclusive),
        }
    }
}

/// Returns the alerts that have the required labels. The watchdog and this controller's own alerts never match.
pub(crate) fn list_matching<'a>(rule: &AlertRule, inputs: &'a Inputs) -> impl Iterator<Item = &'a FiringAlert> {
    inputs.alerts_of(&rule.query()).iter().filter(move |alert| {
        let has_label = |(name, value): (&String, &String)| alert.labels.get(name) == Some(value);
        let watchdog = rule.watchdog.as_ref().is_some_and(|watchdog| watchdog.alertname == alert.name());
        !watchdog && !AlertKind::is_own_name(alert.name()) && rule.labels.iter().all(has_label)
    })
}

fn names_member(rule: &AlertRule, alert: &FiringAlert, inputs: &Inputs) -> bool {
    alert.labels.get(&rule.cluster_label).is_some_and(|name| inputs.members.contains_key(name.as_str()))
}

/// Returns whether an alert names neither a member nor a rollout.
pub(crate) fn is_unattributed(rule: &AlertRule, alert: &FiringAlert, inputs: &Inputs) -> bool {
    !names_member(rule, alert, inputs) && !alert.labels.contains_key(ROLLOUT)
}

/// One alert rule, applied to one run.
struct Matcher<'r, 'a> {
    rule: &'r AlertRule,
    run: &'r Run,
    state: &'r RolloutState,
    inputs: &'a Inputs,
    own_namespaces: OnceCell<BTreeSet<&'r str>>,
    /// The [`managed_namespaces`] of all members that the run has updated.
    managed_namespaces: OnceCell<BTreeSet<&'a str>>,
}

impl<'r, 'a> Matcher<'r, 'a> {
    fn new(rule: &'r AlertRule, run: &'r Run, state: &'r RolloutState, inputs: &'a Inputs) -> Self {
        Self { rule, run, state, inputs, own_namespaces: OnceCell::new(), managed_namespaces: OnceCell::new() }
    }

    fn names_rollout(&self, alert: &FiringAlert) -> bool {
        alert.labels.get(ROLLOUT).is_some_and(|name| self.state.header.name == *name)
    }

    /// Returns whether an alert is about the release, as far as its `rollout` and `namespace` labels show (rule 29).
    fn concerns(&self, alert: &FiringAlert) -> bool {
        let Self { rule, run, state, inputs, .. } = *self;
        // An alert for the rollout `cart` counts for `checkout` only if the rule matches on that label itself.
        if alert.labels.contains_key(ROLLOUT) && !self.names_rollout(alert) {
            return rule.labels.contains_key(ROLLOUT);
        }
        let Some(namespace) = alert.namespace() else { return true };
        if let Some(matched) = rule.labels.get(FiringAlert::NAMESPACE) {
            return matched == namespace;
        }
        let includes = |names: &BTreeSet<&str>| names.contains(namespace) || names.contains(ALL_NAMESPACES);
        if includes(self.own_namespaces.get_or_init(|| own_namespaces(rule, run))) {
            return true;
        }
        let list_managed = || state.records_in(run).flat_map(|(name, _)| managed_namespaces(name, inputs)).collect();
        match alert.labels.get(&rule.cluster_label) {
            Some(member) => includes(&managed_namespaces(&member.into(), inputs).collect()),
            None => includes(self.managed_namespaces.get_or_init(list_managed)),
        }
    }

    /// Returns those of the matching `alerts` that count against the run, and started at `since` or later.
    fn find_firing(
        &self,
        alerts: impl Iterator<Item = &'a FiringAlert>,
        subject: Subject,
        assignment_times: &BTreeMap<&MemberName, Timestamp>,
        since: Timestamp,
    ) -> Option<FiringAlerts<'a>> {
        let Self { rule, run, state, inputs, .. } = *self;
        let mut firing = Vec::new();
        for alert in alerts.filter(|alert| alert.starts_at >= since) {
            let started_after_assignment = |name: &MemberName| {
                assignment_times.get(name).is_some_and(|assigned_at| alert.starts_at >= *assigned_at)
            };
            let member =
                alert.labels.get(&rule.cluster_label).filter(|name| started_after_assignment(&MemberName::from(*name)));
            // In a pipeline, an alert on a member concerns only the run that has updated it.
            let is_of_other_run = names_member(rule, alert, inputs)
                && inputs.desired.rollout().is_some_and(|rollout| run.is_pipelined(rollout));
            // An alert that names only the rollout is blamed on the newest run that has updated a member (rule 79).
            let blames_run =
                self.names_rollout(alert) && !is_of_other_run && !state.is_overtaken(run) && !run.is_masked(subject);
            if (member.is_some() || blames_run) && self.concerns(alert) {
                firing.push((alert, member));
            }
        }
        (!firing.is_empty()).then_some(FiringAlerts(firing))
    }

    /// Returns an alert that names only the rollout, if this run is in progress and a later one takes the blame (rule 79).
    fn find_ambiguous(&self) -> Option<&'a FiringAlert> {
        let Self { rule, run, state, inputs, .. } = *self;
        // If v3 is in prod and v4 in dev, an alert without a cluster rejects v4. It may be about v3 too, so v3 must not pass.
        if !run.is_progressing() || !state.is_overtaken(run) {
            return None;
        }
        list_matching(rule, inputs)
            .find(|alert| self.names_rollout(alert) && !names_member(rule, alert, inputs) && self.concerns(alert))
    }

    /// Returns an alert that has started in a namespace of the release during the run, if its cluster is unknown.
    ///
    /// Once a matching alert or a watchdog names a member, the label is known to work, and other values are clusters
    /// outside the fleet.
    fn find_unattributed(&self) -> Option<&'a FiringAlert> {
        let Self { rule, run, inputs, .. } = *self;
        let found = list_matching(rule, inputs).find(|alert| {
            alert.starts_at >= run.started_at
                && alert.namespace().is_some()
                && is_unattributed(rule, alert, inputs)
                && self.concerns(alert)
        })?;
        let mut all_alerts = rule.queries().flat_map(|query| inputs.alerts_of(&query));
        (run.is_progressing() && !all_alerts.any(|alert| names_member(rule, alert, inputs))).then_some(found)
    }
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
    Matcher::new(rule, run, state, inputs).find_firing(list_matching(rule, inputs), subject, &assignment_times, since)
}

/// The matching alerts of a rule, sorted so that judging one member does not read those of the others.
pub(super) struct MemberAlerts<'r, 'a> {
    matcher: Matcher<'r, 'a>,
    /// The alerts by member. Those that name the rollout are under `None`.
    by_member: BTreeMap<Option<MemberName>, Vec<&'a FiringAlert>>,
}

impl<'r, 'a> MemberAlerts<'r, 'a> {
    pub fn of(rule: &'r AlertRule, run: &'r Run, state: &'r RolloutState, inputs: &'a Inputs) -> Self {
        let matcher = Matcher::new(rule, run, state, inputs);
        let mut by_member: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for alert in list_matching(rule, inputs) {
            if matcher.names_rollout(alert) {
                by_member.entry(None).or_default().push(alert);
            } else if let Some(member) = alert.labels.get(&rule.cluster_label) {
                by_member.entry(Some(member.into())).or_default().push(alert);
            }
        }
        Self { matcher, by_member }
    }

    /// Returns the alerts about a member that have started since it was assigned the revision of its catch-up.
    pub fn find_firing(&self, name: &MemberName) -> Option<FiringAlerts<'a>> {
        let since = self.matcher.state.members.get(name)?.assigned_at?;
        let alerts = [Some(name.clone()), None].into_iter().filter_map(|key| self.by_member.get(&key)).flatten();
        self.matcher.find_firing(alerts.copied(), Subject::CatchUp, &BTreeMap::from([(name, since)]), since)
    }
}

pub(super) fn find_alert_doubt<'a>(
    active: &AnalysisRun<'_>,
    state: &RolloutState,
    inputs: &'a Inputs,
) -> Option<AlertDoubt<'a>> {
    let rules = &active.gate.alerts;
    if rules.is_empty() {
        return None;
    }
    let members: Vec<&MemberName> = active.measurable_members(state, inputs).into_keys().collect();
    // Only a read that began after the pause shows an alert of its last second.
    let since = active.ends_at.unwrap_or(Timestamp::MIN);
    if let Some(gap) = AlertCoverage::of(rules, inputs).find_gap(&members, since) {
        return Some(AlertDoubt::Gap(gap));
    }
    let from_any_time = members.into_iter().map(|name| (name, Timestamp::MIN)).collect();
    rules.iter().find_map(|rule| {
        let matcher = Matcher::new(rule, active.run, state, inputs);
        if let Some(alert) = matcher.find_ambiguous() {
            return Some(AlertDoubt::Ambiguous(alert));
        }
        if let Some(alert) = matcher.find_unattributed() {
            return Some(AlertDoubt::Unattributed { alert, label: rule.cluster_label.clone() });
        }
        let older = matcher.find_firing(list_matching(rule, inputs), active.subject, &from_any_time, Timestamp::MIN);
        older.map(AlertDoubt::Older)
    })
}
