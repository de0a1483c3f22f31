//! Fleets that several tests use in sequence, because starting a fleet takes longer than most tests.
//!
//! A test has exclusive use of the fleet and may stop or kill its parts. It starts from the state that [`reset`]
//! restores. Tests run in name order, so runs are reproducible. A test that destroys data, changes the membership or
//! needs other options starts its own fleet with [`super::start_fleet`]. The tests of a [`Group`] share one turn.

mod group;
mod reset;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Condvar, Mutex, MutexGuard};

use e2e::capacity::{self, Start, Stopwatch};
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground};
use e2e::progress::Progress;
use serde_json::json;
use tokio::runtime::Runtime;

use super::{EAST, Fleet, MARS, WEST, fake_alertmanager, invariants};
#[allow(unused_imports)] // Not every test target that includes this module has a group.
pub use group::Group;
use reset::Baseline;

/// Two members with three nodes each, where rollouts may apply a few additional kinds.
pub static TWO: SharedFleet = SharedFleet::new("two", |dir| {
    let rules = json!([
        {"apiGroups": [""], "resources": ["configmaps", "secrets"]},
        {"apiGroups": ["batch"], "resources": ["jobs"]},
        {"apiGroups": ["lambda.aws.upbound.io"], "resources": ["functions"]},
        {"apiGroups": ["argoproj.io", "apps.kruise.io"], "resources": ["applications", "clonesets", "rollouts"]},
        {"apiGroups": ["apps"], "resources": ["deployments", "replicasets"]},
    ]);
    let options = Options::new(dir, 2, 1).named(&[EAST, WEST]).with_external_alertmanager(fake_alertmanager::url());
    Options { nodes: 3, ..options.with_manifests("shop", rules) }
})
.early();
/// One member, where rollouts may apply the kinds of a typical chart in any namespace.
pub static ONE: SharedFleet = SharedFleet::new("one", |dir| {
    let cluster_manifests = json!([
        {"apiGroups": [""], "resources": ["namespaces", "configmaps", "serviceaccounts", "services", "pods"]},
        {"apiGroups": ["rbac.authorization.k8s.io"], "resources": ["roles", "rolebindings"]},
        {"apiGroups": ["batch"], "resources": ["jobs"]},
        {"apiGroups": ["apps"], "resources": ["deployments", "statefulsets"]},
        {"apiGroups": ["autoscaling"], "resources": ["horizontalpodautoscalers"]},
        {"apiGroups": ["apiextensions.k8s.io"], "resources": ["customresourcedefinitions"]},
        {"apiGroups": ["data.example.com"], "resources": ["databases"]},
        {"apiGroups": ["snapshot.storage.k8s.io"], "resources": ["volumesnapshots"]},
    ]);
    Options { cluster_manifests, analysis_jobs: job_rules(), ..Options::new(dir, 1, 1).named(&[EAST]) }
});
/// Three members whose agents may only set images.
pub static THREE: SharedFleet = SharedFleet::new("three", |dir| Options::new(dir, 3, 1).named(&[EAST, WEST, MARS]));
/// Ten numbered members and three controllers.
pub static TEN: SharedFleet = SharedFleet::new("ten", |dir| Options::new(dir, 10, 3)).early();
/// Two members and three controllers. The second agent has no webhook.
pub static REPLICATED: SharedFleet = SharedFleet::new("replicated", |dir| {
    Options {
    analysis_jobs: job_rules(),
    ..Options::new(dir, 2, 3).named(&[EAST, WEST]).without_webhook(&[WEST]).with_manifests("shop", json!([{"apiGroups": [""], "resources": ["configmaps"]}, {"apiGroups": ["apps"], "resources": ["deployments"]}]))
}
});
/// Three fake members and three controllers, for tests of the hub alone. The first fake has the label
/// `env: staging`, and the others `env: prod`. Fakes are not reset, so each test needs its own rollout name.
pub static FAKES: SharedFleet = SharedFleet::new("fakes", |dir| Options { fakes: 3, ..Options::new(dir, 0, 3) });
/// Two numbered members and Prometheus.
pub static TWO_WITH_PROMETHEUS: SharedFleet =
    SharedFleet::new("measured-two", |dir| Options::new(dir, 2, 1).with_prometheus());
/// Two members and Prometheus. The first member is agentless.
pub static HALF_AGENTLESS: SharedFleet = SharedFleet::new("half-agentless", |dir| {
    Options::new(dir, 2, 1).named(&[EAST, WEST]).with_agentless(&[EAST], 1).with_prometheus()
});
/// Three members, three controllers and Prometheus.
pub static THREE_WITH_PROMETHEUS: SharedFleet = SharedFleet::new("measured-three", |dir| {
    Options::new(dir, 3, 3)
        .named(&[EAST, WEST, MARS])
        .with_prometheus()
        .with_external_alertmanager(fake_alertmanager::url())
});

/// Returns the `analysis.jobs` value of the fleets that run analysis Jobs.
pub fn job_rules() -> serde_json::Value {
    json!({"enabled": true, "serviceAccounts": ["default/tester"], "secrets": ["default/login"], "unrestrictedNamespaces": ["kube-public"]})
}

