//! Resolves the analysis of policies, once for all rollouts (ADR 78).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crds::RolloutPolicy;
use kube::ResourceExt as _;
use rollout_core::{AnalysisTemplates, GateSettings, Policies, Problem, ProblemScope, resolve_policy_analysis};

use super::Caches;
use super::bus::Notification;
use super::hub::policies::{HubPolicy, ResolvedAnalysis};
use super::hub::syntax_problems;
use super::incidents::IncidentCause;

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
            report_result(&caches, &name, Some(&result));
            known.insert(name, (inputs, result));
        }
        for name in previous.keys() {
            report_result(&caches, name, None);
        }
        let results = known.iter().map(|(name, (_, result))| (name.clone(), result.clone())).collect();
        caches.hub.update(|hub| hub.policies.set_analyses(results));
    }
}

/// Raises or clears the incident of a policy whose analysis cannot be used. The watch reports an unreadable spec.
fn report_result(caches: &Caches, name: &str, result: Option<&ResolvedAnalysis>) {
    let object = caches.hub.read().policies.get(name).cloned();
    match (object, result) {
        (Some(object), _) if object.policy.problem.is_some() => {}
        (Some(object), Some(Err(problem))) => {
            caches.incidents.record::<RolloutPolicy>(
                name,
                &object.uid,
                &IncidentCause::Unreadable(&problem.to_string()),
            );
        }
        _ => caches.incidents.clear::<RolloutPolicy>(name),
    }
}

/// Returns the policies as they would be if these policies and templates were on the hub. Blocks the thread. The error
/// describes an unreadable one among `policies`.
pub(crate) fn preview_policies(
    caches: &Caches,
    policies: &[RolloutPolicy],
    applied: AnalysisTemplates,
) -> Result<Policies, String> {
    let mut index = caches.hub.read().policies.clone();
    if policies.is_empty() && applied.is_empty() {
        return Ok(index.current().clone());
    }
    let parse = |policy: &RolloutPolicy| {
        HubPolicy::parse(&policy.metadata, &serde_json::json!(policy.spec).to_string())
            .map_err(|problem| format!("RolloutPolicy {}: {problem}", policy.name_any()))
    };
    index.put(policies.iter().map(parse).collect::<Result<Vec<_>, _>>()?);
    let mut templates = caches.hub.read().templates.current.clone();
    templates.extend(applied);
    let gates = Arc::clone(&caches.settings.get().gates);
    let analyses = index.analysis_specs().map(|(name, spec)| {
        let result = resolve_policy_analysis(name, spec, &templates, &gates, &|field, part| {
            syntax_problems(field, part, &gates)
        });
        (name.clone(), result.map(Arc::new))
    });
    let analyses = analyses.collect();
    index.set_analyses(analyses);
    Ok(index.current().clone())
}

/// Returns the policies that have an analysis. Before the templates are listed, all of them would seem to be missing.
fn current_inputs(caches: &Caches) -> Vec<(String, Inputs)> {
    let hub = caches.hub.read();
    let settings = caches.settings.get();
    if !hub.is_listed() {
        return Vec::new();
    }
    let policies = hub.policies.analysis_specs().map(|(name, spec)| {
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
        let field = "spec.analysis".to_owned();
        let message = format!("cannot be resolved: {error}");
        Err(Box::new(Problem { field, value: String::new(), message, scope: ProblemScope::Field }))
    });
    result.map(Arc::new)
}
