//! `POST /api/v1/plan/strategy`: what a changed strategy means for the rollouts that reference it. It sends no query.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use crds::{RolloutStrategy, RolloutStrategySpec, StrategyChange, StrategyPreview, StrategyPreviewRequest};
use kube::ResourceExt as _;
use rollout_core::{AnalysisTemplate, FieldLimit, JsonSize, preview_strategy, strategy_key};
use serde_json::value::RawValue;

use super::planner::Planner;
use super::resolution::{read_applied, resolve_with};
use crate::cache::Caches;
use crate::cache::hub::HubRollout;
use crate::server::ErrorResponse;
use crate::server::auth::visibility::Visibility;

/// Maximum size of a request: the largest strategy, and dozens of templates.
const REQUEST_LIMIT: FieldLimit<'static> =
    FieldLimit { field: "request body", size: JsonSize::kibibytes(1024, 12 * 1024), fix: "send fewer templates" };

pub(super) async fn post_preview(
    State(planner): State<Planner>,
    Extension(visibility): Extension<Visibility>,
    Json(json): Json<Box<RawValue>>,
) -> Result<Json<StrategyPreview>, ErrorResponse> {
    let _permit = planner.reserve_payload_read()?;
    let caches = Arc::clone(&planner.measurer.caches);
    crate::server::guard::check_synced(&caches)?;
    let (mut preview, applied) = planner.pool.run(&[], move || read_request(&caches, json.get())).await?;
    preview.is_partial = visibility != Visibility::All;
    // Each rollout is a job of its own, so that the preview of a large fleet delays no other.
    for object in list_users(&planner.measurer.caches, &preview.name, &visibility) {
        let caches = Arc::clone(&planner.measurer.caches);
        let applied = applied.clone();
        let tenant = object.tenant();
        let change = planner.pool.run(&[&tenant], move || compare(&caches, &object, &applied)).await;
        preview.rollouts.push(change);
    }
    Ok(Json(preview))
}

/// Returns a preview without rollouts, and the objects that replace those on the hub.
fn read_request(caches: &Caches, json: &str) -> Result<(StrategyPreview, Vec<Arc<AnalysisTemplate>>), ErrorResponse> {
    if let Some(problem) = REQUEST_LIMIT.check(JsonSize::of(json)) {
        return Err((StatusCode::UNPROCESSABLE_ENTITY, problem.to_string()));
    }
    let Json(StrategyPreviewRequest { strategy, templates }) =
        Json::from_bytes(json.as_bytes()).map_err(|error| (error.status(), error.body_text()))?;
    let is_changed = !is_on_hub(caches, &strategy);
    let preview = StrategyPreview { name: strategy.name_any(), is_changed, ..StrategyPreview::default() };
    // The same spec can have another text, which would count as a new version.
    let strategies = Vec::from_iter(is_changed.then_some(strategy));
    Ok((preview, read_applied(&templates, &strategies)))
}

fn is_on_hub(caches: &Caches, strategy: &RolloutStrategy) -> bool {
    let current = caches.hub.read().templates.current.get(&strategy_key(&strategy.name_any())).cloned();
    let spec =
        current.and_then(|current| serde_json::from_str::<RolloutStrategySpec>(current.spec.as_ref().ok()?).ok());
    spec.as_ref() == Some(&strategy.spec)
}

/// Returns the valid rollouts that reference a strategy, and that the user may see.
fn list_users(caches: &Caches, strategy: &str, visibility: &Visibility) -> Vec<Arc<HubRollout>> {
    let key = strategy_key(strategy);
    let mut users = Vec::new();
    for (name, object) in caches.hub.read().rollouts() {
        let references = object.desired().rollout().and_then(|rollout| rollout.references.as_ref());
        if references.is_some_and(|references| references.names().any(|name| *name == key))
            && visibility.includes_uid(name, &object.uid().unwrap_or_default())
        {
            users.push(Arc::clone(object));
        }
    }
    users
}

fn compare(caches: &Caches, object: &HubRollout, applied: &[Arc<AnalysisTemplate>]) -> StrategyChange {
    let old = resolve_with(caches, object, &[]);
    let new = resolve_with(caches, object, applied);
    let [Some(old_rollout), Some(new_rollout)] = [&old, &new].map(|side| side.as_ref()?.desired().rollout()) else {
        let effect = "The rollout is invalid, so it cannot be previewed".to_owned();
        return StrategyChange { name: object.name_any(), effect, ..StrategyChange::default() };
    };
    let snapshot = caches.snapshot_with(&new_rollout.uid, new.as_ref(), &caches.member_facts());
    preview_strategy(&snapshot.state, old_rollout, new_rollout, &snapshot.inputs)
}
