#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{Method, Request, StatusCode, header};
use crds::{Report, Reports, RolloutAssignmentStatus, Upload};
use mutual_tls::Role;
use rollout_core::Reachability;
use serde::Serialize;
use serde_json::json;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

use super::*;
use crate::mirror;
use crate::test_world::{open, routes, write};

/// The store's epoch: some time in 2026.
const EPOCH: i64 = 1_767_225_600;

/// A store of this epoch that has told each of these members something about rollout "r" of uid "u".
async fn fleet(folder: &Path, members: &[&str]) -> Arc<World> {
    let world = open(folder).await;
    let mut then = vec![put(keys::EPOCH.to_owned(), &EPOCH).unwrap()];
    for member in members {
        let spec = json!({
            "member": member, "rollout": {"name": "r", "uid": "u", "run": 1}, "revision": "7a", "intent": "Observe",
            "fence": {"epoch": EPOCH, "generation": 0}, "deadlineSeconds": 600,
        });
        then.push(put(keys::assignment(member, "r"), &spec).unwrap());
        world.pictures.change_hub(|hub| hub.add_member(member));
    }
    tokio::spawn(mirror::follow(Arc::clone(&world), CancellationToken::new()));
    write(&world, then).await;
    world
}

async fn post<T: Serialize>(world: &Arc<World>, member: &str, path: &str, body: &T) -> StatusCode {
    let request = Request::builder().method(Method::POST).uri(path).header(header::CONTENT_TYPE, "application/json");
    let request = request.body(Body::from(serde_json::to_vec(body).unwrap())).unwrap();
    let status = routes(world, Role::Member, member).oneshot(request).await.unwrap().status();
    world.catch_up().await;
    status
}

/// The member reports about a rollout of this uid, under this fence.
async fn report(world: &Arc<World>, member: &str, uid: &str, fence: (i64, i64)) -> StatusCode {
    let fence = Fence { epoch: fence.0, generation: fence.1 };
    let status = RolloutAssignmentStatus { fence, ..RolloutAssignmentStatus::default() };
    let (member, rollout, rollout_uid) = (member.to_owned(), "r".to_owned(), uid.to_owned());
    let report = Report { member: member.clone(), rollout, rollout_uid, run: 1, stands_for: None, status };
    post(world, &member, "/v1/reports", &Reports { reports: vec![report] }).await
}

fn is_told(world: &World, member: &str) -> bool {
    let facts = world.pictures.member_facts();
    facts[member].uploaded && facts[member].reachable != Reachability::Unreachable
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_about_what_was_never_assigned_says_nothing_of_the_store() {
    let folder = tempfile::tempdir().unwrap();
    let world = fleet(folder.path(), &["m1"]).await;
    assert_eq!(report(&world, "m1", "made up", (EPOCH + 7, 1)).await, StatusCode::NO_CONTENT);
    assert_eq!((world.pictures.told_epoch(EPOCH), is_told(&world, "m1")), (None, true));
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_41_an_epoch_that_can_not_be_is_refused_with_the_members_name() {
    let folder = tempfile::tempdir().unwrap();
    let world = fleet(folder.path(), &["m1"]).await;
    assert_eq!(report(&world, "m1", "u", (i64::MAX, 1)).await, StatusCode::UNPROCESSABLE_ENTITY);
    let seen = Fence { epoch: i64::MAX, generation: 1 };
    let upload = Upload { member: "m1".to_owned(), seen, assignments: Vec::new(), complete: true };
    assert_eq!(post(&world, "m1", "/v1/uploads", &upload).await, StatusCode::UNPROCESSABLE_ENTITY);
    let figures = world.metrics.encode().unwrap();
    assert!(figures.contains("rollout_controller_epochs_refused_total{member=\"m1\"} 2"), "{figures}");
    assert_eq!((world.pictures.told_epoch(EPOCH), is_told(&world, "m1")), (None, true));
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_41_one_members_word_stops_that_member_and_a_second_ones_all() {
    let folder = tempfile::tempdir().unwrap();
    let world = fleet(folder.path(), &["m1", "m2", "m3"]).await;
    for generation in [1_000_000, 1_000_001] {
        assert_eq!(report(&world, "m1", "u", (EPOCH + 9, generation)).await, StatusCode::NO_CONTENT);
    }
    assert_eq!(world.pictures.told_epoch(EPOCH), None, "one that says it twice is one");
    assert_eq!(["m1", "m2", "m3"].map(|member| is_told(&world, member)), [false, true, true]);
    report(&world, "m2", "u", (EPOCH, 1_000_000)).await;
    assert_eq!(world.pictures.told_epoch(EPOCH), Some(EPOCH), "no epoch that one alone tells of");
    write(&world, vec![put(keys::EPOCH.to_owned(), &(EPOCH + 1)).unwrap()]).await;
    assert_eq!(world.pictures.told_epoch(EPOCH + 1), None, "a new epoch answers both");
    assert!(is_told(&world, "m1"));
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_member_of_a_hub_needs_no_second_one() {
    let folder = tempfile::tempdir().unwrap();
    let world = fleet(folder.path(), &["m1"]).await;
    report(&world, "m1", "u", (EPOCH, 1_000_000)).await;
    assert_eq!(world.pictures.told_epoch(EPOCH), Some(EPOCH));
    world.store.clone().close().await;
}
