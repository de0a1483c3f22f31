//! A rollout's finalizer, status and conditions.

use anyhow::Result;
use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus, FINALIZER, WaitingOnStatus, time_from_millis};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Client, ResourceExt as _};
use rollout_core::{ConditionFact, Map, MemberFacts, is_recovering};
use serde_json::json;

use super::Figures;
use super::write::{patch_metadata, write_status};
use crate::clock;
use crate::fault;
use crate::hub::HubRollout;
use crate::loss::Loss;
use crate::pictures::Pictures;

/// Brings one object up to date; false when it was.
pub(super) async fn publish(
    pictures: &Pictures,
    figures: &Figures,
    client: &Client,
    uid: &str,
    facts: &Map<MemberFacts>,
) -> Result<bool> {
    let Some(object) = pictures.hub().rollout_by_uid(uid).cloned() else { return Ok(false) };
    if object.metadata.deletion_timestamp.is_some() {
        let released = pictures.mirror().rollout(uid).is_some_and(|stored| stored.state.header.finalizer_released);
        if released && object.has_finalizer() {
            return set_finalizer(client, &object, false).await;
        }
    } else if !object.has_finalizer() {
        return set_finalizer(client, &object, true).await;
    }
    let before = object.status.clone().unwrap_or_default();
    if is_unknown(pictures, uid, &before, facts) {
        // By what the hub knows the run is adopted: it is not overwritten.
        let after = ClusterScopeRolloutStatus { waiting_on: Some(learning()), ..before.clone() };
        return if after == before { Ok(false) } else { write_status(client, &**object, &after).await };
    }
    let summary = pictures.summary(uid, facts);
    let mut after = summary.status;
    after.conditions = conditions(&before.conditions, &summary.conditions, after.observed_generation);
    let tell = || figures.tell(&object.name_any(), &before, &after, clock::now_millis());
    if after == before {
        tell();
        return Ok(false);
    }
    fault::pass(fault::Stage::Publish);
    let written = write_status(client, &**object, &after).await?;
    tell();
    Ok(written)
}

/// True if the hub tells more of a rollout than the store knows yet.
fn is_unknown(pictures: &Pictures, uid: &str, told: &ClusterScopeRolloutStatus, facts: &Map<MemberFacts>) -> bool {
    let lost = Loss::of(told, pictures.mirror().rollout(uid).map(|stored| &stored.state.header)).is_some();
    let recovering = || {
        let look = pictures.look(uid, facts);
        is_recovering(&look.state, &look.inputs)
    };
    lost || (told.run > 0 && recovering())
}

fn learning() -> WaitingOnStatus {
    WaitingOnStatus {
        reason: "StoreRebuilt".to_owned(),
        message:
            "the controller's store was lost or went back: nothing is decided until members have told what they have"
                .to_owned(),
        until: None,
    }
}

async fn set_finalizer(client: &Client, object: &HubRollout, wanted: bool) -> Result<bool> {
    let mut finalizers: Vec<String> = object.metadata.finalizers.clone().unwrap_or_default();
    finalizers.retain(|name| name != FINALIZER);
    if wanted {
        finalizers.push(FINALIZER.to_owned());
    }
    // A list is replaced whole, so another's change of it in between must not be lost.
    let metadata = json!({"uid": object.uid(), "resourceVersion": object.resource_version(), "finalizers": finalizers});
    patch_metadata::<ClusterScopeRollout>(client, &object.name_any(), metadata).await
}

/// Conditions with their times: that of the last change of status is kept, as Kubernetes means it.
pub(super) fn conditions(before: &[Condition], facts: &[ConditionFact], generation: i64) -> Vec<Condition> {
    let now = time_from_millis(clock::now_millis());
    let worded = facts.iter().map(|ConditionFact { kind, status, reason, message }| {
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
    worded.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fact(status: Option<bool>, message: &str) -> ConditionFact {
        ConditionFact { kind: "Ready", status, reason: "R".to_owned(), message: message.to_owned() }
    }

    #[test]
    fn a_condition_keeps_its_time_until_its_status_changes() {
        let mut before = conditions(&[], &[fact(Some(false), "a")], 1);
        for condition in &mut before {
            condition.last_transition_time = time_from_millis(1_000);
        }
        let reworded = conditions(&before, &[fact(Some(false), "b")], 2);
        let times = |all: &[Condition]| all.iter().map(|one| one.last_transition_time.clone()).collect::<Vec<_>>();
        assert_eq!(times(&reworded), times(&before));
        let changed = conditions(&before, &[fact(None, "c")], 2);
        assert_ne!(times(&changed), times(&before));
        assert!(changed.iter().all(|one| one.status == "Unknown" && one.observed_generation == Some(2)));
    }
}
