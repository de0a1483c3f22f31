//! The measurements of one series: the latest one, and the counts of each verdict in its gate.

use crds::{CopyOnWrite, Revision, Verdict};
use serde::{Deserialize, Serialize};

use super::check::{CheckPhase, CheckProgress};
use crate::common::{MemberName, RunNumber, Timestamp, format};
use crate::gate::baseline::{Discovery, Slowness};
use crate::gate::finding::Finding;
use crate::gate::success_rate::Bursts;
use crate::gate::traffic::{TrafficFinding, TrafficTest};
use crate::gate::{Query, RateTest, Rule};

/// The maximum number of queries stored for display: both queries of a success rate.
const MAX_STORED_QUERIES: usize = 2;
/// The maximum length of a stored query, as set by the status schema.
const MAX_QUERY_CHARS: usize = 2048;
/// The number of consecutive passes after which earlier failures no longer count. Otherwise unrelated blips would add up
/// during a long wait.
pub(crate) const RECOVERY_PASSES: u32 = 10;

/// Identifies one pause or soak, or the whole analysis of a run. Measurements from one gate do not pass another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GateId {
    /// The run number.
    pub run: RunNumber,
    /// The 0-based step index. Always 0 for a whole analysis.
    pub step: usize,
    /// The time at which the gate started or last restarted.
    pub started_at: Timestamp,
}

/// The measurements of one series in one gate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Sample {
    /// The gate.
    pub gate: GateId,
    /// The revision that was measured.
    pub revision: Revision,
    /// The time of the latest measurement.
    pub at: Timestamp,
    /// The seconds from `at` until the results of its round were complete.
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub delay_seconds: u32,
    /// The verdict of the latest measurement.
    pub verdict: Verdict,
    /// The human-readable evidence from the latest measurement. No decision reads it.
    pub detail: String,
    /// Whether the `total` query of the latest measurement returned no series.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub total_is_empty: bool,
    /// The number of measurements that passed.
    pub passed: u32,
    /// The number of measurements that failed.
    pub failed: u32,
    /// The number of measurements that were inconclusive or had no data.
    pub unknown: u32,
    /// The number of `unknown` measurements that counted requests toward a success rate.
    #[serde(default)]
    pub undecided: u32,
    /// What the series keeps from one gate to the next.
    #[serde(default)]
    pub history: CopyOnWrite<SeriesHistory>,
    /// The queries of the latest measurement, if it did not pass.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queries: Vec<String>,
    /// The check that runs once in this gate, until its provider has released it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<Box<CheckProgress>>,
}

/// The evidence that a series accumulates in and between the pauses of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SeriesHistory {
    /// The whole analysis. A retry or a changed analysis starts a new one.
    pub(crate) analysis: GateId,
    /// The failed measurements that count against `failureLimit`.
    pub(crate) failures: u32,
    /// Whether `failures` has exceeded the limit.
    pub(crate) has_failed: bool,
    /// The passes since the last failure.
    pub(crate) passes: u32,
    /// The time of the last pass.
    pub(crate) passed_at: Option<Timestamp>,
    /// The time of the last measurement that got no usable result from its source, or the epoch.
    pub(crate) errored_at: Timestamp,
    pub(crate) rate: RateTest,
    /// The time of the last measurement that `rate` has observed.
    pub(crate) counted_at: Option<Timestamp>,
    /// Whether the workload serves requests or did so recently, if that is known.
    pub(crate) is_serving: Option<bool>,
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub(crate) bursts: Bursts,
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub(crate) discovery: Discovery,
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub(crate) traffic: TrafficTest,
    /// Whether the request duration has been within its limit, or the success rate of a whole workload beside its canary.
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub(crate) has_met_baseline: bool,
    /// Set while the request duration is above its limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) slowness: Option<Slowness>,
    /// Set if the measurements were taken during a pod canary with this limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pod_limit: Option<crds::IntOrPercent>,
    /// What the latest measurement of a success rate or a duration shows.
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub(crate) finding: Finding,
    /// The time of the first measurement of a success rate whose whole window had no request, while that lasts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) silent_since: Option<Timestamp>,
    /// The start of the latest pause or soak that a success rate or a duration has passed (rule 92).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) passed_pause: Option<Timestamp>,
}

impl SeriesHistory {
    /// Counts a verdict. A series that has exceeded its limit stays failed.
    pub(crate) fn count(&mut self, verdict: Verdict, at: Timestamp, failure_limit: u32) {
        match verdict {
            Verdict::Fail => {
                self.failures = self.failures.saturating_add(1);
                self.passes = 0;
            }
            Verdict::Pass => {
                self.passes = self.passes.saturating_add(1);
                self.passed_at = Some(at);
            }
            Verdict::Inconclusive | Verdict::NoData => {}
        }
        self.has_failed = self.failures > failure_limit;
        if self.passes >= RECOVERY_PASSES && !self.has_failed {
            self.failures = 0;
        }
    }
}

