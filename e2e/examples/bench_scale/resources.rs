//! The memory and disk that the whole benchmark uses: the hub, the controllers, Prometheus and the fakes.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Error, Result, anyhow, ensure};
use e2e::capacity::free_mebibytes;
use nix::sys::statvfs::statvfs;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::meter::print_row;
use crate::options::{Arguments, Phase};

/// The memory and the disk space that must stay free, in MiB. Without swap, a machine can hang before the kernel kills a process.
const RESERVE_MIB: u64 = 1024;
/// Interval between samples. Processes on a few cores allocate less than the reserve in this time.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);

/// Estimates the peak memory of all processes, in MiB.
///
/// The terms are rounded up from the peaks in `docs/development/benchmarks/scale.md`.
fn estimate_mebibytes(arguments: &Arguments) -> u64 {
    let has_failover = arguments.controllers == 1 && arguments.phases.contains(&Phase::Failover);
    let replicas = if has_failover { 3 } else { arguments.controllers };
    let members_kib = arguments.members.get() * (320 + 64 * replicas);
    let assignments_kib = arguments.assignments() * (8 + 8 * replicas);
    let mebibytes = 2048 + arguments.rollouts.get() + (members_kib + assignments_kib) / 1024;
    u64::try_from(mebibytes).unwrap()
}

/// What is available on the machine, in MiB. A value is `u64::MAX` if it is unknown.
#[derive(Clone, Copy)]
struct Available {
    memory: u64,
    /// In the temporary directory, which has all data and logs.
    disk: u64,
}

impl Available {
    fn read() -> Self {
        let disk = statvfs(&std::env::temp_dir())
            .map_or(u64::MAX, |stats| stats.blocks_available() * stats.fragment_size() / (1024 * 1024));
        Self { memory: free_mebibytes(), disk }
    }

    fn is_low(self) -> bool {
        self.memory.min(self.disk) < RESERVE_MIB
    }
}

/// Samples the machine on its own thread, which a busy runtime cannot delay.
pub struct ResourceMonitor {
    at_start: Available,
    lowest: Mutex<Available>,
    low: Notify,
}

impl ResourceMonitor {
    /// Prints the memory that the benchmark needs, and starts sampling. Fails if less is available.
    pub fn start(arguments: &Arguments) -> Result<Arc<Self>> {
        let at_start = Available::read();
        let needed = estimate_mebibytes(arguments) + RESERVE_MIB;
        print_row("memory needed; available", format!("{needed} MiB; {} MiB", at_start.memory));
        ensure!(
            at_start.memory >= needed,
            "the benchmark needs {needed} MiB of memory, fake members included, but only {} MiB are available. \
             Free some memory, or lower --members, --rollouts or --selected",
            at_start.memory
        );
        let monitor = Arc::new(Self { at_start, lowest: Mutex::new(at_start), low: Notify::new() });
        let weak = Arc::downgrade(&monitor);
        thread::spawn(move || {
            while let Some(monitor) = weak.upgrade() {
                monitor.record(Available::read());
                thread::sleep(SAMPLE_INTERVAL);
            }
        });
        Ok(monitor)
    }

    /// Waits until memory or disk space is below the reserve, and returns the reason to stop.
    pub async fn wait_until_low(&self) -> Error {
        self.low.notified().await;
        let Available { memory, disk } = *self.lowest.lock();
        anyhow!(
            "stopped with {memory} MiB of memory available and {disk} MiB free in {}. Both must stay above {RESERVE_MIB} MiB",
            std::env::temp_dir().display()
        )
    }

    /// Prints how far the available memory and disk space have fallen since the start.
    pub fn print_peaks(&self) {
        let lowest = *self.lowest.lock();
        let memory = self.at_start.memory - lowest.memory;
        let disk = self.at_start.disk - lowest.disk;
        print_row("whole benchmark: peak memory; disk", format!("{memory} MiB; {disk} MiB"));
    }

    fn record(&self, sample: Available) {
        let mut lowest = self.lowest.lock();
        lowest.memory = lowest.memory.min(sample.memory);
        lowest.disk = lowest.disk.min(sample.disk);
        if sample.is_low() {
            self.low.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn estimate_covers_the_measured_run() {
        let command = "bench_scale --members 1000 --rollouts 300 --selected 100 --phases gated";
        assert!((3072..4096).contains(&estimate_mebibytes(&Arguments::parse_from(command.split(' ')))));
    }

    #[test]
    fn run_that_does_not_fit_is_refused() {
        let command = "bench_scale --members 1000000 --rollouts 1000000";
        assert!(ResourceMonitor::start(&Arguments::parse_from(command.split(' '))).is_err());
    }

    #[test]
    fn low_memory_or_disk_stops_the_run() {
        let at_start = Available { memory: 4096, disk: 4096 };
        for (memory, disk, is_stopped) in [(1024, 1024, false), (1023, 4096, true), (4096, 1023, true)] {
            let monitor = ResourceMonitor { at_start, lowest: Mutex::new(at_start), low: Notify::new() };
            monitor.record(Available { memory, disk });
            assert_eq!(monitor.wait_until_low().now_or_never().is_some(), is_stopped);
        }
    }
}
