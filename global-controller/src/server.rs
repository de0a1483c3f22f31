//! The HTTP servers. Agents and peer replicas use mutual TLS. The dashboard listeners use plain HTTP, and
//! the operations listener also accepts TLS.

pub(crate) mod agent;
pub(crate) mod api;
pub(crate) mod auth;
mod dashboard;
pub(crate) mod error;
#[doc(hidden)]
pub mod fuzz;
pub(crate) mod guard;
mod gzip;
pub(crate) mod operations;
pub(crate) mod view;

use axum::http::StatusCode;

use crate::cache::SharedHub;

/// An error response of the dashboard API: the status code and a message.
type ErrorResponse = (StatusCode, String);

/// Returns the UID of the named rollout, or a 404 error.
fn rollout_uid(hub_cache: &SharedHub, name: &str) -> Result<String, ErrorResponse> {
    let uid = hub_cache.read().rollout(name).and_then(|object| object.metadata.uid.clone());
    uid.ok_or_else(|| (StatusCode::NOT_FOUND, format!("rollout '{name}' not found")))
}

#[cfg(test)]
mod operations_test;
