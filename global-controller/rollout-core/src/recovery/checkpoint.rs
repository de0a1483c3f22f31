//! The state that `status.checkpoint` carries through a store loss (rule 42).
//!
//! A checkpoint names revisions and stages, but has no payloads, steps or queries. It stays small, and cannot make the
//! controller deliver or run anything that no user has submitted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{ClusterScopeRolloutStatus, RECORD_FORMAT, Revision, StagePhase};
use serde::{Deserialize, Serialize};

use crate::common::{RunId, RunNumber, StageName, Timestamp};
use crate::gate::QueryEvidence;
use crate::model::{
    Acceptance, Cause, ContentId, ContentProgress, Coverage, Effect, FailedClusters, Failure, Inputs, Payload,
    Pipeline, Removal, Revisions, RolledBackImages, RolloutState, Run, RunPhase, Stage, strategy_key,
};

/// The maximum number of entries in each set of a run's contents, which keeps them below half of the checkpoint's 64
/// KiB. Content that is omitted goes through the steps again.
const MAX_CONTENTS: usize = 40;
/// The maximum size of the failed clusters: about 60. The agents of selected members also report their failures again.
const MAX_FAILED_CLUSTERS_BYTES: usize = 3 * 1024;

/// The fields are those of [`Header`](crate::model::Header), unless they are described.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Checkpoint {
    /// The [`RECORD_FORMAT`] of the writer, or 0 for formats 1 and 2.
    pub format: u32,
    /// The runs, oldest first.
    pub runs: Vec<SavedRun>,
    pub revisions: Revisions,
    #[serde(skip_serializing_if = "crate::common::is_default")]
    pub rolled_back_images: RolledBackImages,
    #[serde(skip_serializing_if = "FailedClusters::is_empty")]
    pub failed_clusters: FailedClusters,
}

/// What remains of a run. The fields are those of [`Run`], unless they are described.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SavedRun {
    pub number: RunNumber,
    pub id: RunId,
    pub revision: Revision,
    /// See [`pipeline_version`].
    pipeline: String,
    phase: RunPhase,
    stages: Vec<SavedStage>,
    stage_index: usize,
    step: usize,
    /// Whether the current stage is repeated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_repeated: bool,
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    contents: ContentProgress,
    effect: Effect,
    /// Whether the run waits for a user to confirm its deletions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_unconfirmed: bool,
    started_at: Timestamp,
    #[serde(skip_serializing_if = "Option::is_none")]
    finished_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    coverage: Option<Coverage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expedited_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acceptance: Option<Acceptance>,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<Failure>,
}

/// The name, the phase and the failures of a stage, whether it has an `approvalBefore`, and whether any approval is
/// pending.
///
/// It is a tuple, so that the checkpoint does not repeat five field names for each stage of each run.
#[derive(Debug, Serialize, Deserialize)]
struct SavedStage(StageName, StagePhase, usize, bool, bool);

/// Identifies the stages and steps of a pipeline. Those of a referenced strategy can change under the same hash.
fn pipeline_version(pipeline: &Pipeline) -> String {
    let strategy = pipeline.strategy_name().and_then(|name| pipeline.resolution.versions.get(&strategy_key(name)));
    format!("{}{}", pipeline.hash, strategy.map_or("", |version| &version.hash))
}

impl Checkpoint {
    /// Returns the value of `status.checkpoint`. It is empty before the first run.
    pub fn encode(state: &RolloutState) -> String {
        let header = &state.header;
        if header.runs_started == RunNumber::NONE {
            return String::new();
        }
        let checkpoint = Self {
            format: RECORD_FORMAT,
            runs: state.runs.iter().map(SavedRun::of).collect(),
            revisions: header.revisions.clone(),
            rolled_back_images: header.rolled_back_images.clone(),
            failed_clusters: header.failed_clusters.truncated(MAX_FAILED_CLUSTERS_BYTES),
        };
        serde_json::to_string(&checkpoint).unwrap_or_default()
    }

    /// Reads the checkpoint of a status. An unreadable or newer one is empty, so that no run counts as finished.
    pub fn decode(status: &ClusterScopeRolloutStatus) -> Self {
        let checkpoint = serde_json::from_str::<Self>(&status.checkpoint).ok();
        checkpoint.filter(|checkpoint| checkpoint.format <= RECORD_FORMAT).unwrap_or_default()
    }
}

/// Returns the format that the checkpoint of a status names, whatever its other fields are.
pub fn checkpoint_format(status: &ClusterScopeRolloutStatus) -> Option<u32> {
    #[derive(Deserialize)]
    struct Versioned {
        format: u32,
    }
    serde_json::from_str::<Versioned>(&status.checkpoint).ok().map(|versioned| versioned.format)
}

fn truncate(contents: &BTreeSet<ContentId>) -> BTreeSet<ContentId> {
    contents.iter().copied().take(MAX_CONTENTS).collect()
}

