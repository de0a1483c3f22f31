//! The stream of a member, line by line, over a real store.

#![allow(clippy::unwrap_used)]

use axum::body::Body;
use axum::http::Request;
use federated_store::Op;
use mutual_tls::Role;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

use super::*;
use crate::mirror::follow;
use crate::records::put;
use crate::test_world::{open as open_world, routes, write};

const EPOCH: i64 = 7;

fn assignment(rollout: &str, epoch: i64, content: &Value) -> Op {
    let mut spec = json!({
        "member": "m1", "rollout": {"name": rollout, "uid": rollout, "run": 1}, "revision": "7a", "intent": "Observe",
        "fence": {"epoch": epoch, "generation": 0}, "deadlineSeconds": 600,
    });
    spec.as_object_mut().unwrap().extend(content.as_object().unwrap().clone());
    put(keys::assignment("m1", rollout), &spec).unwrap()
}

/// A world of this epoch with what is written to its store.
async fn world(folder: &std::path::Path, then: Vec<Op>) -> (Arc<World>, CancellationToken) {
    let (world, stop) = (open_world(folder).await, CancellationToken::new());
    tokio::spawn(follow(Arc::clone(&world), stop.clone()));
    write(&world, [vec![put(keys::EPOCH.to_owned(), &EPOCH).unwrap()], then].concat()).await;
    (world, stop)
}

/// The next line, as the rollout that it is about, or what else it says; none once the stream has ended.
async fn next(lines: &mut Lines) -> Option<String> {
    let line = tokio::time::timeout(Duration::from_secs(20), lines.recv()).await.unwrap()?.unwrap();
    Some(match serde_json::from_slice(&line).unwrap() {
        AssignmentEvent::Assign(assignment) => assignment.spec.rollout.name,
        other => format!("{other:?}"),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_gets_all_it_has_to_do_then_that_it_is_all_then_each_change_once() {
    let folder = tempfile::tempdir().unwrap();
    let old = assignment("old", EPOCH - 1, &json!({}));
    let (world, stop) = world(folder.path(), vec![assignment("a", EPOCH, &json!({})), old]).await;
    let mut lines = open(Arc::clone(&world), Peer::new(Role::Member, "m1"), "m1".to_owned()).await.unwrap();
    assert_eq!([next(&mut lines).await, next(&mut lines).await].map(Option::unwrap), ["a", "Synced"]);
    write(&world, vec![assignment("b", EPOCH, &json!({}))]).await;
    assert_eq!(next(&mut lines).await.unwrap(), "b");
    write(&world, vec![assignment("a", EPOCH, &json!({"intent": "Withdraw"}))]).await;
    assert_eq!(next(&mut lines).await.unwrap(), "a");
    // Without a leader the agent looks for a replica that has one.
    world.cut_off.send_replace(true);
    assert_eq!(next(&mut lines).await, None);
    stop.cancel();
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_49_an_agent_gets_nothing_that_it_is_too_old_for() {
    let folder = tempfile::tempdir().unwrap();
    let info = json!({"agentVersion": "0.1.0", "kubernetesVersion": "v1.30.0", "nodes": 1, "readyNodes": 1,
                      "apiLevel": OLD_API_LEVEL});
    let objects = json!({"manifests": {"hash": "7a", "objects": []}});
    let then = vec![
        put(keys::info("m1"), &info).unwrap(),
        assignment("objects", EPOCH, &objects),
        assignment("images", EPOCH, &json!({})),
    ];
    let (world, stop) = world(folder.path(), then).await;
    let mut lines = open(Arc::clone(&world), Peer::new(Role::Member, "m1"), "m1".to_owned()).await.unwrap();
    assert_eq!(next(&mut lines).await.unwrap(), "images");
    stop.cancel();
    world.store.clone().close().await;
}

/// The level of an agent before there were whole objects.
const OLD_API_LEVEL: i32 = crds::OBJECTS_API_LEVEL - 1;

/// Reports about an assignment of `m1`, as this member; answers whether that was taken, and whether it counts.
async fn report(world: &Arc<World>, member: &str, stands_for: &Value) -> (u16, bool) {
    let status =
        json!({"fence": {"epoch": EPOCH, "generation": 1}, "sequence": 1, "outcome": "Healthy", "message": ""});
    let report =
        json!({"member": member, "rollout": "a", "rolloutUid": "a", "standsFor": stands_for, "status": status});
    let request = Request::post("/v1/reports").header("content-type", "application/json");
    let request = request.body(Body::from(json!({"reports": [report]}).to_string())).unwrap();
    let answer = routes(world, Role::Member, member).oneshot(request).await.unwrap();
    world.catch_up().await;
    (answer.status().as_u16(), world.pictures.mirror().report("m1", "a").is_some())
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_50_only_the_hubs_agent_hears_and_speaks_of_objects_on_the_hub() {
    let folder = tempfile::tempdir().unwrap();
    let stands_for = json!({"member": "m1", "rollout": "a", "name": "a-{{cluster}}"});
    let on_hub = assignment("a", EPOCH, &json!({"standsFor": stands_for}));
    let (world, stop) = world(folder.path(), vec![on_hub]).await;
    let lines = async |member: &str| {
        let peer = Peer::new(Role::Member, member);
        open(Arc::clone(&world), peer, member.to_owned()).await.unwrap()
    };
    let (mut own, mut hub) = (lines("m1").await, lines("hub").await);
    assert_eq!(next(&mut own).await.unwrap(), "Synced");
    assert_eq!([next(&mut hub).await, next(&mut hub).await].map(Option::unwrap), ["a.m1", "Synced"]);
    write(&world, vec![assignment("a", EPOCH, &json!({"standsFor": stands_for, "intent": "Withdraw"}))]).await;
    assert_eq!(next(&mut hub).await.unwrap(), "a.m1");
    assert_eq!(report(&world, "m1", &stands_for).await, (403, false), "the member can't speak for the hub");
    assert_eq!(report(&world, "m1", &Value::Null).await, (204, false), "nor has it the assignment");
    let stranger = json!({"member": "a/b", "rollout": "a", "name": "a-{{cluster}}"});
    assert_eq!(report(&world, "hub", &stranger).await, (422, false), "a name that is no part of a key");
    assert_eq!(report(&world, "hub", &stands_for).await, (204, true));
    stop.cancel();
    world.store.clone().close().await;
}
