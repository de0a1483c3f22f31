//! Builds release binaries and images without a container engine. `scripts/publish` packages and pushes them.
//!
//! The same binaries produce the same bytes. ADR 32 describes how reproducible the binaries themselves are.

pub mod archive;
pub mod binaries;
pub mod dependencies;
pub mod image;
pub mod modules;
#[cfg(test)]
mod pins_test;
pub mod sbom;
pub mod style;
mod tokens;
