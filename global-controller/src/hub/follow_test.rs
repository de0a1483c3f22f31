//! Lists and watches of a hub that pages, refuses, forgets and goes back.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Mutex;

use axum::http::{Request as HttpRequest, Response};
use kube::client::Body;
use serde_json::{Value, json};

use super::*;
use crate::test_world::{unread_pictures, until};

/// The query strings of the requests about members.
type Queries = Arc<Mutex<Vec<String>>>;

/// An API server with these answers to requests about members, one after the other; a `code` makes one a refusal, and
/// `null` is never answered. Other kinds have empty lists, and no watch of them is answered.
fn api_server(answers: Vec<Value>) -> (Client, Queries) {
    let (mut answers, queries) = (VecDeque::from(answers), Queries::default());
    let noted = Arc::clone(&queries);
    let service = tower::service_fn(move |request: HttpRequest<Body>| {
        let query = request.uri().query().unwrap_or_default();
        let answer = if request.uri().path().ends_with("/memberclusters") {
            noted.lock().unwrap().push(query.to_owned());
            answers.pop_front()
        } else {
            (!query.contains("watch=true")).then(|| page(&[], ""))
        };
        async move {
            let Some(answer) = answer.filter(|answer| !answer.is_null()) else { return std::future::pending().await };
            let code = u16::try_from(answer["code"].as_u64().unwrap_or(200)).unwrap();
            // An API server writes an event's type first; `json!` sorts its keys.
            let event = answer.get("type").map(|kind| format!(r#"{{"type": {kind}, "object": {}}}"#, answer["object"]));
            let body = Body::from(event.unwrap_or_else(|| answer.to_string()).into_bytes());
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

fn refusal(code: u16) -> Value {
    json!({"kind": "Status", "status": "Failure", "code": code, "reason": "Refused", "message": "no"})
}

fn bookmark(version: &str) -> Value {
    json!({"type": "BOOKMARK", "object": {"apiVersion": "v1", "kind": "K", "metadata": {"resourceVersion": version}}})
}

fn members(pictures: &Pictures) -> Vec<String> {
    pictures.hub().members().map(|(name, _)| name.clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_38_a_list_is_read_from_a_quorum_and_to_its_last_page() {
    let pictures = unread_pictures();
    let (client, queries) = api_server(vec![page(&[member("a")], "two"), page(&[], "three"), page(&[member("b")], "")]);
    Hub { pictures: &pictures, client }.list_all().await.unwrap();
    assert_eq!(members(&pictures), ["a", "b"]);
    let queries = queries.lock().unwrap().join(" ");
    assert!(queries.contains("continue=three") && !queries.contains("resourceVersion"), "{queries}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_that_breaks_off_deletes_nothing_of_any_kind_and_lets_no_new_leader_go_on() {
    let pictures = unread_pictures();
    let rollout =
        json!({"metadata": {"name": "r", "uid": "u"}, "spec": {"rolloutStrategy": {"canary": {"steps": []}}}});
    pictures.change_hub(|hub| hub.fill(vec![serde_json::from_value(rollout).unwrap()], &["z".to_owned()]));
    pictures.begin_term();
    let (client, _) = api_server(vec![page(&[member("a")], "two"), refusal(410)]);
    Hub { pictures: &pictures, client }.list_all().await.unwrap_err();
    assert_eq!(members(&pictures), ["z"]);
    assert!(pictures.hub().rollout("r").is_some());
    assert!(!pictures.hub().is_fresh(Instant::now()));
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_43_a_watch_goes_on_from_where_it_was_until_the_hub_goes_back() {
    let pictures = unread_pictures();
    let added = json!({"type": "ADDED", "object": member("a")});
    let (client, queries) = api_server(vec![added, bookmark("99"), bookmark("100"), bookmark("100"), bookmark("20")]);
    let error = Hub { pictures: &pictures, client }.watch::<MemberCluster>("9".to_owned()).await;
    assert_eq!(error.to_string(), "the hub went back from version 100 to 20");
    let queries = queries.lock().unwrap().join("&");
    let versions: Vec<_> = queries.split('&').filter_map(|pair| pair.strip_prefix("resourceVersion=")).collect();
    assert_eq!(versions, ["9", "10", "99", "100", "100"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_40_a_refusal_is_no_sign_of_life_and_an_answer_after_silence_wakes_all_rollouts_once() {
    let pictures = unread_pictures();
    pictures.change_hub(|hub| {
        hub.fill(Vec::new(), &[]);
        hub.members_heard.at = Some(Instant::now() - crate::hub::FRESH_FOR);
        Vec::new()
    });
    let mut changes = pictures.bus.subscribe();
    changes.take_dirty();
    for (answer, fresh, wakes) in
        [(refusal(403), false, false), (bookmark("9"), true, true), (bookmark("9"), true, false)]
    {
        let hub = Hub { pictures: &pictures, client: api_server(vec![answer]).0 };
        assert_eq!(hub.watch_once::<MemberCluster>("9").await.is_ok(), fresh);
        assert_eq!((pictures.hub().is_fresh(Instant::now()), changes.take_dirty().everything), (fresh, wakes));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_that_has_expired_is_followed_by_a_list_which_shows_what_was_missed() {
    let (pictures, failures) = (unread_pictures(), Counter::default());
    let expired = json!({"type": "ERROR", "object": refusal(410)});
    let (client, _) = api_server(vec![page(&[member("old")], ""), expired, page(&[member("new")], "")]);
    tokio::spawn(run(Arc::clone(&pictures), client, Counter::clone(&failures)));
    until("the second list", || members(&pictures) == ["new"]).await;
    assert_eq!(failures.get(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_38_a_new_leader_lists_afresh_without_waiting_for_a_watch_that_hangs() {
    let (pictures, failures) = (unread_pictures(), Counter::default());
    let (client, queries) = api_server(vec![page(&[member("old")], ""), Value::Null, page(&[member("new")], "")]);
    tokio::spawn(run(Arc::clone(&pictures), client, Counter::clone(&failures)));
    until("the watch", || queries.lock().unwrap().len() == 2).await;
    pictures.begin_term();
    until("a fresh picture", || pictures.hub().is_fresh(Instant::now())).await;
    assert_eq!(members(&pictures), ["new"]);
    assert_eq!(failures.get(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_alert_about_an_unreadable_object_ends_when_it_is_mended_or_was_deleted_unwatched() {
    let pictures = unread_pictures();
    let unreadable =
        ["deleted", "mended", "stays"].map(|name| json!({"metadata": member(name)["metadata"], "spec": 7}));
    let (client, _) =
        api_server(vec![page(&unreadable, ""), page(&unreadable[2..], "two"), page(&[member("mended")], "")]);
    let hub = Hub { pictures: &pictures, client };
    let alerted = || pictures.incidents.alerts().iter().map(|one| one.labels["name"].clone()).collect::<Vec<_>>();
    hub.list_all().await.unwrap();
    assert_eq!(alerted(), ["deleted", "mended", "stays"]);
    hub.list_all().await.unwrap();
    hub.list::<RolloutAction>().await.unwrap();
    assert_eq!(alerted(), ["stays"]);
}
