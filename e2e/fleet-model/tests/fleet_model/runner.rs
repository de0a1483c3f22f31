//! Runs scenarios, and reports those that break a promise.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};

use crate::agent::AgentProcess;
use crate::fleet::Fleet;
use crate::oracle::{Fault, Verdict, Violation};
use crate::scenario::{Event, Scenario, Setup, generate};

/// The number of scenarios that are shrunk and traced for each kind of fault.
const EXAMPLES: usize = 3;
/// The number of lines at the end of a trace that a report shows.
const TRACE_LINES: usize = 60;

/// Runs scenarios on one thread.
pub struct Runner {
    process: AgentProcess,
    /// The fleets after their first installation, which takes longer than most scenarios.
    installed: BTreeMap<Setup, Fleet>,
}

impl Runner {
    pub fn new() -> Self {
        Self { process: AgentProcess::start(), installed: BTreeMap::new() }
    }

    /// Returns a fleet whose rollouts have succeeded.
    pub fn install(&mut self, setup: Setup) -> Fleet {
        let install = || {
            let mut fleet = Fleet::new(setup);
            fleet.trace = Some(Vec::new());
            fleet.members[0].cluster.exchanges = Some(Vec::new());
            let result = fleet.install(&mut self.process);
            let trace = fleet.trace.take().unwrap();
            assert!(result.is_ok(), "{setup:?} was not installed: {result:?}\n{}", trace.join("\n"));
            fleet
        };
        self.installed.entry(setup).or_insert_with(install).clone()
    }

    /// Performs the events, and then lets the fleet finish.
    pub fn play(&mut self, fleet: &mut Fleet, events: &[Event]) -> Verdict {
        self.play_only(fleet, &[events, &[Event::Finish]].concat())
    }

    pub fn play_only(&mut self, fleet: &mut Fleet, events: &[Event]) -> Verdict {
        let play = || events.iter().try_for_each(|event| fleet.perform(&mut self.process, *event));
        catch_unwind(AssertUnwindSafe(play)).unwrap_or_else(|panic| {
            self.process = AgentProcess::start();
            let message =
                panic.downcast_ref::<String>().cloned().or(panic.downcast_ref::<&str>().map(ToString::to_string));
            Err(Violation { fault: Fault::Panic, message: message.unwrap_or_default() })
        })
    }

    pub fn run(&mut self, scenario: &Scenario) -> Verdict {
        let mut fleet = self.install(scenario.setup);
        fleet.members[0].cluster.exchanges = None;
        self.play(&mut fleet, &scenario.events)
    }

    /// Runs a scenario again, and returns its result and the last `lines` of what happened.
    pub fn trace(&mut self, scenario: &Scenario, lines: usize) -> String {
        let mut fleet = self.install(scenario.setup);
        fleet.trace = Some(Vec::new());
        let result = self.play(&mut fleet, &scenario.events);
        let trace = fleet.trace.unwrap();
        format!("{scenario:?}\n{}\n{result:?}", trace[trace.len().saturating_sub(lines)..].join("\n"))
    }

    /// Removes every event that the fault does not need.
    fn shrink(&mut self, mut scenario: Scenario, fault: Fault) -> Scenario {
        for index in (0..scenario.events.len()).rev() {
            let mut shorter = scenario.clone();
            shorter.events.remove(index);
            if self.run(&shorter).is_err_and(|violation| violation.fault == fault) {
                scenario = shorter;
            }
        }
        scenario
    }
}

/// Checks the generated scenarios on all cores. `SCENARIO` selects a single one, whose whole trace is printed.
pub fn search(count: u64) {
    let seed = read_number("SEED").unwrap_or(0);
    if let Some(number) = read_number("SCENARIO") {
        let scenario = generate(seed, number);
        let mut runner = Runner::new();
        println!("{}", runner.trace(&scenario, usize::MAX));
        return runner.run(&scenario).unwrap();
    }
    let next = AtomicU64::new(0);
    let work = || {
        let mut runner = Runner::new();
        let numbers =
            std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|number| *number < count);
        numbers.filter_map(|number| Some((number, runner.run(&generate(seed, number)).err()?))).collect::<Vec<_>>()
    };
    let failures: BTreeMap<u64, Violation> = std::thread::scope(|scope| {
        let threads: Vec<_> =
            (0..std::thread::available_parallelism().unwrap().get()).map(|_| scope.spawn(work)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    let mut runner = Runner::new();
    let mut counts = BTreeMap::new();
    for (number, Violation { fault, message }) in &failures {
        let scenario = generate(seed, *number);
        println!("\nSEED={seed} SCENARIO={number}: {fault:?}: {message}\n    {scenario:?}");
        let seen = counts.entry(*fault).or_insert(0);
        *seen += 1;
        if *seen <= EXAMPLES {
            let shrunk = runner.shrink(scenario, *fault);
            println!("Shrunk to {}", runner.trace(&shrunk, TRACE_LINES));
        }
    }
    assert!(failures.is_empty(), "{} of {count} scenarios failed with SEED={seed}: {counts:?}", failures.len());
}

pub fn read_number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is not a number: '{text}'")))
}
