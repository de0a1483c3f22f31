//! Deterministic simulation of the replicated store. Each seed runs a fault phase, after which the cluster must heal.
//!
//! `SEED` sets the first seed, and `SIMULATION_SEEDS` the number of seeds per cluster size. `SIMULATION_SEED` and
//! `SIMULATION_NODES` select a single run.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod bugs;
mod clients;
mod disk;
mod faults;
mod history;
mod invariants;
mod linearizability;
mod membership;
mod model;
#[path = "../common/names.rs"]
mod names;
mod network;
mod recorder;
mod replica;
#[path = "../common/rng.rs"]
mod rng;
mod run;
mod simulator;
mod trace;

use run::{format_failure, run};
use simulator::Options;

/// Default number of seeds per cluster size. Together with the tests in `bugs`, they take about 40 s on one core. Debug
/// builds are ten times slower.
const DEFAULT_SEEDS: u64 = if cfg!(debug_assertions) { 60 } else { 1_500 };

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} is not a number: '{text}'")))
}

fn run_seeds(nodes: u64) {
    let seeds = env_number("SIMULATION_SEEDS").unwrap_or(DEFAULT_SEEDS);
    let (mut crashes, mut torn, mut partitions, mut snapshots, mut elections) = (0, 0, 0, 0, 0);
    let mut changes = 0;
    let (mut events, mut operations, mut acknowledged, mut unknown) = (0, 0, 0, 0);
    let first = env_number("SEED").unwrap_or(0);
    for seed in first..first + seeds {
        let report = run(Options::new(seed, nodes)).unwrap_or_else(|failure| panic!("{}", format_failure(&failure)));
        crashes += report.counts.crashes;
        torn += report.counts.torn_writes;
        partitions += report.counts.partitions;
        snapshots += report.counts.snapshots_installed;
        elections += report.counts.elections;
        changes += report.counts.membership_changes;
        events += report.counts.events;
        operations += report.operations;
        acknowledged += report.acknowledged;
        unknown += report.unknown;
    }
    println!(
        "{seeds} seeds with {nodes} nodes: {events} events, {elections} elections, {crashes} crashes ({torn} during a write), {partitions} partitions, {snapshots} snapshots installed, {changes} membership changes, {operations} operations, {acknowledged} writes acknowledged, {unknown} with unknown outcome"
    );
    let min_writes = usize::try_from(seeds).unwrap() * 20;
    assert!(acknowledged > min_writes, "too few writes were acknowledged: {acknowledged} in {seeds} runs");
}

#[test]
fn three_nodes_keep_all_invariants_and_heal() {
    run_seeds(3);
}

#[test]
fn five_nodes_keep_all_invariants_and_heal() {
    run_seeds(5);
}

/// Runs the seed in `SIMULATION_SEED` and prints a trace on failure.
#[test]
fn one_seed() {
    let (seed, nodes) = (env_number("SIMULATION_SEED").unwrap_or(1), env_number("SIMULATION_NODES").unwrap_or(3));
    let report = run(Options::new(seed, nodes)).unwrap_or_else(|failure| panic!("{}", format_failure(&failure)));
    println!("seed {seed} with {nodes} nodes: {report:?}");
}

#[test]
fn same_seed_reproduces_the_run() {
    for nodes in [3, 5] {
        for seed in 0..6 {
            let hash = |seed| run(Options::new(seed, nodes)).unwrap().hash;
            assert_eq!(hash(seed), hash(seed), "seed {seed} with {nodes} nodes");
            assert_ne!(hash(seed), hash(seed + 1));
        }
    }
}
