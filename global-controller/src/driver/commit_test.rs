//! Decisions as transactions of a real store: their conditions, their limits, and what they clear away.

use rollout_core::Claim;
use serde_json::json;

use super::*;
use crate::driver::turn_test::{deciding, driver, settle};
use crate::test_objects::{EPOCH, checkout, config_map};
use crate::test_replica::Replica;

/// The driver's next decision, not committed.
fn decided(replica: &Replica) -> (Before, Decision) {
    driver(replica).decide("u", &replica.pictures.member_facts()).unwrap()
}

/// A decision that is nothing but these commands.
fn commanded(replica: &Replica, commands: Vec<Command>) -> (Before, Decision) {
    let look = replica.pictures.look("u", &replica.pictures.member_facts());
    let mut state = look.state.clone();
    state.header.decisions += 1;
    let (header_revision, now) = (look.header_revision, look.inputs.now);
    let before = Before { state: look.state, header_revision, recorded: None, wanted: None, now };
    (before, Decision { state, commands, changed_members: [].into(), more: false, wake_at: None })
}

fn commit(replica: &Replica) -> Commit<'_> {
    Commit { world: &replica.world, fence: replica.fence, epoch: EPOCH, uid: "u" }
}

async fn run(replica: &Replica, (mut before, decision): (Before, Decision)) -> Result<CommitOutcome, Error> {
    commit(replica).run(&mut before, &decision, &mut Announcer::default()).await
}

