//! The validated stages and steps of a rollout (rule 54).

use std::collections::BTreeMap;

use crds::{Approval, ClusterSelector, IntOrPercent, WaveOrder};
use serde::{Deserialize, Serialize};

use crate::common::{MemberName, StageName};
use crate::gate::Analysis;
use crate::model::Resolution;

/// The soak of a stage that states none: two measurements at the default interval.
const DEFAULT_SOAK_SECONDS: u32 = 60;

/// The stages that a revision passes through, with their order of members and their analysis.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Pipeline {
    /// The hash of the stages, steps, order and analysis as the rollout states them. It covers neither the limits nor the
    /// content of what the rollout references. Empty for a run whose pipeline was lost with the store.
    pub hash: String,
    /// The 1 to 17 stages. The last one has all remaining members: it is `canary`, or the implicit last stage.
    pub stages: Vec<Stage>,
    /// The priority and failure domains that determine the update order within a stage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<WaveOrder>,
    /// The analysis of the stages that have none of their own. `None` uses the configured defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub analysis: Option<Analysis>,
    /// The templates that the analysis was resolved with.
    #[serde(default, skip_serializing_if = "Resolution::is_empty")]
    pub resolution: Resolution,
}

/// Returns the path of the analysis of the stage with this index, or that of `spec.analysis`.
pub(crate) fn analysis_path(stage: Option<usize>) -> String {
    stage.map_or_else(|| "spec.analysis".to_owned(), |index| format!("spec.rolloutStrategy.stages[{index}].analysis"))
}

/// Returns the path that stands for the spec of a template in the analysis at `path`.
pub(crate) fn template_path(path: &str, name: &str) -> String {
    format!("{path}.templates[{name}]")
}

/// One stage, with its defaults resolved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Stage {
    /// The name. Empty for `canary`.
    pub name: StageName,
    /// The position of each member that the stage lists by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub targets: BTreeMap<MemberName, usize>,
    /// Matches additional members by label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<ClusterSelector>,
    /// Whether the stage is skipped if it has no members.
    pub optional: bool,
    /// The explicit steps, with non-decreasing weights. `approvalBefore` is a first step of [`Weight::ZERO`].
    pub steps: Vec<Step>,
    /// The seconds for which the stage must stay healthy at its end.
    pub soak_seconds: u32,
    /// Whether the soak is one that the run has added, so that the stage's last members are measured (rule 96).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_default_soak: bool,
    /// The maximum number of members updating at once.
    pub max_concurrency: IntOrPercent,
    /// The number of members that may fail before the run fails.
    pub max_failures: IntOrPercent,
    /// The stage's own analysis.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub analysis: Option<Analysis>,
}

impl Pipeline {
    /// Returns the index of the first stage that matches a member.
    pub(crate) fn position_of(&self, member: &MemberName, labels: &BTreeMap<String, String>) -> usize {
        // The last stage takes the members that no other stage matches.
        let matches = |stage: &Stage| {
            stage.targets.contains_key(member)
                || stage.selector.as_ref().is_some_and(|selector| selector.selects(member, labels))
        };
        self.stages.iter().position(matches).unwrap_or(self.stages.len().saturating_sub(1))
    }

    /// Returns the name of the `RolloutStrategy`, or `None` for an inline strategy.
    pub fn strategy_name(&self) -> Option<&str> {
        self.resolution.strategy.as_ref().map(|strategy| strategy.name.as_str())
    }

    /// Returns whether the run's own pipeline was lost with the store (rule 42).
    pub(crate) fn is_lost(&self) -> bool {
        self.hash.is_empty()
    }

    /// Returns whether any stage has an approval.
    pub(crate) fn has_approvals(&self) -> bool {
        self.stages.iter().any(|stage| stage.approvals().next().is_some())
    }

    /// Returns the stage with this name.
    pub(crate) fn stage(&self, name: &StageName) -> Option<&Stage> {
        self.stages.iter().find(|stage| stage.name == *name)
    }

    /// Returns the stage with this index, or an empty one if there is none.
    pub(crate) fn stage_at(&self, index: usize) -> &Stage {
        static NONE: Stage = Stage::of_name(StageName::unnamed());
        self.stages.get(index).unwrap_or(&NONE)
    }

    /// Returns the analysis for the members of the stage with this index.
    pub(crate) fn analysis_of(&self, index: usize) -> Option<&Analysis> {
        self.stage_at(index).analysis.as_ref().or(self.analysis.as_ref())
    }

