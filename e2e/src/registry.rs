//! Runs a real OCI registry (CNCF Distribution) on loopback. Its content survives a restart.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use crds::{Artifact, Manifest, Scopes};
use serde_json::json;

use crate::assets::{Assets, Tool};
use crate::disk;
use crate::part::{Part, Readiness};
use crate::ports::Port;
use crate::process::Launch;

/// A registry without TLS or authentication. Start and stop it through its [`Part`], which is named `registry`.
#[derive(Debug)]
pub struct Registry {
    part: Arc<Part>,
    port: Port,
}

impl Registry {
    /// Reserves a port and writes the configuration into `dir`. Does not start the process.
    pub fn prepare(assets: &Assets, dir: &Path, logs: &Path) -> Result<Self> {
        disk::create_dir(dir)?;
        let (port, file) = (Port::reserve()?, dir.join("config.yml"));
        let address = format!("127.0.0.1:{}", port.number());
        let config =
            json!({"version": "0.1", "storage": {"filesystem": {"rootdirectory": dir}}, "http": {"addr": address}});
        disk::write(&file, config.to_string())?;
        let launch =
            Launch::new(assets.path(Tool::DockerRegistry)).arg("serve").arg(&file).env("OTEL_TRACES_EXPORTER", "none");
        let ready = Readiness::Http { url: format!("http://{address}/v2/"), ca: None };
        Ok(Self { part: Part::new("registry", launch, logs, ready), port })
    }

    /// Returns the process as a playground part.
    pub fn part(&self) -> &Arc<Part> {
        &self.part
    }

    /// Returns the URL without a repository, such as `oci://127.0.0.1:5000`.
    pub fn url(&self) -> String {
        format!("oci://127.0.0.1:{}", self.port.number())
    }

    /// Publishes manifests, and returns the `spec.artifact` that declares their scopes.
    pub async fn push(&self, repository: &str, manifests: &[Manifest]) -> Result<Artifact> {
        let Scopes { namespaces, kinds } = Scopes::for_artifact(manifests);
        Ok(Artifact { namespaces, kinds, ..self.push_layer(repository, oci_artifact::pack(manifests)?).await? })
    }

    /// Publishes any bytes as a layer, and returns a `spec.artifact` without scopes.
    pub async fn push_layer(&self, repository: &str, layer: Vec<u8>) -> Result<Artifact> {
        let client = oci_artifact::Registry { plain_http: true, ..Default::default() };
        let (url, digest) = client.push(&format!("{}/{repository}", self.url()), layer, None).await?;
        Ok(Artifact { url, digest, ..Artifact::default() })
    }
}
