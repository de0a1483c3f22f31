//! The rollouts that a rollout depends on (rule 60).

use std::collections::BTreeMap;

use crds::Revision;
use serde::{Deserialize, Serialize};

use crate::common::run_id::UNKNOWN_GENERATION;
use crate::common::{RolloutName, StageName, Timestamp};

/// The state of the rollouts in `dependsOn`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Dependencies {
    /// The dependencies that exist on the hub and are not being deleted, by name.
    pub rollouts: BTreeMap<RolloutName, DependencyInfo>,
    /// A path of names from the rollout back to itself, such as `[app, database, app]`. Empty if there is none.
    pub cycle: Vec<RolloutName>,
}

/// The state of one dependency.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DependencyInfo {
    /// The dependency's `metadata.uid`.
    pub uid: String,
    /// The dependency's `metadata.generation`.
    pub generation: i64,
    /// The revision of its spec. `None` if the spec has no payload, is invalid or is not validated yet.
    pub revision: Option<Revision>,
    /// Whether `revision` runs again only after `retry`. That includes a failure in what may be a shared outage (rule 90).
    pub is_quarantined: bool,
    /// Its accepted revision.
    pub accepted_revision: Option<Revision>,
    /// The generation at which the accepted revision's first retained run started, or 0 if unknown.
    pub accepted_generation: i64,
    /// For each stage that a run in progress has passed, the newest such revision and its generation.
    #[serde(skip)]
    pub passed: BTreeMap<StageName, (Revision, i64)>,
}

/// The dependencies as they were when a payload was set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Prerequisites {
    /// The revision of the payload.
    pub revision: Revision,
    /// The time before which the run does not start, because a dependency may be changed by the same `kubectl apply`.
    pub not_before: Timestamp,
    /// The dependencies by name. Each has a revision.
    pub rollouts: BTreeMap<RolloutName, DependencyInfo>,
}

impl DependencyInfo {
    /// Returns the dependency as if the revision that has passed a stage were accepted.
    pub(crate) fn in_stage(&self, stage: &StageName) -> Option<Self> {
        let (revision, accepted_generation) = self.passed.get(stage)?.clone();
        Some(Self { accepted_revision: Some(revision), accepted_generation, ..self.clone() })
    }

    /// Returns whether the dependency has accepted the revision that it had in `required`, or a later one.
    pub(crate) fn satisfies(&self, required: &Self) -> bool {
        let accepted = &self.accepted_revision;
        // After a store loss, the generation is unknown. The revision in the spec is then the latest that there is.
        let is_latest = self.accepted_generation == UNKNOWN_GENERATION && *accepted == self.revision;
        // If the database had accepted v1 when its v2 became required, v1 never stands in for v2.
        let has_changed = *accepted != required.accepted_revision;
        let is_later = has_changed && (self.accepted_generation > required.generation || is_latest);
        accepted.is_some() && (*accepted == required.revision || is_later)
    }
}
