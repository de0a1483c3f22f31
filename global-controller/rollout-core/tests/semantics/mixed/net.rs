//! A temporary safety net: prints a digest of the commands and statuses of each generated scenario.

use std::hash::{DefaultHasher, Hash, Hasher};

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

use super::event::scenario;
use super::fleet::Fleet;
use crate::simulation::TRACE;

/// `NET=FIRST..END` selects the scenarios, and `NET_TRACE=1` prints their traces.
#[test]
#[ignore = "compares two commits"]
fn safety_net() {
    let Ok(range) = std::env::var("NET") else { return };
    let (first, end) = range.split_once("..").unwrap();
    for index in first.parse::<u64>().unwrap()..end.parse().unwrap() {
        let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &index.to_le_bytes().repeat(4));
        let mut runner = TestRunner::new_with_rng(Config::default(), rng);
        let (kind, events) = scenario().new_tree(&mut runner).unwrap().current();
        TRACE.set(Some(Vec::new()));
        let has_passed = std::panic::catch_unwind(|| Fleet::run(kind, &events).check_recovery()).is_ok();
        let mut trace = TRACE.take().unwrap();
        trace.dedup();
        let mut hasher = DefaultHasher::new();
        trace.hash(&mut hasher);
        println!("\nnet {index} {has_passed} {:x}", hasher.finish());
        if std::env::var_os("NET_TRACE").is_some() {
            println!("({kind:?}, &{events:?})\n{}", trace.join("\n"));
        }
    }
}
