//! Whole objects on their way from the store into an assignment.

use crds::{Content, Manifest, Manifests, Payload};
use serde_json::json;

use super::*;
use crate::test_objects::config_map;
use crate::test_replica::Replica;

fn objects(colour: &str) -> Vec<Manifest> {
    vec![Manifest(config_map(colour))]
}

/// A red object, with an override that makes it blue and one that can't be applied.
fn full() -> FullPayload {
    let replacing = |path: &str| {
        let one = json!({"clusterSelector": {}, "target": {"kind": "ConfigMap", "namespace": "shop", "name": "theme"},
                         "jsonPatch": [{"op": "replace", "path": path, "value": "blue"}]});
        serde_json::from_value(one).unwrap()
    };
    let manifests = objects("red");
    let payload = Payload {
        content: Content::Manifests(Manifests::of(&manifests)),
        overrides: vec![replacing("/data/colour"), replacing("/no/such")],
        health_check_exprs: Vec::new(),
    };
    FullPayload { payload, manifests }
}

fn key() -> String {
    keys::payload("u", &Revision("7a".to_owned()))
}

/// The objects with which an assignment is sent.
async fn sent(replica: &Replica, intent: &str, overrides: &[i32]) -> Result<Vec<Manifest>, ReadError> {
    let spec = json!({
        "member": "m1", "rollout": {"name": "checkout", "uid": "u", "run": 1}, "revision": "7a", "intent": intent,
        "fence": {"epoch": 7, "generation": 1}, "deadlineSeconds": 600,
        "manifests": {"hash": "7a", "overrides": overrides},
    });
    let mut assignment = crate::mirror::assignment("checkout", serde_json::from_value(spec).unwrap());
    replica.payloads.fill(&mut assignment).await?;
    Ok(assignment.spec.manifests.unwrap().objects)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_gets_the_objects_with_just_its_overrides_and_only_on_the_way_forward() {
    let replica = Replica::open().await;
    replica.put(key(), &full()).await;
    assert_eq!(sent(&replica, "Apply", &[0]).await.unwrap(), objects("blue"));
    assert_eq!(sent(&replica, "Observe", &[]).await.unwrap(), objects("red"));
    assert_eq!(sent(&replica, "Apply", &[1]).await.unwrap(), [], "not the objects without their override");
    for intent in ["Return", "Withdraw"] {
        assert_eq!(sent(&replica, intent, &[]).await.unwrap(), [], "{intent}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_that_were_lost_are_sent_as_soon_as_they_are_known_again() {
    let replica = Replica::open().await;
    assert_eq!(sent(&replica, "Apply", &[]).await.unwrap(), []);
    replica.put(key(), &full().payload).await;
    assert_eq!(sent(&replica, "Apply", &[]).await.unwrap(), []);
    replica.put(key(), &full()).await;
    assert_eq!(sent(&replica, "Apply", &[]).await.unwrap(), objects("red"));
    replica.close().await;
    assert_eq!(sent(&replica, "Apply", &[]).await.unwrap(), objects("red"), "a wave reads the store once");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_can_not_be_read_is_not_taken_for_one_that_lost_the_objects() {
    let replica = Replica::open().await;
    replica.close().await;
    assert!(sent(&replica, "Apply", &[]).await.is_err());
}
