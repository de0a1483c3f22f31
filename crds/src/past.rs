//! The past of rollouts, as the controller tells it over HTTP: runs, what was decided in them, and what was measured.
//!
//! Times of records are milliseconds since 1970, so that programs can compare them.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{Deserialize, Serialize};

use crate::PastRun;

/// One decision: what was decided, when, by whom, and what people were told.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DecisionRecord {
    /// The decision's number, from 1, rising.
    pub number: u64,
    /// The time of the decision.
    pub at: i64,
    /// The deciding replica.
    pub by: String,
    /// The term of the deciding replica.
    pub term: u64,
    /// Name of the rollout.
    pub rollout: String,
    /// Number of the run.
    pub run: i64,
    /// The step after the decision, from 1; 0 before the first run.
    #[serde(default)]
    pub step: i64,
    /// The stage within the step after the decision, as "Pausing"; empty before the first run.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stage: String,
    /// The reason for which the run stands still after the decision, as "GateNoData" or "Paused"; empty while it goes on.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub held_for: String,
    /// The assignments to members, each as "member-1: Apply", in order.
    pub commands: Vec<String>,
    /// The events that people were told of.
    pub events: Vec<RecordedEvent>,
}

/// An event that people were told of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordedEvent {
    /// "Normal" or "Warning".
    pub kind: String,
    /// The reason, as a word for programs.
    pub reason: String,
    /// The message for people.
    pub message: String,
}

/// A run and its rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunRecord {
    /// metadata.name of the rollout.
    pub rollout: String,
    /// metadata.uid of the rollout.
    pub uid: String,
    /// The run.
    #[serde(flatten)]
    pub run: PastRun,
    /// The payload, for people: one image or object in each line; a long list is cut.
    #[serde(default)]
    pub payload: Vec<String>,
    /// Number of members in the run's plan.
    #[serde(default)]
    pub members: usize,
}

/// The part of the past that an answer may lack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PastLimits {
    /// The time up to which records were deleted; absent while all is kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gone_until: Option<Time>,
    /// The limit that caused the deletion, for people.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub gone_because: String,
    /// Files that the answering replica still fetches from the others: what is in them is missing here for now.
    #[serde(default)]
    pub missing_files: usize,
}

/// Answer to `GET /api/v1/runs`: runs that have ended, the latest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunList {
    /// The runs.
    pub runs: Vec<RunRecord>,
    /// The value of `before` with which the next page is asked for; absent on the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The part of the past that is missing in the answer.
    #[serde(flatten)]
    pub limits: PastLimits,
}

/// Answer to `GET /api/v1/runs/{uid}/{run}`: one run, also long after its rollout was deleted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunStory {
    /// The run.
    #[serde(flatten)]
    pub record: RunRecord,
    /// The id of the run's trace.
    #[serde(default)]
    pub trace_id: String,
    /// The decisions, in their order; the latest of very many.
    pub decisions: Vec<DecisionRecord>,
    /// The measurements of its gates, in their order; of very many a sample, and those that failed.
    pub rounds: Vec<Round>,
    /// The part of the past that is missing in the answer.
    #[serde(flatten)]
    pub limits: PastLimits,
}

/// A round of measurements: those that the gates of a rollout made at one time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Round {
    /// The time that the measurements are about.
    pub at: i64,
    /// The step, from 1.
    pub step: i64,
    /// The measurements, by name of the metric.
    pub metrics: BTreeMap<String, MetricRound>,
}

impl Round {
    /// True if a measurement of the round has failed.
    pub fn has_failure(&self) -> bool {
        self.metrics.values().any(|metric| metric.failed > 0)
    }
}

/// The measurements of one metric in a round, on one member or many.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MetricRound {
    /// True if the values are shares: 1 is 100 %.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_share: bool,
    /// The least value that passes, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_least: Option<f64>,
    /// The greatest value that passes, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_most: Option<f64>,
    /// Series that passed.
    pub passed: u32,
    /// Series that failed.
    pub failed: u32,
    /// Series that did neither: without requests, without an answer, or with too little to be sure.
    pub unknown: u32,
    /// Lowest, median and highest of the values; absent where there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<[f64; 3]>,
    /// The value of the members that were not updated yet, where both are compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control: Option<f64>,
    /// The values by member: if there are many, those that failed and then those next to the limit.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub members: BTreeMap<String, f64>,
}
