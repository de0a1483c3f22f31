//! Reads and rewrites `metadata.managedFields`, for the agent and the plugin. No I/O.

mod field_set;
pub mod handover;

pub use field_set::*;
