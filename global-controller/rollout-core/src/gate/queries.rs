//! The queries of a gate: the built-in ones, their templates, and which data they read. No other module writes PromQL.

pub(crate) mod conventions;
pub(crate) mod discovery;
pub(crate) mod labels;
pub(crate) mod mismatch;
pub(crate) mod parts;
pub(crate) mod pod_names;
pub(crate) mod query;
pub(crate) mod ranges;
mod reads;
pub(crate) mod template;
pub(crate) mod text;
