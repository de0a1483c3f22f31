//! Field ownership: taking fields over from other managers, and conflicts with `GitOps` controllers.

pub(crate) mod gitops;
pub(super) mod handover;
#[cfg(test)]
mod restore_test;
pub(super) mod takeover;