    /// Returns the index of the stage in `other` that asks the same of a revision as the stage with this index, whatever its name.
    pub(crate) fn find_same_stage(&self, index: usize, other: &Self) -> Option<usize> {
        let stage = self.stage_at(index);
        other.stages.iter().enumerate().position(|(other_index, candidate)| {
            candidate.targets == stage.targets
                && candidate.selector == stage.selector
                && candidate.own_soak_seconds() == stage.own_soak_seconds()
                && candidate.own_steps().eq(stage.own_steps())
                && other.analysis_of(other_index) == self.analysis_of(index)
        })
    }

    /// Returns every analysis in the spec and each of its templates, with the path of its field.
    pub fn analyses(&self) -> impl Iterator<Item = (String, &Analysis)> {
        let of_stages =
            self.stages.iter().enumerate().filter_map(|(index, stage)| Some((Some(index), stage.analysis.as_ref()?)));
        self.analysis.iter().map(|analysis| (None, analysis)).chain(of_stages).flat_map(|(stage, analysis)| {
            let path = analysis_path(stage);
            let own = std::iter::once((path.clone(), analysis));
            own.chain(analysis.templates().map(move |(name, part)| (template_path(&path, name), part)))
        })
    }

    /// Returns whether the gate of any stage would query a configured Prometheus source.
    pub(crate) fn needs_source(&self, default: crds::MeasuredFrom) -> bool {
        let needs_source = |analysis: &Analysis| {
            (analysis.adds_default_gate && default.is_hub()) || analysis.parts().any(|part| part.needs_source(default))
        };
        (0..self.stages.len()).any(|index| self.analysis_of(index).map_or(default.is_hub(), needs_source))
    }

    /// Returns the longest time by which `initialDelay` and `failureLimit` can postpone a failure, in seconds.
    pub(crate) fn longest_warm_up(&self) -> u32 {
        let schedules = self.analyses().flat_map(|(_, analysis)| {
            let own = (analysis.schedule, analysis.schedule.failure_limit.unwrap_or(0));
            analysis.metrics.iter().map(|metric| (metric.schedule, metric.failure_limit())).chain([own])
        });
        let delayed = schedules.filter(|(schedule, limit)| schedule.initial_delay_seconds > 0 || *limit > 0);
        let seconds =
            delayed.map(|(schedule, limit)| schedule.initial_delay_seconds + (limit + 1) * schedule.interval_seconds);
        seconds.max().unwrap_or(0)
    }

    /// Returns the longest pause or soak of any stage, in seconds.
    pub(crate) fn longest_pause(&self) -> u32 {
        self.stages.iter().map(Stage::longest_pause).max().unwrap_or(0)
    }
}

impl Stage {
    /// Creates a stage that matches no member and has no steps.
    pub(crate) const fn of_name(name: StageName) -> Self {
        Self {
            name,
            targets: BTreeMap::new(),
            selector: None,
            optional: true,
            steps: Vec::new(),
            soak_seconds: 0,
            has_default_soak: false,
            max_concurrency: IntOrPercent::Count(1),
            max_failures: IntOrPercent::Count(0),
            analysis: None,
        }
    }

    /// Returns the steps that the spec states.
    fn own_steps(&self) -> impl Iterator<Item = &Step> {
        self.steps.iter().filter(|step| !step.is_added)
    }

    /// Returns the soak that the spec states, in seconds.
    fn own_soak_seconds(&self) -> u32 {
        if self.has_default_soak { 0 } else { self.soak_seconds }
    }

    /// Returns whether the spec states a pause or a soak.
    pub(crate) fn has_own_pause(&self) -> bool {
        self.own_soak_seconds() > 0 || self.steps.iter().any(|step| step.pause_seconds > 0)
    }

    /// Returns whether a pause or the soak follows the update of all pods of all members.
    pub(crate) fn ends_with_pause(&self) -> bool {
        let is_last_pause = |step: &Step| step.weight == Weight::FULL && step.pods.is_none() && step.pause_seconds > 0;
        self.soak_seconds > 0 || self.steps.iter().any(is_last_pause)
    }

    /// Gives the stage the default soak.
    pub(crate) fn add_default_soak(&mut self) {
        self.soak_seconds = match self.longest_pause() {
            0 => DEFAULT_SOAK_SECONDS,
            seconds => seconds.min(DEFAULT_SOAK_SECONDS),
        };
        self.has_default_soak = true;
    }

    /// Returns for how long a member that catches up is measured, in seconds: as long as the shortest step measures.
    pub(crate) fn catch_up_seconds(&self) -> u32 {
        self.pauses().filter(|seconds| *seconds > 0).min().unwrap_or(DEFAULT_SOAK_SECONDS)
    }

    /// Returns whether the first step is the stage's `approvalBefore`.
    pub(crate) fn has_approval_before(&self) -> bool {
        self.steps.first().is_some_and(|step| step.weight == Weight::ZERO)
    }

