//! The actions of people on rollouts, each with that person's own credentials: so the hub's RBAC decides, and its audit log knows
//! who it was. The command line and the dashboard's buttons do the same things through here.
//!
//! A pause and an undo change the rollout. What concerns one run (approve, abort, retry, resume) is a `RolloutAction`,
//! which the controller takes up once.

pub mod act;
mod hub;
pub mod page;
pub mod pause;
pub mod undo;

pub use hub::{Hub, UnknownUser, answer, answer_unless_conflict};

/// The owner of the fields that people write through us.
pub const FIELD_MANAGER: &str = "kubectl-clusterrollout";
