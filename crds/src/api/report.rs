//! The report on releases (rule 101).

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{Deserialize, Serialize};

use crate::HistoryGaps;

/// The response of `GET /api/v1/report`: the releases that started in a period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReleaseReport {
    /// The start of the period, which ends now.
    pub since: Time,
    /// What the rows are grouped by: `rollout`, `namespace` or a label key.
    pub by: String,
    /// The groups that have releases, by name.
    pub rows: Vec<ReportRow>,
    /// All releases. One that has several namespaces counts once.
    pub total: ReleaseCounts,
    /// The label keys of the selected rollouts that had a run. At most 100.
    #[serde(default)]
    pub label_keys: BTreeSet<String>,
    /// Sentences about what the report may lack, in addition to `gaps`.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The history of the period that is missing.
    #[serde(flatten)]
    pub gaps: HistoryGaps,
}

/// The releases of one rollout, namespace or label value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportRow {
    /// The name or the value. Empty for the rollouts that have none.
    pub name: String,
    /// The counts.
    #[serde(flatten)]
    pub counts: ReleaseCounts,
}

/// The counts of a group of releases. A release that was stopped and then passed a retry is both stopped and succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReleaseCounts {
    /// The number of releases. The retries and successors of a run belong to its release.
    pub releases: usize,
    /// The releases that passed all stages, even if they were rolled back later.
    pub succeeded: usize,
    /// The releases that were rejected before their success, or by the gate in their rollback window.
    pub stopped: usize,
    /// Those of `stopped` by the stage of their first rejection. Rollouts without stages are left out.
    pub stopped_by_stage: BTreeMap<String, usize>,
    /// Those of `stopped` that were first rejected in their rollback window.
    pub stopped_after_success: usize,
    /// The releases that ended without a verdict, because a later revision replaced them or their rollout was orphaned.
    pub superseded: usize,
    /// The releases that have yet to succeed, and whose run is progressing.
    pub in_progress: usize,
    /// The releases that the gate rolled back, and whose retry passed and was not rolled back.
    pub likely_false_alarms: usize,
    /// The releases that succeeded, and that a user then rolled back or undid.
    pub likely_misses: usize,
    /// The total time that runs in progress have spent on hold.
    pub held_seconds: i64,
    /// The median time from the start of a release to its success. `None` if no such time is known.
    pub median_seconds_to_production: Option<i64>,
}
