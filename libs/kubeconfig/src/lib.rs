//! Reads kubeconfigs and connects to API servers as kubectl does. Every binary builds its clients here.
//!
//! `kube` supplies the types and the request layers. Its own loader and TLS setup reject kubeconfigs that kubectl
//! accepts, and its errors quote credentials.

mod client;
mod context;
mod credentials;
mod file;

pub use client::{ProxiedRequest, Service, connect, connect_with_token};
pub use context::{load, select_context, to_config};
pub use file::{parse, read};

/// The reason why a kubeconfig cannot be used. The message never contains credentials.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

impl From<client_tls::Error> for Error {
    fn from(error: client_tls::Error) -> Self {
        Self(error.to_string())
    }
}
