//! Room for clusters on this machine: who starts some for a test waits until there is enough for all of them.

use std::io::Write as _;
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// Mebibytes that a cluster takes, with its API server, database, controllers and agent.
const CLUSTER_MEBIBYTES: u64 = 600;
/// The number of clusters that one core can run. An idle one takes 3 % of the core, and one in a test a tenth; with
/// more of them, the tests themselves would hardly get on.
const CLUSTERS_PER_CORE: usize = 7;

/// The clusters that this machine can run at a time. They are counted in this process alone: two test programs that run at
/// the same time don't know of each other's clusters.
static CAPACITY: LazyLock<Capacity> = LazyLock::new(|| {
    let all = capacity(cores(), free_mebibytes());
    Capacity { free: Arc::new(Semaphore::new(all)), all }
});

struct Capacity {
    /// A permit for each cluster that could still be started.
    free: Arc<Semaphore>,
    all: usize,
}

/// Room for some clusters, until it is dropped.
#[derive(Debug)]
pub struct Room {
    /// None if several tests use the clusters.
    stopwatch: Option<Stopwatch>,
    _permits: Option<OwnedSemaphorePermit>,
}

/// The time that the current test has on its clusters. It is printed when this is dropped: `scripts/test` reads that line
/// for its table of the slowest tests.
#[derive(Debug)]
pub struct Stopwatch {
    clusters: usize,
    since: Instant,
}

impl Stopwatch {
    /// Starts to count, for a test on so many clusters.
    pub fn start(clusters: usize) -> Self {
        Self { clusters, since: Instant::now() }
    }
}

impl Drop for Stopwatch {
    fn drop(&mut self) {
        let thread = std::thread::current();
        let (test, seconds) = (thread.name().unwrap_or("somebody"), self.since.elapsed().as_secs_f64());
        // Not by a macro, whose output the test runner keeps to itself.
        let _ = writeln!(std::io::stderr(), "{test} ran for {seconds:.1} s on {} clusters", self.clusters);
    }
}

/// Waits for room for so many clusters of one test, and times the test. A request above the machine's capacity is not
/// refused: it waits until no other test has a cluster.
pub async fn take(clusters: usize) -> Room {
    let mut room = take_untimed(clusters).await;
    room.stopwatch = Some(Stopwatch::start(clusters));
    room
}

/// Waits as [`take`] does, for clusters of several tests, each of which has its own [`Stopwatch`].
pub async fn take_untimed(clusters: usize) -> Room {
    let wanted = u32::try_from(clusters.min(CAPACITY.all)).unwrap_or(u32::MAX);
    // It fails only when the semaphore is closed, which nobody does.
    let permits = Arc::clone(&CAPACITY.free).acquire_many_owned(wanted).await.ok();
    Room { stopwatch: None, _permits: permits }
}

/// Waits for a turn to start a cluster. A start takes a core for four seconds: a dozen at once would end no sooner, and
/// keep the fleets that run from their heartbeats.
pub(crate) async fn turn_to_start() -> Option<SemaphorePermit<'static>> {
    static TURNS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(cores()));
    TURNS.acquire().await.ok()
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn capacity(cores: usize, free_mebibytes: u64) -> usize {
    let by_memory = usize::try_from(free_mebibytes / CLUSTER_MEBIBYTES).unwrap_or(usize::MAX);
    by_memory.min(cores * CLUSTERS_PER_CORE).max(1)
}

/// Memory that programs could take now, as the kernel estimates it; where it doesn't say, plenty.
fn free_mebibytes() -> u64 {
    let text = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("MemAvailable:"));
    let kibibytes = line.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    kibibytes.map_or(u64::MAX, |kibibytes| kibibytes / 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_cores_nor_memory_are_overbooked() {
        assert_eq!(capacity(2, 20_000), 14);
        assert_eq!(capacity(8, 6_000), 10);
        assert_eq!(capacity(1, 100), 1, "one cluster is always tried");
    }
}
