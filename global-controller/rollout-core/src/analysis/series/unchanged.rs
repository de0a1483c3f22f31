//! The sample of clusters without the revision, which shows a failure that spreads (rule 92).
//!
//! They are measured like updated clusters. Their baseline is what they did before the run's first update, so it is a preflight
//! that is evaluated at that earlier time.

use std::borrow::Cow;
use std::sync::Arc;

use siphasher::sip::SipHasher13;

use super::timing::DRAIN;
use crate::common::{MemberName, Timestamp};
use crate::gate::baseline::COMPARABLE_FOR;
use crate::gate::{
    Baseline, DataEnd, Gate, GateId, Metric, PreflightKey, PreflightResult, Sample, SeriesKey, SeriesName, View,
};
use crate::model::{ClusterContent, Inputs, MemberRecord, RolloutState, Run};

/// A majority of five ignores two clusters that have problems of their own.
const SAMPLE_SIZE: usize = 5;

/// The clusters without a run's revision that are measured now.
pub(crate) struct UnchangedSample<'a> {
    pub run: &'a Run,
    pub state: &'a RolloutState,
    pub inputs: &'a Inputs,
    /// The time from which a failure may be that of the revision.
    pub since: Timestamp,
    pub members: Vec<&'a MemberName>,
    /// The number of clusters that the sample stands for.
    pub remaining: usize,
    /// That number plus the clusters that the current step has updated.
    pub total: usize,
}

/// One metric and workload of an unchanged cluster.
pub(crate) struct UnchangedSeries<'a> {
    pub metric: Arc<Metric>,
    pub workload: Option<crds::MeasuredWorkload>,
    pub key: SeriesKey,
    /// The name of the series of its success rate.
    pub rate_series: SeriesName,
    pub baseline: &'a Baseline,
    pub latest: Option<&'a Sample>,
    pub data_end: Option<&'a DataEnd>,
}

impl<'a> UnchangedSample<'a> {
    /// Selects the sample from the first of these groups that has clusters:
    ///
    /// 1. Those that later steps of the stage will update.
    /// 2. The stage's last wave, while most of it lacks the revision. The rest of a wave that is nearly done was postponed, and
    ///    fails by selection.
    /// 3. Those of later stages, which may be in other regions.
    pub fn of(run: &'a Run, state: &'a RolloutState, inputs: &'a Inputs) -> Self {
        let none = Self { run, state, inputs, since: Timestamp::EPOCH, members: Vec::new(), remaining: 0, total: 0 };
        if !run.is_progressing() {
            return none;
        }
        let Some(since) = run.first_update_at() else { return none };
        let has_gate: Vec<bool> = (0..run.stages.len()).map(|stage| run.gate_of(stage).is_some()).collect();
        // One cluster may be down. If none is reachable, the hub is the likelier cause (rule 37).
        let is_hub_cut_off = state.plan.iter().all(|name| inputs.is_unreachable(name));
        let mut later_steps = Vec::new();
        let mut wave = Vec::new();
        let mut later_stages = Vec::new();
        for name in state.plan.iter() {
            let record = state.members.get(name);
            let is_available = !inputs.is_cordoned(name) && (is_hub_cut_off || !inputs.is_unreachable(name));
            if !is_available || record.is_some_and(|record| !is_unchanged(record, run, state)) {
                continue;
            }
            match inputs.stage_of(run, name, record) {
                stage if has_gate.get(stage) != Some(&true) => {}
                stage if stage > run.stage_index => later_stages.push(name),
                stage if stage < run.stage_index => {}
                _ if run.admitted.contains(name) => wave.push(name),
                _ => later_steps.push(name),
            }
        }
        let (total, mut group) = if !later_steps.is_empty() {
            (later_steps.len(), later_steps)
        } else if 2 * wave.len() > run.wave_size() {
            (run.wave_size().max(wave.len()), wave)
        } else {
            (later_stages.len(), later_stages)
        };
        let remaining = group.len();
        // Neighbors in the plan often share a region. This order spreads the sample, and keeps it while others join or leave.
        group.sort_by_cached_key(|name| rank(name));
        group.truncate(SAMPLE_SIZE);
        Self { since, members: group, remaining, total, ..none }
    }

    /// Returns whether the time of day can explain a difference from the baselines.
    pub fn is_baseline_old(&self) -> bool {
        self.inputs.now > self.since + COMPARABLE_FOR
    }

