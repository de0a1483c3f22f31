//! Tests for single reconciles of the driver: when it skips a rollout, and how it handles a store rewind or a hub
//! restore.

use axum::http::StatusCode;
use crds::{Intent, RecordedEvent};
use k8s_openapi::api::core::v1::ObjectReference;
use rollout_core::{RunNumber, Timestamp};
use serde_json::json;

use super::*;
use crate::common::keys;
use crate::common::records::{
    HubMarker, HubRecord, HubRestore, ReachabilityRecord, RecoveryCause, RecoveryRecord, put,
};
use crate::status::history;
use crate::testing::environment::{member_names, with_timeout};
use crate::testing::hub::FakeHub;
use crate::testing::objects::{EPOCH, MEMBERS, checkout, config_map};
use crate::testing::replica::{DEPOSED_FENCE, TestReplica};

/// Returns a replica with an epoch, all members reachable, and the patched rollout on the hub.
pub(super) async fn leader_replica(patch: &serde_json::Value) -> TestReplica {
    let replica = TestReplica::with_records(Vec::new()).await;
    for member in MEMBERS {
        replica
            .put(
                keys::reachability(member),
                &ReachabilityRecord {
                    reachable: true,
                    since: Timestamp::from_millis(1),
                    last_seen: Some(Timestamp::from_millis(1)),
                },
            )
            .await;
    }
    replica.set_rollouts(vec![checkout(patch)]);
    replica
}

/// Returns a hub on which the marker can be neither read nor written.
pub(super) fn unavailable_hub() -> HubEpochStore {
    HubEpochStore { client: FakeHub::new(StatusCode::SERVICE_UNAVAILABLE).client(), namespace: "system".to_owned() }
}

/// Returns a hub whose `ConfigMap` has this UID and marker. A write returns the written marker.
fn hub_with_marker(uid: &'static str, count: u64) -> HubEpochStore {
    let hub = FakeHub::scripted(move |_, body| {
        let data = body.get("data").cloned().unwrap_or_else(|| json!({"marker": count.to_string()}));
        Ok(json!({"metadata": {"uid": uid}, "data": data}))
    });
    HubEpochStore { client: hub.client(), namespace: "system".to_owned() }
}

pub(super) fn driver(replica: &TestReplica) -> Driver<'_> {
    Driver::new(&replica.context, unavailable_hub(), replica.fence, EPOCH)
}

/// Runs a new leader until it stops writing.
pub(super) async fn reconcile_until_idle(replica: &TestReplica) {
    reconcile_with_hub(replica, unavailable_hub()).await;
}

async fn reconcile_with_hub(replica: &TestReplica, hub: HubEpochStore) {
    let (mut driver, mut revision) = (Driver::new(&replica.context, hub, replica.fence, EPOCH), 0);
    let reconciling = async {
        while std::mem::replace(&mut revision, replica.revision().await) != revision {
            reconcile_once(&mut driver).await;
            while driver.marker_checks.advancing.is_some() {
                tokio::task::yield_now().await;
                driver.checked_member_facts().await;
            }
        }
    };
    with_timeout(Box::pin(reconciling)).await;
}

async fn reconcile_once(driver: &mut Driver<'_>) -> ReconcileOutcome {
    let members = driver.checked_member_facts().await;
    driver.reconcile("u", &members).await
}

