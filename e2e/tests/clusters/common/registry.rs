//! A real registry of images and artefacts, on loopback.

use std::path::Path;
use std::sync::Arc;

use e2e::part::{Part, Ready};
use e2e::process::Launch;

/// The registry that crane serves at an address such as `127.0.0.1:5000`; it is not started yet.
pub fn at(address: &str, crane: &Path, logs: &Path) -> Arc<Part> {
    let launch = Launch::new(crane).args(["registry", "serve", "--address", address]);
    Part::new("registry", launch, logs, Ready::Http { url: format!("http://{address}/v2/"), ca: None })
}
