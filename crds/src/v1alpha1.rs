//! The custom resources of `rollout.example.com/v1alpha1`, and the types of their fields.

pub(crate) mod action;
pub(crate) mod analysis;
pub(crate) mod analysis_template;
pub(crate) mod assignment;
pub(crate) mod canary;
pub(crate) mod duration;
pub(crate) mod int_or_percent;
pub(crate) mod member;
pub(crate) mod metric;
pub(crate) mod object_ref;
pub(crate) mod payload;
pub(crate) mod policy;
pub(crate) mod reason;
pub(crate) mod rollout;
pub(crate) mod scopes;
pub(crate) mod selector;
mod spec_objects;
pub(crate) mod stage;
pub(crate) mod status;