fn record(number: u64) -> DecisionRecord {
    DecisionRecord { number, run: 1, at: crate::clock::now_millis(), ..DecisionRecord::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_mirror_shows_exactly_what_was_decided_when_the_commit_returns() {
    let replica = deciding(&json!({})).await;
    let (mut before, decision) = decided(&replica);
    commit(&replica).run(&mut before, &decision, &mut Announcer::default()).await.unwrap();
    assert!(!decision.state.members.is_empty());
    assert_eq!(replica.pictures.mirror().rollout("u").unwrap().state, decision.state);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_decisions_on_the_same_state_only_one_is_committed() {
    let replica = deciding(&json!({})).await;
    for state in ["nothing is stored", "a header is stored"] {
        let (first, second) = (commanded(&replica, Vec::new()), commanded(&replica, Vec::new()));
        run(&replica, first).await.unwrap();
        assert!(matches!(run(&replica, second).await, Err(Error::Conflict { .. })), "{state}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_of_a_decision_is_written_if_another_rollout_has_claimed_a_member_meanwhile() {
    let replica = deciding(&json!({})).await;
    let decision = decided(&replica);
    let target = replica.pictures.hub().rollout("checkout").unwrap().targets().remove(0);
    let theirs = Claim { uid: "r".to_owned(), rollout: "rival".to_owned(), created_at: 0 };
    replica.put(keys::claim("m2", &target), &theirs).await;
    let before = replica.revision().await;
    assert!(matches!(run(&replica, decision).await, Err(Error::Conflict { .. })));
    assert_eq!(replica.revision().await, before);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn forgetting_a_member_spares_the_keys_that_a_recreated_rollout_has_taken_over() {
    let replica = deciding(&json!({})).await;
    settle(&replica).await;
    let mut theirs = replica.pictures.mirror().assigned("u")["m1"].spec.clone();
    "recreated".clone_into(&mut theirs.rollout.uid);
    replica.put(keys::assignment("m2", "checkout"), &theirs).await;
    let mut commands = Vec::new();
    for member in ["m1", "m2"] {
        replica.put(keys::report(member, "checkout"), &json!({})).await;
        commands.push(Command::Forget { member: member.to_owned() });
    }
    run(&replica, commanded(&replica, commands)).await.unwrap();
    assert_eq!(replica.keys(keys::ASSIGNMENTS).await, [keys::assignment("m2", "checkout")]);
    assert_eq!(replica.keys("reports/").await, [keys::report("m2", "checkout")]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_43_accepting_the_hub_ends_the_finding_and_is_counted() {
    let replica = deciding(&json!({})).await;
    replica.put(keys::HUB, &json!({"accepted": 2, "rewound": {"since": 1, "told": "basket is gone"}})).await;
    run(&replica, commanded(&replica, vec![Command::AcceptHub])).await.unwrap();
    assert_eq!(replica.pictures.mirror().hub, HubRecord { accepted: 3, rewound: None });
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_that_were_edited_during_a_decision_are_not_stored_under_its_revision() {
    let objects = |colour| json!({"spec": {"workload": null, "manifests": [config_map(colour)]}});
    let replica = deciding(&objects("red")).await;
    let decision = decided(&replica);
    replica.list(vec![checkout(&objects("blue"))]);
    assert!(matches!(run(&replica, decision).await, Err(Error::Changed)));
    let decision = decided(&replica);
    let revision = decision.0.wanted.clone().unwrap();
    run(&replica, decision).await.unwrap();
    let stored = replica.payloads.get("u", &revision).await.unwrap().unwrap();
    assert_eq!(stored.manifests, [Manifest(config_map("blue"))]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_whose_inputs_fit_no_transaction_is_committed_without_them() {
    let replica = deciding(&json!({})).await;
    let (mut before, decision) = decided(&replica);
    if let Some(RecordedInputs::Base { state, .. }) = &mut before.recorded {
        state.header.name = "x".repeat(MAX_TXN_BYTES);
    }
    commit(&replica).run(&mut before, &decision, &mut Announcer::default()).await.unwrap();
    let stored = replica.store.get(&keys::decision("u", 1)).await.unwrap().unwrap();
    let gap = Some(RecordedInputs::NotReplayable { why: RecordingGap::TooLarge });
    assert_eq!(serde_json::from_slice::<Replayable>(&stored.value).unwrap().replay, gap);
    assert_eq!(before.recorded, gap, "the next record must not build on this one");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_decisions_move_to_the_journal_also_past_one_that_can_not_be_read() {
    let replica = deciding(&json!({})).await;
    run(&replica, decided(&replica)).await.unwrap();
    replica.put(keys::decision("u", 2), &"garbage").await;
    for number in [3, 4] {
        replica.put(keys::decision("u", number), &record(number)).await;
    }
    let (mut decision, newest) = (commanded(&replica, Vec::new()), KEPT_DECISIONS + 3);
    decision.1.state.header.decisions = newest;
    run(&replica, decision).await.unwrap();
    assert_eq!(replica.keys(keys::DECISIONS).await, [keys::decision("u", 4), keys::decision("u", newest)]);
    let story = past::story(&replica.pictures, &replica.store, "u", 1).await.unwrap().unwrap();
    assert_eq!(story.decisions.iter().map(|one| one.number).collect::<Vec<_>>(), [1, 3, 4, newest]);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_rollout_leaves_only_its_past_and_not_before_it_is_gone_from_the_hub() {
    let replica = deciding(&json!({})).await;
    run(&replica, decided(&replica)).await.unwrap();
    let (before, mut last) = commanded(&replica, Vec::new());
    last.changed_members = std::mem::take(&mut last.state.members).keys().cloned().collect();
    last.state.header.finalizer_released = true;
    let spent = last.state.clone();
    run(&replica, (before, last)).await.unwrap();
    // More of each than one transaction takes.
    let decisions = (3..=25).map(|number| put(keys::decision("u", number), &record(number)).unwrap());
    replica.write(decisions.collect()).await;
    for metric in ["errors", "latency"] {
        let sample = |number| put(format!("{}{metric}/m{number}", keys::samples_of("u")), &json!({})).unwrap();
        replica.write((0..REMOVED_AT_ONCE).map(sample).collect()).await;
    }

    assert_eq!(commit(&replica).clean_up(&spent).await.unwrap(), CommitOutcome::Nothing);
    replica.list(Vec::new());
    commit(&replica).clean_up(&spent).await.unwrap();
    for prefix in ["rollouts/", "samples/", keys::DECISIONS] {
        assert_eq!(replica.keys(prefix).await, [""; 0]);
    }
    let story = past::story(&replica.pictures, &replica.store, "u", 1).await.unwrap().unwrap();
    assert_eq!(story.record.run.reason, "the rollout was deleted before its end");
    assert_eq!(story.decisions.len(), 25);
    replica.close().await;
}
