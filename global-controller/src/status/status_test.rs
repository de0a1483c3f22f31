//! Tests for the writes to the hub and their order, against a recording hub.

use axum::http::StatusCode;
use crds::{ClusterScopeRollout, FINALIZER, MEMBER_LABEL};
use serde_json::{Value, json};

use super::publisher_test::publisher;
use super::*;
use crate::common::keys;
use crate::common::records::put;
use crate::testing::environment::{member_names, wait_until};
use crate::testing::hub::FakeHub;
use crate::testing::objects::{self, action, merge};
use crate::testing::replica::TestReplica;

fn rollout(metadata: &Value, status: &Value) -> ClusterScopeRollout {
    let spec = json!({"targetClusters": ["m1"], "rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}]}}});
    let mut patch = json!({"metadata": {"resourceVersion": "7", "finalizers": null}, "spec": spec, "status": status});
    merge(&mut patch["metadata"], metadata);
    objects::checkout(&patch)
}

/// Returns a replica with an empty store and a hub that has one member and this rollout.
async fn replica_with_rollout(rollout: ClusterScopeRollout) -> TestReplica {
    let replica = TestReplica::mirrored().await;
    replica.caches.hub.update(|hub| hub.populate(vec![rollout], &["m1".to_owned()]));
    replica
}

/// Publishes the objects to a hub that responds with `code`. Returns the requests and the objects to retry.
async fn publish_objects(
    replica: &TestReplica,
    code: StatusCode,
    objects: &[ObjectKey],
) -> (Vec<(String, Value)>, Vec<ObjectKey>) {
    let hub = FakeHub::new(code);
    let mut publisher = publisher(replica, &hub);
    publisher.publish(objects.iter().cloned().collect()).await;
    (hub.take_requests(), publisher.retries.into_keys().collect())
}

fn checkout() -> ObjectKey {
    ObjectKey::Rollout("u".to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn finalizer_is_added_first_and_preserves_others() {
    let replica = replica_with_rollout(rollout(&json!({"finalizers": ["example.com/theirs"]}), &json!({}))).await;
    let (requests, retries) = publish_objects(&replica, StatusCode::OK, &[checkout()]).await;
    let patch = json!([
        {"op": "replace", "path": "/metadata/resourceVersion", "value": "7"},
        {"op": "add", "path": "/metadata/finalizers/-", "value": FINALIZER},
    ]);
    let path = "PATCH /apis/rollout.example.com/v1alpha1/clusterscoperollouts/checkout";
    assert_eq!(requests, [(path.to_owned(), patch)]);
    assert_eq!(retries, []);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_is_written_only_when_changed() {
    let ours = json!({"finalizers": [FINALIZER]});
    let replica = replica_with_rollout(rollout(&ours, &json!({}))).await;
    let (mut requests, _) = publish_objects(&replica, StatusCode::OK, &[checkout()]).await;
    let (path, body) = requests.remove(0);
    assert!(path.ends_with("/clusterscoperollouts/checkout/status"), "{path}");
    assert_eq!(body["metadata"], json!({"name": "checkout", "uid": "u"}), "the UID guards against a recreated object");
    replica.caches.hub.update(|hub| hub.populate(vec![rollout(&ours, &body["status"])], &[]));
    assert_eq!(publish_objects(&replica, StatusCode::OK, &[checkout()]).await, (vec![], vec![]));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_42_status_ahead_of_store_is_not_overwritten() {
    let existing = json!({"run": 5, "phase": "Progressing", "revision": "7a", "message": "as it was"});
    let replica = replica_with_rollout(rollout(&json!({"finalizers": [FINALIZER]}), &existing)).await;
    let (requests, _) = publish_objects(&replica, StatusCode::OK, &[checkout()]).await;
    let status = &requests[0].1["status"];
    assert_eq!((&status["run"], &status["phase"]), (&json!(5), &json!("Progressing")));
    assert_eq!(status["waitingOn"]["reason"], "StoreRebuilt");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_write_is_retried_except_on_conflict_or_not_found() {
    let replica = replica_with_rollout(rollout(&json!({}), &json!({}))).await;
    let objects = [checkout(), ObjectKey::Member("m1".to_owned())];
    for (code, expected_retries) in [
        (StatusCode::INTERNAL_SERVER_ERROR, &objects[..]),
        (StatusCode::FORBIDDEN, &objects[..]),
        (StatusCode::CONFLICT, &[]),
        (StatusCode::NOT_FOUND, &[]),
    ] {
        let (requests, retries) = publish_objects(&replica, code, &objects).await;
        assert_eq!((requests.len(), retries.as_slice()), (2, expected_retries), "{code}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_is_labeled_before_status_is_written() {
    let replica = replica_with_rollout(rollout(&json!({}), &json!({}))).await;
    let member = [ObjectKey::Member("m1".to_owned())];
    let (requests, _) = publish_objects(&replica, StatusCode::OK, &member).await;
    assert_eq!(requests[0].1["metadata"]["labels"], json!({MEMBER_LABEL: "m1"}));
    let mut labeled = (**replica.caches.hub.read().member("m1").unwrap()).clone();
    labeled.metadata.labels = Some([(MEMBER_LABEL.to_owned(), "m1".to_owned())].into());
    replica.caches.hub.update(|hub| hub.put(labeled));
    let (requests, _) = publish_objects(&replica, StatusCode::OK, &member).await;
    let conditions = requests[0].1["status"]["conditions"].as_array().unwrap().clone();
    let reasons: Vec<&Value> = conditions.iter().map(|condition| &condition["reason"]).collect();
    assert_eq!(reasons, ["NoAgent", "Unknown", "NotReported"]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_44_action_for_missing_rollout_is_rejected_with_hint() {
    let replica = replica_with_rollout(rollout(&json!({}), &json!({}))).await;
    let action = action("Abort", &json!({"spec": {"rollout": {"name": "basket", "uid": "gone"}}}));
    replica.caches.hub.update(|hub| hub.put(action));
    // The hub does not have the rollout either. It returns 404 for both the read and the status write.
    let (requests, _) = publish_objects(&replica, StatusCode::NOT_FOUND, &[ObjectKey::Action("a1".to_owned())]).await;
    assert_eq!(requests[0].0, "GET /apis/rollout.example.com/v1alpha1/clusterscoperollouts/basket");
    let status = &requests[1].1["status"];
    assert_eq!(status["outcome"], "Rejected");
    assert!(status["message"].as_str().unwrap().contains("kubectl get csro"), "{status}");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_is_not_blocked_by_member_writes() {
    let replica = replica_with_rollout(rollout(&json!({}), &json!({}))).await;
    replica.caches.hub.update(|hub| hub.populate(Vec::new(), &member_names(1_000)));
    replica.write(vec![put(keys::EPOCH.to_owned(), &1).unwrap()]).await;
    let mut hub = FakeHub::new(StatusCode::OK);
    hub.hangs_at = Some("/memberclusters/");
    let (caches, metrics) = (Arc::clone(&replica.caches), Arc::clone(&replica.metrics));
    tokio::spawn(run(caches, replica.store.clone(), metrics, hub.client(), replica.stop.clone()));
    let wait_for_request =
        async |part: &str| wait_until(part, || hub.take_requests().iter().any(|(line, _)| line.contains(part))).await;
    wait_for_request("/memberclusters/").await;
    replica.caches.hub.update(|hub| hub.populate(vec![rollout(&json!({"finalizers": [FINALIZER]}), &json!({}))], &[]));
    wait_for_request("/checkout/status").await;
    replica.close().await;
}
