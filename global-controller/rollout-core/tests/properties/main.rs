//! Property tests with random scenarios. They share one binary, so that the simulation is compiled only once.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

#[path = "../simulation/mod.rs"]
mod simulation;

mod any_order;
mod approvals;
mod lost_store;
mod no_op;
