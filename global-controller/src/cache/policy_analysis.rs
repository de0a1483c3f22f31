//! Resolves the analysis of policies, once for all rollouts (ADR 78).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rollout_core::{AnalysisTemplates, GateSettings, Problem, ProblemScope, resolve_policy_analysis};

use super::Caches;
use super::bus::Notification;
use super::hub::policies::ResolvedAnalysis;
use super::hub::syntax_problems;

/// Everything that the resolution of a policy depends on.
#[derive(Clone, PartialEq)]
struct Inputs {
    spec: Arc<crds::PolicyAnalysis>,
    templates: AnalysisTemplates,
    gates: Arc<GateSettings>,
}

/// Resolves each policy whose analysis, templates or sources have changed, forever.
pub(crate) async fn run(caches: Arc<Caches>) {
    let mut changes =
        caches.bus.subscribe(|change| matches!(change, Notification::Policies | Notification::Everything));
    let mut known: BTreeMap<String, (Inputs, ResolvedAnalysis)> = BTreeMap::new();
    loop {
        changes.next(Duration::ZERO, None).await;
        let mut previous = std::mem::take(&mut known);
        for (name, inputs) in current_inputs(&caches) {
            let result = match previous.remove(&name) {
                Some((used, result)) if used == inputs => result,
                _ => resolve(&name, inputs.clone()).await,
            };
            known.insert(name, (inputs, result));
        }
        let results = known.iter().map(|(name, (_, result))| (name.clone(), result.clone())).collect();
        caches.hub.update(|hub| hub.policies.set_analyses(results));
    }
}

/// Returns the policies that have an analysis. Before the templates are listed, all of them would seem to be missing.
fn current_inputs(caches: &Caches) -> Vec<(String, Inputs)> {
    let (hub, settings) = (caches.hub.read(), caches.settings.get());
    let policies = hub.policies.analysis_specs().filter(|_| hub.is_listed()).map(|(name, spec)| {
        let found = spec.templates.iter().filter_map(|reference| hub.templates.current.get(&reference.template_name));
        let templates = found.map(|template| (template.name.clone(), Arc::clone(template))).collect();
        (name.clone(), Inputs { spec: Arc::clone(spec), templates, gates: Arc::clone(&settings.gates) })
    });
    policies.collect()
}

async fn resolve(policy: &str, Inputs { spec, templates, gates }: Inputs) -> ResolvedAnalysis {
    let name = policy.to_owned();
    let task = tokio::task::spawn_blocking(move || {
        resolve_policy_analysis(&name, &spec, &templates, &gates, &|field, part| syntax_problems(field, part, &gates))
    });
    let result = task.await.unwrap_or_else(|error| {
        let (field, message) = ("spec.analysis".to_owned(), format!("cannot be resolved: {error}"));
        Err(Box::new(Problem { field, value: String::new(), message, scope: ProblemScope::Field }))
    });
    result.map(Arc::new).inspect_err(|problem| tracing::warn!(policy, %problem, "unusable analysis blocks updates"))
}
