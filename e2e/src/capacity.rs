//! Limits how many clusters run on this machine at once. A test waits until there is capacity for all of its clusters.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io::Write as _;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, watch};

/// Memory per cluster in MiB, including API server, etcd, controllers and agent.
const CLUSTER_MEBIBYTES: u64 = 600;
/// Clusters per CPU core. An idle cluster uses 3% of a core and an active one 10%, so more would starve the tests.
const CLUSTERS_PER_CORE: usize = 6;
/// Delay after the first request, so that tests starting together are all queued before any is admitted.
const ADMISSION_DELAY: Duration = Duration::from_secs(1);

/// The machine's cluster capacity. It is tracked per process, so concurrent test binaries do not account for each
/// other.
static CAPACITY: LazyLock<Capacity> = LazyLock::new(|| {
    let all = max_clusters(cores(), free_mebibytes());
    Capacity {
        free_permits: Arc::new(Semaphore::new(all)),
        total: all,
        queue: watch::Sender::default(),
        opens_at: Instant::now() + ADMISSION_DELAY,
    }
});

struct Capacity {
    /// One permit per cluster that can still be started.
    free_permits: Arc<Semaphore>,
    total: usize,
    queue: watch::Sender<BTreeSet<Priority>>,
    /// When admission begins.
    opens_at: Instant,
}

/// Admission order, which is identical in every run.
///
/// Fleets shared by several tests go first: they run longest, and starting one last would leave the other cores idle.
/// Among them the early ones go first, and then the largest, because later it would have to wait for other tests to
/// release their clusters. Long tests follow, and then all other tests in name order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    Shared { start: Start, clusters: Reverse<usize>, fleet: &'static str },
    Long { test: String },
    Own { test: String },
}

/// When a shared fleet starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Start {
    /// Before the others, because it needs the whole machine, or because its tests take as long as all others.
    Early,
    /// In the order of its size.
    BySize,
}

/// An entry in the admission queue, removed on drop.
struct QueueEntry(Priority);

impl QueueEntry {
    fn enqueue(priority: Priority) -> Self {
        CAPACITY.queue.send_modify(|queue| queue.extend([priority.clone()]));
        Self(priority)
    }
}

impl Drop for QueueEntry {
    fn drop(&mut self) {
        CAPACITY.queue.send_if_modified(|queue| queue.remove(&self.0));
    }
}

/// Reserved capacity for some clusters, released on drop.
#[derive(Debug)]
pub struct Reservation {
    /// `None` if several tests share the clusters.
    _stopwatch: Option<Stopwatch>,
    _permits: Option<OwnedSemaphorePermit>,
}

/// Times the current test and prints the duration on drop. `scripts/test` parses that line to list the slowest tests.
#[derive(Debug)]
pub struct Stopwatch {
    clusters: usize,
    since: Instant,
}

impl Stopwatch {
    /// Starts timing a test that uses the given number of clusters.
    pub fn start(clusters: usize) -> Self {
        Self { clusters, since: Instant::now() }
    }
}

impl Drop for Stopwatch {
    fn drop(&mut self) {
        let (test, seconds) = (current_test(), self.since.elapsed().as_secs_f64());
        // Write directly, because the test runner captures `eprintln!`.
        let _ = writeln!(std::io::stderr(), "{test} ran for {seconds:.1} s on {} clusters", self.clusters);
    }
}

/// Waits for capacity for one test's clusters and starts timing the test. A request that exceeds the machine's capacity
/// waits until no other test has a cluster.
pub async fn reserve(clusters: usize) -> Reservation {
    reserve_timed(clusters, Priority::Own { test: current_test() }).await
}

/// Like [`reserve`], but with priority, for long tests that must not start last.
pub async fn reserve_early(clusters: usize) -> Reservation {
    reserve_timed(clusters, Priority::Long { test: current_test() }).await
}

async fn reserve_timed(clusters: usize, priority: Priority) -> Reservation {
    let permits = acquire_permits(clusters, priority).await;
    Reservation { _stopwatch: Some(Stopwatch::start(clusters)), _permits: permits }
}

/// Like [`reserve`], for clusters shared by several tests. Each of those tests has its own [`Stopwatch`].
pub async fn reserve_shared(clusters: usize, fleet: &'static str, start: Start) -> Reservation {
    Reservation {
        _stopwatch: None,
        _permits: acquire_permits(clusters, Priority::Shared { start, clusters: Reverse(clusters), fleet }).await,
    }
}

async fn acquire_permits(clusters: usize, priority: Priority) -> Option<OwnedSemaphorePermit> {
    let entry = QueueEntry::enqueue(priority);
    tokio::time::sleep_until(CAPACITY.opens_at.into()).await;
    // Both calls fail only if the channel or semaphore is closed, which never happens.
    CAPACITY.queue.subscribe().wait_for(|queue| queue.range(..&entry.0).next().is_none()).await.ok()?;
    let requested = u32::try_from(clusters.min(CAPACITY.total)).unwrap_or(u32::MAX);
    Arc::clone(&CAPACITY.free_permits).acquire_many_owned(requested).await.ok()
}

/// Returns the name of the test running on this thread.
pub fn current_test() -> String {
    std::thread::current().name().unwrap_or("unknown").to_owned()
}

/// Waits for a permit to start a cluster. A start uses one core for 4s. Starting a dozen at once would be no faster and
/// would delay the heartbeats of running fleets.
pub(crate) async fn acquire_start_permit() -> Option<SemaphorePermit<'static>> {
    static START_PERMITS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(cores()));
    START_PERMITS.acquire().await.ok()
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn max_clusters(cores: usize, free_mebibytes: u64) -> usize {
    let by_memory = usize::try_from(free_mebibytes / CLUSTER_MEBIBYTES).unwrap_or(usize::MAX);
    by_memory.min(cores * CLUSTERS_PER_CORE).max(1)
}

/// Returns the kernel's estimate of available memory in MiB, or `u64::MAX` if unknown.
pub fn free_mebibytes() -> u64 {
    let text = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("MemAvailable:"));
    let kibibytes = line.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    kibibytes.map_or(u64::MAX, |kibibytes| kibibytes / 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capacity_is_limited_by_cores_and_memory() {
        assert_eq!(max_clusters(2, 20_000), 12);
        assert_eq!(max_clusters(8, 6_000), 10);
        assert_eq!(max_clusters(1, 100), 1, "at least one cluster is always allowed");
    }

    #[tokio::test]
    async fn admits_shared_fleets_then_long_tests_then_by_name() {
        let shared = |clusters, fleet| Priority::Shared { start: Start::BySize, clusters: Reverse(clusters), fleet };
        let early = || Priority::Shared { start: Start::Early, clusters: Reverse(2), fleet: "busy" };
        let own = |test: &str| Priority::Own { test: test.to_owned() };
        let long = || Priority::Long { test: "z".to_owned() };
        let requests = [own("b"), shared(3, "small"), own("a"), long(), shared(11, "ten"), early()];
        let served = parking_lot::Mutex::new(Vec::new());
        let request = async |priority: Priority| {
            let _all = acquire_permits(usize::MAX, priority.clone()).await;
            served.lock().push(priority);
        };
        futures::future::join_all(requests.map(request)).await;
        assert_eq!(*served.lock(), [early(), shared(11, "ten"), shared(3, "small"), long(), own("a"), own("b")]);
    }
}
