//! Real control planes on loopback, the playground built from them, the demo, and shared end-to-end test support.
//!
//! Nothing is mocked. Each cluster runs etcd and kube-apiserver, and members also run the controller manager, the
//! scheduler and simulated nodes. Child processes never outlive their parent, however it exits.
//!
//! The playground ([`playground::Playground`]) is a complete local fleet. A part ([`part::Part`]) is one of its named
//! processes, such as `hub/apiserver`, which tests can stop and restart.

pub mod alertmanager;
pub mod api_proxy;
pub mod assets;
pub mod bases;
pub mod binaries;
pub mod capacity;
pub mod cluster_client;
pub mod commit_build;
pub mod control_plane;
pub mod demo;
pub mod disk;
pub mod fixture;
pub mod harness;
pub mod history;
pub mod image_watch;
pub mod kubeconfig;
pub mod kubectl;
pub mod node;
pub mod objects;
pub mod part;
pub mod pki;
pub mod playground;
mod poll;
pub mod ports;
pub mod process;
pub mod progress;
pub mod prometheus;
pub mod registry;
pub mod signals;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Returns the repository root, which contains `deploy` and the workspace's `Cargo.toml`.
pub fn repository() -> PathBuf {
    let e2e = Path::new(env!("CARGO_MANIFEST_DIR"));
    e2e.parent().unwrap_or(e2e).to_path_buf()
}

/// Installs ring as the process-wide rustls crypto provider. Idempotent.
///
/// Several providers may be compiled in, in which case rustls does not pick a default.
pub fn install_crypto_provider() {
    // Fails only if a provider is already installed.
    let _ = rustls::crypto::ring::default_provider().install_default();
}

/// Converts a binary's result to an exit code, printing an error and its causes on one line.
///
/// Returning the error from `main` would add a backtrace when `RUST_BACKTRACE` is set, which is noise for a usage
/// error.
pub fn exit(result: anyhow::Result<ExitCode>) -> ExitCode {
    result.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}
