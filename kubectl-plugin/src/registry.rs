//! Configures access to OCI registries, with the credentials that the Docker CLI would use.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use crds::{Artifact, Manifest};
use oci_artifact::Registry;
use serde_json::Value;
use tokio::process::Command;

use crate::kubectl::run_with_input;

/// The user name with which a credential helper marks an identity token.
const TOKEN_MARKER: &str = "<token>";
/// The user name with which Azure Container Registry accepts an identity token as a password.
const TOKEN_USER: &str = "00000000-0000-0000-0000-000000000000";

/// Returns a client for the registry of an `oci://` URL.
pub(crate) async fn configure_registry(url: &str, plain_http: bool, ca_file: Option<&Path>) -> Result<Registry> {
    let ca = ca_file.map(|path| std::fs::read(path).with_context(|| format!("failed to read {}", path.display())));
    Ok(Registry { ca: ca.transpose()?, credentials: find_credentials(url).await?, plain_http })
}

/// Pulls the objects of an artifact.
pub(crate) async fn pull_manifests(
    artifact: &Artifact,
    plain_http: bool,
    ca_file: Option<&Path>,
) -> Result<Vec<Manifest>> {
    let registry = configure_registry(&artifact.url, plain_http, ca_file).await?;
    let layer = registry.pull(&artifact.url, &artifact.digest).await;
    let layer = layer.with_context(|| {
        format!("failed to pull {artifact} (check your Docker credentials; without TLS, add --plain-http)")
    })?;
    Ok(oci_artifact::unpack(&layer)?.manifests().collect::<Result<_, _>>()?)
}

/// Returns the user name and password for the host of an `oci://` URL, from a credential helper or else from `auths`.
async fn find_credentials(url: &str) -> Result<Option<(String, String)>> {
    let configured = std::env::var_os("DOCKER_CONFIG").filter(|dir| !dir.is_empty()).map(PathBuf::from);
    let Some(dir) = configured.or_else(|| Some(std::env::home_dir()?.join(".docker"))) else { return Ok(None) };
    let path = dir.join("config.json");
    let context = || format!("failed to get registry credentials from {}", path.display());
    match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Ok(text) if text.trim().is_empty() => Ok(None),
        text => find_in_config(&text.with_context(context)?, url).await.with_context(context),
    }
}

async fn find_in_config(text: &str, url: &str) -> Result<Option<(String, String)>> {
    let config: Value = serde_json::from_str(text)?;
    let server = match url.trim_start_matches("oci://").split('/').next().unwrap_or_default() {
        "docker.io" | "index.docker.io" | "registry-1.docker.io" => "https://index.docker.io/v1/",
        host => host,
    };
    let helper = config["credHelpers"][server].as_str().or(config["credsStore"].as_str());
    if let Some(helper) = helper.filter(|helper| !helper.is_empty())
        && let Some(credentials) = run_helper(&format!("docker-credential-{helper}"), server).await?
    {
        return Ok(Some(credentials));
    }
    Ok(oci_artifact::docker_credentials(text, url)?)
}

/// Runs a credential helper. There is no timeout, because it may ask the user to unlock a keychain.
async fn run_helper(program: &str, server: &str) -> Result<Option<(String, String)>> {
    let mut command = Command::new(program);
    command.arg("get").kill_on_drop(true);
    let output = run_with_input(command, server.as_bytes()).await?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        // The protocol has no error codes, and defines this text instead.
        if message.contains("credentials not found") {
            return Ok(None);
        }
        bail!("{program} failed: {}", message.trim());
    }
    let response: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    match (response["Username"].as_str(), response["Secret"].as_str()) {
        (_, Some("")) => Ok(None),
        (Some(TOKEN_MARKER), Some(token)) => Ok(Some((TOKEN_USER.to_owned(), token.to_owned()))),
        (Some(user), Some(password)) => Ok(Some((user.to_owned(), password.to_owned()))),
        _ => bail!("{program} did not print JSON with Username and Secret"),
    }
}
