//! Tests for adding stored manifests to assignments.

use crds::{Content, Manifest, Manifests, Payload};
use serde_json::json;

use super::*;
use crate::testing::objects::config_map;
use crate::testing::replica::TestReplica;

fn objects(color: &str) -> Vec<Manifest> {
    vec![Manifest(config_map(color))]
}

/// Returns a payload with a red object, one override that makes it blue and one that cannot be applied.
fn full_payload() -> FullPayload {
    let replace_override = |path: &str| {
        let value = json!({"clusterSelector": {}, "target": {"kind": "ConfigMap", "namespace": "shop", "name": "theme"},
                         "jsonPatch": [{"op": "replace", "path": path, "value": "blue"}]});
        serde_json::from_value(value).unwrap()
    };
    let manifests = objects("red");
    let payload = Payload {
        content: Content::Manifests(Manifests::of(&manifests)),
        overrides: vec![replace_override("/data/color"), replace_override("/no/such")],
        health_check_exprs: Vec::new(),
        substitute: [].into(),
    };
    FullPayload { payload, manifests }
}

fn key() -> String {
    keys::payload("u", &Revision("7a".into()))
}

/// Returns the manifests that an assignment is sent with.
async fn sent_manifests(replica: &TestReplica, intent: &str, overrides: &[i32]) -> Result<Vec<Manifest>, ReadError> {
    let spec = json!({
        "member": "m1", "rollout": {"name": "checkout", "uid": "u", "run": 1}, "revision": "7a", "intent": intent,
        "fence": {"epoch": 7, "generation": 1}, "deadlineSeconds": 600,
        "manifests": {"hash": "7a", "overrides": overrides},
    });
    let assignment = crds::RolloutAssignment::new("checkout", serde_json::from_value(spec).unwrap());
    let parts = replica.payloads.insert_manifests(&assignment.spec, crate::delivery::encode(&assignment)).await?;
    let assignment: crds::RolloutAssignment = serde_json::from_slice(&parts.concat()).unwrap();
    Ok(assignment.spec.manifests.unwrap().into_inner().objects)
}

#[tokio::test(flavor = "multi_thread")]
async fn manifests_get_member_overrides_and_are_omitted_on_rollback() {
    let replica = TestReplica::open().await;
    replica.put(key(), &full_payload()).await;
    assert_eq!(sent_manifests(&replica, "Apply", &[0]).await.unwrap(), objects("blue"));
    assert_eq!(sent_manifests(&replica, "Observe", &[]).await.unwrap(), objects("red"));
    assert_eq!(
        sent_manifests(&replica, "Apply", &[1]).await.unwrap(),
        [],
        "manifests must not be sent without their override"
    );
    for intent in ["Rollback", "Withdraw"] {
        assert_eq!(sent_manifests(&replica, intent, &[]).await.unwrap(), [], "{intent}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_manifests_are_sent_once_restored() {
    let replica = TestReplica::open().await;
    assert_eq!(sent_manifests(&replica, "Apply", &[]).await.unwrap(), []);
    replica.put(key(), &full_payload().payload).await;
    assert_eq!(sent_manifests(&replica, "Apply", &[]).await.unwrap(), []);
    replica.put(key(), &full_payload()).await;
    assert_eq!(sent_manifests(&replica, "Apply", &[]).await.unwrap(), objects("red"));
    replica.close().await;
    assert_eq!(sent_manifests(&replica, "Apply", &[]).await.unwrap(), objects("red"), "a wave reads the store once");
}

#[tokio::test(flavor = "multi_thread")]
async fn store_read_error_is_not_treated_as_lost_manifests() {
    let replica = TestReplica::open().await;
    replica.close().await;
    assert!(sent_manifests(&replica, "Apply", &[]).await.is_err());
}
