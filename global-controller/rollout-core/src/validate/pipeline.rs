//! Validates the stages and their analysis. `canary` becomes a single stage.

use std::collections::{BTreeMap, BTreeSet};

use crds::{IMPLICIT_STAGE, RolloutStrategySpec};

use super::analysis::{check_analysis, check_ranges};
use super::{Problems, check_budget, check_concurrency, check_targets};
use crate::common::{MemberName, StageName};
use crate::model::{JsonSize, Pipeline, STAGES_LIMIT, Stage, Step, TemplateReferences, Weight};

/// The maximum number of stages in the spec.
const MAX_STAGES: usize = 16;
/// The maximum number of explicit steps in a stage.
const MAX_STEPS: usize = 32;

/// Where a strategy comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StrategySource {
    Inline,
    Referenced,
    /// The strategy is empty, and stands for one that has not been resolved yet.
    Unresolved,
}

/// Parses the stages and adds any errors to `problems`. The result must not be used if there are errors.
pub(super) fn check_pipeline(
    strategy: &RolloutStrategySpec,
    written: Option<&crds::Analysis>,
    source: StrategySource,
    problems: &mut Problems,
) -> (Pipeline, TemplateReferences) {
    let field = STAGES_LIMIT.field;
    let has_one_form = strategy.canary.is_some() == strategy.stages.is_empty() || source == StrategySource::Unresolved;
    problems.require(has_one_form, "spec.rolloutStrategy", "", "must set exactly one of canary and stages");
    problems.check_count(field, strategy.stages.len(), 0..=MAX_STAGES, "must have at most 16 stages");
    let shared_args = written.iter().flat_map(|analysis| analysis.args.clone()).collect();
    let mut references = TemplateReferences { shared_args, ..TemplateReferences::default() };
    if source == StrategySource::Referenced {
        references.fixed_stages = (0..strategy.stages.len()).collect();
    }
    let analysis = written.and_then(|analysis| references.collect(None, analysis, None, problems));
    let substituted = substitute_stages(&strategy.stages, written, &mut references, problems).unwrap_or_default();
    let implicit = Stage {
        name: IMPLICIT_STAGE.into(),
        targets: BTreeMap::new(),
        selector: None,
        optional: true,
        steps: Vec::new(),
        soak_seconds: 0,
        has_default_soak: false,
        max_concurrency: strategy.max_concurrency,
        max_failures: strategy.max_failures,
        analysis: None,
    };
    let mut stages = Vec::new();
    let mut names = BTreeSet::from([IMPLICIT_STAGE]);
    for (index, stage) in substituted.iter().enumerate() {
        let field = format!("{field}[{index}]");
        problems.require(
            names.insert(&stage.name),
            &format!("{field}.name"),
            &stage.name,
            "is reserved or already in use",
        );
        stages.push(check_stage(&field, stage, &implicit, problems));
    }
    stages.push(match &strategy.canary {
        Some(canary) => check_canary(canary, implicit, problems),
        None => implicit,
    });
    let analysis = analysis.map(|analysis| check_analysis("spec.analysis", &analysis, problems));
    if let Some(analysis) = &analysis {
        for stage in stages.iter().filter(|stage| stage.analysis.is_none()) {
            check_ranges("spec.analysis", analysis, stage, problems);
        }
    }
    (
        Pipeline {
            hash: String::new(),
            stages,
            order: strategy.order.clone(),
            analysis,
            resolution: references.unresolved(),
        },
        references,
    )
}

/// Returns the stages with the arguments of their analysis substituted, or `None` as soon as they are too large.
fn substitute_stages(
    written: &[crds::Stage],
    inherited: Option<&crds::Analysis>,
    references: &mut TemplateReferences,
    problems: &mut Problems,
) -> Option<Vec<crds::Stage>> {
    let mut stages = problems.check_size(STAGES_LIMIT, JsonSize::of_value(&written)).then(|| written.to_vec())?;
    for (index, stage) in written.iter().enumerate() {
        let Some(analysis) = &stage.analysis else { continue };
        stages.get_mut(index)?.analysis = references.collect(Some(index), analysis, inherited, problems);
        problems.check_size(STAGES_LIMIT, JsonSize::of_value(&stages)).then_some(())?;
    }
    Some(stages)
}

