//! Kubeconfig files.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use k8s_openapi::ByteString;
use serde_json::json;

use crate::pki::{Pair, write_secret};

/// The proof of identity of a kubeconfig's user.
#[derive(Clone, Debug)]
pub enum User {
    /// By client certificate.
    Certificate(Pair),
    /// By bearer token.
    Token(String),
    /// By the bearer token in a file, which may change.
    TokenFile(PathBuf),
}

/// Address of an API server, and the authority of its certificate.
#[derive(Clone, Debug)]
pub struct Server {
    /// Base URL.
    pub url: String,
    /// Certificate of the authority that signed the server's, PEM.
    pub ca: String,
}

/// Writes a kubeconfig that only its owner can read.
pub fn write(path: &Path, cluster: &str, server: &Server, user: &User) -> Result<()> {
    write_secret(path, &text(cluster, server, user)?)
}

/// A kubeconfig that can be merged with those of other clusters.
pub fn text(cluster: &str, server: &Server, user: &User) -> Result<String> {
    let base64 = |text: &str| ByteString(text.into());
    let user = match user {
        User::Certificate(pair) => json!({
            "client-certificate-data": base64(&pair.certificate),
            "client-key-data": base64(&pair.key),
        }),
        User::Token(token) => json!({ "token": token }),
        User::TokenFile(file) => json!({ "tokenFile": file }),
    };
    let config = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": cluster, "cluster": {
            "server": server.url,
            "certificate-authority-data": base64(&server.ca),
        }}],
        "users": [{"name": cluster, "user": user}],
        "contexts": [{"name": cluster, "context": {"cluster": cluster, "user": cluster}}],
        "current-context": cluster,
    });
    crds::yaml::to_string(&config).context("failed to write a kubeconfig")
}
