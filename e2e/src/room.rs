//! Room for clusters on this machine: who starts some for a test waits until there is enough for all of them.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io::Write as _;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, watch};

/// Mebibytes that a cluster takes, with its API server, database, controllers and agent.
const CLUSTER_MEBIBYTES: u64 = 600;
/// The number of clusters that one core can run. An idle one takes 3 % of the core, and one in a test a tenth; with
/// more of them, the tests themselves would hardly get on.
const CLUSTERS_PER_CORE: usize = 7;
/// The time after the first request for room in which the tests that start with it get into the queue.
const GATHERING: Duration = Duration::from_secs(1);

/// The clusters that this machine can run at a time. They are counted in this process alone: two test programs that run at
/// the same time don't know of each other's clusters.
static CAPACITY: LazyLock<Capacity> = LazyLock::new(|| {
    let all = capacity(cores(), free_mebibytes());
    Capacity {
        free: Arc::new(Semaphore::new(all)),
        all,
        waiting: watch::Sender::default(),
        opens: Instant::now() + GATHERING,
    }
});

struct Capacity {
    /// A permit for each cluster that could still be started.
    free: Arc<Semaphore>,
    all: usize,
    waiting: watch::Sender<BTreeSet<Rank>>,
    /// The time from which room is given.
    opens: Instant,
}

/// The order in which room is given, the same in each run. Shared fleets run longest, so they come first: a run that ended
/// with one would leave the cores idle. The largest of them would later have to wait for all others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Shared { clusters: Reverse<usize>, fleet: &'static str },
    Long { test: String },
    Own { test: String },
}

/// A place in the queue for room, until it is dropped.
struct Place(Rank);

impl Place {
    fn take(rank: Rank) -> Self {
        CAPACITY.waiting.send_modify(|ranks| ranks.extend([rank.clone()]));
        Self(rank)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        CAPACITY.waiting.send_if_modified(|ranks| ranks.remove(&self.0));
    }
}

/// Room for some clusters, until it is dropped.
#[derive(Debug)]
pub struct Room {
    /// None if several tests use the clusters.
    _stopwatch: Option<Stopwatch>,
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
        let (test, seconds) = (current_test(), self.since.elapsed().as_secs_f64());
        // Not by a macro, whose output the test runner keeps to itself.
        let _ = writeln!(std::io::stderr(), "{test} ran for {seconds:.1} s on {} clusters", self.clusters);
    }
}

/// Waits for room for so many clusters of one test, and times the test. A request above the machine's capacity is not
/// refused: it waits until no other test has a cluster.
pub async fn take(clusters: usize) -> Room {
    timed(clusters, Rank::Own { test: current_test() }).await
}

/// Waits as [`take`] does, for a test that takes minutes longer than others and must not be the last to start.
pub async fn take_early(clusters: usize) -> Room {
    timed(clusters, Rank::Long { test: current_test() }).await
}

async fn timed(clusters: usize, rank: Rank) -> Room {
    let permits = permits(clusters, rank).await;
    Room { _stopwatch: Some(Stopwatch::start(clusters)), _permits: permits }
}

/// Waits as [`take`] does, for clusters that several tests share. Each of those has its own [`Stopwatch`].
pub async fn take_shared(clusters: usize, fleet: &'static str) -> Room {
    Room { _stopwatch: None, _permits: permits(clusters, Rank::Shared { clusters: Reverse(clusters), fleet }).await }
}

async fn permits(clusters: usize, rank: Rank) -> Option<OwnedSemaphorePermit> {
    let place = Place::take(rank);
    tokio::time::sleep_until(CAPACITY.opens.into()).await;
    // Both fail only when their other end is closed, which nobody does.
    CAPACITY.waiting.subscribe().wait_for(|ranks| ranks.range(..&place.0).next().is_none()).await.ok()?;
    let wanted = u32::try_from(clusters.min(CAPACITY.all)).unwrap_or(u32::MAX);
    Arc::clone(&CAPACITY.free).acquire_many_owned(wanted).await.ok()
}

/// The name of the test on this thread.
pub fn current_test() -> String {
    std::thread::current().name().unwrap_or("somebody").to_owned()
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

    #[tokio::test]
    async fn room_goes_to_shared_fleets_first_then_to_long_tests_and_then_by_name() {
        let shared = |clusters, fleet| Rank::Shared { clusters: Reverse(clusters), fleet };
        let own = |test: &str| Rank::Own { test: test.to_owned() };
        let long = || Rank::Long { test: "z".to_owned() };
        let asking = [own("b"), shared(3, "small"), own("a"), long(), shared(11, "ten")];
        let served = std::sync::Mutex::new(Vec::new());
        let ask = async |rank: Rank| {
            let _all = permits(usize::MAX, rank.clone()).await;
            crate::lock(&served).push(rank);
        };
        futures::future::join_all(asking.map(ask)).await;
        assert_eq!(*crate::lock(&served), [shared(11, "ten"), shared(3, "small"), long(), own("a"), own("b")]);
    }
}
