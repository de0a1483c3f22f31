//! The analysis that a policy requires, and what a member's record stores about it (rule 76).

use crds::Revision;
use serde::{Deserialize, Serialize};

use crate::{Gate, Inputs, MemberRecord, Metric, Millis, Policies, Run, RunPhase};

/// The `spec.analysis` of a policy, with its templates resolved. Created by [`crate::resolve_policy_analysis`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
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
    /// The number of the run that updated the member. A later run may have started.
    pub run: i64,
    /// The revision of that run.
    pub revision: Revision,
    /// The progress of the analysis.
    pub phase: VerificationPhase,
    /// The time of the assignment while the phase is `Assigned`, and afterward the start of the measurements.
    pub since: Millis,
}

/// The progress of a [`Verification`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VerificationPhase {
    /// Nothing is measured yet.
    Assigned,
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

impl Policies {
    /// Returns the analyses that a run can require on some member.
    pub(crate) fn analyses_for<'a>(&'a self, run: &'a Run) -> impl Iterator<Item = &'a RequiredAnalysis> {
        self.0.iter().filter_map(|policy| policy.analysis.as_deref().filter(|_| policy.covers_run(run)))
    }
}

impl Inputs {
    /// Returns the analyses that an update of a member requires, each with the name of its policy. A return to the
    /// accepted content that the member has run before requires none.
    pub(crate) fn required_analyses<'a>(
        &'a self,
        run: &Run,
        member: &str,
        record: Option<&MemberRecord>,
    ) -> Vec<(&'a str, &'a RequiredAnalysis)> {
        let required = self.hub.policies.0.iter().filter_map(|policy| {
            let analysis = policy.analysis.as_deref()?;
            let matches = policy.selects(member, self.labels_of(member)) && policy.covers_run(run);
            matches.then_some((policy.name.as_str(), analysis))
        });
        let has_run = |hash: &String| *hash == self.content_for(&run.payload, member).hash();
        let accepted = record.filter(|_| run.phase == RunPhase::Succeeded).and_then(|one| one.accepted_hash.as_ref());
        required.filter(|_| !run.is_restoring() && !accepted.is_some_and(has_run)).collect()
    }

    /// Returns the verification that an update of a member starts, if a policy requires one.
    pub(crate) fn new_verification(
        &self,
        run: &Run,
        member: &str,
        record: Option<&MemberRecord>,
    ) -> Option<Box<Verification>> {
        let (phase, since) = (VerificationPhase::Assigned, self.now);
        let is_required = !self.required_analyses(run, member, record).is_empty();
        is_required.then(|| Box::new(Verification { run: run.number, revision: run.revision.clone(), phase, since }))
    }
}

impl MemberRecord {
    /// Returns whether the member has an update that has yet to pass the analysis of a policy.
    pub(crate) fn is_unverified(&self) -> bool {
        self.verification.as_ref().is_some_and(|verification| verification.phase != VerificationPhase::Passed)
    }
}
