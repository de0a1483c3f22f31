//! Delivers committed assignments to agents.
//!
//! The stream and the webhook carry the same message and end in the same upsert, so a member may receive an assignment
//! twice. The assignment fence ([`crds::Fence`]), which orders assignments by epoch and generation, makes duplicates
//! harmless.

mod backlog;
pub(crate) mod manifests;
pub(crate) mod stream;
pub(crate) mod webhook;

use std::sync::Arc;

use crds::RolloutAssignmentSpec;
use store::{EmbeddedStore, Store};

use crate::cache::mirror::Mirror;
use crate::cache::{SharedHub, SharedMirror};
use manifests::PayloadCache;

/// Where streams and webhooks read committed assignments, their manifests and their recipients.
pub(crate) struct AssignmentSource {
    pub hub: Arc<SharedHub>,
    pub mirror: Arc<SharedMirror>,
    pub store: Store,
    pub payloads: Arc<PayloadCache>,
}

/// Returns the minimum epoch that an assignment needs to be sent. After a restore from backup, the embedded store's own
/// epoch may exceed `stored_epoch` until a leader raises the latter.
fn min_epoch(store: &Store, stored_epoch: Option<i64>) -> i64 {
    let embedded_epoch = store.embedded().map_or(1, EmbeddedStore::epoch);
    stored_epoch.unwrap_or(0).max(i64::try_from(embedded_epoch).unwrap_or(i64::MAX))
}

/// Returns whether the assignment was made for the cluster that its recipient is bound to now (rule 53).
fn has_current_binding(mirror: &Mirror, recipient: &str, assignment: &RolloutAssignmentSpec) -> bool {
    let record = mirror.bindings.record(recipient);
    record.is_none_or(|record| record.binding.serial == assignment.binding.serial && record.duplicate_of.is_none())
}

/// Encodes a message as JSON, which cannot fail for plain data.
fn encode(message: &impl serde::Serialize) -> String {
    serde_json::to_string(message).unwrap_or_default()
}
