use std::convert::Infallible;

use axum::http::{Request as HttpRequest, Response};
use kube::client::Body;
use serde_json::json;

use super::*;
use crate::test_world::unread_pictures;

/// A rollout with this among its manifests, as JSON.
fn rollout(name: &str, manifest: &str) -> String {
    let metadata = json!({"name": name, "uid": format!("uid-{name}"), "resourceVersion": "5", "generation": 1});
    let strategy = r#""rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}]}}"#;
    format!(r#"{{"metadata": {metadata}, "spec": {{"targetClusters": ["m"], {strategy}, "manifests": [{manifest}]}}}}"#)
}

fn good(name: &str) -> String {
    let metadata = json!({"namespace": "shop", "name": "c"});
    rollout(name, &json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}).to_string())
}

/// More levels than a reader of JSON takes, and the API server stores.
fn deep(name: &str) -> String {
    rollout(name, &format!("{}1{}", "{\"a\":".repeat(500), "}".repeat(500)))
}

/// An API server that has these rollouts, and nothing else.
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

fn is_valid(pictures: &Pictures, name: &str) -> Option<bool> {
    let hub = pictures.hub();
    Some(hub.rollout(name)?.desired().rollout().is_some())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_that_can_not_be_read_hides_no_other_one_of_its_list() {
    let pictures = unread_pictures();
    let hub = Hub { pictures: &pictures, client: api_server(&[good("first"), deep("deep"), good("last")]) };
    let versions = hub.list_all().await.unwrap();
    assert_eq!(versions, ["9", "9", "9"]);
    assert!(pictures.hub().is_complete(), "a new controller becomes ready");
    let valid = ["first", "deep", "last"].map(|name| is_valid(&pictures, name));
    assert_eq!(valid, [Some(true), Some(false), Some(true)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_about_an_object_that_can_not_be_read_does_not_end_the_watch() {
    let pictures = unread_pictures();
    let hub = Hub { pictures: &pictures, client: api_server(&[]) };
    let take_up = |kind: &str, object: String| {
        let event = format!(r#"{{"type": "{kind}", "object": {object}}}"#);
        hub.take_up::<HubRollout>(serde_json::from_str(&event).unwrap(), "1".to_owned()).unwrap()
    };
    take_up("ADDED", good("r"));
    assert_eq!(is_valid(&pictures, "r"), Some(true));
    assert_eq!(take_up("MODIFIED", deep("r")), "5", "the version reached");
    assert_eq!(is_valid(&pictures, "r"), Some(false));
    take_up("DELETED", deep("r"));
    assert_eq!((is_valid(&pictures, "r"), pictures.hub().has_ended("uid-r")), (None, true));
}
