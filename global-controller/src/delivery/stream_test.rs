//! Tests for the assignment stream, against a real store.

use serde_json::{Value, json};
use store::Op;
use tower::ServiceExt as _;

use super::*;
use crate::common::records::put;
use crate::testing::environment::with_timeout;
use crate::testing::objects::{EPOCH, assignment_spec, closed_policy, empty_header, merge, set};
use crate::testing::replica::TestReplica;

fn assignment(rollout: &str, epoch: i64, content: &Value) -> Op {
    let mut spec = set(assignment_spec("m1", rollout, rollout), "fence.epoch", epoch);
    merge(&mut spec, content);
    put(keys::assignment("m1", rollout), &spec).unwrap()
}

/// Returns a replica that has not listed the hub and whose store holds an epoch and the given records.
async fn replica_with(records: Vec<Op>) -> TestReplica {
    let replica = TestReplica::mirrored().await;
    replica.write([vec![put(keys::EPOCH.to_owned(), &EPOCH).unwrap()], records].concat()).await;
    replica
}

struct Authorized;

impl Subscriber for Authorized {
    fn authorize(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn record_heartbeat(&self, _: &str) {}
}

fn split_lines(chunks: Lines) -> Lines {
    let split =
        |chunk: Bytes| chunk.split_inclusive(|byte| *byte == b'\n').map(Bytes::copy_from_slice).collect::<Vec<_>>();
    chunks.map(split).flat_map(stream::iter).boxed()
}

async fn open(replica: &TestReplica, member: &str) -> Lines {
    split_lines(replica.stream_service().open(member.to_owned(), Authorized, Body::empty()).await.unwrap())
}

/// Returns the rollout name of the next assignment, or the debug form of any other event. Returns `None` once the
/// stream has ended.
async fn next_event(lines: &mut Lines) -> Option<String> {
    let line = with_timeout(lines.next()).await?;
    Some(match serde_json::from_slice(&line).unwrap() {
        AssignmentEvent::Assign(assignment) => assignment.spec.rollout.name.clone(),
        other => format!("{other:?}"),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_sends_current_assignments_then_synced_then_each_change_once() {
    let old = assignment("old", EPOCH - 1, &json!({}));
    let replica = replica_with(vec![assignment("a", EPOCH, &json!({})), old]).await;
    let mut lines = open(&replica, "m1").await;
    assert_eq!([next_event(&mut lines).await, next_event(&mut lines).await].map(Option::unwrap), ["a", "Synced"]);
    replica.write(vec![assignment("b", EPOCH, &json!({}))]).await;
    assert_eq!(next_event(&mut lines).await.unwrap(), "b");
    replica.write(vec![assignment("a", EPOCH, &json!({"intent": "Withdraw"}))]).await;
    assert_eq!(next_event(&mut lines).await.unwrap(), "a");
    // Without a leader, the stream closes so that the agent tries another replica.
    replica.partitioned.send_replace(true);
    assert_eq!(next_event(&mut lines).await, None);
    replica.close().await;
}

/// An agent takes the list before `Synced` as complete.
#[tokio::test(flavor = "multi_thread")]
async fn stream_waits_while_the_mirror_reloads() {
    let mut replica = replica_with(vec![assignment("a", EPOCH, &json!({}))]).await;
    replica.freeze_mirror().await;
    let mut reloaded = replica.caches.mirror.read().clone();
    reloaded.revision += 1;
    replica.caches.mirror.release_for_reload();
    let mut lines = open(&replica, "m1").await;
    assert_eq!(lines.next().now_or_never(), None);
    replica.caches.mirror.replace(reloaded);
    assert_eq!([next_event(&mut lines).await, next_event(&mut lines).await].map(Option::unwrap), ["a", "Synced"]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_49_unsupported_assignments_are_not_sent() {
    let info = json!({"agentVersion": "0.1.0", "kubernetesVersion": "v1.30.0", "nodes": 1, "readyNodes": 1,
                      "apiLevel": 0, "hasPrometheus": false});
    let records = vec![put(keys::info("m1"), &info).unwrap(), assignment("images", EPOCH, &json!({}))];
    let replica = replica_with(records).await;
    let mut lines = open(&replica, "m1").await;
    assert_eq!(next_event(&mut lines).await.unwrap(), "Synced");
    replica.close().await;
}

/// Reports on an assignment of `m1` as `member`. Returns the HTTP status and whether the report was stored.
async fn report(replica: &TestReplica, member: &str, on_behalf_of: &Value) -> (u16, bool) {
    let status =
        json!({"fence": {"epoch": EPOCH, "generation": 1}, "sequence": 1, "outcome": "Healthy", "message": ""});
    let report = json!({"member": member, "rollout": "a", "rolloutUid": "a", "run": 1,
               "onBehalfOf": on_behalf_of, "status": status});
    let status = replica.post_as(member, "/v1/reports", &json!({"reports": [report]})).await;
    replica.catch_up().await;
    (status, replica.caches.mirror.read().report("m1", "a").is_some())
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_50_only_hub_agent_receives_and_reports_hub_assignments() {
    let on_behalf_of = json!({"member": "m1", "rollout": "a", "name": "a-{{cluster}}"});
    let on_hub = assignment("a", EPOCH, &json!({"onBehalfOf": on_behalf_of}));
    let replica = replica_with(vec![on_hub]).await;

    let (mut own, mut hub) = (open(&replica, "m1").await, open(&replica, "hub").await);
    assert_eq!(next_event(&mut own).await.unwrap(), "Synced");
    assert_eq!([next_event(&mut hub).await, next_event(&mut hub).await].map(Option::unwrap), ["a.m1", "Synced"]);
    replica.write(vec![assignment("a", EPOCH, &json!({"onBehalfOf": on_behalf_of, "intent": "Withdraw"}))]).await;
    assert_eq!(next_event(&mut hub).await.unwrap(), "a.m1");
    assert_eq!(report(&replica, "m1", &on_behalf_of).await, (403, false), "a member cannot report for the hub");
    assert_eq!(report(&replica, "m1", &Value::Null).await, (204, false), "the member does not hold the assignment");
    let invalid = json!({"member": "a/b", "rollout": "a", "name": "a-{{cluster}}"});
    assert_eq!(report(&replica, "hub", &invalid).await, (422, false), "the name is not a valid key segment");
    assert_eq!(report(&replica, "hub", &on_behalf_of).await, (204, true));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_overtakes_the_backlog_and_replaces_its_unsent_assignment() {
    let replica =
        replica_with((10..50).map(|number| assignment(&format!("r{number}"), EPOCH, &json!({}))).collect()).await;
    let mut lines = open(&replica, "m1").await;
    let mut events = vec![next_event(&mut lines).await.unwrap()];
    replica.write(vec![assignment("r30", EPOCH, &json!({"intent": "Rollback"}))]).await;
    while events.last().unwrap() != "Synced" {
        events.push(next_event(&mut lines).await.unwrap());
    }
    assert_eq!((events[16].as_str(), events.len()), ("r30", 41));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_on_the_stream_count_until_the_member_is_removed() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let (sender, heartbeats) = futures::channel::mpsc::unbounded::<std::io::Result<&str>>();
    let request = axum::http::Request::post("/v1/assignments").body(Body::from_stream(heartbeats)).unwrap();
    let response = replica.routes(mtls::Role::Member, "m1").oneshot(request).await.unwrap();
    let mut lines = split_lines(response.into_body().into_data_stream().map(Result::unwrap).boxed());
    assert_eq!(next_event(&mut lines).await.unwrap(), "Synced");
    let was_seen = || !replica.caches.liveness.lock().take_unforwarded(Instant::now()).is_empty();
    assert!(was_seen());
    for expected in [&["Synced", "Ack"][..], &["Ack"], &["Synced", "Ack"]] {
        sender.unbounded_send(Ok("\n")).unwrap();
        for event in expected {
            assert_eq!(next_event(&mut lines).await.unwrap(), *event);
        }
        assert!(was_seen());
    }
    replica.caches.hub.update(|hub| hub.remove_member("m1"));
    sender.unbounded_send(Ok("\n")).unwrap();
    assert_eq!(next_event(&mut lines).await, None);
    assert!(!was_seen());
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_is_not_confirmed_while_the_store_has_another_cluster_or_a_problem() {
    let binding = crds::Binding { serial: 7, cluster_id: "x".to_owned() };
    let record = crate::common::records::BindingRecord { binding, ..Default::default() };
    let observed = |id| put(keys::observed_cluster("m1"), &json!({"member": "m1", "clusterID": id, "at": 0}));
    let problem = crds::AgentProblem::new(crds::ProblemReason::BindingFailed, "denied");
    let replica = replica_with(Vec::new()).await;
    for (write, expected) in [
        (put(keys::binding("m1"), &record), false),
        (observed("y"), false),
        (observed("x"), true),
        (put(keys::problem("m1"), &problem), false),
    ] {
        replica.write(vec![write.unwrap()]).await;
        assert_eq!(is_confirmed(&replica.caches.mirror.read(), "m1"), expected);
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_77_update_is_sent_only_when_the_policies_are_known_to_allow_it() {
    let on_hub = json!({"member": "m1", "rollout": "a", "name": "a-{{cluster}}"});
    for (recipient, on_behalf_of, name) in [("m1", Value::Null, "a"), ("hub", on_hub, "a.m1")] {
        let assign = |intent| assignment("a", EPOCH, &json!({"intent": intent, "onBehalfOf": on_behalf_of}));
        let replica = replica_with(vec![empty_header("a"), assign("Apply")]).await;
        let first_event = async || next_event(&mut open(&replica, recipient).await).await.unwrap();
        let close = |member| replica.caches.hub.update(|hub| hub.put(closed_policy(member)));
        assert_eq!(first_event().await, "Synced", "the hub was not listed yet");
        replica.set_rollouts(Vec::new());
        close("m1");
        assert_eq!(first_event().await, "Synced");
        close("hub");
        assert_eq!(first_event().await, name);
        replica.caches.begin_term();
        assert_eq!(first_event().await, "Synced", "the cache is stale");
        close("m1");
        replica.write(vec![assign("Rollback")]).await;
        assert_eq!(first_event().await, name);
        replica.close().await;
    }
}
