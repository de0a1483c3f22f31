//! Tests for rendering stored manifests.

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
        overrides: vec![replace_override("/data/color"), replace_override("/no/such")],
        ..Content::Manifests(Manifests::of(&manifests)).into()
    };
    FullPayload { payload, manifests }
}

fn key() -> String {
    keys::payload("u", &Revision("7a".into()))
}

/// Returns the manifests that an agent fetches.
async fn sent_manifests(replica: &TestReplica, overrides: &[i32]) -> Result<Vec<Manifest>, ReadError> {
    let bundle = replica.payloads.render_bundle("u", &Revision("7a".into()), "", overrides).await?;
    Ok(bundle.iter().flat_map(ManifestBundle::manifests).map(Result::unwrap).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn manifests_get_member_overrides() {
    let replica = TestReplica::open().await;
    replica.put(key(), &full_payload()).await;
    assert_eq!(sent_manifests(&replica, &[0]).await.unwrap(), objects("blue"));
    assert_eq!(sent_manifests(&replica, &[]).await.unwrap(), objects("red"));
    assert_eq!(sent_manifests(&replica, &[1]).await.unwrap(), [], "manifests must not be sent without their override");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_manifests_are_sent_once_restored() {
    let replica = TestReplica::open().await;
    assert_eq!(sent_manifests(&replica, &[]).await.unwrap(), []);
    replica.put(key(), &full_payload().payload).await;
    assert_eq!(sent_manifests(&replica, &[]).await.unwrap(), []);
    replica.put(key(), &full_payload()).await;
    assert_eq!(sent_manifests(&replica, &[]).await.unwrap(), objects("red"));
    replica.close().await;
    assert_eq!(sent_manifests(&replica, &[]).await.unwrap(), objects("red"), "a wave reads the store once");
}

#[tokio::test(flavor = "multi_thread")]
async fn store_read_error_is_not_treated_as_lost_manifests() {
    let replica = TestReplica::open().await;
    replica.close().await;
    assert!(sent_manifests(&replica, &[]).await.is_err());
}
