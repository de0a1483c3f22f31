//! Evaluates alerts received from Alertmanager: which of them fail a gate, and whether the alerting pipeline still
//! works.
//!
//! The pipeline is checked with a watchdog ([`WatchdogRule`]), an alert that always fires and must be received
//! regularly.

use std::collections::BTreeMap;

use crds::{ObjectRef, Verdict};

use super::AnalysisRun;
use super::describe::AMBIGUOUS_SUFFIX;
use super::run::Subject;
use crate::common::{MemberName, TimeDelta, Timestamp, format};
use crate::gate::{AlertRule, LOST_ALERTS_PREFIX, ReceivedAlert, WatchdogRule};
use crate::model::{AlertKind, Inputs, Outage, RolloutState, Run};
use crate::planning::withholding::is_withheld;

/// The label that contains the alert name.
const ALERTNAME: &str = "alertname";
/// The label that contains a rollout name.
const ROLLOUT: &str = "rollout";

impl ReceivedAlert {
    fn name(&self) -> &str {
        self.labels.get(ALERTNAME).map_or("", String::as_str)
    }

    fn is_firing(&self) -> bool {
        self.ended_at.is_none()
    }
}

impl AlertRule {
    /// Returns whether an alert has the required labels. The watchdog and this controller's own alerts never match.
    fn matches(&self, alert: &ReceivedAlert) -> bool {
        let has_label = |(name, value): (&String, &String)| alert.labels.get(name) == Some(value);
        let watchdog = self.watchdog.as_ref().is_some_and(|watchdog| watchdog.alertname == alert.name());
        !watchdog && !AlertKind::is_own_name(alert.name()) && self.labels.iter().all(has_label)
    }

    fn names_member(&self, alert: &ReceivedAlert, inputs: &Inputs) -> bool {
        alert.labels.get(&self.cluster_label).is_some_and(|name| inputs.members.contains_key(name.as_str()))
    }

    /// Returns whether a matching alert fires, but names neither a member nor a rollout.
    fn is_unattributed(&self, alert: &ReceivedAlert, inputs: &Inputs) -> bool {
        alert.is_firing()
            && self.matches(alert)
            && !self.names_member(alert, inputs)
            && !alert.labels.contains_key(ROLLOUT)
    }

    /// Returns whether an alert is about the release, as far as its `rollout` and `namespace` labels show (rule 29).
    fn concerns(&self, alert: &ReceivedAlert, run: &Run, state: &RolloutState, inputs: &Inputs) -> bool {
        // An alert for the rollout `cart` counts for `checkout` only if the rule matches on that label itself.
        if alert.labels.get(ROLLOUT).is_some_and(|rollout| state.header.name != *rollout) {
            return self.labels.contains_key(ROLLOUT);
        }
        let Some(namespace) = alert.namespace() else { return true };
        let includes = |names: &[String]| names.iter().any(|name| name == namespace || name == "*");
        let is_managed_on = |member: &MemberName| {
            let observed = inputs.report(member).and_then(|(_, report)| report.workload.as_ref());
            observed.is_some_and(|observed| includes(&observed.target_namespaces))
        };
        if let Some(matched) = self.labels.get(ReceivedAlert::NAMESPACE) {
            return matched == namespace;
        }
        if includes(&self.namespaces) || deploys_to(&run.payload, namespace) {
            return true;
        }
        match alert.labels.get(&self.cluster_label) {
            Some(member) => is_managed_on(&member.into()),
            None => state.records_in(run).any(|(name, _)| is_managed_on(name)),
        }
    }

