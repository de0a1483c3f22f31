//! Tests of a release on a real kubelet. The hub is also the only member.
//!
//! Run with `make test-real`, which provides the cluster and runs the modules in this order: `installation`, `upgrade`,
//! `rollouts`, `pod_canary`, `volumes` and `operations`. See `docs/development/real-node.md`.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

mod cluster;
#[path = "../clusters/common/mod.rs"]
mod common;
mod installation;
mod operations;
mod ordinary_workloads;
mod pod_canary;
mod rollouts;
mod upgrade;
mod verdicts;
mod volumes;
mod workload;
