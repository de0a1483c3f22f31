//! Tests for committing decisions to a real store: conditions, size limits and cleanup.

use rollout_core::{Claim, Timestamp};
use serde_json::json;

use super::*;
use crate::reconciler::iteration_test::{driver, leader_replica, reconcile_until_idle};
use crate::testing::objects::{checkout, config_map, pipeline_state};
use crate::testing::replica::TestReplica;

/// A decision that is not committed yet.
struct Prepared {
    basis: DecisionBasis,
    decision: Decision,
}

/// Returns the driver's next decision without committing it.
fn next_decision(replica: &TestReplica) -> Prepared {
    let (basis, decision) =
        driver(replica).decide("u", replica.caches.snapshot("u", &replica.caches.member_facts())).unwrap();
    Prepared { basis, decision }
}

/// Returns a decision that consists only of the given commands.
fn decision_with(replica: &TestReplica, commands: Vec<Command>) -> Prepared {
    let snapshot = replica.caches.snapshot("u", &replica.caches.member_facts());
    let mut state = snapshot.state.clone();
    state.header.decisions += 1;
    let (header_revision, now) = (snapshot.header_revision, snapshot.inputs.now);
    let before = DecisionBasis {
        state: snapshot.state,
        header_revision,
        claims_version: snapshot.claims_version,
        record: None,
        desired_revision: None,
        outbox: None,
        now,
    };
    let decision = Decision { state, commands, changed_members: [].into(), has_more: false, wake_at: None };
    Prepared { basis: before, decision }
}

fn commit(replica: &TestReplica) -> Commit<'_> {
    driver(replica).prepare_commit("u")
}

async fn run(replica: &TestReplica, mut prepared: Prepared) -> Result<CommitOutcome, Error> {
    Box::pin(commit(replica).run(&mut prepared.basis, &prepared.decision)).await
}