/// The queries behind a gate's verdict, and their evaluation time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QueryEvidence {
    /// At most two queries, truncated.
    pub queries: Vec<String>,
    /// The evaluation time, or the epoch if no query was sent.
    pub at: Timestamp,
    /// The member that was measured, if the verdict is about one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<MemberName>,
}

/// Returns the texts of the first queries, to keep for display.
pub(crate) fn store_queries<'q>(queries: impl IntoIterator<Item = &'q Query>) -> Vec<String> {
    let stored = queries.into_iter().take(MAX_STORED_QUERIES);
    stored.map(|query| format::truncate_middle(&query.text, MAX_QUERY_CHARS)).collect()
}

impl Sample {
    /// Returns `before` with one more measurement, and without its evidence. Counts from a different gate are discarded.
    pub(crate) fn after(
        before: Option<&Self>,
        gate: GateId,
        revision: &Revision,
        verdict: Verdict,
        history: &SeriesHistory,
        at: Timestamp,
    ) -> Self {
        let before = Self::if_in_gate(before, gate, revision);
        let counted = |field: fn(&Self) -> u32, counts: bool| before.map_or(0, field).saturating_add(u32::from(counts));
        Self {
            gate,
            revision: revision.clone(),
            at,
            delay_seconds: 0,
            verdict,
            detail: String::new(),
            total_is_empty: false,
            passed: counted(|before| before.passed, verdict == Verdict::Pass),
            failed: counted(|before| before.failed, verdict == Verdict::Fail),
            unknown: counted(|before| before.unknown, matches!(verdict, Verdict::Inconclusive | Verdict::NoData)),
            undecided: before.map_or(0, |before| before.undecided),
            history: (*history).into(),
            queries: Vec::new(),
            check: before.and_then(|before| before.check.clone()),
        }
    }

    /// Returns whether the queries of the latest measurement have counted or timed requests, however few.
    pub(crate) fn has_counted(&self) -> bool {
        self.history.counted_at == Some(self.at)
    }

    /// Returns whether the latest measurement has counted, and the workload has had requests lately.
    pub(crate) fn has_requests(&self) -> bool {
        self.has_counted() && self.history.rate.has_traffic()
    }

    /// Returns whether the latest measurement got no usable result from its source.
    pub(crate) fn has_errored(&self) -> bool {
        self.history.errored_at == self.at
    }

    /// Returns whether the latest measurement has failed, or is beyond its limit without a verdict yet. `series` is the number
    /// of series of the metric.
    pub(crate) fn is_at_risk(&self, rule: &Rule, series: usize) -> bool {
        let SeriesHistory { finding, slowness, rate, .. } = *self.history;
        let has_errors = matches!(rule, Rule::SuccessRate { minimum, .. } if rate.is_suspect(*minimum, series));
        match self.verdict {
            Verdict::Pass => false,
            Verdict::Fail => true,
            Verdict::Inconclusive | Verdict::NoData => {
                slowness.is_some() || finding == Finding::LostTraffic || (finding == Finding::Suspect && has_errors)
            }
        }
    }

    /// Returns whether the latest measurement has failed, and the only evidence is that answers are missing.
    pub(crate) fn has_failed_by_silence(&self) -> bool {
        self.history.traffic.finding == TrafficFinding::Lost
    }

    pub(crate) fn check_phase(&self) -> Option<CheckPhase> {
        self.check.as_ref().map(|check| check.phase)
    }

    /// Returns the sample if it belongs to this gate and revision.
    pub(crate) fn if_in_gate<'a>(sample: Option<&'a Self>, gate: GateId, revision: &Revision) -> Option<&'a Self> {
        sample.filter(|sample| sample.gate == gate && sample.revision == *revision)
    }

    /// Returns whether the sample has measured the pods of the update at `assigned_at`, which had this limit.
    pub(crate) fn is_of_pods(&self, assigned_at: Timestamp, pod_limit: Option<crds::IntOrPercent>) -> bool {
        self.at >= assigned_at && self.history.pod_limit == pod_limit
    }

    /// Returns the queries behind the sample's verdict.
    pub(crate) fn query_evidence(&self) -> QueryEvidence {
        let at = if self.queries.is_empty() { Timestamp::EPOCH } else { self.at };
        QueryEvidence { queries: self.queries.clone(), at, member: None }
    }

    /// Returns the sample if it belongs to any gate of this analysis and revision.
    pub(crate) fn if_in_analysis<'a>(
        sample: Option<&'a Self>,
        analysis: GateId,
        revision: &Revision,
    ) -> Option<&'a Self> {
        sample.filter(|sample| sample.history.analysis == analysis && sample.revision == *revision)
    }

    /// Returns the number of measurements that had data.
    pub(crate) fn count_with_data(&self) -> u32 {
        self.passed.saturating_add(self.failed).saturating_add(self.undecided)
    }
}
