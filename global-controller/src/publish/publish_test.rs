//! The writes to the hub and their order, beside a hub that notes them.

use axum::http::StatusCode;
use crds::{ClusterScopeRollout, FINALIZER, MEMBER_LABEL};
use serde_json::{Value, json};

use super::publisher_test::publisher;
use super::*;
use crate::keys;
use crate::records::put;
use crate::test_hub::NotingHub;
use crate::test_objects::{self, action, merge};
use crate::test_replica::Replica;
use crate::test_world::{names, until};

fn rollout(metadata: &Value, status: &Value) -> ClusterScopeRollout {
    let spec = json!({"targetClusters": ["m1"], "rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}]}}});
    let mut patch = json!({"metadata": {"resourceVersion": "7", "finalizers": null}, "spec": spec, "status": status});
    merge(&mut patch["metadata"], metadata);
    test_objects::checkout(&patch)
}

/// A replica whose store knows nothing, and whose hub has one member and this rollout.
async fn showing(rollout: ClusterScopeRollout) -> Replica {
    let replica = Replica::mirrored().await;
    replica.pictures.change_hub(|hub| hub.fill(vec![rollout], &["m1".to_owned()]));
    replica
}

/// Publishes these objects to a hub that answers so; tells what was asked of it, and which are to be tried again.
async fn published(replica: &Replica, code: StatusCode, objects: &[Object]) -> (Vec<(String, Value)>, Vec<Object>) {
    let hub = NotingHub::new(code);
    let mut publisher = publisher(replica, &hub);
    publisher.publish(objects.iter().cloned().collect()).await;
    (hub.take(), publisher.retries.into_keys().collect())
}

fn checkout() -> Object {
    Object::Rollout("u".to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollout_gets_our_finalizer_beside_others_before_anything_else() {
    let replica = showing(rollout(&json!({"finalizers": ["example.com/theirs"]}), &json!({}))).await;
    let (asked, again) = published(&replica, StatusCode::OK, &[checkout()]).await;
    let metadata = json!({"uid": "u", "resourceVersion": "7", "finalizers": ["example.com/theirs", FINALIZER]});
    let path = "PATCH /apis/rollout.example.com/v1alpha1/clusterscoperollouts/checkout";
    assert_eq!(asked, [(path.to_owned(), json!({"metadata": metadata}))]);
    assert_eq!(again, []);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_status_is_written_once_and_again_only_when_it_changes() {
    let ours = json!({"finalizers": [FINALIZER]});
    let replica = showing(rollout(&ours, &json!({}))).await;
    let (mut asked, _) = published(&replica, StatusCode::OK, &[checkout()]).await;
    let (path, body) = asked.remove(0);
    assert!(path.ends_with("/clusterscoperollouts/checkout/status"), "{path}");
    assert_eq!(body["metadata"], json!({"name": "checkout", "uid": "u"}), "not for another object of the name");
    replica.pictures.change_hub(|hub| hub.fill(vec![rollout(&ours, &body["status"])], &[]));
    assert_eq!(published(&replica, StatusCode::OK, &[checkout()]).await, (vec![], vec![]));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_42_a_store_that_knows_less_than_the_status_does_not_overwrite_it() {
    let known = json!({"run": 5, "phase": "Progressing", "revision": "7a", "message": "as it was"});
    let replica = showing(rollout(&json!({"finalizers": [FINALIZER]}), &known)).await;
    let (asked, _) = published(&replica, StatusCode::OK, &[checkout()]).await;
    let status = &asked[0].1["status"];
    assert_eq!((&status["run"], &status["phase"]), (&json!(5), &json!("Progressing")));
    assert_eq!(status["waitingOn"]["reason"], "StoreRebuilt");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_hub_does_not_take_is_tried_again_unless_it_has_changed_or_gone() {
    let replica = showing(rollout(&json!({}), &json!({}))).await;
    let objects = [checkout(), Object::Member("m1".to_owned())];
    for (code, tried_again) in [
        (StatusCode::INTERNAL_SERVER_ERROR, &objects[..]),
        (StatusCode::FORBIDDEN, &objects[..]),
        (StatusCode::CONFLICT, &[]),
        (StatusCode::NOT_FOUND, &[]),
    ] {
        let (asked, again) = published(&replica, code, &objects).await;
        assert_eq!((asked.len(), again.as_slice()), (2, tried_again), "{code}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_labelled_with_its_name_and_then_gets_its_status() {
    let replica = showing(rollout(&json!({}), &json!({}))).await;
    let member = [Object::Member("m1".to_owned())];
    let (asked, _) = published(&replica, StatusCode::OK, &member).await;
    assert_eq!(asked[0].1["metadata"]["labels"], json!({MEMBER_LABEL: "m1"}));
    let mut labelled = (**replica.pictures.hub().member("m1").unwrap()).clone();
    labelled.metadata.labels = Some([(MEMBER_LABEL.to_owned(), "m1".to_owned())].into());
    replica.pictures.change_hub(|hub| hub.put(labelled));
    let (asked, _) = published(&replica, StatusCode::OK, &member).await;
    let conditions = asked[0].1["status"]["conditions"].as_array().unwrap().clone();
    let reasons: Vec<&Value> = conditions.iter().map(|condition| &condition["reason"]).collect();
    assert_eq!(reasons, ["NoAgent", "Unknown"]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_44_an_action_about_a_rollout_that_is_not_there_is_refused_with_what_to_do() {
    let replica = showing(rollout(&json!({}), &json!({}))).await;
    let action = action("Abort", &json!({"spec": {"rollout": {"name": "basket", "uid": "gone"}}}));
    replica.pictures.change_hub(|hub| hub.put(action));
    // The hub has no such rollout either: it answers 404 to the question, and to the status.
    let (asked, _) = published(&replica, StatusCode::NOT_FOUND, &[Object::Action("a1".to_owned())]).await;
    assert_eq!(asked[0].0, "GET /apis/rollout.example.com/v1alpha1/clusterscoperollouts/basket");
    let status = &asked[1].1["status"];
    assert_eq!(status["outcome"], "Refused");
    assert!(status["message"].as_str().unwrap().contains("kubectl get csro"), "{status}");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollout_does_not_wait_behind_a_thousand_members() {
    let replica = showing(rollout(&json!({}), &json!({}))).await;
    replica.pictures.change_hub(|hub| hub.fill(Vec::new(), &names(1_000)));
    replica.write(vec![put(keys::EPOCH.to_owned(), &1).unwrap()]).await;
    let mut hub = NotingHub::new(StatusCode::OK);
    hub.hangs_at = Some("/memberclusters/");
    let (pictures, metrics) = (Arc::clone(&replica.pictures), Arc::clone(&replica.metrics));
    tokio::spawn(run(pictures, replica.store.clone(), metrics, hub.client(), replica.stop.clone()));
    let until_asked = async |part: &str| until(part, || hub.take().iter().any(|(line, _)| line.contains(part))).await;
    until_asked("/memberclusters/").await;
    replica.pictures.change_hub(|hub| hub.fill(vec![rollout(&json!({"finalizers": [FINALIZER]}), &json!({}))], &[]));
    until_asked("/checkout/status").await;
    replica.close().await;
}
