//! What to ask Alertmanager for a rollout (rule 27).

use std::collections::BTreeSet;

use crate::common::MemberName;
use crate::gate::{AlertQueries, AlertRule, FiringAlert};
use crate::model::{Inputs, RolloutState, Run};

/// The namespace that stands for all.
pub(crate) const ALL_NAMESPACES: &str = "*";

/// Returns the queries of the runs that an alert can still affect.
pub fn alert_queries(state: &RolloutState, inputs: &Inputs) -> AlertQueries {
    list_alert_queries(state.measured_runs(), inputs)
}

pub(crate) fn list_alert_queries<'r>(runs: impl Iterator<Item = &'r Run>, inputs: &Inputs) -> AlertQueries {
    let mut queries = AlertQueries::new();
    for run in runs {
        for rule in run.pipeline.analyses().filter_map(|(_, analysis)| analysis.alerts.as_ref()) {
            queries.extend(rule.watchdog.iter().map(|watchdog| (watchdog.query(), None)));
            let mut needed = own_namespaces(rule, run);
            needed.extend(inputs.reports.keys().flat_map(|member| managed_namespaces(member, inputs)));
            let namespaces = queries.entry(rule.query()).or_insert(Some(BTreeSet::new()));
            if needed.contains(ALL_NAMESPACES) || rule.labels.contains_key(FiringAlert::NAMESPACE) {
                *namespaces = None;
            } else if let Some(namespaces) = namespaces {
                namespaces.extend(needed.into_iter().map(str::to_owned));
            }
        }
    }
    queries
}

/// Returns the namespaces that a rule lists, and those that the payload itself changes. The one that holds an Argo CD or
/// Flux object does not count.
pub(crate) fn own_namespaces<'a>(rule: &'a AlertRule, run: &'a Run) -> BTreeSet<&'a str> {
    let mut namespaces: BTreeSet<&str> = rule.namespaces.iter().map(String::as_str).collect();
    namespaces.extend(run.payload.workload().map(|workload| workload.namespace.as_str()));
    for object in run.payload.objects() {
        if object.kind == "Namespace" {
            namespaces.insert(&object.name);
        } else if !object.deploys_other_objects() {
            namespaces.insert(&object.namespace);
        }
    }
    namespaces
}

/// Returns the namespaces that the release deploys to on a member through Argo CD or Flux.
pub(crate) fn managed_namespaces<'a>(
    member: &MemberName,
    inputs: &'a Inputs,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let observed = inputs.report(member).and_then(|(_, report)| report.workload.as_ref());
    observed.into_iter().flat_map(|observed| &observed.target_namespaces).map(String::as_str)
}