impl SavedRun {
    pub fn of(run: &Run) -> Self {
        // The pattern has no `..`, so a new field needs a decision on whether it survives.
        let Run {
            number,
            id,
            revision,
            pipeline,
            started_at,
            finished_at,
            phase,
            stages,
            stage_index,
            step,
            contents,
            coverage,
            expedited_by,
            effect,
            failure,
            acceptance,
            removal,
            // These come from the spec or from the members, or are lost on purpose.
            payload: _,
            admitted: _,
            no_op_check: _,
            rules: _,
            prerequisites: _,
            on_drift: _,
            on_conflict: _,
            previous_namespaces: _,
            rollback_check: _,
            moved_tag: _,
            moving_objects: _,
            gating: _,
            first_failure: _,
            retry_requested_at: _,
        } = run;
        // A checkpoint has no queries, so a failure keeps only its kind and its message.
        let mut failure = failure.clone();
        if let Some(Failure { cause: Cause::Analysis(evidence) | Cause::Unattributed(evidence), recheck, .. }) =
            &mut failure
        {
            *evidence = QueryEvidence::default();
            *recheck = None;
        }
        let stages = stages.iter().enumerate().map(|(index, stage)| {
            let has_approval_before = pipeline.stage_at(index).has_approval_before();
            // An empty stage that the run would skip must not gain an approval through a store loss.
            let is_pending =
                !run.pending_approvals(index).is_empty() && (stage.members > 0 || run.holds_if_empty(index));
            SavedStage(stage.name.clone(), stage.phase, stage.failures, has_approval_before, is_pending)
        });
        Self {
            number: *number,
            id: *id,
            revision: revision.clone(),
            pipeline: pipeline_version(pipeline),
            // The step restarts, because its measurements are lost.
            phase: if run.is_progressing() { RunPhase::Updating } else { *phase },
            stages: stages.collect(),
            stage_index: *stage_index,
            step: *step,
            is_repeated: run.stage().is_repeated,
            contents: ContentProgress {
                passed: truncate(&contents.passed),
                planned: truncate(&contents.planned),
                late: truncate(&contents.late),
                rollback_checked: BTreeSet::new(),
                tested_stages: contents.tested_stages.clone(),
                released_hashes: BTreeMap::new(),
            },
            effect: *effect,
            is_unconfirmed: removal.is_unconfirmed(),
            started_at: *started_at,
            finished_at: *finished_at,
            coverage: coverage.clone(),
            expedited_by: expedited_by.clone(),
            acceptance: *acceptance,
            failure,
        }
    }

    /// Rebuilds the run with one of the `pipelines`, of which the first is that of the spec.
    pub fn restore(&self, content: crds::Payload, pipelines: &[&Arc<Pipeline>], inputs: &Inputs) -> Run {
        // An empty hash marks a pipeline that stands in for a lost one.
        let mut usable =
            pipelines.iter().filter(|pipeline| pipeline.resolution.problem.is_none() && !pipeline.is_lost());
        let original = usable.clone().find(|pipeline| pipeline_version(pipeline) == self.pipeline);
        // An accepted run with the wrong pipeline is still measured. No other run can continue until a successor
        // replaces it.
        let pipeline = match (original, usable.next()) {
            (Some(original), _) => Arc::clone(original),
            (None, Some(spec)) if self.phase == RunPhase::Succeeded => {
                Arc::new(Pipeline { hash: String::new(), ..Pipeline::clone(spec) })
            }
            (None, _) => Arc::new(self.placeholder_pipeline()),
        };
        let mut run =
            Run::new(self.number, Payload { revision: self.revision.clone(), content }, pipeline, self.started_at);
        run.pin_gates(inputs.gates.current_defaults());
        for SavedStage(name, phase, failures, has_approval_before, _) in &self.stages {
            let Some(index) = run.stages.iter().position(|stage| stage.name == *name) else { continue };
            // An `approvalBefore` that was added to the run (rules 9 and 75) is not in the spec's pipeline, and the
            // saved step counts it.
            if original.is_some() && *has_approval_before {
                run.add_approval_before(index);
            }
            run.stages[index].phase = *phase;
            run.stages[index].is_repeated = self.is_repeated && *phase == StagePhase::Progressing;
            run.stages[index].failures = *failures;
        }
        run.id = self.id;
        run.contents = self.contents.clone();
        run.phase = self.phase;
        run.stage_index = self.stage_index.min(run.stages.len().saturating_sub(1));
        // The saved step means nothing in another pipeline.
        run.step = if original.is_some() { self.step } else { 0 };
        if self.phase == RunPhase::Succeeded {
            run.step = run.stage_spec().steps.len();
        }
        run.effect = self.effect;
        run.removal = if self.is_unconfirmed { Removal::UNKNOWN } else { Removal::None };
        run.finished_at = self.finished_at;
        run.coverage.clone_from(&self.coverage);
        run.expedited_by.clone_from(&self.expedited_by);
        run.acceptance = self.acceptance;
        run.failure.clone_from(&self.failure);
        run.gating.measured_since = inputs.now;
        run.gating.gate = run.build_gate(run.stage_index);
        run
    }

    /// Returns a pipeline with only the names of the stages and their pending approvals.
    fn placeholder_pipeline(&self) -> Pipeline {
        let stages = self.stages.iter().map(|SavedStage(name, .., is_pending)| {
            let mut stage = Stage::of_name(name.clone());
            if *is_pending {
                stage.optional = false;
                stage.add_approval_before();
            }
            stage
        });
        Pipeline { stages: stages.collect(), ..Pipeline::default() }
    }
}
