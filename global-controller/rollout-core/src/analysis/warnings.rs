//! Findings that do not hold a run but may make its gate blind. The status and `plan` show the same warnings.

use std::collections::BTreeMap;

use crds::Verdict;

use super::preflight::SERIES;
use crate::common::{Diagnosis, MemberName, format};
use crate::gate::{Gate, QueryRanges, Sample, Samples};
use crate::model::{Inputs, Run, Step};

/// The maximum number of warnings, as set by the status schema.
const MAX_WARNINGS: usize = 8;

/// Describes the result of a preflight on these members, with the queries of the first.
pub(crate) fn describe_preflight(members: &[&MemberName], sample: &Sample) -> Diagnosis {
    let text = format!("on {}: {}", format::named_clusters(members), sample.detail);
    Diagnosis { text, queries: sample.queries.clone(), remedy: None }
}

/// Returns a warning if a default query cannot pass in time (rule 25). A rollout's own query would be invalid instead.
fn range_warning(run: &Run, gate: &Gate) -> Option<String> {
    let (pause, total) = Step::pause_bounds(&run.stage_spec().steps, run.stage_spec().soak_seconds)?;
    let problem = gate.metrics.iter().find_map(|metric| {
        let mut queries = metric.rule.templates().into_iter();
        queries.find_map(|query| QueryRanges::of(query).problem(metric.schedule.longest_range(pause), total))
    })?;
    Some(format!("A query in gates.successRate of the controller configuration {problem}."))
}

/// Returns the warnings about the run's gate, given the `samples` of its preflights.
pub(crate) fn gate_warnings(run: &Run, samples: &Samples, inputs: &Inputs) -> Vec<String> {
    let gate = if run.measures_from(0) { run.gating.gate.as_ref() } else { None };
    let mut warnings: Vec<String> =
        gate.iter().flat_map(|gate| &gate.alerts).flat_map(|rule| rule.warnings(inputs)).collect();
    warnings.dedup();
    warnings.extend(gate.and_then(|gate| range_warning(run, gate)));
    let mut empty: BTreeMap<&str, (Vec<&MemberName>, &Sample)> = BTreeMap::new();
    for (key, sample) in samples.iter() {
        if key.metric == SERIES
            && sample.gate.run == run.number
            && sample.verdict == Verdict::NoData
            && !sample.preflight_hash.is_empty()
        {
            empty.entry(&sample.detail).or_insert((Vec::new(), sample)).0.extend(key.member.as_ref());
        }
    }
    warnings.extend(empty.values().map(|(members, sample)| {
        format!(
            "The preflight found no series {}. Unless the revision adds them, the gate has no data: check the metric name and the labels in the query (plan --verbose shows it).",
            describe_preflight(members, sample).text
        )
    }));
    warnings.iter().take(MAX_WARNINGS).map(|text| format::truncate_middle(text, format::MAX_MESSAGE_CHARS)).collect()
}

/// Returns a warning if the first member to be updated reports a workload without a readiness probe.
pub(crate) fn readiness_probe_warning(members: &[MemberName], inputs: &Inputs) -> Option<String> {
    let member = members.first()?;
    inputs.report(member)?.1.workload.as_ref()?.lacks_readiness_probe.then(|| {
        format!(
            "A workload on cluster {member} has no readiness probe, so its pods count as healthy as soon as they start"
        )
    })
}
