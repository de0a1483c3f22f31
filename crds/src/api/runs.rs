//! Run history as served by the controller's HTTP API: runs, their decisions and their measurements.
//!
//! Record timestamps are milliseconds since the Unix epoch, so that clients can compare them.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{Deserialize, Serialize};

use crate::{PodEvidence, RunFacts, RunSummary, Scopes, Verdict};

/// One recorded decision: its time, the replica that made it, and the resulting assignments and events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DecisionRecord {
    /// The sequence number of the decision, starting at 1.
    pub number: u64,
    /// The time of the decision.
    pub at: i64,
    /// The replica that made the decision.
    pub by: String,
    /// The leader term in which that replica made the decision.
    pub term: u64,
    /// The name of the rollout.
    pub rollout: String,
    /// The number of the latest run, which the next five fields describe.
    pub run: i64,
    /// The name of the stage. Empty for a rollout without stages.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stage: String,
    /// The step after the decision, starting at 1. It is 0 before the first run and during a stage's `approvalBefore`.
    #[serde(default)]
    pub step: i64,
    /// `pods` of the step, if it is a pod canary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pods: Option<crate::IntOrPercent>,
    /// The phase within the step after the decision, such as "Pausing". Empty before the first run.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub phase: String,
    /// The reason that the run is on hold after the decision, such as "GateNoData" or "Paused". Empty while it is
    /// progressing.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub hold_reason: String,
    /// The earlier runs that the decision moved or emitted an event for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_runs: Vec<EarlierRun>,
    /// The assignments to members in all runs, in order, formatted as "member-1: Apply".
    pub commands: Vec<String>,
    /// The events that were emitted.
    pub events: Vec<RecordedEvent>,
}

impl DecisionRecord {
    /// Returns the decision with the position and the events of one run, or `None` if it does not concern that run.
    pub fn for_run(&self, number: i64) -> Option<Self> {
        let mut record = Self { run: number, earlier_runs: Vec::new(), ..self.clone() };
        if number != self.run {
            let earlier = self.earlier_runs.iter().find(|earlier| earlier.run == number)?;
            let EarlierRun { run: _, stage, step, pods, phase, hold_reason } = earlier.clone();
            record = Self { stage, step, pods, phase, hold_reason, ..record };
        }
        record.events.retain(|event| event.run.unwrap_or(self.run) == number);
        Some(record)
    }
}

/// The position of a run other than the latest after a decision. The fields are those of [`DecisionRecord`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct EarlierRun {
    /// The run number.
    pub run: i64,
    /// The name of the stage.
    pub stage: String,
    /// The step.
    pub step: i64,
    /// `pods` of the step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pods: Option<crate::IntOrPercent>,
    /// The phase within the step. Empty if the run is no longer kept.
    pub phase: String,
    /// "Paused", or empty.
    pub hold_reason: String,
}

/// An event that a decision emitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordedEvent {
    /// "Normal" or "Warning".
    pub kind: String,
    /// A machine-readable reason.
    pub reason: String,
    /// A human-readable message.
    pub message: String,
    /// The run that the event is about. Unset for the latest run, or the rollout as a whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<i64>,
    /// The failed pod of each cluster that this event rolled back, by cluster name. At most 5 per decision.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub evidence: BTreeMap<String, PodEvidence>,
}

/// A run and the rollout that it belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunRecord {
    /// The rollout's metadata.name.
    pub rollout: String,
    /// The rollout's metadata.uid.
    pub uid: String,
    /// The run.
    #[serde(flatten)]
    pub run: RunSummary,
    /// A human-readable summary of the payload, with one image or object per entry. Long lists are truncated.
    #[serde(default)]
    pub payload: Vec<String>,
    /// The scopes of the revision, which decide who may read the run. Empty if they were not recorded.
    #[serde(default, skip_serializing_if = "Scopes::is_empty")]
    pub scopes: Scopes,
    /// The number of members in the run's plan.
    #[serde(default)]
    pub members: usize,
    /// Up to 16 labels that the rollout had at the time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// What the run has done. Unset if an earlier release started the run, or if it was adopted after a store loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub facts: Option<RunFacts>,
}

