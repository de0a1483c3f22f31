//! The series of an active gate. A series is one metric and, for per-member metrics, one member.

use std::collections::BTreeMap;

use crds::Payload;

use super::{ActiveGate, control_group};
use crate::common::format;
use crate::{Inputs, MemberPhase, MemberRecord, Metric, Millis, RolloutState, Rule, Run, Sample, SampleKey};

/// The maximum length of a query quoted in a message. `status.gate` has the full query.
const MAX_QUERY_CHARS: usize = 300;

/// One series of an active gate.
#[derive(Debug)]
pub(crate) struct Series<'a> {
    pub run: &'a Run,
    pub metric: &'a Metric,
    pub key: SampleKey,
    /// The time since which the series has been measurable: when its member, or the last of its members, became
    /// healthy.
    pub since: Millis,
    /// The start of the measurement schedule. The first measurement is one interval later.
    pub first_at: Millis,
    /// The sample of the series in this gate.
    pub sample: Option<&'a Sample>,
}

impl<'a> ActiveGate<'a> {
    /// Returns all series of the gate, ordered by metric and then by member.
    pub(crate) fn series(&self, state: &RolloutState, inputs: &'a Inputs) -> Vec<Series<'a>> {
        let updated = self.measurable_members(state, inputs);
        // Without any healthy updated member, even fleet-wide series are not measured (rule 24).
        let Some(last_healthy_at) = updated.values().copied().max() else { return Vec::new() };
        let first_healthy_at = updated.values().copied().min().unwrap_or(last_healthy_at);
        let series = |metric: &'a Metric, member: Option<&str>, since: Millis| {
            // While members become healthy one by one, a fleet-wide series does not wait for the last of them.
            let healthy_at = if member.is_some() { since } else { first_healthy_at };
            let first_at = if self.background { self.id.started_at.max(healthy_at) } else { self.id.started_at };
            let key = self.key(metric, member);
            let sample = Sample::if_in_gate(inputs.samples.get(&key), self.id, &self.run.revision);
            Series { run: self.run, metric, key, since, first_at, sample }
        };

        let series_of_metric = |metric: &'a Metric| -> Vec<Series<'a>> {
            if matches!(metric.rule, Rule::Drop { .. }) {
                control_group::has_control_group(state, inputs)
                    .then(|| series(metric, None, self.id.started_at))
                    .into_iter()
                    .collect()
            } else if metric.is_per_member() || self.policy.is_some() {
                updated.iter().map(|(name, since)| series(metric, Some(name), *since)).collect()
            } else {
                vec![series(metric, None, last_healthy_at)]
            }
        };
        self.gate.metrics.iter().filter(|metric| self.measures(metric)).flat_map(series_of_metric).collect()
    }

    /// Returns the key of a series. Stages are measured concurrently in the background, so the key of a series without a
    /// member names the stage.
    pub(super) fn key(&self, metric: &Metric, member: Option<&str>) -> SampleKey {
        let stage = &self.run.stage_at(self.stage).name;
        let is_ambiguous = self.background && member.is_none() && !stage.is_empty();
        let metric = if is_ambiguous { format!("{stage}.{}", metric.name) } else { metric.name.clone() };
        SampleKey { metric, member: member.map(str::to_owned), background: self.background }
    }

    /// Returns the stage's updated members that are healthy, reachable and scaled above zero (rule 19). After the run, a
    /// member cannot fail by its health, so the rollback window also measures members that are no longer healthy.
    ///
    /// Each is paired with the start of its measurement window: when it became healthy or when the last fleet-wide
    /// degradation ended, whichever is later.
    pub fn measurable_members<'s>(&self, state: &'s RolloutState, inputs: &Inputs) -> BTreeMap<&'s str, Millis> {
        if let Some(policy) = self.policy {
            let member = state.members.get_key_value(policy.member);
            return member.map(|(name, _)| (name.as_str(), self.id.started_at)).into_iter().collect();
        }
        let healthy_since = |(name, record): (&'s String, &MemberRecord)| {
            let since = match (record.phase, self.run.finished_at) {
                // Otherwise the window of a member that keeps crashing would restart before it has enough data.
                (MemberPhase::Healthy { since } | MemberPhase::Unhealthy { since }, Some(end))
                    if record.assigned_at <= end =>
                {
                    since.min(end)
                }
                (MemberPhase::Healthy { since }, _) | (MemberPhase::Unhealthy { since }, Some(_)) => since,
                _ => return None,
            };
            let is_measurable = inputs.stage_of(self.run, name, Some(record)) == self.stage
                && inputs.is_reachable(name)
                && !record.idle;
            is_measurable.then_some((name.as_str(), since.max(self.run.gating.degraded_until)))
        };
        state.records_in(self.run).filter_map(healthy_since).collect()
    }
}

/// Formats the message for a query that finds no requests to a healthy workload, on one member or across all of them.
pub(super) fn format_no_requests(payload: &Payload, member: Option<&str>, query: &str) -> String {
    let location = member.map(|member| format!(" on cluster {member}")).unwrap_or_default();
    let (workload, query) = (format::workload(payload), format::truncate_middle(query, MAX_QUERY_CHARS));
    format!(
        "no requests to {workload} found{location} (query: {query}). Check that Prometheus scrapes the workload with these labels"
    )
}
