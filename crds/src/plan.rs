//! The plan of a rollout, that is what it would do on the fleet as it is: question and answer of `POST /api/v1/plan`.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{Deserialize, Serialize};

use crate::{
    Approval, ClusterScopeRollout, MeasuredFrom, MemberCluster, ObjectRef, Revision, Verdict, WaitingOnStatus,
};

/// The request for the plan of a rollout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PlanRequest {
    /// The rollout; it need not be on the hub. If it has the uid of one that is, that one's claims are no conflict.
    pub rollout: ClusterScopeRollout,
    /// Members that would be applied together with the rollout. Each replaces the one of its name on the hub, or is new.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<MemberCluster>,
    /// Seconds of the past over which the rollout's gates are to be tried: 60 to 2592000 (30 days); none: they are not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub back_test_seconds: Option<i64>,
}

/// The plan of a rollout: what it would do.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlanAnswer {
    /// metadata.name of the rollout.
    pub name: String,
    /// Hash of the payload; none where there is nothing to deliver.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<Revision>,
    /// Number of members that the rollout means.
    pub members: usize,
    /// The content that the members get: first that of the members that no override is for.
    #[serde(default)]
    pub delivers: Vec<PlannedContent>,
    /// The obstacle that keeps the rollout from starting; none: it starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_on: Option<WaitingOnStatus>,
    /// The rollout's steps, the implicit last one included.
    pub steps: Vec<PlannedStep>,
    /// Seconds of all pauses and the soak: the rollout takes at least so long.
    pub shortest_seconds: i64,
    /// Notes on what one might not expect, for people.
    pub notes: Vec<String>,
    /// The results that the rollout's gates would have had in the past.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub back_test: Option<BackTest>,
}

/// The content that some of the members get.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedContent {
    /// The images by container, overrides applied.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub images: BTreeMap<String, String>,
    /// Whole objects, in the order in which they are written.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objects: Vec<PlannedObject>,
    /// Members that get exactly this, in their order.
    pub members: Vec<String>,
}

/// One of the whole objects that members get.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedObject {
    /// The reference to the object.
    pub object: ObjectRef,
    /// The changes to the object by overrides, as "replace /spec/replicas: 3".
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub patches: Vec<String>,
}

/// One step of the plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedStep {
    /// Number of the step, from 1.
    pub number: usize,
    /// Percent of the members that run the revision after the step, those of earlier steps included.
    pub weight: u8,
    /// Number of members that run the revision after the step.
    pub members: usize,
    /// Members that the step newly updates, in their order.
    pub adds: Vec<String>,
    /// Members that may be in flux at a time.
    pub max_concurrency: usize,
    /// Members that may fail by the end of the step.
    pub max_failures: usize,
    /// Members that may be silent in the step.
    pub max_unreachable: usize,
    /// Seconds of the step's pause; of the last step those of the soak.
    pub pause_seconds: u32,
    /// Required: a person has to approve the step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval: Option<Approval>,
    /// The measurements in the pause; none where nothing is measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gate: Option<PlannedGate>,
}

/// The measurements in a pause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedGate {
    /// Name of the Prometheus in the controller's configuration, or its address; empty where only alerts are looked at,
    /// or agents ask.
    pub source: String,
    /// The program that asks the Prometheus.
    #[serde(default)]
    pub from: MeasuredFrom,
    /// Number of series, that is metrics, each for every member that it is measured for.
    pub series: usize,
    /// Seconds between two measurements.
    pub interval_seconds: u32,
    /// Measurements that each series needs.
    pub measurements: u32,
    /// The metrics that are measured.
    pub metrics: Vec<PlannedMetric>,
}

/// One metric that is measured in a pause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedMetric {
    /// The metric's name.
    pub name: String,
    /// The member whose queries are shown, where the metric is measured for each member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// The queries as they are asked first, everything filled in.
    pub queries: Vec<String>,
    /// The condition that the answer must meet, for people.
    pub must: String,
}

/// The results that the gates of a rollout would have had in the past, if its pauses had been then. The data are of
/// earlier revisions: a gate that fails here fails on what is thought to be good.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackTest {
    /// Beginning of the first pause.
    pub from: Time,
    /// End of the last pause.
    pub to: Time,
    /// The gates, by step.
    pub gates: Vec<BackTestedGate>,
    /// The differences between this test and a rollout, for people.
    pub notes: Vec<String>,
}

/// The results that one gate would have had.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackTestedGate {
    /// Number of the step, from 1.
    pub step: usize,
    /// Members that were asked about.
    pub members: usize,
    /// Pauses that were tried, spread evenly.
    pub pauses: usize,
    /// Pauses in which the gate would have passed.
    pub passed: usize,
    /// Pauses in which the gate would have failed.
    pub failed: usize,
    /// Pauses in which the gate would have told nothing.
    pub inconclusive: usize,
    /// Pauses in which the gate would have found nothing to measure.
    pub no_data: usize,
    /// Seconds between two measurements.
    pub interval_seconds: u32,
    /// The first pause of each sort that did not pass.
    pub examples: Vec<BackTestExample>,
}

/// A pause that would not have passed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackTestExample {
    /// The time at which the pause would have begun.
    pub began_at: Time,
    /// The verdict with which the pause would have ended.
    pub verdict: Verdict,
    /// The finding behind the verdict, for people.
    pub found: String,
}
