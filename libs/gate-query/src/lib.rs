//! What lies between a gate's queries and Prometheus: their syntax, their batching, and the reading of their results.
//!
//! The controller and the replay of past releases share this crate. It does no I/O.

mod batch;
mod literals;
mod results;
mod rewrite;
mod syntax;

pub use batch::{BatchQuery, Batcher, MAX_QUERY_BYTES, batch_size};
pub use results::read_output;
pub use syntax::{check_syntax, validate_queries, validate_query};
