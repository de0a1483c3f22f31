//! Tests of what a rollout reads of its dependencies, and of when it is notified.

use rollout_core::{RolloutState, RunNumber, Timestamp};
use serde_json::{Value, json};

use super::*;
use crate::cache::Caches;
use crate::common::keys;
use crate::common::records::{HeaderRecord, put};
use crate::testing::environment::{caches, commit};
use crate::testing::objects::checkout;

/// Returns a rollout whose UID is its name.
fn rollout(name: &str, generation: i64, depends_on: &[&str]) -> HubRollout {
    let depends_on: Vec<Value> = depends_on.iter().map(|name| json!({"name": name})).collect();
    let metadata = json!({"name": name, "uid": name, "generation": generation});
    HubRollout::new(checkout(&json!({"metadata": metadata, "spec": {"dependsOn": depends_on}})))
}

/// Returns the dependents that `change` notifies.
fn notified_by(caches: &Caches, change: impl FnOnce()) -> Vec<String> {
    let mut subscription = caches.bus.subscribe(|_| true);
    change();
    caches.hub.read().dependents(&subscription.take_dirty().dependencies)
}

fn apply(caches: &Caches, object: HubRollout) -> Vec<String> {
    notified_by(caches, || caches.hub.update(|hub| hub.put(object)))
}

#[test]
fn rule_60_dependent_is_notified_only_of_what_it_reads() {
    let caches = caches(&[]);
    let read = || caches.snapshot("app", &caches.member_facts()).inputs.hub.dependencies.rollouts;
    let store = |state: &RolloutState| {
        notified_by(&caches, || commit(&caches, vec![put(keys::header("db"), &HeaderRecord::of(state)).unwrap()]))
    };
    apply(&caches, rollout("app", 1, &["db"]));
    assert!(read().is_empty());
    assert_eq!(apply(&caches, rollout("db", 1, &[])), ["app"]);
    assert!(apply(&caches, rollout("db", 1, &[])).is_empty(), "a status update");

    let (mut state, revision) = (RolloutState::new(&"db".into(), "db"), read()["db"].revision.clone().unwrap());
    assert!(store(&state).is_empty(), "a decision that accepts nothing");
    let inputs = caches.snapshot("db", &caches.member_facts()).inputs;
    let rollout = inputs.desired.rollout().unwrap();
    let mut run = rollout_core::Run::new(
        RunNumber::new(1),
        rollout.payload.clone().unwrap(),
        rollout.pipeline.clone(),
        Timestamp::EPOCH,
    );
    run.acceptance = Some(rollout_core::Acceptance::default());
    state.runs.push(run);
    assert_eq!(store(&state), ["app"]);
    assert_eq!(read()["db"].accepted_revision.as_ref(), Some(&revision));
    state.record_event(&revision, rollout_core::RevisionEvent::Failed);
    assert_eq!(store(&state), ["app"]);
    assert!(read()["db"].is_quarantined);

    let metadata = json!({"name": "db", "uid": "db", "generation": 2, "deletionTimestamp": "2026-01-01T00:00:00Z"});
    assert_eq!(apply(&caches, HubRollout::new(checkout(&json!({"metadata": metadata})))), ["app"]);
    assert!(read().is_empty());
}

#[test]
fn rule_60_closing_or_breaking_a_cycle_notifies_its_rollouts() {
    let caches = caches(&[]);
    let cycle = |object: HubRollout| caches.hub.read().find_cycle(&object);
    apply(&caches, rollout("a", 1, &["missing", "b"]));
    apply(&caches, rollout("b", 1, &["c"]));
    assert_eq!(cycle(rollout("c", 1, &["a"])), ["c", "a", "b", "c"], "a plan finds it before it is applied");
    assert_eq!(apply(&caches, rollout("c", 1, &["a"])), ["a", "b", "c"]);
    assert!(cycle(rollout("outside", 1, &["a"])).is_empty());
    assert_eq!(apply(&caches, rollout("c", 2, &[])), ["a", "b"]);
}

#[test]
fn cycle_search_is_bounded() {
    let mut hub = HubCache::default();
    for number in 1..=MAX_VISITED + 1 {
        hub.put(rollout(&format!("r{number}"), 1, &[&format!("r{}", number - 1)]));
    }
    let length = |last: usize| hub.find_cycle(&rollout("r0", 1, &[&format!("r{last}")])).len();
    assert_eq!((length(MAX_VISITED), length(MAX_VISITED + 1)), (MAX_VISITED + 2, 0));
}