async fn run_driver(mut driver: Driver<'_>) -> StopReason {
    let mut changes = driver.caches.bus.subscribe(|_| true);
    with_timeout(Box::pin(driver.run(&mut changes))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn no_decision_before_finalizer_is_added() {
    let replica = leader_replica(&json!({"metadata": {"finalizers": ["example.com/theirs"]}})).await;
    let before = replica.revision().await;
    reconcile_until_idle(&replica).await;
    assert_eq!(replica.revision().await, before);
    replica.set_rollouts(vec![checkout(&json!({}))]);
    reconcile_until_idle(&replica).await;
    assert_eq!(replica.caches.mirror.read().assignments_by_rollout("u")["m1"].fence.epoch, EPOCH);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_decision_is_retried_with_a_small_batch() {
    let members = member_names(MAX_BATCH_SIZE);
    let info = crds::AgentInfo { api_level: crds::AGENT_API_LEVEL, ..crds::AgentInfo::default() };
    let reachable = ReachabilityRecord {
        reachable: true,
        since: Timestamp::from_millis(1),
        last_seen: Some(Timestamp::from_millis(1)),
    };
    let records =
        members.iter().flat_map(|name| [put(keys::info(name), &info), put(keys::reachability(name), &reachable)]);
    let replica = TestReplica::with_records(records.map(Result::unwrap).collect()).await;
    // Every assignment has a copy of these 8 kB, which do not compress.
    let checks = (0..8).map(|check| {
        let text: String = (0..30).map(|part| crds::short_sha256(&format!("{check}/{part}"))).collect();
        json!({"apiVersion": "v1", "kind": format!("Kind{check}"), "current": format!("status.id == '{text}'")})
    });
    let rollout = checkout(&json!({"spec": {
        "targetClusters": members, "workload": null, "manifests": [config_map("red")],
        "healthCheckExprs": checks.collect::<Vec<_>>(), "rolloutStrategy": {"canary": {"steps": [{"setWeight": 100}]}},
    }}));
    replica.caches.hub.update(|hub| hub.populate(vec![rollout], &members));
    let mut driver = driver(&replica);
    for _ in 0..MAX_BATCH_SIZE / MIN_BATCH_SIZE + 4 {
        reconcile_once(&mut driver).await;
    }
    assert!(driver.rollouts["u"].needs_small_batches);
    assert_eq!(replica.caches.mirror.read().assignments_by_rollout("u").len(), members.len());
    drop(driver);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_does_not_repeat_decisions() {
    let replica = leader_replica(&json!({})).await;
    reconcile_until_idle(&replica).await;
    let before = replica.revision().await;
    reconcile_until_idle(&replica).await;
    assert_eq!(replica.revision().await, before);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_of_unobserved_commits_are_queued_once() {
    let replica = leader_replica(&json!({})).await;
    let mut other_driver = driver(&replica);
    reconcile_until_idle(&replica).await;
    let events = replica.take_events();
    assert!(events.iter().any(|(_, reason)| reason == "StepStarted"), "{events:?}");
    reconcile_once(&mut other_driver).await;
    assert_eq!(replica.take_events(), events);
    reconcile_once(&mut other_driver).await;
    assert_eq!(replica.take_events(), []);
    drop(other_driver);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_events_wait_for_queue_capacity() {
    let replica = leader_replica(&json!({})).await;
    reconcile_until_idle(&replica).await;
    let events = replica.take_events();
    while replica.events.is_half_empty() {
        let event = RecordedEvent { reason: "Other".to_owned(), ..RecordedEvent::default() };
        replica.events.push_event(ObjectReference::default(), event);
    }
    let mut next = driver(&replica);
    reconcile_once(&mut next).await;
    assert!(replica.take_events().iter().all(|(_, reason)| reason == "Other"));
    reconcile_once(&mut next).await;
    assert_eq!(replica.take_events(), events);
    drop(next);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn decision_record_shows_user_pause() {
    let replica = leader_replica(&json!({})).await;
    reconcile_until_idle(&replica).await;
    for (generation, paused, hold_reason) in [(2, true, "Paused"), (3, false, "")] {
        replica
            .set_rollouts(vec![checkout(&json!({"metadata": {"generation": generation}, "spec": {"paused": paused}}))]);
        reconcile_until_idle(&replica).await;
        let records = history::recent_decisions(&replica.store, keys::DECISIONS, 100).await.unwrap();
        assert_eq!(records.last().unwrap().hold_reason, hold_reason);
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deposed_leader_writes_nothing_and_stops() {
    let replica = leader_replica(&json!({})).await;
    let before = replica.revision().await;
    assert!(matches!(
        run_driver(Driver::new(&replica.context, unavailable_hub(), DEPOSED_FENCE, EPOCH)).await,
        StopReason::Fenced
    ));
    assert_eq!(replica.revision().await, before);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_commit_is_retried_soon_from_scratch() {
    let replica = leader_replica(&json!({})).await;
    replica.close().await;
    let mut driver = driver(&replica);
    assert!(matches!(reconcile_once(&mut driver).await, ReconcileOutcome::Done));
    assert!(driver.queue.next_timer().unwrap() <= Instant::now() + RETRY_DELAY);
    assert!(!driver.rollouts["u"].decider.is_incremental());
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_41_status_ahead_of_store_stops_driver_before_assigning() {
    let replica = leader_replica(&json!({"status": {"run": 5, "revision": "7a"}})).await;
    assert!(matches!(run_driver(driver(&replica)).await, StopReason::StoreRewound));
    let evidence = replica.caches.mirror.read().rewind_evidence.clone().unwrap();
    assert!(evidence.message.contains("rollout checkout"), "{evidence:?}");
    assert_eq!(replica.keys(keys::ASSIGNMENTS).await, [""; 0]);
    replica.close().await;
}

/// The status comes from the next leader, whose decisions have not reached this replica's mirror yet.
#[tokio::test(flavor = "multi_thread")]
async fn deposed_leader_cannot_record_store_rewind() {
    let replica = leader_replica(&json!({"status": {"run": 1}})).await;
    reconcile_once(&mut Driver::new(&replica.context, unavailable_hub(), DEPOSED_FENCE, EPOCH)).await;
    assert_eq!(replica.keys(keys::REWIND).await, [""; 0]);
    replica.close().await;
}

/// To a restored store, the hub appears restored if a rollout was deleted since the backup. Nothing is adopted in that
/// state, so a new epoch would not resolve the loss.
#[tokio::test(flavor = "multi_thread")]
async fn store_loss_waits_for_hub_acceptance_without_new_epochs() {
    let replica = leader_replica(&json!({"status": {"run": 5, "revision": "7a"}})).await;
    replica
        .put(
            keys::RECOVERY,
            &RecoveryRecord {
                epoch: EPOCH,
                cause: RecoveryCause::Restored,
                at: Timestamp::from_millis(1),
                open: false,
            },
        )
        .await;
    let restored = Some(HubRestore { since: Timestamp::from_millis(1), evidence: "basket is gone".to_owned() });
    replica.put(keys::HUB, &HubRecord { restored, ..HubRecord::default() }).await;
    reconcile_until_idle(&replica).await;
    assert_eq!(replica.keys(keys::REWIND).await, [""; 0]);
    assert_eq!(replica.keys(keys::ASSIGNMENTS).await, [""; 0]);
    replica.put(keys::HUB, &HubRecord { accepted: 1, ..HubRecord::default() }).await;
    reconcile_until_idle(&replica).await;
    assert_eq!(replica.caches.mirror.read().runs_started("u"), Some(RunNumber::new(5)));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_43_hub_restore_is_recorded_and_changes_no_assignments() {
    let replica = leader_replica(&json!({"metadata": {"generation": 2}})).await;
    reconcile_until_idle(&replica).await;
    let assigned = replica.caches.mirror.read().assignments_by_rollout("u");
    let older = |generation: i64| {
        checkout(&json!({"metadata": {"generation": generation}, "spec": {"workload": {"images": {"app": "v0"}}}}))
    };
    for (rollouts, expected) in
        [(vec![older(1)], "previously had generation 2"), (vec![older(2)], "previously had a different spec")]
    {
        replica.put(keys::HUB, &HubRecord::default()).await;
        replica.set_rollouts(rollouts);
        reconcile_until_idle(&replica).await;
        let mirror = replica.caches.mirror.read();
        assert!(mirror.hub_record.restored.as_ref().unwrap().evidence.contains(expected), "{:?}", mirror.hub_record);
        assert_eq!(mirror.assignments_by_rollout("u"), assigned, "{expected}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_43_missing_rollout_holds_the_hub_only_if_the_marker_is_lost() {
    let replica = leader_replica(&json!({})).await;
    reconcile_with_hub(&replica, hub_with_marker("map", 4)).await;
    let record = replica.caches.mirror.read().hub_record.clone();
    assert_eq!(record.marker, Some(HubMarker { uid: "map".to_owned(), count: 5 }));
    let assigned = replica.caches.mirror.read().assignments_by_rollout("u");
    replica.set_rollouts(Vec::new());
    for (uid, count, is_restored) in [("map", 4, true), ("other-map", 5, true), ("map", 6, false), ("map", 5, false)] {
        replica.put(keys::HUB, &record).await;
        reconcile_with_hub(&replica, hub_with_marker(uid, count)).await;
        let mirror = replica.caches.mirror.read();
        assert_eq!(mirror.hub_record.restored.is_some(), is_restored, "{uid} {count}");
        assert_eq!(mirror.assignments_by_rollout("u"), assigned, "{uid} {count}");
    }
    assert_eq!(replica.metrics.rollouts_missing.get(), 1);
    // An unreadable marker does not block decisions.
    reconcile_with_hub(&replica, unavailable_hub()).await;
    assert!(replica.caches.mirror.read().hub_record.restored.is_none());
    assert_eq!(replica.caches.mirror.read().assignments_by_rollout("u"), assigned);
    // A rollout with another name for the same workload ends the hold.
    replica.set_rollouts(vec![checkout(&json!({"metadata": {"name": "successor", "uid": "u2"}}))]);
    reconcile_with_hub(&replica, hub_with_marker("map", 6)).await;
    assert_eq!(replica.caches.mirror.read().assignments_by_rollout("u")["m1"].intent, Intent::Withdraw);
    assert_eq!(replica.metrics.rollouts_missing.get(), 0);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_43_deposed_leader_or_stale_list_does_not_record_hub_restore() {
    let replica = leader_replica(&json!({"metadata": {"generation": 2}})).await;
    reconcile_until_idle(&replica).await;
    replica.set_rollouts(vec![checkout(&json!({"metadata": {"generation": 1}}))]);
    with_timeout(Driver::new(&replica.context, unavailable_hub(), DEPOSED_FENCE, EPOCH).checked_member_facts()).await;
    replica.caches.begin_term();
    driver(&replica).checked_member_facts().await;
    assert_eq!(replica.keys(keys::HUB).await, [""; 0]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn decider_keeps_incremental_state_in_rebuilt_store() {
    let replica = leader_replica(&json!({})).await;
    replica
        .put(
            keys::RECOVERY,
            &RecoveryRecord { epoch: EPOCH, cause: RecoveryCause::Rebuilt, at: Timestamp::from_millis(1), open: false },
        )
        .await;
    reconcile_until_idle(&replica).await;
    let mut driver = driver(&replica);
    reconcile_once(&mut driver).await;
    assert!(driver.rollouts["u"].decider.is_incremental());
    drop(driver);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_42_status_without_revision_is_adopted_without_further_rewind() {
    let replica = leader_replica(&json!({"status": {"run": 5}})).await;
    replica
        .put(
            keys::RECOVERY,
            &RecoveryRecord { epoch: EPOCH, cause: RecoveryCause::Rewound, at: Timestamp::from_millis(1), open: false },
        )
        .await;
    reconcile_until_idle(&replica).await;
    assert_eq!(replica.caches.mirror.read().runs_started("u"), Some(RunNumber::new(5)));
    assert!(replica.caches.mirror.read().rewind_evidence.is_none());
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn abort_applies_while_the_spec_is_unvalidated_or_oversized() {
    use crate::cache::hub::{HubRollout, RawObject};
    use crate::testing::objects::{action, nested_maps};

    for (maps, is_validated) in [(1, false), (5_000, true)] {
        let replica = leader_replica(&json!({})).await;
        reconcile_until_idle(&replica).await;
        let state = || replica.caches.mirror.read().rollout("u").unwrap().state.clone();
        let spec = json!({"workload": {"set": [{"path": "spec.x", "value": nested_maps(maps)}]}});
        let object = checkout(&json!({"metadata": {"generation": 2, "resourceVersion": "2"}, "spec": spec}));
        let item = RawObject::from_json(&serde_json::to_string(&object).unwrap()).unwrap();
        replica.caches.hub.update(|hub| hub.put(HubRollout::read(&item).unwrap()));
        let add_action = |kind: &str| {
            let spec = json!({"revision": state().run().unwrap().revision, "scopes": {"namespaces": ["shop"]}});
            let action = action(kind, &json!({"metadata": {"name": kind, "uid": kind}, "spec": spec}));
            replica.caches.hub.update(|hub| hub.put(action));
        };
        add_action("Retry");
        let before = replica.revision().await;
        reconcile_until_idle(&replica).await;
        assert_eq!(replica.revision().await != before, is_validated, "other decisions wait for the validation");
        add_action("Abort");
        reconcile_until_idle(&replica).await;
        let outcome = |uid: &str| state().header.handled.get(uid).map(|handled| handled.outcome);
        assert_eq!(outcome("Abort"), Some(crds::ActionOutcome::Applied));
        assert_eq!(outcome("Retry"), is_validated.then_some(crds::ActionOutcome::Rejected));
        replica.close().await;
    }
}
