//! The series of an active gate. A series is one metric and, for per-member metrics, one member.

use std::collections::BTreeMap;

use crds::Payload;

use super::{ActiveGate, control_group};
use crate::common::format;
use crate::{Inputs, MemberPhase, Metric, Millis, RolloutState, Rule, Run, Sample, SampleKey};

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
            let (name, member) = (metric.name.clone(), member.map(str::to_owned));
            // While members become healthy one by one, a fleet-wide series does not wait for the last of them.
            let healthy_at = if member.is_some() { since } else { first_healthy_at };
            let first_at = if self.background { self.id.started_at.max(healthy_at) } else { self.id.started_at };
            let key = SampleKey { metric: name, member, background: self.background };
            let sample = Sample::if_in_gate(inputs.samples.get(&key), self.id, &self.run.revision);
            Series { run: self.run, metric, key, since, first_at, sample }
        };
        let has_control_group = control_group::has_control_group(state);
        let series_of_metric = |metric: &'a Metric| -> Vec<Series<'a>> {
            if matches!(metric.rule, Rule::Drop { .. }) {
                has_control_group.then(|| series(metric, None, self.id.started_at)).into_iter().collect()
            } else if self.gate.is_per_member(metric) {
                updated.iter().map(|(name, since)| series(metric, Some(name), *since)).collect()
            } else {
                vec![series(metric, None, last_healthy_at)]
            }
        };
        self.gate.metrics.iter().filter(|metric| self.measures(metric)).flat_map(series_of_metric).collect()
    }

    /// Returns the updated members that are healthy, reachable and scaled above zero. Metrics cover only these members
    /// (rule 19).
    ///
    /// Each is paired with the start of its measurement window: when it became healthy or when the last fleet-wide
    /// degradation ended, whichever is later.
    pub fn measurable_members<'s>(&self, state: &'s RolloutState, inputs: &Inputs) -> BTreeMap<&'s str, Millis> {
        let is_idle = |name: &String| state.members.get(name).is_some_and(|record| record.idle);
        let healthy_since = |name: &'s String| match state.phase_of(name) {
            MemberPhase::Healthy { since } if inputs.is_reachable(name) && !is_idle(name) => {
                Some((name.as_str(), since.max(self.run.gating.degraded_until)))
            }
            _ => None,
        };
        state.started_members().iter().filter_map(healthy_since).collect()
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
