//! Searches for releases that destroy something which a rollback cannot bring back.
//!
//! The real decision core (`hub`) and the real agent (`agent`) run together on modeled clusters (`cluster`). A seeded
//! `scenario` edits specs and disturbs the fleet, and the `oracle` judges what happens in the clusters.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

mod agent;
mod cluster;
mod controls;
mod fleet;
mod hub;
mod member;
mod oracle;
mod payload;
mod real_api_server;
mod regressions;
mod runner;
mod sabotage;
mod scenario;
mod user;

/// The default of `SCENARIOS`.
const DEFAULT_SCENARIOS: u64 = 1_000;

#[test]
fn first_generated_releases_destroy_nothing() {
    runner::search(30);
}

#[test]
#[ignore = "make test-long"]
fn generated_releases_destroy_nothing() {
    runner::search(runner::read_number("SCENARIOS").unwrap_or(DEFAULT_SCENARIOS));
}
