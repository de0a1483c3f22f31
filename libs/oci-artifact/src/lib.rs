//! Reads and writes Kubernetes manifests as OCI artifacts in Flux's format.
#![allow(missing_docs, clippy::todo, unused_variables, clippy::unused_async, clippy::needless_pass_by_value)]

use crds::{Manifest, ManifestBundle};

#[derive(Debug, thiserror::Error)]
#[error("todo")]
pub struct Error;

impl Error {
    /// Returns true if the artifact's content is invalid, so that no retry of the same digest can succeed.
    pub fn is_permanent(&self) -> bool {
        todo!()
    }
}

/// Parses a stream of YAML or JSON documents as kubectl does, one at a time. Expands lists, and skips empty documents.
pub fn parse_manifests(text: &str) -> impl Iterator<Item = Result<Manifest, Error>> {
    std::iter::empty()
}

/// Returns a reproducible tar.gz layer.
pub fn pack(manifests: &[Manifest]) -> Result<Vec<u8>, Error> {
    todo!()
}

/// Reads a tar.gz layer. Blocking.
pub fn unpack(layer: &[u8]) -> Result<ManifestBundle, Error> {
    todo!()
}

/// How to connect to a registry.
#[derive(Clone, Default)]
pub struct Registry {
    /// The user name and password.
    pub credentials: Option<(String, String)>,
    pub plain_http: bool,
    /// Additional CA certificates, as PEM.
    pub ca: Option<Vec<u8>>,
}

impl Registry {
    /// Pushes to `oci://HOST/REPOSITORY[:TAG]`. Returns the URL without the tag, and the digest.
    pub async fn push(&self, url: &str, layer: Vec<u8>) -> Result<(String, String), Error> {
        todo!()
    }
    /// Returns the verified layer.
    pub async fn pull(&self, url: &str, digest: &str) -> Result<Vec<u8>, Error> {
        todo!()
    }
}

/// Returns the user name and password for the host of `url` from the `auths` of a Docker configuration.
pub fn docker_credentials(config_json: &str, url: &str) -> Result<Option<(String, String)>, Error> {
    todo!()
}
