//! The subcommands of the `global-controller` binary. `serve` wires up and runs a replica.

pub(crate) mod open_store;
pub mod serve;
pub mod store;
pub mod uninstall;
