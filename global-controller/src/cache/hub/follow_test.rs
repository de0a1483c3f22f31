//! Tests for listing and watching a hub with pagination, errors, expired watches and restores.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Mutex;

use axum::http::{Request as HttpRequest, Response};
use kube::client::Body;
use serde_json::{Value, json};

use super::*;
use crate::cache::Caches;
use crate::testing::environment::{unsynced_caches, wait_until};

/// The query strings of the requests for members.
type Queries = Arc<Mutex<Vec<String>>>;

/// Returns a fake API server that serves `responses` in order to requests for members. A response with a `code` is an
/// error, and `null` hangs forever. Other kinds have empty lists, and their watches hang.
fn api_server(responses: Vec<Value>) -> (Client, Queries) {
    let (mut responses, queries) = (VecDeque::from(responses), Queries::default());
    let recorded = Arc::clone(&queries);
    let service = tower::service_fn(move |request: HttpRequest<Body>| {
        let query = request.uri().query().unwrap_or_default();
        let response = if request.uri().path().ends_with("/memberclusters") {
            recorded.lock().unwrap().push(query.to_owned());
            responses.pop_front()
        } else {
            (!query.contains("watch=true")).then(|| page(&[], ""))
        };
        async move {
            let Some(response) = response.filter(|response| !response.is_null()) else {
                return std::future::pending().await;
            };
            let code = u16::try_from(response["code"].as_u64().unwrap_or(200)).unwrap();
            // An API server writes an event's type first, but `json!` sorts keys.
            let event =
                response.get("type").map(|kind| format!(r#"{{"type": {kind}, "object": {}}}"#, response["object"]));
            let body = Body::from(event.unwrap_or_else(|| response.to_string()).into_bytes());
            Ok::<_, Infallible>(Response::builder().status(code).body(body).unwrap())
        }
    });
    (Client::new(service, "default"), queries)
}

fn member(name: &str) -> Value {
    json!({"metadata": {"name": name, "uid": name, "resourceVersion": "10"}, "spec": {}})
}

fn page(items: &[Value], next: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "List", "metadata": {"resourceVersion": "9", "continue": next}, "items": items})
}

fn error_status(code: u16) -> Value {
    json!({"kind": "Status", "status": "Failure", "code": code, "reason": "Rejected", "message": "no"})
}

fn bookmark(version: &str) -> Value {
    json!({"type": "BOOKMARK", "object": {"apiVersion": "v1", "kind": "K", "metadata": {"resourceVersion": version}}})
}

