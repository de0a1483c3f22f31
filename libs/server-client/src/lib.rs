//! HTTP clients and credentials for external servers such as Prometheus and Alertmanager. The controller, the agent and the plugin
//! share them.
//!
//! Call a server through [`ServerClient::send`] or [`ServerClient::query`], which add its headers and credentials and renew rejected ones.

mod client;
mod connection;
mod credentials;
mod error;
mod files;
mod flags;
mod oauth2;
#[cfg(test)]
mod oauth2_test;
mod server;

pub use client::{RequestSetup, ServerClient};
pub use credentials::{Authorization, CACHE_TTL, CredentialPurpose, Error as CredentialsError, SECRET_LABEL, Secrets};
pub use error::RequestError;
pub use flags::PrometheusFlags;
pub use server::{Credentials, HeaderSource, Headers, OAuth2, SecretSource, Server, ServerTls, Username};