    /// Gives the stage an `approvalBefore`, unless it has one.
    pub(crate) fn add_approval_before(&mut self) {
        if !self.has_approval_before() {
            let approval = Some(Approval::Required);
            self.steps.insert(0, Step { weight: Weight::ZERO, pods: None, pause_seconds: 0, approval, is_added: true });
        }
    }

    /// Returns whether an implicit final step to 100% follows the explicit steps (rule 10).
    pub(crate) fn has_implicit_step(&self) -> bool {
        self.steps.last().is_none_or(|step| step.weight < Weight::FULL || step.pods.is_some())
    }

    /// Returns the number of steps, including any implicit final step but not `approvalBefore`.
    pub(crate) fn step_count(&self) -> usize {
        self.steps.len() + usize::from(self.has_implicit_step()) - usize::from(self.has_approval_before())
    }

    /// Returns the longest pause or the soak, in seconds.
    pub(crate) fn longest_pause(&self) -> u32 {
        self.pauses().max().unwrap_or(0)
    }

    /// Returns the seconds of each step's pause, followed by those of the soak. Any of them may be 0.
    pub(crate) fn pauses(&self) -> impl Iterator<Item = u32> {
        self.steps.iter().map(|step| step.pause_seconds).chain([self.soak_seconds])
    }

    /// Returns the weight of each approval, in ascending order.
    pub(crate) fn approvals(&self) -> impl Iterator<Item = Weight> {
        self.steps.iter().filter(|step| step.approval.is_some()).map(|step| step.weight)
    }

    /// Returns whether the stage sets no steps and no soak, so that it is the same as a catch-up.
    pub(crate) fn is_trivial(&self) -> bool {
        self.steps.is_empty() && self.own_soak_seconds() == 0
    }
}

/// One explicit step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Step {
    /// The cumulative percentage of members.
    pub weight: Weight,
    /// How much of each workload the step updates. `None` updates all pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pods: Option<IntOrPercent>,
    /// The seconds to wait after all members of the step are healthy. With 0, the run continues immediately.
    pub pause_seconds: u32,
    /// The approval required after the pause. If `None`, the run continues automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval: Option<Approval>,
    /// Whether the step is an `approvalBefore` that only the run has, because the spec would evade an approval (rule 9).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_added: bool,
}

impl Step {
    /// Returns whether the step updates at least as many members, and as many of their pods, as `other`. A count never covers
    /// a percentage or the reverse, because the replicas can change.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        let has_pods = self.pods.is_none_or(|limit| other.pods.is_some_and(|pods| pods <= limit));
        self.weight >= other.weight && has_pods
    }

    /// Returns the shortest pause after new members are updated, and the sum of all pauses, in seconds. Returns `None`
    /// if nothing pauses. The soak counts as the shortest pause only if no step pauses.
    pub(crate) fn pause_bounds(steps: &[Self], soak_seconds: u32) -> Option<(u32, u32)> {
        // A step that repeats the weight and the pods updates nothing.
        let waves = steps.chunk_by(|step, next| step.weight == next.weight && step.pods == next.pods);
        let pauses = waves.filter_map(|steps| steps.iter().map(|step| step.pause_seconds).find(|seconds| *seconds > 0));
        let shortest = pauses.min().or((soak_seconds > 0).then_some(soak_seconds))?;
        Some((shortest, steps.iter().map(|step| step.pause_seconds).fold(soak_seconds, u32::saturating_add)))
    }
}

/// A cumulative percentage of members, from 0 to 100.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "i64", into = "i64")]
pub struct Weight(u8);

/// The error returned when a number is not a valid [`Weight`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid weight {0}: must be 0 to 100")]
pub struct WeightError(i64);

impl Weight {
    /// No members. This is the weight of `approvalBefore`.
    pub const ZERO: Self = Self(0);
    /// The lowest weight of a step in the spec.
    pub const MIN: Self = Self(1);
    /// All members. This is the weight of the implicit final step.
    pub const FULL: Self = Self(100);

    /// Returns the percentage, from 0 to 100.
    pub fn percent(self) -> u8 {
        self.0
    }

    /// Returns how many of `total` members a step of this weight covers: `ceil(weight × total / 100)`, which is at
    /// least 1 unless a factor is 0.
    pub fn of(self, total: usize) -> usize {
        (total * usize::from(self.0)).div_ceil(100)
    }
}

impl TryFrom<i64> for Weight {
    type Error = WeightError;

    fn try_from(percent: i64) -> Result<Self, WeightError> {
        match u8::try_from(percent) {
            Ok(valid @ 0..=100) => Ok(Self(valid)),
            _ => Err(WeightError(percent)),
        }
    }
}

impl From<Weight> for i64 {
    fn from(weight: Weight) -> Self {
        Self::from(weight.0)
    }
}
