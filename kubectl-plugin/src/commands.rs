//! The subcommands. Each has its arguments in a struct, whose doc comments become the `--help` text.

pub(crate) mod action;
pub(crate) mod adopt;
pub(crate) mod bulk;
pub(crate) mod can_i;
pub(crate) mod changes;
pub(crate) mod check;
pub(crate) mod complete;
pub(crate) mod cordon;
pub(crate) mod dashboard;
pub(crate) mod diff;
pub(crate) mod enroll;
pub(crate) mod explain;
pub(crate) mod freeze;
pub(crate) mod get;
pub(crate) mod hand_over;
pub(crate) mod history;
pub(crate) mod permissions;
pub(crate) mod plan;
pub(crate) mod rebind;
pub(crate) mod render;
pub(crate) mod replay;
pub(crate) mod runs;
pub(crate) mod set_image;
pub(crate) mod version;
pub(crate) mod wait;
pub(crate) mod watch;
