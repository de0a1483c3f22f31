//! Field ownership: taking fields over from other managers, and conflicts with `GitOps` controllers.

mod gitops;
pub(super) mod handover;
#[cfg(test)]
mod restore_test;
pub(super) mod takeover;
