//! Exhaustive model checking of small fleets, over all interleavings of leader, store, network, agents, clocks and
//! users.
//!
//! The leader uses the real `decide`. The store, network and agents are models of their guarantees (see the modules).
//! Every property is also shown to be falsifiable: with an injected [`Bug`], the checker finds a counterexample.
//!
//! The state space is bounded as follows:
//!
//! - [`Setup`] limits the members, edits and faults.
//! - Per member, at most the latest report and one delayed report are in flight.
//! - Time advances in units of 15 s: whenever all actors are idle, and earlier as often as `delays` allows.
//! - An agent's consecutive work is one step, unless it crashes in between.
//! - Fences and decision numbers are only compared with each other, and times only with durations. States that differ
//!   in
//!   nothing else are merged (see `state`), so no run is truncated within these bounds.
//!
//! Not modeled: workloads that become unhealthy after being healthy, the hub, claims of other rollouts, and
//! members that join or leave. The `properties` tests cover those randomly. Analysis, and therefore the rollback
//! window, is not modeled either.
//!
//! The tests take about ten minutes on one core. To print the number of states, run
//! `cargo test --release -p rollout-core --test model -- --nocapture`.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

mod agent;
mod check;
mod leader;
mod liveness;
mod setup;
#[path = "../simulation/spec.rs"]
#[allow(dead_code)]
mod spec;
mod state;
mod step;
mod user;

use std::time::Instant;

use stateright::{Checker as _, HasDiscoveries, Model as _};

use check::{
    BUDGETS, CATCHES_UP_IN_RUN, COMMITTED, DEFERS_ROLLBACK, FENCES, Guarantee, LATE_ROLLBACK, LEAVES_WAVE, ONE_LEADER,
    OUTCOME, PASSES_STAGES, QUARANTINE, QUEUE, QUEUES, REQUESTS_QUARANTINED, ROLLS_BACK, ROLLS_BACK_LATE,
    ROLLS_BACK_OBSERVED, SELF_REVERTS, STAGES, STEPS, SUCCEEDS, TERMINATES,
};
use setup::{Bug, Faults, Fleet, Scenario, Setup};

