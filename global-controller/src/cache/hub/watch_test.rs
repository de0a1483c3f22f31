use std::convert::Infallible;

use axum::http::{Request as HttpRequest, Response};
use kube::client::Body;
use serde_json::json;

use super::*;
use crate::cache::Caches;
use crate::testing::environment::unsynced_caches;

/// Returns the JSON of a rollout with the given manifest.
fn rollout(name: &str, manifest: &str) -> String {
    let metadata = json!({"name": name, "uid": format!("uid-{name}"), "resourceVersion": "5", "generation": 1});
    let strategy = r#""rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}]}}"#;
    format!(r#"{{"metadata": {metadata}, "spec": {{"targetClusters": ["m"], {strategy}, "manifests": [{manifest}]}}}}"#)
}

fn valid_rollout(name: &str) -> String {
    let metadata = json!({"namespace": "shop", "name": "c"});
    rollout(name, &json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}).to_string())
}

/// Returns a rollout that the API server stores but that is nested too deeply to parse.
fn deeply_nested_rollout(name: &str) -> String {
    rollout(name, &format!("{}1{}", "{\"a\":".repeat(500), "}".repeat(500)))
}

/// Returns a fake API server that has only these rollouts.
fn api_server(rollouts: &[String]) -> Client {
    let rollouts = rollouts.join(",");
    let service = tower::service_fn(move |request: HttpRequest<Body>| {
        let items = if request.uri().path().ends_with("/clusterscoperollouts") { rollouts.as_str() } else { "" };
        let kinds = r#""apiVersion": "rollout.example.com/v1alpha1", "kind": "List""#;
        let list = format!(r#"{{{kinds}, "metadata": {{"resourceVersion": "9"}}, "items": [{items}]}}"#);
        async move { Ok::<_, Infallible>(Response::new(Body::from(list.into_bytes()))) }
    });
    Client::new(service, "default")
}

fn is_valid(caches: &Caches, name: &str) -> Option<bool> {
    let hub = caches.hub.read();
    Some(hub.rollout(name)?.validated().desired().rollout().is_some())
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_object_does_not_fail_list() {
    let caches = unsynced_caches();
    let hub = HubWatcher {
        hub: &caches.hub,
        incidents: &caches.incidents,
        client: api_server(&[valid_rollout("first"), deeply_nested_rollout("deep"), valid_rollout("last")]),
    };
    let versions = hub.list_all(PAGE_SIZE).await.unwrap();
    assert_eq!(versions, ["9"; 6]);
    assert!(caches.hub.read().is_complete(), "a new controller becomes ready");
    let valid = ["first", "deep", "last"].map(|name| is_valid(&caches, name));
    assert_eq!(valid, [Some(true), Some(false), Some(true)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_object_does_not_end_watch() {
    let caches = unsynced_caches();
    let hub = HubWatcher { hub: &caches.hub, incidents: &caches.incidents, client: api_server(&[]) };
    let apply_event = async |kind: &str, object: String| {
        let event = format!(r#"{{"type": "{kind}", "object": {object}}}"#);
        hub.apply_event::<HubRollout>(serde_json::from_str(&event).unwrap(), "1".to_owned()).await.unwrap()
    };
    apply_event("ADDED", valid_rollout("r")).await;
    assert_eq!(is_valid(&caches, "r"), Some(true));
    assert_eq!(apply_event("MODIFIED", deeply_nested_rollout("r")).await, "5", "the new resource version");
    assert_eq!(is_valid(&caches, "r"), Some(false));
    apply_event("DELETED", deeply_nested_rollout("r")).await;
    assert_eq!((is_valid(&caches, "r"), caches.hub.read().was_deleted("uid-r")), (None, true));
}
