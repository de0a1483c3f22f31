//! Queries Prometheus servers for gates. Results are not evaluated here.
//!
//! ```text
//! Sources::query(source, query, at, deadline)
//!   └─ Source: concurrency permit ─▶ attempt ─▶ attempt … ─▶ result
//!                circuit breaker ──┘   └─ credentials, TLS: reloaded on change
//! ```
//!
//! With `analysis.from: Member`, each agent queries its local Prometheus instead.
//!
//! The evaluation time is an argument, so all members of one round are measured at the same time however long the round
//! takes. A result is plain data. Every failure has a typed reason and is never represented as a number.

pub(crate) mod backtest;
mod batch;
mod circuit_breaker;
pub(crate) mod member_queries;
mod members;
mod prometheus;
mod queries;
pub(crate) mod scheduler;
pub(crate) mod sources;

pub use crate::common::metrics::QueryMetrics;
pub(crate) use member_queries::MemberQueries;
pub use prometheus_query::{EvalTimes, Labels, QueryFailure, QueryOutput};
pub use queries::{SourceQuery, run_queries};
pub(crate) use scheduler::{Measurer, run as measure, run_requests, source_queries, to_prometheus_result};
pub use sources::Sources;