fn record(number: u64) -> DecisionRecord {
    DecisionRecord { number, run: 1, at: crate::common::clock::now().as_millis(), ..DecisionRecord::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_shows_decision_when_commit_returns() {
    let replica = leader_replica(&json!({})).await;
    let Prepared { basis: mut before, decision } = next_decision(&replica);
    commit(&replica).run(&mut before, &decision).await.unwrap();
    assert!(!decision.state.members.is_empty());
    assert_eq!(replica.caches.mirror.read().rollout("u").unwrap().state, decision.state);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_of_two_concurrent_decisions_commits() {
    let replica = leader_replica(&json!({})).await;
    for state in ["nothing is stored", "a header is stored"] {
        let (first, second) = (decision_with(&replica, Vec::new()), decision_with(&replica, Vec::new()));
        run(&replica, first).await.unwrap();
        assert!(matches!(run(&replica, second).await, Err(Error::Conflict { .. })), "{state}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn claim_conflict_aborts_whole_decision() {
    let replica = leader_replica(&json!({})).await;
    let decision = next_decision(&replica);
    let target = replica.caches.hub.read().rollout("checkout").unwrap().targets().remove(0);
    let other = Claim { uid: "r".to_owned(), rollout: "rival".into(), created_at: Timestamp::EPOCH };
    let claims = ClaimsRecord { holder: other, groups: vec![([target].into(), vec!["m2".into()])] };
    replica
        .write(vec![put(keys::claims("r"), &claims).unwrap(), put(keys::CLAIMS_VERSION.to_owned(), &()).unwrap()])
        .await;
    let before = replica.revision().await;
    assert!(matches!(run(&replica, decision).await, Err(Error::Conflict { .. })));
    assert_eq!(replica.revision().await, before);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_removal_skips_keys_of_recreated_rollout() {
    let replica = leader_replica(&json!({})).await;
    reconcile_until_idle(&replica).await;
    let mut other = replica.caches.mirror.read().assignments_by_rollout("u")["m1"].clone();
    "recreated".clone_into(&mut other.rollout.uid);
    replica.put(keys::assignment("m2", "checkout"), &other).await;
    let mut commands = Vec::new();
    for member in ["m1", "m2"] {
        replica.put(keys::report(member, "checkout"), &json!({})).await;
        commands.push(Command::Forget { member: member.into() });
    }
    run(&replica, decision_with(&replica, commands)).await.unwrap();
    assert_eq!(replica.keys(keys::ASSIGNMENTS).await, [keys::assignment("m2", "checkout")]);
    assert_eq!(replica.keys("reports/").await, [keys::report("m2", "checkout")]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_43_accepting_hub_clears_restore_and_increments_count() {
    let replica = leader_replica(&json!({})).await;
    replica.put(keys::HUB, &json!({"accepted": 2, "restored": {"since": 1, "evidence": "basket is gone"}})).await;
    run(&replica, decision_with(&replica, vec![Command::AcceptHub])).await.unwrap();
    assert_eq!(replica.caches.mirror.read().hub_record, HubRecord { accepted: 3, ..HubRecord::default() });
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn manifests_edited_during_decision_are_not_stored_under_old_revision() {
    let objects = |color| json!({"spec": {"workload": null, "manifests": [config_map(color)]}});
    let replica = leader_replica(&objects("red")).await;
    let decision = next_decision(&replica);
    replica.set_rollouts(vec![checkout(&objects("blue"))]);
    assert!(matches!(run(&replica, decision).await, Err(Error::SpecChanged)));
    let decision = next_decision(&replica);
    let revision = decision.basis.desired_revision.clone().unwrap();
    run(&replica, decision).await.unwrap();
    let stored = replica.payloads.get("u", &revision).await.unwrap().unwrap();
    assert_eq!(stored.manifests, [crds::Manifest(config_map("blue"))]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_decisions_are_archived_despite_unreadable_record() {
    let replica = leader_replica(&json!({})).await;
    run(&replica, next_decision(&replica)).await.unwrap();
    replica.put(keys::decision("u", 2), &"garbage").await;
    for number in [3, 4] {
        replica.put(keys::decision("u", number), &record(number)).await;
    }
    let (mut prepared, newest) = (decision_with(&replica, Vec::new()), RETAINED_DECISIONS + 3);
    prepared.decision.state.header.decisions = newest;
    run(&replica, prepared).await.unwrap();
    commit(&replica).archive_old_decisions(newest).await.unwrap();
    assert_eq!(replica.keys(keys::DECISIONS).await, [keys::decision("u", 4), keys::decision("u", newest)]);
    Commit { allowance: 1, ..commit(&replica) }.archive_old_decisions(newest).await.unwrap();
    assert_eq!(replica.keys(keys::DECISIONS).await, [keys::decision("u", newest)]);
    let details = history::run_details(&replica.caches.mirror, &replica.store, "u", 1).await.unwrap().unwrap();
    assert_eq!(details.decisions.iter().map(|decision| decision.number).collect::<Vec<_>>(), [1, 3, 4, newest]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cleanup_waits_for_hub_deletion_and_preserves_history() {
    let replica = leader_replica(&json!({})).await;
    run(&replica, next_decision(&replica)).await.unwrap();
    let Prepared { basis: before, decision: mut last } = decision_with(&replica, Vec::new());
    last.changed_members = std::mem::take(&mut last.state.members).keys().cloned().collect();
    last.state.header.finalizer_released = true;
    let finished = last.state.clone();
    run(&replica, Prepared { basis: before, decision: last }).await.unwrap();
    // More of each than fits in one transaction.
    let decisions = (3..=25).map(|number| put(keys::decision("u", number), &record(number)).unwrap());
    replica.write(decisions.collect()).await;
    for metric in ["errors", "latency"] {
        let sample = |number| put(format!("{}{metric}/m{number}", keys::samples_of("u")), &json!({})).unwrap();
        replica.write((0..DELETE_BATCH_SIZE).map(sample).collect()).await;
    }

    assert_eq!(commit(&replica).clean_up(&finished).await.unwrap(), CommitOutcome::Unchanged);
    replica.set_rollouts(Vec::new());
    commit(&replica).clean_up(&finished).await.unwrap();
    for prefix in ["rollouts/", "samples/", keys::DECISIONS] {
        assert_eq!(replica.keys(prefix).await, [""; 0]);
    }
    let details = history::run_details(&replica.caches.mirror, &replica.store, "u", 1).await.unwrap().unwrap();
    assert_eq!(details.record.run.reason, "The rollout was deleted before the run finished");
    assert_eq!(details.decisions.len(), 25);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_71_notifications_are_committed_with_the_decision_only_for_a_matching_receiver() {
    for (namespace, count) in [("payments", 0), ("shop", 1)] {
        let replica = leader_replica(&json!({})).await;
        let section = format!("receivers: [{{name: r, type: Slack, addressFile: /a, namespaces: [{namespace}]}}]");
        let notifications = crate::config::notifications::parse(&section).unwrap();
        replica.set_settings(crate::config::Settings { notifications, ..Default::default() });
        let revision = replica.revision().await;
        run(&replica, next_decision(&replica)).await.unwrap();
        assert_eq!((replica.keys("outbox/").await.len(), replica.revision().await), (count, revision + 1));
        replica.close().await;
    }
}

#[test]
fn rule_79_plan_record_does_not_repeat_the_objects_of_stored_payloads() {
    let patch = |color: i32| json!({"spec": {"workload": null, "manifests": [config_map(&color.to_string())]}});
    let mut state = pipeline_state(&(0..8).map(patch).collect::<Vec<_>>());
    for run in &mut state.runs {
        let crds::Content::Manifests(manifests) = &mut run.payload.content else { panic!() };
        let name = |index| crds::short_sha256(&format!("{}/{index}", run.number)).repeat(2);
        let template = manifests.objects[0].clone();
        manifests.objects = (0..1_000).map(|index| crds::ObjectRef { name: name(index), ..template.clone() }).collect();
        state.history.payloads.insert(run.revision.clone(), run.payload.clone());
    }
    state.history.payloads.remove(&state.runs[0].revision);
    let json = serde_json::to_vec(&PlanRecord::of(&state).compact(&state.history)).unwrap();
    assert!(json.len() < 160 * 1024, "only the first run needs its list: {} bytes", json.len());
    let mut read = state.clone();
    decode::<PlanRecord>("plan", &json).unwrap().write_to(&mut read);
    assert!(read == state);
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_81_stored_payload_and_history_keep_the_version_and_the_variants() {
    let spec = json!({"workload": null, "manifests": [config_map("red")], "variants": [{"name": "all"}]});
    let patch = json!({"metadata": {"annotations": {crds::VERSION_ANNOTATION: "1.2"}}, "spec": spec});
    let replica = leader_replica(&patch).await;
    let decision = next_decision(&replica);
    let revision = decision.basis.desired_revision.clone().unwrap();
    run(&replica, decision).await.unwrap();
    let stored = replica.payloads.get("u", &revision).await.unwrap().unwrap();
    assert_eq!((stored.payload.info.version.as_str(), stored.payload.variants.len()), ("1.2", 1));
    let details = history::run_details(&replica.caches.mirror, &replica.store, "u", 1).await.unwrap().unwrap();
    assert_eq!(json!(details)["version"], "1.2");
    replica.close().await;
}
