//! Reads and writes Kubernetes manifests as OCI artifacts in the Flux format.
//!
//! Registries and artifacts are untrusted. Reading one takes bounded time and memory, and writes nothing to disk. Errors
//! never quote the content of a manifest, which may be a Secret.

mod archive;
mod docker_config;
mod error;
mod manifests;
mod reference;
mod registry;
mod selection;
pub mod yaml;

pub use archive::{pack, unpack};
pub use docker_config::docker_credentials;
pub use error::Error;
pub use manifests::parse_manifests;
pub use reference::is_url_prefix;
pub use registry::{Registry, locate};
