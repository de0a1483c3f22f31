//! HTTP clients and credentials for external servers such as Prometheus and Alertmanager.
//!
//! Call a server through `ServerClient::send`, which adds its headers and credentials and renews rejected ones.

mod client;
mod connection;
pub(crate) mod credentials;
mod error;
mod oauth2;
#[cfg(test)]
mod oauth2_test;

pub(crate) use client::{RequestSetup, ServerClient};
pub(crate) use credentials::{Authorization, CredentialPurpose};
pub use credentials::{SECRET_LABEL, Secrets};
pub(crate) use error::RequestError;
