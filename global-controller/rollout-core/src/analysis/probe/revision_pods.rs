//! Selects the pods of a revision, so that draining pods of another neither fail a member nor dilute its errors (rule 25).

use std::collections::{BTreeMap, BTreeSet};

use crds::{CopyOnWrite, PodGroup, RevisionPods};

use crate::analysis::series::state::{PodScope, Series};
use crate::gate::queries::pod_names::pod_group_pattern;
use crate::model::Inputs;

/// The number of different groups up to which each keeps its own queries, which are easier to read.
const MAX_SEPARATE_GROUPS: usize = 10;
/// The number of templates in a merged group. Each adds 37 bytes to a selector, and a batch has 15 kB for five selectors.
const MAX_MERGED_TEMPLATES: usize = 32;

/// Sets [`Series::pods`] in the series of one gate.
pub(super) fn select_revision_pods(all_series: &mut [Series<'_>], inputs: &Inputs) {
    let mut batched: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for series in all_series {
        let Some(templates) = find_templates(series, inputs) else { continue };
        series.pods = Some(to_group(templates.iter()));
        // An agent sends its own queries. The old pods beside a canary may have the template that drains elsewhere.
        if series.metric.source.name.is_some() && series.scope == PodScope::Updated {
            let workload = series.workload.as_ref().map(|one| (one.namespace.clone(), one.name.clone()));
            batched.entry(workload).or_default().push((templates, series));
        }
    }
    for of_workload in batched.into_values() {
        let merged = merge_groups(&of_workload.iter().map(|(templates, _)| *templates).collect());
        for (templates, series) in of_workload {
            if let Some(group) = merged.get(templates) {
                series.pods = Some(group.clone());
            }
        }
    }
}

/// Returns the templates that the member of a series has last reported for its workload, if a query can select them.
fn find_templates<'i>(series: &Series<'_>, inputs: &'i Inputs) -> Option<&'i [String]> {
    let workload = series.workload.as_ref()?;
    let observed = inputs.reports.get(series.key.member.as_ref()?)?.workload.as_ref()?;
    let templates = &observed.revision_pods.iter().find(|pods| pods.workload == *workload)?.templates;
    // A Job or a web check counts no requests of pods.
    if series.metric.rule.check().is_some() || !(1..=RevisionPods::MAX_TEMPLATES).contains(&templates.len()) {
        return None;
    }
    // One agent's invalid report must not break the queries of other members.
    pod_group_pattern(workload, &to_group(templates.iter())).and(Some(templates))
}

/// Returns a larger group for each of many `groups`, as when each cluster has its own environment variables. Only members with
/// the same pattern share a query, and the templates of the same revision on other members match no pod.
fn merge_groups<'i>(groups: &BTreeSet<&'i [String]>) -> BTreeMap<&'i [String], CopyOnWrite<PodGroup>> {
    let mut merged = BTreeMap::new();
    if groups.len() <= MAX_SEPARATE_GROUPS {
        return merged;
    }
    let longest = groups.iter().map(|templates| templates.len()).max().unwrap_or(1);
    for chunk in Vec::from_iter(groups).chunks(MAX_MERGED_TEMPLATES / longest) {
        let group = to_group(chunk.iter().flat_map(|templates| templates.iter()));
        merged.extend(chunk.iter().map(|templates| (**templates, group.clone())));
    }
    merged
}

fn to_group<'i>(templates: impl Iterator<Item = &'i String>) -> CopyOnWrite<PodGroup> {
    PodGroup { ids: templates.cloned().collect(), ..PodGroup::default() }.into()
}
