//! Resolves `analysis.templates` and `analysis.args` (rule 70).
//!
//! The validation of a spec only collects its references. [`resolve_templates`] then validates each template as if the
//! rollout had written it inline.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::RolloutAnalysisTemplateSpec;
use serde_json::{Value, json};

use super::Problems;
use super::analysis::{check_analysis, check_ranges};
use super::arguments::Substitution;
use super::checks::check_placement;
use crate::gate::{Analysis, MAX_METRICS};
use crate::model::pipeline::{analysis_path, template_path};
use crate::model::{
    AnalysisTemplate, AnalysisTemplates, FieldLimit, JsonSize, Pipeline, Problem, Resolution, Rollout, TemplateProblem,
    TemplateReferences,
};

/// The maximum number of templates in one analysis.
const MAX_TEMPLATES: usize = 8;
/// The maximum number of arguments in one analysis.
const MAX_ARGUMENTS: usize = 32;
/// The maximum number of warnings. They share the message of one condition.
const MAX_WARNINGS: usize = 4;
/// The limit on a pipeline with its templates. One transaction of 1 MiB can have three copies in the state.
pub(super) const RESOLVED_LIMIT: FieldLimit<'static> = FieldLimit {
    field: "stages and templates",
    size: JsonSize::kibibytes(112, 4096),
    fix: "use smaller templates, or reference them once in spec.analysis instead of in each stage",
};

/// Returns the problems that the caller finds in the analysis at a path, such as errors in PromQL or CEL.
pub(super) type SyntaxCheck<'a> = &'a dyn Fn(&str, &Analysis) -> Vec<Problem>;

/// Resolves the templates of a validated rollout. A failure is recorded in [`Resolution::problem`], and does not make the
/// rollout invalid.
pub(super) fn resolve_templates(
    rollout: &Rollout,
    templates: &AnalysisTemplates,
    check_syntax: SyntaxCheck<'_>,
) -> Rollout {
    let Some(references) = &rollout.references else { return rollout.clone() };
    let resolver = Resolver {
        references: TemplateReferences::clone(references),
        templates: &references.select(templates),
        problems: Problems::default(),
        warnings: Vec::new(),
    };
    Rollout { pipeline: Arc::new(resolver.resolve(rollout, check_syntax)), references: None, ..rollout.clone() }
}

impl TemplateReferences {
    /// Records the references and arguments of an analysis, and returns the analysis with its arguments substituted. An
    /// analysis that has only `args` stands for `inherited`.
    pub(super) fn collect(
        &mut self,
        stage: Option<usize>,
        written: &crds::Analysis,
        inherited: Option<&crds::Analysis>,
        problems: &mut Problems,
    ) -> Option<crds::Analysis> {
        let path = analysis_path(stage);
        let args = &written.args;
        problems.check_count(&format!("{path}.args"), args.len(), 0..=MAX_ARGUMENTS, "must have at most 32 arguments");
        let count = written.templates.len();
        problems.check_count(&format!("{path}.templates"), count, 0..=MAX_TEMPLATES, "must have at most 8 templates");
        self.unused_args.extend(args.iter().map(|argument| (stage, argument.name.clone())));
        let source = [Some(written), inherited].into_iter().flatten().find(|analysis| !has_only_args(analysis))?;
        self.fixed_stages.retain(|index| Some(*index) != stage || !has_only_args(written));
        let mut substitution = Substitution { own: self.values(written), ..Substitution::default() };
        substitution.passed = substitution.own.clone();
        substitution.passed.retain(|name, _| self.is_foreign(stage, written, name));
        let json = json!(crds::Analysis { args: Vec::new(), ..source.clone() });
        let analysis = substitution.apply(&path, json, problems)?;
        let used = substitution.used;
        self.mark_used(stage, |name| used.contains(name));
        if !analysis.templates.is_empty() {
            self.analyses.insert(stage, crds::Analysis { metrics: Vec::new(), args: args.clone(), ..analysis.clone() });
        }
        Some(analysis)
    }

    /// Returns the resolution without any templates, so that no run can start without its analysis.
    pub(super) fn unresolved(&self) -> Resolution {
        let problem = self.analyses.iter().find_map(|(stage, analysis)| {
            let template = analysis.templates.first()?.template_name.clone();
            Some(TemplateProblem::Missing { template, field: analysis_path(*stage) })
        });
        if problem.is_some() {
            return Resolution { problem, ..Resolution::default() };
        }
        let warnings = self.describe_unused_args().take(MAX_WARNINGS).collect();
        Resolution { warnings, ..Resolution::default() }
    }

