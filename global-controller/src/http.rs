//! The HTTP servers: for agents and peers by mutual TLS, for people and operations by plain HTTP.

pub(crate) mod agents;
mod alerts;
mod dashboard;
pub(crate) mod enrolment;
mod events;
pub(crate) mod guard;
mod history;
mod intake;
pub(crate) mod login;
pub(crate) mod operations;
pub(crate) mod people;
mod plan;
pub(crate) mod readers;
pub(crate) mod refusal;
pub(crate) mod reports;
mod runs;
mod samples;
mod sight;
pub(crate) mod speakers;
pub(crate) mod uploads;
pub(crate) mod went_back;

use axum::http::StatusCode;

use crate::pictures::Pictures;

/// The refusal of a person's request: the status, and the reason.
type ErrorAnswer = (StatusCode, String);

/// The uid of the rollout of this name on the hub.
fn uid_of(pictures: &Pictures, name: &str) -> Result<String, ErrorAnswer> {
    let uid = pictures.hub().rollout(name).and_then(|object| object.metadata.uid.clone());
    uid.ok_or_else(|| (StatusCode::NOT_FOUND, format!("there is no rollout '{name}'")))
}

#[cfg(test)]
mod agents_test;
#[cfg(test)]
mod operations_test;
#[cfg(test)]
mod people_test;
#[cfg(test)]
mod reports_test;
#[cfg(test)]
pub(crate) mod test_calls;
#[cfg(test)]
mod test_users;
#[cfg(test)]
mod uploads_test;
