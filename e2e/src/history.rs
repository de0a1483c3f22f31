//! A generated history of metrics in which another tool released workloads to a fleet, for `kubectl clusterrollout replay`.
//!
//! [`History::generate`] plans the pods and lists what happened. A [`Server`] loads their samples, the [`Plugin`] replays them,
//! and [`Report::compare`] checks the result against that list.

mod convention;
mod model;
mod plugin;
mod report;
mod samples;
mod server;
mod spec;

pub use convention::Convention;
pub use model::{History, Release};
pub use plugin::{Plugin, format_time};
pub use report::{Advice, Comparison, ReplayedRelease, Report, Verdict, WorkloadSummary};
pub use server::{Backend, Server};
pub use spec::{HOUR, Loss, MINUTE, ReleaseKind, Spec, Workload};
