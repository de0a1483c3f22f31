//! User operations on rollouts, shared by the kubectl plugin and the dashboard.
//!
//! Every operation uses the user's own credentials, so hub RBAC authorizes it and the audit log records the user.
//!
//! Pause and undo modify the rollout. Operations on a single run (such as approve, abort and rollback) create a
//! `RolloutAction`, which the controller processes once.
//!
//! Tests named `rule_NN_…` verify the numbered rules in `docs/development/rules.md`.

pub mod action;
pub mod dashboard_api;
pub mod diff;
pub mod gitops;
mod hub;
pub mod outcomes;
pub mod pause;
mod recent_actions;
pub mod revision;
pub mod rollback;
pub mod run;
pub mod spec;
pub mod undo;

pub use hub::{
    HubClient, UnauthenticatedError, parse_rollout, parse_rollout_for_action, with_timeout, write_unless_conflict,
};

/// The field manager for writes made through this crate.
///
/// It must not start with `kubectl`. Flux takes over the fields of such managers, and removes those that Git lacks.
pub const FIELD_MANAGER: &str = "clusterrollout";