/// Explores all states and prints statistics. Fails if a property is violated or an outcome in `expected` is
/// unreachable.
fn explore(setup: Setup, expected: &[&'static str]) {
    let (name, start) = (setup.name, Instant::now());
    let fleet = Fleet::new(setup, None);
    let checker = fleet.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    let elapsed = start.elapsed().as_secs_f64();
    let (unique, transitions, depth) = (checker.unique_state_count(), checker.state_count(), checker.max_depth());
    println!("{name}: {unique} states, {transitions} transitions, max depth {depth}, {elapsed:.1} s");
    let discoveries = checker.discoveries();
    for property in checker.model().properties() {
        let found = discoveries.get(property.name);
        if property.expectation.discovery_is_failure() {
            let trace = found.map(|path| check::format_path(checker.model(), path));
            assert!(found.is_none(), "{} fails in '{name}':\n{}", property.name, trace.unwrap());
        } else {
            assert!(found.is_some() || !expected.contains(&property.name), "'{name}' never reached: {}", property.name);
        }
    }
}

/// Asserts that the checker finds a counterexample to `property` when `bug` is injected.
fn assert_detected(setup: Setup, bug: Bug, property: &'static str) {
    let fleet = Fleet::new(setup, Some(bug));
    let stop_condition = HasDiscoveries::AllOf([property].into());
    let checker = fleet.checker().finish_when(stop_condition).spawn_bfs().join();
    let unique = checker.unique_state_count();
    let path = checker.discovery(property).unwrap_or_else(|| panic!("{bug:?} was not detected in {unique} states"));
    println!("{bug:?} violates \"{property}\" after {} steps; {unique} states", path.into_actions().len());
}

const GOOD: Setup = Setup {
    name: "two members, good image",
    scenario: Scenario::Canary,
    members: 2,
    images: &[2],
    recreates: false,
    weight: 50,
    max_concurrency: 2,
    max_failures: 0,
    max_unreachable: 0,
    faults: Faults { crashes: 1, stalls: 1, delays: 2, partitions: 0, restarts: 1 },
};

/// Both members are updated at once to an image whose pods never become ready.
const BAD: Setup = Setup {
    name: "two members, bad image",
    images: &[9],
    weight: 100,
    faults: Faults { crashes: 1, stalls: 0, delays: 2, partitions: 0, restarts: 1 },
    ..GOOD
};

#[test]
fn good_image_with_crashes_and_delays() {
    explore(GOOD, &[SUCCEEDS, ROLLS_BACK, SELF_REVERTS]);
}

#[test]
fn good_image_with_partitions() {
    let faults = Faults { crashes: 1, stalls: 0, delays: 2, partitions: 1, restarts: 0 };
    explore(Setup { name: "good image, one link down", max_unreachable: 1, faults, ..GOOD }, &[SUCCEEDS]);
}

#[test]
fn bad_image_with_crashes_and_delays() {
    explore(BAD, &[ROLLS_BACK, SELF_REVERTS]);
}

#[test]
fn bad_image_with_partitions() {
    let faults = Faults { crashes: 0, stalls: 0, delays: 1, partitions: 1, restarts: 0 };
    explore(Setup { name: "bad image, one link down", faults, ..BAD }, &[ROLLS_BACK, DEFERS_ROLLBACK]);
}

#[test]
fn superseded_image_with_delayed_commits() {
    let faults = Faults { crashes: 1, stalls: 1, delays: 1, partitions: 0, restarts: 0 };
    explore(Setup { name: "two consecutive images", images: &[2, 3], max_concurrency: 1, faults, ..GOOD }, &[SUCCEEDS]);
}

#[test]
fn bad_image_requested_again_after_rollback() {
    let faults = Faults { crashes: 1, stalls: 0, delays: 1, partitions: 0, restarts: 0 };
    let setup = Setup { name: "bad image, good image, bad image again", images: &[9, 2, 9], weight: 50, faults, ..BAD };
    explore(setup, &[SUCCEEDS, ROLLS_BACK, REQUESTS_QUARANTINED]);
}

/// The rollout of a good image is deleted at any time, and created again with a bad image.
const RECREATED: Setup = Setup {
    name: "recreated with a bad image",
    images: &[2, 9],
    recreates: true,
    faults: Faults { crashes: 0, stalls: 0, delays: 0, partitions: 0, restarts: 0 },
    ..GOOD
};

#[test]
fn rule_51_rollout_is_deleted_and_recreated() {
    explore(RECREATED, &[SUCCEEDS, ROLLS_BACK]);
    let faults = Faults { crashes: 1, restarts: 1, ..RECREATED.faults };
    let same_image = Setup { name: "recreated with the same image", members: 1, images: &[9, 9], faults, ..RECREATED };
    explore(same_image, &[ROLLS_BACK]);
    assert_detected(RECREATED, Bug::RetainedStatesLost, OUTCOME);
}

const ONE_CRASH: Faults = Faults { crashes: 1, stalls: 0, delays: 0, partitions: 0, restarts: 0 };

#[test]
fn rule_55_stages_with_approval_and_relabel() {
    let faults = Faults { stalls: 1, ..ONE_CRASH };
    let setup = Setup { name: "two stages", scenario: Scenario::Stages, faults, ..GOOD };
    explore(setup, &[PASSES_STAGES, CATCHES_UP_IN_RUN, LEAVES_WAVE]);
    assert_detected(Setup { faults: Faults::default(), ..setup }, Bug::RelabelMissed, STAGES);
}

#[test]
fn rule_56_revisions_queue_behind_good_and_bad_runs() {
    let setup = Setup { name: "queue", scenario: Scenario::Queue, images: &[2, 9, 3], faults: ONE_CRASH, ..GOOD };
    explore(setup, &[QUEUES, SUCCEEDS, ROLLS_BACK]);
    assert_detected(Setup { faults: Faults::default(), ..setup }, Bug::QueueIgnored, QUEUE);
}

#[test]
fn rule_57_rollback_after_success_races_with_the_next_run() {
    let setup = Setup {
        name: "rollback after success",
        scenario: Scenario::LateRollback,
        images: &[2, 3, 4],
        faults: ONE_CRASH,
        ..GOOD
    };
    explore(setup, &[ROLLS_BACK_LATE, ROLLS_BACK_OBSERVED]);
    assert_detected(Setup { faults: Faults::default(), ..setup }, Bug::RevisionLost, LATE_ROLLBACK);
}

#[test]
fn failure_budget_with_one_update_at_a_time() {
    let faults = Faults { crashes: 0, stalls: 0, delays: 1, partitions: 1, restarts: 0 };
    let setup =
        Setup { name: "three members, one at a time", members: 3, max_failures: 1, max_concurrency: 1, faults, ..BAD };
    explore(setup, &[ROLLS_BACK, DEFERS_ROLLBACK]);
}

#[test]
fn failure_budget_with_concurrent_updates() {
    let faults = Faults { crashes: 1, stalls: 0, delays: 0, partitions: 0, restarts: 0 };
    let setup = Setup { name: "three members, two at a time", members: 3, max_failures: 1, faults, ..BAD };
    explore(setup, &[ROLLS_BACK]);
}

#[test]
fn every_property_can_fail() {
    let one = Setup { members: 1, faults: Faults { stalls: 1, delays: 3, ..BAD.faults }, ..BAD };
    assert_detected(one, Bug::ActsBeforeCommit, COMMITTED);
    assert_detected(one, Bug::AgentAcceptsLowerFence, FENCES);
    assert_detected(one, Bug::MarksLostAtRestart, FENCES);
    assert_detected(one, Bug::DeposedCommits, ONE_LEADER);
    assert_detected(Setup { images: &[2], ..one }, Bug::AgentReportsHealthyEarly, STEPS);
    assert_detected(Setup { images: &[2], ..one }, Bug::ClockRunsAhead, STEPS);
    let no_delays = Faults { delays: 0, ..BAD.faults };
    let three = Setup { members: 3, max_concurrency: 1, max_failures: 1, faults: no_delays, ..BAD };
    assert_detected(three, Bug::FailureCountLost, BUDGETS);
    assert_detected(one, Bug::RevertLostAtRestart, QUARANTINE);
    assert_detected(one, Bug::QuarantineLost, QUARANTINE);
    assert_detected(Setup { images: &[2], ..one }, Bug::TimersNeverExpire, TERMINATES);
}
