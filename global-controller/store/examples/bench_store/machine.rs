//! Processor time, memory and disk space of processes, from /proc and the file system.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use e2e::process::{processor_seconds, resident_kibibytes};

/// Threads of this store begin with it; what they do is the server's work and not its callers'.
const STORE_THREADS: &str = "store-";
/// `st_blocks` counts in these, whatever the file system's own blocks are.
const BLOCK_BYTES: u64 = 512;

/// Processor time of a process so far, user and system.
pub fn process_time(id: u32) -> Result<Duration> {
    Ok(Duration::from_secs_f64(processor_seconds(&id.to_string())?))
}

/// Processor time of this process's own store threads so far.
pub fn store_threads_time() -> Result<Duration> {
    let mut sum = 0.0;
    for entry in fs::read_dir("/proc/self/task")? {
        let folder = entry?.path();
        // A thread may end while we look.
        let Ok(name) = fs::read_to_string(folder.join("comm")) else { continue };
        if name.starts_with(STORE_THREADS) {
            let thread = folder.file_name().unwrap_or_default().display().to_string();
            sum += processor_seconds(&format!("self/task/{thread}")).unwrap_or(0.0);
        }
    }
    Ok(Duration::from_secs_f64(sum))
}

/// Resident memory of a process in bytes.
pub fn resident_bytes(id: u32) -> Result<u64> {
    Ok(resident_kibibytes(id)? * 1024)
}

/// Bytes that a folder takes on the disk.
pub fn disk_bytes(folder: &Path) -> Result<u64> {
    let mut sum = 0;
    for entry in fs::read_dir(folder).with_context(|| format!("failed to list '{}'", folder.display()))? {
        let entry = entry?;
        // A file may be removed while we look.
        let Ok(metadata) = entry.metadata() else { continue };
        sum += metadata.blocks() * BLOCK_BYTES;
        if metadata.is_dir() {
            sum += disk_bytes(&entry.path())?;
        }
    }
    Ok(sum)
}