/// Describes the history that may be missing from a response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HistoryGaps {
    /// The time up to which records have been deleted. Unset if none have been.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_until: Option<Time>,
    /// A human-readable description of the retention limit that caused the deletion.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub deletion_reason: String,
    /// The number of files that the responding replica is still fetching from its peers. Their records are temporarily
    /// missing.
    #[serde(default)]
    pub missing_files: usize,
    /// The number of records that were left out because they cannot be decoded.
    #[serde(default)]
    pub unreadable_records: usize,
}

/// The response of `GET /api/v1/runs`: finished runs, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunList {
    /// The runs.
    pub runs: Vec<RunRecord>,
    /// The `before` value for requesting the next page. Unset on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The history that is missing from this response.
    #[serde(flatten)]
    pub gaps: HistoryGaps,
}

/// The response of `GET /api/v1/runs/{uid}/{run}`: the details of one run, which remain available after its rollout is
/// deleted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunDetails {
    /// The run.
    #[serde(flatten)]
    pub record: RunRecord,
    /// The trace ID of the run.
    #[serde(default)]
    pub trace_id: String,
    /// The decisions, in order. If there are very many, only the latest are included.
    pub decisions: Vec<DecisionRecord>,
    /// The gate measurements, in order. If there are very many, only a sample and the failed ones are included.
    pub rounds: Vec<MeasurementRound>,
    /// The history that is missing from this response.
    #[serde(flatten)]
    pub gaps: HistoryGaps,
}

/// The measurements that the gate of one stage took at one point in time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MeasurementRound {
    /// The evaluation time of the measurements.
    pub at: i64,
    /// The stage of the measured clusters, which the run may have left. Empty for a rollout without stages.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stage: String,
    /// The step, starting at 1.
    pub step: i64,
    /// The measurements by metric name.
    pub metrics: BTreeMap<String, MetricRound>,
}

impl MeasurementRound {
    /// Returns true if any measurement in the round failed.
    pub fn has_failure(&self) -> bool {
        self.metrics.values().any(|metric| metric.failed > 0)
    }
}

/// The measurements of one metric in a round, across one or more members.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MetricRound {
    /// The unit of the values. Unset for a custom metric.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<MetricUnit>,
    /// The minimum passing value, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_least: Option<f64>,
    /// The maximum passing value, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_most: Option<f64>,
    /// The number of series that passed.
    pub passed: u32,
    /// The number of series that failed.
    pub failed: u32,
    /// The number of series that had no requests, no result, or too little data to be conclusive.
    pub unknown: u32,
    /// The number of series that failed, or were beyond their limit without a verdict yet. If there are any, `at_most` and
    /// `baseline` are those of the worst one.
    #[serde(default)]
    pub at_risk: u32,
    /// The number of measured clusters. 0 if the metric names no cluster.
    #[serde(default)]
    pub clusters: usize,
    /// The keys of up to three entries of `members`, the worst first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub worst: Vec<String>,
    /// The minimum, median and maximum of each cluster's worst value. Unset if there are no values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<[f64; 3]>,
    /// The median of the measured members' values before their updates. Unset if none has a baseline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<f64>,
    /// The values by member. If there are many, only the failed ones and those closest to the threshold are included.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub members: BTreeMap<String, f64>,
    /// The results of a Job or web check, which has no values. At most 10, with failures first and passes last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<CheckResult>,
    /// The queries of the first series that failed. At most two, truncated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queries: Vec<String>,
}

impl MetricRound {
    /// Drops the values of the members that are not in `worst`.
    pub fn keep_worst_members(&mut self) {
        self.members.retain(|member, _| self.worst.contains(member));
    }
}

/// The unit of a built-in metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MetricUnit {
    /// A fraction, where 1 means 100%.
    Ratio,
    /// A duration in seconds.
    Seconds,
}

/// The result of a Job or web check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckResult {
    /// The member that was checked. Unset for a check of all members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// The verdict.
    pub verdict: Verdict,
    /// The evidence, at most 400 characters.
    pub detail: String,
    /// The pod of a Job that failed or could not start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evidence: Option<Box<PodEvidence>>,
}