fn members(caches: &Caches) -> Vec<String> {
    caches.hub.read().members().map(|(name, _)| name.clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_38_list_uses_quorum_read_and_all_pages() {
    let caches = unsynced_caches();
    let (client, queries) = api_server(vec![page(&[member("a")], "two"), page(&[], "three"), page(&[member("b")], "")]);
    HubWatcher { hub: &caches.hub, incidents: &caches.incidents, client }.list_all(PAGE_SIZE).await.unwrap();
    assert_eq!(members(&caches), ["a", "b"]);
    let queries = queries.lock().unwrap().join(" ");
    assert!(queries.contains("continue=three") && !queries.contains("resourceVersion"), "{queries}");
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_list_keeps_cache_and_blocks_new_leader() {
    let caches = unsynced_caches();
    let rollout =
        json!({"metadata": {"name": "r", "uid": "u"}, "spec": {"rolloutStrategy": {"canary": {"steps": []}}}});
    caches.hub.update(|hub| hub.populate(vec![serde_json::from_value(rollout).unwrap()], &["z".to_owned()]));
    caches.begin_term();
    let (client, _) = api_server(vec![page(&[member("a")], "two"), error_status(410)]);
    HubWatcher { hub: &caches.hub, incidents: &caches.incidents, client }.list_all(PAGE_SIZE).await.unwrap_err();
    assert_eq!(members(&caches), ["z"]);
    assert!(caches.hub.read().rollout("r").is_some());
    assert!(!caches.hub.read().is_fresh(Instant::now()));
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_43_watch_resumes_until_resource_version_decreases() {
    let caches = unsynced_caches();
    let added = json!({"type": "ADDED", "object": member("a")});
    let (client, queries) = api_server(vec![added, bookmark("99"), bookmark("100"), bookmark("100"), bookmark("20")]);
    let error = HubWatcher { hub: &caches.hub, incidents: &caches.incidents, client }
        .watch::<MemberCluster>("9".to_owned())
        .await;
    assert_eq!(error.to_string(), "the hub's resourceVersion decreased from 100 to 20");
    let queries = queries.lock().unwrap().join("&");
    let versions: Vec<_> = queries.split('&').filter_map(|pair| pair.strip_prefix("resourceVersion=")).collect();
    assert_eq!(versions, ["9", "10", "99", "100", "100"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_40_error_is_not_contact_and_recovery_resyncs_once() {
    let caches = unsynced_caches();
    caches.hub.update(|hub| {
        hub.populate(Vec::new(), &[]);
        hub.members_contact.last_seen = Some(Instant::now() - crate::cache::hub::STALE_AFTER);
        Vec::new()
    });
    let mut changes = caches.bus.subscribe(|_| true);
    changes.take_dirty();
    for (response, is_fresh, resyncs) in
        [(error_status(403), false, false), (bookmark("9"), true, true), (bookmark("9"), true, false)]
    {
        let hub = HubWatcher { hub: &caches.hub, incidents: &caches.incidents, client: api_server(vec![response]).0 };
        assert_eq!(hub.watch_once::<MemberCluster>("9").await.is_ok(), is_fresh);
        assert_eq!((caches.hub.read().is_fresh(Instant::now()), changes.take_dirty().everything), (is_fresh, resyncs));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_watch_triggers_relist() {
    let (caches, failures) = (unsynced_caches(), Counter::default());
    let expired = json!({"type": "ERROR", "object": error_status(410)});
    let (client, _) = api_server(vec![page(&[member("old")], ""), expired, page(&[member("new")], "")]);
    tokio::spawn(run(Arc::clone(&caches.hub), Arc::clone(&caches.incidents), client, Counter::clone(&failures)));
    wait_until("the second list", || members(&caches) == ["new"]).await;
    assert_eq!(failures.get(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_38_new_leader_relists_without_waiting_for_hung_watch() {
    let (caches, failures) = (unsynced_caches(), Counter::default());
    let (client, queries) = api_server(vec![page(&[member("old")], ""), Value::Null, page(&[member("new")], "")]);
    tokio::spawn(run(Arc::clone(&caches.hub), Arc::clone(&caches.incidents), client, Counter::clone(&failures)));
    wait_until("the watch", || queries.lock().unwrap().len() == 2).await;
    caches.begin_term();
    wait_until("a fresh cache", || caches.hub.read().is_fresh(Instant::now())).await;
    assert_eq!(members(&caches), ["new"]);
    assert_eq!(failures.get(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_object_alert_ends_when_relist_shows_object_fixed_or_deleted() {
    let caches = unsynced_caches();
    let unreadable = ["deleted", "fixed", "stays"].map(|name| json!({"metadata": member(name)["metadata"], "spec": 7}));
    let (client, _) =
        api_server(vec![page(&unreadable, ""), page(&unreadable[2..], "two"), page(&[member("fixed")], "")]);
    let hub = HubWatcher { hub: &caches.hub, incidents: &caches.incidents, client };
    let alerted = || caches.incidents.alerts().iter().map(|alert| alert.labels["name"].clone()).collect::<Vec<_>>();
    hub.list_all(PAGE_SIZE).await.unwrap();
    assert_eq!(alerted(), ["deleted", "fixed", "stays"]);
    hub.list_all(PAGE_SIZE).await.unwrap();
    hub.list::<RolloutAction>(PAGE_SIZE).await.unwrap();
    assert_eq!(alerted(), ["stays"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_38_new_leader_abandons_the_list_that_it_began_as_a_follower() {
    let caches = unsynced_caches();
    let (client, queries) = api_server(vec![Value::Null, page(&[member("new")], "")]);
    let failures = Counter::default();
    tokio::spawn(run(Arc::clone(&caches.hub), Arc::clone(&caches.incidents), client, Counter::clone(&failures)));
    wait_until("the list", || queries.lock().unwrap().len() == 1).await;
    assert!(!*caches.hub.has_tried_list.borrow());
    caches.begin_term();
    wait_until("the end of a list", || *caches.hub.has_tried_list.borrow()).await;
    assert_eq!((members(&caches), failures.get()), (vec!["new".to_owned()], 0));
}
