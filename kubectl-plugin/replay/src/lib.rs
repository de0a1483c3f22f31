//! Finds the past releases of workloads in Prometheus, and judges them with the gate (rule 100).
//!
//! ```text
//! signals ─▶ scan ─▶ timeline ─▶ releases ─▶ judge ─▶ advice ─▶ report
//! which      when each template  updates,    the core's Release, with `measurer` for its queries,
//! series     ran on a cluster    reverts     for as long as `coverage` finds samples
//! ```
//!
//! The core decides what is asked and what the answers mean. This crate supplies the times of the updates, and the clock.

mod advice;
mod coverage;
mod error;
mod judge;
mod measurer;
mod members;
mod options;
mod releases;
mod report;
mod run;
mod scan;
mod server;
mod signals;
mod survey;
mod timeline;
mod wave;
mod workload;

pub use error::Error;
pub use options::{Options, Progress, Source, Task};
pub use report::{Advice, FailedRequests, ReplayedRelease, Report, Verdict, WorkloadSummary, count_releases};
pub use run::replay;
