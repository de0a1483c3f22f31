//! Tests for the publisher: which objects it writes, when it retries and when it removes the finalizer.

use axum::http::StatusCode;
use crds::FINALIZER;
use serde_json::json;

use super::*;
use crate::cache::hub::HubRollout;
use crate::common::keys;
use crate::testing::environment::with_timeout;
use crate::testing::hub::FakeHub;
use crate::testing::objects::{action, checkout, merge};
use crate::testing::replica::TestReplica;

pub(super) fn publisher<'a>(replica: &'a TestReplica, hub: &FakeHub) -> Publisher<'a> {
    Publisher::new(&replica.caches, &replica.metrics, hub.client())
}

impl Publisher<'_> {
    /// Writes the objects and waits for all writes to finish.
    pub(super) async fn publish(&mut self, objects: BTreeSet<ObjectKey>) {
        for object in objects {
            self.start_write(object);
        }
        while let Some((object, size, result)) = self.writes.next().await {
            self.finish_write(object, size, result);
        }
    }
}

fn rollout() -> ObjectKey {
    ObjectKey::Rollout("u".to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_select_affected_objects_per_lane() {
    let replica = TestReplica::open().await;
    replica.set_rollouts(vec![checkout(&json!({}))]);
    replica.caches.hub.update(|hub| hub.put(action("Abort", &json!({}))));
    let claims = replica.caches.hub.read().rollout("checkout").unwrap().targets().into_iter().collect();
    let mut publisher = publisher(&replica, &FakeHub::new(StatusCode::OK));
    let member = |name: &str| ObjectKey::Member(name.to_owned());
    let with_action = vec![rollout(), ObjectKey::Action("a1".to_owned())];
    for (dirty, expected) in [
        (DirtySet { members: ["m2".to_owned()].into(), ..DirtySet::default() }, [vec![rollout()], vec![member("m2")]]),
        (DirtySet { claims, ..DirtySet::default() }, [vec![rollout()], vec![]]),
        (DirtySet { rollouts: ["u".to_owned()].into(), ..DirtySet::default() }, [with_action.clone(), vec![]]),
        (DirtySet { leader: true, ..DirtySet::default() }, [with_action, vec![member("m1"), member("m2")]]),
    ] {
        publisher.pacer = Pacer::default();
        let found = [Lane::Rollouts, Lane::Members]
            .map(|lane| publisher.affected_objects(lane, dirty.clone(), false, Instant::now()));
        assert_eq!(found, expected.map(BTreeSet::from_iter), "{dirty:?}");
    }
    drop(publisher);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_write_is_retried_with_exponential_backoff() {
    let replica = TestReplica::open().await;
    replica.set_rollouts(vec![checkout(&json!({}))]);
    let mut publisher = publisher(&replica, &FakeHub::new(StatusCode::FORBIDDEN));
    let mut due = publisher.affected_objects(Lane::Rollouts, DirtySet::default(), true, Instant::now());
    for millis in [500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000] {
        let before = Instant::now();
        publisher.publish(due).await;
        let (at, delay) = (publisher.retries[&rollout()].0, Duration::from_millis(millis));
        assert!((before + delay..=Instant::now() + delay).contains(&at), "expected {delay:?}, got {:?}", at - before);
        assert!(publisher.affected_objects(Lane::Rollouts, DirtySet::default(), false, before).is_empty());
        due = publisher.affected_objects(Lane::Rollouts, DirtySet::default(), false, at);
    }
    publisher.client = FakeHub::new(StatusCode::OK).client();
    publisher.publish(due).await;
    assert!(publisher.retries.is_empty());
    drop(publisher);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn finalizer_stays_until_release_is_committed() {
    let (replica, hub) = (TestReplica::open().await, FakeHub::new(StatusCode::OK));
    let written = async |finalizers: &[&str]| {
        let metadata = json!({"deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": finalizers});
        replica.set_rollouts(vec![checkout(&json!({"metadata": metadata}))]);
        publisher(&replica, &hub).publish([rollout()].into()).await;
        hub.take_requests().into_iter().find_map(|(_, body)| body.get(1).cloned())
    };
    assert_eq!(written(&[FINALIZER, "theirs"]).await, None, "the store may have lost the rollout");
    for (released, expected) in [(false, None), (true, Some(json!({"op": "remove", "path": "/metadata/finalizers/0"})))]
    {
        let header = json!({"name": "checkout", "uid": "u", "deleting": true, "finalizerReleased": released});
        replica.put(keys::header("u"), &header).await;
        assert_eq!(written(&[FINALIZER, "theirs"]).await, expected);
    }
    assert_eq!(written(&["theirs"]).await, None, "the finalizer is not added again");
    replica.close().await;
}

/// Adds rollouts of the given size to the hub. Each is named like its UID and has no payload.
fn add_rollouts(replica: &TestReplica, uids: &[&str], size: ObjectSize, metadata: &serde_json::Value) {
    for uid in uids {
        let mut patch = json!({"metadata": {"name": uid, "uid": uid}, "spec": {"targetClusters": []}});
        merge(&mut patch["metadata"], metadata);
        replica.caches.hub.update(|hub| {
            hub.set_object_size(uid, size);
            hub.put(HubRollout::new(checkout(&patch)))
        });
    }
}

fn key(uid: &str) -> ObjectKey {
    ObjectKey::Rollout(uid.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_to_oversized_objects_neither_pile_up_nor_delay_others() {
    let (replica, mut hub) = (TestReplica::open().await, FakeHub::new(StatusCode::OK));
    hub.hangs_at = Some("/huge");
    let huge: Vec<String> = (0..10).map(|number| format!("huge{number}")).collect();
    let huge: Vec<&str> = huge.iter().map(String::as_str).collect();
    add_rollouts(&replica, &huge, ObjectSize::Oversized, &json!({}));
    add_rollouts(&replica, &["small"], ObjectSize::Small, &json!({}));
    let mut publisher = publisher(&replica, &hub);
    for uid in huge.iter().chain(&huge).chain(&["small"]) {
        publisher.start_write(key(uid));
    }
    let (object, _, result) = with_timeout(publisher.writes.next()).await.unwrap();
    assert_eq!((object, result.unwrap()), (key("small"), true));
    assert_eq!(hub.take_requests().iter().filter(|(line, _)| line.contains("/huge")).count(), 1);
    drop(publisher);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn timed_out_write_suspends_the_object_despite_changes() {
    let (replica, mut hub) = (TestReplica::open().await, FakeHub::new(StatusCode::OK));
    hub.hangs_at = Some("/");
    for (size, delays) in [(ObjectSize::Small, [30; 5]), (ObjectSize::Oversized, [60, 120, 240, 480, 480])] {
        add_rollouts(&replica, &["r"], size, &json!({}));
        let mut publisher = publisher(&replica, &hub);
        let slots = Arc::get_mut(&mut publisher.slots).unwrap();
        (slots.timeout, slots.large_timeout) = (Duration::ZERO, Duration::ZERO);
        for seconds in delays {
            publisher.publish([key("r")].into()).await;
            assert_eq!(publisher.suspended[&key("r")], (size, Duration::from_secs(seconds)));
            publisher.start_write(key("r"));
            assert!(publisher.writes.is_empty(), "a change must not cause another write");
            publisher.retries.get_mut(&key("r")).unwrap().0 = Instant::now();
        }
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hub_error_suspends_only_an_oversized_object() {
    let (replica, hub) = (TestReplica::open().await, FakeHub::new(StatusCode::INTERNAL_SERVER_ERROR));
    for (size, is_suspended) in [(ObjectSize::Large, false), (ObjectSize::Oversized, true)] {
        add_rollouts(&replica, &["r"], size, &json!({}));
        let mut publisher = publisher(&replica, &hub);
        publisher.publish([key("r")].into()).await;
        assert!(publisher.retries.contains_key(&key("r")), "{size:?}");
        assert_eq!(publisher.suspended.contains_key(&key("r")), is_suspended, "{size:?}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_an_oversized_rollout_takes_at_most_one_write() {
    let (replica, hub) = (TestReplica::open().await, FakeHub::new(StatusCode::OK));
    let requests = async |metadata: serde_json::Value| {
        add_rollouts(&replica, &["r"], ObjectSize::Oversized, &metadata);
        publisher(&replica, &hub).publish([key("r")].into()).await;
        hub.take_requests()
    };
    let created = requests(json!({"finalizers": []})).await;
    assert!(matches!(&created[..], [(line, _)] if line.ends_with("/status")), "no finalizer is added: {created:?}");
    let deleting = json!({"deletionTimestamp": "2026-01-01T00:00:00Z"});
    assert_eq!(requests(deleting.clone()).await, []);
    let header = json!({"name": "r", "uid": "r", "deleting": true, "finalizerReleased": true});
    replica.put(keys::header("r"), &header).await;
    assert_eq!(requests(deleting).await[0].1[1]["op"], "remove");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_61_progress_waits_for_its_turn_but_a_new_spec_does_not() {
    let replica = TestReplica::open().await;
    replica.set_rollouts(vec![checkout(&json!({}))]);
    let (mut pacer, caches, uid, now) = (Pacer::default(), &replica.caches, "u".to_owned(), Instant::now());
    assert!(pacer.admit(caches, &uid));
    for expected in [Some(uid.clone()), None] {
        assert!(!pacer.admit(caches, &uid));
        assert_eq!(pacer.take_due(caches, now), expected);
    }
    assert_eq!(pacer.take_due(caches, pacer.next_turn().unwrap()), Some(uid.clone()));
    replica.set_rollouts(vec![checkout(&json!({"metadata": {"generation": 2}}))]);
    assert!(pacer.admit(caches, &uid));
    replica.close().await;
}
