//! The stream of a member, line by line, over a real store.

use federated_store::Op;
use mutual_tls::Role;
use serde_json::{Value, json};

use super::*;
use crate::records::put;
use crate::test_objects::{EPOCH, assigned, merge, set};
use crate::test_replica::Replica;

fn assignment(rollout: &str, epoch: i64, content: &Value) -> Op {
    let mut spec = set(assigned("m1", rollout, rollout), "fence.epoch", epoch);
    merge(&mut spec, content);
    put(keys::assignment("m1", rollout), &spec).unwrap()
}

/// A replica that has not read the hub, and whose store has an epoch and these records.
async fn storing(then: Vec<Op>) -> Replica {
    let replica = Replica::mirrored().await;
    replica.write([vec![put(keys::EPOCH.to_owned(), &EPOCH).unwrap()], then].concat()).await;
    replica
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
    let old = assignment("old", EPOCH - 1, &json!({}));
    let replica = storing(vec![assignment("a", EPOCH, &json!({})), old]).await;
    let mut lines = open(Arc::clone(&replica.world), Peer::new(Role::Member, "m1"), "m1".to_owned()).await.unwrap();
    assert_eq!([next(&mut lines).await, next(&mut lines).await].map(Option::unwrap), ["a", "Synced"]);
    replica.write(vec![assignment("b", EPOCH, &json!({}))]).await;
    assert_eq!(next(&mut lines).await.unwrap(), "b");
    replica.write(vec![assignment("a", EPOCH, &json!({"intent": "Withdraw"}))]).await;
    assert_eq!(next(&mut lines).await.unwrap(), "a");
    // Without a leader the agent looks for a replica that has one.
    replica.cut_off.send_replace(true);
    assert_eq!(next(&mut lines).await, None);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_49_an_agent_gets_nothing_that_it_is_too_old_for() {
    let info = json!({"agentVersion": "0.1.0", "kubernetesVersion": "v1.30.0", "nodes": 1, "readyNodes": 1,
                      "apiLevel": OLD_API_LEVEL});
    let objects = json!({"manifests": {"hash": "7a", "objects": []}});
    let then = vec![
        put(keys::info("m1"), &info).unwrap(),
        assignment("objects", EPOCH, &objects),
        assignment("images", EPOCH, &json!({})),
    ];
    let replica = storing(then).await;
    let mut lines = open(Arc::clone(&replica.world), Peer::new(Role::Member, "m1"), "m1".to_owned()).await.unwrap();
    assert_eq!(next(&mut lines).await.unwrap(), "images");
    replica.close().await;
}

/// The level of an agent before there were whole objects.
const OLD_API_LEVEL: i32 = crds::OBJECTS_API_LEVEL - 1;

/// Reports about an assignment of `m1`, as this member; answers whether that was taken, and whether it counts.
async fn report(replica: &Replica, member: &str, stands_for: &Value) -> (u16, bool) {
    let status =
        json!({"fence": {"epoch": EPOCH, "generation": 1}, "sequence": 1, "outcome": "Healthy", "message": ""});
    let report =
        json!({"member": member, "rollout": "a", "rolloutUid": "a", "standsFor": stands_for, "status": status});
    let status = replica.hear(member, "/v1/reports", &json!({"reports": [report]})).await;
    replica.catch_up().await;
    (status, replica.pictures.mirror().report("m1", "a").is_some())
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_50_only_the_hubs_agent_hears_and_speaks_of_objects_on_the_hub() {
    let stands_for = json!({"member": "m1", "rollout": "a", "name": "a-{{cluster}}"});
    let on_hub = assignment("a", EPOCH, &json!({"standsFor": stands_for}));
    let replica = storing(vec![on_hub]).await;
    let lines = async |member: &str| {
        let peer = Peer::new(Role::Member, member);
        open(Arc::clone(&replica.world), peer, member.to_owned()).await.unwrap()
    };
    let (mut own, mut hub) = (lines("m1").await, lines("hub").await);
    assert_eq!(next(&mut own).await.unwrap(), "Synced");
    assert_eq!([next(&mut hub).await, next(&mut hub).await].map(Option::unwrap), ["a.m1", "Synced"]);
    replica.write(vec![assignment("a", EPOCH, &json!({"standsFor": stands_for, "intent": "Withdraw"}))]).await;
    assert_eq!(next(&mut hub).await.unwrap(), "a.m1");
    assert_eq!(report(&replica, "m1", &stands_for).await, (403, false), "the member can't speak for the hub");
    assert_eq!(report(&replica, "m1", &Value::Null).await, (204, false), "nor has it the assignment");
    let stranger = json!({"member": "a/b", "rollout": "a", "name": "a-{{cluster}}"});
    assert_eq!(report(&replica, "hub", &stranger).await, (422, false), "a name that is no part of a key");
    assert_eq!(report(&replica, "hub", &stands_for).await, (204, true));
    replica.close().await;
}
