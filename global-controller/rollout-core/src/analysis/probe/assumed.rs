//! The instrumentation that a plan assumes when it shows the queries of a pause.

use crate::analysis::series::rates::list_rate_series;
use crate::gate::baseline::Discovery;
use crate::gate::{Baseline, Evidence, GateId, Instrumentation, PreflightKey, PreflightResult};
use crate::model::{Inputs, Run};

/// Returns whether a preflight has found other names than those that a plan shows without one.
pub(crate) fn has_uncommon_instrumentation(evidence: &Evidence) -> bool {
    let mut baselines = evidence.preflights.values().flat_map(|preflight| preflight.baselines.values());
    baselines.any(|baseline| baseline.discovery.found.is_some_and(|found| found != Instrumentation::most_common(None)))
}

/// Returns a preflight for each member of `inputs`, with the instrumentations that the `known` ones have found, and otherwise
/// the most common one. A pause with this evidence neither searches nor has a baseline.
pub(crate) fn assume_instrumentations(run: &Run, known: &Evidence, inputs: &Inputs) -> Evidence {
    // A cluster without a preflight of its own is assumed to have the same metric names as another one.
    let any_preflight = known.update_preflights().next().map(|(_, preflight)| preflight);
    let mut evidence = Evidence::default();
    for member in inputs.members.keys() {
        let rates = list_rate_series(run, member, inputs).into_iter().filter(|rate| rate.metric.built_in.is_some());
        let baselines = rates.map(|rate| {
            let candidates = known.preflight_of(member).into_iter().chain(any_preflight);
            let mut discoveries = candidates.filter_map(|one| Some(one.baselines.get(&rate.name)?.discovery));
            let found = rate.metric.instrumentation(discoveries.find(|one| one.is_confirmed).unwrap_or_default());
            let discovery = Discovery { found, is_confirmed: true, ..Discovery::default() };
            (rate.name, Baseline { discovery, ..Baseline::default() })
        });
        let gate = GateId { run: run.number, ..GateId::default() };
        let preflight = PreflightResult::assumed(gate, run.revision.clone(), baselines.collect());
        evidence.preflights.insert(PreflightKey::for_update(member), preflight);
    }
    evidence
}
