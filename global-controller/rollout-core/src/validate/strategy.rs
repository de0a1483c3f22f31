//! Validates a strategy, and resolves `strategyRef` (rule 72).
//!
//! A referenced strategy is validated as if the rollout had written it inline.

use std::sync::Arc;

use crds::{ClusterScopeRolloutSpec, MAX_LABEL_KEY_BYTES, OnNewRevision, RolloutStrategySpec, WaveOrder};

use super::checks::check_placement;
use super::pipeline::{StrategySource, check_pipeline};
use super::templates::{RESOLVED_LIMIT, SyntaxCheck, resolve_templates};
use super::{Problems, check_budget, check_concurrency};
use crate::model::templates::StrategyReference;
use crate::model::{
    AnalysisTemplates, FailureRules, JsonSize, NamedStrategy, Pipeline, Problem, ProblemScope, Rollout,
    TemplateProblem, TemplateReferences, strategy_key,
};

/// The maximum progress deadline: one day.
const MAX_DEADLINE_SECONDS: i64 = 86_400;
/// The path of an inline strategy, with which the paths in all problems of a strategy start.
const INLINE_PATH: &str = "spec.rolloutStrategy";

/// The parts of a [`Rollout`] that its strategy determines.
pub(super) struct ParsedStrategy {
    pub pipeline: Pipeline,
    pub references: TemplateReferences,
    pub failures: FailureRules,
    pub on_new_revision: OnNewRevision,
}

/// Parses the strategy of a spec. A reference yields a pipeline with which no run can start.
pub(super) fn check_spec(spec: &ClusterScopeRolloutSpec, problems: &mut Problems) -> ParsedStrategy {
    let has_one_form = spec.rollout_strategy.is_some() != spec.strategy_ref.is_some();
    problems.require(has_one_form, "spec", "", "must set exactly one of rolloutStrategy and strategyRef");
    let analysis = spec.analysis.as_ref();
    let mut parsed = match &spec.rollout_strategy {
        Some(inline) => check_strategy(inline, analysis, StrategySource::Inline, problems),
        None => check_strategy(&RolloutStrategySpec::default(), analysis, StrategySource::Unresolved, problems),
    };
    parsed.pipeline.hash = pipeline_hash(spec);
    if let Some(crds::StrategyReference { name }) = &spec.strategy_ref {
        problems.check_dns_label("spec.strategyRef.name", name);
        parsed.pipeline.resolution.problem = Some(TemplateProblem::Strategy(not_found(name)));
        parsed.references.strategy =
            Some(StrategyReference { name: name.clone(), key: strategy_key(name), analysis: analysis.cloned() });
    }
    parsed
}

/// Returns [`Pipeline::hash`].
fn pipeline_hash(spec: &ClusterScopeRolloutSpec) -> String {
    let RolloutStrategySpec { canary, mut stages, order, .. } = spec.rollout_strategy.clone().unwrap_or_default();
    for stage in &mut stages {
        stage.max_concurrency = None;
        stage.max_failures = None;
    }
    crds::short_sha256(&serde_json::json!([canary, stages, order, spec.strategy_ref, spec.analysis]).to_string())
}

/// Resolves the strategy and the templates of a validated rollout. A failure is recorded in
/// [`crate::model::Resolution::problem`]. It keeps the next run from starting, and does not affect a run in progress.
pub fn resolve_references(rollout: &Rollout, objects: &AnalysisTemplates, check_syntax: SyntaxCheck<'_>) -> Rollout {
    let Some(reference) = rollout.references.as_ref().and_then(|references| references.strategy.as_ref()) else {
        return resolve_templates(rollout, objects, check_syntax);
    };
    resolve_strategy(rollout, reference, objects, check_syntax).unwrap_or_else(|problem| {
        let mut unresolved = Rollout { references: None, ..rollout.clone() };
        Arc::make_mut(&mut unresolved.pipeline).resolution.problem = Some(TemplateProblem::Strategy(*problem));
        unresolved
    })
}

