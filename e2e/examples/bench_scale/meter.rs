//! Reads the CPU time and resident memory of processes from the kernel, and prints results.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::time::Instant;

use e2e::process::cpu_seconds;

pub fn print_row(label: &str, value: impl Display) {
    println!("{label:<46} {value}");
}

pub fn median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}

/// Formats times in seconds as their median, followed by all of them.
pub fn format_median(seconds: &[f64]) -> Option<String> {
    Some(format!("{:.3}s, median of {seconds:.3?}", median(seconds.iter().copied())?))
}

/// What a group of processes used. CPU time is their sum, and memory is that of the largest.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    pub seconds: f64,
    pub cpu_seconds: f64,
    pub mib: f64,
    pub peak_mib: f64,
}

impl Usage {
    pub fn cpu_percent(&self) -> f64 {
        100.0 * self.cpu_seconds / self.seconds
    }
}

impl Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self { seconds, cpu_seconds, mib, peak_mib }, percent) = (self, self.cpu_percent());
        write!(
            f,
            "{seconds:.2}s; CPU {cpu_seconds:.2}s ({percent:.1}% of a core); {mib:.0} MiB, peak {peak_mib:.0} MiB"
        )
    }
}

/// Measures the processes that a function lists. A process that exits before the reading is not counted.
pub struct Meter<F> {
    pids: F,
    started: Instant,
    cpu_before: BTreeMap<u32, f64>,
}

impl<F: Fn() -> Vec<u32>> Meter<F> {
    pub fn start(pids: F) -> Self {
        let cpu_before = pids().into_iter().map(|pid| (pid, cpu(pid))).collect();
        Self { pids, started: Instant::now(), cpu_before }
    }

    /// Returns the usage since the start, with the peak since [`reset_peak`].
    pub fn read(&self) -> Usage {
        let mut usage = Usage { seconds: self.started.elapsed().as_secs_f64(), ..Usage::default() };
        for pid in (self.pids)() {
            usage.cpu_seconds += cpu(pid) - self.cpu_before.get(&pid).unwrap_or(&0.0);
            usage.mib = usage.mib.max(mebibytes(pid, "VmRSS:"));
            usage.peak_mib = usage.peak_mib.max(mebibytes(pid, "VmHWM:"));
        }
        usage
    }
}

/// Resets the kernel's record of a process's peak resident memory.
pub fn reset_peak(pid: u32) {
    if let Err(error) = std::fs::write(format!("/proc/{pid}/clear_refs"), "5") {
        eprintln!("The peak memory of process {pid} includes earlier phases: {error}");
    }
}

fn cpu(pid: u32) -> f64 {
    cpu_seconds(&pid.to_string()).unwrap_or(f64::NAN)
}

fn mebibytes(pid: u32, field: &str) -> f64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let value = status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().next()?.parse().ok());
    value.unwrap_or(f64::NAN) / 1024.0
}
