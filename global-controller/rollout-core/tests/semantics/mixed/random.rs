//! Searches fresh random scenarios for failures.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;

use super::event::{Event, PayloadKind, scenario};
use super::fleet::Fleet;

/// The number of scenarios that are shrunk for each kind of failure.
const EXAMPLES: usize = 3;

/// Runs for `SCENARIO_SECONDS`, and for at least `SCENARIOS` scenarios. Add each failure that it prints to `regressions.rs`.
#[test]
#[ignore = "make test-long"]
fn fresh_scenarios_satisfy_the_oracle() {
    let seconds = std::env::var("SCENARIO_SECONDS").map_or(300, |text| text.parse().unwrap());
    let min_count: usize = std::env::var("SCENARIOS").map_or(0, |text| text.parse().unwrap());
    let end = Instant::now() + Duration::from_secs(seconds);
    let count = AtomicUsize::new(0);
    let failures = Mutex::new(BTreeMap::new());
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                let mut runner = TestRunner::default();
                while Instant::now() < end || count.load(Ordering::Relaxed) < min_count {
                    if count.fetch_add(1, Ordering::Relaxed) % 1000 == 999 {
                        println!("{count:?} scenarios started");
                    }
                    check_fresh_scenario(&mut runner, &failures);
                }
            });
        }
    });
    println!("{count:?} scenarios");
    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "failures by kind: {failures:?}");
}

fn check_fresh_scenario(runner: &mut TestRunner, failures: &Mutex<BTreeMap<String, usize>>) {
    let (kind, events) = scenario().new_tree(runner).unwrap().current();
    let Some(failure) = find_failure(kind, &events) else { return };
    // The lock also keeps the logs of two failures apart.
    let mut failures = failures.lock().unwrap();
    let seen = failures.entry(headline(&failure)).or_default();
    *seen += 1;
    if *seen <= EXAMPLES {
        let events = shrink(kind, events, &headline(&failure));
        let failure = find_failure(kind, &[&[Event::Log], &events[..]].concat()).unwrap_or_default().replace('\n', " ");
        println!("FAILED ({kind:?}, &{events:?}), // {failure:.300}");
    }
}

fn find_failure(kind: PayloadKind, events: &[Event]) -> Option<String> {
    let panic = std::panic::catch_unwind(|| Fleet::run(kind, events).check_recovery()).err()?;
    let literal = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    Some(literal.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default())
}

/// Returns the first words of a message, without names and numbers.
fn headline(failure: &str) -> String {
    let words = failure.split_whitespace().filter(|word| !word.contains(char::is_numeric));
    words.take(6).collect::<Vec<_>>().join(" ")
}

/// Removes every event that the failure does not need.
fn shrink(kind: PayloadKind, mut events: Vec<Event>, expected: &str) -> Vec<Event> {
    for size in [8, 3, 1, 1] {
        for start in (0..events.len()).step_by(size).rev() {
            let mut shorter = events.clone();
            shorter.drain(start..events.len().min(start + size));
            if find_failure(kind, &shorter).is_some_and(|failure| headline(&failure) == expected) {
                events = shorter;
            }
        }
    }
    events
}
