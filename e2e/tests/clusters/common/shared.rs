//! Fleets that several tests use, one test after the other: to start a fleet costs more than most tests do with it.
//!
//! A test has the whole fleet to itself and may stop and kill its parts. It finds the fleet as [`reset`] leaves it. Tests take
//! their turns in the order of their names, so a run can be repeated. A test that loses data, changes the members or
//! needs other options starts a fleet of its own with [`super::up`].

mod reset;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Condvar, Mutex, MutexGuard};

use e2e::harness::TestFolder;
use e2e::playground::{Options, Playground};
use e2e::progress::Progress;
use e2e::room::{self, Stopwatch};
use serde_json::json;
use tokio::runtime::Runtime;

use super::{EAST, Fleet, MARS, WEST, sound};
use reset::Baseline;

/// Two members of three nodes, to which rollouts may apply some kinds of objects.
pub static TWO: SharedFleet = SharedFleet::new("two", |dir| {
    let rules = json!([
        {"apiGroups": [""], "resources": ["configmaps"]},
        {"apiGroups": ["batch"], "resources": ["jobs"]},
        {"apiGroups": ["argoproj.io", "apps.kruise.io"], "resources": ["applications", "clonesets"]},
    ]);
    Options { nodes: 3, ..Options::new(dir, 2, 1).named(&[EAST, WEST]).with_manifests("shop", rules) }
});
/// Three members, whose agents may set images and nothing else.
pub static THREE: SharedFleet = SharedFleet::new("three", |dir| Options::new(dir, 3, 1).named(&[EAST, WEST, MARS]));
/// Ten numbered members, and three controllers.
pub static TEN: SharedFleet = SharedFleet::new("ten", |dir| Options::new(dir, 10, 3));
/// Two members, and three controllers that can be given faults. The second agent has no webhook.
pub static REPLICATED: SharedFleet = SharedFleet::new("replicated", |dir| Options {
    faults: true,
    ..Options::new(dir, 2, 3).named(&[EAST, WEST]).without_webhook(&[WEST])
});
/// Two numbered members, and a Prometheus.
pub static MEASURED_TWO: SharedFleet =
    SharedFleet::new("measured-two", |dir| Options::new(dir, 2, 1).with_prometheus());
/// Three members, three controllers, and a Prometheus.
pub static MEASURED_THREE: SharedFleet =
    SharedFleet::new("measured-three", |dir| Options::new(dir, 3, 3).named(&[EAST, WEST, MARS]).with_prometheus());

/// A fleet that runs for as long as tests wait for it.
pub struct SharedFleet {
    name: &'static str,
    options: fn(PathBuf) -> Options,
    queue: Mutex<Queue>,
    changed: Condvar,
}

struct Queue {
    /// Names of the tests that wait for their turn.
    waiting: BTreeSet<String>,
    state: State,
}

enum State {
    /// Nobody has started the fleet, or it has ended with its last test.
    Down,
    /// A test starts it or uses it.
    Taken,
    Free(Box<Running>),
}

/// The fields end in their order: the folder last.
struct Running {
    fleet: Fleet,
    /// The fleet's tasks outlive each test, so they can't be on a test's runtime.
    runtime: Runtime,
    baseline: Baseline,
    earlier_tests: Vec<String>,
    folder: TestFolder,
}

/// The right to start or use a fleet. After a failure the fleet is down, its folder is kept, and the next test starts
/// another.
struct Turn<'a> {
    shared: &'a SharedFleet,
    leaves: State,
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.shared.queue().state = std::mem::replace(&mut self.leaves, State::Down);
        self.shared.changed.notify_all();
    }
}

impl SharedFleet {
    const fn new(name: &'static str, options: fn(PathBuf) -> Options) -> Self {
        let queue = Mutex::new(Queue { waiting: BTreeSet::new(), state: State::Down });
        Self { name, options, queue, changed: Condvar::new() }
    }

    /// Runs the body of a `#[test]` when it is its turn, and then checks that all that the controllers keep is sound.
    pub fn run(&self, test: impl AsyncFnOnce(&Playground)) {
        let name = room::current_test();
        let (mut turn, mut running) = self.wait_for_turn(&name);
        let Running { fleet, runtime, baseline, earlier_tests, folder } = &mut *running;
        eprintln!("the shared fleet \"{}\" is in {}; before: {earlier_tests:#?}", self.name, folder.path().display());
        earlier_tests.push(name);
        let stopwatch = Stopwatch::start(1 + fleet.member_names().len());
        runtime.block_on(Box::pin(test(fleet)));
        runtime.block_on(sound::check(fleet));
        drop(stopwatch);
        if self.queue().waiting.is_empty() {
            running.runtime.block_on(running.fleet.playground.stop());
        } else {
            runtime.block_on(baseline.restore(fleet));
            turn.leaves = State::Free(running);
        }
    }

    fn wait_for_turn(&self, test: &String) -> (Turn<'_>, Box<Running>) {
        self.queue().waiting.insert(test.clone());
        loop {
            let is_another_ones = |queue: &mut Queue| match queue.state {
                State::Down => false,
                State::Taken => true,
                State::Free(_) => queue.waiting.first() != Some(test),
            };
            let mut queue = self.changed.wait_while(self.queue(), is_another_ones).unwrap();
            // Also while it starts the fleet: if that fails, nobody must wait for this test.
            queue.waiting.remove(test);
            let state = std::mem::replace(&mut queue.state, State::Taken);
            drop(queue);
            let mut turn = Turn { shared: self, leaves: State::Down };
            if let State::Free(running) = state {
                return (turn, running);
            }
            turn.leaves = State::Free(self.start());
            self.queue().waiting.insert(test.clone());
        }
    }

    fn start(&self) -> Box<Running> {
        let folder = TestFolder::new(self.name).unwrap();
        let runtime = Runtime::new().unwrap();
        let options = (self.options)(folder.path().join("playground"));
        let room = runtime.block_on(room::take_shared(1 + options.members.len(), self.name));
        let fleet = runtime.block_on(Fleet::start(room, options, Progress::stderr()));
        let baseline = Baseline::of(&fleet);
        Box::new(Running { fleet, runtime, baseline, earlier_tests: Vec::new(), folder })
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap()
    }
}
