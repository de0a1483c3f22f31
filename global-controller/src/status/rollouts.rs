//! Publishes a rollout's finalizer, status and conditions.

use anyhow::Result;
use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus, FINALIZER, Reason, WaitingOnStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Client, ResourceExt as _};
use rollout_core::{ConditionSummary, MemberInfo, MemberMap, is_recovering};
use serde_json::json;

use super::write::{apply_json_patch, write_status};
use crate::cache::Caches;
use crate::cache::hub::{HubRollout, ObjectSize};
use crate::cache::store_loss::StoreLoss;
use crate::common::metrics::RolloutMetrics;
use crate::common::{clock, fault};

/// Updates the finalizer or status of one rollout. Returns false if it was already up to date.
pub(super) async fn publish(
    caches: &Caches,
    metrics: &RolloutMetrics,
    client: &Client,
    uid: &str,
    member_facts: &MemberMap<MemberInfo>,
) -> Result<bool> {
    let Some(object) = caches.hub.read().rollout_by_uid(uid).cloned() else { return Ok(false) };
    let is_oversized = caches.hub.read().object_size(uid) == ObjectSize::Oversized;
    if object.metadata.deletion_timestamp.is_some() {
        let released = caches.mirror.read().rollout(uid).is_some_and(|stored| stored.state.header.finalizer_released);
        if released && object.has_finalizer() {
            return toggle_finalizer(client, &object).await;
        }
        // A status write could time out and delay the removal of the finalizer by minutes.
        if is_oversized {
            return Ok(false);
        }
    } else if !object.has_finalizer() {
        // An oversized rollout that has never been valid has nothing to clean up, so its deletion needs no write.
        let is_inert =
            is_oversized && object.desired().rollout().is_none() && caches.mirror.read().rollout(uid).is_none();
        if !is_inert {
            return toggle_finalizer(client, &object).await;
        }
    }
    let before = object.status.clone().unwrap_or_default();
    if caches.unreadable_hold(uid).is_none() && is_ahead_of_store(caches, uid, &before, member_facts) {
        // Recovery adopts the run from this status, so do not overwrite it.
        let mut after = ClusterScopeRolloutStatus { waiting_on: Some(waiting_for_recovery()), ..before.clone() };
        after.clear_available_actions();
        return if after == before { Ok(false) } else { write_status(client, &**object, &after).await };
    }
    let Some(summary) = caches.summary(uid, member_facts) else { return Ok(false) };
    let mut after = summary.status;
    after.conditions = build_conditions(&before.conditions, &summary.conditions, after.observed_generation);
    let record_metrics = || {
        metrics.record_status(&object.name_any(), &before, &after, clock::now());
        metrics.record_owner(&object.name_any(), &object.scopes().namespaces, &object.owner_labels());
    };
    if after == before {
        record_metrics();
        return Ok(false);
    }
    fault::crash_point(fault::Stage::Publish);
    let written = write_status(client, &**object, &after).await?;
    record_metrics();
    Ok(written)
}

/// Returns true if the status on the hub has information that the store does not have yet.
fn is_ahead_of_store(
    caches: &Caches,
    uid: &str,
    status: &ClusterScopeRolloutStatus,
    member_facts: &MemberMap<MemberInfo>,
) -> bool {
    let has_store_loss =
        StoreLoss::detect(status, caches.mirror.read().rollout(uid).map(|stored| &stored.state.header)).is_some();
    let recovering = || {
        let snapshot = caches.snapshot(uid, member_facts);
        is_recovering(&snapshot.state, &snapshot.inputs)
    };
    has_store_loss || (status.run > 0 && recovering())
}

fn waiting_for_recovery() -> WaitingOnStatus {
    let message =
        "The controller's store was lost or rewound; rollout on hold until clusters have uploaded their assignments";
    let step = crds::NextStep {
        description: "If this persists, look for unreachable clusters".to_owned(),
        command: Some("kubectl get memberclusters".to_owned()),
    };
    WaitingOnStatus { next_steps: vec![step], ..WaitingOnStatus::new(Reason::StoreRebuilt, message.to_owned()) }
}

/// Removes the controller's finalizer if the rollout has it, and adds it otherwise.
async fn toggle_finalizer(client: &Client, object: &HubRollout) -> Result<bool> {
    let change = match object.finalizers.own_index {
        Some(index) => json!({"op": "remove", "path": format!("/metadata/finalizers/{index}")}),
        None if object.finalizers.count == 0 => {
            json!({"op": "add", "path": "/metadata/finalizers", "value": [FINALIZER]})
        }
        None => json!({"op": "add", "path": "/metadata/finalizers/-", "value": FINALIZER}),
    };
    // The resourceVersion makes the patch conflict if the list has changed or the rollout was recreated.
    let version = json!({"op": "replace", "path": "/metadata/resourceVersion", "value": object.resource_version()});
    apply_json_patch::<ClusterScopeRollout>(client, &object.name_any(), json!([version, change])).await
}

/// Builds conditions. Following the Kubernetes convention, `lastTransitionTime` only changes when the status does.
pub(super) fn build_conditions(
    before: &[Condition],
    summaries: &[ConditionSummary],
    generation: i64,
) -> Vec<Condition> {
    let now = clock::now().to_time();
    let built = summaries.iter().map(|ConditionSummary { kind, status, reason, message }| {
        let status = match status {
            Some(true) => "True",
            Some(false) => "False",
            None => "Unknown",
        };
        let old = before.iter().find(|old| old.type_ == *kind && old.status == status);
        Condition {
            type_: (*kind).to_owned(),
            status: status.to_owned(),
            reason: reason.clone(),
            message: message.clone(),
            observed_generation: Some(generation),
            last_transition_time: old.map_or_else(|| now.clone(), |old| old.last_transition_time.clone()),
        }
    });
    built.collect()
}

#[cfg(test)]
mod tests {
    use crds::time_from_millis;

    use super::*;

    fn ready_summary(status: Option<bool>, message: &str) -> ConditionSummary {
        ConditionSummary { kind: "Ready", status, reason: "R".to_owned(), message: message.to_owned() }
    }

    #[test]
    fn transition_time_changes_only_with_status() {
        let mut before = build_conditions(&[], &[ready_summary(Some(false), "a")], 1);
        for condition in &mut before {
            condition.last_transition_time = time_from_millis(1_000);
        }
        let new_message = build_conditions(&before, &[ready_summary(Some(false), "b")], 2);
        let times =
            |all: &[Condition]| all.iter().map(|condition| condition.last_transition_time.clone()).collect::<Vec<_>>();
        assert_eq!(times(&new_message), times(&before));
        let changed = build_conditions(&before, &[ready_summary(None, "c")], 2);
        assert_ne!(times(&changed), times(&before));
        assert!(
            changed.iter().all(|condition| condition.status == "Unknown" && condition.observed_generation == Some(2))
        );
    }
}
