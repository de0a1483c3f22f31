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
use kube::ResourceExt as _;
use rollout_core::{Delivery, MemberInfo, Reachability};
use store::{EmbeddedStore, Store};
use tokio::time::Instant;

use crate::cache::hub::HubCache;
use crate::cache::hub::annotations::variable_annotations;
use crate::cache::mirror::Mirror;
use crate::cache::{SharedHub, SharedMirror};
use crate::common::clock;

/// Where streams and webhooks read committed assignments and their recipients.
pub(crate) struct AssignmentSource {
    pub hub: Arc<SharedHub>,
    pub mirror: Arc<SharedMirror>,
    pub store: Store,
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

/// Returns whether a stored assignment would start an update that a policy blocks, or may block (rule 77).
fn is_blocked_by_policy(hub: &HubCache, mirror: &Mirror, assignment: &RolloutAssignmentSpec) -> bool {
    let name = &assignment.member;
    let rollout = &assignment.rollout;
    let Some(stored) = mirror.rollout(&rollout.uid) else { return assignment.intent == crds::Intent::Apply };
    let report =
        mirror.report(name, &rollout.name).and_then(|row| (row.rollout.uid == rollout.uid).then(|| row.value()));
    let delivery = Delivery { assignment, report, state: &stored.state };
    if !delivery.starts_update() {
        return false;
    }
    // A stale cache may lack a freeze, so it defers to the leader. Withholding an update whose deadline the leader is
    // counting would fail the member.
    if !hub.is_complete() || (!hub.is_fresh(Instant::now()) && delivery.is_suspended()) {
        return true;
    }
    let policies = hub.policies.current();
    let object = hub.member(name);
    let member = || MemberInfo {
        labels: object.map(|object| object.labels().clone()).unwrap_or_default(),
        annotations: object.map(|object| variable_annotations(object.annotations())).unwrap_or_default(),
        binding: crds::Binding::default(),
        mismatch: None,
        reachable: Reachability::Reachable,
        cordoned: false,
        is_leaving: false,
        uploaded: true,
        api_level: crds::AGENT_API_LEVEL,
        problem: None,
    };
    !policies.is_empty() && delivery.is_blocked(policies, member(), clock::now())
}

/// Encodes a message as JSON, which cannot fail for plain data.
fn encode(message: &impl serde::Serialize) -> String {
    serde_json::to_string(message).unwrap_or_default()
}
