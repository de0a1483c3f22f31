//! The publisher's choices: which objects it looks at, when it tries again, and when it lets a rollout go.

use axum::http::StatusCode;
use crds::FINALIZER;
use serde_json::json;

use super::*;
use crate::keys;
use crate::test_hub::NotingHub;
use crate::test_objects::{action, checkout};
use crate::test_replica::Replica;

pub(super) fn publisher<'a>(replica: &'a Replica, hub: &NotingHub) -> Publisher<'a> {
    Publisher { pictures: &replica.pictures, metrics: &replica.metrics, client: hub.client(), retries: BTreeMap::new() }
}

fn rollout() -> Object {
    Object::Rollout("u".to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_change_reaches_the_objects_that_show_it_in_their_own_lane() {
    let replica = Replica::open().await;
    replica.list(vec![checkout(&json!({}))]);
    replica.pictures.change_hub(|hub| hub.put(action("Abort", &json!({}))));
    let claims = replica.pictures.hub().rollout("checkout").unwrap().targets().into_iter().collect();
    let publisher = publisher(&replica, &NotingHub::new(StatusCode::OK));
    let member = |name: &str| Object::Member(name.to_owned());
    let with_action = vec![rollout(), Object::Action("a1".to_owned())];
    for (dirty, expected) in [
        (Dirty { members: ["m2".to_owned()].into(), ..Dirty::default() }, [vec![rollout()], vec![member("m2")]]),
        (Dirty { claims, ..Dirty::default() }, [vec![rollout()], vec![]]),
        (Dirty { rollouts: ["u".to_owned()].into(), ..Dirty::default() }, [with_action.clone(), vec![]]),
        (Dirty { leader: true, ..Dirty::default() }, [with_action, vec![member("m1"), member("m2")]]),
    ] {
        let found =
            [Lane::Rollouts, Lane::Members].map(|lane| publisher.concerned(lane, dirty.clone(), false, Instant::now()));
        assert_eq!(found, expected.map(BTreeSet::from_iter), "{dirty:?}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_write_is_tried_again_unasked_ever_more_slowly_until_it_succeeds() {
    let replica = Replica::open().await;
    replica.list(vec![checkout(&json!({}))]);
    let mut publisher = publisher(&replica, &NotingHub::new(StatusCode::FORBIDDEN));
    let mut due = BTreeSet::from([rollout()]);
    for seconds in [1, 2, 4, 8, 16, 30, 30] {
        let before = Instant::now();
        publisher.publish(due).await;
        let (at, next_pause) = publisher.retries[&rollout()];
        assert_eq!(next_pause.as_secs(), seconds);
        assert!(publisher.concerned(Lane::Rollouts, Dirty::default(), false, before).is_empty());
        due = publisher.concerned(Lane::Rollouts, Dirty::default(), false, at);
    }
    publisher.client = NotingHub::new(StatusCode::OK).client();
    publisher.publish(due).await;
    assert!(publisher.retries.is_empty());
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_rollout_keeps_our_finalizer_until_its_release_is_committed() {
    let (replica, hub) = (Replica::open().await, NotingHub::new(StatusCode::OK));
    let written = async |finalizers: &[&str]| {
        let metadata = json!({"deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": finalizers});
        replica.list(vec![checkout(&json!({"metadata": metadata}))]);
        publisher(&replica, &hub).publish([rollout()].into()).await;
        hub.take().into_iter().find_map(|(_, body)| body["metadata"].get("finalizers").cloned())
    };
    assert_eq!(written(&[FINALIZER, "theirs"]).await, None, "the store may have lost the rollout");
    for (released, expected) in [(false, None), (true, Some(json!(["theirs"])))] {
        let header = json!({"name": "checkout", "uid": "u", "deleting": true, "finalizerReleased": released});
        replica.put(keys::header("u"), &header).await;
        assert_eq!(written(&[FINALIZER, "theirs"]).await, expected);
    }
    assert_eq!(written(&["theirs"]).await, None, "it is not put on again");
    replica.close().await;
}
