//! Takes measurements through providers. Results are not evaluated here.
//!
//! ```text
//! scheduler ─▶ providers ─┬─▶ prometheus ─▶ a configured source
//!                         ├─▶ web ─▶ a configured source
//!                         └─▶ members ─▶ member_queries ─▶ the agent's providers
//! alerts ─▶ the configured Alertmanagers
//! ```
//!
//! A round waits in the `queue` while its Prometheus is busy, and each request then waits for `permits`. No timeout
//! includes either wait.
//!
//! The evaluation time is an argument, so all members of one round are measured at the same time however long the round
//! takes. A result is plain data. Every failure has a reason and is never represented as a number.

pub(crate) mod alerts;
mod facts;
mod live_images;
pub(crate) mod member_queries;
mod members;
mod permits;
mod prometheus;
mod providers;
mod queue;
pub(crate) mod scheduler;
mod web;

pub use crate::common::metrics::QueryMetrics;
pub(crate) use member_queries::MemberQueries;
pub(crate) use prometheus::PLAN_TENANT;
pub use prometheus::queries::{SourceQuery, run_queries};
pub use prometheus::sources::Sources;
pub use prometheus_query::{Labels, QueryFailure, QueryOutput};
pub(crate) use providers::{Measurer, PartialResults, run_ready_requests};
pub(crate) use scheduler::run as measure;
pub(crate) use web::WebSources;