fn check_canary(canary: &crds::Canary, defaults: Stage, problems: &mut Problems) -> Stage {
    let field = "spec.rolloutStrategy.canary.steps";
    problems.check_count(field, canary.steps.len(), 1..=MAX_STEPS, "must have 1 to 32 steps");
    let steps = check_steps(field, &canary.steps, problems);
    let soak_seconds = check_soak("spec.rolloutStrategy.canary.soak", canary.soak.map(|soak| soak.0), &steps, problems);
    Stage { name: StageName::unnamed(), optional: false, steps, soak_seconds, ..defaults }
}

fn check_stage(path: &str, spec: &crds::Stage, defaults: &Stage, problems: &mut Problems) -> Stage {
    let field = |name: &str| format!("{path}.{name}");
    problems.check_dns_label(&field("name"), &spec.name);
    check_targets(path, &spec.target_clusters, spec.cluster_selector.as_ref(), problems);
    if let Some(limit) = spec.max_concurrency {
        check_concurrency(&field("maxConcurrency"), limit, problems);
    }
    if let Some(limit) = spec.max_failures {
        check_budget(&field("maxFailures"), limit, problems);
    }
    problems.check_count(&field("steps"), spec.steps.len(), 0..=MAX_STEPS, "must have at most 32 steps");
    let mut steps = check_steps(&field("steps"), &spec.steps, problems);
    if spec.approval_before.is_some() {
        steps.insert(
            0,
            Step {
                weight: Weight::ZERO,
                pods: None,
                pause_seconds: 0,
                approval: spec.approval_before,
                is_added: false,
            },
        );
    }
    let stage = Stage {
        name: StageName::from(&spec.name),
        targets: spec.target_clusters.iter().map(MemberName::from).zip(0..).collect(),
        selector: spec.cluster_selector.clone(),
        optional: spec.optional,
        soak_seconds: check_soak(&field("soak"), spec.soak.map(|soak| soak.0), &steps, problems),
        has_default_soak: false,
        steps,
        max_concurrency: spec.max_concurrency.unwrap_or(defaults.max_concurrency),
        max_failures: spec.max_failures.unwrap_or(defaults.max_failures),
        analysis: spec.analysis.as_ref().map(|analysis| check_analysis(&field("analysis"), analysis, problems)),
    };
    if let Some(analysis) = &stage.analysis {
        check_ranges(&field("analysis"), analysis, &stage, problems);
    }
    stage
}

fn check_steps(field: &str, steps: &[crds::Step], problems: &mut Problems) -> Vec<Step> {
    let mut parsed = Vec::new();
    let mut previous_weight = i32::MIN;
    for (index, step) in steps.iter().enumerate() {
        let weight_field = format!("{field}[{index}].setWeight");
        let text = step.set_weight.to_string();
        let weight = Weight::try_from(i64::from(step.set_weight)).ok().filter(|weight| *weight >= Weight::MIN);
        problems.require(weight.is_some(), &weight_field, &text, "must be 1 to 100");
        problems.require(
            step.set_weight >= previous_weight,
            &weight_field,
            &text,
            "must not decrease from one step to the next",
        );
        previous_weight = step.set_weight;
        let pause_seconds =
            problems.check_seconds(&format!("{field}[{index}].pause"), step.pause.unwrap_or_default().0);
        check_pods(&format!("{field}[{index}].pods"), step, steps[..index].last(), problems);
        parsed.extend(weight.map(|weight| Step {
            weight,
            pods: step.pods,
            pause_seconds,
            approval: step.approval,
            is_added: false,
        }));
    }
    parsed
}

/// Rejects a limit that could have no effect, because a step never takes pods back.
fn check_pods(field: &str, step: &crds::Step, previous: Option<&crds::Step>, problems: &mut Problems) {
    let Some(pods) = step.pods else { return };
    super::check_concurrency(field, pods, problems);
    let Some(previous) = previous.filter(|previous| previous.set_weight == step.set_weight) else { return };
    let decreases = previous.pods.is_none_or(|before| pods < before);
    let message =
        "is fewer pods than the previous step updates in the same clusters; swap the steps, or raise setWeight";
    problems.require(!decreases, field, &pods.to_string(), message);
}

fn check_soak(field: &str, soak: Option<i64>, steps: &[Step], problems: &mut Problems) -> u32 {
    match soak {
        Some(seconds) => problems.check_seconds(field, seconds),
        None => steps.iter().map(|step| step.pause_seconds).max().unwrap_or(0),
    }
}
