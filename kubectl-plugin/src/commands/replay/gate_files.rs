//! Reads the rollout whose gate is replayed. It needs neither a hub nor kubectl, so the files must have all that it references.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use crds::{ClusterScopeRollout, Manifest, QueryLanguage, RolloutAnalysisTemplate, RolloutStrategy, Scopes};
use kube::ResourceExt as _;
use rollout_core::{
    Analysis, AnalysisTemplate, AnalysisTemplates, GateSettings, MissingSource, Problem, Rollout, WaitingOn,
};
use serde_json::{Value, json};

use crate::commands::plan::files::{AppliedObjects, describe_missing, is_in_rollout_group};
use crate::output::format_names;
use crate::{input, schema};

/// The kinds that define a gate.
const GATE_KINDS: [&str; 3] = ["ClusterScopeRollout", "RolloutStrategy", "RolloutAnalysisTemplate"];

/// One rollout, and the objects that it may reference.
pub(super) struct GateFiles {
    rollout: ClusterScopeRollout,
    referenced: AnalysisTemplates,
}

impl GateFiles {
    /// Reads files, directories, and `-` for the standard input.
    pub fn read(names: &[String]) -> Result<Self> {
        let mut objects = Vec::new();
        for name in names {
            for file in list_files(name)? {
                let file = file.to_string_lossy();
                let text = input::read_file_or_stdin(&file)?;
                objects
                    .extend(oci_artifact::yaml::documents(&text).with_context(|| format!("failed to parse {file}"))?);
            }
        }
        Self::from_objects(objects)
    }

    fn from_objects(objects: Vec<Value>) -> Result<Self> {
        let mut applied = AppliedObjects::default();
        for manifest in objects.into_iter().flat_map(list_items).map(Manifest) {
            let object = manifest.object();
            ensure!(
                !object.kind.is_empty(),
                "the input has a document without a kind; pass a whole ClusterScopeRollout"
            );
            if !is_in_rollout_group(&manifest) || !GATE_KINDS.contains(&object.kind.as_str()) {
                applied.others.push(manifest);
                continue;
            }
            // A misspelled setting would silently replay another gate.
            let unknown = schema::list_unknown_fields(&manifest.0)?;
            ensure!(unknown.is_empty(), "{object} has unknown fields: {}", format_names(&unknown));
            schema::check_object(&manifest.0)?;
            applied.add(&object, manifest.0)?;
        }
        let names: Vec<String> = applied.rollouts.iter().map(ClusterScopeRollout::name_any).collect();
        ensure!(
            names.len() < 2,
            "the input has {} rollouts ({}); pass one at a time",
            names.len(),
            format_names(&names)
        );
        let rollout = applied.rollouts.pop().with_context(|| describe_missing("ClusterScopeRollout", &applied))?;
        let referenced =
            applied.strategies.iter().map(read_strategy).chain(applied.templates.iter().map(read_template));
        Ok(Self { rollout, referenced: referenced.map(|object| (object.name.clone(), Arc::new(object))).collect() })
    }

    /// Returns one of the namespaces that the rollout changes.
    pub fn first_namespace(&self) -> Option<String> {
        Scopes::from_spec(&self.rollout.spec).namespaces.into_iter().find(|name| crds::is_dns_label(name))
    }

    /// Validates the rollout, and resolves its strategy and templates. `language` is that of the source.
    pub fn resolve(mut self, language: QueryLanguage) -> Result<Rollout> {
        let name = self.rollout.name_any();
        // Only the API server sets a UID.
        self.rollout.metadata.uid = Some("replay".to_owned());
        let validated = rollout_core::validate(&self.rollout).map_err(|problems| describe_invalid(&name, &problems))?;
        let check_syntax = |field: &str, analysis: &Analysis| {
            let is_promql = language == QueryLanguage::PromQl && GateSettings::default().is_promql(analysis);
            if is_promql { gate_query::validate_queries(field, analysis) } else { Vec::new() }
        };
        let analyses = validated.pipeline.analyses();
        let problems: Vec<Problem> = analyses.flat_map(|(field, analysis)| check_syntax(&field, analysis)).collect();
        if !problems.is_empty() {
            return Err(describe_invalid(&name, &problems));
        }
        let resolved = rollout_core::resolve_references(&validated, &self.referenced, &check_syntax);
        if let Some(problem) = resolved.pipeline.resolution.problem.clone() {
            let problem = WaitingOn::SourceMissing { source: MissingSource::Template(problem) }.message(&resolved.name);
            bail!(
                "rollout {name} cannot be replayed. {problem}\nStrategies and templates are read only from the files. Pass each with -f."
            );
        }
        for warning in &resolved.pipeline.resolution.warnings {
            eprintln!("Warning: {warning}");
        }
        Ok(resolved)
    }
}

