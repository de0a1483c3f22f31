//! The length of everything: the full run for the record, the quick one for a look.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};

/// Names etcd's program.
const ETCD: &str = "ETCD";

/// The length of a run, and its files.
pub struct Plan {
    /// Path of the JSON.
    pub out: PathBuf,
    /// etcd's program.
    pub etcd: PathBuf,
    /// Pairs of each measure.
    pub pairs: usize,
    /// Length of one load.
    pub window: Duration,
    /// Length of the warm-up before each load: connections, caches, the log's first files.
    pub warm_up: Duration,
    /// Pause between loads: what one side still has to write must not slow the other.
    pub settle: Duration,
    /// Keys of the range.
    pub range_keys: usize,
    /// Puts whose way to 100 watchers is timed.
    pub fanouts: usize,
    /// Watchers whose memory is measured in a pair; those of all pairs together must fit the streams that a connection
    /// of ours bears, 1,024.
    pub watchers: usize,
    /// Leaders killed.
    pub kills: usize,
    /// Puts after which memory and disk are measured.
    pub puts: usize,
}

impl Plan {
    /// `QUICK=1`: one pair of each; else five, and fifty kills.
    pub fn from_environment() -> Result<Self> {
        let etcd = std::env::var_os(ETCD).with_context(|| format!("{ETCD} names no program of etcd"))?.into();
        let quick = std::env::var("QUICK").is_ok_and(|value| value == "1");
        let default = if quick { "target/bench/store.json" } else { "docs/bench/store.json" };
        let out = std::env::var_os("OUT").map_or_else(|| PathBuf::from(default), PathBuf::from);
        Ok(Self {
            out,
            etcd,
            pairs: if quick { 1 } else { 5 },
            window: Duration::from_secs(if quick { 2 } else { 3 }),
            warm_up: Duration::from_millis(500),
            settle: Duration::from_millis(500),
            range_keys: 100_000,
            fanouts: if quick { 100 } else { 200 },
            watchers: if quick { 2_000 } else { 800 },
            kills: if quick { 5 } else { 50 },
            puts: if quick { 200_000 } else { 1_000_000 },
        })
    }
}
