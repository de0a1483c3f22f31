//! Field ownership: taking fields over from other managers, and conflicts with `GitOps` controllers.

mod gitops;
mod handover;
mod moves;
#[cfg(test)]
mod restore_test;
pub(super) mod takeover;