/// Resolves a rollout with one version of its strategy and of each template.
fn resolve_strategy(
    rollout: &Rollout,
    StrategyReference { name, key, analysis }: &StrategyReference,
    objects: &AnalysisTemplates,
    check_syntax: SyntaxCheck<'_>,
) -> Result<Rollout, Box<Problem>> {
    let invalid = |cause: &dyn std::fmt::Display| {
        let message = format!("RolloutStrategy {name} cannot be used: {}", rename_path(&cause.to_string(), key));
        Box::new(problem_of(name, message, ProblemScope::StrategyInvalid))
    };
    let object = objects.get(key).ok_or_else(|| not_found(name))?;
    let json = object.spec.as_ref().map_err(|problem| invalid(problem))?;
    let spec = serde_json::from_str(json).map_err(|error| invalid(&error))?;
    let mut problems = Problems::default();
    let ParsedStrategy { pipeline, references, failures, on_new_revision } =
        check_strategy(&spec, analysis.as_ref(), StrategySource::Referenced, &mut problems);
    if let Some(payload) = &rollout.payload {
        check_placement(&pipeline, &payload.content, &mut problems);
    }
    let syntax_problem = || pipeline.analyses().flat_map(|(path, part)| check_syntax(&path, part)).next();
    if let Some(problem) = problems.0.into_iter().next().or_else(syntax_problem) {
        return Err(invalid(&problem));
    }
    let inlined = Rollout {
        pipeline: Arc::new(Pipeline { hash: rollout.pipeline.hash.clone(), ..pipeline }),
        references: (!references.analyses.is_empty()).then(|| references.into()),
        failures: failures.with_rollback_of(rollout.failures),
        on_new_revision,
        ..rollout.clone()
    };
    let mut resolved = resolve_templates(&inlined, objects, check_syntax);
    let resolution = &mut Arc::make_mut(&mut resolved.pipeline).resolution;
    resolution.versions.insert(key.clone(), object.version());
    resolution.strategy = Some(NamedStrategy { name: name.clone(), on_new_revision });
    for warning in &mut resolution.warnings {
        *warning = rename_path(warning, key);
    }
    match &mut resolution.problem {
        Some(TemplateProblem::ArgumentMissing { field, .. }) => "spec.analysis".clone_into(field),
        Some(TemplateProblem::Missing { field, .. } | TemplateProblem::Invalid(Problem { field, .. })) => {
            *field = rename_path(field, key);
        }
        Some(TemplateProblem::Strategy(_)) | None => {}
    }
    RESOLVED_LIMIT.check(JsonSize::of_value(&resolved.pipeline)).map_or(Ok(resolved), |problem| Err(invalid(&problem)))
}

/// Makes the first path in `text` refer to the strategy with this key.
fn rename_path(text: &str, key: &str) -> String {
    text.replacen(INLINE_PATH, &format!("{key} spec"), 1)
}

fn not_found(name: &str) -> Problem {
    problem_of(name, format!("RolloutStrategy {name} not found"), ProblemScope::StrategyMissing)
}

fn problem_of(name: &str, message: String, scope: ProblemScope) -> Problem {
    Problem { field: "spec.strategyRef.name".to_owned(), value: name.to_owned(), message, scope }
}

fn check_strategy(
    strategy: &RolloutStrategySpec,
    analysis: Option<&crds::Analysis>,
    source: StrategySource,
    problems: &mut Problems,
) -> ParsedStrategy {
    let (pipeline, references) = check_pipeline(strategy, analysis, source, problems);
    check_concurrency("spec.rolloutStrategy.maxConcurrency", strategy.max_concurrency, problems);
    check_budget("spec.rolloutStrategy.maxFailures", strategy.max_failures, problems);
    check_budget("spec.rolloutStrategy.maxUnreachable", strategy.max_unreachable, problems);
    check_min_ready(strategy, problems);
    if let Some(order) = &strategy.order {
        check_order(order, problems);
    }
    problems.check_range(
        "spec.rolloutStrategy.progressDeadlineSeconds",
        strategy.progress_deadline_seconds.0,
        1,
        MAX_DEADLINE_SECONDS,
    );
    problems.check_range(
        "spec.rolloutStrategy.unhealthyGracePeriodSeconds",
        strategy.unhealthy_grace_period_seconds.0,
        1,
        MAX_DEADLINE_SECONDS,
    );
    let failures = FailureRules {
        progress_deadline_seconds: strategy.progress_deadline_seconds.0,
        unhealthy_grace_period_seconds: strategy.unhealthy_grace_period_seconds.0,
        min_ready_seconds: strategy.min_ready_seconds.0,
        max_unreachable: strategy.max_unreachable,
        ..FailureRules::default()
    };
    ParsedStrategy { pipeline, references, failures, on_new_revision: strategy.on_new_revision }
}

fn check_order(order: &WaveOrder, problems: &mut Problems) {
    let field = "spec.rolloutStrategy.order";
    let WaveOrder { priority_label, spread_by, max_per_domain } = order;
    let is_set = priority_label.is_some() || spread_by.is_some();
    problems.require(is_set, field, "{}", "must set priorityLabel, spreadBy or both");
    for (name, label) in [("priorityLabel", priority_label), ("spreadBy", spread_by)] {
        let is_valid = label.as_ref().is_none_or(|label| !label.is_empty() && label.len() <= MAX_LABEL_KEY_BYTES);
        problems.require(
            is_valid,
            &format!("{field}.{name}"),
            label.as_deref().unwrap_or_default(),
            "must be a label key",
        );
    }
    if let Some(limit) = max_per_domain {
        let field = format!("{field}.maxPerDomain");
        check_concurrency(&field, *limit, problems);
        problems.require(
            spread_by.is_some(),
            &field,
            &limit.to_string(),
            "requires spreadBy, which defines the domains",
        );
    }
}

fn check_min_ready(strategy: &RolloutStrategySpec, problems: &mut Problems) {
    let seconds = strategy.min_ready_seconds.0;
    let field = "spec.rolloutStrategy.minReadySeconds";
    let is_valid = (0..strategy.progress_deadline_seconds.0.max(1)).contains(&seconds);
    problems.require(is_valid, field, &seconds.to_string(), "must be at least 0 and less than progressDeadlineSeconds");
}