    /// Returns the values of the arguments in an analysis.
    fn values<'a>(&'a self, analysis: &'a crds::Analysis) -> BTreeMap<&'a str, &'a str> {
        let arguments = self.shared_args.iter().chain(&analysis.args);
        arguments.map(|argument| (argument.name.as_str(), argument.value.as_str())).collect()
    }

    /// Returns whether an argument comes from the rollout, while a referenced strategy defines the `analysis`.
    fn is_foreign(&self, stage: Option<usize>, analysis: &crds::Analysis, name: &str) -> bool {
        stage.is_some_and(|index| self.fixed_stages.contains(&index))
            && analysis.args.iter().all(|argument| argument.name != name)
    }

    fn mark_used(&mut self, stage: Option<usize>, is_used: impl Fn(&str) -> bool) {
        self.unused_args.retain(|(owner, name)| !([None, stage].contains(owner) && is_used(name)));
    }

    fn describe_unused_args(&self) -> impl Iterator<Item = String> {
        self.unused_args.iter().map(|(stage, name)| {
            let path = analysis_path(*stage);
            format!("argument {name} in {path}.args has no effect: no template declares it, and no metric uses it")
        })
    }
}

fn has_only_args(analysis: &crds::Analysis) -> bool {
    !analysis.args.is_empty() && *analysis == crds::Analysis { args: analysis.args.clone(), ..Default::default() }
}

/// Resolves a rollout with one version of each template.
struct Resolver<'a> {
    references: TemplateReferences,
    templates: &'a AnalysisTemplates,
    problems: Problems,
    warnings: Vec<String>,
}

impl Resolver<'_> {
    fn resolve(mut self, rollout: &Rollout, check_syntax: SyntaxCheck<'_>) -> Pipeline {
        let mut pipeline = self.build_pipeline(rollout, check_syntax).unwrap_or_else(|problem| Pipeline {
            resolution: Resolution { problem: Some(*problem), ..Resolution::default() },
            ..Pipeline::clone(&rollout.pipeline)
        });
        pipeline.resolution.versions =
            self.templates.iter().map(|(name, template)| (name.clone(), template.version())).collect();
        pipeline
    }

    fn build_pipeline(
        &mut self,
        rollout: &Rollout,
        check_syntax: SyntaxCheck<'_>,
    ) -> Result<Pipeline, Box<TemplateProblem>> {
        let mut pipeline = Pipeline { resolution: Resolution::default(), ..Pipeline::clone(&rollout.pipeline) };
        for (stage, settings) in std::mem::take(&mut self.references.analyses) {
            let own = stage.and_then(|index| pipeline.stages.get_mut(index)?.analysis.as_mut());
            if let Some(analysis) = own.or(pipeline.analysis.as_mut()) {
                self.add_templates(stage, &settings, analysis)?;
            }
            // Checking after each analysis also bounds the work.
            self.problems.check_size(RESOLVED_LIMIT, JsonSize::of_value(&pipeline));
            self.first_problem()?;
        }
        for (index, stage) in pipeline.stages.iter().enumerate() {
            let path = analysis_path(stage.analysis.as_ref().map(|_| index));
            for (name, part) in pipeline.analysis_of(index).into_iter().flat_map(Analysis::templates) {
                check_ranges(&template_path(&path, name), part, stage, &mut self.problems);
            }
        }
        if let Some(payload) = &rollout.payload {
            check_placement(&pipeline, &payload.content, &mut self.problems);
        }
        if let Some(problem) = pipeline.analyses().flat_map(|(path, part)| check_syntax(&path, part)).next() {
            self.problems.push(problem);
        }
        self.first_problem()?;
        let warnings = self.references.describe_unused_args().chain(self.warnings.drain(..));
        pipeline.resolution.warnings = warnings.take(MAX_WARNINGS).collect();
        Ok(pipeline)
    }

    fn first_problem(&self) -> Result<(), Box<TemplateProblem>> {
        self.problems.0.first().map_or(Ok(()), |problem| Err(TemplateProblem::Invalid(problem.clone()).into()))
    }

    /// Adds the templates that `settings` references to `analysis`.
    fn add_templates(
        &mut self,
        stage: Option<usize>,
        settings: &crds::Analysis,
        analysis: &mut Analysis,
    ) -> Result<(), Box<TemplateProblem>> {
        let path = analysis_path(stage);
        let mut is_source_used = analysis.has_queries() || analysis.adds_default_gate;
        for crds::TemplateReference { template_name: name } in &settings.templates {
            let missing = || TemplateProblem::Missing { template: name.clone(), field: path.clone() };
            let template = self.templates.get(name).ok_or_else(missing)?;
            let Some(mut part) = self.instantiate(stage, settings, template)? else { continue };
            override_schedule(&mut part, settings);
            is_source_used |= inherit_source(&mut part, settings);
            let part = check_analysis(&template_path(&path, name), &part, &mut self.problems);
            analysis.templates.get_or_insert_default().insert(name.clone(), part);
        }
        if !is_source_used && (has_source(settings) || settings.query_language.is_some()) {
            self.warnings.push(format!(
                "from, prometheus and queryLanguage in {path} have no effect: each template has its own source or no queries"
            ));
        }
        // An agent accepts 64 queries at once, and each template can add two for its success rate.
        let metrics = analysis.parts().map(|part| part.metrics.len()).sum();
        let message = "must have at most 32 metrics, including those of its templates";
        self.problems.check_count(&path, metrics, 0..=2 * MAX_METRICS, message);
        Ok(())
    }

    /// Returns the analysis of a template with its arguments substituted, or `None` after adding a problem.
    fn instantiate(
        &mut self,
        stage: Option<usize>,
        settings: &crds::Analysis,
        template: &AnalysisTemplate,
    ) -> Result<Option<crds::Analysis>, Box<TemplateProblem>> {
        let field = analysis_path(stage);
        let path = template_path(&field, &template.name);
        let Some(RolloutAnalysisTemplateSpec { args, analysis }) = parse_template(&path, template, &mut self.problems)
        else {
            return Ok(None);
        };
        let is_declared = |name: &str| args.iter().any(|argument| argument.name == name);
        self.references.mark_used(stage, is_declared);
        let (mut passed, undeclared): (BTreeMap<_, _>, BTreeMap<_, _>) =
            self.references.values(settings).into_iter().partition(|(name, _)| is_declared(name));
        for name in args.iter().filter(|argument| argument.value.is_some()).map(|argument| argument.name.as_str()) {
            if self.references.is_foreign(stage, settings, name) && passed.remove(name).is_some() {
                self.warnings.push(format!(
                    "argument {name} has no effect on {path}: only the strategy can override the default"
                ));
            }
        }
        let required = args.iter().filter(|argument| argument.value.is_none()).map(|argument| &argument.name);
        let names: Vec<String> = required.filter(|name| !passed.contains_key(name.as_str())).cloned().collect();
        if !names.is_empty() {
            let template = template.name.clone();
            let undeclared = undeclared.into_keys().map(str::to_owned).collect();
            return Err(TemplateProblem::ArgumentMissing { template, field, names, undeclared }.into());
        }
        let own = args.iter().filter_map(|argument| Some((argument.name.as_str(), argument.value.as_deref()?)));
        let mut substitution = Substitution { own: own.collect(), passed, ..Substitution::default() };
        Ok(substitution.apply(&path, Value::Object(analysis), &mut self.problems))
    }
}

