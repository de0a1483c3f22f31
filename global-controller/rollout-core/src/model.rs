//! The data that decisions work on: the validated rollout, its persisted state, and the inputs of a decision.

pub(crate) mod actions;
pub(crate) mod alerts;
pub(crate) mod campaign;
pub(crate) mod claim_table;
pub(crate) mod claims;
pub(crate) mod content;
pub(crate) mod decision;
pub(crate) mod dependencies;
pub(crate) mod history;
pub(crate) mod hooks;
pub(crate) mod hub;
pub(crate) mod inputs;
pub mod manifests;
pub(crate) mod member;
pub(crate) mod pipeline;
pub(crate) mod placeholders;
pub(crate) mod problem;
pub(crate) mod retained;
pub(crate) mod rollout;
pub(crate) mod run;
pub(crate) mod size;
pub(crate) mod stability;
pub(crate) mod stage_progress;
pub(crate) mod state;
pub(crate) mod target;
pub(crate) mod variables;