    /// Returns a message if the watchdog is overdue for any of the members, because alerts for that member could be
    /// missed. A member without its own watchdog uses the one that has no member label.
    pub(super) fn missing_watchdog<'m>(
        &self,
        members: impl Iterator<Item = &'m MemberName>,
        inputs: &Inputs,
    ) -> Option<String> {
        let watchdog = self.watchdog.as_ref()?;
        let watchdogs_for = |member: Option<&MemberName>| -> Vec<&ReceivedAlert> {
            let is_for_member = |alert: &&ReceivedAlert| {
                alert.labels.get(&self.cluster_label).map(String::as_str) == member.map(MemberName::as_str)
            };
            inputs.alerts.values().filter(|alert| alert.name() == watchdog.alertname).filter(is_for_member).collect()
        };
        let fleet_watchdogs = watchdogs_for(None);
        let overdue: Vec<&MemberName> = members
            .filter(|member| {
                let member_watchdogs = watchdogs_for(Some(member));
                let watchdogs = if member_watchdogs.is_empty() { &fleet_watchdogs } else { &member_watchdogs };
                !watchdogs.iter().any(|alert| alert.is_firing() && watchdog.expires_at(alert) > inputs.now)
            })
            .collect();
        let name = &watchdog.alertname;
        let timeout = format::duration(watchdog.timeout_seconds.into());
        (!overdue.is_empty()).then(|| {
            format!(
                "watchdog alert {name} was not received from {} for {timeout}, so other alerts may be missed",
                format::named_clusters(&overdue)
            )
        })
    }

    /// Returns the reasons why the gate could pass although an alert fires.
    pub(super) fn warnings(&self, inputs: &Inputs) -> Vec<String> {
        let label = &self.cluster_label;
        let unattributed = inputs.alerts.values().find(|alert| self.is_unattributed(alert, inputs)).map(|alert| {
            let name = alert.name();
            format!("Alert {name} matches but cannot fail the gate: its label {label} names no MemberCluster. Check spec.analysis.alerts.clusterLabel.")
        });
        let unverified =
            "The alert gate also passes if no alert can reach the controller. Set spec.analysis.alerts.watchdog.";
        unattributed.into_iter().chain(self.watchdog.is_none().then(|| unverified.to_owned())).collect()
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

/// Returns the message if matching alerts fail the gate of a stage whose index `is_wanted`.
///
/// An alert for a member counts if it started after that member was assigned the revision. An alert for the rollout
/// counts if it started after the run. An older alert may be the very problem that the run fixes (rule 29).
pub(crate) fn alert_failure(
    run: &Run,
    subject: Subject,
    is_wanted: impl Fn(usize) -> bool,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<String> {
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
fn stage_alert_failure(
    run: &Run,
    subject: Subject,
    stage: usize,
    rule: &AlertRule,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<String> {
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
fn find_firing_alerts(
    rule: &AlertRule,
    subject: Subject,
    assignment_times: &BTreeMap<&MemberName, Timestamp>,
    since: Timestamp,
    run: &Run,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<String> {
    let mut descriptions = Vec::new();
    let is_new = |alert: &&ReceivedAlert| alert.is_firing() && alert.starts_at >= since;
    for alert in inputs.alerts.values().filter(is_new).filter(|alert| rule.matches(alert)) {
        let started_after_assignment =
            |name: &MemberName| assignment_times.get(name).is_some_and(|assigned_at| alert.starts_at >= *assigned_at);
        let member =
            alert.labels.get(&rule.cluster_label).filter(|name| started_after_assignment(&MemberName::from(*name)));
        // In a pipeline, an alert on a member concerns only the run that has updated it.
        let is_of_other_run = rule.names_member(alert, inputs)
            && inputs.desired.rollout().is_some_and(|rollout| run.is_pipelined(rollout));
        // An alert that names only the rollout is blamed on the newest run that has updated a member (rule 79).
        let names_rollout = !state.is_overtaken(run)
            && !run.is_masked(subject)
            && !is_of_other_run
            && alert.labels.get(ROLLOUT).is_some_and(|name| state.header.name == *name);
        if (member.is_none() && !names_rollout) || !rule.concerns(alert, run, state, inputs) {
            continue;
        }
        let location = member.map(|member| format!(" on cluster {member}")).unwrap_or_default();
        descriptions.push(format!("{}{location}", alert.name()));
    }
    let noun = if descriptions.len() == 1 { "alert fired" } else { "alerts fired" };
    let text = format!("{} {noun} ({})", descriptions.len(), format::list(&descriptions));
    (!descriptions.is_empty()).then_some(text)
}

impl AnalysisRun<'_> {
    /// Returns whether the gate has an alert rule, and an alert has ever reached the controller. The last one is always kept.
    pub(super) fn has_alert_evidence(&self, inputs: &Inputs) -> bool {
        !self.gate.alerts.is_empty() && !inputs.alerts.is_empty()
    }

    /// Returns the message if alerts about one member have started since it was assigned the revision.
    pub(super) fn find_member_alert(&self, name: &MemberName, state: &RolloutState, inputs: &Inputs) -> Option<String> {
        let since = state.members.get(name)?.assigned_at?;
        let times = BTreeMap::from([(name, since)]);
        let mut rules = self.gate.alerts.iter();
        rules.find_map(|rule| find_firing_alerts(rule, self.subject, &times, since, self.run, state, inputs))
    }

    /// Returns a message if the controller dropped a firing alert that could have failed this gate. An alert that
    /// started before the run could not.
    fn lost_alerts(&self, rule: &AlertRule, state: &RolloutState, inputs: &Inputs) -> Option<String> {
        let mut losses = inputs.alerts.iter().filter(|(key, _)| key.starts_with(LOST_ALERTS_PREFIX));
        losses.any(|(_, loss)| loss.starts_at >= self.run.started_at && rule.concerns(loss, self.run, state, inputs)).then(|| {
            "alerts that started during this run were dropped at the controller's size or count limit, so a failure may \
             be missed. Fix the alert route, then abort and retry the rollout"
                .to_owned()
        })
    }

    /// Returns an alert that names only the rollout, if this run is in progress and a later one takes the blame (rule 79).
    fn find_ambiguous_alert<'i>(
        &self,
        rule: &AlertRule,
        state: &RolloutState,
        inputs: &'i Inputs,
    ) -> Option<&'i ReceivedAlert> {
        // If v3 is in prod and v4 in dev, an alert without a cluster rejects v4. It may be about v3 too, so v3 must not pass.
        if !self.run.is_progressing() || !state.is_overtaken(self.run) {
            return None;
        }
        inputs.alerts.values().find(|alert| {
            alert.is_firing()
                && alert.labels.get(ROLLOUT).is_some_and(|name| state.header.name == *name)
                && rule.matches(alert)
                && !rule.names_member(alert, inputs)
                && rule.concerns(alert, self.run, state, inputs)
        })
    }

    /// Returns an alert that has started in a namespace of the release during the run, if its cluster is unknown.
    ///
    /// Once any alert names a member, the label is known to work, and other values are clusters outside the fleet.
    fn find_unattributed_alert<'i>(
        &self,
        rule: &AlertRule,
        state: &RolloutState,
        inputs: &'i Inputs,
    ) -> Option<&'i ReceivedAlert> {
        let found = inputs.alerts.values().find(|alert| {
            alert.starts_at >= self.run.started_at
                && alert.namespace().is_some()
                && rule.is_unattributed(alert, inputs)
                && rule.concerns(alert, self.run, state, inputs)
        })?;
        let is_label_proven = inputs.alerts.values().any(|alert| rule.names_member(alert, inputs));
        (self.run.is_progressing() && !is_label_proven).then_some(found)
    }

    /// Returns why the alerts keep the gate from passing, although none of them has failed it: alerts may have been
    /// missed, or one that predates the update still fires.
    pub(crate) fn alert_hold(&self, state: &RolloutState, inputs: &Inputs) -> Option<(Verdict, String)> {
        self.gate.alerts.iter().find_map(|rule| {
            let members = self.measurable_members(state, inputs);
            let overdue = || rule.missing_watchdog(members.keys().copied(), inputs);
            if let Some(gap) = self.lost_alerts(rule, state, inputs).or_else(overdue) {
                return Some((Verdict::NoData, gap));
            }
            if let Some(alert) = self.find_ambiguous_alert(rule, state, inputs) {
                return Some((Verdict::Inconclusive, format!("alert {} is firing{AMBIGUOUS_SUFFIX}", alert.name())));
            }
            if let Some(alert) = self.find_unattributed_alert(rule, state, inputs) {
                let text = format!(
                    "alert {} is firing in a namespace of the release, but its label {} names no MemberCluster. Correct the label or spec.analysis.alerts.clusterLabel",
                    alert.name(),
                    rule.cluster_label
                );
                return Some((Verdict::Inconclusive, text));
            }
            // An alert from before the update cannot fail the gate, but it would hide the same alert if v2 caused it.
            let from_any_time = members.into_keys().map(|name| (name, Timestamp::MIN)).collect();
            let alerts =
                find_firing_alerts(rule, self.subject, &from_any_time, Timestamp::MIN, self.run, state, inputs)?;
            let text = format!("{alerts} before the update and did not resolve, which could hide a failure. Resolve the cause, or expedite the rollout");
            Some((Verdict::Inconclusive, text))
        })
    }

    /// Returns the earliest time at which a watchdog becomes overdue unless it is received again.
    pub(crate) fn next_watchdog_expiry(&self, inputs: &Inputs) -> Option<Timestamp> {
        let expiries = self.gate.alerts.iter().flat_map(|rule| &rule.watchdog).flat_map(|watchdog| {
            let watchdogs =
                inputs.alerts.values().filter(|alert| alert.name() == watchdog.alertname && alert.is_firing());
            watchdogs.map(|alert| watchdog.expires_at(alert))
        });
        expiries.filter(|at| *at > inputs.now).min()
    }
}

impl WatchdogRule {
    fn expires_at(&self, alert: &ReceivedAlert) -> Timestamp {
        alert.received_at + TimeDelta::from_secs(self.timeout_seconds.into())
    }
}