fn parse_template(
    path: &str,
    template: &AnalysisTemplate,
    problems: &mut Problems,
) -> Option<RolloutAnalysisTemplateSpec> {
    let json = template.spec.as_ref().map_err(|problem| problems.add(path, &problem.value, &problem.message));
    let spec: RolloutAnalysisTemplateSpec = serde_json::from_str(json.ok()?)
        .map_err(|error| problems.add(path, "", &format!("cannot be parsed: {error}")))
        .ok()?;
    problems.require(!spec.analysis.contains_key("templates"), path, "templates", "must not reference other templates");
    for opt_out in ["timerOnly", "defaultGate"] {
        problems.require(!spec.analysis.contains_key(opt_out), path, opt_out, "must not be set in a template");
    }
    Some(spec)
}

/// Applies the schedule settings next to `templates` to a template and each of its metrics.
fn override_schedule(template: &mut crds::Analysis, settings: &crds::Analysis) {
    // A new field does not compile until it is decided what it means next to `templates`.
    let crds::Analysis {
        interval,
        initial_delay,
        failure_limit,
        min_samples,
        on_no_data,
        max_pause,
        timer_only: _,
        default_gate: _,
        prometheus: _,
        from: _,
        query_language: _,
        success_rate: _,
        metrics: _,
        alerts: _,
        templates: _,
        args: _,
    } = *settings;
    template.interval = interval.or(template.interval);
    template.initial_delay = initial_delay.or(template.initial_delay);
    template.failure_limit = failure_limit.or(template.failure_limit);
    template.min_samples = min_samples.or(template.min_samples);
    template.on_no_data = on_no_data.or(template.on_no_data);
    template.max_pause = max_pause.or(template.max_pause);
    for metric in &mut template.metrics {
        metric.interval.take_if(|_| interval.is_some());
        metric.initial_delay.take_if(|_| initial_delay.is_some());
        metric.failure_limit.take_if(|_| failure_limit.is_some());
    }
}

/// Gives a template that has queries but no source the source next to `templates`, and returns whether it did. A template
/// keeps its own source, because its queries depend on the labels there.
fn inherit_source(template: &mut crds::Analysis, settings: &crds::Analysis) -> bool {
    let has_queries = template.success_rate.is_some()
        || template.metrics.iter().any(|metric| metric.query.is_some())
        || (template.metrics.is_empty() && template.alerts.is_none());
    let inherits = has_queries && !has_source(template);
    if inherits {
        template.from = settings.from;
        template.prometheus.clone_from(&settings.prometheus);
        template.query_language = settings.query_language.or(template.query_language);
    }
    inherits
}

fn has_source(analysis: &crds::Analysis) -> bool {
    analysis.from.is_some() || analysis.prometheus.is_some()
}
