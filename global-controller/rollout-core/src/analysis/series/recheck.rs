//! The series of a workload that is measured again after its pod canary was rolled back (rule 90).
//!
//! A canary can leave damage, such as a migrated schema, and an outage can have another cause. In both cases `RolledBack`
//! alone would suggest that the incident is over.

use std::sync::Arc;

use crds::Verdict;

use super::timing::DRAIN;
use crate::common::{TimeDelta, Timestamp};
use crate::gate::{GateId, Metric, Sample, SeriesKey};
use crate::model::run::Recheck;
use crate::model::{ClusterContent, Inputs, RolloutState, Run};

/// How long a workload is measured without a verdict. At one request per minute, five errors take half of that.
const PATIENCE: TimeDelta = TimeDelta::from_mins(15);

/// The recheck of a member that has rolled back.
pub(crate) struct ActiveRecheck<'a> {
    pub recheck: &'a Recheck,
    pub metric: &'a Arc<Metric>,
    pub gate: GateId,
    pub key: SeriesKey,
    pub sample: Option<&'a Sample>,
    /// The first time at which a full window has no request to the canary.
    pub first_at: Timestamp,
}

impl<'a> ActiveRecheck<'a> {
    pub fn of(run: &'a Run, state: &RolloutState, inputs: &'a Inputs) -> Option<Self> {
        let recheck = run.recheck()?;
        let metric = run.gating.gate.as_ref()?.metrics.iter().find(|metric| metric.name == recheck.metric)?;
        let restored_at = match state.members.get(&recheck.member)?.content {
            ClusterContent::At { since, .. } | ClusterContent::Restored { since } => since,
            ClusterContent::Changing { .. } | ClusterContent::Untouched => return None,
        };
        let gate = GateId { run: run.number, step: run.step, started_at: restored_at };
        let key = SeriesKey::for_recheck(&recheck.member);
        let sample = Sample::if_in_gate(inputs.evidence.series.get(&key), gate, &run.revision);
        Some(Self { recheck, metric, gate, key, sample, first_at: restored_at + DRAIN + metric.schedule.rate_window() })
    }

    /// Returns the latest sample, if no further one is needed.
    pub fn final_sample(&self) -> Option<&'a Sample> {
        let has_verdict = |sample: &Sample| matches!(sample.verdict, Verdict::Pass | Verdict::Fail);
        self.sample.filter(|sample| has_verdict(sample) || sample.at >= self.first_at + PATIENCE)
    }
}
