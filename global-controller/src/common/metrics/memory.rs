//! The memory usage and the memory limit of this process.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

/// Memory gauges, in bytes.
#[derive(Debug, Default)]
pub(crate) struct MemoryMetrics {
    resident: Gauge<u64, AtomicU64>,
    /// The container's memory limit, or 0 if it is unknown.
    pub limit: Gauge<u64, AtomicU64>,
}

impl MemoryMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Resident memory of this replica";
        registry.register_with_unit("memory_resident", help, Unit::Bytes, self.resident.clone());
        let help = "Memory limit of this replica, or the node's allocatable memory if it has no limit; 0 if unknown";
        registry.register_with_unit("memory_limit", help, Unit::Bytes, self.limit.clone());
    }

    /// Reads the resident memory from the kernel. Keeps the previous value if `/proc` is unreadable.
    pub(super) fn refresh(&self) {
        if let Some(bytes) = read_resident_bytes() {
            self.resident.set(bytes);
        }
    }
}

fn read_resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kibibytes = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next())?;
    kibibytes.parse::<u64>().ok()?.checked_mul(1024)
}