/// Returns the manifests in a directory, without its subdirectories, or else the name itself.
fn list_files(name: &str) -> Result<Vec<PathBuf>> {
    if !Path::new(name).is_dir() {
        return Ok(vec![name.into()]);
    }
    Ok(input::walk_directory(Path::new(name), &|_| false)?.into_iter().filter(|path| !path.is_dir()).collect())
}

/// Returns the items of a `List`, which `kubectl get` prints, or else the object itself.
fn list_items(mut object: Value) -> Vec<Value> {
    match object.get_mut("items") {
        Some(Value::Array(items)) => std::mem::take(items),
        _ => vec![object],
    }
}

fn read_strategy(strategy: &RolloutStrategy) -> AnalysisTemplate {
    AnalysisTemplate::of_strategy(&strategy.name_any(), 1, &json!(strategy.spec).to_string())
}

fn read_template(template: &RolloutAnalysisTemplate) -> AnalysisTemplate {
    AnalysisTemplate::new(template.name_any(), 1, &json!(template.spec).to_string())
}

fn describe_invalid(name: &str, problems: &[Problem]) -> anyhow::Error {
    let lines: Vec<String> = problems.iter().map(ToString::to_string).collect();
    anyhow!("rollout {name} is invalid:\n  {}", lines.join("\n  "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(kind: &str, name: &str, spec: &str) -> String {
        format!(
            "---\napiVersion: rollout.example.com/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n"
        )
    }

    fn rollout(name: &str, fields: &str) -> String {
        let workload = "workload: {kind: Deployment, namespace: shop, name: cart, images: {app: 'cart:2'}}";
        object("ClusterScopeRollout", name, &format!("targetClusters: [a], {workload}, {fields}"))
    }

    fn resolve(text: &str) -> Result<Rollout> {
        GateFiles::from_objects(oci_artifact::yaml::documents(text)?)?.resolve(QueryLanguage::PromQl)
    }

    const INLINE: &str = "rolloutStrategy: {canary: {steps: [{setWeight: 100}], soak: 60}}";
    const REFERENCES: &str = "strategyRef: {name: standard}, analysis: {templates: [{templateName: lag}]}";

    fn strategy() -> String {
        object("RolloutStrategy", "standard", "canary: {steps: [{setWeight: 100}], soak: 60}")
    }

    #[test]
    fn strategy_and_template_are_resolved_from_the_files() {
        let template =
            object("RolloutAnalysisTemplate", "lag", "metrics: [{name: lag, query: max(lag), condition: value < 9}]");
        let resolved = resolve(&[rollout("cart", REFERENCES), strategy(), template].concat()).unwrap();
        assert_eq!(resolved.pipeline.resolution.versions.len(), 2);
    }

    #[test]
    fn unusable_input_names_its_problem() {
        let with_analysis = |analysis: &str| rollout("cart", &format!("{INLINE}, analysis: {analysis}"));
        for (text, expected) in [
            (strategy(), "no ClusterScopeRollout"),
            ("spec: {analysis: {}}".to_owned(), "without a kind"),
            (rollout("cart", INLINE) + "analysis: {}\n", "unknown fields: analysis"),
            ([rollout("a", INLINE), rollout("b", INLINE)].concat(), "2 rollouts (a, b)"),
            (rollout("cart", REFERENCES), "RolloutStrategy standard not found"),
            ([rollout("cart", REFERENCES), strategy()].concat(), "RolloutAnalysisTemplate lag not found"),
            (with_analysis("{successRate: {minimun: '99%'}}"), "spec.analysis.successRate.minimun"),
            (with_analysis("{metrics: [{name: a, query: 'sum(', condition: value < 1}]}"), "must be PromQL"),
        ] {
            let error = format!("{:#}", resolve(&text).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }
}
