//! Cancels the checks of a pause that has ended, whatever ended it (rule 67).
//!
//! A sample keeps the handle of its check until the provider confirms, so a new leader finishes the cancellation.

use std::collections::BTreeMap;

use crds::{Check, CheckOperation};

use super::request::{DueMeasurements, MeasurementRequest, RequestPurpose};
use crate::analysis::series::run::AnalysisRun;
use crate::common::TimeDelta;
use crate::gate::{FactKey, GateId, Query, QueryTarget, SeriesKey};
use crate::model::{Inputs, RolloutState};

/// The delay before a cancellation is repeated, or an unreachable member is considered again.
const RETRY_DELAY: TimeDelta = TimeDelta::from_secs(10);

/// Adds the cancellations that are due. Until a check is canceled, its sample is neither replaced nor deleted.
/// `measured` has the gate of each series that is being measured.
pub(super) fn add_cancellations(
    state: &RolloutState,
    measured: &BTreeMap<SeriesKey, GateId>,
    inputs: &Inputs,
    due: &mut DueMeasurements,
) {
    let Some(latest) = state.run() else { return };
    let pauses: Vec<GateId> = state.active_runs().filter_map(AnalysisRun::of_pause).map(|active| active.id).collect();
    let in_pause =
        |key: &SeriesKey| inputs.evidence.series.get(key).map(|sample| sample.gate).filter(|id| pauses.contains(id));
    // If a cluster is briefly unreachable, its series is not measured. Its Job must still run until the pause ends.
    let active = |key: &SeriesKey| measured.get(key).copied().or_else(|| in_pause(key));
    for (key, sample) in inputs.evidence.series.iter().filter(|(key, _)| awaits_cancellation(key, active(key), inputs))
    {
        let Some(progress) = &sample.check else { continue };
        let handle = &progress.handle;
        let member = &key.member.clone().unwrap_or_default();
        let source = handle.spec.source().map(str::to_owned);
        if handle.operation == CheckOperation::Cancel && inputs.now < sample.at + RETRY_DELAY {
            due.wake_at(sample.at + RETRY_DELAY);
            continue;
        }
        due.wake_at(inputs.now + RETRY_DELAY);
        // The hub calls a source itself. Any other check is canceled by the member's agent.
        if source.is_some() || inputs.is_reachable(member) {
            let target = source.map_or_else(|| QueryTarget::Member(member.to_string()), QueryTarget::Source);
            let query = Query::of_check(target, Check { operation: CheckOperation::Cancel, ..handle.clone() });
            let request = MeasurementRequest::new(latest, sample.gate, RequestPurpose::Cancel(key.clone()), inputs.now);
            due.requests.push(MeasurementRequest { queries: vec![query], ..request });
        }
    }
    due.obsolete.retain(|key| !matches!(key, FactKey::Series(key) if awaits_cancellation(key, active(key), inputs)));
}

/// Returns whether a series still has the check of a gate other than `active`. A deleted member has no agent to ask.
pub(super) fn awaits_cancellation(key: &SeriesKey, active: Option<GateId>, inputs: &Inputs) -> bool {
    inputs.evidence.series.get(key).is_some_and(|sample| sample.check.is_some() && Some(sample.gate) != active)
        && key.member.as_ref().is_none_or(|member| inputs.members.contains_key(member))
}
