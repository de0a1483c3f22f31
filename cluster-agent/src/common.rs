//! Building blocks that depend on no other module: backoff, the clock, logging, metrics, packed JSON, probes and problems.

pub mod backoff;
pub mod clock;
pub mod logging;
pub mod metrics;
pub mod packed;
pub mod probes;
pub mod problems;
