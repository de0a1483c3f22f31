//! The subcommands.

pub(crate) mod action;
pub(crate) mod can_i;
pub(crate) mod changes;
pub(crate) mod complete;
pub(crate) mod dashboard;
pub(crate) mod enroll;
pub(crate) mod explain;
pub(crate) mod get;
pub(crate) mod history;
pub(crate) mod permissions;
pub(crate) mod plan;
pub(crate) mod rebind;
pub(crate) mod render;
pub(crate) mod runs;
pub(crate) mod wait;
pub(crate) mod watch;