/// A fleet that keeps running while tests are waiting for it.
pub struct SharedFleet {
    name: &'static str,
    options: fn(PathBuf) -> Options,
    start: Start,
    queue: Mutex<Queue>,
    changed: Condvar,
}

struct Queue {
    /// Names of the tests waiting for the fleet.
    waiting: BTreeSet<String>,
    state: FleetState,
}

enum FleetState {
    /// The fleet was never started, or was stopped after its last test.
    Down,
    /// A test is starting or using the fleet.
    InUse,
    Free(Box<RunningFleet>),
}

/// A running fleet. Fields drop in declaration order, so the directory is removed last.
struct RunningFleet {
    fleet: Fleet,
    /// The fleet's tasks outlive individual tests, so they need their own runtime.
    runtime: Runtime,
    baseline: Baseline,
    earlier_tests: Mutex<Vec<String>>,
    dir: TestDir,
}

impl RunningFleet {
    fn run(&self, test: impl AsyncFnOnce(&Playground)) {
        let mut earlier_tests = self.earlier_tests.lock().unwrap();
        eprintln!("the shared fleet is in {}; earlier tests: {:#?}", self.dir.path().display(), *earlier_tests);
        earlier_tests.push(capacity::current_test());
        drop(earlier_tests);
        let _stopwatch = Stopwatch::start(1 + self.fleet.member_names().len());
        self.runtime.block_on(Box::pin(test(&self.fleet)));
    }

    /// Kills the fleet, and keeps its directory with the logs.
    fn discard(self) {
        std::mem::forget(self.dir);
    }
}

/// Exclusive access to start or use a fleet. After a failure the fleet is down, its directory is kept, and the next
/// test starts a new one.
struct FleetGuard<'a> {
    shared: &'a SharedFleet,
    next_state: FleetState,
}

impl Drop for FleetGuard<'_> {
    fn drop(&mut self) {
        self.shared.queue().state = std::mem::replace(&mut self.next_state, FleetState::Down);
        self.shared.changed.notify_all();
    }
}

impl SharedFleet {
    pub const fn new(name: &'static str, options: fn(PathBuf) -> Options) -> Self {
        let queue = Mutex::new(Queue { waiting: BTreeSet::new(), state: FleetState::Down });
        Self { name, options, start: Start::BySize, queue, changed: Condvar::new() }
    }

    /// Starts the fleet before the others.
    const fn early(mut self) -> Self {
        self.start = Start::Early;
        self
    }

    /// Waits for exclusive access, runs the body of a `#[test]`, and then checks the controllers' invariants and the
    /// pods' memory limits.
    pub fn run(&self, test: impl AsyncFnOnce(&Playground)) {
        let (guard, running) = self.acquire(&capacity::current_test());
        running.run(test);
        self.release(guard, running);
    }

    /// Checks the fleet, and then resets it for the next test or stops it.
    fn release(&self, mut guard: FleetGuard<'_>, running: Box<RunningFleet>) {
        running.runtime.block_on(invariants::check(&running.fleet));
        running.fleet.memory.check();
        if self.queue().waiting.is_empty() {
            running.runtime.block_on(running.fleet.playground.stop());
        } else {
            running.runtime.block_on(running.baseline.restore(&running.fleet));
            guard.next_state = FleetState::Free(running);
        }
    }

    fn acquire(&self, test: &String) -> (FleetGuard<'_>, Box<RunningFleet>) {
        self.queue().waiting.insert(test.clone());
        loop {
            let must_wait = |queue: &mut Queue| match queue.state {
                FleetState::Down => false,
                FleetState::InUse => true,
                FleetState::Free(_) => queue.waiting.first() != Some(test),
            };
            let mut queue = self.changed.wait_while(self.queue(), must_wait).unwrap();
            // Leave the queue while starting the fleet too, so that other tests do not wait for this one if startup
            // fails.
            queue.waiting.remove(test);
            let state = std::mem::replace(&mut queue.state, FleetState::InUse);
            drop(queue);
            let mut guard = FleetGuard { shared: self, next_state: FleetState::Down };
            if let FleetState::Free(running) = state {
                return (guard, running);
            }
            guard.next_state = FleetState::Free(self.start());
            self.queue().waiting.insert(test.clone());
        }
    }

    fn start(&self) -> Box<RunningFleet> {
        let dir = TestDir::new(self.name).unwrap();
        let runtime = Runtime::new().unwrap();
        // A reset needs fault injection to delete what earlier tests have rejected.
        let options = Options { faults: true, ..(self.options)(dir.path().join("playground")) };
        let reservation = runtime.block_on(capacity::reserve_shared(1 + options.members.len(), self.name, self.start));
        let fleet = runtime.block_on(Fleet::start(reservation, options, Progress::stderr()));
        let baseline = Baseline::capture(&fleet);
        Box::new(RunningFleet { fleet, runtime, baseline, earlier_tests: Mutex::default(), dir })
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap()
    }
}