    /// Returns the time from which a member's requests count. In a pipeline, v2 may fail in qa and roll back while v3 is in dev.
    /// Its errors are not those of v3.
    pub fn measurable_since(&self, member: &MemberName) -> Timestamp {
        match self.state.members.get(member).map(|record| &record.content) {
            Some(ClusterContent::At { since, .. } | ClusterContent::Restored { since }) => {
                self.since.max(*since + DRAIN)
            }
            Some(ClusterContent::Changing { .. } | ClusterContent::Untouched) | None => self.since,
        }
    }

    pub fn gate_of(&self, member: &MemberName) -> Option<Cow<'a, Gate>> {
        self.run.gate_of(self.inputs.stage_of(self.run, member, None))
    }

    /// Identifies the measurements that are compared with the same baselines.
    pub fn gate_id(&self) -> GateId {
        GateId { run: self.run.number, step: 0, started_at: self.since }
    }

    /// Returns the key of a member's baselines. Several runs of a pipeline can measure the same member.
    pub fn preflight_key(&self, member: &MemberName) -> PreflightKey {
        PreflightKey { unchanged_in: Some(self.run.id.first_number()), member: member.clone() }
    }

    pub fn find_preflight(&self, member: &MemberName) -> Option<&'a PreflightResult> {
        let stored = self.inputs.evidence.preflights.get(&self.preflight_key(member));
        stored.filter(|preflight| preflight.is_for(self.gate_id(), &self.run.revision))
    }

    /// Returns the success rates and durations of the workloads that had requests on a member.
    pub fn list_series(&self, member: &MemberName) -> Vec<UnchangedSeries<'a>> {
        let preflight = self.find_preflight(member).filter(|preflight| preflight.is_complete());
        let Some((preflight, gate)) = preflight.zip(self.gate_of(member)) else { return Vec::new() };
        let mut all_series = Vec::new();
        for metric in gate.metrics.iter().filter(|metric| metric.rule.counts_requests()) {
            let workloads = self.run.workloads_of(metric, self.run.measured_variant(Some(member), self.inputs));
            for workload in &workloads {
                let named = workload.as_ref().filter(|_| workloads.len() > 1);
                let rate_series = SeriesName::new(&metric.rate_name(), named);
                let Some(baseline) = preflight.baselines.get(&rate_series) else { continue };
                let Some(period) = baseline.period else { continue };
                let view = View::Unchanged(self.run.id.first_number());
                let key = SeriesKey { view, ..SeriesKey::new(SeriesName::new(&metric.name, named), Some(member)) };
                let latest =
                    Sample::if_in_gate(self.inputs.evidence.series.get(&key), self.gate_id(), &self.run.revision);
                let latest = latest.filter(|latest| latest.at >= self.measurable_since(member));
                // As on an updated cluster, a daily cycle can explain a slowdown that begins an hour later.
                let has_expired = self.is_baseline_old() && latest.is_none_or(|one| one.history.slowness.is_none());
                if metric.rule.is_success_rate() || (period.duration.is_some() && !has_expired) {
                    all_series.push(UnchangedSeries {
                        metric: Arc::clone(metric),
                        workload: workload.clone(),
                        key,
                        data_end: self.inputs.evidence.data_end(&rate_series, member),
                        rate_series,
                        baseline,
                        latest,
                    });
                }
            }
        }
        all_series
    }
}

/// Returns the position of a member in the order of the sample. The hash is part of the behavior: another one would replace the
/// sample, and its baselines, in the middle of a run that an upgrade interrupts.
fn rank(name: &MemberName) -> u64 {
    SipHasher13::new().hash(&[name.as_bytes(), &[0xff]].concat())
}

/// Returns whether a member has never had the revision of `run`, and no other run is changing it.
fn is_unchanged(record: &MemberRecord, run: &Run, state: &RolloutState) -> bool {
    let is_on_trial = record.phase.is_assigned() && state.active_runs().any(|other| other.id == record.run);
    // If prod failed with v2 and is back at v1, its errors may still be the damage of v2. They show no shared outage.
    let has_failed = run.attempt_of(record).has_failed_once() || record.failed_in == Some(run.id);
    !is_on_trial
        && !has_failed
        && !record.phase.has_pending_rollback()
        && record.content.revision() != Some(&run.revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_92_order_of_the_sample_is_the_same_in_every_build() {
        assert_eq!(
            ["m1", "prod-us-east"].map(|name| rank(&name.into())),
            [0xdbdd_74f9_ccfb_d174, 0x7490_3b0f_9e90_1d0b]
        );
    }
}
