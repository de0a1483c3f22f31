//! `POST /v1/discard`, which `store discard` calls with a replica's certificate. It deletes the unreadable records that
//! put no rollout on hold. The others are discarded by the rebuild of their rollout.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use store::{Op, Precondition, Store};

use super::ingest::commit_or_reject;
use crate::cache::Caches;
use crate::server::error::ApiError;

/// Keys per request. Each takes a condition and an operation.
const BATCH_SIZE: usize = store::MAX_OPERATIONS / 2;

/// Deletes a batch of the unreadable records whose keys start with `prefix`, and returns their keys.
pub(super) async fn discard(
    State((caches, store)): State<(Arc<Caches>, Store)>,
    Json(prefix): Json<String>,
) -> Result<Json<Vec<String>>, ApiError> {
    caches.mirror.wait_for(store.range("", None, 1).await?.revision).await;
    if !caches.hub.read().is_complete() {
        return Err(ApiError::Unavailable("this replica has not synced its hub cache yet".to_owned()));
    }
    let holding = caches.keys_holding_rollouts();
    let batch: Vec<(String, u64)> = {
        let mirror = caches.mirror.read();
        let records = mirror.unreadable.iter().filter(|(key, _)| key.starts_with(&prefix) && !holding.contains(*key));
        records.take(BATCH_SIZE).map(|(key, record)| (key.clone(), record.revision)).collect()
    };
    if batch.is_empty() {
        return Ok(Json(Vec::new()));
    }
    let mut conditions = Vec::new();
    let mut operations = Vec::new();
    for (key, revision) in &batch {
        conditions.push(Precondition::AtRevision { key: key.clone(), revision: *revision });
        operations.push(Op::Delete { key: key.clone() });
    }
    commit_or_reject(&store, conditions, operations).await?;
    let keys: Vec<String> = batch.into_iter().map(|(key, _)| key).collect();
    tracing::warn!(?keys, "discarded unreadable store records");
    Ok(Json(keys))
}
