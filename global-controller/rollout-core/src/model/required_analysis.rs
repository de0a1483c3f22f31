//! The analysis that a policy requires, and what a member's record stores about it (rule 76).

use crds::Revision;
use serde::{Deserialize, Serialize};

use crate::{Gate, Metric, Timestamp};

/// The `spec.analysis` of a policy, with its templates resolved. Created by [`crate::resolve_policy_analysis`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequiredAnalysis {
    /// The metrics and alerts. Each metric is named `policy.POLICY.TEMPLATE.METRIC`, which no rollout's metric can be.
    pub gate: Gate,
    /// The seconds for which a healthy member is measured, at least 1.
    pub min_duration_seconds: u32,
    /// A hash of the gate. Measurements of another version do not count.
    pub version: u32,
}

/// An update that policies require to be measured. It does not depend on the run's steps, which a tenant controls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Verification {
    /// The run that updated the member. A later run may have started.
    pub run: crate::RunId,
    /// The revision of that run.
    pub revision: Revision,
    /// The progress of the analysis.
    pub phase: VerificationPhase,
    /// The time at which the phase began. `Passed` keeps that of `Measuring`.
    pub since: Timestamp,
}

/// The progress of a [`Verification`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VerificationPhase {
    /// The agent has not reported on the update.
    Assigned,
    /// The agent has started the update. Only alerts count.
    Started,
    /// The member has no pods, or is taking long to become healthy. Measurements can fail it, but not pass it.
    Unready,
    /// The member has been healthy, and `minDuration` counts.
    Measuring,
    /// The member has passed. It can still fail during a pause of its stage, and in the rollback window.
    Passed,
}

impl RequiredAnalysis {
    /// Returns the seconds that a healthy member is expected to need for a verdict.
    pub(crate) fn expected_seconds(&self) -> u32 {
        let needed = |Metric { schedule, .. }: &Metric| {
            schedule.initial_delay_seconds + schedule.min_samples * schedule.interval_seconds
        };
        self.gate.metrics.iter().map(needed).fold(self.min_duration_seconds.max(self.gate.max_pause_seconds), u32::max)
    }
}
