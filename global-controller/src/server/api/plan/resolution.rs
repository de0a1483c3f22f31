//! Resolves a rollout as if the templates and strategies of a request were on the hub.

use std::sync::Arc;

use crds::{RolloutAnalysisTemplate, RolloutStrategy};
use kube::ResourceExt as _;
use rollout_core::AnalysisTemplate;
use serde_json::json;

use crate::cache::Caches;
use crate::cache::hub::HubRollout;

/// Returns templates and strategies in the form in which the cache holds them.
pub(super) fn read_applied(
    templates: &[RolloutAnalysisTemplate],
    strategies: &[RolloutStrategy],
) -> Vec<Arc<AnalysisTemplate>> {
    let strategies = strategies.iter().map(|strategy| {
        let generation = strategy.metadata.generation.unwrap_or_default();
        AnalysisTemplate::of_strategy(&strategy.name_any(), generation, &json!(strategy.spec).to_string())
    });
    let templates = templates.iter().map(|template| {
        let generation = template.metadata.generation.unwrap_or_default();
        AnalysisTemplate::new(template.name_any(), generation, &json!(template.spec).to_string())
    });
    strategies.chain(templates).map(Arc::new).collect()
}

/// Resolves a rollout as for a new run. Returns `None` if it is invalid or references nothing.
pub(super) fn resolve_with(
    caches: &Caches,
    object: &HubRollout,
    applied: &[Arc<AnalysisTemplate>],
) -> Option<HubRollout> {
    let gates = &caches.settings.get().gates;
    let mut inputs = caches.hub.read().templates.inputs(object.desired_with(gates), gates)?;
    // An applied strategy can reference any template.
    inputs.current.clone_from(&caches.hub.read().templates.current);
    inputs.current.extend(applied.iter().map(|object| (object.name.clone(), Arc::clone(object))));
    Some(object.resolved(&inputs))
}
