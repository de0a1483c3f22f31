//! The agent of a member cluster.
//!
//! Assignments arrive from the hub over the stream or the webhook and are stored as local objects. The reconciler
//! applies changes, watches health and writes statuses based on these objects alone, so the agent keeps working without
//! the hub. Statuses are sent to the hub through an outbox. Every pod accepts assignments, and the holder of the Lease
//! does everything else.
//!
//! The modules are layers. Each one imports only those listed before it:
//!
//! | Module | Responsibility |
//! |---|---|
//! | [`common`] | Backoff, the clock, logging, metrics and probes |
//! | [`cluster`] | The member's API server: assignments, workloads, objects and the Lease |
//! | [`hub`] | The connection to the hub: assignments, reports, heartbeats and the client certificate |
//! | [`process`] | Listeners, and the errors that stop the process |
//! | [`health`] | Health of workloads, readiness of other objects, and the causes of failures |
//! | [`apply`] | Changes to the member: images, manifests, dry runs, pruning and rollback |
//! | [`analysis`] | The providers that take measurements for the hub |
//! | [`controller`] | Watches, the work queue, the reconcile loop and the assignment status |
//! | [`inventory`] | Import of clusters that other systems have registered |
//! | [`agentless`] | The remote agent, which runs one controller per agentless member |
//! | [`cli`] | The command line, and the wiring of the in-cluster agent |
//!
//! "Rule 19" in a comment and `rule_19_…` in a test name refer to that rule in `docs/development/rules.md`.

pub mod agentless;
pub mod analysis;
pub mod apply;
pub mod cli;
pub mod cluster;
pub mod common;
pub mod controller;
pub mod health;
pub mod hub;
pub mod inventory;
pub mod process;
#[cfg(test)]
mod testing;
